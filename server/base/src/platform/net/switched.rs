//! Sockets that are simulated if they are opened on a simulated host, and otherwise real. The methods are tokio's.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf, Ready};
use tokio::net::ToSocketAddrs;

use super::real;
use crate::platform::host::{self, Listener, Socket};

#[derive(Debug)]
pub enum Switched<R, S: ?Sized = dyn Socket> {
    Real(R),
    Simulated(Box<S>),
}

pub type TcpListener = Switched<real::TcpListener, dyn Listener>;
pub type TcpStream = Switched<real::TcpStream>;
pub(crate) type OwnedReadHalf = Switched<real::OwnedReadHalf>;
pub(crate) type OwnedWriteHalf = Switched<real::OwnedWriteHalf>;

/// A simulation has no host names.
fn literal(address: &str) -> io::Result<SocketAddr> {
    address.parse().map_err(io::Error::other)
}

async fn ready(socket: &dyn Socket, interest: Interest) -> io::Result<Ready> {
    Ok(poll_fn(|context| socket.poll_ready(context, interest)).await)
}

impl TcpListener {
    pub async fn bind(address: impl ToSocketAddrs + ToString) -> io::Result<Self> {
        match host::current() {
            None => real::TcpListener::bind(address).await.map(Self::Real),
            Some(host) => host.bind(literal(&address.to_string())?).map(Self::Simulated),
        }
    }

    pub fn from_std(listener: std::net::TcpListener) -> io::Result<Self> {
        real::TcpListener::from_std(listener).map(Self::Real)
    }

    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Real(socket) => {
                socket.accept().await.map(|(stream, peer)| (Switched::Real(stream), peer))
            }
            Self::Simulated(socket) => {
                let stream = poll_fn(|context| socket.poll_accept(context)).await;
                let peer = stream.peer_addr();
                Ok((Switched::Simulated(stream), peer))
            }
        }
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(socket) => socket.local_addr(),
            Self::Simulated(socket) => Ok(socket.local_addr()),
        }
    }
}

impl axum::serve::Listener for TcpListener {
    type Io = TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        match self {
            Self::Real(socket) => {
                let (stream, peer) = axum::serve::Listener::accept(socket).await;
                (Switched::Real(stream), peer)
            }
            Self::Simulated(_) => Self::accept(self).await.expect("a simulated accept cannot fail"),
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Self::local_addr(self)
    }
}

impl TcpStream {
    pub async fn connect(address: impl ToSocketAddrs + ToString) -> io::Result<Self> {
        match host::current() {
            None => real::TcpStream::connect(address).await.map(Self::Real),
            Some(host) => {
                let address = literal(&address.to_string())?;
                host.connect(address).await.map(Self::Simulated)
            }
        }
    }

    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        match self {
            Self::Real(socket) => socket.set_nodelay(nodelay),
            Self::Simulated(_) => Ok(()),
        }
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(socket) => socket.peer_addr(),
            Self::Simulated(socket) => Ok(socket.peer_addr()),
        }
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(socket) => socket.local_addr(),
            Self::Simulated(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    pub async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Real(socket) => socket.peek(buffer).await,
            Self::Simulated(socket) => {
                ready(&**socket, Interest::READABLE).await.map(|_| socket.peek(buffer))
            }
        }
    }

    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        match self {
            Self::Real(socket) => {
                let (input, output) = socket.into_split();
                (Switched::Real(input), Switched::Real(output))
            }
            Self::Simulated(socket) => {
                let output = socket.write_half();
                (Switched::Simulated(socket), Switched::Simulated(output))
            }
        }
    }
}

impl OwnedReadHalf {
    pub async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        match self {
            Self::Real(socket) => socket.ready(interest).await,
            Self::Simulated(socket) => ready(&**socket, interest).await,
        }
    }
}

impl OwnedWriteHalf {
    pub async fn writable(&self) -> io::Result<()> {
        match self {
            Self::Real(socket) => socket.writable().await,
            Self::Simulated(socket) => ready(&**socket, Interest::WRITABLE).await.map(drop),
        }
    }

    pub(crate) fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Real(socket) => socket.try_write_vectored(slices),
            Self::Simulated(socket) => socket.try_write(slices),
        }
    }
}

pub fn has_input(half: &OwnedReadHalf) -> bool {
    match half {
        Switched::Real(socket) => real::has_input(socket),
        Switched::Simulated(socket) => socket.peek(&mut [0]) > 0,
    }
}

pub fn force_write(half: &OwnedWriteHalf, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    match half {
        Switched::Real(socket) => real::force_write(socket, slices),
        Switched::Simulated(socket) => socket.try_write(slices),
    }
}

pub(crate) fn socket_of(half: &OwnedReadHalf) -> Option<&real::TcpStream> {
    match half {
        Switched::Real(socket) => real::socket_of(socket),
        Switched::Simulated(_) => None,
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Switched<R> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Real(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Simulated(socket) => Pin::new(socket).poll_read(context, buffer),
        }
    }
}

impl<R: AsyncWrite + Unpin> AsyncWrite for Switched<R> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Real(socket) => Pin::new(socket).poll_write(context, bytes),
            Self::Simulated(socket) => Pin::new(socket).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Real(socket) => Pin::new(socket).poll_write_vectored(context, slices),
            Self::Simulated(socket) => Pin::new(socket).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Real(socket) => Pin::new(socket).poll_flush(context),
            Self::Simulated(socket) => Pin::new(socket).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Real(socket) => Pin::new(socket).poll_shutdown(context),
            Self::Simulated(socket) => Pin::new(socket).poll_shutdown(context),
        }
    }
}
