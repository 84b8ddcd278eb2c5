//! Keeps a node from serving after the cluster was recovered without it, while its own recovery is incomplete, or if another
//! data directory or process has its id. A node whose directory is an older copy restarts, and then rejoins.
//!
//! Invariants:
//! - A node contacts every peer it knows before it votes, so a reachable survivor stops even an old majority.
//! - A node that has learned of a recovery remembers it across restarts, until an operator unfences it.
//! - A recovered copy does not start while a majority of its original refuses it.
//!
//! Not here: refusing connections (`server/replication/src/peer/lineage.rs`).

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_engine::Engine;
use tokio_util::sync::CancellationToken;

use super::cluster::{Cluster, Directory};
use super::error::Error;
use super::opened::Opened;
use jangbu_base::platform::spawn_blocking;
use jangbu_replication::peer::{self, Peers, Request, Response, lineage};

/// Node value: the surveys of a recovery that has begun; empty once it is complete.
pub(super) const PENDING: &str = "recovery.pending";
/// Node value: the id of the cluster that has superseded this node.
pub(super) const SUCCESSOR: &str = "cluster.successor";

/// How long a starting node waits for an unresponsive peer. One that responds later still stops it.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(1);

const SUPERSEDED: &str = "the cluster was recovered from a lost majority without this node. Keep its \
    data directory, which may hold the only copy of some records. If the recovery was a mistake or \
    a drill, stop the recovered brokers, run `jangbu cluster recover --unfence --data DIR`, and \
    start this node again. If the recovery lists it as a survivor, run that recovery on it. \
    Otherwise move the directory aside, and start with a new one, and with --join HOST:PORT if its ID is refused";

/// Checks what the data directory says about recoveries.
///
/// # Errors
/// [`Error::Start`] if the node must not start, [`Error::Engine`].
pub(super) fn check(engine: &Engine, directory: &Directory) -> Result<(), Error> {
    if engine.node_value(PENDING)?.is_some_and(|pending| !pending.is_empty()) {
        let text = "the recovery of this data directory was interrupted; run `jangbu cluster \
                    recover` again to complete it";
        return Err(Error::Start(text.to_owned()));
    }
    let cluster_id = directory.cluster_id()?.unwrap_or_default();
    match is_superseded(engine.node_value(SUCCESSOR)?, &cluster_id) {
        true => Err(Error::Start(SUPERSEDED.to_owned())),
        false => Ok(()),
    }
}

/// Whether the stored [`SUCCESSOR`] applies. It does not once the node itself has been recovered.
pub(super) fn is_superseded(successor: Option<Vec<u8>>, cluster_id: &str) -> bool {
    successor.is_some_and(|id| lineage::supersedes(&String::from_utf8_lossy(&id), cluster_id))
}

/// Contacts the known peers, and then runs `start`.
///
/// # Errors
/// Those of `start`, or [`Error::Start`] if a peer belongs to a recovered cluster.
pub(super) async fn guard<T>(
    opened: &Opened,
    start: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let (cluster, peers) = (&opened.cluster, &opened.cluster.peers);
    let mut addresses = cluster.directory.nodes()?.unwrap_or_default();
    // A copy of a data directory differs from the original only in its address.
    if let Some(last) =
        addresses.get(&cluster.own().node).filter(|last| **last != cluster.own().peer)
        && let Err(peer::Error::Refused { reason, .. }) =
            peers.ask(last, Request::Ping(Default::default()), STARTUP_TIMEOUT).await
        && reason.starts_with(peer::DUPLICATE_ID)
    {
        let node = cluster.own().node;
        return Err(Error::Start(format!(
            "node {node} is already running at {last}; stop one of the two"
        )));
    }
    if !addresses.is_empty() {
        addresses.extend(cluster.nodes());
    }
    running(peers, addresses, STARTUP_TIMEOUT).await;
    if peers.outdated().is_cancelled() {
        // `watch` ends this start.
        std::future::pending::<()>().await;
    }
    error(peers).or(peers.refusal_as_copy().map(Error::Start)).map_or(Ok(()), Err)?;
    let started = start.await;
    error(peers).map_or(started, Err)
}

/// The other nodes at whose address a member of this node's cluster responds. A node that demands credentials counts as one,
/// since it does not say to which cluster it belongs.
pub(super) async fn running(
    peers: &Peers,
    mut addresses: BTreeMap<i32, String>,
    timeout: Duration,
) -> BTreeMap<i32, String> {
    addresses.remove(&peers.identity().node);
    let pings = addresses.into_iter().map(async |(id, address)| {
        let response = peers.ask(&address, Request::Form(Default::default()), timeout).await;
        match response {
            Ok(Response::Formed(formed)) if formed.cluster_id.is_empty() => None,
            Ok(_) => Some((id, address)),
            Err(peer::Error::Refused { reason, .. }) if reason == peer::AUTHENTICATION_REQUIRED => {
                Some((id, address))
            }
            Err(_) => None,
        }
    });
    join_all(pings).await.into_iter().flatten().collect()
}

/// The error for a node that has been superseded since it started.
pub(super) fn error(peers: &Peers) -> Option<Error> {
    if peers.replaced().is_cancelled() {
        return Some(Error::OtherDirectory { node: peers.identity().node });
    }
    let superseded = peers.successor().borrow().is_some();
    superseded.then(|| Error::Start(SUPERSEDED.to_owned()))
}

/// Fails the node as soon as a peer shows that it has been superseded, or that its directory is outdated.
pub(super) async fn watch(
    engine: Engine,
    cluster: Arc<Cluster>,
    draining: CancellationToken,
    failed: CancellationToken,
) {
    let peers = &cluster.peers;
    let mut successor = peers.successor();
    let seen = async { successor.wait_for(Option::is_some).await.ok().and_then(|id| id.clone()) };
    let id = tokio::select! {
        biased;
        Some(id) = seen => id,
        () = peers.replaced().cancelled() => {
            jangbu_log::error!("{}; exiting", Error::OtherDirectory { node: peers.identity().node });
            return failed.cancel();
        }
        () = peers.outdated().cancelled() => {
            rejoin(&cluster).await;
            return failed.cancel();
        }
        () = draining.cancelled() => return,
    };
    jangbu_log::error!("{SUPERSEDED}; exiting");
    let storing = move || engine.set_node_value(SUCCESSOR, id.as_bytes());
    if let Ok(Err(error)) = spawn_blocking(storing).await {
        jangbu_log::warn!(%error, "failed to record the recovery in the data directory");
    }
    failed.cancel();
}

/// Stops all replication, and makes the next start a rejoin.
async fn rejoin(cluster: &Cluster) {
    cluster.peers.withdraw();
    jangbu_log::warn!(
        "another node has seen this node in a later state, so the data directory is a restored \
         snapshot or has a clone; restarting to rejoin the cluster"
    );
    let directory = cluster.directory.clone();
    match spawn_blocking(move || directory.mark_outdated()).await {
        Ok(Ok(())) => cluster.restart.cancel(),
        Ok(Err(error)) => jangbu_log::error!(%error, "failed to mark the data directory; exiting"),
        Err(_) => {}
    }
}
