//! Finds records by their key: the newest, a key's history, and the keys with a prefix.
//!
//! Invariant: a lookup ends at the synced end of the log, and is repeated if compaction or a trim has passed that end meanwhile.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use super::catalog::OpenLog;
use super::cleaner;
use super::decode::Decoded;
use super::error::Result;
use super::log::Log;
use super::record::Record;
use super::task::Task;
use crate::encoding::entry::Entry;
use crate::ids::Offset;
use crate::maintenance::disk::Budget;

/// The first page is small, for a caller that wants a few records. Each further one is [`GROWTH`] times larger.
const FIRST_PAGE_RECORDS: usize = 16;
const PAGE_RECORDS_MAX: usize = 1024;
const PAGE_BYTES_MAX: usize = 1 << 20;
const GROWTH: usize = 4;

impl Log {
    /// The newest record with this key, unless that is a tombstone or below [`Log::start`]. Works on any log, and may block on the disk.
    ///
    /// In a log that began without keys, and after a repair, the first lookup reads the log to index it.
    ///
    /// # Errors
    /// [`Error::Damaged`](super::Error::Damaged), [`Error::Deleted`](super::Error::Deleted), [`Error::Closed`](super::Error::Closed),
    /// [`Error::Io`](super::Error::Io); [`Error::DiskFull`](super::Error::DiskFull) while it is being indexed.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Record>> {
        value(&self.open, &self.running.shared.budget, key.as_ref())
    }

    /// As [`Log::get`], without blocking.
    pub fn get_async(&self, key: impl AsRef<[u8]>) -> Task<Option<Record>> {
        let key = key.as_ref().to_vec();
        Task::start(self, move |log, budget| value(log, budget, &key))
    }

    /// The records with this key, newest first and including tombstones. Those that compaction has removed are not among them. It
    /// reads no other records, may block on the disk, and fails as [`Log::get`] does.
    pub fn history(&self, key: impl AsRef<[u8]>) -> History {
        History { pages: Pages::new(self), key: key.as_ref().to_vec(), below: None }
    }

    /// What [`Log::get`] returns for each key that begins with `prefix`, in the byte order of the keys' first 1,024 bytes.
    ///
    /// It is no snapshot: a key that changes meanwhile appears with either value, and new keys can appear. So collect the keys
    /// first if the loop appends others. It may block on the disk, and fails as [`Log::get`] does.
    pub fn scan(&self, prefix: impl AsRef<[u8]>) -> Scan {
        Scan { pages: Pages::new(self), prefix: prefix.as_ref().to_vec(), after: None }
    }
}

/// Completes the key index, and returns whether the log has one. If not, it has no keys.
pub(super) fn prepare_index(log: &OpenLog, budget: &Budget) -> Result<bool> {
    log.check_live()?;
    if !log.require_key_index().map_err(|error| log.error(error))? {
        return Ok(false);
    }
    while !cleaner::index_step(log, budget)? {}
    Ok(true)
}

fn value(log: &OpenLog, budget: &Budget, key: &[u8]) -> Result<Option<Record>> {
    Ok(versions(log, budget, key, None, 1)?.pop().filter(|record| !record.is_tombstone()))
}

/// Up to `count_max` of the newest records of `key`, or of those below the offset `below`, newest first. There is one, if any exists.
fn versions(
    log: &OpenLog,
    budget: &Budget,
    key: &[u8],
    below: Option<Offset>,
    count_max: usize,
) -> Result<Vec<Record>> {
    if !prepare_index(log, budget)? {
        return Ok(Vec::new());
    }
    let (partition, failed) = (&log.partition, |error| log.error(error));
    loop {
        let (start, end) = (partition.state().log_start_offset, below.unwrap_or_else(|| log.end()));
        // An append completes before the key index has it. Searching it here saves the sync that the engine would wait for.
        let (indexed, batches) = partition.unwritten(start..end).map_err(failed)?;
        for batch in batches.iter().rev() {
            let found = in_batch(batch, key, start..end, count_max)?;
            if !found.is_empty() {
                return Ok(found);
            }
        }
        let until = indexed.min(end);
        let found = partition.history(key, until, count_max, PAGE_BYTES_MAX).map_err(failed)?;
        // A record may have been synced meanwhile, for which compaction or a trim has removed the earlier ones.
        let is_trimmed = found.is_empty() && partition.state().log_start_offset > start;
        if below.is_some() || (partition.cleaned_until() <= until && !is_trimmed) {
            return Ok(found.into_iter().map(Record::of).collect());
        }
    }
}

/// The last `count_max` records of `key` within `offsets`, newest first.
fn in_batch(
    batch: &Entry,
    key: &[u8],
    offsets: Range<Offset>,
    count_max: usize,
) -> Result<Vec<Record>> {
    let (batch, mut newest) = (Decoded::of(batch)?, VecDeque::new());
    for found in batch.each() {
        let found = found?;
        if found.raw.key == Some(key) && offsets.contains(&Offset(found.offset.cast_signed())) {
            newest.push_front(found);
            newest.truncate(count_max);
        }
    }
    newest.iter().map(|found| batch.record(found)).collect()
}

/// Records that are looked up a page at a time.
#[derive(Debug)]
struct Pages {
    log: Log,
    records: std::vec::IntoIter<Record>,
    /// The size of the next page; `None` after the last one, or after an error.
    count_max: Option<usize>,
}

impl Pages {
    fn new(log: &Log) -> Self {
        Self { log: log.clone(), records: Default::default(), count_max: Some(FIRST_PAGE_RECORDS) }
    }

    /// `page` returns at most as many records as it is asked for, and whether more may follow.
    fn next(
        &mut self,
        mut page: impl FnMut(&OpenLog, &Budget, usize) -> Result<(Vec<Record>, bool)>,
    ) -> Option<Result<Record>> {
        while self.records.len() == 0 {
            let count_max = self.count_max.take()?;
            let (records, has_more) =
                match page(&self.log.open, &self.log.running.shared.budget, count_max) {
                    Ok(page) => page,
                    Err(error) => return Some(Err(error)),
                };
            self.count_max = has_more.then_some((count_max * GROWTH).min(PAGE_RECORDS_MAX));
            self.records = records.into_iter();
        }
        self.records.next().map(Ok)
    }
}

/// The iterator of [`Log::history`]. It ends after an error, and holds about 1 MiB.
#[derive(Debug)]
#[must_use = "it reads nothing unless it is iterated"]
pub struct History {
    pages: Pages,
    key: Vec<u8>,
    /// The offset of the oldest record so far.
    below: Option<Offset>,
}

impl Iterator for History {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Result<Record>> {
        self.pages.next(|log, budget, count_max| {
            let records = versions(log, budget, &self.key, self.below, count_max)?;
            self.below = records.last().map(|oldest| Offset(oldest.offset.cast_signed()));
            Ok((records, self.below.is_some()))
        })
    }
}

/// The iterator of [`Log::scan`]. It ends after an error, and holds about 1 MiB.
#[derive(Debug)]
#[must_use = "it reads nothing unless it is iterated"]
pub struct Scan {
    pages: Pages,
    prefix: Vec<u8>,
    /// The last key so far.
    after: Option<Bytes>,
}

impl Iterator for Scan {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Result<Record>> {
        self.pages.next(|log, budget, count_max| {
            if !prepare_index(log, budget)? {
                return Ok((Vec::new(), false));
            }
            let (partition, after) = (&log.partition, self.after.as_deref());
            let page = loop {
                let (start, end) = (log.start(), log.end());
                let page =
                    partition.keys_with_prefix(&self.prefix, after, end, count_max, PAGE_BYTES_MAX);
                let page = page.map_err(|error| log.error(error))?;
                let is_trimmed = log.start() > start && log.end() > end;
                if partition.cleaned_until() <= end && !is_trimmed {
                    break page;
                }
            };
            self.after = page.next;
            let live = page.records.into_iter().filter(|record| record.value.is_some());
            Ok((live.map(Record::of).collect(), self.after.is_some()))
        })
    }
}
