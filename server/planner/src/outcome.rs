//! The planner's output: the moves, each broker's load before and after them, and why it is not better.

use crate::layout::{Layout, Node, Part};
use crate::{Cluster, Disk, Goal, Load, Obstacle, State, obstacle, tolerance_bytes};

/// What is to change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// At most one for each partition, in the order in which they are to run.
    pub moves: Vec<Move>,
    /// The given brokers, in their order.
    pub brokers: Vec<Outcome>,
    /// The topic and partition of each one that lacks a replica or keeps one on a leaving broker, because no broker can take it.
    pub incomplete: Vec<(usize, usize)>,
    /// The highest goal that the plan improves, beyond its required changes.
    pub goal: Option<Goal>,
    /// Whether further moves need the space that these free, and so another plan.
    pub is_partial: bool,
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
    /// Those of them that are new.
    pub receivers: Vec<i32>,
    /// The bytes that those receive in all.
    pub bytes: u64,
    /// The space that one replica takes.
    pub stored_bytes: u64,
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
    /// The most that it stores on receiving data, while the moves run in their order; 0 if it receives none.
    pub peak_stored_bytes: u64,
    /// Why it is over its limit or far from its share afterwards; `None` if it is neither.
    pub obstacle: Option<Obstacle>,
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

    /// Whether the plan at some point gives the broker more than its disk can hold.
    pub fn overflows(&self) -> bool {
        let before = self.before.size.stored_bytes;
        self.disk.is_some_and(|disk| self.peak_stored_bytes > before.max(disk.usable_bytes))
    }

    /// Says what the plan does not reach for an active broker, and why.
    pub fn shortfall(&self) -> Option<String> {
        let (id, after) = (self.id, &self.after);
        let Some(why) = self.obstacle.map(Obstacle::explanation) else {
            let disk = self.share_bytes.and(self.disk)?;
            return (after.size.stored_bytes >= disk.fill_bytes())
                .then(|| format!("the disk of broker {id} has no room for more replicas"));
        };
        Some(match self.imbalance_percent(after).filter(|_| !self.is_over_limit(after)) {
            Some(percent) => {
                format!("broker {id} stays at {percent:+}% of its share, because {why}")
            }
            None => format!("the disk of broker {id} stays over its limit, because {why}"),
        })
    }
}

impl Plan {
    pub(crate) fn of(cluster: &Cluster, layout: &Layout<'_>, before: &[Load]) -> Self {
        let to_move = |part: &Part<'_>| {
            let added = part.nodes.iter().filter(|node| !part.home.contains(node));
            let receivers: Vec<_> = added.map(|node| layout.nodes[*node].id).collect();
            Move {
                topic: part.topic,
                partition: part.number,
                replicas: part.nodes.iter().map(|node| layout.nodes[*node].id).collect(),
                is_reordering: receivers.is_empty() && part.nodes.len() == part.home.len(),
                bytes: part.size.bytes * receivers.len() as u64,
                stored_bytes: part.size.stored_bytes,
                receivers,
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
        let outcome = |(at, (node, before)): (usize, (&Node, &Load))| Outcome {
            id: node.id,
            before: *before,
            after: node.load,
            peak_stored_bytes: 0,
            obstacle: obstacle::of(layout, at),
            share_bytes: node.is_active().then_some(node.share_bytes),
            disk: node.disk,
        };
        let given = layout.nodes.iter().zip(before).take(cluster.brokers.len());
        let brokers = given.enumerate().map(outcome).collect();
        let goal = layout.improved.filter(|_| !moves.is_empty());
        Self { goal, moves, brokers, incomplete, is_partial: false }
    }

    /// Whether no move would improve the cluster, and no broker is over its limit or far from its share.
    pub fn is_balanced(&self) -> bool {
        self.goal.is_none() && self.brokers.iter().all(|broker| broker.obstacle.is_none())
    }

    /// The [shortfall](Outcome::shortfall) of the broker that is worst off afterwards.
    pub fn shortfall(&self) -> Option<String> {
        let all = self.brokers.iter().filter_map(|it| Some((it, it.shortfall()?)));
        let worst = all.max_by_key(|(it, _)| {
            let is_over = it.is_over_limit(&it.after);
            (it.obstacle.is_some(), is_over, it.imbalance_percent(&it.after).map(i64::abs))
        });
        worst.map(|(_, text)| text)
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
        self.moves.iter().map(|it| it.receivers.len()).sum()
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
