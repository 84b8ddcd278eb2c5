//! Raft's normal operation for a quiesced replica, which has no Raft instance: append, replicate, commit and apply, all under one
//! vote and one set of voters. Anything else wakes the instance, to which this looks like a restart that lost nothing.
//!
//! Replicas quiesce independently, and exchange ordinary appends in either state.
//!
//! Invariants:
//! - Either an instance writes to the log or this does, never both.
//! - The vote is durable and an entry of its term is applied. So the log is a prefix of the leader's, and an index from there
//!   on identifies an entry.
//! - `state` is never held across a call that can block, because the engine's threads take it.
//!
//! Not here: the transitions (`group/switch/quiesce.rs`), frames (`outbox.rs`).

mod follower;
mod leader;
mod unapplied;

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use jangbu_base::platform;
use jangbu_engine::{Index, Offset, PayloadPart, SyncListener};
use jangbu_panics::sync::{Mutex, MutexGuard};
use openraft::EntryPayload;
use tokio::runtime::Handle;

use self::leader::Follower;
pub(crate) use self::leader::Place;
use self::unapplied::Unapplied;
use super::outbox::Outboxes;
use crate::consensus::adapters::state_machine::Applier;
use crate::consensus::exchange::beats::Beats;
use crate::consensus::exchange::responder::Responder;
use crate::consensus::shared::api::ReplicaId;
use crate::consensus::shared::codec;
use crate::consensus::shared::entries::{APPLY_BYTES_MAX, from_engine, is_plain, to_engine};
use crate::consensus::shared::flags::Flags;
use crate::consensus::shared::log::{Log, durably, to_io};
use crate::consensus::shared::types::{Entry, LogId, StoredMembership, Vote};
use crate::consensus::shared::write_gate::WriteGate;
use crate::peer::Dirty;
use crate::repair::Repairs;

/// How often a transition checks whether the work in progress has ended.
pub(crate) const POLL: Duration = Duration::from_millis(1);
/// An empty queue keeps space for this many elements.
const CAPACITY_KEPT: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Stage {
    /// The instance is still finishing its work.
    #[default]
    Pending,
    Open,
    /// Nothing more is appended.
    Closing,
    /// Nothing more is sent or applied.
    Closed,
}

#[derive(Debug, Default)]
struct State {
    stage: Stage,
    last: u64,
    durable: u64,
    committed: u64,
    applied: u64,
    /// The entries after `applied`.
    unapplied: VecDeque<Unapplied>,
    /// Whether a thread is applying. It goes on until it has reached `committed`.
    is_applying: bool,
    /// On the leader, the other voters.
    followers: Vec<Follower>,
    /// On a follower, the appends that wait for the sync of their last entry.
    unsynced: Vec<(LogId, Responder)>,
}

impl State {
    /// Queues entries, of which the first stands at `offset`, for applying.
    fn extend(&mut self, entries: &[Entry], mut offset: Offset) {
        for entry in entries {
            let unapplied = Unapplied::new(entry, offset);
            offset = unapplied.next_offset;
            self.unapplied.push_back(unapplied);
        }
    }

    /// Asserts how the positions of an open replica relate.
    fn assert_ordered(&self) {
        assert!(self.applied <= self.committed, "only committed entries are applied");
        assert!(self.committed <= self.last, "only entries of the log are committed");
        assert!(
            self.is_applying || self.unapplied.len() as u64 == self.last - self.applied,
            "every unapplied entry is queued once"
        );
    }
}

/// What the quiesced replicas of a node share.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) outboxes: Outboxes,
    pub(crate) beats: Arc<Beats>,
    pub(crate) write_gate: Arc<WriteGate>,
    pub(crate) repairs: Arc<Repairs>,
    /// Where a replica marks its group when its log has grown.
    pub(crate) written: Arc<Dirty>,
}

/// Starts the Raft instance of a quiesced replica.
pub(crate) trait Wake: Debug + Send + Sync {
    fn wake(self: Arc<Self>) -> BoxFuture<'static, ()>;
}

/// A replica from the end of one Raft instance to the start of the next.
#[derive(Debug)]
pub(crate) struct Steady<L: Log> {
    id: ReplicaId,
    pub(crate) vote: Vote,
    pub(crate) members: Arc<StoredMembership>,
    applier: Applier<L>,
    flags: Arc<Flags>,
    host: Arc<Host>,
    waker: Weak<dyn Wake>,
    runtime: Handle,
    /// Held while entries are appended.
    order: tokio::sync::Mutex<()>,
    state: Mutex<State>,
    /// Whether the log has grown since the supervisor last observed it.
    is_written: AtomicBool,
    /// As of the last applied entry. An append saves it, because applying must not wait for the engine's queue.
    is_checkpoint_due: AtomicBool,
    is_waking: AtomicBool,
}

impl<L: Log> Steady<L> {
    pub(crate) fn new(
        id: ReplicaId,
        vote: Vote,
        (applier, flags): (&Applier<L>, &Arc<Flags>),
        host: &Arc<Host>,
        waker: Weak<dyn Wake>,
    ) -> Arc<Self> {
        // Only a hint for the cache, so a Raft instance leaves it as it is.
        applier.log().set_leader(vote.leader_id().voted_for == id.0);
        Arc::new(Self {
            id,
            vote,
            members: Arc::new(applier.membership()),
            applier: applier.clone(),
            flags: Arc::clone(flags),
            host: Arc::clone(host),
            waker,
            runtime: Handle::current(),
            order: tokio::sync::Mutex::default(),
            state: Mutex::default(),
            is_written: AtomicBool::new(false),
            is_checkpoint_due: AtomicBool::new(false),
            is_waking: AtomicBool::new(false),
        })
    }

    pub(crate) fn leads(&self) -> bool {
        self.vote.leader_id().voted_for == self.id.0
    }

    /// Whether it is the only member. It then leads.
    pub(crate) fn is_sole(&self) -> bool {
        self.members.nodes().nth(1).is_none()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.state.lock().stage == Stage::Open
    }

    /// Whether the supervisor has anything to observe. If so, the next append marks the group again.
    pub(crate) fn observe(&self) -> bool {
        let is_supervised = !self.is_sole() && !self.host.repairs.is_held(self.log().id());
        self.is_written.store(!is_supervised, Ordering::Release);
        is_supervised
    }

    fn log(&self) -> &L {
        self.applier.log()
    }

    fn log_id(&self, index: u64) -> LogId {
        LogId::new_term_index(self.vote.leader_id().term, index)
    }

    /// Takes over the log from an instance that has ended. `None` if the unapplied entries are not in memory or not plain, or
    /// if the log does not continue the applied state.
    pub(crate) fn open(self: &Arc<Self>) -> Option<()> {
        let (applied, last) = (self.applier.applied_index()?.0, self.log().state().last?.index.0);
        let mut unapplied = VecDeque::new();
        while applied + (unapplied.len() as u64) < last {
            let (start, end) = (Index(applied + 1 + unapplied.len() as u64), Index(last + 1));
            self.log().is_index_cached(start).then_some(())?;
            let read = self.log().entries(start, end, APPLY_BYTES_MAX, PayloadPart::Header);
            for entry in read.ok().filter(|entries| !entries.is_empty())? {
                unapplied.push_back(from_engine(entry).ok().filter(is_plain)?);
            }
        }
        let offset = match unapplied.front().map(|entry| &entry.payload) {
            Some(EntryPayload::Normal(payload)) => payload.base_offset,
            _ => self.log().state().end_offset,
        };
        let indexes = unapplied.iter().map(|entry| entry.log_id.index);
        if applied > last || !indexes.eq(applied + 1..=last) || offset < self.applier.next_offset()
        {
            return None;
        }
        // With other voters, even an applied entry need not be durable here.
        if !self.is_sole() {
            let this = Arc::clone(self);
            let done = Box::new(move |result| this.synced(Index(last), result));
            self.log().save_vote(codec::encode_vote(&self.vote), done).ok()?;
        }
        let mut state = self.state.lock();
        assert_eq!(state.stage, Stage::Pending, "a quiesced replica opens once");
        (state.last, state.committed, state.applied) = (last, applied, applied);
        state.durable = if self.is_sole() { applied } else { state.durable };
        state.extend(unapplied.make_contiguous(), offset);
        state.stage = Stage::Open;
        state.assert_ordered();
        self.schedule(&mut state);
        Some(())
    }

    /// Ends all work, and returns when the whole log is durable, as the next instance assumes.
    ///
    /// # Errors
    /// When the engine has failed.
    pub(crate) async fn close(&self) -> io::Result<()> {
        let is_durable = {
            let _order = self.order.lock().await;
            let mut state = self.state.lock();
            let was_open = state.stage == Stage::Open;
            state.stage = if was_open { Stage::Closing } else { Stage::Closed };
            was_open && state.durable >= state.last
        };
        let mut synced = Ok(());
        if let Some(vote) = self.log().vote().filter(|_| !is_durable) {
            self.host.write_gate.pass(self.log()).await;
            synced = durably(|done| self.log().save_vote(vote, done)).await;
        }
        self.state.lock().stage = Stage::Closed;
        while self.state.lock().is_applying {
            tokio::time::sleep(POLL).await;
        }
        synced
    }

    /// Starts the Raft instance in the background.
    fn wake(&self, reason: &str) {
        if !self.is_waking.swap(true, Ordering::Relaxed)
            && let Some(waker) = self.waker.upgrade()
        {
            jangbu_log::debug!(log = %self.log().id(), reason, "waking a quiesced leader");
            self.runtime.spawn(platform::task(waker.wake()));
        }
    }

    /// Appends the entries that follow the last one, and returns the state that includes them. The caller holds `order`.
    fn append(self: &Arc<Self>, entries: &[Entry]) -> io::Result<MutexGuard<'_, State>> {
        let last = entries.last().expect("an append has entries").log_id.index;
        let (stored, listener) = (entries.iter().cloned().map(to_engine), Arc::<Self>::clone(self));
        let offset = self.log().append_shared(stored, listener).map_err(to_io)?;
        if self.is_checkpoint_due.load(Ordering::Relaxed)
            && let Err(error) = self.applier.save_due_checkpoint()
        {
            jangbu_log::debug!(%error, "failed to save a checkpoint");
        }
        if !self.is_written.swap(true, Ordering::AcqRel) {
            self.host.written.mark([self.log().id().0]);
        }
        let mut state = self.state.lock();
        assert_eq!(state.stage, Stage::Open, "only an open replica writes to the log");
        assert_eq!(last, state.last + entries.len() as u64, "the log has one writer at a time");
        state.extend(entries, offset);
        state.last = last;
        Ok(state)
    }

    /// Applies what is committed, unless another thread is at it.
    fn advance(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        if !matches!(state.stage, Stage::Open | Stage::Closing) {
            return;
        }
        if self.leads() {
            // A sync can be reported before `append` has noted its entries.
            state.committed = state.committed.max(state.held_by_majority().min(state.last));
        }
        state.assert_ordered();
        if !state.is_applying && state.applied < state.committed {
            state.is_applying = true;
            self.apply(state, false);
        }
    }

    fn apply(self: &Arc<Self>, mut state: MutexGuard<'_, State>, may_block: bool) {
        assert!(state.is_applying, "only the thread that has claimed it applies entries");
        let mut saved = state.applied;
        while state.applied < state.committed
            && let Some(entry) = state.unapplied.pop_front()
        {
            // A command writes to the engine, whose own threads must not wait for its queue.
            if !may_block && entry.is_command() {
                state.unapplied.push_front(entry);
                let this = Arc::clone(self);
                self.runtime.spawn(platform::task(async move {
                    this.host.write_gate.pass(this.log()).await;
                    this.apply(this.state.lock(), true);
                }));
                return;
            }
            let (id, end) = (entry.id, state.committed);
            assert_eq!(id.index, state.applied + 1, "entries are applied once, without a gap");
            MutexGuard::unlocked(&mut state, || {
                if std::mem::replace(&mut saved, end) < end
                    && let Err(error) = codec::save_committed(self.log(), &self.log_id(end))
                {
                    jangbu_log::debug!(%error, "failed to save the commit index");
                }
                debug_assert_eq!(
                    self.applier.applied_index(),
                    Some(Index(id.index - 1)),
                    "nothing else applies entries while a replica is quiesced"
                );
                let applied = self.applier.apply_content(id, entry.content());
                let (_, is_due) = applied.expect("`open` has checked the offsets");
                self.is_checkpoint_due.store(is_due, Ordering::Relaxed);
            });
            state.applied = id.index;
        }
        if state.unapplied.is_empty() {
            state.unapplied.shrink_to(CAPACITY_KEPT);
        }
        state.is_applying = false;
        state.assert_ordered();
        self.schedule_commit(&mut state);
    }
}

impl<L: Log> SyncListener for Steady<L> {
    fn synced(self: Arc<Self>, last: Index, result: jangbu_engine::Result<()>) {
        if result.is_err() {
            self.state.lock().unsynced.clear();
            return self.applier.abandon_proposals();
        }
        let mut state = self.state.lock();
        state.durable = state.durable.max(last.0);
        state.confirm_synced();
        self.advance(state);
    }
}

#[cfg(test)]
mod tests {
    use super::State;

    #[test]
    #[should_panic(expected = "only committed entries are applied")]
    fn applying_beyond_the_commit_index_panics() {
        State { applied: 2, committed: 1, last: 2, ..State::default() }.assert_ordered();
    }

    #[test]
    #[should_panic(expected = "only entries of the log are committed")]
    fn committing_beyond_the_log_panics() {
        State { applied: 1, committed: 2, last: 1, ..State::default() }.assert_ordered();
    }

    #[test]
    #[should_panic(expected = "every unapplied entry is queued once")]
    fn losing_an_unapplied_entry_panics() {
        State { applied: 1, committed: 1, last: 2, ..State::default() }.assert_ordered();
    }
}
