//! The errors of typed records.

use super::{CodecError, Part};
use crate::Received;

/// The result of everything in [`crate::typed`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// One variant per reaction of the caller.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The consumer's own error.
    #[error(transparent)]
    Client(#[from] crate::Error),
    /// A key or value cannot be encoded. Correct it or the schema.
    #[error("invalid {part}: {cause}")]
    Encode {
        /// Which of the two.
        part: Part,
        /// The codec's error.
        cause: CodecError,
    },
    /// The record is malformed or has another type. It counts as returned: mark it, send it to a dead-letter topic, or stop
    /// without a commit.
    #[error(transparent)]
    Undecodable(Box<DecodeError>),
    /// The record's schema cannot be fetched now. It does not count as returned, and a later call tries it again.
    #[error("{0}")]
    Unavailable(Box<DecodeError>),
}

/// A record that was not decoded, and why.
#[derive(Debug, thiserror::Error)]
#[error("{part} at offset {} of {}-{}: {cause}", received.offset, received.topic, received.partition)]
#[non_exhaustive]
pub struct DecodeError {
    /// The record as it was read.
    pub received: Received,
    /// The part that failed.
    pub part: Part,
    /// The codec's error.
    pub cause: CodecError,
}

impl From<Box<DecodeError>> for Error {
    fn from(error: Box<DecodeError>) -> Self {
        match error.cause {
            CodecError::Invalid(_) => Self::Undecodable(error),
            CodecError::Unavailable(_) => Self::Unavailable(error),
        }
    }
}
