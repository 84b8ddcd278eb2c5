//! The required changes: removes surplus replicas, and places those that are missing or on leaving brokers.
//!
//! Each choice is greedy, by the goals in their order. Ties go to the broker that shares the fewest partitions with the other
//! replicas, and then in turns. So each broker has many neighbours, which re-replicate it in parallel.
//!
//! Not here: revising these choices (`search.rs`).

use crate::layout::{Counts, Layout};
use crate::{Disk, State, tolerance_bytes};

pub(crate) fn run(layout: &mut Layout<'_>) {
    let is_open = |node: &usize| {
        let node = &layout.nodes[*node];
        matches!(node.state, State::Active | State::LastResort)
            && node.above(|disk| disk.usable_bytes, 0) < 0
    };
    let open: Vec<usize> = (0..layout.nodes.len()).filter(is_open).collect();
    let scale = Scale::of(layout);
    for topic in 0..layout.topics.len() {
        let mut parts: Vec<usize> = layout.topics[topic].parts.clone().collect();
        parts.sort_unstable_by_key(|part| layout.parts[*part].number);
        let mut turns =
            Turns { open: &open, scale: &scale, leaders: Counts::default(), last: None };
        for leader in parts.iter().filter_map(|part| layout.parts[*part].home.first()) {
            turns.leaders.add(*leader, 1);
            turns.last = Some(*leader);
        }
        parts.retain(|part| needs_change(layout, *part));
        // The smallest come last, and even out what the largest have left.
        parts.sort_by_key(|part| std::cmp::Reverse(layout.parts[*part].size));
        for (done, part) in parts.iter().enumerate() {
            layout.parts[*part].is_filled = true;
            shrink(layout, *part);
            turns.fill(layout, *part, parts.len() - done);
        }
    }
}

fn needs_change(layout: &Layout<'_>, part: usize) -> bool {
    let part = &layout.parts[part];
    part.nodes.len() != part.given.factor
        || part.nodes.iter().any(|node| layout.nodes[*node].state == State::Leaving)
}

/// Keeps the leader, unless it is about to give up leadership anyway, and the best of the others.
fn shrink(layout: &mut Layout<'_>, part: usize) {
    let (given, mut pool) = (layout.parts[part].given, layout.parts[part].nodes.clone());
    if pool.len() <= given.factor {
        return;
    }
    let preferred = pool[0];
    pool.iter().for_each(|node| layout.remove(part, *node));
    for _ in 0..given.factor {
        let rank = |at: &usize| {
            let (index, node) = (pool[*at], &layout.nodes[pool[*at]]);
            let stays =
                (!node.is_active() || given.leader != Some(node.id), node.state == State::Leaving);
            let health = (given.lagging.contains(&node.id), !node.is_active());
            let load = (layout.topic_count(part, index), node.load.replicas, index);
            (stays, health, layout.rack_mates(part, index, None), index != preferred, load)
        };
        let best = (0..pool.len()).min_by_key(rank).expect("there are more than the factor");
        layout.add(part, pool.swap_remove(best));
    }
}

/// Compares the bytes of brokers whose disks differ in size.
struct Scale {
    weights: Vec<u64>,
    mean_weight: u128,
    /// Brokers that differ by less count as equally loaded, so that counts decide in a small cluster.
    step_bytes: u128,
}

impl Scale {
    fn of(layout: &Layout<'_>) -> Self {
        let (weights, count) = (layout.weights(), layout.active.len().max(1));
        let weight: u128 = layout.active.iter().map(|node| u128::from(weights[*node])).sum();
        let mean_bytes = layout.nodes.iter().map(|node| node.load.size.bytes / count as u64);
        let step_bytes = u128::from(tolerance_bytes(mean_bytes.fold(0, u64::saturating_add)) / 2);
        Self { weights, mean_weight: (weight / count as u128).max(1), step_bytes }
    }

    fn level(&self, node: usize, bytes: u64) -> u128 {
        u128::from(bytes) * self.mean_weight / u128::from(self.weights[node]) / self.step_bytes
    }
}

/// The state of one topic's round.
struct Turns<'a> {
    /// The brokers that accept replicas.
    open: &'a [usize],
    scale: &'a Scale,
    leaders: Counts,
    /// The leader of the partition before.
    last: Option<usize>,
}

impl Turns<'_> {
    /// Fills the first of `left` partitions. A leaving replica stays if no broker can take it.
    fn fill(&mut self, layout: &mut Layout<'_>, part: usize, left: usize) {
        let factor = layout.parts[part].given.factor;
        let mut leaving = layout.parts[part].nodes.clone();
        leaving.retain(|node| layout.nodes[*node].state == State::Leaving);
        leaving.iter().for_each(|node| layout.remove(part, *node));
        while layout.parts[part].nodes.len() < factor {
            let is_first =
                layout.parts[part].home.is_empty() && layout.parts[part].nodes.is_empty();
            let next =
                if is_first { self.leader(layout) } else { self.follower(layout, part, left) };
            let Some(next) = next.or_else(|| leaving.pop()) else { return };
            layout.add(part, next);
        }
    }

    fn leader(&mut self, layout: &Layout<'_>) -> Option<usize> {
        let count = layout.nodes.len();
        let turn = |node: usize| self.last.map_or(node, |last| (node + count - last - 1) % count);
        let leader = self.open.iter().copied().min_by_key(|index| {
            let node = &layout.nodes[*index];
            let load = (self.leaders.get(*index), node.load.leaders, node.load.replicas);
            (!node.is_active(), load, turn(*index))
        })?;
        self.leaders.add(leader, 1);
        self.last = Some(leader);
        Some(leader)
    }

    fn follower(&self, layout: &Layout<'_>, part: usize, left: usize) -> Option<usize> {
        let (count, of) = (layout.nodes.len(), &layout.parts[part]);
        let (factor, first) = (of.given.factor, of.nodes.first().copied().unwrap_or(0));
        // Each time a broker leads, another one follows it: if it fails, all of them share what it led.
        let led =
            if count > factor { layout.nodes[first].load.leaders } else { self.leaders.get(first) };
        let others = (count - 1).max(1);
        let turn = |node: usize| {
            ((node + count - first) % count + others - 1 + led.saturating_sub(1) % others) % others
        };
        // Until the last lap every broker gets its turn anyway, and the load would pair the same ones in each topic.
        let is_last_lap = !of.home.is_empty() || left * factor <= count || count <= factor;
        let free = self.open.iter().copied().filter(|node| !of.nodes.contains(node));
        free.min_by_key(|index| {
            let node = &layout.nodes[*index];
            let over = |mark| node.above(mark, of.size.stored_bytes.into()) > 0;
            let must = (!node.is_active(), over(|disk| disk.usable_bytes));
            let safety = (
                layout.rack_mates(part, *index, None),
                over(Disk::limit_bytes),
                over(Disk::fill_bytes),
            );
            let bytes =
                if of.size.bytes > 0 { self.scale.level(*index, node.load.size.bytes) } else { 0 };
            let (known, replicas) = (layout.familiarity(part, *index, None), node.load.replicas);
            let spread = if is_last_lap { (replicas, known) } else { (known, 0) };
            (must, safety, node.busy, layout.topic_count(part, *index), bytes, spread, turn(*index))
        })
    }
}
