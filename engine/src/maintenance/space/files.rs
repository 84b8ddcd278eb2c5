//! RocksDB's own files: bounds the space of the WAL, and erases the records in it and the keys in the MANIFEST.

use std::collections::HashSet;
use std::{fs, io};

use crate::encoding::keys;
use crate::error::{Error, Result};
use crate::log::logs::Engine;
use crate::state::command::{Home, Op, RowChange};
use crate::store::db::wal_files::WalFile;
use crate::store::db::{Db, failed};

/// All families are flushed after this many flushes of only some, each of which leaves a write-ahead log file.
const PARTIAL_FLUSHES_MAX: u64 = 8;
/// Two rounds wipe the WAL of an idle engine. Under load, a file can be reused before it is truncated.
const WIPE_ROUNDS_MAX: usize = 32;
/// About ten rounds fill the MANIFEST.
const MANIFEST_ROUNDS_MAX: usize = 256;

fn unusable(db: &Db, operation: &str, error: &io::Error) -> Error {
    let reason = format!("{operation} failed: {error}");
    Error::Directory { dir: db.payloads.data_dir().to_owned(), reason }
}

fn wal_files(db: &Db) -> Result<Vec<WalFile>> {
    db.wal_files().map_err(|error| unusable(db, "listing WAL files", &error))
}

impl Engine {
    /// Keeps the number of files in proportion to the data: merges small tables outside the buckets, and releases old
    /// write-ahead log files. Buckets are merged by [`Engine::relocate`]. Blocks.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Directory`], [`Error::Closed`].
    pub fn merge_small_files(&self) -> Result<()> {
        let core = &self.handle.core;
        let db = core.read()?;
        db.merge_small_tables(core.sizes.small_table_bytes())?;
        let files = wal_files(&db)?;
        let mut bytes: u64 = files.iter().map(|file| file.bytes).sum();
        for file in files.iter().filter(|file| file.is_obsolete && file.bytes > 0) {
            if bytes > self.wal_bytes_max() && self.truncate_wal(&db, file)? {
                bytes -= file.bytes;
            }
        }
        if db.backlog.partial_flushes() >= PARTIAL_FLUSHES_MAX || bytes > self.wal_bytes_max() {
            let buckets = core.buckets.lock().ids();
            db.flush_all(&buckets, false)?;
        }
        Ok(())
    }

    /// The space of the live WAL, and as much for files that are kept for reuse.
    pub(super) fn wal_bytes_max(&self) -> u64 {
        4 * self.handle.core.sizes.memtables_bytes_max() as u64
    }

    fn truncate_wal(&self, db: &Db, file: &WalFile) -> Result<bool> {
        // Every write to RocksDB holds this lock.
        let _no_writes = self.handle.core.journal.lock();
        file.truncate().map_err(|error| unusable(db, "truncating an obsolete WAL file", &error))
    }

    /// Deletes a key of about `bytes` that does not exist, which gives RocksDB something to flush.
    fn write_filler(&self, bytes: usize) -> Result<()> {
        let key = keys::node(&"~".repeat(bytes));
        self.through_writer(Op::Rows(vec![RowChange::Delete { home: Home::Node, key }]), 0)
    }

    /// Makes every WAL file obsolete and truncates it.
    pub(super) fn wipe_wal(&self) -> Result<()> {
        let db = self.handle.core.read()?;
        let mut old: HashSet<_> = wal_files(&db)?.iter().map(|file| file.inode).collect();
        for _ in 0..WIPE_ROUNDS_MAX {
            let mut left = HashSet::new();
            for file in wal_files(&db)?.iter().filter(|file| old.contains(&file.inode)) {
                if file.bytes > 0 && !(file.is_obsolete && self.truncate_wal(&db, file)?) {
                    left.insert(file.inode);
                }
            }
            if left.is_empty() {
                return Ok(());
            }
            old = left;
            self.write_filler(1)?;
            let buckets = self.handle.core.buckets.lock().ids();
            db.flush_all(&buckets, true)?;
        }
        Err(unusable(&db, "erasing the WAL", &io::Error::other("a file is still in use")))
    }

    /// Has RocksDB start a new MANIFEST: the current one lists the first and last key of every SST file that has existed since it was
    /// started, and the keys of the key index contain record keys. Only its size makes RocksDB do that, so long keys are flushed.
    pub(super) fn replace_manifest(&self) -> Result<()> {
        let db = self.handle.core.read()?;
        let unusable = |error| unusable(&db, "replacing the MANIFEST", &error);
        let current = || fs::read(db.raw().path().join("CURRENT")).map_err(unusable);
        let old = current()?;
        let files = db.raw().live_files().map_err(failed("listing SST files"))?.len();
        for _ in 0..MANIFEST_ROUNDS_MAX {
            self.write_filler((64 * files).clamp(16 << 10, 4 << 20))?;
            db.compact("default", None, None);
            if current()? != old {
                // Deletions are never disabled, but this call searches the directory for obsolete files.
                return db.raw().enable_file_deletions().map_err(failed("deleting obsolete files"));
            }
        }
        Err(unusable(io::Error::other("RocksDB did not start a new one")))
    }
}
