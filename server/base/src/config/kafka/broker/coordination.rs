//! Broker configs of the group, share and transaction coordinators.
//!
//! Names, kinds, bounds and change rules are those of Apache Kafka 4.4.0.
//!
//! Not here: which defaults differ from Kafka, and the column meanings (`broker.rs`, `table.rs`).

use crate::config::kafka::table::rows;
use crate::config::kafka::value::{ConfigDef, Kind, Valid};

/// How long what is known of a silent producer is kept.
pub(super) const PRODUCER_EXPIRATION: &str = "producer.id.expiration.ms";

pub(super) static ROWS: &[ConfigDef] = rows! {
    "add.partitions.to.txn.retry.backoff.max.ms" Int "100" (min 0) ro "Maximum backoff before retrying AddPartitionsToTxn, in ms.";
    "add.partitions.to.txn.retry.backoff.ms" Int "20" (min 1) ro "Initial backoff before retrying AddPartitionsToTxn, in ms.";
    "errors.deadletterqueue.auto.create.topics.enable" Boolean "false" () rw "Whether a missing dead-letter topic is created automatically.";
    "errors.deadletterqueue.topic.name.prefix" String "dlq." () rw "Required prefix of the names of dead-letter topics; if empty, any name is allowed.";
    "group.consumer.assignment.interval.ms" Int "0" (min 0) rw "Minimum interval between assignments of a consumer group, in ms.";
    "group.consumer.assignors" List "uniform,range" () ro "Server-side assignors for consumer groups; the first is the default.";
    "group.consumer.heartbeat.interval.ms" Int "5000" (min 1) ro "Interval between heartbeats of a consumer group member, in ms.";
    "group.consumer.max.assignment.interval.ms" Int "15000" (min 0) ro "Maximum assignment interval that a consumer group may configure, in ms.";
    "group.consumer.max.heartbeat.interval.ms" Int "15000" (min 1) ro "Maximum heartbeat interval that a consumer group may configure, in ms.";
    "group.consumer.max.session.timeout.ms" Int "60000" (min 1) ro "Maximum session timeout that a consumer group may configure, in ms.";
    "group.consumer.max.size" Int "2147483647" (min 1) ro "Maximum number of members of a consumer group.";
    "group.consumer.migration.policy" String "bidirectional" (any_case "DISABLED" "DOWNGRADE" "UPGRADE" "BIDIRECTIONAL") ro "Allowed directions of online migration between the classic and consumer group protocols.";
    "group.consumer.min.assignment.interval.ms" Int "0" (min 0) ro "Minimum assignment interval that a consumer group may configure, in ms.";
    "group.consumer.min.heartbeat.interval.ms" Int "5000" (min 1) ro "Minimum heartbeat interval that a consumer group may configure, in ms.";
    "group.consumer.min.session.timeout.ms" Int "45000" (min 1) ro "Minimum session timeout that a consumer group may configure, in ms.";
    "group.consumer.session.timeout.ms" Int "45000" (min 1) ro "Session timeout of consumer group members, in ms.";
    "group.coordinator.append.linger.ms" Int "-1" (min -1) ro "Time the group coordinator accumulates writes before appending them, in ms; -1 means adaptive.";
    "group.coordinator.background.threads" Int "2" (min 1) ro "Number of background threads of the group coordinator.";
    "group.coordinator.cached.buffer.max.bytes" Int "1048588" (min 524288) rw "Maximum size of the write buffer the group coordinator keeps for reuse, in bytes.";
    "group.coordinator.rebalance.protocols" List "classic,consumer,streams" (list "consumer" "classic" "share" "streams") ro "Enabled rebalance protocols.";
    "group.coordinator.threads" Int "4" (min 1) ro "Number of threads of the group coordinator.";
    "group.initial.rebalance.delay.ms" Int "3000" () ro "Time to wait for more members before the first rebalance of a classic group, in ms.";
    "group.max.session.timeout.ms" Int "1800000" () ro "Maximum session timeout a classic group member may request, in ms.";
    "group.max.size" Int "2147483647" (min 1) ro "Maximum number of members of a classic group.";
    "group.min.session.timeout.ms" Int "6000" () ro "Minimum session timeout a classic group member may request, in ms.";
    "group.share.assignment.interval.ms" Int "0" (min 0) rw "Minimum interval between assignments of a share group, in ms.";
    "group.share.assignors" List "simple" () ro "Server-side assignors of share groups.";
    "group.share.delivery.count.limit" Int "5" (2, 10) ro "Maximum number of delivery attempts for a record in a share group.";
    "group.share.heartbeat.interval.ms" Int "5000" (min 1) ro "Interval between heartbeats of a share group member, in ms.";
    "group.share.max.assignment.interval.ms" Int "15000" (min 0) ro "Maximum assignment interval that a share group may configure, in ms.";
    "group.share.max.delivery.count.limit" Int "10" (5, 25) ro "Maximum delivery count limit that a share group may configure.";
    "group.share.max.heartbeat.interval.ms" Int "15000" (min 1) ro "Maximum heartbeat interval that a share group may configure, in ms.";
    "group.share.max.partition.max.record.locks" Int "4000" (2000, 10000) ro "Maximum record lock limit that a share group may configure.";
    "group.share.max.record.lock.duration.ms" Int "60000" (30000, 3600000) ro "Maximum record lock duration that a share group may configure, in ms.";
    "group.share.max.session.timeout.ms" Int "60000" (min 1) ro "Maximum session timeout that a share group may configure, in ms.";
    "group.share.max.share.sessions" Int "2000" (min 1) ro "Maximum number of share sessions per broker.";
    "group.share.max.size" Int "200" (1, 1000) ro "Maximum number of members of a share group.";
    "group.share.min.assignment.interval.ms" Int "0" (min 0) ro "Minimum assignment interval that a share group may configure, in ms.";
    "group.share.min.delivery.count.limit" Int "2" (2, 5) ro "Minimum delivery count limit that a share group may configure.";
    "group.share.min.heartbeat.interval.ms" Int "5000" (min 1) ro "Minimum heartbeat interval that a share group may configure, in ms.";
    "group.share.min.partition.max.record.locks" Int "100" (100, 2000) ro "Minimum record lock limit that a share group may configure.";
    "group.share.min.record.lock.duration.ms" Int "15000" (1000, 30000) ro "Minimum record lock duration that a share group may configure, in ms.";
    "group.share.min.session.timeout.ms" Int "45000" (min 1) ro "Minimum session timeout that a share group may configure, in ms.";
    "group.share.partition.max.record.locks" Int "2000" (100, 10000) ro "Maximum number of record locks per share partition.";
    "group.share.record.lock.duration.ms" Int "30000" (1000, 3600000) ro "Duration of a record acquisition lock in a share group, in ms.";
    "group.share.session.timeout.ms" Int "45000" (min 1) ro "Session timeout of share group members, in ms.";
    "group.streams.assignment.interval.ms" Int "1000" (min 0) rw "Minimum interval between assignments of a streams group, in ms.";
    "group.streams.assignors" List "sticky" () ro "Server-side task assignors for streams groups; the first is the default.";
    "group.streams.heartbeat.interval.ms" Int "5000" (min 1) ro "Interval between heartbeats of a streams group member, in ms.";
    "group.streams.initial.rebalance.delay.ms" Int "3000" (min 0) ro "Time to wait for more members before the first assignment of a streams group, in ms.";
    "group.streams.max.assignment.interval.ms" Int "15000" (min 0) ro "Maximum assignment interval that a streams group may configure, in ms.";
    "group.streams.max.heartbeat.interval.ms" Int "15000" (min 1) ro "Maximum heartbeat interval that a streams group may configure, in ms.";
    "group.streams.max.session.timeout.ms" Int "60000" (min 1) ro "Maximum session timeout that a streams group may configure, in ms.";
    "group.streams.max.size" Int "2147483647" (min 1) ro "Maximum number of members of a streams group.";
    "group.streams.max.standby.replicas" Int "2" (min 0) ro "Maximum number of standby replicas that a streams group may configure.";
    "group.streams.min.assignment.interval.ms" Int "0" (min 0) ro "Minimum assignment interval that a streams group may configure, in ms.";
    "group.streams.min.heartbeat.interval.ms" Int "5000" (min 1) ro "Minimum heartbeat interval that a streams group may configure, in ms.";
    "group.streams.min.session.timeout.ms" Int "45000" (min 1) ro "Minimum session timeout that a streams group may configure, in ms.";
    "group.streams.num.standby.replicas" Int "0" (min 0) ro "Number of standby replicas per task of a streams group.";
    "group.streams.rack.aware.assignment.tags" List "" () ro "Client tags over which the standby tasks of a streams group are spread.";
    "group.streams.session.timeout.ms" Int "45000" (min 1) ro "Session timeout of streams group members, in ms.";
    "group.streams.topology.description.plugin.class" Class _ () ro "Plugin that stores the topology descriptions of streams groups.";
    "offset.metadata.max.bytes" Int "4096" () ro "Maximum size of the metadata of an offset commit, in bytes.";
    "offsets.commit.timeout.ms" Int "5000" (min 1) ro "Timeout for replicating an offset commit, in ms.";
    "offsets.load.buffer.size" Int "5242880" (min 1) ro "Read buffer size for loading committed offsets, in bytes.";
    "offsets.retention.check.interval.ms" Long "600000" (min 1) ro "Interval between checks for expired offsets, in ms.";
    "offsets.retention.minutes" Int "10080" (min 1) ro "Retention time for the offsets of an empty group, in minutes.";
    "offsets.topic.compression.codec" Int "0" () ro "Compression codec ID of the offsets topic.";
    "offsets.topic.num.partitions" Int "50" (min 1) ro "Number of partitions that the offsets topic is created with; no effect afterwards.";
    "offsets.topic.replication.factor" Short "3" (min 1) ro "Replication factor of the offsets topic.";
    "offsets.topic.segment.bytes" Int "104857600" (min 1) ro "Segment size of the offsets topic.";
    "producer.id.expiration.ms" Int "86400000" (min 1) rw "Time after which the state of an inactive producer expires, in ms.";
    "share.coordinator.append.linger.ms" Int "-1" (min -1) ro "Time the share coordinator accumulates writes before appending them, in ms; -1 means adaptive.";
    "share.coordinator.cached.buffer.max.bytes" Int "1048588" (min 524288) rw "Maximum size of the write buffer the share coordinator keeps for reuse, in bytes.";
    "share.coordinator.load.buffer.size" Int "5242880" (min 1) ro "Read buffer size for loading share state, in bytes.";
    "share.coordinator.snapshot.update.records.per.snapshot" Int "500" (0, 500) ro "Number of share state updates between snapshots.";
    "share.coordinator.state.topic.compression.codec" Int "0" () ro "Compression codec ID of the share state topic.";
    "share.coordinator.state.topic.min.isr" Short "2" (min 1) ro "Minimum number of in-sync replicas for the share state topic.";
    "share.coordinator.state.topic.num.partitions" Int "50" (min 1) ro "Number of partitions of the share state topic.";
    "share.coordinator.state.topic.replication.factor" Short "3" (min 1) ro "Replication factor of the share state topic.";
    "share.coordinator.state.topic.segment.bytes" Int "104857600" (min 1) ro "Segment size of the share state topic.";
    "share.coordinator.threads" Int "1" (min 1) ro "Number of threads of the share coordinator.";
    "share.coordinator.write.timeout.ms" Int "5000" (min 1) ro "Timeout for a share state write, in ms.";
    "share.fetch.purgatory.purge.interval.requests" Int "1000" () ro "Purge interval of the ShareFetch purgatory, in requests.";
    "transaction.abort.timed.out.transaction.cleanup.interval.ms" Int "10000" (min 1) ro "Interval between checks for timed-out transactions, in ms.";
    "transaction.max.timeout.ms" Int "900000" (min 1) ro "Maximum transaction timeout a client may request, in ms.";
    "transaction.partition.verification.enable" Boolean "true" () rw "Whether to verify that a partition was added to the transaction before writing to it.";
    "transaction.remove.expired.transaction.cleanup.interval.ms" Int "3600000" (min 1) ro "Interval between checks for expired transactional IDs, in ms.";
    "transaction.state.log.load.buffer.size" Int "5242880" (min 1) ro "Read buffer size for loading transaction state, in bytes.";
    "transaction.state.log.min.isr" Int "2" (min 1) ro "Minimum number of in-sync replicas for the transaction topic.";
    "transaction.state.log.num.partitions" Int "50" (min 1) ro "Number of partitions that the transaction topic is created with; no effect afterwards.";
    "transaction.state.log.replication.factor" Short "3" (min 1) ro "Replication factor of the transaction topic.";
    "transaction.state.log.segment.bytes" Int "104857600" (min 1) ro "Segment size of the transaction topic.";
    "transaction.two.phase.commit.enable" Boolean "false" () ro "Whether transactions may participate in two-phase commit.";
    "transactional.id.expiration.ms" Int "604800000" (min 1) ro "Time after which an unused transactional ID expires, in ms.";
};

/// Broker configs about groups and transactions that a running node takes.
pub(in crate::config::kafka) const DYNAMIC: [&str; 60] = [
    "errors.deadletterqueue.auto.create.topics.enable",
    "errors.deadletterqueue.topic.name.prefix",
    "group.consumer.assignment.interval.ms",
    "group.consumer.heartbeat.interval.ms",
    "group.consumer.max.assignment.interval.ms",
    "group.consumer.max.heartbeat.interval.ms",
    "group.consumer.max.session.timeout.ms",
    "group.consumer.max.size",
    "group.consumer.min.assignment.interval.ms",
    "group.consumer.min.heartbeat.interval.ms",
    "group.consumer.min.session.timeout.ms",
    "group.consumer.session.timeout.ms",
    "group.initial.rebalance.delay.ms",
    "group.max.session.timeout.ms",
    "group.max.size",
    "group.min.session.timeout.ms",
    "group.share.assignment.interval.ms",
    "group.share.delivery.count.limit",
    "group.share.heartbeat.interval.ms",
    "group.share.max.assignment.interval.ms",
    "group.share.max.delivery.count.limit",
    "group.share.max.heartbeat.interval.ms",
    "group.share.max.partition.max.record.locks",
    "group.share.max.record.lock.duration.ms",
    "group.share.max.session.timeout.ms",
    "group.share.max.share.sessions",
    "group.share.max.size",
    "group.share.min.assignment.interval.ms",
    "group.share.min.delivery.count.limit",
    "group.share.min.heartbeat.interval.ms",
    "group.share.min.partition.max.record.locks",
    "group.share.min.record.lock.duration.ms",
    "group.share.min.session.timeout.ms",
    "group.share.partition.max.record.locks",
    "group.share.record.lock.duration.ms",
    "group.share.session.timeout.ms",
    "group.streams.assignment.interval.ms",
    "group.streams.heartbeat.interval.ms",
    "group.streams.initial.rebalance.delay.ms",
    "group.streams.max.assignment.interval.ms",
    "group.streams.max.heartbeat.interval.ms",
    "group.streams.max.session.timeout.ms",
    "group.streams.max.size",
    "group.streams.max.standby.replicas",
    "group.streams.min.assignment.interval.ms",
    "group.streams.min.heartbeat.interval.ms",
    "group.streams.min.session.timeout.ms",
    "group.streams.num.standby.replicas",
    "group.streams.rack.aware.assignment.tags",
    "group.streams.session.timeout.ms",
    "offset.metadata.max.bytes",
    "offsets.retention.check.interval.ms",
    "offsets.retention.minutes",
    "offsets.topic.num.partitions",
    "offsets.topic.replication.factor",
    "transaction.max.timeout.ms",
    "transaction.remove.expired.transaction.cleanup.interval.ms",
    "transaction.state.log.num.partitions",
    "transaction.state.log.replication.factor",
    "transactional.id.expiration.ms",
];
