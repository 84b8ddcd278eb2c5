//! What the Raft groups of one node share.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::consensus::exchange::disks::Disks;
use crate::consensus::exchange::outbound::Outbound;
use crate::consensus::exchange::router::Router;
use crate::consensus::exchange::throttle::Throttle;
use crate::consensus::exchange::transport::Transport;
use crate::consensus::recovery::conflicts::Conflicts;
use crate::consensus::recovery::floors::Floors;
use crate::consensus::shared::write_gate::WriteGate;
use crate::consensus::stable::outbox::Outboxes;
use crate::consensus::stable::steady::Host;
use crate::peer::Peers;
use crate::repair::Repairs;

/// The ways to the other nodes, and what runs on this one. Clones share both.
#[derive(Debug, Clone)]
pub struct Network {
    pub(super) outbound: Arc<Outbound>,
    pub(super) host: Arc<Host>,
    router: Arc<Router>,
    pub(super) write_gate: Arc<WriteGate>,
    /// Held while a starting group reads its checkpoint, so that one is in memory at a time.
    pub(super) restoring: Arc<tokio::sync::Mutex<()>>,
    pub disks: Arc<Disks>,
    pub repairs: Arc<Repairs>,
    pub floors: Arc<Floors>,
    pub conflicts: Arc<Conflicts>,
}

impl Network {
    /// Sends through `peers`.
    pub fn new(peers: Peers) -> Self {
        let conflicts = Arc::new(Conflicts::new(peers.older_copies()));
        Self { conflicts, ..Self::over(Transport::Peers(peers)) }
    }

    /// Sends through `transport`.
    pub(in crate::consensus) fn over(transport: Transport) -> Self {
        let outbound = Arc::new(Outbound::new(transport.clone()));
        let router = Arc::<Router>::default();
        let write_gate = Arc::<WriteGate>::default();
        let host = Host {
            outboxes: Outboxes::new(
                transport,
                Arc::clone(&outbound.disks),
                Arc::clone(&outbound.windows),
            ),
            beats: Arc::clone(&outbound.beats),
            write_gate: Arc::clone(&write_gate),
            repairs: Arc::clone(&outbound.repairs),
            written: Arc::clone(&router.written),
        };
        Self {
            host: Arc::new(host),
            router,
            write_gate,
            disks: Arc::clone(&outbound.disks),
            repairs: Arc::clone(&outbound.repairs),
            restoring: Arc::default(),
            floors: Arc::default(),
            conflicts: Arc::default(),
            outbound,
        }
    }

    /// What runs on this node; requests of other nodes go to [`Router::serve`].
    pub fn router(&self) -> &Arc<Router> {
        &self.router
    }

    /// How fast replicas that are being added are sent the log.
    pub fn throttle(&self) -> &Arc<Throttle> {
        &self.outbound.throttle
    }

    /// Bytes of compacted batches sent to replicas that lacked them.
    pub fn compacted_bytes(&self) -> u64 {
        self.outbound.compacted_bytes.load(Ordering::Relaxed)
    }
}
