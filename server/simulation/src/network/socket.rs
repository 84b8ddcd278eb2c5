//! The sockets of the simulated network.

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Buf;
use jangbu_server::simulation::{Listener, Socket};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf, Ready};

use super::{Backlog, CLIENTS, EndId, Segment, State, with};

/// The send and receive buffers of one direction together.
const WINDOW_BYTES: usize = 256 << 10;
/// Linux gives up after six retransmissions of the SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(127);

/// One end of a connection.
#[derive(Debug)]
pub(crate) struct Stream {
    id: EndId,
    /// Shared by the handles of this end. The last one closes it.
    handles: Arc<()>,
    is_write_half: bool,
}

/// Connects a client.
pub(crate) async fn connect(address: SocketAddr) -> io::Result<Stream> {
    connect_from(CLIENTS, address).await
}

pub(crate) async fn connect_from(host: i32, address: SocketAddr) -> io::Result<Stream> {
    let stream = Stream::new(with(|network| network.open(host, address)));
    let connected = poll_fn(|context| stream.poll_ready(context, Interest::WRITABLE));
    if tokio::time::timeout(CONNECT_TIMEOUT, connected).await?.is_write_closed() {
        return Err(ErrorKind::ConnectionRefused.into());
    }
    Ok(stream)
}

impl Stream {
    fn new(id: EndId) -> Self {
        Self { id, handles: Arc::default(), is_write_half: false }
    }
}

impl Socket for Stream {
    fn poll_ready(&self, context: &mut Context<'_>, interest: Interest) -> Poll<Ready> {
        with(|network| {
            let end = &mut network.ends[self.id.0];
            let waker = match (end.state, interest.is_readable()) {
                (State::Reset | State::Closed, _) => return Poll::Ready(Ready::ALL),
                (State::Finished, true) => return Poll::Ready(Ready::READ_CLOSED),
                (_, true) if !end.received.is_empty() => return Poll::Ready(Ready::READABLE),
                (State::Open | State::Finished, false) if end.unread_bytes < WINDOW_BYTES => {
                    return Poll::Ready(Ready::WRITABLE);
                }
                (_, true) => &mut end.reader,
                (_, false) => &mut end.writer,
            };
            *waker = Some(context.waker().clone());
            Poll::Pending
        })
    }

    fn peek(&self, buffer: &mut [u8]) -> usize {
        with(|network| {
            let received = &network.ends[self.id.0].received;
            let count = received.len().min(buffer.len());
            buffer[..count].copy_from_slice(&received[..count]);
            count
        })
    }

    fn try_write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        with(|network| {
            let end = &mut network.ends[self.id.0];
            if end.is_shut_down || matches!(end.state, State::Reset | State::Closed) {
                return Err(ErrorKind::BrokenPipe.into());
            }
            let (free_bytes, mut bytes) = (WINDOW_BYTES - end.unread_bytes, Vec::new());
            if free_bytes == 0 {
                return Err(ErrorKind::WouldBlock.into());
            }
            for slice in slices {
                bytes.extend_from_slice(&slice[..slice.len().min(free_bytes - bytes.len())]);
            }
            let count = bytes.len();
            end.unread_bytes += count;
            network.send(self.id, Segment::Data(bytes));
            Ok(count)
        })
    }

    fn write_half(&self) -> Box<dyn Socket> {
        Box::new(Self { id: self.id, handles: self.handles.clone(), is_write_half: true })
    }

    fn peer_addr(&self) -> SocketAddr {
        with(|network| network.ends[self.id.other().0].address)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_ready(context, Interest::READABLE));
        Poll::Ready(with(|network| {
            let end = &mut network.ends[self.id.0];
            if end.received.is_empty() && end.state != State::Finished {
                return Err(ErrorKind::ConnectionReset.into());
            }
            let count = end.received.len().min(buffer.remaining());
            buffer.put_slice(&end.received[..count]);
            end.received.advance(count);
            let sender = &mut network.ends[self.id.other().0];
            sender.unread_bytes -= count;
            sender.writer.take().into_iter().for_each(Waker::wake);
            Ok(())
        }))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_ready(context, Interest::WRITABLE).map(|_| self.try_write(slices))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        with(|network| network.shut_down(self.id));
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        if Arc::strong_count(&self.handles) == 1 {
            with(|network| network.close(self.id));
        } else if self.is_write_half {
            with(|network| network.shut_down(self.id));
        }
    }
}

/// A listening socket.
#[derive(Debug)]
pub(crate) struct Port(SocketAddr);

impl Port {
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Self> {
        with(|network| {
            if network.ports.contains_key(&address) {
                return Err(ErrorKind::AddrInUse.into());
            }
            network.ports.insert(address, Backlog::default());
            Ok(Self(address))
        })
    }
}

impl Listener for Port {
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<Box<dyn Socket>> {
        let accepted = with(|network| {
            let backlog = network.ports.get_mut(&self.0)?;
            backlog.acceptor = Some(context.waker().clone());
            backlog.connections.pop_front()
        });
        match accepted {
            Some(id) => Poll::Ready(Box::new(Stream::new(id))),
            None => Poll::Pending,
        }
    }

    fn local_addr(&self) -> SocketAddr {
        self.0
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        with(|network| {
            for id in network.ports.remove(&self.0).unwrap_or_default().connections {
                network.close(id);
            }
        });
    }
}
