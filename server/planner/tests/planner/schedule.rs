//! Plans are carried out on simulated disks, whose copies end in any order and whose space is freed late.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_planner::{Disk, Schedule, Space, State};
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert, proptest};

use super::*;

const SECOND: Option<Duration> = Some(Duration::from_secs(1));

/// Disks that are 60 to 100% full, and an empty one. The first broker may be leaving.
fn tight_clusters() -> impl Strategy<Value = Cluster> {
    let partitions = vec((vec(0..100_usize, 3), 1..400_u64), 1..16);
    let topics = vec((1..4_usize, partitions), 1..4);
    (vec(60..101_u64, 2..6), topics, 1..20_000_u64, 0..4_u8).prop_map(
        |(fills, topics, new, leaves)| {
            let mut cluster = on(fills.len() + 1);
            for (factor, partitions) in topics {
                let partition = |(picks, size): (Vec<usize>, u64)| {
                    let mut free: Vec<i32> = (1..).take(fills.len()).collect();
                    let pick = |at: &usize| free.remove(at * at * free.len() / 10_000);
                    let replicas = picks[..factor.min(fills.len())].iter().map(pick).collect();
                    Partition { size: Size::plain(size * MIB), ..Partition::on(replicas) }
                };
                cluster.topics.push(topic(partitions.into_iter().map(partition).collect()));
            }
            let loads = plan(&cluster, Scope::Required).brokers;
            for (at, broker) in cluster.brokers.iter_mut().enumerate() {
                let stored = loads[at].before.size.stored_bytes;
                let usable =
                    fills.get(at).map_or(new * MIB, |percent| stored * 100 / percent + MIB);
                broker.disk = Some(Disk::new(usable, usable, 0, 0));
            }
            cluster.brokers[0].state = if leaves == 0 { State::Leaving } else { State::Active };
            cluster
        },
    )
}

/// Runs the plan to its end, and returns the most that each broker that received a replica has stored.
fn carry_out(cluster: &Cluster, plan: &Plan, dice: &[u8]) -> BTreeMap<i32, u64> {
    let mut stored: BTreeMap<_, _> =
        plan.brokers.iter().map(|it| (it.id, it.before.size.stored_bytes)).collect();
    let (mut schedule, mut peaks) = (Schedule::new(plan), BTreeMap::new());
    let (mut running, mut deleted) = (Vec::<usize>::new(), Vec::new());
    let mut dice = dice.iter().map(|die| usize::from(*die)).cycle();
    while !schedule.is_empty() || !running.is_empty() {
        // Later moves may overtake one that is held back for another reason than space.
        let due = schedule.due(|at| running.is_empty() || (at + dice.next().unwrap()) % 3 > 0);
        schedule.start(&due);
        running.extend(due);
        assert!(!running.is_empty() || !deleted.is_empty(), "the order completes: {schedule:?}");
        let die = dice.next().unwrap();
        if !deleted.is_empty() && (running.is_empty() || die % 4 == 0) {
            let (id, bytes) = deleted.swap_remove(die % deleted.len());
            *stored.get_mut(&id).unwrap() -= bytes;
        } else {
            let moved = &plan.moves[running.swap_remove(die % running.len())];
            for id in &moved.receivers {
                *stored.get_mut(id).unwrap() += moved.stored_bytes;
                peaks.insert(*id, stored[id].max(peaks.get(id).copied().unwrap_or(0)));
            }
            let old = &cluster.topics[moved.topic].partitions[moved.partition].replicas;
            let givers = old.iter().filter(|id| !moved.replicas.contains(id));
            deleted.extend(givers.map(|id| (*id, moved.stored_bytes)));
        }
        let mut space = Space::default();
        for broker in &cluster.brokers {
            let free = broker.disk.unwrap().usable_bytes.saturating_sub(stored[&broker.id]);
            space.free_bytes.insert(broker.id, free);
        }
        for moved in running.iter().map(|at| &plan.moves[*at]) {
            space.expect(moved.receivers.iter().copied(), moved.stored_bytes);
        }
        schedule.measure(&space, None);
    }
    peaks
}

/// Broker 1 is over its limit, and its replica can go only to broker 2, once one of that broker's has gone to broker 3.
fn chain() -> Cluster {
    let mut cluster = cluster(&["a", "a", "b"], &[&[1, 3]]);
    cluster.topics[0].partitions[0].size = Size::plain(950 * MIB);
    cluster.topics.extend([placed(&[(2, 600); 2]), placed(&[(2, 0); 3])]);
    cluster.topics[2].is_internal = true;
    cluster.topics.swap(0, 2);
    for (broker, usable) in cluster.brokers.iter_mut().zip([1000, 2000, 9000]) {
        broker.disk = Some(Disk::new(usable * MIB, usable * MIB, 0, 0));
    }
    cluster
}

#[test]
fn a_disk_is_emptied_before_it_is_filled_and_user_data_goes_first() {
    let plan = plan(&chain(), Scope::Everything);
    let copies = plan.moves.iter().filter(|it| !it.is_reordering);
    let mut topics: Vec<_> = copies.map(|it| it.topic).collect();
    topics.dedup();
    assert_eq!(topics, [1, 2, 1, 0], "{:?}", plan.moves);
}

#[test]
fn a_move_waits_until_the_space_is_really_free_and_is_given_up_if_it_never_is() {
    let plan = plan(&chain(), Scope::Everything);
    let mut schedule = Schedule::new(&plan);
    schedule.start(&schedule.due(|_| true));
    assert_eq!((schedule.awaited(), schedule.blocker()), (Some(2), None));
    let free = |mib: u64| Space { free_bytes: [(2, mib * MIB)].into(), ..Space::default() };
    (0..1000).for_each(|_| schedule.measure(&free(800), None));
    assert_eq!(schedule.blocker(), None, "a copy in progress may still free it");
    (0..1000).for_each(|_| schedule.measure(&free(800), SECOND));
    assert_eq!((schedule.due(|_| true), schedule.blocker()), (vec![], Some(2)));
    schedule.measure(&free(1400), SECOND);
    assert_eq!((schedule.due(|_| true), schedule.blocker()), (vec![1], None));
}

proptest! {
    #[test]
    fn no_step_overfills_a_disk_and_the_plans_come_to_an_end(
        mut cluster in tight_clusters(),
        dice in vec(any::<u8>(), 1..40),
    ) {
        for round in 0.. {
            let plan = plan(&cluster, Scope::Everything);
            let is_drain = cluster.brokers[0].state == State::Leaving;
            if plan.moves.is_empty() || (is_drain && plan.brokers.iter().any(|it| it.overflows())) {
                break;
            }
            prop_assert!(round < 5, "the plans do not end");
            for (id, peak) in carry_out(&cluster, &plan, &dice) {
                let disk = cluster.brokers.iter().find(|it| it.id == id).unwrap().disk.unwrap();
                // Only a drain may use the space beyond the limit, except for the schedule's allowance.
                let most = if is_drain { disk.usable_bytes } else { disk.usable_bytes.midpoint(disk.limit_bytes()) + 1 };
                prop_assert!(peak <= most, "broker {id} stores {peak} of {disk:?}");
            }
            cluster.apply(&plan);
        }
    }
}
