//! Reads and checks everything that restore points need, and names each bad object.
//!
//! What a point shares with the one before it is read once. A point that expires meanwhile is
//! left out, so verification can run beside the collector.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{StreamExt, TryStreamExt};
use jangbu_boxed::boxed;

use crate::catalog::{self, Catalog};
use crate::index::{self, Index};
use crate::points::{self, PointId};
use crate::proto::{Extent, Manifest};
use crate::{Error, Result, Store, names, scan, section};

/// Verification stops once it has found this many bad objects.
pub const PROBLEMS_MAX: usize = 100_000;
const PARALLEL_READS: usize = 16;
const READ_AHEAD_BYTES: usize = 4 << 20;

/// In stored bytes. `total` is final when `done` begins to grow.
#[derive(Debug, Default)]
pub struct Progress {
    pub done: AtomicU64,
    pub total: AtomicU64,
}

#[derive(Clone, Debug, Default)]
pub struct Report {
    pub points: u64,
    /// Packs, segments and pages.
    pub objects: u64,
    pub bytes: u64,
    /// One for each damaged or missing object, by name.
    pub problems: Vec<Error>,
}

/// Verifies `points`, which are ordered oldest first.
///
/// # Errors
/// If the store is unavailable, or withholds an object. Damage is in the report.
#[boxed]
pub async fn verify(store: &Store, points: &[PointId], progress: &Progress) -> Result<Report> {
    let index = &Index::new(store.clone());
    let pass = |reads_data, counter| Pass {
        index,
        reads_data,
        counter,
        objects: HashSet::new(),
        problems: BTreeMap::new(),
        bytes: 0,
    };
    pass(false, &progress.total).run(points).await?;
    let report = pass(true, &progress.done).run(points).await?;
    let (unread, damaged): (Vec<_>, Vec<_>) =
        report.problems.iter().partition(|problem| problem.is_withheld());
    if let Some(Error::Withheld { object, reason }) = unread.first() {
        let mut reason = format!("{reason}; objects that were not verified: {}", unread.len());
        if let Some(first) = damaged.first() {
            reason = format!("{reason}; others are bad ({}), such as: {first}", damaged.len());
        }
        return Err(Error::Withheld { object: object.clone(), reason });
    }
    Ok(report)
}

struct Pass<'a> {
    index: &'a Index,
    /// The first pass only adds up sizes.
    reads_data: bool,
    counter: &'a AtomicU64,
    objects: HashSet<u64>,
    /// Of the current point.
    problems: BTreeMap<String, Error>,
    bytes: u64,
}

impl Pass<'_> {
    async fn run(mut self, ids: &[PointId]) -> Result<Report> {
        let (store, reads_data) = (self.index.store(), self.reads_data);
        let read = move |id: PointId| async move {
            let point = if reads_data { points::load(store, id).await.map(drop) } else { Ok(()) };
            (id, point, catalog::read_manifest(store, id.manifest).await)
        };
        let mut reads = stream::iter(ids.to_vec()).map(read).buffered(PARALLEL_READS).boxed();
        let (mut verified, mut problems, mut points) = (Catalog::empty(store), BTreeMap::new(), 0);
        while problems.len() < PROBLEMS_MAX
            && let Some((id, point, manifest)) = reads.next().await
        {
            self.note(point)?;
            let catalog = self.load(&verified, manifest).await?;
            if let Some(catalog) = &catalog {
                self.check_changes(&verified, catalog).await?;
            }
            let found = std::mem::take(&mut self.problems);
            if found.is_empty() || !has_expired(store, id).await? {
                problems.extend(found);
                points += 1;
                verified = catalog.unwrap_or(verified);
            }
        }
        let (objects, problems) = (self.objects.len() as u64, problems.into_values().collect());
        Ok(Report { points, objects, bytes: self.bytes, problems })
    }

    /// Notes damaged and withheld objects, and passes other errors on.
    fn note<T>(&mut self, read: Result<T>) -> Result<Option<T>> {
        if let Err(
            error @ (Error::Missing { object }
            | Error::Damaged { object, .. }
            | Error::Withheld { object, .. }),
        ) = &read
        {
            self.problems.insert(object.clone(), error.clone());
            return Ok(None);
        }
        read.map(Some)
    }

    async fn load(
        &mut self,
        previous: &Catalog,
        read: Result<Manifest>,
    ) -> Result<Option<Catalog>> {
        let Some(manifest) = self.note(read)? else { return Ok(None) };
        let (store, needed) = (previous.store(), manifest.base..manifest.sequence);
        let mut next = previous.clone();
        if next.advance(manifest).is_ok() {
            return Ok(Some(next));
        }
        let loaded = Catalog::load_at(store, needed.end).await;
        if loaded.as_ref().is_err_and(Error::is_damage) {
            // Loading stops at the first bad manifest.
            let mut manifests = catalog::read_manifests(store, needed);
            while let Some((_, manifest)) = manifests.next().await {
                self.note(manifest)?;
            }
        }
        self.note(loaded)
    }

    async fn check_changes(&mut self, verified: &Catalog, catalog: &Catalog) -> Result<()> {
        let (mut chains, mut stack) = (catalog.chains().iter(), Vec::new());
        let mut checks = FuturesUnordered::new();
        while self.problems.len() < PROBLEMS_MAX {
            let has_capacity = checks.len() < PARALLEL_READS;
            if has_capacity && let Some((old, extent)) = stack.pop() {
                let is_new = self.objects.insert(index::id(&extent).nonce);
                let check =
                    Check { index: self.index, extent, is_new, reads_data: self.reads_data };
                checks.push(async move { (old, check.run(old).await) });
            } else if has_capacity && let Some((key, chain)) = chains.next() {
                let old = verified.chain(*key).map_or(&[][..], |old| &old.extents);
                if !std::ptr::eq(old, &chain.extents[..]) {
                    stack.extend(chain.extents.iter().map(|extent| (old, *extent)));
                    tokio::task::coop::consume_budget().await;
                }
            } else if let Some((old, checked)) = checks.next().await {
                let (bytes, children) = self.note(checked)?.unwrap_or_default();
                self.bytes += bytes;
                self.counter.fetch_add(bytes, Ordering::Relaxed);
                stack.extend(children.into_iter().map(|child| (old, child)));
            } else {
                break;
            }
        }
        Ok(())
    }
}

struct Check<'a> {
    index: &'a Index,
    extent: Extent,
    /// Whether no other section of its object was checked.
    is_new: bool,
    reads_data: bool,
}

impl Check<'_> {
    /// The bytes checked and the extents to check next; neither if `verified` has the extent.
    async fn run(self, verified: &[Extent]) -> Result<(u64, Vec<Extent>)> {
        let (store, extent) = (self.index.store(), self.extent);
        if verified.iter().any(|other| index::covers(other, &extent)) {
            return Ok((0, Vec::new()));
        }
        if index::is_page(&extent) {
            return Ok((0, self.index.children(&extent).await?));
        }
        if self.reads_data {
            check_leaf(store, extent, self.is_new).await?;
        }
        Ok((extent.stored_bytes, Vec::new()))
    }
}

/// Reads the batches of a section, and optionally the footer of its object.
#[boxed]
pub async fn check_leaf(store: &Store, leaf: Extent, with_footer: bool) -> Result<()> {
    let mut chunks = scan::scan(store, vec![leaf], leaf.start..leaf.end, READ_AHEAD_BYTES);
    while chunks.try_next().await?.is_some() {}
    if with_footer {
        section::check_footer(store, &names::of(&leaf)).await?;
    }
    Ok(())
}

/// The whole object of a segment, which is verified in memory.
pub(crate) async fn download(store: &Store, leaf: Extent) -> Result<Bytes> {
    let (name, local) = (names::of(&leaf), crate::testing::Memory::new().store());
    let bytes = store.get_range(&name, 0..store.size(&name).await?).await?;
    local.create(&name, bytes.clone()).await?;
    match check_leaf(&local, leaf, false).await {
        Err(Error::Damaged { reason, .. }) => Err(store.damaged(&name, reason)),
        checked => checked.map(|()| bytes),
    }
}

/// Whether the collector has deleted a point, which it does only while a newer one exists.
async fn has_expired(store: &Store, id: PointId) -> Result<bool> {
    match store.size(&id.name()).await {
        Err(Error::Missing { .. }) => Ok(points::list(store).await?.last() > Some(&id)),
        size => size.map(|_| false),
    }
}
