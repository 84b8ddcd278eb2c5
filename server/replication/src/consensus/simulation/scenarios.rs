//! Fixed sequences of events on three simulated nodes, after the anomalies that Jepsen has published for Kafka-like systems.
//!
//! Each one ends like a random run: all replicas must become level, with the same committed view and no open transaction.

use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::batch::{Header, Marker};
use jangbu_engine::{CleanRules, Offset};
use tokio::time::sleep;

use super::incidents::Incidents;
use super::plan::Plan;
use super::records::{batch, transactional};
use super::transactions::fetch;
use super::world::{Replica, World};
use super::{recover, simulate_with};
use crate::fixtures::marker;
use crate::partition::{Error, Guard};
use crate::producers::Refused;

const ID: i64 = 9;
const SECOND: Duration = Duration::from_secs(1);

fn scenario(script: impl AsyncFnOnce(&Arc<World>)) {
    let calm = |plan: Plan| Plan { nodes: 3, voters: 3, lost: 0, late: 0, twice: 0, ..plan };
    let outcome = simulate_with(1, calm, async |world: &Arc<World>| {
        script(world).await;
        recover(world, &Incidents::new(world), Vec::new()).await;
    });
    assert!(outcome.violation.is_none(), "{}", outcome.report(1));
}

/// The leader, once there is one.
async fn leader(world: &Arc<World>) -> Arc<Replica> {
    for _ in 0..100 {
        sleep(SECOND).await;
        let mut running = world.running().into_iter().map(|(_, replica, _)| replica);
        if let Some(leader) = running.find(|replica| replica.leads()) {
            return leader;
        }
        Incidents::new(world).see_to_a_leader().await;
    }
    panic!("no leader was elected");
}

/// Where a batch of one record belongs: producer epoch, sequence and transaction number.
type Place = (i16, i32, i64);

async fn append(leader: &Arc<Replica>, guard: Option<Guard>, place: Place) -> Result<i64, Error> {
    let (epoch, sequence, number) = place;
    // Different keys, and no tombstones.
    let fill = u8::try_from(number * 5 + 1 + i64::from(sequence)).unwrap();
    let bytes = transactional(&batch(ID, sequence, 1, fill), epoch, number);
    let header = Header::parse(&bytes).unwrap();
    Ok(leader.append_guarded(-1, None, guard, bytes, &header).await?.appended().await?.offset.0)
}

/// With a guard that the coordinator confirms at once.
async fn produce(leader: &Arc<Replica>, place: Place) -> Result<i64, Error> {
    append(leader, leader.verification(ID, place.0)?, place).await
}

async fn committed(world: &World, replica: &Replica) -> Vec<i64> {
    fetch(world, replica, replica.bounds().log_start, Duration::ZERO).await.unwrap()
}

fn clean(replica: &Replica, until: i64) {
    let (until, kept) = (Offset(until), [].into());
    let rules = CleanRules { until, now_ms: 0, delete_retention_ms: 0, kept, bytes_max: u64::MAX };
    replica.clean(&rules).unwrap().unwrap();
}

/// Bufstream 0.1.0 and KAFKA-17754: a delayed end of one transaction commits or aborts the next.
#[test]
fn a_delayed_marker_does_not_end_the_next_transaction() {
    for (is_v2, is_commit) in [(false, false), (false, true), (true, false), (true, true)] {
        scenario(async |world: &Arc<World>| {
            let first = leader(world).await;
            let (epoch, sequence) = if is_v2 { (1, 0) } else { (0, 1) };
            let delayed = marker(ID, epoch, is_commit);
            produce(&first, (0, 0, 1)).await.unwrap();
            first.append_decision(delayed, is_v2, 1).await.unwrap();
            assert_eq!(produce(&first, (epoch, sequence, 2)).await.unwrap(), 2);
            world.crash(first.replica().broker());
            let second = leader(world).await;
            second.append_decision(delayed, is_v2, 1).await.unwrap();
            assert_eq!(second.last_stable(), Offset(2), "the next transaction is still open");
            let opposite = marker(ID, 2 * epoch, !is_commit);
            second.append_decision(opposite, is_v2, 2).await.unwrap();
            assert_eq!(committed(world, &second).await, [if is_commit { 0 } else { 2 }]);
        });
    }
}

/// The same from a coordinator that has been replaced.
#[test]
fn a_deposed_coordinators_marker_is_refused() {
    scenario(async |world: &Arc<World>| {
        let leader = leader(world).await;
        let of =
            |coordinator_epoch, is_commit| Marker { coordinator_epoch, ..marker(ID, 0, is_commit) };
        produce(&leader, (0, 0, 1)).await.unwrap();
        leader.append_decision(of(1, false), false, 1).await.unwrap();
        produce(&leader, (0, 1, 2)).await.unwrap();
        let late = leader.append_decision(of(0, false), false, 1).await;
        assert!(matches!(late, Err(Error::Refused(Refused::StaleCoordinator { .. }))), "{late:?}");
        leader.append_decision(of(1, true), false, 2).await.unwrap();
        assert_eq!(committed(world, &leader).await, [2]);
    });
}

/// Bufstream's stuck consumers, and KIP-890: a batch that lands after its marker holds the LSO for ever.
#[test]
fn a_batch_that_was_verified_before_its_abort_leaves_nothing_open() {
    for is_v2 in [false, true] {
        scenario(async |world: &Arc<World>| {
            let leader = leader(world).await;
            let guard = leader.verification(ID, 0).unwrap();
            leader.append_decision(marker(ID, i16::from(is_v2), false), is_v2, 1).await.unwrap();
            let late = append(&leader, guard, (0, 0, 1)).await;
            assert!(matches!(late, Err(Error::Refused(_))), "{late:?}");
            assert_eq!(leader.last_stable(), leader.bounds().high_watermark);
        });
    }
}

/// Redpanda 21.10: duplicate writes and inconsistent offsets after a failover. Bufstream: spurious zero offsets.
#[test]
fn a_retry_after_the_commit_and_a_failover_gets_the_original_offset() {
    scenario(async |world: &Arc<World>| {
        let first = leader(world).await;
        produce(&first, (0, 0, 1)).await.unwrap();
        assert_eq!(produce(&first, (0, 1, 1)).await.unwrap(), 1);
        first.append_decision(marker(ID, 0, true), false, 1).await.unwrap();
        world.crash(first.replica().broker());
        let second = leader(world).await;
        assert_eq!(produce(&second, (0, 1, 1)).await.unwrap(), 1);
        assert_eq!(committed(world, &second).await, [0, 1]);
    });
}

/// NATS 2.12: a coordinated power failure loses acknowledged writes. Redpanda 21.10: aborted reads after crashes.
#[test]
fn committed_aborted_and_open_transactions_survive_a_power_cut() {
    scenario(async |world: &Arc<World>| {
        let before = leader(world).await;
        for (number, is_commit) in [(1, false), (2, true)] {
            produce(&before, (0, i32::try_from(number).unwrap() - 1, number)).await.unwrap();
            before.save_checkpoint();
            before.append_decision(marker(ID, 0, is_commit), false, number).await.unwrap();
        }
        produce(&before, (0, 2, 3)).await.unwrap();
        (1..=3).for_each(|node| world.crash(node));
        for node in 1..=3 {
            world.start(node).await;
        }
        let after = leader(world).await;
        assert_eq!((committed(world, &after).await, after.last_stable()), (vec![2], Offset(4)));
        let open = after.open_transactions();
        assert_eq!((open.len(), open[0].producer_id, open[0].first), (1, ID, Offset(4)));
        after.append_marker(marker(ID, 0, false), false, 3).await.unwrap();
        assert_eq!(committed(world, &after).await, [2]);
    });
}

/// The leader's clock is behind or ahead of the coordinator's. The next leader knows the abort from applying it, from replay
/// or from a checkpoint.
#[test]
fn an_operators_abort_does_not_change_which_decisions_are_duplicates() {
    let cases = [(false, false), (true, false), (true, true)];
    for (now_ms, (is_power_cut, has_checkpoint)) in
        [0, 1_000].into_iter().flat_map(|now_ms| cases.map(|case| (now_ms, case)))
    {
        scenario(async |world: &Arc<World>| {
            let (before, commit) = (leader(world).await, marker(ID, 0, true));
            produce(&before, (0, 0, 1)).await.unwrap();
            before.append_decision(commit, false, 1).await.unwrap();
            produce(&before, (0, 1, 2)).await.unwrap();
            before.append_marker(marker(ID, 0, false), false, now_ms).await.unwrap();
            assert_eq!(produce(&before, (0, 2, 3)).await.unwrap(), 4);
            if has_checkpoint {
                sleep(SECOND).await;
                for (_, replica, _) in world.running() {
                    replica.save_checkpoint();
                }
                sleep(SECOND).await;
            }
            if is_power_cut {
                (1..=3).for_each(|node| world.crash(node));
                for node in 1..=3 {
                    world.start(node).await;
                }
            } else {
                world.crash(before.replica().broker());
            }
            let after = leader(world).await;
            after.append_decision(commit, false, 1).await.unwrap();
            assert_eq!(after.last_stable(), Offset(4), "the late copy is dropped");
            after.append_decision(commit, false, 3).await.unwrap();
            assert_eq!(after.last_stable(), Offset(6), "the next decision is appended");
            assert_eq!(committed(world, &after).await, [0, 4]);
        });
    }
}

/// Redpanda 21.10: aborted reads from a replica that had been away. Here its snapshot cuts through the aborted transaction.
#[test]
fn a_replica_that_catches_up_from_a_snapshot_hides_aborted_records() {
    scenario(async |world: &Arc<World>| {
        let leader = leader(world).await;
        let away = leader.replica().broker() % 3 + 1;
        world.crash(away);
        produce(&leader, (0, 0, 1)).await.unwrap();
        leader.append_decision(marker(ID, 0, true), false, 1).await.unwrap();
        produce(&leader, (0, 1, 2)).await.unwrap();
        let boundary = leader.last_index().unwrap();
        produce(&leader, (0, 2, 2)).await.unwrap();
        leader.append_decision(marker(ID, 0, false), false, 2).await.unwrap();
        clean(&leader, 3);
        leader.forget(boundary, true).await.unwrap();
        world.start(away).await;
        assert_eq!(produce(&leader, (0, 3, 3)).await.unwrap(), 5);
        leader.append_decision(marker(ID, 0, true), false, 3).await.unwrap();
        recover(world, &Incidents::new(world), Vec::new()).await;
        let back = world.process(away).unwrap().partition.unwrap();
        let purged = world.disk_of(back.replica()).unwrap().memory(|image| image.purged);
        assert_eq!(purged.map(|(_, end)| end), Some(Offset(3)), "it got the snapshot");
        assert_eq!(committed(world, &back).await, [0, 5]);
    });
}

/// Compaction removes an aborted transaction from the log and from the index while a fetch is between the two.
#[test]
fn compaction_during_a_fetch_exposes_no_aborted_record() {
    scenario(async |world: &Arc<World>| {
        let leader = leader(world).await;
        produce(&leader, (0, 0, 1)).await.unwrap();
        leader.append_decision(marker(ID, 0, false), false, 1).await.unwrap();
        produce(&leader, (0, 1, 2)).await.unwrap();
        leader.append_decision(marker(ID, 0, true), false, 2).await.unwrap();
        let compacting = async {
            sleep(SECOND).await;
            clean(&leader, 2);
        };
        let (read, ()) = tokio::join!(fetch(world, &leader, Offset(0), 2 * SECOND), compacting);
        assert_eq!(read.unwrap(), [2]);
    });
}

/// A leader that has removed itself goes on committing until its successor is elected.
#[test]
fn a_sole_voter_that_follows_a_removed_leader_confirms_no_read_and_takes_its_appends() {
    scenario(async |world: &Arc<World>| {
        let removed = leader(world).await;
        let sole = world.process(removed.replica().broker() % 3 + 1).unwrap().partition.unwrap();
        removed.change_members(&[sole.replica()]).await.unwrap();
        sleep(30 * SECOND).await;
        assert!(removed.leads());
        assert!(matches!(sole.linearize().await, Err(Error::NotLeader)));
        assert!(matches!(removed.add_learner(removed.replica()).await, Err(Error::NotLeader)));
        produce(&removed, (0, 0, 1)).await.unwrap();
        removed.append_decision(marker(ID, 0, false), false, 1).await.unwrap();
        assert_eq!(sole.last_index(), removed.last_index());
        sole.elect().await;
        sleep(SECOND).await;
        sole.linearize().await.unwrap();
    });
}
