//! The connection slots of the HTTP port.
//!
//! When all are taken, a connection without a request in progress loses its slot to a new one: the one that has been idle
//! longest, of the address that holds the most. Connections that never authenticated go first, unless they are few.
//! Requests in progress may not take all slots, so neither idle nor slow clients can lock out the probes.
//!
//! Unlike in `resources/slots.rs`, new connections may fill all slots, because HTTP clients open them in bursts.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use jangbu_panics::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use jangbu_base::resources::slots::source;
use jangbu_base::security::principal::Principal;

/// The name of the HTTP port in audit events.
pub(super) const LISTENER: &str = "HTTP";
/// How long a new connection waits for an evicted one to close.
const EVICTION_TIMEOUT: Duration = Duration::from_millis(250);

/// What is known about one connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) peer: SocketAddr,
    pub(super) evicted: CancellationToken,
    /// Whether it came through `--registry-listen`.
    pub(super) is_for_registry: AtomicBool,
    certificate: OnceLock<Principal>,
    is_trusted: AtomicBool,
    /// `None` while a request is in progress.
    idle_since: Mutex<Option<Instant>>,
    /// Shared by all connections.
    requests: Arc<Semaphore>,
}

/// A request in progress, which exempts its connection from eviction.
#[derive(Debug)]
pub(super) struct Busy {
    connection: Arc<Connection>,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Busy {
    fn drop(&mut self) {
        *self.connection.idle_since.lock() = Some(Instant::now());
    }
}

impl Connection {
    pub(super) fn host(&self) -> IpAddr {
        self.peer.ip().to_canonical()
    }

    /// The principal of its client certificate.
    pub(super) fn certificate(&self) -> Option<&Principal> {
        self.certificate.get()
    }

    pub(super) fn certify(&self, principal: Principal) {
        self.certificate.get_or_init(|| principal);
        self.trust();
    }

    /// Notes that its client has authenticated, or does not have to.
    pub(super) fn trust(&self) {
        self.is_trusted.store(true, Ordering::Relaxed);
    }

    /// `None` if too many requests are in progress on the port.
    pub(super) fn begin_request(self: &Arc<Self>) -> Option<Busy> {
        let permit = Arc::clone(&self.requests).try_acquire_owned().ok()?;
        *self.idle_since.lock() = None;
        Some(Busy { connection: Arc::clone(self), _permit: permit })
    }

    fn is_evictable(&self) -> bool {
        self.idle_since.lock().is_some() && !self.evicted.is_cancelled()
    }
}

/// A connection's slot, which is free again when this is dropped.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) connection: Arc<Connection>,
    _permit: OwnedSemaphorePermit,
}

#[derive(Debug)]
pub(super) struct Slots {
    free: Arc<Semaphore>,
    pub(super) count: usize,
    requests: Arc<Semaphore>,
    /// Oldest first; at most `count`.
    connections: Vec<Weak<Connection>>,
}

impl Slots {
    pub(super) fn new(count: usize) -> Self {
        let requests = Arc::new(Semaphore::new(count - count.div_ceil(16)));
        Self { free: Arc::new(Semaphore::new(count)), count, requests, connections: Vec::new() }
    }

    /// A slot for a connection from `peer`; `None` if all are taken and none can be freed.
    pub(super) async fn take(&mut self, peer: SocketAddr) -> Option<Slot> {
        let permit = match Arc::clone(&self.free).try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => {
                self.victim()?.evicted.cancel();
                let freed = Arc::clone(&self.free).acquire_owned();
                tokio::time::timeout(EVICTION_TIMEOUT, freed).await.ok()?.ok()?
            }
        };
        let connection = Arc::new(Connection {
            peer,
            evicted: CancellationToken::new(),
            certificate: OnceLock::new(),
            is_for_registry: AtomicBool::new(false),
            is_trusted: AtomicBool::new(false),
            idle_since: Mutex::new(Some(Instant::now())),
            requests: Arc::clone(&self.requests),
        });
        self.connections.retain(|each| each.strong_count() > 0);
        self.connections.push(Arc::downgrade(&connection));
        Some(Slot { connection, _permit: permit })
    }

    fn victim(&self) -> Option<Arc<Connection>> {
        let idle = self.connections.iter().filter_map(Weak::upgrade);
        let idle = idle.filter(|each| each.is_evictable());
        let (users, strangers): (Vec<_>, Vec<_>) =
            idle.partition(|each| each.is_trusted.load(Ordering::Relaxed));
        // A few strangers are clients that have only just connected.
        let spares_users = users.is_empty() || strangers.len() > self.count / 4;
        let all = if spares_users { strangers } else { users };
        let mut held = HashMap::<IpAddr, usize>::new();
        for each in &all {
            *held.entry(source(each.host())).or_default() += 1;
        }
        let most = held.values().max();
        let busiest = all.into_iter().filter(|each| held.get(&source(each.host())) == most);
        busiest.min_by_key(|each| each.idle_since.lock().unwrap_or_else(Instant::now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(host: u8) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, host], 1))
    }

    #[tokio::test(start_paused = true)]
    async fn the_oldest_stranger_of_the_busiest_address_is_evicted() {
        let mut slots = Slots::new(4);
        let lone = slots.take(peer(1)).await.unwrap();
        let user = slots.take(peer(2)).await.unwrap();
        let older = slots.take(peer(2)).await.unwrap();
        let newer = slots.take(peer(2)).await.unwrap();
        user.connection.trust();
        tokio::spawn(async move {
            older.connection.evicted.cancelled().await;
            drop(older);
        });
        assert!(slots.take(peer(3)).await.is_some());
        assert!([lone, user, newer].iter().all(|slot| !slot.connection.evicted.is_cancelled()));
    }

    #[tokio::test(start_paused = true)]
    async fn requests_in_progress_are_never_evicted_and_leave_a_slot_for_probes() {
        let mut slots = Slots::new(2);
        let slow = slots.take(peer(1)).await.unwrap();
        let idle = slots.take(peer(1)).await.unwrap();
        slow.connection.trust();
        idle.connection.trust();
        let _busy = slow.connection.begin_request().unwrap();
        assert!(idle.connection.begin_request().is_none());
        tokio::spawn(async move {
            idle.connection.evicted.cancelled().await;
            drop(idle);
        });
        assert!(slots.take(peer(2)).await.is_some());
        assert!(!slow.connection.evicted.is_cancelled());
    }
}
