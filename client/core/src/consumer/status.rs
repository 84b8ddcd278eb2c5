//! A consumer's state for health routes, readable while it polls.
//!
//! Invariant: reading it neither waits for the network nor needs the consumer. It is computed from what the consumer shares with
//! its [`OffsetStore`] and its committer, so the path of a record publishes only a position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use tokio::task::AbortHandle;

use super::{Committer, Consumer, OffsetStore, TopicPartition};
use crate::cluster::Scope;
use crate::{Client, ConnectionState, Error, logging};

/// How often topics, held commits and gauges are checked.
const TICK: Duration = Duration::from_secs(1);
/// With more partitions the checks are rarer, so that they cost no more.
const PARTITIONS_PER_TICK: usize = 1000;
/// How long a commit is held up before that is logged.
const HELD_WARNING: Duration = Duration::from_secs(10);

/// Reads a consumer's state from any task. Clones are cheap.
///
/// ```no_run
/// # fn example(consumer: jangbu_client::Consumer) {
/// let monitor = consumer.monitor();
/// let is_healthy = move || {
///     let status = monitor.status();
///     status.error().is_none() && status.commit_held_for().as_secs() < 60
/// };
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Monitor(Arc<Shared>);

/// A consumer's state at one moment.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ConsumerStatus {
    /// As [`Client::status`].
    pub connection: ConnectionState,
    /// Its membership.
    pub group: GroupState,
    /// The assignment, in order.
    pub partitions: Vec<PartitionStatus>,
    /// The subscribed or assigned topics that do not exist, or that the user may not describe.
    pub topic_errors: BTreeMap<String, Error>,
    /// The time since the consumer was last polling. Ends of partitions, and so the lag, are only updated while it polls.
    pub idle_for: Duration,
}

/// A consumer's membership of its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum GroupState {
    /// It has no subscription.
    #[default]
    Unsubscribed,
    /// It is joining, or its assignment is changing.
    Rebalancing,
    /// It has its assignment, which may be empty.
    Stable,
    /// It has not polled in time, and joins again at its next poll.
    Evicted,
    /// Another member has taken over its instance id. That is final.
    Fenced,
    /// It has been closed or dropped.
    Closed,
}

/// One assigned partition.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct PartitionStatus {
    /// Which one.
    pub partition: TopicPartition,
    /// The next offset to return, unless it is yet to be looked up.
    pub position: Option<i64>,
    /// The first record that is not processed, which a commit would store. It is the position, unless records await their marks.
    pub processed: Option<i64>,
    /// The group's offset, as far as this consumer knows.
    pub committed: Option<i64>,
    /// The offsets from `processed` to the end of the partition, as of the last fetch.
    pub lag: Option<i64>,
    /// Whether the application has paused it.
    pub is_paused: bool,
    /// How long the record at `processed` has awaited its mark, or a commit its success, to about a second. Otherwise zero.
    pub commit_held_for: Duration,
    /// How long its fetches have been failing, for example without a leader. Otherwise zero.
    pub stalled_for: Duration,
}

impl ConsumerStatus {
    /// Why records cannot arrive: an outage, or else the first of `topic_errors`.
    pub fn error(&self) -> Option<&Error> {
        match &self.connection {
            ConnectionState::Disconnected { error, .. } => Some(error),
            _ => self.topic_errors.values().next(),
        }
    }

    /// The sum of the known lags.
    pub fn lag(&self) -> i64 {
        self.partitions.iter().filter_map(|it| it.lag).fold(0, i64::saturating_add)
    }

    /// The longest of all partitions.
    pub fn commit_held_for(&self) -> Duration {
        self.partitions.iter().map(|it| it.commit_held_for).max().unwrap_or_default()
    }

    /// One partition, if it is assigned.
    pub fn partition(&self, topic: &str, partition: i32) -> Option<&PartitionStatus> {
        let found = self.partitions.binary_search_by(|it| {
            (&*it.partition.topic, it.partition.partition).cmp(&(topic, partition))
        });
        found.ok().map(|at| &self.partitions[at])
    }
}

#[derive(Debug)]
struct Shared {
    client: Client,
    store: OffsetStore,
    committer: Option<Committer>,
    polled: Arc<Mutex<Instant>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    group: GroupState,
    subscribed: Arc<BTreeSet<String>>,
    topic_errors: BTreeMap<String, Error>,
}

impl Monitor {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().expect("no code panics while it holds this lock")
    }

    /// The state now. The cost grows only with the number of assigned partitions.
    pub fn status(&self) -> ConsumerStatus {
        self.0.client.cluster().watch();
        self.read()
    }

    /// A clone for the application, which from now on learns of outages also while the consumer is idle.
    pub(super) fn watched(&self) -> Self {
        self.0.client.cluster().watch();
        self.clone()
    }

    fn read(&self) -> ConsumerStatus {
        let Shared { client, store, committer, polled, .. } = &*self.0;
        let (group, topic_errors) = {
            let state = self.state();
            (state.group, state.topic_errors.clone())
        };
        let group = match committer {
            _ if group == GroupState::Closed => group,
            Some(committer) if committer.coordinator.fenced().is_some() => GroupState::Fenced,
            Some(committer) if group == GroupState::Stable && committer.is_evicted() => {
                GroupState::Evicted
            }
            _ => group,
        };
        let (now, mut partitions) = (Instant::now(), Vec::new());
        if group != GroupState::Closed {
            partitions.extend(store.all().into_iter().map(|(place, it)| it.status(place, now)));
            partitions.sort_unstable_by(|a, b| a.partition.cmp(&b.partition));
        }
        let idle_for = polled.lock().expect("no code panics while it holds this lock").elapsed();
        let connection = client.cluster().reach.state();
        ConsumerStatus { connection, group, partitions, topic_errors, idle_for }
    }

    /// Looks up the wanted topics that the metadata lacks, and logs each missing one once.
    async fn check_topics(&self) {
        let cluster = self.0.client.cluster();
        let mut wanted = BTreeSet::clone(&self.state().subscribed);
        wanted.extend(self.0.store.topics().iter().map(ToString::to_string));
        wanted.retain(|topic| cluster.cached(topic).is_none());
        self.state().topic_errors.retain(|topic, _| wanted.contains(topic));
        for topic in wanted {
            match cluster.refresh(Scope::Existing(&topic)).await {
                Ok(()) => drop(self.state().topic_errors.remove(&topic)),
                Err(error @ (Error::UnknownTopic { .. } | Error::Broker { .. }))
                    if !error.is_retriable() =>
                {
                    if self.state().topic_errors.insert(topic, error.clone()).is_none() {
                        logging::warn!(%error, "cannot read a topic; waiting for it");
                    }
                }
                Err(Error::Broker { .. }) => {}
                Err(_) => return,
            }
        }
    }
}

/// The consumer's end of its [`Monitor`].
#[derive(Debug)]
pub(super) struct Publisher {
    pub(super) monitor: Monitor,
    watcher: Option<AbortHandle>,
}

impl Publisher {
    pub(super) fn new(
        client: &Client,
        store: &OffsetStore,
        committer: Option<Committer>,
        polled: &Arc<Mutex<Instant>>,
    ) -> Self {
        let (client, store, polled) = (client.clone(), store.clone(), Arc::clone(polled));
        let shared = Shared { client, store, committer, polled, state: Mutex::default() };
        Self { monitor: Monitor(Arc::new(shared)), watcher: None }
    }

    pub(super) fn publish(&self, group: GroupState, subscribed: &Arc<BTreeSet<String>>) {
        let mut state = self.monitor.state();
        state.group = group;
        state.subscribed.clone_from(subscribed);
    }

    /// Starts the periodic checks, unless they are running.
    pub(super) fn watch(&mut self) {
        if self.watcher.as_ref().is_none_or(AbortHandle::is_finished) {
            let shared = Arc::downgrade(&self.monitor.0);
            let checks = async move {
                tokio::join!(watch_topics(&shared), watch_partitions(&shared));
            };
            self.watcher = Some(tokio::spawn(checks).abort_handle());
        }
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.watcher.iter().for_each(AbortHandle::abort);
        self.publish(GroupState::Closed, &Arc::default());
    }
}

async fn next_tick(shared: &Weak<Shared>) -> Option<Monitor> {
    let ticks = shared.upgrade()?.store.len().div_ceil(PARTITIONS_PER_TICK).max(1);
    tokio::time::sleep(TICK * u32::try_from(ticks).unwrap_or(u32::MAX)).await;
    shared.upgrade().map(Monitor)
}

async fn watch_topics(shared: &Weak<Shared>) {
    while let Some(monitor) = next_tick(shared).await {
        monitor.check_topics().await;
    }
}

async fn watch_partitions(shared: &Weak<Shared>) {
    let mut was_held = false;
    #[cfg(feature = "metrics")]
    let mut gauges = crate::metrics::facade::PartitionGauges::default();
    while let Some(monitor) = next_tick(shared).await {
        let status = monitor.read();
        let held = status.partitions.iter().find(|it| it.commit_held_for >= HELD_WARNING);
        if let Some(held) = held.filter(|_| !was_held) {
            let (partition, offset) = (&held.partition, held.processed);
            logging::warn!(%partition, offset, "commits are held up: a record is not marked as processed, or they fail");
        }
        was_held = held.is_some();
        #[cfg(feature = "metrics")]
        {
            let Shared { client, committer, .. } = &*monitor.0;
            let group = committer.as_ref().map_or("", |it| &it.coordinator.group);
            let client_id = &client.cluster().config.client_id;
            crate::metrics::facade::connected(client_id, status.connection.is_connected());
            gauges.update(client_id, group, &status);
        }
    }
}

impl Consumer {
    /// A handle that shows the connection, the assignment, the lag and held-up commits, also during a poll.
    pub fn monitor(&self) -> Monitor {
        self.publisher.monitor.watched()
    }
}
