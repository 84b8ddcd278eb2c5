//! A store stays with its directory when that is moved, and takes no remains of a store for a new one.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use jangbu_engine::embedded::{self, Store, StoreOptions};
use jangbu_engine::{Engine, Error};
use proptest::prelude::Rng;

use crate::damage::{files, rng};
use crate::fixture::{payload_files, small};

fn open(dir: &Path, accepts_loss: bool) -> embedded::Result<Store> {
    Store::open_with(dir, StoreOptions::new().memory_bytes(16 << 20).accept_loss(accepts_loss))
}

/// A value that goes to a payload file.
fn large(seed: u8) -> Vec<u8> {
    let mut value = vec![0; 200_000];
    rng(seed).fill_bytes(&mut value);
    value
}

#[cfg(target_os = "linux")]
#[test]
fn a_moved_store_loses_nothing_and_leaves_the_one_at_its_old_path_alone() {
    let home = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| home.path().join(name));
    let store = open(&old, false).unwrap();
    let log = store.log("events").unwrap();
    log.append(large(0)).unwrap();
    fs::rename(&old, &new).unwrap();
    open(&old, false).unwrap().close().unwrap();
    let other = files(&old);
    for seed in 1..4 {
        log.append(large(seed)).unwrap();
        store.flush().unwrap();
    }
    assert!(matches!(open(&new, false), Err(embedded::Error::Locked(dir)) if dir.ends_with("new")));
    store.close().unwrap();
    assert!(files(&old) == other, "the store has written to its old path");
    let log = open(&new, false).unwrap().log("events").unwrap();
    let values = log.read(0).map(|record| record.unwrap().value().to_vec());
    assert!(values.eq((0..4).map(large)));
    let has_handle = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).contains("/proc/self");
    assert!(!files(&new).values().any(has_handle));
}

#[test]
fn a_missing_payload_file_fails_the_append_and_is_not_created_again() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), false).unwrap();
    let log = store.log("events").unwrap();
    log.append(large(0)).unwrap();
    let payloads = || fs::read_dir(dir.path().join("payloads")).unwrap().flatten();
    payloads().for_each(|file| fs::remove_file(file.path()).unwrap());
    assert!(log.append(large(1)).is_err());
    let cause = store.close().unwrap_err().to_string();
    assert!(cause.contains("is missing") && !cause.contains("/proc/"), "{cause}");
    assert_eq!(payloads().count(), 0);
}

#[test]
fn an_interrupted_copy_with_any_file_of_a_store_is_refused() {
    let start = |dir: &Path| Engine::open(dir, small(), Arc::new(|_| ()));
    let original = tempfile::tempdir().unwrap();
    let engine = start(original.path()).unwrap();
    engine.set_node_value("node.id", b"1").unwrap();
    engine.close().unwrap();
    for name in ["jangbu-format", "jangbu-identity", "jangbu-watermark"] {
        let copy = tempfile::tempdir().unwrap();
        fs::copy(original.path().join(name), copy.path().join(name)).unwrap();
        for _ in 0..2 {
            let refusal = start(copy.path()).unwrap_err();
            assert!(matches!(&refusal, Error::Lost { dir, .. } if dir == copy.path()), "{name}");
        }
    }
}

#[test]
fn an_embedded_store_of_which_only_the_mark_is_left_reuses_no_offset() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("jangbu-embedded"), "").unwrap();
    assert!(matches!(open(dir.path(), false), Err(embedded::Error::Damaged(_))));
    assert!(open(dir.path(), true).unwrap().log("events").unwrap().append("new").unwrap() > 0);
    let new = tempfile::tempdir().unwrap();
    assert_eq!(open(new.path(), true).unwrap().log("events").unwrap().append("new").unwrap(), 0);
}

#[test]
fn a_log_that_was_created_in_the_lost_end_of_the_journal_reuses_no_offset() {
    for is_repaired in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path(), false).unwrap();
        store.log("first").unwrap().append("<mark>").unwrap();
        let lost = store.log("late").unwrap().append("lost").unwrap();
        store.close().unwrap();
        for (path, mut bytes) in files(dir.path()) {
            let Some(at) = bytes.windows(6).position(|found| found == b"<mark>") else { continue };
            bytes.truncate(at);
            fs::write(dir.path().join(path), bytes).unwrap();
        }
        if is_repaired {
            jangbu_engine::inspect::repair(dir.path()).unwrap();
        }
        drop(open(dir.path(), true).unwrap());
        let late = || open(dir.path(), false).unwrap().log("late").unwrap();
        let offset = late().append("new").unwrap();
        assert!(offset > lost, "{is_repaired}");
        assert_eq!(late().read(offset).next().unwrap().unwrap().value(), b"new");
    }
}

#[test]
fn a_repair_without_a_store_does_not_advise_a_repair() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path(), false).unwrap().close().unwrap();
    fs::remove_dir_all(dir.path().join("store")).unwrap();
    let refusal = jangbu_engine::inspect::repair(dir.path()).unwrap_err().to_string();
    assert!(refusal.contains("restore a backup") && !refusal.contains("inspect"), "{refusal}");
}

#[test]
fn a_repair_leaves_a_truncated_payload_file_short_in_a_copy_that_shares_it() {
    let [dir, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let store = open(dir.path(), false).unwrap();
    for seed in 0..3 {
        store.log("events").unwrap().append(large(seed)).unwrap();
        store.flush().unwrap();
    }
    store.close().unwrap();
    let (file, link) = (payload_files(dir.path()).remove(0), copy.path().join("link"));
    fs::hard_link(&file, &link).unwrap();
    fs::File::options().write(true).open(&file).unwrap().set_len(300_000).unwrap();
    let before = fs::read(&link).unwrap();
    jangbu_engine::inspect::repair(dir.path()).unwrap();
    assert!(fs::read(&link).unwrap() == before, "the repair has changed the copy");
    let repaired = fs::read(&file).unwrap();
    assert!(repaired.len() > 600_000 && repaired.starts_with(&before));
}
