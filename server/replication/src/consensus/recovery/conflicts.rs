//! The replicas whose committed entries contradict their leader's.
//!
//! Not here: detecting that (`group/divergence.rs`), and setting the entries aside (`server/broker/src/tasks/conflicts.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use jangbu_engine::{PartitionId, Term};
use jangbu_panics::sync::Mutex;

/// The leader whose log contradicts that of a local replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Conflict {
    pub leader: i32,
    pub term: Term,
}

/// The conflicts that wait to be handled, at most one for each group. Each refused request reports its conflict again.
#[derive(Debug, Default)]
pub struct Conflicts {
    pub(crate) groups: Mutex<BTreeMap<PartitionId, Conflict>>,
    pub(crate) is_forked: AtomicBool,
    /// How often this node has met a peer that started from an older copy of its directory.
    pub(crate) older_copies: Arc<AtomicU32>,
}

impl Conflicts {
    pub(crate) fn new(older_copies: Arc<AtomicU32>) -> Self {
        Self { older_copies, ..Self::default() }
    }

    /// Removes and returns the conflicts of the `wanted` groups.
    pub fn take(&self, wanted: impl Fn(PartitionId) -> bool) -> Vec<(PartitionId, Conflict)> {
        self.groups.lock().extract_if(.., |group, _| wanted(*group)).collect()
    }

    /// Notes that this node comes from another history. A log that cannot be compared with the leader's is then a conflict too.
    pub fn set_forked(&self) {
        self.is_forked.store(true, Ordering::Release);
    }
}
