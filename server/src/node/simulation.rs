//! The hooks of the cluster simulation in `server/simulation`. Not a stable API.

use std::collections::BTreeSet;

use super::Node;
pub use jangbu_base::platform::host::{Host, Listener, Socket, enter};
use jangbu_replication::consensus::{Leadership, ReplicaId};

/// A Raft group as one of its replicas sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    /// Topic and partition; `None` for the metadata group.
    pub partition: Option<(String, i32)>,
    /// The current term.
    pub term: u64,
    /// The leader's node.
    pub leader: Option<i32>,
    /// The voters' nodes: two sets in a joint configuration, none before the replica knows any.
    pub voters: Vec<BTreeSet<i32>>,
}

/// The replicas on `node`, that of the metadata group first.
#[must_use]
pub fn replicas(node: &Node) -> Vec<ReplicaState> {
    let controller = &node.broker.controller;
    let (leadership, voters) = controller.raft_state();
    let mut states = vec![state(None, leadership, &voters)];
    for replica in node.broker.replicas.all() {
        let name = controller
            .image()
            .partition(replica.id())
            .and_then(|(topic, index)| Some((topic.name.clone(), i32::try_from(index).ok()?)));
        if name.is_some() {
            states.push(state(name, replica.leadership(), &replica.voter_sets()));
        }
    }
    states.sort_by(|a, b| a.partition.cmp(&b.partition));
    states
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
    }
}
