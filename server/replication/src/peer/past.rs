//! How far this node and the others have come (`jangbu_base::history`).
//!
//! Invariant: no connection is used with a node whose directory is older than this node has seen it.
//!
//! Not here: storing all this, and what an outdated node does (`server/src/node/cluster/progress.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use jangbu_base::history::{History, Run};
use jangbu_panics::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::Peers;
use super::book::Core;
use crate::mutation::{self, Mutation};

/// Further nodes are not remembered.
const NODES_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Past {
    own: Mutex<Option<History>>,
    seen: Mutex<BTreeMap<i32, History>>,
    has_changed: AtomicBool,
    pub(super) outdated: CancellationToken,
    /// How often a node has returned without a past in which this node has seen it.
    older_copies: Arc<AtomicU32>,
    /// The address of a member that has called this node by its id while it belonged to no cluster.
    pub(super) expected_by: Mutex<Option<String>>,
}

impl Past {
    /// Checks the history in the handshake of a member, and remembers its position.
    ///
    /// # Errors
    /// Why the node is refused.
    pub(super) fn admit(&self, node: i32, history: Option<&History>) -> Result<(), String> {
        let (Some(history), mut all) = (history, self.seen.lock()) else { return Ok(()) };
        match all.get(&node) {
            Some(seen)
                if history.is_outdated(seen) && !mutation::is_on(Mutation::IgnoreOutdated) =>
            {
                self.older_copies.fetch_add(1, Ordering::AcqRel);
                return Err(format!(
                    "the data directory of node {node} is an older copy: that node has been seen \
                     in a later state"
                ));
            }
            Some(seen) if seen.generation > history.generation => return Ok(()),
            Some(seen) if is_same_run(seen, history) => return Ok(()),
            Some(seen) if history.has_resumed_since(seen) => {
                self.older_copies.fetch_add(1, Ordering::AcqRel);
            }
            None if all.len() >= NODES_MAX => return Ok(()),
            _ => {}
        }
        all.insert(node, history.position());
        self.has_changed.store(true, Ordering::Release);
        Ok(())
    }

    /// Whether `node` has been seen in a state that `history` does not lead through.
    pub(super) fn has_seen_later(&self, node: i32, history: &History) -> bool {
        self.seen.lock().get(&node).is_some_and(|seen| history.is_outdated(seen))
    }

    /// Whether `node` has been seen with this directory.
    pub(super) fn has_seen(&self, node: i32, history: &History) -> bool {
        self.seen.lock().get(&node).is_some_and(|seen| seen.directory == history.directory)
    }

    /// Has the node store what it knows of the others.
    pub(super) fn note_change(&self) {
        self.has_changed.store(true, Ordering::Release);
    }

    /// Notes the run in a ping or its response.
    pub(super) fn observe(&self, node: i32, run: Option<Run>) {
        let mut all = self.seen.lock();
        let seen = all.get_mut(&node).and_then(|seen| seen.runs.last_mut());
        if let Some((seen, run)) = seen.zip(run)
            && seen.id == run.id
            && seen.ticks < run.ticks
        {
            seen.ticks = run.ticks;
            self.has_changed.store(true, Ordering::Release);
        }
    }

    pub(super) fn run(&self) -> Option<Run> {
        self.own.lock().as_ref()?.run()
    }
}

fn is_same_run(one: &History, other: &History) -> bool {
    let key =
        |history: &History| (history.generation, history.run().map(|run| (run.number, run.id)));
    key(one) == key(other)
}

impl Core {
    pub(super) fn history(&self) -> Option<History> {
        Some(History { generation: self.generation.get(), ..self.past.own.lock().clone()? })
    }
}

impl Peers {
    /// The history of this node's data directory.
    pub fn history(&self) -> Option<History> {
        self.core().history()
    }

    /// Shows `history` to the others from now on. It must be durable.
    pub fn set_history(&self, history: History) {
        *self.core().past.own.lock() = Some(history);
    }

    /// The positions at which the other nodes were last seen.
    pub fn seen(&self) -> BTreeMap<i32, History> {
        self.core().past.seen.lock().clone()
    }

    pub fn set_seen(&self, seen: BTreeMap<i32, History>) {
        *self.core().past.seen.lock() = seen;
    }

    /// Whether [`Peers::seen`] or [`Peers::former_addresses`] has changed since the last call.
    pub fn take_seen_change(&self) -> bool {
        let core = self.core();
        core.past.has_changed.swap(false, Ordering::AcqRel)
            | core.former.has_changed.swap(false, Ordering::AcqRel)
    }

    /// Leaves the cluster: nothing is sent to the other nodes any more, and only requests to join are served.
    pub fn withdraw(&self) {
        self.set_addresses(BTreeMap::new());
        self.identify(self.identity().node, String::new());
    }

    /// The address of a member of a cluster that expects this node, which belongs to none.
    pub fn expected_by(&self) -> Option<String> {
        self.core().past.expected_by.lock().clone()
    }

    /// Counts the handshakes of peers that have started from an older copy of their directory, and so may have begun a second history.
    pub fn older_copies(&self) -> Arc<AtomicU32> {
        Arc::clone(&self.core().past.older_copies)
    }

    /// Cancelled once a peer has reported that it has seen this node in a later state.
    pub fn outdated(&self) -> &CancellationToken {
        &self.core().past.outdated
    }
}
