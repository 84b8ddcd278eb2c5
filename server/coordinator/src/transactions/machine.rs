//! The state machine of one partition of `__transaction_state`: it orders the requests, writes and markers of each id.
//!
//! A request waits while its id has a write in flight or markers to write. All that have waited are then decided
//! together and share one record, so the next transaction's first partitions are stored with the completion of the last.
//!
//! Invariants:
//! - An id has at most one write in flight. A failed write may have been stored, so it is repeated until it succeeds.
//! - No I/O and no clock: the time is an argument.
//!
//! Not here: the transitions (`rules.rs`), sending markers (`markers.rs`).

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use jangbu_engine::clock::History;
use kafka_protocol::ResponseError;

use super::eviction::{Creator, Creators};
use super::records::Record;
use super::rules::{self, Circumstances, Decision, Operation, Outcome};
use super::state::{Partitions, State, Table, Transaction, entry_bytes};
use crate::runtime::{self, Now, Token};

/// How long a request waits for its turn before it gets `CONCURRENT_TRANSACTIONS`.
pub(super) const WAIT_MS: u64 = 1_000;
/// Requests that wait for one id.
pub(super) const WAITING_MAX: usize = 64;
/// The pause before a failed write is repeated.
pub(super) const REWRITE_MS: u64 = 500;
/// The memory of the ids that one expiry pass removes.
const EXPIRED_BYTES_MAX: usize = 1 << 20;
/// After a search for ids to evict, which reads the whole table.
const EVICTION_PAUSE_MS: u64 = 100;

pub(super) type Effects = runtime::Effects<Record, Reply, Then>;

/// The response to an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    pub(super) result: Result<Outcome, ResponseError>,
    /// Whether it waited for a write, which proves that this node was still the coordinator.
    pub(super) is_written: bool,
}

/// The responses that wait for a write.
#[derive(Debug)]
pub struct Then {
    id: Arc<str>,
    replies: Vec<(Token, Result<Outcome, ResponseError>)>,
}

/// The broker configs and the memory budget of one partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// `transaction.max.timeout.ms`.
    pub(super) timeout_ms_max: i32,
    /// `transactional.id.expiration.ms`.
    pub(super) expiration_ms: i64,
    /// New ids are refused at three quarters of this, so that known ids can go on. Idle ones are evicted a little earlier.
    pub(super) bytes_max: usize,
}

/// What every step of the machine works with.
pub(super) struct Step<'a> {
    pub(super) table: &'a Table,
    pub(super) limits: Limits,
    pub(super) now: Now,
    pub(super) fx: &'a mut Effects,
}

/// A request that has not been decided.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) token: Token,
    pub(super) operation: Operation,
    /// An unused producer id, after [`Outcome::NeedsProducerId`].
    pub(super) fresh_id: Option<i64>,
    pub(super) creator: Creator,
}

/// The progress of a prepared transaction's markers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Markers {
    #[default]
    Unsent,
    Sending,
    Written,
}

/// An id with an open transaction, a write in flight or waiting requests.
#[derive(Debug, Default)]
struct Active {
    writing: Option<Record>,
    /// When `writing`, which failed, is repeated.
    rewrite_at: Option<u64>,
    /// Oldest first, each with its deadline.
    waiting: VecDeque<(u64, Request)>,
    /// When the ongoing transaction times out.
    abort_at: Option<u64>,
    markers: Markers,
    /// Its entry in [`Machine::timers`].
    timer: Option<u64>,
}

/// The coordinator of one partition, for one leader epoch.
#[derive(Debug, Default)]
pub(super) struct Machine {
    active: HashMap<Arc<str>, Active>,
    timers: BTreeSet<(u64, Arc<str>)>,
    /// The memory of the states that are being written.
    writing_bytes: usize,
    /// When it began to coordinate, on the clock of [`Now::ms`].
    loaded_ms: u64,
    creators: Creators,
    /// When ids may be evicted again, on the same clock.
    evict_at: u64,
    /// How many ids were evicted last, and the first of them. The caller takes it for the log.
    pub(super) evicted: Option<(usize, Arc<str>)>,
    /// Transactions whose markers are to be sent. The caller takes them, and reports with [`Self::markers_written`].
    pub(super) prepared: Vec<(Arc<str>, Arc<Transaction>)>,
}

impl Machine {
    /// Resumes the time-out of every ongoing transaction and the markers of every prepared one.
    pub(super) fn load(step: &mut Step<'_>) -> Self {
        let mut machine = Self { loaded_ms: step.now.ms, ..Self::default() };
        let table = step.table;
        for (id, _) in table.iter().filter(|(_, transaction)| transaction.state.is_open()) {
            machine.advance(Arc::clone(id), Active::default(), step);
        }
        machine
    }

    /// Takes a request. Its reply follows in the effects of this step or a later one.
    pub(super) fn submit(
        &mut self,
        id: &str,
        request: Request,
        history: impl FnOnce() -> History,
        step: &mut Step<'_>,
    ) {
        if matches!(request.operation, Operation::Init { .. }) && step.table.get(id).is_none() {
            self.evict_for(request.creator, history, step);
        }
        let (id, mut active) = self.take(id);
        let result = immediate(&request.operation, step.table.get(&id), &active);
        match result {
            Some(result) => step.fx.reply(request.token, Reply { result, is_written: false }),
            None => active.waiting.push_back((step.now.ms + WAIT_MS, request)),
        }
        self.advance(id, active, step);
    }

    /// Continues after a write.
    pub(super) fn stored(
        &mut self,
        then: Then,
        result: Result<(), ResponseError>,
        step: &mut Step<'_>,
    ) {
        for (token, decided) in then.replies {
            step.fx.reply(token, Reply { result: result.and(decided), is_written: result.is_ok() });
        }
        let (id, mut active) = self.take(&then.id);
        debug_assert!(
            active.writing.is_some(),
            "a machine gets only the results of its own writes"
        );
        if result.is_ok() {
            self.writing_bytes -= active.writing.take().as_ref().map_or(0, record_bytes);
        } else {
            active.rewrite_at = Some(step.now.ms + REWRITE_MS);
        }
        self.advance(id, active, step);
    }

    /// Completes the prepared transaction of `id`.
    pub(super) fn markers_written(&mut self, id: &str, step: &mut Step<'_>) {
        let (id, mut active) = self.take(id);
        if active.markers == Markers::Sending {
            active.markers = Markers::Written;
        }
        self.advance(id, active, step);
    }

    /// Runs the timers that are due.
    pub(super) fn tick(&mut self, step: &mut Step<'_>) {
        let due = self.timers.iter().take_while(|(at, _)| *at <= step.now.ms);
        let due: Vec<Arc<str>> = due.map(|(_, id)| Arc::clone(id)).collect();
        for id in due {
            let (id, active) = self.take(&id);
            self.advance(id, active, step);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Removes ids that have been unused for `transactional.id.expiration.ms`. Returns whether more have expired.
    pub(super) fn expire(&mut self, history: &History, step: &mut Step<'_>) -> bool {
        let (table, mut bytes) = (step.table, 0);
        let (history, now_ms) = (step.now.since_load(history, self.loaded_ms), step.now.wall_ms);
        for (id, transaction) in table.iter() {
            // Within an epoch the time of the update never goes back, so it can be left over from a clock that was ahead.
            let [updated, started] = [transaction.updated_ms, transaction.started_ms]
                .map(|ms| history.age_ms(ms, now_ms));
            // An open transaction is always active.
            if updated.min(started) < step.limits.expiration_ms || self.active.contains_key(id) {
                continue;
            }
            if bytes >= EXPIRED_BYTES_MAX {
                return true;
            }
            bytes += entry_bytes(id, transaction);
            self.remove(Arc::clone(id), step);
        }
        false
    }

    /// Evicts idle ids if new ones are about to be refused.
    fn evict_for(
        &mut self,
        asking: Creator,
        history: impl FnOnce() -> History,
        step: &mut Step<'_>,
    ) {
        let sixteenth = step.limits.bytes_max / 16;
        if step.table.bytes() < 11 * sixteenth || step.now.ms < self.evict_at {
            return;
        }
        self.evict_at = step.now.ms + EVICTION_PAUSE_MS;
        let history = step.now.since_load(&history(), self.loaded_ms);
        let idle_ms = |id: &str, updated_ms| {
            (!self.active.contains_key(id)).then(|| history.age_ms(updated_ms, step.now.wall_ms))
        };
        let ids =
            self.creators.victims(step.table, asking, sixteenth.min(EXPIRED_BYTES_MAX), idle_ms);
        self.evicted = ids.first().map(|first| (ids.len(), Arc::clone(first)));
        ids.into_iter().for_each(|id| self.remove(id, step));
    }

    /// Removes an id that is not active.
    fn remove(&mut self, id: Arc<str>, step: &mut Step<'_>) {
        assert!(!self.active.contains_key(&id), "only an idle transactional id is removed");
        let mut active = Active::default();
        self.write(Record { id: Arc::clone(&id), state: None }, Vec::new(), &mut active, step);
        self.creators.0.remove(&id);
        self.active.insert(id, active);
    }

    /// The start times of the open transactions.
    pub(super) fn starts(&self, table: &Table) -> Vec<i64> {
        let known = self.active.keys().filter_map(|id| table.get(id));
        known.filter(|known| known.state.is_open()).map(|open| open.started_ms).collect()
    }

    /// Takes an id out of the machine, until [`Self::advance`] puts it back.
    fn take(&mut self, id: &str) -> (Arc<str>, Active) {
        let found = self.active.remove_entry(id);
        let (id, mut active) = found.unwrap_or_else(|| (id.into(), Active::default()));
        if let Some(at) = active.timer.take() {
            self.timers.remove(&(at, Arc::clone(&id)));
        }
        (id, active)
    }

    /// Does everything that can be done for an id now.
    fn advance(&mut self, id: Arc<str>, mut active: Active, step: &mut Step<'_>) {
        let now_ms = step.now.ms;
        if let Some(record) = &active.writing {
            if active.rewrite_at.take_if(|at| *at <= now_ms).is_some() {
                let then = Then { id: Arc::clone(&id), replies: Vec::new() };
                step.fx.write(vec![record.clone()], then);
            }
        } else {
            let next = self.own_transition(&id, &mut active, step);
            if let Some(next) = &next {
                rules::assert_transition(step.table.get(&id).map(Arc::as_ref), next);
            }
            self.decide_waiting(&id, next, &mut active, step);
        }
        while let Some((_, request)) = active.waiting.pop_front_if(|(until, _)| *until <= now_ms) {
            let result = Err(ResponseError::ConcurrentTransactions);
            step.fx.reply(request.token, Reply { result, is_written: false });
        }
        let own = if active.writing.is_some() { active.rewrite_at } else { active.abort_at };
        active.timer = own.into_iter().chain(active.waiting.front().map(|(until, _)| *until)).min();
        if let Some(at) = active.timer {
            self.timers.insert((at, Arc::clone(&id)));
        }
        if active.timer.is_some() || active.writing.is_some() || active.markers != Markers::Unsent {
            self.active.insert(id, active);
        }
    }

    /// The transition that no request causes: a time-out, or the completion after the markers.
    fn own_transition(
        &mut self,
        id: &Arc<str>,
        active: &mut Active,
        step: &Step<'_>,
    ) -> Option<Transaction> {
        let stored = step.table.get(id);
        if let Some(ongoing) = stored.filter(|stored| stored.state == State::Ongoing) {
            let abort_at = *active.abort_at.get_or_insert_with(|| deadline(ongoing, step.now));
            if abort_at > step.now.ms {
                return None;
            }
            let (transactional_id, timeout_ms) = (&**id, ongoing.timeout_ms);
            jangbu_log::info!(
                transactional_id,
                timeout_ms,
                "aborting a transaction that timed out"
            );
            return Some(rules::fence(ongoing, step.now.wall_ms));
        }
        active.abort_at = None;
        let prepared = stored.filter(|stored| stored.state.is_prepared())?;
        match active.markers {
            Markers::Unsent => {
                active.markers = Markers::Sending;
                self.prepared.push((Arc::clone(id), Arc::clone(prepared)));
                None
            }
            Markers::Sending => None,
            Markers::Written => {
                active.markers = Markers::Unsent;
                Some(rules::complete(prepared, step.now.wall_ms))
            }
        }
    }

    /// Decides the waiting requests in order, until one prepares a transaction, and writes the resulting state.
    fn decide_waiting(
        &mut self,
        id: &Arc<str>,
        mut next: Option<Transaction>,
        active: &mut Active,
        step: &mut Step<'_>,
    ) {
        let table = step.table;
        let stored = table.get(id).map(Arc::as_ref);
        let bytes = table.bytes() + self.writing_bytes;
        // Ids that were stored under a larger budget do not take the quarter that is reserved for transactions.
        let has_reserve = table.partition_bytes() + self.writing_bytes < step.limits.bytes_max / 4;
        let mut replies = Vec::new();
        while !next.as_ref().or(stored).is_some_and(|current| current.state.is_prepared())
            && let Some((_, request)) = active.waiting.pop_front()
        {
            let given = Circumstances {
                wall_ms: step.now.wall_ms,
                timeout_ms_max: step.limits.timeout_ms_max,
                fresh_id: request.fresh_id,
                has_memory_for_ids: bytes < step.limits.bytes_max / 4 * 3,
                has_memory_for_partitions: has_reserve || bytes < step.limits.bytes_max,
            };
            let Decision { next: changed, result } =
                rules::decide(next.as_ref().or(stored), &request.operation, given);
            if let Some(changed) = &changed {
                rules::assert_transition(next.as_ref().or(stored), changed);
            }
            if changed.is_some() && next.is_none() && stored.is_none() {
                self.creators.0.insert(Arc::clone(id), request.creator);
            }
            next = changed.or(next);
            if next.is_some() {
                replies.push((request.token, result));
            } else {
                step.fx.reply(request.token, Reply { result, is_written: false });
            }
        }
        if let Some(mut next) = next {
            // Partitions tell the markers of two transactions in one epoch apart by the time of the Prepare.
            let step_ms = i64::from(next.state.is_prepared() && !next.is_v2);
            let same_epoch = stored.filter(|stored| stored.producer == next.producer);
            let floor_ms = same_epoch.map_or(0, |stored| stored.updated_ms.saturating_add(step_ms));
            next.updated_ms = next.updated_ms.max(floor_ms);
            let record = Record { id: Arc::clone(id), state: Some(Arc::new(next)) };
            self.write(record, replies, active, step);
        }
    }

    fn write(
        &mut self,
        record: Record,
        replies: Vec<(Token, Result<Outcome, ResponseError>)>,
        active: &mut Active,
        step: &mut Step<'_>,
    ) {
        assert!(active.writing.is_none(), "a transactional id has at most one write in flight");
        self.writing_bytes += record_bytes(&record);
        step.fx.write(vec![record.clone()], Then { id: Arc::clone(&record.id), replies });
        active.writing = Some(record);
    }
}

/// The result of a request that must not wait for its turn, or cannot.
fn immediate(
    operation: &Operation,
    stored: Option<&Arc<Transaction>>,
    active: &Active,
) -> Option<Result<Outcome, ResponseError>> {
    let concurrent = Err(ResponseError::ConcurrentTransactions);
    let written = active.writing.as_ref().and_then(|record| record.state.as_deref());
    match (operation, stored) {
        // Other partitions are being added, which does not concern these.
        (
            Operation::Add { producer, partitions, .. }
            | Operation::Verify { producer, partitions },
            Some(stored),
        ) if stored.state == State::Ongoing
            && written.is_some_and(|written| written.state == State::Ongoing)
            && stored.producer == *producer
            && partitions.without(&stored.partitions).is_empty() =>
        {
            Some(Ok(Outcome::Missing(Partitions::default())))
        }
        // The batch is late. After waiting, it could be verified as part of the next transaction.
        (Operation::Verify { producer, .. }, Some(stored)) if stored.state.is_prepared() => {
            Some(rules::check(stored, *producer).and(concurrent))
        }
        _ => (active.waiting.len() >= WAITING_MAX).then_some(concurrent),
    }
}

/// When an ongoing transaction times out, on the monotonic clock. A start in the future counts as now.
fn deadline(ongoing: &Transaction, now: Now) -> u64 {
    let elapsed_ms = now.wall_ms.saturating_sub(ongoing.started_ms).max(0);
    let left_ms = i64::from(ongoing.timeout_ms).saturating_sub(elapsed_ms);
    now.ms + u64::try_from(left_ms).unwrap_or(0)
}

fn record_bytes(record: &Record) -> usize {
    record.state.as_deref().map_or(0, |state| entry_bytes(&record.id, state))
}
