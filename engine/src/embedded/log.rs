//! One log of an embedded store.
//!
//! Invariant: every read, wait and lookup ends at the synced end of the log.
//!
//! Not here: lookups by key (`lookup.rs`).

use std::ops::{Range, RangeBounds};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

#[cfg(doc)]
use super::Error;
use super::batch::{Append, Batch};
use super::catalog::OpenLog;
use super::condition::Condition;
use super::error::Result;
use super::follow::Follow;
use super::identity::LogId;
use super::options::LogOptions;
use super::park::block_on;
use super::read::Records;
use super::record::{NewRecord, Record, unix_ms};
use super::store::Running;
use super::tail::Wait;
use super::task::Task;
use crate::encoding::records;
use crate::ids::Offset;
use crate::maintenance::disk::Budget;

/// An ordered sequence of records, whose offsets count from 0. Clones share it, and any thread may use it.
#[derive(Clone)]
pub struct Log {
    pub(super) open: Arc<OpenLog>,
    pub(super) running: Arc<Running>,
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log").field("name", &self.name()).field("end", &self.end()).finish()
    }
}

impl Log {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.open.name
    }

    /// What tells it from every other log, including earlier and later ones with its name.
    #[must_use]
    pub fn id(&self) -> LogId {
        self.open.id
    }

    /// Its options.
    pub fn options(&self) -> LogOptions {
        *self.open.options.lock()
    }

    /// The first offset that can be read. Trimming and retention move it.
    #[must_use]
    pub fn start(&self) -> u64 {
        self.open.start()
    }

    /// The offset after the last synced record.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.open.tail.end()
    }

    /// The size of its records before compression, as [`LogOptions::retention_bytes`] counts it. Appends that are being synced count
    /// too. May block on the disk.
    ///
    /// # Errors
    /// [`Error::Damaged`], [`Error::Deleted`], [`Error::Closed`], [`Error::Io`].
    pub fn size_bytes(&self) -> Result<u64> {
        self.open.check_live()?;
        self.open.partition.size().map(|size| size.live_bytes).map_err(|it| self.open.error(it))
    }

    /// Appends one record, and returns its offset once it is synced.
    ///
    /// Each call waits for a sync. For throughput, call it from many threads, or use [`Log::append_batch`] or [`Log::append_async`].
    ///
    /// # Errors
    /// [`Error::Invalid`] for a record without a key in a compacted log, or one above [`BATCH_BYTES_MAX`](super::BATCH_BYTES_MAX);
    /// [`Error::DiskFull`], [`Error::Overloaded`], [`Error::Deleted`], [`Error::Closed`], [`Error::Io`].
    pub fn append<'a>(&self, record: impl Into<NewRecord<'a>>) -> Result<u64> {
        self.append_batch([record]).map(|offsets| offsets.start)
    }

    /// Appends all of `records` or none, and returns their offsets once they are synced.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn append_batch<'a>(
        &self,
        records: impl IntoIterator<Item = impl Into<NewRecord<'a>>>,
    ) -> Result<Range<u64>> {
        self.append_async(records).wait()
    }

    /// As [`Log::append_batch`], but neither this call nor its future ever blocks. The future works with any executor.
    ///
    /// The records are copied and queued by the call, so they get their offsets in the order of the calls. One append can fail, as on
    /// a full disk, and a later one succeed. Limit the appends in flight: each holds its copy until the disk takes it.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let log = jangbu_engine::embedded::Store::open(&dir)?.log("events")?;
    /// let (first, second) = (log.append_async(["a", "b"]), log.append_async(["c"]));
    /// // In async code: `first.await?`.
    /// assert_eq!((first.wait()?, second.wait()?), (0..2, 2..3));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn append_async<'a>(
        &self,
        records: impl IntoIterator<Item = impl Into<NewRecord<'a>>>,
    ) -> Append {
        Append(Batch::new(&self.running).append(self, records).commit_async())
    }

    /// As [`Log::append_batch`], if `condition` holds. Concurrent conditional appends share a sync, as others do.
    ///
    /// ```
    /// use jangbu_engine::embedded::{Condition, Error, NewRecord, Record};
    ///
    /// # let dir = tempfile::tempdir()?;
    /// # let log = jangbu_engine::embedded::Store::open(&dir)?.log("counters")?;
    /// loop {
    ///     let old = log.get("visits")?;
    ///     let count = old.as_ref().map_or(0, |record| record.value()[0]);
    ///     let unchanged = Condition::version("visits", old.as_ref().map(Record::version));
    ///     match log.append_if(unchanged, [NewRecord::keyed("visits", &[count + 1])]) {
    ///         Err(Error::Conflict(_)) => continue,
    ///         appended => break appended?,
    ///     }
    /// };
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::Conflict`] with the actual value; otherwise as [`Log::append`].
    pub fn append_if<'a>(
        &self,
        condition: Condition,
        records: impl IntoIterator<Item = impl Into<NewRecord<'a>>>,
    ) -> Result<Range<u64>> {
        self.append_if_async(condition, records).wait()
    }

    /// As [`Log::append_if`], without blocking. See [`Log::append_async`].
    pub fn append_if_async<'a>(
        &self,
        condition: Condition,
        records: impl IntoIterator<Item = impl Into<NewRecord<'a>>>,
    ) -> Append {
        Append(
            Batch::new(&self.running).require(self, condition).append(self, records).commit_async(),
        )
    }

    /// The records from the offset `from` on. Reading may block on the disk.
    ///
    /// The iterator yields [`Error::OutOfRange`] for an offset below [`Log::start`] or above [`Log::end`]. A compacted log has gaps
    /// between its offsets.
    pub fn read(&self, from: u64) -> Records {
        Records::new(self.clone(), from)
    }

    /// As [`Log::read`], for the records within `offsets`. A range without a start begins at [`Log::start`], and every range stops at
    /// [`Log::end`].
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let log = jangbu_engine::embedded::Store::open(&dir)?.log("events")?;
    /// log.append_batch(["a", "b", "c", "d"])?;
    /// let newest_first = log.range(1..3).rev().collect::<Result<Vec<_>, _>>()?;
    /// assert_eq!([newest_first[0].value(), newest_first[1].value()], [b"c", b"b"]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn range(&self, offsets: impl RangeBounds<u64>) -> Records {
        Records::within(self.clone(), offsets.start_bound().cloned(), offsets.end_bound().cloned())
    }

    /// Its newest record, which may be a tombstone. May block on the disk.
    ///
    /// # Errors
    /// [`Error::Damaged`], [`Error::Deleted`], [`Error::Closed`], [`Error::Io`].
    pub fn last(&self) -> Result<Option<Record>> {
        self.range(..).next_back().transpose()
    }

    /// A stream of the records from the offset `from` on, which waits for new ones at the end and never blocks.
    pub fn follow(&self, from: u64) -> Follow {
        Follow::new(self.clone(), from)
    }

    /// The offset of the first record whose timestamp is at least `time`, or [`Log::end`] if there is none.
    ///
    /// # Errors
    /// [`Error::Damaged`], [`Error::Deleted`], [`Error::Closed`], [`Error::Io`].
    pub fn offset_at(&self, time: SystemTime) -> Result<u64> {
        let (partition, time_ms) = (&self.open.partition, unix_ms(time).unwrap_or(0));
        let (mut from, end) = (partition.state().log_start_offset, self.open.end());
        while from < end {
            let found = partition.find_timestamp(time_ms, from, end);
            let Some(batch) = found.map_err(|error| self.open.error(error))? else { break };
            if let Some(record) = records::first_at(&batch.payload, time_ms, from) {
                return Ok(record.offset.0.unsigned_abs());
            }
            from = batch.next_offset();
        }
        Ok(end.0.unsigned_abs())
    }

    /// Blocks until the record at `offset` is synced, for at most `timeout`. Returns whether it is.
    ///
    /// # Errors
    /// [`Error::Deleted`], [`Error::Closed`], [`Error::Io`].
    pub fn wait(&self, offset: u64, timeout: Duration) -> Result<bool> {
        let waited = block_on(self.wait_async(offset), Instant::now().checked_add(timeout));
        waited.transpose().map(|synced| synced.is_some())
    }

    /// As [`Log::wait`], without blocking and without a timeout.
    pub fn wait_async(&self, offset: u64) -> Wait {
        self.open.tail.wait(offset)
    }

    /// Deletes the records below the offset `before`, durably. Their disk space comes back in the background.
    ///
    /// # Errors
    /// [`Error::OutOfRange`] above [`Log::end`]; [`Error::Deleted`], [`Error::Closed`], [`Error::Io`].
    pub fn trim(&self, before: u64) -> Result<()> {
        trim(&self.open, &self.running.shared.budget, before)
    }

    /// As [`Log::trim`], without blocking.
    pub fn trim_async(&self, before: u64) -> Task<()> {
        Task::start(self, move |log, budget| trim(log, budget, before))
    }
}

fn trim(log: &OpenLog, budget: &Budget, before: u64) -> Result<()> {
    if before > log.tail.end() {
        return Err(log.out_of_range(before));
    }
    budget.check();
    let trimmed = log.partition.set_log_start(Offset(before.cast_signed()));
    trimmed.and_then(|()| log.partition.barrier()).map_err(|error| log.error(error))
}
