//! What clients may not do with a mirror topic, on either port.

use std::collections::BTreeMap;

use jangbu_controller::Topic;
use kafka_protocol::ResponseError;

use super::Refusal;

/// The configs that decide what a log holds and accepts. A mirror has the values that are in effect on its source.
pub const FOLLOWED: [&str; 26] = [
    "cleanup.policy",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "confluent.key.schema.validation",
    "confluent.key.subject.name.strategy",
    "confluent.value.schema.validation",
    "confluent.value.subject.name.strategy",
    "delete.retention.ms",
    "errors.deadletterqueue.group.enable",
    "jangbu.key.index",
    "jangbu.key.payload.validation",
    "jangbu.value.payload.validation",
    "max.compaction.lag.ms",
    "max.decompressed.message.bytes",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

/// Refuses writes, deletions of records and new partitions.
///
/// # Errors
/// POLICY_VIOLATION, which clients do not retry.
pub fn check_writable(topic: &Topic) -> Result<(), Refusal> {
    let Some(mirror) = topic.mirror.as_ref().filter(|_| topic.is_mirror()) else { return Ok(()) };
    let (name, link) = (&topic.name, &mirror.link);
    let text = format!("topic {name} is a read-only mirror until `jangbu link promote {link}`");
    Err(Refusal::new(ResponseError::PolicyViolation, text))
}

pub(super) fn check_configs(
    topic: &Topic,
    configs: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    // A source that is not jangbu has no value for these.
    let is_standard = |name: &&str| !name.starts_with("jangbu.") && !name.starts_with("confluent.");
    let is_changed = |name: &&str| configs.get(*name) != topic.configs.get(*name);
    match FOLLOWED.into_iter().filter(is_standard).find(is_changed).filter(|_| topic.is_mirror()) {
        Some(name) => {
            let text =
                format!("{name} of the mirror {} follows its source; change it there", topic.name);
            Err(Refusal::new(ResponseError::PolicyViolation, text))
        }
        None => Ok(()),
    }
}
