//! The brokers that a consumer fetches from: which partitions each serves, and whether a Fetch is in flight to it.
//!
//! Invariants:
//! - A partition has at most one source. A request in flight to its previous one may still return records.
//! - A request owns its broker's session and connection. Changes wait here until it has ended.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::request::Asked;
use super::session::{NO_SESSION, Session, closing};
use crate::cluster::{BrokerId, Cluster, Dedicated};
use crate::{Result, TopicPartition};

/// How long the brokers have to close the sessions. They evict one that stays open when they need its slot.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// It makes 4 KiB of the default response limit.
const HALVINGS_MAX: u32 = 12;

/// What a request takes along and brings back.
#[derive(Debug, Default)]
pub(super) struct Channel {
    pub(super) session: Session,
    pub(super) connection: Option<Dedicated>,
    /// How often the response limit is halved, so that a response arrives within the request timeout on a slow network.
    halvings: u32,
}

impl Channel {
    pub(super) fn limit(&self, bytes_max: i32) -> i32 {
        (bytes_max >> self.halvings).max(bytes_max.min(1))
    }

    pub(super) fn timed_out(&mut self) {
        self.halvings = (self.halvings + 2).min(HALVINGS_MAX);
    }

    /// Notes a response, of which one twice as large would have been in time too.
    pub(super) fn was_quick(&mut self) {
        self.halvings = self.halvings.saturating_sub(1);
    }
}

#[derive(Debug)]
struct Source {
    /// `None` while a request is in flight.
    idle: Option<Box<Channel>>,
    /// As of the last response.
    session_id: i32,
    /// The changes since the request in flight was sent.
    pending: BTreeMap<TopicPartition, Option<Asked>>,
}

#[derive(Debug, Default)]
pub(super) struct Sources {
    brokers: BTreeMap<BrokerId, Source>,
    placed: HashMap<TopicPartition, BrokerId>,
}

impl Sources {
    /// Sets where a partition is fetched, if at all.
    pub(super) fn set(&mut self, place: TopicPartition, target: Option<(BrokerId, Asked)>) {
        let broker = target.as_ref().map(|(broker, _)| *broker);
        let old = match broker {
            Some(broker) => self.placed.insert(place.clone(), broker),
            None => self.placed.remove(&place),
        };
        if let Some(old) = old.filter(|old| Some(*old) != broker) {
            self.change(old, place.clone(), None);
        }
        if let Some((broker, asked)) = target {
            self.change(broker, place, Some(asked));
        }
    }

    fn change(&mut self, broker: BrokerId, place: TopicPartition, asked: Option<Asked>) {
        let source = self.brokers.entry(broker).or_insert_with(|| Source {
            idle: Some(Box::default()),
            session_id: NO_SESSION,
            pending: BTreeMap::new(),
        });
        match &mut source.idle {
            Some(channel) => channel.session.set(place, asked),
            None => drop(source.pending.insert(place, asked)),
        }
    }

    /// Whether the partition is now fetched from another broker than this one.
    pub(super) fn has_left(&self, place: &TopicPartition, broker: BrokerId) -> bool {
        self.placed.get(place).is_some_and(|source| *source != broker)
    }

    /// Takes the channel of a broker that has partitions to fetch and no request in flight.
    pub(super) fn take_ready(&mut self) -> Option<(BrokerId, Box<Channel>)> {
        self.brokers.iter_mut().find_map(|(broker, source)| {
            Some((*broker, source.idle.take_if(|channel| channel.session.len() > 0)?))
        })
    }

    /// Returns the channel of a request that has ended.
    pub(super) fn put_back(&mut self, broker: BrokerId, mut channel: Box<Channel>) {
        let source = self.brokers.get_mut(&broker);
        let Some(source) = source.filter(|source| source.idle.is_none()) else { return };
        for (place, asked) in std::mem::take(&mut source.pending) {
            channel.session.set(place, asked);
        }
        (source.session_id, source.idle) = (channel.session.id(), Some(channel));
    }

    pub(super) fn has_sessions(&self) -> bool {
        self.brokers.values().any(|source| source.session_id != NO_SESSION)
    }

    /// Closes the sessions, as far as the brokers respond in time.
    pub(super) async fn close(self, cluster: Arc<Cluster>) {
        let mut requests = Vec::new();
        for (broker, source) in self.brokers {
            if source.session_id != NO_SESSION {
                requests.push(source.close(broker, &cluster));
            }
        }
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, join_all(requests)).await;
    }
}

impl Source {
    async fn close(self, broker: BrokerId, cluster: &Cluster) -> Result<()> {
        let own = self.idle.and_then(|channel| channel.connection).filter(Dedicated::is_usable);
        let connection = match &own {
            Some(own) => Arc::clone(&own.connection),
            None => cluster.connection(broker).await?,
        };
        connection.submit(&closing(self.session_id), Duration::ZERO)?.body().await.map(drop)
    }
}
