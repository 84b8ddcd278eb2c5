//! The collector: deletes expired points, then their manifests, then objects that nothing reaches.
//!
//! The points from the *horizon* on are kept: the point in force at the start of
//! the backup window, or an older pinned one. An object that neither the horizon nor the current
//! version reaches is garbage if it was born
//! - below the horizon's floor, because it cannot have entered since; or
//! - below the current floor, and none of the manifests since its birth lists it (an orphan).
//!
//! Thinning deletes the points between two kept ones. What was born between these, and the later one does not reach, goes with them.
//!
//! So a pass reads a few versions and the newest manifests, however many points there are. Garbage
//! stays garbage, which makes a delayed or concurrent pass harmless.

#[cfg(test)]
pub(crate) mod tests;

use std::collections::HashSet;
use std::ops::Range;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jangbu_boxed::boxed;

use crate::catalog::{self, Catalog};
use crate::expiry::Policy;
use crate::index::{self, Index};
use crate::points::{self, PointId};
use crate::proto::extent::Kind;
use crate::proto::{Chain, Extent, ObjectId};
use crate::{Error, Result, Store, names};

/// The manifests that a pass searches for orphans. Older orphans expire with the window.
const RECENT_MAX: u64 = 512;
/// The births that the next pass examines again, for uploads that completed after they timed out.
const OVERLAP: u64 = 16;
/// The objects that one listing yields for deletion.
const GARBAGE_MAX: usize = 1 << 18;
/// The runs of points that a pass thins out.
const THINNED_MAX: usize = 128;
const DAMAGE_MAX: usize = 100;
const PARALLEL_READS: usize = 16;

/// What a pass deleted, and what it left.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub points: u64,
    pub manifests: u64,
    pub objects: u64,
    pub bytes: u64,
    /// Oldest first.
    pub retained: Vec<PointId>,
    /// The size of the remaining data objects.
    pub stored_bytes: u64,
    /// Unreadable manifests and pages. Whatever they might reach was kept.
    pub damage: Vec<Error>,
    /// A deletion that the bucket's lock has refused.
    pub locked: Option<Error>,
}

impl Report {
    /// Whether all were deleted.
    async fn delete(&mut self, store: &Store, names: &[String]) -> Result<bool> {
        match store.delete_all(names).await {
            Err(error) if error.is_locked() => self.locked = Some(error),
            deleted => return deleted.map(|()| true),
        }
        Ok(false)
    }

    /// Deletes the points with these ids. Returns whether all are gone.
    async fn delete_points(&mut self, store: &Store, ids: Range<u64>) -> Result<bool> {
        let doomed = self.retained.iter().filter(|point| ids.contains(&point.manifest));
        let names: Vec<_> = doomed.map(|point| point.name()).collect();
        let is_done = self.delete(store, &names).await?;
        if is_done {
            self.retained.retain(|point| !ids.contains(&point.manifest));
            self.points += names.len() as u64;
        }
        Ok(is_done)
    }
}

/// Remembers between passes up to which birth orphans are swept.
#[derive(Clone, Copy, Debug, Default)]
pub struct Collector {
    swept: u64,
}

impl Collector {
    /// Runs one pass. `catalog` is any committed version; the newer, the more is found.
    #[boxed]
    pub async fn collect(&mut self, catalog: &Catalog, policy: &Policy) -> Result<Report> {
        let store = catalog.store();
        let mut report = Report { retained: points::list(store).await?, ..Report::default() };
        if let Some(damage) = catalog.damage() {
            report.damage.push(damage.clone());
            return Ok(report);
        }
        let selection = policy.select(&report.retained, catalog.sequence());
        let id = |at: usize| report.retained[at].manifest;
        let runs = selection.thinned.iter().take(THINNED_MAX);
        let between: Vec<_> = runs.map(|run| id(run.start - 1)..id(run.end)).collect();
        let (horizon, mut marks) = (selection.horizon.map(id), Marks::new(catalog));
        marks.mark_catalog(catalog).await?;
        if let Some(horizon) = horizon {
            expire(catalog, horizon, &mut marks, &mut report).await?;
        }
        for kept in between {
            if report.locked.is_none() {
                thin(catalog, kept, &mut marks, &mut report).await?;
            }
        }
        let stored = catalog::sequences(store).await?;
        let unneeded = stored.iter().filter(|sequence| contains(&marks.unneeded, **sequence));
        let unneeded: Vec<_> = unneeded.copied().map(names::manifest).collect();
        report.delete(store, &unneeded).await?;
        report.manifests = unneeded.len() as u64;
        let since = self.swept.saturating_sub(OVERLAP).max(last_hole(&stored));
        let since = since.max(marks.unneeded.last().map_or(0, |ids| ids.end));
        let since = since.max(horizon.unwrap_or(0));
        marks
            .mark_recent(catalog, since.max(catalog.sequence().saturating_sub(RECENT_MAX)))
            .await?;
        while sweep(store, &marks, &mut report).await? {}
        store.sweep_staging().await?;
        self.swept = catalog.floor();
        Ok(Report { damage: marks.damage, ..report })
    }
}

/// The number before the last run of consecutive ones.
fn last_hole(sequences: &[u64]) -> u64 {
    let run = sequences.chunk_by(|a, b| a + 1 == *b).next_back();
    run.map_or(0, |run| run[0].saturating_sub(1))
}

/// The ranges are in order.
fn contains(ranges: &[Range<u64>], number: u64) -> bool {
    let at = ranges.partition_point(|range| range.end <= number);
    ranges.get(at).is_some_and(|range| range.start <= number)
}

/// No later version reaches an object that was born below this and that `version` does not reach.
fn floor(current: &Catalog, version: &Catalog) -> u64 {
    let abandoned = current.head().abandoned_start..current.head().abandoned_end;
    if abandoned.contains(&version.sequence()) { 0 } else { version.floor() }
}

/// Deletes the points before `horizon`, or as many of them as the bucket's lock allows.
async fn expire(
    current: &Catalog,
    horizon: u64,
    marks: &mut Marks,
    report: &mut Report,
) -> Result<()> {
    let store = current.store();
    let Some(mut oldest) = marks.readable(Catalog::load_at(store, horizon).await)? else {
        return Ok(());
    };
    if !report.delete_points(store, 0..horizon).await? {
        report.retained = points::list(store).await?;
        let first = report.retained.first().map_or(horizon, |point| point.manifest.min(horizon));
        let Some(first) = marks.readable(Catalog::load_at(store, first).await)? else {
            return Ok(());
        };
        oldest = first;
    }
    marks.mark_catalog(&oldest).await?;
    marks.expired_end = floor(current, &oldest);
    marks.unneeded.push(0..oldest.head().base);
    Ok(())
}

/// Deletes the points between the two `kept` ones.
async fn thin(
    current: &Catalog,
    kept: Range<u64>,
    marks: &mut Marks,
    report: &mut Report,
) -> Result<()> {
    let store = current.store();
    if let Some(next) = marks.readable(Catalog::load_at(store, kept.end).await)?
        && report.delete_points(store, kept.start + 1..kept.end).await?
    {
        marks.mark_catalog(&next).await?;
        marks.thinned.push(kept.start..floor(current, &next).max(kept.start));
        marks.unneeded.push(kept.start + 1..next.head().base.max(kept.start + 1));
    }
    Ok(())
}

/// Deletes garbage, and returns whether there may be more.
async fn sweep(store: &Store, marks: &Marks, report: &mut Report) -> Result<bool> {
    let mut garbage = Vec::new();
    report.stored_bytes = 0;
    let listing = store.list_each(names::DATA, |object| match names::parse_data(&object.name) {
        Some((kind, id)) if garbage.len() < GARBAGE_MAX && marks.is_garbage(kind, id) => {
            report.bytes += object.bytes;
            garbage.push(object.name);
        }
        _ => report.stored_bytes += object.bytes,
    });
    listing.await?;
    // The oldest go first, since a lock retains the others longer.
    garbage.sort_unstable();
    let is_done = report.delete(store, &garbage).await?;
    report.objects += garbage.len() as u64;
    Ok(is_done && garbage.len() == GARBAGE_MAX)
}

/// What is known to be needed: about 20 MB for 100 TB of segments.
struct Marks {
    index: Index,
    /// Nonces. A collision only keeps garbage.
    reached: HashSet<u64>,
    visited: HashSet<(ObjectId, i64, i64)>,
    /// The marks are complete for births below `expired_end`, within `thinned`, and from `recent_start` on.
    expired_end: u64,
    thinned: Vec<Range<u64>>,
    recent_start: u64,
    floor: u64,
    /// The birth of the newest unreadable page, which may list any older segment or page.
    doubtful: Option<u64>,
    damage: Vec<Error>,
    /// The manifests that no point needs.
    unneeded: Vec<Range<u64>>,
}

impl Marks {
    fn new(catalog: &Catalog) -> Self {
        Self {
            index: Index::new(catalog.store().clone()),
            reached: HashSet::new(),
            visited: HashSet::new(),
            expired_end: 0,
            thinned: Vec::new(),
            unneeded: Vec::new(),
            recent_start: 0,
            floor: catalog.floor(),
            doubtful: None,
            damage: Vec::new(),
        }
    }

    fn is_garbage(&self, kind: Kind, id: ObjectId) -> bool {
        id.birth < self.floor
            && (id.birth < self.expired_end
                || id.birth >= self.recent_start
                || contains(&self.thinned, id.birth))
            && (kind == Kind::Pack || Some(id.birth) > self.doubtful)
            && !self.reached.contains(&id.nonce)
    }

    /// Notes damage, and passes other errors on.
    fn readable<T>(&mut self, read: Result<T>) -> Result<Option<T>> {
        match read {
            Err(error) if error.is_damage() => {
                self.damage.extend((self.damage.len() < DAMAGE_MAX).then_some(error));
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    async fn mark_catalog(&mut self, catalog: &Catalog) -> Result<()> {
        let mut pages = Vec::new();
        for chain in catalog.chains().values() {
            self.mark_chain(chain, &mut pages);
            tokio::task::coop::consume_budget().await;
        }
        self.descend(pages).await
    }

    /// Marks what entered the catalog after version `since`.
    async fn mark_recent(&mut self, catalog: &Catalog, since: u64) -> Result<()> {
        self.recent_start = since;
        let sequences = since + 1..catalog.sequence() + 1;
        let mut manifests = catalog::read_manifests(catalog.store(), sequences);
        while let Some((sequence, manifest)) = manifests.next().await {
            let Some(manifest) = self.readable(manifest)? else {
                self.recent_start = sequence;
                continue;
            };
            let mut pages = Vec::new();
            for chain in manifest.changes.iter().filter_map(|change| change.chain.as_ref()) {
                self.mark_chain(chain, &mut pages);
            }
            self.descend(pages).await?;
        }
        Ok(())
    }

    fn mark_chain(&mut self, chain: &Chain, pages: &mut Vec<Extent>) {
        self.mark(&chain.extents, pages);
        self.mark(&chain.retired, pages);
    }

    fn mark(&mut self, extents: &[Extent], pages: &mut Vec<Extent>) {
        for extent in extents {
            let id = index::id(extent);
            self.reached.insert(id.nonce);
            // Recent manifests are searched only for recent objects, which no older page lists.
            let is_searched = index::is_page(extent) && id.birth >= self.recent_start;
            if is_searched && self.visited.insert((id, extent.start, extent.end)) {
                pages.push(*extent);
            }
        }
    }

    async fn descend(&mut self, mut pages: Vec<Extent>) -> Result<()> {
        let (index, mut reads) = (&self.index.clone(), FuturesUnordered::new());
        loop {
            while reads.len() < PARALLEL_READS
                && let Some(page) = pages.pop()
            {
                reads.push(async move { (page, index.children(&page).await) });
            }
            let Some((page, children)) = reads.next().await else { return Ok(()) };
            match self.readable(children)? {
                Some(children) => self.mark(&children, &mut pages),
                None => self.doubtful = self.doubtful.max(Some(index::id(&page).birth)),
            }
        }
    }
}
