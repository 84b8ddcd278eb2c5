//! Brings each broker's bytes within the tolerance, by moving or swapping replicas without making a topic less even.

use std::collections::BTreeSet;

use super::worth::is_worth;
use super::{Exchange, signed};
use crate::layout::{Layout, Node};
use crate::{COPIES_PER_GAIN_MAX, Disk, Goal, Scope};

/// The kinds of exchange, from the fewest bytes copied per byte gained to the most.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A swap for a replica that the plan copies anyway.
    Free,
    Single,
    /// A swap for a replica of at most half the size.
    Cheap,
    Any,
    /// An exchange that goes too far, and smaller ones in the other direction.
    Leap,
}

/// Replicas by size.
type Pool = Vec<(i128, usize)>;

/// Brokers with more replicas than this have small ones enough to do without a [`Pair::leap`].
const LEAP_REPLICAS_MAX: usize = 256;
/// The leaps that one pair tries.
const LEAPS_MAX: usize = 8;

/// Returns the number of exchanges.
pub(super) fn run(layout: &mut Layout<'_>) -> usize {
    let active = || layout.active.iter().map(|node| &layout.nodes[*node]);
    let bytes: i128 = active().map(|node| i128::from(node.load.size.bytes)).sum();
    let replicas: usize = active().map(|node| node.load.replicas).sum();
    // Otherwise a broker with one huge partition would give away all its empty ones.
    let least_gain = bytes / signed(replicas.max(1)) / 16;
    let mut exchanges = 0;
    for kind in [Kind::Free, Kind::Single, Kind::Cheap, Kind::Any, Kind::Leap] {
        let mut exhausted = BTreeSet::new();
        let mut pairs = useful_pairs(layout);
        while let Some((from, to)) = pairs.pop() {
            if layout.is_walled(from, to) || !exhausted.insert((from, to)) {
                continue;
            }
            let mut pair = Pair { from, to, kind, least_gain, leap: None, made: Vec::new() };
            if kind == Kind::Leap {
                pair.leap(layout)
            } else {
                pair.run(layout)
            }
            if !pair.made.is_empty() {
                exhausted.remove(&(from, to));
                exchanges += pair.made.len();
                pairs = useful_pairs(layout);
            }
        }
        // A cheaper kind may be possible again.
        if exchanges > 0 {
            break;
        }
    }
    exchanges
}

/// The pairs that can gain from an exchange; those that are furthest apart come last.
fn useful_pairs(layout: &Layout<'_>) -> Vec<(usize, usize)> {
    let node = |index: &usize| &layout.nodes[*index];
    let mut order = layout.active.clone();
    order.sort_by_cached_key(|index| node(index).surplus() * 1024 / node(index).tolerance());
    let pairs = order.iter().flat_map(|from| order.iter().rev().map(|to| (*from, *to)));
    pairs.filter(|(from, to)| from != to && wanted(node(from), node(to)) > 0).collect()
}

/// The bytes that should go from one broker to another; 0 if that would gain nothing.
fn wanted(giver: &Node, taker: &Node) -> i128 {
    // What an uneven broker needs to get well within the tolerance, and what the other can spare for it.
    let need =
        |excess: i128, tolerance: i128| if excess > tolerance { excess - tolerance / 2 } else { 0 };
    let spare = |excess: i128, tolerance: i128| {
        if excess > tolerance / 4 { excess } else { excess + tolerance }
    };
    let (gives, takes) =
        ((giver.surplus(), giver.tolerance()), (-taker.surplus(), taker.tolerance()));
    let needed = need(gives.0, gives.1).max(need(takes.0, takes.1));
    needed.min(spare(gives.0, gives.1)).min(spare(takes.0, takes.1)).max(0)
}

struct Pair {
    from: usize,
    to: usize,
    kind: Kind,
    least_gain: i128,
    /// The exchange that this pair compensates for.
    leap: Option<Exchange>,
    made: Vec<Exchange>,
}

impl Pair {
    fn run(&mut self, layout: &mut Layout<'_>) {
        let back = self.pool(layout, self.to, self.from);
        if back.is_empty() && self.kind != Kind::Single {
            return;
        }
        let forth = self.pool(layout, self.from, self.to);
        let mut gives = loose(layout, &forth, self.from, self.to);
        if self.kind == Kind::Single {
            while self.exchange(layout, &mut gives, None) {}
            return;
        }
        let (takes, made) = (loose(layout, &back, self.to, self.from), self.made.len());
        let (mut of_topic, mut current) = (Pool::new(), None);
        for take in back {
            let topic = layout.parts[take.1].topic;
            if current.replace(topic) != Some(topic) {
                of_topic = within(layout, &forth, topic).to_vec();
            }
            self.exchange(layout, &mut of_topic, Some(take));
        }
        // The loose ones are out of date once a replica has moved.
        if self.made.len() == made {
            for take in takes {
                self.exchange(layout, &mut gives, Some(take));
            }
        }
    }

    /// Tries the exchanges that overshoot least, and keeps the first one that pays together with its compensation.
    fn leap(&mut self, layout: &mut Layout<'_>) {
        let (from, to) = (self.from, self.to);
        let is_small = |node: usize| layout.nodes[node].load.replicas <= LEAP_REPLICAS_MAX;
        if layout.scope != Scope::Everything || !is_small(from) || !is_small(to) {
            return;
        }
        let (forth, back) = (self.pool(layout, from, to), self.pool(layout, to, from));
        let singles =
            loose(layout, &forth, from, to).into_iter().map(|(bytes, give)| (bytes, give, None));
        let swaps = back.iter().flat_map(|(taken, take)| {
            let gives = within(layout, &forth, layout.parts[*take].topic).iter();
            gives.map(move |(bytes, give)| (bytes - taken, *give, Some(*take)))
        });
        let wanted = wanted(&layout.nodes[from], &layout.nodes[to]);
        let mut leaps: Vec<_> =
            singles.chain(swaps).filter(|(bytes, ..)| *bytes > wanted).collect();
        leaps.sort_unstable();
        leaps.dedup_by_key(|(bytes, ..)| *bytes);
        let unevenness =
            |layout: &Layout<'_>| layout.nodes[from].unevenness(0) + layout.nodes[to].unevenness(0);
        let (before, least_gain, improved) =
            (unevenness(layout), self.least_gain(layout), layout.improved);
        let gap = layout.gap(from, to).abs();
        for (_, give, take) in leaps.into_iter().take(LEAPS_MAX) {
            let leap = Exchange { from, to, give, take };
            if !fits(layout, leap) || layout.cost(leap).is_none_or(|cost| cost.disks > 0) {
                continue;
            }
            layout.make(leap);
            let mut back = Self { from: to, to: from, leap: Some(leap), made: vec![leap], ..*self };
            for kind in [Kind::Single, Kind::Any] {
                back.kind = kind;
                back.run(layout);
            }
            let copied = back.made.iter().map(|made| layout.gross_bytes(*made)).sum();
            let gained = (gap - layout.gap(from, to).abs()) / 2;
            if before - unevenness(layout) >= least_gain && is_worth(copied, gained) {
                layout.improved = layout.improved.into_iter().chain([Goal::Bytes]).min();
                self.made = back.made;
                return;
            }
            let steps = back.made.into_iter().rev().flat_map(Exchange::steps);
            steps.for_each(|(part, from, to)| layout.shift(part, to, from));
            layout.improved = improved;
        }
    }

    /// The replicas that may move between the two brokers in one direction, by topic and size.
    fn pool(&self, layout: &Layout<'_>, from: usize, to: usize) -> Pool {
        let is_back = from == self.to;
        if is_back && self.kind == Kind::Single {
            return Pool::new();
        }
        let suits = |part: &usize| {
            let home = &layout.parts[*part].home;
            (!is_back || self.kind != Kind::Free || (!home.contains(&from) && home.contains(&to)))
                && self.leap.is_none_or(|leap| leap.steps().all(|(leaps, ..)| leaps != *part))
                && layout.may_move(*part, from, to)
                && layout.crowding(*part, from, to) <= 0
        };
        let sized = |part: usize| (i128::from(layout.parts[part].size.bytes), part);
        layout.nodes[from].parts.iter().copied().filter(suits).map(sized).collect()
    }

    /// What an exchange must gain. Less is enough if it makes a broker even.
    fn least_gain(&self, layout: &Layout<'_>) -> i128 {
        let uneven = [self.from, self.to].map(|node| layout.nodes[node].unevenness(0));
        uneven.into_iter().filter(|bytes| *bytes > 0).fold(self.least_gain, i128::min).max(1)
    }

    /// Gives the replica of `gives` that comes nearest to the wanted bytes, for `take`. Returns whether one was worth it.
    fn exchange(
        &mut self,
        layout: &mut Layout<'_>,
        gives: &mut Pool,
        take: Option<(i128, usize)>,
    ) -> bool {
        let wanted = wanted(&layout.nodes[self.from], &layout.nodes[self.to]);
        if wanted == 0 {
            return false;
        }
        let (taken, take) = (take.map_or(0, |(bytes, _)| bytes), take.map(|(_, part)| part));
        // A swap for a smaller difference would not be worth its two copies.
        let least = if self.kind == Kind::Free { 0 } else { 2 * taken };
        let wanted = wanted.max(least / i128::from(COPIES_PER_GAIN_MAX - 1));
        let above = gives.partition_point(|(bytes, _)| *bytes < taken + wanted);
        let priced = (above.saturating_sub(1)..(above + 1).min(gives.len())).filter_map(|at| {
            let (bytes, give) = gives[at];
            let exchange = Exchange { from: self.from, to: self.to, give, take };
            let suits = bytes > taken
                && (self.kind != Kind::Cheap || bytes >= 2 * taken)
                && (self.leap.is_none() || fits(layout, exchange));
            let cost = suits.then(|| layout.cost(exchange))??;
            let copied =
                if self.leap.is_some() { layout.gross_bytes(exchange) } else { cost.copied.0 };
            let pays = layout.pays(exchange, &cost, copied)? < Goal::Bytes
                || -cost.bytes >= self.least_gain(layout);
            pays.then_some((cost.bytes, at, exchange))
        });
        let Some((_, at, exchange)) = priced.min_by_key(|(bytes, at, _)| (*bytes, *at)) else {
            return false;
        };
        gives.remove(at);
        layout.apply(exchange);
        self.made.push(exchange);
        true
    }
}

/// Those of `pool` that can go alone, because `to` has fewer of their topic; by size.
fn loose(layout: &Layout<'_>, pool: &Pool, from: usize, to: usize) -> Pool {
    let mut loose = pool.clone();
    loose.retain(|(_, part)| layout.topic_count(*part, from) > layout.topic_count(*part, to));
    loose.sort_unstable();
    loose
}

/// One topic's part of a pool.
fn within<'a>(layout: &Layout<'_>, pool: &'a Pool, topic: usize) -> &'a [(i128, usize)] {
    let parts = &layout.topics[topic].parts;
    let position = |index: usize| pool.partition_point(|(_, part)| *part < index);
    &pool[position(parts.start)..position(parts.end)]
}

/// Whether the disks have enough free space even if no replica returns to where it was, so that a leap does not depend on that.
fn fits(layout: &Layout<'_>, exchange: Exchange) -> bool {
    exchange.steps().all(|(part, _, to)| {
        layout.nodes[to].above(Disk::fill_bytes, layout.parts[part].size.stored_bytes.into()) < 0
    })
}
