//! Who is connected to the HTTP port: so many at a time, and nobody who does nothing.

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

use crate::resources::descriptors::Descriptors;

/// A connection over which nothing comes or goes for so long is closed.
const IDLE_TIME: Duration = Duration::from_secs(60);

/// Accepts them.
pub(super) struct Clients {
    listener: TcpListener,
    slots: Arc<Semaphore>,
    slots_max: usize,
}

impl Clients {
    pub(super) fn new(listener: TcpListener) -> Self {
        let slots_max = Descriptors::of_process().http();
        Self { listener, slots: Arc::new(Semaphore::new(slots_max)), slots_max }
    }
}

impl Listener for Clients {
    type Io = Client;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Client, SocketAddr) {
        loop {
            let (stream, peer) = Listener::accept(&mut self.listener).await;
            let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() else {
                tracing::warn!(%peer, "connection refused: the limit of {} HTTP connections is reached", self.slots_max);
                continue;
            };
            // Answers are written whole; waiting to fill a segment would only delay them.
            if let Err(error) = stream.set_nodelay(true) {
                tracing::debug!(%peer, %error, "failed to set TCP_NODELAY");
            }
            return (Client::new(stream, slot), peer);
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// One of them.
pub(super) struct Client {
    stream: TcpStream,
    /// When the next look is taken at what it does.
    look: Pin<Box<Sleep>>,
    /// When the last byte came or went.
    active: Instant,
    _slot: OwnedSemaphorePermit,
}

impl Client {
    fn new(stream: TcpStream, slot: OwnedSemaphorePermit) -> Self {
        let look = Box::pin(tokio::time::sleep(IDLE_TIME));
        Self { stream, look, active: Instant::now(), _slot: slot }
    }

    /// While it neither sends nor takes anything.
    fn wait<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        loop {
            ready!(self.look.as_mut().poll(context));
            if self.active.elapsed() >= IDLE_TIME {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.look.as_mut().reset(self.active + IDLE_TIME);
        }
    }

    fn wrote(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let Poll::Ready(written) = written else { return self.wait(context) };
        self.active = Instant::now();
        Poll::Ready(written)
    }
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
