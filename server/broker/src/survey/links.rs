//! Probes this node's peer connections. One that has gone silent blocks writes although the peer responds to pings.

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout_at};

use super::{CATCH_UP, CATCH_UP_POLL};
use jangbu_replication::peer::{self, Lane, Peers, Request};

/// The peers that are down, or do not respond on the connection for entries or for votes and forwarded requests.
pub(super) async fn unreachable(peers: &Peers) -> Vec<i32> {
    let states = peers.states().borrow().clone();
    let probes = states.keys().copied().map(|node| async move {
        let (append, control) =
            tokio::join!(responds(peers, node, Lane::Append), responds(peers, node, Lane::Control));
        (!(append && control)).then_some(node)
    });
    join_all(probes).await.into_iter().flatten().collect()
}

async fn responds(peers: &Peers, node: i32, lane: Lane) -> bool {
    let deadline = Instant::now() + CATCH_UP;
    while peers.is_direct(node) && Instant::now() < deadline {
        let left = deadline.saturating_duration_since(Instant::now());
        let ping = peers.call(node, lane, Request::Ping(Default::default()), Vec::new(), left);
        match timeout_at(deadline + CATCH_UP_POLL, ping).await {
            Ok(Err(peer::Error::Timeout { .. })) => return false,
            // The connection may be about to open.
            Ok(Err(peer::Error::Unreachable { .. })) => sleep(CATCH_UP_POLL).await,
            // A call outlasts its own timeout only behind bulk data, whose progress the report checks separately.
            Ok(_) | Err(_) => return true,
        }
    }
    false
}
