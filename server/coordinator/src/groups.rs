//! Consumer groups: who shares which partitions, and how far each group has read.
//!
//! A group belongs to one partition of `__consumer_offsets`, and the node that leads that partition coordinates it. What
//! must outlive the node are records there, in Kafka's own formats.
//!
//! ```text
//!  handlers ─ coordinator ─ shard (one a partition) ─ runtime ─ driver ─ machine: groups and offsets, pure
//!                                                                        ├─ group, join, rebalance, sync (classic)
//!                                                                        └─ consumer (KIP-848), share (KIP-932), streams (KIP-1071)
//! ```
//!
//! Invariants:
//! - What a client was told is stored, is committed on a majority and in the table of the node that told it.
//! - Only records that are committed change a table, in the order of the log.
//! - The files of the machine do no I/O and read no clock.

mod admin;
pub mod catalogs;
mod commit;
pub mod consumer;
mod coordinator;
pub mod copies;
mod driver;
pub mod effects;
mod embedded;
mod expiry;
pub mod group;
mod inspect;
mod join;
mod kept;
mod lag;
mod machine;
mod member;
mod offsets;
mod pending;
mod readers;
mod rebalance;
mod records;
pub mod replies;
mod restored;
mod settings;
mod shard;
pub(crate) mod share;
pub mod streams;
mod sync;
mod table;
#[cfg(test)]
mod tests;
mod trend;
mod waits;

pub use admin::listable;
pub use commit::Commit;
pub use coordinator::Coordinator;
pub use driver::find_or_create;
pub use inspect::{
    Description, GroupType, MemberDescription, Overview, PartitionOffset, TopicOffsets,
};
pub use join::Join;
pub use kept::Kept;
pub use lag::{LagReport, TopicLag};
pub use machine::Machine;
pub use member::{Member, Protocol};
pub use offsets::Committed;
pub use restored::{Reader, Resumed};
pub(crate) use settings::check_interval;
pub use shard::Shard;
pub use share::{
    DEAD_LETTERS_WAIT, SHARE_ASSIGNOR, ShareBeat, ShareDescription, ShareMember, Unstarted,
};
pub use sync::{Caller, Sync};
pub use table::Table;
pub use waits::Place;

pub use super::runtime::{Now, Token};

/// What the groups of a node are held to, as its configs say.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// `group.max.size`.
    pub(crate) members_max: usize,
    /// `group.initial.rebalance.delay.ms`.
    pub(crate) initial_delay_ms: u64,
    /// `group.min.session.timeout.ms`, `group.max.session.timeout.ms`.
    pub session_timeout_ms: (i32, i32),
    /// `offset.metadata.max.bytes`.
    pub metadata_bytes_max: usize,
    /// `offsets.retention.minutes`, in ms.
    pub(crate) retention_ms: i64,
    /// What groups of the consumer protocol are held to.
    pub consumer: consumer::ConsumerLimits,
}
