//! Connects the state machine to the coordinator runtime, the broker configs and the marker sender.

use std::sync::Arc;
use std::time::Duration;

use jangbu_panics::sync::Mutex;
use kafka_protocol::ResponseError;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::machine::{self, Effects, Limits, Machine, Reply, Step, Then};
use super::records::Record;
use super::rules::Operation;
use super::state::{Table, Transaction};
use crate::runtime::{Error, InternalTopic, Now, Pair, Request, StateMachine};
use jangbu_base::config::kafka::{BrokerConfigs, OFFSETS_PARTITIONS_MAX};
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_broker::topics::TRANSACTIONS_TOPIC;
use jangbu_controller::Topic;

const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// A prepared transaction whose markers are to be sent.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) id: Arc<str>,
    pub(super) transaction: Arc<Transaction>,
    /// Cancelled when the state machine that prepared or loaded the transaction ends.
    pub(super) deposed: CancellationToken,
}

/// What the shards of a node share.
#[derive(Debug)]
pub struct Shared {
    pub(super) broker: Arc<Broker>,
    pub(super) jobs: mpsc::UnboundedSender<Job>,
    /// Divided evenly among the partitions, since a node may hold a replica of each.
    pub(super) bytes_max: usize,
    /// When an eviction was last logged.
    pub(super) warned: Mutex<Option<Instant>>,
}

/// What the broker configs say about transactions.
#[derive(Debug)]
pub(crate) struct Settings {
    timeout_ms_max: i32,
    expiration_ms: i64,
    expiry_interval: Duration,
}

impl Settings {
    pub(crate) fn of(configs: &BrokerConfigs) -> Self {
        let interval = configs.number("transaction.remove.expired.transaction.cleanup.interval.ms");
        Self {
            timeout_ms_max: configs.number("transaction.max.timeout.ms").unwrap_or(900_000),
            expiration_ms: configs.number("transactional.id.expiration.ms").unwrap_or(604_800_000),
            expiry_interval: Duration::from_millis(interval.unwrap_or(3_600_000)),
        }
    }
}

impl Shared {
    fn step<'a>(&self, table: &'a Table, now: Now, fx: &'a mut Effects) -> Step<'a> {
        let image = self.broker.controller.image();
        let Settings { timeout_ms_max, expiration_ms, .. } = Settings::of(image.own_configs());
        let partitions = image.topic(TRANSACTIONS_TOPIC).map_or(1, |topic| topic.partitions.len());
        let limits =
            Limits { timeout_ms_max, expiration_ms, bytes_max: self.bytes_max / partitions.max(1) };
        Step { table, limits, now, fx }
    }

    fn warn_of_eviction(&self, ids: usize, first: &str) {
        let mut warned = self.warned.lock();
        if warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
            *warned = Some(Instant::now());
            let first = format!("{first:.100}");
            jangbu_log::warn!(ids, first, "too many transactional ids; expiring idle ones early");
        }
    }
}

/// The state machine as the runtime runs it.
#[derive(Debug)]
pub struct Driver {
    pub(super) machine: Machine,
    deposed: CancellationToken,
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.deposed.cancel();
    }
}

impl Driver {
    pub(super) fn submit(
        request: Request<'_, Self>,
        id: &str,
        operation: Operation,
        (fresh_id, creator): (Option<i64>, super::Creator),
    ) {
        let submitted = machine::Request { token: request.token, operation, fresh_id, creator };
        let engine = &request.context.broker.engine;
        Self::run(request, |machine, step| {
            machine.submit(id, submitted, || engine.clock_history(), step)
        });
    }

    /// Completes the transaction of `job`, unless the job is that of an earlier state machine.
    pub(super) fn markers_written(request: Request<'_, Self>, job: &Job) {
        if !job.deposed.is_cancelled() {
            Self::run(request, |machine, step| machine.markers_written(&job.id, step));
        }
    }

    /// See [`Machine::expire`].
    pub(super) fn expire(request: Request<'_, Self>) -> bool {
        let history = request.context.broker.engine.clock_history();
        Self::run(request, |machine, step| {
            let used_bytes = step.table.bytes();
            if used_bytes >= step.limits.bytes_max / 4 * 3 {
                jangbu_log::warn!(
                    used_bytes,
                    "a partition of {TRANSACTIONS_TOPIC} is full and refuses new transactional \
                     ids; lower transactional.id.expiration.ms or raise --memory"
                );
            }
            machine.expire(&history, step)
        })
    }

    fn run<R>(
        request: Request<'_, Self>,
        work: impl FnOnce(&mut Machine, &mut Step<'_>) -> R,
    ) -> R {
        let Request { machine: driver, table, context, now, fx, .. } = request;
        let result = work(&mut driver.machine, &mut context.step(table, now, fx));
        driver.send_jobs(context);
        if let Some((ids, first)) = driver.machine.evicted.take() {
            context.warn_of_eviction(ids, &first);
        }
        result
    }

    fn send_jobs(&mut self, shared: &Shared) {
        for (id, transaction) in self.machine.prepared.drain(..) {
            // The receiver is gone only when the node drains.
            let _ = shared.jobs.send(Job { id, transaction, deposed: self.deposed.clone() });
        }
    }
}

impl StateMachine for Driver {
    const TOPIC: InternalTopic = InternalTopic {
        name: TRANSACTIONS_TOPIC,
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
        let machine = Machine::load(&mut shared.step(table, now, fx));
        let mut driver = Self { machine, deposed: CancellationToken::new() };
        driver.send_jobs(shared);
        driver
    }

    fn apply(_leader: Option<&mut Self>, record: Record, table: &mut Table) {
        table.set(record.id, record.state);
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
        self.machine.stored(then, result.map_err(Error::code), &mut shared.step(table, now, fx));
        self.send_jobs(shared);
    }

    fn tick(&mut self, table: &Table, shared: &Shared, now: Now, fx: &mut Effects) {
        self.machine.tick(&mut shared.step(table, now, fx));
        self.send_jobs(shared);
    }

    fn next_deadline(&self) -> Option<u64> {
        self.machine.next_deadline()
    }
}

fn shape(configs: &BrokerConfigs) -> (usize, usize) {
    let partitions: usize = configs.number("transaction.state.log.num.partitions").unwrap_or(50);
    let factor: usize = configs.number("transaction.state.log.replication.factor").unwrap_or(3);
    (partitions.clamp(1, OFFSETS_PARTITIONS_MAX), factor.max(1))
}

/// The interval between checks for expired transactional ids.
pub(super) fn expiry_interval(broker: &Broker) -> Duration {
    Settings::of(broker.controller.image().own_configs()).expiry_interval
}

/// The topic `__transaction_state`, created if there is none.
///
/// # Errors
/// `COORDINATOR_NOT_AVAILABLE` when it cannot be created now; clients retry.
#[boxed]
pub async fn find_or_create(broker: &Broker) -> Result<Arc<Topic>, ResponseError> {
    Driver::TOPIC.find_or_create(broker).await.map_err(Error::code)
}
