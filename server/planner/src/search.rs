//! Improves the placement, one exchange between two brokers at a time.
//!
//! The files of this folder propose exchanges. Only [`Layout::cost`] decides whether one is allowed, and
//! [`Layout::pays`] whether it is worth its copy.
//!
//! Invariant: a phase finds an improvement whenever it would if every replica had begun where it is now.

mod bytes;
mod counts;
mod safety;
mod thrift;
pub(crate) mod worth;

use crate::layout::Layout;
use crate::{Disk, Goal};

/// Runs until no phase changes anything.
pub(crate) fn run(layout: &mut Layout<'_>) {
    loop {
        // Counts come before bytes, which they may not worsen: a broker that is filled by count gets typical sizes.
        let phases = [safety::racks, safety::disks, counts::topics, counts::replicas, bytes::run];
        let changes: usize = phases.iter().map(|phase| phase(layout)).sum();
        if changes == 0 && thrift::run(layout) == 0 {
            return;
        }
    }
}

/// A replica of `give` moves from `from` to `to`, and one of `take` the other way.
#[derive(Debug, Clone, Copy)]
struct Exchange {
    from: usize,
    to: usize,
    give: usize,
    take: Option<usize>,
}

impl Exchange {
    fn single(give: usize, from: usize, to: usize) -> Self {
        Self { from, to, give, take: None }
    }

    fn steps(self) -> impl Iterator<Item = (usize, usize, usize)> {
        let back = self.take.map(|take| (take, self.to, self.from));
        [(self.give, self.from, self.to)].into_iter().chain(back)
    }
}

/// How an exchange changes the distance to each goal, in their order; negative is better.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    /// Pairs of replicas that share a rack.
    racks: i128,
    /// Bytes over the disks' limits.
    disks: i128,
    /// Half the sum of the squares of each topic's replicas per broker.
    topics: i128,
    /// Bytes outside the tolerance.
    bytes: i128,
    /// Half the sum of the squares of the replicas per broker.
    replicas: i128,
    /// The bytes that the plan copies, and the replicas.
    copied: (i128, i128),
}

impl Cost {
    /// The highest goal that changes, if it gets better.
    fn improves(&self) -> Option<Goal> {
        let goals = [
            (Goal::Racks, self.racks),
            (Goal::Disks, self.disks),
            (Goal::Topics, self.topics),
            (Goal::Bytes, self.bytes),
            (Goal::Replicas, self.replicas),
        ];
        goals.into_iter().find(|(_, change)| *change != 0).filter(|it| it.1 < 0).map(|it| it.0)
    }
}

fn signed(count: usize) -> i128 {
    count as i128
}

impl Layout<'_> {
    /// Whether the scope and the brokers' states let a replica move.
    fn may_move(&self, part: usize, from: usize, to: usize) -> bool {
        let (of, giver, taker) = (&self.parts[part], &self.nodes[from], &self.nodes[to]);
        if !giver.is_active() || !taker.is_active() || taker.busy > 0 || of.nodes.contains(&to) {
            return false;
        }
        if !of.home.contains(&from) {
            return of.is_filled || taker.is_wanted || of.home.contains(&to);
        }
        // A partition that shrinks may keep another of its replicas instead.
        let keeps_another = of.nodes.len() < of.home.len()
            && of.home.contains(&to)
            && from != of.home[0]
            && of.given.leader != Some(giver.id)
            && !of.given.lagging.contains(&taker.id);
        keeps_another || (taker.is_wanted && !of.given.is_pinned)
    }

    /// How many more pairs of a partition's replicas share a rack after a move.
    pub(crate) fn crowding(&self, part: usize, from: usize, to: usize) -> i128 {
        signed(self.rack_mates(part, to, Some(from)))
            - signed(self.rack_mates(part, from, Some(from)))
    }

    /// Whether a broker that is being added would have more than its share of a topic with one more replica of `part`.
    fn exceeds_share(&self, part: usize, node: usize) -> bool {
        let (of, is_added) = (&self.parts[part], self.nodes[node].is_wanted);
        let ceiling = || self.topics[of.topic].ceilings.get(node).max(1);
        is_added && self.stops_at_share() && self.topic_count(part, node) >= ceiling()
    }

    /// Whether a broker's disk can take a replica of `part`. A replica that leaves in exchange may leave later, and frees nothing.
    pub(crate) fn has_space(&self, part: usize, node: usize, is_for_racks: bool) -> bool {
        let (of, taker) = (&self.parts[part], &self.nodes[node]);
        let mark = if is_for_racks { |disk: &Disk| disk.usable_bytes } else { Disk::fill_bytes };
        let vacated = if self.reuses_space { 0 } else { taker.vacated_bytes };
        let needed = i128::from(of.size.stored_bytes) + i128::from(vacated);
        of.home.contains(&node) || taker.above(mark, needed) < 0
    }

    /// `None` if the exchange is not allowed.
    fn cost(&self, exchange: Exchange) -> Option<Cost> {
        let (mut cost, mut bytes, mut stored) = (Cost::default(), 0, 0);
        let topic = |part: usize| self.parts[part].topic;
        let is_within_topic = exchange.take.is_some_and(|take| topic(take) == topic(exchange.give));
        for (part, from, to) in exchange.steps() {
            let crowding = self.may_move(part, from, to).then(|| self.crowding(part, from, to))?;
            let of = &self.parts[part];
            if crowding > 0 || !self.has_space(part, to, crowding < 0) {
                return None;
            }
            if crowding == 0 && !is_within_topic && self.exceeds_share(part, to) {
                return None;
            }
            let direction = if to == exchange.to { 1 } else { -1 };
            bytes += direction * i128::from(of.size.bytes);
            stored += direction * i128::from(of.size.stored_bytes);
            let copies = i128::from(of.home.contains(&from)) - i128::from(of.home.contains(&to));
            cost.racks += crowding;
            cost.topics +=
                signed(self.topic_count(part, to)) + 1 - signed(self.topic_count(part, from));
            cost.copied =
                (cost.copied.0 + copies * i128::from(of.size.bytes), cost.copied.1 + copies);
        }
        let (giver, taker) = (&self.nodes[exchange.from], &self.nodes[exchange.to]);
        if exchange.take.is_none() {
            cost.replicas = signed(taker.load.replicas) + 1 - signed(giver.load.replicas);
        } else if is_within_topic {
            cost.topics = 0;
        }
        for (node, sign) in [(giver, -1), (taker, 1)] {
            let excess = |gained| node.above(Disk::limit_bytes, gained).max(0);
            cost.disks += excess(sign * stored) - excess(0);
            cost.bytes += node.unevenness(sign * bytes) - node.unevenness(0);
        }
        Some(cost)
    }

    /// The cost of an exchange that improves `goal` or a higher one, and is worth its copy.
    fn serving(&self, exchange: Exchange, goal: Goal) -> Option<Cost> {
        let cost = self.cost(exchange)?;
        (self.pays(exchange, &cost, cost.copied.0)? <= goal).then_some(cost)
    }

    fn apply(&mut self, exchange: Exchange) {
        let cost = self.cost(exchange).expect("only an allowed exchange is applied");
        assert!(cost < Cost::default(), "every exchange is an improvement, so the search ends");
        self.improved = self.improved.into_iter().chain(cost.improves()).min();
        self.make(exchange);
    }

    fn make(&mut self, exchange: Exchange) {
        exchange.steps().for_each(|(part, from, to)| self.shift(part, from, to));
    }

    /// The active brokers that can receive anything.
    fn takers(&self) -> Vec<usize> {
        let is_open = |node: &usize| self.nodes[*node].busy == 0;
        self.active.iter().copied().filter(is_open).collect()
    }
}
