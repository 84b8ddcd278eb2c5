//! Notices keys of a listing that are in more than one partition, where a listed value may not be the newest.
//!
//! It remembers a hash of each key, for at most [`KEYS_MAX`] keys.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{BuildHasher, RandomState};

use jangbu_client::Received;
use jangbu_terminal::output::visible;

/// Keys that are remembered, in about 40 MB.
const KEYS_MAX: usize = 1_800_000;

/// The keys seen so far. A partition lists each key once, so a repeat comes from another partition.
#[derive(Debug, Default)]
pub(super) struct Spread {
    hasher: RandomState,
    /// By the hash of a key: the first partition that has it, and whether it was a value there.
    seen: HashMap<u64, (i32, bool)>,
    /// The first key that was seen twice, and its partitions.
    example: Option<(String, i32, i32)>,
    repeats: u64,
    is_full: bool,
}

impl Spread {
    /// Notes a listed record or tombstone.
    pub(super) fn note(&mut self, found: &Received) {
        let key = found.record.key.as_deref().unwrap_or_default();
        let (has_value, has_capacity) = (found.record.value.is_some(), self.seen.len() < KEYS_MAX);
        match self.seen.entry(self.hasher.hash_one(key)) {
            Entry::Occupied(first) if has_value || first.get().1 => {
                self.repeats += 1;
                let shown = || visible(&String::from_utf8_lossy(key));
                self.example.get_or_insert_with(|| (shown(), first.get().0, found.partition));
            }
            Entry::Occupied(_) => {}
            Entry::Vacant(place) if has_capacity => _ = place.insert((found.partition, has_value)),
            Entry::Vacant(_) => self.is_full = true,
        }
    }

    /// What the user should know about the listing, if anything.
    pub(super) fn warning(&self) -> Option<String> {
        let Some((key, first, second)) = &self.example else {
            return self.is_full.then(|| {
                format!(
                    "only the first {KEYS_MAX} keys were checked for duplicates across partitions"
                )
            });
        };
        let more = match self.repeats - 1 {
            0 => String::new(),
            count => format!(" ({count} more such cases)"),
        };
        Some(format!(
            "key {key} exists in partitions {first} and {second}{more}, so a listed value may be stale or deleted; \
             look up the key without --prefix for its latest value"
        ))
    }
}
