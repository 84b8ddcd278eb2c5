//! Serves the model to the nodes as a Kafka cluster would: late, in parts, with leader epochs and fetch sessions, or not at all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jangbu_server::link_source::{
    Acl, Config, Connection, Group, Place, Positions, Registry, Result, Source, async_trait,
};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt;
use tokio::time::{Instant, sleep};

use super::GROUP;
use super::model::{BROKERS, Log, Model, SLOW_PRODUCER};
use crate::client::{Partition, text};

const POLL: Duration = Duration::from_millis(25);

#[derive(Clone)]
pub(super) struct Fake(pub Arc<Mutex<Model>>);

/// A partition in a fetch session.
struct Member {
    offset: i64,
    epoch: i32,
    /// What the last response said of its start and end.
    told: Option<(i64, i64)>,
}

struct Fetching {
    source: Fake,
    broker: i32,
    has_session: bool,
    members: Mutex<BTreeMap<Partition, Member>>,
}

impl Fake {
    /// The way to the source, or back.
    async fn travel(&self) -> Result<()> {
        let delay = self.0.lock().random.random_range(1..30);
        sleep(Duration::from_millis(delay)).await;
        let mut model = self.0.lock();
        match model.is_down || model.random.random_range(0..100) < model.failures {
            true => Err("the connection was reset".to_owned()),
            false => Ok(()),
        }
    }

    async fn call<T>(&self, respond: impl FnOnce(MutexGuard<'_, Model>) -> T) -> Result<T> {
        self.travel().await?;
        let response = respond(self.0.lock());
        self.travel().await.map(|()| response)
    }
}

/// The log if `broker` leads it in `epoch`, or else the error code.
fn led<'a>(
    model: &'a Model,
    partition: &Partition,
    broker: i32,
    epoch: i32,
) -> std::result::Result<&'a Log, i16> {
    match model.logs.get(partition) {
        None => Err(ResponseError::UnknownTopicOrPartition.code()),
        Some(log) if epoch < log.epoch => Err(ResponseError::FencedLeaderEpoch.code()),
        Some(log) if broker != log.leader() => Err(ResponseError::NotLeaderOrFollower.code()),
        Some(log) => Ok(log),
    }
}

#[async_trait]
impl Source for Fake {
    fn warnings(&self) -> Vec<String> {
        Vec::new()
    }

    async fn metadata(&self, _: Option<i32>, _: Option<&str>) -> Result<MetadataResponse> {
        self.call(|model| {
            let logs = Vec::from_iter(&model.logs);
            let topics = logs.chunk_by(|one, other| one.0.topic == other.0.topic).zip(1..).map(
                |(logs, id)| {
                    let partitions = logs.iter().map(|(partition, log)| {
                        MetadataResponsePartition::default()
                            .with_partition_index(partition.index)
                            .with_leader_id(log.leader().into())
                            .with_leader_epoch(log.epoch)
                    });
                    MetadataResponseTopic::default()
                        .with_name(Some(text(&logs[0].0.topic)))
                        .with_topic_id(
                            format!("{:032x}", 0xabc0 + id).parse().expect("32 hex digits"),
                        )
                        .with_partitions(partitions.collect())
                },
            );
            MetadataResponse::default()
                .with_cluster_id(Some(text("source")))
                .with_brokers(
                    BROKERS
                        .map(|id| MetadataResponseBroker::default().with_node_id(id.into()))
                        .into(),
                )
                .with_topics(topics.collect())
        })
        .await
    }

    async fn list_offsets(
        &self,
        broker: i32,
        request: &ListOffsetsRequest,
    ) -> Result<ListOffsetsResponse> {
        self.call(|model| {
            let topics = request.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|it| {
                    let response = ListOffsetsPartitionResponse::default()
                        .with_partition_index(it.partition_index);
                    match led(
                        &model,
                        &Partition::new(&topic.name, it.partition_index),
                        broker,
                        it.current_leader_epoch,
                    ) {
                        Ok(log) if it.timestamp == -2 => response.with_offset(log.start),
                        Ok(log) => response.with_offset(if request.isolation_level == 1 {
                            log.stable()
                        } else {
                            log.end
                        }),
                        Err(code) => response.with_error_code(code),
                    }
                });
                ListOffsetsTopicResponse::default()
                    .with_name(topic.name.clone())
                    .with_partitions(partitions.collect())
            });
            ListOffsetsResponse::default().with_topics(topics.collect())
        })
        .await
    }

    async fn epoch_ends(
        &self,
        broker: i32,
        request: &OffsetForLeaderEpochRequest,
    ) -> Result<OffsetForLeaderEpochResponse> {
        self.call(|model| {
            let (topic, asked) = (&request.topics[0].topic, &request.topics[0].partitions[0]);
            let found = match led(
                &model,
                &Partition::new(topic, asked.partition),
                broker,
                asked.current_leader_epoch,
            ) {
                Ok(log) => {
                    EpochEndOffset::default().with_end_offset(log.epoch_end(asked.leader_epoch))
                }
                Err(code) => EpochEndOffset::default().with_error_code(code),
            };
            OffsetForLeaderEpochResponse::default().with_topics(vec![
                OffsetForLeaderTopicResult::default().with_partitions(vec![found]),
            ])
        })
        .await
    }

    async fn open(&self, broker: i32) -> Result<Box<dyn Connection>> {
        let has_session = self.call(|mut model| model.random.random_bool(0.8)).await?;
        Ok(Box::new(Fetching {
            source: self.clone(),
            broker,
            has_session,
            members: Mutex::default(),
        }))
    }

    async fn topic_configs(&self, topics: &[String]) -> Result<Vec<Result<Vec<Config>>>> {
        let retention =
            Config { name: "retention.ms".to_owned(), value: "-1".to_owned(), is_own: true };
        self.call(|_| vec![Ok(vec![retention]); topics.len()]).await
    }

    async fn groups(&self) -> Result<Vec<Group>> {
        self.call(|_| vec![Group { id: GROUP.to_owned(), ..Group::default() }]).await
    }

    async fn positions(&self, _: &Group) -> Result<Positions> {
        self.call(|model| {
            let position = |(at, log): (&Partition, &Log)| {
                Some(((at.topic.clone(), at.index), (log.committed?, String::new())))
            };
            model.logs.iter().filter_map(position).collect()
        })
        .await
    }

    async fn stable_positions(&self, group: &Group, _: &[Place]) -> Result<Positions> {
        self.positions(group).await
    }

    async fn marked(&self, _: &[Place]) -> Result<BTreeSet<Place>> {
        self.call(|model| {
            let marked =
                model.logs.iter().filter(|(_, log)| !log.open.contains_key(&SLOW_PRODUCER));
            marked.map(|(at, _)| (at.topic.clone(), at.index)).collect()
        })
        .await
    }

    async fn assignment(&self, _: &Group) -> Result<Vec<Place>> {
        self.call(|_| Vec::new()).await
    }

    async fn group_configs(&self) -> Result<BTreeMap<String, BTreeMap<String, String>>> {
        self.call(|_| BTreeMap::new()).await
    }

    async fn acls(&self) -> Result<Option<Vec<Acl>>> {
        self.call(|_| None).await
    }

    async fn users(&self) -> Result<Vec<String>> {
        self.call(|_| Vec::new()).await
    }

    async fn registry(&self) -> Result<Option<Registry>> {
        Ok(None)
    }

    async fn find_registry(&self) -> Result<Option<Registry>> {
        self.call(|_| None).await
    }
}

impl Fetching {
    fn update(&self, request: &FetchRequest) {
        let mut members = self.members.lock();
        members.retain(|at, _| {
            let mut forgotten = request.forgotten_topics_data.iter();
            self.has_session
                && !forgotten.any(|it| **it.topic == *at.topic && it.partitions.contains(&at.index))
        });
        for (topic, it) in request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
        {
            let at = Partition::new(&topic.topic, it.partition);
            let told = members.get(&at).and_then(|member| member.told);
            members.insert(
                at,
                Member { offset: it.fetch_offset, epoch: it.current_leader_epoch, told },
            );
        }
    }

    /// `None` while there is nothing to wait up for.
    fn read(&self, is_due: bool) -> Option<FetchResponse> {
        let (mut model, mut members) = (self.source.0.lock(), self.members.lock());
        let (count, cut) = (model.random.random_range(1..12), model.random.random_range(0..61));
        let is_slow = |at: &Partition| model.failures > 0 && model.slow.as_ref() == Some(at);
        let is_idle = |(at, it): (&Partition, &Member)| {
            is_slow(at)
                || led(&model, at, self.broker, it.epoch).is_ok_and(|log| log.end == it.offset)
        };
        if !is_due && members.iter().all(is_idle) {
            return None;
        }
        let topics =
            members.iter_mut().filter(|(at, _)| !is_slow(at)).filter_map(|(at, member)| {
                let data = match led(&model, at, self.broker, member.epoch) {
                    Ok(log) if (log.start..=log.end).contains(&member.offset) => {
                        let mut batches = log
                            .batches
                            .iter()
                            .filter(|it| it.offsets.end > member.offset)
                            .map(|it| &it.bytes[..]);
                        let mut records = Vec::from_iter(batches.by_ref().take(count)).concat();
                        records.extend(batches.next().map_or(&[][..], |next| &next[..cut]));
                        if member.told.replace((log.start, log.end)) == Some((log.start, log.end))
                            && records.is_empty()
                            && self.has_session
                        {
                            return None;
                        }
                        PartitionData::default()
                            .with_high_watermark(log.end)
                            .with_log_start_offset(log.start)
                            .with_records(Some(records.into()))
                    }
                    led => PartitionData::default().with_error_code(
                        led.err().unwrap_or(ResponseError::OffsetOutOfRange.code()),
                    ),
                };
                Some(
                    FetchableTopicResponse::default()
                        .with_topic(text(&at.topic))
                        .with_partitions(vec![data.with_partition_index(at.index)]),
                )
            });
        Some(
            FetchResponse::default()
                .with_session_id(self.has_session.into())
                .with_responses(topics.collect()),
        )
    }
}

#[async_trait]
impl Connection for Fetching {
    async fn fetch(&self, request: FetchRequest) -> Result<FetchResponse> {
        self.source.travel().await?;
        self.update(&request);
        let due = Instant::now() + Duration::from_millis(request.max_wait_ms.unsigned_abs().into());
        loop {
            if let Some(response) = self.read(Instant::now() >= due) {
                return self.source.travel().await.map(|()| response);
            }
            sleep(POLL).await;
        }
    }
}
