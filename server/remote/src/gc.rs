//! The collector: deletes expired points, then their manifests, then objects that nothing reaches.
//!
//! Every version of the catalog from the *horizon* on is kept: the point in force at the start of
//! the backup window, or an older pinned one. An object that neither the horizon nor the current
//! version reaches is garbage if it was born
//! - below the horizon's floor, because it cannot have entered since; or
//! - below the current floor, and none of the manifests since its birth lists it (an orphan).
//!
//! So a pass reads two versions and the newest manifests, however many points there are. Garbage
//! stays garbage, which makes a delayed or concurrent pass harmless.

#[cfg(test)]
mod tests;

use std::collections::HashSet;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jangbu_boxed::boxed;

use crate::catalog::{self, Catalog};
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
const DAMAGE_MAX: usize = 100;
const PARALLEL_READS: usize = 16;

/// What a pass must keep.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    pub now_ms: i64,
    pub retention_ms: u64,
    /// The oldest manifest that a topic restore reads.
    pub pinned: Option<u64>,
}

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
}

/// Remembers between passes up to which birth orphans are swept.
#[derive(Clone, Copy, Debug, Default)]
pub struct Collector {
    swept: u64,
}

impl Collector {
    /// Runs one pass. `catalog` is any committed version; the newer, the more is found.
    #[boxed]
    pub async fn collect(&mut self, catalog: &Catalog, policy: Policy) -> Result<Report> {
        let store = catalog.store();
        let mut report = Report { retained: points::list(store).await?, ..Report::default() };
        if let Some(damage) = catalog.damage() {
            report.damage.push(damage.clone());
            return Ok(report);
        }
        let horizon = horizon(&report.retained, policy, catalog.sequence());
        let mut marks = Marks::new(catalog);
        marks.mark_catalog(catalog).await?;
        if let Some(horizon) = horizon
            && let Some(oldest) = marks.readable(Catalog::load_at(store, horizon).await)?
        {
            marks.mark_catalog(&oldest).await?;
            let abandoned = catalog.head().abandoned_start..catalog.head().abandoned_end;
            marks.expired_end = if abandoned.contains(&horizon) { 0 } else { oldest.floor() };
            expire(&oldest, &mut report).await?;
        }
        let first = catalog::sequences(store).await?.first().copied().unwrap_or(0);
        let since = self.swept.saturating_sub(OVERLAP).max(first.saturating_sub(1));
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

/// The manifest of the oldest point to keep; `None` while no point is older than the window.
fn horizon(points: &[PointId], policy: Policy, current: u64) -> Option<u64> {
    let start_ms = policy.now_ms.saturating_sub_unsigned(policy.retention_ms);
    let last = policy.pinned.unwrap_or(current).min(current);
    // A point from a wrong clock neither expires its predecessors nor retains its successors.
    let past = points.iter().filter(|point| point.time_ms <= policy.now_ms);
    let old = past.take_while(|point| point.time_ms <= start_ms && point.manifest <= last);
    old.last().map(|point| point.manifest)
}

/// Deletes the points before `oldest`, and then the manifests that only they need.
async fn expire(oldest: &Catalog, report: &mut Report) -> Result<()> {
    let store = oldest.store();
    let count = report.retained.partition_point(|point| point.manifest < oldest.sequence());
    let points: Vec<_> = report.retained.drain(..count).map(PointId::name).collect();
    store.delete_all(&points).await?;
    let mut sequences = catalog::sequences(store).await?;
    sequences.retain(|sequence| *sequence < oldest.head().base);
    let manifests: Vec<_> = sequences.into_iter().map(names::manifest).collect();
    store.delete_all(&manifests).await?;
    (report.points, report.manifests) = (points.len() as u64, manifests.len() as u64);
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
    store.delete_all(&garbage).await?;
    report.objects += garbage.len() as u64;
    Ok(garbage.len() == GARBAGE_MAX)
}

/// What is known to be needed: about 20 MB for 100 TB of segments.
struct Marks {
    index: Index,
    /// Nonces. A collision only keeps garbage.
    reached: HashSet<u64>,
    visited: HashSet<(ObjectId, i64, i64)>,
    /// The marks are complete for births below `expired_end` and from `recent_start` on.
    expired_end: u64,
    recent_start: u64,
    floor: u64,
    /// The birth of the newest unreadable page, which may list any older segment or page.
    doubtful: Option<u64>,
    damage: Vec<Error>,
}

impl Marks {
    fn new(catalog: &Catalog) -> Self {
        Self {
            index: Index::new(catalog.store().clone()),
            reached: HashSet::new(),
            visited: HashSet::new(),
            expired_end: 0,
            recent_start: 0,
            floor: catalog.floor(),
            doubtful: None,
            damage: Vec::new(),
        }
    }

    fn is_garbage(&self, kind: Kind, id: ObjectId) -> bool {
        id.birth < self.floor
            && (id.birth < self.expired_end || id.birth >= self.recent_start)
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
