//! Decides whether a chain may enter the catalog.
//!
//! The collector may delete any object below the floor that the catalog has stopped listing. A log that went back in time, in
//! a recovery or a salvage, can still have such objects in its remote tier and nowhere else. They enter as fresh copies.
//! One that is lost enters as it is, so that it costs only its own offsets.

use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::{BoxFuture, try_join_all};
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};

use super::{Catalog, Key};
use crate::index::{self, CopyTarget, Index};
use crate::proto::extent::Kind;
use crate::proto::{Chain, Extent};
use crate::{Result, names};

const PARALLEL_CHAINS: usize = 64;
const PARALLEL_COPIES: usize = 4;

pub(super) enum Verdict {
    Admitted { chain: Chain, has_copies: bool, has_damage: bool },
    Refused(String),
}

/// The verdicts on the chains that have changed, by key.
pub(super) async fn admit_all(
    catalog: &Catalog,
    mut chains: Vec<(Key, Chain)>,
) -> Result<Vec<(Key, Verdict)>> {
    chains.retain(|(key, chain)| catalog.chain(*key) != Some(chain));
    let index = &Index::new(catalog.store().clone());
    let checks = stream::iter(chains).map(|(key, chain)| async move {
        let old = catalog.chain(key).map(|old| [&old.extents[..], &old.retired].concat());
        let admission =
            Admission { catalog, index, old: old.unwrap_or_default(), has_damage: false.into() };
        admission.admit(chain).await.map(|verdict| (key, verdict))
    });
    let mut verdicts: Vec<_> =
        checks.buffer_unordered(PARALLEL_CHAINS).boxed().try_collect().await?;
    verdicts.sort_by_key(|(key, _)| *key);
    Ok(verdicts)
}

struct Admission<'a> {
    catalog: &'a Catalog,
    index: &'a Index,
    /// What the catalog lists for the partition.
    old: Vec<Extent>,
    has_damage: AtomicBool,
}

impl Admission<'_> {
    async fn admit(&self, mut chain: Chain) -> Result<Verdict> {
        if !index::is_contiguous(&chain) {
            let reason = format!("its extents do not cover {}..{}", chain.start, chain.end);
            return Ok(Verdict::Refused(reason));
        }
        let mut has_copies = false;
        for extent in &mut chain.extents {
            if self.old.iter().any(|other| index::covers(other, extent)) {
                continue;
            }
            // No tier has packs, so the leader can upload these records again.
            if extent.kind() == Kind::Pack
                && !self.is_recent(extent)
                && !self.is_listed(extent).await?
            {
                let object = self.catalog.store().url_of(&names::of(extent));
                return Ok(Verdict::Refused(format!("{object} may have been collected")));
            }
            let admitted = self.admissible(*extent).await?;
            has_copies |= std::mem::replace(extent, admitted) != admitted;
        }
        let has_damage = self.has_damage.load(Ordering::Relaxed);
        chain.extents.shrink_to_fit();
        Ok(Verdict::Admitted { chain, has_copies, has_damage })
    }

    fn is_recent(&self, extent: &Extent) -> bool {
        (self.catalog.floor()..=self.catalog.sequence()).contains(&index::id(extent).birth)
    }

    /// `extent`, or its equivalent in objects that the collector keeps.
    fn admissible(&self, extent: Extent) -> BoxFuture<'_, Result<Extent>> {
        let or_lost = move |admitted: Result<Extent>| match admitted {
            Err(error) if error.is_damage() => {
                self.has_damage.store(true, Ordering::Relaxed);
                Ok(extent)
            }
            admitted => admitted,
        };
        let admitted = async move {
            let is_recent = self.is_recent(&extent);
            if (is_recent && !index::is_page(&extent)) || self.is_listed(&extent).await? {
                return Ok(extent);
            }
            let (store, birth) = (self.catalog.store(), self.catalog.sequence());
            if !index::is_page(&extent) {
                let salt = names::new_id(0).nonce;
                let to = CopyTarget { store, birth, salt, progress: &|_| {}, gaps: None };
                return Ok(self.index.copy(&[extent], to).await?[0]);
            }
            let children = self.index.children(&extent).await?;
            let mut admitted = Vec::with_capacity(children.len());
            for some in children.chunks(PARALLEL_COPIES) {
                let checks: Vec<_> = some.iter().map(|child| self.admissible(*child)).collect();
                admitted.extend(try_join_all(checks).await?);
            }
            if is_recent && admitted == children {
                return Ok(extent);
            }
            index::write_page(store, names::new_id(birth), admitted).await
        };
        Box::pin(admitted.map(or_lost))
    }

    async fn is_listed(&self, extent: &Extent) -> Result<bool> {
        match self.index.reaches(&self.old, extent).await {
            // The collector keeps what an unreadable page may list, which is how its segments return (`rebuild.rs`).
            Err(error) if error.is_damage() => {
                let page = self.catalog.store().damaged_name(&error).and_then(names::parse_data);
                let may_list = page.is_some_and(|(_, page)| page.birth >= index::id(extent).birth);
                Ok(may_list && extent.kind() == Kind::Segment)
            }
            found => found,
        }
    }
}
