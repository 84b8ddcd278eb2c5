//! Expires snapshots, and deletes the files that no snapshot can name any more.
//!
//! Invariant: a file is deleted only if an expired snapshot named it, or its name shows that no commit can add it. So
//! the uncommitted files of other writers are safe.

use std::collections::{BTreeMap, HashSet};

use futures_util::{StreamExt, TryStreamExt, stream};

use crate::Result;
use crate::format::metadata::{Metadata, Snapshot, Update};
use crate::head::{Head, READS_MAX};
use crate::position::POSITION;

/// Every commit writes all snapshots, each with a position. So fewer are kept of a topic with thousands of partitions.
const SNAPSHOTS_MAX: usize = 200;
const SNAPSHOTS_MIN: usize = 10;
const POSITIONS_BYTES_MAX: usize = 2 << 20;

/// The snapshots that were replaced before `before_ms`, or are too many, unless a tag or branch names them.
pub(super) fn expired(metadata: &Metadata, before_ms: i64) -> Vec<i64> {
    let position_bytes = metadata.properties.get(POSITION).map_or(1, |text| text.len().max(1));
    let kept = (POSITIONS_BYTES_MAX / position_bytes).clamp(SNAPSHOTS_MIN, SNAPSHOTS_MAX);
    let named = metadata.refs.values().map(|named| named.snapshot_id);
    let named: HashSet<_> = named.chain(metadata.current_snapshot_id).collect();
    let mut all: Vec<_> = metadata.snapshots.iter().collect();
    all.sort_by_key(|snapshot| snapshot.sequence_number);
    let excess = all.len().saturating_sub(kept);
    let pairs = all.iter().zip(all.iter().skip(1)).enumerate();
    let old = pairs.filter(|(at, (_, next))| *at < excess || next.timestamp_ms <= before_ms);
    old.map(|(_, (snapshot, _))| snapshot.id).filter(|id| !named.contains(id)).collect()
}

pub(super) async fn run(head: &mut Head, expired: Vec<i64>) -> Result<()> {
    let mut released = HashSet::new();
    if !expired.is_empty() {
        let old = expired.iter().filter_map(|id| head.metadata().snapshot(*id)).collect();
        released = names(head, old).await?;
        let updates = vec![Update::RemoveSnapshots { snapshot_ids: expired }];
        let version = head.destination.commit(&head.version, updates).await?;
        // A catalog may respond with a later version, whose files are not those of `head`.
        if version.metadata.current_snapshot_id != head.metadata().current_snapshot_id {
            return Err(crate::Error::Conflict);
        }
        head.version = version;
    }
    let head = &*head;
    let used = names(head, head.metadata().snapshots.iter().collect()).await?;
    for dir in ["data", "metadata"] {
        let mut unused = Vec::new();
        let listing = head.store.list_each(dir, |object| {
            let name = object.name;
            if !used.contains(&name) && (released.contains(&name) || head.is_outdated(&name)) {
                unused.push(name);
            }
        });
        listing.await?;
        head.store.delete_all(&unused).await?;
    }
    head.destination.prune().await
}

/// The names of all files of `snapshots`.
async fn names(head: &Head, snapshots: Vec<&Snapshot>) -> Result<HashSet<String>> {
    let (mut names, mut manifests) = (HashSet::new(), BTreeMap::new());
    let mut lists = Vec::new();
    for snapshot in snapshots {
        names.insert(head.name(&snapshot.manifest_list)?.to_owned());
        lists.push(head.read_list(snapshot));
    }
    let mut lists = stream::iter(lists).buffer_unordered(READS_MAX);
    while let Some(list) = lists.try_next().await? {
        manifests.extend(list.into_iter().map(|listed| (listed.path.clone(), listed)));
    }
    let loads: Vec<_> = manifests.into_values().map(|listed| head.load_manifest(listed)).collect();
    let mut loads = stream::iter(loads).buffer_unordered(READS_MAX);
    while let Some(manifest) = loads.try_next().await? {
        names.insert(head.name(&manifest.listed.path)?.to_owned());
        for file in &manifest.files {
            names.insert(head.name(&file.path)?.to_owned());
        }
    }
    Ok(names)
}
