//! Reclamation on a file system where a hole frees no space.

use std::time::Duration;

use fail::FailScenario;
use jangbu_engine::{Offset, Options, PartitionId, ReclaimRules};

use crate::fixture::{append, batch_entry, log, open, payload_files, small};

#[test]
fn a_payload_file_is_relocated_once_there_is_space_for_all_its_live_batches() {
    let _scenario = FailScenario::setup();
    fail::cfg("engine-holes-free-nothing", "return").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options { bucket_bytes_max: 2 << 20, ..small() });
    for (index, id) in (0..20).flat_map(|index| [(index, 1), (index, 2)]) {
        append(&log(&engine, id), vec![batch_entry(index, 1, 1, 200_000)]);
    }
    engine.delete(PartitionId(1)).unwrap();
    // A hole does not change the length of a file.
    let bytes_after = |free_bytes: u64| {
        let (room, last_stable) = (&|| free_bytes, &|_| Offset(i64::MAX));
        let rules =
            ReclaimRules { pressed: true, erase_deadline: Duration::MAX, room, last_stable };
        while engine.reclaim(&rules).unwrap() {}
        payload_files(dir.path()).iter().map(|file| file.metadata().unwrap().len()).sum::<u64>()
    };
    assert!(bytes_after(100_000) >= 8_000_000);
    assert!(engine.disk_usage().reclaimable_bytes >= 3_900_000);
    assert!(bytes_after(4 << 20) < 5_500_000);
    assert_eq!(log(&engine, 2).read(Offset(0), Offset(20), usize::MAX).unwrap().len(), 20);
}
