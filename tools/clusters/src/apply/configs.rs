//! The configs that a topic, a group or the brokers have now, and their difference from those in the file.
//!
//! Values are compared by effect: an inherited value that equals the file's needs no override.

use std::collections::BTreeMap;

use jangbu_base::config::kafka::{Kind as Type, broker_config, topic_config};
use jangbu_base::config::kafka::{is_same_list, is_throttle};
use jangbu_cli::apply::Kind;
use jangbu_client::{Client, ConfigChange, ConfigEntry, ConfigResource, ConfigSource};

use super::document::{Checked, mistake};
use super::file::{At, Configs};
use super::review::{Field, Review};
use super::target::{Target, for_all};

/// Broker configs that Kafka also reads in a larger unit, by precedence.
const UNITS: [(&str, &str, i64); 4] = [
    ("log.retention.ms", "log.retention.minutes", 60_000),
    ("log.retention.ms", "log.retention.hours", 3_600_000),
    ("log.roll.ms", "log.roll.hours", 3_600_000),
    ("log.roll.jitter.ms", "log.roll.jitter.hours", 3_600_000),
];

/// The effective configs of one resource, by name.
#[derive(Debug, Default, Clone)]
pub(super) struct Current(pub BTreeMap<String, ConfigEntry>);

/// The changes to one resource.
pub(super) type Edit = (ConfigResource, Vec<ConfigChange>);

impl Current {
    pub(super) fn new(entries: Vec<ConfigEntry>) -> Self {
        Self(entries.into_iter().map(|entry| (entry.name.clone(), entry)).collect())
    }

    pub(super) async fn of_each(
        client: &Client,
        resources: &[ConfigResource],
    ) -> anyhow::Result<Vec<Self>> {
        let all = for_all(resources, "configs read", async |some| client.configs_of(some).await);
        Ok(all.await?.into_iter().map(Self::new).collect())
    }

    /// The cluster-wide configs as `Own`, over the static ones. One that is set for a single broker hides the value of
    /// the others, so it is `Other` and has no value.
    pub(super) async fn of_brokers(Target { client, broker, .. }: &Target) -> anyhow::Result<Self> {
        let mut all = Self::new(client.configs(&ConfigResource::Broker(*broker)).await?);
        for (name, synonym, factor) in UNITS {
            let number = all.value(synonym).and_then(|value| value.parse::<i64>().ok());
            let source = all.0.get(synonym).map(|entry| entry.source);
            if let (Some(entry @ ConfigEntry { value: None, .. }), Some(number), Some(source)) =
                (all.0.get_mut(name), number, source)
            {
                entry.value = Some(number.saturating_mul(factor).max(-1).to_string());
                entry.source = source;
            }
        }
        for entry in all.0.values_mut().filter(|entry| entry.source == ConfigSource::Own) {
            (entry.source, entry.value) = (ConfigSource::Other, None);
        }
        for shared in Self::of_each(client, &[ConfigResource::EveryBroker]).await? {
            all.0.extend(shared.0.into_iter().filter(|(_, it)| it.source == ConfigSource::Own));
        }
        Ok(all)
    }

    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.value.as_deref()
    }

    pub(super) fn is_own(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|entry| entry.source == ConfigSource::Own)
    }

    /// What to set and to remove. `defaults` are the changes to the broker configs that this resource inherits from.
    pub(super) fn diff(
        &self,
        wanted: &Configs,
        defaults: &[Field],
        review: &mut Review,
    ) -> Vec<Field> {
        let mut fields = Vec::new();
        for (name, wanted) in wanted {
            let stays = self.is_own(name) || new_default(defaults, name).is_none();
            if !(stays && self.value(name).is_some_and(|has| is_same(name, has, &wanted.value))) {
                fields.push(Field::new(name, self.value(name), Some(&wanted.value)));
            }
        }
        for name in self.0.keys() {
            let is_extra = self.is_own(name) && !wanted.contains_key(name) && !is_throttle(name);
            if is_extra && review.prunes(Kind::Configs) {
                fields.push(Field::new(name, self.value(name), None));
            }
        }
        fields
    }
}

/// Replaces the broker configs in larger units, which no running broker takes, with Kafka's precedence.
pub(super) fn in_milliseconds(mut configs: Configs) -> Checked<Configs> {
    for (name, synonym, factor) in UNITS {
        let Some(At { line, value }) = configs.remove(synonym) else { continue };
        let wrong = |_| {
            mistake(
                line,
                format!("{synonym} must be an integer; {name} takes a duration such as 36h"),
            )
        };
        let ms = value.parse::<i64>().map_err(wrong)?.saturating_mul(factor).max(-1);
        configs.entry(name.to_owned()).or_insert(At { line, value: ms.to_string() });
    }
    Ok(configs)
}

/// The broker config that a topic config inherits from.
pub(super) fn synonym(name: &str) -> Option<&'static str> {
    topic_config(name)?.broker_synonym
}

/// The change among `defaults` that a topic or group config inherits.
pub(super) fn new_default<'a>(defaults: &'a [Field], name: &str) -> Option<&'a Field> {
    defaults.iter().find(|default| {
        synonym(name) == Some(&default.name) || default.name.strip_prefix("group.") == Some(name)
    })
}

/// Whether two spellings are one value. Brokers report their own spelling.
pub(super) fn is_same(name: &str, a: &str, b: &str) -> bool {
    a == b
        || match topic_config(name).or_else(|| broker_config(name)).map(|config| config.kind) {
            Some(Type::List) => is_same_list(a, b),
            Some(Type::Boolean) => a.eq_ignore_ascii_case(b),
            Some(Type::Double) => a.parse::<f64>().is_ok_and(|a| b.parse() == Ok(a)),
            _ => a.parse::<i64>().is_ok_and(|a| b.parse() == Ok(a)),
        }
}

pub(super) fn edit(resource: ConfigResource, fields: &[Field]) -> Option<Edit> {
    let changes = fields.iter().map(|Field { name, to, .. }| match to {
        Some(value) => ConfigChange::set(name, value),
        None => ConfigChange::delete(name),
    });
    (!fields.is_empty()).then(|| (resource, changes.collect()))
}
