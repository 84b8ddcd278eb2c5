//! Asks other brokers before believing that a topic or partition does not exist: one broker's metadata may lag.
//!
//! Invariants:
//! - Any broker that knows the topic is believed, unless this client has deleted that topic id.
//! - A missing topic is still reported in bounded time, also while brokers are down.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use tokio::time::{sleep, timeout};

use super::{BrokerId, Cluster, Scope, Topic, metadata_request};
use crate::connection::Connection;
use crate::{Error, ErrorCode, Result};

/// Other brokers that are asked.
const BROKERS_MAX: usize = 4;
/// The time for their responses, including new connections.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// Further requests, each after a backoff, for a topic that existed when it was last asked for.
const RETRIES: u32 = 3;

/// The least that a response must list to be believed at once.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) topic: &'a str,
    pub(super) partitions: usize,
}

impl Wanted<'_> {
    fn is_missing_in(self, topic: &MetadataResponseTopic) -> bool {
        match ErrorCode::try_from_code(topic.error_code) {
            None => topic.partitions.len() < self.partitions,
            Some(code) => code == ErrorCode::UnknownTopicOrPartition,
        }
    }
}

impl Cluster {
    /// The topic, with fresh metadata if the cache lacks the partition.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`], and those of the connection.
    pub(crate) async fn topic_with(
        self: &Arc<Self>,
        topic: &str,
        partition: i32,
    ) -> Result<Arc<Topic>> {
        let mut known = self.topic(Scope::Existing(topic)).await?;
        let index = usize::try_from(partition).ok();
        if let Some(index) = index.filter(|index| *index >= known.partitions.len()) {
            self.refresh_wanting(Scope::Existing(topic), index + 1).await?;
            known = self.topic(Scope::Existing(topic)).await?;
        }
        let count = known.partitions.len();
        if index.is_none_or(|index| index >= count) {
            return Err(Error::UnknownPartition { topic: topic.to_owned(), partition, count });
        }
        Ok(known)
    }

    /// `response`, or one that has what it lacks. `asked` is the connection that it came from.
    pub(super) async fn verify(
        &self,
        response: MetadataResponse,
        asked: &Connection,
        wanted: Wanted<'_>,
    ) -> MetadataResponse {
        if !response.topics.iter().any(|topic| wanted.is_missing_in(topic)) {
            return response;
        }
        let has_vanished =
            self.cached(wanted.topic).is_some_and(|old| old.partitions.len() >= wanted.partitions);
        let retries = if has_vanished { RETRIES } else { 0 };
        // Boxed, so that this rare path does not enlarge the future of every refresh.
        let better = timeout(WAIT_MAX, Box::pin(self.ask_around(asked, wanted, retries))).await;
        better.ok().flatten().unwrap_or(response)
    }

    async fn ask_around(
        &self,
        asked: &Connection,
        wanted: Wanted<'_>,
        retries: u32,
    ) -> Option<MetadataResponse> {
        let mut others = FuturesUnordered::new();
        // The bootstrap address of a single broker may differ from its advertised one.
        let has_others = self.state().addresses.len() > 1;
        for broker in self.others(asked.address()).into_iter().filter(|_| has_others) {
            others.push(self.ask_broker(broker, wanted));
        }
        while let Some(response) = others.next().await {
            if response.is_some() {
                return response;
            }
        }
        for failures in 1..=retries {
            sleep(self.config.backoff(failures)).await;
            if let Some(response) = self.ask(asked, wanted).await {
                return Some(response);
            }
        }
        None
    }

    /// The brokers to ask: the controller first, whose metadata is the newest.
    pub(super) fn others(&self, asked: &str) -> Vec<BrokerId> {
        let state = self.state();
        let others = state.addresses.iter().filter(|(_, address)| *address != asked);
        let mut brokers: Vec<BrokerId> = others.map(|(broker, _)| *broker).collect();
        brokers.sort_by_key(|broker| (Some(*broker) != state.controller, *broker));
        brokers.truncate(BROKERS_MAX);
        brokers
    }

    async fn ask_broker(&self, broker: BrokerId, wanted: Wanted<'_>) -> Option<MetadataResponse> {
        let connection = self.connection(broker).await.ok()?;
        self.ask(&connection, wanted).await
    }

    /// The broker's response, if it has what is wanted or is creating the topic.
    async fn ask(&self, connection: &Connection, wanted: Wanted<'_>) -> Option<MetadataResponse> {
        let request = metadata_request(Scope::Existing(wanted.topic));
        let response = connection.call(&request).await.ok()?;
        let topic = response.topics.first()?;
        let code = ErrorCode::try_from_code(topic.error_code);
        let exists = matches!(code, None | Some(ErrorCode::LeaderNotAvailable))
            && !wanted.is_missing_in(topic)
            && !self.state().deleted.contains(&topic.topic_id);
        exists.then_some(response)
    }
}
