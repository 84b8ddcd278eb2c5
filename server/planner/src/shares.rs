//! What each active broker would hold in a perfectly even cluster.
//!
//! Racks bound that: with three racks and three replicas, a rack holds a third of everything however many brokers it has.

use std::collections::BTreeMap;

use crate::layout::Node;

/// An exact share, rounded both ways.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) floor: u64,
    pub(crate) ceiling: u64,
}

/// The active brokers of each rack.
#[derive(Debug)]
pub(crate) struct Racks(Vec<Vec<usize>>);

/// The amount that one rack can hold.
#[derive(Debug, Default)]
struct Bounds {
    least: u128,
    most: u128,
    weight: u128,
    /// Set once a bound decides.
    fixed: Option<u128>,
}

impl Racks {
    pub(crate) fn of(nodes: &[Node]) -> Self {
        let mut racks = vec![Vec::new(); nodes.len()];
        for (at, node) in nodes.iter().enumerate().filter(|(_, node)| node.is_active()) {
            racks[node.rack].push(at);
        }
        racks.retain(|rack| !rack.is_empty());
        Self(racks)
    }

    /// The most replicas that the best spread of `factor` puts into one rack, and whether every rack that can has that many.
    fn depth(&self, factor: usize) -> (usize, bool) {
        let bytes_left =
            |depth: usize| self.0.iter().map(|rack| rack.len().min(depth)).sum::<usize>();
        let depth = (0..factor).find(|depth| bytes_left(*depth) >= factor).unwrap_or(factor);
        (depth, bytes_left(depth) == factor)
    }

    /// By broker, its share of partitions that amount to `by_factor` with one replica each, and of what is `unlisted`, which stays in its rack.
    pub(crate) fn shares(
        &self,
        by_factor: &BTreeMap<usize, u128>,
        unlisted: impl Fn(usize) -> u64,
        weights: &[u64],
    ) -> Vec<Share> {
        let bounds = |rack: &Vec<usize>| {
            let held = rack.iter().map(|node| u128::from(unlisted(*node))).sum();
            let weight = rack.iter().map(|node| u128::from(weights[*node])).sum();
            Bounds { least: held, most: held, weight, fixed: None }
        };
        let mut racks: Vec<Bounds> = self.0.iter().map(bounds).collect();
        let mut total: u128 = racks.iter().map(|rack| rack.least).sum();
        for (factor, amount) in by_factor {
            let (depth, is_exact) = self.depth(*factor);
            total += amount * *factor as u128;
            for (bounds, rack) in racks.iter_mut().zip(&self.0) {
                bounds.least += amount * rack.len().min(depth - usize::from(!is_exact)) as u128;
                bounds.most += amount * rack.len().min(depth) as u128;
            }
        }
        let free = distribute(&mut racks, total);
        let mut shares = vec![Share::default(); weights.len()];
        for (bounds, rack) in racks.iter().zip(&self.0) {
            let (amount, weight) = bounds.fixed.map_or(free, |fixed| (fixed, bounds.weight));
            for node in rack {
                let scaled = amount * u128::from(weights[*node]);
                let narrow = |share: u128| u64::try_from(share).unwrap_or(u64::MAX);
                shares[*node] = Share {
                    floor: narrow(scaled / weight),
                    ceiling: narrow(scaled.div_ceil(weight)),
                };
            }
        }
        shares
    }
}

/// Fixes the racks whose proportional amount is out of bounds. Returns the amount and the weight of the others.
///
/// Fixing a rack at its upper bound raises the others' amounts, and the reverse. So each round fixes only the side that
/// is violated by more, whose racks would still be out of bounds at the end.
fn distribute(racks: &mut [Bounds], total: u128) -> (u128, u128) {
    loop {
        let rest = total.saturating_sub(racks.iter().filter_map(|rack| rack.fixed).sum());
        let free = || racks.iter().filter(|rack| rack.fixed.is_none());
        let weight: u128 = free().map(|rack| rack.weight).sum();
        let over = |rack: &Bounds| (rest * rack.weight).saturating_sub(rack.most * weight);
        let under = |rack: &Bounds| (rack.least * weight).saturating_sub(rest * rack.weight);
        let (overs, unders): (u128, u128) = (free().map(over).sum(), free().map(under).sum());
        if overs == 0 && unders == 0 {
            return (rest, weight);
        }
        for rack in racks.iter_mut().filter(|rack| rack.fixed.is_none()) {
            if overs >= unders && over(rack) > 0 {
                rack.fixed = Some(rack.most);
            } else if overs < unders && under(rack) > 0 {
                rack.fixed = Some(rack.least);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(racks: &[&[usize]], factor: usize, weights: &[u64]) -> Vec<u64> {
        let racks = Racks(racks.iter().map(|rack| rack.to_vec()).collect());
        let shares = racks.shares(&[(factor, 120)].into(), |_| 0, weights);
        shares.iter().map(|share| share.floor).collect()
    }

    #[test]
    fn shares_follow_the_weights_as_far_as_racks_allow() {
        assert_eq!(shares(&[&[0], &[1], &[2], &[3]], 3, &[1; 4]), [90; 4]);
        assert_eq!(shares(&[&[0], &[1], &[2]], 1, &[1, 1, 2]), [30, 30, 60]);
        assert_eq!(shares(&[&[0], &[1], &[2]], 3, &[1, 1, 2]), [120; 3], "each holds everything");
        assert_eq!(shares(&[&[0, 3], &[1], &[2]], 3, &[1; 4]), [60, 120, 120, 60]);
        assert_eq!(shares(&[&[0, 1, 2, 3], &[4]], 3, &[1; 5]), [60, 60, 60, 60, 120]);
        assert_eq!(shares(&[&[0, 1, 2, 3], &[4], &[5]], 2, &[1; 6]), [30, 30, 30, 30, 60, 60]);
    }
}
