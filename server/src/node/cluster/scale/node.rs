//! One node of the scale test: a real metadata replica and peer port, and a map in place of the data replicas.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use jangbu_engine::{Engine, Index, Options, PartitionId, PartitionLog, RetentionClass, Term};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{Result, ensure};
use crate::node::opened;
use jangbu_base::platform::net::TcpListener;
use jangbu_base::protocol::version;
use jangbu_broker::replicas::delta::{Stored, Tracker};
use jangbu_controller::{Controller, Holder, METADATA, replica_id};
use jangbu_replication::consensus::Network;
use jangbu_replication::peer::{
    self, Identity, Incoming, Peers, Request, Response, Service, Settings,
};

/// Only a hang takes this long. All nodes share a few cores, so none may be suspected sooner.
const PATIENCE: Duration = Duration::from_secs(120);

/// The epoch of each data replica.
type Logs = BTreeMap<PartitionId, u32>;

struct OnDisk<'a>(&'a Logs);

impl Stored for OnDisk<'_> {
    fn ids(&self) -> Vec<PartitionId> {
        self.0.keys().copied().collect()
    }

    fn epoch(&self, id: PartitionId) -> Option<u32> {
        self.0.get(&id).copied()
    }
}

struct Port(Arc<Controller>, Network);

impl Service for Port {
    fn serve(&self, incoming: Incoming) {
        let Request::Forward(forward) = incoming.request else {
            return self.1.router().serve(incoming);
        };
        let controller = Arc::clone(&self.0);
        tokio::spawn(async move {
            let served = controller.serve_forward(forward).await;
            incoming.reply.send(served.map(Response::Forwarded));
        });
    }

    fn known_directory(&self, _node: i32) -> Option<[u8; 16]> {
        None
    }

    fn steps_back(&self) -> bool {
        false
    }
}

pub(super) struct Node {
    id: i32,
    pub(super) address: String,
    pub(super) controller: Arc<Controller>,
    pub(super) logs: Logs,
    tracker: Tracker,
    peers: Peers,
    engine: Engine,
    log: PartitionLog,
    draining: CancellationToken,
}

impl Node {
    pub(super) async fn start(id: i32, dir: &Path) -> Result<Self> {
        let options = Options {
            cache_bytes_max: 1 << 20,
            memtable_bytes: 2 << 20,
            memtables_bytes_max: 8 << 20,
            block_cache_bytes: 1 << 20,
            direct_io: false,
            ..Options::default()
        };
        std::fs::create_dir_all(dir)?;
        let engine = Engine::open(dir, options, Arc::new(|_| ()))?;
        let log = engine.log(METADATA, RetentionClass::from_retention_ms(-1))?;
        let identity = Identity {
            node: id,
            cluster_id: "scale".to_owned(),
            directory: i128::from(id).to_be_bytes(),
            incarnation: 1,
            version_min: version::OLDEST,
            holds_version: false,
        };
        let settings = Settings {
            ping_interval: PATIENCE / 10,
            silence_max: PATIENCE,
            connect_max: PATIENCE,
            ..Settings::default()
        };
        let peers = Peers::with_settings(identity, settings);
        let (network, holder) =
            (Network::new(peers.clone()), Holder { broker: id, ..Holder::default() });
        let controller =
            Controller::start(replica_id(id), log.clone(), holder, &network, peers.clone());
        let controller = Arc::new(controller.await?);
        let listener = TcpListener::bind(std::net::SocketAddr::from(([127, 0, 0, 1], 0))).await?;
        let (address, draining) = (listener.local_addr()?.to_string(), CancellationToken::new());
        let port = Arc::new(Port(Arc::clone(&controller), network));
        tokio::spawn(peer::serve(listener, peers.clone(), port, draining.clone()));
        let (logs, tracker) = Default::default();
        Ok(Self { id, address, controller, logs, tracker, peers, engine, log, draining })
    }

    /// Connects to exactly these nodes.
    pub(super) async fn connect(&self, nodes: impl Iterator<Item = &Self>) -> Result<()> {
        self.peers.set_addresses(nodes.map(|node| (node.id, node.address.clone())).collect());
        let mut states = self.peers.states();
        let connected =
            timeout(PATIENCE, states.wait_for(|all| all.values().all(|peer| peer.alive)));
        ensure(connected.await.is_ok(), &format!("node {} cannot connect", self.id))
    }

    pub(super) fn is_purged(&self) -> bool {
        self.log.state().purged.is_some()
    }

    pub(super) async fn wait_for(&self, applied: Option<Index>) -> Result<()> {
        let caught_up = timeout(PATIENCE, async {
            while self.controller.applied_index() < applied {
                sleep(Duration::from_millis(2)).await;
            }
        });
        ensure(caught_up.await.is_ok(), &format!("node {} does not catch up", self.id))
    }

    /// Stands for `Replicas::reconcile`.
    pub(super) async fn reconcile(&mut self) -> Result<()> {
        let delta = self.tracker.delta(&self.controller, &OnDisk(&self.logs), false).await;
        for id in delta.leftovers.unplaced.iter().chain(&delta.leftovers.replaced) {
            self.logs.remove(id);
        }
        for (id, wanted) in &delta.wanted {
            self.logs.entry(*id).or_insert(wanted.replica.epoch());
        }
        self.tracker.settle(delta.deferred);
        self.elect(delta.wanted.keys()).await
    }

    /// Takes over the partitions without a live leader of which this is the first live replica.
    pub(super) async fn elect(&self, ids: impl Iterator<Item = &PartitionId>) -> Result<()> {
        let won = |id: &PartitionId| {
            let image = self.controller.image();
            let (leader, term) = image.leader(*id).unwrap_or((-1, Term(0)));
            let first = image.placement(*id)?.brokers.iter().find(|id| image.lives(**id));
            (!image.lives(leader) && first == Some(&self.id)).then_some((*id, Term(term.0 + 1)))
        };
        let led: Vec<_> = ids.filter_map(won).collect();
        if !led.is_empty() {
            self.controller.report_leaders(led).await?;
        }
        Ok(())
    }

    /// Completes the reassignments of the partitions that this node leads.
    pub(super) async fn finish_moves(&self) -> Result<()> {
        let finishing: Vec<_> = {
            let image = self.controller.image();
            let led = image
                .moving_on(self.id)
                .filter(|p| image.leader(p.group).is_some_and(|(id, _)| id == self.id));
            led.map(|p| self.controller.finish_reassignment(p.group, p.reassignment)).collect()
        };
        try_join_all(finishing).await?;
        Ok(())
    }

    pub(super) async fn stop(self) {
        self.draining.cancel();
        self.peers.set_addresses(BTreeMap::new());
        self.controller.shutdown().await;
        opened::close(self.engine).await;
    }
}
