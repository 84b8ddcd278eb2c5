//! Derives the `meta` rows of every log from its entries and compacted batches.
//!
//! Rows that survive may be outdated, so the log start, the purge position and the compacted offset count as lower bounds.
//! Key indexes are dropped; their owner turns them on again, and they are backfilled.
//!
//! Invariant: readable entries are left out only if they are known to be purged. Other gaps become faults, and whatever
//! had to be guessed is noted. If compacted batches may be lost, so do purged offsets that neither the `t` row nor the log start
//! accounts for.
//!
//! Not here: votes and checkpoints, which only the engine's owner can write (`notes.rs`).

use std::collections::{BTreeMap, BTreeSet};

use rocksdb::WriteBatch;

use super::holes::{self, Outline};
use super::runs::{self, Condition, Run, Scan};
use super::{Damage, Forgotten, Rebuilt, compacted, notes};
use crate::encoding::entry::{EntryKind, Epoch, LogId};
use crate::encoding::faults::{EndRow, Faults};
use crate::encoding::keys::{self, Area, Tag};
use crate::encoding::record::{Head, RECORD_HEADER_BYTES};
use crate::encoding::rows::{self, CompactionRow, PurgedRow, SPARSE_BYTES, Segment, SparseRow};
use crate::error::Result;
use crate::ids::{Index, Offset, PartitionId, Term};
use crate::log::recovery;
use crate::options::RetentionClass;
use crate::store::db::{Db, failed};
use crate::store::shared::lost_rows;
use crate::store::{format, lost};

/// Rows in one write batch.
const ROWS_MAX: usize = 4096;

/// The rows that are derived anew, except the epochs: those are evidence until their log is finished.
const DERIVED: [Tag; 5] = [Tag::Committed, Tag::Directory, Tag::End, Tag::Sparse, Tag::Savings];

/// `scan` covers all buckets.
pub(super) fn rebuild(db: &Db, scan: &Scan, which: &Forgotten, damage: &Damage) -> Result<()> {
    let dir = db.payloads.data_dir();
    let mut sst_files = db.raw().live_files().map_err(failed("listing SST files"))?;
    sst_files.retain(|sst_file| {
        scan.damaged.iter().any(|id| id.family() == sst_file.column_family_name)
    });
    sst_files.iter().try_for_each(|sst_file| lost::keep(dir, &format::sst_path(dir, sst_file)))?;
    let is_whole = !damage.is_unknown && damage.sst_files.is_empty() && scan.damaged.is_empty();
    // If no entry was ever lost, only reclamation can have made a gap, and everything before it is purged too.
    let gaps_are_purged = damage.lacks_meta && is_whole && !dir.join(format::GAPS).exists();
    let (mut areas, lost_rows) = (compacted::areas(db)?, lost_rows::read(dir)?);
    let mut ids: BTreeSet<_> = areas.keys().chain(scan.logs.keys()).copied().collect();
    for tag in
        [Tag::Partition, Tag::Vote, Tag::Checkpoint, Tag::Purged, Tag::Compaction, Tag::Epoch]
    {
        for row in db.tagged(tag) {
            ids.extend(keys::partition(&row?.0));
        }
    }
    clear_derived(db, which)?;
    for id in ids.into_iter().filter(|id| which.includes(*id)) {
        let mut log = Log::read(db, id)?;
        log.note.after_gap =
            damage.seams.get(&id).copied().map(Index).into_iter().chain(log.note.after_gap).min();
        let recorded = log.compaction.compacted_end;
        log.adopt_compacted(&areas.remove(&id).unwrap_or_default());
        let purged = log.purged;
        let runs = log.retained(scan.runs(id).to_vec(), gaps_are_purged)?;
        log.note.is_start_guessed |= log.purged != purged;
        let lacks_batches = lost_rows.iter().any(|lost| lost.is_compacted && lost.affects(id));
        if damage.has_lost_writes() || (damage.lacks_meta && lacks_batches) {
            log.doubt_compacted(recorded);
        }
        let unproven = log.first_unproven(&runs, is_whole.then(|| scan.runs(id)));
        log.note.unproven_from = unproven.into_iter().chain(log.note.unproven_from).min();
        log.index(&runs)?;
        log.finish()?;
        Outline::read(db, id)?.mend(db, scan)?;
        fail::fail_point!("engine-repair-after-log", |_| Err(crate::error::Error::Closed));
    }
    Ok(())
}

fn clear_derived(db: &Db, which: &Forgotten) -> Result<()> {
    let mut batch = WriteBatch::default();
    match which {
        Forgotten::All => {
            for tag in DERIVED {
                batch.delete_range_cf(&db.meta(), [tag as u8], [tag as u8 + 1]);
            }
        }
        Forgotten::Logs(ids) => {
            for id in ids {
                for (start, end) in DERIVED.map(|tag| keys::all(tag, *id)) {
                    batch.delete_range_cf(&db.meta(), start, end);
                }
                let (start, end) = keys::all_areas(*id);
                batch.delete_range_cf(&db.keys(), start, end);
            }
        }
    }
    db.write(batch)
}

/// The position right behind an entry.
fn behind(head: &Head, position: u64) -> PurgedRow {
    let purged = LogId { term: head.term, index: head.index };
    PurgedRow { purged, next_offset: head.next_offset(), position }
}

/// One log while its rows are derived.
struct Log<'db> {
    db: &'db Db,
    id: PartitionId,
    start: Offset,
    purged: Option<PurgedRow>,
    compaction: CompactionRow,
    stored_epochs: Vec<Epoch>,
    epochs: Vec<Epoch>,
    faults: Faults,
    note: Rebuilt,
    end: EndRow,
    rows: WriteBatch,
}

impl<'db> Log<'db> {
    fn read(db: &'db Db, id: PartitionId) -> Result<Self> {
        let row = |tag| db.row(&keys::one(tag, id)).map(Option::unwrap_or_default);
        let mut log = Self {
            db,
            id,
            start: rows::decode_offset(&row(Tag::LogStart)?).unwrap_or_default(),
            purged: rows::decode_purged(&row(Tag::Purged)?),
            compaction: rows::decode_compaction(&row(Tag::Compaction)?).unwrap_or_default(),
            stored_epochs: recovery::epochs(db, id).unwrap_or_default(),
            epochs: Vec::new(),
            faults: Faults { entries: Vec::new(), ..holes::faults(db, id)? },
            note: Rebuilt { is_derived: true, ..notes::read(db, id)?.unwrap_or_default() },
            end: EndRow { next: Index(0), offset: Offset(0) },
            rows: WriteBatch::default(),
        };
        if rows::decode_partition(&row(Tag::Partition)?).is_none() {
            let unlimited = RetentionClass::from_retention_ms(-1);
            log.put(keys::one(Tag::Partition, id), rows::partition(unlimited, 0));
        }
        Ok(log)
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.rows.put_cf(&self.db.meta(), key, value);
    }

    /// Takes the log's own area, and drops what was being staged from another replica.
    fn adopt_compacted(&mut self, areas: &BTreeMap<u32, CompactionRow>) {
        let old = self.compaction;
        let is_known = old.staging || areas.contains_key(&old.area);
        let area = areas.keys().next().copied().filter(|_| !is_known).unwrap_or(old.area);
        self.compaction = CompactionRow { area, ..areas.get(&area).copied().unwrap_or_default() };
        if old.compacted_end >= self.compaction.compacted_end {
            let CompactionRow { compacted_end, compacted_upto, pass_from, pass_until, .. } = old;
            self.compaction = CompactionRow {
                compacted_end,
                compacted_upto,
                pass_from,
                pass_until,
                ..self.compaction
            };
        }
        for number in areas.keys().copied().filter(|number| *number != area) {
            let (start, end) = Area { id: self.id, number }.bounds();
            self.rows.delete_range_cf(&self.db.compacted(), start, end);
        }
    }

    /// Chooses the entries of the log, and moves the purge position past the missing ones that nobody may read.
    fn retained(&mut self, copies: Vec<Run>, gaps_are_purged: bool) -> Result<Vec<Run>> {
        let (mut next, term) = self
            .purged
            .map_or((0, Term(0)), |row| (row.purged.index.0.saturating_add(1), row.purged.term));
        let floor = self.start.max(self.compaction.compacted_end);
        let position = self.purged.map_or(0, |row| row.position);
        let (mut kept, mut end) = (Vec::new(), self.purged);
        for run in runs::choose(copies, (next, term)) {
            let first = run.head(self.db, self.id, run.indexes.start)?;
            let last = run.head(self.db, self.id, run.indexes.end - 1)?;
            let is_start = gaps_are_purged || first.base_offset <= floor;
            // Entries without records, as in the metadata log, lie at the floor without being below it.
            if first.index.0 > next
                && is_start
                && (gaps_are_purged || kept.is_empty() || floor > Offset(0))
            {
                let purged = LogId { term: first.term, index: Index(first.index.0 - 1) };
                self.purged = Some(PurgedRow { purged, next_offset: first.base_offset, position });
                kept.clear();
            }
            (next, end) = (run.indexes.end, Some(behind(&last, position)));
            if run.condition == Condition::Punched
                && (gaps_are_purged || last.next_offset() <= floor)
            {
                self.purged = end;
                kept.clear();
            } else {
                kept.push(run);
            }
        }
        if end.map_or(Offset(0), |end| end.next_offset) < floor {
            let upto = self.compaction.compacted_upto;
            let term = end.map_or(upto.term, |end| end.purged.term.max(upto.term));
            let purged = LogId { term, index: upto.index.max(Index(next)) };
            self.purged = Some(PurgedRow { purged, next_offset: floor, position });
            kept.clear();
        }
        Ok(kept)
    }

    /// Makes the compacted part a fault if it reaches beyond `recorded`, where its `t` row ended: nothing then tells which batches
    /// it had. A log that was never compacted and has lost its start looks the same, until its owner sets that again.
    fn doubt_compacted(&mut self, recorded: Offset) {
        let end =
            self.purged.map_or(Offset(0), |row| row.next_offset).max(self.compaction.compacted_end);
        if end > recorded.max(self.start) {
            self.compaction.compacted_end = end;
            self.faults.add_compacted(self.start..end);
        }
    }

    /// Entries of one term come from one leader, so they continue each other even across a gap (Raft's log matching). A change of
    /// term needs evidence that no truncation was lost: its `e` row from before any gap in the WAL, or else `all_copies` from
    /// undamaged buckets, of which none disagrees.
    fn first_unproven(&self, runs: &[Run], all_copies: Option<&[Run]>) -> Option<Index> {
        let start = self.purged.map_or(0, |row| row.purged.index.0 + 1);
        let (mut next, mut term) = (start, self.purged.map(|row| row.purged.term));
        for run in runs {
            let disagrees = |copy: &Run| copy.term != run.term && copy.indexes.contains(&next);
            let begins_here =
                |epoch: &Epoch| epoch.term == run.term && epoch.first_index.0.max(start) == next;
            let is_proven = term == Some(run.term)
                || match all_copies {
                    Some(copies) => run.indexes.start == next && !copies.iter().any(disagrees),
                    None => {
                        self.stored_epochs.iter().any(begins_here)
                            && self.note.after_gap.is_none_or(|seam| next < seam.0)
                    }
                };
            if !is_proven {
                return Some(Index(next));
            }
            (next, term) = (run.indexes.end, Some(run.term));
        }
        None
    }

    /// Derives the `d`, `e` and `i` rows. A gap counts towards the segment and the term that follow it.
    fn index(&mut self, runs: &[Run]) -> Result<()> {
        let (db, id) = (self.db, self.id);
        let (mut position, mut bytes, mut max_timestamp_before) =
            (0, 0, self.compaction.max_timestamp);
        if let Some(purged) = self.purged {
            if self.compaction.compacted_end > self.start {
                self.compaction.compacted_end =
                    self.compaction.compacted_end.max(purged.next_offset);
            }
            position = purged.position;
            self.end =
                EndRow { next: Index(purged.purged.index.0 + 1), offset: purged.next_offset };
            self.reach(purged, max_timestamp_before);
        }
        let mut previous = None;
        for run @ &Run { bucket, term, .. } in runs {
            let EndRow { next: first, offset: first_offset } = self.end;
            if previous.replace(bucket) != Some(bucket) {
                let segment = Segment { first, bucket, first_offset, position };
                self.put(keys::directory(id, first), rows::segment(&segment));
            }
            if self.epochs.last().is_none_or(|last| last.term != term) {
                self.epochs.push(Epoch { term, first_index: first, start_offset: first_offset });
            }
            for head in run.heads(db, (id, run.indexes.start))? {
                let head @ Head { index, base_offset: offset, .. } = head?;
                let (follows_gap, is_batch) =
                    (index != self.end.next, head.kind == EntryKind::Batch);
                if follows_gap || (is_batch && bytes >= SPARSE_BYTES) {
                    let row = SparseRow { offset, index, max_timestamp_before, position };
                    self.put(keys::sparse(id, offset), rows::sparse(&row));
                    bytes = 0;
                }
                bytes += RECORD_HEADER_BYTES + head.payload_bytes;
                position += if is_batch { head.payload_bytes as u64 } else { 0 };
                max_timestamp_before = max_timestamp_before.max(head.max_timestamp);
                if is_batch || follows_gap {
                    self.reach(behind(&head, position), max_timestamp_before);
                }
                self.end = EndRow { next: Index(index.0 + 1), offset: head.next_offset() };
                if self.rows.len() >= ROWS_MAX {
                    db.write(std::mem::take(&mut self.rows))?;
                }
            }
        }
        Ok(())
    }

    /// Notes where the compacted part ends, if that is `at`.
    fn reach(&mut self, at: PurgedRow, max_timestamp_before: i64) {
        let PurgedRow { purged: last, next_offset: offset, position } = at;
        if offset > Offset(0) && offset == self.compaction.compacted_end {
            (self.compaction.compacted_upto, self.compaction.position) = (last, position);
            let index = Index(last.index.0.saturating_add(1));
            let row = SparseRow { offset, index, max_timestamp_before, position };
            self.put(keys::sparse(self.id, offset), rows::sparse(&row));
        }
    }

    fn finish(mut self) -> Result<()> {
        let (id, meta) = (self.id, self.db.meta());
        for epoch in &self.stored_epochs {
            self.rows.delete_cf(&meta, keys::epoch(id, epoch.term));
        }
        for epoch in &self.epochs {
            self.rows.put_cf(&meta, keys::epoch(id, epoch.term), rows::epoch(epoch));
        }
        self.put(keys::one(Tag::End, id), self.end.encode());
        if self.faults != holes::faults(self.db, id)? {
            self.put(keys::one(Tag::Faults, id), self.faults.encode());
        }
        if let Some(purged) = self.purged {
            self.put(keys::one(Tag::Purged, id), rows::purged(&purged));
        }
        if self.compaction == CompactionRow::default() {
            self.rows.delete_cf(&meta, keys::one(Tag::Compaction, id));
        } else {
            self.put(keys::one(Tag::Compaction, id), rows::compaction(&self.compaction));
        }
        // Batches that have lost their append time then count as appended at the next start.
        self.rows.delete_cf(&meta, keys::one(Tag::AppendTime, id));
        self.rows.delete_range_cf(
            &meta,
            keys::aborted(id, self.end.offset),
            keys::all(Tag::Aborted, id).1,
        );
        self.note.complete_after = self.purged.map(|row| (row.purged, row.next_offset));
        notes::put(self.db, id, &self.note, &mut self.rows);
        self.db.write(self.rows)
    }
}
