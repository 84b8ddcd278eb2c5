//! The wire between the nodes of a cluster, and whether the other nodes are there.
//!
//! Each node keeps one connection per [`Lane`] to each other node, for its own requests; the other node's
//! requests come over connections of its own. The responses of one lane come in any order.
//!
//! Invariants:
//! - If peer authentication is required, mutual TLS precedes every frame.
//! - Nothing is sent to, or taken from, a node of another cluster or data directory, or without a common version.
//! - Nor to or from one whose data directory has gone back in time (`peer/past.rs`).
//! - Frames are bounded and checksummed; bytes in flight per lane are bounded.
//! - Requests of one lane reach [`Service::serve`] in the order in which [`Peers::call`] was first polled.
//!
//! Not here: what the messages mean (`consensus`, `controller`).

mod accept;
mod answers;
mod book;
mod caller;
mod causes;
mod channel;
mod compression;
mod connect;
mod detour;
mod dial;
mod elements;
mod former;
mod frame;
mod free_space;
mod generation;
mod handshake;
pub mod lineage;
mod listener;
#[cfg(test)]
pub(crate) mod loopback;
mod past;
mod pings;
pub mod resolver;
mod routes;
mod status;
#[cfg(test)]
mod tests;
mod transfer;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

pub use self::accept::AUTHENTICATION_REQUIRED;
pub use self::answers::Reply;
pub use self::detour::{Envelope, ForwardError};
pub use self::elements::bounded_keys;
pub use self::frame::{BATCH_BYTES_MAX, PAYLOAD_BYTES_MAX};
pub use self::handshake::{DUPLICATE_ID, OTHER_DIRECTORY};
pub use self::listener::serve;
pub use self::routes::is_address;
pub(crate) use self::status::Dirty;
pub use self::status::{Claim, Role};

use jangbu_base::platform::doorbell::Doorbell;
use jangbu_base::platform::net::TcpStream;
pub use jangbu_base::protocol::proto::peer::{
    request::Body as Request, response::Body as Response,
};
use jangbu_base::security::peer::PeerAuth;
use jangbu_boxed::boxed;

/// Stands for a node without an ID, or for an unknown node, as in Kafka.
pub const NO_NODE: i32 = -1;

/// Connections of their own, so that bulk data keeps nothing waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// Log entries and snapshots of partitions.
    Append,
    /// Pings and heartbeats.
    Heartbeat,
    /// Votes, commands, and what clients of other nodes ask for.
    Control,
    /// Requests of the HTTP API. It is connected only once [`Peers::open_relay`] asks for it.
    Relay,
    /// Entries of the metadata log. It is connected only once [`Peers::metadata_lane`] asks for it.
    Metadata,
}

/// Who this node is. A node that has not joined a cluster has no id and no cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// [`NO_NODE`] for none.
    pub node: i32,
    /// Empty for none.
    pub cluster_id: String,
    /// Stands for the data directory.
    pub directory: [u8; 16],
    /// Drawn anew at every start of the process.
    pub incarnation: u64,
    /// Peers that do not support this version are refused.
    pub version_min: u32,
    /// Whether it keeps the metadata version from rising by itself.
    pub holds_version: bool,
}

/// What is known of another node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PeerState {
    /// It responds to pings.
    pub alive: bool,
    /// Of its process; another one means that it was started again in between.
    pub incarnation: u64,
    /// It asks the others to lead what it could lead.
    pub steps_back: bool,
    /// The version negotiated on the last connection; 0 before the first.
    pub version: u32,
    /// [`Identity::holds_version`], as of that connection.
    pub holds_version: bool,
}

/// Why a call got no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Nothing was carried out, or nobody knows whether it was.
    #[error("node {node} is unreachable: {reason}")]
    Unreachable { node: i32, reason: String },
    /// It did not respond in time; whether it will is unknown.
    #[error("request to node {node} timed out")]
    Timeout { node: i32 },
    /// It responded that it will not, or the request is one that cannot be sent at all.
    #[error("node {node} rejected the request: {reason}")]
    Refused { node: i32, reason: String },
}

/// Bounds and intervals of the connections between nodes. Tests make them smaller.
#[derive(Debug, Clone)]
pub struct Settings {
    /// From the response to one ping to the next ping.
    pub ping_interval: Duration,
    /// A node that has not responded for so long, plus two round trips, is not alive.
    pub silence_max: Duration,
    /// For each of: a name's first resolution, connecting to one address, and the TLS and the peer handshake on both sides.
    pub connect_max: Duration,
    pub resolver: resolver::Resolver,
    /// How long requests wait for a connection that is just being made.
    pub patience: Duration,
    /// Between attempts to connect: doubles from the first to the second.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
    /// What one lane has sent and got no response for.
    pub flight: channel::Bounds,
    /// What one connection of another node has sent and got no response for.
    pub held: answers::Bounds,
    /// A ceiling for the connections of other nodes, whose limit follows the cluster's size.
    pub connections_max: usize,
    /// How long a connection for one request may last.
    pub once_max: Duration,
    /// How long requests taken in are still served when the node stops.
    pub drain_max: Duration,
    /// `None` if this node has no peer credentials.
    pub auth: Option<Arc<PeerAuth>>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            ping_interval: Duration::from_millis(200),
            silence_max: Duration::from_millis(1200),
            connect_max: Duration::from_secs(2),
            resolver: resolver::Resolver::default(),
            patience: Duration::from_millis(100),
            backoff_min: Duration::from_millis(20),
            backoff_max: Duration::from_millis(500),
            flight: channel::Bounds { requests: 4096, bytes: 64 << 20, waiting: 16 << 10 },
            held: answers::Bounds { requests: 4096, bytes: 32 << 20 },
            connections_max: 16_384,
            once_max: Duration::from_secs(60),
            drain_max: Duration::from_secs(1),
            auth: None,
        }
    }
}

/// A request of another node.
#[derive(Debug)]
pub struct Incoming {
    /// [`NO_NODE`] when it has no id.
    pub from: i32,
    pub request: Request,
    /// The payloads of an Append's entries, in their order.
    pub payloads: Vec<Bytes>,
    pub reply: Reply,
}

/// Responds to the requests of other nodes.
pub trait Service: Send + Sync + 'static {
    /// Called for one request after the other of a connection; must not wait: work that waits is spawned or queued.
    fn serve(&self, incoming: Incoming);
    /// The directory that a node id is known to have, if any; a connection with another one is refused.
    fn known_directory(&self, node: i32) -> Option<[u8; 16]>;

    /// The generation of that directory. A node with a higher one has rejoined since, and is accepted.
    fn known_generation(&self, _node: i32) -> u32 {
        0
    }
    /// Whether others should lead what this node could lead, as the others are told with every response to a ping.
    fn steps_back(&self) -> bool;

    /// Whether this node does not run its partitions yet; sent with every ping response.
    fn is_starting(&self) -> bool {
        false
    }

    /// How long this node's WAL syncs currently take; sent with every ping response.
    fn sync_latency(&self) -> Duration {
        Duration::ZERO
    }
    /// The disk space that this node has for records, if known; sent with every ping response.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
    /// A connection from `host` was refused because it did not authenticate as a node.
    fn authentication_failed(&self, _host: IpAddr, _reason: &str) {}
}

/// The ways to the other nodes. Clones share them; the connections are closed with the last one.
#[derive(Debug, Clone)]
pub struct Peers {
    book: Arc<book::Book>,
}

impl Peers {
    /// No ways yet, and no credentials.
    pub fn new(identity: Identity) -> Self {
        Self::with_auth(identity, None)
    }

    /// No ways yet. With `auth`, connections in both directions are authenticated.
    pub fn with_auth(identity: Identity, auth: Option<Arc<PeerAuth>>) -> Self {
        Self::with_settings(identity, Settings { auth, ..Settings::default() })
    }

    /// No ways yet, with other bounds and intervals than usual.
    pub fn with_settings(identity: Identity, settings: Settings) -> Self {
        Self { book: Arc::new(book::Book::new(identity, settings)) }
    }

    fn core(&self) -> &Arc<book::Core> {
        &self.book.core
    }

    /// This node has formed or joined a cluster: connections are made anew with that identity. Must be called on a
    /// runtime.
    pub fn identify(&self, node: i32, cluster_id: String) {
        self.book.identify(node, cluster_id);
    }

    /// Refuses and disconnects peers that do not support `version`.
    pub fn require_version(&self, version: u32) {
        self.book.require_version(version);
    }

    /// A node that holds the metadata version: this one, or a peer as of its last connection.
    pub fn version_holder(&self) -> Option<i32> {
        let own = self.book.core.with_identity(|own| own.holds_version.then_some(own.node));
        let holder = |(node, state): (&i32, &PeerState)| state.holds_version.then_some(*node);
        own.or_else(|| self.states().borrow().iter().find_map(holder))
    }

    /// A member that has been seen to run a release before the previous one, and so cannot be connected.
    pub fn obsolete_member(&self) -> Option<i32> {
        self.book.core.obsolete.get().copied()
    }

    /// The version negotiated with `node`; 0 if it was never connected.
    pub fn version(&self, node: i32) -> u32 {
        self.states().borrow().get(&node).map_or(0, |state| state.version)
    }

    /// The WAL sync latency that `node` last reported; zero if it reports none.
    pub fn sync_latency(&self, node: i32) -> Duration {
        self.book.peer(node).map_or(Duration::ZERO, |peer| *peer.sync_latency.lock())
    }

    /// The duration of the last ping of `node`.
    pub(crate) fn round_trip(&self, node: i32) -> Duration {
        self.book.peer(node).map_or(Duration::ZERO, |peer| *peer.round_trip.lock())
    }

    /// The bytes of appends to `node` that have no response yet.
    pub fn queued_bytes(&self, node: i32) -> usize {
        self.book.peer(node).map_or(0, |peer| peer.channel(Lane::Append).queued_bytes())
    }

    /// The disk space that `node` has for records.
    pub fn free_space(&self, node: i32) -> free_space::FreeSpace {
        self.book.peer(node).map(|peer| peer.free_space.get()).unwrap_or_default()
    }

    /// The least [free space](Self::free_space) among the other nodes in `nodes`, in bytes.
    pub fn least_free_bytes(&self, nodes: &[i32]) -> u64 {
        let mut least = u64::MAX;
        self.book.visit(nodes, |peer| least = least.min(peer.free_space.bytes()));
        least
    }

    /// Deducts `bytes` from the free space of `node` until its next report.
    pub fn deduct_free_bytes(&self, node: i32, bytes: u64) {
        self.book.visit(&[node], |peer| peer.free_space.deduct(bytes));
    }

    /// What the connections of this node, to peers and to clients, are woken through after a sync.
    pub fn doorbell(&self) -> &Doorbell {
        &self.core().doorbell
    }

    /// Sets the nodes that are in another rack. Appends to them are compressed.
    pub fn set_distant(&self, is_distant: impl Fn(i32) -> bool) {
        for peer in self.book.peers() {
            peer.is_distant.store(is_distant(peer.node), Ordering::Relaxed);
        }
    }

    /// Names the nodes that have left the cluster. They get no metadata, so they are told when they ask for addresses.
    pub fn set_removed(&self, nodes: &BTreeSet<i32>) {
        self.book.removed.lock().clone_from(nodes);
    }

    /// Whether `node` is in another rack.
    pub fn is_distant(&self, node: i32) -> bool {
        self.book.peer(node).is_some_and(|peer| peer.is_distant.load(Ordering::Relaxed))
    }

    /// Who this node is to others.
    pub fn identity(&self) -> Identity {
        self.core().identity()
    }

    /// Where the other nodes are (`host:port`), replacing what was known; connections to new ones are opened and kept
    /// open, those to nodes that are gone are closed. This node's own entry is passed over. Must be called on a runtime.
    pub fn set_addresses(&self, addresses: BTreeMap<i32, String>) {
        self.book.set_addresses(addresses);
    }

    /// Announces `address` as this node's in every hello from now on. Only the first call counts.
    pub fn advertise(&self, address: String) {
        let _ = self.core().advertised.set(address);
    }

    /// Also tries `address` for `node`, until that node announces its own.
    pub fn suggest(&self, node: i32, address: &str) {
        self.book.suggest(node, address);
    }

    /// Where each node most likely listens, including this one.
    pub fn addresses(&self) -> BTreeMap<i32, String> {
        self.book.addresses()
    }

    /// A plain TCP connection to `host:port`, with the name cache and staggered attempts that peer connections use.
    ///
    /// # Errors
    /// Of kind `ConnectionRefused` if none of the name's addresses accepts and one refuses.
    #[boxed]
    pub async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        let settings = &self.core().settings;
        let mut dial = dial::Dial::new(settings, vec![address.to_owned()], settings.connect_max);
        dial.next().await.ok_or_else(|| dial.into_error())
    }

    /// Sends a request and waits for its response. `payloads` are those of an Append's entries. The timeout
    /// grows with the time that large requests need on the wire.
    ///
    /// # Errors
    /// [`Error`]. A lane that is not connected fails at once.
    #[boxed]
    pub async fn call(
        &self,
        to: i32,
        lane: Lane,
        request: Request,
        payloads: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<Response, Error> {
        let Some(peer) = self.book.peer(to) else {
            let reason = "the peer address is unknown".to_owned();
            return Err(Error::Unreachable { node: to, reason });
        };
        let _turn = match request {
            Request::Get(_) => {
                let turn = tokio::time::timeout(timeout, peer.lookups.acquire()).await;
                Some(turn.map_err(|_| Error::Timeout { node: to })?)
            }
            _ => None,
        };
        peer.channel(lane).call(request, payloads, timeout).await
    }

    /// Waits, at most for `timeout`, until [`Lane::Relay`] to node `to` is connected. `false` at once if that node is down.
    pub(crate) async fn open_relay(&self, to: i32, timeout: Duration) -> bool {
        let Some(peer) = self.book.peer(to) else { return false };
        let mut states = self.states();
        let opened = async {
            peer.relay_wanted.cancel();
            peer.channel(Lane::Relay).until_open().await;
        };
        tokio::select! {
            biased;
            _ = states.wait_for(|all| all.get(&to).is_none_or(|state| !state.alive)) => false,
            () = opened => true,
            () = tokio::time::sleep(timeout.min(3 * self.core().settings.connect_max)) => false,
        }
    }

    /// One request to whoever listens at an address, over a connection of its own: to join, or to form a cluster.
    ///
    /// # Errors
    /// [`Error`], with [`NO_NODE`] as long as nobody has responded.
    #[boxed]
    pub async fn ask(
        &self,
        address: &str,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, Error> {
        let response = tokio::time::timeout(timeout, caller::ask(self.core(), address, request));
        response.await.unwrap_or(Err(Error::Timeout { node: NO_NODE }))
    }

    /// Whether a lane to `node` is connected. A broken connection shows here before the node counts as lost.
    pub fn is_open(&self, node: i32, lane: Lane) -> bool {
        self.book.peer(node).is_some_and(|peer| peer.channel(lane).is_open())
    }

    /// The lane for metadata entries to `node`: their own once that is connected, and until then that of the partitions.
    pub(crate) fn metadata_lane(&self, node: i32) -> Lane {
        let Some(peer) = self.book.peer(node) else { return Lane::Append };
        peer.metadata_wanted.cancel();
        if peer.channel(Lane::Metadata).is_open() { Lane::Metadata } else { Lane::Append }
    }

    /// Whether entries can be sent to `node`, and its process has said that it runs its partitions.
    pub(crate) fn takes_appends(&self, node: i32) -> bool {
        self.book.peer(node).is_some_and(|peer| {
            let started = *peer.started.lock();
            started.is_some() && started == peer.channel(Lane::Append).incarnation()
        })
    }

    /// Waits until a lane to `node` is connected; for ever if the node is unknown.
    pub(crate) async fn until_open(&self, node: i32, lane: Lane) {
        match self.book.peer(node) {
            Some(peer) => peer.channel(lane).until_open().await,
            None => std::future::pending().await,
        }
    }

    /// Whether a node is there, by what is known, or was `lately`: it was lost no longer ago, or it has not been looked
    /// for any longer. This node may just have started, and the other one may have gone before it was found.
    pub fn was_alive(&self, node: i32, lately: Duration) -> bool {
        let alive = self.states().borrow().get(&node).is_some_and(|state| state.alive);
        let lost = || self.core().lost_at(node).is_some_and(|at| at.elapsed() < lately);
        let heard = || self.book.peer(node).is_some_and(|peer| peer.heard_at().elapsed() < lately);
        alive || lost() || heard()
    }

    /// Whether a node was lost no longer ago than `lately`.
    pub fn lost_since(&self, lately: Duration) -> bool {
        self.core().last_lost_at().is_some_and(|at| at.elapsed() < lately)
    }

    /// The other nodes by id; changes when one comes, goes or was started again.
    pub fn states(&self) -> watch::Receiver<Arc<BTreeMap<i32, PeerState>>> {
        self.book.states()
    }

    /// Their present [states](Self::states), without a subscription. Changes wait until the result is dropped.
    pub fn states_now(&self) -> watch::Ref<'_, Arc<BTreeMap<i32, PeerState>>> {
        self.core().states.borrow()
    }
}
