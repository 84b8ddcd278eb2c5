//! Asking a log for keys.
//!
//! Invariants:
//! - What is found is the newest below the offset that was asked for, also when it has only just been appended.
//! - A row whose record is gone meanwhile is looked at again, never given out.
//! - Below what is compacted only the newest row of a key counts, of those below the bound of the last pass: others may be of records
//!   that have gone.
//!
//! Not here: what the rows are (`row.rs`).

use std::ops::Range;

use crate::encoding::batch::{HEADER_BYTES, Header};
use crate::encoding::compaction::row::{self, RowKey, RowValue};
use crate::encoding::compaction::{KeyIndex, KeyPage, KeyRecord, readiness};
use crate::encoding::entry::{Entry, EntryKind, PayloadPart};
use crate::encoding::keys::{Area, behind};
use crate::encoding::records::{self, codec};
use crate::error::{Error, Result};
use crate::ids::{Index, Offset};
use crate::log::PartitionLog;
use crate::log::read::Want;
use crate::store::db::{DBRawIterator, Db};

/// How often a record is looked for that its row says is there, while cleaning may be taking it away.
const TRIES: usize = 100;
/// Rows looked at for one page of keys: of those that were written since the offset that is asked for, none may be in it.
const LOOKS_MAX: usize = 4096;

/// A key index as a look-up finds it.
#[derive(Debug, Clone, Copy)]
struct View {
    area: Area,
    epoch: u64,
    log_start: Offset,
    compacted_end: Offset,
    /// Compacted records may have gone for the sake of newer ones below this offset.
    bound: Offset,
    /// What is asked for lies below it.
    below: Offset,
}

/// What to do with a row.
enum Found {
    Record(KeyRecord),
    /// The record was taken away after its row was read.
    Gone,
}

impl PartitionLog {
    /// Whether the log can be asked for keys.
    #[must_use]
    pub fn key_index(&self) -> KeyIndex {
        let state = self.partition.state.lock();
        readiness(&state.compaction, state.log_start)
    }

    /// Records may be gone for the sake of newer ones below this offset, which are committed: who wants the newest asks for no less.
    #[must_use]
    pub fn cleaned_until(&self) -> Offset {
        self.partition.state.lock().compaction.bound()
    }

    /// The offset up to which RocksDB has the log, and those of the later batches that lie within `offsets`. A lookup beyond that
    /// offset waits for a sync; a caller that searches these batches itself does not. No I/O.
    pub(crate) fn unwritten(&self, offsets: Range<Offset>) -> Result<(Offset, Vec<Entry>)> {
        self.check_open()?;
        let state = self.partition.live()?;
        let Some(first) = state.tail.first_behind(state.written_seq) else {
            return Ok((state.end, Vec::new()));
        };
        let from = state.tail.find(offsets.start.max(first.base_offset));
        let entries = from.and_then(|index| state.tail.iter_from(index)).into_iter().flatten();
        let entries = entries.take_while(|entry| entry.base_offset < offsets.end);
        let batches = entries.filter(|entry| entry.kind == EntryKind::Batch);
        Ok((first.base_offset, batches.cloned().collect()))
    }

    /// The newest record of `key` below `below` (exclusive; at most the high watermark), tombstones included. May read
    /// the disk.
    ///
    /// # Errors
    /// [`crate::Error::NotKeyed`] unless [`KeyIndex::Ready`]; as [`PartitionLog::read`].
    pub fn get(&self, key: &[u8], below: Offset) -> Result<Option<KeyRecord>> {
        self.history(key, below, 1, usize::MAX).map(|found| found.into_iter().next())
    }

    /// The records of `key` below `below`, newest first: at most `count_max`, and about `bytes_max` bytes but at least one.
    /// What cleaning took away is not among them.
    ///
    /// # Errors
    /// As [`PartitionLog::get`].
    pub fn history(
        &self,
        key: &[u8],
        below: Offset,
        count_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<KeyRecord>> {
        self.in_one_view(below, |view| self.history_once(view, key, count_max, bytes_max))
    }

    /// What `look` finds in a key index that does not change under it; it gives `None` when it sees that it has.
    fn in_one_view<T: Default>(
        &self,
        below: Offset,
        look: impl Fn(&View) -> Result<Option<T>>,
    ) -> Result<T> {
        for _ in 0..TRIES {
            let view = self.key_view(below)?;
            if view.below <= Offset(0) {
                return Ok(T::default());
            }
            let found = look(&view)
                .inspect_err(|error| self.handle.core.corrupt_reads.note_if_new(error))?;
            if let Some(found) = found.filter(|_| !self.is_over(&view)) {
                return Ok(found);
            }
        }
        // Until the last compacted fault is repaired, rows may name records that a donor no longer had.
        let is_repairing = !self.partition.live()?.faults.compacted.is_empty();
        if is_repairing {
            return Err(Error::NotKeyed(self.id()));
        }
        Err(self.partition.corrupt(Index(0), "key index (refers to missing records)"))
    }

    /// `None` when the log changed under it.
    fn history_once(
        &self,
        view: &View,
        key: &[u8],
        count_max: usize,
        bytes_max: usize,
    ) -> Result<Option<Vec<KeyRecord>>> {
        let db = self.handle.core.read()?;
        let rows = row::rows_of(view.area, key);
        let start = row::row_key(view.area, key, Offset(view.below.0 - 1));
        let mut iterator = db.key_rows(behind(rows));
        let mut is_superseded = false;
        if view.below < view.bound {
            // Asked for the past: one that is newer than that may have superseded what was there.
            iterator.seek(row::row_key(view.area, key, Offset(view.bound.0 - 1)));
            let newest = current(&db, &iterator, view)?.and_then(|(at, _)| RowKey::decode(at));
            is_superseded = newest.is_some_and(|newest| newest.offset >= view.below);
        }
        iterator.seek(start);
        let (mut found, mut bytes) = (Vec::new(), 0);
        while let Some((at, value)) = current(&db, &iterator, view)? {
            let Some(at) = RowKey::decode(at) else { return Err(self.bad_row(at)) };
            let has_gone = is_superseded && at.offset < view.compacted_end;
            if has_gone || at.offset < view.log_start || found.len() >= count_max {
                break;
            }
            is_superseded |= at.offset < view.bound;
            match self.record(view, key, at.offset, value)? {
                Found::Gone => return Ok(None),
                Found::Record(record) => {
                    bytes += size(&record);
                    if bytes > bytes_max && !found.is_empty() {
                        break;
                    }
                    found.push(record);
                }
            }
            if found.len() < count_max {
                iterator.next();
            }
        }
        Ok(Some(found))
    }

    /// The newest record below `below` of each key that begins with `prefix` and comes after `after` in byte order, tombstones included: at
    /// most `count_max`, and about `bytes_max` bytes but at least one. (Keys beyond 1 KiB are ordered by their first 1 KiB
    /// only.) A page may have fewer, or none, and others follow it.
    ///
    /// # Errors
    /// As [`PartitionLog::get`].
    pub fn keys_with_prefix(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        below: Offset,
        count_max: usize,
        bytes_max: usize,
    ) -> Result<KeyPage> {
        self.in_one_view(below, |view| self.keys_once(view, prefix, after, (count_max, bytes_max)))
    }

    fn keys_once(
        &self,
        view: &View,
        prefix: &[u8],
        after: Option<&[u8]>,
        (count_max, bytes_max): (usize, usize),
    ) -> Result<Option<KeyPage>> {
        let db = self.handle.core.read()?;
        let (start, end) = row::rows_with(view.area, prefix);
        let start = match after {
            Some(after) => behind(row::rows_of(view.area, after)).max(start),
            None => start,
        };
        let mut iterator = db.key_rows(end);
        iterator.seek(start);
        let (mut found, mut bytes) = (Vec::new(), 0);
        // The rows of the key whose newest record below the bound is newer than what is asked for.
        let mut superseded = Vec::new();
        // The rows of the key behind which the next page begins, and that key.
        let (mut looks, mut last) = (0, None);
        while found.len() < count_max {
            let Some((at, value)) = current(&db, &iterator, view)? else {
                return Ok(Some(KeyPage::last(found)));
            };
            let Some(at) = RowKey::decode(at) else { return Err(self.bad_row(at)) };
            let rows = at.rows.to_vec();
            if let Some((_, key)) = last.take_if(|(known, _)| *known != rows) {
                return Ok(Some(KeyPage { records: found, next: Some(key) }));
            }
            looks += 1;
            if looks >= LOOKS_MAX && last.is_none() {
                // The record of a long key may have gone for good, and then a later one ends the page.
                last = self.key_at(view, &at, value)?.map(|key| (rows.clone(), key.into()));
            }
            if at.offset >= view.below {
                // Newer than what is asked for: on to the first that is not, past the first below the bound.
                let is_behind = at.offset >= view.bound;
                let next = if is_behind { view.below.max(view.bound) } else { view.below };
                iterator.seek([rows.as_slice(), &row::newest_first(Offset(next.0 - 1))].concat());
                if !is_behind {
                    superseded = rows;
                }
                continue;
            }
            if at.offset < view.compacted_end && rows == superseded {
                iterator.seek(behind(rows));
                continue;
            }
            if !self.take(view, &at, value, prefix, (&mut found, &mut bytes), bytes_max)? {
                return Ok((bytes > bytes_max).then(|| KeyPage::full(found)));
            }
            iterator.seek(behind(rows));
        }
        Ok(Some(KeyPage::full(found)))
    }

    /// Adds the record of a row to what was found; false when there is no space for it (`bytes` is over), or when it is
    /// gone.
    fn take(
        &self,
        view: &View,
        at: &RowKey<'_>,
        value: &[u8],
        prefix: &[u8],
        (found, bytes): (&mut Vec<KeyRecord>, &mut usize),
        bytes_max: usize,
    ) -> Result<bool> {
        if at.offset < view.log_start {
            return Ok(true);
        }
        let Some(key) = self.key_at(view, at, value)? else { return Ok(false) };
        if !key.starts_with(prefix) {
            return Ok(true);
        }
        let Found::Record(record) = self.record(view, &key, at.offset, value)? else {
            return Ok(false);
        };
        *bytes += size(&record);
        if *bytes > bytes_max && !found.is_empty() {
            return Ok(false);
        }
        found.push(record);
        Ok(true)
    }

    /// Takes a look at the key index, once everything below `below` has its rows.
    fn key_view(&self, below: Offset) -> Result<View> {
        self.check_open()?;
        loop {
            let state = self.partition.live()?;
            if readiness(&state.compaction, state.log_start) != KeyIndex::Ready {
                return Err(Error::NotKeyed(self.id()));
            }
            let unwritten = state.tail.first_offset_behind(state.written_seq);
            if unwritten.is_none_or(|unwritten| below <= unwritten) {
                return Ok(View {
                    area: state.area(self.id()),
                    epoch: state.compaction_epoch,
                    log_start: state.log_start,
                    compacted_end: state.compaction.compacted_end,
                    bound: state.compaction.bound(),
                    below: below.min(state.end),
                });
            }
            // Committed by other replicas before this one has written it.
            drop(state);
            self.barrier()?;
        }
    }

    /// Whether another key index has begun, or another pass of cleaning: rows that counted may be gone, and older ones be left.
    fn is_over(&self, view: &View) -> bool {
        let state = self.partition.state.lock();
        (state.compaction_epoch, state.compaction.bound()) != (view.epoch, view.bound)
    }

    fn bad_row(&self, key: &[u8]) -> Error {
        self.partition.corrupt(Index(0), format!("key index row {}", key.escape_ascii()))
    }

    /// The record that a row of `key` is of.
    fn record(&self, view: &View, key: &[u8], offset: Offset, value: &[u8]) -> Result<Found> {
        let value = RowValue::decode(value).ok_or_else(|| self.bad_row(key))?;
        if let Some(inline) = value.record(key, offset) {
            return inline.map(Found::Record).ok_or_else(|| self.bad_row(key));
        }
        let Some(entry) = self.batch_of(view, offset, value.index)? else { return Ok(Found::Gone) };
        let found = in_batch(&entry, offset, |header, record| {
            let timestamp = row::timestamp(header, record);
            (record.key == Some(key))
                .then(|| row::key_record(key, offset, timestamp, record.value, record.headers))?
        });
        Ok(found.flatten().map_or(Found::Gone, Found::Record))
    }

    /// The key of the record that a row is of; `None` when the record is gone.
    fn key_at(&self, view: &View, at: &RowKey<'_>, value: &[u8]) -> Result<Option<Vec<u8>>> {
        if let Some(key) = at.key() {
            return Ok(Some(key));
        }
        let offset = at.offset;
        let value = RowValue::decode(value).ok_or_else(|| self.bad_row(b"(long)"))?;
        let Some(entry) = self.batch_of(view, offset, value.index)? else { return Ok(None) };
        let key = in_batch(&entry, offset, |_, record| record.key.map(<[u8]>::to_vec));
        Ok(key.flatten())
    }

    /// The batch that holds `offset`: of the Raft entry `index`, unless it is compacted.
    fn batch_of(&self, view: &View, offset: Offset, index: Index) -> Result<Option<Entry>> {
        let holds = |entry: &Entry| {
            entry.kind == EntryKind::Batch
                && entry.base_offset <= offset
                && offset < entry.next_offset()
        };
        if offset < view.compacted_end {
            let found = self.settled_batches(offset, Offset(i64::MAX), 1)?;
            return Ok(found.into_iter().next().filter(holds));
        }
        let generation = self.partition.live()?.generation;
        let end = Index(index.0.saturating_add(1));
        let taken = self.walk(generation, 0).run(index, end, |_| Want::Take(PayloadPart::Full))?;
        Ok(taken.and_then(|taken| taken.into_iter().next()).filter(holds))
    }
}

/// What `with` makes of the record at `offset` of a batch, if it is there.
fn in_batch<T>(
    entry: &Entry,
    offset: Offset,
    with: impl FnOnce(&Header, &records::Record<'_>) -> T,
) -> Option<T> {
    let header = Header::parse_stored(&entry.payload).ok()?;
    let body = codec::decompress(header.codec(), &entry.payload[HEADER_BYTES..]).ok()?;
    let delta = offset.0 - entry.base_offset.0;
    let mut each = records::each(&body, header.record_count).map_while(|record| record);
    let record = each.find(|record| record.head.offset_delta == delta)?;
    Some(with(&header, &record))
}

fn current<'a>(
    db: &Db,
    iterator: &'a DBRawIterator<'_>,
    view: &View,
) -> Result<Option<(&'a [u8], &'a [u8])>> {
    match iterator.item() {
        Some(item) => Ok(Some(item)),
        None => iterator.status().map(|()| None).map_err(db.unreadable(view.area.id, Index(0))),
    }
}

fn size(record: &KeyRecord) -> usize {
    let headers = record.headers.iter();
    let headers: usize =
        headers.map(|(name, value)| name.len() + value.as_ref().map_or(0, bytes::Bytes::len)).sum();
    record.key.len() + record.value.as_ref().map_or(0, bytes::Bytes::len) + headers + 64
}
