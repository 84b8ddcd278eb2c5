//! A start can be interrupted anywhere and any number of times. Attempts do not add up on the disk, and bring no deleted row back.
//!
//! `JANGBU_DAMAGE_SEEDS=N` runs more seeds.

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};

use fail::FailScenario;
use jangbu_engine::inspect::{Store, repair};
use jangbu_engine::{
    Engine, Entry, Error, Index, KeyRecord, Offset, Options, PartitionId, PartitionLog,
    RetentionClass,
};
use kafka_protocol::records::Compression;
use proptest::prelude::RngExt;
use proptest::test_runner::{RngAlgorithm, TestRng};
use tempfile::TempDir;

use crate::fixture::{PowerCut, append, batch_entry, durable, log, open, small};
use crate::keyed::{batch, entry};

const KEYS: u32 = 50;

fn options() -> Options {
    // No checkpoint, so that the journal holds several memtables of each column family.
    Options { bucket_bytes_max: 1 << 30, memtables_bytes_max: 64 << 20, ..small() }
}

fn logs(engine: &Engine) -> [PartitionLog; 2] {
    [(1, -1), (2, 1)]
        .map(|(id, ms)| engine.log(PartitionId(id), RetentionClass::from_retention_ms(ms)).unwrap())
}

fn contents(engine: &Engine) -> Vec<(Vec<Entry>, Vec<Option<KeyRecord>>)> {
    let of = |log: PartitionLog| {
        let end = log.state().end_offset;
        let keys = (0..KEYS).map(|key| log.get(key.to_string().as_bytes(), end).unwrap());
        (log.read(Offset(0), end, usize::MAX).unwrap(), keys.collect())
    };
    logs(engine).map(of).into()
}

fn copy(dir: &Path) -> TempDir {
    PowerCut::keep_wal(dir).keep_frames(dir)
}

/// Appends and truncates, so that replaying a flushed change without the later ones would show.
fn write(engine: &Engine, seed: u8) {
    let mut rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
    let logs = logs(engine);
    logs.iter().for_each(|log| log.set_keyed(true).unwrap());
    for term in 1..1200 {
        let log = &logs[usize::from(rng.random_bool(0.3))];
        let next = log.state().last.map_or(0, |last| last.index.0 + 1);
        if next > 40 && rng.random_bool(0.02) {
            log.truncate_after(Some(Index(next - rng.random_range(2..40)))).unwrap();
            continue;
        }
        let record = (
            rng.random_range(0..KEYS).to_string().into_bytes(),
            Some(vec![seed; rng.random_range(0..7000)]),
        );
        append(log, vec![entry(next, term, batch(&[record], 1, Compression::None))]);
    }
    engine.set_node_value("barrier", b"").unwrap();
    while engine.store_stats().unwrap().immutable_memtables > 0 {
        std::thread::yield_now();
    }
}

#[test]
fn a_start_that_is_interrupted_after_any_segment_loses_nothing_and_brings_nothing_back() {
    let _scenario = FailScenario::setup();
    for seed in 0..std::env::var("JANGBU_DAMAGE_SEEDS").map_or(1, |count| count.parse().unwrap()) {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), options());
        write(&engine, seed);
        let (expected, killed) = (contents(&engine), copy(dir.path()));
        let (copies, path) = (Arc::new(Mutex::new(Vec::new())), killed.path().to_owned());
        let kept = Arc::clone(&copies);
        fail::cfg_callback("engine-prune-after-segment", move || {
            kept.lock().unwrap().push(copy(&path))
        })
        .unwrap();
        assert!(contents(&open(killed.path(), options())) == expected, "seed {seed}");
        fail::remove("engine-prune-after-segment");
        let copies = std::mem::take(&mut *copies.lock().unwrap());
        assert!(copies.len() >= 5, "{} interruptions prove little", copies.len());
        for (at, copy) in copies.iter().enumerate() {
            // Every other start prunes nothing more, as that of an earlier release would.
            if at % 2 == 0 {
                fs::remove_file(copy.path().join("jangbu-watermark")).unwrap();
            }
            assert!(
                contents(&open(copy.path(), options())) == expected,
                "seed {seed}, segment {at}"
            );
            assert_eq!(Store::open(copy.path()).unwrap().verify(|_, _| ()).unwrap().problems, []);
        }
    }
}

#[test]
fn the_files_of_earlier_attempts_are_deleted_before_recovery_writes_and_no_second_start_interferes()
{
    let _scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    write(&engine, 0);
    let killed = copy(dir.path());
    let names = [
        "000900.sst",
        "000901.spare",
        "000902.new",
        "OPTIONS-000903.dbtmp",
        "MANIFEST-000904",
        "LOG.old.1",
    ];
    let left = names.map(|name| killed.path().join("store").join(name));
    left.iter().for_each(|path| fs::write(path, b"left").unwrap());
    let (seen, path) = (Arc::new(Mutex::new(None)), killed.path().to_owned());
    let noted = Arc::clone(&seen);
    let look = move || {
        let is_locked =
            matches!(Engine::open(&path, options(), Arc::new(|_| ())), Err(Error::Locked { .. }));
        *noted.lock().unwrap() =
            Some((left.iter().filter(|path| path.exists()).count(), is_locked));
    };
    fail::cfg_callback("engine-prune-after-segment", look).unwrap();
    assert!(contents(&open(killed.path(), options())) == contents(&engine));
    assert_eq!(*seen.lock().unwrap(), Some((0, true)));
}

#[test]
fn a_manifest_without_the_last_flush_of_a_checkpoint_under_load_is_refused_until_it_is_repaired() {
    let (_scenario, dir) = (FailScenario::setup(), tempfile::tempdir().unwrap());
    let engine = open(dir.path(), options());
    let written = log(&engine, 1);
    let write = move || {
        let next = written.state().last.map_or(0, |last| last.index.0 + 1);
        append(&written, vec![batch_entry(next, 1, 1, 100)]);
    };
    write();
    engine.flush().unwrap();
    durable(|done| log(&engine, 1).save_vote("new".into(), done)).unwrap();
    // The bucket's flush, which is the first, then reaches beyond the checkpoint.
    fail::cfg_callback("engine-checkpoint-before-flush", write).unwrap();
    engine.flush().unwrap();
    fail::remove("engine-checkpoint-before-flush");
    let (killed, current) =
        (copy(dir.path()), fs::read_to_string(dir.path().join("store/CURRENT")));
    let manifest = killed.path().join("store").join(current.unwrap().trim());
    let bytes = fs::read(&manifest).unwrap();
    fs::write(&manifest, &bytes[..bytes.len() - 40]).unwrap();
    let vote = |accept_loss| {
        let engine =
            Engine::open(killed.path(), Options { accept_loss, ..options() }, Arc::new(|_| ()))?;
        Ok(log(&engine, 1).vote())
    };
    let refused = vote(false);
    assert!(matches!(refused, Err(Error::Damaged { .. })), "{refused:?}");
    repair(killed.path()).unwrap();
    assert_eq!(vote(true).unwrap(), Some("new".into()));
}
