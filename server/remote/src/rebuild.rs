//! Finds the segments of a lost page again, by their footers.
//!
//! The collector keeps every segment that an unreadable page may list. A segment that replaces another is born later, and a page no
//! earlier than its segments. So the newest segments up to the page's birth hold its offsets.
//!
//! Invariant: a page is rebuilt whole or not at all, unless an operator has accepted its loss ([`salvage`]).

use std::ops::Range;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};
use jangbu_boxed::boxed;
use prost::Message;

use crate::catalog::{Catalog, Key};
use crate::index::{self, Index};
use crate::proto::extent::Kind;
use crate::proto::{Chain, Extent, Footer, ObjectId, PartitionKey};
use crate::{Result, Store, footer, names, section};

const PARALLEL_READS: usize = 16;
const PARALLEL_PAGES: usize = 4;

/// `catalog`, with the segments of its lost pages in their place, for the `wanted` partitions. It reads their pages.
#[boxed]
pub async fn catalog(
    mut catalog: Catalog,
    wanted: &(dyn Fn(Key) -> bool + Sync),
) -> Result<Catalog> {
    let index = &Index::new(catalog.store().clone());
    let has_pages = |(key, chain): &(&Key, &std::sync::Arc<Chain>)| {
        wanted(**key) && chain.extents.iter().any(index::is_page)
    };
    let chains: Vec<_> = catalog
        .chains()
        .iter()
        .filter(has_pages)
        .map(|(key, chain)| (*key, Chain::clone(chain)))
        .collect();
    let rebuild = move |(key, chain): (Key, Chain)| async move {
        let extents = extents(index, &key.into(), &chain.extents, chain.compacted_end).await?;
        Ok((key, Chain { extents, ..chain }))
    };
    let rebuilt: Result<Vec<_>> =
        stream::iter(chains).map(rebuild).buffered(PARALLEL_READS).boxed().try_collect().await;
    rebuilt?.into_iter().for_each(|(key, chain)| catalog.substitute(key, chain));
    Ok(catalog)
}

/// The same offsets without the lost pages, as far as their segments are found.
pub fn extents<'a>(
    index: &'a Index,
    key: &'a PartitionKey,
    extents: &'a [Extent],
    compacted_end: i64,
) -> BoxFuture<'a, Result<Vec<Extent>>> {
    let replace = move |extent: Extent| async move {
        if !index::is_page(&extent) {
            return Ok(vec![extent]);
        }
        let replaced = match index.children(&extent).await {
            Err(error) if error.is_damage() => {
                segments(index.store(), key, &extent).await?.whole(&extent, compacted_end)
            }
            Err(error) => return Err(error),
            Ok(children) => {
                let below = self::extents(index, key, &children, compacted_end).await?;
                (below != children).then_some(below)
            }
        };
        Ok(replaced.unwrap_or_else(|| vec![extent]))
    };
    let replaced: BoxStream<'a, Result<Vec<Extent>>> =
        stream::iter(extents.to_vec()).map(replace).buffered(PARALLEL_PAGES).boxed();
    Box::pin(replaced.try_concat())
}

/// The segments of a lost page that are certain to belong to it, and placeholders for its other offsets.
#[boxed]
pub async fn salvage(
    store: &Store,
    key: &PartitionKey,
    page: Extent,
    compacted_end: i64,
    birth: u64,
) -> Result<Vec<Extent>> {
    let found = segments(store, key, &page).await?;
    let is_certain = found.is_unmixed(&page, compacted_end);
    let certain = if is_certain { found.segments } else { Vec::new() };
    let mut segments = certain.into_iter().peekable();
    let (mut extents, mut start, mut epoch) = (Vec::new(), page.start, page.first_epoch);
    while start < page.end {
        let extent = if let Some(segment) = segments.next_if(|segment| segment.start == start) {
            segment
        } else {
            let (end, last_epoch) =
                segments.peek().map_or((page.end, page.last_epoch), |next| (next.start, epoch));
            jangbu_log::error!(
                partition = key.partition,
                start,
                end,
                "giving up the records of a lost index page; consumers will skip them"
            );
            let lost = Extent { start, end, last_epoch, ..page };
            let (blank, object) = section::write_lost(key.clone(), &lost, names::new_id(birth));
            store.create(&object.name, object.payload).await?;
            blank
        };
        (start, epoch) = (extent.end, extent.last_epoch);
        extents.push(extent);
    }
    Ok(extents)
}

/// What the footers tell about the offsets of a page.
struct Found {
    /// In order, and without overlaps.
    segments: Vec<Extent>,
    has_holes: bool,
    /// Whether a segment reaches under a newer one, and so was replaced by segments of which one is lost.
    is_patched: bool,
}

impl Found {
    fn whole(self, page: &Extent, compacted_end: i64) -> Option<Vec<Extent>> {
        // A trimmed page has fewer bytes left than it lists.
        let bytes: u64 = self.segments.iter().map(|segment| segment.stored_bytes).sum();
        let is_trimmed = bytes < page.stored_bytes && self.is_unmixed(page, compacted_end);
        (!self.has_holes && (bytes == page.stored_bytes || is_trimmed)).then_some(self.segments)
    }

    /// Segments of two compactions could bring a deleted key back.
    fn is_unmixed(&self, page: &Extent, compacted_end: i64) -> bool {
        page.start >= compacted_end && !self.is_patched
    }
}

async fn segments(store: &Store, key: &PartitionKey, page: &Extent) -> Result<Found> {
    let mut ids = Vec::new();
    let listing = store.list_each(names::DATA, |object| match names::parse_data(&object.name) {
        Some((Kind::Segment, id)) if id.birth <= index::id(page).birth => ids.push(id),
        _ => {}
    });
    listing.await?;
    ids.sort_unstable_by_key(|id| std::cmp::Reverse((id.birth, id.nonce)));
    let mut footers =
        stream::iter(ids).map(|id| describe(store, key, id)).buffered(PARALLEL_READS).boxed();
    let (mut open, mut found) = (Vec::from_iter(std::iter::once(page.start..page.end)), Vec::new());
    let mut is_patched = false;
    while !open.is_empty() {
        let Some(segment) = footers.try_next().await? else { break };
        // An older one is from before a rewrite, or from another history of the log.
        if let Some(segment) = segment
            .filter(|one| one.uploaded_ms >= page.uploaded_ms && one.last_epoch <= page.last_epoch)
        {
            let own = segment.start.max(page.start)..segment.end.min(page.end);
            let overlaps = |range: &&Range<i64>| range.start < own.end && own.start < range.end;
            is_patched |= open
                .iter()
                .filter(overlaps)
                .any(|range| own.start < range.start || range.end < own.end);
            open = open
                .into_iter()
                .flat_map(|range| claim(range, &segment, &mut found))
                .filter(|rest| !rest.is_empty())
                .collect();
        }
    }
    found.sort_unstable_by_key(|segment| segment.start);
    Ok(Found { segments: found, has_holes: !open.is_empty(), is_patched })
}

/// Adds the part of `segment` within `range` to `found`, and returns what is left of the range on either side.
fn claim(range: Range<i64>, segment: &Extent, found: &mut Vec<Extent>) -> [Range<i64>; 2] {
    let (start, end) = (segment.start.max(range.start), segment.end.min(range.end));
    if start >= end {
        return [range, 0..0];
    }
    found.push(Extent { start, end, ..*segment });
    [range.start..start, end..range.end]
}

/// `None` if the segment is unreadable, or of another partition.
async fn describe(store: &Store, key: &PartitionKey, id: ObjectId) -> Result<Option<Extent>> {
    let footer = match footer::load(store, &names::data(Kind::Segment, id)).await {
        Err(error) if error.is_damage() => return Ok(None),
        footer => Footer::decode(footer?).unwrap_or_default(),
    };
    let own = footer.sections.into_iter().find(|section| section.partition.as_ref() == Some(key));
    Ok(own.and_then(|section| section.extent).map(|extent| Extent { object: Some(id), ..extent }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gc::tests::{key, segments as write_segments};
    use crate::testing::Memory;
    use crate::verify::check_leaf;

    #[tokio::test(start_paused = true)]
    async fn a_page_that_lacks_a_segment_is_not_rebuilt_and_its_salvage_keeps_the_others() {
        let (memory, key) = (Memory::new(), PartitionKey::from(key(0)));
        let store = memory.store();
        let page = write_segments(&store, index::FANOUT, 0).await.extents[0];
        let listed = Index::new(store.clone()).children(&page).await.unwrap();
        memory.remove(&names::of(&page));
        memory.remove(&names::of(&listed[7]));
        assert_eq!(extents(&Index::new(store.clone()), &key, &[page], 0).await.unwrap(), [page]);

        let salvaged = salvage(&store, &key, page, 0, 1).await.unwrap();
        assert_eq!(salvaged.len(), listed.len());
        for (new, old) in salvaged.iter().zip(&listed) {
            assert_eq!((new.start, new.end), (old.start, old.end));
            assert_eq!(new.object == old.object, old.start != 7);
            check_leaf(&store, *new, false).await.unwrap();
        }
        let compacted = salvage(&store, &key, page, page.end, 1).await.unwrap();
        assert_eq!(Vec::from_iter(compacted.iter().map(|one| (one.start, one.end))), [(0, 32)]);
    }
}
