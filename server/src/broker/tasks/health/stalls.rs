//! Tells a stalled node from one that this node is cut off from.
//!
//! The failure detector reports both as silent, but a leader must treat them differently. Stalled followers elect nobody, so
//! producers should wait: sending them away makes them resend batches that are already in the log. Followers behind a network
//! partition elect a new leader, and clients should find it soon. A silent node counts as stalled until one of these holds:
//!
//! - Its host does not accept a TCP connection to the peer port, which the kernel does even for a stopped process.
//! - Asked on its client port, it names a newer leader for a partition that this node leads (`stalls/metadata.rs`). This needs a
//!   PLAINTEXT listener and no ACLs: a node has no client credentials.
//! - It has been silent for [`STALL_MAX`].
//!
//! Raft's safety does not depend on any of this.

mod metadata;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use crate::broker::{Broker, Lookup};
use crate::config::security::Protocol;
use crate::controller;
use crate::replication::consensus::ReplicaId;
use crate::replication::partition::Partition;
use crate::replication::peer::Peers;

/// A node that is silent for longer counts as lost.
const STALL_MAX: Duration = Duration::from_secs(60);
/// How long a node whose port is closed has to restart. A firewall that rejects connections looks the same.
const RESTART_GRACE: Duration = Duration::from_secs(2);
/// Between two Metadata requests to a silent node.
const ASK_INTERVAL: Duration = Duration::from_millis(500);
/// Topics named in one of them.
const TOPICS_MAX: usize = 8;

/// Whether a majority of the partition's voters is alive or only stalled.
pub(crate) fn may_regain_majority(broker: &Broker, partition: &Partition) -> bool {
    let (lost, voters) = lost_voters(broker, partition);
    2 * lost < voters
}

/// Whether the voters that this node has lost could elect a leader by themselves.
pub(crate) fn may_be_deposed(broker: &Broker, partition: &Partition) -> bool {
    let (lost, voters) = lost_voters(broker, partition);
    2 * lost > voters
}

/// How many of a partition's voters are lost, and how many it has.
fn lost_voters(broker: &Broker, partition: &Partition) -> (usize, usize) {
    let voters = partition.members().voters;
    let is_lost = |voter: &&ReplicaId| broker.lost_nodes.contains(voter.broker());
    (voters.iter().filter(is_lost).count(), voters.len())
}

/// The partitions that this node leads although a majority of their voters is silent.
pub(super) fn without_majority(broker: &Broker) -> impl Iterator<Item = Arc<Partition>> {
    let partitions = broker.replicas.all().into_iter();
    partitions.filter(|partition| partition.leads() && !broker.hears_majority(partition))
}

/// Probes each node while it is silent.
pub(super) async fn run(broker: &Arc<Broker>) {
    let mut states = broker.peers.states();
    let mut probes = JoinSet::new();
    let mut probed: BTreeMap<i32, AbortHandle> = BTreeMap::new();
    loop {
        let known = Arc::clone(&states.borrow_and_update());
        let is_silent = |node: &i32| known.get(node).is_some_and(|state| !state.alive);
        broker.lost_nodes.0.send_modify(|lost| lost.retain(is_silent));
        probed.extract_if(.., |node, _| !is_silent(node)).for_each(|(_, probe)| probe.abort());
        for node in known.keys().copied().filter(is_silent) {
            probed.entry(node).or_insert_with(|| probes.spawn(probe(Arc::clone(broker), node)));
        }
        tokio::select! {
            changed = states.changed() => if changed.is_err() {
                return;
            },
            Some(ended) = probes.join_next_with_id() => {
                // An aborted probe may have ended first; its result is about an earlier silence.
                if let Ok((task, node)) = ended
                    && probed.get(&node).is_some_and(|probe| probe.id() == task)
                {
                    broker.lost_nodes.0.send_modify(|lost| lost.extend([node]));
                }
            }
        }
    }
}

/// Returns `node` when it no longer counts as stalled.
async fn probe(broker: Arc<Broker>, node: i32) -> i32 {
    let known = broker.controller.image().brokers.get(&node).cloned();
    let Some(other) = known else { return node };
    let reason = tokio::select! {
        reason = unreachable(&broker.peers, &other.peer) => reason,
        () = names_newer_leader(&broker, &other) => "it reports a newer leader",
        () = sleep(STALL_MAX) => "it has been unresponsive for too long",
    };
    tracing::debug!(node, reason, "treating the unresponsive node as failed rather than stalled");
    node
}

/// Never returns if `address` accepts a connection. It is tried once, since a stopped process has a short accept queue.
async fn unreachable(peers: &Peers, address: &str) -> &'static str {
    match peers.connect(address).await.map(drop) {
        Ok(()) => std::future::pending().await,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            sleep(RESTART_GRACE).await;
            "its peer port is closed"
        }
        _ => "its host is unreachable",
    }
}

/// Returns once `other` names a newer leader for a partition that this node leads without a majority.
async fn names_newer_leader(broker: &Broker, other: &controller::Broker) {
    let plaintext =
        other.listeners.iter().find(|listener| listener.protocol == Protocol::Plaintext);
    let (host, port) = match plaintext {
        _ if broker.security.config.authorize => return std::future::pending().await,
        Some(listener) => (&listener.host, listener.port),
        None if other.listeners.is_empty() => (&other.host, other.port),
        None => return std::future::pending().await,
    };
    loop {
        let topics = topics_without_majority(broker, other.id);
        if !topics.is_empty() {
            match metadata::ask(&broker.peers, host, port, &topics).await {
                Ok(answer) if has_newer_leader(broker, &answer) => return,
                Ok(_) => {}
                Err(error) => tracing::debug!(%error, node = other.id, "Metadata probe failed"),
            }
        }
        sleep(ASK_INTERVAL).await;
    }
}

/// Some topics with a partition that this node leads without a majority and that `node` could help to take over.
fn topics_without_majority(broker: &Broker, node: i32) -> BTreeSet<String> {
    let could_elect = |partition: &Arc<Partition>| {
        let voters = partition.members().voters;
        voters.len() > 2 && voters.iter().any(|voter| voter.broker() == node)
    };
    let name = |partition: Arc<Partition>| {
        broker.controller.image().partition(partition.id()).map(|(topic, _)| topic.name.clone())
    };
    without_majority(broker).filter(could_elect).filter_map(name).take(TOPICS_MAX).collect()
}

fn has_newer_leader(broker: &Broker, answer: &metadata::Answer) -> bool {
    let is_newer = |told: &metadata::Leader| {
        let Some(topic) = broker.topic(&told.topic) else { return false };
        let Lookup::Here(here) = broker.partition(&topic, told.index) else { return false };
        here.leads() && told.broker >= 0 && told.broker != broker.id() && told.epoch > here.epoch()
    };
    let is_same_cluster = answer.cluster_id == broker.controller.image().cluster_id;
    is_same_cluster && answer.leaders.iter().any(is_newer)
}
