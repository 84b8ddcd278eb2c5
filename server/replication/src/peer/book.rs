//! The other nodes: where they are, and whether they are there.
//!
//! Invariant: what the tasks of a peer that was given up still find out changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};

use jangbu_panics::sync::{Mutex, RwLock};
use tokio::sync::watch;
use tokio::time::Instant;

use super::caller::Peer;
use super::handshake::Other;
use super::routes::Routes;
use super::status::{Dirty, Table};
use super::{Identity, PeerState, Service, Settings};
use jangbu_base::platform::doorbell::Doorbell;

/// What each node is known to be.
pub(super) type States = Arc<BTreeMap<i32, PeerState>>;

/// What all connections share.
#[derive(Debug)]
pub(super) struct Core {
    pub(super) settings: Settings,
    /// Why connections fell back to plaintext.
    pub(super) fallbacks: super::causes::Causes,
    pub(super) successor: super::lineage::Successor,
    pub(super) generation: super::generation::Generation,
    pub(super) past: super::past::Past,
    /// How many nodes of this cluster were connected to this one when it last accepted a connection.
    pub(super) callers: std::sync::atomic::AtomicUsize,
    /// The first member that has responded with a release before the previous one.
    pub(super) obsolete: OnceLock<i32>,
    identity: RwLock<Identity>,
    /// Where this node listens for peers.
    pub(super) advertised: OnceLock<String>,
    pub(super) routes: Routes,
    pub(super) former: super::former::Former,
    pub(super) states: watch::Sender<States>,
    /// The claims of this node, by receiver.
    pub(super) published: Mutex<BTreeMap<i32, Table>>,
    pub(super) changed_claims: Dirty,
    pub(super) doorbell: Doorbell,
    /// When nodes were lost that had been there.
    lost: Mutex<BTreeMap<i32, Instant>>,
    /// Who knows the directories, once requests are served.
    service: Mutex<Option<Weak<dyn Service>>>,
}

impl Core {
    pub(super) fn identity(&self) -> Identity {
        self.identity.read().clone()
    }

    /// Runs with the identity, without a copy of it.
    pub(super) fn with_identity<T>(&self, run: impl FnOnce(&Identity) -> T) -> T {
        run(&self.identity.read())
    }

    /// The directory that `node` must have if it presents this generation.
    pub(super) fn known_directory(&self, node: i32, generation: u32) -> Option<[u8; 16]> {
        let service = self.service.lock().as_ref().and_then(Weak::upgrade);
        service
            .filter(|service| service.known_generation(node) >= generation)?
            .known_directory(node)
    }

    /// From now on this service is asked for the directories of nodes.
    pub(super) fn serve(&self, service: &Arc<dyn Service>) {
        *self.service.lock() = Some(Arc::downgrade(service));
    }

    /// A node has responded.
    pub(super) fn found(&self, peer: &Peer, incarnation: u64, version: u32, holds_version: bool) {
        let known = self.states.borrow().get(&peer.node).copied();
        let same = known.filter(|state| state.incarnation == incarnation);
        if same.is_none() {
            *peer.status.lock() = None;
        }
        let steps_back = same.is_some_and(|state| state.steps_back);
        if self.change(peer, |_| PeerState {
            alive: true,
            incarnation,
            steps_back,
            version,
            holds_version,
        }) {
            jangbu_log::info!(node = peer.node, incarnation, version, "peer connected");
        }
    }

    /// A node has said whether others should lead what it could.
    pub(super) fn told(&self, peer: &Peer, steps_back: bool) {
        if self.change(peer, |state| PeerState { steps_back, ..state }) {
            jangbu_log::info!(
                node = peer.node,
                steps_back,
                "peer changed its leadership preference"
            );
        }
    }

    /// A node does not respond any more.
    pub(super) fn lost(&self, peer: &Peer) {
        if self.change(peer, |state| PeerState { alive: false, ..state }) {
            self.lost.lock().insert(peer.node, Instant::now());
            jangbu_log::warn!(node = peer.node, "peer stopped responding");
        }
    }

    /// When a node was lost last.
    pub(super) fn lost_at(&self, node: i32) -> Option<Instant> {
        self.lost.lock().get(&node).copied()
    }

    /// When a node was lost last, whichever it was.
    pub(super) fn last_lost_at(&self) -> Option<Instant> {
        self.lost.lock().values().max().copied()
    }

    fn change(&self, peer: &Peer, change: impl FnOnce(PeerState) -> PeerState) -> bool {
        self.states.send_if_modified(|states| {
            let Some(before) = states.get(&peer.node).copied() else { return false };
            let after = change(before);
            if after == before || peer.stop.is_cancelled() {
                return false;
            }
            Arc::make_mut(states).insert(peer.node, after);
            true
        })
    }
}

/// The other nodes of the cluster.
#[derive(Debug)]
pub(super) struct Book {
    pub(super) core: Arc<Core>,
    peers: RwLock<BTreeMap<i32, Arc<Peer>>>,
    /// The nodes that have left the cluster.
    pub(super) removed: Mutex<BTreeSet<i32>>,
}

impl Book {
    pub(super) fn new(identity: Identity, settings: Settings) -> Self {
        let core = Arc::new(Core {
            settings,
            fallbacks: super::causes::Causes::default(),
            successor: Default::default(),
            generation: Default::default(),
            past: Default::default(),
            callers: Default::default(),
            obsolete: OnceLock::new(),
            identity: RwLock::new(identity),
            advertised: OnceLock::new(),
            routes: Routes::default(),
            former: Default::default(),
            states: watch::Sender::default(),
            published: Mutex::default(),
            changed_claims: Dirty::default(),
            doorbell: Doorbell::default(),
            lost: Mutex::default(),
            service: Mutex::default(),
        });
        Self { core, peers: RwLock::default(), removed: Mutex::default() }
    }

    pub(super) fn peer(&self, node: i32) -> Option<Arc<Peer>> {
        self.peers.read().get(&node).cloned()
    }

    /// Calls `visit` for each of `nodes` that is known, under one lock. It must not wait.
    pub(super) fn visit(&self, nodes: &[i32], mut visit: impl FnMut(&Peer)) {
        let peers = self.peers.read();
        nodes.iter().filter_map(|node| peers.get(node)).for_each(|peer| visit(peer));
    }

    pub(super) fn peers(&self) -> Vec<Arc<Peer>> {
        self.peers.read().values().cloned().collect()
    }

    pub(super) fn states(&self) -> watch::Receiver<States> {
        self.core.states.subscribe()
    }

    /// Another identity: all connections are made anew.
    pub(super) fn identify(&self, node: i32, cluster_id: String) {
        let mut peers = self.peers.write();
        let mut identity = self.core.identity.write();
        if identity.node == node && identity.cluster_id == cluster_id {
            return;
        }
        (identity.node, identity.cluster_id) = (node, cluster_id);
        drop(identity);
        let given_up = std::mem::take(&mut *peers);
        let addresses = given_up.values().map(|peer| (peer.node, peer.registered())).collect();
        for peer in given_up.values() {
            peer.stop("this node's identity changed");
        }
        self.replace(&mut peers, addresses);
    }

    /// Raises the oldest accepted version, and closes the connections that are below it.
    pub(super) fn require_version(&self, version: u32) {
        if self.core.with_identity(|identity| identity.version_min >= version) {
            return;
        }
        self.core.identity.write().version_min = version;
        let states = Arc::clone(&self.core.states.borrow());
        let older = states.iter().filter(|(_, state)| state.version < version);
        for peer in older.filter_map(|(node, _)| self.peer(*node)) {
            peer.channels.iter().for_each(|channel| channel.abort.notify_waiters());
        }
    }

    /// Other addresses: peers that are the same stay connected.
    pub(super) fn set_addresses(&self, addresses: BTreeMap<i32, String>) {
        self.replace(&mut self.peers.write(), addresses);
    }

    /// Handles the hello of a node of this cluster. After its restart, connecting to it starts over at once.
    pub(super) fn greeted(&self, other: &Other, address: &str) {
        let (node, routes) = (other.node, &self.core.routes);
        let before = routes.announced(node);
        if !routes.announce(node, other.incarnation, address) {
            return;
        }
        let Some(peer) = self.peer(node) else { return };
        let before = before.unwrap_or_else(|| peer.registered());
        if routes.announced(node).is_some_and(|announced| announced != before) {
            jangbu_log::info!(node, address, before, "peer announced a new address");
            peer.channels.iter().for_each(|channel| channel.abort.notify_waiters());
        }
        peer.redial();
    }

    pub(super) fn suggest(&self, node: i32, address: &str) {
        if self.core.routes.suggest(node, address)
            && let Some(peer) = self.peer(node).filter(|peer| peer.registered() != address)
        {
            peer.redial();
        }
    }

    pub(super) fn addresses(&self) -> BTreeMap<i32, String> {
        let core = &self.core;
        let likely = |peer: &Arc<Peer>| {
            (peer.node, core.routes.announced(peer.node).unwrap_or_else(|| peer.registered()))
        };
        let own = core.advertised.get().map(|address| (core.identity().node, address.clone()));
        let is_current = |(_, address): &(i32, String)| !core.former.contains(address);
        self.peers.read().values().map(likely).filter(is_current).chain(own).collect()
    }

    fn replace(&self, peers: &mut BTreeMap<i32, Arc<Peer>>, mut addresses: BTreeMap<i32, String>) {
        addresses.remove(&self.core.with_identity(|identity| identity.node));
        peers.retain(|node, peer| {
            let Some(address) = addresses.get(node) else {
                self.core.routes.forget(*node);
                peer.stop("the peer left the cluster");
                return false;
            };
            // A registration follows the announcement, so it must not interrupt the connections.
            let stays =
                *address == peer.registered() || self.core.routes.announced(*node).is_some();
            if stays {
                peer.address.lock().clone_from(address);
                peer.retry();
            } else {
                peer.stop("the peer's address changed");
            }
            stays
        });
        // Before the new ones begin: what they find out has its place then.
        self.core.states.send_if_modified(|states| {
            let known = |node: &i32| states.get(node).copied().unwrap_or_default();
            let after = addresses.keys().map(|node| (*node, known(node))).collect();
            let changed = **states != after;
            if changed {
                *states = Arc::new(after);
            }
            changed
        });
        for (node, address) in addresses {
            let core = &self.core;
            peers.entry(node).or_insert_with(|| Peer::start(core, node, address));
        }
    }
}

impl Drop for Book {
    fn drop(&mut self) {
        for peer in self.peers.get_mut().values() {
            peer.stop("this node is stopping");
        }
    }
}
