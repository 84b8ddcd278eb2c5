//! The two highest goals: replicas in different racks, and no disk over its limit.

use super::{Cost, Exchange};
use crate::layout::Layout;
use crate::{Disk, Goal};

/// Moves replicas out of crowded racks. Returns the number of moves.
pub(super) fn racks(layout: &mut Layout<'_>) -> usize {
    let (takers, mut moves) = (layout.takers(), 0);
    for part in 0..layout.parts.len() {
        loop {
            let nodes = layout.parts[part].nodes.iter().copied();
            let crowded = nodes.filter(|node| layout.rack_mates(part, *node, Some(*node)) > 0);
            let pairs = crowded.flat_map(|from| takers.iter().map(move |to| (from, *to)));
            let better = pairs.filter(|(from, to)| layout.crowding(part, *from, *to) < 0);
            let singles = better.map(|(from, to)| Exchange::single(part, from, to));
            let Some((_, exchange)) = best(layout, singles, Goal::Racks) else { break };
            layout.apply(exchange);
            moves += 1;
        }
    }
    moves
}

/// Moves replicas off the disks that are over their limit. Returns the number of moves.
pub(super) fn disks(layout: &mut Layout<'_>) -> usize {
    let (takers, mut moves) = (layout.takers(), 0);
    for from in layout.active.clone() {
        // First the replicas whose topic does not get less even.
        for spares_topics in [true, false] {
            let excess = |layout: &Layout<'_>| layout.nodes[from].above(Disk::limit_bytes, 0);
            if excess(layout) <= 0 {
                break;
            }
            let stored = |part: &usize| (i128::from(layout.parts[*part].size.stored_bytes), *part);
            let mut parts: Vec<_> = layout.nodes[from].parts.iter().map(stored).collect();
            parts.sort_unstable();
            while !parts.is_empty() && excess(layout) > 0 {
                // The smallest that suffices, or else the largest.
                let at = parts.partition_point(|(bytes, _)| *bytes < excess(layout));
                let (_, part) = parts.remove(at.min(parts.len() - 1));
                let singles = takers.iter().map(|to| Exchange::single(part, from, *to));
                if let Some((cost, exchange)) = best(layout, singles, Goal::Disks)
                    && (!spares_topics || cost.topics <= 0)
                {
                    layout.apply(exchange);
                    moves += 1;
                }
            }
        }
    }
    moves
}

/// The cheapest of the exchanges that improve `goal` or a higher one; of equals, the one with the emptiest target.
fn best(
    layout: &Layout<'_>,
    exchanges: impl Iterator<Item = Exchange>,
    goal: Goal,
) -> Option<(Cost, Exchange)> {
    let useful = exchanges.filter_map(|exchange| Some((layout.serving(exchange, goal)?, exchange)));
    useful.min_by_key(|(cost, exchange)| (*cost, layout.nodes[exchange.to].surplus()))
}
