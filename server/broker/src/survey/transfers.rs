//! Tells a leadership transfer from an outage.
//!
//! Nodes report at different instants, so a partition in a transfer seems to have no leader, or clients seem to be sent to the
//! wrong one. While leadership is rebalanced, every round catches some partitions in that state, but not the same ones.
//!
//! Invariant: a survey shows a partition as unsettled only if it was so in every round.

use std::collections::HashMap;

use jangbu_base::protocol::proto::health::{Partition, Snapshot, node::State};

fn is_unsettled(partition: &Partition) -> bool {
    partition.leader.is_none() || partition.stalled || !partition.misrouting.is_empty()
}

fn unsettled(snapshot: &Snapshot) -> impl Iterator<Item = &Partition> {
    snapshot.topics.iter().flat_map(|topic| &topic.partitions).filter(|it| is_unsettled(it))
}

pub(super) fn has_unsettled(snapshot: &Snapshot) -> bool {
    unsettled(snapshot).next().is_some()
}

/// Whether an unsettled partition has the majority that ends a transfer.
pub(super) fn may_settle(snapshot: &Snapshot) -> bool {
    let runs =
        |id: i32| snapshot.nodes.iter().any(|it| it.id == id && it.state() == State::Running);
    let has_majority = |it: &Partition| {
        let voting = it.replicas.iter().filter(|id| runs(**id) && !it.stopped.contains(id));
        2 * voting.count() > it.replicas.len()
    };
    snapshot.controller.is_some() && unsettled(snapshot).any(has_majority)
}

/// `later`, with the earlier state of the partitions that only it has found unsettled.
pub(super) fn combine(earlier: Snapshot, mut later: Snapshot) -> Snapshot {
    let mut topics: HashMap<_, _> =
        earlier.topics.into_iter().map(|topic| (topic.name, topic.partitions)).collect();
    for topic in &mut later.topics {
        let before = topics.remove(&topic.name).unwrap_or_default();
        for (now, before) in topic.partitions.iter_mut().zip(before) {
            if is_unsettled(now) && !is_unsettled(&before) {
                *now = before;
            }
        }
    }
    later
}

#[cfg(test)]
mod tests {
    use jangbu_base::protocol::proto::health::{Node, Topic};

    use super::*;

    fn snapshot(running: i32, leaders: [Option<i32>; 3]) -> Snapshot {
        let partition =
            |leader| Partition { replicas: vec![1, 2, 3], leader, ..Default::default() };
        let node = |id| Node { id, state: State::Running.into(), ..Node::default() };
        Snapshot {
            nodes: (1..=running).map(node).collect(),
            topics: vec![Topic { partitions: leaders.map(partition).into(), ..Topic::default() }],
            controller: Some(1),
            ..Snapshot::default()
        }
    }

    #[test]
    fn only_a_partition_that_no_round_finds_led_is_offline() {
        let both = combine(snapshot(3, [None, Some(1), None]), snapshot(3, [Some(3), None, None]));
        assert_eq!(both, snapshot(3, [Some(3), Some(1), None]));
        assert!(may_settle(&both));
        assert!(!may_settle(&snapshot(1, [None; 3])) && !may_settle(&snapshot(3, [Some(1); 3])));
    }
}
