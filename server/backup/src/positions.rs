//! Reads the groups' positions from restore points, and finds the groups that only a later point than the restored one knows.
//!
//! Not here: storing them (`topic_restore/positions.rs`, and `server/coordinator/src/restore.rs` for a whole cluster).

use std::collections::BTreeSet;

use futures_util::TryStreamExt;
use jangbu_boxed::boxed;
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_controller::Data;
use jangbu_coordinator::restore::{LaterGroups, Positions};
use jangbu_remote::catalog::{Catalog, Key};
use jangbu_remote::index::Index;
use jangbu_remote::points::{self, PointId};
use jangbu_remote::proto::{Chain, Point};
use jangbu_remote::scan::scan;
use jangbu_remote::{Result, Store, rebuild};
use uuid::Uuid;

use crate::seed::gaps;

const READ_AHEAD_BYTES: usize = 8 << 20;
/// The later points that one restore reads the groups of.
const LATER_MAX: usize = 8;
/// The deleted topics for which it searches the last point.
const SEARCHED_MAX: usize = 64;
/// The damaged points that it passes over. Two full manifests are among so many.
const DAMAGED_MAX: usize = 130;

/// A restore point, with what is needed to read its groups.
pub(crate) struct Groups {
    pub(crate) point: Point,
    pub(crate) catalog: Catalog,
    pub(crate) metadata: Data,
    store: Store,
}

impl Groups {
    pub(crate) async fn load(store: &Store, id: PointId) -> Result<Self> {
        let (point, metadata) = load_point(store, id).await?;
        let offsets = metadata.topic(OFFSETS_TOPIC).map(|topic| topic.id);
        let catalog = Catalog::load_at(store, point.manifest).await?;
        let catalog = rebuild::catalog(catalog, &|key| Some(key.topic_id) == offsets).await?;
        Ok(Self { point, catalog, metadata, store: store.clone() })
    }

    /// The partitions of the groups' topic.
    pub(crate) fn shards(&self) -> Vec<Key> {
        let topic = self.metadata.topic(OFFSETS_TOPIC);
        let keys = topic.into_iter().flat_map(|topic| {
            (0..)
                .take(topic.partitions.len())
                .map(|partition| Key { topic_id: topic.id, partition })
        });
        keys.collect()
    }

    pub(crate) async fn replay(&self, shard: Key) -> Result<Positions> {
        let mut positions = Positions::default();
        let Some(Chain { extents, start, end, .. }) = self.catalog.chain(shard) else {
            return Ok(positions);
        };
        let leaves = Index::new(self.store.clone()).leaves(extents, *start..*end).await?;
        let mut chunks = scan(&self.store, leaves, *start..*end, READ_AHEAD_BYTES);
        while let Some(chunk) = chunks.try_next().await? {
            for batch in chunk.batches {
                let damaged = |why| self.store.damaged(&PointId::of(&self.point).name(), why);
                positions.apply(&batch.stored).map_err(damaged)?;
                tokio::task::coop::consume_budget().await;
            }
        }
        if !gaps::lacks_end(&self.point, shard) {
            self.point.committing.iter().for_each(|one| positions.commit(one.producer_id));
        }
        Ok(positions)
    }
}

async fn load_point(store: &Store, id: PointId) -> Result<(Point, Data)> {
    let point = points::load(store, id).await?;
    let metadata = Data::decode(&point.metadata).map_err(|why| store.damaged(&id.name(), why))?;
    Ok((point, metadata))
}

/// The last of the `later` points that has the topic. A damaged or expired one counts as lacking it.
pub(crate) async fn last_with(
    store: &Store,
    later: &[PointId],
    topic: Uuid,
) -> Result<Option<usize>> {
    let (mut first, mut after) = (0, later.len());
    while first < after {
        // Most topics still exist.
        let at = if after == later.len() { after - 1 } else { first.midpoint(after) };
        match load_point(store, later[at]).await {
            Ok((_, metadata)) if metadata.topic_by_id(topic).is_some() => first = at + 1,
            Err(error) if !error.is_damage() => return Err(error),
            _ => after = at,
        }
    }
    Ok(first.checked_sub(1))
}

/// The groups that read the topics of `restored` in its `later` points, oldest first, and the points that were read. Deleting a
/// topic deletes its positions, so these are the last point that has each topic.
///
/// # Errors
/// The store's, except for damage: that is a reason to restore an older point.
#[boxed]
pub async fn find_later_groups(
    store: &Store,
    restored: &Data,
    later: &[PointId],
) -> Result<(LaterGroups, Vec<PointId>)> {
    let topics = restored.topics().filter(|topic| topic.skips_lost_offsets());
    let mut unseen: BTreeSet<Uuid> = topics.map(|topic| topic.id).collect();
    let (mut groups, mut read) = (LaterGroups::default(), Vec::new());
    let (mut next, mut damaged, mut searched) = (later.len().checked_sub(1), 0, 0);
    while let Some(at) = next.filter(|_| read.len() < LATER_MAX && damaged < DAMAGED_MAX) {
        match add_groups(store, restored, later[at], &mut groups).await {
            Ok(metadata) => unseen.retain(|id| metadata.topic_by_id(*id).is_none()),
            Err(error) if error.is_damage() => {
                (next, damaged) = (at.checked_sub(1), damaged + 1);
                continue;
            }
            Err(error) => return Err(error),
        }
        read.push(later[at]);
        next = None;
        while let Some(topic) = unseen.pop_first().filter(|_| searched < SEARCHED_MAX) {
            searched += 1;
            next = last_with(store, later, topic).await?;
            if next.is_some() {
                break;
            }
        }
    }
    Ok((groups, read))
}

/// As [`find_later_groups`] has found them in these points.
///
/// # Errors
/// The store's.
#[boxed]
pub async fn read_later_groups(
    store: &Store,
    restored: &Data,
    points: &[PointId],
) -> Result<LaterGroups> {
    let mut groups = LaterGroups::default();
    for id in points {
        add_groups(store, restored, *id, &mut groups).await?;
    }
    Ok(groups)
}

/// Adds all groups of a point or none, and returns its metadata.
async fn add_groups(
    store: &Store,
    restored: &Data,
    id: PointId,
    groups: &mut LaterGroups,
) -> Result<Data> {
    let (point, mut readers) = (Groups::load(store, id).await?, Vec::new());
    let shards = point.shards();
    for shard in &shards {
        readers.extend(point.replay(*shard).await?.readers(&point.metadata, restored));
    }
    groups.add(readers, shards.len());
    Ok(point.metadata)
}
