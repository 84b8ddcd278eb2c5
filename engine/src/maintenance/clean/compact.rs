//! Compacting: the next entries become compacted batches, without the records that later ones supersede.
//!
//! Not here: reading ahead (`ahead.rs`), what is taken out of batches that are compacted already (`sweep.rs`).

mod first_batch;

use bytes::Bytes;

use super::ahead::Ahead;
use super::{ROWS_MAX, View};
use crate::encoding::batch::{self, Header};
use crate::encoding::compaction::row::Mark;
use crate::encoding::compaction::unpacked::{Left, Unpacked};
use crate::encoding::compaction::{CleanRules, CleanStep};
use crate::encoding::entry::{Entry, LogId};
use crate::encoding::keys;
use crate::encoding::offset_sum::OffsetSum;
use crate::encoding::records::Record;
use crate::encoding::rows::{self, CompactionRow, SPARSE_BYTES, SparseRow};
use crate::error::Result;
use crate::ids::{Index, Offset, Term};
use crate::log::PartitionLog;
use crate::log::aborted::Outcomes;
use crate::log::compaction::compacted_part;
use crate::log::compaction::maintain::{Rows, Step};
use crate::log::compaction::markers::Added;
use crate::state::command::{Home, RowChange};
use crate::state::cursors::Sweep;
use crate::state::survey::{Fate, Fates};

/// Records that a compacting step looks at, about, ...
const RECORDS_MAX: usize = 64 << 10;
/// ... their bytes, ...
const UNPACKED_BYTES: usize = 16 << 20;
/// ... and how many of them it looks up.
const LOOKUPS_MAX: usize = 4096;

impl PartitionLog {
    /// Compacts the next entries; `None` when there are none below the bound.
    pub(super) fn compact_more(
        &self,
        view: &View,
        rules: &CleanRules,
        fates: &Fates,
    ) -> Result<Option<CleanStep>> {
        let mut start = view.first;
        if view.compaction.compacted_end > Offset(0) {
            start = start.max(Index(view.compaction.compacted_upto.index.0 + 1));
        }
        let ahead = Ahead { log: self, view, rules, fates };
        let mut compacting = Compacting::new(self, view, rules);
        compacting.compaction.horizon = 0;
        while compacting.compaction.compacted_end < view.until {
            let next = ahead
                .next((compacting.compaction.compacted_end, start), compacting.bytes_left())?;
            let Some(last) = next.batches.last() else { break };
            start = Index(last.index.0 + 1);
            if let Some(row) = &next.behind_gone {
                compacting.leave_out(row);
            }
            compacting.compact(&next.batches, fates)?;
            if compacting.is_full()
                || compacting.has_seen_enough()
                || compacting.compaction.compacted_end != last.next_offset()
            {
                break;
            }
        }
        compacting.end()
    }
}

/// A record whose fate the index must tell.
#[derive(Debug, Clone, Copy)]
struct Open<'a> {
    key: &'a [u8],
    offset: Offset,
    /// Its batch, and its place there.
    place: (usize, usize),
}

/// A compacting step under way.
struct Compacting<'a> {
    log: &'a PartitionLog,
    view: &'a View,
    rules: &'a CleanRules,
    compaction: CompactionRow,
    step: Step,
    added: Added,
    done: CleanStep,
    written: usize,
    /// Records that were unpacked, their bytes, and how many of them were looked up.
    records: usize,
    unpacked: usize,
    lookups: usize,
    since_row: usize,
    /// Where the step began.
    begun: Offset,
    last: Option<LogId>,
}

impl<'a> Compacting<'a> {
    fn new(log: &'a PartitionLog, view: &'a View, rules: &'a CleanRules) -> Self {
        let (pass_from, pass_until) = (view.compaction.passed(), view.until);
        // What was purged before it could be compacted was there, too.
        let position = view.compaction.position.max(view.purged);
        Self {
            log,
            view,
            rules,
            compaction: CompactionRow { pass_from, pass_until, position, ..view.compaction },
            step: Step::default(),
            added: Added::new(view.area, view.log_start),
            done: CleanStep::default(),
            written: 0,
            records: 0,
            unpacked: 0,
            lookups: 0,
            since_row: SPARSE_BYTES,
            begun: view.compaction.compacted_end,
            last: None,
        }
    }

    /// Whether it has read or written enough.
    fn is_full(&self) -> bool {
        self.written >= self.rules.written_max()
            || self.step.rows.len() >= ROWS_MAX
            || self.done.read_bytes >= self.rules.bytes_max
    }

    /// Whether it has looked at enough.
    fn has_seen_enough(&self) -> bool {
        self.records >= RECORDS_MAX
            || self.unpacked >= UNPACKED_BYTES
            || self.lookups >= LOOKUPS_MAX
    }

    /// How much more it may read, if all of that stays.
    fn bytes_left(&self) -> usize {
        let unread = self.rules.bytes_max.saturating_sub(self.done.read_bytes);
        let unwritten = self.rules.written_max().saturating_sub(self.written);
        usize::try_from(unread).unwrap_or(usize::MAX).min(unwritten)
    }

    /// Compacts the batches before `row`, of which no record stays, unread. The one at it is compacted next.
    fn leave_out(&mut self, row: &SparseRow) {
        let from = self.compaction.compacted_end.max(self.view.log_start);
        self.done.removed += u64::try_from(row.offset.0 - from.0).unwrap_or(0);
        self.compaction.position = row.position;
    }

    /// Compacts batches until enough is written.
    fn compact(&mut self, batches: &[Entry], known: &Fates) -> Result<()> {
        let outcomes = self.log.outcomes(batches)?;
        let contents = self.unpack(batches, &outcomes);
        let fates = self.judge(&contents, known)?;
        for ((batch, unpacked), fates) in batches.iter().zip(&contents).zip(&fates) {
            self.batch(batch, unpacked.as_ref(), fates, &outcomes)?;
            if self.is_full() {
                break;
            }
        }
        Ok(())
    }

    /// The records of the first batches, as many as fit into a step; `None` for a batch that stays as it is, is aborted or is
    /// gone already.
    fn unpack<'b>(
        &mut self,
        batches: &'b [Entry],
        outcomes: &Outcomes,
    ) -> Vec<Option<Unpacked<'b>>> {
        let mut contents = Vec::new();
        for batch in batches {
            if self.has_seen_enough() {
                break;
            }
            let is_live = batch.next_offset() > self.view.log_start && !outcomes.is_aborted(batch);
            let unpacked = if is_live { Unpacked::of(&batch.payload) } else { None };
            self.records += unpacked.as_ref().map_or(0, Unpacked::count);
            self.unpacked += unpacked.as_ref().map_or(0, Unpacked::bytes);
            contents.push(unpacked);
        }
        contents
    }

    /// Says of the records of the first batches which stay: those whose keys have no newer ones below the bound.
    fn judge(
        &mut self,
        contents: &[Option<Unpacked<'_>>],
        known: &Fates,
    ) -> Result<Vec<Vec<Fate>>> {
        let (mut fates, mut open) = (Vec::new(), Vec::new());
        for (batch, unpacked) in contents.iter().enumerate() {
            if self.lookups + open.len() >= LOOKUPS_MAX {
                break;
            }
            let mut here = Vec::with_capacity(unpacked.as_ref().map_or(0, Unpacked::count));
            for (offset, record) in unpacked.iter().flat_map(Unpacked::records) {
                // One without a key goes, as with Kafka's cleaner: it is from before the topic was compacted. One below the log start
                // may have no row any more.
                let key = record.key.filter(|_| offset >= self.view.log_start);
                let fate = key.and_then(|_| known.of(offset));
                if let (Some(key), None) = (key, fate) {
                    open.push(Open { key, offset, place: (batch, here.len()) });
                }
                here.push(fate.unwrap_or(Fate::Goes));
            }
            fates.push(here);
        }
        self.lookups += open.len();
        self.look_up(open, &mut fates)?;
        Ok(fates)
    }

    /// Asks the index for the records whose fate is not known, in the order of keys.
    fn look_up(&self, mut open: Vec<Open<'_>>, fates: &mut [Vec<Fate>]) -> Result<()> {
        if open.is_empty() {
            return Ok(());
        }
        open.sort_unstable_by(|a, b| a.key.cmp(b.key).then_with(|| b.offset.cmp(&a.offset)));
        let db = self.log.handle.core.read()?;
        let mut rows = Rows::new(&db, self.view.area);
        for records in open.chunk_by(|a, b| a.key == b.key) {
            let Open { key, offset, place: (batch, at) } = records[0];
            if self.newest(key, offset, &mut rows)? == offset {
                // What this pass has left out of the compacted part has its rows still.
                fates[batch][at] =
                    Fate::Stays { before: rows.newest(key, self.compaction.pass_from)? };
            }
        }
        Ok(())
    }

    /// The newest record of `key` below the bound; there is one at `offset`.
    fn newest(&self, key: &[u8], offset: Offset, rows: &mut Rows<'_>) -> Result<Offset> {
        let found = rows.newest(key, self.view.until)?;
        found.filter(|found| *found >= offset).ok_or_else(|| {
            let what = format!("key index (no row for offset {offset})");
            self.log.partition.corrupt(Index(0), what)
        })
    }

    /// Compacts one batch, whose records have these fates.
    fn batch(
        &mut self,
        batch: &Entry,
        unpacked: Option<&Unpacked<'_>>,
        fates: &[Fate],
        outcomes: &Outcomes,
    ) -> Result<()> {
        let bytes = u64::try_from(batch.payload.len()).unwrap_or(0);
        self.done.read_bytes += bytes;
        self.compaction.position += bytes;
        self.last = Some(LogId { term: batch.term, index: batch.index });
        self.compaction.compacted_end = batch.next_offset();
        if batch.next_offset() <= self.view.log_start {
            return Ok(());
        }
        let Some(unpacked) = unpacked else {
            return match outcomes.is_aborted(batch) {
                true => self.discard(batch),
                false => self.put(&batch.payload, batch.term, batch.index),
            };
        };
        let last = unpacked.last();
        let mut fates = fates.iter().copied();
        let filtered = unpacked.filter(self.rules.keeps(last), |offset, record| {
            match fates.next() {
                Some(Fate::Stays { before }) => self.stays(offset, record, before),
                // It has no key. A sweep removes it when it is no longer the last.
                _ if self.view.last_record == Some(offset) => self.mark(offset, Mark::Superseded),
                _ => return false,
            }
            true
        });
        let (left, removed) = filtered.map_err(|what| {
            self.log.partition.corrupt(batch.index, format!("batch being compacted ({what})"))
        })?;
        self.done.removed += removed;
        match left {
            Left::All => self.put(&batch.payload, batch.term, batch.index),
            Left::Some(bytes) => {
                if Header::parse_stored(&bytes).is_ok_and(|header| header.record_count == 0) {
                    self.mark(last, Mark::Empty);
                }
                self.put(&bytes, batch.term, batch.index)
            }
            Left::Nothing => Ok(()),
        }
    }

    /// Removes all records of an aborted batch, even the last record of the log. Its header stays if the batch is kept.
    fn discard(&mut self, aborted: &Entry) -> Result<()> {
        self.done.removed += u64::from(aborted.record_count);
        let last = Offset(aborted.next_offset().0 - 1);
        if !self.rules.keeps(last) {
            return Ok(());
        }
        self.mark(last, Mark::Empty);
        let empty = batch::with_records(&aborted.payload, 0, aborted.max_timestamp, &[]);
        self.put(&empty, aborted.term, aborted.index)
    }

    /// Marks what goes for the sake of a record that enters the compacted part, or the record itself if it may go later.
    fn stays(&mut self, offset: Offset, record: &Record<'_>, before: Option<Offset>) {
        if let Some(before) = before.filter(|before| *before >= self.view.log_start) {
            self.mark(before, Mark::Superseded);
        }
        if record.value.is_none() {
            self.expire(offset);
        }
    }

    /// Lets a tombstone or marker go after the delete retention time.
    fn expire(&mut self, offset: Offset) {
        let horizon = self.rules.horizon();
        self.compaction.horizon = self.compaction.horizon.min(horizon);
        self.mark(offset, Mark::Tombstone(horizon));
    }

    fn mark(&mut self, offset: Offset, mark: Mark) {
        self.compaction.marked += 1;
        self.step.mark(self.view.area, offset, mark);
    }

    fn put(&mut self, payload: &[u8], term: Term, index: Index) -> Result<()> {
        let Ok(header) = Header::parse_stored(payload) else { return Ok(()) };
        if self.compaction.keyed
            && let Some(marker) = self.added.add(self.log, payload, &mut self.step)?
        {
            self.expire(marker);
        }
        if self.since_row >= SPARSE_BYTES {
            self.since_row = 0;
            let (offset, position) = (header.base_offset, 0);
            let max_timestamp_before = self.compaction.max_timestamp;
            self.sparse(&SparseRow { offset, index, max_timestamp_before, position });
        }
        self.since_row += payload.len();
        self.written += payload.len();
        let bytes = u64::try_from(payload.len()).unwrap_or(0);
        self.compaction.bytes += bytes;
        self.compaction.offset_sum.add(OffsetSum::of(header.last_offset()));
        self.done.written_bytes += bytes;
        self.compaction.max_timestamp = self.compaction.max_timestamp.max(header.max_timestamp);
        let key = self.view.area.compacted_key(header.last_offset());
        let value = compacted_part::value(self.log.id(), &header, term, payload);
        self.step.rows.push(RowChange::Put { home: Home::Compacted, key, value });
        Ok(())
    }

    fn sparse(&mut self, row: &SparseRow) {
        let (key, value) = (keys::sparse(self.log.id(), row.offset), rows::sparse(row));
        self.step.rows.push(RowChange::Put { home: Home::Meta, key, value: Bytes::from(value) });
    }

    /// Writes the step; `None` when it compacted nothing.
    fn end(mut self) -> Result<Option<CleanStep>> {
        let Some(last) = self.last else { return Ok(None) };
        self.compaction.compacted_upto = last;
        // The sparse index has the compacted batches below, and begins anew behind them.
        let (id, end) = (self.log.id(), self.compaction.compacted_end);
        let (start, behind) = (keys::sparse(id, self.begun), keys::sparse(id, end));
        let clear = RowChange::DeleteRange { home: Home::Meta, start, end: behind };
        self.step.rows.insert(0, clear);
        let (index, position) = (Index(last.index.0 + 1), self.compaction.position);
        let max_timestamp_before = self.compaction.max_timestamp;
        self.sparse(&SparseRow { offset: end, index, max_timestamp_before, position });
        let waited = self.step.publish(
            self.log,
            self.view.epoch,
            self.compaction,
            |state, compaction| {
                state.compaction.compacted_end = compaction.compacted_end;
                state.compaction.compacted_upto = compaction.compacted_upto;
                state.compaction.position = compaction.position;
                state.compaction.bytes = compaction.bytes;
                state.compaction.offset_sum = compaction.offset_sum;
                state.compaction.max_timestamp = compaction.max_timestamp;
                state.compaction.marked = compaction.marked;
                state.compaction.horizon = compaction.horizon;
                state.compaction.pass_from = compaction.pass_from;
                state.compaction.pass_until = compaction.pass_until;
                self.log.handle.core.starts.pass_after_checkpoint(id, compaction.passed());
                // Its marks lie anywhere.
                state.sweep = Sweep::default();
                if state.log_start <= compaction.compacted_end {
                    state.start_position = Some(compaction.position);
                }
            },
        )?;
        Ok(Some(waited.map(|waited| CleanStep { waited, ..self.done }).unwrap_or_default()))
    }
}
