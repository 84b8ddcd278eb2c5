//! Which partitions of an internal topic get more replicas because the cluster has grown since it was created. Pure.
//!
//! Invariants:
//! - Replicas are only added, after the existing ones, so the preferred leader stays.
//! - A partition never stops at an even count below the wanted one: two replicas are less available than one.
//!
//! Not here: when this runs (`cluster/heal.rs`), replacing lost replicas (`healing.rs`).

use std::collections::BTreeSet;

use super::healing::Heal;
use super::image::{Data, TopicPartition};
use super::placement::{Refill, Sizes};

/// The reassignments to start so that the partitions of `topic` approach `wanted` replicas, with at most `at_a_time` of
/// them in progress. `spared` brokers get no new replicas.
pub fn plan(
    data: &Data,
    topic: &str,
    wanted: usize,
    spared: &BTreeSet<i32>,
    at_a_time: usize,
) -> Vec<Heal> {
    let Some(topic) = data.topic(topic) else { return Vec::new() };
    let usable =
        data.brokers.values().filter(|b| !b.dead && !data.is_closed(b) && !spared.contains(&b.id));
    let usable: BTreeSet<i32> = usable.map(|broker| broker.id).collect();
    let in_progress =
        |p: &&TopicPartition| p.is_moving() && p.target.iter().all(|id| data.lives(*id));
    let capacity = at_a_time.saturating_sub(topic.partitions.iter().filter(in_progress).count());
    let short = topic.partitions.iter().filter_map(|partition| {
        let factor = reachable_factor(data, partition, wanted, &usable)?;
        Some((partition, factor))
    });
    let short: Vec<_> = short.take(capacity).collect();
    if short.is_empty() {
        return Vec::new();
    }
    let sizes = Sizes::default();
    let mut refill = Refill::new(data, &sizes, &BTreeSet::new(), spared);
    short.into_iter().filter_map(|(partition, factor)| refill.grow(partition, factor)).collect()
}

/// The factor that a partition can be raised to now, if any.
fn reachable_factor(
    data: &Data,
    partition: &TopicPartition,
    wanted: usize,
    usable: &BTreeSet<i32>,
) -> Option<usize> {
    let current = partition.brokers.len();
    let alive = partition.brokers.iter().filter(|id| data.lives(**id)).count();
    if partition.is_moving() || 2 * alive <= current {
        return None;
    }
    let possible = current + usable.iter().filter(|id| !partition.brokers.contains(id)).count();
    let factor = match possible {
        _ if possible >= wanted => wanted,
        _ if possible.is_multiple_of(2) => possible - 1,
        _ => possible,
    };
    (factor > current).then_some(factor)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::healing::tests::cluster;

    fn targets(data: &Data, wanted: usize) -> Vec<Vec<i32>> {
        plan(data, "t", wanted, &BTreeSet::new(), 8).into_iter().map(|heal| heal.target).collect()
    }

    #[test]
    fn replicas_are_added_only_when_that_reaches_the_wanted_or_an_odd_count() {
        let single = [vec![1]];
        assert!(targets(&cluster(2, &[], &single), 3).is_empty(), "two are worse than one");
        assert!(targets(&cluster(3, &[3], &single), 3).is_empty(), "the third broker is down");
        assert_eq!(targets(&cluster(3, &[], &single), 3), [[1, 2, 3]]);
        assert_eq!(targets(&cluster(4, &[], &single), 5), [[1, 2, 3]]);
        assert_eq!(targets(&cluster(3, &[], &single), 2), [[1, 2]]);
        assert_eq!(targets(&cluster(3, &[], &[vec![2, 1]]), 3), [[2, 1, 3]]);
        assert!(targets(&cluster(5, &[], &[vec![1, 2, 3]]), 1).is_empty(), "none is removed");
        assert!(targets(&cluster(4, &[2], &[vec![1, 2]]), 3).is_empty(), "it has no majority");
    }

    #[test]
    fn draining_and_spared_brokers_get_nothing() {
        let mut data = cluster(4, &[], &[vec![1]]);
        data.brokers.get_mut(&2).unwrap().draining = true;
        assert_eq!(targets(&data, 3), [[1, 3, 4]]);
        assert_eq!(plan(&data, "t", 3, &[3].into(), 8), []);
    }

    #[test]
    fn new_replicas_are_spread_over_racks_and_brokers() {
        let mut data = cluster(5, &[], &[vec![1], vec![1]]);
        let added = |data: &Data| {
            let mut added: Vec<_> =
                targets(data, 3).iter().flat_map(|to| to[1..].to_vec()).collect();
            added.sort_unstable();
            added
        };
        assert_eq!(added(&data), [2, 3, 4, 5]);
        for (id, rack) in (1..).zip(["a", "a", "b", "b", "c"]) {
            data.brokers.get_mut(&id).unwrap().rack = rack.to_owned();
        }
        assert_eq!(added(&data), [3, 4, 5, 5]);
    }

    #[test]
    fn reassignments_in_progress_count_against_the_limit() {
        let mut data = cluster(3, &[], &vec![vec![1]; 10]);
        let first = plan(&data, "t", 3, &BTreeSet::new(), 8);
        assert_eq!(first.len(), 8);
        for heal in &first {
            data.change_placement(heal.group, |placed| placed.move_to(heal.target.clone()));
        }
        assert!(targets(&data, 3).is_empty());
        data.change_placement(first[0].group, TopicPartition::arrive);
        assert_eq!(targets(&data, 3).len(), 1);
    }
}
