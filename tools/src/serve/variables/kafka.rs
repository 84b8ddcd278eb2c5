//! Translates the variables of Kafka's container images into node settings and static broker configs.
//!
//! Invariants:
//! - Each variable is applied, named in a warning, or stops the start.
//! - A variable that protects a port or the data stops the start if the node would run without that protection.
//!
//! Not here: what becomes of each Kafka config (`server/base/src/config/kafka/fate.rs`).

mod cluster;
mod listeners;
mod names;
mod security;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use anyhow::{anyhow, bail, ensure};
use jangbu_server::Config;
use jangbu_server::config::kafka::fate::{self, Fate};
use jangbu_server::config::kafka::{
    AUTO_BALANCE, BrokerConfigs, Change, DRAINING, Scope, group_contradictions,
    validate_broker_config,
};
use jangbu_server::config::security::split_list;
use toml::Table;

use super::{Variables, keys, shown};
use names::Meaning;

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
}

#[derive(Debug, Default)]
pub(super) struct Translated {
    /// Keys of the config file.
    pub(super) settings: Table,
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
    /// The variable behind each key of `translated.settings`.
    sources: BTreeMap<&'static str, String>,
    /// The variables that are not applied, by reason.
    notes: BTreeMap<String, Vec<String>>,
    translated: Translated,
}

/// The warning of a node that has not opted in.
pub(super) fn ignored(variables: &Variables) -> Option<String> {
    let is_for_broker = |(name, value): &(&String, &String)| {
        name.starts_with("KAFKA_")
            && names::meaning(name, value).is_some_and(|it| it != Meaning::Client)
    };
    let names: Vec<_> =
        variables.iter().filter(is_for_broker).map(|(name, _)| shown(name)).collect();
    (!names.is_empty()).then(|| {
        format!(
            "Kafka's variables are ignored: {}; to apply them, set JANGBU_KAFKA_VARIABLES=true or \
             pass --kafka-variables",
            names.join(", ")
        )
    })
}

pub(super) fn translate(variables: &Variables, own: &Own) -> anyhow::Result<Translated> {
    let (configs, sources, notes, translated) = Default::default();
    let mut translator = Translator { own, configs, sources, notes, translated };
    translator.collect(variables);
    if !translator.configs.is_empty() {
        let listeners = translator.listeners()?;
        translator.cluster(&listeners)?;
        translator.security(&listeners, variables)?;
        translator.data()?;
        translator.durations()?;
        for (name, given) in std::mem::take(&mut translator.configs) {
            translator.by_fate(&name, &given)?;
        }
        translator.check_broker_configs()?;
    }
    Ok(translator.finish())
}

impl Translator<'_> {
    fn collect(&mut self, variables: &Variables) {
        for (variable, value) in variables {
            let given = Given { variable: shown(variable), value: value.trim().to_owned() };
            match names::meaning(variable, value) {
                None => {}
                Some(Meaning::Client) => self.note(&given, "is not a broker config"),
                Some(Meaning::Image(reason)) => self.note(&given, reason),
                Some(Meaning::Config(_)) if given.value.is_empty() => self.note(&given, "is empty"),
                Some(Meaning::Config(name)) => self.add(name, given),
            }
        }
    }

    /// Of two spellings of one config, Bitnami's counts.
    fn add(&mut self, name: String, mut given: Given) {
        if let Some(mut other) = self.configs.remove(&name) {
            if other.variable.starts_with(names::BITNAMI) {
                std::mem::swap(&mut other, &mut given);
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
            self.overridden(given, source);
            return Ok(());
        }
        let value = keys::typed(key, text).map_err(|why| anyhow!("invalid {variable}: {why}"))?;
        let earlier = self.translated.settings.insert(key.to_owned(), value.clone());
        let other = self.sources.insert(key, variable.clone()).unwrap_or_default();
        ensure!(
            earlier.is_none_or(|earlier| earlier == value),
            "{other} and {variable} differ, but a node has only one `{key}`; set {}",
            keys::variable(key)
        );
        self.applied(given);
        Ok(())
    }

    /// Sets what a Kafka broker would use although no variable says so.
    fn set_default(&mut self, key: &str, text: String) {
        if !self.own.fixed.contains_key(key) {
            self.translated.settings.insert(key.to_owned(), text.into());
        }
    }

    fn data(&mut self) -> anyhow::Result<()> {
        let Some((_, given)) = self.take_first(&["log.dirs", "log.dir"]) else { return Ok(()) };
        let dirs = split_list(&given.value, ',');
        let Some(dir) = dirs.first() else { bail!("{} names no directory", given.variable) };
        let path = Path::new(dir);
        // Kafka's examples name such a directory, which would not outlive the container.
        if self.own.has_image_data && path.starts_with("/tmp") && !path.exists() {
            self.note(&given, "is temporary, so the image's volume /var/lib/jangbu is used");
            return Ok(());
        }
        if !self.own.fixed.contains_key("data") {
            ensure!(
                !path.join("meta.properties").exists(),
                "{dir} ({}) holds Kafka's data, which jangbu cannot read; use an empty directory, \
                 and copy the topics with `jangbu link`",
                given.variable
            );
            if dirs.len() > 1 {
                self.note(&given, "has several directories, and only the first is used");
            }
        }
        self.set("data", &given, dir)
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
        let is_in = |list: &str| list.split(' ').any(|listed| listed == name);
        match fate::of(name) {
            Some(Fate::Setting(key)) if is_in(SAME_VALUE) => self.set(key, given, &given.value)?,
            Some(Fate::Setting(key)) if is_in(TUNING) => match keys::typed(key, &given.value) {
                Ok(_) => self.set(key, given, &given.value)?,
                Err(_) => self.note(given, format!("is outside the bounds of `{key}`")),
            },
            Some(Fate::Setting("bootstrap_user_file")) => self.note(given, names::USERS),
            Some(fate @ Fate::Setting(key)) => {
                self.note(given, format!("{fate} ({})", keys::variable(key)));
            }
            Some(Fate::Honoured) if [AUTO_BALANCE, DRAINING].contains(&name) => {
                self.note(given, "can be set only with `jangbu config set`");
            }
            Some(Fate::Honoured) => {
                validate_broker_config(name, &given.value)
                    .map_err(|why| anyhow!("invalid {}: {why}", given.variable))?;
                self.translated.broker_configs.insert(name.to_owned(), given.value.clone());
                self.applied(given);
            }
            Some(fate) => self.note(given, fate),
            None => {
                let hint = names::meant(&given.variable, name)
                    .map(|other| format!("; did you mean {other}?"))
                    .unwrap_or_default();
                self.note(given, format!("is not a broker config of Apache Kafka{hint}"));
            }
        }
        Ok(())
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
