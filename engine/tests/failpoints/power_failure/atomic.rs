//! A power failure during any sync keeps all or nothing of an embedded store's atomic append, and all that was acknowledged.
//!
//! The writer is held until more is queued than one write group takes, so that a group would end within an append.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use fail::FailScenario;
use jangbu_engine::embedded::{Log, LogOptions, NewRecord, Store};
use proptest::prelude::{Rng, RngExt};
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::{Durable, SYNCING, after_power_failure, watch};
use crate::embedded::accepts;
use crate::fixture::payload_files;

const NAMES: [&str; 3] = ["state", "outbox", "audit"];

/// The directories that power failures have left, each with the number of appends that were acknowledged by then.
struct Cuts {
    dir: PathBuf,
    log: Log,
    durable: Arc<Mutex<Durable>>,
    /// The synced size of each payload file.
    payloads: BTreeMap<PathBuf, u64>,
    rng: TestRng,
    left: Vec<(tempfile::TempDir, u64)>,
}

impl Cuts {
    fn note_payloads(&mut self) {
        let size = |path: PathBuf| (path.clone(), path.metadata().unwrap().len());
        self.payloads = payload_files(&self.dir).into_iter().map(size).collect();
    }

    fn cut(&mut self, tears_frame: bool) {
        // In this order, because the other log thread goes on.
        let (acknowledged, mark) = (self.log.end(), fs::read(self.dir.join("jangbu-watermark")));
        let durable = self.durable.lock().unwrap().clone();
        let copy = after_power_failure(&self.dir, &durable, &mut self.rng);
        fs::write(copy.path().join("jangbu-watermark"), mark.unwrap()).unwrap();
        for (path, synced) in self.payloads.iter().filter(|_| tears_frame) {
            let path = copy.path().join(path.strip_prefix(&self.dir).unwrap());
            let file = fs::File::options().write(true).open(path).unwrap();
            file.set_len(self.rng.random_range(*synced..=file.metadata().unwrap().len())).unwrap();
        }
        self.left.push((copy, acknowledged));
    }
}

fn logs(store: &Store) -> [Log; 3] {
    // Of two retention classes, so that an append takes two buckets, and two frames if it is large.
    let limited = LogOptions::new().retention_bytes(1 << 40);
    let options = |name| if name == "outbox" { limited } else { LogOptions::new() };
    NAMES.map(|name| store.log_with(name, options(name)).unwrap())
}

/// Returns how many appends the store has.
fn check(dir: &Path, acknowledged: u64, value: &[u8]) -> u64 {
    let logs = logs(&Store::open(dir).unwrap());
    let end = logs[0].end();
    assert_eq!(logs.each_ref().map(Log::end), [end; 3], "an append is torn");
    assert!(end >= acknowledged, "{end} of {acknowledged} appends");
    for log in &logs {
        assert_eq!(
            log.read(0).filter(|it| it.as_ref().unwrap().value() == value).count() as u64,
            end
        );
        assert_eq!(log.get("key").unwrap().unwrap().version(), end - 1);
    }
    end
}

fn run(seed: u8, count: u64, value_bytes: usize) {
    let _scenario = FailScenario::setup();
    let (dir, mut rng) =
        (tempfile::tempdir().unwrap(), TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]));
    let (store, mut value) = (Store::open(&dir).unwrap(), vec![0; value_bytes]);
    rng.fill_bytes(&mut value);
    let (durable, logs) = (watch(dir.path(), None), logs(&store));
    let append = || {
        let add = |batch: jangbu_engine::embedded::Batch, log| {
            batch.append(log, [NewRecord::keyed("key", &value)])
        };
        logs.iter().fold(store.batch(), add).commit_async()
    };
    append().wait().unwrap();
    let bytes = logs[2].size_bytes().unwrap();
    let (log, payloads, left) = (logs[0].clone(), BTreeMap::new(), Vec::new());
    let cuts = Cuts { dir: dir.path().to_owned(), log, durable, payloads, rng, left };
    let cuts = Arc::new(Mutex::new(cuts));
    cuts.lock().unwrap().note_payloads();
    let on = |point: &str, act: fn(&mut Cuts)| {
        let cuts = Arc::clone(&cuts);
        fail::cfg_callback(point, move || act(&mut cuts.lock().unwrap())).unwrap();
    };
    on(SYNCING, |cuts| [false; 2].into_iter().for_each(|tears| cuts.cut(tears)));
    on("engine-frame-before-sync", |cuts| {
        [false, true].into_iter().for_each(|tears| cuts.cut(tears))
    });
    on("engine-frame-after-sync", Cuts::note_payloads);
    fail::cfg("engine-write-before", "pause").unwrap();
    let commits: Vec<_> = (0..count).map(|_| append()).collect();
    let are_queued = accepts(&logs[2], (count + 1) * bytes);
    fail::remove("engine-write-before");
    let are_stored = commits.into_iter().all(|commit| commit.wait().is_ok());
    let left = std::mem::take(&mut cuts.lock().unwrap().left);
    fail::list().into_iter().for_each(|(name, _)| fail::remove(name));
    assert!(are_queued && are_stored);
    store.close().unwrap();
    let ends: Vec<_> =
        left.iter().map(|(copy, acked)| check(copy.path(), *acked, &value)).collect();
    assert!(
        ends.iter().any(|end| (2..=count).contains(end)),
        "no cut fell between groups: {ends:?}"
    );
}

fn seeds() -> std::ops::Range<u8> {
    0..std::env::var("JANGBU_DAMAGE_SEEDS").map_or(2, |count| count.parse().unwrap())
}

#[test]
fn an_atomic_append_in_the_journal_survives_a_power_cut_whole_or_not_at_all() {
    seeds().for_each(|seed| run(seed, 1500, 20));
}

#[test]
fn an_atomic_append_in_payload_files_survives_a_power_cut_whole_or_not_at_all() {
    seeds().for_each(|seed| run(seed, 10, 300_000));
}
