//! Evens out the number of replicas per broker: of each topic, and overall.
//!
//! Replicas first go from brokers above their share to brokers below it, so that no broker gives and then receives.
//! The smallest replicas move, as long as the target's bytes still end up well within the tolerance.

use super::Exchange;
use crate::Goal;
use crate::layout::Layout;
use crate::shares::Share;

/// How many replicas of about the wanted size are compared for the neighbours that they bring.
const CHOICES: usize = 16;

/// Returns the number of moves.
pub(super) fn topics(layout: &mut Layout<'_>) -> usize {
    let mut lags = vec![0; layout.nodes.len()];
    let mut moves = 0;
    for topic in 0..layout.topics.len() {
        if layout.topics[topic].replicas.max() > 1 {
            moves += Level { topic: Some(topic), lags: &mut lags }.run(layout);
        }
    }
    moves
}

/// Returns the number of moves.
pub(super) fn replicas(layout: &mut Layout<'_>) -> usize {
    let mut lags = vec![0; layout.nodes.len()];
    Level { topic: None, lags: &mut lags }.run(layout)
}

/// What a broker gives down to, or takes up to.
type Bound = fn(Share) -> u64;

/// The replicas of one topic, or of all.
struct Level<'a> {
    topic: Option<usize>,
    /// By broker, how much smaller the replicas that it has received are than typical ones.
    lags: &'a mut [i128],
}

impl Level<'_> {
    fn count(&self, layout: &Layout<'_>, node: usize) -> u64 {
        let of_topic = self.topic.map(|topic| layout.topics[topic].replicas.get(node));
        of_topic.unwrap_or(layout.nodes[node].load.replicas) as u64
    }

    fn is_even(&self, layout: &Layout<'_>) -> bool {
        let counts = || layout.active.iter().map(|node| self.count(layout, *node));
        counts().max().unwrap_or(0) <= counts().min().unwrap_or(0) + 1
    }

    fn run(&mut self, layout: &mut Layout<'_>) -> usize {
        if self.is_even(layout) {
            return 0;
        }
        let shares = layout.replica_shares(self.topic);
        let (floor, ceiling): (Bound, Bound) = (|share| share.floor, |share| share.ceiling);
        let last = if layout.stops_at_share() { ceiling } else { |_| u64::MAX };
        let stages: [(Bound, Bound); 4] =
            [(ceiling, floor), (ceiling, ceiling), (floor, floor), (|_| 0, last)];
        let mut moves = 0;
        for bounds in stages {
            if self.is_even(layout) {
                break;
            }
            moves += self.stage(layout, &shares, bounds);
        }
        moves
    }

    fn stage(
        &mut self,
        layout: &mut Layout<'_>,
        shares: &[Share],
        (keep, reach): (Bound, Bound),
    ) -> usize {
        let rank = |node: &usize| {
            let of = &layout.nodes[*node];
            (
                self.count(layout, *node),
                of.surplus() * 2 / of.tolerance(),
                of.load.replicas,
                of.surplus(),
            )
        };
        let (mut givers, mut takers) = (layout.active.clone(), layout.takers());
        givers.retain(|node| self.count(layout, *node) > keep(shares[*node]));
        takers.retain(|node| self.count(layout, *node) < reach(shares[*node]));
        givers.sort_by_cached_key(|node| std::cmp::Reverse(rank(node)));
        takers.sort_by_cached_key(rank);
        let mut moves = 0;
        for to in takers {
            for from in givers.iter().copied() {
                let (gives, has) = (self.count(layout, from), self.count(layout, to));
                let wanted = (gives.saturating_sub(has) / 2)
                    .min(gives.saturating_sub(keep(shares[from])))
                    .min(reach(shares[to]).saturating_sub(has));
                if wanted > 0 && !layout.is_walled(from, to) {
                    moves += self.transfer(layout, (from, to), wanted);
                }
            }
        }
        moves
    }

    /// Moves up to `wanted` replicas, and returns how many.
    fn transfer(
        &mut self,
        layout: &mut Layout<'_>,
        (from, to): (usize, usize),
        wanted: u64,
    ) -> usize {
        let goal = if self.topic.is_some() { Goal::Topics } else { Goal::Replicas };
        let serves = |layout: &Layout<'_>, part| {
            layout.serving(Exchange::single(part, from, to), goal).is_some()
        };
        let held = layout.nodes[from].parts.range(layout.parts_of(self.topic)).copied();
        let sized = |part: usize| (i128::from(layout.parts[part].size.bytes), part);
        let mut all: Vec<_> = held.filter(|part| serves(layout, *part)).map(sized).collect();
        all.sort_unstable();
        // A replica that the plan moves anyway costs nothing more.
        let (mut paid, mut free): (Vec<_>, Vec<_>) =
            all.iter().partition(|(_, part)| layout.parts[*part].home.contains(&from));
        let typical =
            all.iter().map(|(bytes, _)| bytes).sum::<i128>() / super::signed(all.len().max(1));
        let mut moves = 0;
        while (moves as u64) < wanted {
            let pool = if free.is_empty() { &mut paid } else { &mut free };
            let taker = &layout.nodes[to];
            let bytes = (self.lags[to] + typical).min(-taker.surplus()) - taker.tolerance() / 2;
            let Some(at) = choose(layout, pool, bytes, (from, to)) else { break };
            let (bytes, part) = pool.remove(at);
            if serves(layout, part) {
                layout.apply(Exchange::single(part, from, to));
                self.lags[to] += typical - bytes;
                moves += 1;
            }
        }
        moves
    }
}

/// The position in `pool` of a replica of about `bytes` whose other brokers share little with `to`, and much with `from`.
fn choose(
    layout: &Layout<'_>,
    pool: &[(i128, usize)],
    bytes: i128,
    (from, to): (usize, usize),
) -> Option<usize> {
    let above = pool.partition_point(|(size, _)| *size < bytes);
    let around = above.saturating_sub(CHOICES / 2)..(above + CHOICES).min(pool.len());
    let nearest = around.clone().map(|at| pool[at].0).min_by_key(|size| (size - bytes).abs())?;
    let similar = around.filter(|at| (pool[*at].0 - nearest).abs() <= nearest / 8 + (1 << 16));
    similar.min_by_key(|at| {
        let known = |node| super::signed(layout.familiarity(pool[*at].1, node, Some(from)));
        known(to) - known(from)
    })
}
