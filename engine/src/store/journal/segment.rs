//! The files of the journal, and the buffer through which records reach the active one.
//!
//! Writes cover whole pages, so they repeat the records in the last one. That relies on atomic sector writes.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::OFlags;

use crate::platform::DIRECT;
use crate::store::db::log_file::{self, BLOCK_BYTES, RECYCLABLE_HEADER_BYTES as HEADER_BYTES};
use crate::store::payload::buffer::{BLOCK_BYTES as PAGE_BYTES, Buffer};

/// Not zero: recovery skips zeros, and would continue behind a write that a power failure has lost.
const FILLER: u8 = 0xff;
/// A spare is written in pieces of this size, because a sync waits for the one in progress.
const PREFILL_PIECE_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct Segment {
    pub(super) number: u64,
    /// The size that the file had when it became this segment.
    pub(super) prefilled_bytes: u64,
    file: File,
    /// The same file, opened for direct I/O if that is used.
    direct: Option<File>,
}

fn open(path: &Path, is_direct: bool) -> io::Result<File> {
    let flags = if is_direct { DIRECT } else { OFlags::empty() };
    let mut options = File::options();
    options.write(true).create(true).truncate(false).custom_flags(flags.bits().cast_signed());
    options.open(path)
}

/// Writes and syncs a file of filler with at least `bytes`, and returns its size.
pub(super) fn prefill(path: &Path, bytes: u64, is_direct: bool) -> io::Result<u64> {
    let (file, mut buffer) = (open(path, is_direct)?, Buffer::new()?);
    let piece = &mut buffer.bytes()[..PREFILL_PIECE_BYTES];
    piece.fill(FILLER);
    (0..bytes).step_by(piece.len()).try_for_each(|at| file.write_all_at(piece, at))?;
    file.sync_all()?;
    Ok(bytes.next_multiple_of(piece.len() as u64))
}

impl Segment {
    pub(super) fn create(store: &Path, number: u64, is_direct: bool) -> io::Result<Self> {
        Self::open(&log_file::wal_path(store, number), (number, 0), is_direct)
    }

    /// Renames a spare of `bytes`.
    pub(super) fn reuse(
        (spare, bytes): (&Path, u64),
        number: u64,
        is_direct: bool,
    ) -> io::Result<Self> {
        let segment = Self::open(spare, (number, bytes), is_direct)?;
        fs::rename(spare, log_file::wal_path(&spare.with_file_name(""), number))?;
        Ok(segment)
    }

    fn open(path: &Path, (number, bytes): (u64, u64), is_direct: bool) -> io::Result<Self> {
        let (file, direct) = (open(path, false)?, is_direct.then(|| open(path, true)));
        Ok(Self { number, prefilled_bytes: bytes, file, direct: direct.transpose()? })
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()?;
        fail::fail_point!(&format!("engine-journal-synced-{}", self.number));
        Ok(())
    }
}

/// The end of the active segment.
#[derive(Debug)]
pub(super) struct Tail {
    pub(super) segment: Arc<Segment>,
    /// Whether writes go through the page cache.
    pub(super) is_buffered: bool,
    buffer: Buffer,
    /// The position of the buffer in the file, at the start of a page.
    start: u64,
    used: usize,
    /// Whether the file lacks some of the buffer.
    is_dirty: bool,
}

impl Tail {
    pub(super) fn new(segment: Segment) -> io::Result<Self> {
        let (segment, buffer) = (Arc::new(segment), Buffer::new()?);
        Ok(Self { segment, is_buffered: false, buffer, start: 0, used: 0, is_dirty: false })
    }

    /// Continues in `segment`, and returns the previous one, which must have been written.
    pub(super) fn switch(&mut self, segment: Segment) -> Arc<Segment> {
        assert!(!self.is_dirty, "the previous segment is complete");
        (self.start, self.used) = (0, 0);
        std::mem::replace(&mut self.segment, Arc::new(segment))
    }

    /// The position behind the last record.
    pub(super) fn end(&self) -> u64 {
        self.start + self.used as u64
    }

    pub(super) fn file_bytes(&self) -> u64 {
        (self.start + self.padded() as u64).max(self.segment.prefilled_bytes)
    }

    /// The records in the buffer, and enough filler to cover the place of the next header.
    fn padded(&self) -> usize {
        (self.used + HEADER_BYTES).next_multiple_of(PAGE_BYTES)
    }

    /// Adds one record, which consists of `parts`. Writes whenever the buffer is full.
    pub(super) fn append<const N: usize>(&mut self, mut parts: [&[u8]; N]) -> io::Result<()> {
        let mut is_first = true;
        while let left @ 1.. = parts.iter().map(|part| part.len()).sum() {
            if self.buffer.bytes().len() - self.used < 2 * BLOCK_BYTES {
                self.write()?;
            }
            let in_block = usize::try_from(self.end() % BLOCK_BYTES as u64).unwrap_or_default();
            let (free_bytes, rest) =
                (BLOCK_BYTES - in_block, &mut self.buffer.bytes()[self.used..]);
            self.is_dirty = true;
            if free_bytes < HEADER_BYTES {
                rest[..free_bytes].fill(0);
                self.used += free_bytes;
                continue;
            }
            let fragment = &mut rest[..free_bytes.min(HEADER_BYTES + left)];
            let mut at = HEADER_BYTES;
            for part in &mut parts {
                let taken;
                (taken, *part) = part.split_at(part.len().min(fragment.len() - at));
                fragment[at..][..taken.len()].copy_from_slice(taken);
                at += taken.len();
            }
            log_file::seal(fragment, self.segment.number, is_first, at == HEADER_BYTES + left);
            (self.used, is_first) = (self.used + at, false);
        }
        Ok(())
    }

    pub(super) fn write(&mut self) -> io::Result<()> {
        if !self.is_dirty {
            return Ok(());
        }
        let (padded, segment) = (self.padded(), &self.segment);
        let bytes = &mut self.buffer.bytes()[..padded];
        bytes[self.used..].fill(FILLER);
        let file = segment.direct.as_ref().filter(|_| !self.is_buffered).unwrap_or(&segment.file);
        file.write_all_at(bytes, self.start)?;
        let complete = self.used - self.used % PAGE_BYTES;
        bytes.copy_within(complete..self.used, 0);
        (self.start, self.used) = (self.start + complete as u64, self.used - complete);
        self.is_dirty = false;
        Ok(())
    }

    /// Cuts the file behind its last record.
    pub(super) fn trim(&mut self) -> io::Result<()> {
        self.write()?;
        self.segment.file.set_len(self.end())
    }
}
