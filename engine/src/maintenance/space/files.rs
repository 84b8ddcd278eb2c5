//! Files beside the buckets: merges small SST files, and erases the records in the journal and the keys in the MANIFEST.

use std::{fs, io};

use crate::encoding::keys;
use crate::error::Result;
use crate::log::logs::Engine;
use crate::state::command::{Home, Op, RowChange};
use crate::store::db::failed;
use crate::write::checkpoint::{self, Purpose};

/// About ten rounds fill the MANIFEST.
const MANIFEST_ROUNDS_MAX: usize = 256;

impl Engine {
    /// Keeps the number of files in proportion to the data: merges small SST files outside the buckets.
    /// Buckets are merged by [`Engine::reclaim`]. Blocks.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Directory`], [`crate::Error::Closed`].
    pub fn merge_small_files(&self) -> Result<()> {
        let core = &self.handle.core;
        core.read()?.merge_small_ssts(core.sizes.small_sst_bytes())
    }

    /// The space of the journal: up to a checkpoint, what is written during it, and as much for spares.
    pub(super) fn journal_bytes_max(&self) -> u64 {
        4 * self.handle.core.sizes.memtables_bytes_max() as u64
    }

    /// Deletes a key of about `bytes` that does not exist, which gives RocksDB something to flush.
    fn write_filler(&self, bytes: usize) -> Result<()> {
        let key = keys::node(&"~".repeat(bytes));
        self.through_writer(Op::Rows(vec![RowChange::Delete { home: Home::Node, key }]), 0)
    }

    /// Deletes every file of the journal.
    pub(super) fn wipe_journal(&self) -> Result<()> {
        checkpoint::take(&self.handle.core, Purpose::NewFiles)
    }

    /// Has RocksDB start a new MANIFEST: the current one lists the first and last key of every SST file that has existed since it was
    /// started, and the keys of the key index contain record keys. Only its size makes RocksDB do that, so long keys are flushed.
    pub(super) fn replace_manifest(&self) -> Result<()> {
        let db = self.handle.core.read()?;
        let unusable = db.file_error("replacing the MANIFEST");
        let current = || fs::read(db.raw().path().join("CURRENT")).map_err(&unusable);
        let old = current()?;
        let files = db.raw().live_files().map_err(failed("listing SST files"))?.len();
        for _ in 0..MANIFEST_ROUNDS_MAX {
            self.write_filler((64 * files).clamp(16 << 10, 4 << 20))?;
            db.compact("default", None, None);
            if current()? != old {
                // Only a backup disables deletions, and never during reclamation. But this call searches the directory for obsolete files.
                return db.raw().enable_file_deletions().map_err(failed("deleting obsolete files"));
            }
        }
        Err(unusable(io::Error::other("RocksDB did not start a new one")))
    }
}
