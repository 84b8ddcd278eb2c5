//! The object store of a run, its faults, and a copy of it for each restore point.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jangbu_remote::points::PointId;
use jangbu_remote::testing::{Fault, Memory, Op};
use jangbu_remote::{Store, names};
use parking_lot::{Mutex, MutexGuard};

use crate::timeline;

/// What happens to some requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outage {
    pub fault: Fault,
    pub percent: u32,
    /// `None` affects all nodes.
    pub node: Option<i32>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub outage: Option<Outage>,
    pub faults: u64,
    /// The store just before the deletion of each point, when the collector has done the most that it may.
    pub expired: BTreeMap<PointId, Memory>,
    /// A URL resolves only while its view lives.
    views: Vec<Memory>,
}

/// Clones share their objects and state.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectStore {
    /// Without faults.
    pub objects: Memory,
    state: Arc<Mutex<State>>,
}

impl ObjectStore {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// The URL by which a node reaches the store.
    pub(crate) fn url_for(&self, node: i32) -> String {
        let (view, store) = (self.objects.view(), self.clone());
        view.set_hook(move |op, path| store.intercept(node, op, path));
        self.state().views.push(view.clone());
        view.register()
    }

    fn intercept(&self, node: i32, op: Op, path: &str) -> Fault {
        let mut state = self.state();
        if let (Op::Delete, Some(point)) = (op, point_at(path)) {
            state.expired.entry(point).or_insert_with(|| self.objects.fork());
        }
        let outage = state.outage.filter(|outage| {
            outage.node.is_none_or(|only| only == node) && rand::random_ratio(outage.percent, 100)
        });
        state.faults += u64::from(outage.is_some());
        let latency = Fault::Delay(Duration::from_millis(rand::random_range(1..20)));
        let fault = outage.map_or(latency, |outage| outage.fault);
        tracing::debug!(target: "store", "{op:?} {path}: {fault:?}");
        timeline::record(path);
        fault
    }

    /// The points that exist, oldest first.
    pub(crate) fn points(&self) -> Vec<PointId> {
        let mut points: Vec<_> =
            self.objects.names().iter().filter_map(|path| point_at(path)).collect();
        points.sort_unstable();
        points
    }
}

/// The id of the only cluster in `objects`.
pub(crate) fn cluster_id(objects: &Memory) -> String {
    let path = objects.names().into_iter().find(|path| point_at(path).is_some());
    let id = path.as_ref().and_then(|path| path.split('/').next());
    id.expect("the newest point is never deleted").to_owned()
}

/// The objects of that cluster.
pub(crate) fn open(objects: &Memory) -> Store {
    objects.store().for_cluster(&cluster_id(objects))
}

fn point_at(path: &str) -> Option<PointId> {
    let (time_ms, manifest) = names::parse_point(path.split_once('/')?.1)?;
    Some(PointId { manifest, time_ms })
}
