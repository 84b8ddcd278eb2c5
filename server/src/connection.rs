//! One client connection: requests in, answers out, in order.
//!
//! Invariants:
//! - Answers leave in the order of their requests.
//! - Produce requests overlap each other, and so do commits of offsets (they share syncs); any other request waits until those
//!   before it are answered, as on a Kafka broker.
//! - What a connection has taken in and not answered is bounded by [`PIPELINE_MAX`] and, over all
//!   connections, by the admission of bytes; beyond it the socket is not read.
//! - A request that is announced and does not come keeps room from nobody, and one that comes slowly not for long.
//! - A connection whose client has taken more than its quota is not read until it is due; what was taken in is answered.
//! - A client that does not take a large answer keeps the room from others for a while only. A fetch that waits for records and has
//!   room gives it up for others.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use kafka_protocol::protocol::StrBytes;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, TryAcquireError};
use tokio_util::sync::CancellationToken;

use crate::answers::Waiting;
use crate::broker::Broker;
use crate::dispatch::{self, Answer, Key, Refused, Response};
use crate::frame::{self, FrameReader};
use crate::metrics::Failure;
use crate::quotas::{self, Kind, Table};

/// Requests of one connection that are on their way at the same time.
const PIPELINE_MAX: usize = 64;
/// Frames up to this size are not counted against the bytes admitted, nor answers against their room.
const SMALL_FRAME_BYTES: usize = 16 << 10;
/// A larger one is given room once so much of it is here.
const BEGUN_BYTES: usize = 8 << 10;
/// How often is looked whether it comes fast enough, while others wait for its room.
const PACE_TIME: Duration = Duration::from_secs(2);
/// A client must take so many bytes of an answer in so much time, while others wait for room.
const PROGRESS_BYTES: usize = 1 << 20;
const PROGRESS_TIME: Duration = Duration::from_secs(5);
/// For so long what was taken in is answered before the node closes a connection.
const FINISH_MAX: Duration = Duration::from_secs(3);
/// One permit of the admission stands for this many bytes.
const ADMISSION_UNIT_BYTES: usize = 1 << 10;

/// Bounds the bytes of requests taken in and not yet answered, over all connections.
#[derive(Debug, Clone)]
pub(crate) struct Admission {
    permits: Arc<Semaphore>,
    total: usize,
    /// Requests that wait for room.
    waiting: Arc<AtomicUsize>,
    /// Told when one more does.
    wanted: Arc<Notify>,
}

impl Admission {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let total = bytes_max / ADMISSION_UNIT_BYTES;
        let permits = Arc::new(Semaphore::new(total));
        Self { permits, total, waiting: Arc::default(), wanted: Arc::default() }
    }

    /// The bound.
    pub(crate) fn bytes_max(&self) -> usize {
        self.total * ADMISSION_UNIT_BYTES
    }

    /// Bytes that are admitted and not yet answered.
    pub(crate) fn taken_bytes(&self) -> usize {
        (self.total - self.permits.available_permits()) * ADMISSION_UNIT_BYTES
    }

    /// Whether somebody waits for room.
    fn is_wanted(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Waits until somebody waits for room, if a request of `bytes` has any.
    pub(crate) async fn wanted_of(&self, bytes: usize) {
        if bytes <= SMALL_FRAME_BYTES {
            return std::future::pending().await;
        }
        loop {
            // Registered before looking, so that nothing can slip in between.
            let wanted = self.wanted.notified();
            if self.is_wanted() {
                return;
            }
            wanted.await;
        }
    }

    /// Room for a request of `bytes` if there is any, and if nobody else is waiting for it.
    fn admit_now(&self, bytes: usize) -> Result<Option<OwnedSemaphorePermit>, TryAcquireError> {
        let Some(units) = self.units(bytes) else { return Ok(None) };
        Arc::clone(&self.permits).try_acquire_many_owned(units).map(Some)
    }

    /// Waits for room. Whoever waits longest gets it first, and a connection waits for one request at a
    /// time: so those that send much get no more than those that send little.
    async fn admit(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let units = self.units(bytes)?;
        let _waiting = Waiting::begin(&self.waiting);
        self.wanted.notify_waiters();
        Arc::clone(&self.permits).acquire_many_owned(units).await.ok()
    }

    /// Permits for a request of `bytes`; none for a small one, which is not counted.
    fn units(&self, bytes: usize) -> Option<u32> {
        if bytes <= SMALL_FRAME_BYTES {
            return None;
        }
        let units = bytes.div_ceil(ADMISSION_UNIT_BYTES).min(self.total);
        Some(u32::try_from(units).unwrap_or(u32::MAX))
    }
}

/// Why a connection ended before its client closed it.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Frame(#[from] frame::Error),
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error("a request of {bytes} bytes had not arrived in time")]
    Slow { bytes: usize },
    #[error(
        "fewer than {bytes} bytes of an answer were taken in time, and others wait for its room"
    )]
    Stuck { bytes: usize },
    #[error("nothing of an answer was taken for as long as a connection may be idle")]
    Deaf,
    #[error("a request with acks=0 failed, which nothing but the end of its connection can tell")]
    Untold,
    #[error("writing failed: {0}")]
    Write(#[from] std::io::Error),
}

impl Error {
    /// As what it is counted.
    fn failure(&self) -> Failure {
        match self {
            Self::Write(_) | Self::Frame(frame::Error::Io(_) | frame::Error::Truncated) => {
                Failure::Lost
            }
            Self::Frame(frame::Error::Length { .. }) | Self::Refused(_) | Self::Untold => {
                Failure::Refused
            }
            Self::Slow { .. } | Self::Stuck { .. } | Self::Deaf => Failure::Slow,
        }
    }
}

struct Connection {
    broker: Arc<Broker>,
    /// Where the client is, as Kafka writes it.
    host: StrBytes,
    frames: FrameReader<OwnedReadHalf>,
    output: OwnedWriteHalf,
    pending: FuturesOrdered<BoxFuture<'static, (Option<Response>, Option<OwnedSemaphorePermit>)>>,
    /// The API of the last request, and so of all that are pending.
    last: Option<Key>,
    /// Until then nothing is read, because the client has taken more than its quota.
    rests_until: Option<Instant>,
}

/// Serves one connection until its client closes it or sends something that is no request, or the node drains or sends
/// its clients away.
pub(crate) async fn serve(broker: Arc<Broker>, stream: TcpStream, peer: SocketAddr) {
    // Answers are written whole; waiting to fill a segment would only delay them.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%peer, %error, "TCP_NODELAY could not be set");
    }
    let (input, output) = stream.into_split();
    let frames = FrameReader::new(input, broker.config.request_bytes_max);
    let pending = FuturesOrdered::new();
    let clients = broker.clients();
    let host = StrBytes::from_string(format!("/{}", peer.ip()));
    let mut connection =
        Connection { broker, host, frames, output, pending, last: None, rests_until: None };
    let Err(error) = connection.run(&clients).await else { return };
    connection.broker.metrics.failed(error.failure());
    match error {
        Error::Write(error) | Error::Frame(frame::Error::Io(error)) => {
            tracing::debug!(%peer, %error, "connection lost");
        }
        // The failure itself is the client's to deal with.
        error @ Error::Untold => tracing::info!(%peer, %error, "connection closed"),
        error => tracing::warn!(%peer, %error, "connection closed"),
    }
}

impl Connection {
    async fn run(&mut self, clients: &CancellationToken) -> Result<(), Error> {
        let sent_away = clients.cancelled();
        let mut asked = Instant::now();
        let looks_idle = tokio::time::sleep(self.idle_left(asked).unwrap_or_default());
        tokio::pin!(sent_away, looks_idle);
        loop {
            let rests = self.rests_until;
            let room = self.pending.len() < PIPELINE_MAX && rests.is_none();
            tokio::select! {
                biased;
                Some((response, permit)) = self.pending.next(), if !self.pending.is_empty() => {
                    self.write(response).await?;
                    drop(permit);
                }
                () = &mut sent_away => return self.finish().await,
                () = rest_until(rests), if rests.is_some() => self.rests_until = None,
                length = self.frames.next_length(), if room => match length? {
                    Some(bytes) => match self.take(bytes).await? {
                        ControlFlow::Continue(()) => asked = Instant::now(),
                        ControlFlow::Break(()) => return Ok(()),
                    },
                    None => return self.drain().await,
                },
                () = &mut looks_idle => match self.idle_left(asked) {
                    Some(left) => looks_idle.as_mut().reset((Instant::now() + left).into()),
                    None => return Ok(()),
                },
            }
        }
    }

    /// For so long a client may ask nothing, or take nothing of an answer.
    fn idle_max(&self) -> Duration {
        Duration::from_millis(self.broker.config.connection_idle_ms)
    }

    /// How long nothing more may be asked after `asked` until the connection is idle; `None` when it is.
    fn idle_left(&self, asked: Instant) -> Option<Duration> {
        let idle = self.idle_max();
        if !self.pending.is_empty() {
            return Some(idle);
        }
        idle.checked_sub(asked.elapsed()).filter(|left| !left.is_zero())
    }

    /// Answers what was taken in, as far as that is possible soon: what waits for nodes that are not heard may wait for
    /// long.
    async fn finish(&mut self) -> Result<(), Error> {
        tokio::time::timeout(FINISH_MAX, self.drain()).await.unwrap_or(Ok(()))
    }

    /// Answers what was taken in.
    async fn drain(&mut self) -> Result<(), Error> {
        while !self.pending.is_empty() {
            let Some((response, permit)) = self.pending.next().await else { break };
            self.write(response).await?;
            drop(permit);
        }
        Ok(())
    }

    /// Takes one request of `bytes` in and begins to answer it. There may be nobody left who would read the answer.
    async fn take(&mut self, bytes: usize) -> Result<ControlFlow<()>, Error> {
        if bytes > SMALL_FRAME_BYTES {
            self.arrive(bytes, BEGUN_BYTES).await?;
        }
        let permit = self.admit(bytes).await?;
        self.arrive(bytes, bytes).await?;
        let Some(body) = self.frames.body() else { return Err(frame::Error::Truncated.into()) };
        let call = dispatch::Call::parse(body, self.host.clone())?;
        let (key, begun) = (call.key, Instant::now());
        if self.last.replace(key) != Some(key) {
            self.drain().await?;
        }
        let permit = permit.filter(|_| !call.waits_for_members());
        let broker = Arc::clone(&self.broker);
        let metered = Metered::new(&broker, &call);
        let may_wait = call.may_wait();
        let answered = {
            let answering = pin!(metered.time(dispatch::begin(&broker, call)));
            self.answer_beside(answering, may_wait).await?
        };
        let Some((answer, spent)) = answered else { return Ok(ControlFlow::Break(())) };
        match answer? {
            Answer::Now(response) => {
                let response = metered.charge(response, spent);
                self.broker.metrics.answered(key, begun, response.as_ref());
                self.drain().await?;
                self.write(response).await?;
            }
            Answer::Later(response) => {
                let metrics = Arc::clone(&self.broker.metrics);
                self.pending.push_back(Box::pin(async move {
                    let (response, more) = metered.time(response).await;
                    let response = metered.charge(response, spent + more);
                    metrics.answered(key, begun, response.as_ref());
                    (response, permit)
                }));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Writes what is answered already while the next request is taken in: neither waits for the other. `None` when the client
    /// has gone, which is looked at where the answer `may_wait`.
    async fn answer_beside<T>(
        &mut self,
        mut answering: Pin<&mut impl Future<Output = T>>,
        may_wait: bool,
    ) -> Result<Option<T>, Error> {
        loop {
            let (response, permit) = tokio::select! {
                biased;
                answer = &mut answering => return Ok(Some(answer)),
                Some(next) = self.pending.next(), if !self.pending.is_empty() => next,
                () = self.frames.lost(FINISH_MAX), if may_wait => return Ok(None),
            };
            let mut writing = pin!(self.write(response));
            let answer = tokio::select! {
                biased;
                answer = &mut answering => Some(answer),
                written = &mut writing => {
                    if let Err(error) = written {
                        // What is begun is not left half way: others may wait behind it.
                        let _ = answering.await;
                        return Err(error);
                    }
                    None
                }
            };
            if answer.is_some() {
                // What is begun is written to its end.
                writing.await?;
                return Ok(answer);
            }
            drop(permit);
        }
    }

    /// Writes an answer, and those behind it that are there by now: small ones together, as one sync has brought them.
    async fn write(&mut self, first: Option<Response>) -> Result<(), Error> {
        let (mut next, mut small) = (Some((first, None)), VecDeque::new());
        while let Some((Some(response), _permit)) = next {
            if response.hangs_up() {
                self.write_small(small).await?;
                return Err(Error::Untold);
            }
            self.rest(response.pause());
            let (chunks, mut room) = response.into_parts();
            let bytes: usize = chunks.iter().map(Bytes::len).sum();
            if !room.is_some() && bytes <= SMALL_FRAME_BYTES {
                small.extend(chunks);
            } else {
                self.write_small(std::mem::take(&mut small)).await?;
                if !room.is_some() {
                    room = self.broker.answers.reserve(bytes).await;
                }
                self.write_large(chunks).await?;
                drop(room);
            }
            next = self.pending.next().now_or_never().flatten();
        }
        self.write_small(small).await
    }

    async fn write_small(&mut self, mut chunks: VecDeque<Bytes>) -> Result<(), Error> {
        let idle = self.idle_max();
        while !chunks.is_empty() {
            let written = tokio::time::timeout(idle, write_some(&mut self.output, &mut chunks));
            written.await.map_err(|_| Error::Deaf)??;
        }
        Ok(())
    }

    /// Reads nothing for so long. What was taken in is answered all the same.
    fn rest(&mut self, pause: Duration) {
        if !pause.is_zero() {
            let until = Instant::now() + pause;
            self.rests_until = Some(self.rests_until.map_or(until, |known| known.max(until)));
        }
    }

    /// Writes an answer that takes up room. A client that hardly takes any of it loses its connection when others
    /// wait for room.
    async fn write_large(&mut self, mut chunks: VecDeque<Bytes>) -> Result<(), Error> {
        let period = progress_time(&self.broker);
        let mut look = Instant::now() + period;
        let idle = self.idle_max();
        let (mut taken, mut heard) = (0, Instant::now());
        while !chunks.is_empty() {
            let writing = write_some(&mut self.output, &mut chunks);
            match tokio::time::timeout_at(look.into(), writing).await {
                Ok(written) => (taken, heard) = (taken + written?, Instant::now()),
                Err(_) if heard.elapsed() >= idle => return Err(Error::Deaf),
                Err(_) if holds_up(&self.broker, taken) => {
                    return Err(Error::Stuck { bytes: PROGRESS_BYTES });
                }
                Err(_) => (look, taken) = (Instant::now() + period, 0),
            }
        }
        Ok(())
    }

    /// Waits for room, answering what is pending meanwhile: its bytes are what is waited for.
    async fn admit(&mut self, bytes: usize) -> Result<Option<OwnedSemaphorePermit>, Error> {
        let admission = self.broker.admission.clone();
        if let Ok(permit) = admission.admit_now(bytes) {
            return Ok(permit);
        }
        let begun = Instant::now();
        let admitted = admission.admit(bytes);
        tokio::pin!(admitted);
        loop {
            tokio::select! {
                biased;
                permit = &mut admitted => {
                    self.broker.metrics.throttled(begun.elapsed());
                    return Ok(permit);
                }
                Some((response, done)) = self.pending.next(), if !self.pending.is_empty() => {
                    self.write(response).await?;
                    drop(done);
                }
            }
        }
    }

    /// Reads until the first `upto` bytes of a body of `bytes` are here, answering what is pending meanwhile. It must arrive in time, a
    /// small one while the connection does not count as idle; while others wait for the room that it has, it must be about to.
    async fn arrive(&mut self, bytes: usize, upto: usize) -> Result<(), Error> {
        if self.frames.is_here(upto) {
            return Ok(());
        }
        let seconds = u64::try_from(bytes >> 20).unwrap_or(u64::MAX);
        let is_small = bytes <= SMALL_FRAME_BYTES;
        let arrival = match is_small {
            true => self.idle_max(),
            false => Duration::from_millis(self.broker.config.request_arrival_ms),
        };
        let allowed = arrival + Duration::from_secs(seconds);
        let begun = Instant::now();
        let mut look = PACE_TIME.min(allowed);
        loop {
            tokio::select! {
                biased;
                filled = self.frames.fill(upto) => return Ok(filled?),
                () = tokio::time::sleep_until((begun + look).into()) => {
                    let due = f64_of(bytes) * look.as_secs_f64() / allowed.as_secs_f64();
                    let holds_up = !is_small && upto == bytes && self.broker.admission.is_wanted();
                    if look >= allowed || (holds_up && f64_of(self.frames.here()) < due) {
                        return Err(Error::Slow { bytes });
                    }
                    look = (look + PACE_TIME).min(allowed);
                }
                Some((response, done)) = self.pending.next(), if !self.pending.is_empty() => {
                    self.write(response).await?;
                    drop(done);
                }
            }
        }
    }
}

/// How often is looked whether a client takes its answer.
pub(crate) fn progress_time(broker: &Broker) -> Duration {
    PROGRESS_TIME.min(Duration::from_millis(broker.config.request_arrival_ms))
}

/// Whether a client that took so many bytes in that time keeps room that others wait for.
pub(crate) fn holds_up(broker: &Broker, taken: usize) -> bool {
    taken < PROGRESS_BYTES && broker.answers.is_wanted()
}

#[expect(clippy::cast_precision_loss, reason = "53 bits are enough for a request")]
fn f64_of(bytes: usize) -> f64 {
    bytes as f64
}

async fn rest_until(at: Option<Instant>) {
    if let Some(at) = at {
        tokio::time::sleep_until(at.into()).await;
    }
}

/// Counts the time that a request takes against its client's quota, where quotas are set.
struct Metered(Option<(Arc<Broker>, Arc<Table>, Option<StrBytes>)>);

impl Metered {
    fn new(broker: &Arc<Broker>, call: &dispatch::Call) -> Self {
        let quotas = broker.quotas_set();
        Self(quotas.map(|table| (Arc::clone(broker), table, call.client_id.clone())))
    }

    async fn time<T>(&self, work: impl Future<Output = T>) -> (T, Duration) {
        match self.0 {
            Some(_) => quotas::timed(work).await,
            None => (work.await, Duration::ZERO),
        }
    }

    /// The response, after which the connection rests if its client has taken too much time.
    fn charge(&self, response: Option<Response>, spent: Duration) -> Option<Response> {
        let Some((broker, table, client)) = &self.0 else { return response };
        let client = client.as_deref().unwrap_or_default();
        let percent_seconds = spent.as_secs_f64() * 100.0;
        let pause = broker.quotas.charge(table, Kind::Request, client, percent_seconds);
        match response {
            None if pause.is_zero() => None,
            None => Some(Response::silent(pause)),
            Some(response) => Some(response.resting(pause)),
        }
    }
}

/// Writes some of the chunks with as few system calls as it can, and takes what is written out of them; how many bytes
/// that were.
async fn write_some(
    output: &mut (impl AsyncWrite + Unpin),
    chunks: &mut VecDeque<Bytes>,
) -> Result<usize, std::io::Error> {
    let mut slices = [IoSlice::new(&[]); 64];
    let mut count = 0;
    for (slice, chunk) in slices.iter_mut().zip(&*chunks) {
        *slice = IoSlice::new(chunk);
        count += 1;
    }
    let written = output.write_vectored(&slices[..count]).await?;
    if written == 0 {
        return Err(std::io::ErrorKind::WriteZero.into());
    }
    let mut left = written;
    while let Some(first) = chunks.front_mut() {
        let step = left.min(first.len());
        first.advance(step);
        left -= step;
        if !first.is_empty() {
            break;
        }
        chunks.pop_front();
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn whoever_waits_longest_for_room_gets_it_first() {
        let admission = Admission::new(1 << 20);
        let all = admission.admit(1 << 20).await;
        assert_eq!(admission.taken_bytes(), 1 << 20);
        let large = admission.admit(800 << 10);
        tokio::pin!(large);
        tokio::select! {
            biased;
            _ = &mut large => panic!("there is no room"),
            () = std::future::ready(()) => {}
        }
        drop(all);
        assert!(admission.admit_now(300 << 10).is_err(), "the one that waits is not overtaken");
        let large = large.await;
        assert!(admission.admit_now(100 << 10).unwrap().is_some(), "there is room beside it");
        drop(large);
        assert!(admission.admit_now(2 << 20).unwrap().is_some(), "one that is too large, alone");
        assert!(admission.admit_now(100).unwrap().is_none(), "a small one is not counted");
    }
}
