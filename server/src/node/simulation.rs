//! The hooks of the cluster simulation in `server/simulation`, and of tests. Not a stable API.

use std::collections::BTreeSet;

use bytes::Bytes;
use jangbu_engine::{Index, PartitionId, PayloadPart};

use super::Node;
pub use jangbu_base::platform::host::{Host, Listener, Socket, enter};
use jangbu_replication::consensus::{Leadership, ReplicaId};

/// A Raft group as one of its replicas sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaState {
    /// Topic and partition; `None` for the metadata group.
    pub partition: Option<(String, i32)>,
    /// The current term.
    pub term: u64,
    /// The leader's node.
    pub leader: Option<i32>,
    /// The voters' nodes: two sets in a joint configuration, none before the replica knows any.
    pub voters: Vec<BTreeSet<i32>>,
    /// The id of its log.
    pub log: u32,
    /// The end of its log, committed or not.
    pub end_offset: i64,
    /// The end of what it knows to be committed.
    pub high_watermark: i64,
    /// Whether it is one of the assigned replicas, and does not vote yet.
    pub is_renewing: bool,
    /// Whether this node takes the topic for relaxed.
    pub is_relaxed: bool,
    /// For the metadata group: whether its access rules make this node enforce ACLs.
    pub is_bound: bool,
}

/// The replicas on `node`, that of the metadata group first.
#[must_use]
pub fn replicas(node: &Node) -> Vec<ReplicaState> {
    let controller = &node.broker.controller;
    let (leadership, voters) = controller.raft_state();
    let mut states = vec![state(None, leadership, &voters)];
    states[0].is_bound = node.broker.security.rules.is_binding();
    for replica in node.broker.replicas.all() {
        let image = controller.image();
        let Some((topic, index)) = image.partition(replica.id()) else { continue };
        let (placed, own) = (&topic.partitions[index], node.id());
        let name = i32::try_from(index).ok().map(|index| (topic.name.clone(), index));
        states.push(ReplicaState {
            log: replica.id().0,
            end_offset: replica.end().0,
            high_watermark: replica.bounds().high_watermark.0,
            is_renewing: placed.is_renewing(own) && placed.brokers.contains(&own),
            is_relaxed: replica.is_relaxed(),
            ..state(name, replica.leadership(), &replica.voter_sets())
        });
    }
    states.sort_by(|a, b| a.partition.cmp(&b.partition));
    states
}

/// Whether the metadata on `node` names a leader of `log`.
#[must_use]
pub fn has_reported_leader(node: &Node, log: u32) -> bool {
    node.broker.controller.image().leader(PartitionId(log)).is_some()
}

/// The bytes of appends that `node` holds for `peer`.
#[must_use]
pub fn queued_bytes(node: &Node, peer: i32) -> usize {
    node.broker.peers.queued_bytes(peer)
}

/// The payloads of the applied entries of a log that was never purged; `None` if it does not run.
#[must_use]
pub fn applied_entries(node: &Node, log: u32) -> Option<Vec<Bytes>> {
    let replica = node.broker.replicas.get(PartitionId(log))?;
    let log = node.broker.engine.existing_log(replica.id(), replica.replica().epoch()).ok()??;
    let (end, mut payloads) = (Index(replica.applied_index()?.0 + 1), Vec::new());
    while Index(payloads.len() as u64) < end {
        let read = log.entries(Index(payloads.len() as u64), end, 1 << 20, PayloadPart::Full);
        payloads.extend(read.ok().filter(|it| !it.is_empty())?.into_iter().map(|it| it.payload));
    }
    Some(payloads)
}

fn state(
    partition: Option<(String, i32)>,
    leadership: Leadership,
    voters: &[Vec<ReplicaId>],
) -> ReplicaState {
    ReplicaState {
        partition,
        term: leadership.term.0,
        leader: leadership.leader.map(ReplicaId::broker),
        voters: voters.iter().map(|side| side.iter().map(|id| id.broker()).collect()).collect(),
        ..ReplicaState::default()
    }
}
