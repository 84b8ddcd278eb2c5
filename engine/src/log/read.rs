//! Reading a log: from the tail cache where it holds the start, from RocksDB and the payload files before that.
//!
//! Invariants:
//! - A read is one state of the log: when a truncation, purge, reset or deletion crosses it, it starts over.
//! - Iterators live for one read and are bounded on both sides.
//! - No lock of the partition is held while the disk is read.
//!
//! Not here: where a read best begins and ends (`sparse.rs`).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};

use crate::encoding::entry::{Entry, EntryKind, PayloadPart};
use crate::encoding::keys::BucketId;
use crate::encoding::record::{self, Body, Head, Pointer};
use crate::encoding::rows::Segment;
use crate::encoding::{at_rest, batch};
use crate::error::{Error, Result};
use crate::ids::Index;
use crate::log::cursor::Rows;
use crate::state::partition::Partition;
use crate::store::db::Db;
use crate::store::payload::{Reader, are_interleaved};
use crate::store::read_gate::Place;
use crate::write::core::Core;

/// What to do with an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Want {
    /// Go on to the next.
    Skip,
    /// Return it, with this much of its payload.
    Take(PayloadPart),
    /// Return it, and look at nothing behind it.
    Last(PayloadPart),
    /// Return what was taken.
    Stop,
}

/// The most that is read from an SST file at once, beside the block that is asked for: a sync waits for it.
pub(crate) const READ_AT_ONCE_MAX: usize = 512 << 10;

/// One read of one log.
pub(crate) struct Walk<'a> {
    pub(crate) core: &'a Core,
    pub(crate) partition: &'a Arc<Partition>,
    /// The generation in which `start` was found.
    pub(crate) generation: u64,
    /// What the read is likely to take: as much is read from an SST file at once behind the block that is asked for, up to
    /// the read's end.
    pub(crate) bytes: usize,
    /// Whether the tail cache serves entries that are written, and data blocks enter the block cache. Index blocks always do.
    pub(crate) uses_caches: bool,
    /// False keeps data blocks out of the block cache although the read uses the caches.
    pub(crate) fills_cache: bool,
    /// Whether a run of lost rows is offered as one head (`locate.rs`). It then fails the read only if it is taken.
    pub(crate) offers_gaps: bool,
    /// Whether it reads for the read cache. It then uses the extents of payload files, and its inline batches share allocations.
    pub(crate) is_shared: bool,
}

/// Whether a read goes on behind what it has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    At(Index),
    Enough,
}

/// The entries that a read has taken from one segment and whose batches are still in the payload file.
#[derive(Default)]
struct Unread {
    /// Their places among the entries taken.
    places: Vec<usize>,
    pointers: Vec<Pointer>,
    /// Whether they are near damage, which no cache may hide.
    is_suspect: bool,
}

/// Copies batches into shared allocations, which grow with the read so that at most half is unused.
struct Copies {
    free: BytesMut,
    copied_bytes: usize,
    /// Beyond this, each batch gets its own.
    expected_bytes: usize,
}

impl Copies {
    const ALLOCATION_BYTES_MAX: usize = 256 << 10;

    fn new(expected_bytes: usize) -> Self {
        Self { free: BytesMut::new(), copied_bytes: 0, expected_bytes }
    }

    fn of(&mut self, batch: &[u8]) -> Bytes {
        let left = self.expected_bytes.saturating_sub(self.copied_bytes);
        let allocation = left.min(self.copied_bytes).min(Self::ALLOCATION_BYTES_MAX);
        self.copied_bytes += batch.len();
        if self.free.capacity() < batch.len() {
            if allocation < 4 * batch.len() {
                return Bytes::copy_from_slice(batch);
            }
            self.free = BytesMut::with_capacity(allocation);
        }
        self.free.extend_from_slice(batch);
        self.free.split().freeze()
    }
}

impl<'a> Walk<'a> {
    pub(crate) fn new(
        core: &'a Core,
        partition: &'a Arc<Partition>,
        generation: u64,
        bytes: usize,
    ) -> Self {
        Self {
            core,
            partition,
            generation,
            bytes,
            uses_caches: true,
            fills_cache: true,
            offers_gaps: false,
            is_shared: false,
        }
    }

    pub(crate) fn over_gaps(self) -> Self {
        Self { offers_gaps: true, ..self }
    }

    /// Offers the entries `start..end` to `want` and returns those it takes; `None` when the log
    /// changed under the read, which then starts over.
    pub(crate) fn run(
        &self,
        start: Index,
        end: Index,
        want: impl FnMut(&Head) -> Want,
    ) -> Result<Option<Vec<Entry>>> {
        let Some(mut taken) = self.run_stored(start, end, want)? else { return Ok(None) };
        for at in 0..taken.len() {
            let entry = &mut taken[at];
            if entry.kind != EntryKind::Batch || !at_rest::is_compressed(&entry.payload) {
                continue;
            }
            match at_rest::expand(&entry.payload) {
                Ok(batch) => entry.payload = batch,
                Err(why) => {
                    let error = self.partition.corrupt(entry.index, format!("batch ({why})"));
                    self.core.corrupt_reads.note(&error);
                    taken.truncate(at);
                    return if taken.is_empty() { Err(error) } else { Ok(Some(taken)) };
                }
            }
        }
        Ok(Some(taken))
    }

    /// As [`Walk::run`], but batches that are compressed at rest stay so.
    pub(crate) fn run_stored(
        &self,
        start: Index,
        end: Index,
        mut want: impl FnMut(&Head) -> Want,
    ) -> Result<Option<Vec<Entry>>> {
        let mut taken = Vec::new();
        let mut at = start;
        loop {
            let state = self.partition.live()?;
            if state.generation != self.generation {
                return Ok(None);
            }
            let end = end.min(state.next_index());
            at = at.max(state.first);
            if at >= end {
                return Ok(Some(taken));
            }
            let cached_from = match self.uses_caches {
                true => state.tail.first(),
                false => state.tail.first_behind(state.written_seq).map(|entry| entry.index),
            };
            if let Some(entries) = state.tail.iter_from(at)
                && cached_from.is_some_and(|first| first <= at)
            {
                collect_cached(
                    entries.take_while(|entry| entry.index < end),
                    &mut want,
                    &mut taken,
                );
                return Ok(Some(taken));
            }
            let disk_end = cached_from.unwrap_or(end).min(end);
            drop(state);
            let next = match self.disk(at, disk_end, &mut want, &mut taken) {
                Err(error @ Error::Corrupt { index, .. }) => self.pass(index, error, &mut want),
                next => next,
            };
            if self.partition.live()?.generation != self.generation {
                return Ok(None);
            }
            match next {
                Ok(Next::At(next)) => at = next,
                Ok(Next::Enough) => return Ok(Some(taken)),
                Err(error @ Error::Corrupt { .. }) => {
                    self.core.corrupt_reads.note_fault(&error);
                    // What lies before the damage is whole; the next read begins at it.
                    return if taken.is_empty() { Err(error) } else { Ok(Some(taken)) };
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Records the damage at `index`, and returns `error` unless it is a gap that `want` does not need.
    fn pass(
        &self,
        index: Index,
        error: Error,
        want: &mut impl FnMut(&Head) -> Want,
    ) -> Result<Next> {
        let is_offered = self.locate(index)? && self.offers_gaps;
        let gap = if is_offered { self.gap_head(index)? } else { None };
        match gap.map(|gap| (want(&gap), gap.index)) {
            Some((Want::Skip, last)) => Ok(Next::At(Index(last.0 + 1))),
            Some((Want::Stop, _)) => Ok(Next::Enough),
            _ => Err(error),
        }
    }

    fn disk(
        &self,
        start: Index,
        end: Index,
        want: &mut impl FnMut(&Head) -> Want,
        taken: &mut Vec<Entry>,
    ) -> Result<Next> {
        let db = self.core.read()?;
        let mut at = start;
        for (segment, from, to) in self.partition.parts(start, end) {
            if from != at {
                return Err(self.partition.corrupt(at, "segment directory (gap)"));
            }
            // In this order: a read that holds SST files may wait at the gate again.
            let _sst_files = db.reserve_ssts(segment.bucket)?;
            let mut place = self.core.read_gate.enter(self.bytes.min(READ_AT_ONCE_MAX));
            let mut unread = Unread::default();
            let next =
                self.segment(&db, &segment, from..to, &mut place, want, (taken, &mut unread));
            self.read_batches(&db, segment.bucket, &unread, &mut place, taken)?;
            if next? == Next::Enough {
                return Ok(Next::Enough);
            }
            at = to;
        }
        if at == end {
            Ok(Next::At(end))
        } else {
            Err(self.partition.corrupt(at, "segment directory (incomplete)"))
        }
    }

    /// Fills in the batches that are in the payload file. On an error, only the entries before it stay in `taken`.
    fn read_batches(
        &self,
        db: &Db,
        bucket: BucketId,
        unread: &Unread,
        place: &mut Place<'_>,
        taken: &mut Vec<Entry>,
    ) -> Result<()> {
        // One batch says nothing about the distances between them.
        if self.is_shared && unread.pointers.len() != 1 {
            let is_interleaved = are_interleaved(&unread.pointers);
            self.partition.is_interleaved.store(is_interleaved, Ordering::Relaxed);
        }
        if unread.places.is_empty() {
            return Ok(());
        }
        let extents =
            (self.is_shared && !unread.is_suspect).then(|| self.core.read_cache.extents());
        let mut filled = 0;
        let read = self.payload_file(db, bucket).and_then(|file| {
            file.batches(&unread.pointers, extents, place, |batch| {
                taken[unread.places[filled]].payload = batch;
                filled += 1;
            })
        });
        read.map_err(|error| {
            let index = taken[unread.places[filled]].index;
            taken.truncate(unread.places[filled]);
            db.payloads.unreadable((self.partition.id, index), bucket, &error)
        })
    }

    fn segment(
        &self,
        db: &Db,
        segment: &Segment,
        range: std::ops::Range<Index>,
        place: &mut Place<'_>,
        want: &mut impl FnMut(&Head) -> Want,
        (taken, unread): (&mut Vec<Entry>, &mut Unread),
    ) -> Result<Next> {
        let mut rows = Rows::new(self, db, segment.bucket, range.clone());
        let mut copies = Copies::new(if self.is_shared { self.bytes } else { 0 });
        for index in (range.start.0..range.end.0).map(Index) {
            let Some(head) = rows.advance()?.filter(|head| head.index == index) else {
                let what = format!("entry (missing from {})", segment.bucket.family());
                return Err(self.partition.corrupt(index, what));
            };
            let (value, wanted) = (rows.value(), want(&head));
            if let Want::Take(part) | Want::Last(part) = wanted {
                let payload = match (record::body(value), part) {
                    (Body::Inline(_), _) if rows.is_suspect() => {
                        Bytes::copy_from_slice(kept(&head, part, &rows.payload(&head)?))
                    }
                    (Body::Inline(stored), _) => copies.of(kept(&head, part, stored)),
                    (Body::External(pointer), PayloadPart::Header) => {
                        Bytes::copy_from_slice(&pointer.header)
                    }
                    (Body::External(pointer), PayloadPart::Full) => {
                        unread.places.push(taken.len());
                        unread.pointers.push(pointer);
                        unread.is_suspect |= rows.is_suspect();
                        Bytes::new()
                    }
                };
                taken.push(head.entry(payload));
            }
            if matches!(wanted, Want::Last(_) | Want::Stop) {
                return Ok(Next::Enough);
            }
            place.read(value.len());
        }
        Ok(Next::At(range.end))
    }

    pub(super) fn payload_file<'db>(
        &self,
        db: &'db Db,
        bucket: BucketId,
    ) -> std::io::Result<Reader<'db>> {
        if self.uses_caches {
            db.payloads.reader(bucket)
        } else {
            db.payloads.uncached_reader(bucket)
        }
    }
}

fn collect_cached<'e>(
    entries: impl Iterator<Item = &'e Entry>,
    want: &mut impl FnMut(&Head) -> Want,
    taken: &mut Vec<Entry>,
) {
    for entry in entries {
        let head = Head::of(entry);
        let wanted = want(&head);
        match wanted {
            Want::Skip | Want::Stop => {}
            Want::Take(part) | Want::Last(part) => {
                taken.push(head.entry(entry.payload.slice_ref(kept(&head, part, &entry.payload))));
            }
        }
        if matches!(wanted, Want::Last(_) | Want::Stop) {
            return;
        }
    }
}

/// The part of an entry's stored payload that a read returns.
pub(crate) fn kept<'p>(head: &Head, part: PayloadPart, stored: &'p [u8]) -> &'p [u8] {
    match part {
        PayloadPart::Header if head.kind == EntryKind::Batch => {
            &stored[..batch::head_bytes(stored)]
        }
        PayloadPart::Header | PayloadPart::Full => stored,
    }
}
