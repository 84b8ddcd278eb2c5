//! Skewed random clusters, judged by a model of the goals that shares no code with the planner.

use std::collections::BTreeSet;

use jangbu_planner::{Disk, State, tolerance_bytes};
use proptest::collection::vec;
use proptest::prelude::{
    Just, Strategy, prop_assert, prop_assert_eq, prop_assume, prop_oneof, proptest,
};

use super::*;

/// Racks of any size, disks of several sizes and fill, and topics of any size that crowd the first brokers.
pub(super) fn clusters() -> impl Strategy<Value = Cluster> {
    let state = prop_oneof![8 => Just(State::Active), 1 => Just(State::Closed)];
    let broker = ("[abc]?", state, 1..4_u64, prop_oneof![3 => Just(400_000), 1 => 0..20_000_u64]);
    let partition = (vec(0..100_usize, 5), 0..4_u32, 1..100_u64, 1..4_u64, 0..20_u8);
    let topics = vec((1..5_usize, 0..7_u32, vec(partition, 1..14)), 1..8);
    (vec(broker, 1..9), topics, 0..3_u8).prop_map(|(of_brokers, of_topics, variety)| {
        let broker =
            |(id, (rack, state, scale, usable)): (i32, (String, State, u64, u64))| Broker {
                id,
                rack: if variety == 0 { String::new() } else { rack },
                state,
                disk: (variety == 2).then(|| Disk::new(scale << 40, usable * MIB, 100 * MIB, 0)),
                ..Broker::default()
            };
        let brokers: Vec<_> = (1..).zip(of_brokers).map(broker).collect();
        let topics = of_topics.into_iter().map(|(factor, scale, partitions)| {
            let partition = |(picks, skew, size, ratio, pin): (Vec<usize>, u32, u64, u64, u8)| {
                let mut free: Vec<i32> = brokers.iter().map(|broker| broker.id).collect();
                let pick = |at: &usize| free.remove(at * at * free.len() / 10_000);
                let replicas = picks[..factor.min(brokers.len())].iter().map(pick).collect();
                let bytes = (size * MIB / 8) << (scale + skew);
                let size = Size { bytes, stored_bytes: bytes / ratio };
                Partition { size, is_pinned: pin == 0, ..Partition::on(replicas) }
            };
            topic(partitions.into_iter().map(partition).collect())
        });
        Cluster { topics: topics.collect(), brokers }
    })
}

fn partitions(cluster: &Cluster) -> impl Iterator<Item = &Partition> {
    cluster.topics.iter().flat_map(|topic| &topic.partitions)
}

fn crowding(cluster: &Cluster, partition: &Partition) -> u64 {
    let rack = |id: &i32| &cluster.brokers.iter().find(|broker| broker.id == *id).unwrap().rack;
    let racks: Vec<_> =
        partition.replicas.iter().map(rack).filter(|rack| !rack.is_empty()).collect();
    (0..racks.len())
        .map(|at| racks[..at].iter().filter(|it| **it == racks[at]).count() as u64)
        .sum()
}

/// The distance to each goal, in their order.
fn distances(cluster: &Cluster, plan: &Plan) -> [u64; 7] {
    let squares =
        |counts: Vec<usize>| counts.iter().map(|count| (count * count) as u64).sum::<u64>();
    let by_topic = |of: fn(&Cluster, usize) -> Vec<usize>| {
        (0..cluster.topics.len()).map(move |it| of(cluster, it))
    };
    let overall = |of| {
        let add =
            |sum: Vec<usize>, more: Vec<usize>| sum.iter().zip(more).map(|(a, b)| a + b).collect();
        squares(by_topic(of).reduce(add).unwrap())
    };
    let (mut over, mut uneven) = (0, 0);
    for (broker, outcome) in cluster.brokers.iter().zip(&plan.brokers) {
        let sizes =
            || partitions(cluster).filter(|it| it.replicas.contains(&broker.id)).map(|it| it.size);
        let (bytes, stored): (u64, u64) =
            (sizes().map(|it| it.bytes).sum(), sizes().map(|it| it.stored_bytes).sum());
        over += broker.disk.map_or(0, |disk| stored.saturating_sub(disk.limit_bytes()));
        uneven += outcome
            .share_bytes
            .map_or(0, |it| bytes.abs_diff(it).saturating_sub(tolerance_bytes(it)));
    }
    let racks = partitions(cluster).map(|it| crowding(cluster, it)).sum();
    let (topics, leaders) = (by_topic(held).map(squares).sum(), by_topic(led).map(squares).sum());
    [racks, over, topics, uneven, overall(held), leaders, overall(led)]
}

/// Checks what holds for every plan.
fn check_moves(before: &Cluster, after: &Cluster) {
    let state = |id: &i32| before.brokers.iter().find(|broker| broker.id == *id).unwrap().state;
    for (old, new) in partitions(before).zip(partitions(after)) {
        assert_eq!(new.replicas.iter().collect::<BTreeSet<_>>().len(), old.factor);
        let differing = |one: &'_ Partition, other: &'_ Partition| -> Vec<State> {
            one.replicas.iter().filter(|id| !other.replicas.contains(id)).map(state).collect()
        };
        assert!(differing(new, old).iter().all(|state| *state == State::Active));
        assert!(differing(old, new).iter().all(|state| *state != State::Closed));
        if old.replicas.iter().all(|id| state(id) != State::Leaving) {
            assert!(crowding(after, new) <= crowding(before, old), "racks come first");
            assert!(!old.is_pinned || old.replicas == new.replicas);
        }
    }
}

proptest! {
    #[test]
    fn a_plan_breaks_no_higher_goal_for_a_lower_one(before in clusters(), onto in 0..9_i32) {
        let (mut after, ids) = (before.clone(), [onto]);
        let plan = run(&mut after, if onto == 0 { Scope::Everything } else { Scope::Onto(&ids) });
        check_moves(&before, &after);
        let (old, new) = (distances(&before, &plan), distances(&after, &plan));
        prop_assert!(if plan.moves.is_empty() { new == old } else { new < old }, "{old:?} to {new:?}");
        for outcome in &plan.brokers {
            prop_assert!(!outcome.overflows());
            let is_pushed_over = outcome.is_over_limit(&outcome.after) && !outcome.is_over_limit(&outcome.before);
            prop_assert!(!is_pushed_over || new[0] < old[0], "only racks outrank a disk's limit");
            prop_assert!(onto == 0 || outcome.id == onto || outcome.after.replicas <= outcome.before.replicas);
        }
    }

    #[test]
    fn after_a_rebalance_no_single_move_improves_racks_disks_or_topics(mut cluster in clusters()) {
        let plan = run(&mut cluster, Scope::Everything);
        prop_assume!(!plan.is_partial);
        let reached = distances(&cluster, &plan);
        let active = || plan.brokers.iter().filter(|it| it.share_bytes.is_some());
        for (topic, number) in (0..cluster.topics.len()).flat_map(|it| (0..3).map(move |at| (it, at))) {
            let Some(partition) = cluster.topics[topic].partitions.get(number) else { continue };
            let from = active().filter(|it| !partition.is_pinned && partition.replicas.contains(&it.id));
            for (from, to) in from.flat_map(|from| active().map(move |to| (from, to))) {
                let stored = to.after.size.stored_bytes + partition.size.stored_bytes;
                if partition.replicas.contains(&to.id) || to.disk.is_some_and(|it| stored >= it.fill_bytes()) {
                    continue;
                }
                let mut other = cluster.clone();
                let replicas = &mut other.topics[topic].partitions[number].replicas;
                replicas.iter_mut().filter(|id| **id == from.id).for_each(|id| *id = to.id);
                prop_assert!(distances(&other, &plan)[..3] >= reached[..3], "{topic}-{number}: {} to {}", from.id, to.id);
            }
        }
    }

    #[test]
    fn without_racks_or_limits_every_topic_ends_even(mut cluster in clusters()) {
        for broker in &mut cluster.brokers {
            *broker = Broker { id: broker.id, ..Broker::default() };
        }
        cluster.topics.iter_mut().flat_map(|it| &mut it.partitions).for_each(|it| it.is_pinned = false);
        run(&mut cluster, Scope::Everything);
        for topic in 0..cluster.topics.len() {
            prop_assert!(spread(&held(&cluster, topic)) <= 1);
            prop_assert!(spread(&led(&cluster, topic)) <= 2);
        }
    }

    #[test]
    fn a_drain_copies_exactly_what_the_broker_held(mut before in clusters(), which in 0..8_usize) {
        let which = which % before.brokers.len();
        before.brokers[which].state = State::Leaving;
        let mut after = before.clone();
        let plan = plan(&before, Scope::Onto(&[]));
        after.apply(&plan);
        check_moves(&before, &after);
        let drained = plan.brokers[which];
        prop_assert_eq!(drained.after.replicas, plan.incomplete.len());
        prop_assert_eq!(plan.bytes(), drained.before.size.bytes - drained.after.size.bytes);
        prop_assert_eq!(jangbu_planner::plan(&after, Scope::Onto(&[])).moves, []);
    }
}
