//! Limits the connections of each client address, over all listeners: their number and their rate (KIP-402, KIP-612).
//!
//! Invariants:
//! - A changed limit applies to new connections only.
//! - Accepting never waits for DNS: the host names of overrides are resolved in the background.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use jangbu_panics::sync::Mutex;

use jangbu_base::config::kafka::connections::{OVERRIDES, PER_ADDRESS, overrides, parse_address};
use jangbu_broker::Broker;
use jangbu_replication::peer::resolver::Resolver;

/// How often host names are resolved again.
const RESOLVE_EVERY: Duration = Duration::from_secs(60);
/// How long one name may delay the others.
const LOOKUP_TIME: Duration = Duration::from_secs(10);

/// The limit that a new connection exceeds.
#[derive(Debug, thiserror::Error)]
pub(super) enum Exceeded {
    #[error("the limit of {0} client connections is reached")]
    Total(usize),
    #[error("its address has reached the limit of {0} connections (max.connections.per.ip)")]
    Address(usize),
    #[error("its address exceeds the connection_creation_rate quota")]
    Rate,
}

/// The client addresses, in canonical form.
#[derive(Default)]
pub(super) struct Addresses {
    /// The open connections of each; never 0.
    open: Mutex<BTreeMap<IpAddr, usize>>,
    /// The host names in the overrides.
    resolved: Mutex<BTreeMap<String, Vec<IpAddr>>>,
    resolver: Resolver,
}

impl Addresses {
    /// Counts a connection until [`Self::release`], and returns how long it must wait before it is served.
    pub(super) fn admit(&self, broker: &Broker, address: IpAddr) -> Result<Duration, Exceeded> {
        let limit = self.limit(broker, address);
        let rate = broker.quotas_set().and_then(|table| broker.quotas.of_address(&table, address));
        let mut open = self.open.lock();
        if open.get(&address).copied().unwrap_or(0) >= limit {
            return Err(Exceeded::Address(limit));
        }
        let delay =
            rate.map(|rate| rate.try_charge(1.0)).transpose().map_err(|_| Exceeded::Rate)?;
        *open.entry(address).or_default() += 1;
        Ok(delay.unwrap_or_default())
    }

    pub(super) fn release(&self, address: IpAddr) {
        let mut open = self.open.lock();
        match open.get_mut(&address) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(open.remove(&address)),
        }
    }

    fn limit(&self, broker: &Broker, address: IpAddr) -> usize {
        let (default, text) = configured(broker);
        let is_meant = |host: &str| match parse_address(host) {
            Some(literal) => literal == address,
            None => self.resolved.lock().get(host).is_some_and(|all| all.contains(&address)),
        };
        let own = overrides(&text).flatten().filter(|(host, _)| is_meant(host)).last();
        own.map_or(default, |(_, limit)| limit)
    }

    /// Keeps the host names of the overrides resolved.
    pub(super) async fn resolve(&self, broker: &Broker) {
        let mut changes = broker.controller.changes();
        loop {
            let (_, text) = configured(broker);
            let hosts = overrides(&text).flatten().map(|(host, _)| host);
            let names: Vec<&str> = hosts.filter(|host| parse_address(host).is_none()).collect();
            self.resolved.lock().retain(|name, _| names.contains(&name.as_str()));
            for name in names {
                self.look_up(name).await;
            }
            let due = Instant::now() + RESOLVE_EVERY;
            while configured(broker).1 == text {
                match tokio::time::timeout_at(due.into(), changes.changed()).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) => return,
                    Err(_) => break,
                }
            }
        }
    }

    /// A name that fails to resolve keeps its last addresses.
    async fn look_up(&self, host: &str) {
        match self.resolver.resolve(host, LOOKUP_TIME).await {
            Ok(found) => {
                let addresses = found.iter().map(|socket| socket.ip().to_canonical()).collect();
                self.resolved.lock().insert(host.to_owned(), addresses);
            }
            Err(error) => jangbu_log::warn!(host, %error, "cannot resolve a host of {OVERRIDES}"),
        }
    }
}

/// The limit per address, and its overrides.
fn configured(broker: &Broker) -> (usize, String) {
    let image = broker.controller.image();
    let configs = image.own_configs();
    (
        configs.number(PER_ADDRESS).unwrap_or(usize::MAX),
        configs.number(OVERRIDES).unwrap_or_default(),
    )
}
