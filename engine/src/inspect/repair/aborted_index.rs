//! Restores the rows of the aborted-transaction index that a repair lost, from the batch headers and markers above each log's floor.
//!
//! Invariants:
//! - A stored row is kept: it may describe entries that are lost.
//! - A transaction stays open across lost entries, so it ends with its producer's next marker that can be read.
//! - Memory holds the open transactions of one log and one write batch.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use rocksdb::{Direction, IteratorMode, ReadOptions, WriteBatch};

use crate::encoding::batch::{Header, Marker};
use crate::encoding::entry::{Aborted, EntryKind};
use crate::encoding::keys::{self, BucketId};
use crate::encoding::record::{self, Body, Head};
use crate::encoding::rows;
use crate::error::{Error, Result};
use crate::ids::{Index, Offset, PartitionId};
use crate::log::recovery;
use crate::state::State;
use crate::store::db::{Db, unreadable};

/// Rows in one write batch.
const ROWS_MAX: usize = 4096;

/// Writes the missing rows of all logs that can be opened; durable on return.
pub(super) fn restore(db: &Db) -> Result<()> {
    for (id, ..) in recovery::partitions(db)? {
        match restore_log(db, id) {
            Err(error @ Error::Corrupt { .. }) => {
                tracing::warn!(%error, "cannot restore the aborted transaction index of a corrupt log");
            }
            other => other?,
        }
    }
    db.flush_all(&[])
}

fn restore_log(db: &Db, id: PartitionId) -> Result<()> {
    let mut found = recovery::find(db, id)?;
    let segments = std::mem::take(&mut found.segments);
    let state = State::recovered(found);
    let mut scan =
        Scan { db, id, floor: state.floor(), open: Open::default(), rows: WriteBatch::default() };
    for (at, segment) in segments.iter().enumerate() {
        let end = segments.get(at + 1).map_or(state.next_index(), |next| next.first);
        match scan.segment(segment.bucket, segment.first.max(state.first)..end) {
            Err(error @ Error::Corrupt { .. }) => {
                tracing::warn!(%error, "skipping corrupt entries in the search for aborted transactions");
            }
            other => other?,
        }
    }
    scan.write()
}

/// The scan of one log.
struct Scan<'db> {
    db: &'db Db,
    id: PartitionId,
    floor: Offset,
    open: Open,
    rows: WriteBatch,
}

impl Scan<'_> {
    /// Reads no payload file: the entry of a large batch has its header, and markers are always inline.
    fn segment(&mut self, bucket: BucketId, indexes: Range<Index>) -> Result<()> {
        let (db, id) = (self.db, self.id);
        let Some(family) = db.bucket(bucket).filter(|_| !indexes.is_empty()) else { return Ok(()) };
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(keys::data(id, indexes.end));
        options.set_total_order_seek(true);
        options.fill_cache(false);
        let start = keys::data(id, indexes.start);
        let mode = IteratorMode::From(&start, Direction::Forward);
        for item in db.raw().iterator_cf_opt(&family, options, mode) {
            let (key, value) = item.map_err(unreadable(id, indexes.start))?;
            let head =
                keys::data_index(id, &key).and_then(|at| record::decode(id, at, &value).ok());
            let is_live =
                |head: &Head| head.kind == EntryKind::Batch && head.next_offset() > self.floor;
            let Some(head) = head.filter(is_live) else { continue };
            let aborted = match record::body(&value) {
                Body::Inline(batch) => self.open.apply(&head, batch),
                Body::External(pointer) => self.open.apply(&head, &pointer.header),
            };
            if let Some(aborted) = aborted {
                self.add(&aborted)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, aborted: &Aborted) -> Result<()> {
        let key = keys::aborted(self.id, aborted.marker);
        if self.db.row(&key)?.is_none() {
            self.rows.put_cf(&self.db.meta(), key, rows::aborted(aborted));
        }
        if self.rows.len() >= ROWS_MAX { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> Result<()> {
        if self.rows.is_empty() { Ok(()) } else { self.db.write(std::mem::take(&mut self.rows)) }
    }
}

/// The first offsets of the transactions that have a batch but no marker so far.
#[derive(Default)]
struct Open {
    by_producer: HashMap<i64, Offset>,
    firsts: BTreeSet<Offset>,
}

impl Open {
    /// Applies the next batch, of which `batch` has at least the header. Returns the transaction that it aborts, if any.
    fn apply(&mut self, head: &Head, batch: &[u8]) -> Option<Aborted> {
        let header = Header::parse_prefix(batch).ok()?;
        if header.is_transactional_data() {
            let first = self.by_producer.entry(header.producer_id).or_insert(head.base_offset);
            self.firsts.insert(*first);
            return None;
        }
        let Marker { producer_id, is_commit, .. } = Marker::parse(batch)?;
        let first = self.by_producer.remove(&producer_id)?;
        self.firsts.remove(&first);
        let stable = self.firsts.first().copied().unwrap_or(head.next_offset());
        (!is_commit).then_some(Aborted { producer_id, first, marker: head.base_offset, stable })
    }
}
