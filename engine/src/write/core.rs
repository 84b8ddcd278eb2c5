//! What the engine's handles and threads share: the database, the queues, the caches.
//!
//! Invariants:
//! - The first failure of a write or sync latches: from then on everything returns `Closed`.
//! - RocksDB is dropped in `close`, when no thread and no read holds it any more.

mod joined;
mod reopen;
mod sizes;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use jangbu_panics::sync::{Mutex, RecursiveRwLock, RecursiveRwLockReadGuard, RwLock};

use self::sizes::Sizes;
use crate::error::{Error, Result};
use crate::metrics::latency::Latency;
use crate::metrics::stats::{Counters, DiskUsage};
use crate::platform::handles;
use crate::state::command::{Command, Op};
use crate::state::completion::{Completion, Done};
use crate::state::partition::Partition;
use crate::state::read_cache::ReadCache;
use crate::state::reclamation::Reclamation;
use crate::state::survey::Survey;
use crate::state::tail_cache::TailCache;
use crate::state::{Change, State};
use crate::store::bucket::Buckets;
use crate::store::clock::Clock;
use crate::store::compression::Compression;
use crate::store::corrupt::CorruptReads;
use crate::store::db::Db;
use crate::store::directory::{Contents, Directory};
use crate::store::format;
use crate::store::groups::Groups;
use crate::store::read_gate::ReadGate;
use crate::store::semaphore::Semaphore;
use crate::store::shared::{self, copies};
use crate::store::starts::Starts;
use crate::write::apply::Unapplied;
use crate::write::checkpoint::Checkpoints;
use crate::write::queue::{Delay, Queue};
use crate::write::relaxed::Unsynced;

/// What handles and threads share.
#[derive(Debug)]
pub(crate) struct Core {
    db: RecursiveRwLock<Option<Db>>,
    /// After `db`, whose paths lead through it.
    pub(crate) directory: Directory,
    contents: Option<Contents>,
    /// Threads that wait to reopen the database.
    pausing: AtomicUsize,
    /// Held for writing by one of them, so that new reads can give way.
    pause_gate: RwLock<()>,
    /// Held while shared SST files are copied or replaced. Taken before the locks of a partition.
    pub(crate) shared_repairs: Mutex<shared::Repairs>,
    pub(crate) shared_files_repaired: AtomicU64,
    pub(crate) key_indexes_dropped: AtomicU64,
    /// Since the last repair of a file.
    pub(crate) failed_compactions: AtomicUsize,
    pub(crate) commands: Queue<Command>,
    /// Held while syncing.
    pub(crate) syncing: Mutex<()>,
    /// Held while completing. Whoever has synced takes it before the next sync can begin, so that completions keep the order
    /// of the writes.
    pub(crate) completing: Mutex<()>,
    pub(crate) unsynced: Unsynced,
    /// Held while a batch is logged.
    pub(crate) groups: Mutex<Groups>,
    pub(crate) unapplied: Unapplied,
    pub(crate) checkpoints: Checkpoints,
    /// Whether large batches go to payload files.
    pub(crate) uses_payload_files: AtomicBool,
    /// Whether the last group needed no free space, and another like it would not either.
    pub(crate) overwrites: AtomicBool,
    /// See `log/positions.rs`.
    pub(crate) changed_logs: Mutex<std::collections::BTreeSet<crate::ids::PartitionId>>,
    /// Log threads that have not ended.
    pub(crate) running: AtomicUsize,
    pub(crate) queue_budget: Semaphore,
    pub(crate) buckets: Mutex<Buckets>,
    pub(crate) counters: Counters,
    pub(crate) write_latency: Latency,
    pub(crate) sync_latency: Latency,
    /// How long the writer waits for memtable flushes.
    pub(crate) flush_wait: Latency,
    pub(crate) corrupt_reads: Arc<CorruptReads>,
    pub(crate) read_gate: ReadGate,
    /// Where logs with a key index begin.
    pub(crate) starts: Starts,
    /// Held for a whole step of reclamation.
    pub(crate) reclamation: Mutex<Reclamation>,
    pub(crate) disk_usage: Mutex<DiskUsage>,
    /// The most live bytes that any bucket has in SST files, as of the last step.
    pub(crate) bucket_rows_bytes_max: AtomicU64,
    pub(crate) sizes: Sizes,
    pub(crate) clock: Clock,
    pub(crate) compression: Compression,
    /// What cleaning knows of the records of the log that it cleaned last.
    pub(crate) survey: Mutex<Survey>,
    pub(crate) read_cache: ReadCache,
    pub(crate) tail_cache: TailCache,
    failure: Mutex<Option<Error>>,
    closed: AtomicBool,
}

/// Stops the engine unless it is forgotten.
struct FailOnDrop<'a>(&'a Core);

impl Drop for FailOnDrop<'_> {
    fn drop(&mut self) {
        self.0.fail(&Error::Closed);
    }
}

/// RocksDB, held open for the time of one read.
pub(crate) struct Reading<'a>(RecursiveRwLockReadGuard<'a, Option<Db>>);

impl std::ops::Deref for Reading<'_> {
    type Target = Db;

    fn deref(&self) -> &Db {
        self.0.as_ref().expect("checked when the guard was taken")
    }
}

impl Core {
    /// A core over an open database.
    pub(crate) fn new(
        directory: &Directory,
        db: Db,
        buckets: Buckets,
        groups: Groups,
        options: &crate::options::Options,
    ) -> Self {
        let (starts, corrupt_reads) = (db.starts.clone(), Arc::clone(&db.corrupt_reads));
        Self {
            starts,
            reclamation: Mutex::default(),
            disk_usage: Mutex::default(),
            bucket_rows_bytes_max: AtomicU64::new(0),
            sizes: Sizes::new(options),
            clock: Clock::load(&db),
            directory: directory.clone(),
            contents: Contents::of(directory),
            compression: Compression::default(),
            survey: Mutex::default(),
            read_cache: ReadCache::default(),
            tail_cache: TailCache::new(options.cache_bytes_max),
            db: RecursiveRwLock::new(Some(db)),
            pausing: AtomicUsize::new(0),
            pause_gate: RwLock::default(),
            shared_repairs: Mutex::default(),
            shared_files_repaired: AtomicU64::new(0),
            key_indexes_dropped: AtomicU64::new(0),
            failed_compactions: AtomicUsize::new(0),
            commands: Queue::default(),
            syncing: Mutex::new(()),
            completing: Mutex::new(()),
            unsynced: Unsynced::new(options.queue_bytes_max),
            uses_payload_files: AtomicBool::new(true),
            groups: Mutex::new(groups),
            unapplied: Unapplied::default(),
            checkpoints: Checkpoints::default(),
            overwrites: AtomicBool::new(false),
            changed_logs: Mutex::default(),
            running: AtomicUsize::new(0),
            queue_budget: Semaphore::new(options.queue_bytes_max),
            buckets: Mutex::new(buckets),
            counters: Counters::default(),
            write_latency: Latency::default(),
            sync_latency: Latency::default(),
            flush_wait: Latency::default(),
            corrupt_reads,
            read_gate: ReadGate::default(),
            failure: Mutex::new(None),
            closed: AtomicBool::new(false),
        }
    }

    /// Applies the sizes that do not need RocksDB to be reopened.
    pub(crate) fn set_sizes(&self, options: &crate::options::Options) {
        self.sizes.set(options);
        self.queue_budget.set_bytes_max(options.queue_bytes_max);
        self.unsynced.set_budget(options.queue_bytes_max);
        self.buckets.lock().set_sizes(options);
    }

    /// The database, for one read.
    pub(crate) fn read(&self) -> Result<Reading<'_>> {
        self.database().filter(|_| !self.is_closed()).ok_or(Error::Closed)
    }

    /// Whether the engine has been closed or has failed.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Takes nothing more. Waiting callers get `Closed`.
    pub(crate) fn stop_taking(&self) {
        self.closed.store(true, Ordering::Release);
        self.commands.close();
        // What is still completed before its sync is covered by the last sync of the log threads.
        self.unsynced.close();
        self.queue_budget.close();
        self.checkpoints.wake();
    }

    /// Copies the shared SST files of the last flushes and compactions, if copies are made. Nothing may be written afterwards.
    pub(crate) fn finish_copies(&self) {
        let free_bytes = self.shared_repairs.lock().free_bytes.take().filter(|_| !self.is_failed());
        let Some((free_bytes, db)) = free_bytes.zip(self.database()) else { return };
        db.raw().cancel_all_background_work(true);
        if let Err(error) = copies::update(&db, free_bytes) {
            tracing::warn!(%error, "cannot copy the shared SST files");
        }
    }

    /// If the store's files are gone, returns why, and keeps RocksDB from changing those that have replaced them.
    pub(crate) fn abandon_lost_directory(&self) -> Option<Error> {
        let loss = self.contents.as_ref()?.loss()?;
        if let Some(db) = self.database() {
            // RocksDB deletes the files that it does not know.
            let _ = db.raw().disable_file_deletions();
            db.raw().cancel_all_background_work(false);
        }
        Some(loss)
    }

    /// Drops RocksDB once the last read is over.
    pub(crate) fn drop_database(&self) {
        let mut db = self.db.write();
        match db.take() {
            Some(db) if self.contents.as_ref().is_some_and(Contents::are_replaced) => {
                // It keeps its lock under this path.
                handles::retire(self.directory.path());
                db.leak();
            }
            db => drop(db),
        }
    }

    /// Latches `error` if it is the first, and takes nothing more.
    pub(crate) fn fail(&self, error: &Error) {
        self.failure.lock().get_or_insert_with(|| self.directory.named(error.clone()));
        self.stop_taking();
    }

    /// Stops the engine because of damage that only a repair of the closed store can remove.
    pub(crate) fn request_salvage(&self, reason: &str) {
        if let Ok(dir) = self.read().map(|db| db.payloads.data_dir().to_owned()) {
            // First, since any caller that finds the engine closed may end the node. The failure callback tries again.
            let _ = format::set_marker(&dir, format::DAMAGED, true);
            self.fail(&Error::Damaged { dir, reason: reason.to_owned() });
        }
    }

    /// Whether a write or sync has failed.
    pub(crate) fn is_failed(&self) -> bool {
        self.failure.lock().is_some()
    }

    /// The failure that was latched.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.failure.lock().clone()
    }

    /// Takes `bytes` from the queue budget, changes `partition`'s state with `change` and sends what that asks for
    /// to the writer, in one order. `None` from `change` means there is nothing to do.
    pub(crate) fn submit(
        &self,
        partition: &Arc<Partition>,
        bytes: usize,
        done: Option<Done>,
        change: impl FnOnce(&mut State) -> Result<Option<Change>>,
    ) -> Result<()> {
        let mut done = done.map(Completion::Callback);
        self.try_submit(partition, bytes, &mut done, change)?;
        if let Some(done) = done {
            done.call(Ok(()));
        }
        Ok(())
    }

    /// As [`Core::submit`], but returns whether a command was sent. If there was nothing to do, `done` stays with the caller.
    pub(crate) fn try_submit(
        &self,
        partition: &Arc<Partition>,
        bytes: usize,
        done: &mut Option<Completion>,
        change: impl FnOnce(&mut State) -> Result<Option<Change>>,
    ) -> Result<bool> {
        self.queue_budget.take(bytes)?;
        self.send_or_give_back(partition, bytes, done, change)
    }

    /// As [`Core::submit`] for a lazy command, but never waits for the queue budget: a log thread may call it.
    pub(crate) fn submit_now(
        &self,
        partition: &Arc<Partition>,
        bytes: usize,
        change: impl FnOnce(&mut State) -> Result<Option<Change>>,
    ) -> Result<()> {
        self.queue_budget.take_now(bytes);
        self.send_or_give_back(partition, bytes, &mut None, change).map(drop)
    }

    /// The caller has taken `bytes` from the queue budget, which are given back unless a command is sent.
    fn send_or_give_back(
        &self,
        partition: &Arc<Partition>,
        bytes: usize,
        done: &mut Option<Completion>,
        change: impl FnOnce(&mut State) -> Result<Option<Change>>,
    ) -> Result<bool> {
        let sent = self.change_and_send(partition, bytes, done, change);
        if !matches!(sent, Ok(true)) {
            self.queue_budget.give_back(bytes);
        }
        sent
    }

    fn change_and_send(
        &self,
        partition: &Arc<Partition>,
        bytes: usize,
        done: &mut Option<Completion>,
        change: impl FnOnce(&mut State) -> Result<Option<Change>>,
    ) -> Result<bool> {
        let mut state = partition.live()?;
        if self.is_closed() {
            return Err(Error::Closed);
        }
        let Some(Change { op, seq, cached, freed }) = self.change(&mut state, change)? else {
            return Ok(false);
        };
        self.tail_cache.record(partition, seq, cached, freed);
        let relaxed = partition.completions.relaxed.load(Ordering::Acquire);
        let partition = Some(Arc::clone(partition));
        let delay = match (matches!(op, Op::Append { .. }), relaxed) {
            (false, _) => Delay::None,
            (true, true) => Delay::Plug { bytes },
            (true, false) => Delay::Group { bytes },
        };
        let (done, accepted) = (done.take(), Instant::now());
        let command =
            Command { partition, seq, op, bytes, done, accepted, relaxed, is_joined: false };
        self.commands.push_with(command, delay).map_err(|_| Error::Closed)?;
        Ok(true)
    }

    /// Runs `change` and checks its result. A panic stops the engine, because later commands would build on a change that the
    /// writer never gets.
    fn change(
        &self,
        state: &mut State,
        change: impl FnOnce(&mut State) -> Result<Option<Change>>,
    ) -> Result<Option<Change>> {
        let guard = FailOnDrop(self);
        let previous = state.last_seq();
        let result = change(state);
        if let Ok(Some(change)) = &result {
            state.check_change(change, previous);
        }
        std::mem::forget(guard);
        result
    }

    /// Sends a row of the partition's to the writer.
    pub(crate) fn submit_row(
        &self,
        partition: &Arc<Partition>,
        row: (Vec<u8>, Vec<u8>),
        done: Option<Done>,
        change: impl FnOnce(&mut State, u64),
    ) -> Result<()> {
        let (key, value) = row;
        let bytes = key.len() + value.len();
        self.submit(partition, bytes, done, |state| {
            let seq = state.next_seq();
            change(state, seq);
            Ok(Some(Change { op: Op::Row { key, value }, seq, cached: 0, freed: 0 }))
        })
    }
}
