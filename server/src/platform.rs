//! Layer 0: the sockets and threads that a simulation replaces.

pub(crate) mod net;

pub(crate) use tokio::task::spawn_blocking;

/// The number of cores that this process may use.
pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}
