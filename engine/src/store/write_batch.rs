//! Decodes a RocksDB write batch from a WAL file or a frame. RocksDB's own iterator stops at a range delete.
//!
//! Source: `db/write_batch.cc`.

use crate::encoding::entry::EntryKind;
use crate::encoding::record::{self, Body, Head};
use crate::encoding::{at_rest, keys};
use crate::ids::PartitionId;
use crate::store::db::log_file::{prefixed, varint};

const HEADER_BYTES: usize = 12;
const DELETE: u8 = 0;
const PUT: u8 = 1;
const DELETE_IN_FAMILY: u8 = 4;
const PUT_IN_FAMILY: u8 = 5;
const DELETE_RANGE_IN_FAMILY: u8 = 14;
const DELETE_RANGE: u8 = 15;

pub(crate) struct Put<'a> {
    pub(crate) family: u64,
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
}

/// The puts outside `default`, up to the first operation that does not decode.
pub(crate) fn puts(batch: &[u8]) -> impl Iterator<Item = Put<'_>> {
    operations(batch).filter_map(|(kind, put)| (kind == PUT_IN_FAMILY).then_some(put))
}

fn operations(batch: &[u8]) -> impl Iterator<Item = (u8, Put<'_>)> {
    let mut rest = batch.get(HEADER_BYTES..).unwrap_or_default();
    std::iter::from_fn(move || operation(&mut rest))
}

fn operation<'a>(rest: &mut &'a [u8]) -> Option<(u8, Put<'a>)> {
    let kind = *rest.split_off_first()?;
    let family = match kind {
        DELETE | PUT | DELETE_RANGE => 0,
        DELETE_IN_FAMILY | PUT_IN_FAMILY | DELETE_RANGE_IN_FAMILY => varint(rest)?,
        _ => return None,
    };
    let key = prefixed(rest)?;
    let value = if matches!(kind, DELETE | DELETE_IN_FAMILY) { &[] } else { prefixed(rest)? };
    Some((kind, Put { family, key, value }))
}

/// Whether a batch has as many operations as it states, and the record batches in it match their checksums.
pub(crate) fn is_sound(batch: &[u8]) -> bool {
    let count = u32::try_from(operations(batch).count()).unwrap_or(0).to_le_bytes();
    let is_intact = |Put { key, value, .. }| {
        let head = entry(key, value).map(|it| it.1).or(compacted(key, value).map(|it| it.1));
        head.is_none_or(|head| has_intact_batch(&head, value))
    };
    batch.get(8..HEADER_BYTES) == Some(&count) && puts(batch).all(is_intact)
}

/// The puts of the intact entries anywhere in the remains of a batch, encoded and decoded.
pub(crate) fn carve(mut remains: &[u8]) -> impl Iterator<Item = (&[u8], Put<'_>)> {
    std::iter::from_fn(move || {
        loop {
            let mut rest = remains;
            if let Some((PUT_IN_FAMILY, put)) = operation(&mut rest)
                && put.family > 0
                && intact_entry(put.key, put.value).is_some()
            {
                return remains.split_off(..remains.len() - rest.len()).zip(Some(put));
            }
            remains.split_off_first()?;
        }
    })
}

fn has_intact_batch(head: &Head, value: &[u8]) -> bool {
    let (EntryKind::Batch, Body::Inline(batch)) = (head.kind, record::body(value)) else {
        return true;
    };
    // No checksum covers the leader epoch.
    batch.get(12..16) == head.term.0.to_be_bytes().get(4..) && at_rest::verify(batch).is_ok()
}

/// As [`entry`], for bytes that no block checksum vouches for.
pub(crate) fn intact_entry(key: &[u8], value: &[u8]) -> Option<(PartitionId, Head)> {
    entry(key, value).filter(|(_, head)| has_intact_batch(head, value))
}

/// Decodes a row if it is a log entry, which its checksum proves.
pub(crate) fn entry(key: &[u8], value: &[u8]) -> Option<(PartitionId, Head)> {
    let id = PartitionId(u32::from_be_bytes(*key.first_chunk()?));
    Some((id, record::decode(id, keys::data_index(id, key)?, value).ok()?))
}

/// The same for a compacted batch.
pub(crate) fn compacted(key: &[u8], value: &[u8]) -> Option<(keys::Area, Head)> {
    let (area, last) = (keys::Area::of(key)?, keys::settled_offset(key)?);
    Some((area, record::decode(area.id, crate::ids::Index(last.0.cast_unsigned()), value).ok()?))
}
