//! Assigns partitions to the members of a share group, one topic at a time.
//!
//! Every partition gets a member, and every subscriber a partition of the topic. Partitions are shared only if there are more
//! subscribers than partitions. Within a topic the counts differ by at most one, and members keep what that allows.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use uuid::Uuid;

use crate::groups::consumer::Assignment;

/// A topic with at least one partition and one subscriber.
#[derive(Debug, Default)]
pub(super) struct Topic {
    pub(super) partition_count: usize,
    /// Indexes of members.
    pub(super) subscribers: Vec<usize>,
}

/// The new assignment of each member, given the previous one.
pub(super) fn assign(topics: &BTreeMap<Uuid, Topic>, before: &[Assignment]) -> Vec<Assignment> {
    let mut after = vec![Assignment::new(); before.len()];
    let mut loads = vec![0; before.len()];
    for (id, Topic { partition_count, subscribers }) in topics {
        let held = subscribers.iter().enumerate().flat_map(|(subscriber, member)| {
            let partitions = before[*member].get(id).into_iter().flatten();
            partitions.filter_map(move |index| Some((subscriber, usize::try_from(*index).ok()?)))
        });
        let held = held.filter(|(_, partition)| partition < partition_count);
        let pairs = if subscribers.len() > *partition_count {
            spread(subscribers.len(), &vec![0; *partition_count], held.collect())
        } else {
            let swap = |(a, b): (usize, usize)| (b, a);
            let loads: Vec<usize> = subscribers.iter().map(|member| loads[*member]).collect();
            let pairs = spread(*partition_count, &loads, held.map(swap).collect());
            pairs.into_iter().map(swap).collect()
        };
        for (subscriber, partition) in pairs {
            let member = subscribers[subscriber];
            loads[member] += 1;
            after[member].entry(*id).or_default().extend(i32::try_from(partition).ok());
        }
    }
    after
}

/// Spreads items evenly over bins, keeping the `(item, bin)` pairs that fit. The remainder goes to the bins with the lowest
/// `loads`.
fn spread(
    item_count: usize,
    loads: &[usize],
    mut pairs: Vec<(usize, usize)>,
) -> Vec<(usize, usize)> {
    let mut held = vec![0_usize; loads.len()];
    pairs.iter().for_each(|(_, bin)| held[*bin] += 1);
    let mut order: Vec<usize> = (0..loads.len()).collect();
    order.sort_by_key(|bin| (loads[*bin], Reverse(held[*bin])));
    let mut free = vec![item_count / loads.len(); loads.len()];
    order[..item_count % loads.len()].iter().for_each(|bin| free[*bin] += 1);
    let mut is_placed = vec![false; item_count];
    pairs.retain(|&(item, bin)| {
        let stays = !is_placed[item] && free[bin] > 0;
        is_placed[item] |= stays;
        free[bin] -= usize::from(stays);
        stays
    });
    let slots = free.iter().enumerate().flat_map(|(bin, count)| std::iter::repeat_n(bin, *count));
    pairs.extend((0..item_count).filter(|item| !is_placed[*item]).zip(slots));
    pairs
}
