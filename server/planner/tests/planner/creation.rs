//! New topics and partitions.

use jangbu_planner::{Load, State};
use proptest::prelude::{prop_assert, proptest};

use super::*;

fn created(cluster: &Cluster, factor: usize, count: usize) -> Vec<Vec<i32>> {
    let mut cluster = cluster.clone();
    cluster.topics[0].partitions.extend(vec![Partition::new(factor); count]);
    targets(&plan(&cluster, Scope::Required))
}

#[test]
fn leaders_take_turns_and_so_do_their_followers() {
    let placed = created(&cluster(&[""; 3], &[]), 3, 6);
    assert_eq!(placed[..3], [[1, 2, 3], [2, 3, 1], [3, 1, 2]]);
    assert_eq!(placed[3..], [[1, 3, 2], [2, 1, 3], [3, 2, 1]]);
}

#[test]
fn added_partitions_continue_where_the_others_ended() {
    assert_eq!(created(&cluster(&[""; 3], &[&[1], &[2]]), 1, 2), [[3], [1]]);
}

#[test]
fn creation_goes_by_counts_so_an_empty_broker_gets_only_its_share_of_a_topic() {
    let mut cluster = cluster(&[""; 3], &[]);
    for old in &mut cluster.brokers[..2] {
        old.unlisted = Load { replicas: 1000, leaders: 1000, size: Size::plain(1 << 40) };
    }
    assert_eq!(created(&cluster, 1, 3), [[3], [1], [2]]);
    cluster.brokers[2].unlisted = Load { replicas: 1001, leaders: 1001, size: Size::default() };
    assert_eq!(created(&cluster, 1, 1), [[1]]);
}

#[test]
fn the_last_resort_is_used_only_if_needed_and_leads_nothing() {
    let mut cluster = cluster(&[""; 3], &[]);
    cluster.brokers[0].state = State::LastResort;
    assert!(created(&cluster, 2, 9).iter().all(|replicas| !replicas.contains(&1)));
    assert!(created(&cluster, 3, 9).iter().all(|replicas| replicas[2] == 1));
}

#[test]
fn a_broker_shares_its_partitions_with_most_others() {
    for (count, topics, partitions) in [(12, 1, 240), (12, 240, 1), (12, 20, 12), (30, 1, 600)] {
        let mut cluster = Cluster { brokers: brokers(&vec![""; count]), topics: Vec::new() };
        (0..topics).for_each(|_| create(&mut cluster, 3, &vec![0; partitions]));
        let fewest = fewest_neighbours(&cluster);
        assert!(4 * (fewest + 1) > 3 * count, "{topics} x {partitions}: {fewest}");
    }
}

proptest! {
    #[test]
    fn replicas_and_leaders_of_a_new_topic_are_even(
        loads in proptest::collection::vec((0..50_usize, 0..50_usize), 1..10),
        factor in 1..6_usize,
        count in 1..60_usize,
    ) {
        let mut cluster = Cluster { brokers: brokers(&vec![""; loads.len()]), topics: Vec::new() };
        for (broker, (leaders, more)) in cluster.brokers.iter_mut().zip(&loads) {
            broker.unlisted = Load { leaders: *leaders, replicas: leaders + more, ..Load::default() };
        }
        create(&mut cluster, factor.min(loads.len()), &vec![0; count]);
        prop_assert!(spread(&held(&cluster, 0)) <= 1, "{:?}", held(&cluster, 0));
        prop_assert!(spread(&led(&cluster, 0)) <= 1, "{:?}", led(&cluster, 0));
    }
}
