//! The responses of one connection on their way into its socket.
//!
//! A large response holds response memory (`responses.rs`) while it is written. If its client reads slowly and others wait
//! for that memory, the unsent part moves to the spill file and is sent from there.
//!
//! Invariants:
//! - Responses are written in the order of [`Output::push`].
//! - [`Output::flush`] can be dropped at any await and called again; no byte is lost or written twice.
//! - A client that keeps reading is disconnected only if its response cannot be spilled.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use tokio::io::AsyncWriteExt;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{sleep_until, timeout_at};

use super::{Error, idle_max};
use crate::call::Response;
use jangbu_base::protocol::frame::advance;
use jangbu_base::resources::admission::{SMALL_FRAME_BYTES, shrunk};
use jangbu_base::resources::responses::Reserved;
use jangbu_base::resources::spill::Extent;
use jangbu_base::security::stream::WriteHalf;
use jangbu_broker::Broker;
use jangbu_broker::slow_clients::{PROGRESS_BYTES, holds_up, progress_time};

/// Read from the spill file at a time.
const SPILL_READ_BYTES: usize = 256 << 10;

/// Chunks of one system call; Linux takes no more. Each batch of a fetch response is one.
const SLICES_MAX: usize = 1024;
/// Bytes of one system call while there are producers. The kernel would copy megabytes, while the worker serves no other connection.
const WRITE_BYTES_MAX: usize = 256 << 10;

/// The sending half of a connection.
pub(super) struct Output {
    socket: Socket,
    /// Bounded by the connection, which takes no request in while this is not empty.
    queue: VecDeque<Outgoing>,
    /// The connection ends after what is queued.
    hangs_up: bool,
}

struct Socket {
    half: WriteHalf,
    /// When a byte was last written, or the queue last ceased to be empty.
    active: Instant,
}

enum Outgoing {
    /// Small responses, written together as one sync has brought them.
    Small(VecDeque<Bytes>),
    Large(Large),
    Spilled {
        extent: Arc<Extent>,
        sent: usize,
        bytes: usize,
    },
}

struct Large {
    chunks: VecDeque<Bytes>,
    reserved: Reserved,
    /// Request memory, which accounts for the response until it has `reserved`.
    permit: Option<OwnedSemaphorePermit>,
    /// Since when it is being written.
    begun: Option<Instant>,
    /// Once spilling has failed: when progress is checked next, and the bytes written since the last check.
    watched: Option<(Instant, usize)>,
}

impl Output {
    pub(super) fn new(half: WriteHalf) -> Self {
        let socket = Socket { half, active: Instant::now() };
        Self { socket, queue: VecDeque::new(), hangs_up: false }
    }

    /// Whether [`Output::flush`] has nothing to do.
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty() && !self.hangs_up && !self.socket.half.has_unsent()
    }

    /// Queues a response. `permit` is the memory of its request, of which no more is kept than the response needs.
    pub(super) fn push(&mut self, response: Response, permit: Option<OwnedSemaphorePermit>) {
        self.hangs_up |= response.hangs_up();
        let (chunks, reserved) = response.into_parts();
        if self.hangs_up || chunks.is_empty() {
            return;
        }
        if self.queue.is_empty() {
            self.socket.active = Instant::now();
        }
        let bytes: usize = chunks.iter().map(Bytes::len).sum();
        if reserved.is_some() || bytes > SMALL_FRAME_BYTES {
            let permit = permit.map(|permit| shrunk(permit, bytes));
            let large = Large { chunks, reserved, permit, begun: None, watched: None };
            self.queue.push_back(Outgoing::Large(large));
        } else if let Some(Outgoing::Small(small)) = self.queue.back_mut() {
            small.extend(chunks);
        } else {
            self.queue.push_back(Outgoing::Small(chunks));
        }
    }

    /// Writes all that is queued.
    pub(super) async fn flush(&mut self, broker: &Broker) -> Result<(), Error> {
        let socket = &mut self.socket;
        while let Some(first) = self.queue.front_mut() {
            match first {
                Outgoing::Small(chunks) => {
                    while !chunks.is_empty() {
                        socket.write_some(broker, chunks).await?;
                    }
                }
                Outgoing::Large(large) => {
                    if let Some(spilled) = large.write(broker, socket).await? {
                        *first = spilled;
                        continue;
                    }
                }
                Outgoing::Spilled { extent, sent, bytes } => {
                    while sent < bytes {
                        *sent += socket.write_spilled(broker, extent, *sent, *bytes).await?;
                    }
                }
            }
            self.queue.pop_front();
        }
        socket.send_unsent(broker).await?;
        if self.hangs_up { Err(Error::Untold) } else { Ok(()) }
    }

    /// Tells the client that nothing more comes.
    pub(super) async fn shutdown(&mut self) -> io::Result<()> {
        self.socket.half.shutdown().await
    }
}

impl Large {
    /// Writes the response, or its beginning: then the result is the spilled rest.
    async fn write(
        &mut self,
        broker: &Broker,
        socket: &mut Socket,
    ) -> Result<Option<Outgoing>, Error> {
        if !self.reserved.is_some() {
            self.reserved = broker.response_memory.reserve(self.bytes()).await;
            socket.active = Instant::now();
        }
        self.permit = None;
        let begun = *self.begun.get_or_insert_with(Instant::now);
        while !self.chunks.is_empty() {
            let watched = self.watched;
            let pressure = async {
                match watched {
                    None => broker.response_memory.demand().overdue(begun).await,
                    Some((due, _)) => sleep_until(due.into()).await,
                }
            };
            tokio::select! {
                biased;
                written = socket.write_some(broker, &mut self.chunks) => {
                    let written = written?;
                    self.watched = watched.map(|(due, taken)| (due, taken + written));
                    if !self.chunks.is_empty() && broker.engine.has_recent_writes() {
                        // Also makes the worker poll its sockets.
                        tokio::task::yield_now().await;
                    }
                }
                () = pressure => if let Some(spilled) = self.release(broker).await? {
                    return Ok(Some(spilled));
                },
            }
        }
        Ok(None)
    }

    /// Spills what is unsent. If that fails, a client that hardly reads loses its connection at a later call.
    async fn release(&mut self, broker: &Broker) -> Result<Option<Outgoing>, Error> {
        if broker.response_memory.is_wanted() {
            match self.spill(broker).await {
                Ok(spilled) => return Ok(Some(spilled)),
                Err(error) => jangbu_log::debug!(%error, "failed to spill a response to disk"),
            }
        }
        if self.watched.is_some_and(|(_, taken)| holds_up(broker, taken)) {
            return Err(Error::Stuck { bytes: PROGRESS_BYTES });
        }
        self.watched = Some((Instant::now() + progress_time(broker), 0));
        Ok(None)
    }

    async fn spill(&self, broker: &Broker) -> io::Result<Outgoing> {
        let bytes = self.bytes();
        let extent = broker.spill.allocate(broker.engine.directory(), &broker.disk, bytes).await?;
        extent.write(0, self.chunks.iter().cloned().collect()).await?;
        Ok(Outgoing::Spilled { extent, sent: 0, bytes })
    }

    fn bytes(&self) -> usize {
        self.chunks.iter().map(Bytes::len).sum()
    }
}

impl Socket {
    /// Sends the TLS records that earlier writes left behind.
    async fn send_unsent(&mut self, broker: &Broker) -> Result<(), Error> {
        while self.half.has_unsent() {
            let idle_at = self.active + idle_max(broker);
            match timeout_at(idle_at.into(), self.half.send_unsent()).await {
                Ok(sent) => sent?,
                Err(_) => self.half.force_unsent().map_err(overdue)?,
            }
            self.active = Instant::now();
        }
        Ok(())
    }

    /// Writes some of the chunks with one system call and removes what was written; how many bytes that were.
    async fn write_some(
        &mut self,
        broker: &Broker,
        chunks: &mut VecDeque<Bytes>,
    ) -> Result<usize, Error> {
        self.send_unsent(broker).await?;
        let bytes_max =
            if broker.engine.has_recent_writes() { WRITE_BYTES_MAX } else { usize::MAX };
        let slices = next_slices(chunks, bytes_max);
        let (slices, idle_at) = (&slices[..], self.active + idle_max(broker));
        let written = match timeout_at(idle_at.into(), self.half.write_vectored(slices)).await {
            Ok(written) => written?,
            Err(_) => self.half.force_write(slices).map_err(overdue)?,
        };
        if written == 0 {
            return Err(Error::Write(io::ErrorKind::WriteZero.into()));
        }
        self.active = Instant::now();
        advance(chunks, written);
        Ok(written)
    }

    /// Writes some of the bytes `from..to` of `extent`; how many. No buffer is held while the client is waited for.
    async fn write_spilled(
        &mut self,
        broker: &Broker,
        extent: &Arc<Extent>,
        from: usize,
        to: usize,
    ) -> Result<usize, Error> {
        self.send_unsent(broker).await?;
        let idle_at = self.active + idle_max(broker);
        let is_overdue = timeout_at(idle_at.into(), self.half.writable()).await.is_err();
        let write = |bytes: Vec<u8>| {
            let slices = [IoSlice::new(&bytes)];
            if is_overdue {
                return self.half.force_write(&slices).map_err(overdue);
            }
            match self.half.try_write(&slices) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
                written => Ok(written?),
            }
        };
        let read = extent.read(from, (to - from).min(SPILL_READ_BYTES), write).await;
        let written = read.map_err(Error::Spill)??;
        if written > 0 {
            self.active = Instant::now();
        }
        Ok(written)
    }
}

/// What the next system call writes.
fn next_slices(chunks: &VecDeque<Bytes>, bytes_max: usize) -> Vec<IoSlice<'_>> {
    let (mut slices, mut left) = (Vec::with_capacity(chunks.len().min(SLICES_MAX)), bytes_max);
    for chunk in chunks.iter().take(SLICES_MAX) {
        slices.push(IoSlice::new(&chunk[..chunk.len().min(left)]));
        left = left.saturating_sub(chunk.len());
        if left == 0 {
            break;
        }
    }
    slices
}

/// The error of a forced write to a socket that has not become writable for the idle time.
fn overdue(error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::WouldBlock => Error::Deaf,
        _ => Error::Write(error),
    }
}
