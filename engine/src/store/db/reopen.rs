//! Closes and opens RocksDB under a running engine, and suspends its compactions.
//!
//! RocksDB has no way to replace an SST file, and a compaction that fails on one stops all writes until the next opening
//! (`kUnrecoverableError` in `db/error_handler.cc`).
//!
//! Invariant: the store comes back with every change that it had.

use rocksdb::{ErrorKind, LiveFile};

use super::DB;
use super::families::Families;
use super::open::{Shown, refused};
use super::options::{Kinds, max_open_files, node_options};
use super::{COMPACTED, Db, KEYS, failed};
use crate::encoding::keys::META;
use crate::error::{Error, Result};
use crate::options::Options;
use crate::platform::handles::shown;
use crate::store::format;
use crate::store::lock::Lock;
use crate::store::read_error::is_damage;
use crate::store::shared::suspects::named;

pub(crate) const SHARED: [&str; 4] = ["default", META, KEYS, COMPACTED];

impl Db {
    /// The error of a compaction that could not read its input, if that is why RocksDB refuses writes.
    pub(crate) fn failed_compaction(&self) -> Option<String> {
        if self.background_errors() == 0 {
            return None;
        }
        // Only a write returns the error.
        let error = self.write_error().filter(is_damage)?;
        // A file that could not be written is not live.
        let is_input = |file: &LiveFile| named(&file.name) == named(error.as_ref());
        let is_read =
            error.kind() == ErrorKind::Corruption || self.shared_files().ok()?.iter().any(is_input);
        is_read.then(|| shown(error))
    }

    /// Suspends or resumes the compactions of a shared column family.
    pub(crate) fn suspend_compactions(&self, name: &str, is_suspended: bool) -> Result<()> {
        let is_change = self.uncompacted.lock().contains(name) != is_suspended;
        let Some(family) = self.inner.handle(name).filter(|_| is_change) else { return Ok(()) };
        let options = [("disable_auto_compactions", if is_suspended { "true" } else { "false" })];
        self.inner.set_options_cf(&family, &options).map_err(failed("setting RocksDB options"))?;
        match is_suspended {
            true => self.uncompacted.lock().insert(name.to_owned()),
            false => self.uncompacted.lock().remove(name),
        };
        Ok(())
    }

    /// Reopens it with other memtable sizes. RocksDB's C API cannot change them all.
    pub(crate) fn resize(mut self, options: &Options) -> Result<Self> {
        let suspended = self.uncompacted.lock().clone();
        self.opened_with = Some(options.clone());
        let db = self.reopen(|_| ())?;
        for name in SHARED {
            db.suspend_compactions(name, suspended.contains(name))?;
        }
        Ok(db)
    }

    /// Calls `while_closed` with the shared files. All compactions are suspended afterwards.
    pub(crate) fn reopen(mut self, while_closed: impl FnOnce(&[LiveFile])) -> Result<Self> {
        let options = self.opened_with.clone().ok_or(Error::Closed)?;
        let database =
            node_options(self.payloads.is_direct, &options, self.budget, &self.memtables)
                .map_err(failed("building RocksDB options"))?;
        let dir = self.payloads.data_dir().to_owned();
        let store = format::store(&dir);
        // With new block caches, which cannot serve a block that a replacement lacks.
        let kinds = Kinds::with(&options, self.starts.clone());
        let mut kinds = kinds.map_err(failed("building RocksDB options"))?;
        kinds.suspend_compactions();
        self.sync()?;
        self.inner.cancel_all_background_work(true);
        let (files, sequence) = (self.shared_files()?, self.journal().last());
        let buckets = bucket_files(&self)?;
        // If the format file cannot be opened, no other start gets as far as pruning.
        let _lock = Lock::wait(&dir).ok();
        drop((self.commits.take(), self.inner));
        while_closed(&files);
        // Read-only first: with a damaged MANIFEST or WAL, opening would delete what a salvage needs.
        let (view, _) = Self::view(&dir, &options, max_open_files(self.budget), true, Shown::All)?;
        if view.inner.latest_sequence_number() < sequence || bucket_files(&view)? < buckets {
            let reason = "the MANIFEST or the journal has lost changes".to_owned();
            return Err(Error::Damaged { dir, reason });
        }
        drop(view);
        let names = DB::list_cf(&database, &store).map_err(|error| refused(&dir, error))?;
        let families = names.into_iter().map(|name| kinds.descriptor(name));
        let inner = DB::open_cf_descriptors(&database, &store, families);
        self.inner = Families::of(inner.map_err(|error| refused(&dir, error))?);
        (self.bucket_options, self.key_cache) = (kinds.bucket, kinds.key_cache);
        self.uncompacted.lock().extend(SHARED.map(str::to_owned));
        self.created.lock().clear();
        self.compressing.lock().buckets.clear();
        self.start_journal(&options)?;
        Ok(self)
    }
}

fn bucket_files(db: &Db) -> Result<usize> {
    let files = db.inner.live_files().map_err(failed("listing SST files"))?;
    Ok(files.iter().filter(|file| !SHARED.contains(&file.column_family_name.as_str())).count())
}
