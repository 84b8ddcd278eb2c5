//! Finds the cluster and the point to restore, and says what exists if there is none.

use std::sync::Arc;

use super::plan::Plan;
use super::{Error, Request, failed};
use jangbu_backup::seed::Replica;
use jangbu_base::protocol::version;
use jangbu_boxed::boxed;
use jangbu_controller::Data;
use jangbu_remote::catalog::Catalog;
use jangbu_remote::points::{self, PointId};
use jangbu_remote::proto::Point;
use jangbu_remote::{Store, names};

pub(super) struct Source {
    pub(super) root: Store,
    pub(super) point: Arc<Point>,
    pub(super) catalog: Catalog,
    pub(super) metadata: Data,
}

impl Source {
    pub(super) async fn load(request: &Request, plan: Option<&Plan>) -> Result<Self, Error> {
        let root =
            Store::open(&request.from)?.ok_or_else(|| failed("--from is empty"))?.read_only();
        let cluster = plan.map(|plan| plan.source.as_str()).or(request.source.as_deref());
        let store = choose_cluster(&root, cluster).await?;
        let manifest = plan.map(|plan| plan.manifest).or(request.manifest);
        let id = choose_point(&store, manifest, request.to_ms).await?;
        let point = points::load(&store, id).await?;
        let metadata =
            Data::decode(&point.metadata).map_err(|why| store.damaged(&id.name(), why))?;
        if let Some(cluster) = cluster.filter(|cluster| *cluster != metadata.cluster_id) {
            return Err(failed(format!("{} is not the backup of cluster {cluster}", store.url())));
        }
        if metadata.metadata_version > version::CURRENT {
            return Err(failed("a newer release wrote this restore point; use that to restore it"));
        }
        let catalog = Catalog::load_at(&store, id.manifest).await?;
        Ok(Self { root, point: Arc::new(point), catalog, metadata })
    }

    /// The replicas that the new cluster's metadata places on `node`.
    pub(super) fn replicas(&self, new: &Data, node: i32) -> Vec<Replica> {
        new.topics().flat_map(|topic| Replica::of(topic, node, &self.catalog, topic.id)).collect()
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

async fn choose_point(
    store: &Store,
    manifest: Option<u64>,
    to_ms: Option<i64>,
) -> Result<PointId, Error> {
    let all = points::list(store).await?;
    let found = match manifest {
        Some(manifest) => all.iter().copied().find(|point| point.manifest == manifest),
        None => points::find(&all, to_ms),
    };
    found.ok_or_else(|| {
        Error::NotFound(match (range(&all), manifest) {
            (None, _) => format!("{} has no restore point", store.url()),
            (Some(range), None) => {
                format!("there is no restore point at or before that time {range}")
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
