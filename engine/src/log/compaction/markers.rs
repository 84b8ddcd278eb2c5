//! Tells when a compacted transaction marker may expire: once no batch of its transaction is left, not even an empty one.
//!
//! Every compacted transactional batch and marker has a row in the key index, ordered by producer and offset. A marker's
//! transaction is the run of data rows before it. Without one, the marker gets a tombstone's mark, and a sweep removes it.
//!
//! Invariants:
//! - A row is written and deleted in the same write batch as its batch. Rows below the log start offset do not count.
//! - A marker is examined only when it is compacted or a batch of its transaction goes, never by scanning.
//!
//! Source: Kafka's log cleaner (KIP-98, KIP-534).

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use rocksdb::ReadOptions;

use super::maintain::Step;
use crate::encoding::batch::{Header, Marker};
use crate::encoding::compaction::row::{self, Part};
use crate::encoding::keys::Area;
use crate::error::{Error, Result};
use crate::ids::{Index, Offset};
use crate::log::PartitionLog;
use crate::state::command::{Home, RowChange};
use crate::store::db::{DBRawIterator, Db};

/// The producer and last offset of a batch that belongs to a transaction, and which part of it the batch is.
pub(crate) fn part_of(batch: &[u8]) -> Option<(i64, Offset, Part)> {
    let header = Header::parse_stored(batch).ok()?;
    let part = match header.is_transactional_data() {
        true => Part::Data,
        false => Marker::parse(batch).map(|_| Part::Marker)?,
    };
    Some((header.producer_id, header.last_offset(), part))
}

/// The transactional batches that one step adds to the compacted part, in offset order.
pub(crate) struct Added {
    area: Area,
    log_start: Offset,
    /// What each producer's last batch in this step was: its row is not written yet.
    last: HashMap<i64, Part>,
}

impl Added {
    pub(crate) fn new(area: Area, log_start: Offset) -> Self {
        Self { area, log_start, last: HashMap::new() }
    }

    /// Writes the row of `batch`, if it belongs to a transaction. Returns its offset if it is a marker that may expire.
    pub(crate) fn add(
        &mut self,
        log: &PartitionLog,
        batch: &[u8],
        step: &mut Step,
    ) -> Result<Option<Offset>> {
        let Some((producer_id, offset, part)) = part_of(batch) else { return Ok(None) };
        let key = row::part_key(self.area, producer_id, offset);
        let value = Bytes::copy_from_slice(&part.encode());
        step.rows.push(RowChange::Put { home: Home::Keys, key, value });
        let before = match (self.last.insert(producer_id, part), part) {
            (_, Part::Data) => return Ok(None),
            (Some(before), Part::Marker) => Some(before),
            (None, Part::Marker) => {
                let db = log.handle.core.read()?;
                let mut parts = Parts::of(&db, self.area, producer_id, self.log_start);
                parts.before(offset)?.map(|(_, before)| before)
            }
        };
        Ok((before != Some(Part::Data)).then_some(offset))
    }
}

/// The transactional data batches that one step removes from the compacted part.
pub(crate) struct Removed {
    area: Area,
    log_start: Offset,
    /// Producer and last offset.
    data: BTreeSet<(i64, Offset)>,
}

impl Removed {
    pub(crate) fn new(area: Area, log_start: Offset) -> Self {
        Self { area, log_start, data: BTreeSet::new() }
    }

    /// Deletes the row of `batch`, if it belongs to a transaction.
    pub(crate) fn remove(&mut self, batch: &[u8], step: &mut Step) {
        let Some((producer_id, offset, part)) = part_of(batch) else { return };
        let key = row::part_key(self.area, producer_id, offset);
        step.rows.push(RowChange::Delete { home: Home::Keys, key });
        if part == Part::Data {
            self.data.insert((producer_id, offset));
        }
    }

    /// Notes the next batch below the log start offset, whose row RocksDB's compaction drops. Keeps one entry for each
    /// transaction that goes on after it.
    pub(crate) fn trim(&mut self, batch: &[u8]) {
        let Some((producer_id, _, part)) = part_of(batch) else { return };
        match part {
            Part::Data => self.data.insert((producer_id, Offset(0))),
            Part::Marker => self.data.remove(&(producer_id, Offset(0))),
        };
    }

    /// The markers whose transactions lose their last batch with this step.
    pub(crate) fn released_markers(&self, log: &PartitionLog) -> Result<BTreeSet<Offset>> {
        let (db, mut markers) = (log.handle.core.read()?, BTreeSet::new());
        let mut current: Option<Parts<'_>> = None;
        for &(producer_id, offset) in &self.data {
            current.take_if(|parts| parts.producer_id != producer_id);
            let parts = current
                .get_or_insert_with(|| Parts::of(&db, self.area, producer_id, self.log_start));
            let Some((marker, Part::Marker)) = parts.after(offset)? else { continue };
            let mut before = parts.before(marker)?;
            while before.is_some_and(|(at, _)| self.data.contains(&(producer_id, at))) {
                before = parts.previous()?;
            }
            if !matches!(before, Some((_, Part::Data))) {
                markers.insert(marker);
            }
        }
        Ok(markers)
    }
}

/// The written rows of one producer from the log start offset on.
struct Parts<'db> {
    db: &'db Db,
    iterator: DBRawIterator<'db>,
    area: Area,
    producer_id: i64,
    log_start: Offset,
}

impl<'db> Parts<'db> {
    fn of(db: &'db Db, area: Area, producer_id: i64, log_start: Offset) -> Self {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(row::part_key(area, producer_id, log_start));
        options.set_iterate_upper_bound(row::part_key(area, producer_id, Offset(i64::MAX)));
        options.set_total_order_seek(true);
        let iterator = db.raw().raw_iterator_cf_opt(&db.keys(), options);
        Self { db, iterator, area, producer_id, log_start }
    }

    /// The first row above `offset`; the very first for an offset below the log start offset.
    fn after(&mut self, offset: Offset) -> Result<Option<(Offset, Part)>> {
        let from = Offset(offset.0.saturating_add(1)).max(self.log_start);
        self.iterator.seek(row::part_key(self.area, self.producer_id, from));
        self.current()
    }

    /// The last row below `offset`.
    fn before(&mut self, offset: Offset) -> Result<Option<(Offset, Part)>> {
        if offset <= self.log_start {
            return Ok(None);
        }
        let last = Offset(offset.0 - 1);
        self.iterator.seek_for_prev(row::part_key(self.area, self.producer_id, last));
        self.current()
    }

    /// The row before the one returned last.
    fn previous(&mut self) -> Result<Option<(Offset, Part)>> {
        self.iterator.prev();
        self.current()
    }

    fn current(&self) -> Result<Option<(Offset, Part)>> {
        let partition = self.area.id;
        let Some((key, value)) = self.iterator.item() else {
            let status = self.iterator.status();
            return status.map(|()| None).map_err(self.db.unreadable(partition, Index(0)));
        };
        row::part_offset(key).zip(Part::decode(value)).map(Some).ok_or_else(|| {
            let what = format!("transaction row {}", key.escape_ascii()).into();
            self.db.noted(Error::Corrupt { partition, index: Index(0), what })
        })
    }
}
