//! Takes connections of other nodes and hands their requests to the service.
//!
//! Invariants:
//! - Requests of one lane reach the service in the order in which they were sent, also over a new connection: it takes
//!   the place of the former one, and only when that is not read any more.
//! - Connections, the time of a handshake, and what a connection has taken in are bounded.
//! - With peer credentials, connections in their handshake hold a bounded share of the slots and give way to new ones.
//! - Pings get a response here, so that a node is alive as long as its process is.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_base::platform;
use jangbu_boxed::boxed;
use jangbu_panics::sync::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::accept::{Rejected, authenticate};
use super::answers::{Reply, Responses};
use super::book::Core;
use super::causes::Causes;
use super::frame::{self, Reader};
use super::handshake::{self, Other, Terms};
use super::transfer::Meter;
use super::{Incoming, Peers, Request, Response, Service, writer};
use jangbu_base::platform::net::{TcpListener, TcpStream};
use jangbu_base::protocol::proto::peer::{Hello, Located, Pong, Welcome};
use jangbu_base::resources::descriptors::Descriptors;
use jangbu_base::resources::slots::Slots;
use jangbu_base::security::stream::{ReadHalf, Stream, WriteHalf};

/// After a failed accept (out of file descriptors, say), wait this long before the next.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const TIMED_OUT: &str = "the handshake timed out";

/// What the connections of one listener share.
struct Host {
    core: Arc<Core>,
    peers: Peers,
    service: Arc<dyn Service>,
    draining: CancellationToken,
    places: Mutex<HashMap<PlaceKey, Tokens>>,
    slots: Mutex<Slots>,
    refusals: Causes,
}

/// A data directory's lane: there is one connection of each.
type PlaceKey = ([u8; 16], u32);

#[derive(Clone)]
struct Tokens {
    id: u64,
    /// The node, if it belongs to this cluster.
    member: Option<i32>,
    incarnation: u64,
    /// Ends the connection.
    stop: CancellationToken,
    /// It is not read any more.
    done: CancellationToken,
}

/// A connection's place among those of its listener.
struct Place<'a> {
    host: &'a Host,
    key: PlaceKey,
    tokens: Tokens,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.tokens.done.cancel();
        let mut places = self.host.places.lock();
        if places.get(&self.key).is_some_and(|tokens| tokens.id == self.tokens.id) {
            places.remove(&self.key);
        }
    }
}

/// Takes connections of other nodes until `draining`, and returns when what was taken in has a response.
#[boxed]
pub async fn serve(
    listener: TcpListener,
    peers: Peers,
    service: Arc<dyn Service>,
    draining: CancellationToken,
) {
    let core = Arc::clone(peers.core());
    core.serve(&service);
    let descriptors = Descriptors::of_process();
    let (places, slots, refusals) = (Mutex::default(), Mutex::default(), Causes::default());
    let host = Arc::new(Host { core, peers, service, draining, places, slots, refusals });
    let tasks = TaskTracker::new();
    while let Some(accepted) = host.draining.run_until_cancelled(listener.accept()).await {
        let (stream, address) = match accepted {
            Ok((stream, address)) => (stream, platform::net::canonical(address)),
            Err(error) => {
                jangbu_log::warn!(%error, "failed to accept a peer connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        host.count_callers();
        let others = host.peers.count();
        let count = descriptors.peers(others).min(host.core.settings.connections_max);
        let pending = host.core.settings.auth.as_ref().map(|_| address.ip());
        let evicted = CancellationToken::new();
        let Some(slot) = host.slots.lock().admit(count, pending, evicted.clone()) else {
            let reached = || format!("the limit of {count} peer connections is reached");
            host.log_once(address, &descriptors.peer_shortage(others).unwrap_or_else(reached));
            continue;
        };
        let host = Arc::clone(&host);
        tasks.spawn(platform::task(async move {
            evicted.run_until_cancelled(host.connection(stream, address, slot.id)).await;
            host.slots.lock().release(slot.id);
        }));
        if slot.evicted {
            // Lets the evicted connection close its descriptor.
            tokio::task::yield_now().await;
        }
    }
    drop(listener);
    tasks.close();
    tasks.wait().await;
}

impl Peers {
    /// The number of other nodes. A node that was down while the cluster grew knows them only by their connections, and must
    /// not refuse the one that brings it the metadata.
    pub fn count(&self) -> usize {
        self.states().borrow().len().max(self.core().callers.load(Ordering::Relaxed))
    }
}

impl Host {
    fn count_callers(&self) {
        let members: BTreeSet<i32> =
            self.places.lock().values().filter_map(|tokens| tokens.member).collect();
        self.core.callers.store(members.len(), Ordering::Relaxed);
    }

    fn log_once(&self, address: SocketAddr, cause: &str) {
        if self.refusals.is_new(cause) {
            jangbu_log::warn!(%address, "refused a peer connection: {cause}");
        }
    }

    /// TLS, if the other node or this one asks for it.
    async fn secure(&self, socket: TcpStream, address: SocketAddr) -> Option<Stream> {
        let settings = &self.core.settings;
        let secured = timeout(settings.connect_max, authenticate(settings.auth.as_deref(), socket));
        match self.draining.run_until_cancelled(secured).await? {
            Ok(Ok(stream)) => return Some(stream),
            Ok(Err(Rejected::Unauthenticated(reason))) => {
                self.service.authentication_failed(address.ip(), &reason);
                self.log_once(address, &reason);
            }
            Ok(Err(Rejected::Failed(reason))) => self.log_once(address, &reason),
            Err(_) => self.log_once(address, TIMED_OUT),
        }
        None
    }

    async fn connection(&self, socket: TcpStream, address: SocketAddr, slot: u64) {
        if let Err(error) = socket.set_nodelay(true) {
            jangbu_log::debug!(%address, %error, "failed to set TCP_NODELAY");
        }
        let Some(stream) = self.secure(socket, address).await else { return };
        if matches!(stream, Stream::Tls(_)) {
            self.slots.lock().authenticated(slot);
        }
        let (input, mut output) = stream.into_split();
        let mut input = Reader::new(input, frame::HANDSHAKE_BYTES_MAX);
        let handshake =
            timeout(self.core.settings.connect_max, self.greet(&mut input, &mut output));
        let greeted = match self.draining.run_until_cancelled(handshake).await {
            Some(Ok(greeted)) => greeted,
            Some(Err(_)) => Err(TIMED_OUT.to_owned()),
            None => return,
        };
        let (other, place) = match greeted {
            Ok(greeted) => greeted,
            Err(reason) => return self.log_once(address, &reason),
        };
        self.slots.lock().authenticated(slot);
        let mut input = input.with_bytes_max(frame::FRAME_BYTES_MAX);
        let ended = self.converse(&mut input, &mut output, &other, place).await;
        match ended {
            Err(Closed::Refused(reason)) => self.log_once(address, &reason),
            Err(Closed::Frame(error @ frame::Error::Malformed(_))) => {
                jangbu_log::warn!(node = other.node, %address, %error, "closed a peer connection after a protocol error");
            }
            ended => {
                jangbu_log::debug!(node = other.node, %address, ?ended, "peer connection closed")
            }
        }
    }

    /// The handshake. A connection of a lane has its place afterwards.
    async fn greet(
        &self,
        input: &mut Reader<ReadHalf>,
        output: &mut WriteHalf,
    ) -> Result<(Other, Option<Place<'_>>), String> {
        let hello: Hello = handshake::receive(input).await?;
        let identity = self.core.identity();
        let node = hello.node.unwrap_or(super::NO_NODE);
        let lineage = self.core.observe_lineage(node, &hello.cluster_id, hello.history.as_ref());
        let is_copy = lineage.is_err();
        // A node without a cluster can only ask to join, and the controller decides on its directory.
        let member = hello.node.filter(|_| !hello.cluster_id.is_empty());
        let known = member.and_then(|node| self.core.known_directory(node, hello.generation));
        let mut judged = lineage.and_then(|()| handshake::judge(&hello, &identity, known));
        let mut outdated = false;
        if judged.is_ok() {
            self.core.former.lift(&hello.address);
        }
        if let Ok(other) = &judged
            && handshake::terms(&identity.cluster_id, &other.cluster_id) == Terms::Everything
            && other.node != identity.node
        {
            match self.core.past.admit(other.node, hello.history.as_ref()) {
                Ok(()) => self.succeed(other, &hello.address),
                Err(reason) => (judged, outdated) = (Err(reason), true),
            }
        }
        let is_expected = member.is_some() && hello.to.is_some() && identity.cluster_id.is_empty();
        if judged.is_ok() && is_expected && super::is_address(&hello.address) {
            *self.core.past.expected_by.lock() = Some(hello.address.clone());
        }
        let place = match &judged {
            Ok(other) if hello.lane != handshake::ONCE => {
                let terms = handshake::terms(&identity.cluster_id, &other.cluster_id);
                let member = (terms == Terms::Everything).then_some(other.node);
                let key = (other.directory, hello.lane);
                Some(self.take_place(key, member, other.incarnation).await)
            }
            _ => None,
        };
        let refused = judged.as_ref().err().cloned().unwrap_or_default();
        let is_superseded = super::lineage::supersedes(&identity.cluster_id, &hello.cluster_id);
        let welcome = Welcome {
            generation: self.core.generation.get(),
            replaced: known.is_some_and(|known| hello.directory != known[..]),
            history: self.core.history().filter(|_| judged.is_ok() || is_superseded),
            outdated,
            is_copy,
            has_majority: is_copy && self.core.has_majority(),
            ..handshake::welcome(&identity, refused)
        };
        handshake::send(output, &welcome).await?;
        Ok((judged?, place))
    }

    /// Ends the connections of any other process with the node's id, such as the original of a clone.
    fn succeed(&self, other: &Other, address: &str) {
        let is_former =
            |it: &&Tokens| it.member == Some(other.node) && it.incarnation != other.incarnation;
        self.places.lock().values().filter(is_former).for_each(|tokens| tokens.stop.cancel());
        self.peers.book.greeted(other, address);
    }

    /// Takes the place of the lane's former connection, which is not read any more afterwards.
    async fn take_place(&self, key: PlaceKey, member: Option<i32>, incarnation: u64) -> Place<'_> {
        let (tokens, former) = self.swap(key, member, incarnation);
        let place = Place { host: self, key, tokens };
        if let Some(former) = former {
            former.stop.cancel();
            former.done.cancelled().await;
        }
        place
    }

    fn swap(
        &self,
        key: PlaceKey,
        member: Option<i32>,
        incarnation: u64,
    ) -> (Tokens, Option<Tokens>) {
        let mut places = self.places.lock();
        let id = places.get(&key).map_or(0, |former| former.id + 1);
        let (stop, done) = (CancellationToken::new(), CancellationToken::new());
        let tokens = Tokens { id, member, incarnation, stop, done };
        (tokens.clone(), places.insert(key, tokens))
    }

    /// Responds to requests until the connection ends.
    async fn converse(
        &self,
        input: &mut Reader<ReadHalf>,
        output: &mut WriteHalf,
        other: &Other,
        place: Option<Place<'_>>,
    ) -> Result<(), Closed> {
        let settings = &self.core.settings;
        let responses = Responses::new(settings.held);
        let (notices, peers) = (Arc::clone(&responses), self.peers.clone());
        let node = other.node;
        input.measure(Meter::new(move |delay| {
            peers.book.peer(node).inspect(|peer| peer.note_congestion(delay));
            notices.notify_receiving(delay);
        }));
        let over = async {
            match &place {
                Some(place) => place.tokens.stop.cancelled().await,
                None => sleep(settings.once_max).await,
            }
        };
        let responding = async {
            self.core.doorbell.around(pin!(writer::run(output, &*responses, || false))).await
        };
        let ended = tokio::select! {
            ended = self.read(input, &responses, other) => ended,
            error = responding => Err(Closed::Frame(error.into())),
            () = over => Ok(()),
            () = self.draining.cancelled() => {
                // What was taken in still gets a response.
                let drained = async {
                    tokio::select! {
                        _ = writer::run(output, &*responses, || false) => {}
                        () = responses.idle() => {}
                    }
                };
                let _ = timeout(settings.drain_max, drained).await;
                Ok(())
            }
        };
        drop(place);
        responses.close();
        ended
    }

    async fn read(
        &self,
        input: &mut Reader<ReadHalf>,
        responses: &Arc<Responses>,
        other: &Other,
    ) -> Result<(), Closed> {
        while let Some(length) = input.next_length().await? {
            let slot = responses.reserve(length).await;
            let (sequence, request, payloads) = frame::decode_request(input.body(length).await?)?;
            let reply = slot.reply(sequence);
            let Some(request) = request else {
                reply.send(Err("the request type is unknown to this version".to_owned()));
                continue;
            };
            self.take(other, request, payloads, reply)?;
        }
        Ok(())
    }

    /// Responds to a request, or hands it to the service.
    fn take(
        &self,
        other: &Other,
        request: Request,
        payloads: Vec<bytes::Bytes>,
        reply: Reply,
    ) -> Result<(), Closed> {
        // This node's cluster may be another one than at the handshake: it may have joined since.
        let (node, terms) = self.core.with_identity(|identity| {
            (identity.node, handshake::terms(&identity.cluster_id, &other.cluster_id))
        });
        let is_removed = || self.peers.book.removed.lock().contains(&other.node);
        match request {
            Request::Ping(ping) => {
                let seen = ping.claims_seen.filter(|_| terms == Terms::Everything);
                let status = seen.map(|seen| self.peers.status_for(other.node, seen));
                let steps_back = self.service.steps_back();
                let sync_ms =
                    self.service.sync_latency().as_millis().try_into().unwrap_or(u32::MAX);
                let room_bytes = self.service.free_bytes();
                self.core.past.observe(other.node, ping.run);
                let (run, is_starting) = (self.core.past.run(), self.service.is_starting());
                let pong = Pong { steps_back, sync_ms, room_bytes, status, run, is_starting };
                reply.send(Ok(Response::Pong(pong)));
            }
            Request::Locate(_) if terms == Terms::Everything => {
                let located =
                    Located { addresses: self.peers.addresses(), is_removed: is_removed() };
                reply.send(Ok(Response::Located(located)));
            }
            // An older copy of its directory can be the only voter of its metadata, and would take the cluster over.
            request
                if (terms == Terms::Everything || matches!(request, Request::ReadLogEnds(_)))
                    && is_removed() =>
            {
                reply.send(Err(format!("node {} was removed from the cluster", other.node)));
            }
            request if terms.allow(&request) => {
                self.service.serve(Incoming { from: other.node, request, payloads, reply });
            }
            _ if terms == Terms::Nothing => {
                let (from, cluster) = (other.node, &other.cluster_id);
                return Err(Closed::Refused(format!(
                    "node {from} belongs to cluster {cluster:?}, but node {node} does not"
                )));
            }
            _ => reply.send(Err(format!(
                "node {} or node {node} does not belong to a cluster yet; only requests to \
                 join or form a cluster are allowed",
                other.node
            ))),
        }
        Ok(())
    }
}

/// Why a connection was closed by this end.
#[derive(Debug)]
enum Closed {
    Frame(frame::Error),
    /// Its node is none to talk to any more.
    Refused(String),
}

impl From<frame::Error> for Closed {
    fn from(error: frame::Error) -> Self {
        Self::Frame(error)
    }
}
