//! The tree of a partition's extents: pages above, segments and pack sections as leaves.
//!
//! Invariants:
//! - A page is immutable. Trimming only raises the `start` of the extent that refers to it, so the
//!   sizes and timestamps of a first extent are upper bounds.
//! - A page is born no earlier than anything below it, and lists only lower levels.
//!
//! Not here: what is inside a leaf (`section.rs`).

use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use jangbu_boxed::boxed;
use jangbu_panics::sync::Mutex;
use lru::LruCache;
use prost::Message;
use tokio::sync::Semaphore;

use crate::proto::extent::Kind;
use crate::proto::{Chain, Extent, Gap, ObjectId, Page, PartitionKey};
use crate::{Error, Result, Store, footer, names, section, verify};

/// The extents of a full page.
pub const FANOUT: usize = 32;
/// Every offset.
pub const ALL: Range<i64> = i64::MIN..i64::MAX;
/// About 4 MiB.
const CACHED_PAGES: NonZeroUsize = NonZeroUsize::new(1024).expect("not zero");
const PARALLEL_COPIES: usize = 8;

/// Reads and writes the pages of one cluster. Clones share a cache.
#[derive(Clone, Debug)]
pub struct Index {
    store: Store,
    pages: Arc<Mutex<LruCache<ObjectId, Arc<Vec<Extent>>>>>,
    /// Bounds the leaves that all copies read at a time.
    copies: Arc<Semaphore>,
}

/// Where [`Index::copy`] writes. The same target always gives the same objects.
#[derive(Clone, Copy)]
pub struct CopyTarget<'a> {
    pub store: &'a Store,
    pub birth: u64,
    /// Distinguishes several copies of one object.
    pub salt: u64,
    /// Called with the stored bytes of each finished leaf.
    pub progress: &'a (dyn Fn(u64) + Sync),
    /// The extents within these offsets are lost, and become placeholders of this partition.
    pub gaps: Option<(&'a PartitionKey, &'a [Gap])>,
}

impl Index {
    pub fn new(store: Store) -> Self {
        Self {
            store,
            pages: Arc::new(Mutex::new(LruCache::new(CACHED_PAGES))),
            copies: Arc::new(Semaphore::new(PARALLEL_COPIES)),
        }
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The extents that `page` lists, limited to its range.
    #[boxed]
    pub async fn children(&self, page: &Extent) -> Result<Vec<Extent>> {
        let cached = self.pages.lock().get(&id(page)).cloned();
        let listed = match cached {
            Some(listed) => listed,
            None => {
                let listed = Arc::new(load_page(&self.store, page).await?);
                self.pages.lock().put(id(page), Arc::clone(&listed));
                listed
            }
        };
        let inside = listed.iter().filter(|child| overlaps(child, &(page.start..page.end)));
        let limit = |child: &Extent| Extent {
            start: child.start.max(page.start),
            end: child.end.min(page.end),
            ..*child
        };
        Ok(inside.map(limit).collect())
    }

    /// The leaves that overlap `range`, in order.
    #[boxed]
    pub async fn leaves(&self, extents: &[Extent], range: Range<i64>) -> Result<Vec<Extent>> {
        let (mut stack, mut leaves) = (extents.iter().rev().copied().collect(), Vec::new());
        while let Some(leaf) = self.next_leaf(&mut stack, |one| overlaps(one, &range)).await? {
            leaves.push(leaf);
        }
        Ok(leaves)
    }

    /// The first leaf that ends after `from` and is `wanted`, which must hold for a page if it
    /// holds for a leaf below it: a lower bound on a timestamp or on `last_epoch`, for example.
    pub async fn find(
        &self,
        extents: &[Extent],
        from: i64,
        wanted: impl Fn(&Extent) -> bool,
    ) -> Result<Option<Extent>> {
        let mut stack = extents.iter().rev().copied().collect();
        self.next_leaf(&mut stack, move |extent| extent.end > from && wanted(extent)).await
    }

    async fn next_leaf(
        &self,
        stack: &mut Vec<Extent>,
        wanted: impl Fn(&Extent) -> bool,
    ) -> Result<Option<Extent>> {
        while let Some(extent) = stack.pop() {
            match (wanted(&extent), extent.kind()) {
                (false, _) => {}
                (true, Kind::Page) => stack.extend(self.children(&extent).await?.into_iter().rev()),
                (true, _) => return Ok(Some(extent)),
            }
        }
        Ok(None)
    }

    /// The extents without the leaves that end after `end`.
    #[boxed]
    pub async fn truncate(&self, extents: &[Extent], end: i64) -> Result<Vec<Extent>> {
        let mut extents = extents.to_vec();
        while let Some(last) = extents.pop_if(|last| last.end > end) {
            if is_page(&last) && last.start < end {
                extents.extend(self.children(&last).await?);
            }
        }
        Ok(extents)
    }

    /// Replaces every run of [`FANOUT`] segments, or pages of one level, by a new page.
    /// The extents stay valid if this fails or is cancelled.
    #[boxed]
    pub async fn fold(&self, extents: &mut Vec<Extent>, birth: u64) -> Result<()> {
        while let Some(at) = extents.windows(FANOUT).position(is_foldable) {
            let run = extents[at..at + FANOUT].to_vec();
            let birth = run.iter().map(|child| id(child).birth).fold(birth, u64::max);
            let page = write_page(&self.store, names::new_id(birth), run).await?;
            extents.splice(at..at + FANOUT, [page]);
        }
        Ok(())
    }

    /// Whether `extents` reach the object of `wanted`, and for a page all that `wanted` reaches.
    #[boxed]
    pub async fn reaches(&self, extents: &[Extent], wanted: &Extent) -> Result<bool> {
        let mut stack = extents.to_vec();
        while let Some(extent) = stack.pop() {
            if covers(&extent, wanted) || extent.object == wanted.object && !is_page(wanted) {
                return Ok(true);
            }
            if height(&extent) > height(wanted) && overlaps(&extent, &(wanted.start..wanted.end)) {
                stack.extend(self.children(&extent).await?);
            }
        }
        Ok(false)
    }

    /// What `extents` still have of `earlier`, which may have been trimmed or cut since. Skips what is below other unreadable pages.
    #[boxed]
    pub async fn remainder(&self, extents: &[Extent], earlier: &Extent) -> Result<Option<Extent>> {
        let first =
            |extents: &[Extent]| extents.iter().copied().find(|one| one.end > earlier.start);
        let mut found = first(extents);
        while let Some(page) = found.filter(|one| one.object != earlier.object && is_page(one)) {
            found = match self.children(&page).await {
                Err(error) if error.is_damage() => None,
                children => first(&children?),
            };
        }
        Ok(found.filter(|one| one.object == earlier.object))
    }

    /// The first extent that lies in the object `name`. Skips what is below other unreadable pages.
    #[boxed]
    pub async fn locate(&self, extents: &[Extent], name: &str) -> Option<Extent> {
        let (kind, object) = names::parse_data(name)?;
        let mut stack: Vec<_> = extents.iter().rev().copied().collect();
        while let Some(extent) = stack.pop() {
            if id(&extent) == object {
                return Some(extent);
            } else if is_page(&extent) && kind != Kind::Pack && id(&extent).birth >= object.birth {
                stack.extend(self.children(&extent).await.unwrap_or_default().into_iter().rev());
            }
        }
        None
    }

    /// Copies all that `extents` reach within the store, and returns the extents of the copy.
    /// Each leaf is verified first, unless an earlier attempt has copied it.
    pub fn copy<'a>(
        &'a self,
        extents: &'a [Extent],
        to: CopyTarget<'a>,
    ) -> BoxFuture<'a, Result<Vec<Extent>>> {
        Box::pin(async move {
            let mut copies = Vec::with_capacity(extents.len());
            let mut rest = extents;
            while let Some(first) = rest.first() {
                let leaves = rest.iter().position(|one| is_page(one) && to.lost(one).is_none());
                let leaves = leaves.unwrap_or(rest.len());
                if leaves == 0 {
                    let children = self.copy(&self.children(first).await?, to).await?;
                    copies.push(write_page(to.store, to.id_of(first), children).await?);
                }
                let jobs: Vec<_> = rest[..leaves].iter().map(|l| self.copy_leaf(*l, to)).collect();
                let done = stream::iter(jobs).buffered(PARALLEL_COPIES);
                copies.extend(done.try_collect::<Vec<_>>().await?);
                rest = &rest[leaves.max(1)..];
            }
            Ok(copies)
        })
    }

    async fn copy_leaf(&self, leaf: Extent, to: CopyTarget<'_>) -> Result<Extent> {
        if let Some(partition) = to.lost(&leaf) {
            let (extent, object) = section::write_lost(partition.clone(), &leaf, to.id_of(&leaf));
            return to.store.create(&object.name, object.payload).await.map(|()| extent);
        }
        let copy = Extent { object: Some(to.id_of(&leaf)), ..leaf };
        let name = names::of(&copy);
        match to.store.size(&name).await {
            Ok(_) => {}
            Err(Error::Missing { .. }) => {
                let _turn = self.copies.acquire().await;
                if to.store.can_copy(&self.store) {
                    verify::check_leaf(&self.store, leaf, false).await?;
                    to.store.copy(&self.store, &names::of(&leaf), &name).await?;
                } else {
                    to.store.create(&name, verify::download(&self.store, leaf).await?).await?;
                }
            }
            Err(error) => return Err(error),
        }
        (to.progress)(leaf.stored_bytes);
        Ok(copy)
    }
}

impl CopyTarget<'_> {
    fn lost(&self, extent: &Extent) -> Option<&PartitionKey> {
        let (partition, gaps) = self.gaps?;
        gaps.iter()
            .any(|gap| gap.start <= extent.start && extent.end <= gap.end)
            .then_some(partition)
    }

    fn id_of(&self, original: &Extent) -> ObjectId {
        // A chain may refer to several ranges of one page, and each becomes a page of its own.
        let part = if is_page(original) { original.start.unsigned_abs() } else { 0 };
        let nonce = id(original).nonce.wrapping_add(self.salt).wrapping_add(part);
        ObjectId { birth: self.birth, nonce }
    }
}

/// All extents that `page` lists, including those before its start.
#[boxed]
pub async fn load_page(store: &Store, page: &Extent) -> Result<Vec<Extent>> {
    let name = names::of(page);
    let body = footer::open(store, &name, &store.get(&name).await?)?;
    if crc32c::crc32c(&body) != page.index_crc {
        return Err(store.damaged(&name, "it is not the page that the catalog lists"));
    }
    match Page::decode(body) {
        Ok(Page { extents }) if extents.iter().all(|child| height(child) < page.level) => {
            Ok(extents)
        }
        _ => Err(store.damaged(&name, "the page is malformed")),
    }
}

/// Raises the chain's start. A start beyond its end leaves an empty chain there.
pub fn trim(chain: &mut Chain, start: i64) {
    chain.start = chain.start.max(start);
    chain.end = chain.end.max(start);
    trim_extents(&mut chain.extents, start);
}

/// Drops what lies before `start`.
pub fn trim_extents(extents: &mut Vec<Extent>, start: i64) {
    extents.retain(|extent| extent.end > start);
    if let Some(first) = extents.first_mut() {
        first.start = first.start.max(start);
    }
}

/// The leading pages and segments.
pub fn sealed(extents: &[Extent]) -> &[Extent] {
    &extents[..extents.iter().take_while(|extent| extent.kind() != Kind::Pack).count()]
}

/// Whether the extents cover the chain's range without a gap or an overlap.
pub fn is_contiguous(chain: &Chain) -> bool {
    let start = chain.extents.first().map_or(chain.start, |first| first.start.min(chain.start));
    let step = |at, extent: &Extent| (extent.start == at && at <= extent.end).then_some(extent.end);
    chain.extents.iter().try_fold(start, step) == Some(chain.end)
}

pub(crate) fn id(extent: &Extent) -> ObjectId {
    extent.object.unwrap_or_default()
}

pub(crate) fn is_page(extent: &Extent) -> bool {
    extent.kind() == Kind::Page
}

/// Whether `part` is `whole`, possibly trimmed.
pub(crate) fn covers(whole: &Extent, part: &Extent) -> bool {
    whole.object == part.object && whole.start <= part.start && part.end <= whole.end
}

fn height(extent: &Extent) -> u32 {
    if is_page(extent) { extent.level } else { 0 }
}

fn overlaps(extent: &Extent, range: &Range<i64>) -> bool {
    extent.start.max(range.start) < extent.end.min(range.end)
}

fn is_foldable(run: &[Extent]) -> bool {
    run.iter().all(|extent| extent.kind() != Kind::Pack && height(extent) == height(&run[0]))
}

pub(crate) async fn write_page(
    store: &Store,
    object: ObjectId,
    extents: Vec<Extent>,
) -> Result<Extent> {
    let summary = extents.iter().copied().reduce(join).unwrap_or_default();
    let level = extents.iter().map(height).max().unwrap_or(0) + 1;
    let body = Page { extents }.encode_to_vec();
    let page = Extent {
        kind: Kind::Page.into(),
        object: Some(object),
        position: 0,
        index_bytes: u32::try_from(body.len()).unwrap_or(u32::MAX),
        index_crc: crc32c::crc32c(&body),
        level,
        ..summary
    };
    store.create(&names::of(&page), footer::seal(body)).await?;
    Ok(page)
}

/// The summary of two adjacent extents.
fn join(left: Extent, right: Extent) -> Extent {
    Extent {
        end: right.end,
        stored_bytes: left.stored_bytes.saturating_add(right.stored_bytes),
        bytes: left.bytes.saturating_add(right.bytes),
        max_timestamp: left.max_timestamp.max(right.max_timestamp),
        retention_timestamp: left.retention_timestamp.max(right.retention_timestamp),
        first_epoch: if left.bytes == 0 { right.first_epoch } else { left.first_epoch },
        last_epoch: left.last_epoch.max(right.last_epoch),
        uploaded_ms: left.uploaded_ms.min(right.uploaded_ms),
        ..left
    }
}
