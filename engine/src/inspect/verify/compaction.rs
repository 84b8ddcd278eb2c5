//! Checks the compacted batches, and that the key index and the log say the same.
//!
//! Every record that is looked at must have its row, but for compacted ones that are marked as superseded; and of the rows that
//! count there must be no more than such records. The others are of records that cleaning took away.

use std::collections::HashMap;

use rocksdb::{IteratorMode, ReadOptions};

use super::{Rows, Verify, row_name};
use crate::encoding::batch::Header;
use crate::encoding::compaction::row::{self, KeyRows, Mark, Part, RowKey, RowValue};
use crate::encoding::entry::EntryKind;
use crate::encoding::keys::{self, Area};
use crate::encoding::offset_sum::OffsetSum;
use crate::encoding::record::{self, Head, RECORD_HEADER_BYTES};
use crate::encoding::rows::{CompactionRow, decode_offset};
use crate::ids::{Index, Offset, PartitionId};

/// Bytes of a row's value that name a Raft entry, which a compacted batch has no more.
const INDEX_AT: std::ops::Range<usize> = 2..10;

/// The end of the compacted batches that were seen of a partition, and their bytes.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Seen {
    end: i64,
    bytes: u64,
    offset_sum: OffsetSum,
}

/// The rows of a key that were seen, newest first, ...
#[derive(Debug, Default)]
struct Key {
    /// ... which begin so.
    rows: Vec<u8>,
    /// The first of them below the bound of the last pass of cleaning.
    newest: Option<Offset>,
    /// Whether one was below the end of the pass before.
    is_passed: bool,
}

impl Key {
    /// Whether there must be a record, without a mark that it is superseded, for the next row.
    fn counts(&mut self, at: &RowKey<'_>, compaction: &CompactionRow) -> bool {
        if at.rows != self.rows {
            *self = Self { rows: at.rows.to_vec(), ..Self::default() };
        }
        let is_newest = self.newest.is_none() && at.offset < compaction.bound();
        if is_newest {
            self.newest = Some(at.offset);
        }
        let is_first = !self.is_passed && at.offset < compaction.passed();
        self.is_passed |= is_first;
        // What was compacted before is marked only once the record is compacted that supersedes it.
        let is_pending = self.newest.is_some_and(|newest| newest >= compaction.compacted_end);
        at.offset >= compaction.compacted_end || is_newest || (is_first && is_pending)
    }
}

impl Rows {
    fn area(&self, id: PartitionId) -> Area {
        Area { id, number: self.compaction.area }
    }

    /// Whether the record at `offset` must have a row.
    pub(super) fn has_row(&self, offset: Offset) -> bool {
        let entered = offset < self.compaction.built_to || offset >= self.compaction.index_from;
        self.compaction.keyed && entered && offset >= self.log_start
    }
}

impl<P: FnMut(u64, u64)> Verify<'_, P> {
    /// Checks the rows of a batch that is not compacted.
    pub(super) fn keys_of_entry(&mut self, id: PartitionId, head: &Head, payload: &[u8]) {
        let Some(rows) = self.rows.get(&id) else { return };
        let is_batch = head.kind == EntryKind::Batch;
        if is_batch
            && rows.compaction.keyed
            && head.base_offset >= rows.compaction.compacted_end
            && !self.is_unindexed(id, head, payload)
        {
            self.keys_of(id, head, payload, None);
        }
    }

    /// Checks the rows of a batch, of which some records are `superseded` if it is compacted.
    fn keys_of(
        &mut self,
        id: PartitionId,
        head: &Head,
        payload: &[u8],
        superseded: Option<&[Offset]>,
    ) {
        let Some(rows) = self.rows.get(&id) else { return };
        let area = rows.area(id);
        let mut expected = KeyRows::of(payload, head.index);
        expected.place(area, head.base_offset);
        let (mut problems, mut seen) = (Vec::new(), 0);
        for (key, value) in expected.iter() {
            let offset = row::offset_of(key).unwrap_or_default();
            let is_superseded = superseded.is_some_and(|all| all.binary_search(&offset).is_ok());
            if is_superseded || !rows.has_row(offset) {
                continue;
            }
            match self.row_problem((key, value), superseded.is_some()) {
                None => seen += 1,
                Some(what) => problems.push((offset, what)),
            }
        }
        if let Some(rows) = self.rows.get_mut(&id) {
            rows.entered += seen;
        }
        for (offset, what) in problems {
            self.report.add(format!("partition {id}, offset {offset}"), what);
        }
    }

    /// What is wrong with the row of a record.
    fn row_problem(
        &self,
        (key, value): (&[u8], &[u8]),
        is_compacted: bool,
    ) -> Option<&'static str> {
        match self.store.db.key_index_row(key) {
            Ok(Some(mut stored)) => {
                if is_compacted && let Some(place) = stored.get_mut(INDEX_AT) {
                    place.copy_from_slice(&value[INDEX_AT]);
                }
                (stored != value).then_some("the key index row does not match the record")
            }
            Ok(None) if is_compacted => {
                Some("the record has neither a key index row nor a compaction marker")
            }
            Ok(None) => Some("the record has no row in the key index"),
            Err(_) => Some("cannot read the record's key index row"),
        }
    }

    /// The records of a compacted batch that are marked as superseded, in order. Marks that do not decode are told with the rows.
    fn superseded(&self, area: Area, head: &Head) -> Vec<Offset> {
        let (start, _) = row::marks_from(area, head.base_offset);
        let mut marks = self.store.db.key_rows(row::mark_key(area, head.next_offset()));
        marks.seek(start);
        let mut found = Vec::new();
        while let Some((key, value)) = marks.item() {
            if Mark::decode(value) == Some(Mark::Superseded) {
                found.extend(row::marked_offset(key));
            }
            marks.next();
        }
        found
    }

    /// Checks all compacted batches.
    pub(super) fn compacted(&mut self) {
        let family = self.store.db.compacted();
        let mut options = ReadOptions::default();
        options.set_verify_checksums(true);
        options.fill_cache(false);
        options.set_readahead_size(4 << 20);
        let mut seen = HashMap::new();
        for item in self.store.db.raw().iterator_cf_opt(&family, options, IteratorMode::Start) {
            match item {
                Ok((key, value)) => {
                    self.report.settled += 1;
                    if let Err(what) = self.compacted_batch(&key, &value, &mut seen) {
                        self.report.add(row_name("compacted", &key), what);
                    }
                }
                Err(error) => return self.report.add("compacted", error.to_string()),
            }
        }
        let mut problems = Vec::new();
        for (id, rows) in self.rows.iter().filter(|(_, rows)| rows.exists) {
            let Seen { bytes, offset_sum, .. } = seen.get(id).copied().unwrap_or_default();
            if bytes != rows.compaction.bytes {
                let what = format!(
                    "found {bytes} bytes of compacted batches, but the metadata says {}",
                    rows.compaction.bytes
                );
                problems.push((format!("partition {id}"), what));
            } else if offset_sum.contradicts(rows.compaction.offset_sum) {
                let what = "the offsets of its compacted batches do not match the metadata";
                problems.push((format!("partition {id}"), what.to_owned()));
            }
        }
        self.add_all(problems);
    }

    fn compacted_batch(
        &mut self,
        key: &[u8],
        value: &[u8],
        seen: &mut HashMap<PartitionId, Seen>,
    ) -> Result<(), String> {
        let area = Area::of(key).ok_or("invalid compacted batch key")?;
        let last = keys::compacted_offset(key).ok_or("invalid compacted batch key")?;
        let rows = self.rows.get(&area.id).filter(|rows| rows.exists);
        let rows = rows.ok_or("belongs to an unknown partition")?;
        if rows.compaction.staging && area.number == rows.compaction.area.wrapping_add(1) {
            return Ok(());
        }
        if area != rows.area(area.id) {
            return Err("belongs to an obsolete generation of compacted data".to_owned());
        }
        let head = record::decode(area.id, Index(last.0.cast_unsigned()), value)?;
        let payload = value.get(RECORD_HEADER_BYTES..).unwrap_or_default();
        Header::parse_stored(payload)
            .and_then(|header| header.verify_crc(payload))
            .map_err(|invalid| format!("batch: {invalid}"))?;
        if head.next_offset() > rows.compaction.compacted_end {
            return Err(format!(
                "extends past the end of the compacted range at offset {}",
                rows.compaction.compacted_end
            ));
        }
        let seen = seen.entry(area.id).or_default();
        let overlaps = head.base_offset.0 < seen.end;
        seen.end = head.next_offset().0;
        seen.bytes += payload.len() as u64;
        seen.offset_sum.add(head.offset_sum());
        let superseded = self.superseded(area, &head);
        self.keys_of(area.id, &head, payload, Some(&superseded));
        self.transaction_row(area, payload);
        if overlaps { Err("overlaps the previous batch".to_owned()) } else { Ok(()) }
    }

    /// Counts the rows of all key indexes, once all records were looked at.
    pub(super) fn key_rows(&mut self) {
        let family = self.store.db.keys();
        let (mut counted, mut of) = (HashMap::<PartitionId, u64>::new(), Key::default());
        let mut options = ReadOptions::default();
        options.set_total_order_seek(true);
        for item in self.store.db.raw().iterator_cf_opt(&family, options, IteratorMode::Start) {
            let (key, value) = match item {
                Ok(item) => item,
                Err(error) => return self.report.add("keys", error.to_string()),
            };
            self.report.keys += 1;
            match self.key_row(&key, &value, &mut of) {
                Ok(Some(id)) => *counted.entry(id).or_default() += 1,
                Ok(None) => {}
                Err(what) => self.report.add(row_name("keys", &key), what),
            }
        }
        let mut problems = Vec::new();
        for (id, rows) in self.rows.iter().filter(|(_, rows)| rows.compaction.keyed) {
            let counted = counted.get(id).copied().unwrap_or(0);
            if counted != rows.entered {
                let what = format!("the key index has {counted} rows for {} records", rows.entered);
                problems.push((format!("partition {id}"), what));
            }
        }
        self.add_all(problems);
    }

    /// The partition for whose records a row counts, if it does.
    fn key_row(
        &self,
        key: &[u8],
        value: &[u8],
        of: &mut Key,
    ) -> Result<Option<PartitionId>, &'static str> {
        let area = Area::of(key).ok_or("invalid key index row key")?;
        let rows = self.rows.get(&area.id).filter(|rows| rows.exists);
        let rows = rows.ok_or("belongs to an unknown partition")?;
        if area != rows.area(area.id) {
            return Err("belongs to an obsolete generation of compacted data");
        }
        if row::marked_offset(key).is_some() {
            return Mark::decode(value).map(|_| None).ok_or("cannot be decoded");
        }
        if key == row::cursor_key(area) {
            return decode_offset(value).map(|_| None).ok_or("cannot be decoded");
        }
        if let Some(offset) = row::part_offset(key) {
            Part::decode(value).ok_or("cannot be decoded")?;
            return Ok(rows.has_row(offset).then_some(area.id));
        }
        let (at, _) =
            RowKey::decode(key).zip(RowValue::decode(value)).ok_or("cannot be decoded")?;
        // Others are below the log start, or entered twice while the index is being built.
        let counts = of.counts(&at, &rows.compaction);
        Ok((counts && rows.has_row(at.offset)).then_some(area.id))
    }

    fn add_all(&mut self, problems: Vec<(String, String)>) {
        for (place, what) in problems {
            self.report.add(place, what);
        }
    }
}
