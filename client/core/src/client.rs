//! The handle applications hold: admin calls, and the way to producers and consumers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use jangbu_wire::gaps::{Gaps, LIST_OFFSETS_TAG};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, ListOffsetsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use crate::cluster::{Cluster, Scope, Topic};
use crate::config::Config;
use crate::deadline::after;
use crate::error::About;
use crate::{
    ConnectionState, Consumer, ConsumerConfig, Error, ErrorCode, GroupConfig, Isolation, Producer,
    ProducerConfig, Result, Security, Settings, TopicPartition, logging,
};

/// A client of one cluster. Clones share its metadata and the connections of admin calls. Each producer and consumer has
/// connections of its own, so that none waits for another.
#[derive(Debug, Clone)]
pub struct Client {
    cluster: Arc<Cluster>,
    /// The settings that it was made from.
    settings: Option<Arc<Settings>>,
}

/// A topic to be created.
#[derive(Debug, Clone, Default)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// Number of partitions; `None` leaves it to the broker.
    pub partitions: Option<i32>,
    /// Number of copies; `None` leaves it to the broker.
    pub replication_factor: Option<i16>,
    /// Settings that differ from the broker's.
    pub configs: Vec<(String, String)>,
}

/// A place in a partition that the broker looks up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    /// The first record there still is.
    Earliest,
    /// After the last record.
    Latest,
    /// The first record stamped at this time (milliseconds since 1970, UTC) or later.
    Timestamp(i64),
}

impl Position {
    /// As ListOffsets writes it.
    pub(crate) fn timestamp(self) -> i64 {
        match self {
            Self::Earliest => -2,
            Self::Latest => -1,
            Self::Timestamp(ms) => ms.max(0),
        }
    }
}

impl Client {
    /// Connects to one of the bootstrap brokers and learns of the others.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if none of them responds.
    pub async fn connect(config: Config) -> Result<Self> {
        Self::connect_with(config, Security::default()).await
    }

    /// The same with TLS, SASL or both.
    ///
    /// # Errors
    /// As [`Client::connect`], and one with an [`Error::security_failure`] if a certificate or the login is rejected.
    pub async fn connect_with(config: Config, security: Security) -> Result<Self> {
        let client = Self::unconnected(config, security);
        // The broker that is asked may be on its way down while the others are there.
        client.retry(|| "metadata", || client.cluster.refresh(Scope::All)).await?;
        Ok(client)
    }

    /// A client that connects when it is first used, so that a service can start while the cluster is down. Consumers then
    /// wait for the cluster, and other calls fail with [`Error::Unreachable`]. [`Client::status`] shows the connection.
    pub fn lazy(config: Config, security: Security) -> Self {
        let client = Self::unconnected(config, security);
        client.cluster.watch();
        client
    }

    pub(crate) fn inheriting(self, settings: &Settings) -> Self {
        Self { settings: Some(Arc::new(settings.clone())), ..self }
    }

    /// Whether the cluster can be reached. It does not wait, so a health route can call it. One broker that responds is enough,
    /// even if the cluster has no quorum and accepts no writes.
    ///
    /// From the first call on, a client that has had no response for 2 s sends a small request, to notice outages while idle.
    pub fn status(&self) -> ConnectionState {
        self.cluster.watch();
        self.cluster.reach.state()
    }

    /// Fills in the partitioner of the settings, unless `config` has its own.
    pub(crate) fn complete(&self, mut config: ProducerConfig) -> ProducerConfig {
        if let (None, Some(settings)) = (config.partitioner, &self.settings) {
            config.partitioner = settings.producer.partitioner;
            let custom = || settings.producer.custom_partitioner.clone();
            config.custom_partitioner = config.custom_partitioner.or_else(custom);
        }
        config
    }

    pub(crate) fn unconnected(config: Config, security: Security) -> Self {
        let cluster = Arc::new(Cluster::new(config).with_security(security));
        Self { cluster, settings: None }
    }

    /// A client that knows no broker, and waits for none.
    #[cfg(test)]
    pub(crate) fn alone() -> Self {
        let config = Config::default().with_request_timeout(Duration::ZERO);
        Self::unconnected(Config { bootstrap: Vec::new(), ..config }, Security::default())
    }

    /// A producer. It must be created inside a Tokio runtime.
    pub fn producer(&self, config: ProducerConfig) -> Producer {
        Producer::start(self, config)
    }

    /// A consumer without an assignment or a subscription.
    pub fn consumer(&self, mut config: ConsumerConfig) -> Consumer {
        let inherited = self.settings.as_ref().and_then(|it| it.consumer.commit_mode);
        config.commit_mode = config.commit_mode.or(inherited);
        if let Some(group) = &mut config.group
            && let Some(settings) = self.settings.as_ref().filter(|it| it.is_auto_commit_off)
            && settings.consumer.group.as_ref().is_none_or(|own| own.id == group.id)
        {
            group.auto_commit.take_if(|it| Some(*it) == GroupConfig::new("").auto_commit);
        }
        Consumer::new(self.clone(), config)
    }

    pub(crate) fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// All topics, by name.
    ///
    /// # Errors
    /// Those of the connection.
    pub async fn list_topics(&self) -> Result<Vec<Arc<Topic>>> {
        self.retry(|| "list topics", async || self.cluster.refresh(Scope::All).await).await?;
        Ok(self.cluster.topics())
    }

    /// All topics as the controller has them. Another broker may still show the replicas of a reassignment that
    /// [`Client::moving`] no longer lists.
    ///
    /// # Errors
    /// Those of the connection.
    pub async fn list_topics_at_controller(&self) -> Result<Vec<Arc<Topic>>> {
        let cluster = &self.cluster;
        let refresh =
            async || cluster.refresh_from(&*cluster.controller().await?, Scope::All).await;
        self.retry(|| "list topics", refresh).await?;
        Ok(cluster.topics())
    }

    /// One topic as it is now.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], and those of the connection.
    pub async fn topic(&self, name: &str) -> Result<Arc<Topic>> {
        let about = || About::of("metadata of", name, None);
        self.retry(about, async || self.cluster.refresh(Scope::Existing(name)).await).await?;
        let topic = self.cluster.cached(name);
        topic.ok_or_else(|| Error::UnknownTopic { topic: name.to_owned() })
    }

    /// Creates a topic and waits until its partitions have leaders, unless ACLs hide it from the caller.
    ///
    /// # Errors
    /// [`Error::Broker`] with the broker's reason, for instance `TopicAlreadyExists`.
    pub async fn create_topic(&self, topic: &NewTopic) -> Result<()> {
        let request = create_request(&[topic], self.cluster.config.request_timeout);
        let about = || About::of("create topic", &topic.name, None);
        self.retry(about, async || {
            let response = self.cluster.controller().await?.call(&request).await?;
            response.topics.iter().try_for_each(|created| {
                Error::check(created.error_code, created.error_message.as_deref(), about)
            })
        })
        .await?;
        match self.await_leaders(&topic.name, 1).await {
            // Create on the cluster allows the creation, but not watching for the leaders.
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Ok(()),
            outcome => outcome,
        }
    }

    /// A new topic or partition takes a moment to reach every broker, in which it looks unknown or has no leader.
    pub(crate) fn await_leaders<'a>(
        &'a self,
        name: &'a str,
        count: usize,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let about = || About::of("wait for leaders of", name, None);
            let not_yet = || Error::refused(about(), ErrorCode::LeaderNotAvailable);
            self.retry(about, async || {
                match self.cluster.refresh(Scope::Existing(name)).await {
                    Err(Error::UnknownTopic { .. }) => return Err(not_yet()),
                    other => other?,
                }
                let topic = self.cluster.cached(name).ok_or_else(not_yet)?;
                let led = topic.partitions.len() >= count
                    && topic.partitions.iter().all(|partition| partition.leader.is_some());
                if led { Ok(()) } else { Err(not_yet()) }
            })
            .await
        })
    }

    /// Deletes a topic and all its records.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], and the broker's reason if it refuses.
    pub async fn delete_topic(&self, name: &str) -> Result<()> {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name(name)])
            .with_timeout_ms(millis(self.cluster.config.request_timeout));
        let about = || About::of("delete topic", name, None);
        // Whether an earlier attempt may have deleted it.
        let may_be_done = AtomicBool::new(false);
        self.retry(about, async || {
            let controller = self.cluster.controller().await?;
            let was_done = may_be_done.swap(true, Ordering::Relaxed);
            let response = controller.call(&request).await?;
            self.cluster.forget(name);
            response.responses.iter().try_for_each(|deleted| {
                let code = ErrorCode::try_from_code(deleted.error_code);
                match code {
                    Some(ErrorCode::UnknownTopicOrPartition) if was_done => return Ok(()),
                    Some(ErrorCode::UnknownTopicOrPartition) => {
                        return Err(Error::UnknownTopic { topic: name.to_owned() });
                    }
                    Some(ErrorCode::RequestTimedOut) => {}
                    _ => may_be_done.store(was_done, Ordering::Relaxed),
                }
                Error::check(deleted.error_code, deleted.error_message.as_deref(), about)
            })
        })
        .await
    }

    /// The offset at a position of a partition.
    ///
    /// For a timestamp after every record this is the end offset.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`], and those of the connection.
    pub async fn offset(&self, topic: &str, partition: i32, at: Position) -> Result<i64> {
        self.offset_for(&TopicPartition::new(topic, partition), at, Isolation::Uncommitted).await
    }

    /// The end offset of a partition, and the ranges of offsets that it has skipped, such as after a restore. Apache Kafka
    /// reports none.
    ///
    /// # Errors
    /// As [`Client::offset`].
    pub async fn end_with_gaps(&self, topic: &str, partition: i32) -> Result<(i64, Gaps)> {
        let place = TopicPartition::new(topic, partition);
        let ask = || self.offset_once(&place, Position::Latest, Isolation::Uncommitted);
        self.retry(|| offsets_of(&place), ask).await
    }

    /// The last stable offset of a partition: where its oldest open transaction begins, or else its end. Consumers with
    /// [`Isolation::Committed`] read up to there.
    ///
    /// # Errors
    /// As [`Client::offset`].
    pub async fn stable_offset(&self, topic: &str, partition: i32) -> Result<i64> {
        let place = TopicPartition::new(topic, partition);
        self.offset_for(&place, Position::Latest, Isolation::Committed).await
    }

    /// The offset at a position for a reader of that isolation, for whom the end is where the first open transaction begins.
    pub(crate) fn offset_for<'a>(
        &'a self,
        place: &'a TopicPartition,
        at: Position,
        isolation: Isolation,
    ) -> BoxFuture<'a, Result<i64>> {
        Box::pin(async move {
            let ask = async |at| {
                let about = || offsets_of(place);
                let found =
                    self.retry(about, async || self.offset_once(place, at, isolation).await);
                found.await.map(|(offset, _)| offset)
            };
            if !matches!(at, Position::Timestamp(_)) {
                return ask(at).await;
            }
            // Asked for first: what is written between the two may be of that time.
            let end = ask(Position::Latest).await?;
            let found = ask(at).await?;
            Ok(if found < 0 { end } else { found })
        })
    }

    async fn offset_once(
        &self,
        place: &TopicPartition,
        at: Position,
        isolation: Isolation,
    ) -> Result<(i64, Gaps)> {
        let (topic, partition) = (&place.topic, place.partition);
        self.cluster.topic_with(topic, partition).await?;
        let leader = self
            .cluster
            .leader(topic, partition)
            .ok_or_else(|| Error::refused(offsets_of(place), ErrorCode::LeaderNotAvailable))?;
        let request = list_request(&[place], at.timestamp()).with_isolation_level(isolation.code());
        let asking = async {
            let connection = self.cluster.connection(leader).await?;
            connection.call(&self.cluster.with_epochs(request, &connection)).await
        };
        let watched = std::iter::once((place, false));
        let response = tokio::select! {
            biased;
            response = asking => response?,
            error = self.cluster.until_moved(leader, watched, Duration::ZERO) => return Err(error),
        };
        let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        let found = found
            .ok_or_else(|| Error::malformed("a response", format!("no offsets for {place}")))?;
        Error::check(found.error_code, None, || offsets_of(place))?;
        Ok((found.offset, gaps_in(found)))
    }

    /// Tries until it works, a refusal is final, or the request timeout has passed. An error says what it is about.
    pub(crate) async fn retry<T, F, A: Into<About>>(
        &self,
        about: impl Fn() -> A,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let deadline = after(Instant::now(), self.cluster.config.request_timeout);
        for failures in 1.. {
            let (watch, attempt) = (self.cluster.watch_shared(), attempt());
            let attempted = tokio::select! {
                biased;
                attempted = attempt => attempted,
                never = watch => match never {},
            };
            match attempted {
                Err(error) if error.is_retriable() => {
                    if !self.prepare_retry(&error, failures, deadline).await {
                        return Err(error.asking(about));
                    }
                }
                done => return done.map_err(|error| error.asking(about)),
            }
        }
        unreachable!("the loop ends by returning")
    }

    /// Backs off and refreshes the metadata. False if another attempt is pointless.
    fn prepare_retry<'a>(
        &'a self,
        error: &'a Error,
        failures: u32,
        deadline: Instant,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let pause = self.cluster.config.backoff(failures);
            if after(Instant::now(), pause) >= deadline {
                return false;
            }
            logging::debug!(%error, ?pause, "request failed; retrying");
            tokio::time::sleep(pause).await;
            // Another broker may have taken over from one that is gone; without any there is no hope.
            !matches!(self.cluster.refresh(Scope::All).await, Err(Error::Unreachable { .. }))
        })
    }
}

fn offsets_of(place: &TopicPartition) -> About {
    About::of("list offsets for", &place.topic, Some(place.partition))
}

/// The gaps that jangbu lists with the latest offset of a partition.
pub(crate) fn gaps_in(response: &ListOffsetsPartitionResponse) -> Gaps {
    let field = response.unknown_tagged_fields.get(&LIST_OFFSETS_TAG);
    field.map_or(Gaps::NONE, |bytes| Gaps::decode(bytes))
}

/// `timestamp` is that of a [`Position`], or another of the protocol's special values.
pub(crate) fn list_request(wanted: &[&TopicPartition], timestamp: i64) -> ListOffsetsRequest {
    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for wanted in wanted {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(wanted.partition)
            .with_current_leader_epoch(-1)
            .with_timestamp(timestamp);
        topics.entry(&wanted.topic).or_default().push(partition);
    }
    let topic = |(name, partitions): (&str, Vec<ListOffsetsPartition>)| {
        ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(partitions)
    };
    ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_topics(topics.into_iter().map(topic).collect())
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

/// Milliseconds as the protocol has them; longer ones than it can say become its longest.
pub(crate) fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

pub(crate) fn create_request(topics: &[&NewTopic], timeout: Duration) -> CreateTopicsRequest {
    let config = |(name, value): &(String, String)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_string(name.clone()))
            .with_value(Some(StrBytes::from_string(value.clone())))
    };
    let creatable = |topic: &&NewTopic| {
        CreatableTopic::default()
            .with_name(topic_name(&topic.name))
            .with_num_partitions(topic.partitions.unwrap_or(-1))
            .with_replication_factor(topic.replication_factor.unwrap_or(-1))
            .with_configs(topic.configs.iter().map(config).collect())
    };
    CreateTopicsRequest::default()
        .with_topics(topics.iter().map(creatable).collect())
        .with_timeout_ms(millis(timeout))
}
