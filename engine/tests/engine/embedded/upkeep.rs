//! The work that a store does by itself: in a program that runs briefly, and the scrub.

use std::path::Path;
use std::time::Duration;

use jangbu_engine::embedded::{Error, LogOptions, NewRecord, Store, StoreOptions};
use proptest::prelude::Rng;

use super::{eventually, record_bytes, small_store};
use crate::damage::{files, rng};

#[test]
fn a_program_that_runs_briefly_keeps_its_logs_and_its_files_small() {
    let (dir, mut value) = (tempfile::tempdir().unwrap(), vec![0; 1 << 20]);
    rng(0).fill_bytes(&mut value);
    for run in 0..12 {
        let store = small_store(dir.path());
        let sized = store.log_with("sized", LogOptions::new().retention_bytes(4 << 20)).unwrap();
        let table = store.log_with("table", LogOptions::new().compacted(true)).unwrap();
        assert!(sized.range(..).count() <= 5 && table.range(..).count() <= 1, "run {run}");
        (0..24).for_each(|_| _ = sized.append(&value).unwrap());
        table.append_batch(vec![NewRecord::keyed("key", "value"); 100]).unwrap();
    }
    assert!(record_bytes(dir.path()) < 200 << 20, "{} bytes", record_bytes(dir.path()));
}

/// A closed store in which a byte of the log `harmed` has changed, in an SST file or in a payload file.
fn damage(dir: &Path, value_bytes: usize) {
    let (store, mut value) = (Store::open(dir).unwrap(), vec![0; value_bytes]);
    for name in ["harmed", "intact"] {
        let log = store.log_with(name, LogOptions::new().compressed(false)).unwrap();
        for number in 0..50 {
            rng(number).fill_bytes(&mut value);
            log.append([format!("<{name} {number}>").as_bytes(), &value].concat()).unwrap();
        }
    }
    store.flush().and_then(|()| store.scrub()).and_then(|()| store.close()).unwrap();
    for (path, mut bytes) in files(dir) {
        if let Some(at) = bytes.windows(11).position(|found| found == b"<harmed 10>") {
            bytes[at..][..8].fill(0);
            std::fs::write(dir.join(path), bytes).unwrap();
        }
    }
}

#[test]
fn a_scrub_finds_damage_that_nothing_has_read() {
    for (value_bytes, is_background) in
        [(2000, false), (2000, true), (40_000, false), (40_000, true)]
    {
        let dir = tempfile::tempdir().unwrap();
        damage(dir.path(), value_bytes);
        let interval = Duration::from_millis(is_background.into());
        let store = Store::open_with(&dir, StoreOptions::new().scrub_interval(interval)).unwrap();
        if is_background {
            eventually("the scrub finds it", || !store.damaged_logs().is_empty());
        } else {
            assert!(store.damaged_logs().is_empty());
            assert!(
                matches!(store.scrub(), Err(Error::Damaged(text)) if text.contains("\"harmed\""))
            );
        }
        assert_eq!(store.damaged_logs(), ["harmed"]);
        assert_eq!(store.log("intact").unwrap().read(0).map(Result::unwrap).count(), 50);
    }
}

#[test]
fn an_erase_deadline_has_the_bounds_of_a_broker() {
    let dir = tempfile::tempdir().unwrap();
    for deadline in [Duration::from_millis(999), Duration::MAX] {
        let opened = Store::open_with(&dir, StoreOptions::new().erase_deadline(deadline));
        assert!(matches!(opened, Err(Error::Invalid(text)) if text.contains("erase_deadline")));
    }
}

#[test]
fn a_value_that_a_tombstone_has_deleted_is_erased_although_the_log_is_idle_and_clean() {
    let dir = tempfile::tempdir().unwrap();
    let open = || {
        let options = StoreOptions::new().erase_deadline(Duration::from_secs(1));
        let store = Store::open_with(&dir, options).unwrap();
        let options = LogOptions::new().compacted(true).compressed(false);
        (store.log_with("users", options).unwrap(), store)
    };
    let is_stored = || {
        // The store removes files meanwhile.
        let read = |entry: std::fs::DirEntry| std::fs::read(entry.path()).unwrap_or_default();
        let entries = [dir.path().join("store"), dir.path().join("store/copies")];
        let mut all = entries.iter().flat_map(std::fs::read_dir).flatten().flatten().map(read);
        all.any(|bytes| bytes.windows(9).any(|found| found == b"<private>"))
    };
    let (log, store) = open();
    log.append(NewRecord::keyed("ada", "<private>")).unwrap();
    log.append_batch((0..100).map(|key| NewRecord::keyed(key.to_string(), "other"))).unwrap();
    store.close().unwrap();
    drop(log);
    assert!(is_stored());
    let (log, _store) = open();
    log.append(NewRecord::tombstone("ada")).unwrap();
    eventually("the value is erased", || log.history("ada").count() == 1 && !is_stored());
    assert_eq!(log.scan("").count(), 100);
}
