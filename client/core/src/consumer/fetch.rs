//! Decides what to fetch: all assigned partitions, from all leaders at once, until enough is buffered.
//!
//! Invariant: at most one Fetch per broker is in flight, and at most one per partition whose response counts.
//!
//! Not here: the request and its response (`fetch/request.rs`), and what follows from that (`fetch/results.rs`).

mod request;
mod results;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tracing::Instrument;
use uuid::Uuid;

pub(super) use self::request::Fetched;
use self::request::{Asked, Fetch};
use super::{Assigned, Consumer, Event, Reason, Start, TopicPartition};
use crate::cluster::{BrokerId, Cluster, Dedicated, Scope, Topic};
use crate::{Client, Isolation, Position, Result, logging};

/// How long a broker may hold a Fetch that leaves out a partition whose stream is full, and may soon need more.
const CATCH_UP_WAIT: Duration = Duration::from_millis(50);
/// The backoff doubles only this often while a partition has no leader, because it adds to the time of a failover.
const LEADERLESS_FAILURES_MAX: u32 = 3;

/// The state of a consumer's fetches.
#[derive(Debug, Default)]
pub(super) struct Fetcher {
    /// The connections that have no Fetch in flight.
    connections: HashMap<BrokerId, Dedicated>,
    busy: HashSet<BrokerId>,
    stale: HashSet<Arc<str>>,
    refreshing: HashSet<Arc<str>>,
    turn: usize,
    /// What the last [`Consumer::drive`] found, unless something has changed since.
    settled: Option<Round>,
}

impl Fetcher {
    /// Makes the next [`Consumer::drive`] look at every partition.
    pub(super) fn wake(&mut self) {
        self.settled = None;
    }
}

#[derive(Debug, Clone, Copy)]
struct Round {
    is_full: bool,
    wake: Option<Instant>,
}

impl Round {
    fn wake_at(&mut self, at: Instant) {
        self.wake = Some(self.wake.map_or(at, |wake| wake.min(at)));
    }
}

/// What the next requests ask for.
#[derive(Default)]
struct Plan {
    asks: HashMap<BrokerId, Vec<Asked>>,
    /// Brokers with a partition whose stream is full.
    backlogged: HashSet<BrokerId>,
    /// Partitions whose topic has been deleted and created again.
    recreated: Vec<TopicPartition>,
}

impl Consumer {
    /// Starts whatever can be started. Returns when to come back if nothing happens before.
    pub(super) fn drive(&mut self, now: Instant) -> Option<Instant> {
        // Waiting for room avoids a small Fetch after each batch that the application takes.
        let limit = self.config.prefetch_bytes_max;
        let room = usize::try_from(self.config.bytes_max).unwrap_or(0).min(limit / 2);
        let is_full = self.buffer.ready_bytes >= (limit - room).max(1);
        if let Some(last) = self.fetcher.settled
            && last.is_full == is_full
            && last.wake.is_none_or(|wake| wake > now)
        {
            return last.wake;
        }
        let mut round = Round { is_full, wake: None };
        let plan = self.plan(now, &mut round);
        for (broker, asked) in plan.asks {
            self.ask(broker, asked, plan.backlogged.contains(&broker));
        }
        for place in &plan.recreated {
            self.recreated(place);
            round.wake_at(now);
        }
        self.refresh_stale();
        self.fetcher.settled = Some(round);
        round.wake
    }

    fn plan(&mut self, now: Instant, round: &mut Round) -> Plan {
        let (mut plan, cluster) = (Plan::default(), self.client.cluster());
        let share = self.config.prefetch_bytes_max / self.assigned.len().max(1);
        let mut topic = None::<Arc<Topic>>;
        for (place, assigned) in &mut self.assigned {
            if let Some(at) = assigned.not_before.filter(|at| *at > now) {
                round.wake_at(at);
                continue;
            }
            if let Start::LookUp(at) = assigned.start {
                assigned.start = Start::LookingUp(at);
                let (client, isolation) = (self.client.clone(), self.config.isolation);
                let wants_new = assigned.reason == Reason::NewRecords;
                self.tasks.spawn(look_up(client, place.clone(), at, isolation, wants_new));
            }
            let is_idle = assigned.start == Start::At && assigned.in_flight.is_none();
            if !is_idle || round.is_full || assigned.paused {
                continue;
            }
            if topic.as_ref().is_none_or(|topic| *topic.name != *place.topic) {
                topic = cluster.cached(&place.topic);
            }
            let current_id = topic.as_ref().map_or(Uuid::nil(), |topic| topic.id);
            if assigned.is_id_refused && ![Uuid::nil(), assigned.topic_id].contains(&current_id) {
                plan.recreated.push(place.clone());
                continue;
            }
            let Some(broker) = assigned.source(cluster, topic.as_deref(), place, now) else {
                self.fetcher.stale.insert(Arc::clone(&place.topic));
                assigned.tracker.lock().stalled_since.get_or_insert(now);
                assigned.failures = (assigned.failures + 1).min(LEADERLESS_FAILURES_MAX);
                round.wake_at(
                    *assigned.not_before.insert(now + cluster.config.backoff(assigned.failures)),
                );
                continue;
            };
            if self.fetcher.busy.contains(&broker) {
                continue;
            }
            if self.is_split && !assigned.inlet.as_ref().is_some_and(|inlet| inlet.has_room(share))
            {
                plan.backlogged.insert(broker);
            } else if self.is_tracking && assigned.tracker.lock().is_full() {
                logging::warn!(%place, "fetching is suspended: too many records are not marked as processed");
                round.wake_at(*assigned.not_before.insert(now + cluster.config.backoff_max));
            } else {
                assigned.in_flight = Some(assigned.next);
                plan.asks.entry(broker).or_default().push(Asked {
                    place: place.clone(),
                    topic_id: if assigned.topic_id.is_nil() {
                        current_id
                    } else {
                        assigned.topic_id
                    },
                    offset: assigned.next,
                    last_epoch: assigned.last_epoch,
                    gaps_until: assigned.gaps_until,
                    is_follower: assigned.follower.is_some(),
                });
            }
        }
        plan
    }

    fn ask(&mut self, broker: BrokerId, mut asked: Vec<Asked>, is_backlogged: bool) {
        // Brokers fill their response in the order asked, so the order must vary.
        self.fetcher.turn = self.fetcher.turn.wrapping_add(1);
        let turns = self.fetcher.turn % asked.len();
        asked.rotate_left(turns);
        let config = &self.config;
        let room = config.prefetch_bytes_max.saturating_sub(self.buffer.ready_bytes).max(1);
        let span = logging::debug_span!("fetch", broker = broker.0, partitions = asked.len());
        let fetch = Fetch {
            broker,
            asked,
            wait: if is_backlogged { config.wait_max.min(CATCH_UP_WAIT) } else { config.wait_max },
            bytes_min: config.bytes_min,
            bytes_max: config.bytes_max.min(i32::try_from(room).unwrap_or(i32::MAX)),
            partition_bytes_max: config.partition_bytes_max,
            isolation: config.isolation,
            rack: config.rack.clone().unwrap_or_default(),
        };
        self.fetcher.busy.insert(broker);
        let connection = self.fetcher.connections.remove(&broker);
        let cluster = Arc::clone(self.client.cluster());
        let fetching = async move { Event::Fetched(fetch.run(&cluster, connection).await) };
        self.tasks.spawn(fetching.instrument(span));
    }

    /// Refreshes the metadata of topics that had errors, and checks that the application's own partitions exist.
    fn refresh_stale(&mut self) {
        for topic in std::mem::take(&mut self.fetcher.stale) {
            if !self.fetcher.refreshing.insert(Arc::clone(&topic)) {
                continue;
            }
            let of_topic = self.assigned.keys().filter(|place| place.topic == topic);
            let mut numbers = of_topic.map(|place| place.partition);
            let extremes = [numbers.next(), numbers.next_back()].into_iter().flatten();
            let checked: Vec<_> = extremes.filter(|_| !self.is_subscribed()).collect();
            let cluster = Arc::clone(self.client.cluster());
            self.tasks.spawn(async move {
                let mut result = cluster.refresh(Scope::Existing(&topic)).await;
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

impl Assigned {
    /// The broker to be read: a follower that the leader named, or the leader.
    fn source(
        &mut self,
        cluster: &Cluster,
        topic: Option<&Topic>,
        place: &TopicPartition,
        now: Instant,
    ) -> Option<BrokerId> {
        self.follower =
            self.follower.filter(|(broker, until)| *until > now && cluster.lists(*broker));
        let follower = self.follower.map(|(broker, _)| broker);
        follower.or_else(|| topic?.partitions.get(usize::try_from(place.partition).ok()?)?.leader)
    }
}
