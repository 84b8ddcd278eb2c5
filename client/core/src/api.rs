//! The requests this client sends, each with the newest version it was written for and its response's layout.
//!
//! Produce stops at 12 and Fetch at 12, because later ones name topics by id instead of by name. FindCoordinator stops at 3
//! and OffsetFetch at 7, because later ones ask about several groups at a time. AddPartitionsToTxn stops at 3, because later
//! ones are for brokers.

use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AlterClientQuotasRequest,
    AlterPartitionReassignmentsRequest, AlterShareGroupOffsetsRequest,
    AlterUserScramCredentialsRequest, ApiVersionsRequest, ConsumerGroupDescribeRequest,
    ConsumerGroupHeartbeatRequest, CreateAclsRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteAclsRequest, DeleteGroupsRequest, DeleteRecordsRequest, DeleteShareGroupOffsetsRequest,
    DeleteTopicsRequest, DescribeAclsRequest, DescribeClientQuotasRequest, DescribeClusterRequest,
    DescribeConfigsRequest, DescribeGroupsRequest, DescribeLogDirsRequest,
    DescribeProducersRequest, DescribeQuorumRequest, DescribeShareGroupOffsetsRequest,
    DescribeTransactionsRequest, DescribeUserScramCredentialsRequest, ElectLeadersRequest,
    EndTxnRequest, FetchRequest, FindCoordinatorRequest, HeartbeatRequest,
    IncrementalAlterConfigsRequest, InitProducerIdRequest, JoinGroupRequest, LeaveGroupRequest,
    ListConfigResourcesRequest, ListGroupsRequest, ListOffsetsRequest,
    ListPartitionReassignmentsRequest, ListTransactionsRequest, MetadataRequest,
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, OffsetForLeaderEpochRequest,
    ProduceRequest, SaslAuthenticateRequest, SaslHandshakeRequest, ShareAcknowledgeRequest,
    ShareFetchRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest, SyncGroupRequest,
    TxnOffsetCommitRequest, UnregisterBrokerRequest, UpdateFeaturesRequest, WriteTxnMarkersRequest,
};

use crate::Result;
use crate::claims::layouts::{
    self, Response, admin_security, groups, members, share, transactions,
};
use crate::connection::{Api, Call, Connection};

/// The API's number and name. Only jangbu lists it.
pub(crate) const GET_KEYS: i16 = 10_000;

macro_rules! apis {
    ($($request:ty, $name:literal, $max:literal, $layout:path;)*) => {
        $(impl Api for $request {
            const NAME: &'static str = $name;
            const MAX: i16 = $max;
            const RESPONSE: &'static Response = &$layout;
        })*
    };
}

apis! {
    ApiVersionsRequest, "ApiVersions", 3, layouts::API_VERSIONS;
    MetadataRequest, "Metadata", 12, layouts::METADATA;
    SaslHandshakeRequest, "SaslHandshake", 1, layouts::sasl::SASL_HANDSHAKE;
    SaslAuthenticateRequest, "SaslAuthenticate", 2, layouts::sasl::SASL_AUTHENTICATE;
    ProduceRequest, "Produce", 12, layouts::PRODUCE;
    FetchRequest, "Fetch", 12, layouts::FETCH;
    ListOffsetsRequest, "ListOffsets", 8, layouts::LIST_OFFSETS;
    OffsetForLeaderEpochRequest, "OffsetForLeaderEpoch", 4, layouts::OFFSET_FOR_LEADER_EPOCH;
    InitProducerIdRequest, "InitProducerId", 4, layouts::INIT_PRODUCER_ID;
    CreateTopicsRequest, "CreateTopics", 7, layouts::CREATE_TOPICS;
    DeleteTopicsRequest, "DeleteTopics", 5, layouts::DELETE_TOPICS;
    CreatePartitionsRequest, "CreatePartitions", 3, layouts::CREATE_PARTITIONS;
    DeleteRecordsRequest, "DeleteRecords", 2, layouts::DELETE_RECORDS;
    DescribeConfigsRequest, "DescribeConfigs", 4, layouts::DESCRIBE_CONFIGS;
    DescribeLogDirsRequest, "DescribeLogDirs", 4, layouts::DESCRIBE_LOG_DIRS;
    DescribeClusterRequest, "DescribeCluster", 2, layouts::DESCRIBE_CLUSTER;
    DescribeQuorumRequest, "DescribeQuorum", 1, layouts::DESCRIBE_QUORUM;
    AlterPartitionReassignmentsRequest, "AlterPartitionReassignments", 1, layouts::ALTER_PARTITION_REASSIGNMENTS;
    ListPartitionReassignmentsRequest, "ListPartitionReassignments", 0, layouts::LIST_PARTITION_REASSIGNMENTS;
    IncrementalAlterConfigsRequest, "IncrementalAlterConfigs", 1, layouts::INCREMENTAL_ALTER_CONFIGS;
    ElectLeadersRequest, "ElectLeaders", 2, layouts::ELECT_LEADERS;
    UnregisterBrokerRequest, "UnregisterBroker", 0, layouts::UNREGISTER_BROKER;
    UpdateFeaturesRequest, "UpdateFeatures", 2, layouts::UPDATE_FEATURES;
    FindCoordinatorRequest, "FindCoordinator", 3, groups::FIND_COORDINATOR;
    ListGroupsRequest, "ListGroups", 5, groups::LIST_GROUPS;
    DescribeGroupsRequest, "DescribeGroups", 6, groups::DESCRIBE_GROUPS;
    ConsumerGroupDescribeRequest, "ConsumerGroupDescribe", 1, groups::CONSUMER_GROUP_DESCRIBE;
    DeleteGroupsRequest, "DeleteGroups", 2, groups::DELETE_GROUPS;
    OffsetFetchRequest, "OffsetFetch", 7, groups::OFFSET_FETCH;
    OffsetCommitRequest, "OffsetCommit", 9, groups::OFFSET_COMMIT;
    OffsetDeleteRequest, "OffsetDelete", 0, groups::OFFSET_DELETE;
    JoinGroupRequest, "JoinGroup", 9, members::JOIN_GROUP;
    SyncGroupRequest, "SyncGroup", 5, members::SYNC_GROUP;
    HeartbeatRequest, "Heartbeat", 4, members::HEARTBEAT;
    LeaveGroupRequest, "LeaveGroup", 5, members::LEAVE_GROUP;
    ConsumerGroupHeartbeatRequest, "ConsumerGroupHeartbeat", 1, members::CONSUMER_GROUP_HEARTBEAT;
    ShareGroupHeartbeatRequest, "ShareGroupHeartbeat", 1, members::CONSUMER_GROUP_HEARTBEAT;
    ShareGroupDescribeRequest, "ShareGroupDescribe", 1, share::DESCRIBE;
    ShareFetchRequest, "ShareFetch", 2, share::FETCH;
    ShareAcknowledgeRequest, "ShareAcknowledge", 2, share::ACKNOWLEDGE;
    DescribeShareGroupOffsetsRequest, "DescribeShareGroupOffsets", 1, share::DESCRIBE_OFFSETS;
    AlterShareGroupOffsetsRequest, "AlterShareGroupOffsets", 0, share::ALTER_OFFSETS;
    DeleteShareGroupOffsetsRequest, "DeleteShareGroupOffsets", 0, share::DELETE_OFFSETS;
    AddPartitionsToTxnRequest, "AddPartitionsToTxn", 3, transactions::ADD_PARTITIONS_TO_TXN;
    AddOffsetsToTxnRequest, "AddOffsetsToTxn", 4, transactions::ADD_OFFSETS_TO_TXN;
    TxnOffsetCommitRequest, "TxnOffsetCommit", 5, transactions::TXN_OFFSET_COMMIT;
    EndTxnRequest, "EndTxn", 5, transactions::END_TXN;
    WriteTxnMarkersRequest, "WriteTxnMarkers", 1, transactions::WRITE_TXN_MARKERS;
    ListTransactionsRequest, "ListTransactions", 1, transactions::LIST_TRANSACTIONS;
    DescribeTransactionsRequest, "DescribeTransactions", 0, transactions::DESCRIBE_TRANSACTIONS;
    DescribeProducersRequest, "DescribeProducers", 0, transactions::DESCRIBE_PRODUCERS;
    DescribeClientQuotasRequest, "DescribeClientQuotas", 1, layouts::quotas::DESCRIBE;
    AlterClientQuotasRequest, "AlterClientQuotas", 1, layouts::quotas::ALTER;
    ListConfigResourcesRequest, "ListConfigResources", 1, layouts::LIST_CONFIG_RESOURCES;
    DescribeAclsRequest, "DescribeAcls", 3, admin_security::DESCRIBE_ACLS;
    CreateAclsRequest, "CreateAcls", 3, admin_security::CREATE_ACLS;
    DeleteAclsRequest, "DeleteAcls", 3, admin_security::DELETE_ACLS;
    DescribeUserScramCredentialsRequest, "DescribeUserScramCredentials", 0, admin_security::DESCRIBE_USERS;
    AlterUserScramCredentialsRequest, "AlterUserScramCredentials", 0, admin_security::ALTER_USERS;
}

macro_rules! calls {
    ($($request:ty),* $(,)?) => {
        $(impl Call for $request {
            fn call<'a>(&'a self, connection: &'a Connection) -> BoxFuture<'a, Result<Self::Response>> {
                Box::pin(async move { connection.submit(self, Duration::ZERO)?.answer().await })
            }
        })*
    };
}

calls!(
    MetadataRequest,
    SaslHandshakeRequest,
    ListOffsetsRequest,
    InitProducerIdRequest,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    FindCoordinatorRequest
);

#[cfg(feature = "admin")]
calls!(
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
calls!(ShareAcknowledgeRequest, DescribeShareGroupOffsetsRequest);
