//! Writes faulty entries again, from copies that match everything the log still knows about them.
//!
//! Invariants:
//! - Only entries inside a fault are replaced, and no file is patched: they go to another bucket, as in a relocation.
//! - The entries, the directory and the faults change in one write batch.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::locate::Met;
use super::{PartitionLog, wait};
use crate::encoding::at_rest;
use crate::encoding::batch::HEADER_BYTES;
use crate::encoding::entry::{Entry, EntryKind};
use crate::encoding::faults::Fault;
use crate::encoding::record::{self, Body, Head, RECORD_HEADER_BYTES};
use crate::error::Result;
use crate::state::Change;
use crate::state::command::{Op, Piece};

/// Bytes in one write batch, plus one entry.
const PIECE_BYTES: usize = 2 << 20;

/// What a repair has done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// Entries that are readable again.
    pub entries: u64,
    /// Their stored size.
    pub bytes: u64,
    /// Copies of faulty entries with the wrong term, offsets or CRC.
    pub rejected: u64,
}

impl Restored {
    pub(super) fn add(&mut self, other: Self) {
        self.entries += other.entries;
        self.bytes += other.bytes;
        self.rejected += other.rejected;
    }
}

/// An entry that is ready to be written.
pub(super) struct Sealed {
    pub(super) head: Head,
    value: Bytes,
}

impl Sealed {
    pub(super) fn is_placeholder(&self) -> bool {
        record::stored_batch(&self.value).is_some_and(super::give_up::is_placeholder)
    }

    /// Whether it can replace the damaged entry whose row has `head` and `value`.
    fn matches(&self, head: &Head, value: &[u8]) -> bool {
        let has_its_crc = match record::body(value) {
            Body::External(pointer) => {
                self.value[RECORD_HEADER_BYTES..].get(..HEADER_BYTES) == Some(&pointer.header[..])
            }
            Body::Inline(_) => true,
        };
        // Only batches are the same bytes on every replica, and only until they are given up.
        let is_comparable = self.head.kind == EntryKind::Batch && !self.is_placeholder();
        !is_comparable || (self.head == *head && has_its_crc)
    }
}

/// Whether `part` has offsets that it can have as a part of `whole`.
pub(super) fn fits(part: &Fault, whole: &Fault) -> bool {
    let (inner, outer) = (&part.offsets, &whole.offsets);
    (outer.start <= inner.start && inner.start <= inner.end && inner.end <= outer.end)
        && (part.entries.start > whole.entries.start || inner.start == outer.start)
        && (part.entries.end < whole.entries.end || inner.end == outer.end)
}

impl PartitionLog {
    /// Replaces faulty entries with the copies in `entries`, which ascend and may have gaps; durable on return. Copies of entries
    /// that are not faulty are ignored. Their `record_count` and `max_timestamp` are not used. Blocks.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Directory`], [`crate::Error::Closed`], [`crate::Error::Deleted`].
    pub fn restore(&self, entries: Vec<Entry>) -> Result<Restored> {
        let restored = self.replace(entries)?;
        let stats = &mut self.handle.core.corrupt_reads.repairs.lock().stats;
        stats.entries_repaired += restored.entries;
        stats.bytes_repaired += restored.bytes;
        Ok(restored)
    }

    pub(super) fn replace(&self, entries: impl IntoIterator<Item = Entry>) -> Result<Restored> {
        let (mut restored, mut run, mut bytes) = (Restored::default(), Vec::<Sealed>::new(), 0);
        for entry in entries {
            let follows = |last: &Sealed| {
                (last.head.index.0 + 1, last.head.next_offset())
                    == (entry.index.0, entry.base_offset)
            };
            if bytes >= PIECE_BYTES || !run.last().is_none_or(follows) {
                self.replace_run(&std::mem::take(&mut run), &mut restored)?;
                bytes = 0;
            }
            let Some(fault) = self.partition.live()?.faults.at(entry.index).cloned() else {
                continue;
            };
            match self.seal(entry).filter(|sealed| fits(&sealed.head.span(), &fault)) {
                Some(sealed) => {
                    bytes += sealed.value.len();
                    run.push(sealed);
                }
                None => restored.rejected += 1,
            }
        }
        self.replace_run(&run, &mut restored)?;
        Ok(restored)
    }

    /// `None` if `entry` has the wrong term or CRC.
    fn seal(&self, mut entry: Entry) -> Option<Sealed> {
        (entry.record_count, entry.max_timestamp) = match entry.kind {
            EntryKind::Batch => {
                let header = at_rest::verify(&entry.payload).ok()?;
                (header.offset_count(), header.max_timestamp)
            }
            EntryKind::Blank | EntryKind::Membership | EntryKind::Command => (0, -1),
        };
        let head = Head::of(&entry);
        (self.term_at(entry.index) == Some(entry.term))
            .then(|| Sealed { head, value: record::inline(self.id(), &head, &entry.payload) })
    }

    /// Writes consecutive entries, unless a surviving row contradicts one of them.
    fn replace_run(&self, run: &[Sealed], restored: &mut Restored) -> Result<()> {
        let Some((first, last)) = run.first().zip(run.last()) else { return Ok(()) };
        let (core, span) = (&self.handle.core, first.head.span().through(&last.head.span()));
        let (mut position, mut matches) = (None, true);
        let generation = self.partition.live()?.generation;
        self.walk(generation, 0).scan(span.entries.clone(), |met, at| {
            position.get_or_insert(at);
            if let Met::Row(head, rows) = met {
                let copy = run.partition_point(|sealed| sealed.head.index < head.index);
                matches &= run[copy].matches(&head, rows.value());
            }
            Ok(ControlFlow::Continue(()))
        })?;
        restored.rejected += if matches { 0 } else { run.len() as u64 };
        let Some(position) = position.filter(|_| matches) else { return Ok(()) };
        let mut piece = Piece::new(None, position);
        run.iter().for_each(|sealed| piece.push(&sealed.head, sealed.value.clone()));
        piece.rows = self.outdated_rows(run)?;
        for (segment, ..) in self.partition.parts(span.entries.start, span.entries.end) {
            core.close_bucket(segment.bucket);
        }
        let bytes = piece.bytes();
        wait(|done| {
            core.submit(&self.partition, bytes, Some(done), |state| {
                // By Raft's log matching, the last term vouches for the whole run, whatever happened to the log meanwhile.
                if !state.faults.covers(&span)
                    || state.term_at(last.head.index) != Some(last.head.term)
                {
                    return Ok(None);
                }
                restored.entries += run.len() as u64;
                restored.bytes += (bytes - run.len() * RECORD_HEADER_BYTES) as u64;
                piece.rows.extend(self.note_deleted_keys(state, run));
                piece.held = state.first..state.next_index();
                Ok(Some(Change {
                    op: Op::Relocate(piece),
                    seq: state.next_seq(),
                    cached: 0,
                    freed: 0,
                }))
            })
        })
    }
}
