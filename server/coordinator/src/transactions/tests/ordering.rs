//! Requests wait for writes and markers, and no response depends on a write in doubt.

use kafka_protocol::ResponseError::{ConcurrentTransactions, CoordinatorNotAvailable};

use super::super::machine::{REWRITE_MS, WAIT_MS, WAITING_MAX};
use super::super::{Outcome, State, rules};
use super::{World, add, added, bumped, end, init, partitions, verify};

#[test]
fn end_gets_its_response_at_prepare_and_the_next_transaction_shares_a_write_with_the_completion() {
    let (mut world, first) = World::at_epoch(0);
    let second = bumped(first);
    world.begin(first);
    let ended = world.submit(&end(first, true, true));
    assert!(world.result(ended).is_none() && world.jobs.is_empty());
    world.store();
    assert_eq!(world.result(ended), Some(Ok(Outcome::Granted(second))));

    let adds = [1, 2].map(|index| world.submit(&add(second, index)));
    assert!(world.writes.is_empty());
    world.finish_markers();
    assert!(world.replies.is_empty());
    world.finish_write(true, Ok(()));
    assert_eq!(adds.map(|token| world.result(token)), [Some(added()), Some(added())]);
    assert!(world.writes.is_empty());
    assert_eq!(world.stored().partitions, partitions(&[1, 2]));
}

#[test]
fn requests_get_concurrent_transactions_while_markers_are_stuck() {
    let (mut world, producer) = World::at_epoch(0);
    world.begin(producer);
    world.submit(&end(producer, true, false));
    world.store();
    let late = world.submit(&verify(producer, 0));
    assert_eq!(world.result(late), Some(Err(ConcurrentTransactions)), "without waiting");

    let operations = [init(None), add(producer, 0), end(producer, true, false)];
    let waiting = operations.iter().cycle().take(WAITING_MAX);
    let tokens: Vec<_> = waiting.map(|operation| world.submit(operation)).collect();
    let excess = world.submit(&add(producer, 0));
    assert_eq!(world.result(excess), Some(Err(ConcurrentTransactions)));
    world.pass(WAIT_MS - 1);
    assert_eq!(world.result(tokens[0]), None);
    world.pass(1);
    for token in tokens {
        assert_eq!(world.result(token), Some(Err(ConcurrentTransactions)));
    }
    assert_eq!((world.state(), world.machine.next_deadline()), (State::PrepareCommit, None));
}

#[test]
fn a_write_in_doubt_verifies_nothing_and_is_repeated() {
    for is_committed in [false, true] {
        let (mut world, producer) = World::at_epoch(0);
        world.begin(producer);
        let ended = world.submit(&end(producer, true, false));
        world.finish_write(is_committed, Err(CoordinatorNotAvailable));
        assert_eq!(world.result(ended), Some(Err(CoordinatorNotAvailable)));
        let verified = world.submit(&verify(producer, 0));
        let aborted = world.submit(&end(producer, false, false));
        assert!(world.jobs.is_empty() && world.writes.is_empty());
        world.pass(REWRITE_MS);
        world.settle();
        assert_eq!(world.state(), State::CompleteCommit);
        assert_ne!(world.result(verified).unwrap(), added());
        assert!(world.result(aborted).unwrap().is_err());
    }
}

#[test]
fn a_partition_is_verified_while_others_are_being_added_but_not_before_it_is_stored() {
    let (mut world, producer) = World::at_epoch(0);
    world.begin(producer);
    let adding = world.submit(&add(producer, 1));
    let [old, new] = [0, 1].map(|index| world.submit(&verify(producer, index)));
    assert!(!world.replies[&old].is_written, "the caller must confirm its leadership");
    assert_eq!((world.result(old), world.result(new)), (Some(added()), None));
    world.store();
    assert!(world.replies[&adding].is_written);
    assert_eq!(world.result(new), Some(added()));
}

#[test]
fn a_new_coordinator_resends_the_markers_of_every_prepare() {
    let (mut world, producer) = World::at_epoch(0);
    world.begin(producer);
    world.submit(&end(producer, false, false));
    world.store();
    let sent = world.jobs.clone();
    world.finish_markers();
    world.fail_over();
    assert_eq!(world.jobs, sent);
    world.settle();
    world.fail_over();
    assert_eq!((world.state(), world.jobs.len()), (State::CompleteAbort, 0));
}

#[test]
fn the_decisions_of_one_epoch_have_growing_times_even_if_the_clock_does_not() {
    let (mut world, producer) = World::at_epoch(0);
    let mut decided_ms = 0;
    for step_ms in [0, 0, -5_000, 0] {
        world.now.wall_ms += step_ms;
        world.submit(&add(producer, 0));
        world.submit(&end(producer, true, false));
        world.finish_markers();
        world.store();
        assert!(world.jobs[0].1.updated_ms > decided_ms);
        decided_ms = world.jobs[0].1.updated_ms;
    }
}

#[test]
#[should_panic(expected = "transaction states follow the state diagram")]
fn a_transaction_cannot_complete_without_a_prepare() {
    let (mut world, producer) = World::at_epoch(0);
    world.begin(producer);
    let completed = rules::complete(world.stored(), 0);
    rules::assert_transition(Some(world.stored()), &completed);
}
