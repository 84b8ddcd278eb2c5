//! The version of what brokers exchange: peer requests and metadata commands.
//!
//! Two brokers use the highest version that both support. The cluster's *metadata version* rises once every broker supports
//! the next one, and brokers that do not are refused from then on.
//!
//! A release shares a cluster only with the one before it. Send a new peer request only if `Peers::version` is [`CURRENT`].
//! Propose a new command, or store a new record, only if `Image::metadata_version` is. Delete that gate in the next release.
//!
//! A stored command always applies as it did, so the constants that the metadata state machine reads stay for good.

/// The version of metadata whose log has set none yet.
pub const FIRST: u32 = 1;
/// The version of the previous release, and the oldest at which a node serves.
pub const OLDEST: u32 = 13;
/// The release whose version is [`OLDEST`].
pub const PREVIOUS_RELEASE: &str = "0.5.0";
/// The version of this release.
pub const CURRENT: u32 = 14;

/// The first version with health reports, replica checksums, metadata rebuilds and high watermark requests.
pub const OPERATIONS: u32 = 2;
/// The first version with compression at rest and payload files.
pub const STORAGE: u32 = 3;
/// The first version with the schema registry.
pub const SCHEMAS: u32 = 4;
/// The first version with transactions.
pub const TRANSACTIONS: u32 = 5;
/// The first version with users, ACLs and several listeners per broker.
pub const SECURITY: u32 = 6;
/// The first version that relays requests of the HTTP API, and serves detours.
pub const RELAY: u32 = 7;
/// The first version that applies a retried metadata command once.
pub const REQUEST_IDS: u32 = 8;

/// The first version that renews replicas, and lets a broker rejoin with an empty or salvaged data directory.
pub const RENEWAL: u32 = 8;
/// The first version that restores the bootstrap user in a cluster with other users.
pub const RESTORE_USER: u32 = 8;
/// The first version whose nodes share console sessions.
pub const SESSIONS: u32 = 8;
/// The first version with detours for every forwarded request.
pub const DETOURS: u32 = 8;
/// The first version with mutation quotas, IP quotas and dynamic connection limits.
pub const CLIENT_LIMITS: u32 = 8;
/// The first version that sends copies of entries for a repair.
pub const REPAIR: u32 = 8;
/// The first version whose health reports say which leaders a node names to clients.
pub const ROUTING_REPORTS: u32 = 8;
/// The first version that takes the appends of many groups in one frame.
pub const SHARED_FRAMES: u32 = 8;
/// The first version with the registry's aliases, contract settings and schemas that only a lenient parser accepts.
pub const CONTRACTS: u32 = 8;
/// The first version with backups, topic restores and tiered storage.
pub const OBJECT_STORE: u32 = 9;
/// The first version with share groups.
pub const SHARE_GROUPS: u32 = 10;
/// The first version with the backup's policy and writer in the metadata.
pub const BACKUP_POLICY: u32 = 11;
/// The first version with cluster links.
pub const LINKS: u32 = 12;
/// The first version with streams groups.
pub const STREAMS_GROUPS: u32 = 12;
/// The first version whose share groups isolate last deliveries across brokers, requeue records and measure unfetched partitions.
pub const SHARE_RECOVERY: u32 = 12;
/// The first version with reports of replica sizes, and automatic balancing.
pub const BALANCING: u32 = 13;
/// The first version whose restore points may lack the end of a partition.
pub const INCOMPLETE_POINTS: u32 = 13;
/// The first version whose changes of users and ACLs can be conditional.
pub const GUARDED_ACCESS: u32 = 13;
/// The first version whose share groups remember the records of an unfinished redrive.
pub const RESUMED_REDRIVES: u32 = 13;
/// The first version whose links record what this cluster keeps, store checkpoints and set tails aside.
pub const LINK_OWNERS: u32 = 13;
/// The first version whose console sessions have groups.
pub const SESSION_GROUPS: u32 = 13;
/// The first version in which a broker that has missed the restore of a topic is one of its voters.
pub const RESTORED_VOTERS: u32 = 13;
/// The first version in which every controller moves the metadata votes of draining brokers.
pub const DRAINED_VOTERS: u32 = 13;

/// The version in a protobuf field that version 1 does not set.
pub fn decode(field: u32) -> u32 {
    field.max(FIRST)
}
