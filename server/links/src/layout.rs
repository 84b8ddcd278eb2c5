//! The source's topics and their leaders at one moment, and the offsets of their partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_wire::gaps::{Gaps, LIST_OFFSETS_TAG};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_protocol::messages::{ListOffsetsRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::time::timeout;
use uuid::Uuid;

pub(crate) use crate::source::Place;
use crate::source::{Result, Source};
use jangbu_controller::Topic;

/// A broker that takes longer does not delay the offsets of the others.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(8);
const ADDRESSES_MAX: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Layout {
    pub(crate) cluster_id: String,
    pub(crate) brokers: Vec<i32>,
    /// Of the first brokers, separated by commas.
    pub(crate) addresses: String,
    /// Without those that the source marks as internal.
    pub(crate) topics: BTreeMap<String, SourceTopic>,
}

#[derive(Debug)]
pub(crate) struct SourceTopic {
    /// Nil before Kafka 2.8.
    pub(crate) id: Uuid,
    pub(crate) leaders: Vec<Leader>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Leader {
    /// Negative while there is none.
    pub(crate) broker: i32,
    pub(crate) epoch: i32,
}

/// A position in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bound {
    Start,
    Stable,
    End,
    /// The first record with this timestamp or a later one; -1 without any.
    Since(i64),
}

impl SourceTopic {
    /// Whether `mirror` is a copy of this topic, and not of an earlier one with its name.
    pub(crate) fn is_source_of(&self, mirror: &Topic) -> bool {
        self.id == mirror.id || mirror.mirror.as_ref().is_some_and(|it| !it.has_source_id)
    }

    pub(crate) fn epoch_max(&self) -> u64 {
        self.leaders.iter().filter_map(|it| u64::try_from(it.epoch).ok()).max().unwrap_or(0)
    }
}

impl From<MetadataResponse> for Layout {
    fn from(response: MetadataResponse) -> Self {
        let topics = response.topics.into_iter().filter(|topic| !topic.is_internal);
        let topics = topics.filter_map(|mut topic| {
            topic.partitions.sort_by_key(|partition| partition.partition_index);
            let is_complete = (0..).zip(&topic.partitions).all(|(at, it)| it.partition_index == at);
            let leaders = topic.partitions.iter();
            let leaders: Vec<_> = leaders
                .map(|it| Leader { broker: it.leader_id.0, epoch: it.leader_epoch })
                .collect();
            let name = topic.name.filter(|_| is_complete && !leaders.is_empty())?;
            Some((name.to_string(), SourceTopic { id: topic.topic_id, leaders }))
        });
        let address = |it: &MetadataResponseBroker| match it.host.contains(':') {
            true => format!("[{:.255}]:{}", &*it.host, it.port),
            false => format!("{:.255}:{}", &*it.host, it.port),
        };
        let addresses: BTreeSet<_> = response.brokers.iter().map(address).collect();
        Self {
            addresses: Vec::from_iter(addresses.into_iter().take(ADDRESSES_MAX)).join(","),
            cluster_id: response.cluster_id.as_deref().unwrap_or_default().to_owned(),
            brokers: response.brokers.iter().map(|broker| broker.node_id.0).collect(),
            topics: topics.collect(),
        }
    }
}

impl Layout {
    pub(crate) fn source_of(&self, mirror: &Topic) -> Option<&SourceTopic> {
        self.topics.get(&mirror.name).filter(|topic| topic.is_source_of(mirror))
    }

    /// Whether it has a later leader epoch than `other` for any partition.
    pub(crate) fn is_ahead_of(&self, other: &Self) -> bool {
        self.topics.iter().any(|(name, topic)| {
            let same = other.topics.get(name).filter(|it| it.id == topic.id);
            same.is_some_and(|it| {
                topic.leaders.iter().zip(&it.leaders).any(|(a, b)| a.epoch > b.epoch)
            })
        })
    }

    pub(crate) fn leader(&self, topic: &str, index: i32) -> Result<Leader> {
        let found = self.topics.get(topic).zip(usize::try_from(index).ok());
        let leader = found.and_then(|(topic, index)| topic.leaders.get(index).copied());
        leader
            .filter(|it| it.broker >= 0)
            .ok_or_else(|| format!("{topic}-{index} has no leader on the source"))
    }

    /// The offsets of `places`, with one request to each leader.
    pub(crate) async fn offsets(
        &self,
        source: &dyn Source,
        places: &[Place],
        bound: Bound,
    ) -> BTreeMap<Place, Result<i64>> {
        let found = self.offsets_with_gaps(source, places, bound).await;
        found.into_iter().map(|(place, found)| (place, found.map(|(offset, _)| offset))).collect()
    }

    /// As [`Self::offsets`], with the gaps that a jangbu source lists with an end.
    pub(crate) async fn offsets_with_gaps(
        &self,
        source: &dyn Source,
        places: &[Place],
        bound: Bound,
    ) -> BTreeMap<Place, Result<(i64, Gaps)>> {
        let (mut found, mut requests) =
            (BTreeMap::new(), BTreeMap::<_, BTreeMap<_, Vec<_>>>::new());
        for place @ (topic, index) in places {
            let missing = self.leader(topic, *index).and_then(|leader| {
                let partition = ListOffsetsPartition::default()
                    .with_partition_index(*index)
                    .with_current_leader_epoch(leader.epoch)
                    .with_timestamp(match bound {
                        Bound::Start => -2,
                        Bound::Stable | Bound::End => -1,
                        Bound::Since(ms) => ms.max(0),
                    });
                requests
                    .entry(leader.broker)
                    .or_default()
                    .entry(topic)
                    .or_default()
                    .push(partition);
                Err(format!("the source returned no offset for {topic}-{index}"))
            });
            found.insert(place.clone(), missing);
        }
        let calls = requests.into_iter().map(|(broker, topics)| async move {
            let topics = topics.into_iter().map(|(name, partitions)| {
                ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(partitions)
            });
            let request = ListOffsetsRequest::default()
                .with_replica_id((-1).into())
                .with_isolation_level((bound == Bound::Stable).into())
                .with_topics(topics.collect());
            let response = timeout(OFFSETS_TIMEOUT, source.list_offsets(broker, &request)).await;
            let silent = |_| Err(format!("broker {broker} of the source does not respond"));
            (response.unwrap_or_else(silent), request)
        });
        for (response, request) in join_all(calls).await {
            match response {
                Ok(response) => {
                    for topic in response.topics {
                        for it in topic.partitions {
                            let place = (topic.name.to_string(), it.partition_index);
                            let listed = it.unknown_tagged_fields.get(&LIST_OFFSETS_TAG);
                            let gaps = listed.map_or(Gaps::NONE, |bytes| Gaps::decode(bytes));
                            let offset = check(it.error_code, &place).map(|()| (it.offset, gaps));
                            found.entry(place).and_modify(|known| *known = offset);
                        }
                    }
                }
                Err(error) => {
                    for topic in request.topics {
                        let places = topic
                            .partitions
                            .iter()
                            .map(|it| (topic.name.to_string(), it.partition_index));
                        found.extend(places.map(|place| (place, Err(error.clone()))));
                    }
                }
            }
        }
        found
    }
}

/// A broker with ZooKeeper knows no brokers and no topics until its controller has told it.
pub(crate) fn informed(response: MetadataResponse) -> Result<MetadataResponse> {
    let is_informed = !response.brokers.is_empty();
    is_informed
        .then_some(response)
        .ok_or_else(|| "the source's broker is still starting".to_owned())
}

pub(crate) fn missing(topic: &str) -> String {
    format!("the source does not have topic {topic} with this id, or its ACLs hide it")
}

/// The first `count` partitions of a topic.
pub(crate) fn places(topic: &str, count: usize) -> impl Iterator<Item = Place> {
    (0..).take(count).map(|index| (topic.to_owned(), index))
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

/// Explains the source's error code for a partition.
pub(crate) fn check(code: i16, (topic, index): &Place) -> Result<()> {
    match ResponseError::try_from_code(code) {
        None => Ok(()),
        Some(ResponseError::TopicAuthorizationFailed) => {
            Err(format!("the link's user needs Read on topic {topic} on the source"))
        }
        Some(error) => Err(format!("the source returned {error} for {topic}-{index}")),
    }
}
