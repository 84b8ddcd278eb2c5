//! Consumers share what is read, within a bound, and the read cache never changes what they get.
//!
//! The random test applies every kind of change to a log, and after each compares shared reads with uncached ones.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use jangbu_engine::{
    Cached, CleanRules, Engine, Entry, Index, LogId, Offset, Options, PartitionLog, Term,
};
use kafka_protocol::records::Compression;
use tempfile::TempDir;

use crate::fixture::{
    append, batch_entry, durable, log, open, payload_files, plain_and_stored, small,
};
use crate::keyed;

const MIB: usize = 1 << 20;
const END: Offset = Offset(i64::MAX);
/// A value that goes to a payload file.
const LARGE: usize = 33_000;

fn hit(log: &PartitionLog, from: i64) -> Option<Vec<Entry>> {
    match log.read_cached(Offset(from), END, 1).unwrap() {
        Cached::Hit(batches) => Some(batches),
        Cached::Miss(_) => None,
    }
}

#[test]
fn consumers_get_the_same_buffer_from_the_disk_and_at_the_tail() {
    for options in [small(), Options::default()] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), options);
        let log = log(&engine, 1);
        (0..4)
            .for_each(|at| append(&log, vec![plain_and_stored(batch_entry(at, 1, 2, 100_000)).1]));
        assert_eq!(hit(&log, 3), None);
        let first = log.read_shared(Offset(0), END, MIB).unwrap();
        assert_eq!(hit(&log, 3).unwrap()[0].payload.as_ptr(), first[1].payload.as_ptr());
    }
}

#[test]
fn the_cache_grows_only_with_reuse_and_shrinks_without_it() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    let log = log(&engine, 1);
    append(&log, (0..60).map(|at| plain_and_stored(batch_entry(at, 1, 1, MIB)).1).collect());
    engine.set_read_cache_limit(30 * MIB);
    let mib_after = |offsets: std::ops::Range<i64>| {
        offsets.for_each(|at| drop(log.read_shared(Offset(at), END, 1).unwrap()));
        engine.read_cache_bytes().div_ceil(MIB)
    };
    assert_eq!(mib_after(0..20), 4);
    assert_eq!(mib_after(0..20), 21);
    assert_eq!(mib_after(20..60), 30);
    engine.age_read_cache();
    assert_eq!(mib_after(59..60), 30);
    engine.age_read_cache();
    assert_eq!(mib_after(0..0), 4);
    engine.age_read_cache();
    assert_eq!(mib_after(0..0), 0);

    log.prefetch(Offset(0), END, 3 * MIB).unwrap();
    assert_eq!(log.first_uncached(Offset(0), 3 * MIB), Some(Offset(2)));
    assert_eq!(log.first_uncached(Offset(0), MIB), None);
    assert!(hit(&log, 1).is_some());
    assert_eq!(log.prefetched_bytes(), 0);
}

/// Six logs that append a batch in turn, so that no two of one log are neighbors. They fill more than two extents.
fn interleaved(engine: &Engine) -> Vec<PartitionLog> {
    let logs: Vec<_> = (1..=6).map(|id| log(engine, id)).collect();
    for at in 0..24 {
        for log in &logs {
            let bytes = LARGE + 100 * log.id().0 as usize + usize::try_from(at).unwrap();
            append(log, vec![batch_entry(at, 1, 1, bytes)]);
        }
    }
    engine.rest().unwrap();
    logs
}

fn prefetched_run(log: &PartitionLog) -> Vec<Entry> {
    log.prefetch(Offset(0), END, 2 * MIB).unwrap();
    (0..).map_while(|from| hit(log, from)?.pop()).collect()
}

fn damage(dir: &TempDir, batch: &Entry) {
    for path in payload_files(dir.path()) {
        let bytes = fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(100).position(|at| at == &batch.payload[..100]) {
            let file = File::options().write(true).open(path).unwrap();
            file.write_all_at(&[!bytes[at + 5000]], at as u64 + 5000).unwrap();
        }
    }
}

#[test]
fn interleaved_logs_get_their_own_batches_from_shared_reads_of_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options { cache_bytes_max: 0, ..Options::default() });
    let logs = interleaved(&engine);
    let expected: Vec<_> =
        logs.iter().map(|log| log.read(Offset(0), END, 2 * MIB).unwrap()).collect();
    for (log, expected) in logs.iter().zip(&expected) {
        assert!(hit(log, 0).is_none() && !log.is_interleaved());
        if log.id().0 == 6 {
            // The other logs have read it, so the disk is not asked again.
            damage(&dir, &expected[3]);
        }
        assert!(expected.len() == 24 && prefetched_run(log) == *expected, "log {}", log.id());
        assert!(log.is_interleaved());
    }
}

#[test]
fn a_damaged_batch_in_a_shared_extent_ends_its_own_run_and_no_other() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options { cache_bytes_max: 0, ..Options::default() });
    let logs = interleaved(&engine);
    damage(&dir, &logs[4].read(Offset(7), END, 1).unwrap()[0]);
    let read = |log: &PartitionLog| log.read_shared(Offset(0), END, 2 * MIB).unwrap().len();
    assert_eq!(logs.iter().map(read).collect::<Vec<_>>(), [24, 24, 24, 24, 7, 24]);
    logs[4].read_shared(Offset(7), END, MIB).unwrap_err();
}

struct Case {
    engine: Engine,
    dir: TempDir,
    random: u64,
    term: u64,
    hits: usize,
    /// Entries that were repaired, and that were given up.
    replaced: [usize; 2],
    compacted: u64,
}

impl Case {
    /// A xorshift generator.
    fn below(&mut self, bound: i64) -> i64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        ((self.random >> 8) % bound.max(1).cast_unsigned()).cast_signed()
    }

    fn pick<T: Copy>(&mut self, among: &[T]) -> T {
        among[usize::try_from(self.below(among.len().try_into().unwrap())).unwrap()]
    }

    fn log(&self) -> PartitionLog {
        log(&self.engine, 1)
    }

    /// Appends a batch that differs from all before it, and returns it.
    fn append(&mut self, bytes: usize) -> Entry {
        let (log, mut records) = (self.log(), Vec::new());
        for _ in 0..=self.below(2) {
            let key = vec![self.pick(b"abcdef")];
            records.push((key, Some(self.random.to_be_bytes().repeat(bytes / 8))));
        }
        let (state, batch) = (log.state(), keyed::batch(&records, 1, Compression::None));
        let index = state.last.map_or(1, |last| last.index.0 + 1);
        let (plain, stored) = plain_and_stored(keyed::entry(index, self.term, batch));
        append(&log, vec![if bytes == LARGE { plain } else { stored }]);
        log.read(state.end_offset, END, 1).unwrap().remove(0)
    }

    /// Appends a batch, and leaves it in the read cache alone.
    fn append_cached(&mut self, bytes: usize) -> Entry {
        let batch = self.append(bytes);
        self.engine.rest().unwrap();
        self.log().read_shared(batch.base_offset, END, 1).unwrap().remove(0)
    }

    fn damage_and_replace(&mut self) {
        let (batch, log) = (self.append_cached(LARGE), self.log());
        for path in payload_files(self.dir.path()) {
            let bytes = fs::read(&path).unwrap();
            if let Some(at) = bytes.windows(100).rposition(|at| at == &batch.payload[..100]) {
                let file = File::options().write(true).open(path).unwrap();
                file.write_all_at(&[0; 16], at as u64 + 100).unwrap();
            }
        }
        log.checksum(batch.index, Index(batch.index.0 + 1)).unwrap_err();
        self.compare(batch.base_offset, END, 1);
        let gives_up = self.pick(&[false, true]);
        match gives_up {
            true => assert!(log.give_up(&log.faults().entries[0]).unwrap()),
            false => assert_eq!(log.restore(vec![batch]).unwrap().entries, 1),
        }
        self.replaced[usize::from(gives_up)] += 1;
    }

    fn change(&mut self) {
        let (log, state) = (self.log(), self.log().state());
        match self.below(20) {
            0 => {
                self.engine.delete(log.id()).unwrap();
                self.log().set_keyed(true).unwrap();
            }
            1 => {
                let index = Index(state.last.map_or(1, |last| last.index.0 + 1));
                let start = Offset(self.below(state.end_offset.0));
                durable(|done| log.reset(LogId { term: Term(self.term), index }, start, done))
                    .unwrap();
            }
            2 | 3 => log.set_log_start(Offset(self.below(state.end_offset.0))).unwrap(),
            4 | 5 => {
                let kept = self.append(16).index;
                self.append_cached(10_000);
                log.truncate_after(Some(kept)).unwrap();
                self.term += 1;
                self.append(10_000);
            }
            6..=8 => {
                let (until, kept) =
                    (state.end_offset, vec![Offset(self.below(state.end_offset.0))]);
                let rules = CleanRules {
                    until,
                    now_ms: 2,
                    delete_retention_ms: 1,
                    kept: kept.into(),
                    bytes_max: 50_000,
                };
                for _ in 0..3 {
                    self.compacted += log.clean(&rules).unwrap().removed;
                    self.check();
                }
            }
            9 | 10 => self.damage_and_replace(),
            _ => {
                let bytes = self.pick(&[16, 1000, 10_000, LARGE]);
                self.append(bytes);
            }
        }
    }

    fn compare(&mut self, from: Offset, until: Offset, bytes_max: usize) {
        let log = self.log();
        let expected = log.read_records(from, until, bytes_max).map_err(|error| error.to_string());
        let shared = match log.read_cached(from, until, bytes_max) {
            Ok(Cached::Hit(batches)) => {
                self.hits += usize::from(!batches.is_empty() && !log.is_cached(from));
                Ok(batches)
            }
            Ok(Cached::Miss(_)) => log.read_shared(from, until, bytes_max),
            Err(error) => Err(error),
        };
        let is_equal = shared.map_err(|error| error.to_string()) == expected;
        assert!(is_equal, "a shared read of {bytes_max} bytes from {from} to {until} differs");
    }

    fn check(&mut self) {
        let end = self.log().state().end_offset.0;
        for _ in 0..8 {
            let (from, span) = (self.below(end + 2), self.pick(&[1, 3, 1000]));
            let bytes_max = self.pick(&[0, 3000, 50_000, 300_000]);
            if self.below(4) == 0 {
                let _ = self.log().prefetch(Offset(from), END, bytes_max);
            } else {
                self.compare(Offset(from), Offset(from + span), bytes_max);
            }
        }
    }
}

#[test]
fn shared_reads_equal_uncached_reads_after_any_change() {
    for (seed, cache_bytes_max, limit) in
        [(11, 0, 16 * MIB), (12, 100_000, 16 * MIB), (13, 0, 200_000)]
    {
        let dir = tempfile::tempdir().unwrap();
        let engine =
            open(dir.path(), Options { cache_bytes_max, bucket_bytes_max: 4 << 20, ..small() });
        engine.set_read_cache_limit(limit);
        let mut case =
            Case { engine, dir, random: seed, term: 1, hits: 0, replaced: [0; 2], compacted: 0 };
        case.log().set_keyed(true).unwrap();
        for _ in 0..150 {
            case.change();
            case.check();
        }
        let Case { hits, replaced, compacted, .. } = case;
        let is_covered = hits > 20 && !replaced.contains(&0) && compacted > 0;
        assert!(
            is_covered,
            "seed {seed}: {hits} hits, {replaced:?} replaced, {compacted} compacted"
        );
    }
}

#[test]
fn a_recreated_log_gets_nothing_of_the_deleted_one() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    for term in [1, 2] {
        let log = log(&engine, 1);
        append(&log, vec![batch_entry(0, term, 1, 100)]);
        assert_eq!(log.read_shared(Offset(0), END, 1).unwrap()[0].term, Term(term));
        engine.delete(log.id()).unwrap();
        log.read_shared(Offset(0), END, 1).unwrap_err();
    }
}
