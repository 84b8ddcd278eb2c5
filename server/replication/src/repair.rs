//! How the repair of this node's faults stands, for the readers that wait for it and for health reports.
//!
//! Invariant: a fault is being repaired until an attempt on exactly that range has said otherwise.
//!
//! Not here: the faults themselves (the engine), the attempts (`server/broker/src/tasks/repair.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use jangbu_engine::{Engine, Fault, Faults, Index, LogId, Offset, PartitionId};
use jangbu_panics::sync::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use jangbu_base::resources::metrics::Counter;

/// A waiting reader tries again after this at the latest. Derived data is rebuilt without notice.
const RETRY: Duration = Duration::from_millis(250);
/// How long readers wait for damage that no fault describes.
const UNEXPLAINED_MAX: Duration = Duration::from_secs(60);

/// What the last attempt has found.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum FaultState {
    /// Every replica has responded, and none has an intact copy.
    Lost,
    /// Only these brokers may have a copy. They do not respond.
    Waiting(Vec<i32>),
    #[default]
    Repairing,
}

/// A range that this node cannot read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedFault {
    pub log: PartitionId,
    /// `None` for compacted batches.
    pub entries: Option<Range<Index>>,
    pub offsets: Range<Offset>,
    pub state: FaultState,
}

/// The faults that an attempt has left in a log.
#[derive(Debug, Clone, Default)]
pub struct Outcome {
    pub states: Vec<(Fault, FaultState)>,
    /// Another replica can probably serve one of them, so it should lead.
    pub is_elsewhere: bool,
    /// The first faulty entry that can never be committed.
    pub discard: Option<LogId>,
    /// Raft should stop waiting for the entries, so that the replica is replaced.
    pub is_abandoned: bool,
}

/// A replica that cannot start, because it cannot read an entry that it has not applied.
#[derive(Debug, Clone)]
pub struct Hold {
    pub faults: Vec<Fault>,
    /// Those that were known to be lost when it tried to start.
    pub lost: Vec<Fault>,
    pub applied: Option<Index>,
    /// The brokers of the voters that it has applied; empty if it is not one of them.
    pub voters: Vec<i32>,
}

#[derive(Debug, Default)]
struct LogRepair {
    outcome: Outcome,
    hold: Option<Hold>,
    compacted_faults: Vec<Range<Offset>>,
    /// Their state, and whether another replica can serve them.
    compacted: (FaultState, bool),
}

impl LogRepair {
    fn is_elsewhere(&self) -> bool {
        self.outcome.is_elsewhere || self.compacted.1
    }

    fn state_of(&self, fault: &Fault) -> FaultState {
        let known = self.outcome.states.iter().find(|(known, _)| known == fault);
        known.map(|(_, state)| state.clone()).unwrap_or_default()
    }
}

/// One per node. Each map has at most one element per local log.
#[derive(Debug, Default)]
pub struct Repairs {
    logs: Mutex<BTreeMap<PartitionId, LogRepair>>,
    retries: Mutex<BTreeSet<PartitionId>>,
    /// When readers first and last met damage that no fault describes.
    unexplained: Mutex<BTreeMap<PartitionId, (Instant, Instant)>>,
    changed: watch::Sender<()>,
    pub received_bytes: Counter,
    pub sent_bytes: Counter,
}

impl Repairs {
    /// This node's faults. No I/O.
    pub fn list(&self, engine: &Engine) -> Vec<ListedFault> {
        let (all, unknown, mut listed) = (engine.faults(), LogRepair::default(), Vec::new());
        let logs = self.logs.lock();
        for (log, faults) in all {
            let known = logs.get(&log).unwrap_or(&unknown);
            for offsets in faults.compacted {
                let state = known.compacted.0.clone();
                listed.push(ListedFault { log, entries: None, offsets, state });
            }
            for fault in faults.entries {
                let (state, entries) = (known.state_of(&fault), Some(fault.entries));
                listed.push(ListedFault { log, entries, offsets: fault.offsets, state });
            }
        }
        listed
    }

    /// Changes when a fault is found, and when an attempt makes progress or ends.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    pub fn notify(&self) {
        self.changed.send_replace(());
    }

    /// Returns when a read that met damage is worth repeating.
    pub async fn progress(&self) {
        let _ = tokio::time::timeout(RETRY, self.changes().changed()).await;
    }

    /// Asks for another attempt now.
    pub fn retry(&self, id: PartitionId) {
        self.retries.lock().insert(id);
        self.notify();
    }

    pub fn take_retries(&self) -> BTreeSet<PartitionId> {
        std::mem::take(&mut self.retries.lock())
    }

    pub fn set_outcome(&self, id: PartitionId, outcome: Outcome) {
        self.logs.lock().entry(id).or_default().outcome = outcome;
        self.notify();
    }

    /// Records why a log's compacted batches were not repaired, until their faults change.
    pub fn set_compacted(&self, id: PartitionId, state: FaultState, is_elsewhere: bool) {
        self.logs.lock().entry(id).or_default().compacted = (state, is_elsewhere);
    }

    /// Forgets what was known of faults that are gone.
    pub fn retain(&self, faults: &BTreeMap<PartitionId, Faults>) {
        let mut logs = self.logs.lock();
        logs.retain(|id, known| faults.contains_key(id) || known.hold.is_some());
        for (id, faults) in faults {
            let known = logs.entry(*id).or_default();
            if known.compacted_faults != faults.compacted {
                known.compacted_faults.clone_from(&faults.compacted);
                known.compacted = Default::default();
            }
        }
        for (id, known) in logs.iter_mut() {
            if faults.get(id).is_none_or(|faults| faults.entries.is_empty()) {
                known.outcome = Outcome::default();
            }
        }
    }

    fn read<T: Default>(&self, id: PartitionId, read: impl FnOnce(&LogRepair) -> T) -> T {
        self.logs.lock().get(&id).map(read).unwrap_or_default()
    }

    pub fn state_of(&self, id: PartitionId, fault: &Fault) -> FaultState {
        self.read(id, |known| known.state_of(fault))
    }

    /// Whether a read that met damage at `index` should wait. `from` is its first offset, if it has one.
    pub(crate) fn is_expected(
        &self,
        id: PartitionId,
        faults: &Faults,
        index: Index,
        from: Option<Offset>,
    ) -> bool {
        if let Some(fault) = faults.entries.iter().find(|fault| fault.entries.contains(&index)) {
            return self.state_of(id, fault) != FaultState::Lost;
        }
        if faults.compacted.iter().any(|offsets| from < Some(offsets.end)) {
            return !self.read(id, |known| known.compacted.0 == FaultState::Lost);
        }
        let (now, mut unexplained) = (Instant::now(), self.unexplained.lock());
        unexplained.retain(|_, (_, last)| now < *last + UNEXPLAINED_MAX / 2);
        let (first, last) = unexplained.entry(id).or_insert((now, now));
        *last = now;
        now < *first + UNEXPLAINED_MAX
    }

    /// Whether another replica can serve records that this one cannot repair.
    pub fn is_elsewhere(&self, id: PartitionId) -> bool {
        self.read(id, LogRepair::is_elsewhere)
    }

    /// The faulty entries of which no replica has a copy.
    pub fn lost(&self, id: PartitionId) -> Vec<Fault> {
        self.read(id, |known| {
            let lost = known.outcome.states.iter().filter(|(_, state)| *state == FaultState::Lost);
            lost.map(|(fault, _)| fault.clone()).collect()
        })
    }

    /// See [`Outcome::discard`].
    pub fn discard(&self, id: PartitionId) -> Option<LogId> {
        self.read(id, |known| known.outcome.discard)
    }

    /// See [`Outcome::is_abandoned`].
    pub fn is_abandoned(&self, id: PartitionId) -> bool {
        self.read(id, |known| known.outcome.is_abandoned)
    }

    pub fn hold(&self, id: PartitionId) -> Option<Hold> {
        self.read(id, |known| known.hold.clone())
    }

    /// See [`Hold`].
    pub fn is_held(&self, id: PartitionId) -> bool {
        self.read(id, |known| known.hold.is_some())
    }

    /// Whether the replica cannot start until an operator gives up entries.
    pub fn is_held_by_loss(&self, id: PartitionId) -> bool {
        self.hold(id).is_some_and(|hold| hold.faults == hold.lost)
    }

    pub(crate) fn set_hold(&self, id: PartitionId, hold: Hold) {
        self.logs.lock().entry(id).or_default().hold = Some(hold);
        self.retry(id);
    }

    /// Ends a [`Hold`].
    pub fn release(&self, id: PartitionId) {
        self.logs.lock().entry(id).and_modify(|known| known.hold = None);
    }
}
