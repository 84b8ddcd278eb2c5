//! Finds the older points that need a lost object. A pass examines some of them, and the next one continues.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use jangbu_boxed::boxed;

use super::{Audit, PARALLEL_READS, keep_damage};
use crate::catalog::{self, Catalog, Key};
use crate::points::PointId;
use crate::proto::Manifest;
use crate::proto::findings::Object;
use crate::{Error, Result, findings};

/// The budget of a pass.
const MANIFESTS_MAX: u64 = 2048;
const EXTENTS_MAX: u64 = 4 << 20;

#[derive(Clone, Debug, Default)]
pub struct History {
    /// The ids that were examined, and whether these are all.
    pub examined: Range<u64>,
    pub is_complete: bool,
    /// The runs of those that cannot be restored.
    pub unrestorable: Vec<Range<u64>>,
    /// Why not.
    pub damaged: Vec<Object>,
}

/// The last version that was examined, and its losses by partition.
struct Examined {
    catalog: Catalog,
    lost: BTreeMap<Key, Vec<Error>>,
    manifests_read: u64,
}

impl Audit {
    /// Examines the `points` from the id `from` on; all of them, if they are few.
    #[boxed]
    pub async fn check_history(&mut self, points: &[PointId], from: u64) -> Result<History> {
        let first = Some(points.partition_point(|point| point.manifest < from));
        let first =
            first.filter(|at| *at < points.len() && points.len() as u64 > MANIFESTS_MAX / 2);
        let (store, rest) = (&self.index.store().clone(), &points[first.unwrap_or(0)..]);
        let read = move |id: PointId| async move {
            (id, catalog::read_manifest(store, id.manifest).await)
        };
        let mut reads = stream::iter(rest.to_vec()).map(read).buffered(PARALLEL_READS).boxed();
        let mut last =
            Examined { catalog: Catalog::empty(store), lost: BTreeMap::new(), manifests_read: 0 };
        let start = first.map_or(0, |_| from);
        let mut history = History { examined: start..start, ..History::default() };
        let (mut damaged, visited_max) = (BTreeMap::new(), self.visited + EXTENTS_MAX);
        while last.manifests_read < MANIFESTS_MAX
            && self.visited < visited_max
            && let Some((id, manifest)) = reads.next().await
        {
            let unreadable = keep_damage(self.examine(&mut last, manifest).await)?.err();
            let is_own = |error: &&Error| store.damaged_name(error) == Some(&id.name());
            let corrupt = self.corrupt_records.iter().filter(is_own);
            let lost = last.lost.values().flatten().filter(|_| unreadable.is_none());
            let errors = unreadable.iter().chain(corrupt).chain(lost).take(findings::OBJECTS_MAX);
            let (mut is_whole, end) = (true, id.manifest + 1);
            for object in errors.filter_map(|error| findings::object(store, error, id.manifest)) {
                is_whole = false;
                if damaged.len() < findings::OBJECTS_MAX || damaged.contains_key(&object.name) {
                    damaged.insert(object.name.clone(), object);
                }
            }
            match history.unrestorable.last_mut() {
                _ if is_whole => {}
                Some(run) if run.end == history.examined.end => run.end = end,
                _ => history.unrestorable.push(id.manifest..end),
            }
            history.examined.end = end;
        }
        let is_at_end = points.last().is_none_or(|point| point.manifest < history.examined.end);
        let (is_complete, damaged) = (start == 0 && is_at_end, damaged.into_values().collect());
        Ok(History { is_complete, damaged, ..history })
    }

    /// Moves on to the version of `manifest`.
    async fn examine(&mut self, last: &mut Examined, manifest: Result<Manifest>) -> Result<()> {
        last.manifests_read += 1;
        let (manifest, mut next) = (manifest?, last.catalog.clone());
        let needed = manifest.base..manifest.sequence;
        if next.advance(manifest).is_err() {
            last.manifests_read += needed.end - needed.start + 1;
            next = Catalog::load_at(self.index.store(), needed.end).await?;
        }
        let chains = next.chains().iter();
        let changed = chains.filter(|(key, chain)| {
            last.catalog
                .chains()
                .get(key)
                .is_none_or(|old| !Arc::ptr_eq(old, chain) && old != *chain)
        });
        let changed: Vec<_> = changed.map(|(key, chain)| (*key, &**chain)).collect();
        let keys: BTreeSet<_> = changed.iter().map(|(key, _)| *key).collect();
        let (lost, _) = self.walk(changed, &mut |_, _| {}).await?;
        last.lost.retain(|key, _| next.chain(*key).is_some() && !keys.contains(key));
        lost.into_iter().for_each(|one| last.lost.entry(one.key).or_default().push(one.error));
        last.catalog = next;
        Ok(())
    }
}
