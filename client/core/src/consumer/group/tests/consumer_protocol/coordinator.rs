//! A mock coordinator of the consumer protocol: tests set its assignment and errors, and read the requests it received.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, ConsumerGroupHeartbeatRequest as Heartbeat,
    ConsumerGroupHeartbeatResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    MetadataRequest, MetadataResponse, OffsetCommitRequest, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};
use kafka_protocol::protocol::{Request, StrBytes, decode_request_header_from_buffer};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use uuid::Uuid;

use super::super::broker::Asked;
use crate::ErrorCode;
use crate::client::topic_name;
use crate::frame::Frames;

const HOST: StrBytes = StrBytes::from_static_str("127.0.0.1");
const NODE: i32 = 1;

/// Selects heartbeats.
pub(super) type Filter = fn(&Heartbeat) -> bool;

#[derive(Debug, Default)]
pub(super) struct State {
    /// The topics in the metadata. Each has two partitions, without a leader, so nothing is fetched.
    pub(super) topics: BTreeMap<Uuid, &'static str>,
    /// Sent in every response, as Kafka 3.7 does in the response to an acknowledgement.
    pub(super) assignment: BTreeMap<Uuid, Vec<i32>>,
    /// Fails the next matching heartbeat.
    pub(super) failure: Option<(Filter, ErrorCode)>,
    /// Commits with a lower member epoch are stale.
    pub(super) commit_epoch_min: i32,
    /// ApiVersions does not list ConsumerGroupHeartbeat.
    pub(super) is_classic_only: bool,
    /// The member epoch, which each join increments.
    pub(super) epoch: i32,
    /// The heartbeats that succeeded.
    pub(super) heartbeats: Vec<Heartbeat>,
    /// The member epoch and first offset of each commit request.
    pub(super) commits: Vec<(i32, i64)>,
}

#[derive(Debug, Clone)]
pub(super) struct Coordinator {
    pub(super) port: u16,
    pub(super) state: watch::Sender<State>,
}

impl Coordinator {
    pub(super) async fn start(state: State) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let coordinator = Self { port, state: watch::Sender::new(state) };
        let accepting = coordinator.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(accepting.clone().serve(stream));
            }
        });
        coordinator
    }

    async fn serve(self, stream: TcpStream) {
        let (reader, mut writer) = stream.into_split();
        let mut frames = Frames::new(reader, 1 << 20);
        while let Ok(Some(mut body)) = frames.next().await {
            let header = decode_request_header_from_buffer(&mut body).unwrap();
            let (asked, mut response) = (Asked { header, body }, Bytes::new());
            self.state.send_modify(|state| response = state.respond(&asked, self.port.into()));
            if writer.write_all(&response).await.is_err() {
                return;
            }
        }
    }
}

impl State {
    fn respond(&mut self, asked: &Asked, port: i32) -> Bytes {
        match asked.header.request_api_key {
            ApiVersionsRequest::KEY => asked.respond(&self.versions()),
            MetadataRequest::KEY => asked.respond(&self.metadata(&asked.read(), port)),
            FindCoordinatorRequest::KEY => {
                let found = FindCoordinatorResponse::default().with_node_id(NODE.into());
                asked.respond(&found.with_host(HOST).with_port(port))
            }
            Heartbeat::KEY => asked.respond(&self.heartbeat(asked.read())),
            OffsetCommitRequest::KEY => asked.respond(&self.commit(&asked.read())),
            OffsetFetchRequest::KEY => asked.respond(&OffsetFetchResponse::default()),
            key => panic!("unexpected API key {key}"),
        }
    }

    fn versions(&self) -> ApiVersionsResponse {
        let versions = [
            (MetadataRequest::KEY, 12),
            (FindCoordinatorRequest::KEY, 3),
            (OffsetCommitRequest::KEY, 9),
            (OffsetFetchRequest::KEY, 7),
        ];
        let heartbeat = (!self.is_classic_only).then_some((Heartbeat::KEY, 1));
        let keys = versions
            .into_iter()
            .chain(heartbeat)
            .map(|(key, max)| ApiVersion::default().with_api_key(key).with_max_version(max));
        ApiVersionsResponse::default().with_api_keys(keys.collect())
    }

    fn metadata(&self, request: &MetadataRequest, port: i32) -> MetadataResponse {
        let topic = |asked: &MetadataRequestTopic| {
            let found = self
                .topics
                .iter()
                .find(|(id, name)| **id == asked.topic_id || asked.name == Some(topic_name(name)));
            let topic = MetadataResponseTopic::default();
            let Some((id, name)) = found else {
                return topic.with_name(None).with_error_code(ErrorCode::UnknownTopicId.code());
            };
            let leaderless = MetadataResponsePartition::default().with_leader_id((-1).into());
            let partitions = vec![leaderless.clone(), leaderless.with_partition_index(1)];
            topic.with_topic_id(*id).with_name(Some(topic_name(name))).with_partitions(partitions)
        };
        let broker = MetadataResponseBroker::default().with_node_id(NODE.into());
        MetadataResponse::default()
            .with_brokers(vec![broker.with_host(HOST).with_port(port)])
            .with_topics(request.topics.iter().flatten().map(topic).collect())
    }

    fn heartbeat(&mut self, request: Heartbeat) -> ConsumerGroupHeartbeatResponse {
        let response = ConsumerGroupHeartbeatResponse::default();
        if let Some((_, code)) = self.failure.take_if(|(matches, _)| matches(&request)) {
            return response.with_error_code(code.code());
        }
        self.epoch += i32::from(request.member_epoch == 0);
        self.heartbeats.push(request);
        let topics = self.assignment.iter().map(|(id, partitions)| {
            TopicPartitions::default().with_topic_id(*id).with_partitions(partitions.clone())
        });
        let assignment = Assignment::default().with_topic_partitions(topics.collect());
        response.with_member_epoch(self.epoch).with_assignment(Some(assignment))
    }

    fn commit(&mut self, request: &OffsetCommitRequest) -> OffsetCommitResponse {
        let (epoch, topic) = (request.generation_id_or_member_epoch, &request.topics[0]);
        self.commits.push((epoch, topic.partitions[0].committed_offset));
        let is_stale = epoch < self.commit_epoch_min;
        let code = if is_stale { ErrorCode::StaleMemberEpoch.code() } else { 0 };
        let topic = OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(vec![OffsetCommitResponsePartition::default().with_error_code(code)]);
        OffsetCommitResponse::default().with_topics(vec![topic])
    }
}
