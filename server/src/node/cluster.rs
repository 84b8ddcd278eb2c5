//! This node among the others of its cluster: how it becomes part of one, and how it responds to them.
//!
//! Invariants:
//! - A node says that it belongs to a cluster only once that is stored durably.
//! - A node with an empty data directory never votes as its former replicas, and neither does a salvaged one. An
//!   outdated one does only under the floors of `cluster/resume.rs`.
//!
//! Not here: the wire (`peer.rs`), Raft's messages (`consensus`), commands (`controller`).

mod addresses;
mod admit;
mod discovery;
mod form;
mod heal;
mod identity;
mod join;
mod lead;
mod progress;
mod rebuild;
mod rejoin;
pub(super) mod relocation;
mod repair;
mod resume;
#[cfg(feature = "simulation")]
pub mod scale;
mod survey;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use jangbu_engine::PartitionId;
use jangbu_panics::contained;
use jangbu_panics::sync::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

pub(crate) use addresses::keep as keep_addresses;
pub(crate) use identity::{Directory, Standing, new_cluster_id};
pub(crate) use lead::run as lead;
pub(crate) use rebuild::{EPOCH as METADATA_EPOCH, Rebuilder};

use crate::node::error::Error;
use jangbu_base::config::{Config, Role};
use jangbu_base::protocol::proto::peer::{
    Detour, Get, Got, Prefer, Preferred, Relay, Schemas, VerifyTransaction,
};
use jangbu_base::protocol::version;
use jangbu_broker::Broker;
use jangbu_broker::leadership::{self, Supervisor};
use jangbu_broker::lookup;
use jangbu_broker::tasks::health::verify_log;
use jangbu_broker::tasks::scrub;
use jangbu_controller::Controller;
use jangbu_coordinator::transactions::serve_markers;
use jangbu_http::relay;
use jangbu_http::status::Status;
use jangbu_replication::consensus::Network;
use jangbu_replication::peer::{Envelope, Identity, Incoming, Peers, Request, Response, Service};

/// Requests of other nodes that are carried out at the same time, beside Raft's.
const REQUESTS_MAX: usize = 1024;
/// Requests for keys that are carried out for clients of other nodes at the same time. Each may hold a mebibyte.
const LOOKUPS_MAX: usize = 64;
/// Reads for other nodes' repairs at the same time. Each may hold a mebibyte.
const DONATIONS_MAX: usize = 8;
/// Those that are admitted, running or waiting for their turn. Each other node sends at most 32 at a time.
const LOOKUPS_ADMITTED_MAX: usize = 1024;
/// Transaction verifications that are carried out for other nodes at the same time.
const VERIFICATIONS_MAX: usize = 4096;
/// Requests about share groups that are carried out for other nodes at the same time.
const SHARES_MAX: usize = 4096;
/// Operations of the HTTP API that are carried out for other nodes at the same time.
const RELAYS_MAX: usize = 4096;

/// Where this node can be reached.
#[derive(Debug, Clone)]
pub(crate) struct Own {
    /// Its id as it was started; `NO_NODE` for one that the cluster is to give.
    pub(crate) node: i32,
    /// `host:port` for clients.
    pub(crate) kafka: String,
    /// Whether it keeps the metadata version from rising by itself.
    pub(crate) holds_version: bool,
    /// `host:port` for other nodes; empty when it listens for none.
    pub(crate) peer: String,
    pub(crate) rack: String,
}

/// This node's part in its cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) peers: Peers,
    pub(crate) network: Network,
    pub(crate) directory: Directory,
    role: Role,
    own: Own,
    status: Arc<Status>,
    /// Where the nodes listen for each other, as far as this one knows.
    nodes: Mutex<BTreeMap<i32, String>>,
    /// What another node has made this one a part of.
    formed: watch::Sender<Option<Standing>>,
    /// Held while the directory becomes part of a cluster.
    forming: Mutex<()>,
    /// Held while the history is stored.
    recording: Mutex<()>,
    /// Cancelled when the node must stop and start again.
    pub(crate) restart: CancellationToken,
    /// Whether a peer has said, during the start, that this node was removed.
    pub(crate) is_removed: AtomicBool,
    /// Once the metadata group runs here.
    controller: OnceLock<Arc<Controller>>,
    supervisor: OnceLock<Arc<Supervisor>>,
    /// Once partitions run here.
    broker: OnceLock<Weak<Broker>>,
    requests: Arc<Semaphore>,
    lookups: Arc<Semaphore>,
    lookup_turns: Semaphore,
    donations: Semaphore,
    /// Separate from `requests`, so that clients of the registry cannot crowd out the cluster's own.
    schemas: Arc<Semaphore>,
    /// Separate from `requests` too. A verification may wait for markers, so those do not count here.
    verifications: Arc<Semaphore>,
    shares: Arc<Semaphore>,
    relays: Arc<Semaphore>,
}

impl Cluster {
    /// What the data directory and the configuration make of this node. The standing is what the directory is already.
    ///
    /// # Errors
    /// [`Directory::standing`].
    pub(crate) fn open(
        config: &Config,
        directory: Directory,
        own: Own,
        status: Arc<Status>,
    ) -> Result<(Self, Option<Standing>), Error> {
        let role = config.role()?;
        let standing = directory.standing(config, &role)?;
        let (node, cluster_id) = match &standing {
            Some(standing) => (standing.node, standing.cluster_id.clone()),
            None => (own.node, String::new()),
        };
        let (incarnation, _) = Uuid::new_v4().as_u64_pair();
        let identity = Identity {
            node,
            cluster_id,
            directory: directory.id,
            incarnation,
            version_min: version::OLDEST,
            holds_version: own.holds_version,
        };
        let peers = Peers::with_auth(identity, status.security().peers.clone());
        peers.set_generation(directory.generation()?);
        peers.advertise(own.peer.clone());
        relocation::begin(&directory, &role, &own, &peers)?;
        progress::begin(&directory, &peers)?;
        let nodes = role.nodes();
        let network = Network::new(peers.clone());
        network.floors.load(&directory.engine)?;
        network.disks.watch(directory.engine.clone(), peers.clone());
        let cluster = Self {
            network,
            peers,
            directory,
            role,
            own,
            status,
            nodes: Mutex::new(nodes),
            formed: watch::Sender::new(None),
            forming: Mutex::new(()),
            recording: Mutex::new(()),
            restart: CancellationToken::new(),
            is_removed: AtomicBool::new(false),
            controller: OnceLock::new(),
            supervisor: OnceLock::new(),
            broker: OnceLock::new(),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            lookups: Arc::new(Semaphore::new(LOOKUPS_ADMITTED_MAX)),
            lookup_turns: Semaphore::new(LOOKUPS_MAX),
            donations: Semaphore::new(DONATIONS_MAX),
            schemas: Arc::new(Semaphore::new(REQUESTS_MAX)),
            verifications: Arc::new(Semaphore::new(VERIFICATIONS_MAX)),
            shares: Arc::new(Semaphore::new(SHARES_MAX)),
            relays: Arc::new(Semaphore::new(RELAYS_MAX)),
        };
        Ok((cluster, standing))
    }

    /// Makes this node part of a cluster, as long as that takes.
    ///
    /// # Errors
    /// [`Error::Engine`].
    pub(crate) async fn settle(self: &Arc<Self>) -> Result<Standing, Error> {
        let node = self.own.node;
        if self.directory.must_rejoin()? {
            return self.rejoin().await;
        }
        match &self.role {
            Role::Joiner(address) => self.join(vec![address.clone()]).await,
            Role::Member(nodes) => match self.role.voters() {
                voters if voters.first() == Some(&node) => self.form(nodes, voters).await,
                voters if voters.contains(&node) => self.wait_to_be_formed(nodes).await,
                _ => self.join(nodes.values().cloned().collect()).await,
            },
            Role::Alone => self.rejoin_if_expected().await,
        }
    }

    /// This node has this standing from now on, and talks to the others.
    pub(crate) fn take_part(&self, standing: &Standing) {
        if self.peers.outdated().is_cancelled() {
            return;
        }
        let identity = self.peers.identity();
        if (identity.node, &identity.cluster_id) != (standing.node, &standing.cluster_id) {
            self.peers.identify(standing.node, standing.cluster_id.clone());
        }
        self.nodes.lock().clone_from(&standing.nodes);
        self.peers.set_addresses(standing.nodes.clone());
    }

    /// The metadata group runs here: commands of other nodes can be served.
    pub(crate) fn set_controller(&self, controller: Arc<Controller>) {
        // A node starts once.
        let _ = self.controller.set(controller);
    }

    /// Partitions run here: what concerns them can be served.
    pub(crate) fn set_broker(&self, broker: &Arc<Broker>) {
        // A node starts once.
        let _ = self.broker.set(Arc::downgrade(broker));
    }

    pub(crate) fn broker(&self) -> Result<Arc<Broker>, &'static str> {
        self.broker.get().and_then(Weak::upgrade).ok_or("the node is starting")
    }

    fn count_logins(&self, incoming: Incoming, user: &str) {
        let count = self.controller.get().map_or(0, |it| it.image().logins.count(user));
        incoming.reply.send(Ok(Response::LoginCount(count)));
    }

    /// The supervisor of this node's Raft groups, which is created with the first of them.
    pub(crate) fn supervisor(&self, controller: &Arc<Controller>) -> &Arc<Supervisor> {
        self.supervisor.get_or_init(|| {
            Arc::new(Supervisor::new(Arc::clone(controller), self.peers.clone(), &self.network))
        })
    }

    fn admits_pre_vote(&self, group: u32, candidate: i32) -> bool {
        self.supervisor.get().is_some_and(|supervisor| supervisor.admits_pre_vote(group, candidate))
    }

    async fn handle_prefer(&self, prefer: Prefer) -> Result<Preferred, String> {
        let broker = self.broker()?;
        let result = leadership::prefer(&broker, PartitionId(prefer.group)).await;
        Ok(Preferred { result: result.into() })
    }

    fn handle_quorum(&self) -> Result<Response, String> {
        let controller = self.controller.get().ok_or("the node is starting")?;
        Ok(Response::Quorum(controller.quorum_here()))
    }

    async fn handle_get(&self, get: Get) -> Result<Got, String> {
        let broker = self.broker()?;
        let _turn = self.lookup_turns.acquire().await;
        lookup::serve(&broker, get).await
    }

    /// The metadata group, once it runs here.
    pub(crate) fn controller(&self) -> Option<&Arc<Controller>> {
        self.controller.get()
    }

    /// Where this node can be reached.
    pub(crate) fn own(&self) -> &Own {
        &self.own
    }

    /// Where the nodes listen for each other, as far as this one knows.
    pub(crate) fn nodes(&self) -> BTreeMap<i32, String> {
        self.nodes.lock().clone()
    }

    /// The other nodes that do not respond, for people.
    pub(crate) fn missing(&self) -> String {
        let own = self.peers.identity().node;
        let states = self.peers.states().borrow().clone();
        let nodes = self.nodes.lock();
        let is_alive = |id: &i32| states.get(id).is_some_and(|state| state.alive);
        let missing: Vec<_> = nodes.iter().filter(|(id, _)| **id != own && !is_alive(id)).collect();
        names(&missing)
    }

    fn verify_transaction(self: &Arc<Self>, incoming: Incoming, request: VerifyTransaction) {
        self.spawn_within(&self.verifications, incoming, async move |cluster| {
            let coordinators = cluster.status.coordinators().ok_or("the node is starting")?;
            Ok(Response::ErrorCodes(coordinators.transactions.serve_verify(request).await))
        });
    }

    fn schemas(self: &Arc<Self>, incoming: Incoming, request: Schemas) {
        self.spawn_within(&self.schemas, incoming, async move |cluster| {
            let coordinators = cluster.status.coordinators().ok_or("the node is starting")?;
            Ok(Response::Schemas(Arc::clone(&coordinators.schemas).serve(request).await))
        });
    }

    fn share(self: &Arc<Self>, incoming: Incoming, request: bytes::Bytes) {
        self.spawn_within(&self.shares, incoming, async move |cluster| {
            let coordinators = cluster.status.coordinators().ok_or("the node is starting")?;
            let shares = &coordinators.shares;
            shares.store.serve(shares, request).await.map(Response::Share)
        });
    }

    fn backup(self: &Arc<Self>, incoming: Incoming, request: bytes::Bytes) {
        self.spawn(incoming, async move |cluster| {
            let backups = cluster.status.backups().ok_or("the node is starting")?;
            backups.serve(request).await.map(Response::Backup)
        });
    }

    fn links(self: &Arc<Self>, incoming: Incoming, request: bytes::Bytes) {
        self.spawn(incoming, async move |cluster| {
            let links = cluster.status.links().ok_or("the node is starting")?;
            links.serve(request).await.map(Response::Links)
        });
    }

    /// Serves a request that came by a detour, or passes it on within the limit for its kind.
    fn detour(self: &Arc<Self>, incoming: Incoming, detour: Detour) {
        let envelope = match Envelope::open(detour) {
            Ok(envelope) => envelope,
            Err(reason) => return incoming.reply.send(Err(reason)),
        };
        let is_broker = |c: &Arc<Controller>| c.image().brokers.contains_key(&incoming.from);
        // A relay names a principal, which only registered brokers may do.
        let is_relay = matches!(envelope.request, Request::Relay(_) | Request::CancelRelay(_));
        if is_relay && !self.controller().is_some_and(is_broker) {
            return incoming.reply.send(Err("the sender is not a registered broker".to_owned()));
        }
        if envelope.to == self.peers.identity().node {
            let Envelope { from, request, payloads, .. } = envelope;
            return PeerService(Arc::clone(self)).serve(Incoming {
                from,
                request,
                payloads,
                ..incoming
            });
        }
        let permits = match envelope.request {
            Request::Get(_) => &self.lookups,
            Request::Schemas(_) => &self.schemas,
            Request::VerifyTransaction(_) => &self.verifications,
            Request::Share(_) => &self.shares,
            Request::Relay(_) => &self.relays,
            _ => &self.requests,
        };
        self.spawn_within(permits, incoming, |cluster| cluster.peers.pass_on(envelope));
    }

    fn relay(self: &Arc<Self>, incoming: Incoming, request: Relay) {
        let serving = relay::serve(Arc::clone(&self.status), incoming.from, request);
        self.spawn_within(&self.relays, incoming, async move |_| {
            Ok(Response::Relayed(serving.await))
        });
    }

    fn cancel_relay(&self, incoming: Incoming, id: u64) {
        relay::cancel(&self.status, incoming.from, id);
        incoming.reply.send(Ok(Response::Relayed(Default::default())));
    }

    /// Responds to a request by a task of its own.
    fn spawn<F>(self: &Arc<Self>, incoming: Incoming, respond: impl FnOnce(Arc<Self>) -> F)
    where
        F: Future<Output = Result<Response, String>> + Send + 'static,
    {
        self.spawn_within(&self.requests, incoming, respond);
    }

    /// The same, as many at a time as there are permits.
    fn spawn_within<F>(
        self: &Arc<Self>,
        permits: &Arc<Semaphore>,
        incoming: Incoming,
        respond: impl FnOnce(Arc<Self>) -> F,
    ) where
        F: Future<Output = Result<Response, String>> + Send + 'static,
    {
        let Ok(permit) = Arc::clone(permits).try_acquire_owned() else {
            incoming.reply.send(Err("too many requests in progress".to_owned()));
            return;
        };
        let responding = respond(Arc::clone(self));
        tokio::spawn(contained(async move {
            incoming.reply.send(responding.await);
            drop(permit);
        }));
    }
}

/// Responds to other nodes.
#[derive(Debug)]
pub(crate) struct PeerService(pub(crate) Arc<Cluster>);

impl Service for PeerService {
    fn serve(&self, mut incoming: Incoming) {
        let (cluster, from) = (&self.0, incoming.from);
        match std::mem::replace(&mut incoming.request, Request::Ping(Default::default())) {
            Request::Forward(forward) => cluster.spawn(incoming, async move |cluster| {
                let controller = cluster.controller.get().ok_or("the node is starting")?;
                controller.serve_forward(forward).await.map(Response::Forwarded)
            }),
            Request::Join(join) => cluster.spawn(incoming, async move |cluster| {
                cluster.handle_join(from, join).await.map(Response::Joined)
            }),
            Request::Form(form) => cluster.spawn(incoming, async move |cluster| {
                cluster.handle_form(from, form).await.map(Response::Formed)
            }),
            Request::Prefer(prefer) => cluster.spawn(incoming, async move |cluster| {
                cluster.handle_prefer(prefer).await.map(Response::Preferred)
            }),
            Request::Get(get) => {
                cluster.spawn_within(&cluster.lookups, incoming, async move |cluster| {
                    cluster.handle_get(get).await.map(Response::Got)
                });
            }
            Request::Checksum(checksum) => cluster.spawn(incoming, async move |cluster| {
                scrub::serve(cluster.broker()?, checksum).await.map(Response::Checksummed)
            }),
            Request::ReplaceReplica(replace) => {
                cluster.spawn(incoming, async move |cluster| {
                    cluster.handle_replace(from, replace).await.map(Response::ReplicaReplaced)
                });
            }
            Request::VerifyLog(verify) => cluster.spawn(incoming, async move |cluster| {
                verify_log(&*cluster.broker()?, verify).await
            }),
            Request::Health(_) => cluster.spawn(incoming, async move |cluster| {
                Ok(Response::Health(cluster.health_report().await))
            }),
            Request::ReadHighWatermarks(read) => cluster.spawn(incoming, async move |cluster| {
                Ok(Response::HighWatermarks(cluster.broker()?.serve_high_watermarks(&read.groups)))
            }),
            Request::ReadSizes(_) => cluster.spawn(incoming, async move |cluster| {
                cluster.broker()?.read_sizes().await.map(Response::SizesRead)
            }),
            Request::CountLogins(request) => cluster.count_logins(incoming, &request.user),
            Request::Schemas(request) => cluster.schemas(incoming, request),
            Request::VerifyTransaction(request) => cluster.verify_transaction(incoming, request),
            Request::WriteMarkers(request) => cluster.spawn(incoming, async move |cluster| {
                Ok(Response::ErrorCodes(serve_markers(&*cluster.broker()?, request).await))
            }),
            Request::ReadEntries(request) => cluster.read_entries(incoming, request),
            Request::ReadCompacted(request) => cluster.read_compacted(incoming, request),
            Request::ReadLogEnds(request) => cluster.read_log_ends_for(incoming, request),
            Request::IdentifyEntry(request) => cluster.identify_entry(incoming, request),
            Request::Share(request) => cluster.share(incoming, request),
            Request::Backup(request) => cluster.backup(incoming, request),
            Request::Links(request) => cluster.links(incoming, request),
            Request::Detour(detour) => cluster.detour(incoming, detour),
            Request::Relay(request) => cluster.relay(incoming, request),
            Request::CancelRelay(request) => cluster.cancel_relay(incoming, request.id),
            Request::Quorum(_) => incoming.reply.send(cluster.handle_quorum()),
            Request::Ping(_) => incoming.reply.send(Ok(Response::Pong(Default::default()))),
            Request::PreVote(vote) if !cluster.admits_pre_vote(vote.group, incoming.from) => {
                incoming.reply.send(Err(
                    "pre-vote rejected: the group has a leader or a candidate".to_owned(),
                ));
            }
            raft => {
                incoming.request = raft;
                cluster.network.router().serve(incoming);
            }
        }
    }

    fn known_directory(&self, node: i32) -> Option<[u8; 16]> {
        let image = self.0.controller.get()?.image();
        image.brokers.get(&node).map(|broker| broker.directory).filter(|id| *id != [0; 16])
    }

    fn known_generation(&self, node: i32) -> u32 {
        self.0.controller.get().map_or(0, |controller| controller.image().generation(node))
    }

    fn is_starting(&self) -> bool {
        self.0.broker().is_err()
    }

    fn steps_back(&self) -> bool {
        self.0.broker().is_ok_and(|broker| broker.steps_back())
    }

    fn free_bytes(&self) -> Option<u64> {
        self.0.broker().ok().map(|broker| broker.reported_free_bytes())
    }

    fn sync_latency(&self) -> std::time::Duration {
        self.0.directory.engine.sync_latency()
    }

    fn authentication_failed(&self, host: std::net::IpAddr, reason: &str) {
        self.0.status.security().audit.login_failed(host, "PEER", "TLS", None, reason);
    }
}

/// Nodes with their addresses: `node 2 (a:1)`, `nodes 2 (a:1), 3 (b:1)`; empty for none.
fn names(nodes: &[(&i32, &String)]) -> String {
    let list: Vec<_> = nodes.iter().map(|(id, address)| format!("{id} ({address})")).collect();
    match list.len() {
        0 => String::new(),
        1 => format!("node {}", list.concat()),
        _ => format!("nodes {}", list.join(", ")),
    }
}
