//! A cursor over the rows that one log has in one bucket, which skips those that are lost.
//!
//! It reads through RocksDB. If that fails twice, the bucket is condemned and the cursor goes on with `store/carve.rs`.
//!
//! Invariant: near damage, a row counts only if it has the term that the log's epochs state, so a truncated entry never returns.

use std::cell::RefCell;
use std::ops::Range;

use bytes::Bytes;
use rocksdb::ReadOptions;

use super::read::{READ_AT_ONCE_MAX, Walk};
use crate::encoding::at_rest::{self, LARGE_BATCH_BYTES};
use crate::encoding::entry::EntryKind;
use crate::encoding::keys::{self, BucketId};
use crate::encoding::record::{self, Body, Head, Pointer, RECORD_HEADER_BYTES};
use crate::error::{Error, Result};
use crate::ids::Index;
use crate::store::carve::Window;
use crate::store::db::{DBRawIterator, Db, failed};
use crate::store::payload::Ahead;
use crate::store::read_error::is_damage;

pub(crate) struct Rows<'a> {
    walk: &'a Walk<'a>,
    db: &'a Db,
    bucket: BucketId,
    /// What has not been visited.
    range: Range<Index>,
    /// `None` once RocksDB has failed.
    iterator: Option<DBRawIterator<'a>>,
    is_on_visited_row: bool,
    window: Option<Window>,
    /// The current value, if there is no iterator.
    carved: Vec<u8>,
    has_fault: bool,
    ahead: RefCell<Ahead>,
}

impl<'a> Rows<'a> {
    /// The caller has reserved the bucket's SST files.
    pub(crate) fn new(
        walk: &'a Walk<'a>,
        db: &'a Db,
        bucket: BucketId,
        range: Range<Index>,
    ) -> Self {
        let has_fault = walk.partition.state.lock().faults.overlaps(&range);
        let (iterator, window, carved) = (None, None, Vec::new());
        let mut rows = Self {
            walk,
            db,
            bucket,
            range,
            iterator,
            is_on_visited_row: false,
            window,
            carved,
            has_fault,
            ahead: RefCell::default(),
        };
        rows.iterator = rows.seek(walk.bytes.min(READ_AT_ONCE_MAX));
        rows
    }

    fn seek(&self, readahead_bytes: usize) -> Option<DBRawIterator<'a>> {
        let (id, db) = (self.walk.partition.id, self.db);
        let family = db.bucket(self.bucket)?;
        let start = keys::data(id, self.range.start);
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(start);
        options.set_iterate_upper_bound(keys::data(id, self.range.end));
        options.set_prefix_same_as_start(true);
        options.set_verify_checksums(true);
        // One read for all blocks of the run, which ends with the bound above.
        options.set_readahead_size(readahead_bytes);
        options.set_auto_readahead_size(true);
        options.set_background_purge_on_iterator_cleanup(true);
        if !(self.walk.uses_caches && self.walk.fills_cache) {
            // Without its indexes in the cache, every iterator over the bucket would read them all again. A seek past the
            // last key loads them and no data block.
            let mut indexes = ReadOptions::default();
            indexes.set_total_order_seek(true);
            indexes.set_background_purge_on_iterator_cleanup(true);
            db.raw().raw_iterator_cf_opt(&family, indexes).seek([u8::MAX; keys::DATA_KEY_BYTES]);
            options.fill_cache(false);
        }
        let mut iterator = db.raw().raw_iterator_cf_opt(&family, options);
        iterator.seek(start);
        Some(iterator)
    }

    /// Moves to the next row whose header is intact.
    pub(crate) fn advance(&mut self) -> Result<Option<Head>> {
        let (id, mut has_failed) = (self.walk.partition.id, false);
        while !self.range.is_empty() {
            let Some(iterator) = &mut self.iterator else { return self.advance_carved() };
            if std::mem::take(&mut self.is_on_visited_row) {
                iterator.next();
            }
            if let Some((key, value)) = iterator.item() {
                self.is_on_visited_row = true;
                let head =
                    keys::data_index(id, key).and_then(|at| record::decode(id, at, value).ok());
                if let Some(head) = head.filter(|head| !self.has_fault || self.is_current(head)) {
                    self.range.start = Index(head.index.0 + 1);
                    return Ok(Some(head));
                }
                continue;
            }
            match iterator.status() {
                Ok(()) => break,
                Err(error) if !is_damage(&error) => {
                    return Err(failed("reading stored data")(error));
                }
                Err(error) if has_failed => {
                    self.walk.core.condemn_bucket(self.bucket, &error);
                    self.iterator = None;
                }
                Err(_) => (has_failed, self.iterator) = (true, self.seek(0)),
            }
        }
        Ok(None)
    }

    fn advance_carved(&mut self) -> Result<Option<Head>> {
        while !self.range.is_empty() {
            let (id, at) = (self.walk.partition.id, self.range.start);
            let mut window = match self.window.take().filter(|window| at < window.range.end) {
                Some(window) => window,
                None => self
                    .db
                    .carve(self.bucket, id, self.range.clone(), |head| self.is_current(head))?,
            };
            let row = window.rows.remove(&at).or_else(|| self.look_up(at));
            let row = row.or_else(|| window.rows.pop_first().map(|(_, row)| row));
            self.range.start = window.range.end;
            self.window = Some(window);
            if let Some((head, value)) = row {
                (self.range.start, self.carved) = (Index(head.index.0 + 1), value);
                return Ok(Some(head));
            }
        }
        Ok(None)
    }

    /// RocksDB may still have a row in its block cache, or in a deleted file that it holds open.
    fn look_up(&self, index: Index) -> Option<(Head, Vec<u8>)> {
        let (id, family) = (self.walk.partition.id, self.db.bucket(self.bucket)?);
        let value = self.db.raw().get_cf(&family, keys::data(id, index)).ok()??;
        let head = record::decode(id, index, &value).ok()?;
        self.is_current(&head).then_some((head, value))
    }

    fn is_current(&self, head: &Head) -> bool {
        self.walk.partition.state.lock().term_at(head.index) == Some(head.term)
    }

    /// The value of the current row.
    pub(crate) fn value(&self) -> &[u8] {
        self.iterator.as_ref().map_or(&self.carved[..], |rows| rows.value().unwrap_or_default())
    }

    /// Whether an inline batch must be read with [`Rows::payload`], because no block checksum vouches for it.
    pub(crate) fn is_suspect(&self) -> bool {
        self.has_fault || self.iterator.is_none()
    }

    /// The verified payload of the current row, in its stored form.
    pub(crate) fn payload(&self, head: &Head) -> Result<Bytes> {
        let (partition, payloads) = (self.walk.partition, &self.db.payloads);
        match record::body(self.value()) {
            Body::Inline(payload) if head.kind != EntryKind::Batch => {
                Ok(Bytes::copy_from_slice(payload))
            }
            Body::Inline(batch) => match at_rest::verify(batch) {
                // No CRC covers the leader epoch, so it is stamped again.
                Ok(_) => Ok(record::inline(partition.id, head, batch).slice(RECORD_HEADER_BYTES..)),
                Err(why) => Err(partition
                    .corrupt(head.index, format!("batch in {} ({why})", self.bucket.family()))),
            },
            Body::External(pointer) => {
                let batch = self.external(&pointer);
                batch.map_err(|error| {
                    payloads.unreadable((partition.id, head.index), self.bucket, &error)
                })
            }
        }
    }

    fn external(&self, pointer: &Pointer) -> std::io::Result<Bytes> {
        if let Some(batch) = self.ahead.borrow().batch(pointer) {
            return Ok(batch);
        }
        let file = self.walk.payload_file(self.db, self.bucket)?;
        let size = self.db.payloads.size(self.bucket).filter(|_| pointer.bytes < LARGE_BATCH_BYTES);
        // A bad sector fails the whole request, and the batch is then read alone.
        if let Some(Ok(ahead)) = size.map(|size| file.ahead(pointer, size)) {
            self.ahead.replace(ahead);
        }
        self.ahead.borrow().batch(pointer).map_or_else(|| file.batch(pointer), Ok)
    }

    /// As [`Rows::payload`]; `None` if it is damaged.
    pub(crate) fn intact_payload(&self, head: &Head) -> Result<Option<Bytes>> {
        match self.payload(head) {
            Err(Error::Corrupt { .. }) => Ok(None),
            payload => payload.map(Some),
        }
    }
}
