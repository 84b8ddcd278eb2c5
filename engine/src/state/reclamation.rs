//! What reclamation and erasure remember between their steps. A restart forgets it, and the work is found again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::encoding::keys::BucketId;
use crate::ids::{Index, PartitionId};
use crate::store::starts::Filter;

/// The weight (`encoding/usage.rs`) that logs have in a bucket.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Weights {
    /// Of the entries that are not purged.
    pub(crate) held: u64,
    /// Of those among them that are neither below a log start offset nor compacted.
    pub(crate) live: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Reclamation {
    /// The buckets that logs refer to, and a hash of the state of the logs when they were added up.
    pub(crate) weights: (u64, BTreeMap<BucketId, Weights>),
    /// Buckets whose entries are being relocated.
    pub(crate) emptying: BTreeSet<BucketId>,
    /// Buckets that could not be read, and when to try again.
    pub(crate) postponed: BTreeMap<BucketId, Duration>,
    pub(crate) rewrite: Option<Rewrite>,
    pub(crate) erasure: Option<Erasure>,
    /// When the last erasure cycle ended, if it could not erase everything.
    pub(crate) erasure_failed_ms: Option<u64>,
    /// Cycles begun since the last complete one.
    pub(crate) erasure_attempts: u32,
}

/// A rewrite of the `keys` and `compacted` column families.
#[derive(Debug)]
pub(crate) struct Rewrite {
    pub(crate) steps: VecDeque<RewriteStep>,
    /// The bytes that each log had removed when it began.
    pub(crate) removed: BTreeMap<PartitionId, u64>,
    pub(crate) has_pruned: bool,
}

#[derive(Debug)]
pub(crate) enum RewriteStep {
    /// Compacts a key range, with both ends included.
    Compact { family: &'static str, start: Option<Vec<u8>>, end: Option<Vec<u8>> },
    /// Deletes obsolete key index rows of a log, from a cursor on.
    Prune(PartitionId, Option<PruneCursor>),
}

#[derive(Debug)]
pub(crate) struct PruneCursor {
    pub(crate) compaction_epoch: u64,
    pub(crate) filter: Filter,
    pub(crate) keys: (Vec<u8>, Vec<u8>),
}

/// An erasure cycle.
#[derive(Debug)]
pub(crate) struct Erasure {
    pub(crate) started_ms: u64,
    /// The time from which the next cycle is scheduled.
    pub(crate) next_from_ms: u64,
    pub(crate) phase: Phase,
    /// Why something had to be left out.
    pub(crate) omission: Option<String>,
}

#[derive(Debug)]
pub(crate) enum Phase {
    /// Waits for the caller to purge these logs.
    Purge {
        logs: Vec<(PartitionId, Index)>,
        attempts: u32,
    },
    Buckets(Vec<BucketId>),
    Rewrite,
}
