//! The compacted part of a log: batches as cleaning left them, keyed by the offset of their last record.
//!
//! A batch of it is stored as any other entry is, under its last offset in place of a Raft index.
//!
//! Invariants:
//! - Every batch ends below the compacted offset; together with what is behind it they are the log, but for superseded records.
//! - A read sees one compaction state: when another one begins under it, it starts over.
//!
//! Not here: what becomes compacted (`clean.rs`), what comes from another replica (`stage.rs`).

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use rocksdb::ReadOptions;

use super::maintain::Step;
use super::markers::Removed;
use crate::encoding::batch::{HEADER_BYTES, Header};
use crate::encoding::compaction::Settled;
use crate::encoding::compaction::row::Mark;
use crate::encoding::entry::{Entry, EntryKind, PayloadPart};
use crate::encoding::keys::{self, Area};
use crate::encoding::offset_sum::OffsetSum;
use crate::encoding::record::{self, Head, RECORD_HEADER_BYTES};
use crate::error::{Error, Result, SHARED_BLOCK};
use crate::ids::{Index, Offset, PartitionId, Term};
use crate::log::read::{READ_AT_ONCE_MAX, Want, kept};
use crate::log::{self, Budget, PartitionLog};
use crate::state::command::{Home, Op, RowChange};
use crate::state::cursors::Sweep;
use crate::state::sparse::SparseIndex;
use crate::state::{Change, State, put_compaction};
use crate::store::db::{DBRawIterator, Db};

/// Bytes of batches that are removed at once.
const TRIM_BYTES: u64 = 64 << 20;

/// Where a log would begin by a rule that takes batches from its start.
pub(crate) enum CompactedStart {
    /// Within the compacted part: there, or where it begins now.
    Within(Option<Offset>),
    /// Behind the compacted part, which goes as a whole; its end if it has any batch.
    Behind(Option<Offset>),
}

/// A compacted part as a read finds it.
#[derive(Debug, Clone, Copy)]
struct View {
    area: Area,
    epoch: u64,
    log_start: Offset,
    compacted_end: Offset,
    /// Whether what is read enters the block cache.
    fills_cache: bool,
}

impl View {
    fn of(id: PartitionId, state: &State) -> Self {
        Self {
            area: state.area(id),
            epoch: state.compaction_epoch,
            log_start: state.log_start,
            compacted_end: state.compaction.compacted_end,
            fills_cache: true,
        }
    }
}

/// The value of a compacted batch.
pub(crate) fn value(id: PartitionId, header: &Header, term: Term, batch: &[u8]) -> Bytes {
    let record_count = header.offset_count();
    let last = Offset(header.base_offset.0.saturating_add(i64::from(record_count) - 1));
    let mut value = BytesMut::with_capacity(RECORD_HEADER_BYTES + batch.len());
    value.extend_from_slice(&[0; RECORD_HEADER_BYTES]);
    value.extend_from_slice(batch);
    let head = Head {
        index: place(last),
        term,
        kind: EntryKind::Batch,
        base_offset: header.base_offset,
        record_count,
        max_timestamp: header.max_timestamp,
        payload_bytes: batch.len(),
    };
    record::seal(id, &head, header.leader_epoch, &mut value);
    value.freeze()
}

/// Whether a batch of this size has no records: cleaning leaves only the header of such a batch.
pub(crate) fn is_empty(batch_bytes: usize) -> bool {
    batch_bytes == HEADER_BYTES
}

/// What stands for a compacted batch's Raft index.
fn place(last: Offset) -> Index {
    Index(last.0.cast_unsigned())
}

/// An iterator over the compacted batches that end at `from` or behind it.
pub(crate) struct Batches<'db> {
    db: &'db Db,
    iterator: DBRawIterator<'db>,
    id: PartitionId,
}

impl<'db> Batches<'db> {
    pub(crate) fn new(db: &'db Db, area: Area, from: Offset, bytes: usize) -> Self {
        Self::with(ReadOptions::default(), db, area, from, bytes)
    }

    /// For batches that are read once: they do not enter the block cache.
    pub(crate) fn uncached(db: &'db Db, area: Area, from: Offset) -> Self {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        Self::with(options, db, area, from, READ_AT_ONCE_MAX)
    }

    fn with(mut options: ReadOptions, db: &'db Db, area: Area, from: Offset, bytes: usize) -> Self {
        let (_, end) = area.bounds();
        options.set_iterate_lower_bound(area.compacted_key(from));
        options.set_iterate_upper_bound(end);
        options.set_verify_checksums(true);
        options.set_readahead_size(bytes.min(READ_AT_ONCE_MAX));
        options.set_auto_readahead_size(true);
        let mut iterator = db.raw().raw_iterator_cf_opt(&db.compacted(), options);
        iterator.seek(area.compacted_key(from));
        Self { db, iterator, id: area.id }
    }

    /// The batch it stands at, with its bytes.
    pub(crate) fn current(&self) -> Result<Option<(Head, &[u8])>> {
        let Some((key, value)) = self.iterator.item() else {
            self.iterator.status().map_err(self.db.unreadable(self.id, Index(0)))?;
            return Ok(None);
        };
        let corrupt = |what: &'static str| {
            self.db.noted(Error::Corrupt {
                partition: self.id,
                index: Index(0),
                what: format!("compacted batch ({what}), key {}", key.escape_ascii()).into(),
            })
        };
        let last = keys::compacted_offset(key).ok_or_else(|| corrupt("key"))?;
        let head = record::decode(self.id, place(last), value).map_err(corrupt)?;
        if head.next_offset() != Offset(last.0.saturating_add(1)) {
            return Err(corrupt("last offset"));
        }
        Ok(Some((head, value.get(RECORD_HEADER_BYTES..).unwrap_or_default())))
    }

    pub(crate) fn next(&mut self) {
        self.iterator.next();
    }

    /// Goes on at the batch that ends at `from` or behind it.
    pub(crate) fn seek(&mut self, area: Area, from: Offset) {
        self.iterator.seek(area.compacted_key(from));
    }
}

impl PartitionLog {
    /// Offers the compacted batches that end at `from` or behind it, up to the end of `view`, to `want`; those it takes, and whether it
    /// wants nothing more.
    fn walk_compacted(
        &self,
        view: &View,
        from: Offset,
        bytes: usize,
        mut want: impl FnMut(&Head) -> Want,
    ) -> Result<(Vec<Entry>, bool)> {
        let db = self.handle.core.read()?;
        let mut place = self.handle.core.read_gate.enter(bytes.min(READ_AT_ONCE_MAX));
        // After the database is held and before the iterator is made: a fault is recorded before its rows go, and cleared after they are back.
        let fault =
            self.partition.live()?.faults.compacted.iter().find(|fault| from < fault.end).cloned();
        let end =
            fault.as_ref().map_or(view.compacted_end, |fault| fault.start.min(view.compacted_end));
        let mut batches = match view.fills_cache {
            true => Batches::new(&db, view.area, from, bytes),
            false => Batches::uncached(&db, view.area, from),
        };
        let mut taken = Vec::new();
        while let Some((head, payload)) = batches.current()? {
            if head.next_offset() > end {
                break;
            }
            let wanted = want(&head);
            if let Want::Take(part) | Want::Last(part) = wanted {
                taken.push(head.entry(Bytes::copy_from_slice(kept(&head, part, payload))));
            }
            if matches!(wanted, Want::Last(_) | Want::Stop) {
                return Ok((taken, true));
            }
            place.read(payload.len());
            batches.next();
        }
        match fault {
            Some(Range { start, end }) if taken.is_empty() => {
                let what = format!(
                    "{SHARED_BLOCK} (compacted offsets {start} to {} are missing)",
                    end.0 - 1
                );
                Err(db.noted(self.partition.corrupt(Index(0), what)))
            }
            fault => Ok((taken, fault.is_some())),
        }
    }

    fn view(&self) -> Result<View> {
        Ok(View::of(self.id(), &*self.partition.live()?))
    }

    /// Whether another compaction state has begun since `view` was taken.
    fn is_outdated(&self, view: &View) -> Result<bool> {
        Ok(self.partition.live()?.compaction_epoch != view.epoch)
    }

    /// What a read takes from the compacted part, and where it goes on behind that, if it does.
    pub(crate) fn read_compacted(
        &self,
        from: Offset,
        until: Offset,
        budget: &mut Budget,
    ) -> Result<(Vec<Entry>, Option<Offset>)> {
        loop {
            let state = self.partition.live()?;
            let until = until.min(state.end);
            let view = View::of(self.id(), &state);
            drop(state);
            if from < view.log_start || from > until {
                return Err(self.out_of_range(from, view.log_start, until));
            }
            if from == until {
                return Ok((Vec::new(), None));
            }
            if from >= view.compacted_end {
                return Ok((Vec::new(), Some(from)));
            }
            let mut left = budget.clone();
            let (taken, enough) = self.walk_compacted(&view, from, left.left, |head| {
                if head.next_offset() > until {
                    Want::Stop
                } else {
                    left.wants(head, PayloadPart::Full)
                }
            })?;
            if self.is_outdated(&view)? {
                continue;
            }
            *budget = left;
            let goes_on = !enough && view.compacted_end < until;
            return Ok((taken, goes_on.then_some(view.compacted_end)));
        }
    }

    /// The base offset of the last batch in the run of empty batches at `from`, or of the compacted batch with records that ends the
    /// run; `from` if there is neither.
    pub(crate) fn skip_empty(&self, from: Offset, until: Offset) -> Result<Offset> {
        let mut next = from;
        self.walk_compacted(&self.view()?, from, READ_AT_ONCE_MAX, |head| {
            if head.next_offset() > until {
                return Want::Stop;
            }
            next = head.base_offset.max(from);
            if is_empty(head.payload_bytes) { Want::Skip } else { Want::Stop }
        })?;
        Ok(next)
    }

    /// The compacted part, if there is one.
    #[must_use]
    pub fn settled(&self) -> Option<Settled> {
        let state = self.partition.state.lock();
        let compaction = state.compaction;
        (compaction.compacted_end > Offset(0)).then_some(Settled {
            upto: compaction.compacted_upto,
            next_offset: compaction.compacted_end,
            bytes: compaction.bytes,
        })
    }

    /// Batches of the compacted part from the one that ends at or behind `from`, below `until`: about `bytes_max` bytes, but
    /// at least one if there is one. Their `index` means nothing. Reads the disk; a large read does not fill the block cache.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn settled_batches(
        &self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
    ) -> Result<Vec<Entry>> {
        self.check_open()?;
        loop {
            let view = View { fills_cache: bytes_max < READ_AT_ONCE_MAX, ..self.view()? };
            let from = from.max(view.log_start);
            let mut budget = Budget::new(bytes_max);
            let (taken, _) = self.walk_compacted(&view, from, bytes_max, |head| {
                if head.next_offset() > until {
                    Want::Stop
                } else {
                    budget.wants(head, PayloadPart::Full)
                }
            })?;
            if !self.is_outdated(&view)? {
                return Ok(taken);
            }
        }
    }

    /// As [`PartitionLog::find_timestamp`], in the compacted part.
    pub(crate) fn find_compacted_timestamp(
        &self,
        timestamp: i64,
        from: Offset,
        until: Offset,
    ) -> Result<Option<Entry>> {
        loop {
            let view = self.view()?;
            let from = from.max(view.log_start);
            if from >= view.compacted_end {
                return Ok(None);
            }
            self.settle()?;
            let row = {
                let db = self.handle.core.read()?;
                let end = view.compacted_end.min(until);
                SparseIndex::new(&db, self.id()).before_timestamp(timestamp, from, end)?
            };
            let from = row.map_or(from, |row| row.offset.max(from));
            let (taken, _) = self.walk_compacted(&view, from, READ_AT_ONCE_MAX, |head| {
                if head.next_offset() > until {
                    Want::Stop
                } else if head.max_timestamp >= timestamp {
                    Want::Last(PayloadPart::Full)
                } else {
                    Want::Skip
                }
            })?;
            if !self.is_outdated(&view)? {
                return Ok(taken.into_iter().next());
            }
        }
    }

    /// As [`PartitionLog::find_max_timestamp`], in the compacted part. Looks at every batch of it only where cleaning has taken the one
    /// that the index knows.
    pub(crate) fn find_max_compacted_timestamp(&self, until: Offset) -> Result<Option<Entry>> {
        loop {
            let view = self.view()?;
            if view.log_start >= view.compacted_end {
                return Ok(None);
            }
            self.settle()?;
            let last = {
                let db = self.handle.core.read()?;
                let end = view.compacted_end.min(until);
                SparseIndex::new(&db, self.id()).floor(Offset(end.0.saturating_sub(1)))?
            };
            let last = last.filter(|row| row.offset > view.log_start);
            let from = |from: Offset, mut max: Option<i64>| -> Result<Option<Entry>> {
                self.walk_compacted(&view, from, READ_AT_ONCE_MAX, |head| {
                    if head.next_offset() > until {
                        return Want::Stop;
                    }
                    max = max.max(Some(head.max_timestamp));
                    Want::Skip
                })?;
                let find = |max| self.find_compacted_timestamp(max, Offset(0), until);
                max.map_or(Ok(None), find)
            };
            let mut found = None;
            if let Some(row) = last {
                found = from(row.offset, Some(row.max_timestamp_before))?;
            }
            if found.is_none() {
                found = from(view.log_start, None)?;
            }
            if !self.is_outdated(&view)? {
                return Ok(found);
            }
        }
    }

    /// How far `goes` takes batches from the log start on. Each that goes is read once for it, and one more.
    pub(crate) fn compacted_start(
        &self,
        until: Offset,
        mut goes: impl FnMut(&Head) -> bool,
    ) -> Result<CompactedStart> {
        let view = self.view()?;
        if view.log_start >= view.compacted_end {
            return Ok(CompactedStart::Behind(None));
        }
        let mut start = view.log_start;
        let (_, stopped) =
            self.walk_compacted(&view, view.log_start, READ_AT_ONCE_MAX, |head| {
                if head.next_offset() > until || !goes(head) {
                    return Want::Stop;
                }
                start = head.next_offset();
                Want::Skip
            })?;
        if self.is_outdated(&view)? || (stopped && start == view.log_start) {
            return Ok(CompactedStart::Within(None));
        }
        Ok(if stopped {
            CompactedStart::Within(Some(start))
        } else {
            CompactedStart::Behind(Some(view.compacted_end.min(until)))
        })
    }

    /// Removes the compacted batches below the log start; nothing reads them any more.
    pub(crate) fn trim_compacted(&self) -> Result<()> {
        let _maintaining = self.partition.maintaining.lock();
        loop {
            let view = self.view()?;
            let compaction = self.partition.live()?.compaction;
            if compaction.bytes == 0 || view.log_start == Offset(0) {
                return Ok(());
            }
            let (mut bytes, mut sum, mut end, mut all) = (0, OffsetSum::default(), None, true);
            let mut removed = Removed::new(view.area, view.log_start);
            let db = self.handle.core.read()?;
            let mut batches = Batches::new(&db, view.area, Offset(0), READ_AT_ONCE_MAX);
            while let Some((head, payload)) = batches.current()? {
                if head.next_offset() > view.log_start.min(view.compacted_end) {
                    break;
                }
                if bytes >= TRIM_BYTES {
                    all = false;
                    break;
                }
                bytes += u64::try_from(payload.len()).unwrap_or(0);
                end = Some(head.next_offset());
                sum.add(head.offset_sum());
                removed.trim(payload);
                batches.next();
            }
            drop(batches);
            drop(db);
            let Some(end) = end else { return Ok(()) };
            let mut step = Step::default();
            let markers = removed.released_markers(self)?;
            markers.iter().for_each(|marker| step.mark(view.area, *marker, Mark::UNDATED));
            log::wait(|done| {
                self.handle.core.submit(&self.partition, 0, Some(done), |state| {
                    if state.compaction_epoch != view.epoch {
                        return Ok(None);
                    }
                    state.compaction.bytes = state.compaction.bytes.saturating_sub(bytes);
                    state.compaction.offset_sum.remove(sum);
                    let (start, end) =
                        (view.area.compacted_key(Offset(0)), view.area.compacted_key(end));
                    let range = RowChange::DeleteRange { home: Home::Compacted, start, end };
                    if !markers.is_empty() {
                        state.compaction.marked += markers.len() as u64;
                        (state.compaction.horizon, state.sweep) = (0, Sweep::default());
                    }
                    markers.iter().for_each(|marker| state.unexpired.forget(*marker));
                    let mut rows = step.rows;
                    rows.extend([range, put_compaction(self.id(), &state.compaction)]);
                    let seq = state.next_seq();
                    Ok(Some(Change { op: Op::Rows(rows), seq, cached: 0, freed: 0 }))
                })
            })?;
            if all {
                return Ok(());
            }
        }
    }
}
