//! Finds intact copies of entries in this replica, for the repair of another one or of itself.
//!
//! Invariant: every batch that leaves here has just matched its CRC. The recorded faults are not trusted for that.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;

use super::PartitionLog;
use super::cursor::Rows;
use super::restore::Restored;
use crate::encoding::at_rest;
use crate::encoding::batch::{self, Header};
use crate::encoding::entry::{Entry, EntryKind};
use crate::encoding::keys::BucketId;
use crate::encoding::record::{self, Body, RECORD_HEADER_BYTES};
use crate::error::Result;
use crate::ids::Index;
use crate::store::db::Db;
use crate::store::payload::recovery;
use crate::store::write_batch;

/// What a local repair holds in memory.
const STEP_BYTES: usize = 4 << 20;

/// What a replica has at some indexes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Donation {
    /// A verified entry, in its stored form.
    Intact(Entry),
    /// Entries that it holds and cannot read.
    Faulty(Range<Index>),
    /// Indexes before its first entry.
    Purged(Range<Index>),
    /// Indexes after its last entry.
    Absent(Range<Index>),
}

/// The donations of one call.
struct Collected {
    donations: Vec<Donation>,
    next: Index,
    bytes_left: usize,
}

impl Collected {
    /// Adds the entries up to `end` as faulty.
    fn skip_to(&mut self, end: Index) {
        match self.donations.last_mut() {
            _ if end <= self.next => return,
            Some(Donation::Faulty(range)) => range.end = end,
            _ => self.donations.push(Donation::Faulty(self.next..end)),
        }
        self.next = end;
    }

    /// Adds the next entry, for which `bytes` were read.
    fn push(&mut self, entry: Option<Entry>, bytes: usize) {
        self.bytes_left = self.bytes_left.saturating_sub(RECORD_HEADER_BYTES + bytes);
        let end = Index(self.next.0 + 1);
        match entry {
            Some(entry) => self.donations.push(Donation::Intact(entry)),
            None => self.skip_to(end),
        }
        self.next = end;
    }
}

impl PartitionLog {
    /// What this replica has of `entries`, in order and without a gap. It ends with the entry that reaches `bytes_max`. Damage that
    /// it meets is recorded. Blocks.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Directory`], [`crate::Error::Closed`], [`crate::Error::Deleted`].
    pub fn donate(&self, entries: Range<Index>, bytes_max: usize) -> Result<Vec<Donation>> {
        self.check_open()?;
        loop {
            let generation = self.partition.live()?.generation;
            let mut out = Collected {
                donations: Vec::new(),
                next: entries.start,
                bytes_left: bytes_max.max(1),
            };
            while out.next < entries.end && out.bytes_left > 0 {
                self.donate_next(generation, entries.end, &mut out)?;
            }
            if self.partition.live()?.generation != generation {
                continue;
            }
            for donation in &out.donations {
                if let Donation::Faulty(range) = donation {
                    self.walk(generation, 0).locate(range.start)?;
                }
            }
            return Ok(out.donations);
        }
    }

    /// A damaged batch with its offsets, but without records or a producer, for a replay that has to pass it. `None` unless its
    /// row still shows a batch outside any transaction. Blocks.
    ///
    /// # Errors
    /// As [`PartitionLog::donate`].
    pub fn outline(&self, index: Index) -> Result<Option<Entry>> {
        let (generation, end) =
            (self.partition.live()?.generation, Index(index.0.saturating_add(1)));
        let (walk, db) = (self.walk(generation, 0), self.handle.core.read()?);
        let Some((segment, ..)) = self.partition.parts(index, end).into_iter().next() else {
            return Ok(None);
        };
        let _sst_files = db.reserve_ssts(segment.bucket)?;
        let mut rows = Rows::new(&walk, &db, segment.bucket, index..end);
        let Some(head) = rows.advance()?.filter(|head| head.kind == EntryKind::Batch) else {
            return Ok(None);
        };
        let Body::Inline(stored) = record::body(rows.value()) else { return Ok(None) };
        let is_plain = Header::parse_prefix(stored).is_ok() && !batch::is_transactional(stored);
        let offsets =
            i32::try_from(head.next_offset().0 - head.base_offset.0).ok().filter(|_| is_plain);
        Ok(offsets.map(|offsets| head.entry(Bytes::copy_from_slice(&batch::placeholder(offsets)))))
    }

    fn donate_next(&self, generation: u64, end: Index, out: &mut Collected) -> Result<()> {
        let (state, at) = (self.partition.live()?, out.next);
        let (first, next) = (state.first, state.next_index());
        let (cached, cached_from) = (state.tail.get(at).cloned(), state.tail.first());
        drop(state);
        let is_intact = |entry: &Entry| {
            entry.kind != EntryKind::Batch || at_rest::verify(&entry.payload).is_ok()
        };
        if at < first {
            out.next = first.min(end);
            out.donations.push(Donation::Purged(at..out.next));
        } else if at >= next {
            out.next = end;
            out.donations.push(Donation::Absent(at..end));
        } else if let Some(entry) = cached.filter(is_intact) {
            let bytes = entry.payload.len();
            out.push(Some(entry), bytes);
        } else {
            let end = cached_from.unwrap_or(next).clamp(Index(at.0 + 1), end);
            self.donate_stored(generation, end, out)?;
        }
        Ok(())
    }

    fn donate_stored(&self, generation: u64, end: Index, out: &mut Collected) -> Result<()> {
        let (walk, db) = (self.walk(generation, out.bytes_left), self.handle.core.read()?);
        for (segment, from, to) in self.partition.parts(out.next, end) {
            let _sst_files = db.reserve_ssts(segment.bucket)?;
            let mut rows = Rows::new(&walk, &db, segment.bucket, from..to);
            while let Some(head) = rows.advance()? {
                let payload = rows.intact_payload(&head)?;
                let bytes = payload.as_ref().map_or(head.payload_bytes, Bytes::len);
                out.skip_to(head.index);
                out.push(payload.map(|payload| head.entry(payload)), bytes);
                if out.bytes_left == 0 {
                    return Ok(());
                }
            }
        }
        out.skip_to(end);
        Ok(())
    }

    /// Repairs faults from what this node has: its caches, and reads that succeed again. If a fault outlasts one call, the next also
    /// searches the frames of payload files for lost rows, which is slower than asking a peer. Blocks.
    ///
    /// # Errors
    /// As [`PartitionLog::donate`].
    pub fn repair_locally(&self) -> Result<Restored> {
        let mut state = self.partition.live()?;
        state.local_repairs = state.local_repairs.saturating_add(1);
        let searches_frames = state.local_repairs == 2;
        drop(state);
        self.salvage(searches_frames)
    }

    pub(super) fn salvage(&self, searches_frames: bool) -> Result<Restored> {
        let mut restored = Restored::default();
        for mut range in self.faults().entries.into_iter().map(|fault| fault.entries) {
            while !range.is_empty() {
                let mut intact = Vec::new();
                for donation in self.donate(range.clone(), STEP_BYTES)? {
                    match donation {
                        Donation::Intact(entry) => {
                            range.start = Index(entry.index.0 + 1);
                            intact.push(entry);
                        }
                        Donation::Faulty(at) | Donation::Purged(at) | Donation::Absent(at) => {
                            range.start = at.end
                        }
                    }
                }
                restored.add(self.restore(intact)?);
            }
        }
        let faults = self.faults().entries.into_iter().filter(|_| searches_frames);
        let parts = faults.flat_map(|at| self.partition.parts(at.entries.start, at.entries.end));
        for bucket in parts.map(|(segment, ..)| segment.bucket).collect::<BTreeSet<_>>() {
            self.salvage_frames(&*self.handle.core.read()?, bucket, &mut restored)?;
        }
        Ok(restored)
    }

    /// Restores faulty entries from the copies of their rows that the frames of a bucket's payload file hold.
    fn salvage_frames(&self, db: &Db, bucket: BucketId, restored: &mut Restored) -> Result<()> {
        let Ok(file) = db.payloads.reader(bucket) else { return Ok(()) };
        let (faults, mut found, mut bytes) = (self.faults(), BTreeMap::new(), 0);
        recovery::all_rows(&db.payloads, bucket, |rows| {
            for put in write_batch::puts(rows) {
                let Some((id, head)) = write_batch::entry(put.key, put.value) else { continue };
                if id != self.id()
                    || faults.at(head.index).is_none()
                    || self.term_at(head.index) != Some(head.term)
                {
                    continue;
                }
                let payload = match record::body(put.value) {
                    Body::Inline(payload) => Some(Bytes::copy_from_slice(payload)),
                    Body::External(pointer) => file.batch(&pointer).ok(),
                };
                bytes += RECORD_HEADER_BYTES + head.payload_bytes;
                found.extend(payload.map(|payload| (head.index, head.entry(payload))));
            }
            if bytes >= STEP_BYTES {
                restored.add(self.restore(std::mem::take(&mut found).into_values().collect())?);
                bytes = 0;
            }
            Ok(())
        })?;
        restored.add(self.restore(found.into_values().collect())?);
        Ok(())
    }
}
