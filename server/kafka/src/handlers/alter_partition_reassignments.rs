//! AlterPartitionReassignments (45), versions 0 and 1: moves partitions to other brokers (KIP-455).
//!
//! The response means that the moves are under way; ListPartitionReassignments tells when they are done. Null
//! replicas turn a move back.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::call::Call;
use jangbu_broker::Broker;
use jangbu_broker::topics;
use jangbu_broker::topics::movement::{Move, reassign};

/// The first version that tells whether the number of replicas may change.
const VERSION_FACTOR: i16 = 1;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let may_change_factor =
        call.version < VERSION_FACTOR || request.allow_replication_factor_change;
    // Another broker may have acknowledged a move that is not seen here yet.
    topics::catch_up(broker).await;
    let mut responses = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let mut factors = BTreeSet::new();
        for asked in topic.partitions {
            let entry = ReassignablePartitionResponse::default()
                .with_partition_index(asked.partition_index);
            let ids: Option<Vec<_>> = asked.replicas.map(|ids| ids.iter().map(|id| id.0).collect());
            let (index, ids) = (asked.partition_index, ids.as_deref());
            let wish =
                Move { topic: &topic.name, index, replicas: ids, may_change_factor, seen: None };
            let moved = reassign(broker, call.access(), wish);
            partitions.push(match moved.await {
                Ok(()) => {
                    factors.extend(ids.map(<[i32]>::len));
                    entry.with_error_message(None)
                }
                Err(refusal) => entry
                    .with_error_code(refusal.code.code())
                    .with_error_message(Some(StrBytes::from_string(refusal.message))),
            });
        }
        for factor in factors {
            topics::factor::log_warning(&topic.name, factor);
        }
        let entry = ReassignableTopicResponse::default().with_name(topic.name);
        responses.push(entry.with_partitions(partitions));
    }
    let response = AlterPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_responses(responses);
    if call.version >= VERSION_FACTOR {
        response.with_allow_replication_factor_change(request.allow_replication_factor_change)
    } else {
        response
    }
}
