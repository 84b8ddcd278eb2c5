//! In-flight state, the last stable offset, and what checkpoints and snapshots keep of transactions.

use jangbu_engine::{Index, PartitionLog, PayloadPart};

use super::*;
use crate::fixtures::{Stored, abort, commit, data, plain, thinned};
use crate::partition::test_machine;

fn header(base_sequence: i32) -> Header {
    Header {
        base_offset: Offset(0),
        batch_bytes: 61,
        leader_epoch: 0,
        crc: 0,
        attributes: 0,
        last_offset_delta: 0,
        base_timestamp: 0,
        max_timestamp: 0,
        producer_id: 7,
        producer_epoch: 0,
        base_sequence,
        record_count: 1,
    }
}

#[test]
fn a_batch_whose_proposal_came_to_nothing_is_appended_when_it_is_sent_again() {
    let progress = Progress::default();
    let judge = |sequence| progress.judge(&header(sequence), None, Term(1), || false);
    assert_eq!(judge(0), Ok(Judgement::Append));
    assert_eq!(judge(0), Ok(Judgement::InFlight));
    progress.doubt();
    assert!(progress.is_doubtful());
    progress.forget_in_flight();
    assert!(!progress.is_doubtful());
    assert_eq!(judge(0), Ok(Judgement::Append));
    assert_eq!(judge(1), Ok(Judgement::Append), "in flight right behind it");
}

#[test]
fn nobody_begins_behind_its_first_batch_while_that_may_come_again() {
    let progress = Progress::default();
    let judge = |sequence, lost| progress.judge(&header(sequence), None, Term(1), || lost);
    assert_eq!(judge(6, true), Ok(Judgement::Retry));
    assert_eq!(judge(0, true), Ok(Judgement::Append), "nothing was remembered of it");
    assert_eq!(judge(1, true), Ok(Judgement::Append));
    progress.forget_in_flight();
    assert_eq!(judge(6, false), Ok(Judgement::Append), "the topic may have been recreated");
}

#[test]
fn a_producer_is_forgotten_when_it_is_silent_and_its_records_are_old() {
    let progress = Progress::default();
    let write = |offset, max_timestamp| {
        let batch = Header { max_timestamp, ..header(0) };
        let batch = Header { producer_id: offset, ..batch };
        progress.tables.lock().producers.record(&batch, Offset(offset));
        progress.advance(Offset(offset + 1), Offset(offset + 1));
    };
    let left = || progress.described().iter().map(|one| one.id).collect::<Vec<_>>();
    write(0, 10);
    write(1, 99);
    write(2, 10);
    progress.forget_silent_producers(50);
    assert_eq!(left(), [0, 1, 2], "they may have written just now");
    write(3, 10);
    assert_eq!(
        progress.judge(&Header { producer_id: 2, ..header(1) }, None, Term(1), || false),
        Ok(Judgement::Append)
    );
    progress.forget_silent_producers(50);
    assert_eq!(left(), [1, 2, 3], "something of 2 is in flight");
}

#[test]
fn what_is_in_flight_is_forgotten_with_its_term() {
    let progress = Progress::default();
    assert_eq!(progress.judge(&header(0), None, Term(1), || false), Ok(Judgement::Append));
    assert_eq!(progress.judge(&header(0), None, Term(2), || false), Ok(Judgement::Append));
}

type Machine = PartitionMachine<PartitionLog>;

/// Applies a range of the log, and returns the LSO after each entry.
fn apply(machine: &mut Machine, range: std::ops::Range<u64>) -> Vec<i64> {
    let (start, end) = (Index(range.start), Index(range.end));
    let entries = machine.log.entries(start, end, usize::MAX, PayloadPart::Header).unwrap();
    let stable = entries.into_iter().map(|entry| {
        let (kind, base_offset, next_offset) = (entry.kind, entry.base_offset, entry.next_offset());
        machine.apply(&Committed { kind, base_offset, next_offset, payload: &entry.payload });
        machine.progress.stable().0
    });
    stable.collect()
}

fn restored(stored: &Stored, checkpoint: &[u8], next_offset: i64) -> Machine {
    let mut machine = test_machine(stored.log.clone());
    machine.restore(checkpoint, Offset(next_offset)).unwrap();
    machine
}

#[test]
fn the_oldest_open_transaction_holds_the_last_stable_offset() {
    let stored = Stored::new(&[
        plain(),
        data(1, 0),
        data(2, 0),
        data(1, 1),
        abort(1),
        abort(1),
        plain(),
        commit(2),
    ]);
    let mut machine = test_machine(stored.log.clone());
    assert_eq!(apply(&mut machine, 0..8), [1, 1, 1, 1, 2, 2, 2, 8]);
    let aborted =
        Aborted { producer_id: 1, first: Offset(1), marker: Offset(4), stable: Offset(2) };
    assert_eq!(stored.log.aborted(Offset(0), Offset(8)).unwrap(), [aborted]);
    assert_eq!(machine.progress.transactional_end(), Offset(4));
}

#[test]
fn a_thinned_batch_opens_its_transaction() {
    let stored = Stored::new(&[thinned(&plain(), 2), thinned(&data(1, 0), 4), abort(1)]);
    assert_eq!(apply(&mut test_machine(stored.log.clone()), 0..3), [3, 3, 9]);
    assert_eq!(stored.aborted(), [(1, 3, 8)]);
}

#[test]
fn a_checkpoint_keeps_open_transactions() {
    let stored = Stored::new(&[plain(), data(1, 0), plain(), abort(1)]);
    let mut machine = test_machine(stored.log.clone());
    apply(&mut machine, 0..3);
    let mut machine = restored(&stored, &machine.checkpoint(), 3);
    assert_eq!(machine.progress.stable(), Offset(1));
    assert_eq!(machine.progress.transactional_end(), Offset(2));
    assert_eq!(machine.progress.described()[0].transaction_start, Some(Offset(1)));
    assert_eq!(apply(&mut machine, 3..4), [4]);
    assert_eq!(stored.aborted(), [(1, 1, 3)]);
}

#[test]
fn replay_over_a_newer_snapshot_rebuilds_transactions_from_the_boundary() {
    let batches = [data(1, 0), data(1, 1), abort(1), data(1, 2), commit(1), data(1, 3), plain()];
    let (leader, follower) = (Stored::new(&batches), Stored::new(&batches));
    let mut sender = test_machine(leader.log.clone());
    apply(&mut sender, 0..7);
    let mut machine = restored(&follower, &sender.checkpoint(), 1);
    assert_eq!(machine.progress.stable(), Offset(1));
    assert_eq!(apply(&mut machine, 1..4), [1, 3, 3]);
    let mut machine = restored(&follower, &machine.checkpoint(), 4);
    assert_eq!(apply(&mut machine, 4..7), [5, 5, 5]);
    assert_eq!(follower.aborted(), [(1, 1, 2)]);
    assert_eq!(machine.progress.producers(), sender.progress.producers());
}

#[test]
fn a_checkpoint_from_before_transactions_decodes() {
    // Producer 7 in epoch 2 with one batch, sequences 0 to 1 at offset 0, and log start 1.
    let checkpoint = [0x0a, 8, 0x08, 7, 0x10, 2, 0x1a, 2, 0x10, 1, 0x10, 1];
    let stored = Stored::new(&[plain(), plain()]);
    let machine = restored(&stored, &checkpoint, 2);
    let expected = Described {
        id: 7,
        epoch: 2,
        last_sequence: 1,
        last_timestamp: 0,
        coordinator_epoch: -1,
        transaction_start: None,
    };
    assert_eq!(machine.progress.described(), [expected]);
    assert_eq!(machine.progress.stable(), Offset(2));
    assert_eq!(stored.log.state().log_start_offset, Offset(1));
}

#[test]
fn retention_that_cuts_into_a_transaction_moves_the_last_stable_offset_with_it() {
    let stored = Stored::new(&[data(1, 0), data(1, 1), data(1, 2), abort(1)]);
    let mut machine = test_machine(stored.log.clone());
    apply(&mut machine, 0..3);
    machine.command(&set_log_start(Offset(2)), Offset(3));
    assert_eq!(machine.progress.stable(), Offset(2));
    assert_eq!(apply(&mut machine, 3..4), [4]);
    assert_eq!(stored.log.aborted(Offset(2), Offset(3)).unwrap().len(), 1);
}

#[test]
fn only_plain_batches_are_rolled_back() {
    let stored = Stored::new(&[data(1, 0), data(2, 0), commit(2), plain(), plain()]);
    let mut machine = test_machine(stored.log.clone());
    apply(&mut machine, 0..2);
    assert!(!machine.roll_back(Offset(1)), "a transactional batch");
    apply(&mut machine, 2..5);
    assert!(!machine.roll_back(Offset(2)), "a marker");
    assert!(machine.roll_back(Offset(3)));
    assert_eq!(machine.progress.high_watermark(), Offset(3));
    assert_eq!(machine.progress.stable(), Offset(0), "the first transaction is still open");
}

#[test]
fn a_snapshot_of_entries_that_a_forced_recovery_lost_is_cut_back() {
    let lost = Stored::new(&[data(1, 0), commit(1), data(1, 1), commit(1), data(1, 2)]);
    let mut sender = test_machine(lost.log.clone());
    sender.new_term(Term(1), Offset(0));
    apply(&mut sender, 0..5);
    let last_sequence = |machine: &Machine| machine.progress.described()[0].last_sequence;

    let survivor = Stored::new(&[data(1, 0), commit(1), data(1, 1)]);
    let mut machine = restored(&survivor, &sender.checkpoint(), 2);
    machine.new_term(Term(1), Offset(2));
    assert_eq!(last_sequence(&machine), 2, "the rest of its term may still come");
    machine.new_term(Term(2), Offset(2));
    assert_eq!(last_sequence(&machine), 0);
    assert_eq!(apply(&mut machine, 2..3), [2]);
    assert_eq!(last_sequence(&machine), 1);
}

#[test]
#[should_panic(expected = "no offset below the high watermark is applied again")]
fn applying_a_batch_twice_panics() {
    let stored = Stored::new(&[plain(), plain()]);
    let mut machine = test_machine(stored.log.clone());
    apply(&mut machine, 0..2);
    apply(&mut machine, 1..2);
}

#[test]
fn a_checkpoint_with_a_transaction_beyond_its_position_is_refused() {
    let stored = Stored::new(&[plain(), plain()]);
    let restore = |first_offset| {
        let open = vec![proto::OpenTransaction { first_offset, ..Default::default() }];
        let checkpoint = proto::Checkpoint { open, position: 2, ..Default::default() };
        test_machine(stored.log.clone()).restore(&checkpoint.encode_to_vec(), Offset(2))
    };
    assert!(restore(1).is_ok());
    assert!(restore(2).is_err());
}
