//! Takes back the copies that no goal needs any more, because later exchanges have served it, and those that gain too little.

use super::worth::is_worth;
use super::{Cost, Exchange};
use crate::Goal;
use crate::layout::Layout;

/// Returns the number of copies that were saved.
pub(super) fn run(layout: &mut Layout<'_>) -> usize {
    let mut moved: Vec<usize> = (0..layout.parts.len()).collect();
    moved.retain(|part| !added(layout, *part).is_empty());
    moved.sort_by_key(|part| std::cmp::Reverse(layout.parts[*part].size));
    // By broker, the replicas that the plan copies to it, by topic and size.
    let mut copies = vec![Vec::new(); layout.nodes.len()];
    for part in &moved {
        added(layout, *part).into_iter().for_each(|node| copies[node].push(*part));
    }
    copies.iter_mut().for_each(|parts| parts.sort_unstable());
    moved.into_iter().filter(|part| take_back(layout, *part, &copies)).count()
}

fn added(layout: &Layout<'_>, part: usize) -> Vec<usize> {
    let of = &layout.parts[part];
    of.nodes.iter().copied().filter(|node| !of.home.contains(node)).collect()
}

/// Leaves one replica of a partition where it was: alone, or with a copy that was bound for that broker going to the other instead.
fn take_back(layout: &mut Layout<'_>, give: usize, copies: &[Vec<usize>]) -> bool {
    /// How many copies of about the same size are tried.
    const NEAR: usize = 8;
    let of = &layout.parts[give];
    let left = of.home.iter().copied().filter(|node| !of.nodes.contains(node));
    let pairs = left.flat_map(|to| added(layout, give).into_iter().map(move |from| (from, to)));
    let mut exchanges = pairs.flat_map(|(from, to)| {
        let at = copies[to].partition_point(|part| *part < give);
        let near = &copies[to][at.saturating_sub(NEAR)..(at + NEAR).min(copies[to].len())];
        let held = near.iter().copied().filter(|part| layout.parts[*part].nodes.contains(&to));
        let takes: Vec<_> = [None].into_iter().chain(held.map(Some)).collect();
        takes.into_iter().map(move |take| Exchange { from, to, give, take })
    });
    let found = exchanges.find_map(|exchange| {
        let cost = layout.cost(exchange)?;
        let is_better = cost < Cost::default();
        (is_better || is_shortcut(layout, exchange, &cost)).then_some((exchange, is_better))
    });
    match found {
        Some((exchange, true)) => layout.apply(exchange),
        Some((exchange, false)) => {
            layout.parts[give].is_cut_short = true;
            layout.make(exchange);
        }
        None => return false,
    }
    true
}

/// Whether a copy can go straight to the broker that a similar replica was to leave for, at a loss of evenness that is not worth
/// the second copy. The plan must improve a higher goal, so that it remains an improvement.
fn is_shortcut(layout: &Layout<'_>, exchange: Exchange, cost: &Cost) -> bool {
    exchange.take.is_some()
        && !layout.parts[exchange.give].is_cut_short
        && layout.improved.is_some_and(|goal| goal < Goal::Bytes)
        && (cost.racks, cost.disks, cost.topics) == (0, 0, 0)
        && !is_worth(-cost.copied.0, layout.net_bytes(exchange).abs())
}
