//! Accepts the connections of the HTTP port, and closes those that are idle or evicted.
//!
//! Not here: the limit on their number (`connections.rs`), TLS (`handshake.rs`).

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep};
use tokio_util::sync::WaitForCancellationFutureOwned;

use super::connections::{Connection, Slot, Slots};
use super::handshake;
use jangbu_base::platform::net::{TcpListener, TcpStream};
use jangbu_base::resources::descriptors::Descriptors;
use jangbu_base::security::Security;
use jangbu_base::security::stream::Stream;
use jangbu_panics::contained;

/// A connection over which nothing comes or goes for so long is closed.
const IDLE_TIME: Duration = Duration::from_secs(60);

/// The listener of the HTTP port.
pub(super) struct Clients {
    listener: TcpListener,
    registry: Option<TcpListener>,
    security: Arc<Security>,
    slots: Slots,
    /// Each holds a slot, which bounds their number.
    handshakes: JoinSet<Option<Client>>,
}

impl Clients {
    pub(super) fn new(
        listener: TcpListener,
        registry: Option<TcpListener>,
        security: Arc<Security>,
    ) -> Self {
        let slots = Slots::new(Descriptors::of_process().http());
        Self { listener, registry, security, slots, handshakes: JoinSet::new() }
    }

    /// The client, unless it is refused or needs a handshake first.
    async fn admit(
        &mut self,
        stream: TcpStream,
        peer: SocketAddr,
        is_for_registry: bool,
    ) -> Option<Client> {
        let Some(slot) = self.slots.take(peer).await else {
            jangbu_log::warn!(%peer, "connection refused: the limit of {} HTTP connections is reached", self.slots.count);
            return None;
        };
        slot.connection.is_for_registry.store(is_for_registry, Ordering::Relaxed);
        // Responses are written whole; waiting to fill a segment would only delay them.
        if let Err(error) = stream.set_nodelay(true) {
            jangbu_log::debug!(%peer, %error, "failed to set TCP_NODELAY");
        }
        if !self.security.config.http_tls {
            return Some(Client::new(Stream::Plain(stream), slot));
        }
        let security = Arc::clone(&self.security);
        self.handshakes.spawn(contained(async move {
            let stream = handshake::secure(&security, stream, &slot.connection).await?;
            Some(Client::new(stream, slot))
        }));
        None
    }
}

/// The next connection of either port, and whether that is the registry's.
async fn next(
    http: &mut TcpListener,
    registry: Option<&mut TcpListener>,
) -> ((TcpStream, SocketAddr), bool) {
    let Some(registry) = registry else { return (Listener::accept(http).await, false) };
    tokio::select! {
        accepted = Listener::accept(http) => (accepted, false),
        accepted = Listener::accept(registry) => (accepted, true),
    }
}

impl Listener for Clients {
    type Io = Client;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Client, SocketAddr) {
        loop {
            let client = tokio::select! {
                biased;
                Some(finished) = self.handshakes.join_next() => finished.ok().flatten(),
                ((stream, peer), is_for_registry) = next(&mut self.listener, self.registry.as_mut()) => {
                    self.admit(stream, jangbu_base::platform::net::canonical(peer), is_for_registry).await
                }
            };
            if let Some(client) = client {
                let peer = client.slot.connection.peer;
                return (client, peer);
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// The connection that a request arrived on.
#[derive(Debug, Clone)]
pub(super) struct Source(pub(super) Arc<Connection>);

impl Connected<IncomingStream<'_, Clients>> for Source {
    fn connect_info(stream: IncomingStream<'_, Clients>) -> Self {
        Self(Arc::clone(&stream.io().slot.connection))
    }
}

/// One connection.
pub(super) struct Client {
    stream: Stream,
    /// When the next look is taken at what it does.
    look: Pin<Box<Sleep>>,
    /// When the last byte came or went.
    active: Instant,
    evicted: Pin<Box<WaitForCancellationFutureOwned>>,
    slot: Slot,
}

impl Client {
    fn new(stream: Stream, slot: Slot) -> Self {
        let look = Box::pin(tokio::time::sleep(IDLE_TIME));
        let evicted = Box::pin(slot.connection.evicted.clone().cancelled_owned());
        Self { stream, look, active: Instant::now(), evicted, slot }
    }

    fn check_evicted(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        match self.evicted.as_mut().poll(context) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(()),
        }
    }

    /// While it neither sends nor takes anything.
    fn wait<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        self.check_evicted(context)?;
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
        self.check_evicted(context)?;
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
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        if flushed.is_pending() { self.wait(context) } else { flushed }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.stream).poll_shutdown(context);
        if closed.is_pending() { self.wait(context) } else { closed }
    }
}
