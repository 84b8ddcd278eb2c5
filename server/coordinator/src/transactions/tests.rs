//! A coordinator without a runtime: the tests decide when writes are stored, markers are written and time passes.

mod model;
mod ordering;
mod protocol;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use jangbu_engine::clock::History;
use kafka_protocol::ResponseError;

use super::machine::{Effects, Limits, Machine, Reply, Request, Step, Then};
use super::records::Record;
use super::state::Table;
use super::{Listed, Operation, Outcome, Partitions, Producer, State, Transaction};
use crate::runtime::{Now, Token, Write};

const ID: &str = "id";
const TIMEOUT_MS: u64 = 10_000;
const EXPIRATION_MS: u64 = 100_000;

struct World {
    table: Table,
    machine: Machine,
    limits: Limits,
    now: Now,
    /// Sees the clocks whenever ids are checked.
    history: History,
    writes: VecDeque<Write<Record, Then>>,
    /// Prepared transactions whose markers are being sent.
    jobs: VecDeque<Listed>,
    replies: BTreeMap<Token, Reply>,
    last_token: Token,
    creator: super::Creator,
    last_producer_id: i64,
}

impl World {
    fn new() -> Self {
        let expiration_ms = EXPIRATION_MS.cast_signed();
        Self {
            table: Table::default(),
            machine: Machine::default(),
            limits: Limits { timeout_ms_max: 900_000, expiration_ms, bytes_max: 8 << 20 },
            now: Now { ms: 0, wall_ms: 1_000_000 },
            history: History::default(),
            writes: VecDeque::new(),
            jobs: VecDeque::new(),
            replies: BTreeMap::new(),
            last_token: 0,
            creator: super::Creator::default(),
            last_producer_id: 0,
        }
    }

    /// A world in which [`ID`] has been initialized and has reached `epoch`.
    fn at_epoch(epoch: i16) -> (Self, Producer) {
        let mut world = Self::new();
        let producer = Producer { epoch, ..world.grant(&init(None)) };
        let transaction = Transaction { producer, ..world.stored().clone() };
        world.table.set(ID.into(), Some(Arc::new(transaction)));
        (world, producer)
    }

    fn run<R>(&mut self, work: impl FnOnce(&mut Machine, &mut Step<'_>) -> R) -> R {
        let mut fx = Effects::default();
        let mut step = Step { table: &self.table, limits: self.limits, now: self.now, fx: &mut fx };
        let result = work(&mut self.machine, &mut step);
        for (token, reply) in fx.replies {
            assert_eq!(self.replies.insert(token, reply), None, "one reply per request");
        }
        self.writes.extend(fx.writes);
        for (id, prepared) in self.machine.prepared.drain(..) {
            assert_eq!(self.table.get(&id), Some(&prepared), "markers follow a durable Prepare");
            self.jobs.push_back((id, prepared));
        }
        result
    }

    fn expire(&mut self) -> bool {
        self.history.observe(self.now.ms.cast_signed(), self.now.wall_ms);
        let history = self.history.clone();
        self.run(|machine, step| machine.expire(&history, step))
    }

    fn submit_for(&mut self, id: &str, operation: &Operation, has_fresh_id: bool) -> Token {
        self.last_token += 1;
        self.last_producer_id += i64::from(has_fresh_id);
        let fresh_id = has_fresh_id.then_some(self.last_producer_id);
        let (token, creator) = (self.last_token, self.creator);
        let request = Request { token, operation: operation.clone(), fresh_id, creator };
        let history = self.history.clone();
        self.run(|machine, step| machine.submit(id, request, || history, step));
        self.last_token
    }

    fn submit(&mut self, operation: &Operation) -> Token {
        self.submit_for(ID, operation, false)
    }

    /// Applies a write to the table, by way of its bytes.
    fn commit(&mut self, write: &Write<Record, Then>) {
        for record in &write.records {
            let (key, value) = record.encode();
            let Record { id, state } = Record::decode(&key, value.as_deref()).unwrap();
            self.table.set(id, state);
        }
    }

    /// Ends the oldest write. One that is reported as failed may be committed nevertheless.
    fn finish_write(&mut self, is_committed: bool, result: Result<(), ResponseError>) {
        let Some(write) = self.writes.pop_front() else { return };
        if is_committed {
            self.commit(&write);
        }
        self.run(|machine, step| machine.stored(write.then, result, step));
    }

    fn store(&mut self) {
        while !self.writes.is_empty() {
            self.finish_write(true, Ok(()));
        }
    }

    /// Reports the markers of the oldest job as written.
    fn finish_markers(&mut self) {
        if let Some((id, _)) = self.jobs.pop_front() {
            self.run(|machine, step| machine.markers_written(&id, step));
        }
    }

    fn settle(&mut self) {
        while !(self.writes.is_empty() && self.jobs.is_empty()) {
            self.store();
            self.finish_markers();
        }
    }

    /// Like the runtime, it ticks only if a deadline has passed.
    fn pass(&mut self, ms: u64) {
        self.now = Now { ms: self.now.ms + ms, wall_ms: self.now.wall_ms + ms.cast_signed() };
        if self.machine.next_deadline().is_some_and(|at| at <= self.now.ms) {
            self.run(Machine::tick);
        }
    }

    /// Another node takes over, with its own monotonic clock. Writes in flight are lost.
    fn fail_over(&mut self) {
        self.writes.clear();
        self.jobs.clear();
        self.now.ms = 0;
        self.run(|machine, step| *machine = Machine::load(step));
    }

    fn result(&mut self, token: Token) -> Option<Result<Outcome, ResponseError>> {
        self.replies.remove(&token).map(|reply| reply.result)
    }

    /// Runs an operation for `id` until all its writes and markers are done.
    fn call_for(&mut self, id: &str, operation: &Operation) -> Result<Outcome, ResponseError> {
        let mut result = Ok(Outcome::NeedsProducerId);
        for has_fresh_id in [false, true] {
            if result == Ok(Outcome::NeedsProducerId) {
                let token = self.submit_for(id, operation, has_fresh_id);
                self.settle();
                result = self.result(token).expect("a reply");
            }
        }
        result
    }

    fn call(&mut self, operation: &Operation) -> Result<Outcome, ResponseError> {
        self.call_for(ID, operation)
    }

    fn grant(&mut self, operation: &Operation) -> Producer {
        match self.call(operation) {
            Ok(Outcome::Granted(producer)) => producer,
            other => panic!("{operation:?} gave {other:?}"),
        }
    }

    /// Begins a transaction with partition 0.
    fn begin(&mut self, producer: Producer) {
        assert_eq!(self.call(&add(producer, 0)), added());
    }

    fn stored(&self) -> &Transaction {
        self.table.get(ID).unwrap()
    }

    fn state(&self) -> State {
        self.stored().state
    }
}

fn partitions(indexes: &[i32]) -> Partitions {
    indexes.iter().map(|index| ("t", *index)).collect()
}

fn init(expected: Option<Producer>) -> Operation {
    Operation::Init { timeout_ms: TIMEOUT_MS.try_into().unwrap(), expected }
}

fn add(producer: Producer, index: i32) -> Operation {
    Operation::Add { producer, partitions: partitions(&[index]), is_v2: false }
}

fn verify(producer: Producer, index: i32) -> Operation {
    Operation::Verify { producer, partitions: partitions(&[index]) }
}

fn end(producer: Producer, is_commit: bool, is_v2: bool) -> Operation {
    Operation::End { producer, is_commit, is_v2 }
}

fn added() -> Result<Outcome, ResponseError> {
    Ok(Outcome::Missing(Partitions::default()))
}

fn bumped(producer: Producer) -> Producer {
    Producer { epoch: producer.epoch + 1, ..producer }
}
