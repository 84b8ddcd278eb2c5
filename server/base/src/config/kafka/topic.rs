//! Every topic config, and which of its values jangbu takes.
//!
//! A config has one line in [`CONFIGS`] (what Kafka knows about it) and one in [`POLICIES`] (what
//! it does here). To add one of jangbu's own, add both lines and run `make reference`.
//!
//! Invariants: both tables are ordered by name and hold the same names.
//!
//! Not here: the values of a given topic (`settings.rs`, `describe.rs`).

use super::broker::broker_config;
use super::table::rows;
use super::value::{ConfigDef, Invalid, Kind, Valid};

static CONFIGS: &[ConfigDef] = rows! {
    "cleanup.policy" List "delete" (list "compact" "delete") rw "Cleanup policy for old records: delete removes records beyond the retention limits, compact retains the latest record of each key; an empty list retains everything." => "log.cleanup.policy";
    "compression.gzip.level" Int "-1" (-1 or 1, 9) rw "Compression level used when the broker compresses with gzip." => "compression.gzip.level";
    "compression.lz4.level" Int "9" (1, 17) rw "Compression level used when the broker compresses with lz4." => "compression.lz4.level";
    "compression.type" String "producer" (one "uncompressed" "zstd" "lz4" "snappy" "gzip" "producer") rw "Compression codec of stored batches; producer retains the codec set by the producer." => "compression.type";
    "compression.zstd.level" Int "3" (-131072, 22) rw "Compression level used when the broker compresses with zstd." => "compression.zstd.level";
    "confluent.key.schema.validation" Boolean "false" () rw "Whether each record key must have the id of a schema that is registered under its subject.";
    "confluent.key.subject.name.strategy" String "io.confluent.kafka.serializers.subject.TopicNameStrategy" (one "io.confluent.kafka.serializers.subject.TopicNameStrategy" "io.confluent.kafka.serializers.subject.RecordNameStrategy" "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy" "TopicNameStrategy" "RecordNameStrategy" "TopicRecordNameStrategy") rw "How the subject of a record key is named for schema validation.";
    "confluent.value.schema.validation" Boolean "false" () rw "Whether each record value must have the id of a schema that is registered under its subject.";
    "confluent.value.subject.name.strategy" String "io.confluent.kafka.serializers.subject.TopicNameStrategy" (one "io.confluent.kafka.serializers.subject.TopicNameStrategy" "io.confluent.kafka.serializers.subject.RecordNameStrategy" "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy" "TopicNameStrategy" "RecordNameStrategy" "TopicRecordNameStrategy") rw "How the subject of a record value is named for schema validation.";
    "delete.retention.ms" Long "86400000" (min 0) rw "Retention time for tombstones in compacted topics, in ms." => "log.cleaner.delete.retention.ms";
    "errors.deadletterqueue.group.enable" Boolean "false" () rw "Whether share groups may write dead letters to the topic; true overrides jangbu.durability=relaxed.";
    "file.delete.delay.ms" Long "60000" (min 0) rw "Delay before the file of a deleted segment is removed, in ms." => "log.segment.delete.delay.ms";
    "flush.messages" Long "9223372036854775807" (min 1) rw "Number of messages after which a partition is synced to disk." => "log.flush.interval.messages";
    "flush.ms" Long "9223372036854775807" (min 0) rw "Maximum time a message stays unsynced, in ms." => "log.flush.interval.ms";
    "follower.replication.throttled.replicas" List "" (replicas) rw "Follower replicas whose replication is throttled: partition:broker pairs or *.";
    "index.interval.bytes" Int "4096" (min 0) rw "Bytes between offset index entries." => "log.index.interval.bytes";
    "jangbu.durability" String "strict" (one "strict" "relaxed") rw "When a record is acknowledged: after a majority of replicas has synced it (strict), or after a majority has written it, with the sync following within 50 ms (relaxed).";
    "jangbu.key.index" Boolean "false" () rw "Whether the topic supports key lookups; compacted topics always do.";
    "jangbu.key.payload.validation" Boolean "false" () rw "Whether each record key must be valid under its schema; JSON and XML without a schema id are validated against the latest version of the subject.";
    "jangbu.storage.compression" String "zstd" (one "zstd" "none") rw "Codec with which uncompressed batches are stored and replicated; consumers receive them as they were produced.";
    "jangbu.storage.compression.level" Int "1" (-7, 19) rw "zstd level for jangbu.storage.compression; lower is faster. With any level but 1, the leader compresses large batches before it replicates them.";
    "jangbu.table" String "none" (one "none" "append" "latest") rw "Whether the brokers keep the topic as an Iceberg table: with a row for each record (append), or for each key of a compacted topic (latest).";
    "jangbu.table.interval.ms" Int "30000" (100, 86400000) rw "Time between the commits of the topic's table, in ms.";
    "jangbu.table.resume" String "" () rw "The token of the stop or gap from which the topic's table continues; jangbu table resume sets it.";
    "jangbu.table.retention.ms" Long "-1" (min -1) rw "Age at which whole days are dropped from an append table, in ms; -1 keeps all rows.";
    "jangbu.validate.compressed" Boolean "true" () rw "Whether each compressed batch is decompressed to validate its record count, offsets and timestamps; if false, a plausible batch header is trusted.";
    "jangbu.value.payload.validation" Boolean "false" () rw "Whether each record value must be valid under its schema; JSON and XML without a schema id are validated against the latest version of the subject.";
    "leader.replication.throttled.replicas" List "" (replicas) rw "Leader replicas whose replication is throttled: partition:broker pairs or *.";
    "local.retention.bytes" Long "-2" (min -2) rw "Bytes retained locally when remote storage is enabled; -2 means use retention.bytes." => "log.local.retention.bytes";
    "local.retention.ms" Long "-2" (min -2) rw "Local retention time when remote storage is enabled, in ms; -2 means use retention.ms." => "log.local.retention.ms";
    "max.compaction.lag.ms" Long "9223372036854775807" (min 1) rw "Maximum time a record may stay uncompacted, in ms." => "log.cleaner.max.compaction.lag.ms";
    "max.decompressed.message.bytes" Int "2147483639" (1, 2147483639) rw "Maximum decompressed size of one record of a compressed batch, in bytes." => "max.decompressed.message.bytes";
    "max.message.bytes" Int "1048588" (min 0) rw "Maximum record batch size, in bytes." => "message.max.bytes";
    "message.timestamp.after.max.ms" Long "3600000" (min 0) rw "Maximum time a record timestamp may be ahead of the broker's clock, in ms." => "log.message.timestamp.after.max.ms";
    "message.timestamp.before.max.ms" Long "9223372036854775807" (min 0) rw "Maximum time a record timestamp may be behind the broker's clock, in ms." => "log.message.timestamp.before.max.ms";
    "message.timestamp.type" String "CreateTime" (one "CreateTime" "LogAppendTime") rw "Whether record timestamps are set by the producer (CreateTime) or the broker (LogAppendTime)." => "log.message.timestamp.type";
    "min.cleanable.dirty.ratio" Double "0.5" (0, 1) rw "Ratio of uncompacted data at which compaction starts." => "log.cleaner.min.cleanable.ratio";
    "min.compaction.lag.ms" Long "0" (min 0) rw "Minimum time a record stays uncompacted, in ms." => "log.cleaner.min.compaction.lag.ms";
    "min.insync.replicas" Int "1" (min 1) rw "Minimum number of in-sync replicas required for a write with acks=all to succeed." => "min.insync.replicas";
    "preallocate" Boolean "false" () rw "Whether segment files are preallocated." => "log.preallocate";
    "remote.copy.lag.bytes" Long "-1" (min -1) rw "Bytes that must follow a segment before it joins the remote tier, unless the time lag is over; -1 means the local retention size." => "log.remote.copy.lag.bytes";
    "remote.copy.lag.ms" Long "0" (min -1) rw "Age at which a segment joins the remote tier, unless the size lag is over, in ms; -1 means the local retention time." => "log.remote.copy.lag.ms";
    "remote.log.copy.disable" Boolean "false" () rw "Whether copying to remote storage is disabled.";
    "remote.log.delete.on.disable" Boolean "false" () rw "Whether remote data is deleted when remote storage is disabled.";
    "remote.storage.enable" Boolean "false" () rw "Whether old segments move to remote storage.";
    "retention.bytes" Long "-1" () rw "Bytes retained per partition; -1 means no limit." => "log.retention.bytes";
    "retention.ms" Long "604800000" (min -1) rw "Retention time in ms; -1 means no limit." => "log.retention.ms";
    "segment.bytes" Int "1073741824" (min 1048576) rw "Size at which a segment is rolled, in bytes." => "log.segment.bytes";
    "segment.index.bytes" Int "10485760" (min 4) rw "Maximum size of a segment's offset index, in bytes." => "log.index.size.max.bytes";
    "segment.jitter.ms" Long "0" (min 0) rw "Maximum random jitter subtracted from the segment roll time, in ms." => "log.roll.jitter.ms";
    "segment.ms" Long "604800000" (min 1) rw "Age at which a segment is rolled, in ms." => "log.roll.ms";
    "unclean.leader.election.enable" Boolean "false" () rw "Whether an out-of-sync replica may be elected leader, at the risk of data loss." => "unclean.leader.election.enable";
};

/// What a topic config does in this version of jangbu.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// The value has its effect.
    Acts,
    /// The value is stored and reported; its effect is still to come.
    Stored,
    /// The value is stored and reported; it is about something jangbu is built without.
    NoMeaning,
}

/// Which of the values that Kafka allows jangbu takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Accept {
    /// All.
    Any,
    /// Only these.
    Only(&'static [&'static str]),
}

/// What one topic config does here and what may be set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// The config's name.
    pub name: &'static str,
    /// What it does.
    pub standing: Standing,
    /// What may be set.
    pub accept: Accept,
    /// Why: part of the message when a value is refused.
    pub reason: &'static str,
}

/// One line per policy, kept on one line by the braces.
macro_rules! policies {
    ($($name:literal $standing:ident $accept:expr, $reason:literal;)*) => {
        &[$(Policy { name: $name, standing: Standing::$standing, accept: $accept, reason: $reason }),*]
    };
}

static POLICIES: &[Policy] = policies! {
    "cleanup.policy" Acts Accept::Any, "deletes old records, compacts superseded records, or both";
    "compression.gzip.level" Acts Accept::Any, "applies when the broker compresses batches";
    "compression.lz4.level" Acts Accept::Any, "applies when the broker compresses batches";
    "compression.type" Acts Accept::Any, "batches with a different codec are recompressed";
    "compression.zstd.level" Acts Accept::Any, "applies when the broker compresses batches";
    "confluent.key.schema.validation" Acts Accept::Any, "keys without a schema id of their subject are rejected";
    "confluent.key.subject.name.strategy" Acts Accept::Any, "names the subject that keys are validated against";
    "confluent.value.schema.validation" Acts Accept::Any, "values without a schema id of their subject are rejected";
    "confluent.value.subject.name.strategy" Acts Accept::Any, "names the subject that values are validated against";
    "delete.retention.ms" Acts Accept::Any, "sets how long tombstones are retained in a compacted topic";
    "errors.deadletterqueue.group.enable" Acts Accept::Any, "share groups may write dead letters to the topic";
    "file.delete.delay.ms" NoMeaning Accept::Any, "there are no segment files";
    "flush.messages" Acts Accept::Any, "a limit overrides jangbu.durability=relaxed";
    "flush.ms" Acts Accept::Any, "a limit below 50 ms overrides jangbu.durability=relaxed";
    "follower.replication.throttled.replicas" Acts Accept::Any, "selects which replicas being added are throttled; an empty list selects all";
    "index.interval.bytes" NoMeaning Accept::Any, "the storage engine manages the offset index";
    "jangbu.durability" Acts Accept::Any, "with relaxed, records are acknowledged before they are synced";
    "jangbu.key.index" Acts Accept::Any, "every record is indexed by key";
    "jangbu.key.payload.validation" Acts Accept::Any, "keys that do not match their schema are rejected";
    "jangbu.storage.compression" Acts Accept::Any, "uncompressed batches are compressed at rest";
    "jangbu.storage.compression.level" Acts Accept::Any, "applies when batches are compressed at rest";
    "jangbu.table" Acts Accept::Any, "the leader of partition 0 keeps an Iceberg table of the topic";
    "jangbu.table.interval.ms" Acts Accept::Any, "sets how often the table is committed";
    "jangbu.table.resume" Acts Accept::Any, "a table continues after the stop or gap with this token";
    "jangbu.table.retention.ms" Acts Accept::Any, "older days are dropped from the table";
    "jangbu.validate.compressed" Acts Accept::Any, "compressed batches are decompressed and their records validated";
    "jangbu.value.payload.validation" Acts Accept::Any, "values that do not match their schema are rejected";
    "leader.replication.throttled.replicas" Acts Accept::Any, "selects which replicas being added are throttled; an empty list selects all";
    "local.retention.bytes" Acts Accept::Any, "tiered records leave the disk as long as at least this many bytes remain";
    "local.retention.ms" Acts Accept::Any, "tiered records leave the disk at this age";
    "max.compaction.lag.ms" Acts Accept::Any, "records are compacted at this age regardless of the dirty ratio";
    "max.decompressed.message.bytes" Acts Accept::Any, "compressed batches with a larger record are rejected; stored records are not affected";
    "max.message.bytes" Acts Accept::Any, "larger batches are rejected; socket.request.max.bytes also applies";
    "message.timestamp.after.max.ms" Acts Accept::Any, "later timestamps are rejected";
    "message.timestamp.before.max.ms" Acts Accept::Any, "earlier timestamps are rejected";
    "message.timestamp.type" Acts Accept::Any, "selects the producer's timestamp or the broker's append time";
    "min.cleanable.dirty.ratio" Acts Accept::Any, "compaction starts at this ratio of uncompacted data";
    "min.compaction.lag.ms" Acts Accept::Any, "newer records are not compacted";
    "min.insync.replicas" Acts Accept::Any, "a majority is always required; a larger value, capped at the replica count, must be in sync when the request arrives";
    "preallocate" NoMeaning Accept::Any, "there are no segment files";
    "remote.copy.lag.bytes" Acts Accept::Any, "delays tiering, but not backups";
    "remote.copy.lag.ms" Acts Accept::Any, "delays tiering, but not backups";
    "remote.log.copy.disable" Acts Accept::Any, "the remote tier stays readable and stops growing";
    "remote.log.delete.on.disable" Acts Accept::Any, "allows turning tiering off, which deletes the records that are only remote";
    "remote.storage.enable" Acts Accept::Any, "old records move to the object store";
    "retention.bytes" Acts Accept::Any, "the oldest records of a partition are deleted as long as at least this many bytes remain";
    "retention.ms" Acts Accept::Any, "records are deleted once they and all earlier records are older than this";
    "segment.bytes" Acts Accept::Any, "limits the size of the active segment, which is not compacted or tiered";
    "segment.index.bytes" NoMeaning Accept::Any, "there are no segments: all partitions share the storage engine's buckets";
    "segment.jitter.ms" NoMeaning Accept::Any, "there are no segments: all partitions share the storage engine's buckets";
    "segment.ms" Acts Accept::Any, "limits the age of the active segment, which is not compacted or tiered";
    "unclean.leader.election.enable" NoMeaning Accept::Any, "a replica that lacks acknowledged records is never elected";
};

/// A topic's lists of whom the rates of catching up hold back: by who sends, and by who gets.
pub const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
pub const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";

/// Every topic config, ordered by name.
pub fn topic_configs() -> &'static [ConfigDef] {
    CONFIGS
}

/// The topic config of that name.
pub fn topic_config(name: &str) -> Option<&'static ConfigDef> {
    CONFIGS.binary_search_by_key(&name, |def| def.name).ok().map(|at| &CONFIGS[at])
}

/// What every topic config does here, ordered by name.
pub fn topic_policies() -> &'static [Policy] {
    POLICIES
}

/// Checks one topic config that a client wants to set.
///
/// # Errors
/// [`Invalid`]: an unknown name, a value Kafka would refuse, or one jangbu cannot honour.
pub fn validate_topic_config(name: &str, value: &str) -> Result<(), Invalid> {
    let Some(def) = topic_config(name) else {
        return Err(Invalid::UnknownTopicConfig { name: name.to_owned() });
    };
    def.check(value)?;
    policy(name).map_or(Ok(()), |policy| policy.check(name, def.kind, value))
}

/// Checks one broker config that a client wants to set at run time: what a topic may not say, no
/// default may say either.
///
/// # Errors
/// As [`validate_topic_config`].
pub fn validate_broker_config(name: &str, value: &str) -> Result<(), Invalid> {
    let Some(def) = broker_config(name) else {
        return Err(Invalid::UnknownBrokerConfig { name: name.to_owned() });
    };
    def.check(value)?;
    if name == "log.retention.ms" && value.trim().parse() == Ok(0) {
        // All topics would be emptied at once.
        let rule = "must be unlimited (-1) or, equal or greater than 1".to_owned();
        return Err(Invalid::Value { name: name.to_owned(), value: value.to_owned(), rule });
    }
    let topic = CONFIGS.iter().find(|config| config.broker_synonym == Some(name));
    let policy = topic.and_then(|config| policy(config.name));
    policy.map_or(Ok(()), |policy| policy.check(name, def.kind, value))
}

fn policy(name: &str) -> Option<&'static Policy> {
    POLICIES.binary_search_by_key(&name, |policy| policy.name).ok().map(|at| &POLICIES[at])
}

/// Checks all configs of one topic, alone and against each other. `None` is a null value.
///
/// # Errors
/// [`Invalid`] for the first config that is refused.
pub fn validate_topic_configs<'a>(
    configs: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<(), Invalid> {
    const LOW: &str = "min.compaction.lag.ms";
    const HIGH: &str = "max.compaction.lag.ms";
    let (mut low, mut high) = (0, i64::MAX);
    for (name, value) in configs {
        let Some(value) = value else {
            return Err(Invalid::NullValue { name: name.to_owned() });
        };
        validate_topic_config(name, value)?;
        match name {
            LOW => low = value.trim().parse().unwrap_or(low),
            HIGH => high = value.trim().parse().unwrap_or(high),
            _ => {}
        }
    }
    if low > high {
        return Err(Invalid::Conflict { low: LOW, low_value: low, high: HIGH, high_value: high });
    }
    Ok(())
}

impl Policy {
    /// Checks a value of the config `name`, the topic's or the broker's.
    fn check(&self, name: &str, kind: Kind, value: &str) -> Result<(), Invalid> {
        let text = value.trim();
        let (taken, allowed) = match self.accept {
            Accept::Any => (true, String::new()),
            // Kafka reads `FALSE` as false, but knows only one spelling of other words.
            Accept::Only(words) if kind == Kind::Boolean => {
                (words.iter().any(|word| word.eq_ignore_ascii_case(text)), words.join(", "))
            }
            Accept::Only(words) => (words.contains(&text), words.join(", ")),
        };
        if taken {
            return Ok(());
        }
        Err(Invalid::NotSupported {
            name: name.to_owned(),
            value: value.to_owned(),
            reason: self.reason,
            allowed,
        })
    }
}
