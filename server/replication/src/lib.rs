//! Layer 5: replicated logs. Peer connections, Raft groups, and the partition on top of a Raft group.
//!
//! Nothing here knows topics, placement or which partitions exist.

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

pub mod consensus;
#[cfg(test)]
mod fixtures;
pub mod mutation;
pub mod partition;
pub mod peer;
pub mod producers;
pub mod repair;
pub mod retention;
