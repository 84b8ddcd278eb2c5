//! Leaving brokers and new replication factors.

use jangbu_planner::{Disk, State};
use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

use super::*;

fn leaving(mut cluster: Cluster, id: usize) -> Cluster {
    cluster.brokers[id - 1].state = State::Leaving;
    cluster
}

fn with_factor(mut cluster: Cluster, factor: usize) -> Cluster {
    for partition in &mut cluster.topics[0].partitions {
        partition.leader = partition.leader.or(partition.replicas.first().copied());
        partition.factor = factor;
    }
    cluster
}

fn required(cluster: &Cluster) -> Vec<Vec<i32>> {
    targets(&plan(cluster, Scope::Required))
}

#[test]
fn a_leaving_replica_is_replaced_in_its_position_and_nothing_else_moves() {
    let cluster = leaving(cluster(&[""; 4], &[&[1, 2], &[2, 3], &[3, 1]]), 1);
    assert_eq!(required(&cluster), [[4, 2], [3, 4]]);
}

#[test]
fn a_free_rack_counts_for_more_than_an_idle_broker_and_that_for_more_than_a_low_load() {
    let mut cluster = leaving(cluster(&["a", "b", "b", "c", "c"], &[&[1, 2], &[5]]), 1);
    assert_eq!(required(&cluster), [[4, 2]]);
    cluster.brokers[3].busy = 1;
    assert_eq!(required(&cluster), [[5, 2]]);
    cluster.brokers[4].busy = 2;
    assert_eq!(required(&cluster), [[4, 2]]);
}

#[test]
fn a_replica_that_no_broker_can_take_stays_and_is_reported() {
    let mut cluster = leaving(cluster(&[""; 4], &[&[2], &[1, 2]]), 1);
    cluster.brokers[2].state = State::Closed;
    cluster.brokers[3].disk = Some(Disk::new(100 * MIB, 5 * MIB, 5 * MIB, 0));
    let plan = plan(&cluster, Scope::Onto(&[]));
    assert_eq!((plan.moves, plan.incomplete), (vec![], vec![(0, 1)]));
}

#[test]
fn a_replica_goes_where_it_fits_and_an_overflow_is_reported() {
    let mut cluster = leaving(cluster(&[""; 3], &[&[1], &[3], &[3]]), 1);
    cluster.topics[0].partitions[0].size = Size { bytes: 900 * MIB, stored_bytes: 300 * MIB };
    cluster.brokers[1].disk = Some(Disk::new(1000 * MIB, 200 * MIB, 0, 0));
    cluster.brokers[2].disk = Some(Disk::new(1000 * MIB, 500 * MIB, 0, 0));
    assert_eq!(required(&cluster), [[3]], "it fits when it is compressed");
    cluster.brokers[2].state = State::Closed;
    assert!(plan(&cluster, Scope::Required).brokers[1].overflows());
}

#[test]
fn a_higher_factor_keeps_the_replicas_and_prefers_other_racks() {
    let cluster = cluster(&["a", "a", "b", "b", "c"], &[&[1], &[2], &[5, 1, 3]]);
    let mut raised = with_factor(cluster, 3);
    assert_eq!(run(&mut raised, Scope::Required).copies(), 4);
    assert_eq!((held(&raised, 0), led(&raised, 0)), (vec![2, 1, 2, 1, 3], vec![1, 1, 0, 0, 1]));
}

#[test]
fn a_lower_factor_keeps_the_leader_then_replicas_in_sync_then_other_racks() {
    let mut cluster = with_factor(cluster(&["a", "a", "b"], &[&[1, 2, 3]]), 2);
    assert_eq!(required(&cluster), [[1, 3]]);
    cluster.topics[0].partitions[0].lagging = vec![3];
    assert_eq!(required(&cluster), [[1, 2]]);
    cluster.topics[0].partitions[0].leader = Some(2);
    assert_eq!(required(&cluster), [[1, 2]], "1 is still preferred");
    assert_eq!(required(&with_factor(cluster, 1)), [[2]]);
}

proptest! {
    #[test]
    fn an_even_topic_stays_even_and_keeps_its_leaders_with_a_new_factor(
        (count, from, to, rounds) in (1..8_usize, 0..7_usize, 0..7_usize, 1..5_usize),
    ) {
        let (from, to) = (from % count + 1, to % count + 1);
        let mut before = Cluster { brokers: brokers(&vec![""; count]), topics: Vec::new() };
        create(&mut before, from, &vec![1; count * rounds]);
        let mut after = with_factor(before.clone(), to);
        run(&mut after, Scope::Required);
        for (before, after) in before.topics[0].partitions.iter().zip(&after.topics[0].partitions) {
            prop_assert_eq!((after.replicas[0], after.replicas.len()), (before.replicas[0], to));
            let kept = before.replicas.iter().filter(|id| after.replicas.contains(id)).count();
            prop_assert_eq!(kept, from.min(to));
        }
        prop_assert!(spread(&held(&after, 0)) <= 2);
    }
}
