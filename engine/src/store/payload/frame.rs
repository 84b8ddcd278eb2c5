//! A frame: what one write group appends to a payload file.
//!
//! ```text
//! 0 "jbfr" | 4 crc u32 | 8 opening u64 | 16 group u64 | 24 position u64 | 32 frame bytes u64 | 40 batches bytes u64
//! 48 rows bytes u64 | 56 batches, each behind its length u32 | rows | zeros up to a multiple of 4 KiB
//! ```
//! `rows` is the group's RocksDB write batch. The CRC covers bytes 8..56 and the rows; each batch has its own.
//!
//! A group that appends to several buckets writes a frame to each file. Only the last has the rows, and it is written after the
//! others are synced.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use bytes::Bytes;

use super::buffer::{BLOCK_BYTES, Buffer};
use super::{Payloads, Reader};
use crate::encoding::at_rest;
use crate::encoding::keys::BucketId;
use crate::encoding::record::Pointer;
use crate::encoding::rows::GroupRow;

const MAGIC: [u8; 4] = *b"jbfr";
const HEADER_BYTES: usize = 56;
const LENGTH_BYTES: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Header {
    group: GroupRow,
    position: u64,
    frame_bytes: u64,
    batches_bytes: u64,
    rows_bytes: u64,
}

impl Header {
    fn encode(&self, rows: &[u8]) -> [u8; HEADER_BYTES] {
        let Self { group, position, frame_bytes, batches_bytes, rows_bytes } = *self;
        let words = [group.opening, group.number, position, frame_bytes, batches_bytes, rows_bytes];
        let mut bytes = [0; HEADER_BYTES];
        bytes[..4].copy_from_slice(&MAGIC);
        bytes[8..].copy_from_slice(words.map(u64::to_be_bytes).as_flattened());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[8..]), rows);
        bytes[4..8].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    /// Decodes the fields. They are valid only if [`Header::encode`] reproduces `bytes`.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let word = |at: usize| Some(u64::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
        let header = Self {
            group: GroupRow { opening: word(8)?, number: word(16)? },
            position: word(24)?,
            frame_bytes: word(32)?,
            batches_bytes: word(40)?,
            rows_bytes: word(48)?,
        };
        let body_bytes = header.batches_bytes.checked_add(header.rows_bytes)?;
        let fits = body_bytes <= header.frame_bytes.checked_sub(HEADER_BYTES as u64)?;
        (bytes.starts_with(&MAGIC) && fits).then_some(header)
    }

    fn batches_position(&self) -> u64 {
        self.position + HEADER_BYTES as u64
    }
}

/// Whether a batch comes right after the one that ends at `end`.
pub(crate) fn follows(end: u64, batch: &Pointer) -> bool {
    batch.position.checked_sub(end) == Some(LENGTH_BYTES as u64)
}

/// A frame that is being assembled at the end of a bucket's file.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) bucket: BucketId,
    pub(crate) position: u64,
    file: File,
    batches: Vec<Bytes>,
    batches_bytes: u64,
}

impl Frame {
    pub(crate) fn begin(payloads: &Payloads, bucket: BucketId) -> io::Result<Self> {
        let file = payloads.writer(bucket)?;
        let position = payloads.size(bucket).unwrap_or(0).next_multiple_of(BLOCK_BYTES as u64);
        Ok(Self { bucket, position, file, batches: Vec::new(), batches_bytes: 0 })
    }

    /// Adds a batch in its stored form, and returns its position in the file.
    pub(crate) fn push(&mut self, batch: Bytes) -> u64 {
        let position = self.position + (HEADER_BYTES + LENGTH_BYTES) as u64 + self.batches_bytes;
        self.batches_bytes += (LENGTH_BYTES + batch.len()) as u64;
        self.batches.push(batch);
        position
    }

    /// Where the frame ends with space for `rows_bytes`.
    pub(crate) fn end(&self, rows_bytes: usize) -> u64 {
        let bytes = (HEADER_BYTES + rows_bytes) as u64 + self.batches_bytes;
        self.position + bytes.next_multiple_of(BLOCK_BYTES as u64)
    }

    /// Writes the frame up to `end`, which [`Frame::end`] gave for at least the size of `rows`.
    pub(crate) fn write(
        &self,
        payloads: &Payloads,
        (group, rows): (GroupRow, &[u8]),
        end: u64,
        buffer: &mut Buffer,
    ) -> io::Result<()> {
        assert!(end >= self.end(rows.len()), "the rows fit in the frame");
        fail::fail_point!("engine-frame-before-write", |_| Err(io::Error::other("injected")));
        let header = Header {
            group,
            position: self.position,
            frame_bytes: end - self.position,
            batches_bytes: self.batches_bytes,
            rows_bytes: rows.len() as u64,
        };
        let mut out =
            Output { file: &self.file, at: self.position, buffer: buffer.bytes(), used: 0 };
        out.put(&header.encode(rows))?;
        for batch in &self.batches {
            out.put(&u32::try_from(batch.len()).map_err(io::Error::other)?.to_be_bytes())?;
            out.put(batch)?;
        }
        out.put(rows)?;
        out.finish(end)?;
        payloads.set_size(self.bucket, end);
        Ok(())
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        fail::fail_point!("engine-frame-before-sync", |_| Err(io::Error::other("injected")));
        self.file.sync_data()?;
        fail::fail_point!("engine-frame-after-sync", |_| Err(io::Error::other("injected")));
        Ok(())
    }
}

/// Writes through an aligned buffer.
struct Output<'a> {
    file: &'a File,
    at: u64,
    buffer: &'a mut [u8],
    used: usize,
}

impl Output<'_> {
    fn put(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let piece;
            (piece, bytes) = bytes.split_at(bytes.len().min(self.buffer.len() - self.used));
            self.buffer[self.used..][..piece.len()].copy_from_slice(piece);
            self.used += piece.len();
            if self.used == self.buffer.len() {
                self.flush()?;
            }
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.write_all_at(&self.buffer[..self.used], self.at)?;
        self.at += std::mem::take(&mut self.used) as u64;
        Ok(())
    }

    fn finish(mut self, end: u64) -> io::Result<()> {
        while let left @ 1.. = end - self.at - self.used as u64 {
            let zeros = usize::try_from(left).map_or(BLOCK_BYTES, |left| left.min(BLOCK_BYTES));
            self.put(&[0; BLOCK_BYTES][..zeros])?;
        }
        self.flush()
    }
}

/// A frame in a file, with an intact header and intact rows.
#[derive(Debug)]
pub(super) struct Found {
    header: Header,
    pub(super) rows: Bytes,
}

impl Found {
    /// The frame at `position` of a file of `file_bytes`, if there is one.
    pub(super) fn read(file: &Reader, position: u64, file_bytes: u64) -> io::Result<Option<Self>> {
        let left = file_bytes.saturating_sub(position);
        if left < BLOCK_BYTES as u64 {
            return Ok(None);
        }
        let encoded = file.read(position, HEADER_BYTES)?;
        let is_here = |header: &Header| header.position == position && header.frame_bytes <= left;
        let Some(header) = Header::decode(&encoded).filter(is_here) else { return Ok(None) };
        let rows_bytes = usize::try_from(header.rows_bytes).map_err(io::Error::other)?;
        let rows = file.read(header.batches_position() + header.batches_bytes, rows_bytes)?;
        Ok((header.encode(&rows) == *encoded).then_some(Self { header, rows }))
    }

    pub(super) fn group(&self) -> GroupRow {
        self.header.group
    }

    pub(super) fn end(&self) -> u64 {
        self.header.position + self.header.frame_bytes
    }

    /// Whether every batch matches its checksum, which it need not if the write was interrupted.
    pub(super) fn is_complete(&self, file: &Reader) -> io::Result<bool> {
        let bytes = usize::try_from(self.header.batches_bytes).map_err(io::Error::other)?;
        let batches = file.read(self.header.batches_position(), bytes)?;
        let mut rest = &batches[..];
        while let Some((length, behind)) = rest.split_first_chunk::<LENGTH_BYTES>() {
            match behind.split_at_checked(u32::from_be_bytes(*length) as usize) {
                Some((batch, behind)) if at_rest::verify(batch).is_ok() => rest = behind,
                _ => return Ok(false),
            }
        }
        Ok(rest.is_empty())
    }
}
