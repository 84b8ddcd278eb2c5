//! Compression after the sync: SST blocks at flush, and relocation of what was deferred. Sizes, reclamation, erasure and reads of
//! damaged files stay right.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jangbu_engine::BackgroundCompression::{self, CatchUp, Deferred, Flushes};
use jangbu_engine::batch::HEADER_BYTES;
use jangbu_engine::inspect::Store;
use jangbu_engine::{Engine, NewEntry, Offset, Options, PartitionId, ReclaimRules};

use crate::fixture::{append, batch_entry, log, open, payload_files, small};

/// The records of this log are random, and those of all others JSON.
const RANDOM: u32 = 9;

fn options() -> Options {
    Options { bucket_bytes_max: 64 << 20, ..small() }
}

fn records(id: u32, index: u64, bytes: usize) -> Vec<u8> {
    let (mut records, mut n) = (Vec::new(), index << 8 | u64::from(id));
    while records.len() < bytes {
        n = twox_hash::XxHash3_64::oneshot(&n.to_be_bytes());
        match id {
            RANDOM => records.extend(n.to_be_bytes()),
            _ => records.extend(
                format!(
                    r#"{{"source":"log-{id}","event":"payment accepted","cents":{}}}"#,
                    n % 9999
                )
                .bytes(),
            ),
        }
    }
    records.truncate(bytes);
    records
}

fn entry(id: u32, index: u64, bytes: usize) -> NewEntry {
    let entry = batch_entry(index, 1, 1, bytes);
    let mut batch = [&entry.payload[..HEADER_BYTES], &records(id, index, bytes)].concat();
    jangbu_engine::batch::rewrite(&mut batch, 0, 0);
    NewEntry { payload: batch.into(), ..entry }
}

/// Appends `count` batches of `bytes` to a log that allows compression.
fn write(engine: &Engine, mode: BackgroundCompression, id: u32, count: u64, bytes: usize) {
    log(engine, id).set_compression(Some(1));
    let entries: Vec<_> = (0..count).map(|index| entry(id, index, bytes)).collect();
    for part in entries.chunks(200_000 / bytes) {
        append(&log(engine, id), part.to_vec());
        engine.tune_compression(mode).unwrap();
    }
}

/// Flushes and reclaims until nothing is left to do. Returns the size of the buckets.
fn settle(
    engine: &Engine,
    mode: BackgroundCompression,
    pressed: bool,
    erase_deadline: Duration,
) -> u64 {
    let rules =
        ReclaimRules { pressed, erase_deadline, room: &|| u64::MAX, last_stable: &|_| Offset(0) };
    let is_done = |_| {
        engine.flush().unwrap();
        engine.tune_compression(mode).unwrap();
        !engine.reclaim(&rules).unwrap()
    };
    assert!((0..100).any(is_done), "reclamation ends");
    engine.space().unwrap().stored_bytes
}

fn size(engine: &Engine, mode: BackgroundCompression) -> u64 {
    settle(engine, mode, false, Duration::MAX)
}

fn reported(engine: &Engine, id: u32) -> u64 {
    log(engine, id).compressed_size().unwrap().live_bytes
}

/// How many of the batches at `offsets` are served. None may be wrong.
fn served(engine: &Engine, id: u32, offsets: Range<i64>, bytes: usize) -> usize {
    let (mut at, mut count) = (offsets.start, 0);
    while at < offsets.end {
        let read =
            log(engine, id).read(Offset(at), Offset(offsets.end), 1 << 20).unwrap_or_default();
        assert!(
            read.iter().all(|got| got.payload[HEADER_BYTES..] == records(id, got.index.0, bytes))
        );
        (at, count) = (read.last().map_or(at, |last| last.base_offset.0) + 1, count + read.len());
    }
    count
}

/// The largest comes last.
fn files(dir: &Path) -> Vec<PathBuf> {
    let store = fs::read_dir(dir.join("store")).unwrap().map(|file| file.unwrap().path());
    let mut files: Vec<_> = store.chain(payload_files(dir)).filter(|path| path.is_file()).collect();
    files.sort_by_cached_key(|path| path.metadata().map_or(0, |file| file.len()));
    files
}

/// Whether any zstd frame in any file has `text`.
fn has_compressed(dir: &Path, text: &str) -> bool {
    files(dir).iter().flat_map(fs::read).any(|bytes| {
        (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"\x28\xb5\x2f\xfd")).any(|at| {
            let size = zstd::zstd_safe::find_frame_compressed_size(&bytes[at..]).unwrap_or(0);
            let block = zstd::decode_all(&bytes[at..at + size]).unwrap_or_default();
            String::from_utf8_lossy(&block).contains(text)
        })
    })
}

#[test]
fn a_run_stays_inline_if_it_shrinks_and_otherwise_counts_as_uncompressed() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    write(&engine, Flushes, 1, 2000, 1000);
    assert_eq!(engine.payload_file_bytes(), 0);
    write(&engine, Flushes, RANDOM, 1000, 1000);
    assert!(engine.payload_file_bytes() > 1_000_000);
    assert!(size(&engine, CatchUp) < 2_200_000);
    assert!(reported(&engine, 1) < 800_000 && reported(&engine, RANDOM) > 1_000_000);
}

#[test]
fn a_small_batch_among_large_ones_does_not_make_them_count_as_compressed() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    write(&engine, Flushes, 1, 2000, 1000);
    for (bytes, index) in [200_000, 200_000, 100, 200_000, 200_000].into_iter().zip(0..) {
        append(&log(&engine, RANDOM), vec![entry(RANDOM, index, bytes)]);
    }
    assert!(size(&engine, Flushes) < 2_000_000);
    assert!(reported(&engine, RANDOM) > 790_000);
}

#[test]
fn a_run_that_was_written_at_peak_load_is_compressed_later() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    write(&engine, Deferred, 1, 8000, 1000);
    assert!(engine.payload_file_bytes() > 7_000_000);
    assert!(size(&engine, CatchUp) < 3_000_000);
    assert_eq!(served(&engine, 1, 0..8000, 1000), 8000);
}

#[test]
fn batches_of_one_record_shrink_when_they_are_flushed_and_sizes_follow() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    write(&engine, Flushes, 1, 8000, 300);
    let json = size(&engine, CatchUp);
    assert!(json < 8000 * 300 * 4 / 10, "{json}");
    assert!(engine.disk_usage().retained_bytes.abs_diff(json) < json / 10);
    write(&engine, Flushes, RANDOM, 550, 900);
    size(&engine, CatchUp);
    assert_eq!(engine.disk_usage().relocated_bytes, 0);
    drop(engine);
    assert_eq!(Store::open(dir.path()).unwrap().verify(|_, _| ()).unwrap().problems, []);
    let engine = open(dir.path(), options());
    size(&engine, CatchUp);
    assert_eq!(
        (engine.disk_usage().relocated_bytes, engine.disk_usage().reclaimable_bytes),
        (0, 0)
    );
    assert!(reported(&engine, 1).abs_diff(json) < json / 5, "{} of {json}", reported(&engine, 1));
    assert!(reported(&engine, RANDOM) > 450_000);
    assert_eq!(served(&engine, 1, 0..8000, 300), 8000);
}

#[test]
fn random_records_and_logs_that_forbid_it_are_not_compressed() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    write(&engine, CatchUp, RANDOM, 200, 1000);
    append(&log(&engine, 1), (0..500).map(|index| entry(1, index, 1000)).collect());
    append(&log(&engine, 1), (500..510).map(|index| entry(1, index, 50_000)).collect());
    engine.tune_compression(CatchUp).unwrap();
    assert!(size(&engine, CatchUp) > 1_200_000);
    assert_eq!(engine.disk_usage().relocated_bytes, 0);
}

#[test]
fn what_was_deferred_is_compressed_once_also_after_a_restart() {
    for (count, bytes) in [(8000, 300), (150, 16_000), (24, 100_000)] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), options());
        write(&engine, Deferred, 1, count, bytes);
        assert!(size(&engine, Deferred) > 2_400_000);
        assert!(engine.disk_usage().compressible_bytes > 1_500_000);
        drop(engine);
        let engine = open(dir.path(), options());
        log(&engine, 1).set_compression(Some(1));
        assert!(size(&engine, Flushes) > 2_400_000);
        let stored = size(&engine, CatchUp);
        assert!(stored < 2_400_000 * 4 / 10, "{bytes}: {stored}");
        drop(engine);
        assert_eq!(Store::open(dir.path()).unwrap().verify(|_, _| ()).unwrap().problems, []);
        let engine = open(dir.path(), options());
        size(&engine, CatchUp);
        assert_eq!(
            (engine.disk_usage().relocated_bytes, engine.disk_usage().compressible_bytes),
            (0, 0)
        );
        assert!(
            reported(&engine, 1).abs_diff(stored) < stored / 4,
            "{bytes}: {} of {stored}",
            reported(&engine, 1)
        );
        assert_eq!(served(&engine, 1, 0..count.cast_signed(), bytes) as u64, count);
    }
}

#[test]
fn dead_entries_count_at_their_size_on_disk_and_are_erased_from_compressed_blocks() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    write(&engine, Flushes, 1, 4000, 1000);
    write(&engine, Flushes, 2, 10, 1000);
    // Less than a sixteenth of the rows, but more than that of the files.
    write(&engine, Flushes, RANDOM, 200, 1000);
    let before = size(&engine, Flushes);
    drop(engine);
    let engine = open(dir.path(), Options { bucket_bytes_max: 2 << 20, ..options() });
    log(&engine, 1).set_compression(Some(1));
    engine.delete(PartitionId(RANDOM)).unwrap();
    let after = settle(&engine, Deferred, true, Duration::MAX);
    assert!(after < before - 150_000, "{after} of {before}");
    assert!(has_compressed(dir.path(), "log-2"));
    engine.delete(PartitionId(2)).unwrap();
    settle(&engine, Flushes, false, Duration::ZERO);
    assert!(has_compressed(dir.path(), "log-1") && !has_compressed(dir.path(), "log-2"));
    assert_eq!(served(&engine, 1, 0..4000, 1000), 4000);
}

#[test]
fn damage_to_a_compressed_file_loses_at_most_the_blocks_that_it_touches() {
    for loses_footer in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), options());
        write(&engine, Flushes, 1, 600, 1000);
        assert!(size(&engine, Flushes) < 200_000);
        drop(engine);
        let sst_file = files(dir.path())
            .into_iter()
            .rfind(|path| path.extension() == Some("sst".as_ref()))
            .unwrap();
        let mut bytes = fs::read(&sst_file).unwrap();
        let length = bytes.len();
        bytes[length / 3..][..16].fill(0);
        bytes.truncate(if loses_footer { length - 60 } else { length });
        fs::write(sst_file, bytes).unwrap();
        if loses_footer {
            jangbu_engine::inspect::repair(dir.path()).unwrap();
        }
        let engine = open(dir.path(), Options { accept_loss: loses_footer, ..options() });
        let count = served(&engine, 1, 0..600, 1000);
        assert!((540..600).contains(&count), "{count} batches, footer lost: {loses_footer}");
    }
}
