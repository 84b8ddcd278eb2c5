//! One partition of an internal topic on one replica.
//!
//! Every replica reads what is committed into its table. The one that leads coordinates, once its table holds everything
//! that was ever acknowledged: it responds to clients, and what it must keep goes through the queue into the log.
//!
//! Invariants:
//! - A request is served from a state that belongs to one term of leadership; when that ends, whoever waits is sent to
//!   look for the coordinator, and what is queued is dropped.
//! - Whatever is told to be stored is in the table by then.
//! - A state machine is loaded from a table that holds every write of earlier ones that will ever commit, and gets only the
//!   results of its own writes. A new term ensures that. Within a term, [`Shard::settle`] does.
//!
//! Not here: the reading and the clock (`tail.rs`), the writing (`queue.rs`).

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_engine::Offset;
use jangbu_panics::sync::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::open::OpenTransactions;
use super::queue::Queue;
use super::{Effects, EffectsOf, Error, Now, StateMachine, Token};
use jangbu_broker::{Broker, now_ms};
use jangbu_replication::partition::{self, Guard, Partition};

/// What a shard knows.
#[derive(Debug)]
pub(super) struct State<M: StateMachine> {
    pub(super) table: M::Table,
    /// The transactions that have pending records in the table.
    pub(super) open: OpenTransactions,
    /// How often the partition had begun anew when the table was begun.
    pub(super) restored: u64,
    /// The state machine, and the leader epoch in which it runs here.
    pub(super) leading: Option<(i32, M)>,
    /// The epoch in which a state machine has resigned, until its writes are settled. A replica whose disk hangs stops leading,
    /// and may resume in the same epoch.
    unsettled: Option<i32>,
    waiting: HashMap<Token, oneshot::Sender<M::Reply>>,
    last_token: Token,
    pub(super) queue: Queue<M>,
    /// Until when the clock sleeps, unless it is woken.
    pub(super) sleeps_until: Option<u64>,
}

type Locked<'a, M> = MutexGuard<'a, State<M>>;

/// One partition's table and, on its leader, its state machine.
#[derive(Debug)]
pub struct Shard<M: StateMachine> {
    pub(super) partition: Arc<Partition>,
    pub(super) broker: Arc<Broker>,
    pub(super) state: Mutex<State<M>>,
    pub(super) context: Arc<M::Context>,
    /// Up to where the table holds the log.
    pub(super) applied: watch::Sender<Offset>,
    /// Wakes the tail and the clock.
    pub(super) wake: Arc<Notify>,
    /// Wakes the writer.
    pub(super) queued: Notify,
    /// Held from taking writes off the queue to reporting their results, and by a pause.
    pub(super) writing: Arc<tokio::sync::Mutex<()>>,
    pub(super) ended: CancellationToken,
    started: Instant,
}

/// What a request works on, under the shard's lock.
pub struct Request<'a, M: StateMachine> {
    pub machine: &'a mut M,
    pub table: &'a M::Table,
    pub context: &'a M::Context,
    pub token: Token,
    pub now: Now,
    pub fx: &'a mut EffectsOf<M>,
}

impl<M: StateMachine> Shard<M> {
    /// A shard of which nothing is read yet.
    pub(super) fn new(
        partition: Arc<Partition>,
        broker: Arc<Broker>,
        context: Arc<M::Context>,
    ) -> Self {
        let state = State {
            table: M::Table::default(),
            open: OpenTransactions::default(),
            restored: 0,
            leading: None,
            unsettled: None,
            waiting: HashMap::new(),
            last_token: 0,
            queue: Queue::default(),
            sleeps_until: None,
        };
        Self {
            partition,
            ended: broker.draining.child_token(),
            broker,
            state: Mutex::new(state),
            context,
            applied: watch::Sender::new(Offset(0)),
            wake: Arc::default(),
            queued: Notify::new(),
            writing: Arc::default(),
            started: Instant::now(),
        }
    }

    pub(super) fn now(&self) -> Now {
        let ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        Now { ms, wall_ms: now_ms() }
    }

    pub(super) fn instant(&self, ms: u64) -> Instant {
        self.started + std::time::Duration::from_millis(ms)
    }

    /// Has a request worked on that gets a response later: through the receiver, which fails when this node ceases to
    /// coordinate.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Loading`], [`Error::Overloaded`]. The inner error is that of `work`.
    pub fn ask<E>(
        &self,
        work: impl FnOnce(Request<'_, M>) -> Result<(), E>,
    ) -> Result<Result<oneshot::Receiver<M::Reply>, E>, Error> {
        let now = self.now();
        let mut state = self.state.lock();
        if state.queue.is_full() {
            return Err(Error::Overloaded);
        }
        state.last_token += 1;
        let token = state.last_token;
        let (mut state, worked, fx) = self.run(state, now, |request| {
            let worked = work(request);
            // Not in `act`, which background tasks call too: their panic ends the process.
            fail::fail_point!("coordinator-request-after");
            worked
        })?;
        let (sender, receiver) = oneshot::channel();
        if worked.is_ok() {
            state.waiting.insert(token, sender);
        }
        self.carry_out(&mut state, fx);
        Ok(worked.map(|()| receiver))
    }

    /// Has a request worked on that gets a response at once.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Loading`].
    pub fn act<R>(&self, work: impl FnOnce(Request<'_, M>) -> R) -> Result<R, Error> {
        let now = self.now();
        let (mut state, response, fx) = self.run(self.state.lock(), now, work)?;
        self.carry_out(&mut state, fx);
        Ok(response)
    }

    /// Runs a request on the state machine. If it panics, the state machine is discarded and loaded again from the table.
    fn run<'a, R>(
        &self,
        mut locked: Locked<'a, M>,
        now: Now,
        work: impl FnOnce(Request<'_, M>) -> R,
    ) -> Result<(Locked<'a, M>, R, EffectsOf<M>), Error> {
        let state = &mut *locked;
        let machine = self.machine(&mut state.leading)?;
        let mut fx = Effects::default();
        let request = Request {
            machine,
            table: &state.table,
            context: &self.context,
            token: state.last_token,
            now,
            fx: &mut fx,
        };
        match catch_unwind(AssertUnwindSafe(|| work(request))) {
            Ok(result) => Ok((locked, result, fx)),
            Err(panic) => {
                self.resign(state);
                drop(locked);
                resume_unwind(panic)
            }
        }
    }

    /// Discards the state machine with its queued writes, and tells its clients to look for the coordinator.
    fn resign(&self, state: &mut State<M>) {
        let Some((epoch, _)) = state.leading.take() else { return };
        state.unsettled = Some(epoch);
        state.queue.clear();
        // Dropping them tells them.
        state.waiting.clear();
        self.wake.notify_one();
        jangbu_log::debug!(partition = %self.partition.id(), topic = M::TOPIC.name, "coordinator resigned");
    }

    /// If a state machine has resigned in `epoch`, waits until none of its writes can still commit. False if that has to be
    /// tried again.
    pub(super) async fn settle(&self, epoch: i32) -> bool {
        if self.state.lock().unsettled != Some(epoch) {
            return true;
        }
        // The writer may be waiting for the tail, so the tail must not wait for it. It wakes the tail when it is done.
        if self.writing.try_lock().is_err() || self.partition.settle().await.is_err() {
            return false;
        }
        self.state.lock().unsettled = None;
        true
    }

    /// Reads the table, but only if this node is the coordinator and reaches a majority of the partition's replicas.
    pub fn inspect(&self, read: impl FnOnce(&M::Table)) {
        if self.broker.hears_majority(&self.partition) {
            let mut state = self.state.lock();
            if self.machine(&mut state.leading).is_ok() {
                read(&state.table);
            }
        }
    }

    /// The state machine, if it runs here.
    fn machine<'a>(&self, leading: &'a mut Option<(i32, M)>) -> Result<&'a mut M, Error> {
        if !self.partition.leads() {
            if leading.is_some() {
                // Whoever waits for a response is to look elsewhere.
                self.wake.notify_one();
            }
            return Err(Error::NotLeader);
        }
        let epoch = self.partition.epoch();
        match leading {
            Some((led, machine)) if *led == epoch => Ok(machine),
            _ => {
                self.wake.notify_one();
                Err(Error::Loading)
            }
        }
    }

    /// Whether so much waits to be stored that nobody should ask for more before getting a response.
    pub fn is_busy(&self) -> bool {
        self.state.lock().queue.is_long()
    }

    /// The guard for a write that opens a transaction here, or `None` if the transaction is open already. Take it before
    /// asking the transaction coordinator, so that the append fails if a marker arrives in between.
    ///
    /// # Errors
    /// As [`Partition::verification`].
    pub fn verification(
        &self,
        producer_id: i64,
        epoch: i16,
    ) -> Result<Option<Guard>, partition::Error> {
        self.partition.verification(producer_id, epoch)
    }

    /// Whether the table depends on appends that do not come from the queue: those of another leader, or markers.
    pub(super) fn follows_log(&self) -> bool {
        let state = self.state.lock();
        state.leading.is_none() || !state.open.is_empty()
    }

    /// Ends what runs for it.
    pub(super) fn end(&self) {
        self.ended.cancel();
        self.state.lock().waiting.clear();
    }

    /// Wakes the tail when leadership is not what the state machine takes it to be.
    pub(super) fn look_at_leadership(&self) {
        let epoch = self.partition.leads().then(|| self.partition.epoch());
        if self.state.lock().leading.as_ref().map(|(epoch, _)| *epoch) != epoch {
            self.wake.notify_one();
        }
    }

    /// Responds, queues and sets the clock.
    pub(super) fn carry_out(&self, state: &mut State<M>, fx: EffectsOf<M>) {
        for (token, reply) in fx.replies {
            if let Some(waiter) = state.waiting.remove(&token) {
                // Somebody who has gone needs no response.
                let _ = waiter.send(reply);
            }
        }
        if !fx.writes.is_empty() {
            assert!(state.leading.is_some(), "only a running state machine writes");
            state.queue.push(fx.writes);
            self.queued.notify_one();
        }
        let next = state.leading.as_ref().and_then(|(_, machine)| machine.next_deadline());
        if let Some(next) = next
            && state.sleeps_until.is_none_or(|until| next < until)
        {
            self.wake.notify_one();
        }
    }

    /// Begins or ceases to coordinate, as the partition's leadership is. `level` says that the table holds all that the
    /// partition's high watermark covered when this replica led already.
    pub(super) fn look_at_role(&self, level: Option<i32>) {
        let epoch = self.partition.leads().then(|| self.partition.epoch());
        let mut state = self.state.lock();
        let state = &mut *state;
        let led = state.leading.as_ref().map(|(epoch, _)| *epoch);
        if led == epoch {
            return;
        }
        self.resign(state);
        if let Some(epoch) = epoch.filter(|_| epoch == level && epoch != state.unsettled) {
            assert!(state.queue.is_empty(), "queued writes do not outlive their leader epoch");
            let now = self.now();
            let mut fx = Effects::default();
            let machine = M::load(&state.table, &self.context, now, &mut fx);
            state.leading = Some((epoch, machine));
            self.carry_out(state, fx);
            jangbu_log::debug!(partition = %self.partition.id(), topic = M::TOPIC.name, epoch, "coordinator elected");
        }
    }

    /// Waits until the table holds everything that any node has acknowledged before the call.
    ///
    /// # Errors
    /// [`Error::NotLeader`] when another node may lead; [`Error::Timeout`] when too few respond.
    #[boxed]
    pub async fn linearize(&self) -> Result<(), Error> {
        match self.partition.linearize().await {
            Ok(()) => {}
            Err(partition::Error::Timeout) => return Err(Error::Timeout),
            Err(_) => return Err(Error::NotLeader),
        }
        self.wait_for(self.partition.bounds().high_watermark).await
    }

    /// Waits until the table holds the log up to `offset`.
    ///
    /// # Errors
    /// [`Error::NotLeader`] when the partition ends.
    pub(super) async fn wait_for(&self, offset: Offset) -> Result<(), Error> {
        if *self.applied.borrow() >= offset {
            return Ok(());
        }
        let mut applied = self.applied.subscribe();
        self.wake.notify_one();
        tokio::select! {
            level = applied.wait_for(|applied| *applied >= offset) => {
                level.map(|_| ()).map_err(|_| Error::NotLeader)
            }
            () = self.ended.cancelled() => Err(Error::NotLeader),
        }
    }
}
