//! The writer's part of a relocation or a repair: entries, directory rows and faults change in one batch.
//!
//! Invariant: readers see the new place only once RocksDB has the entries there, and a read that began before
//! starts over.

use std::sync::atomic::Ordering;

use rocksdb::WriteBatch;

use super::Writer;
use super::frames::Route;
use crate::encoding::faults::{Fault, Faults};
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::rows::{self, Segment};
use crate::error::Result;
use crate::state::command::Piece;
use crate::state::partition::Partition;

impl Writer<'_> {
    /// Writes a piece, unless it has left its source since it was read. Not part of any other batch: the
    /// segments are changed behind it.
    pub(super) fn relocate(
        &mut self,
        partition: &Partition,
        piece: &Piece,
        is_framed: bool,
    ) -> Result<Route> {
        let Some(span) = piece.span() else { return Ok(Route::Journal) };
        let parts = partition.parts(span.entries.start, span.entries.end);
        let has_moved = |source| parts.iter().any(|(segment, ..)| segment.bucket != source);
        if parts.is_empty() || piece.source.is_some_and(has_moved) {
            return Ok(Route::Journal);
        }
        let mut batch = WriteBatch::default();
        let class = partition.class().relocated();
        let bucket = self.target(class, piece.bytes() as u64, &mut batch)?;
        let family = self.family(partition, bucket, span.entries.start)?;
        for record in &piece.records {
            self.put_entry((partition, record), (bucket, &family), is_framed, &mut batch)?;
        }
        let segments = self.switch(partition, (piece, &span), bucket, &mut batch);
        self.change_rows(&piece.rows, &mut batch);
        let mut faults = partition.state.lock().faults.clone();
        if faults.remove(&span) {
            self.put_faults(partition, &faults, &mut batch);
        }
        fail::fail_point!("engine-relocate-before", |_| Err(crate::error::Error::Closed));
        let route = self.commit(batch, false, || ())?;
        fail::fail_point!("engine-relocate-after", |_| Err(crate::error::Error::Closed));
        partition.is_relocating.store(true, Ordering::Release);
        self.effects.relocated = Some((segments, span));
        Ok(route)
    }

    /// Points the directory to `bucket` for the piece, which can split a segment in three. Returns the new segments.
    fn switch(
        &self,
        partition: &Partition,
        (piece, span): (&Piece, &Fault),
        bucket: BucketId,
        batch: &mut WriteBatch,
    ) -> Vec<Segment> {
        let (mut segments, Fault { entries, offsets }) = (partition.segments.lock().clone(), span);
        let start = match entries.start > piece.held.start {
            true => segments.partition_point(|segment| segment.first < entries.start),
            false => 0,
        };
        let end = segments.partition_point(|segment| segment.first <= entries.end);
        let position = piece.records[0].position;
        let moved = Segment { first: entries.start, bucket, first_offset: offsets.start, position };
        let continues = segments[..start].last().is_some_and(|before| before.bucket == bucket);
        let rest = segments[..end]
            .last()
            .filter(|old| entries.end < piece.held.end && old.bucket != bucket);
        let rest = rest.map(|old| {
            let position = old.position.max(piece.end_position);
            Segment { first: entries.end, first_offset: offsets.end, position, ..*old }
        });
        let new = (!continues).then_some(moved).into_iter().chain(rest);
        for old in segments.splice(start..end, new.clone()) {
            batch.delete_cf(self.meta(), keys::directory(partition.id, old.first));
        }
        for segment in new {
            batch.put_cf(
                self.meta(),
                keys::directory(partition.id, segment.first),
                rows::segment(&segment),
            );
        }
        segments
    }

    /// Stores the log's faults if they have changed.
    pub(super) fn save_faults(&self, partition: &Partition, batch: &mut WriteBatch) {
        let mut state = partition.state.lock();
        if std::mem::take(&mut state.has_unsaved_faults) {
            self.put_faults(partition, &state.faults, batch);
        }
    }

    fn put_faults(&self, partition: &Partition, faults: &Faults, batch: &mut WriteBatch) {
        let key = keys::one(Tag::Faults, partition.id);
        match faults.is_empty() {
            true => batch.delete_cf(self.meta(), key),
            false => batch.put_cf(self.meta(), key, faults.encode()),
        }
    }
}
