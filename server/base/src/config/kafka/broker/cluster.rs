//! Broker configs about moving replicas: Kafka's throttles, which its own tables of a broker do not list, and jangbu's.
//!
//! Not here: the column meanings (`table.rs`).

use crate::config::kafka::table::rows;
use crate::config::kafka::value::{ConfigDef, Kind, Valid};

/// Whether the controller balances the cluster by itself.
pub const AUTO_BALANCE: &str = "jangbu.auto.balance.enable";
/// The broker gets no new replicas (KIP-1066).
pub const CORDONED: &str = "cordoned.log.dirs";
/// The broker gets no new replicas and leads nothing.
pub const DRAINING: &str = "jangbu.draining";
/// Bytes a second that new replicas are sent.
pub const LEADER_RATE: &str = "leader.replication.throttled.rate";

/// Bytes a second that new replicas of a broker get.
pub const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
/// The longest pause between two passes of the scrub.
pub const SCRUB_INTERVAL: &str = "jangbu.scrub.interval.ms";
/// Bytes a second that the scrub reads.
pub const SCRUB_RATE: &str = "jangbu.scrub.rate.bytes.per.second";
/// Whether large batches are written to payload files.
pub const PAYLOAD_FILES: &str = "jangbu.storage.payload.files";

pub(super) static ROWS: &[ConfigDef] = rows! {
    "follower.replication.throttled.rate" Long "9223372036854775807" (min 0) rw "Maximum rate at which all leaders combined send data to replicas being added to this broker, in bytes per second.";
    "jangbu.auto.balance.enable" Boolean "false" () rw "Whether the controller reassigns replicas by itself: onto new brokers, away from disks that fill, and to even out the load. Set it for every broker.";
    "jangbu.draining" Boolean "false" () rw "Whether the broker is being drained: it transfers its leadership to other brokers, and receives no new replicas.";
    "jangbu.heal.after.ms" Long "600000" (min 0) ro "Time a broker must be dead before its replicas are re-replicated to other brokers, in ms; 0 disables this.";
    "jangbu.schema.registry.url" String "" () ro "URL of the schema registry on this broker's HTTP port.";
    "jangbu.scrub.interval.ms" Long "604800000" (min 0) rw "Longest pause between two passes of the background scrub, in ms; a small store is scrubbed more often. 0 disables the scrub.";
    "jangbu.scrub.rate.bytes.per.second" Long "16777216" (min 0) rw "Maximum rate at which the background scrub reads, in bytes per second; 0 disables the scrub.";
    "jangbu.storage.payload.files" Boolean "true" () rw "Whether large batches are written once, to payload files; if false, all batches are stored inline in RocksDB, which writes them twice.";
    "leader.replication.throttled.rate" Long "9223372036854775807" (min 0) rw "Maximum rate at which the broker sends data to replicas being added, in bytes per second.";
};
