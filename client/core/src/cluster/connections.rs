//! Opens and reuses connections, and chooses a broker for requests that any can serve.
//!
//! A broker serves one request of a connection at a time. So each producer and consumer has [`Dedicated`] connections, and
//! the shared connection of a broker is replaced while a slow request blocks it.
//!
//! Not here: the addresses of one host name (`connection/dial.rs`).

use std::collections::HashSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::silence::OVERDUE;
use super::{BrokerId, Cluster, State, lock};
use crate::connection::Connection;
use crate::connection::address::without_listener;
use crate::race::race;
use crate::{Error, Result};

/// Between the starts of attempts to reach two brokers. Long enough for most logins, so that few are repeated.
const STAGGER: Duration = Duration::from_secs(1);
/// How long a request may block a shared connection before others use a new one.
const BLOCKED_MAX: Duration = Duration::from_secs(1);
/// The connections to one broker that are kept for later producers and consumers, and for how long.
const SPARES_MAX: usize = 4;
const SPARE_AGE_MAX: Duration = Duration::from_secs(60);

/// A connection of one producer or consumer. If it is idle when it is dropped, the next one reuses it.
#[derive(Debug)]
pub(crate) struct Dedicated {
    pub(crate) connection: Arc<Connection>,
    broker: BrokerId,
    state: Weak<Mutex<State>>,
}

impl Dedicated {
    /// Whether it is alive, and its address has not passed to another broker.
    pub(crate) fn is_usable(&self) -> bool {
        let reaches = |state: Arc<_>| lock(&state).may_be_at(self.broker, &self.connection);
        self.connection.is_alive() && self.state.upgrade().is_some_and(reaches)
    }
}

impl Drop for Dedicated {
    fn drop(&mut self) {
        let Some(state) = self.state.upgrade().filter(|_| self.connection.is_idle()) else {
            return;
        };
        let mut state = lock(&state);
        let spares = state.spares.entry(self.broker).or_default();
        if spares.len() < SPARES_MAX {
            spares.push((Arc::clone(&self.connection), Instant::now()));
        }
    }
}

/// A way to a broker.
enum Target {
    Open(Arc<Connection>),
    Closed(BrokerId),
}

fn is_available(connection: &Connection) -> bool {
    let is_blocked = connection.silent_since().is_some_and(|since| since.elapsed() > BLOCKED_MAX);
    connection.is_alive() && !is_blocked
}

impl Cluster {
    /// The shared connection to a broker, opened if need be. Cancelling this does not stop the opening.
    pub(crate) fn connection(&self, broker: BrokerId) -> BoxFuture<'_, Result<Arc<Connection>>> {
        Box::pin(async move {
            let known = self.state().connections.get(&broker).cloned();
            if let Some(connection) = known.filter(|known| is_available(known)) {
                return Ok(connection);
            }
            let (address, state) = (self.address(broker)?, Arc::downgrade(&self.state));
            let (config, security) = (self.config.clone(), self.security.clone());
            let key = (broker, address.clone());
            let opening = async move {
                let opened = Arc::new(Connection::open(&address, &config, &security).await?);
                if let Some(state) = state.upgrade() {
                    let mut state = lock(&state);
                    let old = state.connections.insert(broker, Arc::clone(&opened));
                    state.displaced.extend(old.map(|old| (broker, Arc::downgrade(&old))));
                }
                Ok(opened)
            };
            self.openings.run(key, opening).await
        })
    }

    /// A connection to a broker that no other handle uses meanwhile.
    pub(crate) async fn dedicated(&self, broker: BrokerId) -> Result<Dedicated> {
        let connection = match self.take_spare(broker) {
            Some(spare) => spare,
            None => Arc::new(self.open_broker(broker).await?),
        };
        Ok(Dedicated { connection, broker, state: Arc::downgrade(&self.state) })
    }

    fn take_spare(&self, broker: BrokerId) -> Option<Arc<Connection>> {
        let mut state = self.state();
        let mut spares = state.spares.remove(&broker)?;
        spares.retain(|(spare, since)| {
            spare.is_idle() && since.elapsed() < SPARE_AGE_MAX && state.may_be_at(broker, spare)
        });
        let (spare, _) = spares.pop()?;
        state.spares.insert(broker, spares);
        Some(spare)
    }

    /// A new, unshared connection to a broker.
    pub(crate) async fn open_broker(&self, broker: BrokerId) -> Result<Connection> {
        self.open(&self.address(broker)?).await
    }

    pub(crate) fn address(&self, broker: BrokerId) -> Result<String> {
        let address = self.state().addresses.get(&broker).cloned();
        address.ok_or_else(|| {
            Error::unreachable(&format!("broker {}", broker.0), "not in the cluster metadata")
        })
    }

    pub(super) async fn open(&self, address: &str) -> Result<Connection> {
        Connection::open(address, &self.config, &self.security).await
    }

    /// A connection to the broker that changes topics, or to any if none is named.
    pub(crate) fn controller(&self) -> BoxFuture<'_, Result<Arc<Connection>>> {
        Box::pin(async move {
            let controller = self.state().controller;
            match controller.filter(|broker| broker.0 >= 0) {
                Some(broker) => self.connection(broker).await,
                None => self.any().await,
            }
        })
    }

    /// A connection to any broker, for a request that must not be sent twice.
    pub(crate) fn any(&self) -> BoxFuture<'_, Result<Arc<Connection>>> {
        Box::pin(self.ask_any(|connection| Box::pin(std::future::ready(Ok(connection)))))
    }

    /// Runs `request` on any broker: an open one, else a known one, else one of the bootstrap list. While it is overdue, it
    /// runs on further brokers too, so it must be safe to repeat.
    pub(crate) async fn ask_any<'a, T>(
        &self,
        request: impl Fn(Arc<Connection>) -> BoxFuture<'a, Result<T>>,
    ) -> Result<T> {
        let failure = std::sync::OnceLock::new();
        let (request, failed) = (&request, &failure);
        let mut attempts = Vec::new();
        for (address, target) in self.targets() {
            let attempt = async move {
                let connection = match target {
                    Target::Open(connection) => connection,
                    Target::Closed(broker) => self.connection(broker).await?,
                };
                request(connection).await.inspect_err(|error| drop(failed.set(error.clone())))
            };
            attempts.push(self.noting_silence(address, attempt));
        }
        if let Ok(response) = race(attempts, OVERDUE).await {
            return Ok(response);
        }
        match failure.into_inner() {
            Some(error) => Err(error),
            None => request(self.bootstrap().await?).await,
        }
    }

    /// Each address once, best first. The open connections take turns, since one broker's metadata may stay stale.
    fn targets(&self) -> Vec<(String, Target)> {
        let mut state = self.state();
        state.turn = state.turn.wrapping_add(1);
        let open = state.connections.values().chain(&state.bootstrap);
        let open = open.filter(|connection| is_available(connection));
        let mut targets: Vec<_> =
            open.map(|open| (open.address().to_owned(), Target::Open(Arc::clone(open)))).collect();
        let first = state.turn.checked_rem(targets.len()).unwrap_or(0);
        targets.rotate_left(first);
        let closed = state.addresses.iter().map(|(id, at)| (at.clone(), Target::Closed(*id)));
        targets.extend(closed);
        targets.sort_by_cached_key(|(address, target)| {
            let cost = match target {
                Target::Open(connection) => u8::from(connection.throttled_until().is_some()),
                Target::Closed(_) => 2,
            };
            (state.is_suspect(address), cost)
        });
        let mut seen = HashSet::new();
        targets.retain(|(address, _)| seen.insert(address.clone()));
        targets
    }

    async fn bootstrap(&self) -> Result<Arc<Connection>> {
        // Another address must not hide a prefix that asks for missing security.
        for address in &self.config.bootstrap {
            without_listener(address, &self.security)?;
        }
        let attempts: Vec<_> =
            self.config.bootstrap.iter().map(|address| self.open(address)).collect();
        let reason = match race(attempts, STAGGER).await {
            Ok(connection) => {
                let connection = Arc::new(connection);
                self.state().bootstrap = Some(Arc::clone(&connection));
                return Ok(connection);
            }
            // It rejects the client, or is not a broker.
            Err(Some(error)) if !error.is_retriable() => return Err(error),
            Err(Some(Error::Unreachable { reason, .. })) => reason,
            Err(Some(error)) => error.to_string(),
            Err(None) => "no bootstrap address configured".to_owned(),
        };
        Err(Error::unreachable(&self.config.bootstrap.join(", "), reason))
    }
}
