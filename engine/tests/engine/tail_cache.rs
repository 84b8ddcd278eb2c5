//! Leaders' entries stay in memory that the read cache does not use, until it does or they have aged.

use jangbu_engine::{Engine, Offset, Options, PartitionLog};
use tempfile::TempDir;

use crate::fixture::{append, batch_entry, log, open, small};

const KIB: usize = 1 << 10;
const OWN: usize = 100 * KIB;
const LOAN: usize = 400 * KIB;

/// An engine with a loan, in which a leader and a follower have appended `count` batches of 10 KiB each.
fn written(count: u64) -> (Engine, PartitionLog, PartitionLog, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options { cache_bytes_max: OWN, ..small() });
    engine.set_read_cache_limit(LOAN);
    engine.set_tail_cache_loan(LOAN);
    let (leader, follower) = (log(&engine, 1), log(&engine, 2));
    leader.set_leader(true);
    for index in 0..count {
        append(&leader, vec![batch_entry(index, 1, 1, 10 * KIB)]);
        append(&follower, vec![batch_entry(index, 1, 1, 10 * KIB)]);
    }
    // The eviction after the last append is over when the next command has been applied.
    append(&log(&engine, 3), vec![batch_entry(0, 1, 1, 10)]);
    (engine, leader, follower, dir)
}

#[test]
fn only_leaders_borrow_and_only_what_the_read_cache_leaves() {
    let (engine, leader, follower, _dir) = written(60);
    assert!(!leader.is_cached(Offset(0)) && leader.is_cached(Offset(28)));
    assert!(!follower.is_cached(Offset(50)) && follower.is_cached(Offset(59)));

    for at in 0..30 {
        follower.read_shared(Offset(at), Offset(60), 1).unwrap();
    }
    assert!(engine.read_cache_bytes() >= 300 * KIB);
    assert!(engine.stats().cache_bytes + engine.read_cache_bytes() <= OWN + LOAN + KIB);
    assert!(!leader.is_cached(Offset(28)) && leader.is_cached(Offset(53)));
}

#[test]
fn a_burst_outlasts_idleness_but_not_ten_periods() {
    let (engine, leader, follower, _dir) = written(20);
    engine.release_memory().unwrap();
    (0..9).for_each(|_| engine.age_tail_cache());
    assert!(leader.is_cached(Offset(0)) && !follower.is_cached(Offset(19)));
    engine.age_tail_cache();
    assert!(!leader.is_cached(Offset(19)));
}

#[test]
fn an_idle_engine_that_has_not_borrowed_keeps_nothing() {
    let (engine, leader, _follower, _dir) = written(2);
    engine.release_memory().unwrap();
    assert!(!leader.is_cached(Offset(1)));
}
