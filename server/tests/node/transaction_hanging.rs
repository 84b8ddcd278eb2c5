//! An operator finds and aborts a transaction that no coordinator will end.
//!
//! Verification keeps clients from causing one, so the test appends a batch to the log of a stopped node.

use std::path::Path;
use std::slice::from_ref;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_engine::batch::Header;
use jangbu_engine::{Engine, EntryKind, Index, NewEntry, Options, PartitionId, RetentionClass};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{DescribeProducersRequest, WriteTxnMarkersRequest};

use super::{single, wait_for_state};
use crate::harness::{Client, start, topic_name};
use crate::replication::produce;
use crate::transaction_client::{
    Producer, Protocol, READ_COMMITTED, committed, fetch_at, visible_values,
};

/// Appends `batch` to partition 0 of the first topic, whose log must end at `end`.
fn append_offline(dir: &Path, end: i64, batch: Bytes) {
    let engine = Engine::open(dir, Options::default(), Arc::new(|_| ())).unwrap();
    let log = engine.log(PartitionId(1), RetentionClass::from_retention_ms(-1)).unwrap();
    assert_eq!(log.state().end_offset.0, end);
    let last = log.state().last.unwrap();
    let index = Index(last.index.0 + 1);
    let entry = NewEntry { index, term: last.term, kind: EntryKind::Batch, payload: batch };
    log.append(vec![entry], Box::new(|stored| stored.unwrap())).unwrap();
    engine.close().unwrap();
}

async fn only_producer(client: &mut Client) -> ProducerState {
    let topic = TopicRequest::default().with_name(topic_name("t")).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let mut partition = client.ask(&request, 0).await.topics.remove(0).partitions.remove(0);
    assert_eq!((partition.error_code, partition.active_producers.len()), (0, 1));
    partition.active_producers.remove(0)
}

/// The request of `kafka-transactions abort --start-offset`.
fn abort_request(hanging: &ProducerState) -> WriteTxnMarkersRequest {
    let topic = WritableTxnMarkerTopic::default().with_name(topic_name("t"));
    let marker = WritableTxnMarker::default()
        .with_producer_id(hanging.producer_id)
        .with_producer_epoch(hanging.producer_epoch.try_into().unwrap())
        .with_coordinator_epoch(hanging.coordinator_epoch)
        .with_topics(vec![topic.with_partition_indexes(vec![0])]);
    WriteTxnMarkersRequest::default().with_markers(vec![marker])
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_aborts_a_hanging_transaction_and_its_producer_continues() {
    for protocol in Protocol::BOTH {
        let (dir, node, _) = single().await;
        let mut producer = Producer::init(from_ref(&node), "id", protocol).await;
        producer.send(from_ref(&node), "t", 0, "first").await;
        producer.commit(from_ref(&node)).await;
        wait_for_state(from_ref(&node), "id", "CompleteCommit").await;
        node.shutdown().await;
        append_offline(dir.path(), 2, producer.batch("t", 0, &[("k", Some("hanging"))]));
        producer.advance("t", 0, 1);

        let node = start(dir.path()).await;
        let (nodes, mut client) = (from_ref(&node), Client::connect(&node).await);
        assert_eq!(produce(nodes, "t", "plain").await, 3);
        let stuck = fetch_at(nodes, "t", 0, 0, READ_COMMITTED).await;
        assert_eq!((stuck.last_stable_offset, stuck.high_watermark), (2, 4), "{protocol:?}");
        assert_eq!(visible_values(&stuck), ["first"]);
        assert!(wait_for_state(nodes, "id", "CompleteCommit").await.topics.is_empty());
        let hanging = only_producer(&mut client).await;
        assert_eq!((hanging.producer_id.0, hanging.current_txn_start_offset), (producer.id, 2));

        let response = client.ask(&abort_request(&hanging), 1).await;
        assert_eq!(response.markers[0].topics[0].partitions[0].error_code, 0);
        assert_eq!(only_producer(&mut client).await.current_txn_start_offset, -1);
        assert_eq!(committed(nodes, "t", 0).await, ["first", "plain"]);
        let marker = fetch_at(nodes, "t", 0, 4, READ_COMMITTED).await.records.unwrap();
        let marker = Header::parse(&marker).unwrap();
        assert!(marker.is_control() && marker.is_log_append_time());

        assert_eq!(producer.send(nodes, "t", 0, "next").await, 5);
        producer.commit(nodes).await;
        assert_eq!(committed(nodes, "t", 0).await, ["first", "plain", "next"]);
        node.shutdown().await;
    }
}
