//! Opens one connection to another node: TCP, TLS if this node has peer credentials, then hello and welcome.
//!
//! Lanes and single requests (form, join, locate, ping) all connect here.
//!
//! Invariants:
//! - If authentication is required, no hello is sent before the other node has authenticated.
//! - If it is optional, a failed TLS handshake is followed by a plaintext attempt, but one that timed out is not: that node is
//!   stalled or unreachable, not unsecured.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::book::Core;
use super::dial::Dial;
use super::frame::{self, Reader};
use super::handshake::{self, Other, Terms};
use super::lineage;
use jangbu_base::platform::net::TcpStream;
use jangbu_base::protocol::proto::peer::{Hello, Welcome};
use jangbu_base::protocol::version;
use jangbu_base::security::peer::PeerAuth;
use jangbu_base::security::stream::{ReadHalf, Stream, WriteHalf};

/// A connection after its handshake.
pub(super) struct Connection {
    pub(super) input: Reader<ReadHalf>,
    pub(super) output: WriteHalf,
    pub(super) other: Other,
    /// From hello to welcome.
    pub(super) round_trip: Duration,
}

/// Why there is no connection.
pub(super) enum Failure {
    /// Nobody responded.
    Unreachable(String),
    /// A handshake did not finish in time.
    Late(String),
    /// One of the two will not talk to the other.
    Refused(String),
}

impl Failure {
    pub(super) fn into_reason(self) -> String {
        let (Self::Unreachable(reason) | Self::Late(reason) | Self::Refused(reason)) = self;
        reason
    }
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self::Unreachable(reason)
    }
}

/// Tries all `addresses` until a handshake succeeds. `redial` makes it start over with the current ones.
pub(super) async fn connect(
    core: &Core,
    addresses: impl Fn() -> Vec<String>,
    redial: &Notify,
    to: i32,
    lane: u32,
) -> Result<Connection, Failure> {
    let settings = &core.settings;
    // A lane retries by itself; a single request has its caller's timeout.
    let resolve_max =
        if lane == handshake::ONCE { settings.once_max } else { settings.connect_max };
    let mut failure = None;
    'round: loop {
        let mut redialled = pin!(redial.notified());
        let mut dial = Dial::new(settings, core.former.filter(addresses())?, resolve_max);
        loop {
            let socket = tokio::select! {
                biased;
                socket = dial.next() => socket,
                () = &mut redialled => continue 'round,
            };
            let Some(socket) = socket else {
                return Err(failure.unwrap_or_else(|| dial.into_error().to_string().into()));
            };
            match (Attempt { core, to, lane }).run(socket).await {
                Ok(connection) => {
                    dial.confirm();
                    return Ok(connection);
                }
                Err(failed) => failure = failure.or(Some(failed)),
            }
        }
    }
}

/// The handshakes with one address.
struct Attempt<'a> {
    core: &'a Core,
    to: i32,
    lane: u32,
}

/// A connection whose welcome has not been judged.
type Greeted = (Reader<ReadHalf>, WriteHalf, Welcome, Duration);

impl Attempt<'_> {
    async fn run(&self, socket: TcpStream) -> Result<Connection, Failure> {
        let Some(auth) = &self.core.settings.auth else {
            return self.judge(self.greet(Stream::Plain(socket)).await?);
        };
        let address = socket.peer_addr().map_err(|error| error.to_string())?;
        match self.secure(auth, socket).await {
            Ok(greeted) => self.judge(greeted),
            Err(failure) if auth.is_required() || matches!(failure, Failure::Late(_)) => {
                Err(failure)
            }
            Err(failure) => self.fall_back(address, failure).await,
        }
    }

    async fn secure(&self, auth: &PeerAuth, socket: TcpStream) -> Result<Greeted, Failure> {
        let stream = self.in_time(auth.connect(socket)).await?.map_err(|error| {
            if !error.is_lost() {
                return Failure::Refused(error.to_string());
            }
            let cause = "the node closed the connection during the TLS handshake; it may have \
                         no peer credentials";
            Failure::Unreachable(cause.to_owned())
        })?;
        self.greet(stream).await
    }

    /// Tries plaintext, after TLS ended in `failure`.
    async fn fall_back(
        &self,
        address: SocketAddr,
        failure: Failure,
    ) -> Result<Connection, Failure> {
        let socket = self.in_time(TcpStream::connect(address)).await?;
        let socket = socket.map_err(|error| format!("connecting to {address} failed: {error}"))?;
        let greeted = self.greet(Stream::Plain(socket)).await?;
        if greeted.2.refused == super::AUTHENTICATION_REQUIRED {
            return Err(failure);
        }
        let connection = self.judge(greeted)?;
        let (node, cause) = (connection.other.node, failure.into_reason());
        if self.core.fallbacks.is_new(&format!("{node} {} {cause}", connection.other.incarnation)) {
            jangbu_log::warn!(node, %address, "connected to a peer without authentication: {cause}");
        }
        Ok(connection)
    }

    async fn greet(&self, stream: Stream) -> Result<Greeted, Failure> {
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        let (input, mut output) = stream.into_split();
        let mut input = Reader::new(input, frame::HANDSHAKE_BYTES_MAX);
        let address = self.core.advertised.get().cloned().unwrap_or_default();
        let hello = Hello {
            address,
            generation: self.core.generation.get(),
            history: self.core.history(),
            ..handshake::hello(&self.core.identity(), self.to, self.lane)
        };
        let exchange = async {
            let sent = handshake::send(&mut output, &hello).await;
            // In TLS 1.3, the rejection of this node's certificate arrives only now, and may have made the write fail.
            match (input.message().await, sent) {
                (Err(frame::Error::Lost(error)), _) if error.kind() == ErrorKind::InvalidData => {
                    Err(Failure::Refused(error.to_string()))
                }
                (_, Err(reason)) => Err(reason.into()),
                (Ok(welcome), _) => welcome.ok_or_else(|| handshake::CLOSED.to_owned().into()),
                (Err(error), _) => Err(error.to_string().into()),
            }
        };
        let begun = Instant::now();
        let welcome: Welcome = self.in_time(exchange).await??;
        Ok((input, output, welcome, begun.elapsed()))
    }

    fn judge(&self, (input, output, welcome, round_trip): Greeted) -> Result<Connection, Failure> {
        let identity = self.core.identity();
        let (node, history) = (welcome.node.unwrap_or(super::NO_NODE), welcome.history.as_ref());
        self.core.observe_lineage(node, &welcome.cluster_id, history).map_err(Failure::Refused)?;
        if welcome.is_copy && lineage::supersedes(&identity.cluster_id, &welcome.cluster_id) {
            self.core.successor.note_original(&welcome);
        }
        if welcome.replaced && welcome.cluster_id == identity.cluster_id {
            self.core.generation.replaced.cancel();
        }
        let is_member =
            handshake::terms(&welcome.cluster_id, &identity.cluster_id) == Terms::Everything;
        if welcome.version_max < version::OLDEST && welcome.node.is_some() {
            if is_member {
                self.core.obsolete.get_or_init(|| node);
            }
            // Its own reason would ask for an upgrade of one node after the other.
            return Err(Failure::Refused(handshake::obsolete(node)));
        }
        if welcome.outdated && is_member {
            self.core.past.outdated.cancel();
        }
        let known =
            welcome.node.and_then(|node| self.core.known_directory(node, welcome.generation));
        let other = handshake::judge_welcome(&welcome, &identity, self.to, known);
        let other = other.map_err(Failure::Refused)?;
        if is_member && other.node != identity.node {
            self.core.past.admit(other.node, welcome.history.as_ref()).map_err(Failure::Refused)?;
        }
        Ok(Connection {
            input: input.with_bytes_max(frame::FRAME_BYTES_MAX),
            output,
            other,
            round_trip,
        })
    }

    /// Each step has the whole limit, so TLS does not shorten the time for the hello.
    async fn in_time<T>(&self, step: impl Future<Output = T>) -> Result<T, Failure> {
        let limit = self.core.settings.connect_max;
        let late = |_| Failure::Late(format!("the handshake timed out after {limit:?}"));
        timeout(limit, step).await.map_err(late)
    }
}
