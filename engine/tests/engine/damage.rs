//! Whatever is damaged, a refused start deletes nothing, and no repair or accepted loss removes a record from the data directory.
//! Where the files with the records are intact, all of them are served again.
//!
//! A seed draws the store's history and the place of the damage. `JANGBU_DAMAGE_SEEDS=N` runs more seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jangbu_engine::inspect::{Repair, Store, repair};
use jangbu_engine::{CleanRules, Engine, Error, Index, LogId, Offset, Options, PartitionLog, Term};
use kafka_protocol::records::Compression;
use proptest::prelude::{Rng, RngExt};
use proptest::test_runner::{RngAlgorithm, TestRng};
use rustix::fs::{FallocateFlags, fallocate};

use crate::fixture::{append, batch_entry, drop_dead, log, open, payload_files, reclaim, small};
use crate::keyed::{Read, batch, entry, read_all, records_of};

const PLAIN: u32 = 1;
const TRIMMED: u32 = 2;
const COMPACTED: u32 = 3;
const LOGS: [u32; 3] = [PLAIN, TRIMMED, COMPACTED];
const LABEL_BYTES: usize = 12;

pub(crate) type Files = BTreeMap<PathBuf, Vec<u8>>;

fn options(accept_loss: bool) -> Options {
    Options { accept_loss, bucket_bytes_max: 256 << 10, ..small() }
}

fn start(dir: &Path, accept_loss: bool) -> Result<Engine, Error> {
    Engine::open(dir, options(accept_loss), Arc::new(|_: &Error| ()))
}

pub(crate) fn seeds() -> std::ops::Range<u8> {
    0..std::env::var("JANGBU_DAMAGE_SEEDS").map_or(1, |seeds| seeds.parse().unwrap())
}

pub(crate) fn rng(seed: u8) -> TestRng {
    TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32])
}

/// All files but RocksDB's info logs and lock, by relative path.
pub(crate) fn files(dir: &Path) -> Files {
    let folders = ["", "payloads", "store", "store/lost"].map(|name| fs::read_dir(dir.join(name)));
    let paths = folders.into_iter().flatten().flatten().map(|file| file.unwrap().path());
    let read =
        |path: PathBuf| Some((path.strip_prefix(dir).ok()?.to_owned(), fs::read(path).ok()?));
    paths.filter_map(read).filter(|(path, _)| !path.to_string_lossy().contains("/LO")).collect()
}

/// The files of a running engine at an instant when none changes. A copy that overlaps a flush is no state that a crash could leave.
pub(crate) fn stable_files(engine: &Engine, dir: &Path) -> Files {
    loop {
        let copy = files(dir);
        if engine.store_stats().unwrap().immutable_memtables == 0 && copy == files(dir) {
            return copy;
        }
    }
}

pub(crate) fn directory(files: &Files) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (path, bytes) in files {
        fs::create_dir_all(dir.path().join(path.parent().unwrap())).unwrap();
        fs::write(dir.path().join(path), bytes).unwrap();
    }
    dir
}

/// The labels of the records of the plain log that occur in any file.
fn labels(files: &Files) -> BTreeSet<String> {
    let of_file = |bytes: &Vec<u8>| {
        let text = String::from_utf8_lossy(bytes);
        let labels = text.match_indices('<').filter_map(|(at, _)| text.get(at..at + LABEL_BYTES));
        let is_label = |label: &&str| label.starts_with("<log-1-") && label.ends_with('>');
        labels.filter(is_label).map(str::to_owned).collect::<Vec<_>>()
    };
    files.values().flat_map(of_file).collect()
}

pub(crate) fn write(engine: &Engine, id: u32, term: u64, bytes: usize) {
    let log = log(engine, id);
    let index = log.state().last.map_or(0, |last| last.index.0 + 1);
    let value = format!("<log-{id}-{index:04}>{}", ".".repeat(bytes)).into_bytes();
    let record = ((index % 5).to_string().into_bytes(), Some(value));
    append(&log, vec![entry(index, term, batch(&[record], 1, Compression::None))]);
}

pub(crate) fn served(engine: &Engine, id: u32) -> Vec<Read> {
    let log = log(engine, id);
    records_of(&read_all(&log, log.state().log_start_offset.0, 1 << 20))
}

pub(crate) fn compact(compacted: &PartitionLog) {
    let until = compacted.state().end_offset;
    let rules = CleanRules {
        until,
        now_ms: 1,
        delete_retention_ms: 1,
        kept: [].into(),
        bytes_max: 1 << 20,
    };
    while !compacted.clean(&rules).unwrap().is_finished {}
}

/// Purges, compacts and relocates, which leaves stale copies.
pub(crate) fn maintain(engine: &Engine, term: u64) {
    let (trimmed, compacted) = (log(engine, TRIMMED), log(engine, COMPACTED));
    let index = Index(trimmed.state().last.unwrap().index.0 - 1);
    trimmed.purge(LogId { term: Term(term), index }).unwrap();
    compact(&compacted);
    compacted.purge(compacted.settled().unwrap().upto).unwrap();
    reclaim(engine, true);
}

/// A stopped store, the same at an earlier time, and what it serves.
struct History {
    files: Files,
    earlier: Files,
    records: [Vec<Read>; 3],
}

fn history(rng: &mut impl Rng) -> History {
    let (dir, mut earlier) = (tempfile::tempdir().unwrap(), Files::new());
    let mut records = Default::default();
    for term in 1..=3 {
        earlier = files(dir.path());
        let engine = open(dir.path(), options(false));
        log(&engine, COMPACTED).set_keyed(true).unwrap();
        for round in 0..8 {
            write(&engine, PLAIN, term, if rng.random_bool(0.2) { 34_000 } else { 500 });
            write(&engine, TRIMMED, term, if rng.random_bool(0.8) { 34_000 } else { 500 });
            write(&engine, COMPACTED, term, 300);
            if round == 4 && term > 1 {
                maintain(&engine, term);
            }
            if rng.random_bool(0.15) {
                drop_dead(&engine);
                engine.flush().unwrap();
            }
        }
        records = LOGS.map(|id| served(&engine, id));
        engine.close().unwrap();
    }
    History { files: files(dir.path()), earlier, records }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Harm {
    Remove,
    Truncate,
    Flip,
    FlipEnd,
    Outdate,
}

/// Whether `part` is in a file's path, or begins the name of an SST file's column family.
pub(crate) fn is_of(part: &str, (path, bytes): (&PathBuf, &Vec<u8>)) -> bool {
    let path = path.to_string_lossy();
    let properties = String::from_utf8_lossy(&bytes[bytes.len().saturating_sub(2500)..]);
    match part.strip_prefix("family ") {
        Some(family) => path.ends_with(".sst") && properties.contains(&format!("name{family}")),
        None => path.contains(part) && !bytes.is_empty(),
    }
}

fn harmed(history: &History, part: &str, harm: Harm, rng: &mut impl Rng) -> Files {
    let mut files = history.files.clone();
    let paths: Vec<_> = history.files.iter().filter(|file| is_of(part, *file)).collect();
    let path = paths[rng.random_range(0..paths.len())].0;
    let bytes = files.get_mut(path).unwrap();
    let at = rng.random_range(0..bytes.len());
    match harm {
        Harm::Remove => files.retain(|other, _| paths.iter().all(|(path, _)| *path != other)),
        Harm::Truncate => bytes.truncate(at),
        Harm::Flip => bytes[at] ^= 4,
        Harm::FlipEnd => *bytes.last_mut().unwrap() ^= 4,
        Harm::Outdate => {
            *bytes = history.earlier.iter().find(|file| is_of(part, *file)).unwrap().1.clone()
        }
    }
    files
}

/// Starts, repairs and accepts the loss as an operator would.
fn recover(before: &Files, repairs_first: bool, case: &str) -> tempfile::TempDir {
    let dir = directory(before);
    if start(dir.path(), false).is_err() {
        let after = files(dir.path());
        let is_kept = |(path, bytes): (_, &Vec<u8>)| {
            after.get(path).is_some_and(|now| now.starts_with(bytes))
        };
        assert!(before.iter().all(is_kept), "{case}: a refused start changed files");
    }
    // RocksDB opens only some SST files at a start, so a later one may be the first to meet the damage.
    if repairs_first || (0..2).any(|_| start(dir.path(), true).is_err()) {
        repair(dir.path()).expect(case);
        assert_eq!(repair(dir.path()).expect(case), Repair::NotNeeded, "{case}");
    }
    start(dir.path(), true).expect(case).close().unwrap();
    let after = labels(&files(dir.path()));
    assert_eq!(labels(before).difference(&after).next(), None, "{case}: a record was deleted");
    dir
}

fn assert_serves(dir: &Path, history: &History, case: &str) {
    let engine = start(dir, false).expect(case);
    for (id, expected) in LOGS.into_iter().zip(&history.records) {
        // Without the purge position, reclaimed batches can pass for lost ones.
        for fault in log(&engine, id).faults().entries {
            assert!(fault.offsets.end.0 <= expected[0].offset, "{case}: log {id} has {fault:?}");
            assert!(log(&engine, id).give_up(&fault).unwrap(), "{case}");
        }
        let found = served(&engine, id);
        // Without its purge position, a log begins where its entries do.
        assert!(found.ends_with(expected), "{case}: log {id} differs");
        assert!(id == TRIMMED || found.len() == expected.len(), "{case}: log {id} grew");
        write(&engine, id, 4, 10);
    }
    let compacted = log(&engine, COMPACTED);
    compacted.set_keyed(true).unwrap();
    while !compacted.build_key_index(compacted.state().end_offset, 1 << 20).unwrap() {}
    assert!(compacted.get(b"0", compacted.state().end_offset).unwrap().is_some(), "{case}");
    engine.close().unwrap();
    assert_eq!(Store::open(dir).unwrap().verify(|_, _| ()).unwrap().problems, [], "{case}");
}

fn for_each_damage(parts: &[&str], check: impl Fn(&History, &Files, Harm, &str)) {
    for seed in seeds() {
        let mut rng = rng(seed);
        let history = history(&mut rng);
        for part in parts {
            let outdate = ["CURRENT", "MANIFEST"].contains(part).then_some(Harm::Outdate);
            for harm in
                [Harm::Remove, Harm::Truncate, Harm::Flip, Harm::FlipEnd].into_iter().chain(outdate)
            {
                let files = harmed(&history, part, harm, &mut rng);
                check(&history, &files, harm, &format!("seed {seed}, {harm:?} {part}"));
            }
        }
    }
}

#[test]
fn every_record_is_served_after_damage_to_files_without_records() {
    let parts = ["CURRENT", "MANIFEST", "family meta", "family default", "family keys"];
    for_each_damage(&parts, |history, files, _, case| {
        assert_serves(recover(files, true, case).path(), history, case);
    });
}

#[test]
fn the_remaining_records_stay_after_damage_to_files_with_records() {
    let parts = [".log", "payloads/", "family bucket", "family compacted"];
    for_each_damage(&parts, |_, files, harm, case| drop(recover(files, harm == Harm::Flip, case)));
}

#[test]
fn payload_files_outlive_their_store() {
    let mut files = history(&mut rng(0)).files;
    files.retain(|path, _| !path.starts_with("store") && !path.ends_with("jangbu-watermark"));
    assert!(matches!(start(directory(&files).path(), false), Err(Error::Lost { .. })));
    assert!(!labels(&files).is_empty());
    recover(&files, false, "no store");
}

/// Four large batches of the plain log, flushed. The first `purged` are purged and overwritten with zeros.
fn large_batches(purged: u64) -> Files {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options(false));
    (0..4).for_each(|_| write(&engine, PLAIN, 1, 40_000));
    if let Some(last) = purged.checked_sub(1) {
        log(&engine, PLAIN).purge(LogId { term: Term(1), index: Index(last) }).unwrap();
    }
    engine.close().unwrap();
    drop(open(dir.path(), options(false)));
    let file = &payload_files(dir.path())[0];
    let mut bytes = fs::read(file).unwrap();
    let dead = bytes.len() / 4 * usize::try_from(purged).unwrap();
    bytes[..dead].fill(0);
    fs::write(file, bytes).unwrap();
    let store = Store::open(dir.path()).unwrap();
    assert_eq!(store.verify(|_, _| ()).unwrap().problems, []);
    store.dump(jangbu_engine::PartitionId(PLAIN), |entry| entry.unwrap().1.is_some()).unwrap();
    files(dir.path())
}

/// A run of 100 batches of the plain log, of which `harm` changes the payload file, after the loss of `meta` and a repair.
fn repaired_run(harm: impl FnOnce(&fs::File)) -> (tempfile::TempDir, PartitionLog) {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options(false));
    append(&log(&engine, PLAIN), (0..100).map(|at| batch_entry(at, 1, 1, 1000)).collect());
    engine.close().unwrap();
    drop(open(dir.path(), options(false)));
    let mut files = files(dir.path());
    files.retain(|path, bytes| !is_of("family meta", (path, bytes)));
    let dir = directory(&files);
    harm(&fs::File::options().write(true).open(&payload_files(dir.path())[0]).unwrap());
    repair(dir.path()).unwrap();
    let log = log(&start(dir.path(), true).unwrap(), PLAIN);
    (dir, log)
}

#[test]
fn a_repair_tells_the_swept_part_of_a_run_from_a_zeroed_block() {
    // Erasure frees every byte, and other sweeps whole blocks.
    for unit in [1, 4096] {
        let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let (_dir, log) =
            repaired_run(|file| fallocate(file, mode, 0, (56 + 49 * 1065) / unit * unit).unwrap());
        assert_eq!(log.faults().entries, [], "{unit}");
        assert!((46..=49).contains(&log.state().log_start_offset.0), "{:?}", log.state());
        assert_eq!(log.read(Offset(49), Offset(100), usize::MAX).unwrap().len(), 51);
    }
    let (_dir, log) = repaired_run(|file| file.write_all_at(&[0; 4096], 12 * 4096).unwrap());
    assert_eq!(log.read(Offset(0), Offset(40), usize::MAX).unwrap().len(), 40);
}

#[test]
fn large_batches_are_served_without_their_rows_unless_they_were_punched_out() {
    for part in ["family meta", "family bucket"] {
        let mut files = large_batches(2);
        files.retain(|path, bytes| !is_of(part, (path, bytes)));
        let dir = recover(&files, true, part);
        let engine = start(dir.path(), false).unwrap();
        assert_eq!(log(&engine, PLAIN).state().log_start_offset, Offset(2), "{part}");
        assert_eq!(served(&engine, PLAIN).len(), 2, "{part}");
        let copy = fs::read(engine.quarantine(jangbu_engine::PartitionId(PLAIN)).unwrap()).unwrap();
        assert_eq!(labels(&[(PathBuf::new(), copy)].into()).len(), 2);
    }
}

#[test]
fn what_a_crash_leaves_is_removed_and_not_set_aside() {
    let mut left = large_batches(0);
    let sst_file = left.iter().find(|file| is_of("family bucket", *file)).unwrap().1.clone();
    let strays = ["store/000900.sst", "payloads/bucket-08-0000000900"];
    left.extend(strays.map(|path| (path.into(), sst_file.clone())));
    let dir = directory(&left);
    assert_eq!(repair(dir.path()).unwrap(), Repair::NotNeeded);
    assert!(files(dir.path()) == left, "a repair that is not needed changes nothing");
    start(dir.path(), true).unwrap().close().unwrap();
    for path in strays.into_iter().chain(["store/lost"]) {
        assert!(!dir.path().join(path).exists(), "{path}");
    }
}
