//! Divides the process's limit of open files: storage and peers come first, and clients get what is left.
//!
//! Invariant: clients cannot take a descriptor that the engine needs. A failed `open` there would end the node.
//!
//! Not here: how the engine keeps to its share (the engine's `descriptors.rs`), refusing clients (`listener.rs`).

use jangbu_engine::open_files_limit;

/// Standard streams, the runtime, listeners, a connection that is being refused, two spill files, and reads of `/proc`.
const PROCESS: usize = 20;
/// Connections from one other node: four lanes, and one that replaces a lane or carries a single request.
const PER_PEER: usize = 5;
/// Connections from other nodes get at most one descriptor in this many.
const PEERS_DIVISOR: usize = 5;

/// The shares of one limit.
#[derive(Debug, Clone, Copy)]
pub struct Descriptors {
    pub limit: usize,
    /// Left open by the parent process.
    inherited: usize,
}

impl Descriptors {
    /// Divides the current soft limit.
    pub fn of_process() -> Self {
        Self { limit: open_files_limit(), inherited: crate::platform::inherited_descriptors() }
    }

    /// Connections to the HTTP port. They have their own share, so that monitoring works when Kafka clients are refused.
    pub fn http(self) -> usize {
        (self.limit / 16).clamp(2, 512)
    }

    /// Concurrent requests to the object store, if there is one.
    pub fn object_store(self) -> usize {
        (self.limit / 16).clamp(4, 64)
    }

    /// Connections from `others` other nodes. The same number is reserved for connections to them.
    pub fn peers(self, others: usize) -> usize {
        let least = (self.limit / 12).clamp(8, 256);
        (PER_PEER * others).min(self.limit / PEERS_DIVISOR).max(least)
    }

    /// What to tell the operator if the limit is too low for `others` other nodes.
    pub fn peer_shortage(self, others: usize) -> Option<String> {
        let (allowed, needed) = (self.peers(others), PER_PEER * others);
        (allowed < needed).then(|| {
            format!(
                "the open files limit of {} allows {allowed} peer connections, but a cluster of {} \
                 nodes needs up to {needed}; raise it to at least {} with `ulimit -n` or LimitNOFILE",
                self.limit, others + 1, needed * PEERS_DIVISOR
            )
        })
    }

    /// Kafka connections, when the engine may use `storage` descriptors. `others` is `None` without a peer port.
    pub fn clients(self, storage: usize, others: Option<usize>) -> usize {
        let peers = others.map_or(0, |others| 2 * self.peers(others));
        self.limit.saturating_sub(PROCESS + self.inherited + storage + peers + self.http())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_peers_share_grows_with_the_cluster_up_to_the_limit_that_the_message_names() {
        let message = Descriptors { limit: 1024, inherited: 0 }.peer_shortage(99).unwrap();
        assert!(message.contains("allows 204") && message.contains("at least 2475"), "{message}");
        let enough = Descriptors { limit: 2475, inherited: 0 };
        assert_eq!((enough.peers(99), enough.peer_shortage(99)), (495, None));
        assert!(enough.clients(900, Some(99)) + 2 * 495 + 900 < enough.limit);
    }

    #[test]
    fn clients_get_what_storage_and_peers_leave() {
        let small = Descriptors { limit: 256, inherited: 0 };
        assert_eq!(small.clients(96, None), 124);
        assert_eq!(small.clients(96, Some(2)), 82);
        assert_eq!(small.clients(300, Some(2)), 0);
        assert_eq!(Descriptors { inherited: 24, ..small }.clients(96, None), 100);
        let large = Descriptors { limit: 32_768, inherited: 0 };
        assert!(large.clients(8192, Some(2)) > 20_000, "the default of connections_max fits");
    }
}
