//! Leader epochs in the metadata cache (KIP-320), and the leaders that Fetch and Produce responses name (KIP-951).
//!
//! Invariants:
//! - The cached epoch of a partition does not fall while its topic keeps its id: a deposed leader still reports itself.
//! - The exception is a cluster that was rolled back. Its epochs are accepted once it has reported only older ones for
//!   [`EPOCH_WAIT`], and a majority of the surveyed brokers agrees. Otherwise every request would be refused for ever.
//!
//! Not here: the epochs of a consumer's positions (`consumer/fetch/plan.rs`).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use kafka_protocol::messages::{ListOffsetsRequest, MetadataResponse};
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use super::{BrokerId, Cluster, Scope, State, Topic, format_address, metadata_request, read_topic};
use crate::connection::Connection;
use crate::{ErrorCode, TopicPartition, logging};

/// A leader epoch that is not known.
pub(crate) const NO_EPOCH: i32 = -1;
/// How long an epoch may be missing from the metadata before it counts as one that this cluster never had. It is over twice
/// Kafka's `broker.session.timeout.ms`, and below the default request timeout.
pub(crate) const EPOCH_WAIT: Duration = Duration::from_secs(20);
/// The time for the responses of a survey, including new connections.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

/// The leader that a broker has named in refusing a request.
#[derive(Debug)]
pub(crate) struct Hint {
    pub(crate) place: TopicPartition,
    /// Nil if the request named the topic.
    pub(crate) topic_id: Uuid,
    pub(crate) leader: BrokerId,
    pub(crate) epoch: i32,
}

impl Hint {
    /// Whether a partition with this error code can have a hint.
    pub(crate) fn comes_with(code: i16) -> bool {
        let code = ErrorCode::try_from_code(code);
        matches!(code, Some(ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch))
    }
}

/// What a majority of the surveyed brokers has reported of a topic.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Confirmation {
    pub(crate) topic_id: Uuid,
    /// When the survey began.
    pub(crate) at: Instant,
}

impl Topic {
    /// The leader epoch of a partition, or [`NO_EPOCH`].
    pub(crate) fn leader_epoch(&self, partition: i32) -> i32 {
        let epoch = usize::try_from(partition).ok().and_then(|at| self.leader_epochs.get(at));
        epoch.map_or(NO_EPOCH, |epoch| NO_EPOCH.max(*epoch))
    }

    /// Takes the partitions for which `known`, the same topic, has a later epoch, and those that only it has. Returns whether
    /// that replaced an epoch other than [`NO_EPOCH`].
    pub(super) fn keep_newer(&mut self, known: &Self) -> bool {
        let mut is_outdated = false;
        let reported = self.partitions.iter_mut().zip(&mut self.leader_epochs);
        let newest = known.partitions.iter().zip(&known.leader_epochs);
        for ((partition, epoch), (newer, newer_epoch)) in reported.zip(newest) {
            if *epoch < *newer_epoch {
                is_outdated |= *epoch >= 0;
                partition.clone_from(newer);
                *epoch = *newer_epoch;
            }
        }
        let count = self.partitions.len();
        self.partitions.extend(known.partitions.iter().skip(count).cloned());
        self.leader_epochs.extend(known.leader_epochs.iter().skip(count));
        is_outdated
    }
}

impl State {
    fn add_address(&mut self, broker: BrokerId, address: String) {
        if self.addresses.get(&broker) != Some(&address) {
            let mut addresses = self.addresses.clone();
            addresses.insert(broker, address);
            self.learn_addresses(addresses);
        }
    }

    /// Adds the leaders of outdated topics to the `addresses` of a response: a stale broker may not list them yet.
    pub(super) fn keep_newer_leaders(&self, addresses: &mut HashMap<BrokerId, String>) {
        let topics = self.outdated.keys().filter_map(|name| self.topics.get(name));
        for leader in topics.flat_map(|topic| &topic.partitions).filter_map(|it| it.leader) {
            if let Some(address) = self.addresses.get(&leader) {
                addresses.entry(leader).or_insert_with(|| address.clone());
            }
        }
    }

    fn follow(&mut self, hint: &Hint, address: Option<&String>) {
        let Some(topic) = self.topics.get_mut(&*hint.place.topic) else { return };
        let index = usize::try_from(hint.place.partition).ok();
        let Some(index) = index.filter(|index| *index < topic.partitions.len()) else { return };
        let is_newer = hint.epoch > topic.leader_epoch(hint.place.partition)
            && (hint.topic_id.is_nil() || hint.topic_id == topic.id);
        let is_reachable = address.is_some() || self.addresses.contains_key(&hint.leader);
        if !is_newer || !is_reachable || hint.leader.0 < 0 {
            return;
        }
        let topic = Arc::make_mut(topic);
        topic.partitions[index].leader = Some(hint.leader);
        topic.leader_epochs[index] = hint.epoch;
        self.version += 1;
        if let Some(address) = address {
            self.add_address(hint.leader, address.clone());
        }
    }

    fn is_rolled_back(&self, topic: &str) -> bool {
        self.outdated.get(topic).is_some_and(|since| since.elapsed() >= EPOCH_WAIT)
    }

    /// Takes the newer leaders of one response of a survey, and returns its topics.
    fn hear(&mut self, response: MetadataResponse) -> Vec<Topic> {
        for broker in &response.brokers {
            let id = BrokerId(broker.node_id.0);
            if !self.addresses.contains_key(&id) {
                self.add_address(id, format_address(&broker.host, broker.port));
            }
        }
        let topics: Vec<_> = response.topics.into_iter().flat_map(read_topic).collect();
        for topic in &topics {
            let known = self.topics.get(&topic.name);
            if known.is_some_and(|known| known.id == topic.id && !known.id.is_nil()) {
                self.learn(topic.clone());
            }
        }
        topics
    }

    fn confirm(&mut self, topic: Topic, at: Instant) {
        let (name, topic_id) = (topic.name.clone(), topic.id);
        self.learn(topic.clone());
        if self.is_rolled_back(&name) {
            logging::warn!(
                topic = name,
                "the brokers report lower leader epochs than before; the cluster may have been rolled back"
            );
            self.forget(&name);
            self.learn(topic);
        }
        self.confirmed.insert(name, Confirmation { topic_id, at });
    }
}

impl Cluster {
    /// The cached leader epoch of a partition, or [`NO_EPOCH`].
    pub(crate) fn leader_epoch(&self, topic: &str, partition: i32) -> i32 {
        self.state().topics.get(topic).map_or(NO_EPOCH, |known| known.leader_epoch(partition))
    }

    /// A number that changes whenever a cached topic or address does.
    pub(crate) fn metadata_version(&self) -> u64 {
        self.state().version
    }

    /// Adds the cached leader epochs to a request, so that any other leader refuses it.
    pub(crate) fn with_epochs(
        &self,
        mut request: ListOffsetsRequest,
        connection: &Connection,
    ) -> ListOffsetsRequest {
        for topic in request.topics.iter_mut().filter(|_| connection.has_reliable_epochs()) {
            for asked in &mut topic.partitions {
                asked.current_leader_epoch = self.leader_epoch(&topic.name, asked.partition_index);
            }
        }
        request
    }

    /// Caches the hinted leaders that are newer than the known ones. `endpoints` has the id, host and port of each.
    pub(crate) fn follow_hints<'a>(
        &self,
        hints: &[Hint],
        endpoints: impl Iterator<Item = (i32, &'a str, i32)>,
    ) {
        if hints.is_empty() {
            return;
        }
        let addresses: BTreeMap<_, _> = endpoints
            .filter(|(_, host, port)| !host.is_empty() && *port > 0)
            .map(|(id, host, port)| (BrokerId(id), format_address(host, port)))
            .collect();
        let mut state = self.state();
        hints.iter().for_each(|hint| state.follow(hint, addresses.get(&hint.leader)));
    }

    /// The last survey in which a majority agreed on the topic.
    pub(crate) fn confirmation(&self, topic: &str) -> Option<Confirmation> {
        self.state().confirmed.get(topic).copied()
    }

    /// Asks several brokers about `topics` and caches the newest leaders. A refresh may ask the same stale broker every time.
    pub(crate) fn survey<'a>(&'a self, topics: &'a [Arc<str>]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let (began, request) = (Instant::now(), &metadata_request(Scope::Names(topics)));
            let mut asking = FuturesUnordered::new();
            for broker in self.others("") {
                asking.push(async move { self.connection(broker).await?.call(request).await });
            }
            let majority = asking.len() / 2 + 1;
            let mut votes = BTreeMap::<(String, Uuid), (usize, Topic)>::new();
            while let Ok(Some(response)) = timeout_at(began + SURVEY_TIMEOUT, asking.next()).await {
                let Ok(response) = response else { continue };
                let reported = self.state().hear(response);
                for topic in reported {
                    let key = (topic.name.clone(), topic.id);
                    let (count, newest) = votes.entry(key).or_insert_with(|| (0, topic.clone()));
                    newest.keep_newer(&topic);
                    *count += 1;
                }
            }
            let mut state = self.state();
            for (_, topic) in votes.into_values().filter(|(count, _)| *count >= majority) {
                state.confirm(topic, began);
            }
        })
    }

    /// Surveys the topics of which brokers have long reported older epochs than the cached ones.
    pub(super) async fn check_for_rollback(&self) {
        let topics: Vec<Arc<str>> = {
            let state = self.state();
            let overdue = state.outdated.keys().filter(|name| state.is_rolled_back(name));
            overdue.map(|name| Arc::from(name.as_str())).collect()
        };
        if topics.is_empty() {
            return;
        }
        self.survey(&topics).await;
        // Without a majority, the next survey is due after another wait.
        let mut state = self.state();
        for topic in &topics {
            state.outdated.remove(&**topic);
        }
    }
}
