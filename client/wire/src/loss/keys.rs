//! Counts what compaction would remove from one partition, given its committed records in order.
//!
//! Invariant: memory is bounded, since only a hash of each key is kept, and callers read at most [`Keys::RECORDS_MAX`] records.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

/// The latest state of each key.
#[derive(Debug, Default)]
pub struct Keys {
    hasher: RandomState,
    /// Whether the key's latest record is a tombstone.
    latest: HashMap<u64, bool>,
    records: u64,
}

impl Keys {
    /// The records that one check reads. Beyond that, all records of a partition count as at risk.
    pub const RECORDS_MAX: u64 = 200_000;
    /// The bytes that one check reads.
    pub const BYTES_MAX: u64 = 64 << 20;

    /// Counts the next record.
    pub fn add(&mut self, key: Option<&[u8]>, is_tombstone: bool) {
        self.records += 1;
        if let Some(key) = key {
            self.latest.insert(self.hasher.hash_one(key), is_tombstone);
        }
    }

    /// All records but the latest value of each key.
    pub fn removable(&self) -> u64 {
        self.records - self.latest.len() as u64 + self.tombstones()
    }

    /// The keys whose latest record is a tombstone.
    pub fn tombstones(&self) -> u64 {
        self.latest.values().filter(|is_tombstone| **is_tombstone).count() as u64
    }
}
