//! A plan copies in proportion to what it gains.

use jangbu_planner::{COPIES_PER_GAIN_MAX, Disk, Goal, Load, Outcome};
use proptest::collection::vec;
use proptest::prelude::{prop_assert, proptest};

use super::*;

#[test]
fn a_large_partition_is_not_moved_to_gain_a_few_bytes() {
    let mut cluster = on(2);
    create(&mut cluster, 1, &[2000]);
    create(&mut cluster, 1, &[209, 192, 206, 194, 203, 197, 191, 208]);
    create(&mut cluster, 2, &[0; 50]);
    assert_eq!(run(&mut cluster, Scope::Everything).bytes(), 0);
}

#[test]
fn partitions_are_swapped_only_if_they_differ_enough() {
    for (large, is_swapped) in [(1400, false), (1600, true)] {
        let mut cluster = on(2);
        create(&mut cluster, 1, &[large, 1000].repeat(4));
        assert_eq!(run(&mut cluster, Scope::Everything).copies() > 0, is_swapped, "{large}");
    }
}

#[test]
fn only_small_replicas_move_for_the_counts_alone() {
    for (size, moves) in [(20, 0), (1, 1)] {
        let mut cluster = on(2);
        cluster.topics = vec![placed(&[(1, 3 * size)])];
        cluster.topics.extend(vec![placed(&[(2, size)]); 3]);
        assert_eq!(run(&mut cluster, Scope::Everything).copies(), moves, "{size}");
    }
}

#[test]
fn a_replica_goes_straight_to_the_new_broker_instead_of_replacing_a_similar_one() {
    let mut cluster = on(4);
    let sizes =
        [[(1, 669); 3].as_slice(), &[(2, 677), (2, 638), (2, 628)].repeat(2), &[(3, 692); 7]];
    cluster.topics = vec![placed(&sizes.concat())];
    for (broker, total) in cluster.brokers.iter_mut().zip([3000, 5100, 6800, 9900]) {
        broker.disk = Some(Disk::new(total * MIB, (total - 500) * MIB, 600 * MIB, 0));
    }
    let plan = run(&mut cluster, Scope::Everything);
    assert!(plan.moves.iter().all(|it| it.receivers == [4]), "{:?}", plan.moves);
}

fn fullest(plan: &Plan, load: fn(&Outcome) -> &Load) -> u64 {
    plan.brokers.iter().map(|it| load(it).size.bytes).max().unwrap()
}

proptest! {
    #[test]
    fn the_copies_between_two_brokers_are_bounded_by_the_relief_of_the_fuller(
        topics in vec((1..3000_u64, 1..100_u64, vec(0..100_u64, 1..9)), 1..6),
    ) {
        let mut cluster = on(2);
        for (size, variation, partitions) in topics {
            let sizes: Vec<_> = partitions.iter().map(|it| size + size * variation * it / 5000).collect();
            create(&mut cluster, 1, &sizes);
        }
        let plan = run(&mut cluster, Scope::Everything);
        prop_assert!(plan.goal.is_none_or(|goal| goal >= Goal::Bytes));
        let gained = fullest(&plan, |it| &it.before).saturating_sub(fullest(&plan, |it| &it.after));
        let negligible = plan.copies() as u64 * plan.brokers[0].share_bytes.unwrap().max(640 * MIB) / 640;
        prop_assert!(plan.bytes() <= u64::from(COPIES_PER_GAIN_MAX) * gained + negligible, "{plan:?}");
    }

    #[test]
    fn the_balancer_comes_to_rest_while_sizes_rise_and_fall(
        count in 2..6_usize,
        topics in vec(vec(1..3000_u64, 1..12), 1..6),
        percents in vec(96..105_u64, 7),
    ) {
        let mut cluster = on(count);
        topics.iter().for_each(|sizes| create(&mut cluster, 1, sizes));
        for round in 0..10 {
            let partitions = cluster.topics.iter_mut().flat_map(|it| &mut it.partitions);
            let sizes = topics.iter().flatten().zip(percents.iter().cycle());
            for (partition, (size, percent)) in partitions.zip(sizes) {
                let percent = if round % 2 == 0 { 100 } else { *percent };
                partition.size = Size::plain(size * MIB * percent / 100);
            }
            let plan = plan(&cluster, Scope::Everything);
            if plan.is_significant() {
                prop_assert!(round < 8, "{plan:?}");
                cluster.apply(&plan);
            }
        }
    }
}
