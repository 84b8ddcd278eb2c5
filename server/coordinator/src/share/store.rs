//! Connects partition leaders with the coordinators that store the delivery state of share groups.
//!
//! Invariant: a call is one attempt. If it fails, the operation may still take effect.
//!
//! Not here: fencing and ordering of writes (`groups`), retries (the callers).

mod messages;
mod sweep;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use jangbu_boxed::boxed;
use jangbu_engine::PartitionId;
use kafka_protocol::ResponseError;
use prost::Message;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::Deliveries;
use super::backlog::measure::Measurer;
use crate::groups;
use crate::groups::share::Parked;
use crate::outbox::{Outbox, Route, deposed};
use crate::runtime::{log_of, partition_of};
use jangbu_base::protocol::proto::share::{
    Isolate, Key, Measure, Operation, Outcome, Response, State,
};
use jangbu_broker::Broker;
use jangbu_broker::survey::ParkedCounts;
use jangbu_broker::topics::OFFSETS_TOPIC;

/// How long a coordinator waits for an operation to commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How often leaders are reminded of their dead letters.
const RESUME_EVERY: Duration = Duration::from_secs(1);
/// How often the states are compared with the log starts.
const SWEEP_EVERY: Duration = Duration::from_secs(3);

/// This node's access to the stored state of all share groups.
#[derive(Debug)]
pub struct Store {
    pub(super) broker: Arc<Broker>,
    pub(super) groups: Arc<groups::Coordinator>,
    pub(super) measurer: Measurer,
    pub(super) measures: Arc<Outbox<Measure>>,
    pub(super) isolations: Arc<Outbox<Isolate>>,
    operations: Arc<Outbox<Operation>>,
    reminders: Arc<Outbox<Key>>,
}

impl Store {
    pub fn new(broker: Arc<Broker>, groups: Arc<groups::Coordinator>) -> Arc<Self> {
        let store = Arc::new(Self {
            measurer: Measurer::new(Arc::clone(&broker)),
            measures: Outbox::new(broker.peers.clone()),
            isolations: Outbox::new(broker.peers.clone()),
            operations: Outbox::new(broker.peers.clone()),
            reminders: Outbox::new(broker.peers.clone()),
            broker,
            groups,
        });
        let counts: Weak<Self> = Arc::downgrade(&store);
        store.broker.surveys.parked.get_or_init(|| counts as Weak<dyn ParkedCounts>);
        store
    }

    /// Runs an operation on the group's coordinator. Only a load returns a state that is not empty.
    ///
    /// # Errors
    /// The coordinator's; `COORDINATOR_NOT_AVAILABLE` or `NOT_COORDINATOR` if it does not respond or is replaced.
    #[boxed]
    pub async fn call(self: &Arc<Self>, operation: Operation) -> Result<State, ResponseError> {
        let (broker, unavailable) = (&self.broker, ResponseError::CoordinatorNotAvailable);
        let key = operation.key.as_ref().ok_or(ResponseError::InvalidRequest)?;
        let shard = self.shard_of(&key.group).ok_or(unavailable)?;
        let leader = broker.leader_of(shard).ok_or(unavailable)?;
        let attempt = async {
            if leader.broker == broker.id() {
                return Some(self.apply(operation).await);
            }
            let route = Route { node: leader.broker, partition: Some(shard) };
            self.operations.send(route, operation).await
        };
        let outcome = tokio::select! {
            biased;
            outcome = attempt => outcome.ok_or(unavailable)?,
            () = deposed(broker, shard, leader) => return Err(ResponseError::NotCoordinator),
        };
        match ResponseError::try_from_code(i16::try_from(outcome.error_code).unwrap_or(-1)) {
            Some(error) => Err(error),
            None => Ok(outcome.state.unwrap_or_default()),
        }
    }

    /// Serves another node's request.
    ///
    /// # Errors
    /// If the request is malformed or too large.
    #[boxed]
    pub async fn serve(&self, shares: &Arc<Deliveries>, request: Bytes) -> Result<Bytes, String> {
        let request = messages::decode_request(&request).ok_or("malformed share group request")?;
        for key in request.resume {
            shares.resume(key);
        }
        let is_busy = request.isolate.into_iter().map(|one| shares.serve_isolation(one)).collect();
        let outcomes = join_all(request.operations.into_iter().map(|one| self.apply(one))).await;
        let backlogs =
            join_all(request.measure.into_iter().map(|one| self.measurer.run(one))).await;
        Ok(Response { outcomes, backlogs, is_busy }.encode_to_vec().into())
    }

    /// Has leaders do what the groups coordinated here need even without a consumer. Runs until the node drains.
    #[boxed]
    pub async fn run(&self, shares: &Arc<Deliveries>) {
        let reminding = async {
            loop {
                sleep(RESUME_EVERY).await;
                join_all(self.archiving().into_iter().map(|key| self.remind(shares, key))).await;
            }
        };
        let sweeping = async {
            loop {
                sleep(SWEEP_EVERY).await;
                shares.forget_ended_isolations();
                join_all(self.overdue().await.into_iter().map(|key| self.remind(shares, key)))
                    .await;
            }
        };
        self.broker.draining.run_until_cancelled(async { tokio::join!(reminding, sweeping) }).await;
    }

    /// The stored states that have dead letters to write.
    fn archiving(&self) -> Vec<Key> {
        let mut keys = Vec::new();
        self.groups.each_share_state(|group, topic, partition, state| {
            if crate::groups::share::has_dead_letters(state) {
                keys.push(key_of(group, topic, partition));
            }
        });
        keys
    }

    async fn remind(&self, shares: &Arc<Deliveries>, key: Key) {
        let broker = &self.broker;
        let Some(leader) = source_of(broker, &key).and_then(|id| broker.leader_of(id)) else {
            return;
        };
        if leader.broker == broker.id() {
            shares.resume(key);
        } else {
            self.reminders.send(Route::to(leader.broker), key).await;
        }
    }

    async fn apply(&self, operation: Operation) -> Outcome {
        let error_code = ResponseError::CoordinatorNotAvailable.code().into();
        let applied = timeout(COMMIT_TIMEOUT, self.groups.share_state(operation)).await;
        applied.unwrap_or(Outcome { error_code, state: None })
    }

    fn shard_of(&self, group: &str) -> Option<PartitionId> {
        let topic = self.broker.topic(OFFSETS_TOPIC)?;
        Some(topic.partitions.get(partition_of(group, topic.partitions.len()))?.group)
    }
}

impl ParkedCounts for Store {
    /// Follows retention within [`SWEEP_EVERY`].
    fn parked_counts(&self) -> BTreeMap<String, u64> {
        let mut states = Vec::new();
        self.groups.each_share_state(|group, topic, _, state| {
            if !state.parked.is_empty() {
                states.push((group.to_owned(), topic, Parked::count_in(&state.parked, 0)));
            }
        });
        states.retain(|(_, topic, _)| self.broker.topic_by_id(*topic).is_some());
        let mut counts = BTreeMap::<String, u64>::new();
        for (group, _, count) in states {
            let sum = counts.entry(group).or_default();
            *sum = sum.saturating_add(count);
        }
        counts
    }
}

pub(super) fn key_of(group: &str, topic: Uuid, partition: i32) -> Key {
    Key { group: group.to_owned(), topic_id: topic.as_bytes().to_vec(), partition }
}

/// The partition whose records `key` is about.
pub(super) fn source_of(broker: &Broker, key: &Key) -> Option<PartitionId> {
    log_of(broker, Uuid::from_slice(&key.topic_id).ok()?, key.partition)
}
