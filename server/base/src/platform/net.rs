//! TCP sockets: tokio's, or with the `simulation` feature, wrappers that have the same methods.

#[cfg_attr(feature = "simulation", allow(unreachable_pub, reason = "`switched` wraps it"))]
mod real;
#[cfg(feature = "simulation")]
mod switched;

#[cfg(not(feature = "simulation"))]
use real as chosen;
#[cfg(feature = "simulation")]
use switched as chosen;

pub(crate) use chosen::{OwnedReadHalf, OwnedWriteHalf, socket_of};
pub use chosen::{TcpListener, TcpStream, force_write, has_input};
