//! Which Kafka error codes a response carries, so that they can be counted where all responses pass.
//!
//! A new API needs a line here: its response, and the lists in it whose items have an `error_code`.

use jangbu_wire::messages;
use kafka_protocol::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnResponse, AlterClientQuotasResponse,
    AlterConfigsResponse, AlterPartitionReassignmentsResponse, AlterReplicaLogDirsResponse,
    AlterShareGroupOffsetsResponse, AlterUserScramCredentialsResponse, ApiVersionsResponse,
    ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatResponse, CreateAclsResponse,
    CreatePartitionsResponse, CreateTopicsResponse, DeleteAclsResponse, DeleteGroupsResponse,
    DeleteRecordsResponse, DeleteShareGroupOffsetsResponse, DeleteTopicsResponse,
    DescribeAclsResponse, DescribeClientQuotasResponse, DescribeClusterResponse,
    DescribeConfigsResponse, DescribeGroupsResponse, DescribeLogDirsResponse,
    DescribeProducersResponse, DescribeQuorumResponse, DescribeShareGroupOffsetsResponse,
    DescribeTopicPartitionsResponse, DescribeTransactionsResponse,
    DescribeUserScramCredentialsResponse, ElectLeadersResponse, EndTxnResponse, FetchResponse,
    FindCoordinatorResponse, HeartbeatResponse, IncrementalAlterConfigsResponse,
    InitProducerIdResponse, JoinGroupResponse, LeaveGroupResponse, ListConfigResourcesResponse,
    ListGroupsResponse, ListOffsetsResponse, ListPartitionReassignmentsResponse,
    ListTransactionsResponse, MetadataResponse, OffsetCommitResponse, OffsetDeleteResponse,
    OffsetFetchResponse, OffsetForLeaderEpochResponse, ProduceResponse, SaslAuthenticateResponse,
    SaslHandshakeResponse, ShareGroupDescribeResponse, ShareGroupHeartbeatResponse,
    SyncGroupResponse, TxnOffsetCommitResponse, UnregisterBrokerResponse, UpdateFeaturesResponse,
    WriteTxnMarkersResponse,
};

use crate::protocol::extra_versions::list_offsets::TopicV0;
use crate::protocol::proto::get::GetResponse;

/// A response that tells its error codes.
#[diagnostic::on_unimplemented(
    note = "add a line for this response to server/base/src/protocol/codes.rs"
)]
pub trait ErrorCodes {
    /// Tells every code, 0 for what went well.
    fn codes(&self, tell: &mut dyn FnMut(i16));
}

impl ErrorCodes for GetResponse {
    fn codes(&self, tell: &mut dyn FnMut(i16)) {
        tell(i16::try_from(self.error).unwrap_or(-1));
    }
}

/// The paths of a response at whose end stands an `error_code`; `[]` is that of the response itself.
macro_rules! codes {
    ($response:ty: $([$($path:ident).*])+) => {
        impl ErrorCodes for $response {
            fn codes(&self, tell: &mut dyn FnMut(i16)) {
                $(codes!(@walk self, tell, $($path)*);)+
            }
        }
    };
    (@walk $item:ident, $tell:ident,) => { $tell($item.error_code) };
    (@walk $item:ident, $tell:ident, $first:ident $($rest:ident)*) => {
        for item in &$item.$first {
            codes!(@walk item, $tell, $($rest)*);
        }
    };
}

codes!(AlterConfigsResponse: [responses]);
codes!(AlterPartitionReassignmentsResponse: [] [responses.partitions]);
codes!(AlterReplicaLogDirsResponse: [results.partitions]);
codes!(ApiVersionsResponse: []);
codes!(ConsumerGroupDescribeResponse: [groups]);
codes!(ConsumerGroupHeartbeatResponse: []);
codes!(CreatePartitionsResponse: [results]);
codes!(CreateTopicsResponse: [topics]);
codes!(DeleteGroupsResponse: [results]);
codes!(DeleteRecordsResponse: [topics.partitions]);
codes!(DeleteTopicsResponse: [responses]);
codes!(DescribeClusterResponse: []);
codes!(DescribeConfigsResponse: [results]);
codes!(DescribeGroupsResponse: [groups]);
codes!(DescribeLogDirsResponse: [] [results]);
codes!(DescribeTopicPartitionsResponse: [topics] [topics.partitions]);
codes!(DescribeUserScramCredentialsResponse: [] [results]);
codes!(ElectLeadersResponse: [] [replica_election_results.partition_result]);
codes!(FetchResponse: [] [responses.partitions]);
codes!(FindCoordinatorResponse: [] [coordinators]);
codes!(HeartbeatResponse: []);
codes!(IncrementalAlterConfigsResponse: [responses]);
codes!(InitProducerIdResponse: []);
codes!(JoinGroupResponse: []);
codes!(LeaveGroupResponse: [] [members]);
codes!(ListGroupsResponse: []);
codes!(ListOffsetsResponse: [topics.partitions]);
codes!(ListPartitionReassignmentsResponse: []);
codes!(MetadataResponse: [topics] [topics.partitions]);
codes!(OffsetCommitResponse: [topics.partitions]);
codes!(OffsetDeleteResponse: [] [topics.partitions]);
codes!(OffsetFetchResponse: [] [topics.partitions] [groups] [groups.topics.partitions]);
codes!(OffsetForLeaderEpochResponse: [topics.partitions]);
codes!(ProduceResponse: [responses.partition_responses]);
codes!(SyncGroupResponse: []);
codes!(UnregisterBrokerResponse: []);
codes!(AlterClientQuotasResponse: [entries]);
codes!(DescribeClientQuotasResponse: []);
codes!(DescribeProducersResponse: [topics.partitions]);
codes!(DescribeQuorumResponse: [] [topics.partitions]);
codes!(ListConfigResourcesResponse: []);
codes!(kafka_protocol::messages::GetTelemetrySubscriptionsResponse: []);
codes!(kafka_protocol::messages::PushTelemetryResponse: []);
codes!(UpdateFeaturesResponse: [] [results]);
codes!(AddOffsetsToTxnResponse: []);
codes!(DescribeTransactionsResponse: [transaction_states]);
codes!(EndTxnResponse: []);
codes!(ListTransactionsResponse: []);
codes!(TxnOffsetCommitResponse: [topics.partitions]);
codes!(WriteTxnMarkersResponse: [markers.topics.partitions]);
codes!(SaslHandshakeResponse: []);
codes!(SaslAuthenticateResponse: []);
codes!(DescribeAclsResponse: []);
codes!(CreateAclsResponse: [results]);
codes!(DeleteAclsResponse: [filter_results]);
codes!(AlterUserScramCredentialsResponse: [results]);
codes!(ShareGroupHeartbeatResponse: []);
codes!(ShareGroupDescribeResponse: [groups]);
codes!(DescribeShareGroupOffsetsResponse: [groups] [groups.topics.partitions]);
codes!(AlterShareGroupOffsetsResponse: [] [responses.partitions]);
codes!(DeleteShareGroupOffsetsResponse: [] [responses]);
codes!(messages::DeleteGroupsResponse: [results]);
codes!(messages::RequeueRecordsResponse: []);
codes!(messages::StreamsGroupDescribeResponse: [groups]);
codes!(messages::StreamsGroupHeartbeatResponse: []);
codes!(messages::TxnOffsetCommitResponse: [topics.partitions]);

impl ErrorCodes for AddPartitionsToTxnResponse {
    fn codes(&self, tell: &mut dyn FnMut(i16)) {
        tell(self.error_code);
        let batched = self.results_by_transaction.iter().flat_map(|result| &result.topic_results);
        for topic in batched.chain(&self.results_by_topic_v3_and_below) {
            topic.results_by_partition.iter().for_each(|p| tell(p.partition_error_code));
        }
    }
}

impl ErrorCodes for Vec<TopicV0> {
    fn codes(&self, tell: &mut dyn FnMut(i16)) {
        self.iter().flat_map(|topic| &topic.partitions).for_each(|p| tell(p.error_code));
    }
}

/// Kafka's name of an error code, as its documentation writes it.
pub fn name(code: i16) -> String {
    let Some(error) = kafka_protocol::ResponseError::try_from_code(code) else {
        return "NONE".to_owned();
    };
    let mut name = String::new();
    for letter in format!("{error:?}").chars() {
        if letter == '(' {
            break;
        }
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::metadata_response::{
        MetadataResponsePartition, MetadataResponseTopic,
    };

    use super::*;

    #[test]
    fn every_code_of_a_response_is_reported() {
        let partition = MetadataResponsePartition::default().with_error_code(5);
        let topic = MetadataResponseTopic::default()
            .with_error_code(3)
            .with_partitions(vec![MetadataResponsePartition::default(), partition]);
        let mut told = Vec::new();
        MetadataResponse::default().with_topics(vec![topic]).codes(&mut |code| told.push(code));
        assert_eq!(told, [3, 0, 5]);
    }

    #[test]
    fn codes_have_the_names_of_kafkas_documentation() {
        assert_eq!(name(3), "UNKNOWN_TOPIC_OR_PARTITION");
        assert_eq!(name(-1), "UNKNOWN_SERVER_ERROR");
        assert_eq!(name(56), "KAFKA_STORAGE_ERROR");
    }
}
