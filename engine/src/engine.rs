//! The engine of one node: opening, the logs it holds, closing.
//!
//! Invariants:
//! - Logs are opened when they are asked for; a start reads only which ones there are.
//! - When the last [`Engine`] and [`crate::PartitionLog`] is dropped, or `close` is called, the threads
//!   end and RocksDB's lock is released.

mod clock;
mod renumber;
mod resize;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use jangbu_panics::sync::Mutex;

use crate::error::{Error, Result};
use crate::ids::PartitionId;
use crate::log::handle::{Handle, Known};
use crate::log::logs::Engine;
use crate::log::{self, PartitionLog, recovery};
use crate::maintenance::disk::Ballast;
use crate::metrics::stats::{EngineStats, StoreStats};
use crate::options::{Options, RetentionClass};
use crate::store::bucket::{Buckets, spares};
use crate::store::db::reopen::SHARED;
use crate::store::db::{Db, Opening, stats};
use crate::store::descriptors::{self, Budget};
use crate::store::directory::{Directory, DirectoryId};
use crate::store::groups::Groups;
use crate::store::read_error::is_damage;
use crate::store::shared;
use crate::store::{format, hard_links, identity};
use crate::write::checkpoint::{self, Purpose};
use crate::write::core::Core;
use crate::write::{relaxed, writer};

/// One syncs while the other writes.
const LOG_THREADS: usize = 2;

impl Engine {
    /// Opens or creates the engine in `dir`.
    ///
    /// `on_failure` is called once, from an engine thread, after a write or sync has failed and all
    /// waiters have been told; the server ends the process there.
    ///
    /// # Errors
    /// [`Error::Locked`], [`Error::Directory`], [`Error::UnknownFormat`], [`Error::Lost`], [`Error::Damaged`],
    /// [`Error::Storage`].
    pub fn open(
        dir: &Path,
        options: Options,
        on_failure: Arc<dyn Fn(&Error) + Send + Sync>,
    ) -> Result<Self> {
        let directory = Directory::open(dir)?;
        Self::open_in(&directory, options, on_failure).map_err(|error| directory.named(error))
    }

    pub(crate) fn open_in(
        directory: &Directory,
        options: Options,
        on_failure: Arc<dyn Fn(&Error) + Send + Sync>,
    ) -> Result<Self> {
        let dir = directory.path();
        format::prepare(dir)?;
        hard_links::separate(dir)?;
        let open = || Self::start(directory, &options, Arc::clone(&on_failure));
        let (engine, repaired) =
            shared::open_repaired(dir, open, || Ballast::release_if_needed(dir, &options))?;
        repaired.iter().for_each(|reason| engine.note_incident(reason));
        engine.handle.core.shared_files_repaired.store(repaired.len() as u64, Ordering::Relaxed);
        engine.record_offline_losses(dir)?;
        Ok(engine)
    }

    fn start(
        directory: &Directory,
        options: &Options,
        on_failure: Arc<dyn Fn(&Error) + Send + Sync>,
    ) -> Result<Self> {
        let dir = directory.path();
        let unopenable = |error| match error {
            Error::Storage { source, .. } if is_damage(&source) => {
                Error::Damaged { dir: dir.to_owned(), reason: source.to_string() }
            }
            other => other,
        };
        let descriptors = options.descriptors_max.unwrap_or_else(descriptors::default_share);
        let load = |opening| {
            let (db, families) = Db::open(dir, options, Budget::new(descriptors), opening)?;
            let buckets = Buckets::load(&db, dir, &families, options)?;
            let groups = Groups::open(&db, &buckets.ids(), options.accept_loss)?;
            Ok((db, buckets, groups))
        };
        let resume = |loaded: (Db, Buckets, Groups)| {
            SHARED.into_iter().try_for_each(|name| loaded.0.suspend_compactions(name, false))?;
            Ok(loaded)
        };
        let rationed = Ballast::ration(dir, options, || load(Opening::Rationed));
        let loaded = rationed.map_or_else(|| load(Opening::Usual), Ok);
        let (db, buckets, groups) = match loaded.and_then(resume) {
            // A compaction that meets damage fails the writes of the start. A running engine can repair the file.
            Err(Error::Storage { source, .. }) if is_damage(&source) => {
                load(Opening::Uncompacted).and_then(resume)
            }
            loaded => loaded,
        }
        .map_err(unopenable)?;
        let logs = recovery::partitions(&db)
            .map_err(unopenable)?
            .into_iter()
            .map(|(id, class, replica)| {
                (id, Known { class, replica, has_lost_rows: false, partition: None })
            })
            .collect();
        identity::mirror(&db);
        let core = Arc::new(Core::new(directory, db, buckets, groups, options));
        let threads = start_threads(&core, options, on_failure).map_err(|error| {
            core.stop_taking();
            Error::Directory { dir: dir.to_owned(), reason: error.to_string() }
        })?;
        let handle = Handle {
            core,
            logs: Mutex::new(logs),
            opening: Mutex::new(()),
            salvages_logs: AtomicBool::new(false),
            thread_ids: threads.iter().map(|thread| thread.thread().id()).collect(),
            threads: Mutex::new(threads),
        };
        let engine = Self { handle: Arc::new(handle) }.load_incidents();
        engine.report_accepted_loss()?;
        Ok(engine)
    }

    /// A path that leads to the data directory wherever that is moved. It is valid only while a clone of the engine lives, and means
    /// nothing to a user or to another process.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.handle.core.directory.path()
    }

    /// What tells the data directory from its copies.
    ///
    /// # Errors
    /// [`Error::Directory`].
    pub fn directory_id(&self) -> Result<DirectoryId> {
        let dir = self.directory();
        self.handle.core.directory.id().map_err(format::unusable(dir, dir))
    }

    /// Gives a store of an earlier release the current storage format, which releases before 0.4.0 refuse. Call it before
    /// the first batch is appended. Until then, the release that wrote the store can still open it. Blocks.
    ///
    /// # Errors
    /// [`Error::Directory`], [`Error::Closed`].
    pub fn raise_format(&self) -> Result<()> {
        format::raise(self.handle.core.read()?.payloads.data_dir())
    }

    /// Sets whether large batches are written once, to payload files, or inline like all others: to the journal and
    /// again to an SST file. Stored batches stay where they are. It is on after opening.
    pub fn set_payload_files(&self, enabled: bool) {
        self.handle.core.uses_payload_files.store(enabled, Ordering::Relaxed);
    }

    /// The disk space of the payload files.
    #[must_use]
    pub fn payload_file_bytes(&self) -> u64 {
        self.handle.core.read().map_or(0, |db| {
            db.payloads.sizes().into_keys().map(|id| db.payloads.allocated(id)).sum()
        })
    }

    /// The log of `id`, created when it does not exist. The class of an existing log is kept.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when its tail does not decode, [`Error::Storage`], [`Error::Closed`].
    pub fn log(&self, id: PartitionId, class: RetentionClass) -> Result<PartitionLog> {
        self.log_of(id, class, 0)
    }

    /// The log of `id`, created for the replica with this number when it does not exist. The class and
    /// the number of an existing log are kept.
    ///
    /// # Errors
    /// As [`Engine::log`].
    pub fn log_of(
        &self,
        id: PartitionId,
        class: RetentionClass,
        replica: u32,
    ) -> Result<PartitionLog> {
        let _opening = self.handle.opening.lock();
        let partition = match self.handle.existing(id)? {
            Some(partition) => partition,
            None => self.handle.create(id, class, replica)?,
        };
        Ok(PartitionLog::new(Arc::clone(&self.handle), partition))
    }

    /// The number of the replica that a log was created for; `None` when there is no log.
    #[must_use]
    pub fn replica(&self, id: PartitionId) -> Option<u32> {
        self.handle.logs.lock().get(&id).map(|known| known.replica)
    }

    /// Deletes a log: its rows are gone at once (durable on return), its bytes go with their
    /// buckets. Later calls on the log return [`Error::Deleted`]. Deleting what does not exist is done.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn delete(&self, id: PartitionId) -> Result<()> {
        let opening = self.handle.opening.lock();
        let Some(partition) = self.handle.deletable(id)? else { return Ok(()) };
        let core = &self.handle.core;
        if self.damaged_beyond_faults().contains(&id) {
            // A rebuilt log has the same keys, so it must not share a bucket with the damaged blocks.
            let mut buckets: Vec<_> =
                partition.segments.lock().iter().map(|at| at.bucket).collect();
            buckets.retain(|bucket| core.read().is_ok_and(|db| db.bucket_ssts(*bucket) > 0));
            self.close_buckets(|bucket| buckets.contains(&bucket))?;
        }
        log::wait(|done| {
            core.submit(&partition, 0, Some(done), |state| Ok(Some(state.delete())))?;
            core.corrupt_reads.forget(id);
            core.starts.forget(id);
            core.changed_logs.lock().remove(&id);
            self.handle.logs.lock().remove(&id);
            drop(opening);
            Ok(())
        })
    }

    /// How long the last write or sync took, or how long the current one has run if that is longer. Never blocks, so it
    /// also shows a disk that hangs.
    #[must_use]
    pub fn sync_latency(&self) -> std::time::Duration {
        let core = &self.handle.core;
        // A writer that waits for a flush starts no write that could show the hang.
        let flush = core.flush_wait.overdue(crate::metrics::latency::FLUSH_WAIT_MAX);
        core.sync_latency.current().max(core.write_latency.current()).max(flush)
    }

    /// What the engine holds and has done.
    #[must_use]
    pub fn stats(&self) -> EngineStats {
        let core = &self.handle.core;
        let mut stats = EngineStats {
            cache_bytes: core.tail_cache.bytes(),
            cache_bytes_max: core.tail_cache.bytes_max(),
            queued_bytes: core.queue_budget.taken(),
            queue_bytes_max: core.queue_budget.bytes_max(),
            queue_full_nanos: core.queue_budget.waited_nanos(),
            memtables_bytes_max: core.sizes.memtables_bytes_max(),
            buckets: core.buckets.lock().count(),
            corrupt_reads: core.corrupt_reads.count(),
            read_wait_nanos: core.read_gate.waited_nanos(),
            lost_changes: core.read().map_or(0, |db| db.lost_changes()),
            ..EngineStats::default()
        };
        core.counters.fill(&mut stats);
        stats
    }

    /// What RocksDB holds. Asks RocksDB and the file system, so it may block.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn store_stats(&self) -> Result<StoreStats> {
        let core = &self.handle.core;
        let buckets = core.buckets.lock().ids();
        stats::store(&*core.read()?, &buckets)
    }

    /// The file descriptors that the engine may use: its budget (at least 35), and the directory that RocksDB keeps open for
    /// each bucket created since the start.
    #[must_use]
    pub fn descriptors(&self) -> usize {
        self.handle.core.read().map_or(0, |db| db.descriptors())
    }

    /// Whether anything was synced in the last 100 ms, so that bulk reads should make way for writers.
    #[must_use]
    pub fn has_recent_writes(&self) -> bool {
        self.handle.core.read_gate.is_written()
    }

    /// Empties the caches of batches and of the key indexes, for a process that is short of memory. No I/O.
    pub fn clear_caches(&self) {
        let core = &self.handle.core;
        core.read_cache.clear();
        if let Ok(db) = core.read() {
            db.clear_key_cache();
            db.payloads.release_memory();
        }
        core.tail_cache.clear();
    }

    /// As [`Engine::rest`], but keeps memtables that hold little: a flush in every idle period would leave an SST file for
    /// each. A tail cache that has borrowed memory is left to [`Engine::age_tail_cache`].
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn release_memory(&self) -> Result<()> {
        let core = &self.handle.core;
        core.read_cache.clear();
        core.read()?.payloads.release_memory();
        if core.read()?.is_worth_flushing(core.sizes.small_sst_bytes() / 16) {
            self.flush()?;
        }
        core.tail_cache.rest();
        Ok(())
    }

    /// Deletes the journal's prefilled files, which only speed up syncs. They return when the engine is busy again. Blocks.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Directory`], [`Error::Closed`].
    pub fn release_space(&self) -> Result<()> {
        let core = &self.handle.core;
        let is_prefilled = core.read()?.journal().is_prefilled();
        if is_prefilled { checkpoint::take(core, Purpose::NewFiles) } else { Ok(()) }
    }

    /// Gives back memory that a quiet engine has no use for: flushes what lies in memtables, and drops
    /// the tail cache. May block.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn rest(&self) -> Result<()> {
        self.flush()?;
        self.handle.core.tail_cache.clear();
        Ok(())
    }

    /// Writes what lies in memtables to SST files, so that the next start has nothing to read again. For an engine that is to be
    /// closed: nothing is lost without it. Blocks.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn flush(&self) -> Result<()> {
        let core = &self.handle.core;
        core.read().map(drop)?;
        checkpoint::take(core, Purpose::Flush)
    }

    /// Makes everything accepted durable, stops the threads and closes RocksDB. Idempotent. Logs that
    /// are still held return [`Error::Closed`].
    ///
    /// # Errors
    /// [`Error::Storage`] when the last write or sync failed.
    pub fn close(&self) -> Result<()> {
        self.handle.close();
        self.handle.core.failure().map_or(Ok(()), Err)
    }
}

fn start_threads(
    core: &Arc<Core>,
    options: &Options,
    on_failure: Arc<dyn Fn(&Error) + Send + Sync>,
) -> std::io::Result<Vec<JoinHandle<()>>> {
    #[cfg(feature = "simulation")]
    if let Some(stepper) = crate::write::stepping::Stepper::current() {
        stepper.attach(core);
        return Ok(Vec::new());
    }
    let spawn = |number: usize| {
        let core = Arc::clone(core);
        let on_failure = Arc::clone(&on_failure);
        core.running.fetch_add(1, Ordering::AcqRel);
        thread::Builder::new()
            .name(format!("engine-log-{number}"))
            .spawn(move || writer::run(&core, &*on_failure))
    };
    let mut threads: Vec<_> = (1..=LOG_THREADS).map(spawn).collect::<std::io::Result<_>>()?;
    let others: [(_, fn(&Core)); 2] =
        [("engine-relaxed", relaxed::run), ("engine-journal", checkpoint::run)];
    for (name, run) in others {
        let core = Arc::clone(core);
        threads.push(thread::Builder::new().name(name.to_owned()).spawn(move || run(&core))?);
    }
    if options.spare_buckets {
        start_spares(core)?;
    }
    Ok(threads)
}

/// Starts the thread that creates column families ahead. It ends when the engine closes.
fn start_spares(core: &Arc<Core>) -> std::io::Result<()> {
    let (requests, requested) = std::sync::mpsc::sync_channel(usize::from(u8::MAX));
    let shared = Arc::clone(core);
    thread::Builder::new().name("engine-buckets".to_owned()).spawn(move || {
        for class in requested {
            let Ok(db) = shared.read() else { return };
            if let Err(error) = spares::create(&shared.buckets, &db, class) {
                shared.fail(&error);
            }
        }
    })?;
    core.buckets.lock().spares.requests = Some(requests);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::hardware_crc::has_hardware_crc;

    #[test]
    fn the_linked_rocksdb_reports_its_checksums() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(has_hardware_crc(dir.path()), None);
        let _engine = Engine::open(dir.path(), Options::default(), Arc::new(|_| {})).unwrap();
        assert!(has_hardware_crc(dir.path()).is_some());
    }
}
