//! The scrub finds damage anywhere in an SST file, also behind the caches, and marks only the logs that it affects.

use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use jangbu_engine::{
    CleanRules, Engine, Error, FileDamage, Index, Offset, Options, PartitionId, PartitionLog,
};
use kafka_protocol::records::Compression;

use crate::fixture::{append, batch, batch_entry, log, reclaim, small};
use crate::keyed;

fn options() -> Options {
    Options { bucket_bytes_max: 64 << 20, ..small() }
}

/// An engine that keeps all batches in SST files.
fn open(dir: &Path, options: Options) -> Engine {
    let engine = crate::fixture::open(dir, options);
    engine.set_payload_files(false);
    engine
}

/// Verifies every file; the damage found and the bytes read.
pub(crate) fn scrub(engine: &Engine) -> (Vec<FileDamage>, u64) {
    let (mut found, mut bytes) = (Vec::new(), 0);
    for mut file in engine.sst_files().unwrap() {
        let mut next = Some(0);
        while let Some(from) = next {
            let step = engine.scrub_file(&mut file, from).unwrap();
            found.extend(step.damage);
            (bytes, next) = (bytes + step.bytes, step.next);
        }
    }
    (found, bytes)
}

fn files(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let paths = std::fs::read_dir(dir.join("store")).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "sst"))
}

/// The file that contains `bytes`, and where.
fn locate(dir: &Path, bytes: &[u8]) -> (PathBuf, u64) {
    let found = files(dir).find_map(|path| {
        let at = std::fs::read(&path).ok()?.windows(bytes.len()).position(|at| at == bytes)?;
        Some((path, at as u64))
    });
    found.unwrap()
}

fn flip((path, at): &(PathBuf, u64)) {
    let file = std::fs::File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, *at).unwrap();
    file.write_all_at(&[byte[0] ^ 1], *at).unwrap();
}

/// Batches of one block each; the bytes of each are its index.
fn fill(log: &PartitionLog, indexes: std::ops::Range<u64>) {
    append(log, indexes.map(|index| batch_entry(index, 1, 1, 40_000)).collect());
}

fn fill_compacted(log: &PartitionLog) {
    log.set_keyed(true).unwrap();
    for index in 0..40 {
        // The values must not shrink under the block compression.
        let word = |n: u64, at: u64| crc32c::crc32c(format!("{index} {n} {at}").as_bytes());
        let value = |n| (0..75).flat_map(|at| word(n, at).to_be_bytes()).collect::<Vec<_>>();
        let record = |n| (format!("key-{index}-{n}").into(), Some(value(n)));
        let records: Vec<keyed::Keyed> = (0..100).map(record).collect();
        append(log, vec![keyed::entry(index, 1, keyed::batch(&records, 1, Compression::None))]);
    }
    let (until, kept) = (Offset(4000), [].into());
    let rules = CleanRules { until, now_ms: 2, delete_retention_ms: 1, kept, bytes_max: 1 << 20 };
    while !log.clean(&rules).unwrap().is_finished {}
}

#[test]
fn an_intact_store_is_read_completely_and_has_no_findings() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options::default());
    fill(&log(&engine, 1), 0..40);
    fill(&log(&engine, 2), 0..2);
    let compacted = log(&engine, 3);
    fill_compacted(&compacted);
    engine.flush().unwrap();
    engine.delete(PartitionId(2)).unwrap();
    engine.flush().unwrap();
    let (found, bytes) = scrub(&engine);
    assert!(found.is_empty(), "{found:?}");
    assert!(bytes > 3_500_000, "only {bytes} bytes were read");
    let (first, next) = compacted.verify_compacted(Offset(0)).unwrap();
    let (second, end) = compacted.verify_compacted(next.unwrap()).unwrap();
    assert_eq!((first + second, end), (compacted.settled().unwrap().bytes, None));
    assert!(engine.damaged().is_empty());
}

#[test]
fn a_cached_block_is_verified_on_disk_and_relocated_from_the_cache() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let damaged = log(&engine, 2);
    fill(&log(&engine, 1), 0..3);
    fill(&damaged, 0..10);
    fill(&log(&engine, 3), 0..3);
    engine.flush().unwrap();
    damaged.read(Offset(7), Offset(8), 1).unwrap();
    flip(&locate(dir.path(), &[7; 100]));
    assert!(damaged.read(Offset(7), Offset(8), 1).is_ok(), "the cache hides the damage");
    assert_eq!(scrub(&engine).0[0].logs, []);
    assert!(reclaim(&engine, false) > 0);
    assert_eq!(engine.stats().buckets, 1, "only that of the copies");
    assert_eq!(damaged.read(Offset(0), Offset(10), usize::MAX).unwrap().len(), 10);
    assert!(scrub(&engine).0.is_empty());
    assert!(engine.damaged().is_empty());
}

#[test]
fn every_byte_after_the_data_blocks_is_verified() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    fill(&log(&engine, 1), 7..8);
    engine.flush().unwrap();
    let (path, start) = locate(dir.path(), &[7; 100]);
    let size = path.metadata().unwrap().len();
    let intact_bytes = scrub(&engine).1;
    for at in (start + 40_020..size - 53).step_by(23).chain(size - 53..size) {
        flip(&(path.clone(), at));
        // A bucket is reported only once, but a file with a bad layout is never counted as verified.
        assert_eq!(scrub(&engine).1, intact_bytes - size, "byte {at} of {size}");
        flip(&(path.clone(), at));
    }
}

#[test]
fn checksums_are_equal_only_for_equal_entries_and_a_bad_batch_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let mut rotten = batch(1, 100, 0, 1).to_vec();
    rotten[100] ^= 1;
    let lasts = [batch(1, 100, 0, 1), batch(1, 100, 0, 1), batch(1, 100, 0, 2), rotten.into()];
    let mut sums = Vec::new();
    for (id, last) in (1..).zip(lasts) {
        let log = log(&engine, id);
        append(&log, vec![batch_entry(0, 1, 1, 10), keyed::entry(1, 1, last)]);
        sums.push(log.checksum(Index(0), Index(2)));
    }
    assert!(matches!(sums.pop(), Some(Err(Error::Corrupt { index: Index(1), .. }))));
    let sums: Vec<_> = sums.into_iter().map(|sum| sum.unwrap().unwrap()).collect();
    assert_eq!((sums[0], sums[0].end), (sums[1], Index(2)));
    assert_ne!(sums[0].crc, sums[2].crc);
    assert_eq!(engine.damaged(), [PartitionId(4)].into());
}
