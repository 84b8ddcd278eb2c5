//! Health requests that a node serves from the moment its ports are open: a peer's, and a client's during startup.

use std::sync::{Arc, Weak};

use prost::Message;

use super::Cluster;
use jangbu_base::protocol::proto::health::Snapshot;
use jangbu_base::protocol::proto::peer::HealthReport;
use jangbu_broker::endpoints::ListenerView;
use jangbu_broker::survey::{self, Observer};

impl Cluster {
    /// This node's report to a peer.
    pub(super) async fn health_report(&self) -> HealthReport {
        let broker = self.broker.get().and_then(Weak::upgrade);
        HealthReport { report: survey::report(broker.as_deref()).await.encode_to_vec().into() }
    }

    /// The state of the cluster, as far as this node can observe it before it serves clients.
    pub(crate) async fn survey_while_starting(self: Arc<Self>, view: ListenerView) -> Snapshot {
        let observer = Observer {
            peers: &self.peers,
            controller: self.controller().map(Arc::as_ref),
            broker: None,
            addresses: self.nodes(),
            view: &view,
        };
        let snapshot = observer.survey().await;
        Snapshot { waiting_for: self.status.waiting().unwrap_or_default(), ..snapshot }
    }
}
