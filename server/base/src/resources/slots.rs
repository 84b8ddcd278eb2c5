//! The connection slots of the Kafka listeners, or of the peer port.
//!
//! Invariants:
//! - Connections that have not finished their handshake hold at most a quarter of the slots, and [`PENDING_MAX`].
//! - One of them gives way to a new connection: the oldest of the address that holds most. Others never do.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};

use tokio_util::sync::CancellationToken;

/// Bounds the memory of TLS and SASL handshakes in progress.
const PENDING_MAX: usize = 1024;

#[derive(Debug)]
struct Connection {
    close: CancellationToken,
    /// Its key in [`Slots::pending`], until it has authenticated.
    pending: Option<IpAddr>,
}

/// A connection that was given a slot.
#[derive(Debug, PartialEq, Eq)]
pub struct Admitted {
    pub id: u64,
    /// Whether an unauthenticated connection was closed for it.
    pub evicted: bool,
}

/// The open connections.
#[derive(Debug, Default)]
pub struct Slots {
    /// By order of arrival.
    open: BTreeMap<u64, Connection>,
    /// Those that have not authenticated, by source. No set is empty.
    pending: BTreeMap<IpAddr, BTreeSet<u64>>,
    pending_count: usize,
    next_id: u64,
}

impl Slots {
    /// Takes one of `bound` slots, if one is free. `pending` is the client's address if it has a handshake to do.
    pub fn admit(
        &mut self,
        bound: usize,
        pending: Option<IpAddr>,
        close: CancellationToken,
    ) -> Option<Admitted> {
        let share = (bound / 4).clamp(1, PENDING_MAX);
        let is_full = self.open.len() >= bound || pending.is_some() && self.pending_count >= share;
        let evicted = is_full && self.evict();
        if self.open.len() >= bound {
            return None;
        }
        let (id, pending) = (self.next_id, pending.map(source));
        self.next_id += 1;
        self.open.insert(id, Connection { close, pending });
        if let Some(source) = pending {
            self.pending.entry(source).or_default().insert(id);
            self.pending_count += 1;
        }
        Some(Admitted { id, evicted })
    }

    fn evict(&mut self) -> bool {
        let busiest = self.pending.values().max_by_key(|ids| (ids.len(), Reverse(ids.first())));
        let Some(&id) = busiest.and_then(BTreeSet::first) else { return false };
        if let Some(connection) = self.open.get(&id) {
            connection.close.cancel();
        }
        self.release(id);
        true
    }

    /// Records that a connection has finished its handshake.
    pub fn authenticated(&mut self, id: u64) {
        let Some(source) = self.open.get_mut(&id).and_then(|open| open.pending.take()) else {
            return;
        };
        self.pending_count -= 1;
        if let Some(ids) = self.pending.get_mut(&source) {
            ids.remove(&id);
            if ids.is_empty() {
                self.pending.remove(&source);
            }
        }
    }

    /// Frees a connection's slot, unless it was evicted.
    pub fn release(&mut self, id: u64) {
        self.authenticated(id);
        self.open.remove(&id);
    }

    /// Closes the newest connections beyond `bound`, and returns how many were not closing already.
    pub fn close_surplus(&self, bound: usize) -> usize {
        let surplus = self.open.values().rev().take(self.open.len().saturating_sub(bound));
        let mut closed = 0;
        for connection in surplus.filter(|connection| !connection.close.is_cancelled()) {
            connection.close.cancel();
            closed += 1;
        }
        closed
    }
}

/// An IPv6 host usually has a whole /64 to choose addresses from.
pub fn source(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() & (u128::MAX << 64)).into(),
        v4 => v4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admit(slots: &mut Slots, bound: usize, from: Option<&str>) -> (u64, CancellationToken) {
        let close = CancellationToken::new();
        let admitted = slots.admit(bound, from.map(|from| from.parse().unwrap()), close.clone());
        (admitted.unwrap().id, close)
    }

    #[test]
    fn a_flood_from_one_network_evicts_only_its_own_oldest_connections() {
        let mut slots = Slots::default();
        let (id, member) = admit(&mut slots, 16, Some("2001:db8::1"));
        slots.authenticated(id);
        let (_, slow) = admit(&mut slots, 16, Some("192.0.2.1"));
        let flood = (1..=9).map(|n| admit(&mut slots, 16, Some(&format!("2001:db8::{n}"))).1);
        let closed: Vec<bool> =
            flood.collect::<Vec<_>>().iter().map(CancellationToken::is_cancelled).collect();
        assert_eq!(closed, [[true; 3], [true; 3], [false; 3]].concat());
        assert!(!member.is_cancelled() && !slow.is_cancelled());
        assert_eq!((slots.open.len(), slots.pending_count), (5, 4));
    }

    #[test]
    fn at_the_limit_only_an_unauthenticated_connection_gives_way() {
        let mut slots = Slots::default();
        let (_, plain) = admit(&mut slots, 2, None);
        let (evicted_id, pending) = admit(&mut slots, 2, Some("192.0.2.1"));
        let (id, _) = admit(&mut slots, 2, None);
        assert!(pending.is_cancelled() && !plain.is_cancelled());
        slots.release(evicted_id);
        assert_eq!(slots.admit(2, None, CancellationToken::new()), None);
        slots.release(id);
        admit(&mut slots, 2, None);
        assert!(slots.pending.is_empty());
        assert_eq!((slots.close_surplus(1), slots.close_surplus(1)), (1, 0));
        assert!(!plain.is_cancelled());
    }
}
