//! The client of a connection: its address, listener and principal, and its software (KIP-511, KIP-714).

use std::net::SocketAddr;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use jangbu_panics::sync::Mutex;
use tokio::time::Instant;

use crate::share_sessions::Lease;
use jangbu_base::resources::metrics::bounded_label;
use jangbu_base::security::Listener;
use jangbu_base::security::principal::Principal;
use jangbu_broker::load::{ConnectionStats, Identity};

/// Kafka's name and version for a client that has not sent them.
const UNKNOWN: &str = "unknown";
/// Commits of one connection and group that are closer than this count as a consumer's progress.
const COMMIT_GAP: Duration = Duration::from_secs(60);

/// The client of one connection.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) address: SocketAddr,
    pub(crate) listener: Arc<Listener>,
    /// On a SASL listener, the one of the login, even if the client has a certificate.
    pub(crate) principal: Principal,
    /// Consecutive fetches that its quota has refused.
    pub(crate) refused_fetches: AtomicU32,
    /// Ends the share sessions of the connection together with it.
    pub(crate) share_lease: OnceLock<Arc<Lease>>,
    pub(crate) stats: Arc<ConnectionStats>,
    software: OnceLock<(String, String)>,
    /// The group and the time of its last commit from outside a group.
    last_commit: Mutex<Option<(String, Instant)>>,
}

impl Origin {
    pub(crate) fn new(address: SocketAddr, listener: Arc<Listener>, principal: Principal) -> Self {
        Self {
            address,
            listener,
            principal,
            refused_fetches: AtomicU32::new(0),
            share_lease: OnceLock::new(),
            stats: Arc::default(),
            software: OnceLock::new(),
            last_commit: Mutex::default(),
        }
    }

    /// The same client after its SASL login.
    pub(crate) fn authenticated(&self, principal: Principal) -> Self {
        let (listener, software) = (Arc::clone(&self.listener), self.software.clone());
        Self {
            address: self.address,
            listener,
            principal,
            refused_fetches: AtomicU32::new(0),
            share_lease: self.share_lease.clone(),
            stats: Arc::clone(&self.stats),
            software,
            last_commit: Mutex::default(),
        }
    }

    /// Notes a commit from outside `group`, and returns whether it is the first of a series. A reset of offsets is the same request
    /// as the commit of a consumer that assigns its own partitions, but only the consumer keeps sending it.
    pub(crate) fn begins_to_commit(&self, group: &str) -> bool {
        let last = self.last_commit.lock().replace((group.to_owned(), Instant::now()));
        last.is_none_or(|(other, at)| other != group || at.elapsed() >= COMMIT_GAP)
    }

    /// Records the software of the first ApiVersions request that names one (KIP-511).
    pub(crate) fn set_software(&self, name: &str, version: &str) {
        self.software.get_or_init(|| (bounded_label(name), bounded_label(version)));
        self.stats.set_software(name, version);
    }

    /// The client as the list of connections names it.
    pub(crate) fn identity(&self) -> Identity {
        let (listener, principal) = (self.listener.name.clone(), self.principal.to_string());
        Identity { address: self.address, listener, principal }
    }

    /// The name and version of the client's software.
    pub(crate) fn software(&self) -> (&str, &str) {
        self.software.get().map_or((UNKNOWN, UNKNOWN), |(name, version)| (name, version))
    }
}
