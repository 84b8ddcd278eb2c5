//! Resolves host names without making connections depend on a fast or working name server.
//!
//! Every call starts a lookup or shares one in progress, so a name that moves is noticed at once. A lookup outlives
//! its caller, and its result serves the next call.
//!
//! Invariants:
//! - A name keeps its last good addresses while lookups fail or hang.
//! - `getaddrinfo` cannot be cancelled, so it runs on at most [`THREADS_MAX`] threads of its own. On tokio's blocking
//!   pool it would delay storage work and the runtime's shutdown.

use std::collections::HashMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io, thread};

use jangbu_boxed::boxed;
use jangbu_panics::sync::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// Lookups in progress, over all names.
const THREADS_MAX: usize = 64;
/// Lookups in progress for one name.
const THREADS_PER_NAME_MAX: usize = 3;
/// A lookup that takes longer may be stuck, so another one is started beside it.
const STUCK: Duration = Duration::from_secs(10);
/// How long a lookup is awaited when earlier addresses are known.
const FRESH_WAIT: Duration = Duration::from_millis(50);
/// Names remembered; the least recently resolved one is evicted.
const NAMES_MAX: usize = 1024;
/// Addresses kept per name.
const ADDRESSES_MAX: usize = 16;

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// A cache in front of a blocking lookup function. Clones share it.
#[derive(Clone)]
pub struct Resolver {
    lookup: Arc<Lookup>,
    names: Arc<Mutex<HashMap<String, Name>>>,
}

struct Name {
    /// From the last successful lookup. Their ports are meaningless.
    addresses: Vec<SocketAddr>,
    /// The address that last led to a connection.
    preferred: Option<SocketAddr>,
    /// Why the last lookup failed.
    error: Option<String>,
    threads: usize,
    /// When the newest lookup began.
    started: Instant,
    finished: watch::Sender<()>,
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolver").finish_non_exhaustive()
    }
}

impl Default for Resolver {
    /// Uses the system's resolver.
    fn default() -> Self {
        Self::new(|host| Ok((host, 0).to_socket_addrs()?.collect()))
    }
}

impl Resolver {
    pub(super) fn new(
        lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        Self { lookup: Arc::new(lookup), names: Arc::default() }
    }

    /// The addresses of `host`, the preferred one first. The caller sets their port.
    ///
    /// # Errors
    /// When the name was never resolved, and its lookup fails or takes longer than `wait`.
    #[boxed]
    pub async fn resolve(&self, host: &str, wait: Duration) -> io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = host.parse() {
            return Ok(vec![SocketAddr::new(ip, 0)]);
        }
        let (mut finished, deadline) = self.refresh(host, wait);
        let _ = timeout_at(deadline, finished.changed()).await;
        let names = self.names.lock();
        let name = names.get(host);
        let Some(name) = name.filter(|name| !name.addresses.is_empty()) else {
            let error = name.and_then(|name| name.error.as_deref());
            return Err(io::Error::other(error.unwrap_or("name resolution is still in progress")));
        };
        let mut addresses = name.addresses.clone();
        let preferred = name.preferred.map(|address| address.ip());
        addresses.sort_by_key(|address| Some(address.ip()) != preferred);
        Ok(addresses)
    }

    /// Puts `address` first among the addresses of `host` from now on.
    pub(super) fn prefer(&self, host: &str, address: SocketAddr) {
        if let Some(name) = self.names.lock().get_mut(host) {
            name.preferred = Some(address);
        }
    }

    /// Starts a lookup if one is due. Returns the signal of its end, and until when to wait for that.
    fn refresh(&self, host: &str, wait: Duration) -> (watch::Receiver<()>, Instant) {
        let now = Instant::now();
        let mut names = self.names.lock();
        if names.len() >= NAMES_MAX && !names.contains_key(host) {
            evict(&mut names);
        }
        let threads: usize = names.values().map(|name| name.threads).sum();
        let name = names.entry(host.to_owned()).or_insert_with(|| Name {
            addresses: Vec::new(),
            preferred: None,
            error: None,
            threads: 0,
            started: now,
            finished: watch::Sender::new(()),
        });
        let is_stuck = name.threads < THREADS_PER_NAME_MAX && now >= name.started + STUCK;
        let starts = threads < THREADS_MAX && (name.threads == 0 || is_stuck);
        if starts {
            (name.threads, name.started) = (name.threads + 1, now);
        }
        let deadline =
            if name.addresses.is_empty() { now + wait } else { name.started + FRESH_WAIT };
        let finished = name.finished.subscribe();
        drop(names);
        if starts {
            self.spawn(host);
        }
        (finished, deadline)
    }

    fn spawn(&self, host: &str) {
        let (resolver, name) = (self.clone(), host.to_owned());
        let look_up = move || resolver.finish(&name, (resolver.lookup)(&name));
        if let Err(error) = thread::Builder::new().name("resolver".to_owned()).spawn(look_up) {
            self.finish(host, Err(error));
        }
    }

    fn finish(&self, host: &str, result: io::Result<Vec<SocketAddr>>) {
        let mut names = self.names.lock();
        let Some(name) = names.get_mut(host) else { return };
        name.threads -= 1;
        match result {
            Ok(found) if found.is_empty() => name.error = Some("the name has no address".into()),
            Ok(mut found) => {
                found.truncate(ADDRESSES_MAX);
                (name.addresses, name.error) = (found, None);
            }
            Err(error) => name.error = Some(error.to_string()),
        }
        name.finished.send_replace(());
    }
}

fn evict(names: &mut HashMap<String, Name>) {
    let idle = names.iter().filter(|(_, name)| name.threads == 0);
    if let Some(host) = idle.min_by_key(|(_, name)| name.started).map(|(host, _)| host.clone()) {
        names.remove(&host);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);
    type Found = io::Result<Vec<SocketAddr>>;

    /// A resolver whose lookups block until the test sends their result.
    fn scripted() -> (Resolver, mpsc::Sender<Found>) {
        let (results, receiver) = mpsc::channel::<Found>();
        let receiver = Mutex::new(receiver);
        (Resolver::new(move |_| receiver.lock().recv().map_err(io::Error::other)?), results)
    }

    fn address(last: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, last], 0))
    }

    fn threads(resolver: &Resolver) -> usize {
        resolver.names.lock().values().map(|name| name.threads).sum()
    }

    /// Ends the lookup of "a" that is in progress.
    async fn complete(resolver: &Resolver, results: &mpsc::Sender<Found>, result: Found) {
        let mut finished = resolver.names.lock()["a"].finished.subscribe();
        results.send(result).unwrap();
        finished.changed().await.unwrap();
    }

    #[tokio::test]
    async fn a_name_keeps_its_last_good_addresses_until_a_lookup_finds_others() {
        let (resolver, results) = scripted();
        assert!(resolver.resolve("a", Duration::ZERO).await.is_err());
        complete(&resolver, &results, Ok(vec![address(1)])).await;
        for failure in [Err(io::Error::other("SERVFAIL")), Ok(Vec::new())] {
            assert_eq!(resolver.resolve("a", LONG).await.unwrap(), [address(1)]);
            complete(&resolver, &results, failure).await;
        }
        assert_eq!(resolver.resolve("a", LONG).await.unwrap(), [address(1)]);
        complete(&resolver, &results, Ok(vec![address(2), address(3)])).await;
        resolver.prefer("a", address(3));
        assert_eq!(resolver.resolve("a", LONG).await.unwrap(), [address(3), address(2)]);
    }

    #[tokio::test(start_paused = true)]
    async fn lookups_that_hang_take_a_bounded_number_of_threads() {
        let (resolver, _results) = scripted();
        for _ in 0..5 {
            assert!(resolver.resolve("a", Duration::from_secs(1)).await.is_err());
        }
        assert_eq!(threads(&resolver), 1);
        for _ in 0..5 {
            assert!(resolver.resolve("a", STUCK).await.is_err());
        }
        assert_eq!(threads(&resolver), THREADS_PER_NAME_MAX);
        for number in 0..NAMES_MAX + 10 {
            drop(resolver.refresh(&format!("host-{number}"), LONG));
        }
        assert_eq!((threads(&resolver), resolver.names.lock().len()), (THREADS_MAX, NAMES_MAX));
        assert_eq!(resolver.resolve("127.0.0.7", LONG).await.unwrap(), [address(7)]);
    }
}
