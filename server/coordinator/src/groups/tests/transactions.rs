//! Transactional offset commits: who may make them, and how pending offsets meet expiry and deletion.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;

use super::super::effects::Effects;
use super::super::group::State;
use super::super::{Caller, Commit, Committed, Table};
use super::consumer::joins;
use super::world::{World, asks, named};
use crate::runtime::Transactional;

/// The caller of TxnOffsetCommit before version 3.
const ANONYMOUS: (&str, i32) = ("", -1);

fn world() -> World {
    let mut world = World::new();
    world.topic("t", 4);
    world
}

/// A commit of `offset` for partition 0 of `t`.
fn commit_of(world: &World, (member, generation): (&str, i32), offset: i64) -> Commit {
    let value = Committed {
        offset,
        leader_epoch: -1,
        metadata: String::new(),
        committed_ms: world.now.wall_ms,
        expires_ms: None,
        topic_id: world.topic_of_commit("g").0,
    };
    let caller = Caller { member_id: member.to_owned(), instance: None, generation };
    Commit { caller, tells_epoch: true, offsets: vec![("t".to_owned(), 0, value)] }
}

/// Commits for group `g` in the transaction of `producer_id`, and stores that.
fn submit(world: &mut World, producer_id: i64, commit: Commit) -> Result<(), ResponseError> {
    let (token, mut fx) = (world.token(), Effects::default());
    let transaction = Transactional { producer_id, producer_epoch: 0, guard: None };
    world.machine.commit_transactional("g", commit, transaction, &world.table, token, &mut fx)?;
    world.take(fx);
    world.store_all();
    world.stored(token).expect("it is stored")
}

fn send(
    world: &mut World,
    producer_id: i64,
    caller: (&str, i32),
    offset: i64,
) -> Result<(), ResponseError> {
    let commit = commit_of(world, caller, offset);
    submit(world, producer_id, commit)
}

fn end(world: &mut World, producer_id: i64, is_commit: bool) {
    world.machine.end_transaction(producer_id, is_commit, &mut world.table);
}

fn is_pending(world: &World) -> bool {
    world.table.get("g").is_some_and(|stored| stored.pending.contains("t", 0))
}

/// Makes `g` a group of the consumer protocol without members.
fn empty_consumer_group(world: &mut World) {
    let mut beat = joins("a", &["t"]);
    world.beat("g", &beat);
    beat.epoch = -1;
    world.beat("g", &beat);
    world.store_all();
    assert!(world.machine.consumer("g").unwrap().members.is_empty());
}

#[test]
fn a_pending_offset_survives_a_failover_and_takes_effect_at_its_marker() {
    let mut world = world();
    assert_eq!(send(&mut world, 1, ANONYMOUS, 7), Ok(()));
    world.fail_over();
    assert_eq!((world.offset("g"), is_pending(&world)), (None, true));
    assert_eq!(world.state("g"), Some(State::Empty));
    end(&mut world, 1, true);
    assert_eq!((world.offset("g"), is_pending(&world)), (Some(7), false));
}

#[test]
fn an_abort_leaves_nothing_of_a_group_that_the_transaction_created() {
    let mut world = world();
    assert_eq!(send(&mut world, 1, ANONYMOUS, 7), Ok(()));
    end(&mut world, 1, false);
    assert_eq!(world.state("g"), None);
    assert_eq!(world.table, Table::default());
}

#[test]
fn a_classic_group_checks_the_member_and_generation_if_they_are_given() {
    let mut world = world();
    assert_eq!(send(&mut world, 1, ("a", 1), 7), Err(ResponseError::IllegalGeneration));
    let member = world.settled("g", 1).remove(0).member_id;
    assert_eq!(send(&mut world, 1, ANONYMOUS, 7), Ok(()));
    assert_eq!(send(&mut world, 1, (&member, 1), 7), Ok(()));
    assert_eq!(send(&mut world, 1, (&member, 0), 7), Err(ResponseError::IllegalGeneration));
    assert_eq!(send(&mut world, 1, ("other", 1), 7), Err(ResponseError::UnknownMemberId));

    world.join("g", asks(&member));
    assert_eq!(world.state("g"), Some(State::CompletingRebalance));
    assert_eq!(world.commit("g", &member, 2, 8), Err(ResponseError::RebalanceInProgress));
    assert_eq!(send(&mut world, 1, (&member, 2), 8), Ok(()));
}

#[test]
fn a_replaced_static_member_is_fenced() {
    let mut world = world();
    world.join("g", named("", "i"));
    world.pass(6_000);
    let mut commit = commit_of(&world, ("earlier", 1), 7);
    commit.caller.instance = Some("i".to_owned());
    assert_eq!(submit(&mut world, 1, commit), Err(ResponseError::FencedInstanceId));
}

#[test]
fn a_consumer_group_reports_a_stale_member_epoch_as_an_illegal_generation() {
    let mut world = world();
    let token = world.beat("g", &joins("a", &["t"]));
    world.store_all();
    let epoch = world.heard(token).unwrap().unwrap().epoch;
    assert_eq!(send(&mut world, 1, ANONYMOUS, 7), Ok(()));
    assert_eq!(send(&mut world, 1, ("a", epoch), 7), Ok(()));
    assert_eq!(send(&mut world, 1, ("b", epoch), 7), Err(ResponseError::UnknownMemberId));
    for stale in [epoch - 1, epoch + 1] {
        assert_eq!(send(&mut world, 1, ("a", stale), 7), Err(ResponseError::StaleMemberEpoch));
    }
}

#[test]
fn neither_an_offset_nor_its_group_expires_while_a_transaction_is_open() {
    for is_consumer_group in [false, true] {
        let mut world = world();
        if is_consumer_group {
            empty_consumer_group(&mut world);
        }
        assert_eq!(world.commit("g", "", -1, 5), Ok(()));
        assert_eq!(send(&mut world, 1, ANONYMOUS, 7), Ok(()));
        world.pass(700_000);
        world.expire_offsets();
        assert_eq!((world.offset("g"), is_pending(&world)), (Some(5), true));
        end(&mut world, 1, false);
        world.expire_offsets();
        assert_eq!(world.table, Table::default());
    }
}

#[test]
fn deleting_a_group_deletes_its_pending_offsets() {
    for is_consumer_group in [false, true] {
        let mut world = world();
        if is_consumer_group {
            empty_consumer_group(&mut world);
        }
        assert_eq!(send(&mut world, 1, ANONYMOUS, 7), Ok(()));
        assert_eq!(world.delete("g"), Ok(()));
        end(&mut world, 1, true);
        assert_eq!(world.table, Table::default());
        assert_eq!(world.state("g"), None);
    }
}

#[test]
fn deleting_an_offset_deletes_the_pending_one() {
    let mut world = world();
    assert_eq!(send(&mut world, 1, ANONYMOUS, 7), Ok(()));
    let chosen = BTreeMap::from([("t".to_owned(), BTreeSet::from([0]))]);
    let (token, mut fx) = (world.token(), Effects::default());
    world.machine.delete_offsets("g", &chosen, &world.table, token, &mut fx);
    world.take(fx);
    world.store_all();
    assert!(!is_pending(&world));
    end(&mut world, 1, true);
    assert_eq!(world.offset("g"), None);
}

#[test]
fn deleting_a_topic_deletes_its_pending_offsets() {
    let mut world = world();
    assert_eq!(send(&mut world, 1, ANONYMOUS, 7), Ok(()));
    world.topic("t", 0);
    world.expire_offsets();
    end(&mut world, 1, true);
    assert_eq!(world.table, Table::default());
}

#[test]
fn an_offset_of_a_deleted_topic_does_not_take_along_one_of_its_successor() {
    let mut world = world();
    assert_eq!(world.commit("g", "", -1, 5), Ok(()));
    world.topic("t", 0);
    world.topic("t", 1);
    assert_eq!(send(&mut world, 1, ANONYMOUS, 7), Ok(()));
    world.expire_offsets();
    end(&mut world, 1, true);
    assert_eq!(world.offset("g"), Some(7));
}

#[test]
fn pending_offsets_are_bounded_and_a_retry_always_fits() {
    let mut world = world();
    let mut large = commit_of(&world, ANONYMOUS, 7);
    large.offsets[0].2.metadata = "m".repeat(1 << 20);
    let accepted = (1..100).take_while(|id| submit(&mut world, *id, large.clone()).is_ok());
    assert_eq!(accepted.count(), 15);
    let full = Err(ResponseError::CoordinatorNotAvailable);
    assert_eq!(submit(&mut world, 16, large.clone()), full);
    assert_eq!(submit(&mut world, 15, large.clone()), Ok(()));
    end(&mut world, 1, false);
    assert_eq!(submit(&mut world, 16, large), Ok(()));
}
