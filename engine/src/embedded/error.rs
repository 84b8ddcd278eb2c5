//! The errors of an embedded store, one variant for each reaction of the caller.

use std::path::PathBuf;

use crate::error::Error as EngineError;

/// What to do about damage.
pub(super) const RECOVERY: &str = "copy the closed store, run `jangbu inspect repair` on it unless that is done, and \
     then open it once with StoreOptions::accept_loss";

const SHOWN_KEY_BYTES: usize = 64;

/// The result of an operation on an embedded store.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation on an embedded store has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An option, a log name or a record is invalid. Nothing was changed.
    #[error("{0}")]
    Invalid(String),
    /// A log's new options would delete records that it holds. Nothing was changed.
    #[error("{reason}; to delete them, set LogOptions::accept_loss")]
    WouldDelete {
        /// About how many, as [`Log::would_delete`](super::Log::would_delete) counts them.
        records: u64,
        /// Which records, and why.
        reason: String,
    },
    /// A [`Condition`](super::Condition) does not hold. Nothing was written.
    #[error(transparent)]
    Conflict(Conflict),
    /// The directory is open in this or another process.
    #[error("{} is already open, in this or another process", .0.display())]
    Locked(PathBuf),
    /// The directory belongs to a broker, or to a program that uses [`crate::Engine`] directly.
    #[error("{} holds a broker's data, not an embedded store; use a different directory", .0.display())]
    BrokerDirectory(PathBuf),
    /// The log does not hold this offset: it was trimmed, has expired, or is not written yet.
    #[error("offset {offset} is out of range; the log starts at {start} and ends at {end}")]
    OutOfRange {
        /// The offset that was asked for.
        offset: u64,
        /// The log's first offset.
        start: u64,
        /// The offset after its last record.
        end: u64,
    },
    /// The write would use the disk's reserve, and was not made. Reading, trimming and deleting still work.
    #[error(
        "the disk is nearly full: {0}; trim or delete a log, free other space, or lower StoreOptions::disk_reserve_bytes"
    )]
    DiskFull(String),
    /// Too many appends are queued whose futures were dropped. This one was not made.
    #[error("too many appends are queued without being awaited; await earlier appends first")]
    Overloaded,
    /// An append whose future was dropped has failed with this error, and others may have too. The flush or close itself has succeeded.
    #[error("an append that was not awaited has failed: {0}")]
    Unawaited(Box<Self>),
    /// The log was deleted.
    #[error("the log has been deleted")]
    Deleted,
    /// The store was closed.
    #[error("the store is closed")]
    Closed,
    /// Stored data is corrupt or missing.
    #[error("{0}")]
    Damaged(String),
    /// The file system or the disk has failed. After a failed write or sync, every operation fails until the store is opened again,
    /// and an append that returned this may or may not be stored.
    #[error("{0}")]
    Io(String),
}

/// The first condition of an append that does not hold, with the actual value. That value is synced, so a read finds it or a later one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Conflict {
    /// The log has another end.
    #[error("the log {log:?} ends at offset {actual}, but the append expects {expected}")]
    End {
        /// The name of the log.
        log: String,
        /// The end in the condition.
        expected: u64,
        /// The offset after its last record.
        actual: u64,
    },
    /// The key has another version. `None` means that it has no value.
    #[error(
        "the key {} of the log {log:?} is {}, but the append expects it to be {}",
        shown(.key), describe(*.actual), describe(*.expected)
    )]
    Version {
        /// The name of the log.
        log: String,
        /// The key in the condition.
        key: Vec<u8>,
        /// The version in the condition.
        expected: Option<u64>,
        /// The version that the key has.
        actual: Option<u64>,
    },
}

/// The start of a key, for a message.
fn shown(key: &[u8]) -> String {
    let (start, rest) = key.split_at(key.len().min(SHOWN_KEY_BYTES));
    format!("\"{}{}\"", start.escape_ascii(), if rest.is_empty() { "" } else { "..." })
}

fn describe(version: Option<u64>) -> String {
    version.map_or("absent".to_owned(), |version| format!("at version {version}"))
}

impl Error {
    pub(super) fn of(error: EngineError) -> Self {
        match error {
            EngineError::OffsetOutOfRange { requested, start, end, .. } => {
                let [offset, start, end] = [requested, start, end].map(|at| at.0.unsigned_abs());
                Self::OutOfRange { offset, start, end }
            }
            EngineError::InvalidAppend { reason, .. } => Self::Invalid(reason),
            EngineError::Locked { dir } => Self::Locked(dir),
            EngineError::Deleted(_) => Self::Deleted,
            EngineError::Closed => Self::Closed,
            EngineError::Lost { dir, reason } => Self::Damaged(format!(
                "{} may lack synced records: {reason}; {RECOVERY}",
                dir.display()
            )),
            EngineError::Corrupt { .. }
            | EngineError::Damaged { .. }
            | EngineError::NotKeyed(_) => Self::Damaged(error.to_string()),
            EngineError::Directory { .. }
            | EngineError::UnknownFormat { .. }
            | EngineError::Storage { .. } => Self::Io(error.to_string()),
        }
    }

    /// As [`Error::of`], with the cause if a failure has closed the engine.
    pub(super) fn within(handle: &crate::log::handle::Handle, error: EngineError) -> Self {
        match (&error, handle.core.failure()) {
            (EngineError::Closed, Some(EngineError::Closed)) => {
                Self::Io("a thread of the store has panicked".to_owned())
            }
            (EngineError::Closed, Some(cause)) => Self::of(cause),
            _ => Self::of(error),
        }
    }
}
