//! Works out the policies that topics would have after a change of their own configs or of the brokers' defaults.
//!
//! A removed override uncovers the next value, which the config's synonyms give.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use jangbu_base::config::kafka::topic_config;
use jangbu_client::{BrokerId, Client, ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
use jangbu_terminal::explain::with_causes;
use jangbu_wire::loss::{
    CONFIGS, Change, OFFSETS_RETENTION, OFFSETS_RISK, Policy, RESUMING, shortens,
};

use super::{Finding, is_paused, losses};

/// Effective values, by the name of the topic config.
type Values = BTreeMap<String, String>;
/// Configs, each with its synonyms.
type Described = [(ConfigEntry, Vec<ConfigEntry>)];

/// What `edits` of `resource` would delete.
pub(crate) async fn of_edits(
    client: &Client,
    resource: &ConfigResource,
    edits: &[ConfigChange],
) -> Vec<Finding> {
    let found = match resource {
        _ if !is_guarded(edits) => return Vec::new(),
        ConfigResource::Topic(name) => of_topic(client, name, edits).await,
        ConfigResource::Broker(id) => of_defaults(client, Some(*id), edits).await,
        ConfigResource::EveryBroker => of_defaults(client, None, edits).await,
        ConfigResource::Group(_) => return Vec::new(),
    };
    found.unwrap_or_else(|error| vec![Finding::Unchecked(with_causes(&error))])
}

/// What more partitions would strand.
pub(crate) async fn of_growth(client: &Client, name: &str) -> Vec<Finding> {
    let configs = client.configs(&ConfigResource::Topic(name.to_owned())).await;
    let before = match &configs {
        Ok(configs) => policy(&values(configs)),
        Err(_) => Policy { is_indexed: true, ..Policy::default() },
    };
    let change = Change { before, after: before, grows: true, resumes: false };
    let found = findings(client, &[(name.to_owned(), change)]).await;
    match configs {
        Err(error) if !found.is_empty() => vec![Finding::Unchecked(error.to_string())],
        _ => found,
    }
}

/// Whether any of `edits` can delete records.
pub(crate) fn is_guarded(edits: &[ConfigChange]) -> bool {
    let names = CONFIGS.into_iter().chain(CONFIGS.into_iter().filter_map(synonym));
    names.chain(RESUMING).chain([OFFSETS_RETENTION]).any(|name| edit_of(edits, name).is_some())
}

async fn findings(client: &Client, changes: &[(String, Change)]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (topic, losses) in losses(client, changes).await {
        findings.extend(losses.into_iter().map(|loss| Finding::Loss(topic.clone(), loss)));
    }
    findings
}

async fn of_topic(
    client: &Client,
    topic: &str,
    edits: &[ConfigChange],
) -> anyhow::Result<Vec<Finding>> {
    let described = client.configs_with_synonyms(&ConfigResource::Topic(topic.to_owned())).await?;
    let before = values(described.iter().map(|(entry, _)| entry));
    let mut after = before.clone();
    for (ConfigEntry { name, .. }, synonyms) in &described {
        let value = match edit_of(edits, name) {
            Some(ConfigChange::Set { value, .. }) => value.clone(),
            Some(ConfigChange::Delete { .. }) => {
                effective(name, synonyms.iter().filter(|it| it.source != ConfigSource::Own))
            }
            None => continue,
        };
        after.insert(name.clone(), value);
    }
    let is_jangbu = before.keys().any(|name| name.starts_with("jangbu."));
    let own = values(described.iter().map(|it| &it.0).filter(|it| it.source == ConfigSource::Own));
    let is_changed = |name: &str| match edit_of(edits, name) {
        Some(ConfigChange::Set { value, .. }) => own.get(name) != Some(value),
        Some(ConfigChange::Delete { .. }) => own.contains_key(name),
        None => false,
    };
    let resumes =
        is_jangbu && RESUMING.into_iter().any(is_changed) && is_paused(client, topic).await;
    let change = Change { before: policy(&before), after: policy(&after), grows: false, resumes };
    Ok(findings(client, &[(topic.to_owned(), change)]).await)
}

/// The defaults that a broker would lower, before and after.
struct Lowered {
    broker: BrokerId,
    before: Values,
    after: Values,
}

/// For the configs of one broker, or of every broker.
async fn of_defaults(
    client: &Client,
    only: Option<BrokerId>,
    edits: &[ConfigChange],
) -> anyhow::Result<Vec<Finding>> {
    let (mut brokers, mut lowered) = (client.describe_cluster().await?.brokers, Vec::new());
    brokers.retain(|it| only.map_or(it.alive, |id| it.id == id));
    let (is_own, mut expires_offsets) = (only.is_some(), false);
    for broker in &brokers {
        let described = client.configs_with_synonyms(&ConfigResource::Broker(broker.id)).await?;
        lowered.extend(lowered_on(broker.id, &described, is_own, edits));
        let (old, new) =
            old_and_new(&described, (OFFSETS_RETENTION, OFFSETS_RETENTION), is_own, edits);
        expires_offsets |= shortens(OFFSETS_RETENTION, Some(&old), Some(&new));
    }
    let mut unchecked =
        Vec::from_iter(expires_offsets.then(|| Finding::Unchecked(OFFSETS_RISK.to_owned())));
    if lowered.is_empty() {
        return Ok(unchecked);
    }
    let mut topics = client.list_topics_at_controller().await?;
    let listed: BTreeSet<String> = topics.iter().map(|it| it.name.clone()).collect();
    topics.retain(|topic| !topic.internal);
    let resources: Vec<_> =
        topics.iter().map(|it| ConfigResource::Topic(it.name.clone())).collect();
    let mut changes = Vec::new();
    for (topic, configs) in topics.iter().zip(client.configs_of(&resources).await?) {
        let holds =
            |id| only.is_none() || topic.partitions.iter().any(|it| it.replicas.contains(&id));
        match configs {
            Ok(configs) => {
                let mut all =
                    lowered.iter().filter(|it| holds(it.broker)).map(|it| it.of(&configs));
                let change = all.find(|change| !change.causes(0).is_empty());
                changes.extend(change.map(|change| (topic.name.clone(), change)));
            }
            Err(error) => unchecked.push(Finding::Unchecked(error.to_string())),
        }
    }
    if let Err(error) = check_none_hidden(client, &lowered, &listed).await {
        unchecked.push(Finding::Unchecked(with_causes(&error)));
    }
    Ok(findings(client, &changes).await.into_iter().chain(unchecked).collect())
}

/// Metadata leaves out the topics that the user may not describe, but log directories list them.
async fn check_none_hidden(
    client: &Client,
    lowered: &[Lowered],
    listed: &BTreeSet<String>,
) -> anyhow::Result<()> {
    for Lowered { broker, .. } in lowered {
        let storage = client.storage_of_broker(*broker).await?;
        let is_harmless = |topic: &str, bytes: u64| bytes == 0 || listed.contains(topic);
        ensure!(
            storage
                .partitions
                .iter()
                .all(|(at, size)| is_harmless(&at.topic, size.logical.live_bytes)),
            "broker {} has topics that this user may not describe",
            broker.0
        );
    }
    Ok(())
}

/// `is_own` if `edits` are the broker's own, and not those of every broker.
fn lowered_on(
    broker: BrokerId,
    described: &Described,
    is_own: bool,
    edits: &[ConfigChange],
) -> Option<Lowered> {
    let (mut before, mut after, mut is_lower) = (Values::new(), Values::new(), false);
    for (name, default) in CONFIGS.into_iter().filter_map(|it| Some((it, synonym(it)?))) {
        let (old, new) = old_and_new(described, (name, default), is_own, edits);
        is_lower |= shortens(name, Some(&old), Some(&new));
        before.insert(name.to_owned(), old);
        after.insert(name.to_owned(), new);
    }
    is_lower.then_some(Lowered { broker, before, after })
}

/// The value that the broker config `default` gives the config `name`, before and after `edits`.
fn old_and_new(
    described: &Described,
    (name, default): (&str, &str),
    is_own: bool,
    edits: &[ConfigChange],
) -> (String, String) {
    let level = if is_own { ConfigSource::Own } else { ConfigSource::EveryBroker };
    let entries = described.iter().filter(|(entry, _)| entry.name == default);
    let synonyms: Vec<&ConfigEntry> = entries.flat_map(|(_, synonyms)| synonyms).collect();
    let old = effective(name, synonyms.iter().copied());
    let is_overridden = !is_own && synonyms.iter().any(|it| it.source == ConfigSource::Own);
    let new = match edit_of(edits, default).filter(|_| !is_overridden) {
        Some(ConfigChange::Set { value, .. }) => value.clone(),
        Some(ConfigChange::Delete { .. }) => {
            effective(name, synonyms.iter().copied().filter(|it| it.source != level))
        }
        None => old.clone(),
    };
    (old, new)
}

impl Lowered {
    /// The change of a topic with these configs.
    fn of(&self, configs: &[ConfigEntry]) -> Change {
        let own = values(configs.iter().filter(|it| it.source == ConfigSource::Own));
        let [before, after] = [&self.before, &self.after].map(|defaults| {
            Policy::from_configs(|name| own.get(name).or(defaults.get(name)).map(String::as_str))
        });
        Change { before, after, grows: false, resumes: false }
    }
}

/// The broker config that a topic config inherits from.
fn synonym(name: &str) -> Option<&'static str> {
    topic_config(name)?.broker_synonym
}

fn edit_of<'a>(edits: &'a [ConfigChange], config: &str) -> Option<&'a ConfigChange> {
    edits.iter().find(|edit| match edit {
        ConfigChange::Set { name, .. } | ConfigChange::Delete { name } => name == config,
    })
}

/// The value that the first of `synonyms` gives a topic config, or else its default.
fn effective<'a>(name: &str, mut synonyms: impl Iterator<Item = &'a ConfigEntry>) -> String {
    let first = synonyms.find_map(|synonym| {
        let value = synonym.value.as_deref()?;
        let unit_ms: i64 = match synonym.name.as_str() {
            "log.retention.minutes" => 60_000,
            "log.retention.hours" => 3_600_000,
            _ => return Some(value.to_owned()),
        };
        Some(value.trim().parse::<i64>().ok()?.saturating_mul(unit_ms).max(-1).to_string())
    });
    first.or_else(|| Some(topic_config(name)?.default?.to_owned())).unwrap_or_default()
}

fn values<'a>(entries: impl IntoIterator<Item = &'a ConfigEntry>) -> Values {
    entries.into_iter().filter_map(|it| Some((it.name.clone(), it.value.clone()?))).collect()
}

fn policy(values: &Values) -> Policy {
    Policy::from_configs(|name| values.get(name).map(String::as_str))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_override_uncovers_the_first_synonym_in_milliseconds_or_the_default() {
        let entry = |name: &str, value: Option<&str>| ConfigEntry {
            name: name.to_owned(),
            value: value.map(str::to_owned),
            source: ConfigSource::Static,
            is_read_only: false,
        };
        let synonyms = [entry("log.retention.ms", None), entry("log.retention.hours", Some("2"))];
        assert_eq!(effective("retention.ms", synonyms.iter()), "7200000");
        assert_eq!(effective("retention.ms", synonyms[..1].iter()), "604800000");
    }
}
