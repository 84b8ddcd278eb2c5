//! Consumer groups: who shares which partitions, and how far each group has read.
//!
//! A group belongs to one partition of `__consumer_offsets`, and the node that leads that partition coordinates it. What
//! must outlive the node are records there, in Kafka's own formats.
//!
//! ```text
//!  handlers ─ coordinator ─ shard (one a partition) ─ runtime ─ driver ─ machine: groups and offsets, pure
//!                                                                        ├─ group, join, rebalance, sync (classic)
//!                                                                        └─ consumer (KIP-848)
//! ```
//!
//! Invariants:
//! - What a client was told is stored, is committed on a majority and in the table of the node that told it.
//! - Only records that are committed change a table, in the order of the log.
//! - The files of the machine do no I/O and read no clock.

mod admin;
pub(crate) mod catalogs;
mod commit;
pub(crate) mod consumer;
mod coordinator;
mod driver;
pub(crate) mod effects;
mod embedded;
mod expiry;
pub(crate) mod group;
mod inspect;
mod join;
mod kept;
mod lag;
mod machine;
mod member;
mod offsets;
mod pending;
mod rebalance;
mod records;
pub(crate) mod replies;
mod settings;
mod shard;
mod sync;
mod table;
#[cfg(test)]
mod tests;
mod trend;

pub(crate) use admin::listable;
pub(crate) use commit::Commit;
pub(crate) use coordinator::Coordinator;
pub(crate) use driver::find_or_create;
pub(crate) use inspect::{Description, MemberDescription, Overview, TopicOffsets, partition_lag};
pub(crate) use join::Join;
pub(crate) use kept::Kept;
pub(crate) use lag::{LagReport, TopicLag};
pub(crate) use machine::Machine;
pub(crate) use member::{Member, Protocol};
pub(crate) use offsets::Committed;
pub(crate) use shard::Shard;
pub(crate) use sync::{Caller, Sync};
pub(crate) use table::Table;

pub(crate) use super::runtime::{Now, Token};

/// What the groups of a node are held to, as its configs say.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// `group.max.size`.
    pub(crate) members_max: usize,
    /// `group.initial.rebalance.delay.ms`.
    pub(crate) initial_delay_ms: u64,
    /// `group.min.session.timeout.ms`, `group.max.session.timeout.ms`.
    pub(crate) session_timeout_ms: (i32, i32),
    /// `offset.metadata.max.bytes`.
    pub(crate) metadata_bytes_max: usize,
    /// `offsets.retention.minutes`, in ms.
    pub(crate) retention_ms: i64,
    /// What groups of the consumer protocol are held to.
    pub(crate) consumer: consumer::ConsumerLimits,
}
