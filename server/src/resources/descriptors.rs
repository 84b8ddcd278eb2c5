//! Divides the process's limit of open files: storage and peers come first, and clients get what is left.
//!
//! Invariant: clients cannot take a descriptor that the engine needs. A failed `open` there would end the node.
//!
//! Not here: how the engine keeps to its share (the engine's `descriptors.rs`), refusing clients (`listener.rs`).

use jangbu_engine::open_files_limit;

/// Standard streams, the runtime, listeners, a connection that is being refused, the spill file, and reads of `/proc`.
const PROCESS: usize = 20;

/// The shares of one limit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Descriptors {
    pub(crate) limit: usize,
}

impl Descriptors {
    /// Divides the current soft limit.
    pub(crate) fn of_process() -> Self {
        Self { limit: open_files_limit() }
    }

    /// Connections to the HTTP port. They have their own share, so that monitoring works when Kafka clients are refused.
    pub(crate) fn http(self) -> usize {
        (self.limit / 16).clamp(2, 512)
    }

    /// Connections from other nodes. The same number is reserved for connections to them.
    pub(crate) fn peers(self) -> usize {
        (self.limit / 12).clamp(8, 256)
    }

    /// Kafka connections, when the engine may use `storage` descriptors.
    pub(crate) fn clients(self, storage: usize, has_peers: bool) -> usize {
        let peers = if has_peers { 2 * self.peers() } else { 0 };
        self.limit.saturating_sub(PROCESS + storage + peers + self.http())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_what_storage_and_peers_leave() {
        let small = Descriptors { limit: 256 };
        assert_eq!(small.clients(96, false), 124);
        assert_eq!(small.clients(96, true), 82);
        assert_eq!(small.clients(300, true), 0);
        let large = Descriptors { limit: 32_768 };
        assert!(large.clients(8192, true) > 20_000, "the default of connections_max fits");
    }
}
