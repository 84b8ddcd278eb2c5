//! Accepts client connections, a bounded number at a time.
//!
//! The bound is `connections_max`, or the descriptors that storage and peers leave if those are fewer. Storage needs more of
//! them as data grows; the newest connections are then closed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::api::kafka::connection;
use crate::api::kafka::starting::Starting;
use crate::broker::Broker;
use crate::coordinator::Coordinators;
use crate::resources::descriptors::Descriptors;

/// After a failed accept (out of file descriptors, say), wait this long before the next.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How often the bound is checked while no client connects.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Refused connections are logged at most this often; a metric counts all of them.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// The open connections by order of arrival, with the token that closes each.
type Open = Arc<Mutex<BTreeMap<u64, CancellationToken>>>;

/// A connection's entry in [`Open`], removed on drop.
struct Slot {
    id: u64,
    open: Open,
    broker: Arc<Broker>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.open.lock().remove(&self.id);
        self.broker.metrics.connections_open.subtract(1);
    }
}

struct Acceptor {
    broker: Arc<Broker>,
    coordinators: Arc<Coordinators>,
    tasks: TaskTracker,
    has_peers: bool,
    open: Open,
    next_id: u64,
    warned: Option<Instant>,
}

/// Accepts until the node drains; connections run as tasks of `tasks`.
pub(crate) async fn run(
    broker: Arc<Broker>,
    coordinators: Arc<Coordinators>,
    port: Starting,
    tasks: TaskTracker,
    has_peers: bool,
) {
    let Some((listener, waiting)) = port.finish().await else { return };
    let (draining, open) = (broker.draining.clone(), Open::default());
    let mut acceptor =
        Acceptor { broker, coordinators, tasks, has_peers, open, next_id: 0, warned: None };
    acceptor.log_bound();
    for (stream, peer) in waiting {
        acceptor.admit(stream, peer);
    }
    loop {
        acceptor.close_surplus();
        let accepted = tokio::select! {
            () = draining.cancelled() => return,
            () = tokio::time::sleep(CHECK_EVERY) => continue,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, peer)) => acceptor.admit(stream, peer),
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Acceptor {
    fn bound(&self) -> usize {
        let left =
            Descriptors::of_process().clients(self.broker.engine.descriptors(), self.has_peers);
        left.min(self.broker.config.connections_max)
    }

    fn log_bound(&self) {
        let (bound, wanted) = (self.bound(), self.broker.config.connections_max);
        if bound < wanted {
            let limit = Descriptors::of_process().limit;
            tracing::warn!(
                "the open files limit of {limit} allows {bound} client connections, fewer than \
                 connections_max ({wanted}); raise it with `ulimit -n` or LimitNOFILE"
            );
        }
    }

    fn close_surplus(&self) {
        let bound = self.bound();
        self.broker.metrics.connections_limit.set(bound as u64);
        let open = self.open.lock();
        for close in open.values().rev().take(open.len().saturating_sub(bound)) {
            if !close.is_cancelled() {
                tracing::warn!(
                    bound,
                    "closing a client connection to free a file descriptor for storage"
                );
                close.cancel();
            }
        }
    }

    fn admit(&mut self, stream: TcpStream, peer: SocketAddr) {
        let (bound, broker) = (self.bound(), Arc::clone(&self.broker));
        if self.open.lock().len() >= bound {
            broker.metrics.connections_refused.add(1);
            if self.warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
                self.warned = Some(Instant::now());
                tracing::warn!(%peer, "connection refused: the limit of {bound} client connections is reached");
            }
            return;
        }
        broker.metrics.connections_accepted.add(1);
        broker.metrics.connections_open.add(1);
        let (id, close) = (self.next_id, broker.clients().child_token());
        self.next_id += 1;
        self.open.lock().insert(id, close.clone());
        let coordinators = Arc::clone(&self.coordinators);
        let slot = Slot { id, open: Arc::clone(&self.open), broker: Arc::clone(&broker) };
        self.tasks.spawn(async move {
            connection::serve(broker, coordinators, stream, peer, close).await;
            drop(slot);
        });
    }
}
