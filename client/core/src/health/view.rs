//! A snapshot, and the facts about its brokers and partitions that several checks share.

use std::collections::BTreeMap;

use super::wire::{Node, Partition, Snapshot, State, Topic, Vitals};

/// WAL syncs that take this long count as slow, and as hung.
pub(super) const SYNC_SLOW_MS: u64 = 500;
pub(super) const SYNC_HUNG_MS: u64 = 5_000;

/// Those of jangbu and of Kafka.
const INTERNAL_TOPICS: [&str; 4] =
    ["__consumer_offsets", "__transaction_state", "__jangbu_schemas", "__share_group_state"];

/// The kind of broker that a snapshot came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// jangbu, through DescribeHealth.
    Survey,
    /// Kafka, whose partitions need one in-sync replica instead of a majority.
    Kafka,
    /// Kafka with ZooKeeper, which also has no metadata quorum.
    ZooKeeper,
}

#[derive(Debug, Clone)]
pub(super) struct View {
    /// Its nodes are sorted by id.
    pub(super) snapshot: Snapshot,
    pub(super) source: Source,
    /// The bootstrap addresses by cluster id; empty unless they were compared.
    pub(super) bootstrap: BTreeMap<String, Vec<String>>,
}

/// A partition with its topic.
#[derive(Debug, Clone, Copy)]
pub(super) struct Placed<'a> {
    pub(super) topic: &'a Topic,
    pub(super) number: usize,
    pub(super) state: &'a Partition,
}

pub(super) fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

impl View {
    pub(super) fn new(mut snapshot: Snapshot, source: Source) -> Self {
        snapshot.nodes.sort_by_key(|node| node.id);
        Self { snapshot, source, bootstrap: BTreeMap::new() }
    }

    pub(super) fn is_kafka(&self) -> bool {
        matches!(self.source, Source::Kafka | Source::ZooKeeper)
    }

    /// Whether a controller confirmed the lists of brokers and topics.
    pub(super) fn is_current(&self) -> bool {
        self.snapshot.controller.is_some()
    }

    pub(super) fn node(&self, id: i32) -> Option<&Node> {
        let nodes = &self.snapshot.nodes;
        nodes.get(nodes.binary_search_by_key(&id, |node| node.id).ok()?)
    }

    pub(super) fn state(&self, id: i32) -> State {
        self.node(id).map_or(State::Down, Node::state)
    }

    /// Whether a broker runs its replicas.
    pub(super) fn serves(&self, id: i32) -> bool {
        matches!(self.state(id), State::Running | State::Stopping)
    }

    /// The brokers that reported, with their reports.
    pub(super) fn vitals(&self) -> impl Iterator<Item = (i32, &Vitals)> {
        self.snapshot.nodes.iter().filter_map(|node| Some((node.id, node.vitals.as_ref()?)))
    }

    /// Whether neither broker reports the other as unreachable.
    pub(super) fn are_connected(&self, one: i32, other: i32) -> bool {
        let misses = |from, to| {
            let vitals = self.node(from).and_then(|node| node.vitals.as_ref());
            vitals.is_some_and(|vitals| vitals.unreachable.contains(&to))
        };
        !misses(one, other) && !misses(other, one)
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = Placed<'_>> {
        self.snapshot.topics.iter().flat_map(|topic| {
            let numbered = topic.partitions.iter().enumerate();
            numbered.map(move |(number, state)| Placed { topic, number, state })
        })
    }

    /// How many of a partition's `replicas` it needs to have a leader.
    pub(super) fn required(&self, replicas: usize) -> usize {
        if self.is_kafka() { 1 } else { majority(replicas) }
    }

    /// Whether a replica can take part in an election.
    pub(super) fn votes(&self, placed: Placed<'_>, id: i32) -> bool {
        self.serves(id) && !placed.state.stopped.contains(&id)
    }

    pub(super) fn has_majority(&self, placed: Placed<'_>) -> bool {
        placed.voter_sets().all(|set| {
            set.iter().filter(|id| self.votes(placed, **id)).count() >= self.required(set.len())
        })
    }

    pub(super) fn is_online(&self, placed: Placed<'_>) -> bool {
        placed.state.leader.is_some_and(|id| self.serves(id)) && self.has_majority(placed)
    }

    pub(super) fn is_in_sync(&self, placed: Placed<'_>, id: i32) -> bool {
        self.serves(id) && placed.state.in_sync.contains(&id)
    }

    /// The assigned replicas that are not in sync.
    pub(super) fn out_of_sync(&self, placed: Placed<'_>) -> Vec<i32> {
        let replicas = placed.state.replicas.iter().copied();
        replicas.filter(|id| !self.is_in_sync(placed, *id)).collect()
    }
}

impl<'a> Placed<'a> {
    pub(super) fn is_internal(self) -> bool {
        INTERNAL_TOPICS.contains(&self.topic.name.as_str())
    }

    pub(super) fn replication_factor(self) -> usize {
        self.state.replicas.len()
    }

    /// `min.insync.replicas`, capped at the replication factor as brokers do.
    pub(super) fn min_insync(self) -> usize {
        (self.topic.min_insync_replicas as usize).min(self.replication_factor())
    }

    /// Each set of replicas that needs its own majority: two during a change of voters.
    pub(super) fn voter_sets(self) -> impl Iterator<Item = &'a [i32]> {
        let target = Some(self.state.target.as_slice()).filter(|target| !target.is_empty());
        std::iter::once(self.state.replicas.as_slice()).chain(target)
    }
}
