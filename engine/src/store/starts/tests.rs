//! Which rows go when RocksDB compacts the key index.

use super::*;

const ID: PartitionId = PartitionId(3);
const AREA: Area = Area { id: ID, number: 1 };

/// Which rows of `key` stay, newest first.
fn stay(filter: &mut Filter, key: &[u8], offsets: &[i64]) -> Vec<i64> {
    let row = |at: &i64| row::row_key(AREA, key, Offset(*at));
    offsets.iter().copied().filter(|at| !filter.goes(&row(at))).collect()
}

#[test]
fn of_what_was_cleaned_the_newest_row_of_a_key_stays() {
    let starts = Starts::default();
    starts.set(ID, Bounds { start: Offset(10), ..Bounds::default() });
    starts.pass(ID, Offset(50));
    let mut filter = starts.filter();
    let mut stay = |key: &[u8], offsets: &[i64]| stay(&mut filter, key, offsets);
    assert_eq!(stay(b"a", &[70, 60, 49, 48, 11]), [70, 60, 49]);
    assert_eq!(stay(b"ab", &[48]), [48], "another key");
    assert_eq!(stay(b"b", &[50, 9]), [50], "below the log start");
    let mark = row::mark_key(AREA, Offset(20));
    assert!(!filter.goes(&mark) && !filter.goes(&mark), "a mark is no row");
    assert!(filter.goes(&row::mark_key(AREA, Offset(9))));
}

#[test]
fn a_row_that_may_have_been_truncated_supersedes_none() {
    let starts = Starts::default();
    starts.set(ID, Bounds { passed: Offset(50), ..Bounds::default() });
    let mut truncated = Truncated::default();
    truncated.add(Offset(30), Offset(35));
    truncated.add(Offset(28), Offset(33));
    starts.truncate(ID, truncated);
    let mut filter = starts.filter();
    assert_eq!(stay(&mut filter, b"a", &[34, 28, 27, 26]), [34, 28, 27]);
    assert_eq!(stay(&mut filter, b"b", &[35, 34, 20]), [35]);
}

#[test]
fn another_key_index_keeps_all_of_its_rows() {
    let starts = Starts::default();
    starts.set(ID, Bounds { start: Offset(10), passed: Offset(50), ..Bounds::default() });
    starts.reset(ID);
    let mut filter = starts.filter();
    assert!([20, 9, 8].iter().all(|at| !filter.goes(&row::row_key(AREA, b"a", Offset(*at)))));
}

#[test]
fn a_superseded_row_stays_until_a_checkpoint_that_began_after_its_pass_has_ended() {
    let starts = Starts::default();
    let left = || stay(&mut starts.filter(), b"a", &[40, 20, 10]);
    starts.set(ID, Bounds::default());
    starts.pass_after_checkpoint(ID, Offset(30));
    assert!(starts.around(|| Err(())).is_err());
    assert_eq!(left(), [40, 20, 10]);
    let during = || {
        starts.pass_after_checkpoint(ID, Offset(50));
        Ok::<_, ()>(())
    };
    starts.around(during).unwrap();
    assert_eq!(left(), [40, 20]);
    starts.around(|| Ok::<_, ()>(())).unwrap();
    assert_eq!(left(), [40]);
}
