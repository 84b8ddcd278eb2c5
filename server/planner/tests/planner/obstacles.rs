//! When nothing can move, a plan gives the reason.

use jangbu_planner::{Disk, Obstacle};
use proptest::prelude::{prop_assert_eq, proptest};

use super::invariants::clusters;
use super::*;

fn disk(total: u64, usable: u64) -> Option<Disk> {
    Some(Disk::new(total * MIB, usable * MIB, 0, 0))
}

#[track_caller]
fn assert_stays(cluster: &Cluster, obstacle: Obstacle, text: &str) {
    let plan = plan(cluster, Scope::Everything);
    assert_eq!((plan.copies(), plan.is_balanced()), (0, false), "{plan:?}");
    assert!(plan.brokers.iter().filter_map(|it| it.obstacle).all(|it| it == obstacle), "{plan:?}");
    assert!(plan.shortfall().unwrap().contains(text), "{:?}", plan.shortfall());
}

#[test]
fn a_small_disk_keeps_its_share_of_a_topic_with_many_partitions() {
    let mut cluster = on(4);
    create(&mut cluster, 3, &[40; 64]);
    for (broker, total) in cluster.brokers.iter_mut().zip([4000, 10_000, 10_000, 10_000]) {
        broker.disk = disk(total, total);
    }
    assert_stays(&cluster, Obstacle::Topics, "broker 1 stays at +113% of its share");
}

#[test]
fn a_large_partition_is_the_reason_even_beside_more_bytes_in_small_ones() {
    let mut cluster = on(2);
    create(&mut cluster, 1, &[2000]);
    create(&mut cluster, 1, &[100; 60]);
    assert_stays(&cluster, Obstacle::Sizes, "add partitions");
}

#[test]
fn a_broker_stays_empty_or_over_its_limit_for_lack_of_space() {
    let mut cluster = on(2);
    cluster.topics = vec![placed(&[(1, 100); 10])];
    cluster.brokers[1].disk = disk(5000, 100);
    assert_stays(&cluster, Obstacle::Disks, "have no room");
    cluster.brokers[0].disk = disk(5000, 1050);
    assert_stays(&cluster, Obstacle::Disks, "the disk of broker 1 stays over its limit");
}

#[test]
fn a_disk_that_must_hold_every_partition_is_not_told_that_the_others_are_full() {
    let mut cluster = on(3);
    create(&mut cluster, 3, &[100; 9]);
    cluster.brokers[0].disk = disk(1000, 950);
    assert_stays(&cluster, Obstacle::Racks, "replication factors");
}

#[test]
fn pinned_partitions_are_the_reason_if_they_could_move() {
    let mut cluster = on(2);
    cluster.topics = vec![placed(&[(1, 100); 10])];
    cluster.topics[0].partitions.iter_mut().for_each(|it| it.is_pinned = true);
    assert_stays(&cluster, Obstacle::Pinned, "being reassigned");
}

proptest! {
    #[test]
    fn exactly_the_brokers_that_stay_uneven_have_a_reason(cluster in clusters()) {
        for broker in plan(&cluster, Scope::Everything).brokers {
            let is_over = broker.share_bytes.is_some() && broker.is_over_limit(&broker.after);
            prop_assert_eq!(broker.obstacle.is_some(), is_over || broker.is_uneven(&broker.after, 1));
        }
    }
}
