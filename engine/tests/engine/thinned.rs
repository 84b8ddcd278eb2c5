//! Appends of batches with fewer records than offsets. `compaction.rs` covers their compaction.

use jangbu_engine::batch::{self, Marker};
use jangbu_engine::inspect::Store;
use jangbu_engine::{Error, Offset};
use kafka_protocol::records::Compression;

use crate::fixture::{PowerCut, append, durable, log, open, small};
use crate::keyed::{self, consume, entry, records_of, thinned};

#[test]
fn a_thinned_batch_survives_a_power_cut() {
    // The large one goes to a payload file.
    for value_bytes in [10, 40_000] {
        let dir = tempfile::tempdir().unwrap();
        let records = [b"a", b"b"].map(|key| (key.to_vec(), Some(vec![1; value_bytes])));
        let engine = open(dir.path(), small());
        let whole = keyed::batch(&records, 1, Compression::None);
        let gap = batch::placeholder(3).to_vec().into();
        append(&log(&engine, 1), vec![entry(0, 1, whole.clone()), entry(1, 1, gap)]);
        let emptied = batch::with_records(&whole, 0, 1, &[]).into();
        append(&log(&engine, 1), vec![entry(2, 1, thinned(&records, 1, Compression::None))]);
        append(&log(&engine, 1), vec![entry(3, 1, emptied), entry(4, 1, whole)]);
        let cut = PowerCut::keep_wal(dir.path()).keep_frames(dir.path());
        let engine = open(cut.path(), small());
        let read = records_of(&consume(&log(&engine, 1), 0, 1));
        assert_eq!(
            read.iter().map(|record| record.offset).collect::<Vec<_>>(),
            [0, 1, 5, 7, 12, 13]
        );
        engine.close().unwrap();
        assert_eq!(Store::open(cut.path()).unwrap().verify(|_, _| ()).unwrap().problems, []);
    }
}

#[test]
fn more_records_than_offsets_and_a_marker_without_its_record_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    let mut crowded = keyed::keyless(3).to_vec();
    batch::set_last_offset_delta(&mut crowded, 1);
    let marker =
        Marker { producer_id: 1, producer_epoch: 0, coordinator_epoch: 0, is_commit: true };
    for invalid in [crowded, batch::with_records(&marker.encode(0), 0, 0, &[])] {
        let appended =
            durable(|done| log(&engine, 1).append(vec![entry(0, 1, invalid.into())], done));
        assert!(matches!(appended, Err(Error::InvalidAppend { .. })), "{appended:?}");
    }
    assert_eq!(log(&engine, 1).state().end_offset, Offset(0));
}
