//! Transactional Produce: verification, late requests and malformed batches, under both protocols.
//!
//! Reading is in `transaction_reads.rs`, keys and compaction in `transaction_keys.rs`, restarts and replicas in
//! `transaction_replicas.rs`.

#[path = "transaction_keys.rs"]
mod keys;
#[path = "transaction_reads.rs"]
mod reads;
#[path = "transaction_replicas.rs"]
mod replicas;

use std::sync::mpsc;

use bytes::Bytes;
use jangbu_server::Node;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::{MetadataRequest, ProduceRequest};
use tempfile::{TempDir, tempdir};

use crate::configs::{TOPIC, set};
use crate::forming::stop_all;
use crate::harness::{Client, NO_SEQUENCE, Sequence, batch, produce_request, start, topic_name};
use crate::replication::until;
use crate::schema_enforcement::{IDS, INVALID_RECORD};
use crate::schema_registry::{Api, ints};
use crate::transaction_client::{
    Producer, Protocol, READ_UNCOMMITTED, committed, settled, stable_end,
};

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const INVALID_TOPIC: i16 = 17;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const OUT_OF_ORDER_SEQUENCE: i16 = 45;
const INVALID_PRODUCER_EPOCH: i16 = 47;
const INVALID_TXN_STATE: i16 = 48;
const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: i16 = 53;
const TRANSACTION_ABORTABLE: i16 = 120;

/// One node with the topic `t`, and a connection to it.
async fn single(partitions: i32) -> (TempDir, Vec<Node>, Client) {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", partitions).await;
    (dir, vec![node], client)
}

async fn topic_id(client: &mut Client) -> uuid::Uuid {
    let named = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    client.ask(&MetadataRequest::default().with_topics(Some(vec![named])), 12).await.topics[0]
        .topic_id
}

/// The error code of each partition.
async fn codes(client: &mut Client, request: &ProduceRequest, version: i16) -> Vec<i16> {
    let topics = client.ask(request, version).await.responses.into_iter();
    topics.flat_map(|topic| topic.partition_responses).map(|told| told.error_code).collect()
}

fn with_batch(mut request: ProduceRequest, index: i32, records: Bytes) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(index).with_records(Some(records));
    request.topic_data[0].partition_data.push(data);
    request
}

/// `batch` with `bytes` written at `at`, and a matching CRC.
fn patched(batch: &Bytes, at: usize, bytes: &[u8]) -> Bytes {
    let mut batch = batch.to_vec();
    batch[at..at + bytes.len()].copy_from_slice(bytes);
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch.into()
}

#[tokio::test(flavor = "multi_thread")]
async fn before_version_12_only_added_partitions_accept_a_batch() {
    let (_dir, nodes, mut client) = single(2).await;
    let producer = Producer::init(&nodes, "p", Protocol::V1).await;
    let request = producer.request("t", 0, &[("k", Some("a"))]);
    let request = with_batch(request, 1, producer.batch("t", 1, &[("k", Some("b"))]));
    let request = with_batch(request, 2, producer.batch("t", 2, &[("k", Some("c"))]));
    producer.add(&nodes, "t", 0).await;
    for version in 3..=11 {
        let refused = if version == 11 { TRANSACTION_ABORTABLE } else { INVALID_TXN_STATE };
        let expected = [0, refused, UNKNOWN_TOPIC_OR_PARTITION];
        assert_eq!(codes(&mut client, &request, version).await, expected, "version {version}");
    }
    producer.clone().commit(&nodes).await;
    assert_eq!(committed(&nodes, "t", 0).await, ["a"], "the repeated batch is stored once");
    assert_eq!(stable_end(&nodes, "t", 1).await, 0);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_12_and_13_add_all_partitions_of_a_request() {
    let (_dir, nodes, mut client) = single(3).await;
    let mut producer = Producer::init(&nodes, "p", Protocol::V2).await;
    let request = producer.request("t", 0, &[("k", Some("a"))]);
    let request = with_batch(request, 1, producer.batch("t", 1, &[("k", Some("b"))]));
    assert_eq!(codes(&mut client, &request, 12).await, [0, 0]);
    let mut by_id = producer.request("t", 2, &[("k", Some("c"))]);
    by_id.topic_data[0].topic_id = topic_id(&mut client).await;
    assert_eq!(codes(&mut client, &by_id, 13).await, [0]);
    producer.commit(&nodes).await;
    assert_eq!(committed(&nodes, "t", 0).await, ["a"]);
    assert_eq!(committed(&nodes, "t", 1).await, ["b"]);
    assert_eq!(committed(&nodes, "t", 2).await, ["c"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_follow_each_other_without_waiting_for_markers() {
    let (_dir, nodes, _) = single(2).await;
    for (partition, protocol) in (0..).zip(Protocol::BOTH) {
        let mut producer = Producer::init(&nodes, &format!("{protocol:?}"), protocol).await;
        let mut expected = Vec::new();
        for round in 0..30 {
            let value = round.to_string();
            assert_eq!(producer.send(&nodes, "t", partition, &value).await, 2 * round);
            if round % 3 == 0 {
                producer.abort(&nodes).await;
            } else {
                producer.commit(&nodes).await;
                expected.push(value);
            }
        }
        assert_eq!(committed(&nodes, "t", partition).await, expected, "{protocol:?}");
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_batches_that_open_a_transaction_keep_their_order() {
    let (_dir, nodes, mut client) = single(2).await;
    for (partition, protocol) in (0..).zip(Protocol::BOTH) {
        let mut producer = Producer::init(&nodes, &format!("{protocol:?}"), protocol).await;
        if protocol == Protocol::V1 {
            producer.add(&nodes, "t", partition).await;
        }
        let (version, values) = (protocol.produce_version(), ["a", "b", "c", "d", "e"]);
        let frames = values.map(|value| {
            let request = producer.request("t", partition, &[("k", Some(value))]);
            producer.advance("t", partition, 1);
            client.frame(&request, version).1
        });
        client.send_bytes(&frames.concat()).await;
        for offset in 0..5 {
            let (_, response) = client.receive::<ProduceRequest>(version).await;
            let told = &response.responses[0].partition_responses[0];
            assert_eq!((told.error_code, told.base_offset), (0, offset), "{protocol:?}");
        }
        producer.commit(&nodes).await;
        assert_eq!(committed(&nodes, "t", partition).await, values);
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn in_v2_a_producer_without_state_must_start_at_sequence_0() {
    let (_dir, nodes, _) = single(1).await;
    let mut producer = Producer::init(&nodes, "p", Protocol::V2).await;
    let mut ahead = producer.clone();
    ahead.advance("t", 0, 1);
    let overtaking =
        async || ahead.try_produce(&nodes, "t", 0, &[("k", Some("b"))]).await.unwrap_err();
    assert_eq!(settled("a refusal", overtaking).await, OUT_OF_ORDER_SEQUENCE);
    assert_eq!(producer.send(&nodes, "t", 0, "a").await, 0);
    assert_eq!(ahead.send(&nodes, "t", 0, "b").await, 1);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_arrives_after_its_transaction_ended_leaves_nothing_open() {
    let (_dir, nodes, _) = single(4).await;
    let refusals = [INVALID_TXN_STATE, INVALID_PRODUCER_EPOCH];
    for ((written, protocol), refusal) in [0, 2].into_iter().zip(Protocol::BOTH).zip(refusals) {
        let mut producer = Producer::init(&nodes, &format!("{protocol:?}"), protocol).await;
        producer.send(&nodes, "t", written, "aborted").await;
        let mut late = producer.clone();
        producer.abort(&nodes).await;
        assert_eq!(stable_end(&nodes, "t", written).await, 2);
        // Also to a partition that has seen nothing of the producer.
        for (partition, end) in [(written, 2), (written + 1, 0)] {
            let sending = async || {
                late.try_produce(&nodes, "t", partition, &[("k", Some("late"))]).await.unwrap_err()
            };
            let code = settled("a refusal", sending).await;
            assert_eq!(code, refusal, "{protocol:?}, partition {partition}");
            assert_eq!(stable_end(&nodes, "t", partition).await, end);
        }
    }
    stop_all(nodes).await;
}

/// The size of the blocking pool in the test that fills it.
const BLOCKING_THREADS: usize = 4;

/// Keeps every later blocking task of this runtime from starting, until the result is dropped.
fn fill_blocking_pool() -> [mpsc::Sender<()>; BLOCKING_THREADS] {
    std::array::from_fn(|_| {
        let (sender, receiver) = mpsc::channel();
        tokio::task::spawn_blocking(move || receiver.recv());
        sender
    })
}

async fn wait_for_end(client: &mut Client, topic: &str, end: i64) {
    until("the partition grows", async || {
        (client.list_offset(topic, 0, -1, READ_UNCOMMITTED).await.offset == end).then_some(())
    })
    .await;
}

/// A batch for the topic `gzip` is recompressed on the blocking pool after its verification, and waits there. The batch for
/// `t` in the same request shows when the verification is over.
async fn overtake_a_verified_batch(protocol: Protocol, first_error: i16, retry_error: i16) {
    let (_dir, nodes, mut client) = single(1).await;
    client.create_topic("gzip", 1).await;
    set(&mut client, TOPIC, "gzip", "compression.type", "gzip").await;
    let mut producer = Producer::init(&nodes, "p", protocol).await;
    for topic in ["t", "gzip"] {
        producer.send(&nodes, topic, 0, "kept").await;
    }
    producer.commit(&nodes).await;
    for topic in ["t", "gzip"] {
        assert_eq!(stable_end(&nodes, topic, 0).await, 2);
        if protocol == Protocol::V1 {
            producer.add(&nodes, topic, 0).await;
        }
    }
    let (mut late, records) = (producer.clone(), [("k", Some("late"))]);
    let mut request = late.request("t", 0, &records);
    request.topic_data.extend(late.request("gzip", 0, &records).topic_data);

    let blockers = fill_blocking_pool();
    let mut producing = Client::connect(&nodes[0]).await;
    producing.send(&request, protocol.produce_version()).await;
    wait_for_end(&mut client, "t", 3).await;
    producer.abort(&nodes).await;
    wait_for_end(&mut client, "gzip", 3).await;
    drop(blockers);

    let (_, response) = producing.receive::<ProduceRequest>(protocol.produce_version()).await;
    let errors = response.responses.iter().map(|topic| topic.partition_responses[0].error_code);
    assert_eq!(errors.collect::<Vec<_>>(), [0, first_error], "{protocol:?}");
    let retry = async || late.try_produce(&nodes, "gzip", 0, &records).await.unwrap_err();
    assert_eq!(settled("a refusal", retry).await, retry_error, "{protocol:?}");
    assert_eq!(stable_end(&nodes, "gzip", 0).await, 3);
    assert_eq!(committed(&nodes, "t", 0).await, ["kept"]);
    stop_all(nodes).await;
}

#[test]
fn a_marker_between_verification_and_append_refuses_the_batch() {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.max_blocking_threads(BLOCKING_THREADS).enable_all().build().unwrap();
    for (protocol, first_error, retry_error) in [
        (Protocol::V1, NOT_ENOUGH_REPLICAS, INVALID_TXN_STATE),
        (Protocol::V2, INVALID_PRODUCER_EPOCH, INVALID_PRODUCER_EPOCH),
    ] {
        runtime.block_on(overtake_a_verified_batch(protocol, first_error, retry_error));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn in_v2_late_requests_neither_join_nor_end_the_next_transaction() {
    let (_dir, nodes, _) = single(1).await;
    let mut producer = Producer::init(&nodes, "p", Protocol::V2).await;
    producer.send(&nodes, "t", 0, "first").await;
    let late = producer.clone();
    producer.commit(&nodes).await;
    producer.send(&nodes, "t", 0, "second").await;
    let joining = late.clone().try_produce(&nodes, "t", 0, &[("k", Some("late"))]).await;
    assert_eq!(joining, Err(INVALID_PRODUCER_EPOCH));
    for commit in [true, false] {
        assert_ne!(late.clone().try_end(&nodes, commit).await, 0, "commit: {commit}");
    }
    assert_eq!(producer.send(&nodes, "t", 0, "third").await, 3, "no marker was written");
    producer.abort(&nodes).await;
    assert_eq!(committed(&nodes, "t", 0).await, ["first"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn in_v1_a_repeated_end_writes_no_second_marker() {
    let (_dir, nodes, _) = single(1).await;
    let mut producer = Producer::init(&nodes, "p", Protocol::V1).await;
    producer.send(&nodes, "t", 0, "first").await;
    producer.commit(&nodes).await;
    producer.commit(&nodes).await;
    let aborting = async || producer.try_end(&nodes, false).await;
    assert_eq!(settled("EndTxn", aborting).await, INVALID_TXN_STATE);
    assert_eq!(producer.send(&nodes, "t", 0, "second").await, 2);
    producer.commit(&nodes).await;
    assert_eq!(committed(&nodes, "t", 0).await, ["first", "second"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_producer_cannot_write_to_any_partition() {
    let (_dir, nodes, _) = single(4).await;
    for (written, protocol) in [0, 2].into_iter().zip(Protocol::BOTH) {
        let name = format!("{protocol:?}");
        let mut zombie = Producer::init(&nodes, &name, protocol).await;
        zombie.send(&nodes, "t", written, "zombie").await;
        let mut successor = Producer::init(&nodes, &name, protocol).await;
        for partition in [written, written + 1] {
            let refused = zombie.try_produce(&nodes, "t", partition, &[("k", Some("x"))]).await;
            assert_eq!(refused, Err(INVALID_PRODUCER_EPOCH), "{name}, partition {partition}");
        }
        successor.send(&nodes, "t", written, "successor").await;
        successor.commit(&nodes).await;
        assert_eq!(committed(&nodes, "t", written).await, ["successor"]);
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_that_do_not_match_the_transactional_id_are_refused_as_in_kafka() {
    let (_dir, nodes, mut client) = single(2).await;
    let mut producer = Producer::init(&nodes, "p", Protocol::V2).await;
    let other = Producer::init(&nodes, "other", Protocol::V2).await;
    let (records, id) = ([("k", Some("v"))], Some(producer.transactional_id.clone()));
    let request = producer.request("t", 0, &records);

    let anonymous = request.clone().with_transactional_id(None);
    let anonymous = with_batch(anonymous, 1, batch(&["plain"], NO_SEQUENCE));
    assert_eq!(
        codes(&mut client, &anonymous, 12).await,
        [TRANSACTIONAL_ID_AUTHORIZATION_FAILED; 2]
    );
    let mixed = with_batch(request.clone(), 1, other.batch("t", 1, &records));
    assert_eq!(codes(&mut client, &mixed, 12).await, [INVALID_PRODUCER_ID_MAPPING; 2]);
    let foreign = request.with_transactional_id(Some(other.transactional_id.clone()));
    assert_eq!(codes(&mut client, &foreign, 12).await, [INVALID_PRODUCER_ID_MAPPING]);
    let internal = producer.request("__transaction_state", 0, &records);
    assert_eq!(codes(&mut client, &internal, 12).await, [INVALID_TOPIC]);

    // The control flag, no producer id, no epoch, no sequence.
    for (at, bytes) in [(22, &[0x30][..]), (43, &[0xff; 8]), (51, &[0xff; 2]), (53, &[0xff; 4])] {
        let malformed = patched(&producer.batch("t", 0, &records), at, bytes);
        let request = produce_request("t", 0, malformed).with_transactional_id(id.clone());
        assert_eq!(codes(&mut client, &request, 12).await, [INVALID_RECORD], "byte {at}");
    }

    let plain = produce_request("t", 0, batch(&["plain"], NO_SEQUENCE)).with_transactional_id(id);
    assert_eq!(codes(&mut client, &plain, 12).await, [0], "it is not part of any transaction");
    assert_eq!(committed(&nodes, "t", 0).await, ["plain"]);
    producer.send(&nodes, "t", 0, "open").await;
    let idempotent = batch(&["x"], Sequence { producer_id: producer.id, first: 1 });
    assert_eq!(client.produce("t", 0, idempotent).await.error_code, INVALID_TXN_STATE);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn schemas_are_enforced_in_transactions_and_markers_are_exempt() {
    let (_dir, nodes, mut client) = single(1).await;
    set(&mut client, TOPIC, "t", IDS, "true").await;
    assert_eq!(Api::of(&nodes[0]).register("t-value", ints("a")).await, 1);
    let framed = "\0\0\0\0\x01\x02";
    for protocol in Protocol::BOTH {
        let mut producer = Producer::init(&nodes, "p", protocol).await;
        producer.send(&nodes, "t", 0, framed).await;
        let unframed = producer.try_produce(&nodes, "t", 0, &[("k", Some("text"))]).await;
        assert_eq!(unframed, Err(INVALID_RECORD));
        producer.commit(&nodes).await;
    }
    assert_eq!(committed(&nodes, "t", 0).await, [framed; 2]);
    stop_all(nodes).await;
}
