//! A consumer's state for health routes, readable while it polls.
//!
//! Invariant: reading it neither waits for the network nor needs the consumer. It is computed from what the consumer shares with
//! its [`OffsetStore`] and its committer, so the path of a record publishes only a position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::task::AbortHandle;

use super::{Committer, Consumer, OffsetStore, TopicPartition};
use crate::cluster::Scope;
use crate::{Client, ConnectionState, Error, Isolation, Position, logging};

/// How often topics, held commits and gauges are checked.
const TICK: Duration = Duration::from_secs(1);
/// With more partitions the checks are rarer, so that they cost no more.
const PARTITIONS_PER_TICK: usize = 1000;
/// The age at which the end of a partition that is not fetched is looked up, and for how many in one tick.
const END_AGE_MAX: Duration = Duration::from_secs(3);
const LOOKUPS_MAX: usize = 100;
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
    /// Why it is closed, evicted, fenced or may not commit, or why its last attempt to join has failed.
    pub group_error: Option<Error>,
    /// How long it has been [`GroupState::Rebalancing`]. Otherwise zero.
    pub rebalancing_for: Duration,
    /// The assignment, in order.
    pub partitions: Vec<PartitionStatus>,
    /// The subscribed or assigned topics that do not exist, or that the user may not describe.
    pub topic_errors: BTreeMap<String, Error>,
    /// The time since the consumer was last polling.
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
    /// The offsets from `processed` to the end of the partition. While it is not fetched, the end is looked up every few seconds.
    pub lag: Option<i64>,
    /// Whether the application has paused it.
    pub is_paused: bool,
    /// How long the record at `processed` has awaited its mark, or a commit its success, to about a second. Otherwise zero.
    pub commit_held_for: Duration,
    /// How long `processed` has not moved although there is lag, unless it is paused. That includes waiting for its turn in a busy
    /// consumer.
    pub unprocessed_for: Duration,
    /// How long its fetches have been failing, for example without a leader. Otherwise zero.
    pub stalled_for: Duration,
    /// The error that retries do not resolve, such as [`Error::OffsetOutOfRange`], until a fetch succeeds.
    pub error: Option<Error>,
}

impl ConsumerStatus {
    /// The first of these: an outage, `group_error`, one of `topic_errors`, and a partition's `error`.
    pub fn error(&self) -> Option<&Error> {
        if let ConnectionState::Disconnected { error, .. } = &self.connection {
            return Some(error);
        }
        let of_partitions = self.partitions.iter().filter_map(|it| it.error.as_ref());
        self.group_error.iter().chain(self.topic_errors.values()).chain(of_partitions).next()
    }

    /// How long it has been waiting for a rebalance or for some partition's leader, or has processed nothing of any partition
    /// that has lag: the longest of those times.
    pub fn stalled_for(&self) -> Duration {
        let behind = self.partitions.iter().filter(|it| it.lag > Some(0) && !it.is_paused);
        let stuck = behind.map(|it| it.unprocessed_for).min().unwrap_or_default();
        let stalls = self.partitions.iter().map(|it| it.stalled_for);
        stalls.fold(self.rebalancing_for.max(stuck), Duration::max)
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
    isolation: Isolation,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    group: GroupState,
    group_error: Option<Error>,
    rebalancing_since: Option<Instant>,
    /// Whether the application has taken a monitor.
    is_watched: bool,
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
        self.state().is_watched = true;
        self.clone()
    }

    fn read(&self) -> ConsumerStatus {
        let Shared { client, store, committer, polled, .. } = &*self.0;
        let idle_for = polled.lock().expect("no code panics while it holds this lock").elapsed();
        let (mut group, mut group_error, rebalancing_since, topic_errors) = {
            let it = self.state();
            (it.group, it.group_error.clone(), it.rebalancing_since, it.topic_errors.clone())
        };
        if group == GroupState::Closed {
            group_error = Some(Error::Invalid("the consumer is closed".into()));
        } else if let Err(error) = store.check_use() {
            group_error = Some(error);
        } else if let Some(error) = committer.as_ref().and_then(|it| it.coordinator.fenced()) {
            (group, group_error) = (GroupState::Fenced, Some(error.clone()));
        } else if group == GroupState::Stable
            && committer.as_ref().is_some_and(Committer::is_evicted)
        {
            let what = "the next poll; the member left its group";
            (group, group_error) =
                (GroupState::Evicted, Some(Error::Timeout { about: None, what, after: idle_for }));
        }
        let (now, mut partitions) = (Instant::now(), Vec::new());
        if group != GroupState::Closed {
            partitions.extend(store.all().into_iter().map(|(place, it)| it.status(place, now)));
            partitions.sort_unstable_by(|a, b| a.partition.cmp(&b.partition));
        }
        let connection = client.cluster().reach.state();
        let rebalancing_for = rebalancing_since.map_or(Duration::ZERO, |since| now - since);
        ConsumerStatus {
            connection,
            group,
            group_error,
            rebalancing_for,
            partitions,
            topic_errors,
            idle_for,
        }
    }

    /// Looks up the ends that no fetch reports, oldest first, if anyone can see the lag.
    async fn check_ends(&self) {
        if !self.state().is_watched && !cfg!(feature = "metrics") {
            return;
        }
        let (Shared { client, store, isolation, .. }, status) = (&*self.0, self.read());
        let is_unfetched = |it: &&PartitionStatus| {
            it.is_paused || it.lag > Some(0) || status.idle_for >= END_AGE_MAX
        };
        let stale = |it: &PartitionStatus| {
            let tracker = store.get(&it.partition)?;
            let seen = tracker.lock().end_seen();
            seen.is_none_or(|at| at.elapsed() >= END_AGE_MAX)
                .then(|| (seen, it.partition.clone(), tracker))
        };
        let mut stale: Vec<_> =
            status.partitions.iter().filter(is_unfetched).filter_map(stale).collect();
        stale.sort_by_key(|(seen, ..)| *seen);
        let lookups = stale.iter().take(LOOKUPS_MAX).map(|(seen, place, tracker)| async move {
            let end = client.offset_for(place, Position::Latest, *isolation).await;
            let mut progress = tracker.lock();
            if let Some(end) = end.ok().filter(|_| progress.end_seen() == *seen) {
                progress.ends_at(end, None);
            }
        });
        // A partition without a leader must not hold up the next round.
        let _ = tokio::time::timeout(END_AGE_MAX, join_all(Vec::from_iter(lookups))).await;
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
        isolation: Isolation,
    ) -> Self {
        let (client, store, polled) = (client.clone(), store.clone(), Arc::clone(polled));
        let shared =
            Shared { client, store, committer, polled, isolation, state: Mutex::default() };
        Self { monitor: Monitor(Arc::new(shared)), watcher: None }
    }

    pub(super) fn publish(&self, group: GroupState, subscribed: &Arc<BTreeSet<String>>) {
        let mut state = self.monitor.state();
        state.group = group;
        state.subscribed.clone_from(subscribed);
        if group == GroupState::Rebalancing {
            state.rebalancing_since.get_or_insert_with(Instant::now);
        } else {
            (state.rebalancing_since, state.group_error) = (None, None);
        }
    }

    /// Counts the stall of the partitions that are about to be lost towards the rebalance that follows.
    pub(super) fn keep_stall(&self) {
        let trackers = self.monitor.0.store.all();
        let since = trackers.iter().filter_map(|(_, tracker)| tracker.lock().stalled_since).min();
        let mut state = self.monitor.state();
        state.rebalancing_since = state.rebalancing_since.or(since);
    }

    /// Shows why a rebalance has failed, until one succeeds.
    pub(super) fn rebalance_failed(&self, error: &Error) {
        self.monitor.state().group_error = Some(error.clone());
    }

    /// Starts the periodic checks, unless they are running.
    pub(super) fn watch(&mut self) {
        if self.watcher.as_ref().is_none_or(AbortHandle::is_finished) {
            let shared = Arc::downgrade(&self.monitor.0);
            let checks = async move {
                tokio::join!(watch_brokers(&shared), watch_partitions(&shared));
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

async fn watch_brokers(shared: &Weak<Shared>) {
    while let Some(monitor) = next_tick(shared).await {
        monitor.check_topics().await;
        monitor.check_ends().await;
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
