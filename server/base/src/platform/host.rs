//! What a simulation provides in place of the operating system.

use std::cell::RefCell;
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, Interest, Ready};

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn Host>>> = const { RefCell::new(None) };
}

/// A simulated machine.
pub trait Host: Send + Sync {
    /// Listens on `address`.
    fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>>;
    /// Connects to `address`.
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>>;
    /// Calls `work` once, and takes as long as it would on a thread of its own.
    fn run_blocking<'a>(&'a self, work: Box<dyn FnOnce() + Send + 'a>) -> BoxFuture<'a, ()>;
    /// Total and free bytes of the data volume.
    fn volume(&self) -> (u64, u64);
}

/// A simulated listening socket.
pub trait Listener: Debug + Send + Sync {
    /// Takes the next connection.
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<Box<dyn Socket>>;
    /// The bound address.
    fn local_addr(&self) -> SocketAddr;
}

/// One end of a simulated TCP connection.
pub trait Socket: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {
    /// Waits until a read or a write, whichever `interest` names, would not block.
    fn poll_ready(&self, context: &mut Context<'_>, interest: Interest) -> Poll<Ready>;
    /// Copies received bytes without consuming them, and returns their count.
    fn peek(&self, buffer: &mut [u8]) -> usize;
    /// Writes without waiting.
    fn try_write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize>;
    /// A second handle. Dropping it shuts down the sending direction.
    fn write_half(&self) -> Box<dyn Socket>;
    /// The address of the other end.
    fn peer_addr(&self) -> SocketAddr;
}

/// Sets the machine that this thread runs on; `None` is the real one.
pub fn enter(host: Option<Arc<dyn Host>>) {
    CURRENT.set(host);
}

pub(super) fn current() -> Option<Arc<dyn Host>> {
    CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
}

/// Whether this thread runs a simulated node, which must not start threads.
pub fn is_simulated() -> bool {
    current().is_some()
}

pub(super) async fn run<T: Send>(host: Arc<dyn Host>, work: Box<dyn FnOnce() -> T + Send>) -> T {
    let mut result = None;
    host.run_blocking(Box::new(|| result = Some(work()))).await;
    result.expect("the host has called the work")
}
