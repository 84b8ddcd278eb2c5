//! Adding brokers, draining them, and rebalancing.

use jangbu_planner::{Disk, Goal, State};

use super::*;

fn worst_percent(plan: &Plan) -> i64 {
    plan.brokers
        .iter()
        .filter_map(|it| it.imbalance_percent(&it.after))
        .map(i64::abs)
        .max()
        .unwrap()
}

#[test]
fn a_new_broker_gets_its_share_of_every_topic_and_of_its_leaders() {
    let mut cluster = on(3);
    create(&mut cluster, 3, &[0; 50]);
    create(&mut cluster, 3, &[100; 12]);
    join(&mut cluster, "");
    let plan = run(&mut cluster, Scope::Onto(&[4]));
    assert_eq!((held(&cluster, 1), led(&cluster, 1)), (vec![9; 4], vec![3; 4]));
    assert!(spread(&held(&cluster, 0)) <= 1 && spread(&led(&cluster, 0)) <= 1);
    assert_eq!((plan.bytes(), plan.goal), (900 * MIB, Some(Goal::Topics)));
    assert_eq!(run(&mut cluster, Scope::Everything).moves, []);
}

#[test]
fn brokers_that_are_added_one_by_one_take_no_more_than_their_share() {
    let mut cluster = on(3);
    create(&mut cluster, 3, &[100; 12]);
    (0..3).for_each(|_| join(&mut cluster, ""));
    let copied: u64 =
        [4, 5, 6].map(|id| run(&mut cluster, Scope::Onto(&[id])).bytes()).iter().sum();
    assert_eq!((held(&cluster, 0), copied), (vec![6; 6], 1800 * MIB));
    assert!(fewest_neighbours(&cluster) >= 4, "{:?}", cluster.topics);
}

#[test]
fn three_brokers_with_skewed_topics_grow_to_six_and_shrink_to_four() {
    let mut cluster = on(3);
    create(&mut cluster, 3, &[0; 50]);
    create(&mut cluster, 3, &[2000, 900, 800, 700, 300, 200, 100]);
    create(&mut cluster, 3, &[500; 5]);
    create(&mut cluster, 2, &[90; 24]);
    [1500, 700, 300, 10, 1].into_iter().for_each(|size| create(&mut cluster, 3, &[size]));
    (0..3).for_each(|_| join(&mut cluster, ""));
    let grown = run(&mut cluster, Scope::Onto(&[4, 5, 6]));
    let received: u64 = grown.brokers[3..].iter().map(|it| it.after.size.bytes).sum();
    assert!(worst_percent(&grown) <= 10, "{:?}", grown.brokers);
    assert_eq!(grown.bytes(), received);
    cluster.brokers[4..].iter_mut().for_each(|broker| broker.state = State::Leaving);
    let shrunk = run(&mut cluster, Scope::Everything);
    assert!(worst_percent(&shrunk) <= 10, "{:?}", shrunk.brokers);
    let least: u64 = shrunk.brokers[4..].iter().map(|it| it.before.size.bytes).sum();
    assert!(shrunk.bytes() <= least + least / 4, "{} for {least}", shrunk.bytes());
}

#[test]
fn where_bytes_are_even_anyway_the_smallest_replicas_move() {
    let mut cluster = on(1);
    create(&mut cluster, 1, &[40, 1, 30, 2]);
    join(&mut cluster, "");
    assert_eq!(run(&mut cluster, Scope::Everything).bytes(), 3 * MIB);
}

#[test]
fn large_and_small_partitions_of_one_topic_are_swapped() {
    let mut cluster = on(2);
    create(&mut cluster, 1, &[1000, 10, 1000, 10, 1000, 10, 1000, 10]);
    let plan = run(&mut cluster, Scope::Everything);
    assert_eq!(
        (plan.goal, plan.bytes(), held(&cluster, 0)),
        (Some(Goal::Bytes), 2020 * MIB, vec![4, 4])
    );
}

#[test]
fn bytes_are_relative_to_the_size_of_each_disk() {
    let mut cluster = on(2);
    (0..30).for_each(|_| create(&mut cluster, 1, &[1000]));
    for (broker, total) in cluster.brokers.iter_mut().zip([1 << 40, 2 << 40]) {
        broker.disk = Some(Disk::new(total, total, 0, 0));
    }
    let plan = run(&mut cluster, Scope::Everything);
    assert_eq!(plan.brokers[0].share_bytes, Some(10_000 * MIB));
    assert!(worst_percent(&plan) <= 10, "{:?}", plan.brokers);
}

#[test]
fn a_disk_over_its_limit_gives_replicas_away_and_does_not_get_them_back_when_they_shrink() {
    let mut cluster = on(3);
    create(&mut cluster, 1, &[100; 30]);
    cluster.brokers[0].disk = Some(Disk::new(1100 * MIB, 60 * MIB, 50 * MIB, 1000 * MIB));
    let plan = run(&mut cluster, Scope::Everything);
    assert_eq!((plan.goal, held(&cluster, 0)[0]), (Some(Goal::Disks), 9));
    cluster.topics[0].partitions.iter_mut().for_each(|it| it.size = Size::plain(85 * MIB));
    assert_eq!(
        run(&mut cluster, Scope::Everything).copies(),
        0,
        "850 MiB are under the limit, but too near"
    );
}

#[test]
fn replicas_leave_a_shared_rack_and_a_rack_keeps_its_third() {
    let mut cluster = cluster(&["a", "a", "b", "c"], &[&[1, 2, 3][..]; 6]);
    assert_eq!(run(&mut cluster, Scope::Everything).goal, Some(Goal::Racks));
    assert_eq!(held(&cluster, 0), [3, 3, 6, 6]);
    assert!(spread(&led(&cluster, 0)) <= 1);
}

#[test]
fn one_huge_partition_does_not_drive_away_the_empty_ones() {
    let mut cluster = on(3);
    create(&mut cluster, 1, &[100_000]);
    (0..29).for_each(|_| create(&mut cluster, 1, &[1]));
    assert_eq!(run(&mut cluster, Scope::Everything).moves, []);
}

#[test]
fn a_leadership_is_passed_along_a_chain_if_no_single_change_helps() {
    let mut cluster = cluster(&[""; 3], &[&[1, 2], &[1, 2], &[2, 3]]);
    let plan = run(&mut cluster, Scope::Onto(&[]));
    assert_eq!((led(&cluster, 0), plan.copies(), plan.goal), (vec![1; 3], 0, Some(Goal::Leaders)));
}

#[test]
fn pinned_partitions_and_closed_brokers_are_left_alone() {
    let mut cluster = cluster(&[""; 4], &[&[1], &[1], &[1], &[1], &[2], &[2], &[2], &[9]]);
    cluster.brokers[1].state = State::Closed;
    cluster.topics[0].partitions[..3].iter_mut().for_each(|it| it.is_pinned = true);
    let plan = run(&mut cluster, Scope::Everything);
    assert_eq!(plan.moves.iter().map(|it| it.partition).collect::<Vec<_>>(), [3]);
}

#[test]
fn doubling_a_cluster_keeps_many_neighbours() {
    let mut cluster = on(6);
    create(&mut cluster, 3, &[50; 240]);
    (0..6).for_each(|_| join(&mut cluster, ""));
    assert_eq!(run(&mut cluster, Scope::Everything).copies(), 360);
    assert!(fewest_neighbours(&cluster) >= 9, "{}", fewest_neighbours(&cluster));
}

#[test]
fn a_small_drift_is_not_significant_and_a_new_broker_is() {
    let mut cluster = on(2);
    create(&mut cluster, 1, &[1600, 1000, 1600, 1000, 1200, 1000, 1200, 1000]);
    let drifted = plan(&cluster, Scope::Everything);
    assert!(!drifted.moves.is_empty() && !drifted.is_significant());
    cluster.topics[0].partitions[0].size = Size::plain(3000 * MIB);
    assert!(plan(&cluster, Scope::Everything).is_significant());
    let mut cluster = on(2);
    (0..4).for_each(|_| create(&mut cluster, 1, &[0]));
    join(&mut cluster, "");
    assert!(plan(&cluster, Scope::Everything).is_significant());
}
