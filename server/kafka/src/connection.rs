//! One client connection: requests in, responses out, in order.
//!
//! Invariants:
//! - Responses leave in the order of their requests.
//! - Produce requests overlap each other, and so do commits of offsets (they share syncs); any other request waits until those
//!   before it have their responses, as on a Kafka broker.
//! - What a connection has taken in and not responded to is bounded by [`PIPELINE_MAX`] and, over all
//!   connections, by the admission of bytes; beyond it the socket is not read.
//! - A connection whose client has taken more than its quota is not read until it is due; what was taken in gets a response.
//! - Requests that were taken in complete and release their memory whether or not the client reads the responses.
//!
//! Not here: TLS and SASL (`accept.rs`), slow senders (`input.rs`) and readers (`output.rs`), batch order across errors (`order.rs`),
//! requests above the size limit (`oversized.rs`).

mod accept;
mod authenticate;
mod input;
pub(crate) mod local;
mod metered;
mod output;
mod oversized;
mod pending;
mod quick_ack;

use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::poll_immediate;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::StrBytes;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use crate::Services;
use crate::call::{Call, Refused, Responding, Response};
use crate::dispatch;
use crate::origin::Origin;
pub(crate) use accept::serve;
use authenticate::Session;
use jangbu_base::protocol::Key;
use jangbu_base::protocol::frame::{self, FrameReader};
use jangbu_base::resources::metrics::Failure;
use jangbu_base::security::logins::{Ending, Registration};
use jangbu_base::security::stream::ReadHalf;
use jangbu_broker::Broker;
use jangbu_broker::load::ConnectionStats;
use jangbu_produce::order::ProduceOrder;
use metered::Metered;
use output::Output;
use pending::{Pending, Ticket};
use quick_ack::QuickAck;

/// Requests of one connection that are on their way at the same time.
const PIPELINE_MAX: usize = 64;
/// How long pending requests may take before the node closes a connection.
const FINISH_MAX: Duration = Duration::from_secs(3);
/// How long a client has to read its last responses and close its side.
const LINGER_MAX: Duration = Duration::from_secs(1);
/// A client that has no request outstanding this long after its last error response has seen that response.
const FENCE_TIME: Duration = Duration::from_secs(1);
/// Metadata requests that a connection may make while the broker's metadata is stale. Enough for a tool that inspects the
/// broker; a client that keeps asking is looking for a leader, and some prefer an open connection to any other broker.
const STALE_METADATA_MAX: u8 = 3;
const METADATA: Key = Key::Kafka(ApiKey::Metadata);
const PRODUCE: Key = Key::Kafka(ApiKey::Produce);
const SHARE_FETCH: Key = Key::Kafka(ApiKey::ShareFetch);

/// Why a connection ended before its client closed it.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Frame(#[from] frame::Error),
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error("slow client: a request of {bytes} bytes did not arrive before the timeout")]
    Slow { bytes: usize },
    #[error(
        "slow client: read fewer than {bytes} bytes before the timeout while response memory was exhausted"
    )]
    Stuck { bytes: usize },
    #[error("slow client: read no response data within the connection idle timeout")]
    Deaf,
    #[error("a produce request with acks=0 failed; closing the connection to notify the client")]
    Untold,
    /// The cause is in the audit log.
    #[error("authentication failed")]
    Login,
    #[error("the SASL session expired and the client did not re-authenticate")]
    Expired,
    #[error("spill file I/O failed: {0}")]
    Spill(std::io::Error),
    #[error("write failed: {0}")]
    Write(#[from] std::io::Error),
}

impl Error {
    /// As what it is counted.
    fn failure(&self) -> Failure {
        match self {
            Self::Write(_) | Self::Frame(frame::Error::Io(_) | frame::Error::Truncated) => {
                Failure::Lost
            }
            Self::Frame(frame::Error::Length { .. })
            | Self::Refused(_)
            | Self::Untold
            | Self::Login
            | Self::Expired => Failure::Refused,
            Self::Slow { .. } | Self::Stuck { .. } | Self::Deaf | Self::Spill(_) => Failure::Slow,
        }
    }
}

struct Connection {
    broker: Arc<Broker>,
    services: Arc<Services>,
    /// Where the client is, as Kafka writes it.
    host: StrBytes,
    origin: Arc<Origin>,
    frames: FrameReader<ReadHalf>,
    responses: Responses,
    order: Arc<ProduceOrder>,
    /// The API of the last request, and so of all that are pending.
    last: Option<Key>,
    /// When the fences of `order` end, if the connection is idle then.
    fenced_until: Option<Instant>,
    /// Consecutive Metadata requests that arrived while the broker's metadata was stale.
    stale_metadata: u8,
    /// The SASL session, if it expires.
    session: Option<Session>,
    ending: Ending,
    /// Lets a change of the user end the connection, if it logged in with a password.
    _registration: Option<Registration>,
}

/// A response, if the client expects one, and the memory of its request.
type Completed = (Option<Response>, Option<OwnedSemaphorePermit>);

/// The responses of a connection, from the requests in progress to the socket.
struct Responses {
    pending: Pending,
    output: Output,
    /// Until then nothing is read, because the client has taken more than its quota.
    rests_until: Option<Instant>,
    /// Whether a response with an error code was queued since this was last reset.
    has_errors: bool,
    quick_ack: QuickAck,
    stats: Arc<ConnectionStats>,
}

impl Connection {
    async fn run(&mut self, clients: &CancellationToken) -> Result<(), Error> {
        let sent_away = clients.cancelled();
        let mut asked = Instant::now();
        let looks_idle = tokio::time::sleep(self.idle_left(asked).unwrap_or_default());
        tokio::pin!(sent_away, looks_idle);
        loop {
            if self.order.is_closing() {
                jangbu_log::debug!(host = %self.host, "closing a connection to preserve batch order");
                return self.close().await;
            }
            if self.stale_metadata >= STALE_METADATA_MAX {
                jangbu_log::debug!(host = %self.host, "closing a connection that polls stale metadata");
                return self.finish().await;
            }
            self.review_fences();
            let Responses { pending, output, rests_until: rests, .. } = &self.responses;
            let (rests, is_busy) = (*rests, !self.responses.is_empty());
            let can_read = pending.len() < PIPELINE_MAX && output.is_empty() && rests.is_none();
            // Requests that were read together are submitted together.
            if can_read
                && self.last == Some(PRODUCE)
                && let Some(bytes) = self.frames.buffered_length()
            {
                if self.take(bytes, clients).await?.is_break() {
                    return Ok(());
                }
                asked = Instant::now();
                continue;
            }
            let fenced = self.fenced_until.filter(|_| can_read && !is_busy);
            tokio::select! {
                biased;
                step = self.responses.step(&self.broker), if is_busy => step?,
                () = &mut sent_away => return self.finish().await,
                () = rest_until(rests), if rests.is_some() => self.responses.rests_until = None,
                length = self.frames.next_length(), if can_read => match length {
                    Ok(Some(bytes)) => match self.take(bytes, clients).await? {
                        ControlFlow::Continue(()) => asked = Instant::now(),
                        ControlFlow::Break(()) => return Ok(()),
                    },
                    Ok(None) => return self.responses.drain(&self.broker).await,
                    Err(error) => {
                        Box::pin(self.refuse_oversized(error)).await?;
                        asked = Instant::now();
                    }
                },
                () = rest_until(fenced), if fenced.is_some() => {
                    self.fenced_until = None;
                    self.order.lift_fences();
                }
                () = &mut looks_idle => match self.idle_left(asked) {
                    Some(left) => looks_idle.as_mut().reset((Instant::now() + left).into()),
                    None => return Ok(()),
                },
            }
        }
    }

    /// Decides when fences end, after an error response was queued. A client that sends one request at a time cannot
    /// overtake its own retry, so it needs none.
    fn review_fences(&mut self) {
        if !std::mem::take(&mut self.responses.has_errors) || !self.order.has_fences() {
            return;
        }
        if self.frames.has_input() {
            self.order.set_pipelined();
        }
        if self.order.is_pipelined() {
            self.fenced_until = Some(Instant::now() + FENCE_TIME);
        } else {
            self.order.lift_fences();
        }
    }

    /// How long nothing more may be asked after `asked` until the connection is idle; `None` when it is.
    fn idle_left(&self, asked: Instant) -> Option<Duration> {
        let idle = idle_max(&self.broker);
        if !self.responses.is_empty() {
            return Some(idle);
        }
        idle.checked_sub(asked.elapsed()).filter(|left| !left.is_zero())
    }

    /// Responds to what was taken in, as far as that is possible soon: what waits for nodes that are not heard may wait for
    /// long.
    async fn finish(&mut self) -> Result<(), Error> {
        tokio::time::timeout(FINISH_MAX, self.close()).await.unwrap_or(Ok(()))
    }

    /// Responds to what was taken in and ends the connection. Closing a socket with unread requests would reset it, and a
    /// producer that loses its last acknowledgements that way sends duplicates.
    async fn close(&mut self) -> Result<(), Error> {
        self.responses.drain(&self.broker).await?;
        if self.order.is_pipelined() || self.frames.has_input() {
            self.responses.output.shutdown().await?;
            let _ = tokio::time::timeout(LINGER_MAX, self.frames.discard()).await;
        }
        Ok(())
    }

    /// Takes one request of `bytes` in and begins to respond to it. There may be nobody left who would read the response.
    async fn take(
        &mut self,
        bytes: usize,
        clients: &CancellationToken,
    ) -> Result<ControlFlow<()>, Error> {
        if self.last == Some(PRODUCE) && !self.responses.is_empty() {
            self.order.set_pipelined();
            self.responses.quick_ack.pipelined();
        }
        // A client whose next request is here already does not hold it back.
        let is_acknowledged = self.frames.here() <= bytes && self.responses.quick_ack.take();
        if is_acknowledged {
            self.frames.acknowledge();
        }
        let broker = Arc::clone(&self.broker);
        let (body, permit) = match input::receive_now(&broker, &mut self.frames, bytes) {
            Some(received) => received,
            None => {
                let receiving = pin!(input::receive(&broker, &mut self.frames, bytes));
                let receiving = self.responses.beside(&broker, receiving);
                let Some(received) = unless_revoked(&self.ending, receiving).await else {
                    return Ok(ControlFlow::Break(()));
                };
                received??
            }
        };
        let mut call = self.parse(body)?;
        let (key, begun) = (call.key, Instant::now());
        self.responses.stats.requested(key, call.client(), bytes);
        if self.session.as_ref().is_some_and(|session| session.intercepts(key, begun)) {
            drop(permit);
            return Box::pin(self.renew_session(call, clients)).await;
        }
        call.order = (key == PRODUCE).then(|| Arc::clone(&self.order));
        if key == METADATA {
            self.stale_metadata =
                if broker.has_stale_metadata() { self.stale_metadata + 1 } else { 0 };
        }
        if self.last.replace(key) != Some(key) {
            self.responses.complete(&broker).await?;
        }
        let permit = permit.filter(|_| !call.waits_for_members());
        let metered = Metered::new(&broker, &call);
        let mut ticket = Ticket { key, begun, metered, spent: Duration::ZERO, permit };
        let Some(responding) = self.run_handler(call, &mut ticket).await? else {
            return Ok(ControlFlow::Break(()));
        };
        match responding? {
            Responding::Now(response) => {
                let completed = ticket.complete(&broker, response);
                self.responses.complete(&broker).await?;
                self.responses.push(completed);
                let flushing = self.responses.output.flush(&broker);
                let Some(flushed) = unless_revoked(&self.ending, flushing).await else {
                    return Ok(ControlFlow::Break(()));
                };
                flushed?;
            }
            Responding::Later(response) => {
                self.responses.pending.push(ticket, response);
                if is_acknowledged {
                    // What the ACK has released joins this request before the engine wakes.
                    self.frames.read_arrived()?;
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn parse(&self, frame: Bytes) -> Result<Call, Refused> {
        let format = dispatch::format_of(&frame)?;
        let (host, origin) = (self.host.clone(), Arc::clone(&self.origin));
        Call::parse(&self.broker, frame, format, host, origin, Arc::clone(&self.services))
    }

    /// Runs the handler, and adds its time to `ticket`. `None` when the client has gone or its login was revoked, which is
    /// looked at where the response may wait.
    async fn run_handler(
        &mut self,
        call: Call,
        ticket: &mut Ticket,
    ) -> Result<Option<Result<Responding, Refused>>, Error> {
        fail::fail_point!("kafka-request-before");
        let may_wait = call.may_wait();
        // Other members wait for the records of a share session that has lost its connection.
        let grace = if call.key == SHARE_FETCH { Duration::ZERO } else { FINISH_MAX };
        let mut handler = dispatch::begin(&self.broker, call);
        let mut handling = poll_fn(|context| {
            ticket.metered.add_time(&mut ticket.spent, || handler.as_mut().poll(context))
        });
        if !may_wait && let Some(responding) = poll_immediate(&mut handling).await {
            return Ok(Some(responding));
        }
        let mut running = pin!(async {
            tokio::select! {
                biased;
                responding = handling => Some(responding),
                () = self.frames.lost(grace), if may_wait => None,
                () = self.ending.revoked.cancelled(), if may_wait => None,
            }
        });
        let outcome = self.responses.beside(&self.broker, running.as_mut()).await;
        if outcome.is_err() {
            // What is begun is not left half way: others may wait behind it.
            self.responses.abandon_beside(&self.broker, running).await;
        }
        outcome
    }
}

impl Responses {
    fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.output.is_empty()
    }

    fn push(&mut self, (response, permit): Completed) {
        let Some(response) = response else { return };
        self.quick_ack.responded();
        self.has_errors |= !response.error_codes().is_empty();
        let mut throttled = Duration::ZERO;
        if !response.pause().is_zero() {
            let now = Instant::now();
            let (before, until) =
                (self.rests_until.unwrap_or(now).max(now), now + response.pause());
            throttled = until.saturating_duration_since(before);
            self.rests_until = Some(before.max(until));
        }
        self.stats.responded(response.bytes(), response.error_codes(), throttled);
        self.output.push(response, permit);
    }

    /// Queues the complete responses or writes all that are queued, whichever is possible first. Responses that are complete at
    /// the same time are written together. Can be dropped at any await; must not be called when this is empty.
    async fn step(&mut self, broker: &Broker) -> Result<(), Error> {
        let mut next = tokio::select! {
            biased;
            completed = poll_fn(|context| self.pending.poll_next(broker, context)) => Poll::Ready(completed),
            flushed = self.output.flush(broker), if !self.output.is_empty() => return flushed,
        };
        while let Poll::Ready(completed) = next {
            self.push(completed);
            next = poll_fn(|context| Poll::Ready(self.pending.poll_next(broker, context))).await;
        }
        Ok(())
    }

    /// Runs `work` while responses are completed and written: neither waits for the other.
    async fn beside<T>(
        &mut self,
        broker: &Broker,
        mut work: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, Error> {
        loop {
            tokio::select! {
                biased;
                done = &mut work => return Ok(done),
                step = self.step(broker), if !self.is_empty() => step?,
            }
        }
    }

    /// Runs `work` to its end after writing has failed. It may be waiting for a pending request.
    async fn abandon_beside(&mut self, broker: &Broker, mut work: Pin<&mut impl Future>) {
        loop {
            tokio::select! {
                biased;
                _ = &mut work => return,
                _ = poll_fn(|context| self.pending.poll_next(broker, context)) => {}
            }
        }
    }

    /// Waits until no request is in progress; their responses may still be queued.
    async fn complete(&mut self, broker: &Broker) -> Result<(), Error> {
        while !self.pending.is_empty() {
            self.step(broker).await?;
        }
        Ok(())
    }

    /// Responds to what was taken in.
    async fn drain(&mut self, broker: &Broker) -> Result<(), Error> {
        self.complete(broker).await?;
        self.output.flush(broker).await
    }
}

/// For so long a client may ask nothing, or take nothing of a response.
fn idle_max(broker: &Broker) -> Duration {
    Duration::from_millis(broker.config.connection_idle_ms)
}

/// Waits for a slow client, unless its login is revoked. Work that is ready completes regardless.
async fn unless_revoked<T>(ending: &Ending, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        () = ending.revoked.cancelled() => None,
    }
}

async fn rest_until(at: Option<Instant>) {
    if let Some(at) = at {
        tokio::time::sleep_until(at.into()).await;
    }
}
