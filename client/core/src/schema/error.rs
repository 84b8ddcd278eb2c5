//! The errors of the registry client, the encoders and the decoders. None contains a password.

use std::time::Duration;

/// The result of everything in [`crate::schema`].
pub type Result<T> = std::result::Result<T, Error>;

/// One variant per reaction of the caller.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A URL, a subject or a message name cannot be used. Correct it.
    #[error("{0}")]
    InvalidArgument(String),
    /// No URL could be reached, or the connection was lost.
    #[error("cannot reach the schema registry at {url}: {reason}")]
    Unreachable {
        /// The URL that was tried last.
        url: String,
        /// Why it failed.
        reason: String,
    },
    /// The registry did not respond in time.
    #[error("the schema registry at {url} did not respond within {} ms", after.as_millis())]
    Timeout {
        /// The URL that was tried last.
        url: String,
        /// How long the client waited for it.
        after: Duration,
    },
    /// The registry responded with an error.
    #[error("{message} (error code {code})")]
    Rejected {
        /// The HTTP status.
        status: u16,
        /// The registry's error code (see [`code`]), or the status if it sent none.
        code: u32,
        /// The registry's message.
        message: String,
    },
    /// The response is too large, or is not that of a schema registry. Check the URL.
    #[error(
        "unexpected response from {url}: {reason}; check the URL (jangbu serves its registry at http://HOST:9600/registry)"
    )]
    BadResponse {
        /// The base URL.
        url: String,
        /// What is wrong with it.
        reason: String,
    },
    /// A schema cannot be parsed, has the wrong type, or has too many references.
    #[error("invalid schema: {0}")]
    InvalidSchema(String),
    /// A value does not match the encoder's schema.
    #[error("cannot encode the value: {0}")]
    Encode(String),
    /// A key or value has no schema id, is malformed, or does not match the requested type.
    #[error("cannot decode the record: {0}")]
    Decode(String),
}

impl Error {
    /// The registry's error code, if it rejected the request.
    pub fn code(&self) -> Option<u32> {
        match self {
            Self::Rejected { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Whether the subject, version, schema or setting does not exist, or is soft-deleted.
    pub fn is_not_found(&self) -> bool {
        matches!(self.code(), Some(40401..=40404 | 40406 | 40408 | 40409))
    }

    /// Whether the same call may succeed later. The client has already retried it.
    pub fn is_retriable(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. }
                | Self::Timeout { .. }
                | Self::Rejected { status: 408 | 429 | 500 | 502..=504, .. }
        )
    }
}

/// The values of [`Error::code`].
pub mod code {
    /// The subject does not exist.
    pub const SUBJECT_NOT_FOUND: u32 = 40401;
    /// The version does not exist.
    pub const VERSION_NOT_FOUND: u32 = 40402;
    /// The schema does not exist.
    pub const SCHEMA_NOT_FOUND: u32 = 40403;
    /// The subject is already soft-deleted.
    pub const SUBJECT_SOFT_DELETED: u32 = 40404;
    /// The subject must be soft-deleted first.
    pub const SUBJECT_NOT_SOFT_DELETED: u32 = 40405;
    /// The version is already soft-deleted.
    pub const VERSION_SOFT_DELETED: u32 = 40406;
    /// The version must be soft-deleted first.
    pub const VERSION_NOT_SOFT_DELETED: u32 = 40407;
    /// The schema breaks the subject's compatibility level. Some registries send 409 instead.
    pub const INCOMPATIBLE_SCHEMA: u32 = 40901;
    /// The schema is invalid.
    pub const INVALID_SCHEMA: u32 = 42201;
    /// The mode does not permit the operation.
    pub const OPERATION_NOT_PERMITTED: u32 = 42205;
    /// Another schema refers to the version.
    pub const REFERENCE_EXISTS: u32 = 42206;
}
