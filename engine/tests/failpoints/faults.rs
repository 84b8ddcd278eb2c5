//! Read errors that go away, and failures in the middle of a repair.

use std::sync::Arc;

use fail::FailScenario;
use jangbu_engine::{Engine, Error, Offset};

use crate::fixture::{append, batch_entry, drop_dead, log, open, reclaim, small};

#[test]
fn a_read_error_is_a_fault_only_if_it_repeats_and_heals_when_it_ends() {
    let _scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    let log = log(&engine, 1);
    append(&log, vec![batch_entry(0, 1, 1, 50_000)]);
    let read = || log.read(Offset(0), Offset(1), 1);
    fail::cfg("engine-payload-read", "2*return").unwrap();
    let intact = read().unwrap();
    assert!(engine.damaged().is_empty() && engine.repair_stats().incidents_ms.is_empty());

    fail::cfg("engine-payload-read", "return").unwrap();
    assert!(matches!(read(), Err(Error::Corrupt { .. })));
    for _ in 0..2 {
        assert_eq!(log.repair_locally().unwrap().entries, 0);
    }
    reclaim(&engine, false);
    assert_eq!(engine.stats().buckets, 1);

    fail::remove("engine-payload-read");
    assert_eq!(log.repair_locally().unwrap().entries, 1);
    assert_eq!((read().unwrap(), drop_dead(&engine)), (intact, 1));
}

#[test]
fn an_interrupted_repair_leaves_either_the_fault_or_the_entry() {
    let _scenario = FailScenario::setup();
    for point in ["engine-relocate-before", "engine-frame-after-sync", "engine-relocate-after"] {
        let dir = tempfile::tempdir().unwrap();
        let engine = Engine::open(dir.path(), small(), Arc::new(|_| ())).unwrap();
        let read = |engine: &Engine| log(engine, 1).read(Offset(0), Offset(3), usize::MAX).unwrap();
        append(&log(&engine, 1), (0..3).map(|index| batch_entry(index, 1, 1, 50_000)).collect());
        let intact = read(&engine);
        let file = &crate::fixture::payload_files(dir.path())[0];
        let mut bytes = std::fs::read(file).unwrap();
        bytes[75_000] ^= 1;
        std::fs::write(file, bytes).unwrap();
        assert_eq!(read(&engine).len(), 1);
        fail::cfg(point, "return").unwrap();
        log(&engine, 1).restore(intact.clone()).unwrap_err();
        engine.close().unwrap_err();
        fail::remove(point);

        let engine = open(dir.path(), small());
        let restored = log(&engine, 1).restore(intact.clone()).unwrap().entries;
        assert_eq!(restored, u64::from(point == "engine-relocate-before"), "{point}");
        assert!(read(&engine) == intact && engine.damaged().is_empty(), "{point}");
    }
}
