//! Layer 5: replicated logs. Peer connections, Raft groups, and the partition on top of a Raft group.
//!
//! Nothing here knows topics, placement or which partitions exist.

pub(crate) mod consensus;
#[cfg(test)]
mod fixtures;
pub(crate) mod mutation;
pub(crate) mod partition;
pub(crate) mod peer;
pub(crate) mod producers;
pub(crate) mod repair;
pub(crate) mod retention;
