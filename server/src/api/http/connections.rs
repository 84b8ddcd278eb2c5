//! The connection slots of the HTTP port.
//!
//! On a secured port, a connection that has not authenticated yet loses its slot when a new one needs it. The oldest one of the
//! address that holds the most goes first, so idle strangers cannot lock out probes and users.
//!
//! Unlike in `resources/slots.rs`, new connections may fill all slots, because HTTP clients open them in bursts.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::resources::slots::source;
use crate::security::principal::Principal;

/// The name of the HTTP port in audit events.
pub(super) const LISTENER: &str = "HTTP";
/// How long a new connection waits for an evicted one to close.
const EVICTION_TIMEOUT: Duration = Duration::from_millis(250);

/// What is known about one connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) peer: SocketAddr,
    pub(super) evicted: CancellationToken,
    certificate: OnceLock<Principal>,
    is_trusted: AtomicBool,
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

    /// Exempts it from eviction.
    pub(super) fn trust(&self) {
        self.is_trusted.store(true, Ordering::Relaxed);
    }

    fn is_evictable(&self) -> bool {
        !self.is_trusted.load(Ordering::Relaxed) && !self.evicted.is_cancelled()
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
    evicts: bool,
    /// Connections that may be evictable, oldest first; at most `count`.
    newcomers: Vec<Weak<Connection>>,
}

impl Slots {
    pub(super) fn new(count: usize, evicts: bool) -> Self {
        Self { free: Arc::new(Semaphore::new(count)), count, evicts, newcomers: Vec::new() }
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
            is_trusted: AtomicBool::new(false),
        });
        if self.evicts {
            self.newcomers.retain(|each| each.upgrade().is_some_and(|each| each.is_evictable()));
            self.newcomers.push(Arc::downgrade(&connection));
        }
        Some(Slot { connection, _permit: permit })
    }

    fn victim(&self) -> Option<Arc<Connection>> {
        let all = self.newcomers.iter().filter_map(Weak::upgrade);
        let all: Vec<_> = all.filter(|each| each.is_evictable()).collect();
        let mut held = HashMap::<IpAddr, usize>::new();
        for each in &all {
            *held.entry(source(each.host())).or_default() += 1;
        }
        let most = held.values().max();
        all.into_iter().find(|each| held.get(&source(each.host())) == most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(host: u8) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, host], 1))
    }

    #[tokio::test(start_paused = true)]
    async fn the_oldest_stranger_of_the_busiest_address_makes_room() {
        let mut slots = Slots::new(4, true);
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
    async fn neither_a_user_nor_a_client_of_an_unsecured_port_is_evicted() {
        for is_secured in [true, false] {
            let mut slots = Slots::new(1, is_secured);
            let first = slots.take(peer(1)).await.unwrap();
            if is_secured {
                first.connection.trust();
            }
            assert!(slots.take(peer(2)).await.is_none());
            assert!(!first.connection.evicted.is_cancelled());
        }
    }
}
