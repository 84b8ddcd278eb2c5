//! Which repairs are planned, in which order, and how many at a time.

use jangbu_planner::{Disk, Size};
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};
use uuid::Uuid;

use super::*;
use crate::{Broker, Topic};
use jangbu_base::config::kafka::{ExtraSettings, TopicSettings};

const NOBODY: BTreeSet<i32> = BTreeSet::new();

/// Brokers from 1 on, those in `dead` dead, and a topic with partitions on these.
pub(crate) fn cluster(brokers: i32, dead: &[i32], partitions: &[Vec<i32>]) -> Data {
    let mut data = Data::default();
    for id in 1..=brokers {
        let broker = Broker { id, dead: dead.contains(&id), ..Broker::default() };
        data.brokers.insert(id, broker);
    }
    let placed = (1..).zip(partitions);
    data.insert(Topic {
        name: "t".into(),
        id: Uuid::from_u128(1),
        partitions: placed
            .map(|(group, on)| TopicPartition::new(PartitionId(group), on.clone()))
            .collect(),
        configs: Default::default(),
        settings: TopicSettings::defaults(),
        extra: ExtraSettings::defaults(),
        retention_paused_until_ms: 0,
        mirror: None,
        traffic: Default::default(),
    });
    data
}

/// The first round of a new controller.
fn plan(data: &Data, lost: &BTreeSet<i32>, spared: &BTreeSet<i32>, per_broker: usize) -> Plan {
    Planner::new(per_broker).plan(data, lost, spared, &Sizes::default(), Instant::now())
}

fn lost(ids: &[i32]) -> BTreeSet<i32> {
    ids.iter().copied().collect()
}

fn targets(plan: &Plan) -> Vec<(u32, Vec<i32>)> {
    plan.begin.iter().map(|heal| (heal.group.0, heal.target.clone())).collect()
}

fn begin(data: &mut Data, plan: &Plan) {
    for heal in &plan.begin {
        data.change_placement(heal.group, |placed| placed.move_to(heal.target.clone()));
    }
}

#[test]
fn what_is_nearest_to_losing_its_majority_is_healed_first_and_only_so_much_at_a_time() {
    let on = [vec![1, 2, 3, 4, 5], vec![4, 5], vec![1, 2, 3], vec![5, 1, 2], vec![3, 5, 4]];
    let mut data = cluster(6, &[3, 5], &on);
    let first = plan(&data, &lost(&[5]), &NOBODY, 1);
    assert_eq!(targets(&first), [(4, vec![6, 1, 2])], "of the five, two dead still have a spare");
    assert_eq!((first.later, first.without_majority), (1, 2), "2 and 5 have lost it; 3 waits");
    begin(&mut data, &first);
    assert_eq!(plan(&data, &lost(&[5]), &NOBODY, 1).begin, [], "one at a time");
    data.change_placement(PartitionId(4), TopicPartition::arrive);
    assert_eq!(targets(&plan(&data, &lost(&[5]), &NOBODY, 1)), [(1, vec![1, 2, 3, 4, 6])]);
}

#[test]
fn a_broker_that_is_back_or_not_dead_for_long_is_left_alone() {
    let data = cluster(4, &[3], &[vec![1, 2, 3]]);
    assert_eq!(plan(&data, &lost(&[]), &NOBODY, 8), Plan::default());
}

#[test]
fn without_a_broker_that_is_free_nothing_is_begun() {
    let mut data = cluster(4, &[3], &[vec![1, 2, 3]]);
    data.brokers.get_mut(&4).unwrap().draining = true;
    let stuck = plan(&data, &lost(&[3]), &NOBODY, 8);
    assert_eq!((stuck.begin.len(), stuck.without_target), (0, 1));
    data.set_broker_configs(Some(4), [("cordoned.log.dirs".into(), "*".into())].into());
    assert!(!data.brokers[&4].draining && plan(&data, &lost(&[3]), &NOBODY, 8).begin.is_empty());
    data.set_broker_configs(Some(4), [].into());
    let stuck = plan(&data, &lost(&[3]), &lost(&[4]), 8);
    assert_eq!((stuck.begin.len(), stuck.without_target), (0, 1), "4 is short of disk");
    assert_eq!(targets(&plan(&data, &lost(&[3]), &NOBODY, 8)), [(1, vec![1, 2, 4])]);
}

#[test]
fn stuck_repairs_give_up_their_slots_ever_more_slowly() {
    let mut data = cluster(4, &[3], &vec![vec![1, 2, 3]; 20]);
    let (mut planner, start) = (Planner::new(2), Instant::now());
    let begun = [0, 0, 1, 1, 2, 3, 3, 6, 7].map(|periods| {
        let now = start + slots::OVERDUE * periods;
        let plan = planner.plan(&data, &lost(&[3]), &NOBODY, &Sizes::default(), now);
        begin(&mut data, &plan);
        plan.begin.len()
    });
    assert_eq!(begun, [2, 0, 2, 0, 0, 2, 0, 0, 2]);
}

#[test]
fn repairs_between_different_brokers_run_together_but_wait_for_the_right_rack() {
    let mut data = cluster(5, &[3], &[vec![1, 2, 3], vec![2, 1, 3]]);
    let begun = |data: &Data| targets(&plan(data, &lost(&[3]), &NOBODY, 1));
    assert_eq!(begun(&data), [(1, vec![1, 2, 4]), (2, vec![2, 1, 5])]);
    for (id, rack) in (1..).zip(["a", "b", "c", "a", "c"]) {
        data.brokers.get_mut(&id).unwrap().rack = rack.to_owned();
    }
    assert_eq!(begun(&data), [(1, vec![1, 2, 5])]);
}

#[test]
fn a_repair_that_was_not_committed_is_planned_again_and_a_new_need_is_found() {
    let mut data = cluster(4, &[3], &[vec![1, 2, 3], vec![1, 2]]);
    let (mut planner, start) = (Planner::new(8), Instant::now());
    let first = planner.plan(&data, &lost(&[3]), &NOBODY, &Sizes::default(), start);
    assert_eq!(planner.plan(&data, &lost(&[3]), &NOBODY, &Sizes::default(), start), first);
    begin(&mut data, &first);
    data.change_placement(PartitionId(2), |placed| placed.move_to(vec![1, 2, 3]));
    data.layout += 1;
    let next = planner.plan(
        &data,
        &lost(&[3]),
        &NOBODY,
        &Sizes::default(),
        start + Duration::from_secs(1),
    );
    assert_eq!(targets(&next), [(2, vec![1, 2, 4])]);
}

#[test]
fn a_move_to_a_broker_that_is_lost_goes_elsewhere() {
    let mut data = cluster(5, &[4], &[vec![1, 2, 3]]);
    data.change_placement(PartitionId(1), |placed| placed.move_to(vec![1, 2, 4]));
    let turned = plan(&data, &lost(&[4]), &NOBODY, 8);
    assert_eq!(targets(&turned), [(1, vec![1, 2, 3])], "3 holds it already");
    assert_eq!(turned.begin[0].seen, [1, 2, 3]);
}

#[test]
fn repairs_spread_each_topic_and_go_where_the_disk_has_space() {
    let data = cluster(5, &[3], &[vec![1, 2, 3], vec![1, 2, 3], vec![1, 2, 4], vec![1, 2, 4]]);
    let planned = |sizes: &Sizes| {
        targets(&Planner::new(8).plan(&data, &lost(&[3]), &NOBODY, sizes, Instant::now()))
    };
    let mut sizes = Sizes::default();
    assert_eq!(planned(&sizes), [(1, vec![1, 2, 5]), (2, vec![1, 2, 5])]);
    sizes.partitions.extend([1, 2].map(|group| (PartitionId(group), Size::plain(600))));
    sizes.brokers.insert(5, (Size::default(), Some(Disk::new(1000, 1000, 0, 0))));
    assert_eq!(planned(&sizes), [(1, vec![1, 2, 5]), (2, vec![1, 2, 4])]);
}

fn clusters() -> impl Strategy<Value = (Data, BTreeSet<i32>, usize)> {
    let brokers = vec((any::<bool>(), any::<bool>(), "[ab]?"), 1..8);
    let partitions = vec((0..100_usize, 1..6_usize), 1..20);
    (brokers, partitions, 1..10_usize).prop_map(|(brokers, partitions, at_a_time)| {
        let count = i32::try_from(brokers.len()).unwrap();
        let on = partitions.iter().map(|(first, factor)| {
            let ids = (1..=count).cycle().skip(first % brokers.len());
            ids.take((*factor).min(brokers.len())).collect()
        });
        let mut data = cluster(count, &[], &on.collect::<Vec<_>>());
        for (id, (dead, draining, rack)) in (1..).zip(brokers) {
            let broker = data.brokers.get_mut(&id).unwrap();
            (broker.dead, broker.draining, broker.rack) = (dead, draining, rack);
        }
        let lost = data.brokers.values().filter(|b| b.dead && b.id % 3 != 0).map(|b| b.id);
        let lost = lost.collect();
        (data, lost, at_a_time)
    })
}

proptest! {
    #[test]
    fn plans_keep_what_lives_and_end_with_nothing_left_to_begin((mut data, lost, at_a_time) in clusters()) {
        let (mut planner, now) = (Planner::new(at_a_time), Instant::now());
        for round in 0.. {
            let full_scan = plan(&data, &lost, &NOBODY, at_a_time);
            let plan = planner.plan(&data, &lost, &NOBODY, &Sizes::default(), now);
            prop_assert_eq!(plan.begin.is_empty(), full_scan.begin.is_empty());
            for id in data.brokers.keys() {
                let gets = |heal: &&Heal| heal.target.contains(id) && !heal.seen.contains(id);
                let sends = |heal: &&Heal| heal.seen.iter().find(|id| data.lives(**id)) == Some(id);
                prop_assert!(plan.begin.iter().filter(gets).count() <= at_a_time);
                prop_assert!(plan.begin.iter().filter(sends).count() <= at_a_time);
            }
            if plan.begin.is_empty() {
                prop_assert_eq!(plan.later, 0);
                break;
            }
            prop_assert!(round < 100, "it never ends");
            for heal in &plan.begin {
                prop_assert_eq!(heal.target.len(), heal.seen.len());
                prop_assert_eq!(heal.target.iter().collect::<BTreeSet<_>>().len(), heal.target.len());
                for (from, to) in heal.seen.iter().zip(&heal.target) {
                    let new = &data.brokers[to];
                    let kept = from == to;
                    prop_assert!(kept || lost.contains(from) && !new.dead && !new.draining);
                    prop_assert!(kept || !heal.seen.contains(to));
                }
            }
            begin(&mut data, &plan);
            let moved: Vec<_> = plan.begin.iter().map(|heal| heal.group).collect();
            for group in moved {
                data.change_placement(group, TopicPartition::arrive);
            }
        }
    }
}
