//! The responses to requests that dispatch denies as a whole, with the error code wherever Kafka puts it.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    self as kafka, alter_client_quotas_request, alter_client_quotas_response,
    alter_partition_reassignments_response as reassignments,
    alter_replica_log_dirs_response as log_dirs, alter_user_scram_credentials_response,
    create_acls_response, delete_acls_response, describe_user_scram_credentials_response,
    elect_leaders_response, txn_offset_commit_response as txn_offsets,
    write_txn_markers_response as markers,
};

use super::{Denial, Guarded};

/// The protocol name of a JoinGroup response may be null from this version on.
const JOIN_VERSION_NULL_PROTOCOL: i16 = 7;
/// A SyncGroup request must name its protocol from this version on.
const SYNC_VERSION_PROTOCOL: i16 = 5;
/// An ElectLeaders response has an error code of its own from this version on.
const ELECT_VERSION_ERROR: i16 = 1;

/// A default `$part` of a response with the denial's code, and with its message if `message` follows.
macro_rules! denied {
    ($part:ty, $denial:ident) => {
        <$part>::default().with_error_code($denial.code)
    };
    ($part:ty, $denial:ident, message) => {
        denied!($part, $denial).with_error_message($denial.message.clone())
    };
}

/// Implements the accessors of [`Guarded`] as `method = field`.
macro_rules! resources {
    ($($method:ident = $field:ident),*) => {
        $(fn $method(&self) -> Option<&str> {
            Some(self.$field.as_str())
        })*
    };
}

/// A request whose denial is only the error code of the whole response.
macro_rules! top_level {
    ($request:ident $(, $message:ident)? $(; $($method:ident = $field:ident),+)?) => {
        impl Guarded for kafka::$request {
            resources!($($($method = $field),+)?);

            fn deny(self, denial: &Denial) -> Self::Response {
                denied!(Self::Response, denial $(, $message)?)
            }
        }
    };
}

top_level!(DescribeAclsRequest, message);
top_level!(DescribeQuorumRequest);
top_level!(ListConfigResourcesRequest);
top_level!(ListPartitionReassignmentsRequest, message);
top_level!(UnregisterBrokerRequest, message);
top_level!(UpdateFeaturesRequest, message);
top_level!(ConsumerGroupHeartbeatRequest, message; group = group_id);
top_level!(ShareGroupHeartbeatRequest, message; group = group_id);
top_level!(AlterShareGroupOffsetsRequest, message; group = group_id);
top_level!(DeleteShareGroupOffsetsRequest, message; group = group_id);
top_level!(HeartbeatRequest; group = group_id);
top_level!(LeaveGroupRequest; group = group_id);
top_level!(OffsetDeleteRequest; group = group_id);
top_level!(AddOffsetsToTxnRequest; transactional_id = transactional_id, group = group_id);
top_level!(EndTxnRequest; transactional_id = transactional_id);

impl Guarded for kafka::JoinGroupRequest {
    resources!(group = group_id);

    fn deny(self, denial: &Denial) -> Self::Response {
        let protocol = (denial.version < JOIN_VERSION_NULL_PROTOCOL).then(Default::default);
        denied!(Self::Response, denial).with_generation_id(-1).with_protocol_name(protocol)
    }
}

impl Guarded for kafka::SyncGroupRequest {
    resources!(group = group_id);

    /// Kafka validates the request before it authorizes it.
    fn deny(self, denial: &Denial) -> Self::Response {
        let lacks_protocol = self.protocol_type.is_none() || self.protocol_name.is_none();
        if denial.version >= SYNC_VERSION_PROTOCOL && lacks_protocol {
            return Self::Response::default()
                .with_error_code(ResponseError::InconsistentGroupProtocol.code());
        }
        denied!(Self::Response, denial)
    }
}

impl Guarded for kafka::TxnOffsetCommitRequest {
    resources!(transactional_id = transactional_id, group = group_id);

    fn deny(self, denial: &Denial) -> Self::Response {
        let topics = self.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                denied!(txn_offsets::TxnOffsetCommitResponsePartition, denial)
                    .with_partition_index(partition.partition_index)
            });
            txn_offsets::TxnOffsetCommitResponseTopic::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        Self::Response::default().with_topics(topics.collect())
    }
}

impl Guarded for kafka::WriteTxnMarkersRequest {
    fn deny(self, denial: &Denial) -> Self::Response {
        let partition = |index| {
            denied!(markers::WritableTxnMarkerPartitionResult, denial).with_partition_index(index)
        };
        let results = self.markers.into_iter().map(|marker| {
            let topics = marker.topics.into_iter().map(|topic| {
                markers::WritableTxnMarkerTopicResult::default()
                    .with_name(topic.name)
                    .with_partitions(topic.partition_indexes.into_iter().map(partition).collect())
            });
            markers::WritableTxnMarkerResult::default()
                .with_producer_id(marker.producer_id)
                .with_topics(topics.collect())
        });
        Self::Response::default().with_markers(results.collect())
    }
}

impl Guarded for kafka::CreateAclsRequest {
    fn deny(self, denial: &Denial) -> Self::Response {
        let result = denied!(create_acls_response::AclCreationResult, denial, message);
        Self::Response::default().with_results(vec![result; self.creations.len()])
    }
}

impl Guarded for kafka::DeleteAclsRequest {
    fn deny(self, denial: &Denial) -> Self::Response {
        let result = denied!(delete_acls_response::DeleteAclsFilterResult, denial, message);
        Self::Response::default().with_filter_results(vec![result; self.filters.len()])
    }
}

impl Guarded for kafka::DescribeUserScramCredentialsRequest {
    fn deny(self, denial: &Denial) -> Self::Response {
        use describe_user_scram_credentials_response::DescribeUserScramCredentialsResult as Entry;
        let users = self.users.into_iter().flatten();
        let results = users.map(|user| denied!(Entry, denial).with_user(user.name));
        denied!(Self::Response, denial, message).with_results(results.collect())
    }
}

impl Guarded for kafka::AlterUserScramCredentialsRequest {
    fn deny(self, denial: &Denial) -> Self::Response {
        use alter_user_scram_credentials_response::AlterUserScramCredentialsResult as Entry;
        let deleted = self.deletions.into_iter().map(|deletion| deletion.name);
        let upserted = self.upsertions.into_iter().map(|upsertion| upsertion.name);
        let users: BTreeSet<_> = deleted.chain(upserted).collect();
        let results = users.into_iter().map(|user| denied!(Entry, denial, message).with_user(user));
        Self::Response::default().with_results(results.collect())
    }
}

impl Guarded for kafka::ElectLeadersRequest {
    fn deny(self, denial: &Denial) -> Self::Response {
        let partition = |index| {
            denied!(elect_leaders_response::PartitionResult, denial).with_partition_id(index)
        };
        let results = self.topic_partitions.into_iter().flatten().map(|topic| {
            elect_leaders_response::ReplicaElectionResult::default()
                .with_topic(topic.topic)
                .with_partition_result(topic.partitions.into_iter().map(partition).collect())
        });
        Self::Response::default()
            .with_error_code(if denial.version >= ELECT_VERSION_ERROR { denial.code } else { 0 })
            .with_replica_election_results(results.collect())
    }
}

impl Guarded for kafka::AlterPartitionReassignmentsRequest {
    fn deny(self, denial: &Denial) -> Self::Response {
        let topics = self.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                denied!(reassignments::ReassignablePartitionResponse, denial)
                    .with_partition_index(partition.partition_index)
            });
            reassignments::ReassignableTopicResponse::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        denied!(Self::Response, denial, message).with_responses(topics.collect())
    }
}

impl Guarded for kafka::AlterReplicaLogDirsRequest {
    fn deny(self, denial: &Denial) -> Self::Response {
        let partition = |index| {
            denied!(log_dirs::AlterReplicaLogDirPartitionResult, denial).with_partition_index(index)
        };
        let topics = self.dirs.into_iter().flat_map(|dir| dir.topics).map(|topic| {
            log_dirs::AlterReplicaLogDirTopicResult::default()
                .with_topic_name(topic.name)
                .with_partitions(topic.partitions.into_iter().map(partition).collect())
        });
        Self::Response::default().with_results(topics.collect())
    }
}

impl Guarded for kafka::DescribeClientQuotasRequest {
    fn deny(self, denial: &Denial) -> Self::Response {
        denied!(Self::Response, denial, message).with_entries(None)
    }
}

impl Guarded for kafka::AlterClientQuotasRequest {
    fn deny(self, denial: &Denial) -> Self::Response {
        let entity = |entity: alter_client_quotas_request::EntityData| {
            alter_client_quotas_response::EntityData::default()
                .with_entity_type(entity.entity_type)
                .with_entity_name(entity.entity_name)
        };
        let entries = self.entries.into_iter().map(|entry| {
            denied!(alter_client_quotas_response::EntryData, denial, message)
                .with_entity(entry.entity.into_iter().map(entity).collect())
        });
        Self::Response::default().with_entries(entries.collect())
    }
}
