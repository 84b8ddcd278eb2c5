//! The rows of `meta` that every append overwrites and only a start reads: the ends and commit positions of logs, the usage and
//! file sizes of buckets, and the group number. The journal gets each version, and RocksDB only the last one before a checkpoint.
//!
//! Bound: two rows for each log and bucket that was written since the last checkpoint.

use std::collections::BTreeMap;
use std::ops::Range;

use rocksdb::WriteBatch;
use smallvec::SmallVec;

use crate::store::db::Family;
use crate::store::write_batch::Operations;

/// About the size of a row, encoded.
const ROW_BYTES: usize = 32;
/// The rows and the stamp that a group has beside those of its logs.
const GROUP_ROWS: usize = 6;

/// A key of up to 15 bytes and its length, which compare faster as one number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key(u128);

impl Key {
    fn new(key: &[u8]) -> Self {
        let mut bytes = [0; 16];
        bytes[..15][..key.len()].copy_from_slice(key);
        bytes[15] = key.len().to_le_bytes()[0];
        Self(u128::from_be_bytes(bytes))
    }

    fn with_bytes(self, work: impl FnOnce(&[u8])) {
        let bytes = self.0.to_be_bytes();
        work(&bytes[..bytes[15].into()]);
    }
}

/// What one write group does to these rows. The last change of a key counts.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// With the place of the value in `values`.
    rows: Vec<(Key, Option<Range<usize>>)>,
    values: Vec<u8>,
}

impl Changes {
    /// Makes space for a group of this many appends.
    pub(crate) fn reserve(&mut self, appends: usize) {
        let rows = 2 * appends + GROUP_ROWS;
        self.rows.reserve(rows);
        self.values.reserve(rows * ROW_BYTES);
    }

    pub(crate) fn set(&mut self, key: &[u8], value: &[u8]) {
        self.set_with(key, |out| out.extend_from_slice(value));
    }

    /// `encode` appends the value.
    pub(crate) fn set_with(&mut self, key: &[u8], encode: impl FnOnce(&mut Vec<u8>)) {
        let start = self.values.len();
        encode(&mut self.values);
        self.rows.push((Key::new(key), Some(start..self.values.len())));
    }

    /// Notes that the group puts or deletes the row directly, which supersedes all earlier versions.
    pub(crate) fn supersede(&mut self, key: &[u8]) {
        self.rows.push((Key::new(key), None));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }
}

/// The rows that RocksDB may have only an older version of. Those of a log are short, and lie in the nodes of the map.
#[derive(Debug, Default)]
pub(crate) struct Bookkeeping(BTreeMap<Key, SmallVec<[u8; 24]>>);

impl Bookkeeping {
    /// Adds `changes` to the end of their group's batch. `meta` is the id of that column family.
    pub(crate) fn add(&mut self, mut changes: Changes, meta: u64, batch: &mut Operations) {
        batch.reserve((changes.rows.len() + GROUP_ROWS) * ROW_BYTES);
        changes.rows.sort_by_key(|(key, _)| *key);
        for (key, value) in changes.rows.chunk_by(|a, b| a.0 == b.0).filter_map(<[_]>::last) {
            let Some(value) = value.clone().map(|range| &changes.values[range]) else {
                self.0.remove(key);
                continue;
            };
            key.with_bytes(|key| batch.put(meta, key, value));
            let kept = self.0.entry(*key).or_default();
            kept.clear();
            kept.extend_from_slice(value);
        }
    }

    /// The batch that brings RocksDB up to date.
    pub(crate) fn take(&mut self, meta: &Family<'_>) -> WriteBatch {
        let mut batch = WriteBatch::default();
        for (key, value) in std::mem::take(&mut self.0) {
            key.with_bytes(|key| batch.put_cf(meta, key, value));
        }
        batch
    }
}
