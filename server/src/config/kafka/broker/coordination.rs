//! Broker configs of the group, share and transaction coordinators.
//!
//! Names, kinds, bounds and change rules are those of Apache Kafka 4.3.0.
//!
//! Not here: which defaults differ from Kafka, and the column meanings (`broker.rs`, `table.rs`).

use crate::config::kafka::table::rows;
use crate::config::kafka::value::{ConfigDef, Kind, Valid};

/// How long what is known of a silent producer is kept.
pub(super) const PRODUCER_EXPIRATION: &str = "producer.id.expiration.ms";

pub(super) static ROWS: &[ConfigDef] = rows! {
    "add.partitions.to.txn.retry.backoff.max.ms" Int "100" (min 0) ro "Longest wait before AddPartitionsToTxn is tried again, in ms.";
    "add.partitions.to.txn.retry.backoff.ms" Int "20" (min 1) ro "First wait before AddPartitionsToTxn is tried again, in ms.";
    "group.consumer.assignment.interval.ms" Int "0" (min 0) rw "Shortest time between two assignments of a consumer group, in ms.";
    "group.consumer.assignors" List "uniform,range" () ro "Server-side assignors of consumer groups, the first being the default.";
    "group.consumer.heartbeat.interval.ms" Int "5000" (min 1) ro "Time between heartbeats of a consumer group member, in ms.";
    "group.consumer.max.assignment.interval.ms" Int "15000" (min 0) ro "Upper bound of a consumer group's own assignment interval, in ms.";
    "group.consumer.max.heartbeat.interval.ms" Int "15000" (min 1) ro "Upper bound of a consumer group's own heartbeat interval, in ms.";
    "group.consumer.max.session.timeout.ms" Int "60000" (min 1) ro "Upper bound of a consumer group's own session timeout, in ms.";
    "group.consumer.max.size" Int "2147483647" (min 1) ro "Most members of a consumer group.";
    "group.consumer.migration.policy" String "bidirectional" (any_case "DISABLED" "DOWNGRADE" "UPGRADE" "BIDIRECTIONAL") ro "Which way groups may move between the classic and the consumer protocol.";
    "group.consumer.min.assignment.interval.ms" Int "0" (min 0) ro "Lower bound of a consumer group's own assignment interval, in ms.";
    "group.consumer.min.heartbeat.interval.ms" Int "5000" (min 1) ro "Lower bound of a consumer group's own heartbeat interval, in ms.";
    "group.consumer.min.session.timeout.ms" Int "45000" (min 1) ro "Lower bound of a consumer group's own session timeout, in ms.";
    "group.consumer.session.timeout.ms" Int "45000" (min 1) ro "Silence after which a consumer group member is removed, in ms.";
    "group.coordinator.append.linger.ms" Int "-1" (min -1) ro "Time the group coordinator collects writes, in ms; -1 adapts.";
    "group.coordinator.background.threads" Int "2" (min 1) ro "Background threads of the group coordinator.";
    "group.coordinator.cached.buffer.max.bytes" Int "1048588" (min 524288) rw "Largest write buffer the group coordinator keeps for reuse.";
    "group.coordinator.rebalance.protocols" List "classic,consumer" (list "consumer" "classic" "share" "streams") ro "Group protocols that are switched on.";
    "group.coordinator.threads" Int "4" (min 1) ro "Threads of the group coordinator.";
    "group.initial.rebalance.delay.ms" Int "3000" () ro "Wait for more members before the first rebalance of a classic group, in ms.";
    "group.max.session.timeout.ms" Int "1800000" () ro "Longest session timeout a classic member may ask for, in ms.";
    "group.max.size" Int "2147483647" (min 1) ro "Most members of a classic group.";
    "group.min.session.timeout.ms" Int "6000" () ro "Shortest session timeout a classic member may ask for, in ms.";
    "group.share.assignment.interval.ms" Int "1000" (min 0) rw "Shortest time between two assignments of a share group, in ms.";
    "group.share.assignors" List "simple" () ro "Server-side assignors of share groups.";
    "group.share.delivery.count.limit" Int "5" (2, 10) ro "Most deliveries of one record to a share group.";
    "group.share.heartbeat.interval.ms" Int "5000" (min 1) ro "Time between heartbeats of a share group member, in ms.";
    "group.share.max.assignment.interval.ms" Int "15000" (min 0) ro "Upper bound of a share group's own assignment interval, in ms.";
    "group.share.max.delivery.count.limit" Int "10" (5, 25) ro "Upper bound of a group's own delivery limit.";
    "group.share.max.heartbeat.interval.ms" Int "15000" (min 1) ro "Upper bound of a share group's own heartbeat interval, in ms.";
    "group.share.max.partition.max.record.locks" Int "4000" (2000, 10000) ro "Upper bound of a group's own limit on locked records.";
    "group.share.max.record.lock.duration.ms" Int "60000" (30000, 3600000) ro "Upper bound of a group's own lock duration, in ms.";
    "group.share.max.session.timeout.ms" Int "60000" (min 1) ro "Upper bound of a share group's own session timeout, in ms.";
    "group.share.max.share.sessions" Int "2000" (min 1) ro "Most share sessions per broker.";
    "group.share.max.size" Int "200" (1, 1000) ro "Most members of a share group.";
    "group.share.min.assignment.interval.ms" Int "0" (min 0) ro "Lower bound of a share group's own assignment interval, in ms.";
    "group.share.min.delivery.count.limit" Int "2" (2, 5) ro "Lower bound of a group's own delivery limit.";
    "group.share.min.heartbeat.interval.ms" Int "5000" (min 1) ro "Lower bound of a share group's own heartbeat interval, in ms.";
    "group.share.min.partition.max.record.locks" Int "100" (100, 2000) ro "Lower bound of a group's own limit on locked records.";
    "group.share.min.record.lock.duration.ms" Int "15000" (1000, 30000) ro "Lower bound of a group's own lock duration, in ms.";
    "group.share.min.session.timeout.ms" Int "45000" (min 1) ro "Lower bound of a share group's own session timeout, in ms.";
    "group.share.partition.max.record.locks" Int "2000" (100, 10000) ro "Most records of one partition that a share group may hold locked.";
    "group.share.record.lock.duration.ms" Int "30000" (1000, 3600000) ro "Time a record stays locked for one member of a share group, in ms.";
    "group.share.session.timeout.ms" Int "45000" (min 1) ro "Silence after which a share group member is removed, in ms.";
    "group.streams.assignment.interval.ms" Int "1000" (min 0) rw "Shortest time between two assignments of a streams group, in ms.";
    "group.streams.heartbeat.interval.ms" Int "5000" (min 1) ro "Time between heartbeats of a streams group member, in ms.";
    "group.streams.initial.rebalance.delay.ms" Int "3000" (min 0) ro "Wait for more members before the first assignment of a streams group, in ms.";
    "group.streams.max.assignment.interval.ms" Int "15000" (min 0) ro "Upper bound of a streams group's own assignment interval, in ms.";
    "group.streams.max.heartbeat.interval.ms" Int "15000" (min 1) ro "Upper bound of a streams group's own heartbeat interval, in ms.";
    "group.streams.max.session.timeout.ms" Int "60000" (min 1) ro "Upper bound of a streams group's own session timeout, in ms.";
    "group.streams.max.size" Int "2147483647" (min 1) ro "Most members of a streams group.";
    "group.streams.max.standby.replicas" Int "2" (min 0) ro "Upper bound of a group's own number of standby replicas.";
    "group.streams.min.assignment.interval.ms" Int "0" (min 0) ro "Lower bound of a streams group's own assignment interval, in ms.";
    "group.streams.min.heartbeat.interval.ms" Int "5000" (min 1) ro "Lower bound of a streams group's own heartbeat interval, in ms.";
    "group.streams.min.session.timeout.ms" Int "45000" (min 1) ro "Lower bound of a streams group's own session timeout, in ms.";
    "group.streams.num.standby.replicas" Int "0" (min 0) ro "Standby replicas of each task of a streams group.";
    "group.streams.session.timeout.ms" Int "45000" (min 1) ro "Silence after which a streams group member is removed, in ms.";
    "offset.metadata.max.bytes" Int "4096" () ro "Largest metadata string of a committed offset.";
    "offsets.commit.timeout.ms" Int "5000" (min 1) ro "Wait for an offset commit to be replicated, in ms.";
    "offsets.load.buffer.size" Int "5242880" (min 1) ro "Bytes read at a time when loading committed offsets.";
    "offsets.retention.check.interval.ms" Long "600000" (min 1) ro "Time between searches for expired offsets, in ms.";
    "offsets.retention.minutes" Int "10080" (min 1) ro "Time the offsets of an empty group are kept, in minutes.";
    "offsets.topic.compression.codec" Int "0" () ro "Codec of the offsets topic, as its number.";
    "offsets.topic.num.partitions" Int "50" (min 1) ro "Partitions of the offsets topic.";
    "offsets.topic.replication.factor" Short "3" (min 1) ro "Replication factor of the offsets topic.";
    "offsets.topic.segment.bytes" Int "104857600" (min 1) ro "Segment size of the offsets topic.";
    "producer.id.expiration.ms" Int "86400000" (min 1) rw "Time the state of a silent producer is kept, in ms.";
    "share.coordinator.append.linger.ms" Int "-1" (min -1) ro "Time the share coordinator collects writes, in ms; -1 adapts.";
    "share.coordinator.cached.buffer.max.bytes" Int "1048588" (min 524288) rw "Largest write buffer the share coordinator keeps for reuse.";
    "share.coordinator.load.buffer.size" Int "5242880" (min 1) ro "Bytes read at a time when loading share state.";
    "share.coordinator.snapshot.update.records.per.snapshot" Int "500" (0, 500) ro "Updates of share state between two snapshots.";
    "share.coordinator.state.topic.compression.codec" Int "0" () ro "Codec of the share state topic, as its number.";
    "share.coordinator.state.topic.min.isr" Short "2" (min 1) ro "Replicas that must hold a write to the share state topic.";
    "share.coordinator.state.topic.num.partitions" Int "50" (min 1) ro "Partitions of the share state topic.";
    "share.coordinator.state.topic.replication.factor" Short "3" (min 1) ro "Replication factor of the share state topic.";
    "share.coordinator.state.topic.segment.bytes" Int "104857600" (min 1) ro "Segment size of the share state topic.";
    "share.coordinator.threads" Int "1" (min 1) ro "Threads of the share coordinator.";
    "share.coordinator.write.timeout.ms" Int "5000" (min 1) ro "Wait for a write of share state, in ms.";
    "share.fetch.purgatory.purge.interval.requests" Int "1000" () ro "Finished ShareFetch waits kept before they are purged.";
    "transaction.abort.timed.out.transaction.cleanup.interval.ms" Int "10000" (min 1) ro "Time between searches for timed-out transactions, in ms.";
    "transaction.max.timeout.ms" Int "900000" (min 1) ro "Longest transaction timeout a client may ask for, in ms.";
    "transaction.partition.verification.enable" Boolean "true" () rw "Whether a partition checks that it belongs to the transaction.";
    "transaction.remove.expired.transaction.cleanup.interval.ms" Int "3600000" (min 1) ro "Time between searches for expired transactional ids, in ms.";
    "transaction.state.log.load.buffer.size" Int "5242880" (min 1) ro "Bytes read at a time when loading transaction state.";
    "transaction.state.log.min.isr" Int "2" (min 1) ro "Replicas that must hold a write to the transaction topic.";
    "transaction.state.log.num.partitions" Int "50" (min 1) ro "Partitions of the transaction topic.";
    "transaction.state.log.replication.factor" Short "3" (min 1) ro "Replication factor of the transaction topic.";
    "transaction.state.log.segment.bytes" Int "104857600" (min 1) ro "Segment size of the transaction topic.";
    "transaction.two.phase.commit.enable" Boolean "false" () ro "Whether transactions may take part in a two-phase commit.";
    "transactional.id.expiration.ms" Int "604800000" (min 1) ro "Time an unused transactional id is kept, in ms.";
};

/// Broker configs about groups that a running node takes.
pub(in crate::config::kafka) const DYNAMIC: [&str; 19] = [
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
    "offset.metadata.max.bytes",
    "offsets.retention.check.interval.ms",
    "offsets.retention.minutes",
    "offsets.topic.num.partitions",
    "offsets.topic.replication.factor",
];
