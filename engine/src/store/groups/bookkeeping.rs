//! The rows of `meta` that every append overwrites and only a start reads: the ends and commit positions of logs, the usage and
//! file sizes of buckets, and the group number. The journal gets each version, and RocksDB only the last one before a checkpoint.
//!
//! Bound: two rows for each log and bucket that was written since the last checkpoint.

use std::collections::BTreeMap;

use rocksdb::WriteBatch;

use crate::store::db::Family;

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

    fn put(self, value: &[u8], meta: &Family<'_>, batch: &mut WriteBatch) {
        let bytes = self.0.to_be_bytes();
        batch.put_cf(meta, &bytes[..bytes[15].into()], value);
    }
}

/// What one write group does to these rows.
#[derive(Debug, Default)]
pub(crate) struct Changes(BTreeMap<Key, Option<Vec<u8>>>);

impl Changes {
    pub(crate) fn set(&mut self, key: &[u8], value: Vec<u8>) {
        self.0.insert(Key::new(key), Some(value));
    }

    /// Notes that the group puts or deletes the row directly, which supersedes all earlier versions.
    pub(crate) fn supersede(&mut self, key: &[u8]) {
        self.0.insert(Key::new(key), None);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The rows that RocksDB may have only an older version of.
#[derive(Debug, Default)]
pub(crate) struct Bookkeeping(BTreeMap<Key, Vec<u8>>);

impl Bookkeeping {
    /// Adds `changes` to the end of their group's batch.
    pub(crate) fn add(&mut self, changes: Changes, meta: &Family<'_>, batch: &mut WriteBatch) {
        for (key, value) in changes.0 {
            match value {
                Some(value) => {
                    key.put(&value, meta, batch);
                    self.0.insert(key, value);
                }
                None => _ = self.0.remove(&key),
            }
        }
    }

    /// The batch that brings RocksDB up to date.
    pub(crate) fn take(&mut self, meta: &Family<'_>) -> WriteBatch {
        let mut batch = WriteBatch::default();
        for (key, value) in std::mem::take(&mut self.0) {
            key.put(&value, meta, &mut batch);
        }
        batch
    }
}
