//! Checks the catalog against the store, within a budget: whether its objects exist, and whether a sample of them can be read.
//!
//! Invariants:
//! - An object that a listing lacks counts as missing only after a request for it has said so.
//! - A withheld object is neither lost nor intact, so the check fails. It first requests the others, so that their minutes run together.
//!
//! Not here: reading everything that all points need (`verify.rs`), older points (`audit/history.rs`).

mod history;
mod sample;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap, HashSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use jangbu_boxed::boxed;

pub use self::history::History;
pub use self::sample::Budget;
use self::sample::Sample;
use crate::catalog::{Catalog, Key};
use crate::index::{self, Index};
use crate::proto::{Chain, Extent, Findings, Gap};
use crate::{Error, Result, Store, findings, names, verify};

/// A walk ends after it has found so many lost extents.
pub const LOST_MAX: usize = 1 << 16;
const BATCH: usize = 256;
const PARALLEL_REQUESTS: usize = 32;
const PARALLEL_READS: usize = 8;

/// An extent whose object is damaged or missing.
#[derive(Clone, Debug)]
pub struct Lost {
    pub key: Key,
    pub extent: Extent,
    pub error: Error,
}

impl Lost {
    pub fn gap(&self) -> Gap {
        let Extent { start, end, last_epoch, .. } = self.extent;
        Gap { partition: self.key.partition, start, end, epoch: last_epoch }
    }
}

/// The result for one version.
#[derive(Clone, Debug, Default)]
pub struct Checked {
    /// By partition and offset.
    pub lost: Vec<Lost>,
    /// Whether every object was seen.
    pub is_complete: bool,
    pub objects: u64,
    /// The size of the sample, and where the next one begins.
    pub bytes: u64,
    pub next_sample: u64,
}

/// How the existence of an object is checked.
enum Method {
    /// The sorted nonces and sizes of all data objects: 16 bytes each.
    Listing(Vec<(u64, u64)>),
    /// With a request each, for at most so many, the newest first.
    Requests(usize),
    /// By reading each section.
    Reads,
}

/// Remembers what it has checked, so later versions cost only their changes.
pub struct Audit {
    index: Index,
    method: Method,
    /// By nonce: the size, or why the object is unusable.
    known: HashMap<u64, Result<u64>>,
    /// Nonces.
    seen: HashSet<u64>,
    /// The ranges of pages below which nothing is lost.
    whole_pages: HashSet<(u64, i64, i64)>,
    /// The extents that were looked at.
    visited: u64,
    /// The manifests and points that earlier reads have found corrupt.
    corrupt_records: Vec<Error>,
}

impl Audit {
    fn new(store: &Store, method: Method, findings: &Findings) -> Self {
        let (mut known, mut corrupt_records) = (HashMap::new(), Vec::new());
        for object in findings.damaged.iter().filter(|object| !object.reason.is_empty()) {
            let error = findings::error(store, object);
            match names::parse_data(&object.name) {
                Some((_, id)) => drop(known.insert(id.nonce, Err(error))),
                None => corrupt_records.push(error),
            }
        }
        let (index, (seen, whole_pages)) = (Index::new(store.clone()), Default::default());
        Self { index, method, known, seen, whole_pages, visited: 0, corrupt_records }
    }

    /// For all versions that were committed before the call.
    #[boxed]
    pub async fn by_listing(store: &Store, findings: &Findings) -> Result<Self> {
        let mut listed = Vec::new();
        let listing = store.list_each(names::DATA, |object| {
            listed.extend(names::parse_data(&object.name).map(|(_, id)| (id.nonce, object.bytes)));
        });
        listing.await?;
        listed.sort_unstable();
        Ok(Self::new(store, Method::Listing(listed), findings))
    }

    /// Its time does not depend on the size of the store.
    pub fn by_requests(store: &Store, findings: &Findings, objects_max: usize) -> Self {
        Self::new(store, Method::Requests(objects_max), findings)
    }

    /// Reads all that these chains hold, and returns what is lost. `progress` gets the stored bytes of each section.
    #[boxed]
    pub async fn read_all(
        store: &Store,
        chains: Vec<(Key, &Chain)>,
        progress: &mut (dyn FnMut(u64) + Send),
    ) -> Result<Vec<Lost>> {
        let mut audit = Self::new(store, Method::Reads, &Findings::default());
        Ok(audit.walk(chains, &mut |_, leaf| progress(leaf.stored_bytes)).await?.0)
    }

    /// Returns what these chains lack among their newest `objects_max` objects.
    #[boxed]
    pub async fn find_missing(
        store: &Store,
        chains: Vec<(Key, &Chain)>,
        objects_max: usize,
    ) -> Result<Vec<Lost>> {
        let mut audit = Self::by_requests(store, &Findings::default(), objects_max);
        Ok(audit.walk(chains, &mut |_, _| {}).await?.0)
    }

    /// Whether the listing has this data object.
    pub fn has_listed(&self, name: &str) -> bool {
        names::parse_data(name).is_some_and(|(_, id)| self.listed_size(id.nonce).is_some())
    }

    /// Checks one version, and reads the sections that follow the position `from`, which is in a random order.
    #[boxed]
    pub async fn check(&mut self, catalog: &Catalog, from: u64, budget: Budget) -> Result<Checked> {
        let chains = catalog.chains().iter().map(|(key, chain)| (*key, &**chain)).collect();
        let mut sample = Sample::new(from, budget);
        let (mut lost, is_complete) =
            self.walk(chains, &mut |key, leaf| sample.offer(key, leaf)).await?;
        let (bytes, next_sample, corrupt) = sample.read(self.index.store()).await?;
        check_none_withheld(&corrupt)?;
        for one in corrupt {
            self.known.insert(index::id(&one.extent).nonce, Err(one.error.clone()));
            self.whole_pages.clear();
            lost.push(one);
        }
        lost.sort_by_key(|one| (one.key, one.extent.start));
        Ok(Checked { lost, is_complete, objects: self.seen.len() as u64, bytes, next_sample })
    }

    fn listed_size(&self, nonce: u64) -> Option<u64> {
        let Method::Listing(listed) = &self.method else { return None };
        Some(listed[listed.binary_search_by_key(&nonce, |(nonce, _)| *nonce).ok()?].1)
    }

    /// Returns the lost extents in order, and whether all were looked at. `found` gets the other leaves.
    async fn walk(
        &mut self,
        chains: Vec<(Key, &Chain)>,
        found: &mut (dyn FnMut(Key, &Extent) + Send),
    ) -> Result<(Vec<Lost>, bool)> {
        let mut top: Vec<(Key, &Extent)> = Vec::new();
        for (key, chain) in chains {
            top.extend(chain.extents.iter().map(|extent| (key, extent)));
        }
        let objects_max =
            if let Method::Requests(count) = self.method { count } else { usize::MAX };
        if objects_max < usize::MAX {
            top.sort_by_key(|(_, extent)| index::id(extent).birth);
        }
        let (mut below, mut lost, mut pages) = (Vec::new(), Vec::new(), Vec::new());
        while lost.len() < LOST_MAX && self.seen.len() < objects_max {
            // Without a budget, depth first bounds the memory.
            let mut batch = if below.is_empty() || objects_max < usize::MAX && !top.is_empty() {
                top.drain(top.len().saturating_sub(BATCH)..).map(|(key, one)| (key, *one)).collect()
            } else {
                below.split_off(below.len().saturating_sub(BATCH))
            };
            if batch.is_empty() {
                break;
            }
            self.visited += batch.len() as u64;
            batch.retain(|(_, extent)| !self.whole_pages.contains(&range_of(extent)));
            self.request_sizes(&batch).await?;
            for ((key, extent), children) in batch.iter().copied().zip(self.open(&batch).await?) {
                match children {
                    // Reading on would only delay a restore's failure.
                    Err(error) if error.is_withheld() && matches!(self.method, Method::Reads) => {
                        return Err(error);
                    }
                    Err(error) => lost.push(Lost { key, extent, error }),
                    Ok(children) if index::is_page(&extent) => {
                        pages.push((key, range_of(&extent)));
                        below.extend(children.into_iter().map(|child| (key, child)));
                    }
                    Ok(_) => found(key, &extent),
                }
            }
            tokio::task::coop::consume_budget().await;
        }
        check_none_withheld(&lost)?;
        let is_complete = top.is_empty() && below.is_empty();
        let damaged: BTreeSet<_> = lost.iter().map(|one| one.key).collect();
        let whole = pages.into_iter().filter(|(key, _)| is_complete && !damaged.contains(key));
        self.whole_pages.extend(whole.map(|(_, range)| range));
        lost.sort_by_key(|one| (one.key, one.extent.start));
        Ok((lost, is_complete))
    }

    async fn request_sizes(&mut self, batch: &[(Key, Extent)]) -> Result<()> {
        let mut unknown = Vec::new();
        for (_, extent) in batch {
            let nonce = index::id(extent).nonce;
            let is_known = self.known.contains_key(&nonce) || self.listed_size(nonce).is_some();
            if self.seen.insert(nonce) && !is_known && !matches!(self.method, Method::Reads) {
                unknown.push((nonce, names::of(extent)));
            }
        }
        let store = self.index.store();
        let request = move |(nonce, name): (u64, String)| async move {
            Ok((nonce, keep_unreadable(store.size(&name).await)?))
        };
        let sizes = stream::iter(unknown).map(request).buffered(PARALLEL_REQUESTS).boxed();
        let sizes: Result<Vec<_>> = sizes.try_collect().await;
        self.known.extend(sizes?);
        Ok(())
    }

    /// For each extent its children, or why it is unreadable.
    async fn open(&self, batch: &[(Key, Extent)]) -> Result<Vec<Result<Vec<Extent>>>> {
        let store = self.index.store();
        let open = move |extent: Extent| async move {
            let nonce = index::id(&extent).nonce;
            let size = self.known.get(&nonce).cloned().transpose()?.or(self.listed_size(nonce));
            if index::is_page(&extent) {
                return self.index.children(&extent).await;
            }
            let end = extent.position.saturating_add(extent.stored_bytes);
            match size {
                Some(size) if size < end.saturating_add(extent.index_bytes.into()) => {
                    Err(store.damaged(&names::of(&extent), "it is truncated"))
                }
                Some(_) => Ok(Vec::new()),
                None => verify::check_leaf(store, extent, false).await.map(|()| Vec::new()),
            }
        };
        let extents: Vec<_> = batch.iter().map(|(_, extent)| *extent).collect();
        stream::iter(extents)
            .map(open)
            .buffered(PARALLEL_READS)
            .map(keep_unreadable)
            .boxed()
            .try_collect()
            .await
    }
}

fn range_of(extent: &Extent) -> (u64, i64, i64) {
    (index::id(extent).nonce, extent.start, extent.end)
}

fn check_none_withheld(unreadable: &[Lost]) -> Result<()> {
    let withheld = unreadable.iter().find(|one| one.error.is_withheld());
    withheld.map_or(Ok(()), |one| Err(one.error.clone()))
}

/// As [`keep_damage`], and also for a withheld object.
fn keep_unreadable<T>(read: Result<T>) -> Result<Result<T>> {
    if read.as_ref().is_err_and(Error::is_withheld) { Ok(read) } else { keep_damage(read) }
}

/// Makes damage a result, and passes other errors on.
fn keep_damage<T>(read: Result<T>) -> Result<Result<T>> {
    match read {
        Err(error) if !error.is_damage() => Err(error),
        read => Ok(read),
    }
}
