//! What the topic's configs mean for a load: the size of the largest record, and how old a record may be.

use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use jangbu_client::{Client, Compression, ConfigResource, Header, ProducerConfig, Record};

use crate::cli::ProduceArgs;
use crate::output::grouped;

/// The least that a batch adds to its only record: a header of 61 bytes and seven one-byte fields.
const BATCH_OVERHEAD_BYTES: usize = 68;
/// How much larger than its record a row's text may be. JSON escapes a byte with up to six.
const SOURCE_FACTOR: usize = 8;
/// Kafka's default of `retention.ms`.
const DEFAULT_RETENTION_MS: i64 = 7 * 24 * 3_600_000;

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

    /// The warning for a load whose oldest timestamp is past the topic's retention.
    pub(super) fn retention_warning(&self, topic: &str, oldest_ms: i64) -> Option<String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
        let age_ms = i64::try_from(now.as_millis()).ok()?.saturating_sub(oldest_ms);
        let config = |name: &str| self.0.get(name).map(String::as_str);
        let known = config("retention.ms").and_then(|value| value.parse::<i64>().ok());
        let retention_ms = known.unwrap_or(DEFAULT_RETENTION_MS);
        let expires = config("cleanup.policy").is_none_or(|policy| policy.contains("delete"))
            && config("message.timestamp.type") != Some("LogAppendTime")
            && oldest_ms >= 0
            && (0..age_ms).contains(&retention_ms);
        let (which, verb) = if known.is_some() { ("its", "will") } else { ("the default", "may") };
        expires.then(|| {
            format!(
                "warning: records for {topic} have timestamps older than {which} retention.ms ({retention_ms}), so the \
                 broker {verb} delete them soon; to keep them, run `jangbu config set topic {topic} retention.ms=-1` \
                 before loading"
            )
        })
    }
}

/// The size of the largest record that can be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SizeLimit {
    bytes: usize,
    /// What every record takes besides the row's own key, value and headers.
    overhead_bytes: usize,
}

impl SizeLimit {
    pub(super) fn new(message_bytes_max: Option<usize>, args: &ProduceArgs) -> Self {
        let default = ProducerConfig::default().record_bytes_max;
        let (bytes, batch_bytes) = match message_bytes_max {
            Some(bytes) if args.compression == Compression::None => (bytes, BATCH_OVERHEAD_BYTES),
            // The broker limits the compressed size, which is not known yet.
            Some(bytes) => (bytes.max(default), 0),
            None => (default, 0),
        };
        Self { bytes, overhead_bytes: batch_bytes + header_bytes(&args.headers) }
    }

    pub(super) fn bytes(self) -> usize {
        self.bytes
    }

    /// The bound on the text of one row.
    pub(super) fn source_bytes_max(self) -> usize {
        self.bytes.max(ProducerConfig::default().record_bytes_max).saturating_mul(SOURCE_FACTOR)
    }

    /// The record's size, or `None` if it is certain to be refused.
    pub(super) fn admit(self, record: &Record) -> Option<usize> {
        let bytes = len(&record.key) + len(&record.value) + header_bytes(&record.headers);
        (bytes + self.overhead_bytes <= self.bytes).then_some(bytes)
    }

    pub(super) fn reason(self) -> String {
        format!(
            "the row exceeds the limit of {} bytes for a record; split it, or raise the topic's max.message.bytes",
            grouped(self.bytes as u64)
        )
    }
}

fn len(field: &Option<Bytes>) -> usize {
    field.as_ref().map_or(0, Bytes::len)
}

fn header_bytes(headers: &[Header]) -> usize {
    headers.iter().map(|header| 2 + header.name.len() + len(&header.value)).sum()
}

#[cfg(test)]
mod tests {
    use super::{Record, SizeLimit, TopicConfigs};
    use crate::produce::input::Options;

    #[test]
    fn a_small_limit_applies_unless_compression_may_meet_it() {
        let admits = |flags: &[&str], bytes: usize| {
            let limit = SizeLimit::new(Some(100), &Options::for_test(flags).args);
            limit.admit(&Record::new(None::<&str>, vec![0; bytes])).is_some()
        };
        assert!(admits(&[], 32) && !admits(&[], 33));
        assert!(!admits(&["-H", "a=b"], 32));
        assert!(admits(&["--compression", "zstd"], 1000));
    }

    #[test]
    fn only_a_topic_that_deletes_by_timestamp_gets_the_retention_warning() {
        let warns = |configs: &[(&str, &str)], oldest_ms| {
            let configs = configs.iter().map(|&(name, value)| (name.into(), value.into()));
            TopicConfigs(configs.collect()).retention_warning("t", oldest_ms).is_some()
        };
        assert!(warns(&[], 5) && warns(&[("cleanup.policy", "compact,delete")], 5));
        assert!(!warns(&[], i64::MAX) && !warns(&[], -1));
        for config in [
            ("retention.ms", "-1"),
            ("retention.ms", "9000000000000000"),
            ("cleanup.policy", "compact"),
            ("message.timestamp.type", "LogAppendTime"),
        ] {
            assert!(!warns(&[config], 5), "{config:?}");
        }
    }
}
