//! Finds the cluster and the point to restore, and says what exists if there is none.

use std::sync::Arc;

use super::plan::Plan;
use super::{Error, Request, failed};
use jangbu_backup::positions::{find_later_groups, read_later_groups};
use jangbu_backup::seed::Replica;
use jangbu_backup::seed::gaps::{self, Gaps};
use jangbu_base::protocol::version;
use jangbu_boxed::boxed;
use jangbu_controller::{Data, Topic};
use jangbu_coordinator::restore::LaterGroups;
use jangbu_remote::catalog::{Catalog, Key};
use jangbu_remote::points::{self, PointId};
use jangbu_remote::proto::Point;
use jangbu_remote::{PATIENCE, Store, names, rebuild};

/// How many unreadable points a restore with gaps passes over. Two full manifests are among so many.
const UNREADABLE_MAX: usize = 130;

pub(super) struct Source {
    pub(super) root: Store,
    pub(super) point: Arc<Point>,
    pub(super) catalog: Catalog,
    pub(super) metadata: Data,
    pub(super) gaps: Gaps,
    pub(super) later_groups: Arc<LaterGroups>,
    /// Where those are from.
    pub(super) later_points: Vec<PointId>,
}

impl Source {
    /// With `search`, which gets its progress, it finds all gaps, and the newest point is the newest that can be read.
    pub(super) async fn load(
        request: &Request,
        plan: Option<&Plan>,
        search: Option<&(dyn Fn(u64, u64) + Sync)>,
    ) -> Result<Self, Error> {
        let root = Store::open(&request.from)?.ok_or_else(|| failed("--from is empty"))?;
        let root = root.read_only().patient(PATIENCE);
        let cluster = plan.map(|plan| plan.source.as_str()).or(request.source.as_deref());
        let store = choose_cluster(&root, cluster).await?;
        let manifest = plan.map(|plan| plan.manifest).or(request.manifest);
        let all = points::list(&store).await?;
        let id = choose_point(&store, &all, manifest, request.to_ms, plan.is_some())?;
        let mut source = Self::read(&root, &store, id, cluster).await;
        let may_go_back = search.is_some() && manifest.is_none() && request.to_ms.is_none();
        for older in all.iter().rev().skip(1).take(if may_go_back { UNREADABLE_MAX } else { 0 }) {
            if matches!(&source, Err(Error::Store(error)) if error.is_damage()) {
                source = Self::read(&root, &store, *older, cluster).await;
            }
        }
        let source = source?;
        if let Some(lacking) = gaps::summary(source.describe_ends()).filter(|_| search.is_none()) {
            return Err(failed(
                gaps::advice_for_ends(&store, source.point.manifest, &lacking).await?,
            ));
        }
        let chains = source.catalog.chains().iter().map(|(key, chain)| (*key, &**chain)).collect();
        let gaps = match search {
            Some(progress) => Gaps::read(&store, chains, progress).await?,
            None => Gaps::look_for(&store, chains).await?,
        };
        let (groups, later_points) = source.later_groups(&store, all, plan).await?;
        Ok(Self { gaps, later_groups: Arc::new(groups), later_points, ..source })
    }

    /// The groups of the later points among `all`. A plan names those points, because the original may still be writing more.
    async fn later_groups(
        &self,
        store: &Store,
        mut all: Vec<PointId>,
        plan: Option<&Plan>,
    ) -> Result<(LaterGroups, Vec<PointId>), Error> {
        let (mut groups, points) = match plan {
            Some(plan) => {
                let find = |manifest: &u64| choose_point(store, &all, Some(*manifest), None, true);
                let points = plan.later.iter().map(find).collect::<Result<Vec<_>, _>>()?;
                (read_later_groups(store, &self.metadata, &points).await?, points)
            }
            None => {
                all.retain(|point| point.manifest > self.point.manifest);
                find_later_groups(store, &self.metadata, &all).await?
            }
        };
        let chains = self.catalog.chains().iter();
        groups.log_starts =
            chains.map(|(key, chain)| ((key.topic_id, key.partition), chain.start)).collect();
        Ok((groups, points))
    }

    async fn read(
        root: &Store,
        store: &Store,
        id: PointId,
        cluster: Option<&str>,
    ) -> Result<Self, Error> {
        let point = points::load(store, id).await?;
        let metadata =
            Data::decode(&point.metadata).map_err(|why| store.damaged(&id.name(), why))?;
        if let Some(cluster) = cluster.filter(|cluster| *cluster != metadata.cluster_id) {
            return Err(failed(format!("{} is not the backup of cluster {cluster}", store.url())));
        }
        if metadata.metadata_version > version::CURRENT {
            return Err(failed("a newer release wrote this restore point; use that to restore it"));
        }
        let catalog =
            rebuild::catalog(Catalog::load_at(store, id.manifest).await?, &|_| true).await?;
        Ok(Self {
            root: root.clone(),
            point: Arc::new(point),
            catalog,
            metadata,
            gaps: Gaps::default(),
            later_groups: Arc::default(),
            later_points: Vec::new(),
        })
    }

    fn describe_ends(&self) -> impl Iterator<Item = String> {
        self.point.lacking.iter().filter_map(|lacking| {
            let key = Key::parse(lacking.partition.as_ref()?)?;
            Some(gaps::describe_end(&self.metadata.topic_by_id(key.topic_id)?.name, lacking))
        })
    }

    pub(super) fn describe_gaps(&self) -> Vec<String> {
        let named = self.gaps.ranges.iter().filter_map(|(key, ranges)| {
            Some((&self.metadata.topic_by_id(key.topic_id)?.name, ranges))
        });
        named
            .flat_map(|(name, ranges)| ranges.iter().map(|gap| gaps::describe(name, gap)))
            .chain(self.describe_ends())
            .collect()
    }

    /// The replicas that the new cluster's metadata places on `node`.
    pub(super) fn replicas(&self, new: &Data, node: i32) -> Vec<Replica> {
        let of = |topic: &Arc<Topic>| Replica::of(topic, node, &self.catalog, topic.id);
        let mut replicas: Vec<_> = new.topics().flat_map(of).collect();
        for replica in &mut replicas {
            replica.gaps = self.gaps.ranges.get(&replica.key()).cloned().unwrap_or_default();
        }
        replicas
    }
}

/// The read-only store of one cluster: `root` itself, or the `wanted` or the only one under it.
///
/// # Errors
/// [`Error::NotFound`]; [`Error::Failed`] with a list if several clusters have restore points.
#[boxed]
pub async fn choose_cluster(root: &Store, wanted: Option<&str>) -> Result<Store, Error> {
    let (root, url) = (root.read_only(), root.url());
    let ids = root.clusters().await?;
    if ids.iter().any(|id| id == names::POINTS || id == names::MANIFESTS) {
        return Ok(root);
    }
    if let Some(id) = ids.iter().find(|id| ids.len() == 1 || Some(id.as_str()) == wanted) {
        return Ok(root.for_cluster(id));
    }
    let mut found = Vec::new();
    for id in &ids {
        let store = root.for_cluster(id);
        let range = range(&points::list(&store).await?);
        found.extend(range.map(|range| (format!("\n  {}  {range}", store.url()), store)));
    }
    match &found[..] {
        [] => Err(Error::NotFound(format!("{url} holds no backup"))),
        [(_, store)] => Ok(store.clone()),
        _ => {
            let list: String = found.iter().map(|(line, _)| line.as_str()).collect();
            Err(failed(format!("{url} holds several clusters; pass one of them to --from:{list}")))
        }
    }
}

fn choose_point(
    store: &Store,
    all: &[PointId],
    manifest: Option<u64>,
    to_ms: Option<i64>,
    is_planned: bool,
) -> Result<PointId, Error> {
    let found = match manifest {
        Some(manifest) => all.iter().copied().find(|point| point.manifest == manifest),
        None => points::find(all, to_ms),
    };
    found.ok_or_else(|| {
        Error::NotFound(match (range(all), manifest) {
            (None, _) => format!("{} has no restore point", store.url()),
            (Some(range), None) => {
                format!("there is no restore point at or before that time {range}")
            }
            (Some(range), Some(id)) if !is_planned => {
                format!("there is no restore point {id} {range}")
            }
            (Some(range), _) => format!(
                "the point of this restore has expired {range}; start again in a new directory"
            ),
        })
    })
}

fn range(points: &[PointId]) -> Option<String> {
    Some(format!("(points from {} to {})", points.first()?.time(), points.last()?.time()))
}
