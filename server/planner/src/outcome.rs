//! The planner's output: the moves, and each broker's load before and after them.

use crate::layout::{Layout, Node, Part};
use crate::{Cluster, Disk, Goal, Load, State, tolerance_bytes};

/// What is to change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// At most one for each partition, in the order of the input.
    pub moves: Vec<Move>,
    /// The given brokers, in their order.
    pub brokers: Vec<Outcome>,
    /// The topic and partition of each one that lacks a replica or keeps one on a leaving broker, because no broker can take it.
    pub incomplete: Vec<(usize, usize)>,
    /// The highest goal that the plan improves, beyond its required changes.
    pub goal: Option<Goal>,
}

/// New replicas for one partition, or a new preferred leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The topic's position in the input.
    pub topic: usize,
    /// The partition's position in its topic.
    pub partition: usize,
    /// The preferred leader first.
    pub replicas: Vec<i32>,
    /// How many of them are new.
    pub copies: usize,
    /// The bytes that those receive.
    pub bytes: u64,
    /// Whether only the preferred leader changes.
    pub is_reordering: bool,
}

/// What a plan does to one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outcome {
    /// Its node id.
    pub id: i32,
    /// Its load now.
    pub before: Load,
    /// Its load once every move is complete.
    pub after: Load,
    /// Its bytes in a perfectly even cluster; `None` unless it is active.
    pub share_bytes: Option<u64>,
    /// As given.
    pub disk: Option<Disk>,
}

impl Outcome {
    /// How far the bytes of `load` are above the share, in percent; `None` without a share.
    pub fn imbalance_percent(&self, load: &Load) -> Option<i64> {
        let share = i128::from(self.share_bytes.filter(|share| *share > 0)?);
        let (doubled, bytes) = (2 * share, i128::from(load.size.bytes));
        i64::try_from((200 * bytes + share) / doubled - 100).ok()
    }

    /// Whether the bytes of `load` are more than `times` the tolerance from the share.
    pub fn is_uneven(&self, load: &Load, times: u64) -> bool {
        let is_far = |share: u64| load.size.bytes.abs_diff(share) / times > tolerance_bytes(share);
        self.share_bytes.is_some_and(is_far)
    }

    /// Whether `load` is over the disk's limit.
    pub fn is_over_limit(&self, load: &Load) -> bool {
        self.disk.is_some_and(|disk| load.size.stored_bytes > disk.limit_bytes())
    }

    /// Whether the plan gives the broker more than its disk can hold.
    pub fn overflows(&self) -> bool {
        let (before, after) = (self.before.size.stored_bytes, self.after.size.stored_bytes);
        self.disk.is_some_and(|disk| after > before.max(disk.usable_bytes))
    }
}

impl Plan {
    pub(crate) fn of(cluster: &Cluster, layout: &Layout<'_>, before: &[Load]) -> Self {
        let to_move = |part: &Part<'_>| {
            let copies = part.nodes.iter().filter(|node| !part.home.contains(node)).count();
            Move {
                topic: part.topic,
                partition: part.number,
                replicas: part.nodes.iter().map(|node| layout.nodes[*node].id).collect(),
                copies,
                is_reordering: copies == 0 && part.nodes.len() == part.home.len(),
                bytes: part.size.bytes * copies as u64,
            }
        };
        let mut moves: Vec<_> =
            layout.parts.iter().filter(|it| it.nodes != it.home).map(to_move).collect();
        moves.sort_unstable_by_key(|it| (it.topic, it.partition));
        let is_incomplete = |part: &&Part<'_>| {
            part.nodes.len() < part.given.factor
                || part.nodes.iter().any(|node| layout.nodes[*node].state == State::Leaving)
        };
        let mut incomplete: Vec<_> =
            layout.parts.iter().filter(is_incomplete).map(|it| (it.topic, it.number)).collect();
        incomplete.sort_unstable();
        let outcome = |(node, before): (&Node, &Load)| Outcome {
            id: node.id,
            before: *before,
            after: node.load,
            share_bytes: node.is_active().then_some(node.share_bytes),
            disk: node.disk,
        };
        let brokers =
            layout.nodes.iter().zip(before).take(cluster.brokers.len()).map(outcome).collect();
        Self { goal: layout.improved.filter(|_| !moves.is_empty()), moves, brokers, incomplete }
    }

    /// Whether the plan is worth carrying out unasked. Its bounds are wider than the goals', so that a balanced cluster stays
    /// as it is while its partitions grow and shrink.
    pub fn is_significant(&self) -> bool {
        let active = || self.brokers.iter().filter(|broker| broker.share_bytes.is_some());
        let gets_closer = |broker: &Outcome| {
            let distance = |load: &Load| broker.share_bytes.map(|it| it.abs_diff(load.size.bytes));
            broker.is_uneven(&broker.before, 2)
                && distance(&broker.after) < distance(&broker.before)
        };
        let evens_out = |count: fn(&Load) -> usize| {
            let spread = |load: fn(&Outcome) -> &Load| {
                let counts = || active().map(|broker| count(load(broker)));
                counts().max().unwrap_or(0) - counts().min().unwrap_or(0)
            };
            let total: usize = active().map(|broker| count(&broker.after)).sum();
            spread(|it| &it.before) > spread(|it| &it.after) + total / active().count().max(1) / 5
        };
        self.goal.is_some_and(|goal| goal <= Goal::Topics)
            || active().any(gets_closer)
            || evens_out(|load| load.replicas)
            || evens_out(|load| load.leaders)
    }

    /// The number of partitions of which the plan copies a replica, or removes one.
    pub fn relocations(&self) -> usize {
        self.moves.iter().filter(|it| !it.is_reordering).count()
    }

    /// The number of replicas that the plan copies.
    pub fn copies(&self) -> usize {
        self.moves.iter().map(|it| it.copies).sum()
    }

    /// The bytes that it copies.
    pub fn bytes(&self) -> u64 {
        self.moves.iter().map(|it| it.bytes).fold(0, u64::saturating_add)
    }
}

impl Cluster {
    /// Places the partitions as `plan` says, which was made for this cluster.
    pub fn apply(&mut self, plan: &Plan) {
        for Move { topic, partition, replicas, .. } in &plan.moves {
            self.topics[*topic].partitions[*partition].replicas.clone_from(replicas);
        }
    }
}
