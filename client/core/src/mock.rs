//! A scripted broker for tests. Several of them make a cluster whose members can disagree.
//!
//! Not here: group and transaction coordinators, whose mocks are beside their tests.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    DescribeClusterRequest, DescribeClusterResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, InitProducerIdRequest, InitProducerIdResponse, ListOffsetsRequest,
    ListOffsetsResponse, MetadataRequest, MetadataResponse, OffsetCommitRequest,
    OffsetCommitResponse, ProduceRequest, ProduceResponse, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Request, decode_request_header_from_buffer,
};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use uuid::Uuid;

use crate::ErrorCode;
use crate::client::topic_name;
use crate::frame::Frames;

/// The offset in every ListOffsets response.
pub(crate) const OFFSET: i64 = 42;
/// In a batch. The epoch follows.
const PRODUCER_ID_AT: usize = 43;

/// What a broker believes, and what it has received.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// The ports of brokers 0, 1 and so on. Broker 0 is the controller.
    pub(crate) brokers: Vec<u16>,
    /// The leader of every partition.
    pub(crate) leader: i32,
    /// It reads Produce requests and never responds.
    pub(crate) holds_produce: bool,
    /// Partition counts by topic.
    pub(crate) topics: BTreeMap<&'static str, i32>,
    /// The next Metadata requests in which no topic is known.
    pub(crate) lapses: u32,
    /// The port that FindCoordinator gives for broker 0.
    pub(crate) coordinator: u16,
    /// The errors of the next Produce requests; later ones succeed.
    pub(crate) produce_errors: VecDeque<ErrorCode>,
    /// A Produce request with more bytes of batches is refused as a whole.
    pub(crate) produce_bytes_max: Option<usize>,
    /// The producer id and epoch of the first batch in each Produce request.
    pub(crate) producers: Vec<(i64, i16)>,
    /// For Produce responses.
    pub(crate) throttle_time_ms: i32,
    /// The API key of each request.
    pub(crate) received: Vec<i16>,
}

/// A broker on a loopback port. Clones are the same one.
#[derive(Debug, Clone)]
pub(crate) struct Mock {
    pub(crate) port: u16,
    state: Arc<Mutex<State>>,
}

impl Mock {
    /// `N` brokers that list each other and have the topic `t` with one partition.
    pub(crate) async fn cluster<const N: usize>() -> [Self; N] {
        let mut all = Vec::new();
        for _ in 0..N {
            all.push(Self::start().await);
        }
        let ports: Vec<u16> = all.iter().map(|mock| mock.port).collect();
        for mock in &all {
            let mut state = mock.state();
            (state.brokers, state.coordinator) = (ports.clone(), ports[0]);
            state.topics.insert("t", 1);
        }
        all.try_into().unwrap()
    }

    async fn start() -> Self {
        let mock = |port| Self { port, state: Arc::default() };
        let respond = |mock: Self, asked: Asked| async move {
            let response = mock.state().respond(&asked);
            if asked.header.request_api_key == ProduceRequest::KEY && mock.state().holds_produce {
                std::future::pending::<()>().await;
            }
            Some(response)
        };
        listen(mock, respond).await
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// How many requests of this API it has received.
    pub(crate) fn count<R: Request>(&self) -> usize {
        self.state().received.iter().filter(|key| **key == R::KEY).count()
    }
}

/// Serves a loopback port with the broker that `new` makes for it. As in Kafka, a connection handles one request at a time.
/// It is closed when `respond` gives no response.
pub(crate) async fn listen<B, F>(new: impl FnOnce(u16) -> B, respond: fn(B, Asked) -> F) -> B
where
    B: Clone + Send + 'static,
    F: Future<Output = Option<Bytes>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let broker = new(listener.local_addr().unwrap().port());
    let serve = move |broker: B, stream: TcpStream| async move {
        let (reader, mut writer) = stream.into_split();
        let mut frames = Frames::new(reader, 1 << 20);
        while let Ok(Some(mut body)) = frames.next().await {
            let header = decode_request_header_from_buffer(&mut body).unwrap();
            let response = respond(broker.clone(), Asked { header, body }).await?;
            writer.write_all(&response).await.ok()?;
        }
        Some(())
    };
    let accepting = broker.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(accepting.clone(), stream));
        }
    });
    broker
}

/// The response of a broker that supports these API keys, each up to a version.
pub(crate) fn api_versions(newest: &[(i16, i16)]) -> ApiVersionsResponse {
    let api = |&(key, max)| ApiVersion::default().with_api_key(key).with_max_version(max);
    ApiVersionsResponse::default().with_api_keys(newest.iter().map(api).collect())
}

impl State {
    fn respond(&mut self, asked: &Asked) -> Bytes {
        self.received.push(asked.header.request_api_key);
        match asked.header.request_api_key {
            ApiVersionsRequest::KEY => asked.respond(&versions()),
            MetadataRequest::KEY => asked.respond(&self.metadata(&asked.read())),
            FindCoordinatorRequest::KEY => asked.respond(
                &FindCoordinatorResponse::default()
                    .with_host("127.0.0.1".into())
                    .with_port(self.coordinator.into()),
            ),
            InitProducerIdRequest::KEY => {
                asked.respond(&InitProducerIdResponse::default().with_producer_id(7.into()))
            }
            ProduceRequest::KEY => asked.respond(&self.produce(&asked.read())),
            ListOffsetsRequest::KEY => {
                let partition = ListOffsetsPartitionResponse::default().with_offset(OFFSET);
                let topic = ListOffsetsTopicResponse::default().with_partitions(vec![partition]);
                asked.respond(&ListOffsetsResponse::default().with_topics(vec![topic]))
            }
            DescribeClusterRequest::KEY => asked.respond(&DescribeClusterResponse::default()),
            OffsetCommitRequest::KEY => asked.respond(&OffsetCommitResponse::default()),
            DeleteTopicsRequest::KEY => {
                self.topics.clear();
                asked.respond(&DeleteTopicsResponse::default())
            }
            key => panic!("unexpected API key {key}"),
        }
    }

    fn metadata(&mut self, request: &MetadataRequest) -> MetadataResponse {
        let is_lapse = self.lapses > 0;
        self.lapses = self.lapses.saturating_sub(1);
        let names: Vec<&str> = match &request.topics {
            Some(asked) => asked.iter().map(|it| it.name.as_ref().unwrap().as_str()).collect(),
            None => self.topics.keys().copied().collect(),
        };
        let topic = |name: &str| {
            let topic = MetadataResponseTopic::default().with_name(Some(topic_name(name)));
            let partition = |at| {
                MetadataResponsePartition::default()
                    .with_partition_index(at)
                    .with_leader_id(self.leader.into())
            };
            match self.topics.get(name).filter(|_| !is_lapse) {
                Some(count) => topic
                    .with_topic_id(Uuid::from_u128(1))
                    .with_partitions((0..*count).map(partition).collect()),
                None => topic.with_error_code(ErrorCode::UnknownTopicOrPartition.code()),
            }
        };
        let broker = |(id, port): (i32, &u16)| {
            MetadataResponseBroker::default()
                .with_node_id(id.into())
                .with_host("127.0.0.1".into())
                .with_port((*port).into())
        };
        MetadataResponse::default()
            .with_controller_id(0.into())
            .with_brokers((0..).zip(&self.brokers).map(broker).collect())
            .with_topics(names.into_iter().map(topic).collect())
    }

    /// Always for `t`, with one result for all partitions.
    fn produce(&mut self, request: &ProduceRequest) -> ProduceResponse {
        let partitions = &request.topic_data[0].partition_data;
        let batch = partitions[0].records.as_ref().unwrap();
        let mut identity = &batch[PRODUCER_ID_AT..];
        self.producers.push((identity.get_i64(), identity.get_i16()));
        let bytes: usize = partitions.iter().map(|it| it.records.as_ref().unwrap().len()).sum();
        let error = match self.produce_bytes_max {
            Some(max) if bytes > max => Some(ErrorCode::MessageTooLarge),
            _ => self.produce_errors.pop_front(),
        };
        let code = error.map_or(0, |error| error.code());
        let result = PartitionProduceResponse::default().with_error_code(code);
        let results = partitions.iter().map(|it| result.clone().with_index(it.index)).collect();
        let topic = TopicProduceResponse::default()
            .with_name(topic_name("t"))
            .with_partition_responses(results);
        ProduceResponse::default()
            .with_responses(vec![topic])
            .with_throttle_time_ms(self.throttle_time_ms)
    }
}

fn versions() -> ApiVersionsResponse {
    api_versions(&[
        (MetadataRequest::KEY, 12),
        (FindCoordinatorRequest::KEY, 3),
        (InitProducerIdRequest::KEY, 4),
        (ProduceRequest::KEY, 9),
        (ListOffsetsRequest::KEY, 7),
        (OffsetCommitRequest::KEY, 8),
        (DeleteTopicsRequest::KEY, 5),
        (DescribeClusterRequest::KEY, 2),
    ])
}

/// A request that a mock has received.
pub(crate) struct Asked {
    pub(crate) header: RequestHeader,
    pub(crate) body: Bytes,
}

impl Asked {
    pub(crate) fn read<R: Decodable>(&self) -> R {
        R::decode(&mut self.body.clone(), self.header.request_api_version).unwrap()
    }

    /// The frame of a response to it.
    pub(crate) fn respond<A: Encodable + HeaderVersion>(&self, response: &A) -> Bytes {
        let version = self.header.request_api_version;
        let mut frame = BytesMut::new();
        frame.put_i32(0);
        let header = ResponseHeader::default().with_correlation_id(self.header.correlation_id);
        header.encode(&mut frame, A::header_version(version)).unwrap();
        response.encode(&mut frame, version).unwrap();
        let length = i32::try_from(frame.len() - 4).unwrap();
        frame[..4].copy_from_slice(&length.to_be_bytes());
        frame.freeze()
    }
}
