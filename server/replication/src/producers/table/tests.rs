//! A table without memory gives the results of one that has all it needs.

use super::*;
use crate::fixtures::{budget, header};
use crate::producers::Producers;
use crate::producers::budget::REPLICA_BYTES;

const COUNT: i64 = 2000;

/// Every producer writes one batch, in scattered order, and every third comes back for another.
fn write(producers: &mut Producers) {
    let ids = || (0..COUNT).map(|at| at * 769 % COUNT);
    let (first, second) = (ids().map(|id| (id, 0)), ids().step_by(3).map(|id| (id, 1)));
    for ((id, sequence), offset) in first.chain(second).zip(0..) {
        producers.record(&header(id, 0, sequence), Offset(offset));
    }
}

#[test]
fn spilling_changes_no_result() {
    let dir = tempfile::tempdir().unwrap();
    let budget = budget(dir.path(), 0);
    let (mut small, mut large) = (Producers::new(Arc::clone(&budget)), Producers::default());
    let steps: [fn(&mut Producers); 4] = [
        write,
        |it| it.truncate(Offset(COUNT + 100)),
        |it| it.forget_silent(Offset(500), i64::MAX, |id| id % 7 == 0),
        |it| it.restore(Offset(1500)),
    ];
    for step in steps {
        step(&mut small);
        step(&mut large);
        assert!(budget.spilled_bytes() > 0);
        assert_eq!(budget.used_bytes(), 0);
        assert!(small == large);
        assert_eq!(small.table.last_offset(), large.table.last_offset());
        assert_eq!(small.table.count(), large.table.count());
        for batch in (0..COUNT).step_by(13).map(|id| header(id, 0, 0)) {
            assert_eq!(small.duplicate(&batch), large.duplicate(&batch));
        }
        let stored = checkpoint::encode(&small, &Default::default());
        assert!(checkpoint::decode(&stored, Arc::default()).unwrap().0 == large);
    }
    small.forget_silent(Offset(i64::MAX), i64::MAX, |_| false);
    assert_eq!((small.table.count(), small.checkpoint_bytes(), budget.spilled_bytes()), (0, 0, 0));
}

#[test]
fn expiry_skips_pages_without_an_old_producer() {
    let dir = tempfile::tempdir().unwrap();
    let mut producers = Producers::new(budget(dir.path(), 0));
    write(&mut producers);
    let Table { pages, share, .. } = &mut producers.table;
    let oldest = pages.iter().map(|(_, it)| it.last_timestamp).min().unwrap();
    pages.retain(&share.budget, Some(oldest), |_, _| false);
    let before = pages.count;
    assert!(before > 0);
    pages.retain(&share.budget, Some(oldest + 1), |_, _| false);
    assert!(pages.count < before);
}

#[test]
fn what_the_disk_does_not_take_stays_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let budget = budget(dir.path(), 0);
    dir.close().unwrap();
    let (mut small, mut large) = (Producers::new(Arc::clone(&budget)), Producers::default());
    write(&mut small);
    write(&mut large);
    assert!(small.table.pages.count > 0);
    assert_eq!(budget.spilled_bytes(), 0);
    assert!(small == large);
}

#[test]
fn a_producer_with_a_batch_in_flight_is_not_spilled() {
    let dir = tempfile::tempdir().unwrap();
    let mut producers = Producers::new(budget(dir.path(), 0));
    producers.record(&header(COUNT, 0, 0), Offset(0));
    producers.update(COUNT, |entry| entry.propose(&header(COUNT, 0, 1)));
    write(&mut producers);
    assert!(producers.entry(COUNT).has_in_flight());
}

#[test]
fn maps_leave_memory_for_the_indexes_of_pages() {
    let dir = tempfile::tempdir().unwrap();
    let share = Share::new(budget(dir.path(), 8 * REPLICA_BYTES));
    assert!(share.may_double(7 * REPLICA_BYTES));
    assert!(!share.may_double(8 * REPLICA_BYTES));
}

#[test]
fn silent_producers_leave_a_crowded_budget_to_others() {
    let dir = tempfile::tempdir().unwrap();
    let budget = budget(dir.path(), 4 * REPLICA_BYTES);
    let mut producers = Producers::new(Arc::clone(&budget));
    write(&mut producers);
    assert!(budget.used_bytes() >= 2 * REPLICA_BYTES);
    let before = producers.table.count();
    producers.spill_silent(Offset(i64::MAX));
    assert_eq!((budget.used_bytes(), producers.table.count()), (0, before));
}
