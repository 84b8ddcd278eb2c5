//! The requests this client sends, each with the newest version it was written for and its response's layout.
//!
//! Produce and Fetch stop at 12, because later ones name topics by id; a caller that has the ids asks for Fetch 13 to 16.
//! The same holds for OffsetCommit 9 and 10, and for TxnOffsetCommit 5 and 6.
//! FindCoordinator stops at 3 and OffsetFetch at 7, because later ones ask about several groups at a time. AddPartitionsToTxn
//! stops at 3, because later ones are for brokers.

use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages;

use crate::Result;
use crate::claims::{Response, layouts};
use crate::connection::{Api, Call, Connection};

/// The API's number and name. Only jangbu lists it.
pub(crate) const GET_KEYS: i16 = 10_000;

macro_rules! apis {
    ($($request:ident, $name:literal, $max:literal, $layout:ident;)*) => {
        $(impl Api for messages::$request {
            const NAME: &'static str = $name;
            const MAX: i16 = $max;
            const RESPONSE: &'static Response = &layouts::$layout;
        })*
    };
}

// `scripts/kafka-messages` generates the layouts from this table.
apis! {
    ApiVersionsRequest, "ApiVersions", 3, API_VERSIONS;
    MetadataRequest, "Metadata", 12, METADATA;
    SaslHandshakeRequest, "SaslHandshake", 1, SASL_HANDSHAKE;
    SaslAuthenticateRequest, "SaslAuthenticate", 2, SASL_AUTHENTICATE;
    ProduceRequest, "Produce", 12, PRODUCE;
    FetchRequest, "Fetch", 12, FETCH;
    ListOffsetsRequest, "ListOffsets", 8, LIST_OFFSETS;
    OffsetForLeaderEpochRequest, "OffsetForLeaderEpoch", 4, OFFSET_FOR_LEADER_EPOCH;
    InitProducerIdRequest, "InitProducerId", 4, INIT_PRODUCER_ID;
    CreateTopicsRequest, "CreateTopics", 7, CREATE_TOPICS;
    DeleteTopicsRequest, "DeleteTopics", 5, DELETE_TOPICS;
    CreatePartitionsRequest, "CreatePartitions", 3, CREATE_PARTITIONS;
    DeleteRecordsRequest, "DeleteRecords", 2, DELETE_RECORDS;
    DescribeConfigsRequest, "DescribeConfigs", 4, DESCRIBE_CONFIGS;
    DescribeLogDirsRequest, "DescribeLogDirs", 5, DESCRIBE_LOG_DIRS;
    DescribeClusterRequest, "DescribeCluster", 2, DESCRIBE_CLUSTER;
    DescribeQuorumRequest, "DescribeQuorum", 1, DESCRIBE_QUORUM;
    AlterPartitionReassignmentsRequest, "AlterPartitionReassignments", 1, ALTER_PARTITION_REASSIGNMENTS;
    ListPartitionReassignmentsRequest, "ListPartitionReassignments", 0, LIST_PARTITION_REASSIGNMENTS;
    IncrementalAlterConfigsRequest, "IncrementalAlterConfigs", 1, INCREMENTAL_ALTER_CONFIGS;
    ElectLeadersRequest, "ElectLeaders", 2, ELECT_LEADERS;
    UnregisterBrokerRequest, "UnregisterBroker", 0, UNREGISTER_BROKER;
    UpdateFeaturesRequest, "UpdateFeatures", 2, UPDATE_FEATURES;
    FindCoordinatorRequest, "FindCoordinator", 3, FIND_COORDINATOR;
    ListGroupsRequest, "ListGroups", 5, LIST_GROUPS;
    DescribeGroupsRequest, "DescribeGroups", 6, DESCRIBE_GROUPS;
    ConsumerGroupDescribeRequest, "ConsumerGroupDescribe", 1, CONSUMER_GROUP_DESCRIBE;
    DeleteGroupsRequest, "DeleteGroups", 2, DELETE_GROUPS;
    OffsetFetchRequest, "OffsetFetch", 7, OFFSET_FETCH;
    OffsetCommitRequest, "OffsetCommit", 9, OFFSET_COMMIT;
    OffsetDeleteRequest, "OffsetDelete", 0, OFFSET_DELETE;
    JoinGroupRequest, "JoinGroup", 9, JOIN_GROUP;
    SyncGroupRequest, "SyncGroup", 5, SYNC_GROUP;
    HeartbeatRequest, "Heartbeat", 4, HEARTBEAT;
    LeaveGroupRequest, "LeaveGroup", 5, LEAVE_GROUP;
    ConsumerGroupHeartbeatRequest, "ConsumerGroupHeartbeat", 1, CONSUMER_GROUP_HEARTBEAT;
    ShareGroupHeartbeatRequest, "ShareGroupHeartbeat", 1, SHARE_GROUP_HEARTBEAT;
    ShareGroupDescribeRequest, "ShareGroupDescribe", 1, SHARE_GROUP_DESCRIBE;
    ShareFetchRequest, "ShareFetch", 2, SHARE_FETCH;
    ShareAcknowledgeRequest, "ShareAcknowledge", 2, SHARE_ACKNOWLEDGE;
    DescribeShareGroupOffsetsRequest, "DescribeShareGroupOffsets", 1, DESCRIBE_SHARE_GROUP_OFFSETS;
    AlterShareGroupOffsetsRequest, "AlterShareGroupOffsets", 0, ALTER_SHARE_GROUP_OFFSETS;
    DeleteShareGroupOffsetsRequest, "DeleteShareGroupOffsets", 0, DELETE_SHARE_GROUP_OFFSETS;
    AddPartitionsToTxnRequest, "AddPartitionsToTxn", 3, ADD_PARTITIONS_TO_TXN;
    AddOffsetsToTxnRequest, "AddOffsetsToTxn", 4, ADD_OFFSETS_TO_TXN;
    TxnOffsetCommitRequest, "TxnOffsetCommit", 5, TXN_OFFSET_COMMIT;
    EndTxnRequest, "EndTxn", 5, END_TXN;
    WriteTxnMarkersRequest, "WriteTxnMarkers", 1, WRITE_TXN_MARKERS;
    ListTransactionsRequest, "ListTransactions", 1, LIST_TRANSACTIONS;
    DescribeTransactionsRequest, "DescribeTransactions", 0, DESCRIBE_TRANSACTIONS;
    DescribeProducersRequest, "DescribeProducers", 0, DESCRIBE_PRODUCERS;
    DescribeClientQuotasRequest, "DescribeClientQuotas", 1, DESCRIBE_CLIENT_QUOTAS;
    AlterClientQuotasRequest, "AlterClientQuotas", 1, ALTER_CLIENT_QUOTAS;
    ListConfigResourcesRequest, "ListConfigResources", 1, LIST_CONFIG_RESOURCES;
    DescribeAclsRequest, "DescribeAcls", 3, DESCRIBE_ACLS;
    CreateAclsRequest, "CreateAcls", 3, CREATE_ACLS;
    DeleteAclsRequest, "DeleteAcls", 3, DELETE_ACLS;
    DescribeUserScramCredentialsRequest, "DescribeUserScramCredentials", 0, DESCRIBE_USER_SCRAM_CREDENTIALS;
    AlterUserScramCredentialsRequest, "AlterUserScramCredentials", 0, ALTER_USER_SCRAM_CREDENTIALS;
}

macro_rules! calls {
    (#[$inlining:meta] $($request:ident),* $(,)?) => {
        $(impl Call for messages::$request {
            #[$inlining]
            fn call<'a>(&'a self, connection: &'a Connection) -> BoxFuture<'a, Result<Self::Response>> {
                Box::pin(async move { connection.submit(self, Duration::ZERO)?.response().await })
            }
        })*
    };
}

calls!(
    #[inline(never)]
    MetadataRequest,
    SaslHandshakeRequest,
    ListOffsetsRequest,
    InitProducerIdRequest,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    FindCoordinatorRequest
);

// An application sends few of these. With `inline`, their codecs are compiled only in a crate that does.
#[cfg(feature = "admin")]
calls!(
    #[inline]
    ApiVersionsRequest,
    CreatePartitionsRequest,
    DeleteRecordsRequest,
    DescribeConfigsRequest,
    DescribeLogDirsRequest,
    DescribeClusterRequest,
    DescribeQuorumRequest,
    AlterPartitionReassignmentsRequest,
    ListPartitionReassignmentsRequest,
    IncrementalAlterConfigsRequest,
    ElectLeadersRequest,
    UnregisterBrokerRequest,
    UpdateFeaturesRequest,
    ListGroupsRequest,
    DescribeGroupsRequest,
    ConsumerGroupDescribeRequest,
    DeleteGroupsRequest,
    OffsetFetchRequest,
    OffsetCommitRequest,
    OffsetDeleteRequest,
    OffsetForLeaderEpochRequest,
    ShareGroupDescribeRequest,
    AlterShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequest,
    WriteTxnMarkersRequest,
    ListTransactionsRequest,
    DescribeTransactionsRequest,
    DescribeProducersRequest,
    DescribeClientQuotasRequest,
    AlterClientQuotasRequest,
    ListConfigResourcesRequest,
    DescribeAclsRequest,
    CreateAclsRequest,
    DeleteAclsRequest,
    DescribeUserScramCredentialsRequest,
    AlterUserScramCredentialsRequest
);

#[cfg(feature = "share")]
calls!(
    #[inline(never)]
    ShareAcknowledgeRequest,
    DescribeShareGroupOffsetsRequest
);
