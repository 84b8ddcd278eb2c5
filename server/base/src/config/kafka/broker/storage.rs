//! Broker configs about logs, compaction, replication and remote storage.
//!
//! Names, kinds, bounds and change rules are those of Apache Kafka 4.4.0.
//!
//! Not here: which defaults differ from Kafka, and the column meanings (`broker.rs`, `table.rs`).

use crate::config::kafka::table::rows;
use crate::config::kafka::value::{ConfigDef, Kind, Valid};

/// How long the cleaner rests between its rounds.
pub(super) const CLEANER_BACKOFF: &str = "log.cleaner.backoff.ms";
/// How much the cleaner reads and writes in a second.
pub(super) const CLEANER_RATE: &str = "log.cleaner.io.max.bytes.per.second";

pub(super) static ROWS: &[ConfigDef] = rows! {
    "compression.gzip.level" Int "-1" (-1 or 1, 9) rw "Compression level used when the broker compresses with gzip.";
    "compression.lz4.level" Int "9" (1, 17) rw "Compression level used when the broker compresses with lz4.";
    "compression.type" String "producer" (one "uncompressed" "zstd" "lz4" "snappy" "gzip" "producer") rw "Compression codec of stored batches; producer retains the codec set by the producer.";
    "compression.zstd.level" Int "3" (-131072, 22) rw "Compression level used when the broker compresses with zstd.";
    "cordoned.log.dirs" List "" () rw "Set to * or to the data directory of one broker, so that it receives no new replicas.";
    "log.cleaner.backoff.ms" Long "15000" (min 0) rw "Time a log cleaner thread sleeps when there is nothing to compact, in ms.";
    "log.cleaner.dedupe.buffer.size" Long "134217728" () rw "Total deduplication memory of all log cleaner threads, in bytes.";
    "log.cleaner.delete.retention.ms" Long "86400000" (min 0) rw "Retention time for tombstones in compacted topics, in ms.";
    "log.cleaner.enable" Boolean "true" () ro "Whether log compaction is enabled.";
    "log.cleaner.io.buffer.load.factor" Double "0.9" () rw "Load factor of the deduplication buffer.";
    "log.cleaner.io.buffer.size" Int "524288" (min 0) rw "Total I/O buffer memory of all log cleaner threads, in bytes.";
    "log.cleaner.io.max.bytes.per.second" Double "1.7976931348623157E308" () rw "Maximum combined read and write rate of compaction, in bytes per second.";
    "log.cleaner.max.compaction.lag.ms" Long "9223372036854775807" (min 1) rw "Maximum time a record may stay uncompacted, in ms.";
    "log.cleaner.min.cleanable.ratio" Double "0.5" (0, 1) rw "Ratio of uncompacted data at which compaction starts.";
    "log.cleaner.min.compaction.lag.ms" Long "0" (min 0) rw "Minimum time a record stays uncompacted, in ms.";
    "log.cleaner.threads" Int "1" (min 0) rw "Number of log cleaner threads.";
    "log.cleanup.policy" List "delete" (list "compact" "delete") rw "Cleanup policy for old records: delete, compact, both or none.";
    "log.dir" List _ () ro "Data directory when log.dirs is not set.";
    "log.dir.failure.timeout.ms" Long "30000" (min 1) ro "Time to wait for the controller to learn of a failed directory before shutting down, in ms.";
    "log.dirs" List _ () ro "Data directories.";
    "log.flush.interval.messages" Long "9223372036854775807" (min 1) rw "Number of messages after which a partition is synced to disk.";
    "log.flush.interval.ms" Long _ () rw "Maximum time a message stays unsynced, in ms.";
    "log.flush.offset.checkpoint.interval.ms" Int "60000" (min 0) ro "Interval between checkpoints of the last synced offset, in ms.";
    "log.flush.scheduler.interval.ms" Long "9223372036854775807" () ro "Interval between checks of whether a partition needs a sync, in ms.";
    "log.flush.start.offset.checkpoint.interval.ms" Int "60000" (min 0) ro "Interval between checkpoints of the log start offset, in ms.";
    "log.index.interval.bytes" Int "4096" (min 0) rw "Bytes between offset index entries.";
    "log.index.size.max.bytes" Int "10485760" (min 4) rw "Maximum size of a segment's offset index, in bytes.";
    "log.local.retention.bytes" Long "-2" (min -2) rw "Bytes retained locally when remote storage is enabled; -2 means use log.retention.bytes.";
    "log.local.retention.ms" Long "-2" (min -2) rw "Local retention time when remote storage is enabled, in ms; -2 means use log.retention.ms.";
    "log.message.timestamp.after.max.ms" Long "3600000" (min 0) rw "Maximum time a record timestamp may be ahead of the broker's clock, in ms.";
    "log.message.timestamp.before.max.ms" Long "9223372036854775807" (min 0) rw "Maximum time a record timestamp may be behind the broker's clock, in ms.";
    "log.message.timestamp.type" String "CreateTime" (one "CreateTime" "LogAppendTime") rw "Whether record timestamps are set by the producer (CreateTime) or the broker (LogAppendTime).";
    "log.preallocate" Boolean "false" () rw "Whether segment files are preallocated.";
    "log.remote.copy.lag.bytes" Long "-1" (min -1) rw "Bytes that must follow a segment before it joins the remote tier, unless the time lag is over; -1 means the local retention size.";
    "log.remote.copy.lag.ms" Long "0" (min -1) rw "Age at which a segment joins the remote tier, unless the size lag is over, in ms; -1 means the local retention time.";
    "log.retention.bytes" Long "-1" () rw "Bytes retained per partition; -1 means no limit.";
    "log.retention.check.interval.ms" Long "300000" (min 1) ro "Interval between retention checks, in ms.";
    "log.retention.hours" Int "168" () ro "Retention time in hours; used if log.retention.minutes and log.retention.ms are not set.";
    "log.retention.minutes" Int _ () ro "Retention time in minutes; used if log.retention.ms is not set.";
    "log.retention.ms" Long _ () rw "Retention time in ms; -1 means no limit.";
    "log.roll.hours" Int "168" (min 1) ro "Age at which a segment is rolled, in hours.";
    "log.roll.jitter.hours" Int "0" (min 0) ro "Maximum random jitter subtracted from the segment roll time, in hours.";
    "log.roll.jitter.ms" Long _ () rw "Maximum random jitter subtracted from the segment roll time, in ms.";
    "log.roll.ms" Long _ () rw "Age at which a segment is rolled, in ms.";
    "log.segment.bytes" Int "1073741824" (min 1048576) rw "Size at which a segment is rolled, in bytes.";
    "log.segment.delete.delay.ms" Long "60000" (min 0) rw "Delay before the file of a deleted segment is removed, in ms.";
    "max.decompressed.message.bytes" Int "2147483639" (1, 2147483639) rw "Maximum decompressed size of one record of a compressed batch, in bytes.";
    "message.max.bytes" Int "1048588" (min 0) rw "Maximum record batch size, in bytes.";
    "min.insync.replicas" Int "1" (min 1) rw "Minimum number of in-sync replicas required for a write with acks=all to succeed.";
    "num.recovery.threads.per.data.dir" Int "2" (min 1) rw "Number of threads per data directory for log recovery at startup.";
    "num.replica.alter.log.dirs.threads" Int _ () ro "Number of threads that move replicas between directories.";
    "num.replica.fetchers" Int "1" (min 1) rw "Number of fetcher threads per source broker.";
    "remote.fetch.max.wait.ms" Int "500" (min 1) rw "Maximum wait for a read from remote storage, in ms.";
    "remote.list.offsets.request.timeout.ms" Long "30000" (min 1) rw "Timeout for an offset lookup in remote storage, in ms.";
    "remote.log.index.file.cache.total.size.bytes" Long "1073741824" (min 1) rw "Disk space for cached remote indexes.";
    "remote.log.manager.copier.thread.pool.size" Int "10" (min 1) rw "Number of threads that copy segments to remote storage.";
    "remote.log.manager.copy.max.bytes.per.second" Long "9223372036854775807" (min 1) rw "Maximum rate of copying to remote storage, in bytes per second.";
    "remote.log.manager.copy.quota.window.num" Int "11" (min 1) ro "Number of samples retained to compute the remote copy quota.";
    "remote.log.manager.copy.quota.window.size.seconds" Int "1" (min 1) ro "Duration of one sample of the remote copy quota, in s.";
    "remote.log.manager.expiration.thread.pool.size" Int "10" (min 1) rw "Number of threads that delete expired remote segments.";
    "remote.log.manager.fetch.max.bytes.per.second" Long "9223372036854775807" (min 1) rw "Maximum rate of reading from remote storage, in bytes per second.";
    "remote.log.manager.fetch.quota.window.num" Int "11" (min 1) ro "Number of samples retained to compute the remote fetch quota.";
    "remote.log.manager.fetch.quota.window.size.seconds" Int "1" (min 1) ro "Duration of one sample of the remote fetch quota, in s.";
    "remote.log.manager.follower.thread.pool.size" Int "2" (min 1) rw "Number of threads that follow remote metadata on followers.";
    "remote.log.manager.task.interval.ms" Long "30000" (min 1) ro "Interval between runs of the remote storage tasks, in ms.";
    "remote.log.manager.thread.pool.size" Int "2" (min 1) ro "Number of threads of the remote storage manager.";
    "remote.log.metadata.custom.metadata.max.bytes" Int "128" (min 0) ro "Maximum size of a remote segment's custom metadata, in bytes.";
    "remote.log.metadata.manager.class.name" String _ () ro "Class that keeps the metadata of remote storage.";
    "remote.log.metadata.manager.class.path" String _ () ro "Class path of the remote log metadata manager.";
    "remote.log.metadata.manager.impl.prefix" String "rlmm.config." () ro "Prefix of the configs passed to the remote log metadata manager.";
    "remote.log.metadata.manager.listener.name" String _ () ro "Listener the remote log metadata manager connects to.";
    "remote.log.reader.max.pending.tasks" Int "100" (min 1) ro "Maximum number of pending remote storage reads.";
    "remote.log.reader.threads" Int "10" (min 1) rw "Number of threads that read remote storage.";
    "remote.log.storage.manager.class.name" String _ () ro "Class that stores remote segments.";
    "remote.log.storage.manager.class.path" String _ () ro "Class path of the remote storage manager.";
    "remote.log.storage.manager.impl.prefix" String "rsm.config." () ro "Prefix of the configs passed to the remote storage manager.";
    "remote.log.storage.system.enable" Boolean "false" () ro "Whether tiered storage is enabled.";
    "replica.fetch.backoff.ms" Int "1000" (min 0) ro "Backoff after a failed replica fetch, in ms.";
    "replica.fetch.max.bytes" Int "1048576" (min 0) ro "Maximum bytes a follower fetches per partition.";
    "replica.fetch.min.bytes" Int "1" () ro "Minimum bytes in a follower's fetch response.";
    "replica.fetch.response.max.bytes" Int "10485760" (min 0) ro "Maximum bytes in a follower's fetch response.";
    "replica.fetch.wait.max.ms" Int "500" () ro "Maximum wait time of a follower's fetch request, in ms.";
    "replica.high.watermark.checkpoint.interval.ms" Long "5000" () ro "Interval between checkpoints of the high watermark, in ms.";
    "replica.lag.time.max.ms" Long "30000" () ro "Lag after which a follower is removed from the ISR, in ms.";
    "replica.selector.class" String _ () ro "Class that picks the replica a consumer reads from.";
    "replica.socket.receive.buffer.bytes" Int "65536" () ro "Socket receive buffer size of replica fetchers, in bytes.";
    "replica.socket.timeout.ms" Int "30000" () ro "Socket timeout of replica fetchers, in ms.";
    "replication.quota.window.num" Int "11" (min 1) ro "Number of samples retained to compute the replication quota.";
    "replication.quota.window.size.seconds" Int "1" (min 1) ro "Duration of one sample of the replication quota, in s.";
    "unclean.leader.election.enable" Boolean "false" () rw "Whether an out-of-sync replica may be elected leader, at the risk of data loss.";
};
