//! Verifies and decodes the index and the blocks of a section.

use std::fmt::Display;
use std::ops::Range;

use bytes::{Buf, Bytes};
use jangbu_boxed::boxed;
use jangbu_engine::{Aborted, Entry, EntryKind, Index, Offset, Term, at_rest};
use prost::Message;

use super::{Batch, COMPRESSED_BYTES_MAX};
use crate::proto::{self, Extent};
use crate::{Error, Result, Store, footer, names};

/// A section up to this size is read together with its index.
pub const SMALL_BYTES: u64 = 4 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block {
    pub start: i64,
    pub end: i64,
    /// From the start of the object.
    pub position: u64,
    pub stored_bytes: u32,
    /// The size before the block was compressed.
    pub raw_bytes: u32,
    /// The size of the batches as consumers receive them.
    pub bytes: u64,
    pub max_timestamp: i64,
    pub retention_timestamp: i64,
    crc: u32,
}

impl Block {
    /// Where it is in the object.
    pub fn range(&self) -> Range<u64> {
        self.position..self.position.saturating_add(self.stored_bytes.into())
    }
}

/// Describes the section as it was written, even if its extent has been trimmed since.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SectionIndex {
    /// Adjacent in the object, in the order of their offsets.
    pub blocks: Vec<Block>,
    pub aborted: Vec<Aborted>,
    /// Each leader epoch, and the offset of its first batch in this section.
    pub epochs: Vec<(i32, i64)>,
    object: String,
}

impl SectionIndex {
    #[boxed]
    pub async fn load(store: &Store, extent: &Extent) -> Result<Self> {
        Ok(Self::load_from(store, extent, extent.stored_bytes).await?.0)
    }

    /// Reads the section without its first `skipped` bytes. Also returns what precedes the index.
    pub(crate) async fn load_from(
        store: &Store,
        extent: &Extent,
        skipped: u64,
    ) -> Result<(Self, Bytes)> {
        let name = names::of(extent);
        let end = extent.position.checked_add(extent.stored_bytes);
        let end = end.and_then(|end| end.checked_add(extent.index_bytes.into()));
        let end = end.ok_or_else(|| store.damaged(&name, "invalid extent"))?;
        let mut blocks = store.get_range(&name, extent.position + skipped..end).await?;
        let index = blocks.split_off(blocks.len() - extent.index_bytes as usize);
        Ok((Self::parse(store, extent, &index)?, blocks))
    }

    /// Verifies and decodes the `extent.index_bytes` that follow the blocks.
    pub fn parse(store: &Store, extent: &Extent, bytes: &[u8]) -> Result<Self> {
        let name = names::of(extent);
        if crc32c::crc32c(bytes) != extent.index_crc {
            return Err(store.damaged(&name, "checksum mismatch in an index"));
        }
        let invalid = || store.damaged(&name, "invalid index");
        let index = proto::SectionIndex::decode(bytes).map_err(|_| invalid())?;
        let (mut blocks, mut position, mut end) = (Vec::new(), extent.position, 0);
        for block in index.blocks {
            if block.start < end || block.end <= block.start {
                return Err(invalid());
            }
            let block = Block {
                start: block.start,
                end: block.end,
                position,
                stored_bytes: block.stored_bytes,
                raw_bytes: block.raw_bytes,
                bytes: block.bytes,
                max_timestamp: block.max_timestamp,
                retention_timestamp: block.retention_timestamp,
                crc: block.crc,
            };
            (position, end) = (block.range().end, block.end);
            blocks.push(block);
        }
        if position - extent.position != extent.stored_bytes {
            return Err(invalid());
        }
        let aborted = index.aborted.iter().map(|aborted| Aborted {
            producer_id: aborted.producer_id,
            first: Offset(aborted.first),
            marker: Offset(aborted.marker),
            stable: Offset(aborted.stable),
        });
        let epochs = index.epochs.iter().map(|epoch| (epoch.epoch, epoch.start)).collect();
        Ok(Self { blocks, aborted: aborted.collect(), epochs, object: store.url_of(&name) })
    }

    /// The first block that ends after `offset`; the number of blocks if none does.
    pub fn find(&self, offset: i64) -> usize {
        self.blocks.partition_point(|block| block.end <= offset)
    }

    /// Downloads the blocks `numbers` with one request. They are not verified yet.
    #[boxed]
    pub async fn download(
        &self,
        store: &Store,
        extent: &Extent,
        numbers: Range<usize>,
    ) -> Result<Vec<Bytes>> {
        let ranges = self.blocks[numbers].iter().map(Block::range).collect();
        store.get_pieces(&names::of(extent), ranges).await
    }

    /// Divides the bytes of all blocks.
    pub fn split(&self, mut bytes: Bytes) -> Vec<Bytes> {
        let next = |block: &Block| bytes.split_to(bytes.len().min(block.stored_bytes as usize));
        self.blocks.iter().map(next).collect()
    }

    /// The batches of block `number`, from the bytes of its range. They share the buffer.
    pub fn decode(&self, number: usize, mut bytes: Bytes) -> Result<Vec<Batch>> {
        let block = self.blocks.get(number).ok_or_else(|| self.damaged(number, "no such block"))?;
        if bytes.len() != block.stored_bytes as usize || crc32c::crc32c(&bytes) != block.crc {
            return Err(self.damaged(number, "checksum mismatch"));
        }
        if block.raw_bytes != block.stored_bytes {
            let capacity = COMPRESSED_BYTES_MAX.min(block.raw_bytes as usize);
            let raw = zstd::bulk::decompress(&bytes, capacity);
            bytes = raw.map_err(|error| self.damaged(number, error))?.into();
        }
        let (mut batches, mut end, mut size) = (Vec::new(), block.start, 0);
        while !bytes.is_empty() {
            let length = bytes.try_get_u32().map_or(usize::MAX, |length| length as usize);
            if length > bytes.len() {
                return Err(self.damaged(number, "invalid batch length"));
            }
            let batch = Batch::parse(bytes.split_to(length));
            let batch = batch.map_err(|error| self.damaged(number, error))?;
            if batch.start() < end {
                return Err(self.damaged(number, "batches are out of order"));
            }
            (end, size) = (batch.end(), size + batch.header.batch_bytes as u64);
            batches.push(batch);
        }
        let is_oversized = batches.len() > 1 && size > COMPRESSED_BYTES_MAX as u64;
        if (end, size) != (block.end, block.bytes) || is_oversized {
            return Err(self.damaged(number, "the batches do not match the index"));
        }
        Ok(batches)
    }

    /// As [`SectionIndex::decode`], but as consumers receive them. Objects hold no Raft index, so it is 0.
    pub fn entries(&self, number: usize, bytes: Bytes) -> Result<Vec<Entry>> {
        let entry = |Batch { header, stored }: Batch| {
            Ok(Entry {
                index: Index(0),
                term: Term(u64::try_from(header.leader_epoch).unwrap_or(0)),
                kind: EntryKind::Batch,
                base_offset: header.base_offset,
                record_count: header.offset_count(),
                max_timestamp: header.max_timestamp,
                payload: at_rest::expand(&stored).map_err(|error| self.damaged(number, error))?,
            })
        };
        self.decode(number, bytes)?.into_iter().map(entry).collect()
    }

    fn damaged(&self, number: usize, reason: impl Display) -> Error {
        Error::Damaged { object: self.object.clone(), reason: format!("block {number}: {reason}") }
    }
}

/// Verifies the footer of a pack or a segment, which no other read needs.
#[boxed]
pub async fn check_footer(store: &Store, name: &str) -> Result<()> {
    let footer = proto::Footer::decode(footer::load(store, name).await?);
    footer.map(drop).map_err(|error| store.damaged(name, error))
}
