//! Reclamation bounds the disk use and erases deleted records, and never touches a retained one.
//!
//! Keys and values are random, so compression leaves them readable in the files.

use std::collections::{BTreeMap, HashSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jangbu_engine::{
    CleanRules, Engine, Index, LogId, NewEntry, Offset, Options, PartitionId, PartitionLog,
    ReclaimRules, RetentionClass, Term, clock, inspect,
};
use kafka_protocol::records::Compression;
use proptest::prelude::*;

use crate::fixture::{append, append_lazily, batch_entry, log, open, payload_files, small};
use crate::keyed::{self, Read};

const NEVER: Duration = Duration::MAX;
/// Records in each batch.
const RECORDS: i64 = 3;
const LOGS: u32 = 5;
/// Logs from this one on are compacted.
const COMPACTED: u32 = 3;

fn options() -> Options {
    Options { bucket_bytes_max: 1 << 20, memtables_bytes_max: 2 << 20, ..small() }
}

fn random(seed: u64, bytes: usize) -> Vec<u8> {
    let word =
        |at: u64| twox_hash::XxHash3_64::oneshot_with_seed(seed, &at.to_be_bytes()).to_be_bytes();
    (0..).flat_map(word).map(|byte| byte | 1).take(bytes).collect()
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let store = std::fs::read_dir(dir.join("store")).unwrap().map(|file| file.unwrap().path());
    store.chain(payload_files(dir)).collect()
}

fn allocated(files: &[PathBuf]) -> u64 {
    files.iter().map(|file| file.metadata().map_or(0, |file| file.blocks() * 512)).sum()
}

/// Eight bytes that identify a key or value, beyond the prefix that neighboring keys share.
fn needle(bytes: &[u8]) -> [u8; 8] {
    bytes[8..16].try_into().unwrap()
}

fn files_with(dir: &Path, needles: &HashSet<[u8; 8]>) -> Vec<PathBuf> {
    let start = |bytes: &[u8]| usize::from(u16::from_be_bytes([bytes[0], bytes[1]]));
    let mut starts = vec![false; 1 << 16];
    needles.iter().for_each(|needle| starts[start(needle)] = true);
    let mut files = files(dir);
    files.retain(|file| {
        let bytes = std::fs::read(file).unwrap_or_default();
        bytes.windows(8).any(|at| starts[start(at)] && needles.contains(at))
    });
    files
}

fn step(engine: &Engine, pressed: bool, deadline: Duration, free_bytes: u64) -> bool {
    for (id, index) in engine.forgettable(pressed).unwrap().into_iter().chain(engine.erasable()) {
        log(engine, id.0).purge(LogId { term: Term(1), index }).unwrap();
    }
    let (room, last_stable) = (&|| free_bytes, &|_| Offset(i64::MAX));
    engine.reclaim(&ReclaimRules { pressed, erase_deadline: deadline, room, last_stable }).unwrap()
}

fn reclaim(engine: &Engine, pressed: bool, free_bytes: u64) {
    assert!((0..1000).any(|_| !step(engine, pressed, NEVER, free_bytes)), "reclamation ends");
}

fn erase(engine: &Engine) {
    let now_ms = clock::now_ms().cast_unsigned();
    let is_erased = |_| {
        step(engine, false, Duration::ZERO, u64::MAX);
        engine.disk_usage().erased_before_ms > now_ms
    };
    assert!((0..100).any(is_erased), "an erasure cycle completes");
}

#[derive(Debug, Clone)]
enum Action {
    /// Rounds of one batch for each of these logs, of these sizes, in shared write groups.
    Write(usize, Vec<(u32, usize)>),
    /// This many batches of this size in one append.
    Run(u32, i64, usize),
    /// Deletes this percentage of a log's records.
    Trim(u32, i64),
    Truncate(u32),
    Delete(u32),
    Clean(u32),
    Restart,
    Reclaim(bool),
    Erase,
}

fn action() -> impl Strategy<Value = Action> {
    let bytes = prop_oneof![60..600_usize, 1_000..7_000_usize, 8_000..90_000_usize];
    prop_oneof![
        6 => (1..40_usize, prop::collection::vec((0..LOGS, bytes), 1..5)).prop_map(|(rounds, logs)| Action::Write(rounds, logs)),
        2 => (0..LOGS, 70..200_i64, 1_000..3_000_usize).prop_map(|(id, count, bytes)| Action::Run(id, count, bytes)),
        3 => (0..LOGS, 1..=100_i64).prop_map(|(id, percent)| Action::Trim(id, percent)),
        2 => (0..LOGS).prop_map(Action::Truncate),
        1 => (0..LOGS).prop_map(Action::Delete),
        2 => (COMPACTED..LOGS).prop_map(Action::Clean),
        1 => Just(Action::Restart),
        2 => any::<bool>().prop_map(Action::Reclaim),
        1 => Just(Action::Erase),
    ]
}

/// An engine and its model.
struct Case {
    engine: Engine,
    dir: tempfile::TempDir,
    retained: BTreeMap<u32, Vec<Read>>,
    written: HashSet<[u8; 8]>,
}

impl Case {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            engine: open(dir.path(), options()),
            dir,
            retained: BTreeMap::new(),
            written: HashSet::new(),
        }
    }

    fn log(&self, id: u32) -> PartitionLog {
        let class = RetentionClass::from_retention_ms(if id.is_multiple_of(3) { 1 } else { -1 });
        let log = self.engine.log(PartitionId(id), class).unwrap();
        log.set_keyed(id >= COMPACTED).unwrap();
        log
    }

    /// Appends `count` batches at once.
    fn write(&mut self, id: u32, count: i64, bytes: usize) {
        let log = self.log(id);
        let end = log.state().end_offset.0;
        append_lazily(
            &log,
            (0..count).map(|at| self.entry(id, end + at * RECORDS, bytes)).collect(),
        );
    }

    /// Appends are only queued, and this write is queued behind them.
    fn await_writes(&self) {
        self.engine.set_node_value("sync", b"").unwrap();
    }

    fn entry(&mut self, id: u32, base: i64, bytes: usize) -> NewEntry {
        let mut records = Vec::new();
        for offset in base..base + RECORDS {
            // Neighbors often share a key, also within a batch.
            let key = random(!(u64::from(id) * 100 + offset.cast_unsigned() / 2 % 11), 24);
            let value =
                random(self.written.len() as u64, bytes / usize::try_from(RECORDS).unwrap());
            self.written.extend([needle(&key), needle(&value)]);
            records.push((key.clone(), Some(value.clone())));
            self.retained.entry(id).or_default().push(Read {
                offset,
                timestamp: offset,
                key,
                value: Some(value),
            });
        }
        let batch = keyed::batch(&records, base, Compression::None);
        keyed::entry((base / RECORDS).cast_unsigned(), 1, batch)
    }

    fn keep(&mut self, id: u32, stays: impl Fn(&Read) -> bool) {
        self.retained.entry(id).or_default().retain(stays);
    }

    fn clean(&mut self, id: u32) {
        let log = self.log(id);
        let until = log.state().end_offset;
        let rules = CleanRules {
            until,
            now_ms: 1,
            delete_retention_ms: 0,
            kept: [].into(),
            bytes_max: 8 << 20,
        };
        while !log.clean(&rules).unwrap().is_finished {}
        let records = self.retained.entry(id).or_default().iter();
        let newest: BTreeMap<_, _> =
            records.map(|record| (record.key.clone(), record.offset)).collect();
        self.keep(id, |record| newest[&record.key] == record.offset);
    }

    fn apply(&mut self, action: &Action) {
        match *action {
            Action::Write(rounds, ref logs) => {
                logs.repeat(rounds).into_iter().for_each(|(id, bytes)| self.write(id, 1, bytes));
            }
            Action::Run(id, count, bytes) => self.write(id, count, bytes),
            Action::Trim(id, percent) => {
                let start = self.log(id).state().end_offset.0 * percent / 100;
                self.log(id).set_log_start(Offset(start)).unwrap();
                self.keep(id, |record| record.offset >= start);
            }
            Action::Truncate(id) => {
                let log = self.log(id);
                let last =
                    (log.state().end_offset.0 - 20 * RECORDS).max(log.aborted_floor().0) / RECORDS;
                log.truncate_after(Some(Index(last.cast_unsigned()))).unwrap();
                self.keep(id, |record| record.offset / RECORDS <= last);
            }
            Action::Delete(id) => {
                self.engine.delete(PartitionId(id)).unwrap();
                self.retained.remove(&id);
            }
            Action::Clean(id) => self.clean(id),
            Action::Restart => self.restart(|_| ()),
            Action::Reclaim(pressed) => {
                reclaim(&self.engine, pressed, u64::MAX);
                self.assert_bounded();
            }
            Action::Erase => {
                self.await_writes();
                erase(&self.engine);
                self.assert_erased();
            }
        }
    }

    /// Deletes a log that has shared its buckets with log 2.
    fn half_delete(&mut self, bytes: usize) {
        // A write group is sorted by log, so a large one could fill a bucket with a single log.
        for _ in 0..20 {
            self.apply(&Action::Write(200_000 / bytes, vec![(1, bytes), (2, bytes)]));
            self.await_writes();
        }
        self.apply(&Action::Delete(1));
    }

    /// Closing waits for the files that RocksDB deletes in the background.
    fn restart(&mut self, while_closed: impl FnOnce(&Path)) {
        self.engine.close().unwrap();
        while_closed(self.dir.path());
        self.engine = open(self.dir.path(), Options { spare_buckets: true, ..options() });
        for (id, records) in &self.retained {
            let log = self.log(*id);
            let start = log.state().log_start_offset.0;
            let mut read = keyed::records_of(&keyed::read_all(&log, start, 1 << 20));
            read.retain(|record| record.offset >= start);
            assert!(read == *records, "log {id} differs from its model");
        }
    }

    fn assert_bounded(&mut self) {
        let size = |record: &Read| record.value.as_ref().unwrap().len() as u64 + 200;
        let retained: u64 = self.retained.values().flatten().map(size).sum();
        self.restart(|dir| {
            let mut data = files(dir);
            data.retain(|file| {
                file.extension().is_some_and(|it| it == "sst")
                    || file.starts_with(dir.join("payloads"))
            });
            let (used, bound) =
                (allocated(&data), retained + retained / 4 + 2 * options().bucket_bytes_max);
            assert!(used <= bound, "{used} bytes on disk for {retained} retained");
        });
    }

    fn assert_erased(&mut self) {
        let records = self.retained.values().flatten();
        let kept: HashSet<_> =
            records.flat_map(|it| [needle(&it.key), needle(it.value.as_ref().unwrap())]).collect();
        let deleted = &self.written - &kept;
        // A clean close deletes recycled WAL files, so these are searched before it.
        let open = files_with(self.dir.path(), &deleted);
        assert!(open.iter().all(|file| file.extension().is_some_and(|it| it == "sst")), "{open:?}");
        self.restart(|dir| {
            assert_eq!(files_with(dir, &deleted), [] as [PathBuf; 0]);
            assert_eq!(files_with(dir, &kept).is_empty(), kept.is_empty(), "records can be found");
            let report = inspect::Store::open(dir).unwrap().verify(|_, _| ()).unwrap();
            assert!(report.problems.is_empty(), "{:?}", report.problems);
        });
    }
}

fn cases() -> u32 {
    std::env::var("PROPTEST_CASES").map_or(12, |cases| cases.parse().unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), max_shrink_iters: 40, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_history_ends_bounded_and_erased(actions in prop::collection::vec(action(), 5..40)) {
        let mut case = Case::new();
        for action in actions.iter().chain(&[Action::Reclaim(false), Action::Erase]) {
            case.apply(action);
        }
    }
}

#[test]
fn index_rows_of_superseded_records_are_erased_in_a_range_that_was_truncated() {
    let (mut case, write) = (Case::new(), |rounds| Action::Write(rounds, vec![(COMPACTED, 120)]));
    for action in
        [write(40), Action::Truncate(COMPACTED), write(15), Action::Clean(COMPACTED), Action::Erase]
    {
        case.apply(&action);
    }
}

#[test]
fn an_erasure_removes_the_copies_of_the_sst_files_that_it_replaces() {
    let mut case = Case::new();
    case.apply(&Action::Write(40, vec![(COMPACTED, 120)]));
    case.await_writes();
    case.engine.flush().unwrap();
    case.engine.copy_shared_files(u64::MAX).unwrap();
    let copies = std::fs::read_dir(case.dir.path().join("store/copies")).unwrap();
    let mut tails: Vec<_> = copies.map(|file| file.unwrap().path()).collect();
    tails.retain(|file| file.extension().is_some_and(|it| it == "tail"));
    assert!(!tails.is_empty());
    case.apply(&Action::Delete(COMPACTED));
    erase(&case.engine);
    tails.retain(|file| file.exists());
    assert_eq!(tails, [] as [PathBuf; 0]);
}

#[test]
fn records_are_erased_from_a_run_that_stays_in_part() {
    let mut case = Case::new();
    for action in
        [Action::Run(1, 200, 1_000), Action::Trim(1, 33), Action::Truncate(1), Action::Erase]
    {
        case.apply(&action);
    }
}

#[test]
fn records_are_erased_from_the_batch_that_holds_the_log_start() {
    for id in [1, COMPACTED] {
        let mut case = Case::new();
        case.apply(&Action::Write(10, vec![(id, 300)]));
        // Offsets 4, 5 and 16: twice in one batch, and then in a later one.
        for percent in [14, 17, 54] {
            case.apply(&Action::Trim(id, percent));
            case.apply(&Action::Erase);
        }
    }
}

#[test]
fn large_batches_are_freed_without_free_space_or_copying() {
    let mut case = Case::new();
    case.half_delete(200_000);
    reclaim(&case.engine, true, 0);
    assert_eq!(case.engine.disk_usage().relocated_bytes, 0);
    assert!(allocated(&payload_files(case.dir.path())) < 4_400_000);
    case.assert_bounded();
}

#[test]
fn inline_batches_are_copied_only_when_there_is_free_space() {
    let mut case = Case::new();
    case.engine.set_payload_files(false);
    case.half_delete(4_000);
    reclaim(&case.engine, true, 1_000);
    let usage = case.engine.disk_usage();
    assert_eq!(usage.relocated_bytes, 0);
    assert!((4_000_000..4_300_000).contains(&usage.reclaimable_bytes), "{usage:?}");
    assert!((4_000_000..4_300_000).contains(&usage.retained_bytes), "{usage:?}");
    reclaim(&case.engine, true, options().bucket_bytes_max);
    assert!(case.engine.disk_usage().relocated_bytes < 4_300_000, "each batch is copied once");
    case.assert_bounded();
}

#[test]
fn a_payload_file_with_a_hard_link_is_copied_and_not_changed() {
    let mut case = Case::new();
    case.half_delete(200_000);
    let link = case.dir.path().join("backup");
    std::fs::hard_link(&payload_files(case.dir.path())[0], &link).unwrap();
    let before = std::fs::read(&link).unwrap();
    case.apply(&Action::Erase);
    assert!(std::fs::read(&link).unwrap() == before);
}

#[test]
fn uniform_retention_copies_next_to_nothing() {
    let case = Case::new();
    let logs = [case.log(1), case.log(2)];
    for round in 0..60_u64 {
        for log in &logs {
            append(
                log,
                (round * 40..(round + 1) * 40)
                    .map(|index| batch_entry(index, 1, 1, 4_000))
                    .collect(),
            );
            log.set_log_start(Offset(round.saturating_sub(15).cast_signed() * 40)).unwrap();
        }
        reclaim(&case.engine, false, u64::MAX);
    }
    let usage = case.engine.disk_usage();
    assert!(usage.reclaimed_bytes > 10_000_000 && usage.relocated_bytes < 500_000, "{usage:?}");
}
