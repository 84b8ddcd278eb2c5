//! Client quotas on bytes, thread time, partition mutations and new connections (KIP-13, KIP-124, KIP-599, KIP-612).
//!
//! A client over its quota is told so (`throttle_time_ms`, KIP-219), and its connection is muted for that time. Produced bytes and
//! thread time are already spent by then; the other quotas also refuse work (`quotas/account.rs`). Each node counts separately.
//!
//! Invariants:
//! - Where no quota is set nothing is measured.
//! - What is kept is bounded: clients that do nothing for a window are forgotten, and beyond [`CLIENTS_MAX`] new ones share one measure.
//!
//! Not here: which quota holds for whom (`quotas/table.rs`), the measure (`quotas/rate.rs`), muting (`connection.rs`).

mod account;
mod bucket;
mod rate;
mod table;

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use jangbu_panics::sync::Mutex;

pub use account::Account;
pub use table::{Entity, Name, Scope, Table};

use crate::resources::metrics::Counter;
use bucket::Bucket;
use rate::Rate;

/// Clients that are measured at the same time.
const CLIENTS_MAX: usize = 10_000;
/// A search for idle clients visits them all, so it must not run for each request of one that found no place.
const SWEEP_INTERVAL_MS: u64 = 100;

/// What is limited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    /// Bytes of produce requests a second.
    Produce,
    /// Bytes of fetched records a second.
    Fetch,
    /// Time of a thread, in percent.
    Request,
    /// Partitions created or deleted per second.
    Mutation,
    /// New connections per second.
    Connection,
}

impl Kind {
    /// All, with the labels of their metrics.
    pub const ALL: [(Self, &'static str); 5] = [
        (Self::Produce, "produce"),
        (Self::Fetch, "fetch"),
        (Self::Request, "request"),
        (Self::Mutation, "mutation"),
        (Self::Connection, "connection"),
    ];

    /// The name of the quota.
    pub fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::Mutation => "controller_mutation_rate",
            Self::Connection => "connection_creation_rate",
        }
    }

    /// The kind of a quota's name.
    pub fn of_key(key: &str) -> Option<Self> {
        Self::ALL.into_iter().map(|(kind, _)| kind).find(|kind| kind.key() == key)
    }

    /// How many seconds of its quota an idle client may use at once, as in Kafka.
    fn burst_s(self) -> f64 {
        if self == Self::Mutation { 11.0 } else { 10.0 }
    }

    /// The debt, in seconds, up to which work is admitted. Within it, clients take turns.
    fn overdraft_s(self) -> f64 {
        match self {
            Self::Fetch => 2.0,
            Self::Connection => 1.0,
            Self::Produce | Self::Request | Self::Mutation => 0.0,
        }
    }

    fn pause_max(self) -> Duration {
        match self {
            Self::Request | Self::Connection => Duration::from_secs(1),
            // Well below the clients' request timeout. A longer debt refuses the next fetch too.
            Self::Fetch => Duration::from_secs(10),
            Self::Produce | Self::Mutation => Duration::MAX,
        }
    }
}

/// Whom a request is charged to.
#[derive(Debug, Clone, Copy)]
pub struct Client<'a> {
    /// The principal's name, without `User:`.
    pub user: &'a str,
    /// The client id of the request.
    pub id: &'a str,
}

/// What clients have taken of late.
#[derive(Debug)]
pub struct Quotas {
    begun: Instant,
    clients: Mutex<Measures<Rate>>,
    buckets: Mutex<Measures<Bucket>>,
    throttled: [(Counter, Counter); Kind::ALL.len()],
}

impl Default for Quotas {
    fn default() -> Self {
        Self {
            begun: Instant::now(),
            clients: Mutex::default(),
            buckets: Mutex::default(),
            throttled: std::array::from_fn(|_| Default::default()),
        }
    }
}

impl Quotas {
    /// The account of a client's fetches or mutations, if it has that quota.
    pub fn of_client(&self, table: &Table, kind: Kind, client: Client<'_>) -> Option<Account<'_>> {
        let (limit, scope) = table.find(kind, client.user, client.id)?;
        Some(Account { quotas: self, kind, scope: scope.shortened(), limit, refusals: 0 })
    }

    /// The account of the new connections from a canonical address, if it has a quota.
    pub fn of_address(&self, table: &Table, address: IpAddr) -> Option<Account<'_>> {
        let (limit, scope) = (table.find_address(address)?, Scope::Address(address));
        Some(Account { quotas: self, kind: Kind::Connection, scope, limit, refusals: 0 })
    }

    /// The account of all new connections, at `limit` per second.
    pub fn of_node(&self, limit: f64) -> Account<'_> {
        Account { quotas: self, kind: Kind::Connection, scope: Scope::Node, limit, refusals: 0 }
    }

    /// Records produced bytes or thread time, and returns the throttle time.
    pub fn charge(&self, table: &Table, kind: Kind, client: Client<'_>, amount: f64) -> Duration {
        self.count(kind, self.charge_at(table, kind, client, amount, self.now_ms()))
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Adds a throttle time to the metrics, and returns it.
    fn count(&self, kind: Kind, pause: Duration) -> Duration {
        if !pause.is_zero() {
            let (count, nanos) = &self.throttled[kind as usize];
            count.add(1);
            nanos.add(u64::try_from(pause.as_nanos()).unwrap_or(u64::MAX));
        }
        pause
    }

    /// [`Self::charge`] at a time in milliseconds since some moment.
    fn charge_at(
        &self,
        table: &Table,
        kind: Kind,
        client: Client<'_>,
        amount: f64,
        now_ms: u64,
    ) -> Duration {
        let Some((limit, scope)) = table.find(kind, client.user, client.id) else {
            return Duration::ZERO;
        };
        let mut clients = self.clients.lock();
        let rate = clients.of((kind, scope.shortened()), now_ms, |rate| rate.is_idle(now_ms));
        rate.record(amount, now_ms);
        Duration::from_millis(rate.pause_ms(limit, now_ms)).min(kind.pause_max())
    }

    /// How often, and for how long in nanoseconds, clients were told to rest.
    pub fn throttled(&self, kind: Kind) -> (u64, u64) {
        let (count, nanos) = &self.throttled[kind as usize];
        (count.get(), nanos.get())
    }
}

/// What a response says about a pause.
pub fn throttle_ms(pause: Duration) -> i32 {
    i32::try_from(pause.as_millis()).unwrap_or(i32::MAX)
}

/// Bytes, as an amount.
#[expect(
    clippy::cast_precision_loss,
    reason = "a request has fewer bytes than a double tells apart"
)]
pub fn as_number(bytes: usize) -> f64 {
    bytes as f64
}

/// A number of bytes, or `most` if that is less.
#[expect(clippy::cast_possible_truncation, reason = "it saturates")]
pub fn at_most(bytes: i32, most: f64) -> i32 {
    bytes.min(most as i32)
}

/// A bounded set of measures.
#[derive(Debug, Default)]
struct Measures<T> {
    by_scope: HashMap<(Kind, Scope), T>,
    next_sweep_ms: u64,
}

impl<T: Default> Measures<T> {
    /// The measure that a client is counted in: its own, or a shared one if the set is full.
    fn of(&mut self, wanted: (Kind, Scope), now_ms: u64, is_idle: impl Fn(&T) -> bool) -> &mut T {
        let fits = |measures: &HashMap<_, _>| {
            measures.len() < CLIENTS_MAX
                || wanted.1 == Scope::Node
                || measures.contains_key(&wanted)
        };
        if !fits(&self.by_scope) && now_ms >= self.next_sweep_ms {
            self.next_sweep_ms = now_ms + SWEEP_INTERVAL_MS;
            self.by_scope.retain(|_, usage| !is_idle(usage));
        }
        let key = if fits(&self.by_scope) { wanted } else { (wanted.0, Scope::default()) };
        self.by_scope.entry(key).or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{CLIENTS_MAX, Client, Entity, Kind, Name, Quotas, Table};

    fn anonymous(id: &str) -> Client<'_> {
        Client { user: "ANONYMOUS", id }
    }

    fn every_client(kind: Kind, limit: f64) -> Table {
        let mut table = Table::default();
        let entity = Entity { user: None, client: Some(Name::Default), ip: None };
        table.set(entity, kind, Some(limit));
        table
    }

    #[test]
    fn a_client_within_its_quota_does_not_rest_and_one_beyond_it_does() {
        let (quotas, table) = (Quotas::default(), every_client(Kind::Produce, 1_000.0));
        let charge =
            |client, bytes| quotas.charge_at(&table, Kind::Produce, anonymous(client), bytes, 0);
        assert_eq!(
            charge("a", 10_000.0),
            Duration::ZERO,
            "ten seconds of bytes fit a window of ten"
        );
        assert_eq!(charge("a", 5_000.0), Duration::from_secs(5));
        assert_eq!(charge("b", 10_000.0), Duration::ZERO, "each client has its own");
        assert_eq!(quotas.charge_at(&table, Kind::Fetch, anonymous("a"), 1e9, 0), Duration::ZERO);
    }

    #[test]
    fn a_default_user_quota_is_shared_by_the_clients_of_one_user_only() {
        let (quotas, mut table) = (Quotas::default(), Table::default());
        table.set(
            Entity { user: Some(Name::Default), client: None, ip: None },
            Kind::Produce,
            Some(1_000.0),
        );
        let charge =
            |user, id| quotas.charge_at(&table, Kind::Produce, Client { user, id }, 10_000.0, 0);
        assert_eq!(charge("alice", "a"), Duration::ZERO);
        assert_eq!(charge("bob", "a"), Duration::ZERO);
        assert_eq!(charge("alice", "b"), Duration::from_secs(10));
    }

    #[test]
    fn a_request_that_takes_long_mutes_for_a_second_at_most() {
        let (quotas, table) = (Quotas::default(), every_client(Kind::Request, 1.0));
        let pause = quotas.charge_at(&table, Kind::Request, anonymous("a"), 1e6, 0);
        assert_eq!(pause, Duration::from_secs(1));
    }

    #[test]
    fn a_long_name_is_not_kept_whole() {
        let (quotas, table) = (Quotas::default(), every_client(Kind::Produce, 1_000.0));
        for end in ["a", "b"] {
            let client = "\u{1f980}".repeat(8_000) + end;
            quotas.charge_at(&table, Kind::Produce, anonymous(&client), 10_000.0, 0);
        }
        assert_eq!(quotas.clients.lock().by_scope.len(), 1, "they share a measure");
        let pause =
            quotas.charge_at(&table, Kind::Produce, anonymous(&"\u{1f980}".repeat(100)), 1.0, 0);
        assert!(pause >= std::time::Duration::from_secs(10));
    }

    #[test]
    fn however_many_clients_come_what_is_kept_is_bounded_and_each_is_held_to_the_quota() {
        let (quotas, table) = (Quotas::default(), every_client(Kind::Produce, 1_000.0));
        for client in 0..2 * CLIENTS_MAX {
            quotas.charge_at(&table, Kind::Produce, anonymous(&client.to_string()), 10.0, 0);
        }
        assert!(quotas.clients.lock().by_scope.len() <= CLIENTS_MAX + 1);
        let pause = quotas.charge_at(&table, Kind::Produce, anonymous("one more"), 1.0, 0);
        assert!(pause > Duration::ZERO, "they share what is left");
        let later = quotas.charge_at(&table, Kind::Produce, anonymous("another"), 1.0, 60_000);
        assert_eq!((later, quotas.clients.lock().by_scope.len()), (Duration::ZERO, 1));
    }
}
