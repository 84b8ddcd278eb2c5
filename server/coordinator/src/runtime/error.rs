//! The errors of the runtime, and their Kafka error codes.

use kafka_protocol::ResponseError;

/// Why the runtime refused a request or did not store a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Error {
    /// The internal topic does not exist yet.
    NoTopic,
    /// This node does not lead the partition. A write may be stored nevertheless.
    NotLeader,
    /// This node leads the partition but has not replayed all of it yet.
    Loading,
    /// Too many writes are waiting.
    Overloaded,
    /// A majority did not respond in time. A write may be stored nevertheless.
    Timeout,
    /// The disk has reached its reserve.
    DiskFull,
    /// The records of one write exceed the size limit.
    TooLarge,
    /// An earlier write of the same [`chain`](super::StateMachine::chain) failed.
    ChainBroken,
    /// The records do not form a valid batch.
    Unencodable,
}

impl Error {
    /// The code with which Kafka's coordinators report the same condition.
    pub(crate) fn code(self) -> ResponseError {
        match self {
            Self::NotLeader | Self::DiskFull => ResponseError::NotCoordinator,
            Self::Loading => ResponseError::CoordinatorLoadInProgress,
            Self::NoTopic | Self::Overloaded | Self::Timeout | Self::ChainBroken => {
                ResponseError::CoordinatorNotAvailable
            }
            Self::TooLarge | Self::Unencodable => ResponseError::UnknownServerError,
        }
    }
}
