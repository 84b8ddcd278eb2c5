//! Takes back the copies that no goal needs any more, because later exchanges have served it.

use super::{Cost, Exchange};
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
    let found = exchanges.find(|it| layout.cost(*it).is_some_and(|cost| cost < Cost::default()));
    found.inspect(|exchange| layout.apply(*exchange)).is_some()
}
