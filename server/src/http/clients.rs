//! Who is connected to the HTTP port: so many at a time, and nobody who does nothing or keeps room from others by not reading.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::serve::Listener;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep};

use crate::connection::{holds_up, progress_time};
use crate::descriptors::Descriptors;
use crate::status::Status;

/// A connection over which nothing comes or goes for so long is closed.
const IDLE_TIME: Duration = Duration::from_secs(60);

/// Accepts them.
pub(super) struct Clients {
    listener: TcpListener,
    slots: Arc<Semaphore>,
    slots_max: usize,
    status: Arc<Status>,
}

impl Clients {
    pub(super) fn new(listener: TcpListener, status: Arc<Status>) -> Self {
        let slots_max = Descriptors::of_process().http();
        Self { listener, slots: Arc::new(Semaphore::new(slots_max)), slots_max, status }
    }
}

impl Listener for Clients {
    type Io = Client;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Client, SocketAddr) {
        loop {
            let (stream, peer) = Listener::accept(&mut self.listener).await;
            let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() else {
                tracing::warn!(%peer, "refused: {} HTTP connections are open", self.slots_max);
                continue;
            };
            // Answers are written whole; waiting to fill a segment would only delay them.
            if let Err(error) = stream.set_nodelay(true) {
                tracing::debug!(%peer, %error, "TCP_NODELAY could not be set");
            }
            return (Client::new(stream, slot, Arc::clone(&self.status)), peer);
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// One of them.
pub(super) struct Client {
    stream: TcpStream,
    status: Arc<Status>,
    /// When the next look is taken at what it does.
    look: Pin<Box<Sleep>>,
    /// Bytes of answers that it took since the last look, and whether there are more for it.
    taken: usize,
    has_more: bool,
    /// When the last byte came or went.
    active: Instant,
    _slot: OwnedSemaphorePermit,
}

impl Client {
    fn new(stream: TcpStream, slot: OwnedSemaphorePermit, status: Arc<Status>) -> Self {
        let look = Box::pin(tokio::time::sleep(look_time(&status)));
        let active = Instant::now();
        Self { stream, status, look, taken: 0, has_more: false, active, _slot: slot }
    }

    /// While it neither sends nor takes anything.
    fn wait<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        loop {
            ready!(self.look.as_mut().poll(context));
            let is_stuck = self.has_more
                && self.status.broker().is_some_and(|broker| holds_up(broker, self.taken));
            if is_stuck || self.active.elapsed() >= IDLE_TIME {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.taken = 0;
            let next = Instant::now() + look_time(&self.status);
            self.look.as_mut().reset(next);
        }
    }

    fn wrote(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        self.has_more = written.is_pending();
        let Poll::Ready(written) = written else { return self.wait(context) };
        self.taken += written.as_ref().map_or(0, |bytes| *bytes);
        self.active = Instant::now();
        Poll::Ready(written)
    }
}

fn look_time(status: &Status) -> Duration {
    status.broker().map_or(IDLE_TIME, |broker| progress_time(broker))
}

impl AsyncRead for Client {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if read.is_pending() {
            return self.wait(context);
        }
        self.active = Instant::now();
        read
    }
}

impl AsyncWrite for Client {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.wrote(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.wrote(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
