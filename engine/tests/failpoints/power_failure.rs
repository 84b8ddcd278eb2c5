//! A crash model of the journal. A power failure keeps each sector as of its file's last sync or as it is now, and likewise each
//! file size and the names in the directory. The store must then open with all that was acknowledged, and without a gap.
//!
//! `JANGBU_DAMAGE_SEEDS=N` runs more seeds.

mod atomic;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use fail::FailScenario;
use jangbu_engine::inspect::Store;
use jangbu_engine::{Engine, Offset, Options, PartitionId, PartitionLog, RetentionClass};
use proptest::prelude::{Rng, RngExt};
use proptest::test_runner::{RngAlgorithm, TestRng};

use crate::fixture::{PowerCut, append, batch_entry, indexes, log, open, segments, small};

const SECTOR_BYTES: usize = 512;
const SEGMENTS_MAX: u64 = 200;
const SYNCING: &str = "model-journal-syncing";

/// What the disk has of the journal for certain.
#[derive(Default, Clone)]
struct Durable {
    /// By inode.
    contents: BTreeMap<u64, Vec<u8>>,
    names: Vec<PathBuf>,
}

/// A sync that the model ignores, as if the engine had left it out.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Omission {
    Directory,
    ClosedSegments,
    All,
}

fn options() -> Options {
    Options { bucket_bytes_max: 1 << 30, ..small() }
}

fn read(path: &Path) -> (u64, Vec<u8>) {
    (path.metadata().unwrap().ino(), fs::read(path).unwrap())
}

/// Follows the syncs of the engine that has just been opened in `dir`. Each passes the fail point [`SYNCING`] before it counts.
fn watch(dir: &Path, omission: Option<Omission>) -> Arc<Mutex<Durable>> {
    let names = segments(dir);
    let contents = names.iter().map(|path| read(path)).collect();
    let durable = Arc::new(Mutex::new(Durable { contents, names }));
    for number in 0..SEGMENTS_MAX {
        let (durable, dir) = (Arc::clone(&durable), dir.to_owned());
        let synced = move || {
            fail::eval(SYNCING, |_| ());
            let path = dir.join(format!("store/{number:06}.log"));
            let is_closed = segments(&dir).last() != Some(&path);
            if omission != Some(Omission::All)
                && !(is_closed && omission == Some(Omission::ClosedSegments))
            {
                durable.lock().unwrap().contents.extend([read(&path)]);
            }
        };
        fail::cfg_callback(format!("engine-journal-synced-{number}"), synced).unwrap();
    }
    let (shared, dir) = (Arc::clone(&durable), dir.to_owned());
    let synced = move || {
        if omission != Some(Omission::Directory) {
            shared.lock().unwrap().names = segments(&dir);
        }
    };
    fail::cfg_callback("engine-journal-synced-directory", synced).unwrap();
    durable
}

/// What a power failure may leave of `dir`, in which nothing changes now.
fn after_power_failure(dir: &Path, durable: &Durable, rng: &mut impl Rng) -> tempfile::TempDir {
    let copy = PowerCut::keep_wal(dir).keep_frames(dir);
    let kept = [0.0, 0.5, 0.999][rng.random_range(0..3)];
    for path in segments(dir) {
        let (inode, mut bytes) = read(&path);
        let old = durable.contents.get(&inode).map_or(&[][..], Vec::as_slice);
        if !rng.random_bool(kept) {
            bytes.truncate(old.len());
        }
        for (at, sector) in bytes.chunks_mut(SECTOR_BYTES).enumerate() {
            if !rng.random_bool(kept) {
                // A spare is synced before it is used, and a new block reads as zeros.
                let unknown = [if rng.random() { 0xff } else { 0 }; SECTOR_BYTES];
                let old = old.chunks(SECTOR_BYTES).nth(at).unwrap_or(&unknown);
                sector.copy_from_slice(&old[..sector.len()]);
            }
        }
        let target = copy.path().join(path.strip_prefix(dir).unwrap());
        match durable.names.contains(&path) || rng.random_bool(kept) {
            true => fs::write(target, bytes).unwrap(),
            false if target.exists() => fs::remove_file(target).unwrap(),
            false => {}
        }
    }
    copy
}

fn logs(engine: &Engine) -> [PartitionLog; 2] {
    [log(engine, 1), engine.log(PartitionId(2), RetentionClass::from_retention_ms(1)).unwrap()]
}

/// Appends `count` batches to random logs, and counts them in `ends`.
fn write(engine: &Engine, ends: &mut [u64; 2], count: usize, bytes_max: usize, rng: &mut impl Rng) {
    for _ in 0..count {
        let at = rng.random_range(0..2);
        let entry = batch_entry(ends[at], 1, 1, rng.random_range(10..bytes_max));
        append(&logs(engine)[at], vec![entry]);
        ends[at] += 1;
    }
}

fn check(dir: &Path, acknowledged: [u64; 2]) -> Result<(), String> {
    let engine = Engine::open(dir, options(), Arc::new(|_| ())).map_err(|it| it.to_string())?;
    for (log, acknowledged) in logs(&engine).iter().zip(acknowledged) {
        let read = log.read(Offset(0), log.state().end_offset, usize::MAX);
        let found = indexes(&read.map_err(|error| error.to_string())?);
        let end = log.state().end_offset.0.unsigned_abs();
        if end < acknowledged || found != Vec::from_iter(0..end) {
            return Err(format!("{} of {acknowledged} entries, up to {end}", found.len()));
        }
    }
    engine.close().unwrap();
    let problems = Store::open(dir).unwrap().verify(|_, _| ()).unwrap().problems;
    if problems.is_empty() { Ok(()) } else { Err(format!("{problems:?}")) }
}

fn wait_for_flushes(engine: &Engine) {
    while engine.store_stats().unwrap().immutable_memtables > 0 {
        std::thread::yield_now();
    }
}

/// Synced appends, and then more unsynced ones than a memtable holds.
fn run(seed: u8, omission: Option<Omission>) -> Result<(), String> {
    let _scenario = FailScenario::setup();
    let mut rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let (durable, mut ends) = (watch(dir.path(), omission), [0; 2]);
    // A relaxed append is completed before its sync, which one of a later segment then has to include.
    for is_relaxed in [false, true, false] {
        logs(&engine).iter().for_each(|log| log.set_relaxed(is_relaxed));
        write(&engine, &mut ends, if is_relaxed { 150 } else { 30 }, 8000, &mut rng);
    }
    write(&engine, &mut ends, usize::from(seed % 4), 100_000, &mut rng);
    engine.set_node_value("barrier", b"").unwrap();
    let acknowledged = ends;
    fail::cfg("engine-sync-before", "pause").unwrap();
    logs(&engine).iter().for_each(|log| log.set_relaxed(true));
    write(&engine, &mut ends, 600, 8000, &mut rng);
    wait_for_flushes(&engine);
    let durable = durable.lock().unwrap().clone();
    let result = (0..4).map(|_| after_power_failure(dir.path(), &durable, &mut rng));
    let copies: Vec<_> = result.collect();
    fail::remove("engine-sync-before");
    engine.close().unwrap();
    fail::list().into_iter().for_each(|(name, _)| fail::remove(name));
    copies.iter().try_for_each(|copy| check(copy.path(), acknowledged))
}

#[test]
fn torn_and_reordered_sectors_lose_nothing_that_was_acknowledged() {
    let seeds = std::env::var("JANGBU_DAMAGE_SEEDS").map_or(4, |count| count.parse().unwrap());
    for seed in 0..seeds {
        assert_eq!(run(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_model_catches_a_missing_sync() {
    for omission in [Omission::Directory, Omission::ClosedSegments, Omission::All] {
        assert!((0..20).any(|seed| run(seed, Some(omission)).is_err()), "{omission:?}");
    }
}

#[test]
fn a_crash_between_the_flushes_of_a_checkpoint_loses_nothing() {
    for step in ["before-flush", "between-flushes", "after-flush", "before-release"] {
        let _scenario = FailScenario::setup();
        let mut rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[0; 32]);
        let (dir, mut ends) = (tempfile::tempdir().unwrap(), [0; 2]);
        let engine = open(dir.path(), options());
        write(&engine, &mut ends, 100, 8000, &mut rng);
        // Replay brings these entries back, and must remove them again.
        log(&engine, 1).truncate_after(Some(jangbu_engine::Index(9))).unwrap();
        ends[0] = 10;
        write(&engine, &mut ends, 10, 60_000, &mut rng);
        fail::cfg(format!("engine-checkpoint-{step}"), "return").unwrap();
        engine.flush().unwrap_err();
        fail::remove(format!("engine-checkpoint-{step}"));
        let copy = PowerCut::keep_wal(dir.path()).keep_frames(dir.path());
        assert_eq!(check(copy.path(), ends), Ok(()), "{step}");
        assert_eq!(
            log(&open(copy.path(), options()), 1).state().end_offset.0.unsigned_abs(),
            ends[0]
        );
    }
}
