//! Which Kafka error code stands for which failure.

use kafka_protocol::ResponseError;

use jangbu_replication::{consensus, partition, producers};

/// The Kafka error code for a partition's failure.
pub fn partition_code(error: &partition::Error) -> ResponseError {
    match error {
        partition::Error::NotLeader
        | partition::Error::NoQuorum
        | partition::Error::Interrupted
        | partition::Error::Stopped => ResponseError::NotLeaderOrFollower,
        partition::Error::Broken | partition::Error::Remote(_) => ResponseError::KafkaStorageError,
        partition::Error::FencedEpoch { .. } => ResponseError::FencedLeaderEpoch,
        partition::Error::UnknownEpoch { .. } => ResponseError::UnknownLeaderEpoch,
        partition::Error::Refused(refused) => refused_code(refused),
        partition::Error::Log(error) => log_code(error),
        partition::Error::Mirror => ResponseError::PolicyViolation,
        partition::Error::Timeout => ResponseError::RequestTimedOut,
        partition::Error::Members(_) => ResponseError::InvalidReplicaAssignment,
    }
}

fn refused_code(error: &producers::Refused) -> ResponseError {
    match error {
        producers::Refused::OutOfOrder { .. } => ResponseError::OutOfOrderSequenceNumber,
        producers::Refused::StaleEpoch { .. } => ResponseError::InvalidProducerEpoch,
        producers::Refused::Unverified { .. } | producers::Refused::InTransaction { .. } => {
            ResponseError::InvalidTxnState
        }
        producers::Refused::StaleCoordinator { .. } => ResponseError::TransactionCoordinatorFenced,
    }
}

fn log_code(error: &jangbu_engine::Error) -> ResponseError {
    match error {
        jangbu_engine::Error::OffsetOutOfRange { .. } => ResponseError::OffsetOutOfRange,
        jangbu_engine::Error::InvalidAppend { .. } => ResponseError::CorruptMessage,
        jangbu_engine::Error::Corrupt { .. }
        | jangbu_engine::Error::Locked { .. }
        | jangbu_engine::Error::Directory { .. }
        | jangbu_engine::Error::UnknownFormat { .. }
        | jangbu_engine::Error::Lost { .. }
        | jangbu_engine::Error::Damaged { .. }
        | jangbu_engine::Error::Storage { .. } => ResponseError::KafkaStorageError,
        jangbu_engine::Error::NotKeyed(_) => ResponseError::InvalidConfig,
        jangbu_engine::Error::Closed | jangbu_engine::Error::Deleted(_) => {
            ResponseError::NotLeaderOrFollower
        }
    }
}

/// The Kafka error code for a metadata change that was not made.
pub fn controller_code(error: &jangbu_controller::Error) -> ResponseError {
    match error {
        jangbu_controller::Error::TopicExists => ResponseError::TopicAlreadyExists,
        jangbu_controller::Error::UnknownTopic => ResponseError::UnknownTopicOrPartition,
        jangbu_controller::Error::Stale => ResponseError::InvalidPartitions,
        jangbu_controller::Error::Exhausted => ResponseError::UnknownServerError,
        jangbu_controller::Error::UnknownBroker => ResponseError::BrokerIdNotRegistered,
        jangbu_controller::Error::InUse | jangbu_controller::Error::TooLarge => {
            ResponseError::InvalidRequest
        }
        jangbu_controller::Error::OtherDirectory => ResponseError::DuplicateBrokerRegistration,
        jangbu_controller::Error::NotReassigning => ResponseError::NoReassignmentInProgress,
        jangbu_controller::Error::TooManyAcls | jangbu_controller::Error::TooManyUsers => {
            ResponseError::PolicyViolation
        }
        jangbu_controller::Error::Consensus(consensus::Error::Timeout) => {
            ResponseError::RequestTimedOut
        }
        jangbu_controller::Error::Consensus(_) => ResponseError::NotController,
    }
}

/// Kafka's message for an authorization failure.
pub fn denial_message(code: ResponseError) -> &'static str {
    match code {
        ResponseError::TopicAuthorizationFailed => "Topic authorization failed.",
        ResponseError::GroupAuthorizationFailed => "Group authorization failed.",
        ResponseError::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ResponseError::TransactionalIdAuthorizationFailed => {
            "Transactional Id authorization failed."
        }
        _ => "Authorization failed.",
    }
}
