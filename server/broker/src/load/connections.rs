//! The clients that are connected to this node's Kafka ports, and what each has sent and received.
//!
//! Invariants:
//! - Counting costs a few atomic operations per request, on memory that only its own connection writes.
//! - A closed connection is kept only while a sample runs, and at most [`CLOSED_MAX`] of them.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI16, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use jangbu_base::protocol::Key;
use jangbu_base::resources::metrics::{Counter, bounded_label};
use jangbu_diagnostics::load::{ConnectionLoad, Load};
use jangbu_panics::sync::Mutex;
use kafka_protocol::ResponseError;
use tokio::time::Instant;

const CLOSED_MAX: usize = 10_000;
/// The steps of every rebalance, which are no errors.
const JOINING: [ResponseError; 2] =
    [ResponseError::MemberIdRequired, ResponseError::RebalanceInProgress];

/// The counters of one connection.
#[derive(Debug, Default)]
pub struct ConnectionStats {
    client_id: OnceLock<String>,
    software: OnceLock<String>,
    requests: Counter,
    bytes_in: Counter,
    bytes_out: Counter,
    errors: Counter,
    throttled_ms: Counter,
    last_api: AtomicI16,
    last_error: AtomicI16,
}

impl ConnectionStats {
    /// Counts a request. The first client id stays.
    pub fn requested(&self, key: Key, client_id: &str, bytes: usize) {
        if !client_id.is_empty() {
            self.client_id.get_or_init(|| bounded_label(client_id));
        }
        self.requests.add(1);
        self.bytes_in.add(bytes as u64);
        self.last_api.store(key.number(), Ordering::Relaxed);
    }

    /// Counts a response, and the time by which it extends the throttling of the connection.
    pub fn responded(&self, bytes: usize, errors: &[i16], throttled: Duration) {
        self.bytes_out.add(bytes as u64);
        if let Some(code) = errors.iter().find(|code| !JOINING.iter().any(|it| it.code() == **code))
        {
            self.errors.add(1);
            self.last_error.store(*code, Ordering::Relaxed);
        }
        if !throttled.is_zero() {
            self.throttled_ms.add(throttled.as_millis().try_into().unwrap_or(u64::MAX));
        }
    }

    pub fn set_software(&self, name: &str, version: &str) {
        self.software.get_or_init(|| bounded_label(&format!("{name} {version}")));
    }

    /// Requests, bytes in and bytes out.
    fn traffic(&self) -> [u64; 3] {
        [&self.requests, &self.bytes_in, &self.bytes_out].map(Counter::get)
    }
}

/// Who has connected, and where.
#[derive(Debug)]
pub struct Identity {
    pub address: SocketAddr,
    pub listener: String,
    pub principal: String,
}

#[derive(Debug)]
struct Entry {
    identity: Identity,
    opened: Instant,
    stats: Arc<ConnectionStats>,
}

/// The authenticated connections of a node, which `max.connections` bounds.
#[derive(Debug, Default)]
pub struct Connections(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    next_id: u64,
    open: BTreeMap<u64, Arc<Entry>>,
    closed: VecDeque<(u64, Arc<Entry>)>,
    watches: usize,
}

/// Keeps a connection in the list.
pub struct Registered<'a> {
    connections: &'a Connections,
    id: u64,
}

impl Drop for Registered<'_> {
    fn drop(&mut self) {
        let mut state = self.connections.0.lock();
        let Some(entry) = state.open.remove(&self.id).filter(|_| state.watches > 0) else { return };
        if state.closed.len() == CLOSED_MAX {
            state.closed.pop_front();
        }
        state.closed.push_back((self.id, entry));
    }
}

impl Connections {
    pub fn register(&self, identity: Identity, stats: Arc<ConnectionStats>) -> Registered<'_> {
        let entry = Arc::new(Entry { identity, opened: Instant::now(), stats });
        let mut state = self.0.lock();
        let id = state.next_id;
        state.next_id += 1;
        state.open.insert(id, entry);
        Registered { connections: self, id }
    }

    pub(super) fn watch(&self) -> Watch<'_> {
        let mut state = self.0.lock();
        state.watches += 1;
        let before = state.open.iter().map(|(id, entry)| (*id, entry.stats.traffic())).collect();
        Watch { connections: self, first_new_id: state.next_id, before }
    }
}

/// A sample in progress.
pub(super) struct Watch<'a> {
    connections: &'a Connections,
    first_new_id: u64,
    before: BTreeMap<u64, [u64; 3]>,
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        let mut state = self.connections.0.lock();
        state.watches -= 1;
        if state.watches == 0 {
            state.closed = VecDeque::new();
        }
    }
}

impl Watch<'_> {
    /// The connections that were open at some time of the `seconds` since it began.
    pub(super) fn report(self, broker: i32, filter: Option<&str>, seconds: f64) -> Load {
        let entries: Vec<_> = {
            let state = self.connections.0.lock();
            let open = state.open.iter().map(|(id, entry)| (*id, Arc::clone(entry), true));
            let closed = state.closed.iter().map(|(id, entry)| (*id, Arc::clone(entry), false));
            open.chain(closed).collect()
        };
        let (filter, mut load) = (filter.map(str::to_lowercase), Load::default());
        for (id, entry, open) in entries {
            let is_new = id >= self.first_new_id;
            let Some(before) = self.before.get(&id).or(is_new.then_some(&[0; 3])) else { continue };
            let row = ConnectionLoad { broker, open, ..entry.row(*before, seconds) };
            let software = row.software.as_deref().unwrap_or_default();
            let texts = [&*row.principal, &row.client_id, &row.address, software];
            if filter
                .as_ref()
                .is_none_or(|part| texts.iter().any(|it| it.to_lowercase().contains(part)))
            {
                load.connection_count += 1;
                load.opened_count += usize::from(is_new);
                load.connections.push(row);
            }
        }
        load
    }
}

impl Entry {
    fn row(&self, before: [u64; 3], seconds: f64) -> ConnectionLoad {
        let (stats, now) = (&self.stats, self.stats.traffic());
        let rate = |at: usize| now[at].saturating_sub(before[at]) as f64 / seconds;
        let [requests, bytes_in, bytes_out] = now;
        let last_api = Key::find(stats.last_api.load(Ordering::Relaxed)).filter(|_| requests > 0);
        let last_error = ResponseError::try_from_code(stats.last_error.load(Ordering::Relaxed));
        ConnectionLoad {
            listener: self.identity.listener.clone(),
            address: self.identity.address.to_string(),
            principal: self.identity.principal.clone(),
            client_id: stats.client_id.get().cloned().unwrap_or_default(),
            software: stats.software.get().cloned(),
            age_seconds: self.opened.elapsed().as_secs_f64(),
            last_api: last_api.map(|key| format!("{key:?}")),
            requests_per_second: rate(0),
            bytes_in_per_second: rate(1),
            bytes_out_per_second: rate(2),
            requests,
            bytes_in,
            bytes_out,
            errors: stats.errors.get(),
            last_error: last_error.map(|error| format!("{error:?}")),
            throttled_seconds: stats.throttled_ms.get() as f64 / 1e3,
            ..ConnectionLoad::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connect<'a>(
        all: &'a Connections,
        client_id: &str,
    ) -> (Registered<'a>, Arc<ConnectionStats>) {
        let (address, stats) = (([127, 0, 0, 1], 1).into(), Arc::new(ConnectionStats::default()));
        stats.requested(Key::GetKeys, client_id, 100);
        let identity = Identity { address, listener: String::new(), principal: String::new() };
        (all.register(identity, Arc::clone(&stats)), stats)
    }

    #[test]
    fn a_sample_has_the_connections_of_its_own_time_and_keeps_none() {
        let all = Connections::default();
        let (_kept, steady) = connect(&all, "steady");
        let earlier = all.watch();
        drop(connect(&all, "before"));
        let watch = all.watch();
        steady.requested(Key::GetKeys, "renamed", 10);
        drop(connect(&all, "brief"));
        let load = watch.report(1, None, 2.0);
        let rows =
            load.connections.iter().map(|it| (&*it.client_id, it.open, it.bytes_in_per_second));
        assert_eq!(Vec::from_iter(rows), [("steady", true, 5.0), ("brief", false, 50.0)]);
        assert_eq!((load.connection_count, load.opened_count), (2, 1));
        assert_eq!(earlier.report(1, Some("BEF"), 2.0).connection_count, 1);
        drop(connect(&all, "unobserved"));
        assert!(all.0.lock().closed.is_empty());
    }
}
