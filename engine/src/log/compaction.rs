//! A log's compaction state: a key index beside the entries, and the compacted part that cleaning leaves of them.
//!
//! ```text
//! offsets   log start ....... compacted ........................ end
//! where     family `compacted` | buckets (every Raft entry)
//!           batches as cleaning left them, with holes | untouched, contiguous Raft indexes
//! rows      family `keys`: one for every record of both parts, newest first within a key; for a while also of records that
//!           cleaning took away, behind a newer one
//! ```
//!
//! Below the *compacted* offset a batch has lost the records that later ones of the same key supersede; the batch keeps its
//! base and last offset. What is compacted may be purged from the Raft log without moving the log start.
//!
//! Not here: when to clean and how far (`server/broker/src/tasks/compaction.rs`).

pub(crate) mod committed;
pub(crate) mod compacted_part;
pub(crate) mod lookup;
pub(crate) mod maintain;
pub(crate) mod markers;
pub(crate) mod serve;
pub(crate) mod stage;
