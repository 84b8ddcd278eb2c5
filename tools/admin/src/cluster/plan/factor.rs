//! Plans the reassignments that change a topic's replication factor. Pure.
//!
//! Invariants:
//! - A partition only gains or only loses replicas, and keeps its leader.
//! - New replicas go to live brokers that are not draining.
//! - Replicas are chosen in this order: in sync, not draining, on another rack, the preferred leader, then the fewest
//!   replicas of this topic, then the fewest overall.

use anyhow::bail;
use jangbu_client::{Broker, BrokerId, Move, Partition};

use super::{Load, Placed};

/// How often each partition is chosen. Later passes see the choices for all other partitions, which evens out the counts.
const PASSES: usize = 3;

/// The reassignments that give each of `partitions` of `topic` exactly `factor` replicas. `placed` is the whole cluster.
///
/// # Errors
/// When a partition that must change has no leader, or too few brokers can take its new replicas.
pub(crate) fn change(
    brokers: &[Broker],
    placed: &[Placed],
    topic: &str,
    partitions: &[Partition],
    factor: usize,
) -> anyhow::Result<Vec<Move>> {
    let mut loads = Loads { topic: Load::new(brokers, &[]), cluster: Load::new(brokers, placed) };
    for id in partitions.iter().flat_map(|partition| &partition.replicas) {
        *loads.topic.counts.entry(*id).or_default() += 1;
    }
    let mut changes = Vec::new();
    for partition in partitions.iter().filter(|partition| partition.replicas.len() != factor) {
        changes.push(Change::new(&loads.cluster, topic, partition, factor)?);
    }
    for _ in 0..PASSES {
        for change in &mut changes {
            change.choose(&mut loads, factor);
        }
    }
    let to_move = |change: &Change<'_>| Move {
        topic: topic.to_owned(),
        partition: change.partition.number,
        to: Some(change.ordered()),
    };
    Ok(changes.iter().map(to_move).collect())
}

/// Replica counts per broker, with the choices so far.
struct Loads<'a> {
    topic: Load<'a>,
    cluster: Load<'a>,
}

impl Loads<'_> {
    fn adjust(&mut self, replicas: &[BrokerId], by: isize) {
        for load in [&mut self.topic, &mut self.cluster] {
            for id in replicas {
                let count = load.counts.entry(*id).or_default();
                *count = count.saturating_add_signed(by);
            }
        }
    }

    fn of(&self, id: BrokerId) -> [usize; 2] {
        [&self.topic, &self.cluster].map(|load| load.counts.get(&id).copied().unwrap_or(0))
    }
}

/// A partition whose replica count changes.
struct Change<'a> {
    partition: &'a Partition,
    /// Replicas that stay in any case.
    fixed: Vec<BrokerId>,
    /// The brokers that the others are chosen from.
    pool: Vec<BrokerId>,
    target: Vec<BrokerId>,
}

impl<'a> Change<'a> {
    fn new(
        load: &Load<'_>,
        topic: &str,
        partition: &'a Partition,
        factor: usize,
    ) -> anyhow::Result<Self> {
        let (number, current) = (partition.number, &partition.replicas);
        let Some(leader) = partition.leader.filter(|leader| current.contains(leader)) else {
            bail!(
                "{topic}-{number} has no leader, so its replicas cannot change; start its brokers first"
            );
        };
        let (fixed, pool): (Vec<_>, Vec<_>) = if factor < current.len() {
            // A draining leader is about to hand over anyway.
            current.iter().partition(|id| **id == leader && load.usable(leader))
        } else {
            let free = load.brokers.keys().filter(|id| load.usable(**id) && !current.contains(id));
            (current.clone(), free.copied().collect())
        };
        let available = fixed.len() + pool.len();
        if available < factor {
            bail!(
                "replication factor {factor} needs {factor} brokers, but only {available} are available for \
                 {topic}-{number}; new replicas need live brokers that are not draining, so start or add a broker first"
            );
        }
        Ok(Self { partition, fixed, pool, target: current.clone() })
    }

    fn choose(&mut self, loads: &mut Loads<'_>, factor: usize) {
        loads.adjust(&self.target, -1);
        self.target.clone_from(&self.fixed);
        while self.target.len() < factor {
            let load = &loads.cluster;
            let rank = |id: &BrokerId| {
                let in_sync = load.lives(*id) && self.partition.in_sync.contains(id);
                let shares_rack = load.rack(*id).is_some_and(|rack| {
                    self.target.iter().any(|other| load.rack(*other) == Some(rack))
                });
                let preferred = self.partition.replicas.first() == Some(id);
                (!in_sync, !load.usable(*id), shares_rack, !preferred, loads.of(*id), *id)
            };
            let free = self.pool.iter().copied().filter(|id| !self.target.contains(id));
            let Some(best) = free.min_by_key(rank) else { break };
            self.target.push(best);
        }
        loads.adjust(&self.target, 1);
    }

    /// The target with the preferred leader first if it stays, and otherwise the current leader.
    fn ordered(&self) -> Vec<BrokerId> {
        let mut target = self.target.clone();
        target.sort_by_key(|id| self.partition.replicas.first() != Some(id));
        target
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

    use super::*;
    use crate::cluster::plan::tests::{brokers, placed, targets};

    /// Partitions that are led by their first replica and fully in sync.
    fn partitions(replicas: &[&[i32]]) -> Vec<Partition> {
        let partition = |placed: Placed| Partition {
            number: placed.partition,
            leader: placed.replicas.first().copied(),
            in_sync: placed.replicas.clone(),
            replicas: placed.replicas,
        };
        placed(replicas).into_iter().map(partition).collect()
    }

    fn planned(brokers: &[Broker], partitions: &[Partition], factor: usize) -> Vec<Vec<i32>> {
        targets(&change(brokers, &[], "t", partitions, factor).unwrap())
    }

    #[test]
    fn raising_keeps_the_replicas_and_prefers_other_racks() {
        let brokers = brokers(&["a", "a", "b", "b", "c"]);
        let partitions = partitions(&[&[1], &[2], &[5, 1, 3]]);
        assert_eq!(planned(&brokers, &partitions, 3), [[1, 4, 5], [2, 3, 5]]);
    }

    #[test]
    fn lowering_keeps_the_leader_then_in_sync_replicas_then_other_racks() {
        let brokers = brokers(&["a", "a", "b"]);
        let mut partitions = partitions(&[&[1, 2, 3]]);
        assert_eq!(planned(&brokers, &partitions, 2), [[1, 3]]);
        partitions[0].in_sync.pop();
        assert_eq!(planned(&brokers, &partitions, 2), [[1, 2]]);
        partitions[0].leader = Some(BrokerId(2));
        assert_eq!(planned(&brokers, &partitions, 2), [[1, 2]], "1 is still preferred");
        assert_eq!(planned(&brokers, &partitions, 1), [[2]]);
    }

    #[test]
    fn dead_and_draining_brokers_get_nothing_and_an_offline_partition_is_an_error() {
        let mut brokers = brokers(&[""; 4]);
        (brokers[1].alive, brokers[2].draining) = (false, true);
        let mut partitions = partitions(&[&[1]]);
        assert_eq!(planned(&brokers, &partitions, 2), [[1, 4]]);
        let error = change(&brokers, &[], "t", &partitions, 3).unwrap_err().to_string();
        assert!(error.contains("only 2 are available for t-0"), "{error}");
        partitions[0].leader = None;
        let error = change(&brokers, &[], "t", &partitions, 2).unwrap_err().to_string();
        assert!(error.contains("t-0 has no leader"), "{error}");
    }

    proptest! {
        #[test]
        fn an_even_topic_stays_even_and_keeps_its_leaders(
            (count, from, to, rounds) in (1..8_usize, 0..7_usize, 0..7_usize, 1..5_usize),
        ) {
            let (from, to) = (from % count + 1, to % count + 1);
            let ids = (1..=i32::try_from(count).unwrap()).cycle();
            let before: Vec<Vec<i32>> =
                (0..count * rounds).map(|at| ids.clone().skip(at).take(from).collect()).collect();
            let partitions = partitions(&before.iter().map(Vec::as_slice).collect::<Vec<_>>());
            let after = planned(&brokers(&vec![""; count]), &partitions, to);
            prop_assert_eq!(after.len(), if from == to { 0 } else { before.len() });
            for (before, after) in before.iter().zip(&after) {
                prop_assert_eq!((after[0], after.len()), (before[0], to));
                let kept = before.iter().filter(|id| after.contains(id)).count();
                prop_assert_eq!(kept, from.min(to));
            }
            let held = ids.take(count).map(|id| after.iter().filter(|on| on.contains(&id)).count());
            prop_assert!(held.clone().max().unwrap() - held.min().unwrap() <= 2);
        }
    }
}
