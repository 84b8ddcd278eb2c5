//! A salvage that is interrupted at any step is completed by the next start, and forgets neither records nor its doubts.

use std::fs;
use std::sync::Arc;

use fail::FailScenario;
use jangbu_engine::inspect::Forgotten;
use jangbu_engine::{Engine, Error, Index, Offset, Options, PartitionId};

use crate::fixture::{append, batch_entry, log, open};

#[test]
fn an_interrupted_salvage_is_completed_by_the_next_start() {
    let _scenario = FailScenario::setup();
    for point in ["files", "log", "rows"].map(|step| format!("engine-repair-after-{step}")) {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), Options::default());
        for (index, term) in (0..).zip([1, 1, 1, 2, 3]) {
            append(&log(&engine, 1), vec![batch_entry(index, term, 1, 500)]);
            if index == 1 {
                engine.flush().unwrap();
            }
        }
        drop(engine);
        // Entries 0 and 1 are in an SST file without a footer, and entry 3 is lost in the WAL.
        for path in fs::read_dir(dir.path().join("store")).unwrap().map(|it| it.unwrap().path()) {
            let Ok(mut bytes) = fs::read(&path) else { continue };
            let find = |fill| bytes.windows(500).position(|records| records == [fill; 500]);
            match (find(3), find(1)) {
                (Some(at), _) => bytes[at..at + 100].fill(0),
                (_, Some(_)) => bytes.truncate(bytes.len() - 10),
                _ => continue,
            }
            fs::write(path, bytes).unwrap();
        }
        let start = |has_peers| {
            Engine::open_salvaging(dir.path(), Options::default(), Arc::new(|_| ()), has_peers)
        };
        fail::cfg(&point, "1*return").unwrap();
        assert!(matches!(start(true), Err(Error::Closed)), "{point}");
        assert!(matches!(start(false), Err(Error::Damaged { .. })), "{point}");
        let engine = start(true).unwrap();
        assert_eq!(engine.forgotten().unwrap(), Some(Forgotten::All), "{point}");
        let note = engine.rebuilt(PartitionId(1)).unwrap().unwrap();
        // A resumed repair doubts the whole WAL, and whether the flush has retired its first file depends on RocksDB's threads.
        assert!(matches!(note.unproven_from, Some(Index(0 | 3))), "{point}: {note:?}");
        let readable = (0..5).filter(|at| log(&engine, 1).read(Offset(*at), Offset(5), 1).is_ok());
        assert_eq!(Vec::from_iter(readable), [0, 1, 2, 4], "{point}");
    }
}
