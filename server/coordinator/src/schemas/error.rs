//! The registry's errors, with the codes of Confluent's REST API.

use jangbu_schemas::InvalidSchema;

use crate::runtime;

/// An error code. Its first three digits are the HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    /// The subject is an alias of the one in the message. The node that received the request follows it.
    Aliased = 307,
    BadRequest = 400,
    Unauthenticated = 401,
    NotFound = 404,
    MethodNotAllowed = 405,
    /// A deletion expects another version.
    Changed = 409,
    /// Credentials cannot be checked now.
    Unavailable = 503,
    Denied = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    ConfigNotFound = 40408,
    ModeNotFound = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    Store = 50001,
    /// A write may have been stored.
    Timeout = 50002,
    /// The request had no effect, and another attempt may reach a leader.
    NoLeader = 50004,
}

impl Code {
    pub fn error(self, message: impl Into<String>) -> Error {
        Error { code: self as u32, message: message.into() }
    }
}

/// Why a request failed. The code is a number because another node may have chosen it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub code: u32,
    pub message: String,
}

impl Error {
    pub fn is(&self, code: Code) -> bool {
        self.code == code as u32
    }

    pub fn status(&self) -> u32 {
        if self.code < 1000 { self.code } else { self.code / 100 }
    }

    pub(super) fn no_subject(subject: &str) -> Self {
        Code::SubjectNotFound.error(format!("Subject '{subject}' not found."))
    }

    pub(super) fn no_leader() -> Self {
        Code::NoLeader.error("the schema registry has no leader; retry")
    }

    pub(super) fn in_doubt() -> Self {
        Code::Timeout.error("the schema registry did not confirm the request in time; retry")
    }
}

impl From<InvalidSchema> for Error {
    fn from(error: InvalidSchema) -> Self {
        Code::InvalidSchema.error(format!("Invalid schema: {error}"))
    }
}

/// For errors before a write is queued, and writes that certainly failed.
impl From<runtime::Error> for Error {
    fn from(error: runtime::Error) -> Self {
        use runtime::Error as E;
        match error {
            E::NoTopic | E::NotLeader | E::Loading | E::Timeout => Self::no_leader(),
            E::Overloaded => Code::Store.error("too many writes are waiting; retry"),
            E::DiskFull => Code::Store.error("the disk of the schema registry's leader is full"),
            E::TooLarge => Code::InvalidSchema
                .error("Invalid schema: it exceeds 1 MiB with its references and metadata"),
            E::ChainBroken | E::Unencodable => Code::Store.error("the write could not be stored"),
        }
    }
}
