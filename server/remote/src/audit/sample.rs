//! Chooses the sections that a check reads. They have a fixed random order, so successive samples come to cover them all.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::{Lost, PARALLEL_READS, keep_unreadable};
use crate::catalog::Key;
use crate::proto::Extent;
use crate::section::BLOCK_BYTES;
use crate::{Result, Store, index, verify};

/// What a sample may read. Of a larger section it reads the first block.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    pub sections: usize,
    pub bytes: u64,
}

pub(super) struct Sample {
    from: u64,
    budget: Budget,
    /// By distance from `from`, with the bytes to read.
    chosen: BTreeMap<u64, (Key, Extent, u64)>,
    bytes: u64,
    /// The distance of the nearest section that was left out.
    end: u64,
}

impl Sample {
    pub(super) fn new(from: u64, budget: Budget) -> Self {
        Self { from, budget, chosen: BTreeMap::new(), bytes: 0, end: u64::MAX }
    }

    pub(super) fn offer(&mut self, key: Key, leaf: &Extent) {
        let place = index::id(leaf).nonce ^ leaf.position.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let distance = place.wrapping_sub(self.from);
        if distance >= self.end || self.chosen.contains_key(&distance) {
            return;
        }
        let is_whole = leaf.stored_bytes <= self.budget.bytes;
        let bytes = leaf.stored_bytes.min(if is_whole { u64::MAX } else { BLOCK_BYTES as u64 });
        self.chosen.insert(distance, (key, *leaf, bytes));
        self.bytes += bytes;
        while self.chosen.len() > self.budget.sections
            || self.bytes > self.budget.bytes && self.chosen.len() > 1
        {
            let Some((distance, (.., bytes))) = self.chosen.pop_last() else { break };
            (self.end, self.bytes) = (distance, self.bytes - bytes);
        }
    }

    /// The bytes read, where the next sample begins, and the sections that are unreadable.
    pub(super) async fn read(self, store: &Store) -> Result<(u64, u64, Vec<Lost>)> {
        let read = move |(key, extent, bytes): (Key, Extent, u64)| async move {
            let end = if bytes < extent.stored_bytes { extent.start + 1 } else { extent.end };
            let read = verify::check_leaf(store, Extent { end, ..extent }, false).await;
            let read = keep_unreadable(read)?;
            Ok(read.err().map(|error| Lost { key, extent, error }))
        };
        let reads = stream::iter(self.chosen.into_values()).map(read).buffered(PARALLEL_READS);
        let found: Result<Vec<_>> = reads.boxed().try_collect().await;
        Ok((self.bytes, self.from.wrapping_add(self.end), found?.into_iter().flatten().collect()))
    }
}
