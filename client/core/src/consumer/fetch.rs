//! Keeps fetching all assigned partitions, from all leaders at once, until enough is buffered.
//!
//! Invariants:
//! - At most one Fetch per broker is in flight.
//! - Whoever changes a partition's state calls [`Fetcher::touch`]. Only such partitions are planned again, and all of them when
//!   the metadata changes, so the cost of a round does not depend on the idle ones.
//!
//! Not here: one partition's next step (`fetch/plan.rs`), sessions (`fetch/session.rs`), the request and its response
//! (`fetch/request.rs`), and what follows from that (`fetch/results.rs`).

mod agenda;
mod plan;
mod request;
mod results;
mod session;
mod sources;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tracing::Instrument;

use self::agenda::Agenda;
use self::request::Fetch;
pub(super) use self::request::Fetched;
use self::sources::{Channel, Sources};
use super::{Consumer, Event, Start, TopicPartition};
use crate::cluster::{BrokerId, Cluster, EPOCH_WAIT, Scope, Topic};
use crate::task::Task;
use crate::{Client, Isolation, Position, Result, logging};

/// How long a broker may hold a Fetch that leaves out a partition whose stream is full, and may soon need more.
const CATCH_UP_WAIT: Duration = Duration::from_millis(50);
/// A seek or a new partition waits for the Fetch in flight. Repeating one that waits for any record changes no result.
const EMPTY_WAIT_MAX: Duration = Duration::from_secs(1);
/// The same if it waits for `bytes_min`.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The state of a consumer's fetches.
#[derive(Debug, Default)]
pub(super) struct Fetcher {
    agenda: Agenda,
    sources: Sources,
    /// Partitions whose stream is missing or full, with the broker that has more of them. They are planned in every round.
    backlogged: BTreeMap<TopicPartition, Option<BrokerId>>,
    /// Of the metadata with which the partitions were planned.
    metadata_version: u64,
    stale: BTreeSet<Arc<str>>,
    /// Those of the stale topics about which several brokers are to be asked.
    doubted: HashSet<Arc<str>>,
    refreshing: HashSet<Arc<str>>,
    /// When a wait for current metadata was last logged.
    warned: Option<tokio::time::Instant>,
    /// Set by the first round.
    started: Option<Started>,
}

#[derive(Debug)]
struct Started {
    cluster: Arc<Cluster>,
    /// It ends only with the runtime, and so with the requests in flight.
    sentinel: Task<()>,
    /// When the last routine survey began, or else the first round.
    surveyed: tokio::time::Instant,
    survey: Option<Task<()>>,
}

impl Fetcher {
    /// Makes the next [`Consumer::drive`] plan every partition.
    pub(super) fn wake(&mut self) {
        self.agenda.add_all();
    }

    /// Makes the next [`Consumer::drive`] plan this partition, which may no longer be assigned.
    pub(super) fn touch(&mut self, place: &TopicPartition) {
        self.agenda.add(place);
    }

    /// Closes the fetch sessions, within a second. Nothing is fetched afterwards.
    pub(super) fn close(&mut self) -> impl Future<Output = ()> + use<> {
        let (sources, started) = (std::mem::take(&mut self.sources), self.started.take());
        async move {
            if let Some(Started { cluster, .. }) = started {
                sources.close(cluster).await;
            }
        }
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        if self.sources.has_sessions()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(self.close());
        }
    }
}

/// All partitions of a topic, as a range of keys.
fn of_topic(topic: &Arc<str>) -> RangeInclusive<TopicPartition> {
    let place = |partition| TopicPartition::new(Arc::clone(topic), partition);
    place(i32::MIN)..=place(i32::MAX)
}

impl Consumer {
    /// Starts whatever can be started. Returns when to come back if nothing happens before.
    pub(super) fn drive(&mut self, now: Instant) -> Option<Instant> {
        if self.fetcher.started.as_ref().is_none_or(|started| started.sentinel.is_finished()) {
            self.start_fetching();
        }
        self.plan_due(now);
        // Waiting for buffer space avoids a small Fetch after each batch that the application takes.
        let limit = self.config.prefetch_bytes_max;
        let fetch_bytes = usize::try_from(self.config.bytes_max).unwrap_or(0).min(limit / 2);
        let is_full = self.buffer.ready_bytes >= (limit - fetch_bytes).max(1);
        while !is_full && let Some((broker, channel)) = self.fetcher.sources.take_ready() {
            self.ask(broker, channel);
            self.survey_if_aged();
        }
        self.refresh_stale();
        self.fetcher.agenda.next(now)
    }

    /// Begins on the current runtime. The requests of an earlier one, which has shut down, will never end.
    fn start_fetching(&mut self) {
        let cluster = Arc::clone(self.client.cluster());
        let sentinel = Task::spawn(std::future::pending());
        let surveyed = tokio::time::Instant::now();
        self.fetcher.started = Some(Started { cluster, sentinel, surveyed, survey: None });
        self.fetcher.sources = Sources::default();
        self.fetcher.refreshing.clear();
        self.fetcher.wake();
        for assigned in self.assigned.values_mut() {
            if let Start::LookingUp(at) = assigned.start {
                assigned.start = Start::LookUp(at);
            }
        }
    }

    fn plan_due(&mut self, now: Instant) {
        let (fetcher, version) = (&mut self.fetcher, self.client.cluster().metadata_version());
        if std::mem::replace(&mut fetcher.metadata_version, version) != version {
            fetcher.wake();
        }
        std::mem::take(&mut fetcher.backlogged).keys().for_each(|place| fetcher.touch(place));
        let mut topic = None::<Arc<Topic>>;
        for place in fetcher.agenda.take(now, self.assigned.keys()) {
            if topic.as_ref().is_none_or(|topic| *topic.name != *place.topic) {
                topic = self.client.cluster().cached(&place.topic);
            }
            let target = self.plan(&place, topic.as_deref(), now);
            self.fetcher.sources.set(place, target);
        }
    }

    fn ask(&mut self, broker: BrokerId, channel: Box<Channel>) {
        let config = &self.config;
        let is_backlogged = self.fetcher.backlogged.values().any(|source| *source == Some(broker));
        let wait_limit = match config.bytes_min {
            _ if is_backlogged => CATCH_UP_WAIT,
            ..=1 => EMPTY_WAIT_MAX,
            _ => WAIT_MAX,
        };
        let free_bytes = config.prefetch_bytes_max.saturating_sub(self.buffer.ready_bytes).max(1);
        let partitions = channel.session.len();
        let span = logging::debug_span!("fetch", broker = broker.0, partitions);
        let fetch = Fetch {
            broker,
            wait: config.wait_max.min(wait_limit),
            bytes_min: config.bytes_min,
            bytes_max: config.bytes_max.min(i32::try_from(free_bytes).unwrap_or(i32::MAX)),
            partition_bytes_max: config.partition_bytes_max,
            isolation: config.isolation,
            rack: config.rack.clone().unwrap_or_default(),
        };
        let cluster = Arc::clone(self.client.cluster());
        let fetching = async move { Event::Fetched(fetch.run(&cluster, channel).await) };
        self.tasks.spawn(fetching.instrument(span));
    }

    /// Checks the leaders every `metadata_age_max`. A deposed one gives no error; it only has no new records.
    fn survey_if_aged(&mut self) {
        let Some(started) = &mut self.fetcher.started else { return };
        if started.surveyed.elapsed() < started.cluster.config.metadata_age_max.max(EPOCH_WAIT) {
            return;
        }
        let mut topics: Vec<_> = self.assigned.keys().map(|it| Arc::clone(&it.topic)).collect();
        topics.dedup();
        let cluster = Arc::clone(&started.cluster);
        started.surveyed = tokio::time::Instant::now();
        started.survey = Some(Task::spawn(async move {
            cluster.survey(&topics).await;
            Ok(())
        }));
    }

    /// Refreshes the metadata of topics that had errors, and checks that the application's own partitions exist.
    fn refresh_stale(&mut self) {
        for topic in std::mem::take(&mut self.fetcher.stale) {
            if !self.fetcher.refreshing.insert(Arc::clone(&topic)) {
                continue;
            }
            let is_doubted = self.fetcher.doubted.remove(&topic);
            let mut numbers = self.assigned.range(of_topic(&topic)).map(|(it, _)| it.partition);
            let extremes = [numbers.next(), numbers.next_back()].into_iter().flatten();
            let checked: Vec<_> = extremes.filter(|_| !self.is_subscribed()).collect();
            let cluster = Arc::clone(self.client.cluster());
            self.tasks.spawn(async move {
                let mut result = cluster.refresh(Scope::Existing(&topic)).await;
                if is_doubted && result.is_ok() {
                    cluster.survey(std::slice::from_ref(&topic)).await;
                }
                for partition in checked {
                    if result.is_ok() {
                        result = cluster.topic_with(&topic, partition).await.map(drop);
                    }
                }
                Event::Refreshed { topic, result }
            });
        }
    }
}

async fn look_up(
    client: Client,
    place: TopicPartition,
    at: Position,
    isolation: Isolation,
    wants_new: bool,
) -> Event {
    let result = if wants_new {
        new_since(&client, &place, at, isolation).await
    } else {
        client.offset_for(&place, at, isolation).await
    };
    Event::Found { place, at, result }
}

/// Where the records since a subscription begin. For a time, that is the end if timestamps from the future hide which are new.
pub(super) async fn new_since(
    client: &Client,
    place: &TopicPartition,
    at: Position,
    isolation: Isolation,
) -> Result<i64> {
    /// How far the clock of a producer may be ahead.
    const SKEW_MS: i64 = 1000;
    if !matches!(at, Position::Timestamp(_)) {
        return client.offset_for(place, at, isolation).await;
    }
    let end = client.offset_for(place, Position::Latest, isolation).await?;
    let future = Position::Timestamp(crate::record::now_ms() + SKEW_MS);
    if client.offset_for(place, future, isolation).await? < end {
        return Ok(end);
    }
    Ok(client.offset_for(place, at, isolation).await?.min(end))
}
