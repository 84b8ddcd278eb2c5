//! Two producers compete for one transactional id while messages are delayed, duplicated and lost, writes end in doubt,
//! transactions time out and the coordinator fails over. Every seed must keep these properties:
//! - No producer id and epoch is granted to both producers.
//! - No transaction hangs, and every request that its coordinator outlives gets a response.
//! - A transaction is committed entirely or not at all, as its producer was told. Version 1 guarantees this only if no
//!   request arrives after its producer has moved on.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;

use super::super::rules::EPOCH_MAX;
use super::super::{Operation, Outcome, Producer, State, is_transient};
use super::{ID, TIMEOUT_MS, World, add, added, end, init, partitions, verify};
use crate::runtime::Token;

const PARTITIONS: i32 = 3;

/// A request on its way. `serial` names the client's logical request, and the record if it has one.
#[derive(Debug, Clone)]
struct Message {
    client: usize,
    serial: u64,
    operation: Operation,
    /// The partition to which it appends a record.
    target: Option<i32>,
    /// How many markers that partition had before the verification.
    guard: u64,
}

#[derive(Debug, Default)]
struct Client {
    producer: Option<Producer>,
    current: Option<Message>,
    /// The acknowledged records of its transaction.
    records: Vec<u64>,
}

#[derive(Debug, Default)]
struct Partition {
    epochs: BTreeMap<i64, i16>,
    /// Undecided records by producer id.
    open: BTreeMap<i64, Vec<u64>>,
    markers: u64,
}

struct Model {
    world: World,
    random: u64,
    is_v2: bool,
    has_late_requests: bool,
    clients: [Client; 2],
    partitions: BTreeMap<i32, Partition>,
    network: Vec<Message>,
    asked: BTreeMap<Token, Message>,
    owners: BTreeMap<(i64, i16), usize>,
    last_serial: u64,
    committed: BTreeSet<u64>,
    /// The records of ended transactions, and whether they must be committed, if that is known.
    ended: Vec<(Vec<u64>, Option<bool>)>,
}

impl Model {
    fn new(seed: u64) -> Self {
        Self {
            world: World::at_epoch(EPOCH_MAX - i16::try_from(seed % 13).unwrap()).0,
            random: seed,
            is_v2: seed.is_multiple_of(3),
            has_late_requests: seed % 3 != 1,
            clients: Default::default(),
            partitions: BTreeMap::new(),
            network: Vec::new(),
            asked: BTreeMap::new(),
            owners: BTreeMap::new(),
            last_serial: 0,
            committed: BTreeSet::new(),
            ended: Vec::new(),
        }
    }

    fn below(&mut self, end: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.random >> 33).unwrap() % end
    }

    fn step(&mut self) {
        match self.below(200) {
            0..30 => self.send(0),
            30 => self.send(1),
            31..80 if !self.network.is_empty() => {
                let newest = self.network.len() - 1;
                let at = if self.below(3) == 0 { self.below(newest + 1) } else { newest };
                let mut message = self.network.remove(at);
                message.guard = message.target.map_or(0, |index| self.partition(index).markers);
                let token = self.world.submit_for(ID, &message.operation, true);
                self.asked.insert(token, message);
            }
            80..120 => self.world.finish_write(true, Ok(())),
            120..160 => self.deliver_reply(),
            160..190 => self.write_marker(),
            190..196 => self.world.pass(300),
            196 => self.world.pass(TIMEOUT_MS / 3),
            197 => {
                let is_committed = self.below(2) == 0;
                self.world.finish_write(is_committed, Err(ResponseError::CoordinatorNotAvailable));
            }
            198 => {
                if let Some(write) = self.world.writes.pop_front().filter(|_| self.below(2) == 0) {
                    self.world.commit(&write);
                }
                self.world.fail_over();
                self.asked.retain(|token, _| self.world.replies.contains_key(token));
            }
            _ => {}
        }
        assert!(self.world.writes.len() <= 1, "one write per id at a time");
    }

    fn partition(&mut self, index: i32) -> &mut Partition {
        self.partitions.entry(index).or_default()
    }

    /// Sends the client's current request, again if it has been sent before.
    fn send(&mut self, client: usize) {
        if self.clients[client].current.is_none() {
            let index = i32::try_from(self.below(1_000)).unwrap() % PARTITIONS;
            let ends = !self.clients[client].records.is_empty() && self.below(2) == 0;
            let (operation, target) = match self.clients[client].producer {
                None => (init(None), None),
                Some(producer) if ends => (end(producer, self.below(3) > 0, self.is_v2), None),
                Some(producer) if self.is_v2 => {
                    let partitions = partitions(&[index]);
                    (Operation::Add { producer, partitions, is_v2: true }, Some(index))
                }
                Some(producer) => (add(producer, index), None),
            };
            self.begin(client, operation, target);
        }
        self.network.extend(self.clients[client].current.clone());
    }

    fn begin(&mut self, client: usize, operation: Operation, target: Option<i32>) {
        self.last_serial += 1;
        let message = Message { client, serial: self.last_serial, operation, target, guard: 0 };
        self.clients[client].current = Some(message);
    }

    fn deliver_reply(&mut self) {
        let at = self.below(self.world.replies.len().max(1));
        let Some(token) = self.world.replies.keys().nth(at).copied() else { return };
        let (mut result, message) =
            (self.world.result(token).unwrap(), self.asked.remove(&token).unwrap());
        let current = self.clients[message.client].current.as_ref();
        let is_current = current.is_some_and(|current| current.serial == message.serial);
        if let Some(index) = message.target
            && result == added()
            && (is_current || self.has_late_requests)
            && !self.append(index, &message)
        {
            result = Err(ResponseError::InvalidTxnState);
        }
        let is_lost = self.below(10) == 0;
        if is_current && !is_lost && !result.as_ref().is_err_and(|error| is_transient(*error)) {
            self.clients[message.client].current = None;
            if !self.has_late_requests {
                self.network.retain(|other| other.serial != message.serial);
            }
            self.react(&message, &result);
        }
    }

    /// Appends a verified record, unless a marker has ended its transaction meanwhile.
    fn append(&mut self, index: i32, message: &Message) -> bool {
        let (Operation::Add { producer, .. } | Operation::Verify { producer, .. }) =
            message.operation
        else {
            panic!("{message:?} has no record");
        };
        let is_v2 = self.is_v2;
        let partition = self.partition(index);
        let is_fenced = partition.epochs.get(&producer.id).is_some_and(|e| *e > producer.epoch);
        let is_accepted = !is_fenced && (is_v2 || partition.markers == message.guard);
        if is_accepted {
            partition.open.entry(producer.id).or_default().push(message.serial);
        }
        is_accepted
    }

    fn react(&mut self, message: &Message, result: &Result<Outcome, ResponseError>) {
        let client = message.client;
        match (&message.operation, result) {
            (operation, Ok(Outcome::Granted(producer))) => {
                assert!(producer.epoch <= EPOCH_MAX);
                assert_eq!(
                    *self.owners.entry((producer.id, producer.epoch)).or_insert(client),
                    client
                );
                self.clients[client].producer = Some(*producer);
                if let Operation::End { is_commit, .. } = operation {
                    self.end(client, Some(*is_commit));
                }
            }
            _ if *result == added() && message.target.is_some() => {
                self.clients[client].records.push(message.serial);
            }
            (Operation::Add { producer, partitions, .. }, Ok(_)) => {
                let (_, index) = partitions.iter().next().unwrap();
                self.begin(client, verify(*producer, index), Some(index));
            }
            (Operation::Init { .. }, _) => self.clients[client].producer = None,
            (operation, _) => {
                let may_be_committed = matches!(operation, Operation::End { is_commit: true, .. });
                self.end(client, (!may_be_committed).then_some(false));
                self.begin(client, init(self.clients[client].producer), None);
            }
        }
    }

    fn end(&mut self, client: usize, is_committed: Option<bool>) {
        self.ended.push((std::mem::take(&mut self.clients[client].records), is_committed));
    }

    /// Writes the markers of the prepared transaction; sometimes only one, which is then repeated later.
    fn write_marker(&mut self) {
        let Some((_, prepared)) = self.world.jobs.front().cloned() else { return };
        let is_partial = self.below(4) == 0;
        for (_, index) in prepared.partitions.iter().take(if is_partial { 1 } else { usize::MAX }) {
            let partition = self.partition(index);
            partition.markers += 1;
            partition.epochs.insert(prepared.producer.id, prepared.producer.epoch);
            let records = partition.open.remove(&prepared.producer.id).unwrap_or_default();
            if prepared.state == State::PrepareCommit {
                self.committed.extend(records);
            }
        }
        if !is_partial {
            self.world.finish_markers();
        }
    }

    /// Lets the last transaction time out, and checks the outcome. Returns the number of acknowledged commits.
    fn check(mut self, seed: u64) -> usize {
        for _ in 0..200 {
            self.world.pass(TIMEOUT_MS);
            self.world.store();
            self.write_marker();
            self.deliver_reply();
        }
        assert!(self.asked.is_empty(), "seed {seed}: no response to {:?}", self.asked);
        assert!(!self.world.state().is_open(), "seed {seed}");
        assert!(self.partitions.values().all(|p| p.open.is_empty()), "seed {seed}: hanging");
        for (records, expected) in
            self.ended.iter().filter(|_| self.is_v2 || !self.has_late_requests)
        {
            let mut outcomes: BTreeSet<bool> =
                records.iter().map(|record| self.committed.contains(record)).collect();
            outcomes.extend(*expected);
            assert!(outcomes.len() <= 1, "seed {seed}: {records:?} should be {expected:?}");
        }
        self.ended.iter().filter(|(_, expected)| *expected == Some(true)).count()
    }
}

#[test]
fn transactions_are_atomic_and_never_hang_whatever_is_delayed_duplicated_or_fails_over() {
    let (mut commits, mut rotations) = (0, 0);
    for seed in 0..300 {
        let mut model = Model::new(seed);
        for _ in 0..4_000 {
            model.step();
        }
        rotations += usize::from(model.owners.keys().any(|(id, _)| *id > 1));
        commits += model.check(seed);
    }
    assert!(commits > 1_000 && rotations > 100, "{commits} commits, {rotations} new producer ids");
}
