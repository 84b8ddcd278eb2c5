//! What the topic's configs mean for a load: the size of the largest record, how old one may be, and what a null value does.

use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};

use jangbu_client::{Client, ConfigEntry, ConfigResource};
use jangbu_formats::read::input::Row;
use jangbu_wire::loss::{Load, Policy};

pub(super) const RETENTION: &str = "retention.ms";
/// Kafka's default of `retention.ms`.
const DEFAULT_RETENTION_MS: u64 = 7 * 24 * 3_600_000;

/// The configs of a topic. Empty if the topic does not exist yet, or ACLs hide them.
#[derive(Debug, Default)]
pub(super) struct TopicConfigs(HashMap<String, String>);

impl TopicConfigs {
    pub(super) async fn fetch(client: &Client, topic: &str) -> Self {
        let configs = client.configs(&ConfigResource::Topic(topic.to_owned())).await;
        Self(configs.into_iter().flatten().filter_map(|it| Some((it.name, it.value?))).collect())
    }

    pub(super) fn message_bytes_max(&self) -> Option<usize> {
        self.0.get("max.message.bytes")?.parse().ok()
    }

    /// Whether a null value deletes its key: the topic is compacted or has a key index.
    pub(super) fn is_keyed(&self) -> bool {
        self.0.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
            || self
                .0
                .get("jangbu.key.index")
                .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }

    /// What a new topic would get, as far as the configs of a broker show it.
    pub(super) fn of_new_topic(broker: &[ConfigEntry]) -> Self {
        let value = |name: &str| broker.iter().find(|it| it.name == name)?.value.clone();
        let in_ms = |(unit, ms): (&str, i64)| {
            let count: i64 = value(&format!("log.retention.{unit}"))?.parse().ok()?;
            Some(count.saturating_mul(ms).to_string())
        };
        let units = [("ms", 1), ("minutes", 60_000), ("hours", 3_600_000)];
        let configs = [
            (RETENTION, units.into_iter().find_map(in_ms)),
            ("retention.bytes", value("log.retention.bytes")),
            ("cleanup.policy", value("log.cleanup.policy")),
            ("message.timestamp.type", value("log.message.timestamp.type")),
        ];
        Self(configs.into_iter().filter_map(|(name, it)| Some((name.to_owned(), it?))).collect())
    }

    /// `None` if it is unknown.
    pub(super) fn retention_ms(&self) -> Option<i64> {
        self.0.get(RETENTION)?.parse().ok()
    }

    /// The size of a partition beyond which records are deleted, if they are.
    pub(super) fn retention_bytes(&self) -> Option<u64> {
        Policy::from_configs(|name| self.0.get(name).map(String::as_str)).retention_bytes
    }

    /// Whether a record with this timestamp is past the retention, or past the default one if that is unknown.
    pub(super) fn expires(&self, timestamp_ms: i64) -> bool {
        self.load(DEFAULT_RETENTION_MS).is_some_and(|mut load| load.add(Some(timestamp_ms)))
    }

    /// Counts the records that are past the retention now, or past `assumed_ms` if it is unknown.
    pub(super) fn load(&self, assumed_ms: u64) -> Option<Load> {
        let assumed = assumed_ms.to_string();
        let policy = Policy::from_configs(|name| {
            self.0.get(name).or((name == RETENTION).then_some(&assumed)).map(String::as_str)
        });
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Load::new(&policy, i64::try_from(now.as_millis()).unwrap_or(0))
    }
}

/// The earliest of `known` and the timestamps of the rows.
pub(super) fn oldest_ms(known: Option<i64>, rows: &[Row]) -> Option<i64> {
    rows.iter().filter_map(|row| row.record.timestamp_ms).filter(|ms| *ms >= 0).chain(known).min()
}

#[cfg(test)]
mod tests {
    use super::TopicConfigs;

    #[test]
    fn only_a_topic_that_deletes_by_timestamp_lets_records_expire() {
        let expires = |configs: &[(&str, &str)], oldest_ms| {
            let configs = configs.iter().map(|&(name, value)| (name.into(), value.into()));
            TopicConfigs(configs.collect()).expires(oldest_ms)
        };
        assert!(expires(&[], 5) && expires(&[("cleanup.policy", "compact,delete")], 5));
        assert!(!expires(&[], i64::MAX) && !expires(&[], -1));
        for config in [
            ("retention.ms", "-1"),
            ("retention.ms", "9000000000000000"),
            ("cleanup.policy", "compact"),
            ("message.timestamp.type", "LogAppendTime"),
        ] {
            assert!(!expires(&[config], 5), "{config:?}");
        }
    }
}
