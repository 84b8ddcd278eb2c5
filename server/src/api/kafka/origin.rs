//! Where a connection comes from and which software opened it: what client metrics subscriptions match on (KIP-714).

use std::net::SocketAddr;
use std::sync::OnceLock;

use crate::resources::metrics::bounded_label;

/// Kafka's name and version for a client that has not sent them.
const UNKNOWN: &str = "unknown";

/// The client of one connection.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) address: SocketAddr,
    software: OnceLock<(String, String)>,
}

impl Origin {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { address, software: OnceLock::new() }
    }

    /// Records the software of the first ApiVersions request that names one (KIP-511).
    pub(crate) fn set_software(&self, name: &str, version: &str) {
        self.software.get_or_init(|| (bounded_label(name), bounded_label(version)));
    }

    /// The name and version of the client's software.
    pub(crate) fn software(&self) -> (&str, &str) {
        self.software.get().map_or((UNKNOWN, UNKNOWN), |(name, version)| (name, version))
    }
}
