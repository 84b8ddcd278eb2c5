//! Translates the variables of Kafka's container images into node settings and static broker configs.
//!
//! Invariants:
//! - Each variable is applied, named in a warning, or stops the start.
//! - A variable, volume or file that protects a port or the data stops the start if the node would run without that
//!   protection. The only exception is to name it in `kafka_ignore`.
//! - No message quotes a secret.
//!
//! Not here: what becomes of each Kafka config (`server/base/src/config/kafka/fate.rs`).

mod choice;
mod cluster;
mod findings;
mod guards;
mod listeners;
mod names;
mod security;
#[cfg(test)]
mod tests;
mod volumes;

use std::collections::BTreeMap;
use std::fmt::Display;

use anyhow::{anyhow, bail, ensure};
use jangbu_server::Config;
use jangbu_server::config::kafka::fate::{self, Fate};
use jangbu_server::config::kafka::{
    AUTO_BALANCE, BrokerConfigs, CORDONED, Change, DRAINING, Scope, group_contradictions,
    validate_broker_config,
};
use toml::Table;

use super::{Variables, boolean, keys, shown};
pub(in crate::serve) use choice::record;
pub(super) use choice::{ignored, resolve};
pub(super) use findings::check;
use names::Meaning;
pub(super) use volumes::Mounts;

/// The configs whose value the node setting that replaces them takes as it is.
const SAME_VALUE: &str = "allow.everyone.if.no.acl.found auto.create.topics.enable broker.rack \
    connections.max.reauth.ms default.replication.factor delete.topic.enable jangbu.heal.after.ms \
    num.partitions sasl.oauthbearer.allow.unverified.audience sasl.oauthbearer.expected.audience \
    sasl.oauthbearer.expected.issuer sasl.oauthbearer.jwks.endpoint.url \
    sasl.oauthbearer.sub.claim.name ssl.keystore.location ssl.principal.mapping.rules \
    ssl.truststore.location super.users";
/// The same for tuning. Kafka allows values beyond jangbu's bounds, and the default then does no harm.
const TUNING: &str = "connections.max.idle.ms log.retention.check.interval.ms \
    queued.max.request.bytes replica.lag.time.max.ms socket.request.max.bytes";
/// Kafka's default. A far longer interval is a way to turn retention off.
const RETENTION_CHECK_MS: u64 = 300_000;

/// The node's own configuration.
pub(super) struct Own {
    /// The settings without Kafka's variables.
    pub(super) settings: Config,
    /// The keys that Kafka's variables cannot change, each with the flag or variable that sets it.
    pub(super) fixed: BTreeMap<&'static str, String>,
    /// Whether the listener and the data directory are the image's defaults.
    pub(super) has_image_listen: bool,
    pub(super) has_image_data: bool,
    /// The name of this machine.
    pub(super) host: String,
    /// Whether the node runs in the container image.
    pub(super) is_image: bool,
    pub(super) mounts: Mounts,
}

impl Own {
    /// Whether the operator has excepted this variable or path.
    fn ignores(&self, name: &str) -> bool {
        self.settings.kafka_ignore.iter().any(|it| it == name)
    }
}

/// A variable or path that stops the start.
struct Refusal {
    name: String,
    /// What follows the name in a sentence, with the remedy.
    reason: String,
}

/// The variable behind each node setting that one sets.
type Sources = BTreeMap<&'static str, String>;

#[derive(Debug, Default)]
pub(super) struct Translated {
    /// Keys of the config file.
    pub(super) settings: Table,
    pub(super) sources: Sources,
    pub(super) broker_configs: BTreeMap<String, String>,
    /// The names of the variables that take effect.
    pub(super) applied: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// A variable that sets a Kafka config.
#[derive(Debug, Clone)]
struct Given {
    variable: String,
    value: String,
}

struct Translator<'a> {
    own: &'a Own,
    /// The configs that are still to be translated, by name.
    configs: BTreeMap<String, Given>,
    /// The variables that are not applied, by reason.
    notes: BTreeMap<String, Vec<String>>,
    refusals: Vec<Refusal>,
    /// Whether a variable sets a config that clients do not have.
    describes_broker: bool,
    translated: Translated,
}

fn translate(variables: &Variables, own: &Own) -> anyhow::Result<Translated> {
    let (configs, notes, refusals, translated) = Default::default();
    let mut translator =
        Translator { own, configs, notes, refusals, describes_broker: false, translated };
    match translator.run(variables) {
        Ok(()) if translator.refusals.is_empty() => Ok(translator.finish()),
        ended => Err(refusal(&translator.refusals, ended.err())),
    }
}

/// One line for each finding, and one for the exception. `last` is an error that has ended the translation.
fn refusal(refusals: &[Refusal], last: Option<anyhow::Error>) -> anyhow::Error {
    let mut lines: Vec<_> =
        refusals.iter().map(|it| format!("{} {}", it.name, it.reason)).collect();
    lines.extend(last.map(|error| error.to_string()));
    let mut names: Vec<_> = refusals.iter().map(|it| it.name.as_str()).collect();
    names.dedup();
    let names = if names.is_empty() { "the variable's name".to_owned() } else { names.join(",") };
    anyhow!(
        "{}\nto start without that effect, add {names} to JANGBU_KAFKA_IGNORE (--kafka-ignore)",
        lines.join("\n")
    )
}

impl Translator<'_> {
    fn run(&mut self, variables: &Variables) -> anyhow::Result<()> {
        self.collect(variables);
        self.properties();
        self.data()?;
        let plaintext =
            variables.get(names::PLAINTEXT).filter(|_| !self.own.ignores(names::PLAINTEXT));
        let forbids_plaintext = plaintext.and_then(|it| boolean(it)) == Some(false);
        if !self.describes_broker && self.configs.is_empty() && !forbids_plaintext {
            return Ok(());
        }
        let listeners = self.listeners()?;
        self.cluster(&listeners)?;
        self.security(&listeners, forbids_plaintext)?;
        self.durations()?;
        for (name, given) in std::mem::take(&mut self.configs) {
            self.by_fate(&name, &given)?;
        }
        self.check_broker_configs()
    }

    fn collect(&mut self, variables: &Variables) {
        for (variable, value) in variables {
            let given = Given { variable: shown(variable), value: value.trim().to_owned() };
            match names::meaning(variable, value) {
                None => {}
                Some(_) if self.own.ignores(variable) => self.overridden(&given, "`kafka_ignore`"),
                Some(Meaning::Client) => self.note(&given, "is not a broker config"),
                Some(Meaning::Image(reason)) => self.note(&given, reason),
                Some(_) if given.value.is_empty() => self.note(&given, "is empty"),
                Some(Meaning::Lacking(reason)) => self.refuse(&given.variable, reason),
                Some(Meaning::Config(name)) => self.add(name, given),
            }
        }
    }

    /// Of two spellings of one config, Bitnami's counts.
    fn add(&mut self, name: String, mut given: Given) {
        self.describes_broker |= names::is_brokers(&name);
        if let Some(mut other) = self.configs.remove(&name) {
            if other.variable.starts_with(names::BITNAMI) {
                std::mem::swap(&mut other, &mut given);
            }
            if other.value != given.value && guards::protects(&name) {
                let reason = format!("differs from {}; remove one of them", given.variable);
                self.refuse(&other.variable, reason);
            }
            self.overridden(&other, &given.variable);
        }
        self.configs.insert(name, given);
    }

    fn take(&mut self, name: &str) -> Option<Given> {
        self.configs.remove(name)
    }

    /// The first of these configs that is set, and its index. It overrides the others.
    fn take_first(&mut self, names: &[&str]) -> Option<(usize, Given)> {
        let found = names.iter().enumerate().filter_map(|(at, name)| Some((at, self.take(name)?)));
        let mut found = found.collect::<Vec<_>>().into_iter();
        let (at, first) = found.next()?;
        found.for_each(|(_, other)| self.overridden(&other, &first.variable));
        Some((at, first))
    }

    fn note(&mut self, given: &Given, reason: impl Display) {
        self.notes.entry(reason.to_string()).or_default().push(given.variable.clone());
    }

    fn refuse(&mut self, name: &str, reason: impl Display) {
        self.refusals.push(Refusal { name: name.to_owned(), reason: reason.to_string() });
    }

    fn overridden(&mut self, given: &Given, by: &str) {
        self.note(given, format!("is overridden by {by}"));
    }

    fn applied(&mut self, given: &Given) {
        self.translated.applied.push(given.variable.clone());
    }

    /// Sets a node setting on behalf of `given`, unless a flag or a `JANGBU_*` variable does.
    fn set(&mut self, key: &'static str, given: &Given, text: &str) -> anyhow::Result<()> {
        let (own, variable) = (self.own, &given.variable);
        if let Some(source) = own.fixed.get(key) {
            if guards::is_weaker(&own.settings, key, text) {
                self.refuse(
                    variable,
                    format!("is overridden by {source}, which allows more; remove one of them"),
                );
            }
            self.overridden(given, source);
            return Ok(());
        }
        let value = keys::typed(key, text).map_err(|why| anyhow!("invalid {variable}: {why}"))?;
        let earlier = self.translated.settings.insert(key.to_owned(), value.clone());
        let other = self.translated.sources.insert(key, variable.clone()).unwrap_or_default();
        ensure!(
            earlier.is_none_or(|earlier| earlier == value),
            "{other} and {variable} differ, but a node has only one `{key}`; set {}",
            keys::variable(key)
        );
        self.applied(given);
        Ok(())
    }

    /// Sets what a Kafka broker would use although no variable says so.
    fn set_default(&mut self, key: &str, value: impl Into<toml::Value>) {
        if !self.own.fixed.contains_key(key) {
            self.translated.settings.insert(key.to_owned(), value.into());
        }
    }

    /// Converts hours and minutes to the `.ms` configs, which override them.
    fn durations(&mut self) -> anyhow::Result<()> {
        for stem in ["log.retention", "log.roll", "log.roll.jitter"] {
            let [ms, minutes, hours] = ["ms", "minutes", "hours"].map(|it| format!("{stem}.{it}"));
            let Some((at, mut given)) = self.take_first(&[&ms, &minutes, &hours]) else { continue };
            let Ok(count) = given.value.parse::<i64>() else {
                bail!("invalid {}: expected a whole number", given.variable);
            };
            given.value = count.saturating_mul([1, 60_000, 3_600_000][at]).max(-1).to_string();
            self.configs.insert(ms, given);
        }
        Ok(())
    }

    fn by_fate(&mut self, name: &str, given: &Given) -> anyhow::Result<()> {
        if let Some(reason) = guards::lacking(name, &given.value) {
            self.refuse(&given.variable, reason);
            return Ok(());
        }
        let postpones_retention = name == "log.retention.check.interval.ms"
            && given.value.parse::<u64>().is_ok_and(|ms| ms > RETENTION_CHECK_MS);
        let is_in = |list: &str| list.split(' ').any(|listed| listed == name);
        match fate::of(name) {
            Some(Fate::Setting(key)) if is_in(SAME_VALUE) => self.set(key, given, &given.value)?,
            Some(Fate::Setting(key)) if is_in(TUNING) => match keys::typed(key, &given.value) {
                Ok(_) => self.set(key, given, &given.value)?,
                Err(why) if postpones_retention => bail!(
                    "invalid {}: {why}; to keep all records, set KAFKA_LOG_RETENTION_MS=-1",
                    given.variable
                ),
                Err(_) => self.note(given, format!("is outside the bounds of `{key}`")),
            },
            Some(Fate::Setting("bootstrap_user_file")) => self.note(given, names::USERS),
            Some(fate @ Fate::Setting(key)) => {
                self.note(given, format!("{fate} ({})", keys::variable(key)));
            }
            Some(Fate::Honoured) if [AUTO_BALANCE, CORDONED, DRAINING].contains(&name) => {
                self.note(given, "can be set only with `jangbu config set`");
            }
            Some(Fate::Honoured) => {
                validate_broker_config(name, &given.value)
                    .map_err(|why| anyhow!("invalid {}: {why}", given.variable))?;
                self.translated.broker_configs.insert(name.to_owned(), given.value.clone());
                self.applied(given);
            }
            Some(fate) => self.note(given, fate),
            None => self.unknown(name, given),
        }
        Ok(())
    }

    fn unknown(&mut self, name: &str, given: &Given) {
        const UNKNOWN: &str = "is not a broker config of Apache Kafka";
        let in_file = name.strip_suffix(".file").is_some_and(guards::protects);
        if in_file && given.variable.starts_with(names::BITNAMI) {
            let reason = "names a file, which is not read; give the value itself, without _FILE";
            return self.refuse(&given.variable, reason);
        }
        let Some(meant) = names::meant(name) else { return self.note(given, UNKNOWN) };
        let reason =
            format!("{UNKNOWN}; did you mean {}?", names::spelled_like(&given.variable, &meant));
        match guards::protects(&meant) {
            true => self.refuse(&given.variable, reason),
            false => self.note(given, reason),
        }
    }

    /// Applies the checks of a change at run time, which also compare configs with each other.
    fn check_broker_configs(&mut self) -> anyhow::Result<()> {
        let invalid = |why: &dyn Display| anyhow!("invalid KAFKA_* variables: {why}");
        let configs = &mut self.translated.broker_configs;
        let pairs = configs.iter().map(|(name, value)| (name.as_str(), Some(value.as_str())));
        let checked = Change::Replace(pairs.collect()).apply(Scope::Broker, &BTreeMap::new());
        *configs = checked.map_err(|why| invalid(&why))?;
        let all = BrokerConfigs { own: configs.clone(), ..BrokerConfigs::default() };
        group_contradictions(&all).first().map_or(Ok(()), |why| Err(invalid(why)))
    }

    fn finish(mut self) -> Translated {
        self.translated.applied.sort_unstable();
        self.translated.applied.dedup();
        for (reason, mut variables) in self.notes {
            variables.dedup();
            let each = if variables.len() > 1 { "each of " } else { "" };
            self.translated.warnings.push(format!("{each}{} {reason}", variables.join(", ")));
        }
        self.translated
    }
}
