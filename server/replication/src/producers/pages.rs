//! The spilled producers of one partition: sorted by id, encoded as in a checkpoint, and cut into pages of one block each.
//!
//! Only the pages' ranges of ids, and what expiry needs to skip a page, are in memory. Ids rise with time, so that of a new producer is usually in none of them.
//!
//! Invariant: no page is empty, and no two ranges overlap.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use jangbu_engine::Offset;

use super::budget::MemoryBudget;
use super::checkpoint;
use super::entry::Producer;
use super::scratch::{BLOCK_BYTES, Stored};

/// About what a page takes in memory, with its part of the tree.
const PAGE_MEMORY_BYTES: usize = 160;

#[derive(Debug, Clone)]
struct Page {
    last_id: i64,
    count: usize,
    encoded_bytes: usize,
    last_offset_max: Option<Offset>,
    last_timestamp_min: i64,
    stored: Arc<Stored>,
}

impl Page {
    fn read(&self) -> Vec<(i64, Producer)> {
        let mut producers = Vec::with_capacity(self.count);
        let visited = checkpoint::visit(&self.stored.read(), |id, it| producers.push((id, it)));
        visited.expect("this process has encoded the page");
        producers
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Pages {
    by_first_id: BTreeMap<i64, Page>,
    /// Of producers.
    pub(super) count: usize,
    pub(super) encoded_bytes: usize,
    pub(super) memory_bytes: usize,
}

impl Pages {
    /// The page whose range includes `id`, with its first id.
    fn covering(&self, id: i64) -> Option<(i64, &Page)> {
        let (first_id, page) = self.by_first_id.range(..=id).next_back()?;
        (id <= page.last_id).then_some((*first_id, page))
    }

    pub(super) fn get(&self, id: i64) -> Option<Producer> {
        let (_, page) = self.covering(id)?;
        page.read().iter().find(|(other, _)| *other == id).map(|(_, producer)| *producer)
    }

    /// Removes a producer.
    pub(super) fn take(&mut self, id: i64, budget: &MemoryBudget) -> Option<Producer> {
        let (first_id, page) = self.covering(id)?;
        let mut producers = page.read();
        let at = producers.iter().position(|(other, _)| *other == id)?;
        let (_, producer) = producers.remove(at);
        self.remove(first_id);
        self.write(&producers, budget);
        Some(producer)
    }

    /// Adds producers that are not here, in ascending order of their ids. Each joins the page that begins last before it.
    pub(super) fn insert(&mut self, mut added: &[(i64, Producer)], budget: &MemoryBudget) {
        while let Some(&(id, _)) = added.first() {
            let before = self.by_first_id.range(..=id).next_back().map(|(first_id, _)| *first_id);
            let next = self.by_first_id.range((Excluded(id), Unbounded)).next().map(|(id, _)| *id);
            let count = added.partition_point(|(id, _)| next.is_none_or(|next| *id < next));
            let page = before.and_then(|first_id| self.remove(first_id));
            let mut producers = page.map(|page| page.read()).unwrap_or_default();
            producers.extend_from_slice(&added[..count]);
            producers.sort_by_key(|(id, _)| *id);
            self.write(&producers, budget);
            added = &added[count..];
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, Producer)> {
        self.by_first_id.values().flat_map(Page::read)
    }

    /// The largest last offset of a producer. Reads no page.
    pub(super) fn last_offset(&self) -> Option<Offset> {
        self.by_first_id.values().filter_map(|page| page.last_offset_max).max()
    }

    /// Appends the producers to a checkpoint.
    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        for page in self.by_first_id.values() {
            bytes.extend_from_slice(&page.stored.read());
        }
    }

    /// Removes the producers for which `is_kept` is false. It may change the others. Skips the pages whose producers all have a
    /// last timestamp of `spared_ms` or later.
    pub(super) fn retain(
        &mut self,
        budget: &MemoryBudget,
        spared_ms: Option<i64>,
        mut is_kept: impl FnMut(i64, &mut Producer) -> bool,
    ) {
        let is_due = |page: &Page| spared_ms.is_none_or(|ms| page.last_timestamp_min < ms);
        let due = self.by_first_id.iter().filter(|(_, page)| is_due(page));
        let first_ids: Vec<_> = due.map(|(first_id, _)| *first_id).collect();
        for first_id in first_ids {
            let before = self.by_first_id[&first_id].read();
            let mut after = before.clone();
            after.retain_mut(|(id, producer)| is_kept(*id, producer));
            if after != before {
                self.remove(first_id);
                self.write(&after, budget);
            }
        }
    }

    fn remove(&mut self, first_id: i64) -> Option<Page> {
        let page = self.by_first_id.remove(&first_id)?;
        self.count -= page.count;
        self.encoded_bytes -= page.encoded_bytes;
        self.memory_bytes -= PAGE_MEMORY_BYTES + page.stored.memory_bytes();
        Some(page)
    }

    /// Adds pages for sorted producers whose range has none.
    fn write(&mut self, producers: &[(i64, Producer)], budget: &MemoryBudget) {
        let (Some(&(first_id, _)), Some(&(last_id, _))) = (producers.first(), producers.last())
        else {
            return;
        };
        let mut bytes = Vec::with_capacity(BLOCK_BYTES);
        for (id, producer) in producers {
            checkpoint::append(&mut bytes, *id, producer);
        }
        let (count, encoded_bytes) = (producers.len(), bytes.len());
        if encoded_bytes > BLOCK_BYTES {
            // Equal parts with some free space, so that the next insertion does not split off a nearly empty page.
            let parts = encoded_bytes.div_ceil(BLOCK_BYTES / 8 * 7);
            for part in producers.chunks(count.div_ceil(parts)) {
                self.write(part, budget);
            }
            return;
        }
        let stored = Arc::new(budget.store(&bytes));
        self.count += count;
        self.encoded_bytes += encoded_bytes;
        self.memory_bytes += PAGE_MEMORY_BYTES + stored.memory_bytes();
        let last_offset_max = producers.iter().filter_map(|(_, it)| it.last_offset()).max();
        let last_timestamp_min =
            producers.iter().map(|(_, it)| it.last_timestamp).fold(i64::MAX, i64::min);
        let page =
            Page { last_id, count, encoded_bytes, last_offset_max, last_timestamp_min, stored };
        self.by_first_id.insert(first_id, page);
    }
}
