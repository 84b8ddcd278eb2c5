//! A repair that loses an SST file with rows of the aborted-transaction index restores them from the log.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use jangbu_engine::inspect::{Repair, Store, repair};
use jangbu_engine::{Aborted, Engine, Error, Offset, Options};

use crate::fixture::{append, batch, log, open, payload_files, plain_and_stored, small};
use crate::keyed::entry;
use crate::replica::{marker, transactional};

/// More than one write batch of rows.
const SMALL_TRANSACTIONS: i64 = 5000;
const END: Offset = Offset(11 + 2 * SMALL_TRANSACTIONS);

fn data(producer_id: i64, bytes: usize) -> Bytes {
    transactional(&batch(1, bytes, 1, 0), producer_id)
}

fn row(producer_id: i64, first: i64, marker: i64, stable: i64) -> Aborted {
    Aborted { producer_id, first: Offset(first), marker: Offset(marker), stable: Offset(stable) }
}

/// Appends interleaved transactions, with batches in all stored forms, and returns the aborted ones.
fn fill(engine: &Engine) -> Vec<Aborted> {
    let (_, compressed) = plain_and_stored(entry(0, 1, data(1, 5000)));
    let mut payloads = vec![
        compressed.payload,
        data(2, 100_000),
        marker(2, false),
        batch(1, 10, 1, 0),
        data(3, 10),
        marker(3, true),
        data(2, 10),
        marker(1, false),
        marker(1, false),
        marker(2, false),
    ];
    let mut rows = vec![row(2, 1, 2, 0), row(1, 0, 7, 6), row(2, 6, 9, 10)];
    for first in (0..SMALL_TRANSACTIONS).map(|number| 10 + 2 * number) {
        payloads.extend([data(3, 10), marker(3, false)]);
        rows.push(row(3, first, first + 1, first + 2));
    }
    payloads.push(data(1, 10));
    let entries: Vec<_> = (0..).zip(payloads).map(|(at, payload)| entry(at, 1, payload)).collect();
    append(&log(engine, 1), entries[..2].to_vec());
    append(&log(engine, 1), entries[2..].to_vec());
    rows
}

fn sst_files(dir: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(dir.join("store")).unwrap().map(|file| file.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "sst")).collect()
}

/// Adds rows, flushes, and returns the new SST files.
fn flush_rows(engine: &Engine, dir: &Path, rows: &[Aborted]) -> Vec<PathBuf> {
    let before = sst_files(dir);
    for row in rows {
        log(engine, 1).add_aborted(*row).unwrap();
    }
    engine.set_node_value("barrier", b"").unwrap();
    engine.flush().unwrap();
    sst_files(dir).difference(&before).cloned().collect()
}

fn rows_after_repair(dir: &Path) -> Vec<Aborted> {
    assert_eq!(repair(dir).unwrap(), Repair::NotNeeded);
    let engine = open(dir, Options { accept_loss: true, ..Options::default() });
    let rows = log(&engine, 1).aborted(Offset(0), END).unwrap();
    engine.close().unwrap();
    assert_eq!(Store::open(dir).unwrap().verify(|_, _| ()).unwrap().problems, []);
    rows
}

#[test]
fn lost_rows_are_restored_above_the_floor_and_the_loss_is_still_reported() {
    for log_start in [0, 3] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), Options::default());
        let mut rows = fill(&engine);
        log(&engine, 1).set_log_start(Offset(log_start)).unwrap();
        // The row that survives names an earlier offset than the scan would find.
        rows[2].first = Offset(5);
        flush_rows(&engine, dir.path(), &rows[2..3]);
        let lost = flush_rows(&engine, dir.path(), &[&rows[..2], &rows[3..]].concat());
        engine.close().unwrap();
        assert!(!lost.is_empty() && !payload_files(dir.path()).is_empty());
        for file in lost {
            let mut bytes = fs::read(&file).unwrap();
            *bytes.last_mut().unwrap() ^= 0xff;
            fs::write(file, bytes).unwrap();
        }
        assert!(matches!(repair(dir.path()).unwrap(), Repair::Done { .. }));
        let refused = Engine::open(dir.path(), small(), Arc::new(|_: &Error| ()));
        assert!(matches!(refused, Err(Error::Lost { .. })), "{refused:?}");
        rows.retain(|row| row.first >= Offset(log_start));
        assert!(rows_after_repair(dir.path()) == rows, "log start offset {log_start}");
    }
}

#[test]
fn an_interrupted_repair_is_completed_by_the_next() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    let rows = fill(&engine);
    engine.close().unwrap();
    fs::write(dir.path().join("jangbu-repairing"), b"").unwrap();
    assert!(matches!(repair(dir.path()).unwrap(), Repair::Done { .. }));
    assert!(rows_after_repair(dir.path()) == rows);
}
