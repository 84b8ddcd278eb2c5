//! The system's TCP sockets.

use std::io::{self, IoSlice};

pub(crate) use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
pub use tokio::net::{TcpListener, TcpStream};

/// Whether received bytes are waiting to be read.
pub fn has_input(half: &OwnedReadHalf) -> bool {
    rustix::io::ioctl_fionread(half.as_ref()).is_ok_and(|bytes| bytes > 0)
}

/// Writes whether or not the socket was reported writable.
pub fn force_write(half: &OwnedWriteHalf, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    Ok(rustix::io::writev(half.as_ref(), slices)?)
}

/// The system's socket, for its options. A simulated connection has none.
pub(crate) fn socket_of(half: &OwnedReadHalf) -> Option<&TcpStream> {
    Some(half.as_ref())
}
