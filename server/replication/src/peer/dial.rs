//! Opens TCP connections to a node that may have several names, each with several addresses.
//!
//! Attempts are staggered as in RFC 8305, so an address that drops packets delays the next one by [`STAGGER`] only.
//!
//! Not here: the handshake (`connect.rs`). Handshakes must not race, because a lane's newest connection replaces the others.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, sleep_until, timeout};

use super::Settings;
use super::resolver::Resolver;
use jangbu_base::config::parse_host_port;
use jangbu_base::platform::net::TcpStream;

/// Between the starts of two attempts, unless the first one fails sooner.
const STAGGER: Duration = Duration::from_millis(100);

/// One address of a `host:port`.
struct Target {
    name: String,
    host: String,
    address: SocketAddr,
}

/// Operations in progress, each with what it is about.
type Pending<K, T> = FuturesUnordered<BoxFuture<'static, (K, io::Result<T>)>>;

/// One round over all addresses of a node.
pub(super) struct Dial {
    resolver: Resolver,
    connect_max: Duration,
    resolving: Pending<String, Vec<Target>>,
    queue: VecDeque<Target>,
    connecting: Pending<Target, TcpStream>,
    seen: Vec<SocketAddr>,
    next_start: Instant,
    /// Where the connection that was returned last leads.
    last: Option<Target>,
    error: Option<io::Error>,
}

impl Dial {
    /// `names` are `host:port`, the most likely one first. One that was never resolved is awaited for `resolve_max`.
    pub(super) fn new(settings: &Settings, names: Vec<String>, resolve_max: Duration) -> Self {
        let (resolver, connect_max) = (settings.resolver.clone(), settings.connect_max);
        let resolving = Pending::new();
        for name in names {
            let resolver = resolver.clone();
            resolving.push(Box::pin(async move {
                let targets = targets(&resolver, &name, resolve_max).await;
                (name, targets)
            }));
        }
        Self {
            resolver,
            connect_max,
            resolving,
            queue: VecDeque::new(),
            connecting: Pending::new(),
            seen: Vec::new(),
            next_start: Instant::now(),
            last: None,
            error: None,
        }
    }

    /// The next connection that is established; `None` when every address was tried. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<TcpStream> {
        loop {
            if self.connecting.is_empty() {
                self.start();
            }
            if self.connecting.is_empty() && self.resolving.is_empty() {
                return None;
            }
            tokio::select! {
                biased;
                Some((target, connected)) = self.connecting.next() => match connected {
                    Ok(stream) => {
                        self.last = Some(target);
                        return Some(stream);
                    }
                    Err(error) => {
                        self.fail(&target.name, &error);
                        self.start();
                    }
                },
                Some((name, resolved)) = self.resolving.next() => match resolved {
                    Ok(targets) => self.enqueue(targets),
                    Err(error) => self.fail(&name, &error),
                },
                () = sleep_until(self.next_start), if !self.queue.is_empty() => self.start(),
            }
        }
    }

    /// The last connection reached the right node: later rounds try its address first.
    pub(super) fn confirm(self) {
        if let Some(target) = &self.last {
            self.resolver.prefer(&target.host, target.address);
        }
    }

    /// Why there is no connection. A refusal takes precedence, since it shows that the host is up.
    pub(super) fn into_error(self) -> io::Error {
        self.error.unwrap_or_else(|| io::Error::other("no address is known"))
    }

    fn enqueue(&mut self, targets: Vec<Target>) {
        for target in targets {
            if !self.seen.contains(&target.address) {
                self.seen.push(target.address);
                self.queue.push_back(target);
            }
        }
    }

    fn start(&mut self) {
        let Some(target) = self.queue.pop_front() else { return };
        let limit = self.connect_max;
        self.next_start = Instant::now() + STAGGER;
        self.connecting.push(Box::pin(async move {
            let connected = timeout(limit, TcpStream::connect(target.address)).await;
            let late =
                |_| Err(io::Error::new(ErrorKind::TimedOut, format!("timed out after {limit:?}")));
            (target, connected.unwrap_or_else(late))
        }));
    }

    fn fail(&mut self, name: &str, error: &io::Error) {
        let is_refusal = |error: &io::Error| error.kind() == ErrorKind::ConnectionRefused;
        if self.error.as_ref().is_none_or(|first| is_refusal(error) && !is_refusal(first)) {
            let text = format!("connecting to {name} failed: {error}");
            self.error = Some(io::Error::new(error.kind(), text));
        }
    }
}

async fn targets(resolver: &Resolver, name: &str, wait: Duration) -> io::Result<Vec<Target>> {
    let (host, port) = parse_host_port(name).ok_or(ErrorKind::InvalidInput)?;
    let target = |mut address: SocketAddr| {
        address.set_port(port);
        Target { name: name.to_owned(), host: host.clone(), address }
    };
    Ok(resolver.resolve(&host, wait).await?.into_iter().map(target).collect())
}
