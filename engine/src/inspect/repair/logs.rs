//! Derives the `meta` rows of every log from its entries and compacted batches.
//!
//! Rows that survive may be outdated, so the log start, the purge position and the compacted offset count as lower bounds.
//! Key indexes are dropped; their owner turns them on again, and they are backfilled.
//!
//! Invariant: readable entries are left out only if they are known to be purged. Offsets in other gaps read as corrupt.
//!
//! Not here: votes and checkpoints, which only the engine's owner can write (`notes.rs`).

use std::collections::BTreeMap;

use rocksdb::WriteBatch;

use super::runs::{self, Condition, Run};
use super::{Damage, notes, write_batch};
use crate::encoding::entry::{EntryKind, Epoch, LogId};
use crate::encoding::keys::{self, Area, BucketId, Tag};
use crate::encoding::record::{Head, RECORD_HEADER_BYTES};
use crate::encoding::rows::{self, PurgedRow, SPARSE_BYTES, Segment, SparseRow, TableRow};
use crate::error::Result;
use crate::ids::{Index, Offset, PartitionId, Term};
use crate::options::RetentionClass;
use crate::store::db::{Db, failed};
use crate::store::{format, lost};

/// Rows in one write batch.
const ROWS_MAX: usize = 4096;

/// What the compacted batches of each log add up to, by area number.
type Areas = BTreeMap<PartitionId, BTreeMap<u32, TableRow>>;

pub(super) fn rebuild(db: &Db, buckets: &[BucketId], damage: &Damage) -> Result<()> {
    let dir = db.payloads.data_dir();
    let mut is_whole = !damage.is_unknown && damage.buckets.is_empty();
    let mut logs = BTreeMap::new();
    for bucket in buckets {
        if !runs::scan(db, *bucket, &mut logs)? {
            is_whole = false;
            let mut tables = db.raw().live_files().map_err(failed("listing SST files"))?;
            tables.retain(|table| table.column_family_name == bucket.family());
            tables.iter().try_for_each(|table| lost::keep(dir, &format::table(dir, table)))?;
        }
    }
    // If no entry was ever lost, only reclamation can have made a gap, and everything before it is purged too.
    let gaps_are_purged = damage.lacks_meta && is_whole && !dir.join(format::GAPS).exists();
    let mut areas = compacted(db)?;
    let mut ids: Vec<_> = areas.keys().copied().collect();
    for tag in [Tag::Partition, Tag::Vote, Tag::Checkpoint, Tag::Purged, Tag::Table, Tag::Epoch] {
        for row in db.tagged(tag) {
            ids.extend(keys::partition(&row?.0));
        }
    }
    // Otherwise, entries without rows are those of deleted logs.
    if damage.lacks_meta || damage.is_unknown {
        ids.extend(logs.keys());
    }
    ids.sort_unstable();
    ids.dedup();
    let mut batch = WriteBatch::default();
    batch.delete_range_cf(&db.keys(), Vec::new(), keys::all_areas(PartitionId(u32::MAX)).1);
    for tag in [
        Tag::Committed,
        Tag::Directory,
        Tag::Epoch,
        Tag::Sparse,
        Tag::Savings,
        Tag::End,
        Tag::Faults,
    ] {
        batch.delete_range_cf(&db.meta(), [tag as u8], [tag as u8 + 1]);
    }
    notes::put_repaired(db, &mut batch);
    db.write(batch)?;
    for id in ids {
        let mut log = Log::read(db, id)?;
        log.adopt_compacted(&areas.remove(&id).unwrap_or_default());
        let runs = log.retained(logs.remove(&id).unwrap_or_default(), gaps_are_purged)?;
        log.index(&runs)?;
        log.finish()?;
    }
    Ok(())
}

fn compacted(db: &Db) -> Result<Areas> {
    let mut areas = Areas::new();
    runs::readable_rows(db, &db.compacted(), keys::AREA_BYTES + 8, |key, value| {
        if let Some((area, head)) = write_batch::compacted(key, value) {
            let table = areas.entry(area.id).or_default().entry(area.number).or_default();
            (table.settled, table.settled_upto.term) = (head.next_offset(), head.term);
            table.bytes += head.payload_bytes as u64;
            table.max_timestamp = table.max_timestamp.max(head.max_timestamp);
        }
        Ok(())
    })?;
    Ok(areas)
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
    table: TableRow,
    /// The position behind which no entry is missing.
    replayable: Option<PurgedRow>,
    end: Offset,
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
            table: rows::decode_table(&row(Tag::Table)?).unwrap_or_default(),
            replayable: None,
            end: Offset(0),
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
    fn adopt_compacted(&mut self, areas: &BTreeMap<u32, TableRow>) {
        let old = self.table;
        let is_known = old.staging || areas.contains_key(&old.area);
        let area = areas.keys().next().copied().filter(|_| !is_known).unwrap_or(old.area);
        self.table = TableRow { area, ..areas.get(&area).copied().unwrap_or_default() };
        if old.settled >= self.table.settled {
            let TableRow { settled, settled_upto, pass_from, pass_until, .. } = old;
            self.table = TableRow { settled, settled_upto, pass_from, pass_until, ..self.table };
        }
        for number in areas.keys().copied().filter(|number| *number != area) {
            let (start, end) = Area { id: self.id, number }.bounds();
            self.rows.delete_range_cf(&self.db.compacted(), start, end);
        }
    }

    /// Chooses the entries of the log, and moves the purge position up to the first.
    fn retained(&mut self, copies: Vec<Run>, gaps_are_purged: bool) -> Result<Vec<Run>> {
        let (mut next, term) = self
            .purged
            .map_or((0, Term(0)), |row| (row.purged.index.0.saturating_add(1), row.purged.term));
        let floor = self.start.max(self.table.settled);
        let position = self.purged.map_or(0, |row| row.position);
        let (mut kept, mut end) = (Vec::new(), self.purged);
        for run in runs::choose(copies, (next, term)) {
            let first = run.head(self.db, self.id, run.indexes.start)?;
            let last = run.head(self.db, self.id, run.indexes.end - 1)?;
            let is_start = kept.is_empty() || gaps_are_purged || first.base_offset <= floor;
            if first.index.0 > next && is_start {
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
            let upto = self.table.settled_upto;
            let term = end.map_or(upto.term, |end| end.purged.term.max(upto.term));
            let purged = LogId { term, index: upto.index.max(Index(next)) };
            self.purged = Some(PurgedRow { purged, next_offset: floor, position });
            kept.clear();
        }
        Ok(kept)
    }

    /// Writes the `d`, `e` and `i` rows.
    fn index(&mut self, runs: &[Run]) -> Result<()> {
        let (db, id) = (self.db, self.id);
        let (mut position, mut bytes, mut max_timestamp_before) = (0, 0, self.table.max_timestamp);
        if let Some(purged) = self.purged {
            if self.table.settled > self.start {
                self.table.settled = self.table.settled.max(purged.next_offset);
            }
            (position, self.replayable) = (purged.position, Some(purged));
            self.reach(purged, max_timestamp_before);
        }
        let mut previous: Option<(BucketId, Head)> = None;
        for run in runs {
            for head in run.heads(db, (id, run.indexes.start))? {
                let head @ Head { index, term, base_offset: offset, .. } = head?;
                let (bucket, is_batch) = (run.bucket, head.kind == EntryKind::Batch);
                if previous.is_none_or(|(before, _)| before != bucket) {
                    let segment = Segment { first: index, bucket, first_offset: offset, position };
                    self.put(keys::directory(id, index), rows::segment(&segment));
                }
                if previous.is_none_or(|(_, before)| before.term != term) {
                    let epoch = Epoch { term, first_index: index, start_offset: offset };
                    self.put(keys::epoch(id, term), rows::epoch(&epoch));
                }
                let follows_gap = previous.is_some_and(|(_, before)| before.index.0 + 1 != index.0);
                if follows_gap || (is_batch && bytes >= SPARSE_BYTES) {
                    let row = SparseRow { offset, index, max_timestamp_before, position };
                    self.put(keys::sparse(id, offset), rows::sparse(&row));
                    bytes = 0;
                }
                bytes += RECORD_HEADER_BYTES + head.payload_bytes;
                position += if is_batch { head.payload_bytes as u64 } else { 0 };
                max_timestamp_before = max_timestamp_before.max(head.max_timestamp);
                if follows_gap {
                    self.replayable = Some(behind(&head, position));
                }
                if is_batch || follows_gap {
                    self.reach(behind(&head, position), max_timestamp_before);
                }
                previous = Some((bucket, head));
                if self.rows.len() >= ROWS_MAX {
                    db.write(std::mem::take(&mut self.rows))?;
                }
            }
        }
        Ok(())
    }

    /// Notes how far the log goes, and whether its compacted part ends there.
    fn reach(&mut self, at: PurgedRow, max_timestamp_before: i64) {
        let PurgedRow { purged: last, next_offset: offset, position } = at;
        self.end = offset;
        if offset > Offset(0) && offset == self.table.settled {
            (self.table.settled_upto, self.table.position) = (last, position);
            let index = Index(last.index.0.saturating_add(1));
            let row = SparseRow { offset, index, max_timestamp_before, position };
            self.put(keys::sparse(self.id, offset), rows::sparse(&row));
        }
    }

    fn finish(mut self) -> Result<()> {
        let (id, meta) = (self.id, self.db.meta());
        if self.replayable != self.purged {
            format::set_marker(self.db.payloads.data_dir(), format::GAPS, true)?;
        }
        if let Some(purged) = self.purged {
            self.put(keys::one(Tag::Purged, id), rows::purged(&purged));
        }
        if self.table == TableRow::default() {
            self.rows.delete_cf(&meta, keys::one(Tag::Table, id));
        } else {
            self.put(keys::one(Tag::Table, id), rows::table(&self.table));
        }
        // Batches that have lost their append time then count as appended at the next start.
        self.rows.delete_cf(&meta, keys::one(Tag::AppendTime, id));
        self.rows.delete_range_cf(
            &meta,
            keys::aborted(id, self.end),
            keys::all(Tag::Aborted, id).1,
        );
        notes::put_rebuilt(self.db, id, self.replayable, &mut self.rows);
        self.db.write(self.rows)
    }
}
