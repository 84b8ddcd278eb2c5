//! A TCP connection, with or without TLS, and its two halves.
//!
//! Invariants:
//! - Without TLS, every call goes straight to the socket.
//! - With TLS, a write may leave encrypted bytes unsent: flush before waiting for a response.
//! - A connection that closes without `close_notify` reads as a normal end. The protocols above it detect truncation.
//!
//! Not here: the handshake (`tls.rs`, `peer.rs`), encryption and its buffers (`stream/records.rs`).

mod records;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::sync::Semaphore;

use self::records::{Decryptor, Encryptor};
use crate::platform::net::{self, OwnedReadHalf, OwnedWriteHalf, TcpStream};
use crate::protocol::frame::Input;

/// A connection after its TLS handshake, if it has one.
#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
    Tls(Box<(ReadHalf, WriteHalf)>),
}

/// The receiving half of a [`Stream`].
#[derive(Debug)]
pub struct ReadHalf {
    socket: OwnedReadHalf,
    tls: Option<Box<Decryptor>>,
}

/// The sending half of a [`Stream`]. Dropping it closes that direction.
#[derive(Debug)]
pub struct WriteHalf {
    socket: OwnedWriteHalf,
    tls: Option<Encryptor>,
}

impl Stream {
    /// `session` must have completed its handshake on `socket`.
    pub(super) fn tls(socket: TcpStream, session: rustls::Connection) -> Self {
        let (input, output) = socket.into_split();
        let (decryptor, encryptor) = records::split(session);
        Self::Tls(Box::new((
            ReadHalf { socket: input, tls: Some(Box::new(decryptor)) },
            WriteHalf { socket: output, tls: Some(encryptor) },
        )))
    }

    /// Counts unsent TLS records against `budget`, whose permits are bytes.
    #[must_use]
    pub fn with_budget(mut self, budget: &Arc<Semaphore>) -> Self {
        if let Self::Tls(halves) = &mut self
            && let Some(tls) = &mut halves.1.tls
        {
            tls.budget = Some(Arc::clone(budget));
        }
        self
    }

    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self {
            Self::Plain(socket) => {
                let (input, output) = socket.into_split();
                (ReadHalf { socket: input, tls: None }, WriteHalf { socket: output, tls: None })
            }
            Self::Tls(halves) => *halves,
        }
    }

    /// Sets `TCP_NODELAY`.
    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.set_nodelay(nodelay),
            Self::Tls(halves) => net::socket_of(&halves.0.socket)
                .map_or(Ok(()), |socket| socket.set_nodelay(nodelay)),
        }
    }

    fn writer(&mut self) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        match self {
            Self::Plain(socket) => Pin::new(socket),
            Self::Tls(halves) => Pin::new(&mut halves.1),
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Tls(halves) => Pin::new(&mut halves.0).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().writer().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().writer().poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().writer().poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().writer().poll_shutdown(context)
    }
}

impl AsyncRead for ReadHalf {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { socket, tls } = self.get_mut();
        match tls {
            None => Pin::new(socket).poll_read(context, buffer),
            Some(tls) => tls.poll_read(socket, context, buffer),
        }
    }
}

impl Input for ReadHalf {
    fn has_input(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.has_plaintext()) || net::has_input(&self.socket)
    }

    /// With TLS, librdkafka writes a request in pieces, and Nagle's algorithm holds back all but the first until that is
    /// acknowledged. The kernel would delay the acknowledgement by 40 ms.
    fn expect_more(&self) {
        if self.tls.is_some() {
            self.acknowledge();
        }
    }

    fn acknowledge(&self) {
        #[cfg(target_os = "linux")]
        if let Some(socket) = net::socket_of(&self.socket) {
            // A socket that fails here also fails the next read.
            let _ = socket.set_quickack(true);
        }
    }

    fn read_arrived(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(socket) = net::socket_of(&self.socket).filter(|_| self.tls.is_none()) else {
            return Ok(0);
        };
        match rustix::io::read(socket, buffer) {
            Err(rustix::io::Errno::AGAIN) => Ok(0),
            read => Ok(read?),
        }
    }

    async fn is_closed_next(&mut self) -> bool {
        let Self { socket, tls } = self;
        // `close_notify` arrives as data, so only decrypting tells it from a request.
        if let Some(tls) = tls {
            let mut nothing = ReadBuf::new(&mut []);
            let read = poll_fn(|context| tls.poll_read(socket, context, &mut nothing)).await;
            if read.is_err() || tls.is_closed() {
                return true;
            }
        }
        socket.ready(Interest::READABLE).await.is_ok_and(|ready| ready.is_read_closed())
    }
}

impl WriteHalf {
    /// Whether bytes that a write accepted have yet to reach the socket. Never without TLS.
    pub fn has_unsent(&self) -> bool {
        self.tls.as_ref().is_some_and(Encryptor::has_unsent)
    }

    /// Waits until some of the unsent bytes are in the socket. Cancel safe.
    pub async fn send_unsent(&mut self) -> io::Result<()> {
        poll_fn(|context| self.poll_send_unsent(context)).await
    }

    /// Sends some of the unsent bytes, whether or not the socket was reported writable.
    ///
    /// # Errors
    /// `WouldBlock` if the socket is full.
    pub fn force_unsent(&mut self) -> io::Result<()> {
        let Self { socket, tls } = self;
        tls.as_mut()
            .map_or(Ok(()), |tls| tls.send_some(&mut |slices| net::force_write(socket, slices)))
    }

    /// Waits until the socket is reported writable.
    pub async fn writable(&self) -> io::Result<()> {
        self.socket.writable().await
    }

    /// Writes without waiting.
    ///
    /// # Errors
    /// `WouldBlock` unless the socket is reported writable.
    pub fn try_write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.write_with(slices, |socket, slices| socket.try_write_vectored(slices))
    }

    /// Writes whether or not the socket was reported writable. The kernel reports that only when a third of the send buffer is
    /// free, but accepts bytes as soon as the other side has read any.
    ///
    /// # Errors
    /// `WouldBlock` if the socket is full.
    pub fn force_write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.write_with(slices, |socket, slices| net::force_write(socket, slices))
    }

    fn write_with(
        &mut self,
        slices: &[IoSlice<'_>],
        mut send: impl FnMut(&mut OwnedWriteHalf, &[IoSlice<'_>]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let Self { socket, tls } = self;
        match tls {
            None => send(socket, slices),
            Some(tls) => tls.write(slices, &mut |slices| send(socket, slices)),
        }
    }

    fn poll_send_unsent(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, tls: Some(tls) } = self else { return Poll::Ready(Ok(())) };
        into_poll(tls.send_some(&mut |slices| poll_send(socket, context, slices)))
    }
}

impl AsyncWrite for WriteHalf {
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
        let write = |socket: &mut _, slices: &[IoSlice<'_>]| poll_send(socket, context, slices);
        into_poll(self.get_mut().write_with(slices, write))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.has_unsent() {
            ready!(self.poll_send_unsent(context))?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(tls) = &mut self.tls {
            tls.close();
        }
        ready!(self.as_mut().poll_flush(context))?;
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

impl Drop for WriteHalf {
    /// Sends `close_notify` if the socket has space: OpenSSL clients report a close without it as an error.
    fn drop(&mut self) {
        let Self { socket, tls: Some(tls) } = self else { return };
        tls.close();
        let _ = tls.send_some(&mut |slices| socket.try_write_vectored(slices));
    }
}

/// `WouldBlock` means that `context` will be woken.
fn poll_send(
    socket: &mut OwnedWriteHalf,
    context: &mut Context<'_>,
    slices: &[IoSlice<'_>],
) -> io::Result<usize> {
    match Pin::new(socket).poll_write_vectored(context, slices) {
        Poll::Ready(written) => written,
        Poll::Pending => Err(ErrorKind::WouldBlock.into()),
    }
}

fn into_poll<T>(result: io::Result<T>) -> Poll<io::Result<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Poll::Pending,
        result => Poll::Ready(result),
    }
}
