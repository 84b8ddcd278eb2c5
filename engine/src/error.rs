//! What can go wrong in the engine, one variant per reaction of the caller.

use std::borrow::Cow;
use std::path::{Path, PathBuf};

use crate::ids::{Index, Offset, PartitionId};
use crate::platform::handles::shown;

/// The engine's result.
pub type Result<T> = std::result::Result<T, Error>;

/// One variant per reaction of the caller.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The reader asked for records that are not there. Nothing is wrong with the log.
    #[error("offset {requested} is out of range [{start}, {end}) for partition {partition}")]
    OffsetOutOfRange {
        /// The partition asked.
        partition: PartitionId,
        /// The offset asked for.
        requested: Offset,
        /// The log start offset.
        start: Offset,
        /// The end offset.
        end: Offset,
    },
    /// The caller broke the order of appends, or handed in something that is no record batch.
    #[error("append to partition {partition} rejected: {reason}")]
    InvalidAppend {
        /// The partition appended to.
        partition: PartitionId,
        /// What is wrong with the entries.
        reason: String,
    },
    /// Stored bytes do not decode, fail their checksum, or cannot be read from the disk.
    #[error("corrupt {what} at index {index} of partition {partition}")]
    Corrupt {
        /// The partition read.
        partition: PartitionId,
        /// Where.
        index: Index,
        /// What did not decode, and in which file or bucket, if that is known.
        what: Cow<'static, str>,
    },
    /// Another process has the data directory open.
    #[error("{dir} is in use by another process; stop it or use a different data directory", dir = shown(dir.display()))]
    Locked {
        /// The data directory.
        dir: PathBuf,
    },
    /// The data directory cannot be created, read or written.
    #[error("{dir} cannot be used: {reason}{advice}", reason = shown(reason), dir = shown(dir.display()), advice = directory_advice(reason))]
    Directory {
        /// The data directory.
        dir: PathBuf,
        /// What the system said.
        reason: String,
    },
    /// The data directory was written by a version this one does not know.
    #[error("{dir} has storage format {found}, but this version supports {known}; {remedy}", dir = shown(dir.display()), found = shown(found), remedy = format_remedy(found))]
    UnknownFormat {
        /// The data directory.
        dir: PathBuf,
        /// The format it states.
        found: String,
        /// The format this version reads.
        known: u32,
    },
    /// The store does not hold what it had acknowledged; [`crate::Options::accept_loss`] opens it all the same.
    #[error("acknowledged records are missing from {dir}: {reason}; {advice}", reason = shown(reason), dir = shown(dir.display()), advice = loss_advice(dir, reason))]
    Lost {
        /// The data directory.
        dir: PathBuf,
        /// What is missing.
        reason: String,
    },
    /// RocksDB cannot open the store, because a file that it needs for that is damaged; [`crate::inspect::repair`] sets it aside.
    #[error("the store in {dir} is corrupt and cannot be opened: {reason}; back \
        up {dir} and run `jangbu inspect repair {dir}`", reason = shown(reason), dir = shown(dir.display()))]
    Damaged {
        /// The data directory.
        dir: PathBuf,
        /// What RocksDB said; it names the file.
        reason: String,
    },
    /// The disk refused. After a failed write or sync the engine stays closed.
    #[error("{operation} failed: {cause}", cause = shown(source))]
    Storage {
        /// What was being done.
        operation: &'static str,
        /// What RocksDB said. The raw name keeps it out of error chains, which would repeat it with the handle's path.
        r#source: rocksdb::Error,
    },
    /// The engine has failed or has been closed; nothing more is taken.
    #[error("the storage engine is closed")]
    Closed,
    /// The partition was deleted.
    #[error("partition {0} has been deleted")]
    Deleted(PartitionId),
    /// The log has no key index, or one that is not complete yet.
    #[error("partition {0} has no complete key index")]
    NotKeyed(PartitionId),
}

/// How [`Error::Corrupt`] begins to describe damage in a column family that all logs share.
pub(crate) const SHARED_BLOCK: &str = "block of a shared SST file";

/// How [`Error::Directory`] begins to describe a library of another version.
pub(crate) const WRONG_LIBRARY: &str = "the linked RocksDB library";

/// The reason of [`Error::Lost`] when none of RocksDB's files is left.
pub(crate) const STORE_GONE: &str =
    "store/ is missing or has been replaced by an empty directory, as after an interrupted copy";

fn loss_advice(dir: &Path, reason: &str) -> String {
    if reason == STORE_GONE {
        return "nothing is left to repair: complete the copy or restore a backup; \
                to start without the records, run `jangbu serve --accept-loss`"
            .to_owned();
    }
    let dir = shown(dir.display());
    format!(
        "find the cause (disk, file system or a restored copy) and check the remaining data with \
         `jangbu inspect verify {dir}`; `jangbu inspect repair {dir}` recovers what it can; \
         to start without the rest, run `jangbu serve --accept-loss`"
    )
}

fn directory_advice(reason: &str) -> &'static str {
    if reason.starts_with(WRONG_LIBRARY) {
        ""
    } else if reason.contains("No space left on device") {
        "; free some space on its disk"
    } else {
        "; check that it exists on a writable disk and is owned by this user"
    }
}

impl Error {
    /// Whether this is damage that [`crate::Engine::repair_shared_files`] or a [`crate::CompactedRepair`] removes.
    #[must_use]
    pub fn is_shared_file_damage(&self) -> bool {
        matches!(self, Self::Corrupt { what, .. } if what.starts_with(SHARED_BLOCK))
    }
}

/// The format that [`Error::UnknownFormat`] states for a store without a format file.
pub(crate) const NO_FORMAT: &str = "(no format file)";

fn format_remedy(found: &str) -> &'static str {
    match found {
        NO_FORMAT => "if the file jangbu-format was deleted, run `jangbu inspect repair`",
        _ => "use the jangbu version that wrote it",
    }
}
