//! Keeps one lane to another node connected, and tells on the heartbeat lane whether the node is there.
//!
//! ```text
//!  attempt ──────ok──────> open ──lost──┐
//!   ^  └─failed─> wait 20..500 ms       │ at once, the first time
//!   └───────────────┴───────────────────┘
//! ```
//!
//! A node is alive from its welcome on. It is not alive any more when no ping got a response for as long as
//! [`Settings::silence_max`](super::Settings), or when its connection was lost and the next attempt fails.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jangbu_base::platform;
use jangbu_panics::sync::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::book::Core;
use super::channel::Channel;
use super::connect::{Connection, Failure, connect};
use super::frame::{self, Reader};
use super::free_space::Account;
use super::handshake::{self, Other};
use super::status::Received;
use super::transfer::{DELAY_MAX, Meter};
use super::{Error, Lane, NO_NODE, Request, Response, pings, writer};
use jangbu_base::security::stream::ReadHalf;

/// Connections that end sooner, one after the other, are made anew only after a while.
const STABLE: Duration = Duration::from_secs(1);
/// Different causes remembered, so that each is logged once.
const CAUSES_MAX: usize = 8;
/// Key lookups in flight to one node. The others wait here, so they never fill the lane that votes use.
const LOOKUPS_MAX: usize = 32;
/// All but the heartbeat lane.
const OTHER_LANES: [Lane; 4] = [Lane::Append, Lane::Control, Lane::Relay, Lane::Metadata];

/// Another node: its lanes.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) node: i32,
    /// The registered one; `routes.rs` has the others.
    pub(super) address: Mutex<String>,
    /// Makes the attempts in progress start over.
    redial: Notify,
    pub(super) channels: [Channel; 5],
    /// Cancelled to have the relay lane connected.
    pub(super) relay_wanted: CancellationToken,
    /// The same for the metadata lane.
    pub(super) metadata_wanted: CancellationToken,
    /// Its process that has said that it runs its partitions.
    pub(super) started: Mutex<Option<u64>>,
    /// Whether it is in another rack.
    pub(super) is_distant: AtomicBool,
    /// Until when responses may be queued behind a slow transfer.
    congested_until: Mutex<Instant>,
    /// Bounds the key lookups in flight. Those that wait are bounded by the HTTP connections.
    pub(super) lookups: Semaphore,
    /// From its last ping response.
    pub(super) sync_latency: Mutex<Duration>,
    pub(super) free_space: Account,
    pub(super) round_trip: Mutex<Duration>,
    pub(super) status: Mutex<Option<Received>>,
    /// Ends the tasks of the lanes.
    pub(super) stop: CancellationToken,
    /// When it was last heard of; at first, since when it is looked for.
    pub(super) heard: Mutex<Instant>,
    /// Why it could not be reached since it last was.
    causes: Mutex<Vec<String>>,
}

impl Peer {
    /// Begins to keep the lanes to a node connected. Must be called on a runtime.
    pub(super) fn start(core: &Arc<Core>, node: i32, address: String) -> Arc<Self> {
        let bounds = core.settings.flight;
        let peer = Arc::new(Self {
            node,
            address: Mutex::new(address),
            redial: Notify::new(),
            channels: [(); 5].map(|()| Channel::new(node, bounds)),
            relay_wanted: CancellationToken::new(),
            metadata_wanted: CancellationToken::new(),
            started: Mutex::default(),
            is_distant: AtomicBool::new(false),
            congested_until: Mutex::new(Instant::now()),
            lookups: Semaphore::new(LOOKUPS_MAX),
            sync_latency: Mutex::default(),
            free_space: Account::default(),
            round_trip: Mutex::default(),
            status: Mutex::default(),
            stop: CancellationToken::new(),
            heard: Mutex::new(Instant::now()),
            causes: Mutex::default(),
        });
        for lane in [Lane::Append, Lane::Heartbeat, Lane::Control, Lane::Relay, Lane::Metadata] {
            let keeper = Keeper { core: Arc::clone(core), peer: Arc::clone(&peer), lane };
            platform::spawn(keeper.run());
        }
        peer
    }

    pub(super) fn channel(&self, lane: Lane) -> &Channel {
        &self.channels[lane as usize]
    }

    pub(super) fn registered(&self) -> String {
        self.address.lock().clone()
    }

    /// When it was last heard of, or began to be looked for.
    pub(super) fn heard_at(&self) -> Instant {
        *self.heard.lock()
    }

    /// A slow transfer to or from it moves, and may hold other traffic up for `delay`.
    pub(super) fn note_congestion(&self, delay: Duration) {
        let mut until = self.congested_until.lock();
        *until = (*until).max(Instant::now() + delay.min(DELAY_MAX));
    }

    /// For how much longer its silence is explained by a slow transfer.
    pub(super) fn congestion(&self) -> Duration {
        self.congested_until.lock().saturating_duration_since(Instant::now())
    }

    /// Closes all lanes for good.
    pub(super) fn stop(&self, reason: &str) {
        self.stop.cancel();
        for channel in &self.channels {
            channel.close(reason);
        }
    }

    /// Attempts to connect are made at once.
    pub(super) fn retry(&self) {
        for channel in &self.channels {
            channel.retry.notify_waiters();
        }
    }

    /// The same, without waiting for attempts on addresses that may be out of date.
    pub(super) fn redial(&self) {
        self.retry();
        self.redial.notify_waiters();
    }

    fn log_once(&self, cause: &str) {
        let mut causes = self.causes.lock();
        if causes.len() < CAUSES_MAX && !causes.iter().any(|known| known == cause) {
            causes.push(cause.to_owned());
            let (node, address) = (self.node, self.registered());
            jangbu_log::warn!(node, address, "cannot reach peer; retrying: {cause}");
        }
    }
}

struct Keeper {
    core: Arc<Core>,
    peer: Arc<Peer>,
    lane: Lane,
}

impl Keeper {
    async fn run(self) {
        self.peer.stop.run_until_cancelled(self.keep()).await;
        // Whoever stopped it has closed the link too, but it may have been opened again since.
        self.channel().close("the connection was abandoned");
    }

    fn channel(&self) -> &Channel {
        self.peer.channel(self.lane)
    }

    fn is_heartbeat(&self) -> bool {
        self.lane == Lane::Heartbeat
    }

    async fn keep(&self) {
        if self.lane == Lane::Relay {
            self.peer.relay_wanted.cancelled().await;
        }
        if self.lane == Lane::Metadata {
            self.peer.metadata_wanted.cancelled().await;
        }
        let settings = &self.core.settings;
        let mut backoff = settings.backoff_min;
        let (mut patient, mut brief) = (true, false);
        loop {
            // From here on, so that none is missed during the attempt.
            let retry = self.channel().retry.notified();
            let mut wait = backoff;
            match self.attempt(patient).await {
                Ok(connection) => {
                    let begun = Instant::now();
                    self.use_up(connection).await;
                    let was_brief = std::mem::replace(&mut brief, begun.elapsed() < STABLE);
                    if !(brief && was_brief) {
                        (backoff, wait) = (settings.backoff_min, Duration::ZERO);
                    }
                    patient = true;
                }
                Err(reason) => {
                    self.failed(&reason);
                    patient = false;
                }
            }
            backoff = (backoff * 2).min(settings.backoff_max);
            if !wait.is_zero() && timeout(wait, retry).await.is_ok() {
                (backoff, patient) = (settings.backoff_min, true);
            }
        }
    }

    /// Tries to connect. While it is `patient`, requests wait for that, for a moment.
    async fn attempt(&self, patient: bool) -> Result<Connection, String> {
        if patient {
            self.channel().connecting();
        }
        let settings = &self.core.settings;
        let mut attempt = pin!(self.connect());
        let mut patience = pin!(sleep(settings.patience));
        // If it was this process that stood still, the peer gets time to respond.
        let earliest = Instant::now() + settings.silence_max / 2 + 3 * *self.peer.round_trip.lock();
        let mut silence =
            pin!(sleep_until(earliest.max(self.peer.heard_at() + settings.silence_max)));
        let (mut waiting, mut listening) = (patient, self.is_heartbeat());
        loop {
            tokio::select! {
                biased;
                connected = &mut attempt => return connected,
                () = &mut patience, if waiting => {
                    self.channel().close("the connection is not established yet");
                    waiting = false;
                }
                () = &mut silence, if listening => {
                    self.core.lost(&self.peer);
                    listening = false;
                }
            }
        }
    }

    async fn connect(&self) -> Result<Connection, String> {
        let Self { core, peer, lane } = self;
        let addresses = || core.routes.candidates(peer.node, peer.registered());
        let lane = match lane {
            Lane::Relay => handshake::RELAY,
            Lane::Metadata => handshake::METADATA,
            lane => *lane as u32,
        };
        let connected = connect(core, addresses, &peer.redial, peer.node, lane);
        connected.await.map_err(Failure::into_reason)
    }

    fn failed(&self, reason: &str) {
        self.channel().close(reason);
        if self.is_heartbeat() {
            self.core.lost(&self.peer);
            self.peer.log_once(reason);
        }
    }

    /// Uses a connection until it ends.
    async fn use_up(&self, connection: Connection) {
        let Connection { mut input, mut output, other, round_trip } = connection;
        let abort = self.channel().abort.notified();
        let (peer, lane) = (Arc::clone(&self.peer), self.lane);
        input.measure(Meter::new(move |delay| {
            peer.channel(lane).note_transfer();
            peer.note_congestion(delay);
        }));
        self.channel().open(other.incarnation);
        if self.is_heartbeat() {
            *self.peer.round_trip.lock() = round_trip;
            self.found(&other);
        }
        let may_compress = self.lane == Lane::Append && other.accepts_compression;
        let compresses = || may_compress && self.peer.is_distant.load(Ordering::Relaxed);
        let reason = tokio::select! {
            reason = self.read(&mut input) => reason,
            error = writer::run(&mut output, self.channel(), compresses) => format!("write failed: {error}"),
            () = self.listen(&other) => "the connection is silent".to_owned(),
            () = abort => "the peer is not responding".to_owned(),
        };
        self.channel().close(&reason);
        jangbu_log::debug!(node = self.peer.node, lane = ?self.lane, reason, "peer connection closed");
    }

    /// Takes responses until the connection ends; why it did.
    async fn read(&self, input: &mut Reader<ReadHalf>) -> String {
        loop {
            match input.response().await {
                Ok(Some((0, Ok(Response::Receiving(notice))))) => {
                    self.channel().note_transfer();
                    self.peer.note_congestion(Duration::from_millis(notice.delay_ms.into()));
                }
                Ok(Some((sequence, result))) => {
                    if !self.channel().complete(sequence, result) {
                        let reason = format!("received a response to unknown request {sequence}");
                        self.peer.log_once(&reason);
                        return reason;
                    }
                }
                Ok(None) => return "the peer closed the connection".to_owned(),
                Err(error) => {
                    if matches!(error, frame::Error::Malformed(_)) {
                        self.peer.log_once(&error.to_string());
                    }
                    return error.to_string();
                }
            }
        }
    }

    /// The node is there: the other lanes need not wait any longer.
    fn found(&self, other: &Other) {
        *self.peer.heard.lock() = Instant::now();
        self.core.found(&self.peer, other.incarnation, other.version, other.holds_version);
        for lane in OTHER_LANES {
            self.peer.channel(lane).retry.notify_waiters();
        }
        self.peer.causes.lock().clear();
    }

    /// The node does not respond: its connections may be those of a machine that is gone.
    fn silent(&self) {
        self.core.lost(&self.peer);
        for lane in OTHER_LANES {
            self.peer.channel(lane).abort.notify_waiters();
        }
    }

    /// Returns when the connection is silent.
    async fn listen(&self, other: &Other) {
        if self.is_heartbeat() {
            pings::exchange_status(&self.core, &self.peer, other.incarnation).await;
            self.silent();
        } else {
            pings::keep_alive(&self.core, &self.peer, self.channel()).await;
        }
    }
}

/// One request over a connection of its own.
///
/// # Errors
/// [`Error`]
pub(super) async fn ask(core: &Core, address: &str, request: Request) -> Result<Response, Error> {
    let unreachable = |reason| Error::Unreachable { node: NO_NODE, reason };
    let (addresses, never) = (|| vec![address.to_owned()], Notify::new());
    let connected = connect(core, addresses, &never, NO_NODE, handshake::ONCE).await;
    let Connection { mut input, mut output, other, .. } =
        connected.map_err(|failure| match failure {
            Failure::Unreachable(reason) | Failure::Late(reason) => unreachable(reason),
            Failure::Refused(reason) => Error::Refused { node: NO_NODE, reason },
        })?;
    let node = other.node;
    let frame = frame::encode_request(1, request, Vec::new())
        .map_err(|reason| Error::Refused { node, reason })?;
    let sent = writer::write_frame(&mut output, frame).await;
    sent.map_err(|error| unreachable(error.to_string()))?;
    let mut response = input.response().await;
    while matches!(response, Ok(Some((0, Ok(Response::Receiving(_)))))) {
        response = input.response().await;
    }
    match response {
        Ok(Some((_, result))) => result.map_err(|reason| Error::Refused { node, reason }),
        Ok(None) => {
            Err(unreachable("the peer closed the connection without a response".to_owned()))
        }
        Err(error) => Err(unreachable(error.to_string())),
    }
}
