//! Decides whether clients keep waiting on this node while its peers are silent.
//!
//! Paused peers elect no leader, so producers should wait: an error makes them resend batches that are in the log already. Peers
//! behind a network partition do elect one, and clients should find it soon. The kernel accepts connections for a paused process,
//! but only a running one closes them.
//!
//! Not here: who leads (`leadership.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::Broker;
use jangbu_replication::partition::Partition;

/// A node that is silent for longer counts as lost.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long a node whose port is closed has to restart. A firewall that rejects connections looks the same.
const RESTART: Duration = Duration::from_secs(2);
/// How long a process that has just resumed has to reconnect.
const RESUME: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(1));
const LOOK: Duration = Duration::from_secs(1);

/// Whether a majority of the partition's voters is alive or only paused.
pub fn may_regain_majority(broker: &Broker, partition: &Partition) -> bool {
    let (lost, voters) = lost_voters(broker, partition);
    2 * lost < voters
}

/// Whether the voters that this node has lost could elect a leader by themselves.
pub fn may_be_deposed(broker: &Broker, partition: &Partition) -> bool {
    let (lost, voters) = lost_voters(broker, partition);
    2 * lost > voters
}

fn lost_voters(broker: &Broker, partition: &Partition) -> (usize, usize) {
    let (voters, lost) = (partition.members().voters, broker.lost_nodes.read());
    (voters.iter().filter(|voter| lost.contains(&voter.broker())).count(), voters.len())
}

/// Probes each silent node, and disconnects the clients when a majority of the metadata voters is lost.
pub(super) async fn run(broker: &Broker) {
    let (mut states, mut was_connected) = (broker.peers.states(), false);
    let (mut probes, mut probed) = (FuturesUnordered::new(), BTreeMap::new());
    loop {
        let known = states.borrow_and_update().clone();
        let silent: BTreeSet<i32> = known.keys().copied().filter(|id| !known[id].alive).collect();
        broker.lost_nodes.write().retain(|node| silent.contains(node));
        probed.retain(|node, _| silent.contains(node));
        for node in &silent {
            probed.entry(*node).or_insert_with(|| {
                let token = CancellationToken::new();
                probes.push(token.clone().run_until_cancelled_owned(until_lost(broker, *node)));
                token.drop_guard()
            });
        }
        let voters = broker.controller.voters();
        let is_minority = |nodes: &BTreeSet<i32>| {
            2 * voters.iter().filter(|voter| nodes.contains(voter)).count() < voters.len()
        };
        let leads_any = || broker.replicas.all().iter().any(|partition| partition.leads());
        let is_connected = is_minority(&silent)
            || (was_connected && is_minority(&broker.lost_nodes.read()) && leads_any());
        if is_connected != was_connected {
            broker.isolated.store(!is_connected, Ordering::Release);
        }
        if was_connected && !is_connected {
            jangbu_log::warn!(
                "a majority of metadata voters is unreachable; disconnecting clients so that \
                 they try other brokers"
            );
            broker.send_clients_away();
        }
        was_connected = is_connected;
        tokio::select! {
            biased;
            Some(lost) = probes.next() => broker.lost_nodes.write().extend(lost),
            _ = states.changed() => {}
            () = sleep(LOOK) => {}
        }
    }
}

/// Returns `node` when it no longer counts as paused. Each port is tried once, since a paused process has a short accept queue.
async fn until_lost(broker: &Broker, node: i32) -> i32 {
    let Some(other) = broker.controller.image().brokers.get(&node).cloned() else { return node };
    let probe = async {
        match timeout(LOOK, broker.peers.connect(&other.peer)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                return sleep(RESTART).await;
            }
            _ => return,
        }
        // A proxy may have accepted for it.
        let (begun, address) = (Instant::now(), format!("{}:{}", other.host, other.port));
        let Ok(mut stream) = broker.peers.connect(&address).await else {
            return std::future::pending().await;
        };
        let _ = (stream.shutdown().await, stream.read_u8().await);
        sleep(begun.elapsed().clamp(RESUME.0, RESUME.1)).await;
    };
    let _ = timeout(PAUSE_MAX, probe).await;
    jangbu_log::debug!(node, "treating the unresponsive node as failed rather than paused");
    node
}
