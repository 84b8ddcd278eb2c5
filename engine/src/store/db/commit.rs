//! The way of a write batch into the store: it is *logged* in the journal, synced, and then *applied* to RocksDB's memtables.
//!
//! Invariant: batches are applied in order, and only once they are durable. RocksDB may flush any column family at any time, and a
//! flush must not get ahead of what recovery replays.

use std::collections::VecDeque;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

use jangbu_panics::sync::Mutex;
use rocksdb::{WriteBatch, WriteOptions};

use super::DB;
use super::property::Property;
use super::{Db, failed, log_file, wal_gaps};
use crate::encoding::{keys, rows};
use crate::error::{Error, Result};
use crate::options::Options;
use crate::store::journal::{Boundary, Journal};
use crate::store::write_batch::{HEADER_BYTES, NO_OPERATION, Operations, header, puts};

/// The node value that every opening writes: the number of the last change it found.
const OPENED: &str = "opened";
/// Up to this size, copying a batch costs less than a second write to RocksDB.
const COPIED_BYTES_MAX: usize = 8 << 10;

/// One write batch of the journal, in two parts.
pub(crate) struct Batch {
    /// What RocksDB needs at once.
    pub(crate) rows: WriteBatch,
    /// What it gets only at checkpoints, and the stamp. Replay of frames starts from these rows, so those of a frame must not be
    /// flushed before the journal is synced.
    pub(crate) bookkeeping: Operations,
}

impl Batch {
    pub(crate) fn of(rows: WriteBatch) -> Self {
        Self { rows, bookkeeping: Operations::default() }
    }

    /// The number of its operations.
    pub(crate) fn count(&self) -> usize {
        self.rows.len() + self.bookkeeping.count()
    }

    fn operations(&self) -> [&[u8]; 2] {
        [&self.rows.data()[HEADER_BYTES..], self.bookkeeping.bytes()]
    }

    pub(crate) fn bytes(&self) -> usize {
        self.rows.size_in_bytes() + self.bookkeeping.bytes().len()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let [rows, bookkeeping] = self.operations();
        [&header(0, self.count()), rows, bookkeeping].concat()
    }

    /// Gives RocksDB the rows, and empty operations that take the sequence numbers of the rest.
    fn apply(self, db: &DB) -> std::result::Result<(), rocksdb::Error> {
        let left_out = self.bookkeeping.count();
        let write_padded = |count, operations: &[u8]| {
            let bytes = HEADER_BYTES + operations.len() + left_out * NO_OPERATION.len();
            let mut batch = Vec::with_capacity(bytes);
            batch.extend_from_slice(&header(0, count + left_out));
            batch.extend_from_slice(operations);
            (0..left_out).for_each(|_| batch.extend_from_slice(&NO_OPERATION));
            write_without_wal(db, WriteBatch::from_data(&batch))
        };
        if left_out > 0 && self.rows.size_in_bytes() <= COPIED_BYTES_MAX {
            return write_padded(self.rows.len(), self.operations()[0]);
        }
        write_without_wal(db, self.rows)?;
        if left_out > 0 { write_padded(0, &[]) } else { Ok(()) }
    }
}

struct Logged {
    batch: Batch,
    last: u64,
    /// Whether a synced frame has a copy. It is then durable as soon as all earlier batches are.
    is_framed: bool,
}

/// The journal of a node's store, and the batches in it that RocksDB lacks.
pub(super) struct Commits {
    journal: Journal,
    /// RocksDB's id of `meta`.
    meta_id: u64,
    synced: AtomicU64,
    logged: Mutex<VecDeque<Logged>>,
    /// Held while a batch is applied. After an error, only reopening the store applies the rest.
    failure: Mutex<Option<Error>>,
}

fn write_without_wal(db: &DB, batch: WriteBatch) -> std::result::Result<(), rocksdb::Error> {
    static OPTIONS: LazyLock<WriteOptions> = LazyLock::new(|| {
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        options.set_ignore_missing_column_families(true);
        options
    });
    db.write_opt(batch, &OPTIONS)
}

impl Db {
    /// Starts the journal of a store that RocksDB has just recovered. This takes one sequence number.
    pub(super) fn start_journal(&mut self, options: &Options) -> Result<()> {
        // A sequence number whose change left nothing behind is remembered nowhere, so a row that stays makes it last.
        let (mut batch, found) = (WriteBatch::default(), self.inner.latest_sequence_number());
        batch.put(keys::node(OPENED), rows::opaque(&found.to_be_bytes()));
        write_without_wal(&self.inner, batch).map_err(failed("writing"))?;
        // Recovery may have written to RocksDB's own WAL. A flush replaces it, and an empty one is never replaced.
        self.inner.flush_cf(&self.node()).map_err(failed("flushing"))?;
        let store = self.inner.path();
        let own = wal_gaps::numbers(store).pop();
        let start = || {
            let own = own.ok_or(io::ErrorKind::NotFound)?;
            fs::remove_file(log_file::wal_path(store, own))?;
            Journal::start(store, (own + 1, found + 2), self.payloads.is_direct, options)
        };
        let journal = start().map_err(self.file_error("starting the journal"))?;
        let (synced, logged, failure) = ((found + 1).into(), Mutex::default(), Mutex::default());
        // The `rocksdb` crate shows the id only in an encoded batch.
        let mut probe = WriteBatch::default();
        probe.put_cf(&self.meta(), [], []);
        let meta_id = puts(probe.data()).next().expect("`meta` is not the default family").family;
        self.commits = Some(Commits { journal, meta_id, synced, logged, failure });
        Ok(())
    }

    pub(crate) fn meta_id(&self) -> u64 {
        self.commits().meta_id
    }

    fn commits(&self) -> &Commits {
        self.commits.as_ref().expect("the store was opened for a node")
    }

    pub(crate) fn journal(&self) -> &Journal {
        &self.commits().journal
    }

    /// The engine's error for a failed operation on files of the store, outside RocksDB.
    pub(crate) fn file_error(&self, operation: &'static str) -> impl Fn(io::Error) -> Error {
        move |error| {
            let reason = format!("{operation} failed: {error}");
            Error::Directory { dir: self.payloads.data_dir().to_owned(), reason }
        }
    }

    /// Adds a batch to the journal's buffer, unless it is empty. Calls must not overlap.
    pub(crate) fn log(&self, batch: Batch, is_framed: bool) -> Result<()> {
        fail::fail_point!("engine-write-before", |_| Err(super::injected("writing")));
        if let count @ 1.. = batch.count() {
            if let Some(watermark) = &self.watermark {
                watermark.written(batch.bytes());
            }
            let last = self.journal().append(batch.operations(), count);
            let last = last.map_err(self.file_error("writing the journal"))?;
            let mut logged = self.commits().logged.lock();
            assert!(
                logged.back().is_none_or(|previous| previous.last + count as u64 == last),
                "batches have consecutive sequence numbers"
            );
            logged.push_back(Logged { batch, last, is_framed });
        }
        fail::fail_point!("engine-write-after", |_| Err(super::injected("writing")));
        Ok(())
    }

    /// Lets everything that is logged survive the process, without a sync. See [`Journal::write`].
    pub(crate) fn write_journal(&self, is_awaited: bool) -> Result<()> {
        self.journal().write(is_awaited).map_err(self.file_error("writing the journal"))
    }

    /// Whether the next group goes to blocks that the journal has already. A copy-on-write file system takes new ones.
    pub(crate) fn overwrites_journal(&self) -> bool {
        self.journal().has_prefilled_space() && self.payloads.holes_free_space()
    }

    /// Whether a power failure would lose a batch that is logged.
    pub(crate) fn needs_sync(&self) -> bool {
        let (commits, logged) = (self.commits(), self.commits().logged.lock());
        logged.iter().rev().any(|it| !commits.is_durable(it))
    }

    /// Whether every batch up to the sequence number `last` survives a power failure.
    pub(crate) fn is_durable_through(&self, last: u64) -> bool {
        let commits = self.commits();
        if last <= commits.synced.load(Ordering::Acquire) {
            return true;
        }
        let logged = commits.logged.lock();
        logged.iter().take_while(|it| it.last <= last).all(|it| commits.is_durable(it))
    }

    /// Makes everything that is logged or written durable.
    pub(crate) fn sync(&self) -> Result<()> {
        const OPERATION: &str = "syncing the journal";
        fail::fail_point!("engine-sync-before", |_| Err(super::injected(OPERATION)));
        let Some(commits) = &self.commits else {
            return self.inner.flush_wal(true).map_err(failed(OPERATION));
        };
        let last = commits.journal.sync().map_err(self.file_error(OPERATION))?;
        commits.synced.fetch_max(last, Ordering::AcqRel);
        if let Some(watermark) = &self.watermark {
            watermark.synced(last);
        }
        fail::fail_point!("engine-sync-after", |_| Err(super::injected(OPERATION)));
        Ok(())
    }

    /// Applies the logged batches that are durable, and calls `before_each`. Returns the last sequence number that RocksDB has.
    pub(crate) fn apply(&self, mut before_each: impl FnMut()) -> Result<u64> {
        let commits = self.commits();
        let mut failure = commits.failure.lock();
        while failure.is_none() {
            let next = commits.logged.lock().pop_front_if(|next| commits.is_durable(next));
            let Some(next) = next else { return Ok(self.inner.latest_sequence_number()) };
            before_each();
            let last = next.last;
            match next.batch.apply(&self.inner) {
                Ok(()) => {
                    assert_eq!(self.inner.latest_sequence_number(), last, "batches are in order")
                }
                Err(error) => *failure = Some(failed("writing")(error)),
            }
        }
        Err(failure.clone().unwrap_or(Error::Closed))
    }

    /// Treats everything that is logged as durable, for a simulation that keeps the page cache.
    #[cfg(feature = "simulation")]
    pub(crate) fn assume_synced(&self) -> Result<()> {
        self.write_journal(true)?;
        self.commits().synced.fetch_max(self.journal().last(), Ordering::AcqRel);
        Ok(())
    }

    /// Writes a batch outside the write groups. It is durable after [`Db::settle`], and may not be readable before.
    pub(crate) fn stage(&self, batch: WriteBatch) -> Result<()> {
        if self.commits.is_some() {
            return self.log(Batch::of(batch), false);
        }
        let mut options = WriteOptions::default();
        // A repair may have lost a bucket. That is reported when the buckets are loaded.
        options.set_ignore_missing_column_families(true);
        self.inner.write_opt(batch, &options).map_err(failed("writing"))?;
        self.inner.flush_wal(false).map_err(failed("writing"))
    }

    /// Makes everything that is staged durable and readable.
    pub(crate) fn settle(&self) -> Result<()> {
        if self.commits.is_none() {
            return self.sync();
        }
        if self.needs_sync() {
            self.sync()?;
        }
        self.apply(|| ()).map(drop)
    }

    /// Writes a batch outside the write groups, readable on return. In a node's store it is then durable too.
    pub(crate) fn write(&self, batch: WriteBatch) -> Result<()> {
        self.stage(batch)?;
        if self.commits.is_some() { self.settle() } else { Ok(()) }
    }

    /// The error with which RocksDB refuses writes, if it does.
    pub(super) fn write_error(&self) -> Option<rocksdb::Error> {
        write_without_wal(&self.inner, WriteBatch::default()).err()
    }

    /// Gives up the journal's segments before `boundary`, which must be flushed.
    pub(crate) fn release_journal(&self, boundary: Boundary, keeps_spares: bool) -> Result<()> {
        let own = self.property(&self.node(), Property::OldestLiveWal);
        assert!(own < boundary.number(), "RocksDB has started no WAL, so it replays the journal");
        let released = self.journal().release(boundary, keeps_spares);
        released.map_err(self.file_error("releasing a journal segment"))
    }
}

impl Commits {
    /// Provided that all earlier batches are.
    fn is_durable(&self, batch: &Logged) -> bool {
        batch.is_framed || batch.last <= self.synced.load(Ordering::Acquire)
    }
}
