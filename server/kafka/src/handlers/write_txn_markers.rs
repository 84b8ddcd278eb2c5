//! WriteTxnMarkers (27), version 1: appends transaction markers to partitions that this node leads.
//!
//! Operators send it to abort a hanging transaction (KIP-664). The coordinators here use a peer request instead.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use super::groups::code;
use crate::call::Call;
use jangbu_base::protocol::proto::peer::TransactionMarker;
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_broker::topics::{OFFSETS_TOPIC, is_internal};
use jangbu_coordinator::transactions::append_markers;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let mut results = Vec::with_capacity(request.markers.len());
    for marker in &request.markers {
        results.push(write(broker, call.access(), marker).await);
    }
    WriteTxnMarkersResponse::default().with_markers(results)
}

async fn write(
    broker: &Broker,
    access: &Access,
    marker: &WritableTxnMarker,
) -> WritableTxnMarkerResult {
    let mut targets = Vec::new();
    for topic in &marker.topics {
        targets.extend(
            topic.partition_indexes.iter().map(|i| target(broker, marker, &topic.name, *i)),
        );
    }
    let valid: Vec<TransactionMarker> = targets.iter().flatten().copied().collect();
    let mut appended = append_markers(broker, &valid).await.into_iter();
    let mut results = targets.into_iter().map(|target| {
        target.and_then(|_| appended.next().unwrap_or(Err(ResponseError::UnknownServerError)))
    });
    let mut topics = Vec::with_capacity(marker.topics.len());
    for topic in &marker.topics {
        let partitions = topic.partition_indexes.iter().zip(&mut results).map(|(index, result)| {
            if result.is_ok() {
                let (producer_id, is_commit) = (marker.producer_id.0, marker.transaction_result);
                let topic = topic.name.as_str();
                jangbu_log::info!(
                    topic,
                    index,
                    producer_id,
                    is_commit,
                    "wrote a client's transaction marker"
                );
                let detail =
                    format!("partition={index}, producer_id={producer_id}, commit={is_commit}");
                access.changed("write_transaction_marker", topic, &detail);
            }
            WritableTxnMarkerPartitionResult::default()
                .with_partition_index(*index)
                .with_error_code(code(result))
        });
        let result = WritableTxnMarkerTopicResult::default().with_name(topic.name.clone());
        topics.push(result.with_partitions(partitions.collect()));
    }
    WritableTxnMarkerResult::default().with_producer_id(marker.producer_id).with_topics(topics)
}

/// The marker for one partition.
fn target(
    broker: &Broker,
    marker: &WritableTxnMarker,
    topic: &str,
    index: i32,
) -> Result<TransactionMarker, ResponseError> {
    if is_internal(topic) && topic != OFFSETS_TOPIC {
        return Err(ResponseError::InvalidTopicException);
    }
    let find = || Some(broker.topic(topic)?.partition(index)?.group);
    Ok(TransactionMarker {
        group: find().ok_or(ResponseError::UnknownTopicOrPartition)?.0,
        decided_ms: None,
        producer_id: marker.producer_id.0,
        producer_epoch: marker.producer_epoch.into(),
        coordinator_epoch: marker.coordinator_epoch,
        commit: marker.transaction_result,
        v2: false,
    })
}
