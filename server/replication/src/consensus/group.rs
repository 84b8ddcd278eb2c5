//! The handle of one Raft group: start, propose, who leads, sleep, stop.
//!
//! While a group is stable its replicas are quiesced: they work without a Raft instance (`steady.rs`), which saves most of their
//! memory and CPU time. Neither transition changes the leader or the term, but a waking leader appends a blank entry.
//!
//! Not here: how instances are started and stopped (`group/switch.rs`).

mod applied;
mod control;
mod divergence;
mod lease;
mod members;
mod network;
mod purge;
mod replica;
mod switch;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use jangbu_boxed::boxed;
use jangbu_engine::{EntryKind, Index, LogId, PartitionLog, Term};
use jangbu_panics::sync::{Mutex, RwLock};
use openraft::RaftState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use openraft::type_config::alias::OneshotReceiverOf;
use tokio::sync::Semaphore;

use self::lease::has_sole_voter;
pub use self::network::Network;
use self::purge::Held;
use self::replica::{Replica, Runner, Seat, WAITING_MAX};
use self::switch::Switch;
use super::adapters::instance::Instance;
use super::adapters::state_machine::Applier;
use super::adapters::transfer::Transfers;
use super::exchange::staging::Staging;
use super::shared::api::{Applied, Error, Leadership, METADATA, ReplicaId, StateMachine};
use super::shared::codec::stored_vote;
use super::shared::completion::{Completion, Receiver};
use super::shared::flags::Flags;
use super::shared::log::Log;
use super::shared::to_the_end::to_the_end;
use super::shared::turns::Turns;
use super::shared::types::{Payload, Types};
use super::stable::steady::Place;
use crate::repair::Repairs;
use jangbu_base::resources::disk::Disk;

/// One replica of one group.
#[derive(Debug)]
pub struct Group<L: Log = PartitionLog> {
    replica: Arc<Replica<L>>,
    switch: Arc<Switch<L>>,
    /// Held while it purges.
    purging: tokio::sync::Mutex<()>,
    held: Mutex<Option<Held>>,
    /// Held for writing while it hands over its leadership.
    handing: tokio::sync::RwLock<()>,
}

/// A proposal on its way: resolves once it is durable on a majority and applied here.
#[derive(Debug)]
pub struct Proposal(Pending);

#[derive(Debug)]
enum Pending {
    Raft(OneshotReceiverOf<Types, ClientWriteResult<Types>>),
    /// Of a quiesced leader.
    Steady(Receiver),
}

impl Proposal {
    /// The result, if a quiesced leader has applied it already.
    pub(crate) fn peek(&self) -> Option<Applied> {
        let Pending::Steady(receiver) = &self.0 else { return None };
        receiver.peek().filter(|applied| !applied.is_nothing())
    }
}

/// Takes one proposal without a wait.
pub(crate) struct Proposer<'a, L: Log> {
    place: Place<'a, L>,
    turns: &'a Turns,
}

impl<L: Log> Proposer<'_, L> {
    /// As [`Group::propose_in_turn`], for a batch whose disk space is granted.
    pub(crate) fn propose(
        self,
        term: Term,
        batch: Bytes,
        completion: &Completion,
    ) -> Result<Proposal, Error> {
        let turn = Some(self.turns.take(term));
        let payload = Payload { turn, ..Payload::new(EntryKind::Batch, batch) };
        Ok(Proposal(Pending::Steady(self.place.propose(self.turns, payload, completion)?)))
    }
}

impl Future for Proposal {
    type Output = Result<Applied, Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let applied = match &mut self.0 {
            Pending::Raft(receiver) => match ready!(Pin::new(receiver).poll(cx)) {
                Ok(written) => written.map(|response| response.data).map_err(|_| Error::NotLeader),
                Err(_) => Err(Error::Stopped),
            },
            Pending::Steady(receiver) => ready!(Pin::new(receiver).poll(cx)),
        };
        Poll::Ready(match applied {
            // It came to the log out of turn.
            Ok(applied) if applied.is_nothing() => Err(Error::NotLeader),
            applied => applied,
        })
    }
}

impl<L: Log> Group<L> {
    /// Starts this replica on `log`. A group that was never initialized waits for
    /// [`Group::initialize`] or for its leader.
    ///
    /// # Errors
    /// When the stored state does not decode or contradicts itself; the text says how. Also while a partition is held for a
    /// repair (`faults.rs`). The metadata group waits instead, since the node can do nothing without it.
    #[boxed]
    pub async fn start(
        replica: ReplicaId,
        log: L,
        machine: Box<dyn StateMachine>,
        network: &Network,
    ) -> Result<Self, String> {
        let restoring = network.restoring.lock().await;
        let applier = Applier::recover(machine, log).map_err(|e| e.to_string())?;
        drop(restoring);
        let (group, first_vote) = (applier.log().id().0, stored_vote(applier.log()));
        let (turns, first_last) = (Arc::<Turns>::default(), applier.log().state().last);
        let flags = Arc::<Flags>::default();
        let raft = loop {
            match switch::instance(replica, &applier, (&turns, &flags), network).await {
                Err(_) if group == METADATA.0 && network.repairs.is_held(METADATA) => {
                    network.repairs.progress().await
                }
                started => break started?,
            }
        };
        let replica = Arc::new(Replica {
            id: replica,
            applier,
            seat: RwLock::new(Seat::Awake(raft.clone())),
            pace: Mutex::default(),
            quiescing: Default::default(),
            staging: Staging::default(),
            flags,
            first_vote,
            uncompared: first_last.into(),
            older_copies: Default::default(),
            floors: Arc::clone(&network.floors),
            conflicts: Arc::clone(&network.conflicts),
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
            disks: Arc::clone(&network.disks),
            switch: Default::default(),
            diverged: Default::default(),
        });
        let switch = Arc::new(Switch {
            replica: Arc::clone(&replica),
            changing: tokio::sync::Mutex::default(),
            network: network.clone(),
            turns,
            is_closing: Default::default(),
        });
        replica.switch.get_or_init(|| Arc::downgrade(&switch));
        network.router().insert(group, replica.id, Arc::clone(&replica));
        let group = Self {
            replica,
            switch,
            purging: tokio::sync::Mutex::default(),
            held: Mutex::default(),
            handing: tokio::sync::RwLock::default(),
        };
        group.elect_if_sole_voter(&raft).await?;
        group.switch.quiesce_when_stable();
        Ok(group)
    }

    /// A sole voter need not wait for an election timeout after a restart: nobody else can lead.
    async fn elect_if_sole_voter(&self, raft: &Instance<L>) -> Result<(), String> {
        // Its metrics may say nothing yet: the instance has only just begun.
        let id = raft.id();
        let is_sole =
            move |state: &RaftState<Types>| has_sole_voter(state.membership_state.effective(), id);
        if raft.with_raft_state(is_sole).await.map_err(|e| e.to_string())?
            && self.replica.may_lead()
        {
            raft.trigger().elect(false).await.map_err(|e| e.to_string())?;
        }
        Ok(())
    }

    /// The running instance, if the group is awake.
    fn running(&self) -> Option<Instance<L>> {
        self.replica.running()
    }

    fn log(&self) -> &L {
        self.replica.applier.log()
    }

    /// Does something to the compacted part of the log; `None` while another replica is sent it.
    pub(crate) fn with_compacted<T>(&self, act: impl FnOnce() -> T) -> Option<T> {
        let _quiet = self.transfers().keep_off()?;
        Some(act())
    }

    fn transfers(&self) -> &Transfers {
        self.replica.applier.transfers()
    }

    /// Sets whether batches may be acknowledged before their sync.
    pub(crate) fn set_relaxed(&self, relaxed: bool) {
        self.replica.flags.set_relaxed(self.log(), relaxed);
    }

    /// Sets a hash of the topic id, so that the replica refuses those of another topic with its group id.
    pub(crate) fn set_topic(&self, topic: u32) {
        self.replica.flags.set_topic(topic);
    }

    /// Drops the entries from `first` on, committed or not, if the log still ends at `last`. Returns whether it did.
    ///
    /// # Errors
    /// Why the state that was built from them cannot be undone. The replica runs on unchanged.
    #[boxed]
    pub(crate) async fn cut(&self, first: Index, last: Option<LogId>) -> Result<bool, String> {
        to_the_end(Arc::clone(&self.switch).cut(first, last)).await
    }

    pub(crate) fn is_relaxed(&self) -> bool {
        self.replica.flags.is_relaxed()
    }

    /// Sets the replicas that the metadata places. Their predecessors are retired.
    pub fn set_placed(&self, placed: impl Iterator<Item = ReplicaId>) {
        if self.replica.flags.retired.set_placed(placed) {
            self.switch.network.router().dirty.mark([self.log().id().0]);
        }
    }

    /// Whether a later replica has replaced this one.
    pub fn is_retired(&self, replica: ReplicaId) -> bool {
        self.replica.flags.retired.contains(replica)
    }

    /// Whether the group sleeps.
    pub fn is_asleep(&self) -> bool {
        self.replica.is_asleep()
    }

    /// The running instance; a group that sleeps is woken.
    pub(super) async fn awake(&self) -> Result<Instance<L>, Error> {
        self.replica.awake().await
    }

    /// Quiesces the replica now, if its group is stable. Returns whether it is quiesced.
    #[boxed]
    pub async fn sleep(&self) -> bool {
        to_the_end(Arc::clone(&self.switch).sleep(None)).await
    }

    /// Gives a new group its first voters. Does nothing when the group has any already.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    #[boxed]
    pub async fn initialize(&self, voters: &[ReplicaId]) -> Result<(), Error> {
        if self.is_asleep() {
            return Ok(());
        }
        let members: std::collections::BTreeSet<u64> = voters.iter().map(|r| r.0).collect();
        let raft = self.awake().await?;
        match raft.is_initialized().await {
            Ok(true) => Ok(()),
            Ok(false) => {
                match raft.initialize(members).await {
                    Ok(()) => Ok(()),
                    Err(error) if error.fatal().is_some() => Err(Error::Stopped),
                    // Lost a race with another initialization, which is just as good.
                    Err(_) => Ok(()),
                }
            }
            Err(_) => Err(Error::Stopped),
        }
    }

    /// Hands a batch or command to the group. Calls that return in an order are appended in it.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`]. That another replica leads may also be told by the proposal itself.
    pub async fn propose(&self, kind: EntryKind, payload: Bytes) -> Result<Proposal, Error> {
        self.renew_lease().await?;
        self.write(Payload::new(kind, payload)).await
    }

    /// Runs `work` if the replica is quiesced and can take a proposal now.
    pub(crate) fn with_proposer<T>(&self, work: impl FnOnce(Proposer<'_, L>) -> T) -> Option<T> {
        let steady = self.replica.quiesced()?;
        Some(work(Proposer { place: steady.try_place()?, turns: &self.switch.turns }))
    }

    /// Whether [`Group::wait_for_disk`] would wait.
    pub(crate) fn is_disk_busy(&self) -> bool {
        !self.switch.network.write_gate.is_open(self.log())
    }

    /// Waits while the engine's write queue is full, so that batches do not pile up in Raft's queue.
    pub(crate) async fn wait_for_disk(&self) {
        let gate = &self.switch.network.write_gate;
        if self.is_disk_busy() {
            // A caller that gives up keeps its turn, or each next one would block another thread.
            let (gate, log) = (Arc::clone(gate), self.log().clone());
            to_the_end(async move { gate.pass(&log).await }).await;
        }
    }

    /// Hands an entry to the group in `term`, right after [`Group::renew_lease`]. When one comes to nothing, so do all behind it,
    /// until [`Group::begin_turns`]. One call at a time.
    ///
    /// # Errors
    /// [`Error::Stopped`]. That another replica leads is told by the proposal itself.
    pub(crate) async fn propose_in_turn(
        &self,
        term: Term,
        kind: EntryKind,
        payload: Bytes,
    ) -> Result<Proposal, Error> {
        let turn = Some(self.switch.turns.take(term));
        self.write(Payload { turn, ..Payload::new(kind, payload) }).await
    }

    /// Lets batches in again behind one that came to nothing. None may be on its way: see [`Group::settle`].
    pub(crate) fn begin_turns(&self) {
        self.switch.turns.begin_anew();
    }

    /// How the repair of the node's faults stands.
    pub fn repairs(&self) -> &Repairs {
        &self.switch.network.repairs
    }

    /// The node's space budget, if it has one.
    pub fn disk(&self) -> Option<&Disk> {
        self.switch.network.router().disk()
    }

    async fn write(&self, write: Payload) -> Result<Proposal, Error> {
        self.switch.network.router().check_disk();
        loop {
            let steady = match self.replica.runner().await? {
                Runner::Instance(raft) => return self.write_to(raft, write).await,
                Runner::Steady(steady) => steady,
            };
            if let Some(place) = steady.place().await {
                let applied = place.propose(&self.switch.turns, write, &Completion::default())?;
                return Ok(Proposal(Pending::Steady(applied)));
            }
        }
    }

    #[boxed]
    async fn write_to(&self, raft: Instance<L>, write: Payload) -> Result<Proposal, Error> {
        // The instance may be newer than the caller's check.
        self.renew_lease_of(&raft).await?;
        let (responder, receiver) = ProgressResponder::complete_only();
        let written = raft.client_write_ff(write, Some(responder));
        written.await.map(|()| Proposal(Pending::Raft(receiver))).map_err(|_| Error::Stopped)
    }

    /// Who leads. `local` only once this replica has applied an entry of its own term, since only
    /// then does it know everything that was ever acknowledged (Raft paper, section 8).
    pub fn leadership(&self) -> Leadership {
        self.replica.leadership()
    }

    /// Whether the group has ended because what is stored of it is damaged.
    pub fn broken(&self) -> bool {
        let Some(raft) = self.running() else {
            return self.replica.diverged.load(Ordering::Acquire);
        };
        let metrics = raft.metrics();
        let ended = &metrics.borrow_watched().running_state;
        matches!(ended, Err(Fatal::StorageError(_) | Fatal::Panicked)) && !raft.is_stopping()
    }

    /// Waits until some replica leads and, if it is this one, may serve requests. False after `timeout`.
    #[boxed]
    pub async fn wait_for_leader(&self, timeout: Duration) -> bool {
        let ready = || {
            let leadership = self.leadership();
            leadership.local || leadership.leader.is_some_and(|leader| leader != self.replica.id)
        };
        let changed = async {
            let metrics = self.running().map(|raft| (raft.server_metrics(), raft.data_metrics()));
            let Some((mut server, mut data)) = metrics else { return ready() };
            while !ready() {
                let stopped = tokio::select! {
                    biased;
                    changed = server.changed() => changed.is_err(),
                    changed = data.changed() => changed.is_err(),
                };
                if stopped {
                    // It may have gone to sleep.
                    return ready();
                }
            }
            true
        };
        tokio::time::timeout(timeout, changed).await.unwrap_or(false)
    }

    /// Stops the replica after storing a checkpoint, so that a restart has nothing to apply again.
    #[boxed]
    pub async fn shutdown(&self) {
        to_the_end(Arc::clone(&self.switch).shutdown()).await;
    }

    /// Stores a checkpoint if anything was applied since the last.
    pub fn save_checkpoint(&self) {
        self.replica.save_checkpoint();
    }

    /// The same, unless the checkpoint is large and covers less than its own size.
    pub(crate) fn save_cheap_checkpoint(&self) {
        self.replica.save_cheap_checkpoint();
    }

    /// Queues a checkpoint before any later write to the log. False if it cannot now.
    pub(crate) fn force_checkpoint(&self) -> bool {
        self.replica.applier.force_checkpoint()
    }
}

impl<L: Log> Drop for Group<L> {
    fn drop(&mut self) {
        self.switch.network.router().remove(self.log().id().0, &self.replica);
    }
}

#[cfg(test)]
mod tests;
