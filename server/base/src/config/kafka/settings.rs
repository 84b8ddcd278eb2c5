//! The topic configs the hot path needs, parsed once.
//!
//! Not here: the text form and who set it (`describe.rs`), the meaning of each (`topic.rs`).

use std::collections::BTreeMap;
use std::str::FromStr;

use jangbu_engine::records::codec::Compression;

use super::broker::{BrokerConfigs, broker_config};
use super::describe::Source;
use super::tiering::Tiering;
use super::topic::topic_config;
use super::value::{ConfigDef, Invalid, boolean, elements};

/// How long after a write its sync begins at the latest with [`Durability::Relaxed`].
const RELAXED_SYNC_MS: i64 = 50;

/// Whose clock a record's timestamp comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer's.
    CreateTime,
    /// The broker's.
    LogAppendTime,
}

/// When a batch is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Once a majority of the replicas has synced it.
    Strict,
    /// Once a majority of the replicas has written it; the sync begins at most 50 ms later.
    Relaxed,
}

/// The typed settings of one topic. Small and `Copy`: every partition keeps one.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct TopicSettings {
    /// Whether old records are deleted at all (`cleanup.policy` holds `delete`).
    pub deletes_old_records: bool,
    /// Whether superseded records are taken away (`cleanup.policy` holds `compact`).
    pub compact: bool,
    /// Age below which a record is not compacted, in ms.
    pub min_compaction_lag_ms: i64,
    /// Age at which a record is compacted however little there is to compact, in ms; `i64::MAX` is never.
    pub max_compaction_lag_ms: i64,
    /// Share of data that is not compacted at which compaction starts, 0 to 1.
    pub min_cleanable_dirty_ratio: f64,
    /// How long tombstones stay in a compacted topic, in ms.
    pub delete_retention_ms: i64,
    /// Whether the topic has a key index although it may not be compacted.
    pub key_index: bool,
    /// Age at which records may be deleted, in ms; -1 is never.
    pub retention_ms: i64,
    /// Size above which a partition's oldest records may be deleted, in bytes; -1 is no limit.
    pub retention_bytes: i64,
    /// Largest record batch that is accepted, in bytes.
    pub max_message_bytes: i32,
    /// Replicas that must hold a write before `acks=all` succeeds.
    pub min_insync_replicas: i32,
    /// Whose clock timestamps come from.
    pub timestamp_type: TimestampType,
    /// How far a record's timestamp may lie in the past, in ms.
    pub timestamp_before_max_ms: i64,
    /// How far a record's timestamp may lie in the future, in ms.
    pub timestamp_after_max_ms: i64,
    /// In which codec batches are stored.
    pub compression: Compression,
    /// When batches are acknowledged.
    pub durability: Durability,
}

impl TopicSettings {
    /// The settings of a topic on which nothing is set.
    #[must_use]
    pub fn defaults() -> Self {
        Self::new(&BTreeMap::new(), &BrokerConfigs::default())
            .expect("every default satisfies its own rule, which a test checks")
    }

    /// The settings of a topic with these stored values on a broker with those.
    ///
    /// # Errors
    /// [`Invalid::Value`] when a stored value cannot be read, which only a different version of
    /// jangbu could have stored.
    pub fn new(topic: &BTreeMap<String, String>, broker: &BrokerConfigs) -> Result<Self, Invalid> {
        let text = |name| text(name, topic, broker);
        let level = |name| number(name, text(name)?);
        let of = |name| number::<i64>(name, text(name)?);
        let policy = text("cleanup.policy")?;
        let has = |word| elements(policy).any(|element| element == word);
        // Syncing before each acknowledgement meets every flush limit; relaxed durability does not.
        let needs_sync = of("flush.messages")? < i64::MAX || of("flush.ms")? < RELAXED_SYNC_MS;
        // A share group forgets a record as soon as its dead letter is acknowledged.
        let needs_sync = needs_sync || boolean(text(DEAD_LETTERS)?) == Some(true);
        Ok(Self {
            deletes_old_records: has("delete"),
            // Only a changed broker default can combine the two.
            compact: has("compact") && boolean(text("remote.storage.enable")?) != Some(true),
            min_compaction_lag_ms: of("min.compaction.lag.ms")?,
            max_compaction_lag_ms: of("max.compaction.lag.ms")?,
            min_cleanable_dirty_ratio: {
                let name = "min.cleanable.dirty.ratio";
                number(name, text(name)?)?
            },
            delete_retention_ms: of("delete.retention.ms")?,
            key_index: boolean(text("jangbu.key.index")?).unwrap_or(false),
            retention_ms: of("retention.ms")?,
            retention_bytes: of("retention.bytes")?,
            max_message_bytes: number("max.message.bytes", text("max.message.bytes")?)?,
            min_insync_replicas: number("min.insync.replicas", text("min.insync.replicas")?)?,
            timestamp_type: match text("message.timestamp.type")? {
                "LogAppendTime" => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            timestamp_before_max_ms: of("message.timestamp.before.max.ms")?,
            timestamp_after_max_ms: of("message.timestamp.after.max.ms")?,
            durability: match text("jangbu.durability")? {
                "relaxed" if !needs_sync => Durability::Relaxed,
                _ => Durability::Strict,
            },
            compression: match text("compression.type")? {
                "uncompressed" => Compression::Uncompressed,
                "gzip" => Compression::Gzip { level: level("compression.gzip.level")? },
                "snappy" => Compression::Snappy,
                "lz4" => Compression::Lz4 { level: level("compression.lz4.level")? },
                "zstd" => Compression::Zstd { level: level("compression.zstd.level")? },
                _ => Compression::Producer,
            },
        })
    }

    /// Whether the topic can be asked for keys, and its partitions keep an index of them.
    #[must_use]
    pub fn keyed(&self) -> bool {
        self.compact || self.key_index
    }
}

const DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";
const RECORD_BYTES: &str = "max.decompressed.message.bytes";
/// Kafka's default and maximum, which stands for no limit.
const RECORD_BYTES_UNLIMITED: u64 = 2_147_483_639;
const AT_REST_LEVEL: &str = "jangbu.storage.compression.level";

/// Further typed settings of one topic. New settings go here: [`TopicSettings`] is public with
/// public fields, so adding a field to it would break its users.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExtraSettings {
    /// `segment.ms`: the age at which Kafka would roll the active segment, in ms.
    pub segment_ms: i64,
    /// `segment.bytes`: the size at which Kafka would roll the active segment, in bytes.
    pub segment_bytes: i64,
    /// Whether compressed batches are decompressed to check their record count, offsets and timestamps.
    pub validate_compressed: bool,
    /// The zstd level at which uncompressed batches are compressed at rest, unless that is off.
    pub at_rest_level: Option<i32>,
    /// What record keys must satisfy.
    pub key_schema: Enforcement,
    /// What record values must satisfy.
    pub value_schema: Enforcement,
    /// Tiered storage.
    pub tiering: Tiering,
    /// Whether share groups may write dead letters to the topic.
    pub accepts_dead_letters: bool,
    /// The largest record that a compressed batch may hold, if there is a limit.
    pub record_bytes_max: Option<u64>,
}

/// How the keys or the values of a topic are checked against the schema registry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Enforcement {
    /// Whether each must be tagged with a schema.
    pub requires_id: bool,
    /// Whether each must be valid under its schema.
    pub checks_payload: bool,
    pub strategy: SubjectStrategy,
}

impl Enforcement {
    pub fn is_on(self) -> bool {
        self.requires_id || self.checks_payload
    }
}

/// Which subject the schema of a key or value must be registered under.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SubjectStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    #[default]
    Topic,
    /// The record's name.
    Record,
    /// `TOPIC-` and the record's name.
    TopicRecord,
}

impl ExtraSettings {
    /// The settings of a topic without overrides.
    pub fn defaults() -> Self {
        Self::new(&BTreeMap::new(), &BrokerConfigs::default())
            .expect("every default satisfies its own rule, which a test checks")
    }

    /// Resolves the settings from the topic's overrides and the broker's defaults. Fails as
    /// [`TopicSettings::new`] does.
    pub fn new(topic: &BTreeMap<String, String>, broker: &BrokerConfigs) -> Result<Self, Invalid> {
        let text = |name| text(name, topic, broker);
        let enforcement = |[id, payload, strategy]: [&'static str; 3]| {
            Ok::<_, Invalid>(Enforcement {
                requires_id: boolean(text(id)?).unwrap_or(false),
                checks_payload: boolean(text(payload)?).unwrap_or(false),
                strategy: match text(strategy)?.rsplit('.').next() {
                    Some("RecordNameStrategy") => SubjectStrategy::Record,
                    Some("TopicRecordNameStrategy") => SubjectStrategy::TopicRecord,
                    _ => SubjectStrategy::Topic,
                },
            })
        };
        Ok(Self {
            key_schema: enforcement([
                "confluent.key.schema.validation",
                "jangbu.key.payload.validation",
                "confluent.key.subject.name.strategy",
            ])?,
            value_schema: enforcement([
                "confluent.value.schema.validation",
                "jangbu.value.payload.validation",
                "confluent.value.subject.name.strategy",
            ])?,
            accepts_dead_letters: boolean(text(DEAD_LETTERS)?) == Some(true),
            record_bytes_max: Some(number(RECORD_BYTES, text(RECORD_BYTES)?)?)
                .filter(|bytes: &u64| *bytes < RECORD_BYTES_UNLIMITED),
            tiering: Tiering::new(topic, broker)?,
            segment_ms: number("segment.ms", text("segment.ms")?)?,
            segment_bytes: number("segment.bytes", text("segment.bytes")?)?,
            validate_compressed: boolean(text("jangbu.validate.compressed")?).unwrap_or(true),
            at_rest_level: match text("jangbu.storage.compression")? {
                "none" => None,
                _ => Some(number(AT_REST_LEVEL, text(AT_REST_LEVEL)?)?),
            },
        })
    }
}

/// The checked value of a topic config, trimmed. What the broker says for all topics speaks against no other config of this one: where
/// a topic cannot have it, it has the default.
pub(super) fn text<'a>(
    name: &str,
    topic: &'a BTreeMap<String, String>,
    broker: &'a BrokerConfigs,
) -> Result<&'a str, Invalid> {
    let def =
        topic_config(name).ok_or_else(|| Invalid::UnknownTopicConfig { name: name.to_owned() })?;
    let (value, source) = effective(def, topic, broker);
    let value = value.unwrap_or_default();
    match def.check(value) {
        Err(_) if source != Source::Topic => Ok(match (name, value.trim().parse::<i64>()) {
            // Below zero is for ever, as in Kafka.
            ("retention.ms", Ok(..0)) => "-1",
            _ => def.default.unwrap_or_default(),
        }),
        checked => checked.map(|()| value.trim()),
    }
}

pub(super) fn number<T: FromStr>(name: &str, text: &str) -> Result<T, Invalid> {
    text.parse().map_err(|_| Invalid::Value {
        name: name.to_owned(),
        value: text.to_owned(),
        rule: "Not a number".to_owned(),
    })
}

/// A topic config's value and where it comes from: the topic, else the broker, else the default.
pub(super) fn effective<'a>(
    def: &ConfigDef,
    topic: &'a BTreeMap<String, String>,
    broker: &'a BrokerConfigs,
) -> (Option<&'a str>, Source) {
    if let Some(value) = topic.get(def.name) {
        return (Some(value), Source::Topic);
    }
    let of_broker = def.broker_synonym.and_then(broker_config);
    match of_broker.and_then(|def| broker.places(def).find(|(_, at)| *at != Source::Default)) {
        Some((value, source)) => (Some(value), source),
        None => (def.default, Source::Default),
    }
}
