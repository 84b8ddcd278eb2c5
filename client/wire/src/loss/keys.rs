//! Counts what compaction would remove from one partition, given its committed records in order.
//!
//! Invariant: memory is bounded, since only a hash of each key is kept, and a [`Budget`] limits the records.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

/// What one check may still read. All records of a partition that exceeds it count as at risk.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    records: u64,
    bytes: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self { records: 200_000, bytes: 64 << 20 }
    }
}

impl Budget {
    /// Whether to read a partition with this many records, which are then used up.
    pub fn admit(&mut self, records: u64) -> bool {
        let fits = (1..=self.records).contains(&records) && self.bytes > 0;
        if fits {
            self.records -= records;
        }
        fits
    }
}

/// The latest state of each key.
#[derive(Debug, Default)]
pub struct Keys {
    hasher: RandomState,
    /// Whether the key's latest record is a tombstone.
    latest: HashMap<u64, bool>,
    records: u64,
}

impl Keys {
    /// Counts the next record, and returns whether the budget allows another.
    pub fn read(&mut self, key: Option<&[u8]>, value: Option<&[u8]>, budget: &mut Budget) -> bool {
        self.records += 1;
        if let Some(key) = key {
            self.latest.insert(self.hasher.hash_one(key), value.is_none());
        }
        let bytes = key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len);
        budget.bytes = budget.bytes.saturating_sub(bytes);
        budget.bytes > 0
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
