//! The errors of a transactional producer, by what the application has to do next.

use crate::{Error, ErrorCode};

/// The result of a transactional producer's calls.
pub type TransactionResult<T> = std::result::Result<T, TransactionError>;

/// One variant per reaction of the caller. Each message includes that of its cause.
#[derive(Debug, Clone, thiserror::Error)]
pub enum TransactionError {
    /// The brokers did not complete the call within the request timeout. Repeat the same call. After a commit, the outcome is
    /// unknown until a repeated commit returns something else.
    #[error("{0}")]
    Retriable(Error),
    /// The transaction cannot commit. Abort it; the producer can then begin another.
    #[error("the transaction must be aborted: {0}")]
    Abortable(Error),
    /// The producer is unusable, usually because another one took over its transactional id. Its transaction did not commit.
    #[error("the transactional producer cannot continue: {0}")]
    Fatal(Error),
    /// The producer is unusable, and its transaction may or may not have committed: it was fenced after the response to a commit
    /// was lost.
    #[error("the outcome of the commit is unknown: {0}")]
    InDoubt(Error),
    /// The call was invalid and had no effect, for example a record that is too large, or a send outside a transaction.
    #[error("{0}")]
    Rejected(Error),
}

impl TransactionError {
    /// What went wrong.
    pub fn cause(&self) -> &Error {
        match self {
            Self::Retriable(cause)
            | Self::Abortable(cause)
            | Self::Fatal(cause)
            | Self::InDoubt(cause)
            | Self::Rejected(cause) => cause,
        }
    }

    /// Classifies the failure of a request to the coordinator that leaves nothing to abort.
    pub(super) fn of_request(error: Error) -> Self {
        if is_transient(&error) { Self::Retriable(error) } else { Self::Fatal(error) }
    }

    /// Classifies the failure to write records or offsets. INVALID_PRODUCER_EPOCH can mean a timeout, from which an abort
    /// recovers (KIP-588).
    pub(super) fn of_write(error: Error) -> Self {
        let is_fatal = matches!(error, Error::Closed | Error::Unsupported { .. })
            || matches!(
                error.code(),
                Some(
                    ErrorCode::ProducerFenced
                        | ErrorCode::InvalidProducerIdMapping
                        | ErrorCode::TransactionalIdAuthorizationFailed
                        | ErrorCode::ClusterAuthorizationFailed
                        | ErrorCode::UnsupportedVersion
                )
            );
        if is_fatal { Self::Fatal(error) } else { Self::Abortable(error) }
    }

    /// Classifies a record that the producer did not accept.
    pub(super) fn of_send(error: Error) -> Self {
        match error {
            Error::Closed => Self::Fatal(error),
            _ if error.is_retriable() => Self::Retriable(error),
            _ => Self::Rejected(error),
        }
    }

    /// Classifies the failure of EndTxn for a commit. `in_doubt`: an earlier attempt may have taken effect.
    pub(super) fn of_commit(error: Error, in_doubt: bool) -> Self {
        match error.code() {
            _ if is_transient(&error) => Self::Retriable(error),
            // The coordinator knows this epoch, and its transaction did not commit.
            Some(ErrorCode::InvalidTxnState | ErrorCode::TransactionAbortable) => {
                Self::Abortable(error)
            }
            _ if in_doubt => Self::InDoubt(error),
            _ => Self::Fatal(error),
        }
    }

    pub(super) fn rejected(reason: &str) -> Self {
        Self::Rejected(Error::Invalid(reason.to_owned()))
    }
}

impl From<TransactionError> for Error {
    fn from(error: TransactionError) -> Self {
        error.cause().clone()
    }
}

/// Whether the same request to a coordinator can succeed later.
pub(crate) fn is_transient(error: &Error) -> bool {
    error.is_retriable() || error.code() == Some(ErrorCode::ConcurrentTransactions)
}

#[cfg(test)]
mod tests {
    use super::TransactionError::{self, Abortable, Fatal, InDoubt, Retriable};
    use crate::{Error, ErrorCode};

    #[test]
    fn a_fenced_commit_is_in_doubt_only_after_an_attempt_that_may_have_worked() {
        let of =
            |code, in_doubt| TransactionError::of_commit(Error::refused("end", code), in_doubt);
        assert!(matches!(of(ErrorCode::ProducerFenced, false), Fatal(_)));
        assert!(matches!(of(ErrorCode::ProducerFenced, true), InDoubt(_)));
        assert!(matches!(of(ErrorCode::InvalidTxnState, true), Abortable(_)));
        assert!(matches!(of(ErrorCode::ConcurrentTransactions, false), Retriable(_)));
        assert!(matches!(of(ErrorCode::NotCoordinator, true), Retriable(_)));
    }
}
