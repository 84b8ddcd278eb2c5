//! Checks new entries, and gives them their offsets and rows.

use bytes::BytesMut;
use smallvec::SmallVec;

use super::command::{Committed, MetaRows, Op, StoredRecord};
use super::{Change, State, Totals};
use crate::clock;
use crate::encoding::at_rest;
use crate::encoding::compaction::row::KeyRows;
use crate::encoding::entry::{EntryKind, Epoch, LogId, NewEntry};
use crate::encoding::record::{self, Head, RECORD_HEADER_BYTES};
use crate::encoding::rows::{SPARSE_BYTES, SparseRow};
use crate::ids::{Index, Offset, PartitionId, Term};

/// Sparse rows whose keys are remembered, so that a short truncation deletes points.
const SPARSE_RECENT_MAX: usize = 64;

/// The entries of one append. A single one needs no allocation.
pub(crate) type PreparedEntries = SmallVec<[Prepared; 1]>;

/// A new entry whose payload is copied and checked but not yet placed.
#[derive(Debug)]
pub(crate) struct Prepared {
    new: NewEntry,
    record_count: u32,
    max_timestamp: i64,
    leader_epoch: i32,
    value: BytesMut,
    /// Whether it holds records of a transaction, which enter the key index only once committed.
    is_transactional: bool,
    /// What its records add to the key index, in a log that has one.
    rows: Option<Box<KeyRows>>,
}

impl Prepared {
    /// Checks `new` and copies its payload behind space for the record's header; looks into a batch for the keys of its
    /// records if the log is `keyed`.
    pub(crate) fn new(new: NewEntry, keyed: bool) -> Result<Self, String> {
        let leader_epoch =
            i32::try_from(new.term.0).map_err(|_| "the term is out of range for a leader epoch")?;
        let (record_count, max_timestamp, is_transactional) = match new.kind {
            EntryKind::Batch => {
                let header = at_rest::parse(&new.payload).map_err(|invalid| invalid.to_string())?;
                (header.offset_count(), header.max_timestamp, header.is_transactional_data())
            }
            EntryKind::Blank | EntryKind::Membership | EntryKind::Command => (0, -1, false),
        };
        let value = record::buffer(&new.payload);
        let has_rows = keyed && new.kind == EntryKind::Batch && !is_transactional;
        let rows = has_rows.then(|| key_rows(&new)).transpose()?.map(Box::new);
        Ok(Self { new, record_count, max_timestamp, leader_epoch, value, is_transactional, rows })
    }

    pub(crate) fn index(&self) -> Index {
        self.new.index
    }

    /// The bytes its record takes.
    pub(crate) fn bytes(&self) -> usize {
        self.value.len() + self.rows.as_deref().map_or(0, KeyRows::bytes)
    }

    /// The bytes by which the log grows for its readers.
    fn batch_bytes(&self) -> u64 {
        if self.new.kind != EntryKind::Batch {
            return 0;
        }
        at_rest::batch_bytes(&self.new.payload) as u64
    }

    /// The bytes that compression at rest has saved.
    fn saved_bytes(&self) -> usize {
        record::payload_bytes(self.new.kind, &self.new.payload) - self.new.payload.len()
    }
}

/// What the records of a batch add to the key index.
fn key_rows(new: &NewEntry) -> Result<KeyRows, String> {
    let batch = at_rest::expand(&new.payload);
    let batch = batch.map_err(|error| format!("cannot decompress the batch: {error}"))?;
    Ok(KeyRows::of(&batch, new.index))
}

impl State {
    /// Places `entries` behind the last one. `totals` are the current [`State::totals`].
    pub(crate) fn append(
        &mut self,
        id: PartitionId,
        entries: PreparedEntries,
        mut totals: Totals,
    ) -> Result<Change, String> {
        self.check_order(&entries)?;
        let seq = self.next_seq();
        let mut records = SmallVec::<[StoredRecord; 1]>::with_capacity(entries.len());
        let mut meta: Option<Box<MetaRows>> = None;
        let (mut untimed, mut cached) = (None, 0);
        for entry in entries {
            if entry.new.kind == EntryKind::Batch && entry.max_timestamp < 0 {
                let first = untimed.map_or(self.end, |(first, _)| first);
                untimed = Some((first, Offset(self.end.0 + i64::from(entry.record_count))));
            }
            if let Some(epoch) = self.begin_epoch(entry.new.term, entry.new.index) {
                meta.get_or_insert_default().epochs.push(epoch);
            }
            if let Some(row) = self.index_sparsely(&entry, totals) {
                meta.get_or_insert_default().sparse.push(row);
            }
            let position = totals.position;
            if let saved @ 1.. = entry.saved_bytes() as u64 {
                let start = self.start_position.unwrap_or_else(|| self.purged_position());
                self.savings.add(start, position, entry.batch_bytes(), saved);
                meta.get_or_insert_default().savings = Some(self.savings);
            }
            totals.position += entry.batch_bytes();
            totals.max_timestamp = totals.max_timestamp.max(entry.max_timestamp);
            let (record, bytes) = self.place(id, entry, seq, position);
            cached += bytes;
            records.push(record);
        }
        self.totals = Some(totals);
        if let Some(range) = untimed {
            let row = self.append_times.record(range, seq, clock::now_ms());
            meta.get_or_insert_default().append_time = Some(row);
        }
        let has_moved = std::mem::take(&mut self.committed_moved);
        let committed = self.committed.as_deref().filter(|_| has_moved).map(Committed::from_slice);
        let op = Op::Append { records, committed, meta, end: self.end_row() };
        Ok(Change { op, seq, cached, freed: 0 })
    }

    /// Fails if [`State::append`] would refuse `entries`.
    pub(crate) fn check_order(&self, entries: &[Prepared]) -> Result<(), String> {
        let mut next = self.next;
        let mut term = self.last.map_or(Term(0), |last| last.term);
        let mut end = self.end.0;
        for entry in entries {
            let index = entry.new.index;
            if next.is_some_and(|next| next != index) {
                return Err(format!("index {index} does not follow the last entry"));
            }
            if entry.new.term < term {
                return Err(format!(
                    "term {} is lower than the last entry's term {term}",
                    entry.new.term
                ));
            }
            term = entry.new.term;
            next = Some(Index(index.0.checked_add(1).ok_or("log index overflow")?));
            end = end.checked_add(i64::from(entry.record_count)).ok_or("offset overflow")?;
        }
        Ok(())
    }

    fn begin_epoch(&mut self, term: Term, first_index: Index) -> Option<Epoch> {
        if self.epochs.last().is_some_and(|last| last.term == term) {
            return None;
        }
        let epoch = Epoch { term, first_index, start_offset: self.end };
        self.epochs.push(epoch);
        Some(epoch)
    }

    fn index_sparsely(&mut self, entry: &Prepared, before: Totals) -> Option<SparseRow> {
        let due = entry.new.kind == EntryKind::Batch && self.sparse.bytes_since >= SPARSE_BYTES;
        let bytes = entry.bytes() + entry.saved_bytes();
        self.sparse.bytes_since += bytes;
        if !due {
            return None;
        }
        self.sparse.bytes_since = bytes;
        self.sparse.recent.push_back(self.end);
        if self.sparse.recent.len() > SPARSE_RECENT_MAX {
            self.sparse.recent.pop_front();
            self.sparse.older = true;
        }
        Some(SparseRow {
            offset: self.end,
            index: entry.new.index,
            max_timestamp_before: before.max_timestamp,
            position: before.position,
        })
    }

    fn place(
        &mut self,
        id: PartitionId,
        prepared: Prepared,
        seq: u64,
        position: u64,
    ) -> (StoredRecord, usize) {
        let Prepared { new, record_count, max_timestamp, leader_epoch, mut value, rows, .. } =
            prepared;
        assert!(self.next.is_none_or(|next| next == new.index), "indexes are consecutive");
        assert!(self.last.is_none_or(|last| last.term <= new.term), "terms never fall");
        let head = Head {
            index: new.index,
            term: new.term,
            kind: new.kind,
            base_offset: self.end,
            record_count,
            max_timestamp,
            payload_bytes: record::payload_bytes(new.kind, &new.payload),
        };
        record::seal(id, &head, leader_epoch, &mut value);
        let value = value.freeze();
        let cached = self.tail.push(head.entry(value.slice(RECORD_HEADER_BYTES..)), seq);
        if self.next.is_none() {
            self.first = new.index;
        }
        self.next = Some(Index(new.index.0 + 1));
        self.last = Some(LogId { term: new.term, index: new.index });
        self.end = head.next_offset();
        let base_offset = head.base_offset;
        let rows = match prepared.is_transactional {
            true => self.deferred(id, &head),
            false => self.placed(id, rows, &head, &new),
        };
        (StoredRecord { index: new.index, base_offset, position, value, rows }, cached)
    }

    /// The rows of a batch, at their place. The log may have got or lost its key index since they were made.
    fn placed(
        &self,
        id: PartitionId,
        rows: Option<Box<KeyRows>>,
        head: &Head,
        new: &NewEntry,
    ) -> Option<Box<KeyRows>> {
        if !self.compaction.keyed || head.kind != EntryKind::Batch {
            return None;
        }
        let mut rows = rows.unwrap_or_else(|| Box::new(key_rows(new).unwrap_or_default()));
        rows.place(self.area(id), head.base_offset);
        Some(rows)
    }

    /// What a transactional batch adds to the key index at append: at most the cursor.
    fn deferred(&mut self, id: PartitionId, head: &Head) -> Option<Box<KeyRows>> {
        let offsets = head.base_offset..head.next_offset();
        let cursor = if self.compaction.keyed { self.unindexed.include(offsets) } else { None };
        cursor.map(|cursor| Box::new(KeyRows::cursor(self.area(id), cursor)))
    }
}
