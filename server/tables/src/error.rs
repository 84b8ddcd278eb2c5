//! Why a table cannot advance.

use jangbu_client_core as client;
use jangbu_remote as remote;

/// The result of an operation on a table.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a table cannot advance. No text holds a secret.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The table and the topic no longer match. [`crate::Table::resume`] continues.
    #[error("{0}")]
    Stopped(String),
    /// A retry does not help.
    #[error("{0}")]
    Invalid(String),
    /// A service failed. A commit may have taken effect, or may still do so.
    #[error("{0}")]
    Unavailable(String),
    /// The table is not the one that was loaded.
    #[error("another writer has changed the table")]
    Conflict,
    /// The object store failed.
    #[error(transparent)]
    Store(#[from] remote::Error),
    /// The cluster failed.
    #[error(transparent)]
    Client(#[from] client::Error),
}

impl Error {
    /// Whether loading the table again may help.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Stopped(_) | Self::Invalid(_) => false,
            Self::Unavailable(_) | Self::Conflict => true,
            // Another writer's maintenance deletes files that an outdated snapshot names.
            Self::Store(error) => matches!(
                error,
                remote::Error::Unavailable { .. }
                    | remote::Error::Withheld { .. }
                    | remote::Error::Missing { .. }
            ),
            Self::Client(error) => {
                error.is_retriable() || matches!(error, client::Error::OffsetOutOfRange { .. })
            }
        }
    }

    pub(crate) fn unreadable(what: &str, cause: impl std::fmt::Display) -> Self {
        Self::Invalid(format!("cannot read {what}: {cause}"))
    }

    pub(crate) fn unwritable(cause: impl std::fmt::Display) -> Self {
        Self::Invalid(format!("cannot encode a file of the table: {cause}"))
    }
}
