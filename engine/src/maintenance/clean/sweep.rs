//! Sweeping: compacted batches lose the records that are marked, in the order of offsets.
//!
//! Invariants:
//! - A tombstone goes after everything it superseded: that lies before it.
//! - A mark goes with what it marks.
//!
//! Not here: reading the marks (`marks.rs`).

use super::marks::Marks;
use super::{ROWS_MAX, View};
use crate::encoding::batch::{self, Header};
use crate::encoding::compaction::row::{self, Mark};
use crate::encoding::compaction::unpacked::{Left, Unpacked};
use crate::encoding::compaction::{CleanRules, CleanStep};
use crate::encoding::keys::behind;
use crate::encoding::offset_sum::OffsetSum;
use crate::encoding::rows::{CompactionRow, SPARSE_BYTES};
use crate::error::Result;
use crate::ids::{Index, Offset, Term};
use crate::log::PartitionLog;
use crate::log::compaction::compacted_part::{self, Batches};
use crate::log::compaction::maintain::{Rows, Step};
use crate::log::compaction::markers::Removed;
use crate::state::command::{Home, RowChange};
use crate::state::cursors::Sweep;

/// Up to this many rows of a key are deleted one by one; a range costs every later read a little.
const POINT_DELETES_MAX: usize = 256;

impl PartitionLog {
    /// Takes marked records out of compacted batches.
    pub(super) fn sweep(&self, view: &View, rules: &CleanRules) -> Result<CleanStep> {
        let sweep = std::mem::take(&mut self.partition.live()?.sweep);
        let from = sweep.to;
        let db = self.handle.core.read()?;
        let Marks { others: marks, unexpired, mut next } = self.marks(&db, view, from, rules)?;
        let mut sweeping = Sweeping {
            log: self,
            view,
            rules,
            compaction: view.compaction,
            step: Step::default(),
            done: CleanStep::default(),
            written: 0,
            sweep,
            removed: Removed::new(view.area, view.log_start),
            held_ms: None,
        };
        let mut batches = Batches::new(&db, view.area, from, SPARSE_BYTES);
        let mut rows = Rows::new(&db, view.area);
        let mut rest = marks.as_slice();
        while let Some((first, _)) = rest.first() {
            if sweeping.is_full() {
                next = Some(*first);
                break;
            }
            batches.seek(view.area, *first);
            let found = batches.current()?.filter(|(head, _)| head.base_offset <= *first);
            let end = found.as_ref().map_or(Offset(first.0 + 1), |(head, _)| head.next_offset());
            let (here, behind) = rest.split_at(rest.partition_point(|(at, _)| *at < end));
            let before = sweeping.sweep;
            sweeping.sweep.left += here.len() as u64;
            let fits = match found {
                Some((head, payload)) if batch::is_control(payload) => {
                    sweeping.marker(Offset(head.next_offset().0 - 1), payload, here);
                    true
                }
                Some((_, payload)) => sweeping.batch(payload, here, &mut rows)?,
                None => {
                    here.iter().for_each(|(at, _)| sweeping.unmark(*at));
                    true
                }
            };
            if !fits {
                (sweeping.sweep, next) = (before, Some(*first));
                break;
            }
            rest = behind;
        }
        drop((batches, rows));
        drop(db);
        for run in unexpired.iter().filter(|run| next.is_none_or(|next| run.start < next)) {
            sweeping.sweep.left += run.count;
            sweeping.sweep.horizon = sweeping.sweep.horizon.min(run.horizon);
        }
        sweeping.end(next)
    }
}

/// A sweeping step under way.
struct Sweeping<'a> {
    log: &'a PartitionLog,
    view: &'a View,
    rules: &'a CleanRules,
    compaction: CompactionRow,
    step: Step,
    done: CleanStep,
    written: usize,
    sweep: Sweep,
    removed: Removed,
    /// The horizon of the log's last record, if that has expired.
    held_ms: Option<i64>,
}

impl Sweeping<'_> {
    fn is_full(&self) -> bool {
        self.written >= self.rules.written_max()
            || self.step.rows.len() >= ROWS_MAX
            || self.done.read_bytes >= self.rules.bytes_max
    }

    fn unmark(&mut self, at: Offset) {
        self.sweep.left = self.sweep.left.saturating_sub(1);
        self.step.unmark(self.view.area, at);
    }

    /// Whether a marked record goes now. The mark is one of [`Marks::others`].
    fn is_due(&mut self, at: Offset, mark: Mark) -> bool {
        let is_last = self.view.last_record == Some(at);
        match mark {
            Mark::Superseded => !is_last,
            Mark::Empty => false,
            Mark::Tombstone(ms) if ms < 0 => {
                let horizon = self.rules.horizon();
                self.sweep.horizon = self.sweep.horizon.min(horizon);
                self.step.mark(self.view.area, at, Mark::Tombstone(horizon));
                false
            }
            Mark::Tombstone(ms) if is_last => {
                self.held_ms = Some(ms);
                false
            }
            Mark::Tombstone(_) => true,
        }
    }

    /// Removes a transaction marker that is due, unless it is kept: some clients cannot read an empty control batch.
    fn marker(&mut self, offset: Offset, payload: &[u8], marks: &[(Offset, Mark)]) {
        let is_due = marks.iter().any(|(at, mark)| self.is_due(*at, *mark));
        if !is_due || self.rules.keeps(offset) {
            return;
        }
        self.done.removed += 1;
        self.done.read_bytes += payload.len() as u64;
        self.unmark(offset);
        self.delete(offset, payload);
    }

    /// Removes the batch that ends with `last`.
    fn delete(&mut self, last: Offset, payload: &[u8]) {
        self.compaction.bytes = self.compaction.bytes.saturating_sub(payload.len() as u64);
        self.compaction.offset_sum.remove(OffsetSum::of(last));
        let key = self.view.area.compacted_key(last);
        self.step.rows.push(RowChange::Delete { home: Home::Compacted, key });
        self.removed.remove(payload, &mut self.step);
    }

    /// Takes the marked records that are due out of a batch; false when that is more than fits into the step, and the next one goes on
    /// with the batch.
    fn batch(
        &mut self,
        payload: &[u8],
        marks: &[(Offset, Mark)],
        rows: &mut Rows<'_>,
    ) -> Result<bool> {
        let due: Vec<_> =
            marks.iter().copied().filter(|(at, mark)| self.is_due(*at, *mark)).collect();
        let was_empty = marks.iter().any(|(_, mark)| *mark == Mark::Empty);
        if due.is_empty() && !was_empty {
            return Ok(true);
        }
        let corrupt = |what: String| self.log.partition.corrupt(Index(0), what);
        let unpacked = Unpacked::of(payload)
            .ok_or_else(|| corrupt("compacted batch (unreadable records)".to_owned()))?;
        let last = unpacked.last();
        let keep = self.rules.keeps(last);
        if was_empty && keep && due.is_empty() {
            return Ok(true);
        }
        if !self.forget_tombstones(&unpacked, &due, rows)? {
            return Ok(false);
        }
        let is_due = |at: Offset| due.binary_search_by_key(&at, |(at, _)| *at).is_ok();
        let (left, removed) = unpacked
            .filter(keep, |at, _| !is_due(at))
            .map_err(|what| corrupt(format!("compacted batch ({what})")))?;
        self.done.removed += removed;
        let old = u64::try_from(payload.len()).unwrap_or(0);
        self.done.read_bytes += old;
        for (at, _) in &due {
            self.unmark(*at);
        }
        let key = self.view.area.compacted_key(last);
        match left {
            // A repeated mark of its last record has replaced that of the empty batch (`spill.rs`).
            Left::All if unpacked.count() == 0 && !was_empty => {
                self.sweep.left += 1;
                self.step.mark(self.view.area, last, Mark::Empty);
            }
            Left::All => {}
            Left::Some(bytes) => {
                self.written += bytes.len();
                let new = u64::try_from(bytes.len()).unwrap_or(0);
                self.done.written_bytes += new;
                self.compaction.bytes = (self.compaction.bytes + new).saturating_sub(old);
                let header =
                    Header::parse_stored(&bytes).map_err(|invalid| corrupt(invalid.to_string()))?;
                if header.record_count == 0 && !was_empty {
                    self.sweep.left += 1;
                    self.step.mark(self.view.area, last, Mark::Empty);
                }
                let term = Term(u64::try_from(header.leader_epoch).unwrap_or(0));
                let value = compacted_part::value(self.log.id(), &header, term, &bytes);
                self.step.rows.push(RowChange::Put { home: Home::Compacted, key, value });
            }
            Left::Nothing => {
                if was_empty {
                    self.unmark(last);
                }
                self.delete(last, payload);
            }
        }
        Ok(true)
    }

    /// Tombstones that go take their rows with them, and before that those of what they superseded, which would count again. (The
    /// records have gone before, being older.) False when more of these are left than fit into the step.
    fn forget_tombstones(
        &mut self,
        unpacked: &Unpacked<'_>,
        due: &[(Offset, Mark)],
        rows: &mut Rows<'_>,
    ) -> Result<bool> {
        let goes = |offset| {
            let found = due.binary_search_by_key(&offset, |(at, _)| *at);
            found.is_ok_and(|at| matches!(due[at].1, Mark::Tombstone(_)))
        };
        let gone = unpacked.records().filter(|(offset, _)| goes(*offset));
        let gone: Vec<_> =
            gone.filter_map(|(offset, record)| Some((record.key?, offset))).collect();
        for (key, offset) in &gone {
            if self.step.rows.len() >= ROWS_MAX {
                return Ok(false);
            }
            self.forget_older(key, *offset, rows)?;
        }
        for (key, offset) in gone {
            let key = row::row_key(self.view.area, key, offset);
            self.step.rows.push(RowChange::Delete { home: Home::Keys, key });
        }
        Ok(true)
    }

    /// Deletes the rows of `key` below the one at `offset`.
    fn forget_older(&mut self, key: &[u8], offset: Offset, rows: &mut Rows<'_>) -> Result<()> {
        let (home, area, mut found) = (Home::Keys, self.view.area, Vec::new());
        rows.offsets(key, offset, |at| {
            found.push(at);
            found.len() <= POINT_DELETES_MAX
        })?;
        if let (Some(newest), true) = (found.first(), found.len() > POINT_DELETES_MAX) {
            let (start, end) = (row::row_key(area, key, *newest), behind(row::rows_of(area, key)));
            self.step.rows.push(RowChange::DeleteRange { home, start, end });
            return Ok(());
        }
        let delete = |at| RowChange::Delete { home, key: row::row_key(area, key, at) };
        self.step.rows.extend(found.into_iter().map(delete));
        Ok(())
    }

    /// Starts the delete retention time of the markers whose transactions have lost their last batch. The sweep itself counts
    /// those from `next` on.
    fn release_markers(&mut self, next: Option<Offset>) -> Result<()> {
        let horizon = self.rules.horizon();
        for marker in self.removed.released_markers(self.log)? {
            self.step.mark(self.view.area, marker, Mark::Tombstone(horizon));
            self.compaction.horizon = self.compaction.horizon.min(horizon);
            if next.is_none_or(|next| marker < next) {
                self.sweep.left += 1;
                self.sweep.horizon = self.sweep.horizon.min(horizon);
            }
        }
        Ok(())
    }

    /// Writes the step; `next` is where the sweep goes on, if it does.
    fn end(mut self, next: Option<Offset>) -> Result<CleanStep> {
        self.done.is_finished = next.is_none();
        self.release_markers(next)?;
        if self.view.floor() < self.compaction.pass_until {
            self.sweep.horizon = 0;
        }
        // The last record's horizon has passed, and must not hide another one.
        self.done.held_horizon_ms = self.held_ms.filter(|_| self.sweep.horizon == i64::MAX);
        self.sweep.horizon = self.done.held_horizon_ms.unwrap_or(self.sweep.horizon);
        let log = self.log;
        let mut sweep = Sweep::default();
        match next {
            Some(to) => sweep = Sweep { to, ..self.sweep },
            None => {
                self.compaction.marked = self.sweep.left;
                self.compaction.horizon = self.sweep.horizon;
            }
        }
        if self.step.rows.is_empty() && self.compaction == self.view.compaction {
            log.partition.live()?.sweep = sweep;
            return Ok(self.done);
        }
        let waited =
            self.step.publish(log, self.view.epoch, self.compaction, |state, compaction| {
                state.compaction.bytes = compaction.bytes;
                state.compaction.offset_sum = compaction.offset_sum;
                state.compaction.marked = compaction.marked;
                state.compaction.horizon = compaction.horizon;
                state.sweep = sweep;
            })?;
        Ok(waited.map(|waited| CleanStep { waited, ..self.done }).unwrap_or_default())
    }
}
