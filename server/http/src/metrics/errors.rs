//! The error counters of responses. They exist at zero from the start, so that `increase()` sees the first error.
//!
//! All pairs of API and error code would be about 6,000 series. So the counter by API starts with the pairs that the
//! handlers return, and a second counter without the API label starts with every code.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::ApiKey;

use super::Sources;
use super::page::Page;
use jangbu_base::protocol::{Key, codes};

/// Errors of requests for a partition's leader.
const PARTITION: &[ResponseError] = &[
    UnknownTopicOrPartition,
    NotLeaderOrFollower,
    RequestTimedOut,
    KafkaStorageError,
    FencedLeaderEpoch,
    UnknownLeaderEpoch,
];
/// Errors of requests for a group's coordinator.
const COORDINATOR: &[ResponseError] = &[
    UnknownServerError,
    CoordinatorLoadInProgress,
    CoordinatorNotAvailable,
    NotCoordinator,
    InvalidGroupId,
    GroupIdNotFound,
];
/// Errors of requests for a transaction's coordinator.
const TRANSACTION: &[ResponseError] = &[
    UnknownServerError,
    CoordinatorLoadInProgress,
    CoordinatorNotAvailable,
    NotCoordinator,
    InvalidRequest,
    InvalidProducerEpoch,
    ProducerFenced,
    ConcurrentTransactions,
];
/// Errors of requests by a group's member.
const MEMBER: &[ResponseError] =
    &[IllegalGeneration, UnknownMemberId, RebalanceInProgress, FencedInstanceId];
/// Errors of requests that change the metadata.
const CONTROLLER: &[ResponseError] = &[RequestTimedOut, NotController, InvalidRequest];
/// Errors of requests that name a topic.
const TOPIC: &[ResponseError] = &[UnknownTopicOrPartition, InvalidTopicException];
/// Errors of requests that place replicas.
const PLACEMENT: &[ResponseError] = &[
    UnknownServerError,
    InvalidPartitions,
    InvalidReplicationFactor,
    InvalidReplicaAssignment,
    KafkaStorageError,
];
const PRODUCE: &[ResponseError] = &[
    UnknownServerError,
    CorruptMessage,
    MessageTooLarge,
    InvalidTopicException,
    NotEnoughReplicas,
    InvalidRequiredAcks,
    InvalidTimestamp,
    OutOfOrderSequenceNumber,
    InvalidProducerEpoch,
    InvalidTxnState,
    InvalidProducerIdMapping,
    ConcurrentTransactions,
    TransactionalIdAuthorizationFailed,
    TransactionAbortable,
    UnsupportedCompressionType,
    InvalidRecord,
    UnknownTopicId,
];
const FETCH: &[ResponseError] = &[
    OffsetOutOfRange,
    FetchSessionIdNotFound,
    InvalidFetchSessionEpoch,
    FetchSessionTopicIdError,
    UnknownTopicId,
];
const COMMIT: &[ResponseError] = &[
    UnknownTopicOrPartition,
    OffsetMetadataTooLarge,
    InvalidCommitOffsetSize,
    UnsupportedVersion,
    UnknownTopicId,
    StaleMemberEpoch,
    StreamsInvalidTopology,
];
const JOIN: &[ResponseError] = &[
    InconsistentGroupProtocol,
    InvalidSessionTimeout,
    InvalidRequest,
    MemberIdRequired,
    GroupMaxSizeReached,
];
const CONSUMER_HEARTBEAT: &[ResponseError] = &[
    UnknownMemberId,
    InvalidRequest,
    GroupMaxSizeReached,
    FencedInstanceId,
    FencedMemberEpoch,
    UnreleasedInstanceId,
    UnsupportedAssignor,
    InvalidRegularExpression,
];
const ELECTION: &[ResponseError] = &[
    UnknownTopicOrPartition,
    PreferredLeaderNotAvailable,
    EligibleLeadersNotAvailable,
    ElectionNotNeeded,
];
const PUSH: &[ResponseError] = &[
    UnknownServerError,
    InvalidRequest,
    UnsupportedCompressionType,
    InvalidRecord,
    ThrottlingQuotaExceeded,
    UnknownSubscriptionId,
    TelemetryTooLarge,
];
const GET_KEYS: &[ResponseError] =
    &[LeaderNotAvailable, CoordinatorLoadInProgress, InvalidConfig, InvalidRequest];

/// The errors that the handler of an API returns.
fn expected(key: Key) -> &'static [&'static [ResponseError]] {
    match key {
        Key::Kafka(key) => expected_of_kafka(key),
        Key::StreamsGroupHeartbeat => &[COORDINATOR, CONSUMER_HEARTBEAT, &[StreamsInvalidTopology]],
        Key::StreamsGroupDescribe => &[COORDINATOR],
        _ => &[PARTITION, GET_KEYS],
    }
}

fn expected_of_kafka(key: ApiKey) -> &'static [&'static [ResponseError]] {
    match key {
        ApiKey::Produce => &[PARTITION, PRODUCE],
        ApiKey::Fetch => &[PARTITION, FETCH],
        ApiKey::ListOffsets => {
            &[PARTITION, &[OffsetOutOfRange, InvalidRequest, UnsupportedVersion]]
        }
        ApiKey::DeleteRecords => &[PARTITION, TOPIC, &[OffsetOutOfRange, PolicyViolation]],
        ApiKey::OffsetForLeaderEpoch | ApiKey::DescribeProducers => &[PARTITION],
        ApiKey::Metadata => &[
            TOPIC,
            CONTROLLER,
            PLACEMENT,
            &[LeaderNotAvailable, TopicAuthorizationFailed, UnknownTopicId],
        ],
        ApiKey::DescribeTopicPartitions => &[TOPIC, &[LeaderNotAvailable, InvalidRequest]],
        ApiKey::OffsetCommit => &[COORDINATOR, MEMBER, COMMIT],
        ApiKey::OffsetFetch => &[
            COORDINATOR,
            &[UnknownMemberId, UnknownTopicId, StaleMemberEpoch, UnstableOffsetCommit],
        ],
        ApiKey::OffsetDelete => {
            &[COORDINATOR, &[UnknownTopicOrPartition, NonEmptyGroup, GroupSubscribedToTopic]]
        }
        ApiKey::FindCoordinator => &[&[CoordinatorNotAvailable, InvalidRequest]],
        ApiKey::JoinGroup => &[COORDINATOR, MEMBER, JOIN],
        ApiKey::SyncGroup => &[COORDINATOR, MEMBER, &[InconsistentGroupProtocol]],
        ApiKey::Heartbeat | ApiKey::LeaveGroup => &[COORDINATOR, MEMBER],
        ApiKey::ConsumerGroupHeartbeat => &[COORDINATOR, CONSUMER_HEARTBEAT],
        ApiKey::DescribeGroups | ApiKey::ConsumerGroupDescribe => &[COORDINATOR],
        ApiKey::ListGroups => &[&[CoordinatorLoadInProgress, CoordinatorNotAvailable]],
        ApiKey::DeleteGroups => &[COORDINATOR, &[NonEmptyGroup]],
        ApiKey::CreateTopics => &[
            CONTROLLER,
            PLACEMENT,
            &[InvalidTopicException, TopicAuthorizationFailed, TopicAlreadyExists, InvalidConfig],
        ],
        ApiKey::CreatePartitions => &[CONTROLLER, TOPIC, PLACEMENT],
        ApiKey::DeleteTopics => &[CONTROLLER, &[UnknownTopicOrPartition, UnknownTopicId]],
        ApiKey::AlterPartitionReassignments => {
            &[CONTROLLER, TOPIC, PLACEMENT, &[ReassignmentInProgress, NoReassignmentInProgress]]
        }
        ApiKey::ElectLeaders => &[CONTROLLER, ELECTION],
        ApiKey::DescribeConfigs => &[TOPIC, &[InvalidRequest]],
        ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs => {
            &[CONTROLLER, TOPIC, &[UnsupportedVersion, InvalidConfig, PolicyViolation]]
        }
        ApiKey::AlterClientQuotas => &[CONTROLLER],
        ApiKey::UnregisterBroker => &[CONTROLLER, &[BrokerIdNotRegistered]],
        ApiKey::UpdateFeatures => &[CONTROLLER, &[InvalidUpdateVersion]],
        ApiKey::ApiVersions | ApiKey::DescribeClientQuotas | ApiKey::ListConfigResources => {
            &[&[UnsupportedVersion, InvalidRequest]]
        }
        ApiKey::AlterReplicaLogDirs => {
            &[TOPIC, &[ReplicaNotAvailable, KafkaStorageError, LogDirNotFound]]
        }
        ApiKey::DescribeQuorum => &[&[UnknownTopicOrPartition, RequestTimedOut]],
        ApiKey::DescribeCluster => &[&[MismatchedEndpointType, UnsupportedEndpointType]],
        ApiKey::DescribeUserScramCredentials => &[&[ResourceNotFound, DuplicateResource]],
        ApiKey::GetTelemetrySubscriptions => &[&[ThrottlingQuotaExceeded]],
        ApiKey::PushTelemetry => &[PUSH],
        _ => expected_of_transactions(key),
    }
}

fn expected_of_transactions(key: ApiKey) -> &'static [&'static [ResponseError]] {
    match key {
        ApiKey::InitProducerId => &[CONTROLLER, TRANSACTION, &[InvalidTransactionTimeout]],
        ApiKey::AddPartitionsToTxn => &[
            TRANSACTION,
            &[
                InvalidProducerIdMapping,
                UnknownTopicOrPartition,
                OperationNotAttempted,
                PolicyViolation,
            ],
        ],
        ApiKey::AddOffsetsToTxn => &[TRANSACTION, &[InvalidProducerIdMapping, PolicyViolation]],
        ApiKey::EndTxn => &[TRANSACTION, &[InvalidProducerIdMapping, InvalidTxnState]],
        ApiKey::TxnOffsetCommit => &[
            COORDINATOR,
            MEMBER,
            &[
                InvalidProducerEpoch,
                InvalidProducerIdMapping,
                InvalidTxnState,
                TransactionAbortable,
            ],
        ],
        ApiKey::WriteTxnMarkers => {
            &[PARTITION, &[InvalidProducerEpoch, TransactionCoordinatorFenced]]
        }
        ApiKey::DescribeTransactions => {
            &[&[NotCoordinator, CoordinatorNotAvailable, TransactionalIdNotFound]]
        }
        ApiKey::ListTransactions => &[&[CoordinatorLoadInProgress, InvalidRegularExpression]],
        _ => expected_of_share_groups(key),
    }
}

fn expected_of_share_groups(key: ApiKey) -> &'static [&'static [ResponseError]] {
    match key {
        ApiKey::ShareGroupHeartbeat => &[
            COORDINATOR,
            &[UnknownMemberId, FencedMemberEpoch, GroupMaxSizeReached, InvalidRequest],
        ],
        ApiKey::ShareGroupDescribe | ApiKey::DescribeShareGroupOffsets => &[COORDINATOR],
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge => &[
            PARTITION,
            &[
                UnknownTopicId,
                InvalidRequest,
                InvalidRecordState,
                ShareSessionNotFound,
                InvalidShareSessionEpoch,
                ShareSessionLimitReached,
            ],
        ],
        ApiKey::AlterShareGroupOffsets | ApiKey::DeleteShareGroupOffsets => {
            &[COORDINATOR, &[UnknownTopicOrPartition, NonEmptyGroup]]
        }
        _ => expected_of_security(key),
    }
}

fn expected_of_security(key: ApiKey) -> &'static [&'static [ResponseError]] {
    match key {
        ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => &[&[IllegalSaslState]],
        ApiKey::DescribeAcls => &[&[SecurityDisabled, InvalidRequest]],
        ApiKey::CreateAcls | ApiKey::DeleteAcls => {
            &[CONTROLLER, &[SecurityDisabled, UnsupportedVersion, PolicyViolation]]
        }
        ApiKey::AlterUserScramCredentials => &[
            CONTROLLER,
            &[
                UnacceptableCredential,
                DuplicateResource,
                ResourceNotFound,
                UnsupportedSaslMechanism,
                UnsupportedVersion,
                PolicyViolation,
            ],
        ],
        _ => &[],
    }
}

/// Writes the counters by API and error.
pub(super) fn by_api(from: &Sources<'_>, page: &mut Page) {
    let counted = from.metrics.errors.lock().clone();
    for &key in &from.metrics.apis {
        let (number, name) = (key.number(), format!("{key:?}"));
        let zeros = expected(key).iter().copied().flatten().map(|error| (error.code(), 0));
        let mut counts: BTreeMap<i16, u64> = zeros.collect();
        let of_api = counted.range((number, i16::MIN)..=(number, i16::MAX));
        counts.extend(of_api.map(|((_, code), count)| (*code, *count)));
        for (code, count) in counts {
            page.labelled(&[&name, &codes::name(code)], count);
        }
    }
}

/// Writes the counters by error alone.
pub(super) fn by_error(from: &Sources<'_>, page: &mut Page) {
    // The later codes belong to features that jangbu does not have.
    let known = (1..=ShareSessionLimitReached.code()).chain([UnknownServerError.code()]);
    let mut counts: BTreeMap<i16, u64> = known.map(|code| (code, 0)).collect();
    for ((_, code), count) in from.metrics.errors.lock().iter() {
        *counts.entry(*code).or_default() += count;
    }
    for (code, count) in counts {
        page.labelled(&[&codes::name(code)], count);
    }
}
