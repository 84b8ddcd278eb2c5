//! Broker configs about the node itself, its controller, quotas and requests.
//!
//! Names, kinds, bounds and change rules are those of Apache Kafka 4.4.0.
//!
//! Not here: which defaults differ from Kafka, and the column meanings (`broker.rs`, `table.rs`).

use crate::config::kafka::table::rows;
use crate::config::kafka::value::{ConfigDef, Kind, Valid};

/// The limit on each kind of labelled series on `/metrics`.
pub(super) const SERIES_MAX: &str = "jangbu.metrics.max.series";

pub(super) static ROWS: &[ConfigDef] = rows! {
    "allow.everyone.if.no.acl.found" Boolean "false" () ro "Whether a resource without any ACL is open to everyone.";
    "alter.log.dirs.replication.quota.window.num" Int "11" (min 1) ro "Number of samples retained to compute the directory move quota.";
    "alter.log.dirs.replication.quota.window.size.seconds" Int "1" (min 1) ro "Duration of one sample of the directory move quota, in s.";
    "auto.create.topics.enable" Boolean "true" () ro "Whether topics are created automatically when a client first requests them.";
    "auto.leader.rebalance.enable" Boolean "true" () ro "Whether leadership moves back to preferred replicas automatically.";
    "background.threads" Int "10" (min 1) rw "Number of threads for background work.";
    "broker.heartbeat.interval.ms" Int "2000" () ro "Interval between heartbeats of a broker to the controller, in ms.";
    "broker.id" Int "-1" () ro "ID of this node; legacy name of node.id.";
    "broker.rack" String _ () ro "Rack or zone of this node, used to spread replicas.";
    "broker.session.timeout.ms" Int "9000" () ro "Time without a heartbeat after which the controller fences a broker, in ms.";
    "config.providers" List "" () rw "Names of classes that resolve indirect config values.";
    "controlled.shutdown.enable" Boolean "true" () ro "Whether leadership is transferred before shutdown.";
    "controller.listener.names" List _ () ro "Listeners that the controller uses.";
    "controller.quorum.append.linger.ms" Int "25" (min 0) ro "Time the quorum leader accumulates writes before syncing them, in ms.";
    "controller.quorum.auto.join.enable" Boolean "false" () ro "Whether a controller joins the quorum as a voter automatically.";
    "controller.quorum.bootstrap.servers" List "" () ro "Bootstrap addresses of the controller quorum.";
    "controller.quorum.election.backoff.max.ms" Int "1000" (min 0) ro "Maximum backoff before starting a new election, in ms.";
    "controller.quorum.election.timeout.ms" Int "1000" (min 0) ro "Time without a leader after which an election starts, in ms.";
    "controller.quorum.fetch.max.bytes" Int "1048576" (min 1) ro "Maximum size of a metadata log fetch, in bytes.";
    "controller.quorum.fetch.snapshot.max.bytes" Int "1048576" (min 1) ro "Maximum size of a metadata snapshot chunk, in bytes.";
    "controller.quorum.fetch.timeout.ms" Int "2000" (min 0) ro "Time without a successful fetch after which a follower becomes a candidate, in ms.";
    "controller.quorum.request.timeout.ms" Int "2000" (min 0) ro "Timeout for quorum requests, in ms.";
    "controller.quorum.retry.backoff.ms" Int "20" (min 0) ro "Backoff before retrying a failed quorum request, in ms.";
    "controller.quorum.voters" List "" () ro "Voters of the controller quorum as id@host:port.";
    "controller.quota.window.num" Int "11" (min 1) ro "Number of samples retained to compute the controller quota.";
    "controller.quota.window.size.seconds" Int "1" (min 1) ro "Duration of one sample of the controller quota, in s.";
    "controller.socket.timeout.ms" Int "30000" () ro "Socket timeout for controller connections, in ms.";
    "default.replication.factor" Int "1" () ro "Default replication factor for new topics.";
    "delete.records.purgatory.purge.interval.requests" Int "1" () ro "Purge interval of the DeleteRecords purgatory, in requests.";
    "delete.topic.enable" Boolean "true" () ro "Whether topics may be deleted.";
    "fetch.max.bytes" Int "57671680" (min 1024) ro "Maximum size of a fetch response, in bytes.";
    "fetch.purgatory.purge.interval.requests" Int "1000" () ro "Purge interval of the Fetch purgatory, in requests.";
    "follower.fetch.last.tiered.offset.enable" Boolean "false" () rw "Whether a new follower starts at the last offset in remote storage.";
    "initial.broker.registration.timeout.ms" Int "60000" () ro "Timeout for the initial registration with the controller, in ms.";
    "jangbu.metrics.max.series" Int "10000" (0, 1000000) rw "Maximum number of series on /metrics for each of topics, consumer groups and client metrics.";
    "kafka.metrics.polling.interval.secs" Int "10" (min 1) ro "Polling interval of the metrics reporters, in s.";
    "kafka.metrics.reporters" List "" () ro "Legacy metrics reporter classes.";
    "leader.imbalance.check.interval.seconds" Long "300" (min 1) ro "Interval between checks of the leader balance, in s.";
    "max.incremental.fetch.session.cache.slots" Int "1000" (min 0) ro "Maximum number of cached fetch sessions.";
    "max.request.partition.size.limit" Int "2000" (min 1) ro "Maximum number of partitions in a DescribeTopicPartitions response.";
    "metadata.log.dir" String _ () ro "Directory of the metadata log.";
    "metadata.log.max.record.bytes.between.snapshots" Long "20971520" (min 1) ro "Bytes appended to the metadata log between snapshots.";
    "metadata.log.max.snapshot.interval.ms" Long "3600000" (min 0) ro "Maximum interval between metadata snapshots, in ms.";
    "metadata.log.segment.bytes" Int "1073741824" (min 8388608) ro "Size at which a metadata segment is rolled, in bytes.";
    "metadata.log.segment.ms" Long "604800000" () ro "Age at which a metadata segment is rolled, in ms.";
    "metadata.max.idle.interval.ms" Int "500" (min 0) ro "Interval between no-op records in an idle metadata log, in ms.";
    "metadata.max.retention.bytes" Long "104857600" () ro "Maximum combined size of the metadata log and snapshots, in bytes.";
    "metadata.max.retention.ms" Long "604800000" () ro "Retention time for the metadata log and snapshots, in ms.";
    "metric.reporters" List "" () rw "Metrics reporter classes.";
    "metrics.num.samples" Int "2" (min 1) ro "Number of samples retained to compute a metric.";
    "metrics.recording.level" String "INFO" () ro "Metrics recording level.";
    "metrics.sample.window.ms" Long "30000" (min 1) ro "Duration of one metrics sample, in ms.";
    "node.id" Int _ (min 0) ro "ID of this node.";
    "num.io.threads" Int "8" (min 1) rw "Number of threads that handle requests.";
    "num.network.threads" Int "3" (min 1) rw "Number of threads that read and write sockets.";
    "num.partitions" Int "1" (min 1) ro "Default number of partitions for new topics.";
    "process.roles" List _ (list "broker" "controller") ro "Roles of this process: broker, controller or both.";
    "producer.purgatory.purge.interval.requests" Int "1000" () ro "Purge interval of the Produce purgatory, in requests.";
    "queued.max.request.bytes" Long "-1" () ro "Maximum bytes of queued requests; -1 means no limit.";
    "queued.max.requests" Int "500" (min 1) ro "Maximum number of queued requests.";
    "quota.window.num" Int "11" (min 1) ro "Number of samples retained to compute the client quota.";
    "quota.window.size.seconds" Int "1" (min 1) ro "Duration of one sample of the client quota, in s.";
    "request.timeout.ms" Int "30000" () ro "Time to wait for a response before retrying a request, in ms.";
    "telemetry.max.bytes" Int "1048576" (min 1) ro "Maximum size of a client metrics message, in bytes.";
};
