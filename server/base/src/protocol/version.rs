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

/// The first version with users, ACLs and several listeners per broker.
pub const SECURITY: u32 = 6;
/// The first version that applies a retried command once.
pub const REQUEST_IDS: u32 = 8;
/// The first version that restores the bootstrap user in a cluster with other users.
pub const RESTORE_USER: u32 = 8;
/// The first version with console sessions.
pub const SESSIONS: u32 = 8;
/// The first version with topic restores.
pub const OBJECT_STORE: u32 = 9;
/// The first version with the backup's policy and writer.
pub const BACKUP_POLICY: u32 = 11;
/// The first version with cluster links.
pub const LINKS: u32 = 12;
/// The first version whose changes of users and ACLs can be conditional.
pub const GUARDED_ACCESS: u32 = 13;
/// The first version whose links record what this cluster keeps, store checkpoints and set tails aside.
pub const LINK_OWNERS: u32 = 13;
/// The first version whose console sessions have groups.
pub const SESSION_GROUPS: u32 = 13;
/// The first version in which a broker that has missed the restore of a topic is one of its voters.
pub const RESTORED_VOTERS: u32 = 13;
/// The first version whose links own groups, and store waivers.
pub const LINK_CLAIMS: u32 = 14;
/// The first version whose brokers keep Iceberg tables, and relay requests as the node itself.
pub const TABLES: u32 = 14;

/// The version in a stored snapshot, where version 1 has set none.
pub fn decode(field: u32) -> u32 {
    field.max(FIRST)
}
