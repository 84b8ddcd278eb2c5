//! Connects the group state machine to the coordinator runtime, and maps the runtime's errors to Kafka's codes.

use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_panics::sync::Mutex;
use kafka_protocol::ResponseError;

use super::catalogs::Catalogs;
use super::consumer::Catalog;
use super::effects::{Effects, Reply, Then};
use super::records::Record;
use super::{Limits, Machine, Now, Table};
use crate::runtime::{Error, InternalTopic, Pair, StateMachine, Transactional};
use jangbu_base::config::kafka::{BrokerConfigs, OFFSETS_PARTITIONS_MAX};
use jangbu_broker::Broker;
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_controller::Topic;

/// What the group shards of a node share.
#[derive(Debug)]
pub struct Shared {
    pub(super) broker: Arc<Broker>,
    limits: Mutex<Limits>,
    catalogs: Catalogs,
}

impl Shared {
    pub(super) fn new(broker: Arc<Broker>) -> Self {
        let limits = Mutex::new(Limits::of(broker.controller.image().own_configs()));
        let catalogs = Catalogs::new(broker.security.config.authorize);
        Self { broker, limits, catalogs }
    }

    pub(super) fn limits(&self) -> Limits {
        *self.limits.lock()
    }

    /// Picks up changes of the broker configs.
    pub(super) fn reload_limits(&self) {
        let limits = Limits::of(self.broker.controller.image().own_configs());
        *self.limits.lock() = limits;
    }

    /// What the metadata says now, or, where the `newest` is not needed, said when somebody needed it last.
    pub(super) fn catalog(&self, newest: bool) -> Arc<Catalog> {
        let image = self.broker.controller.image();
        if newest { self.catalogs.of(&image) } else { self.catalogs.last(&image) }
    }

    /// Tells groups what the metadata says: the newest, unless all of them are classic groups.
    pub(super) fn tell_topics(&self, machine: &mut Machine) {
        let newest = !(machine.consumers.is_empty()
            && machine.shares.is_empty()
            && machine.streams.is_empty());
        machine.learn(self.catalog(newest));
    }
}

impl StateMachine for Machine {
    const TOPIC: InternalTopic = InternalTopic {
        name: OFFSETS_TOPIC,
        // Only the newest record of each key counts, whatever its age.
        configs: &[
            ("cleanup.policy", "compact"),
            ("compression.type", "producer"),
            ("segment.bytes", "104857600"),
        ],
        shape,
    };

    type Record = Record;
    type Table = Table;
    type Reply = Reply;
    type Then = Then;
    type Context = Shared;

    fn encode(record: &Record) -> Pair {
        record.encode()
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, &'static str> {
        Record::decode(key, value)
    }

    fn load(table: &Table, shared: &Shared, now: Now, fx: &mut Effects) -> Self {
        Self::load(table, shared.catalog(true), now, &shared.limits(), fx)
    }

    fn apply(leader: Option<&mut Self>, record: Record, table: &mut Table) {
        match leader {
            Some(machine) => machine.apply(record, table),
            None => table.apply(record),
        }
    }

    fn stored(
        &mut self,
        then: Then,
        result: Result<(), Error>,
        table: &Table,
        shared: &Shared,
        now: Now,
        fx: &mut Effects,
    ) {
        let result = result.map_err(|error| match (error, &then) {
            (Error::TooLarge, Then::Committed { .. }) => ResponseError::InvalidCommitOffsetSize,
            _ => error.code(),
        });
        self.stored(then, result, table, now, &shared.limits(), fx);
    }

    fn tick(&mut self, table: &Table, shared: &Shared, now: Now, fx: &mut Effects) {
        shared.tell_topics(self);
        self.tick(table, now, &shared.limits(), fx);
    }

    fn next_deadline(&self) -> Option<u64> {
        self.next_deadline()
    }

    fn chain(then: &Then) -> Option<&str> {
        then.chain()
    }

    fn may_exceed_limit(then: &Then) -> bool {
        matches!(then, Then::Share { .. })
    }

    fn transaction(then: &Then) -> Option<Transactional> {
        then.transaction()
    }

    fn refused(&mut self, then: Then, code: ResponseError, table: &Table, fx: &mut Effects) {
        if let Then::Committed { group, token, .. } = then {
            self.finish_commit(&group, token, Err(code), table, fx);
        }
    }

    fn apply_pending(
        leader: Option<&mut Self>,
        producer_id: i64,
        record: Record,
        table: &mut Table,
    ) {
        match leader {
            Some(machine) => machine.apply_pending(producer_id, record, table),
            None => table.apply_pending(producer_id, record),
        }
    }

    fn end_transaction(
        leader: Option<&mut Self>,
        producer_id: i64,
        is_commit: bool,
        table: &mut Table,
    ) {
        match leader {
            Some(machine) => machine.end_transaction(producer_id, is_commit, table),
            None => {
                table.end_transaction(producer_id, is_commit);
            }
        }
    }
}

fn shape(configs: &BrokerConfigs) -> (usize, usize) {
    let number = |name: &str| configs.number::<i64>(name).and_then(|n| usize::try_from(n).ok());
    let partitions =
        number("offsets.topic.num.partitions").unwrap_or(50).clamp(1, OFFSETS_PARTITIONS_MAX);
    (partitions, number("offsets.topic.replication.factor").unwrap_or(3).max(1))
}

/// The topic `__consumer_offsets`, created if there is none.
///
/// # Errors
/// `COORDINATOR_NOT_AVAILABLE` when it cannot be created now; clients retry.
#[boxed]
pub async fn find_or_create(broker: &Broker) -> Result<Arc<Topic>, ResponseError> {
    Machine::TOPIC.find_or_create(broker).await.map_err(Error::code)
}
