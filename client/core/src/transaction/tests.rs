//! The transactional producer at the last producer epoch, against a mock broker. A real one gets there after 32,766
//! transactions, and then returns a new producer id from EndTxn (KIP-890).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::{Buf, Bytes};
use kafka_protocol::messages::api_versions_response::FinalizedFeatureKey;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, EndTxnRequest, EndTxnResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, InitProducerIdRequest, InitProducerIdResponse, MetadataRequest,
    MetadataResponse, ProduceRequest, ProduceResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::Request;

use crate::client::topic_name;
use crate::mock::{Asked, api_versions, listen};
use crate::{Client, Config, GroupMetadata, Record, TopicPartition, TransactionConfig};

const EPOCH_MAX: i16 = i16::MAX - 1;
/// Where the producer id, its epoch and the base sequence start in a batch.
const PRODUCER_AT: usize = 43;

/// A broker that grants producer 7 its last epoch, and logs the requests that name a producer.
#[derive(Clone)]
struct Broker {
    port: u16,
    /// It closes the connection instead of responding to the first EndTxn.
    loses_response: bool,
    log: Arc<Mutex<Vec<String>>>,
}

impl Broker {
    async fn start(loses_response: bool) -> Self {
        let broker = |port| Self { port, loses_response, log: Arc::default() };
        listen(broker, |broker, asked| async move { broker.respond(&asked) }).await
    }

    fn respond(&self, asked: &Asked) -> Option<Bytes> {
        Some(match asked.header.request_api_key {
            ApiVersionsRequest::KEY => asked.respond(&versions()),
            MetadataRequest::KEY => asked.respond(&self.metadata()),
            FindCoordinatorRequest::KEY => {
                asked.respond(&FindCoordinatorResponse::default().with_node_id(1.into()))
            }
            InitProducerIdRequest::KEY => {
                self.note("init".to_owned());
                let response = InitProducerIdResponse::default().with_producer_id(7.into());
                asked.respond(&response.with_producer_epoch(EPOCH_MAX))
            }
            ProduceRequest::KEY => asked.respond(&self.produce(&asked.read())),
            TxnOffsetCommitRequest::KEY => {
                let request: TxnOffsetCommitRequest = asked.read();
                self.note(format!("offsets {}/{}", request.producer_id.0, request.producer_epoch));
                asked.respond(&TxnOffsetCommitResponse::default())
            }
            EndTxnRequest::KEY => asked.respond(&self.end(&asked.read())?),
            key => panic!("unexpected API key {key}"),
        })
    }

    /// Logs a request. Returns how often it has been received.
    fn note(&self, request: String) -> usize {
        let mut log = self.log.lock().unwrap();
        let earlier = log.iter().filter(|logged| **logged == request).count();
        log.push(request);
        earlier + 1
    }

    fn metadata(&self) -> MetadataResponse {
        let broker = MetadataResponseBroker::default()
            .with_node_id(1.into())
            .with_host("127.0.0.1".into())
            .with_port(self.port.into());
        let topic = MetadataResponseTopic::default()
            .with_name(Some(topic_name("t")))
            .with_partitions(vec![MetadataResponsePartition::default().with_leader_id(1.into())]);
        MetadataResponse::default().with_brokers(vec![broker]).with_topics(vec![topic])
    }

    fn produce(&self, request: &ProduceRequest) -> ProduceResponse {
        let batch = request.topic_data[0].partition_data[0].records.as_ref().unwrap();
        let mut fields = batch.slice(PRODUCER_AT..);
        let (id, epoch, sequence) = (fields.get_i64(), fields.get_i16(), fields.get_i32());
        self.note(format!("produce {id}/{epoch} at {sequence}"));
        let topic = TopicProduceResponse::default()
            .with_name(topic_name("t"))
            .with_partition_responses(vec![PartitionProduceResponse::default()]);
        ProduceResponse::default().with_responses(vec![topic])
    }

    fn end(&self, request: &EndTxnRequest) -> Option<EndTxnResponse> {
        let (id, epoch) = (request.producer_id.0, request.producer_epoch);
        let attempt = self.note(format!("end {id}/{epoch}"));
        if self.loses_response && epoch == EPOCH_MAX && attempt == 1 {
            return None;
        }
        let (id, epoch) = if epoch == EPOCH_MAX { (id + 1, 0) } else { (id, epoch + 1) };
        Some(EndTxnResponse::default().with_producer_id(id.into()).with_producer_epoch(epoch))
    }
}

fn versions() -> ApiVersionsResponse {
    let newest = [
        (MetadataRequest::KEY, 4),
        (FindCoordinatorRequest::KEY, 2),
        (InitProducerIdRequest::KEY, 4),
        (ProduceRequest::KEY, 12),
        (TxnOffsetCommitRequest::KEY, 5),
        (EndTxnRequest::KEY, 5),
    ];
    let feature = FinalizedFeatureKey::default()
        .with_name("transaction.version".into())
        .with_max_version_level(2);
    api_versions(&newest).with_finalized_features(vec![feature])
}

/// The requests of three transactions, each with a record and an offset.
async fn requests(is_commit: bool, loses_response: bool) -> Vec<String> {
    let broker = Broker::start(loses_response).await;
    let config = Config::for_brokers(&format!("127.0.0.1:{}", broker.port));
    let client = Client::connect(config).await.unwrap();
    let mut producer = client.transactional_producer(TransactionConfig::new("id")).await.unwrap();
    let offsets = BTreeMap::from([(TopicPartition::new("t", 0), 1)]);
    for _ in 0..3 {
        producer.begin().await.unwrap();
        producer.send("t", Record::new(None::<&str>, "value")).await.unwrap();
        producer.flush().await.unwrap();
        producer.send_offsets(&offsets, &GroupMetadata::new("g")).await.unwrap();
        let ended = if is_commit { producer.commit().await } else { producer.abort().await };
        ended.unwrap();
    }
    broker.log.lock().unwrap().clone()
}

const LAST_EPOCH: [&str; 4] = ["init", "produce 7/32766 at 0", "offsets 7/32766", "end 7/32766"];
const NEW_ID: [&str; 6] =
    ["produce 8/0 at 0", "offsets 8/0", "end 8/0", "produce 8/1 at 0", "offsets 8/1", "end 8/1"];

#[tokio::test]
async fn a_new_producer_id_from_end_txn_is_used_for_records_offsets_and_the_next_end() {
    for is_commit in [true, false] {
        assert_eq!(requests(is_commit, false).await, [&LAST_EPOCH[..], &NEW_ID].concat());
    }
}

#[tokio::test]
async fn an_end_txn_whose_response_is_lost_is_repeated_under_the_old_producer_id() {
    for is_commit in [true, false] {
        let expected = [&LAST_EPOCH[..], &["end 7/32766"], &NEW_ID].concat();
        assert_eq!(requests(is_commit, true).await, expected);
    }
}
