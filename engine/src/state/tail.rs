//! The newest entries of one partition, in memory.
//!
//! Invariants:
//! - Indexes are contiguous and the last one is the log's last, unless the tail is empty.
//! - An entry leaves at the front only after RocksDB has it, or when the log forgets it.

use std::collections::VecDeque;

use crate::encoding::entry::Entry;
use crate::encoding::record::{self, RECORD_HEADER_BYTES};
use crate::ids::{Index, Offset};

/// What an entry costs beside its buffer: its place in a queue that is half empty, and the buffer's reference count.
const ENTRY_BYTES: usize = 2 * size_of::<Cached>() + 48;
/// From this size class on, jemalloc adds a page to each allocation.
const LARGE_CLASS_BYTES: usize = 16 << 10;
const PAGE_BYTES: usize = 4 << 10;

#[derive(Debug)]
struct Cached {
    entry: Entry,
    /// The command that brought it.
    seq: u64,
}

/// The newest entries of one partition, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    entries: VecDeque<Cached>,
}

/// The memory that jemalloc takes for `bytes`. It has four size classes for each power of two.
fn allocated(bytes: usize) -> usize {
    let class = bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(16));
    if class < LARGE_CLASS_BYTES { class } else { class + PAGE_BYTES }
}

fn cost(entry: &Entry) -> usize {
    allocated(RECORD_HEADER_BYTES + entry.payload.len()) + ENTRY_BYTES
}

/// Frees the capacity that a queue no longer needs, and all of it when the queue is empty.
pub(super) fn shrink<T>(queue: &mut VecDeque<T>) {
    if queue.len() < queue.capacity().div_ceil(4) {
        queue.shrink_to(queue.len() * 2);
    }
}

impl Tail {
    /// Adds `entry`, brought by command `seq`; returns the bytes it takes.
    pub(crate) fn push(&mut self, entry: Entry, seq: u64) -> usize {
        if let Some(last) = self.last() {
            assert_eq!(entry.index.0, last.index.0 + 1, "cached indexes are consecutive");
            assert_eq!(entry.base_offset, last.next_offset(), "cached offsets are consecutive");
        }
        let bytes = cost(&entry);
        self.entries.push_back(Cached { entry, seq });
        bytes
    }

    /// The newest entry held.
    pub(crate) fn last(&self) -> Option<&Entry> {
        self.entries.back().map(|cached| &cached.entry)
    }

    /// Index of the oldest entry held.
    pub(crate) fn first(&self) -> Option<Index> {
        self.entries.front().map(|cached| cached.entry.index)
    }

    /// The offset from which on batches are held.
    pub(crate) fn first_offset(&self) -> Option<Offset> {
        self.entries.front().map(|cached| cached.entry.base_offset)
    }

    /// The first offset of what commands behind `seq` brought, if they brought any.
    pub(crate) fn first_offset_behind(&self, seq: u64) -> Option<Offset> {
        self.first_behind(seq).map(|entry| entry.base_offset)
    }

    /// The first entry that a command behind `seq` brought.
    pub(crate) fn first_behind(&self, seq: u64) -> Option<&Entry> {
        let at = self.entries.partition_point(|cached| cached.seq <= seq);
        self.entries.get(at).map(|cached| &cached.entry)
    }

    /// The entry at `index`, if it is held.
    pub(crate) fn get(&self, index: Index) -> Option<&Entry> {
        self.iter_from(index)?.next()
    }

    /// The entries from `index` on, if it is held.
    pub(crate) fn iter_from(&self, index: Index) -> Option<impl Iterator<Item = &Entry>> {
        let skip = usize::try_from(index.0.checked_sub(self.first()?.0)?).ok()?;
        if skip >= self.entries.len() {
            return None;
        }
        Some(self.entries.range(skip..).map(|cached| &cached.entry))
    }

    /// Index of the first entry that ends behind `offset`, if all from `offset` on are held.
    pub(crate) fn find(&self, offset: Offset) -> Option<Index> {
        if self.first_offset()? > offset {
            return None;
        }
        let at = self.entries.partition_point(|cached| cached.entry.next_offset() <= offset);
        self.entries.get(at).map(|cached| cached.entry.index)
    }

    /// The bytes that a read of `bytes_max` from `offset` has to decompress.
    pub(crate) fn expanded_bytes(&self, offset: Offset, bytes_max: usize) -> usize {
        let entries = self.find(offset).and_then(|index| self.iter_from(index));
        let (mut read, mut expanded) = (0, 0);
        for entry in entries.into_iter().flatten() {
            let bytes = record::payload_bytes(entry.kind, &entry.payload);
            if read > 0 && read + bytes > bytes_max {
                break;
            }
            read += bytes;
            expanded += if bytes > entry.payload.len() { bytes } else { 0 };
        }
        expanded
    }

    /// Drops entries after `last`; returns the bytes freed.
    pub(crate) fn truncate_after(&mut self, last: Option<Index>) -> usize {
        let mut freed = 0;
        while let Some(cached) = self.entries.back() {
            if last.is_some_and(|last| cached.entry.index <= last) {
                break;
            }
            freed += cost(&cached.entry);
            self.entries.pop_back();
        }
        freed
    }

    /// Drops entries up to and including `upto`; returns the bytes freed.
    pub(crate) fn purge(&mut self, upto: Index) -> usize {
        self.pop_while(|cached| cached.entry.index <= upto)
    }

    /// Drops what commands up to `seq` brought; returns the bytes freed.
    pub(crate) fn evict(&mut self, seq: u64) -> usize {
        self.pop_while(|cached| cached.seq <= seq)
    }

    fn pop_while(&mut self, leaves: impl Fn(&Cached) -> bool) -> usize {
        let mut freed = 0;
        while let Some(cached) = self.entries.front() {
            if !leaves(cached) {
                break;
            }
            freed += cost(&cached.entry);
            self.entries.pop_front();
        }
        shrink(&mut self.entries);
        freed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_counts_with_its_size_class() {
        let sizes = [36, 1024, 1025, 14_336, 16_000, 16_385, 600_000];
        assert_eq!(sizes.map(allocated), [48, 1024, 1280, 14_336, 20_480, 24_576, 659_456]);
    }
}
