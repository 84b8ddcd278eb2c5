//! Decodes a RocksDB write batch from a WAL file or a frame. RocksDB's own iterator stops at a range delete.
//!
//! Source: `db/write_batch.cc`.

use std::ops::Range;

use crate::encoding::keys;
use crate::encoding::record::{self, Head};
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

/// The sequence numbers of a batch in the WAL.
pub(crate) fn sequences(batch: &[u8]) -> Option<Range<u64>> {
    let (first, rest) = batch.split_first_chunk()?;
    let (first, count) = (u64::from_le_bytes(*first), u32::from_le_bytes(*rest.first_chunk()?));
    Some(first..first.checked_add(count.into())?)
}

/// The puts outside `default`, up to the first operation that does not decode.
pub(crate) fn puts(batch: &[u8]) -> impl Iterator<Item = Put<'_>> {
    let mut rest = batch.get(HEADER_BYTES..).unwrap_or_default();
    std::iter::from_fn(move || {
        loop {
            let kind = *rest.split_off_first()?;
            let family = match kind {
                DELETE | PUT | DELETE_RANGE => 0,
                DELETE_IN_FAMILY | PUT_IN_FAMILY | DELETE_RANGE_IN_FAMILY => varint(&mut rest)?,
                _ => return None,
            };
            let key = prefixed(&mut rest)?;
            if !matches!(kind, DELETE | DELETE_IN_FAMILY) {
                let value = prefixed(&mut rest)?;
                if kind == PUT_IN_FAMILY {
                    return Some(Put { family, key, value });
                }
            }
        }
    })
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
