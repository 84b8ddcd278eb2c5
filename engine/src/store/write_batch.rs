//! The encoding of a RocksDB write batch. RocksDB's own iterator stops at a range delete, and its encoder costs ten times as much.
//!
//! Source: `db/write_batch.cc`.

use jangbu_wire::varint::put_varint;

use crate::encoding::entry::EntryKind;
use crate::encoding::record::{self, Body, Head};
use crate::encoding::{at_rest, batch, keys};
use crate::ids::PartitionId;
use crate::store::db::log_file::{prefixed, varint};

pub(crate) const HEADER_BYTES: usize = 12;
/// An operation of this size ends before the records of an entry would begin.
const SMALL_BYTES: usize = record::RECORD_HEADER_BYTES + batch::HEADER_BYTES;
const DELETE: u8 = 0;
const PUT: u8 = 1;
const LOG_DATA: u8 = 3;
const DELETE_IN_FAMILY: u8 = 4;
const PUT_IN_FAMILY: u8 = 5;
const DELETE_RANGE_IN_FAMILY: u8 = 14;
const DELETE_RANGE: u8 = 15;
/// Deletes the empty key of a column family that does not exist. It takes a sequence number, and costs almost nothing.
pub(crate) const NO_OPERATION: [u8; 7] = [DELETE_IN_FAMILY, 0xff, 0xff, 0xff, 0xff, 7, 0];

pub(crate) struct Put<'a> {
    pub(crate) family: u64,
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
}

/// Encoded operations, without the header of a batch.
#[derive(Debug, Default)]
pub(crate) struct Operations {
    bytes: Vec<u8>,
    count: usize,
}

impl Operations {
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes);
    }

    /// `family` is the id of a column family other than `default`.
    pub(crate) fn put(&mut self, family: u64, key: &[u8], value: &[u8]) {
        self.bytes.push(PUT_IN_FAMILY);
        self.put_number(family);
        self.put_prefixed(key);
        self.put_prefixed(value);
        self.count += 1;
    }

    /// Adds bytes that take no sequence number, and that replay ignores.
    pub(crate) fn put_log_data(&mut self, data: &[u8]) {
        self.bytes.push(LOG_DATA);
        self.put_prefixed(data);
    }

    fn put_number(&mut self, number: u64) {
        match u8::try_from(number) {
            Ok(byte @ ..0x80) => self.bytes.push(byte),
            _ => put_varint(&mut self.bytes, number),
        }
    }

    fn put_prefixed(&mut self, bytes: &[u8]) {
        self.put_number(bytes.len() as u64);
        self.bytes.extend_from_slice(bytes);
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// The start of a batch of `count` operations.
pub(crate) fn header(sequence: u64, count: usize) -> [u8; HEADER_BYTES] {
    let count = u32::try_from(count).expect("RocksDB counts operations in 32 bits");
    let mut header = [0; HEADER_BYTES];
    header[..8].copy_from_slice(&sequence.to_le_bytes());
    header[8..].copy_from_slice(&count.to_le_bytes());
    header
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

/// A batch with [`NO_OPERATION`] for each operation that `is_left_out`, by its column family and sequence number. `None` if one does not
/// decode.
pub(crate) fn without(batch: &[u8], is_left_out: impl Fn(u64, u64) -> bool) -> Option<Vec<u8>> {
    let (header, mut rest) = batch.split_at_checked(HEADER_BYTES)?;
    let first = u64::from_le_bytes(*header.first_chunk()?);
    let count = u32::from_le_bytes(*header.last_chunk()?);
    let mut kept = header.to_vec();
    for sequence in first..first.checked_add(count.into())? {
        let before = rest;
        match is_left_out(operation(&mut rest)?.1.family, sequence) {
            true => kept.extend(NO_OPERATION),
            false => kept.extend_from_slice(&before[..before.len() - rest.len()]),
        }
    }
    // Its stamp.
    kept.extend_from_slice(rest);
    Some(kept)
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

/// The puts of the intact entries at the start of a damaged batch, encoded and decoded. They end where the size of an operation is in doubt,
/// because a record may contain bytes that look like a put.
pub(crate) fn carve(batch: &[u8]) -> Vec<(&[u8], Put<'_>)> {
    let (mut rest, mut found) = (batch.get(HEADER_BYTES..).unwrap_or_default(), Vec::new());
    loop {
        let before = rest;
        let Some((kind, Put { family, key, value })) = operation(&mut rest) else { return found };
        let encoded = &before[..before.len() - rest.len()];
        if kind == PUT_IN_FAMILY && family > 0 && intact_entry(key, value).is_some() {
            found.push((encoded, Put { family, key, value }));
        } else if !proves_size(key, value) && (key.is_empty() || encoded.len() > SMALL_BYTES) {
            return found;
        }
    }
}

/// Whether a row is an entry with the size that was written, whatever the state of its records.
pub(crate) fn proves_size(key: &[u8], value: &[u8]) -> bool {
    entry(key, value)
        .is_some_and(|(_, head)| !record::is_compressed(value) || has_intact_batch(&head, value))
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
    let (area, last) = (keys::Area::of(key)?, keys::compacted_offset(key)?);
    Some((area, record::decode(area.id, crate::ids::Index(last.0.cast_unsigned()), value).ok()?))
}

#[cfg(test)]
mod tests {
    use rocksdb::WriteBatch;

    use super::*;
    use crate::store::db::DB;

    #[test]
    fn operations_are_encoded_as_rocksdb_does() {
        let (dir, mut options) = (tempfile::tempdir().unwrap(), rocksdb::Options::default());
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        let db = DB::open_cf(&options, dir.path(), ["first"]).unwrap();
        let (mut own, mut expected) = (Operations::default(), WriteBatch::default());
        for value in [0, 127, 128, 20_000].map(|bytes| vec![7; bytes]) {
            own.put(1, b"key", &value);
            own.put_log_data(&value);
            expected.put_cf(&db.cf_handle("first").unwrap(), b"key", &value);
            expected.put_log_data(&value);
        }
        assert_eq!([&header(0, own.count()), own.bytes()].concat(), expected.data());
    }
}
