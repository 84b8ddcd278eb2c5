//! The client's metadata cache and its shared connections.
//!
//! Invariants:
//! - The cache may be stale. A caller that learns so from a broker calls [`Cluster::refresh`].
//! - No lock is held while waiting for the network.
//!
//! Not here: choosing a connection (`connections.rs`), coordinators (`route.rs`), brokers that lag (`lag.rs`) or are silent
//! (`silence.rs`), leader epochs (`epochs.rs`), and retries (`retry` in `client.rs`, and the producer's and consumer's loops).

mod connections;
mod epochs;
mod lag;
mod route;
mod silence;

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;
use uuid::Uuid;

pub(crate) use self::connections::Dedicated;
use self::epochs::Confirmation;
pub(crate) use self::epochs::{EPOCH_WAIT, Hint, NO_EPOCH};
use self::lag::Wanted;
#[cfg(feature = "admin")]
pub(crate) use self::route::Watched;
pub(crate) use self::route::{Coordinating, Route};
pub(crate) use self::silence::{OVERDUE, PROBE_INTERVAL, REPLACED, is_replaced};
use crate::config::Config;
use crate::connection::Connection;
use crate::error::About;
use crate::metrics::Observer;
use crate::reach::Reach;
use crate::task::SingleFlight;
use crate::{Error, ErrorCode, Result, Security};

/// Deleted topics whose ids are remembered.
const DELETED_MAX: usize = 256;
/// The age up to which metadata counts as current, where a stale topic would misplace records or offsets.
pub(crate) const CURRENT: Duration = Duration::from_secs(1);

/// The number of a broker in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BrokerId(pub i32);

/// A topic as the brokers describe it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Another one when it is deleted and made again; nil from brokers before Kafka 2.8.
    pub(crate) id: Uuid,
    /// Whether it belongs to the brokers themselves.
    pub internal: bool,
    /// Its partitions, in the order of their numbers.
    pub partitions: Vec<Partition>,
    /// Of each partition, which counts its leaders; -1 from brokers before Kafka 2.1.
    leader_epochs: Vec<i32>,
}

impl Topic {
    /// Its id: another one when the topic is deleted and made again. `None` from brokers before Kafka 2.8.
    #[must_use]
    pub fn id(&self) -> Option<String> {
        (!self.id.is_nil()).then(|| self.id.to_string())
    }
}

/// A partition as the brokers describe it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partition {
    /// Its number, counted from 0.
    pub number: i32,
    /// The broker that takes its reads and writes; none during an election.
    pub leader: Option<BrokerId>,
    /// The brokers that hold a copy.
    pub replicas: Vec<BrokerId>,
    /// Those of them that are up to date.
    pub in_sync: Vec<BrokerId>,
}

#[cfg(test)]
impl Topic {
    /// A topic whose partitions have these leaders.
    pub(crate) fn of(name: &str, leaders: &[Option<BrokerId>]) -> Self {
        let partition = |(number, leader): (i32, &Option<BrokerId>)| Partition {
            number,
            leader: *leader,
            replicas: Vec::new(),
            in_sync: Vec::new(),
        };
        let partitions = (0..).zip(leaders).map(partition).collect();
        let leader_epochs = vec![-1; leaders.len()];
        Self { name: name.to_owned(), id: Uuid::nil(), internal: false, partitions, leader_epochs }
    }
}

/// Which topics to ask about.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Scope<'a> {
    /// Every topic there is.
    All,
    /// One topic; the broker may create it if that is its way.
    OrCreate(&'a str),
    /// One topic, if it exists.
    Existing(&'a str),
    /// Those of these ids that exist.
    Ids(&'a [Uuid]),
    /// Those of these names that exist.
    Names(&'a [Arc<str>]),
}

/// The cluster as this client sees it.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) config: Config,
    pub(crate) security: Security,
    pub(crate) reach: Arc<Reach>,
    state: Arc<Mutex<State>>,
    /// Shared connections that are being opened.
    openings: SingleFlight<(BrokerId, String), Arc<Connection>>,
    /// Topics that are being looked up, and whether they may be created.
    lookups: SingleFlight<(String, bool), ()>,
}

#[derive(Debug, Default)]
struct State {
    addresses: HashMap<BrokerId, String>,
    connections: HashMap<BrokerId, Arc<Connection>>,
    /// Shared connections that were replaced while a request blocked them.
    displaced: Vec<(BrokerId, Weak<Connection>)>,
    /// Dedicated connections that were returned, and when.
    spares: HashMap<BrokerId, Vec<(Arc<Connection>, Instant)>>,
    /// When a response from each address was last overdue.
    suspects: HashMap<String, Instant>,
    probes: usize,
    bootstrap: Option<Arc<Connection>>,
    controller: Option<BrokerId>,
    /// Counts what any broker was asked.
    turn: usize,
    topics: HashMap<String, Arc<Topic>>,
    /// When each of `topics` was last described.
    learned: HashMap<String, Instant>,
    /// The names of `topics` by id.
    names: HashMap<Uuid, Arc<str>>,
    /// The ids of the topics that this client deleted last, which a lagging broker may still list.
    deleted: VecDeque<Uuid>,
    /// Since when every response about one of `topics` has had an older leader epoch than the cache.
    outdated: BTreeMap<String, Instant>,
    /// The last successful survey of each of `topics`.
    confirmed: HashMap<String, Confirmation>,
    /// Counts the changes of `topics` and `addresses`.
    version: u64,
}

impl State {
    /// Takes new addresses, and closes connections whose address now belongs to another broker.
    fn learn_addresses(&mut self, addresses: HashMap<BrokerId, String>) {
        self.version += u64::from(self.addresses != addresses);
        self.addresses = addresses;
        let mut connections = std::mem::take(&mut self.connections);
        connections.retain(|broker, connection| self.may_be_at(*broker, connection));
        // If it has a broker's address, the bootstrap connection becomes that broker's shared one.
        let owner =
            |open: &Arc<Connection>| self.addresses.iter().find(|(_, at)| *at == open.address());
        if let Some((broker, _)) = self.bootstrap.as_ref().and_then(owner)
            && let Some(open) = self.bootstrap.take()
            && let Some(old) = connections.insert(*broker, open)
        {
            self.displaced.push((*broker, Arc::downgrade(&old)));
        }
        self.displaced.retain(|(_, connection)| connection.strong_count() > 0);
        self.connections = connections;
        self.spares.retain(|broker, _| self.addresses.contains_key(broker));
    }

    /// False if the connection's address belongs to another broker.
    fn may_be_at(&self, broker: BrokerId, connection: &Connection) -> bool {
        let is_at = |address: &String| address == connection.address();
        self.addresses.get(&broker).is_some_and(is_at) || !self.addresses.values().any(is_at)
    }

    fn learn(&mut self, mut topic: Topic) {
        let known = self.topics.get(&topic.name).cloned();
        let same = known.as_ref().filter(|known| known.id == topic.id && !known.id.is_nil());
        if same.is_some_and(|known| topic.keep_newer(known)) {
            self.outdated.entry(topic.name.clone()).or_insert_with(Instant::now);
        } else {
            self.outdated.remove(&topic.name);
        }
        self.learned.insert(topic.name.clone(), Instant::now());
        if known.as_deref() == Some(&topic) {
            return;
        }
        if let Some(known) = known {
            self.names.remove(&known.id);
        }
        if !topic.id.is_nil() {
            self.names.insert(topic.id, Arc::from(topic.name.as_str()));
        }
        self.version += 1;
        self.topics.insert(topic.name.clone(), Arc::new(topic));
    }

    fn forget(&mut self, name: &str) {
        if let Some(known) = self.topics.remove(name) {
            self.names.remove(&known.id);
            self.learned.remove(name);
            self.outdated.remove(name);
            self.confirmed.remove(name);
            self.version += 1;
        }
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("no code panics while it holds this lock")
}

impl Cluster {
    pub(crate) fn new(mut config: Config) -> Self {
        let (security, state, openings, lookups) = Default::default();
        let reach = Arc::default();
        config.metrics = Arc::new(Observer {
            program: config.metrics,
            reach: Arc::clone(&reach),
            #[cfg(feature = "metrics")]
            client_id: config.client_id.clone(),
        });
        Self { config, security, reach, state, openings, lookups }
    }

    pub(crate) fn with_security(self, security: Security) -> Self {
        Self { security, ..self }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Remembers a topic without a broker that tells of it.
    #[cfg(test)]
    pub(crate) fn learn(&self, topic: Topic) {
        self.state().learn(topic);
    }

    /// What was last heard of a topic.
    pub(crate) fn cached(&self, topic: &str) -> Option<Arc<Topic>> {
        self.state().topics.get(topic).cloned()
    }

    /// The name of the topic with an id, as last heard.
    pub(crate) fn name(&self, id: Uuid) -> Option<Arc<str>> {
        self.state().names.get(&id).cloned()
    }

    /// The leader of a partition, as far as known.
    pub(crate) fn leader(&self, topic: &str, partition: i32) -> Option<BrokerId> {
        let index = usize::try_from(partition).ok()?;
        self.state().topics.get(topic)?.partitions.get(index)?.leader
    }

    /// Whether a broker has described the topic within `age_max`.
    pub(crate) fn is_fresh(&self, topic: &str, age_max: Duration) -> bool {
        self.state().learned.get(topic).is_some_and(|at| at.elapsed() <= age_max)
    }

    /// The topic, from the cache unless that is older than `metadata_age_max`.
    pub(crate) async fn topic(self: &Arc<Self>, scope: Scope<'_>) -> Result<Arc<Topic>> {
        self.topic_within(scope, self.config.metadata_age_max).await
    }

    /// The same with another age. An older entry is returned if no broker responds. Cancelling this does not stop the lookup.
    pub(crate) fn topic_within<'a>(
        self: &'a Arc<Self>,
        scope: Scope<'a>,
        age_max: Duration,
    ) -> BoxFuture<'a, Result<Arc<Topic>>> {
        Box::pin(async move {
            let (Scope::OrCreate(name) | Scope::Existing(name)) = scope else {
                return Err(Error::Invalid("a topic name is required".into()));
            };
            let age_max = age_max.min(self.config.metadata_age_max).max(self.config.backoff_min);
            let mut refreshed = Ok(());
            if !self.is_fresh(name, age_max) {
                let (cluster, owned) = (Arc::clone(self), name.to_owned());
                let creates = matches!(scope, Scope::OrCreate(_));
                let lookup = async move {
                    let scope = if creates { Scope::OrCreate } else { Scope::Existing };
                    cluster.refresh(scope(&owned)).await
                };
                refreshed = self.lookups.run((name.to_owned(), creates), lookup).await;
            }
            match (refreshed, self.cached(name)) {
                (Err(error), known) if known.is_none() || !error.is_retriable() => Err(error),
                (_, known) => known.ok_or_else(|| Error::UnknownTopic { topic: name.to_owned() }),
            }
        })
    }

    /// Asks any broker about brokers and topics and caches the response.
    ///
    /// # Errors
    /// Those of the connection, and the error code of the one topic asked for.
    pub(crate) fn refresh<'a>(&'a self, scope: Scope<'a>) -> BoxFuture<'a, Result<()>> {
        self.refresh_wanting(scope, 0)
    }

    /// The same. Other brokers are asked too if the one topic is unknown or has fewer than `partitions`.
    fn refresh_wanting<'a>(
        &'a self,
        scope: Scope<'a>,
        partitions: usize,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let asking = self.ask_any(|any| {
                Box::pin(async move { Ok((self.metadata(&any, scope).await?, any)) })
            });
            let began = Instant::now();
            let (mut response, asked) =
                asking.await.inspect_err(|error| self.reach.failed(began, error))?;
            if let Scope::OrCreate(topic) | Scope::Existing(topic) = scope {
                response = self.verify(response, &asked, Wanted { topic, partitions }).await;
            }
            let remembered = self.remember(response, scope);
            self.check_for_rollback().await;
            remembered
        })
    }

    /// Caches the response of a particular broker about several topics.
    pub(crate) fn refresh_from<'a>(
        &'a self,
        connection: &'a Connection,
        scope: Scope<'a>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.remember(self.metadata(connection, scope).await?, scope) })
    }

    async fn metadata(&self, from: &Connection, scope: Scope<'_>) -> Result<MetadataResponse> {
        let is_first = self.state().addresses.is_empty();
        match from.call(&metadata_request(scope)).await {
            Err(error) if is_first => Err(from.diagnose(error, &self.config, &self.security).await),
            response => response,
        }
    }

    fn remember(&self, response: MetadataResponse, scope: Scope<'_>) -> Result<()> {
        let mut state = self.state();
        let mut addresses: HashMap<_, _> = response
            .brokers
            .iter()
            .map(|broker| (BrokerId(broker.node_id.0), format_address(&broker.host, broker.port)))
            .collect();
        state.controller = Some(BrokerId(response.controller_id.0));
        let (mut outcome, mut told) = (Ok(()), HashSet::new());
        for topic in response.topics {
            let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
            told.insert(name.clone());
            match read_topic(topic) {
                Ok(topic) => state.learn(topic),
                Err(error) => {
                    state.forget(&name);
                    outcome = Err(error);
                }
            }
        }
        state.keep_newer_leaders(&mut addresses);
        state.learn_addresses(addresses);
        if matches!(scope, Scope::All) {
            let gone = state.topics.keys().filter(|name| !told.contains(*name)).cloned();
            for name in gone.collect::<Vec<_>>() {
                state.forget(&name);
            }
        }
        if matches!(scope, Scope::OrCreate(_) | Scope::Existing(_)) { outcome } else { Ok(()) }
    }

    /// The response of `broker`, or of any, as it is. Only its addresses are remembered, if it has any.
    pub(crate) async fn raw_metadata(
        &self,
        broker: Option<BrokerId>,
        scope: Scope<'_>,
    ) -> Result<MetadataResponse> {
        let connection = broker.map_or_else(|| self.any(), |id| self.connection(id)).await?;
        let mut response = connection.call(&metadata_request(scope)).await?;
        if response.brokers.is_empty() {
            return Ok(response);
        }
        let topics = std::mem::take(&mut response.topics);
        self.remember(response.clone(), Scope::Ids(&[]))?;
        let mut state = self.state();
        if state.connections.values().any(|connection| connection.is_alive()) {
            state.bootstrap = None;
        }
        Ok(response.with_topics(topics))
    }

    /// All topics of the last [`Scope::All`] refresh, by name.
    pub(crate) fn topics(&self) -> Vec<Arc<Topic>> {
        let mut topics: Vec<_> = self.state().topics.values().cloned().collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics
    }

    /// Forgets a topic that was deleted.
    pub(crate) fn forget(&self, topic: &str) {
        let mut state = self.state();
        if let Some(id) = state.topics.get(topic).map(|known| known.id).filter(|id| !id.is_nil()) {
            state.deleted.truncate(DELETED_MAX - 1);
            state.deleted.push_front(id);
        }
        state.forget(topic);
    }

    /// Whether the broker was among those that are there, when last asked.
    pub(crate) fn lists(&self, broker: BrokerId) -> bool {
        self.state().addresses.contains_key(&broker)
    }
}

pub(crate) fn metadata_request(scope: Scope<'_>) -> MetadataRequest {
    let named = |name: &str| {
        let name = TopicName(StrBytes::from_string(name.to_owned()));
        MetadataRequestTopic::default().with_name(Some(name))
    };
    let one = |name: &str| Some(vec![named(name)]);
    let by_id = |ids: &[Uuid]| {
        let each = ids.iter().map(|id| MetadataRequestTopic::default().with_topic_id(*id));
        Some(each.map(|topic| topic.with_name(None)).collect())
    };
    let (topics, create) = match scope {
        Scope::All => (None, false),
        Scope::OrCreate(name) => (one(name), true),
        Scope::Existing(name) => (one(name), false),
        Scope::Ids(ids) => (by_id(ids), false),
        Scope::Names(names) => (Some(names.iter().map(|name| named(name)).collect()), false),
    };
    MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(create)
}

fn read_topic(topic: MetadataResponseTopic) -> Result<Topic> {
    let (name, id) = (topic.name.map(|name| name.to_string()).unwrap_or_default(), topic.topic_id);
    if ErrorCode::try_from_code(topic.error_code) == Some(ErrorCode::UnknownTopicOrPartition) {
        return Err(Error::UnknownTopic { topic: name });
    }
    Error::check(topic.error_code, None, || About::of("metadata of", &name, None))?;
    let ids = |brokers: &[kafka_protocol::messages::BrokerId]| {
        brokers.iter().map(|broker| BrokerId(broker.0)).collect()
    };
    let mut told = topic.partitions;
    told.sort_by_key(|partition| partition.partition_index);
    let leader_epochs = told.iter().map(|partition| partition.leader_epoch).collect();
    let partitions: Vec<Partition> = told
        .iter()
        .map(|partition| Partition {
            number: partition.partition_index,
            leader: Some(BrokerId(partition.leader_id.0)).filter(|leader| leader.0 >= 0),
            replicas: ids(&partition.replica_nodes),
            in_sync: ids(&partition.isr_nodes),
        })
        .collect();
    let complete = (0..).zip(&partitions).all(|(number, partition)| partition.number == number);
    if !complete || partitions.is_empty() {
        return Err(Error::malformed(
            "metadata",
            format!("incomplete partition list for topic {name}"),
        ));
    }
    Ok(Topic { name, id, internal: topic.is_internal, partitions, leader_epochs })
}

/// `host:port`, with brackets around an IPv6 address.
pub(crate) fn format_address(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::metadata_response::{
        MetadataResponsePartition, MetadataResponseTopic,
    };

    use uuid::Uuid;

    use super::{BrokerId, Cluster, format_address, read_topic};
    use crate::{Config, Error};

    fn partition(number: i32, leader: i32) -> MetadataResponsePartition {
        MetadataResponsePartition::default()
            .with_partition_index(number)
            .with_leader_id(leader.into())
    }

    #[test]
    fn partitions_are_put_in_order_and_a_missing_leader_is_none() {
        let response = MetadataResponseTopic::default()
            .with_partitions(vec![partition(1, -1), partition(0, 7)]);
        let topic = read_topic(response).unwrap();
        let leaders: Vec<_> = topic.partitions.iter().map(|partition| partition.leader).collect();
        assert_eq!(leaders, [Some(BrokerId(7)), None]);
    }

    #[test]
    fn a_gap_in_the_partitions_is_refused() {
        let response = MetadataResponseTopic::default().with_partitions(vec![partition(1, 0)]);
        assert!(matches!(read_topic(response), Err(Error::Malformed { .. })));
    }

    #[test]
    fn an_older_leader_is_believed_only_of_another_topic() {
        let told = |id: u128, leader, epoch| {
            let partition = partition(0, leader).with_leader_epoch(epoch);
            let response = MetadataResponseTopic::default()
                .with_topic_id(Uuid::from_u128(id))
                .with_partitions(vec![partition]);
            read_topic(response).unwrap()
        };
        let cluster = Cluster::new(Config::default());
        for (topic, leader) in [
            (told(1, 7, 5), 7),
            (told(1, 8, 4), 7),
            (told(1, 9, 5), 9),
            (told(1, 8, 6), 8),
            (told(2, 7, 0), 7),
        ] {
            cluster.learn(topic);
            assert_eq!(cluster.leader("", 0), Some(BrokerId(leader)));
        }
    }

    #[test]
    fn an_ipv6_address_gets_brackets() {
        assert_eq!(format_address("::1", 9092), "[::1]:9092");
        assert_eq!(format_address("node", 9092), "node:9092");
    }
}
