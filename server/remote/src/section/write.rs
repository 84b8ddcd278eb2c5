//! Encodes batches as sections, and sections as objects. Does no I/O, but checksums and compresses.

use std::mem::take;

use bytes::{BufMut, Bytes};
use jangbu_engine::Aborted;
use jangbu_engine::at_rest::LARGE_BATCH_BYTES;
use jangbu_engine::batch::Invalid;
use object_store::PutPayloadMut;
use prost::Message;

use super::{Batch, COMPRESSED_BYTES_MAX, placeholders};
use crate::proto::extent::Kind;
use crate::proto::{self, Extent, ObjectId, PartitionKey, section_index};
use crate::store::Payload;
use crate::{footer, names};

/// A block holds at most this much as consumers receive it, or a single batch.
pub const BLOCK_BYTES: usize = 1 << 20;
/// Larger buffers are shared instead of copied. Each costs a system call.
const COPIED_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadBatch {
    #[error(transparent)]
    Invalid(#[from] Invalid),
    #[error("the batch that ends at offset {end} does not follow offset {previous}")]
    OutOfOrder { end: i64, previous: i64 },
}

/// An encoded section that is in no object yet.
pub struct Section {
    /// Lacks the kind, the object and the position.
    pub extent: Extent,
    partition: PartitionKey,
    pieces: Vec<Bytes>,
}

pub struct SectionWriter {
    section: Section,
    index: proto::SectionIndex,
    /// The open block and its batches.
    block: section_index::Block,
    batches: Vec<Bytes>,
    /// The size of those that are small and uncompressed.
    small_bytes: usize,
}

impl SectionWriter {
    pub fn new(partition: PartitionKey, start: i64, uploaded_ms: i64) -> Self {
        let extent = Extent {
            start,
            end: start,
            max_timestamp: -1,
            retention_timestamp: -1,
            first_epoch: -1,
            last_epoch: -1,
            uploaded_ms,
            ..Extent::default()
        };
        Self {
            section: Section { extent, partition, pieces: Vec::new() },
            index: proto::SectionIndex::default(),
            block: section_index::Block::default(),
            batches: Vec::new(),
            small_bytes: 0,
        }
    }

    /// Adds a stamped batch in either stored form. Gaps are allowed, and the first batch may begin before the section.
    pub fn push(&mut self, stored: Bytes) -> Result<(), BadBatch> {
        let batch = Batch::parse(stored)?;
        let (start, end, header) = (batch.start(), batch.end(), batch.header);
        if end <= self.end() || (start < self.end() && !self.is_empty()) {
            return Err(BadBatch::OutOfOrder { end, previous: self.end() });
        }
        let bytes = header.batch_bytes as u64;
        if self.block.bytes + bytes > BLOCK_BYTES as u64 {
            self.close_block();
        }
        let (block, extent) = (&mut self.block, &mut self.section.extent);
        if self.batches.is_empty() {
            (block.start, block.max_timestamp) = (start, -1);
        }
        if self.index.epochs.last().is_none_or(|last| last.epoch != header.leader_epoch) {
            self.index.epochs.push(section_index::Epoch { epoch: header.leader_epoch, start });
        }
        let time = if header.max_timestamp < 0 { extent.uploaded_ms } else { header.max_timestamp };
        block.max_timestamp = block.max_timestamp.max(header.max_timestamp);
        block.retention_timestamp = block.retention_timestamp.max(time);
        block.bytes += bytes;
        block.raw_bytes += length(batch.stored.len() + 4);
        (block.end, extent.end) = (end, end);
        extent.bytes += bytes;
        if header.codec() == 0 && header.batch_bytes < LARGE_BATCH_BYTES {
            self.small_bytes += batch.stored.len();
        }
        self.batches.push(batch.stored);
        Ok(())
    }

    /// The offset after the last batch.
    pub fn end(&self) -> i64 {
        self.section.extent.end
    }

    /// The size of the batches as consumers receive them.
    pub fn bytes(&self) -> u64 {
        self.section.extent.bytes
    }

    /// The size of the blocks; the last one may still shrink.
    pub fn stored_bytes(&self) -> u64 {
        self.section.extent.stored_bytes + u64::from(self.block.raw_bytes)
    }

    pub fn is_empty(&self) -> bool {
        self.bytes() == 0
    }

    fn close_block(&mut self) {
        if self.batches.is_empty() {
            return;
        }
        let mut block = take(&mut self.block);
        let (batches, small) = (take(&mut self.batches), take(&mut self.small_bytes));
        for piece in encode_block(batches, block.raw_bytes as usize, small) {
            block.crc = crc32c::crc32c_append(block.crc, &piece);
            block.stored_bytes += length(piece.len());
            self.section.pieces.push(piece);
        }
        let extent = &mut self.section.extent;
        extent.stored_bytes += u64::from(block.stored_bytes);
        extent.max_timestamp = extent.max_timestamp.max(block.max_timestamp);
        extent.retention_timestamp = extent.retention_timestamp.max(block.retention_timestamp);
        self.index.blocks.push(block);
    }

    /// Ends the section at `end`, or after its last batch if that is later.
    pub fn finish(mut self, end: i64, aborted: &[Aborted]) -> Section {
        self.close_block();
        let Self { mut section, mut index, .. } = self;
        index.aborted.extend(aborted.iter().map(|aborted| section_index::Aborted {
            producer_id: aborted.producer_id,
            first: aborted.first.0,
            marker: aborted.marker.0,
            stable: aborted.stable.0,
        }));
        let (extent, encoded) = (&mut section.extent, index.encode_to_vec());
        if let (Some(first), Some(last)) = (index.epochs.first(), index.epochs.last()) {
            (extent.first_epoch, extent.last_epoch) = (first.epoch, last.epoch);
        }
        extent.end = extent.end.max(end);
        (extent.index_bytes, extent.index_crc) = (length(encoded.len()), crc32c::crc32c(&encoded));
        section.pieces.push(encoded.into());
        section
    }
}

fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("batches and indexes are smaller than 4 GiB")
}

/// Compresses a block that consists mostly of small batches, which cannot be compressed well one by one.
fn encode_block(batches: Vec<Bytes>, raw_bytes: usize, small: usize) -> Vec<Bytes> {
    let compresses = small >= raw_bytes / 2 && (512..=COMPRESSED_BYTES_MAX).contains(&raw_bytes);
    let is_shared = |bytes: &usize| !compresses && *bytes > COPIED_BYTES_MAX;
    let shared: usize = batches.iter().map(Bytes::len).filter(is_shared).sum();
    let mut buffer = bytes::BytesMut::with_capacity(raw_bytes - shared);
    let mut pieces = Vec::new();
    for stored in batches {
        buffer.put_u32(length(stored.len()));
        if is_shared(&stored.len()) {
            pieces.extend([buffer.split().freeze(), stored]);
        } else {
            buffer.put_slice(&stored);
        }
    }
    if compresses
        && let Ok(frame) = zstd::bulk::compress(&buffer, 1)
        && frame.len() < raw_bytes - raw_bytes / 8
    {
        return vec![frame.into_boxed_slice().into()];
    }
    pieces.push(buffer.freeze());
    pieces
}

/// What to pass to [`crate::Store::create`].
#[derive(Clone)]
pub struct Object {
    pub name: String,
    pub payload: Payload,
}

/// A segment of placeholders that stands for `lost`. The same arguments give the same bytes.
pub fn write_lost(partition: PartitionKey, lost: &Extent, id: ObjectId) -> (Extent, Object) {
    let mut section = SectionWriter::new(partition, lost.start, lost.uploaded_ms);
    for batch in placeholders(lost.start..lost.end, lost.last_epoch.max(0)) {
        section.push(batch).expect("placeholders are valid and in order");
    }
    let mut writer = ObjectWriter { id, ..ObjectWriter::new(Kind::Segment, id.birth) };
    (writer.add(section.finish(lost.end, &[])), writer.finish())
}

/// Builds a pack or a segment.
pub struct ObjectWriter {
    kind: Kind,
    id: ObjectId,
    payload: PutPayloadMut,
    footer: proto::Footer,
}

impl ObjectWriter {
    pub fn new(kind: Kind, birth: u64) -> Self {
        let (id, footer) = (names::new_id(birth), proto::Footer::default());
        Self { kind, id, payload: PutPayloadMut::new(), footer }
    }

    /// Appends a section. The extent is valid once the object has been created.
    pub fn add(&mut self, section: Section) -> Extent {
        let Section { extent, partition, pieces } = section;
        let extent = Extent { kind: self.kind.into(), position: self.stored_bytes(), ..extent };
        let is_copied = extent.stored_bytes <= COPIED_BYTES_MAX as u64;
        for piece in pieces.into_iter().filter(|piece| !piece.is_empty()) {
            if is_copied {
                self.payload.extend_from_slice(&piece);
            } else {
                self.payload.push(piece);
            }
        }
        let listed = proto::footer::Section { partition: Some(partition), extent: Some(extent) };
        self.footer.sections.push(listed);
        Extent { object: Some(self.id), ..extent }
    }

    pub fn stored_bytes(&self) -> u64 {
        self.payload.content_length() as u64
    }

    pub fn is_empty(&self) -> bool {
        self.footer.sections.is_empty()
    }

    pub fn finish(mut self) -> Object {
        self.payload.push(footer::seal(self.footer.encode_to_vec()));
        Object { name: names::data(self.kind, self.id), payload: self.payload.freeze() }
    }
}
