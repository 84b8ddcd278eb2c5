//! Large batches and runs of small ones in payload files: written once, replayed after a power cut, verified when read, and freed with their bucket.

use std::fs::{self, OpenOptions};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use jangbu_engine::inspect::{Problem, Repair, Store, repair};
use jangbu_engine::{
    Engine, Error, Index, LogId, Offset, Options, PartitionId, PartitionLog, PayloadPart,
    ReclaimRules, RetentionClass, Term, batch,
};

use crate::fixture::{
    PowerCut, append, append_lazily, batch_entry, durable, indexes, log, open, payload_files,
    reclaim, segments,
};

const LARGE: usize = 200_000;

fn uncached() -> Options {
    Options { cache_bytes_max: 0, spare_buckets: false, ..Options::default() }
}

fn append_large(log: &PartitionLog, range: Range<u64>) {
    range.for_each(|index| append(log, vec![batch_entry(index, 1, 1, LARGE)]));
}

/// The indexes of all entries, each of which must match its checksum.
fn read_all(log: &PartitionLog) -> Vec<u64> {
    let entries = log.entries(Index(0), Index(u64::MAX), usize::MAX, PayloadPart::Full).unwrap();
    for entry in &entries {
        assert_eq!(batch::verify(&entry.payload).unwrap().base_offset, entry.base_offset);
    }
    indexes(&entries)
}

fn problems(dir: &Path) -> Vec<Problem> {
    Store::open(dir).unwrap().verify(|_, _| ()).unwrap().problems
}

fn size(file: &Path) -> u64 {
    fs::metadata(file).unwrap().len()
}

fn overwrite(file: &Path, position: u64) {
    OpenOptions::new().write(true).open(file).unwrap().write_all_at(b"damage", position).unwrap();
}

/// A closed store with four large batches in one payload file.
fn filled() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    append_large(&log(&open(dir.path(), uncached()), 1), 0..4);
    dir
}

#[test]
fn large_batches_are_written_once_and_read_back_with_and_without_direct_io() {
    for direct_io in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), Options { direct_io, ..uncached() });
        let log = log(&engine, 1);
        // One larger than the I/O buffers, and a group in which neighbors share a read.
        let sizes = [5_000_000, 20_000, 100, 30_001, 40_003];
        let entries: Vec<_> = (0..).zip(sizes).map(|(at, n)| batch_entry(at, 1, 1, n)).collect();
        append(&log, entries.clone());
        let read = log.read(Offset(0), Offset(5), usize::MAX).unwrap();
        assert!(read.iter().map(|e| &e.payload[16..]).eq(entries.iter().map(|e| &e.payload[16..])));
        let headers = log.entries(Index(0), Index(5), usize::MAX, PayloadPart::Header).unwrap();
        assert!(headers.iter().map(|e| &e.payload[..]).eq(read.iter().map(|e| &e.payload[..61])));
        assert!((5_090_000..5_100_000).contains(&engine.payload_file_bytes()));
        engine.flush().unwrap();
        let sst_files: u64 = engine.store_stats().unwrap().levels.iter().map(|l| l.bytes).sum();
        assert!(sst_files < 20_000, "{sst_files} bytes of SST files");
        assert!(engine.space().unwrap().stored_bytes > 5_090_000);
    }
}

#[test]
fn a_few_small_batches_stay_inline_and_so_do_all_without_payload_files() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), uncached());
    let log = log(&engine, 1);
    for first in (0..100).step_by(20) {
        append(&log, (first..first + 20).map(|index| batch_entry(index, 1, 1, 3_000)).collect());
    }
    engine.set_payload_files(false);
    append_large(&log, 100..102);
    assert_eq!(payload_files(dir.path()).len(), 0);
    engine.set_payload_files(true);
    append_large(&log, 102..104);
    assert_eq!(payload_files(dir.path()).len(), 1);
    assert_eq!(read_all(&log), Vec::from_iter(0..104));
}

#[test]
fn a_run_of_small_batches_is_written_once_unless_they_are_tiny() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), uncached());
    let entries = |range: Range<u64>, size: fn(u64) -> usize| {
        Vec::from_iter(range.map(|index| batch_entry(index, 1, 1, size(index))))
    };
    append(&log(&engine, 1), entries(0..500, |_| 500));
    assert_eq!(engine.payload_file_bytes(), 0);
    let cut = PowerCut::keep_wal(dir.path());
    append(&log(&engine, 1), entries(500..700, |index| if index % 50 == 0 { 10 } else { 1_000 }));
    assert!((200_000..250_000).contains(&engine.payload_file_bytes()));
    assert_eq!(read_all(&log(&engine, 1)), Vec::from_iter(0..700));
    let copy = cut.keep_frames(dir.path());
    assert_eq!(read_all(&log(&open(copy.path(), uncached()), 1)), Vec::from_iter(0..700));
    assert_eq!(problems(copy.path()), []);
}

/// Makes one write group of the appends of `work`, by keeping both log threads busy.
fn in_one_group(engine: &Engine, work: impl FnOnce()) {
    let (other, (resume, resumed)) = (log(engine, 99), mpsc::channel());
    let (completed, completion) = mpsc::channel();
    let stall = move |_| completed.send(()).map(|()| resumed.recv().unwrap()).unwrap();
    other.save_vote("first".into(), Box::new(stall)).unwrap();
    completion.recv().unwrap();
    let before = engine.stats().sync.count();
    other.save_vote("second".into(), Box::new(|_| ())).unwrap();
    while engine.stats().sync.count() == before {
        std::thread::yield_now();
    }
    work();
    resume.send(()).unwrap();
    durable(|done| other.save_vote("last".into(), done)).unwrap();
}

#[test]
fn the_runs_of_interleaved_logs_lie_apart_and_are_freed_without_copying() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options { bucket_bytes_max: 2 << 20, ..uncached() });
    let logs = [log(&engine, 1), log(&engine, 2)];
    for first in (0..2000).step_by(500) {
        in_one_group(&engine, || {
            for index in first..first + 500 {
                logs.iter()
                    .for_each(|log| append_lazily(log, vec![batch_entry(index, 1, 1, 1_000)]));
            }
        });
    }
    let allocated = || -> u64 {
        payload_files(dir.path()).iter().map(|file| file.metadata().unwrap().blocks() * 512).sum()
    };
    assert!(allocated() > 4_000_000);
    engine.delete(PartitionId(1)).unwrap();
    let (room, last_stable) = (&|| 0, &|_| Offset(i64::MAX));
    let rules = ReclaimRules { pressed: true, erase_deadline: Duration::MAX, room, last_stable };
    assert!((0..100).any(|_| !engine.reclaim(&rules).unwrap()));
    assert!(allocated() < 2_400_000, "{}", allocated());
    assert_eq!(engine.disk_usage().relocated_bytes, 0);
    assert_eq!(read_all(&logs[1]), Vec::from_iter(0..2000));
}

#[test]
fn frames_restore_what_the_wal_lost_in_a_power_cut() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options { bucket_bytes_max: 1 << 30, ..uncached() });
    let hourly = RetentionClass::from_retention_ms(1);
    let logs = [log(&engine, 1), engine.log(PartitionId(2), hourly).unwrap()];
    logs.iter().for_each(|log| append(log, vec![batch_entry(0, 1, 1, 10)]));
    let cut = PowerCut::keep_wal(dir.path());
    for index in 1..4 {
        logs.iter().for_each(|log| append_large(log, index..index + 1));
    }
    let copy = cut.keep_frames(dir.path());
    assert_eq!(problems(copy.path()), [], "a store that awaits replay is consistent");
    for is_first in [true, false] {
        assert_eq!(Store::open(copy.path()).unwrap().awaits_replay().unwrap(), is_first);
        let engine = open(copy.path(), uncached());
        assert_eq!([1, 2].map(|id| read_all(&log(&engine, id))), [[0, 1, 2, 3]; 2]);
    }
    assert_eq!(problems(copy.path()), []);
}

#[test]
fn frames_fill_a_gap_between_two_segments_and_nothing_is_lost_without_a_gap() {
    for has_gap in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), uncached());
        let first = log(&engine, 1);
        append(&first, vec![batch_entry(0, 1, 1, 10)]);
        let cut = PowerCut::keep_wal(dir.path());
        append_large(&first, 1..3);
        let older = segments(dir.path()).remove(0);
        fs::hard_link(&older, dir.path().join("older")).unwrap();
        // Starts a new segment. The copy gets that file, and not the result of the flush.
        engine.flush().unwrap();
        append_large(&first, 3..4);
        if !has_gap {
            append(&first, vec![batch_entry(4, 1, 1, 10)]);
        }
        let copy = cut.keep_frames(dir.path());
        let in_copy = |file: &Path| copy.path().join("store").join(file.file_name().unwrap());
        let newest = segments(dir.path()).remove(0);
        fs::copy(&newest, in_copy(&newest)).unwrap();
        if !has_gap {
            fs::copy(dir.path().join("older"), in_copy(&older)).unwrap();
        }
        // The marker of the checkpoint shows that the lost part of the first segment was synced.
        let options = Options { accept_loss: has_gap, ..uncached() };
        let end = if has_gap { 4 } else { 5 };
        assert_eq!(read_all(&log(&open(copy.path(), options), 1)), Vec::from_iter(0..end));
    }
}

#[test]
fn a_torn_last_frame_is_ignored_and_appends_continue_behind_it() {
    type Tear = fn(&Path);
    let tears: [Tear; 3] = [
        |file| overwrite(file, size(file) - 100_000),
        |file| overwrite(file, size(file) / 2 + 10),
        |file| OpenOptions::new().write(true).open(file).unwrap().set_len(size(file) - 9).unwrap(),
    ];
    for tear in tears {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), uncached());
        append(&log(&engine, 1), vec![batch_entry(0, 1, 1, 10)]);
        let cut = PowerCut::keep_wal(dir.path());
        append_large(&log(&engine, 1), 1..3);
        let copy = cut.keep_frames(dir.path());
        tear(&payload_files(copy.path())[0]);
        let engine = open(copy.path(), uncached());
        assert_eq!(read_all(&log(&engine, 1)), [0, 1]);
        let cut = PowerCut::keep_wal(copy.path());
        append_large(&log(&engine, 1), 2..4);
        let again = cut.keep_frames(copy.path());
        assert_eq!(read_all(&log(&open(again.path(), uncached()), 1)), [0, 1, 2, 3]);
    }
}

#[test]
fn a_frame_behind_a_lost_group_is_never_replayed() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), uncached());
    let first = log(&engine, 1);
    append(&first, vec![batch_entry(0, 1, 1, 10)]);
    let cut = PowerCut::keep_wal(dir.path());
    append_large(&first, 1..2);
    append(&first, vec![batch_entry(2, 1, 1, 10)]);
    append_large(&first, 3..9);
    let copy = cut.keep_frames(dir.path());
    // The group numbers of these starts reach those of the abandoned frames.
    for end in 2..12 {
        // The frames state that the lost group was synced.
        let engine = open(copy.path(), Options { accept_loss: end == 2, ..uncached() });
        assert_eq!(read_all(&log(&engine, 1)), Vec::from_iter(0..end));
        append(&log(&engine, 1), vec![batch_entry(end, 2, 1, 10)]);
        (0..end).for_each(|_| engine.set_node_value("padding", b"").unwrap());
    }
}

#[test]
fn a_damaged_batch_fails_reads_the_scrub_and_verification_alone() {
    let dir = filled();
    let file = &payload_files(dir.path())[0];
    overwrite(file, size(file) / 2 + 5_000);
    let found = problems(dir.path());
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].place.contains("index 2") && found[0].what.contains("payloads/bucket-"));
    let engine = open(dir.path(), uncached());
    let log = log(&engine, 1);
    assert!(matches!(log.checksum(Index(0), Index(4)), Err(Error::Corrupt { .. })));
    assert!(engine.damaged().contains(&log.id()));
    assert_eq!(indexes(&log.read(Offset(0), Offset(4), usize::MAX).unwrap()), [0, 1]);
    let failed = log.read(Offset(2), Offset(4), usize::MAX);
    assert!(matches!(failed, Err(Error::Corrupt { index: Index(2), .. })), "{failed:?}");
    assert_eq!(indexes(&log.read(Offset(3), Offset(4), usize::MAX).unwrap()), [3]);
}

#[test]
fn the_scrub_reads_the_file_even_if_the_batch_is_cached() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options::default());
    let log = log(&engine, 1);
    append_large(&log, 0..1);
    overwrite(&payload_files(dir.path())[0], 5_000);
    assert_eq!(read_all(&log), [0], "the cache hides the damage");
    assert!(matches!(log.checksum(Index(0), Index(1)), Err(Error::Corrupt { .. })));
}

#[test]
fn a_missing_or_truncated_file_is_refused_until_repaired_or_accepted() {
    for (is_missing, is_repaired) in [(true, true), (true, false), (false, true), (false, false)] {
        let dir = filled();
        let file = &payload_files(dir.path())[0];
        match is_missing {
            true => fs::remove_file(file).unwrap(),
            false => OpenOptions::new().write(true).open(file).unwrap().set_len(450_000).unwrap(),
        }
        let refused = Engine::open(dir.path(), uncached(), Arc::new(|_| ())).unwrap_err();
        assert!(matches!(&refused, Error::Damaged { reason, .. } if reason.contains("payloads/")));
        assert_eq!(problems(dir.path()).len(), 1, "the file is one problem");
        if is_repaired {
            assert!(matches!(repair(dir.path()).unwrap(), Repair::Done { .. }));
            assert_eq!(repair(dir.path()).unwrap(), Repair::NotNeeded);
        }
        let engine = open(dir.path(), Options { accept_loss: !is_repaired, ..uncached() });
        let log = log(&engine, 1);
        append_large(&log, 4..5);
        let readable = (0..5).filter(|at| log.read(Offset(*at), Offset(5), 1).is_ok());
        let expected: &[i64] = if is_missing { &[4] } else { &[0, 1, 4] };
        assert_eq!(Vec::from_iter(readable), expected);
    }
}

#[test]
fn a_repair_of_the_manifest_keeps_the_batches_of_payload_files() {
    let dir = filled();
    // A start writes the rows to SST files.
    drop(open(dir.path(), uncached()));
    let current = fs::read_to_string(dir.path().join("store/CURRENT")).unwrap();
    overwrite(&dir.path().join("store").join(current.trim()), 20);
    assert!(matches!(repair(dir.path()).unwrap(), Repair::Done { .. }));
    let marker = dir.path().join("payloads/no-replay");
    assert!(marker.exists(), "frames must not be replayed onto a repaired store");
    let engine = open(dir.path(), Options { accept_loss: true, ..uncached() });
    assert_eq!(read_all(&log(&engine, 1)), [0, 1, 2, 3]);
    assert!(!marker.exists());
}

#[test]
fn relocation_copies_batches_and_a_dropped_bucket_takes_its_file_along() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options { bucket_bytes_max: 2_000_000, ..uncached() });
    let (kept, expired) = (log(&engine, 1), log(&engine, 2));
    append_large(&kept, 0..2);
    append_large(&expired, 0..9);
    let first = payload_files(dir.path())[0].clone();
    expired.purge(LogId { term: Term(1), index: Index(8) }).unwrap();
    // No holes are punched in a file with a second link.
    fs::hard_link(&first, dir.path().join("link")).unwrap();
    assert!(reclaim(&engine, true) > 2 * LARGE as u64);
    assert_eq!(engine.stats().buckets, 1, "only that of the copies");
    assert!(!first.exists());
    assert_eq!(engine.payload_file_bytes(), size(&payload_files(dir.path())[0]));
    assert!(engine.payload_file_bytes() > 2 * LARGE as u64, "the copies are in a payload file");
    assert_eq!(read_all(&kept), [0, 1]);
    engine.close().unwrap();
    assert_eq!(problems(dir.path()), []);
}
