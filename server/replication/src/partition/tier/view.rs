//! Searches the remote tier of one partition, as of one moment, through the caches.
//!
//! Nothing here waits: a search that misses starts the load and fails, and its caller repeats it.

use std::ops::Range;
use std::sync::Arc;

use jangbu_base::protocol::proto::partition as proto;
use jangbu_base::protocol::proto::remote::Extent;
use jangbu_base::protocol::proto::remote::extent::Kind;
use jangbu_engine::Entry;
use jangbu_remote::section::SectionIndex;

use super::cache::{Key, Need, Unavailable};
use crate::partition::Partition;

/// The memory of a page or an index, per encoded byte.
const DECODED_FACTOR: usize = 3;

type Found<T> = Result<Option<T>, Unavailable>;

pub(super) struct View<'a> {
    pub(super) partition: &'a Partition,
    pub(super) tier: Arc<proto::Tier>,
    pub(super) local_start: i64,
    pub(super) need: Need,
}

pub(super) fn size(bytes: impl TryInto<usize>) -> usize {
    bytes.try_into().unwrap_or(usize::MAX)
}

impl Partition {
    /// `None` if every record is local. A search of both tiers takes it after searching the local one, so that it covers
    /// whatever has left the disk meanwhile.
    pub(super) fn remote_view(&self) -> Option<View<'_>> {
        let (local_start, tier) = (self.local_start().0, self.progress.tier.get());
        (tier.start < local_start.min(tier.local_start)).then_some(View {
            partition: self,
            tier,
            local_start,
            need: Need::Now,
        })
    }
}

impl View<'_> {
    fn key(&self, extent: &Extent, number: usize) -> Key {
        let object = extent.object.unwrap_or_default();
        (self.partition.id.0, object.birth, object.nonce, number as u64)
    }

    /// The extents of a page that the log still has.
    pub(super) fn children(&self, page: &Extent) -> Result<Vec<Extent>, Unavailable> {
        let Partition { disk, progress, .. } = self.partition;
        let slot = (self.key(page, 0), size(page.index_bytes).saturating_mul(DECODED_FACTOR));
        let all =
            disk.remote.pages.get(slot, self.need, progress, || disk.remote.load_page(*page))?;
        disk.remote.pages.consume(slot.0);
        let start = page.start.max(self.tier.start);
        let live = all.iter().filter(|child| child.end > start && child.start < page.end);
        Ok(live
            .map(|child| Extent {
                start: child.start.max(start),
                end: child.end.min(page.end),
                ..*child
            })
            .collect())
    }

    pub(super) fn index(&self, segment: &Extent) -> Result<Arc<SectionIndex>, Unavailable> {
        let Partition { disk, progress, .. } = self.partition;
        let slot = (self.key(segment, 0), size(segment.index_bytes).saturating_mul(DECODED_FACTOR));
        let load = || disk.remote.load_index(*segment);
        let index = disk.remote.indexes.get(slot, self.need, progress, load)?;
        disk.remote.indexes.consume(slot.0);
        Ok(index)
    }

    /// The batches of a block, which stays cached until [`View::consume`].
    pub(super) fn block(
        &self,
        segment: &Extent,
        index: &Arc<SectionIndex>,
        number: usize,
    ) -> Result<Arc<Vec<Entry>>, Unavailable> {
        let Partition { disk, progress, .. } = self.partition;
        let slot = (self.key(segment, number), size(index.blocks[number].bytes));
        let load = || disk.remote.load_blocks(*segment, index, number..number + 1).remove(0);
        disk.remote.blocks.get(slot, self.need, progress, load)
    }

    /// Starts to load the blocks `numbers` with one request, if the cache has space.
    pub(super) fn read_ahead(
        &self,
        segment: &Extent,
        index: &Arc<SectionIndex>,
        numbers: Range<usize>,
    ) {
        let (remote, first) = (&self.partition.disk.remote, numbers.start);
        let slot = |number: usize| (self.key(segment, number), size(index.blocks[number].bytes));
        let run: Vec<_> = numbers.map(slot).collect();
        remote.blocks.read_ahead(&run, |missing| {
            remote.load_blocks(*segment, index, first + missing.start..first + missing.end)
        });
    }

    pub(super) fn consume(&self, segment: &Extent, number: usize) {
        self.partition.disk.remote.blocks.consume(self.key(segment, number));
    }

    /// The first result of `visit` for the segments that overlap `from..local_start`. Enters only the extents that `may_match`.
    pub(super) fn search<T>(
        &self,
        extents: &[Extent],
        from: i64,
        may_match: &impl Fn(&Extent) -> bool,
        visit: &mut impl FnMut(&Extent) -> Found<T>,
    ) -> Found<T> {
        let overlaps = |extent: &&Extent| extent.end.min(self.local_start) > extent.start.max(from);
        for extent in extents.iter().filter(overlaps).filter(|extent| may_match(extent)) {
            let found = match extent.kind() {
                Kind::Page => self.search(&self.children(extent)?, from, may_match, visit)?,
                Kind::Segment | Kind::Pack => visit(extent)?,
            };
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// The first batch of `segment` that ends after `from` and whose largest timestamp `matches`.
    pub(super) fn first_batch(
        &self,
        segment: &Extent,
        from: i64,
        matches: impl Fn(i64) -> bool,
    ) -> Found<Entry> {
        let (index, from) = (self.index(segment)?, from.max(segment.start));
        for (number, block) in index.blocks.iter().enumerate().skip(index.find(from)) {
            if block.start < segment.end && matches(block.max_timestamp) {
                let batches = self.block(segment, &index, number)?;
                self.consume(segment, number);
                let live = within(&batches, from, segment.end);
                if let Some(found) = live.iter().find(|batch| matches(batch.max_timestamp)) {
                    return Ok(Some(found.clone()));
                }
            }
        }
        Ok(None)
    }

    /// Where the tier ends, or the log start if it is empty.
    pub(super) fn end(&self) -> i64 {
        self.tier.extents.last().map_or(self.tier.start, |last| last.end)
    }

    /// Fails if offsets from `from` on are in neither tier: a follower has yet to learn their segments, or the disk has lost them.
    pub(super) fn check_contiguous(&self, from: i64) -> Result<(), Unavailable> {
        let (first, last) = (self.end().max(from), self.local_start - 1);
        if first > last {
            return Ok(());
        }
        let id = self.partition.id;
        let error =
            format!("offsets {first} to {last} of {id} are in neither tier on this replica");
        Err(self.partition.disk.remote.failed(&error))
    }

    /// As [`Partition::find_timestamp`].
    pub(super) fn find_timestamp(&self, timestamp: i64, from: i64) -> Found<Entry> {
        let from = from.max(self.tier.start);
        let may_match = |extent: &Extent| extent.max_timestamp >= timestamp;
        let mut visit = |segment: &Extent| self.first_batch(segment, from, |max| max >= timestamp);
        match self.search(&self.tier.extents, from, &may_match, &mut visit)? {
            None => self.check_contiguous(from).map(|()| None),
            found => Ok(found),
        }
    }

    /// The largest timestamp of `extents`, if it reaches `floor`. That of the first may belong to a deleted batch.
    pub(super) fn max_timestamp(&self, extents: &[Extent], floor: i64) -> Found<i64> {
        let Some((first, rest)) = extents.split_first() else { return Ok(None) };
        let mut max = rest.iter().map(|extent| extent.max_timestamp).max();
        if first.max_timestamp >= floor && Some(first.max_timestamp) > max {
            max = max.max(match first.kind() {
                Kind::Page => self.max_timestamp(&self.children(first)?, floor)?,
                Kind::Segment | Kind::Pack => self.max_timestamp_in(first)?,
            });
        }
        Ok(max.filter(|max| *max >= floor))
    }

    fn max_timestamp_in(&self, segment: &Extent) -> Found<i64> {
        let (index, start) = (self.index(segment)?, self.tier.start);
        let mut max = None;
        for (number, block) in index.blocks.iter().enumerate().skip(index.find(start)) {
            if block.start >= start && block.end <= segment.end {
                max = max.max(Some(block.max_timestamp));
            } else if block.start < segment.end {
                let batches = self.block(segment, &index, number)?;
                self.consume(segment, number);
                let live = within(&batches, start, segment.end).iter();
                max = max.max(live.map(|batch| batch.max_timestamp).max());
            }
        }
        Ok(max)
    }
}

/// The batches that end after `from` and not after `until`.
pub(super) fn within(batches: &[Entry], from: i64, until: i64) -> &[Entry] {
    let batches = &batches[batches.partition_point(|batch| batch.next_offset().0 <= from)..];
    &batches[..batches.partition_point(|batch| batch.next_offset().0 <= until)]
}
