//! Orders the data directories that have had one node id.
//!
//! The controller gives a node the next generation whenever it rejoins, and handshakes carry it. So a peer with outdated
//! metadata accepts the new directory, and a peer with current metadata tells the old one that it was replaced.

use std::sync::atomic::{AtomicU32, Ordering};

use tokio_util::sync::CancellationToken;

use super::Peers;

/// Of this node's data directory.
#[derive(Debug, Default)]
pub(super) struct Generation {
    number: AtomicU32,
    pub(super) replaced: CancellationToken,
}

impl Generation {
    pub(super) fn get(&self) -> u32 {
        self.number.load(Ordering::Acquire)
    }
}

impl Peers {
    pub fn generation(&self) -> u32 {
        self.core().generation.get()
    }

    pub fn set_generation(&self, generation: u32) {
        self.core().generation.number.store(generation, Ordering::Release);
    }

    /// Cancelled once a peer has reported that another data directory has this node's id.
    pub fn replaced(&self) -> &CancellationToken {
        &self.core().generation.replaced
    }
}
