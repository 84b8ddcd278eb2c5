//! SST files, buckets and their memory follow the data that is stored, not the number of flushes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use jangbu_engine::{Engine, Error, Index, Options, PayloadPart};

use crate::fixture::{append, batch_entry, drop_dead, indexes, log, open, reclaim};

const LOGS: u32 = 3;

fn options() -> Options {
    Options { cache_bytes_max: 0, spare_buckets: false, ..Options::default() }
}

fn open_within(dir: &Path, descriptors: usize) -> Engine {
    open(dir, Options { descriptors_max: Some(descriptors), ..options() })
}

/// Appends one small entry to each log for each index, and calls `then` after each round.
fn trickle(engine: &Engine, indexes: std::ops::Range<u64>, then: impl Fn(&Engine)) {
    for index in indexes {
        (0..LOGS).for_each(|id| append(&log(engine, id), vec![batch_entry(index, 1, 1, 100)]));
        then(engine);
    }
}

fn flush(engine: &Engine) {
    engine.flush().unwrap();
}

/// What a node does at each pass.
fn maintain(engine: &Engine) {
    reclaim(engine, false);
    engine.merge_small_files().unwrap();
}

fn sst_files(engine: &Engine, family: &str) -> u64 {
    let levels = engine.store_stats().unwrap().levels;
    levels.iter().filter(|level| level.family == family).map(|level| level.files).sum()
}

fn sst_paths(dir: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(dir.join("store")).unwrap().map(|file| file.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "sst")).collect()
}

/// Descriptors of this process that refer to something in `dir`.
fn open_files(dir: &Path) -> usize {
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap();
    let targets = descriptors.filter_map(|fd| std::fs::read_link(fd.ok()?.path()).ok());
    targets.filter(|target| target.starts_with(dir)).count()
}

fn assert_whole(engine: &Engine, count: u64) {
    for id in 0..LOGS {
        let all = log(engine, id).entries(Index(0), Index(count), usize::MAX, PayloadPart::Full);
        assert_eq!(indexes(&all.unwrap()), (0..count).collect::<Vec<_>>(), "log {id}");
    }
}

#[test]
fn idle_periods_after_small_writes_leave_no_sst_files() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    trickle(&engine, 0..30, |engine| engine.release_memory().unwrap());
    flush(&engine);
    assert_eq!(sst_files(&engine, "buckets"), 1);
}

#[test]
fn a_bucket_with_many_small_sst_files_is_rewritten() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    trickle(&engine, 0..60, |engine| {
        flush(engine);
        maintain(engine);
        assert!(sst_files(engine, "buckets") <= 17 + 3, "and one for each of three rewrites");
    });
    assert_eq!(engine.stats().buckets, 2, "one for appends and one for relocated entries");
    engine.close().unwrap();
    assert_whole(&open(dir.path(), options()), 60);
}

#[test]
fn many_small_buckets_hold_no_memory_and_are_merged() {
    let dir = tempfile::tempdir().unwrap();
    // This budget closes a bucket at four SST files.
    let engine = open_within(dir.path(), 0);
    trickle(&engine, 0..80, |engine| {
        flush(engine);
        drop_dead(engine);
    });
    assert_eq!(engine.stats().buckets, 20);
    assert!(engine.store_stats().unwrap().memtable_bytes < 1 << 20);
    maintain(&engine);
    assert_eq!(engine.stats().buckets, 1);
    assert_whole(&engine, 80);
}

#[test]
fn a_store_with_more_sst_files_than_descriptors_is_read_within_the_budget() {
    const BUDGET: usize = 48;
    let dir = tempfile::tempdir().unwrap();
    let engine = open_within(dir.path(), 800);
    trickle(&engine, 0..120, flush);
    assert_eq!(sst_files(&engine, "buckets"), 120);
    engine.close().unwrap();
    let engine = open_within(dir.path(), BUDGET);
    assert!(sst_files(&engine, "buckets") <= 10, "{}", sst_files(&engine, "buckets"));
    assert_whole(&engine, 120);
    trickle(&engine, 120..200, |engine| {
        flush(engine);
        drop_dead(engine);
    });
    assert_whole(&engine, 200);
    assert!(sst_paths(dir.path()).len() > engine.descriptors());
    assert!(open_files(dir.path()) <= engine.descriptors(), "{}", open_files(dir.path()));
}

#[test]
fn a_missing_sst_file_is_noticed_at_the_start_among_many() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    trickle(&engine, 0..40, flush);
    engine.close().unwrap();
    // Opening once more removes the SST files that compactions have replaced.
    open(dir.path(), options()).close().unwrap();
    let mut sst_files = sst_paths(dir.path());
    sst_files.sort();
    // The newest are of other families, which a start may compact away.
    sst_files.truncate(35);
    let aside = dir.path().join("aside");
    for sst_file in sst_files.iter().step_by(10) {
        std::fs::rename(sst_file, &aside).unwrap();
        let opened = Engine::open(dir.path(), options(), Arc::new(|_| ()));
        assert!(matches!(opened, Err(Error::Damaged { .. })), "{} is missing", sst_file.display());
        std::fs::rename(&aside, sst_file).unwrap();
    }
}

#[test]
fn sst_files_whose_keys_only_grow_are_merged() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    for number in 0..100 {
        engine.set_node_value(&format!("value-{number:03}"), b"v").unwrap();
        flush(&engine);
        engine.merge_small_files().unwrap();
    }
    assert!(sst_files(&engine, "meta") < 25, "{}", sst_files(&engine, "meta"));
    assert_eq!(engine.node_value("value-000").unwrap().as_deref(), Some(&b"v"[..]));
}
