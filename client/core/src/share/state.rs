//! The records that a share consumer holds, and what each session sends next. No I/O; the time is an argument.
//!
//! Invariants:
//! - A fetch starts only for a poll that finds the buffer empty, so the buffer holds at most one response per leader.
//! - A broker refuses all of a partition's acknowledgements if it refuses one. So those for records that are known to be
//!   lost fail here, and renewals, which a group can disable, are sent on their own.
//! - A session sends one request at a time. So its fetch waits only briefly while acknowledgements may be waiting for it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use super::acquired::{GAP, Origin, Picked};
use super::{Acknowledgement, Acquired, CommitReport, Place, ShareConfig};
use crate::error::About;
use crate::{BrokerId, Error, ErrorCode, Result};

/// How long an acknowledgement waits for a fetch or a commit.
const LINGER: Duration = Duration::from_millis(100);
/// The wait of a fetch that may delay something else. Also how long the shortest poll allows fetches to start.
pub(super) const SHORT_WAIT: Duration = Duration::from_millis(25);

/// Acknowledgements for one partition.
#[derive(Debug, Clone, Default)]
pub(super) struct PartitionAcks {
    /// The application's, by offset.
    pub(super) records: BTreeMap<i64, Acknowledgement>,
    /// The types for offsets that the application never saw.
    pub(super) missing: Vec<(RangeInclusive<i64>, i8)>,
}

pub(super) type Acks = BTreeMap<Place, PartitionAcks>;

/// What a session does next.
#[derive(Debug)]
pub(super) enum Step {
    Connect(BTreeSet<Place>),
    Fetch(Fetch),
    Acknowledge {
        acks: Acks,
        renews: bool,
    },
    Close,
    /// Nothing until the state changes, or until this time.
    Wait(Option<Instant>),
}

#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) places: BTreeSet<Place>,
    pub(super) acks: Acks,
    pub(super) records_max: usize,
    pub(super) wait: Duration,
}

#[derive(Debug)]
struct Lock {
    origin: Arc<Origin>,
    /// No earlier than on the broker.
    expires: Instant,
}

/// The state for one broker.
#[derive(Debug, Default)]
pub(super) struct Leader {
    /// The assigned partitions that it leads.
    pub(super) places: BTreeSet<Place>,
    /// Whether there is a connection.
    pub(super) is_open: bool,
    /// Connecting and fetching pause until then after a failure.
    pub(super) retry_at: Option<Instant>,
    /// The unacknowledged records by topic, partition and offset. The broker's lock limit bounds them.
    locks: BTreeMap<(Uuid, i32, i64), Lock>,
    acks: Acks,
    renewals: Acks,
    /// When `acks` are sent without a fetch.
    acks_due: Option<Instant>,
    /// The acknowledgements of the request in flight.
    sent: Acks,
    /// The record limit of the fetch in flight.
    reserved: usize,
}

impl Leader {
    fn take_acks(&mut self, renews: bool) -> Acks {
        self.acks_due = self.acks_due.filter(|_| renews);
        let acks = take(if renews { &mut self.renewals } else { &mut self.acks });
        self.sent.clone_from(&acks);
        acks
    }

    fn holds(&self, record: &Acquired, now: Instant) -> bool {
        let lock = self.locks.get(&key(&record.origin.place, record.received.offset));
        lock.is_some_and(|lock| Arc::ptr_eq(&lock.origin, &record.origin) && now < lock.expires)
    }
}

fn key(place: &Place, offset: i64) -> (Uuid, i32, i64) {
    (place.topic_id, place.at.partition, offset)
}

/// What a poll asks for.
#[derive(Debug, Clone, Copy)]
struct Demand {
    count: usize,
    until: Instant,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// Partitions by topic id, from the coordinator.
    pub(super) assignment: BTreeMap<Uuid, Vec<i32>>,
    pub(super) leaders: BTreeMap<BrokerId, Leader>,
    /// For the next poll.
    pub(super) error: Option<Error>,
    pub(super) is_closing: bool,
    buffer: VecDeque<Acquired>,
    demand: Option<Demand>,
    /// The sessions that wait for a part of the demand, in the order in which they get it.
    turns: VecDeque<BrokerId>,
    report: CommitReport,
}

impl State {
    pub(super) fn leader(&mut self, broker: BrokerId) -> &mut Leader {
        self.leaders.entry(broker).or_default()
    }

    pub(super) fn begin_poll(&mut self, count: usize, now: Instant, deadline: Instant) {
        self.drop_lost(now);
        self.demand = Some(Demand { count, until: deadline.max(now + SHORT_WAIT) });
    }

    pub(super) fn end_poll(&mut self, begun: Instant) {
        if let Some(demand) = &mut self.demand {
            demand.until = begun + SHORT_WAIT;
        }
    }

    fn drop_lost(&mut self, now: Instant) {
        self.buffer.retain(|record| self.leaders[&record.origin.broker].holds(record, now));
    }

    /// The result of a poll, if there is one yet. Records go first, so that a failing partition starves no other.
    pub(super) fn take(&mut self, count: usize) -> Option<Result<Vec<Acquired>>> {
        let result = match count.min(self.buffer.len()) {
            0 => Err(self.error.take()?),
            count => Ok(self.buffer.drain(..count).collect()),
        };
        self.demand = None;
        Some(result)
    }

    /// Queues an acknowledgement. Returns whether the session has to be woken.
    pub(super) fn acknowledge(
        &mut self,
        record: &Acquired,
        kind: Acknowledgement,
        now: Instant,
    ) -> bool {
        let (place, offset) = (&record.origin.place, record.received.offset);
        let leader = self.leaders.get_mut(&record.origin.broker);
        let Some(leader) = leader.filter(|leader| leader.holds(record, now)) else {
            self.report.fail(&place.at, offset, kind, &not_held(place, offset));
            return false;
        };
        let queue = if kind == Acknowledgement::Renew {
            &mut leader.renewals
        } else {
            leader.locks.remove(&key(place, offset));
            leader.acks_due.get_or_insert(now + LINGER);
            &mut leader.acks
        };
        let is_first = queue.is_empty();
        queue.entry(place.clone()).or_default().records.insert(offset, kind);
        is_first
    }

    /// Makes all acknowledgements due.
    pub(super) fn flush(&mut self, now: Instant) {
        self.demand = None;
        for leader in self.leaders.values_mut() {
            leader.acks_due = leader.acks_due.map(|_| now);
        }
    }

    /// The report, once every acknowledgement has an outcome.
    pub(super) fn take_report(&mut self) -> Option<CommitReport> {
        let is_settled =
            |it: &Leader| it.sent.is_empty() && it.acks.is_empty() && it.renewals.is_empty();
        self.leaders.values().all(is_settled).then(|| take(&mut self.report))
    }

    /// The report, with `error` for the acknowledgements that have no outcome yet.
    pub(super) fn give_up(&mut self, error: &Error) -> CommitReport {
        let all = self.leaders.values().flat_map(|it| [&it.sent, &it.acks, &it.renewals]);
        for (place, acks) in all.flatten() {
            for (offset, kind) in &acks.records {
                self.report.fail(&place.at, *offset, *kind, error);
            }
        }
        take(&mut self.report)
    }

    /// Decides what a session does next. Also returns whether the turn has passed to another one, which has to be woken.
    pub(super) fn next_step(
        &mut self,
        broker: BrokerId,
        config: &ShareConfig,
        now: Instant,
    ) -> (Step, bool) {
        let demand = self.demand_for(broker, now);
        if demand.is_some() && !self.turns.contains(&broker) {
            self.turns.push_back(broker);
        }
        let has_turn = self.turns.front() == Some(&broker);
        let fetch = demand.filter(|_| has_turn).and_then(|it| self.fetch(broker, it, config, now));
        let step = fetch.map_or_else(|| self.other_step(broker, now), Step::Fetch);
        // A session keeps its position between polls, or a busy leader could starve the others.
        let is_waiting = matches!(step, Step::Wait(_)) && self.can_fetch(broker, now);
        if !is_waiting {
            self.turns.retain(|other| *other != broker);
        }
        (step, has_turn && !is_waiting && !self.turns.is_empty())
    }

    fn demand_for(&mut self, broker: BrokerId, now: Instant) -> Option<Demand> {
        let is_wanted = self.can_fetch(broker, now) && self.buffer.is_empty() && !self.is_closing;
        self.demand.filter(|demand| is_wanted && now < demand.until)
    }

    fn can_fetch(&mut self, broker: BrokerId, now: Instant) -> bool {
        let leader = self.leader(broker);
        leader.is_open
            && !leader.places.is_empty()
            && leader.retry_at.is_none_or(|at| at <= now)
            && leader.renewals.is_empty()
            // In a fetch, these would add a revoked partition to the session.
            && leader.acks.keys().all(|place| leader.places.contains(place))
    }

    fn fetch(
        &mut self,
        broker: BrokerId,
        demand: Demand,
        config: &ShareConfig,
        now: Instant,
    ) -> Option<Fetch> {
        let free =
            self.leaders.values().fold(demand.count, |free, it| free.saturating_sub(it.reserved));
        let active = self.leaders.values().filter(|it| !it.places.is_empty()).count();
        let records_max = free.min(demand.count.div_ceil(active)).min(config.records_max);
        if records_max == 0 {
            return None;
        }
        let takes_turns = active > 1 && demand.count / active < config.records_max;
        let leader = self.leader(broker);
        leader.locks.retain(|_, lock| now < lock.expires);
        leader.reserved = records_max;
        let acks = leader.take_acks(false);
        let is_brief = takes_turns || !acks.is_empty() || !leader.locks.is_empty();
        let wait = if is_brief { SHORT_WAIT } else { (demand.until - now).max(SHORT_WAIT) };
        Some(Fetch {
            places: leader.places.clone(),
            acks,
            records_max,
            wait: wait.min(config.wait_max),
        })
    }

    fn other_step(&mut self, broker: BrokerId, now: Instant) -> Step {
        let is_closing = self.is_closing;
        let leader = self.leader(broker);
        leader.retry_at.take_if(|at| *at <= now);
        let renews = !leader.renewals.is_empty();
        if renews || leader.acks_due.is_some_and(|due| due <= now || is_closing) {
            return Step::Acknowledge { acks: leader.take_acks(renews), renews };
        }
        let is_needed = !is_closing
            && (!leader.places.is_empty()
                || !leader.acks.is_empty()
                || leader.locks.values().any(|lock| now < lock.expires));
        match (leader.is_open, is_needed) {
            (true, false) => Step::Close,
            (false, true) if leader.retry_at.is_none() => Step::Connect(leader.places.clone()),
            _ => Step::Wait(leader.acks_due.into_iter().chain(leader.retry_at).min()),
        }
    }

    /// Buffers what a fetch acquired in one partition.
    pub(super) fn add(&mut self, origin: &Arc<Origin>, picked: Picked) {
        let leader = self.leader(origin.broker);
        let expires = origin.fetched + origin.lock_duration;
        for record in &picked.records {
            let lock = Lock { origin: Arc::clone(origin), expires };
            leader.locks.insert(key(&origin.place, record.received.offset), lock);
        }
        if !picked.missing.is_empty() {
            let kind = if picked.error.is_some() { Acknowledgement::Release as i8 } else { GAP };
            let acks = leader.acks.entry(origin.place.clone()).or_default();
            acks.missing.extend(picked.missing.into_iter().map(|range| (range, kind)));
            leader.acks_due.get_or_insert(origin.fetched + LINGER);
        }
        self.buffer.extend(picked.records);
        self.error = self.error.take().or(picked.error);
    }

    /// Ends a request, with the outcome of each partition's acknowledgements: when renewed locks expire, or the error.
    pub(super) fn settle(
        &mut self,
        broker: BrokerId,
        acks: &Acks,
        outcome: impl Fn(&Place) -> Result<Instant>,
    ) {
        let leader = self.leaders.entry(broker).or_default();
        (leader.sent, leader.reserved) = (Acks::new(), 0);
        for (place, acks) in acks {
            let outcome = outcome(place);
            for (offset, kind) in &acks.records {
                match &outcome {
                    Ok(expires) => {
                        self.report.confirmed += 1;
                        if *kind == Acknowledgement::Renew
                            && let Some(lock) = leader.locks.get_mut(&key(place, *offset))
                        {
                            lock.expires = lock.expires.max(*expires);
                        }
                    }
                    Err(error) => self.report.fail(&place.at, *offset, *kind, error),
                }
            }
        }
    }

    /// Ends a session, whose records the broker releases.
    pub(super) fn end_session(&mut self, broker: BrokerId) {
        let leader = self.leader(broker);
        leader.is_open = false;
        leader.locks.clear();
        self.buffer.retain(|record| record.origin.broker != broker);
    }

    /// The same after a request with the acknowledgements `sent` has failed.
    pub(super) fn lose_session(&mut self, broker: BrokerId, sent: &Acks, error: &Error) {
        let queued = [true, false].map(|renews| self.leader(broker).take_acks(renews));
        for acks in [sent].into_iter().chain(&queued) {
            self.settle(broker, acks, |_| Err(error.clone()));
        }
        self.end_session(broker);
    }
}

fn not_held(place: &Place, offset: i64) -> Error {
    let about = About::of("acknowledge in", &place.at.topic, Some(place.at.partition));
    let message = "the record's lock has expired or was lost, or it is already acknowledged";
    Error::Broker {
        about: Box::new(about.offset(offset)),
        code: ErrorCode::InvalidRecordState,
        message: Some(message.to_owned()),
    }
}
