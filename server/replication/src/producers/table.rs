//! The entries of a partition's producers, by id: in a map while there is memory, and otherwise in pages on the disk.
//!
//! A map that is full and may not grow spills the producers that have been silent longest. An update brings one back.
//!
//! Invariants:
//! - A producer is in the map or in the pages, never in both. Where it is changes no result.
//! - A producer with something in flight is in the map, and using one that is there takes no I/O and no allocation.

use std::sync::Arc;

use jangbu_base::platform::hash::FastMap;
use jangbu_engine::Offset;

use super::budget::{MemoryBudget, Share};
use super::checkpoint;
use super::entry::{Entry, Producer};
use super::pages::Pages;

/// About what an entry with five batches takes in a checkpoint.
const ENTRY_ENCODED_BYTES: usize = 160;
/// The producers that are copied at a time on their way to the pages.
const SPILL_COUNT: usize = 1024;

#[derive(Debug, Clone, Default)]
pub(super) struct Table {
    entries: FastMap<i64, Entry>,
    pages: Pages,
    share: Share,
}

impl Table {
    pub(super) fn new(budget: Arc<MemoryBudget>) -> Self {
        Self { entries: FastMap::default(), pages: Pages::default(), share: Share::new(budget) }
    }

    pub(super) fn budget(&self) -> Arc<MemoryBudget> {
        Arc::clone(&self.share.budget)
    }

    /// An empty entry for an unknown producer.
    pub(super) fn get(&self, id: i64) -> Entry {
        self.entries.get(&id).copied().unwrap_or_else(|| Entry::new(self.pages.get(id)))
    }

    /// Calls `change` with a producer's entry.
    pub(super) fn update<T>(&mut self, id: i64, change: impl FnOnce(&mut Entry) -> T) -> T {
        if let Some(entry) = self.entries.get_mut(&id) {
            return change(entry);
        }
        let mut entry = Entry::new(self.pages.take(id, &self.share.budget));
        let result = change(&mut entry);
        if entry.has_in_flight() || entry.committed.is_some() {
            self.spill_if_full();
            self.entries.insert(id, entry);
        }
        self.account();
        result
    }

    /// The committed producers, in the order of [`Table::encode`].
    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, Producer)> {
        self.pages.iter().chain(self.in_memory())
    }

    /// The largest last offset of a committed producer. Takes no I/O.
    pub(super) fn last_offset(&self) -> Option<Offset> {
        let in_memory = self.in_memory().filter_map(|(_, producer)| producer.last_offset());
        in_memory.max().max(self.pages.last_offset())
    }

    fn in_memory(&self) -> impl Iterator<Item = (i64, Producer)> {
        self.entries.iter().filter_map(|(id, entry)| Some((*id, entry.committed?)))
    }

    /// Appends the committed producers to a checkpoint. Those in memory come last, so that they are there after a restore too.
    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        self.pages.encode(bytes);
        for (id, producer) in self.in_memory() {
            checkpoint::append(bytes, id, &producer);
        }
    }

    /// An estimate of what [`Table::encode`] appends.
    pub(super) fn encoded_bytes(&self) -> usize {
        self.entries.len() * ENTRY_ENCODED_BYTES + self.pages.encoded_bytes
    }

    /// The number of producers, also those with nothing committed.
    pub(super) fn count(&self) -> usize {
        self.entries.len() + self.pages.count
    }

    /// Forgets the committed state for which `is_kept` is false. It may change the rest. Its last argument says whether something
    /// is in flight. It need not be called for a producer with a last timestamp of `spared_ms` or later.
    pub(super) fn retain(
        &mut self,
        spared_ms: Option<i64>,
        mut is_kept: impl FnMut(i64, &mut Producer, bool) -> bool,
    ) {
        self.entries.retain(|id, entry| {
            let has_in_flight = entry.has_in_flight();
            entry.committed.take_if(|producer| !is_kept(*id, producer, has_in_flight));
            has_in_flight || entry.committed.is_some()
        });
        self.pages
            .retain(&self.share.budget, spared_ms, |id, producer| is_kept(id, producer, false));
        self.shrink();
    }

    pub(super) fn forget_in_flight(&mut self) {
        self.entries.retain(|_, entry| {
            entry.tentative = None;
            entry.committed.is_some()
        });
    }

    /// If the node is short of memory for producers, spills those whose last batch lies before `end`.
    pub(super) fn spill_silent(&mut self, end: Offset) {
        if self.share.is_crowded() {
            let silent = self.idle().filter(|(last, _)| *last < Some(end));
            let ids = silent.map(|(_, id)| id).collect();
            self.spill(ids);
        }
    }

    /// The last offset and the id of each producer that may be spilled.
    fn idle(&self) -> impl Iterator<Item = (Option<Offset>, i64)> {
        let idle = self.entries.iter().filter(|(_, entry)| !entry.has_in_flight());
        idle.filter_map(|(id, entry)| Some((entry.committed?.last_offset(), *id)))
    }

    /// Prepares the map for one more entry.
    fn spill_if_full(&mut self) {
        if self.entries.len() < self.entries.capacity() || self.share.may_double(self.map_bytes()) {
            return;
        }
        let mut idle: Vec<_> = self.idle().collect();
        // Otherwise the map grows, which the memory for requests in flight limits.
        if 2 * idle.len() >= self.entries.len() {
            idle.sort_unstable();
            idle.truncate(idle.len() - idle.len() / 4);
            self.spill(idle.into_iter().map(|(_, id)| id).collect());
        }
    }

    fn spill(&mut self, mut ids: Vec<i64>) {
        ids.sort_unstable();
        for ids in ids.chunks(SPILL_COUNT) {
            let remove = |id: &i64| Some((*id, self.entries.remove(id)?.committed?));
            let producers: Vec<_> = ids.iter().filter_map(remove).collect();
            self.pages.insert(&producers, &self.share.budget);
        }
        self.shrink();
    }

    fn shrink(&mut self) {
        self.entries.shrink_to(self.entries.len() + self.entries.len() / 4);
        self.account();
    }

    fn map_bytes(&self) -> usize {
        // The map fills seven eighths of its buckets, and has a control byte for each.
        let buckets = (self.entries.capacity() * 8 / 7).next_power_of_two();
        buckets * (size_of::<(i64, Entry)>() + 1)
    }

    fn account(&mut self) {
        self.share.set(self.map_bytes() + self.pages.memory_bytes);
    }
}

#[cfg(test)]
mod tests;
