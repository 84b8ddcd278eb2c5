//! Mock brokers that serve Fetch and Produce for the topic `t`, with leader epochs, hints and sessions as Kafka has them.
//! Each has its own view of the topic, so one can be a deposed leader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    ApiVersionsRequest, FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
    MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse, fetch_response,
    produce_response,
};
use kafka_protocol::protocol::Request;
use uuid::Uuid;

use crate::client::topic_name;
use crate::mock::{Asked, api_versions, listen};
use crate::{Client, Config, Consumer, ErrorCode, Received};

/// Reached only if a test fails.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct State {
    id: i32,
    /// The ports of brokers 0, 1 and so on.
    pub(super) ports: Vec<u16>,
    pub(super) topic_id: u128,
    /// The end offset of each partition.
    pub(super) ends: Vec<i64>,
    /// Of every partition.
    pub(super) leader: i32,
    pub(super) epoch: i32,
    /// The leader, epoch and broker count in Metadata responses, if those are stale.
    pub(super) stale: Option<(i32, i32, usize)>,
    pub(super) has_hints: bool,
    pub(super) fetch_version: i16,
    pub(super) has_sessions: bool,
    /// The partitions that fit into a response.
    pub(super) served_max: usize,
    /// A Fetch with a higher limit gets no response.
    pub(super) timely_bytes_max: Option<i32>,
    pub(super) session: Option<Session>,
    pub(super) fetches: Vec<FetchRequest>,
    pub(super) metadata_requests: usize,
    pub(super) appends: usize,
}

#[derive(Debug, Default)]
pub(super) struct Session {
    id: i32,
    epoch: i32,
    /// In the order in which they are served.
    pub(super) partitions: Vec<FetchPartition>,
    /// The end offsets that the client has been sent.
    reported: BTreeMap<i32, i64>,
}

#[derive(Debug, Clone)]
pub(super) struct Broker {
    port: u16,
    state: Arc<Mutex<State>>,
}

impl Broker {
    /// Broker 0 leads in epoch 1, and the partitions are empty.
    pub(super) async fn cluster<const N: usize>(partitions: usize) -> [Self; N] {
        let mut all = Vec::new();
        for _ in 0..N {
            all.push(listen(|port| Self { port, state: Arc::default() }, Self::respond).await);
        }
        let ports: Vec<_> = all.iter().map(|broker| broker.port).collect();
        for (id, broker) in (0..).zip(&all) {
            *broker.state() = State {
                id,
                ports: ports.clone(),
                topic_id: 1,
                ends: vec![0; partitions],
                epoch: 1,
                fetch_version: 17,
                has_sessions: true,
                served_max: usize::MAX,
                ..State::default()
            };
        }
        all.try_into().unwrap()
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Makes it believe in a leader and its epoch, and in this end of partition 0.
    pub(super) fn believe(&self, leader: i32, epoch: i32, end: i64) {
        let mut state = self.state();
        (state.leader, state.epoch, state.ends[0]) = (leader, epoch, end);
    }

    pub(super) fn config(&self) -> Config {
        Config::for_brokers(&format!("127.0.0.1:{}", self.port))
    }

    pub(super) async fn client(&self) -> Client {
        let config = self.config().with_backoff_max(Duration::from_millis(10));
        Client::connect(config).await.unwrap()
    }

    async fn respond(self, asked: Asked) -> Option<Bytes> {
        if asked.header.request_api_key == FetchRequest::KEY {
            let is_too_slow = |max| asked.read::<FetchRequest>().max_bytes > max;
            if self.state().timely_bytes_max.is_some_and(is_too_slow) {
                std::future::pending::<()>().await;
            }
            // In place of a long poll.
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        let mut state = self.state();
        Some(match asked.header.request_api_key {
            ApiVersionsRequest::KEY => asked.respond(&api_versions(&[
                (MetadataRequest::KEY, 12),
                (FetchRequest::KEY, state.fetch_version),
                (ListOffsetsRequest::KEY, 7),
                (ProduceRequest::KEY, 11),
            ])),
            MetadataRequest::KEY => asked.respond(&state.metadata()),
            FetchRequest::KEY => asked.respond(&state.fetch(&asked.read())),
            ListOffsetsRequest::KEY => asked.respond(&state.list_offsets(&asked.read())),
            ProduceRequest::KEY => asked.respond(&state.produce()),
            key => panic!("unexpected API key {key}"),
        })
    }
}

impl State {
    fn metadata(&mut self) -> MetadataResponse {
        self.metadata_requests += 1;
        let (leader, epoch, count) = self.stale.unwrap_or((self.leader, self.epoch, usize::MAX));
        let partition = |(index, _)| {
            MetadataResponsePartition::default()
                .with_partition_index(index)
                .with_leader_id(leader.into())
                .with_leader_epoch(epoch)
        };
        let topic = MetadataResponseTopic::default()
            .with_name(Some(topic_name("t")))
            .with_topic_id(Uuid::from_u128(self.topic_id))
            .with_partitions((0..).zip(&self.ends).map(partition).collect());
        let broker = |(id, port): (i32, &u16)| {
            MetadataResponseBroker::default()
                .with_node_id(id.into())
                .with_host("127.0.0.1".into())
                .with_port((*port).into())
        };
        let brokers = (0..).zip(&self.ports).take(count).map(broker).collect();
        MetadataResponse::default().with_brokers(brokers).with_topics(vec![topic])
    }

    fn refusal(&self, epoch: i32) -> Option<ErrorCode> {
        match epoch {
            _ if epoch > self.epoch => Some(ErrorCode::UnknownLeaderEpoch),
            0.. if epoch < self.epoch => Some(ErrorCode::FencedLeaderEpoch),
            _ => (self.leader != self.id).then_some(ErrorCode::NotLeaderOrFollower),
        }
    }

    fn leader_port(&self) -> i32 {
        self.ports[usize::try_from(self.leader).unwrap()].into()
    }

    fn list_offsets(&self, request: &ListOffsetsRequest) -> ListOffsetsResponse {
        let asked = &request.topics[0].partitions[0];
        let code = self.refusal(asked.current_leader_epoch).map_or(0, |code| code.code());
        let partition = ListOffsetsPartitionResponse::default()
            .with_error_code(code)
            .with_offset(if asked.timestamp == -1 { self.ends[0] } else { 0 });
        let topic = ListOffsetsTopicResponse::default().with_partitions(vec![partition]);
        ListOffsetsResponse::default().with_topics(vec![topic])
    }

    fn produce(&mut self) -> ProduceResponse {
        let (mut response, mut result) =
            (ProduceResponse::default(), PartitionProduceResponse::default());
        if let Some(code) = self.refusal(-1) {
            result.error_code = code.code();
            result.current_leader.leader_id = self.leader.into();
            result.current_leader.leader_epoch = self.epoch;
            let endpoint = produce_response::NodeEndpoint::default()
                .with_node_id(self.leader.into())
                .with_host("127.0.0.1".into());
            response.node_endpoints.push(endpoint.with_port(self.leader_port()));
        } else {
            self.appends += 1;
        }
        let topic = TopicProduceResponse::default().with_name(topic_name("t"));
        response.with_responses(vec![topic.with_partition_responses(vec![result])])
    }

    /// The session of a request with its changes applied, or a new one.
    fn session_of(&mut self, request: &FetchRequest) -> Result<Session, ErrorCode> {
        let named = self.session.take_if(|session| session.id == request.session_id);
        let mut session = match named {
            _ if request.session_epoch <= 0 => {
                Session { id: self.fetches.len().try_into().unwrap(), ..Session::default() }
            }
            Some(session) if session.epoch == request.session_epoch => session,
            Some(_) => return Err(ErrorCode::InvalidFetchSessionEpoch),
            None => return Err(ErrorCode::FetchSessionIdNotFound),
        };
        session.epoch += 1;
        for asked in request.topics.iter().flat_map(|topic| &topic.partitions) {
            match session.partitions.iter_mut().find(|it| it.partition == asked.partition) {
                Some(held) => *held = asked.clone(),
                None => session.partitions.push(asked.clone()),
            }
        }
        for gone in request.forgotten_topics_data.iter().flat_map(|topic| &topic.partitions) {
            session.partitions.retain(|held| held.partition != *gone);
            session.reported.remove(gone);
        }
        Ok(session)
    }

    fn fetch(&mut self, request: &FetchRequest) -> FetchResponse {
        self.fetches.push(request.clone());
        let mut session = match self.session_of(request) {
            Ok(session) => session,
            Err(code) => return FetchResponse::default().with_error_code(code.code()),
        };
        let own_id = Uuid::from_u128(self.topic_id);
        let id = request.topics.first().map(|it| it.topic_id).filter(|id| !id.is_nil());
        let (mut served, mut partitions) = (Vec::new(), Vec::new());
        for asked in &session.partitions {
            let mut data = self.read(asked, served.len() < self.served_max);
            if id.is_some_and(|id| id != own_id) {
                data = data.with_error_code(ErrorCode::UnknownTopicId.code()).with_records(None);
            }
            let end = data.high_watermark;
            let has_changed = session.reported.insert(asked.partition, end) != Some(end);
            served.extend(data.records.is_some().then_some(asked.partition));
            if has_changed || data.records.is_some() || data.error_code != 0 {
                partitions.push(data);
            }
        }
        session.partitions.sort_by_key(|held| served.contains(&held.partition));
        let topic = FetchableTopicResponse::default()
            .with_topic(topic_name("t"))
            .with_topic_id(id.unwrap_or(own_id))
            .with_partitions(partitions);
        let mut response = FetchResponse::default().with_responses(vec![topic]);
        if self.has_hints {
            let endpoint = fetch_response::NodeEndpoint::default()
                .with_node_id(self.leader.into())
                .with_host("127.0.0.1".into());
            response.node_endpoints.push(endpoint.with_port(self.leader_port()));
        }
        if self.has_sessions && request.session_epoch >= 0 {
            response.session_id = self.session.insert(session).id;
        }
        response
    }

    /// At most one record.
    fn read(&self, asked: &FetchPartition, has_capacity: bool) -> PartitionData {
        let end = self.ends[usize::try_from(asked.partition).unwrap()];
        let mut data =
            PartitionData::default().with_partition_index(asked.partition).with_records(None);
        let is_out = asked.last_fetched_epoch > self.epoch || asked.fetch_offset > end;
        let refusal = self.refusal(asked.current_leader_epoch);
        if let Some(code) = refusal.or(is_out.then_some(ErrorCode::OffsetOutOfRange)) {
            if self.has_hints {
                data.current_leader.leader_id = self.leader.into();
                data.current_leader.leader_epoch = self.epoch;
            }
            return data.with_error_code(code.code()).with_high_watermark(-1);
        }
        if has_capacity && asked.fetch_offset < end {
            let mut batch = super::batch(asked.fetch_offset, 1);
            batch[12..16].copy_from_slice(&self.epoch.to_be_bytes());
            data.records = Some(batch.freeze());
        }
        data.with_high_watermark(end).with_last_stable_offset(end)
    }
}

/// Polls until `holds`, and returns the records.
pub(super) async fn poll_until(
    consumer: &mut Consumer,
    holds: impl Fn(&Consumer, &[Received]) -> bool,
) -> Vec<Received> {
    let mut all = Vec::new();
    let polling = async {
        while !holds(consumer, &all) {
            all.extend(consumer.poll(Duration::from_millis(5)).await.unwrap());
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, polling).await.expect("the condition holds in time");
    all
}

/// The partition and offset of the next record.
pub(super) async fn next(consumer: &mut Consumer) -> crate::Result<(i32, i64)> {
    let received = tokio::time::timeout(PATIENCE, consumer.next_record()).await;
    received.expect("a record or an error in time").map(|it| (it.partition, it.offset))
}
