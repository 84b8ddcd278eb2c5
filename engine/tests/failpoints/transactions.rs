//! Wherever a step of indexing committed transactions is cut off, no committed value is lost and no aborted one appears.

use fail::FailScenario;
use jangbu_engine::Offset;

use crate::replica::Replica;

const POINTS: [&str; 5] = [
    "engine-write-before",
    "engine-write-after",
    "engine-sync-before",
    "engine-sync-after",
    "engine-table-written",
];

#[test]
fn a_step_of_indexing_committed_transactions_may_end_anywhere() {
    let scenario = FailScenario::setup();
    for (point, whole_steps) in POINTS.into_iter().flat_map(|at| (0..3).map(move |n| (at, n))) {
        let mut replica = Replica::new();
        replica.put(Some(1), 0, 1);
        replica.put(Some(2), 0, 2);
        replica.put(Some(1), 1, 1);
        replica.end(2, false);
        replica.end(1, true);
        let log = replica.log();
        let step = || log.index_committed(Offset(5), Offset(3), 1);
        for cursor in 1..=whole_steps {
            assert_eq!(step().unwrap(), Offset(cursor));
        }
        fail::cfg(point, "return").unwrap();
        assert!(step().is_err(), "{point} is on the way");
        fail::remove(point);
        replica.restart();
        assert_eq!((replica.get(0), replica.get(1)), (Some(1), Some(1)), "after {point}");
        replica.restart();
    }
    scenario.teardown();
}
