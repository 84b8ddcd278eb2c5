//! Each request gets Kafka's response in each state.

use kafka_protocol::ResponseError::{
    ConcurrentTransactions, CoordinatorNotAvailable, InvalidProducerIdMapping,
    InvalidTransactionTimeout, InvalidTxnState, PolicyViolation, ProducerFenced,
};

use super::super::rules::EPOCH_MAX;
use super::super::{Operation, Outcome, Partitions, Producer, State};
use super::{
    EXPIRATION_MS, ID, TIMEOUT_MS, World, add, added, bumped, end, init, partitions, verify,
};

#[test]
fn an_unknown_id_another_producer_id_and_another_epoch_are_refused() {
    let (mut world, producer) = World::at_epoch(5);
    world.begin(producer);
    let all = |p| [add(p, 0), verify(p, 0), end(p, true, false), end(p, true, true)];
    for operation in all(producer) {
        assert_eq!(world.call_for("other", &operation), Err(InvalidProducerIdMapping));
    }
    for operation in all(Producer { id: 99, ..producer }) {
        assert_eq!(world.call(&operation), Err(InvalidProducerIdMapping));
    }
    for operation in [4, 6, -1].into_iter().flat_map(|epoch| all(Producer { epoch, ..producer })) {
        assert_eq!(world.call(&operation), Err(ProducerFenced));
    }
    assert_eq!(world.state(), State::Ongoing);
}

#[test]
fn only_partitions_of_the_ongoing_transaction_are_verified() {
    let (mut world, producer) = World::at_epoch(0);
    let missing = |index| Ok(Outcome::Missing(partitions(&[index])));
    assert_eq!(world.call(&verify(producer, 0)), missing(0));
    world.begin(producer);
    let both = Operation::Verify { producer, partitions: partitions(&[0, 1]) };
    assert_eq!(world.call(&both), missing(1));
    world.grant(&end(producer, true, false));
    assert_eq!(world.call(&verify(producer, 0)), missing(0));
}

#[test]
fn init_aborts_the_ongoing_transaction_with_a_bumped_epoch_and_must_be_repeated() {
    let (mut world, old) = World::at_epoch(0);
    world.begin(old);
    let token = world.submit(&init(None));
    world.store();
    assert_eq!(world.result(token), Some(Err(ConcurrentTransactions)));
    let (_, prepared) = &world.jobs[0];
    assert_eq!((prepared.state, prepared.producer), (State::PrepareAbort, bumped(old)));
    assert_eq!(prepared.partitions, partitions(&[0]));
    let new = world.grant(&init(None));
    assert_eq!(new, Producer { epoch: 2, ..old });
    world.begin(new);
    for zombie in [init(Some(old)), init(Some(bumped(old))), end(old, false, true)] {
        assert_eq!(world.call(&zombie), Err(ProducerFenced));
    }
    assert_eq!(world.state(), State::Ongoing);
}

#[test]
fn an_operator_aborts_only_an_ongoing_transaction_and_its_producer_cannot_commit() {
    let (mut world, producer) = World::at_epoch(0);
    let abort = Operation::Abort(crate::transactions::Expected::default());
    assert_eq!(world.call_for("other", &abort), Err(InvalidProducerIdMapping));
    assert_eq!(world.call(&abort), Err(InvalidTxnState));
    world.begin(producer);
    assert_eq!(world.grant(&abort), bumped(producer));
    world.settle();
    assert_eq!(world.call(&end(producer, true, false)), Err(ProducerFenced));
    assert_eq!(world.call(&end(producer, true, true)), Err(InvalidTxnState));
    assert_eq!(world.call(&abort), Err(InvalidTxnState));
    assert_eq!(world.state(), State::CompleteAbort);
}

#[test]
fn a_retried_epoch_bump_bumps_once_also_across_a_failover() {
    let (mut world, producer) = World::at_epoch(3);
    for _ in 0..3 {
        assert_eq!(world.grant(&init(Some(producer))), bumped(producer));
        world.fail_over();
    }
    assert_eq!(world.call(&init(Some(Producer { id: 99, ..producer }))), Err(ProducerFenced));
    world.grant(&init(None));
    assert_eq!(world.call(&init(Some(bumped(producer)))), Err(ProducerFenced));
}

#[test]
fn a_timeout_out_of_range_is_refused() {
    for (timeout_ms, is_valid) in [(-1, false), (0, false), (900_000, true), (900_001, false)] {
        let result = World::new().call(&Operation::Init { timeout_ms, expected: None });
        assert_eq!(result.err(), (!is_valid).then_some(InvalidTransactionTimeout));
    }
}

#[test]
fn a_transaction_times_out_from_its_first_partition_also_across_a_failover() {
    let (mut world, producer) = World::at_epoch(0);
    world.pass(5 * TIMEOUT_MS);
    world.begin(producer);
    world.pass(TIMEOUT_MS / 2);
    assert_eq!(world.call(&add(producer, 1)), added());
    world.fail_over();
    world.pass(TIMEOUT_MS / 2 - 1);
    assert!(world.writes.is_empty());
    assert_eq!(world.machine.starts(&world.table), [world.stored().started_ms]);
    world.pass(1);
    world.settle();
    assert_eq!((world.state(), world.stored().producer), (State::CompleteAbort, bumped(producer)));
    assert!(world.machine.starts(&world.table).is_empty());
    assert_eq!(world.call(&end(producer, true, false)), Err(ProducerFenced));
    assert_eq!(world.call(&end(producer, true, true)), Err(InvalidTxnState));
    assert_eq!(world.grant(&init(Some(producer))), bumped(producer), "the producer recovers");
}

#[test]
fn end_v1_can_be_repeated_but_not_reversed() {
    for is_commit in [false, true] {
        let (mut world, producer) = World::at_epoch(1);
        assert_eq!(world.call(&end(producer, is_commit, false)), Err(InvalidTxnState));
        world.begin(producer);
        assert_eq!(world.grant(&end(producer, is_commit, false)), producer);
        assert_eq!(world.grant(&end(producer, is_commit, false)), producer);
        assert_eq!(world.call(&end(producer, !is_commit, false)), Err(InvalidTxnState));
        let predecessor = Producer { epoch: 0, ..producer };
        assert_eq!(world.call(&end(predecessor, is_commit, true)), Err(ProducerFenced));
    }
}

#[test]
fn end_v2_bumps_the_epoch_and_takes_the_previous_one_for_a_retry() {
    for is_commit in [false, true] {
        let (mut world, producer) = World::at_epoch(1);
        let next = bumped(producer);
        world.begin(producer);
        assert_eq!(world.grant(&end(producer, is_commit, true)), next);
        world.fail_over();
        assert_eq!(world.grant(&end(producer, is_commit, true)), next);
        assert_eq!(world.call(&end(producer, !is_commit, true)), Err(InvalidTxnState));
        assert_eq!(world.call(&add(producer, 0)), Err(ProducerFenced), "a late batch");
        assert_eq!(world.call(&end(next, true, true)), Err(InvalidTxnState));
        assert_eq!(world.grant(&end(next, false, true)), bumped(next));
        assert_eq!(world.state(), State::CompleteAbort);
    }
}

#[test]
fn end_v2_without_a_transaction_can_only_abort_in_the_current_epoch() {
    let (mut world, old) = World::at_epoch(1);
    let producer = world.grant(&init(Some(old)));
    assert_eq!(world.call(&end(old, false, true)), Err(ProducerFenced));
    assert_eq!(world.call(&end(old, true, true)), Err(ProducerFenced));
    assert_eq!(world.call(&end(producer, true, true)), Err(InvalidTxnState));
    assert_eq!(world.grant(&end(producer, false, true)), bumped(producer));
}

/// The table above `TransactionCoordinator.endTransaction` in Kafka 4.3, for each cause of an epoch bump.
#[test]
fn end_v2_follows_kafkas_table_after_every_kind_of_epoch_bump() {
    type Cause = fn(&mut World, Producer);
    let causes: [(Cause, _); 5] = [
        (|world, old| _ = world.grant(&end(old, true, true)), [Some(InvalidTxnState), None]),
        (|world, old| _ = world.grant(&end(old, false, true)), [None, Some(InvalidTxnState)]),
        (|world, _| world.pass(TIMEOUT_MS), [None, Some(InvalidTxnState)]),
        (|world, _| _ = world.submit(&init(None)), [None, Some(InvalidTxnState)]),
        (
            |world, old| {
                assert_eq!(world.call(&init(Some(old))), Err(ConcurrentTransactions));
                world.grant(&init(Some(old)));
            },
            [Some(ProducerFenced); 2],
        ),
    ];
    for (row, (cause, retried)) in causes.into_iter().enumerate() {
        for epoch in [3, EPOCH_MAX] {
            let (mut world, old) = World::at_epoch(epoch);
            world.begin(old);
            cause(&mut world, old);
            world.settle();
            world.fail_over();
            let errors = [false, true].map(|commit| world.call(&end(old, commit, true)).err());
            assert_eq!(errors, retried, "row {row}, epoch {epoch}");
            let current = world.stored().producer;
            assert_eq!(world.call(&end(current, true, true)), Err(InvalidTxnState));
            assert_eq!(world.grant(&end(current, false, true)), bumped(current));
        }
    }
}

#[test]
fn a_late_end_v2_does_not_end_the_next_transaction() {
    let (mut world, first) = World::at_epoch(0);
    world.begin(first);
    let second = world.grant(&end(first, true, true));
    world.begin(second);
    assert_eq!(world.call(&end(first, true, true)), Err(ProducerFenced));
    assert_eq!(world.state(), State::Ongoing);
}

#[test]
fn init_replaces_the_producer_id_after_the_last_epoch_also_if_responses_are_lost() {
    let (mut world, old) = World::at_epoch(EPOCH_MAX - 1);
    let last = world.grant(&init(Some(old)));
    assert_eq!((last.epoch, world.grant(&init(Some(old)))), (EPOCH_MAX, last));
    let new = world.grant(&init(Some(last)));
    assert_eq!((new.epoch, new.id == last.id), (0, false));
    world.fail_over();
    assert_eq!([world.grant(&init(Some(last))), world.grant(&init(Some(last)))], [new; 2]);

    let (mut world, last) = World::at_epoch(EPOCH_MAX);
    assert_ne!(world.grant(&init(None)).id, last.id);
    assert_eq!(world.call(&init(Some(last))), Err(ProducerFenced));
}

#[test]
fn end_v2_replaces_the_producer_id_after_the_last_epoch_also_if_the_response_is_lost() {
    let (mut world, last) = World::at_epoch(EPOCH_MAX);
    world.begin(last);
    let token = world.submit_for(ID, &end(last, true, true), true);
    world.store();
    let new = Producer { id: world.last_producer_id, epoch: 0 };
    assert_eq!(world.result(token), Some(Ok(Outcome::Granted(new))));
    world.fail_over();
    assert_eq!(world.jobs[0].1.producer, Producer { epoch: i16::MAX, ..last }, "of the markers");
    assert_eq!(world.grant(&end(last, true, true)), new);
    assert_eq!(world.call(&end(last, false, true)), Err(InvalidTxnState));
    world.begin(new);
    assert_eq!(world.call(&end(last, true, true)), Err(InvalidProducerIdMapping));
}

#[test]
fn a_producer_that_timed_out_in_the_last_epoch_gets_a_new_id() {
    for is_init in [false, true] {
        let (mut world, last) = World::at_epoch(EPOCH_MAX);
        world.begin(last);
        world.pass(TIMEOUT_MS);
        world.settle();
        assert_eq!(world.call(&add(bumped(last), 0)), Err(ProducerFenced));
        let recover = if is_init { init(Some(last)) } else { end(last, false, true) };
        let new = world.grant(&recover);
        assert_eq!((new.epoch, new.id == last.id, world.grant(&recover)), (0, false, new));
    }
}

#[test]
fn an_unused_id_expires_and_an_open_transaction_does_not() {
    let (mut world, producer) = World::at_epoch(0);
    let long = Operation::Init { timeout_ms: 900_000, expected: None };
    let Ok(Outcome::Granted(other)) = world.call_for("open", &long) else { panic!() };
    assert_eq!(world.call_for("open", &add(other, 0)), added());
    for (ms, count) in [(EXPIRATION_MS - 1, 2), (1, 1)] {
        world.pass(ms);
        assert!(!world.expire());
        world.settle();
        assert_eq!(world.table.iter().count(), count);
    }
    assert_eq!(world.call(&add(producer, 0)), Err(InvalidProducerIdMapping));
    let new = world.grant(&init(Some(producer)));
    assert_eq!((new.epoch, new.id == producer.id), (0, false));
    assert_eq!(world.grant(&init(Some(producer))), new, "a retry");
}

#[test]
fn an_id_that_was_used_under_a_wrong_clock_expires_by_its_last_use() {
    for (error_ms, is_used_again) in [(1 << 35, false), (-900_000, false), (1 << 35, true)] {
        let mut world = World::new();
        world.now.wall_ms += error_ms;
        world.expire();
        let producer = world.grant(&init(None));
        world.now.wall_ms -= error_ms;
        world.expire();
        if is_used_again {
            world.pass(EXPIRATION_MS / 2);
            world.begin(producer);
            world.grant(&end(producer, true, false));
            world.settle();
        }
        for (ms, count) in [(EXPIRATION_MS - 1, 1), (1, 0)] {
            world.pass(ms);
            world.expire();
            world.settle();
            assert_eq!(world.table.iter().count(), count, "{error_ms} {is_used_again}");
        }
    }
}

#[test]
fn the_markers_of_a_new_epoch_follow_a_clock_that_was_set_back() {
    let (mut world, producer) = World::at_epoch(0);
    world.now.wall_ms -= 900_000;
    world.begin(producer);
    world.grant(&end(producer, true, true));
    world.settle();
    assert_eq!(world.stored().updated_ms, world.now.wall_ms);
}

#[test]
fn a_client_with_many_ids_loses_its_own_and_blocks_no_other() {
    use crate::transactions::Creator;
    for has_one_connection in [true, false] {
        let mut world = World::new();
        world.creator = Creator::new(if has_one_connection { "greedy" } else { "modest" }, -1);
        let known = world.grant(&init(None));
        for number in 0..1_000 {
            world.creator = Creator::new("greedy", if has_one_connection { 0 } else { number });
            let _ = world.call_for(&format!("{number:0>30000}"), &init(None));
            world.pass(10);
        }
        assert!(world.table.bytes() < world.limits.bytes_max);
        world.creator = Creator::new("modest", -2);
        let granted = (0..2).any(|_| {
            world.pass(100);
            world.call_for("new", &init(None)).is_ok()
        });
        assert!(granted);
        world.begin(known);
    }
}

#[test]
fn new_ids_are_refused_at_the_memory_budget_until_old_ones_expire() {
    let (mut world, producer) = World::at_epoch(0);
    let long_id = |number: usize| format!("{number:0>30000}");
    let refused = (0..1_000).find_map(|number| world.call_for(&long_id(number), &init(None)).err());
    assert_eq!(refused, Some(CoordinatorNotAvailable));
    assert!(world.table.bytes() < world.limits.bytes_max);
    world.begin(producer);
    world.limits.bytes_max = world.table.bytes() / 10;
    assert_eq!(world.call(&add(producer, 2)), added(), "the budget was lowered");
    world.limits.bytes_max = world.table.partition_bytes();
    assert_eq!(world.call(&add(producer, 1)), Err(CoordinatorNotAvailable));
    world.grant(&end(producer, true, true));

    world.pass(EXPIRATION_MS);
    let mut passes = 1;
    while world.expire() {
        passes += 1;
    }
    world.settle();
    assert!(passes > 1, "one pass is bounded");
    assert_eq!(world.table.bytes(), 0);
    assert_eq!(world.grant(&init(None)).epoch, 0);
}

#[test]
fn a_transaction_has_a_bounded_number_of_partitions() {
    let (mut world, producer) = World::at_epoch(0);
    for (range, expected) in [(0..130_000, added()), (130_000..132_000, Err(PolicyViolation))] {
        let partitions: Partitions = range.map(|index| ("t", index)).collect();
        assert_eq!(world.call(&Operation::Add { producer, partitions, is_v2: true }), expected);
    }
    assert_eq!(world.stored().partitions.iter().count(), 130_000);
}
