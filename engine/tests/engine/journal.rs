//! The journal stays bounded, is reused, brings all column families to one point, and shows a missing part.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use jangbu_engine::inspect::Store;
use jangbu_engine::{Engine, Error, Offset, Options, PartitionId};

use crate::damage::{Files, directory, files, is_of, stable_files};
use crate::fixture::{append, append_durably, batch_entry, indexes, log, open, segments, small};

const BYTES: usize = 3000;

fn options() -> Options {
    Options { bucket_bytes_max: 1 << 30, ..small() }
}

fn write(engine: &Engine, range: std::ops::Range<u64>) {
    range.for_each(|index| append(&log(engine, 1), vec![batch_entry(index, 1, 1, BYTES)]));
}

fn assert_whole(dir: &Path, count: u64) {
    let engine = open(dir, options());
    let log = log(&engine, 1);
    let entries = log.read(Offset(0), log.state().end_offset, usize::MAX).unwrap();
    assert_eq!(indexes(&entries), Vec::from_iter(0..count));
    engine.close().unwrap();
    assert_eq!(Store::open(dir).unwrap().verify(|_, _| ()).unwrap().problems, []);
}

fn assert_refused(files: &Files) {
    let dir = directory(files);
    match Store::open(dir.path()).and_then(|store| store.verify(|_, _| ())) {
        Ok(report) => assert!(report.problem_count > 0, "verification passes"),
        Err(error) => assert!(matches!(error, Error::Damaged { .. }), "{error}"),
    }
    let refused = Engine::open(dir.path(), options(), Arc::new(|_| ()));
    assert!(matches!(refused, Err(Error::Lost { .. })), "{refused:?}");
}

#[test]
fn a_busy_journal_overwrites_its_files_and_stays_bounded() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    // The first name of each inode. Open files keep their inodes from being allocated again.
    let (mut seen, mut is_reused) = (HashMap::new(), false);
    for round in 0..70 {
        for index in round * 100..round * 100 + 100 {
            append_durably(&log(&engine, 1), vec![batch_entry(index, 1, 1, BYTES)]);
        }
        let bytes = engine.store_stats().unwrap().wal_bytes;
        assert!(bytes <= 4 * options().memtables_bytes_max as u64, "{bytes} bytes");
        for path in segments(dir.path()) {
            let Ok(file) = fs::File::open(&path) else { continue };
            let first = seen.entry(file.metadata().unwrap().ino()).or_insert((path.clone(), file));
            is_reused |= first.0 != path;
        }
    }
    assert!(is_reused);
    let mut files = stable_files(&engine, dir.path());
    assert_whole(directory(&files).path(), 7000);
    files.remove(Path::new("jangbu-watermark"));
    assert_whole(directory(&files).path(), 7000);
    engine.release_space().unwrap();
    let bytes = engine.store_stats().unwrap().wal_bytes;
    assert!(bytes <= 8 << 10, "{bytes} bytes");
    assert_whole(directory(&stable_files(&engine, dir.path())).path(), 7000);
    write(&engine, 7000..7400);
    engine.close().unwrap();
    assert!(!self::files(dir.path()).iter().any(|file| is_of(".spare", file)));
    assert_whole(dir.path(), 7400);
}

#[test]
fn a_missing_segment_or_end_is_a_loss_although_a_bucket_is_flushed_beyond_it() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    // The bucket's row is flushed, so that it shows no loss.
    write(&engine, 0..1);
    engine.flush().unwrap();
    let old_mark = fs::read(dir.path().join("jangbu-watermark")).unwrap();
    write(&engine, 1..500);
    let mut intact = stable_files(&engine, dir.path());
    assert_eq!(intact.iter().filter(|file| is_of("family bucket", *file)).count(), 2);
    // As after a power failure, so that only the journal itself can tell.
    intact.insert("jangbu-watermark".into(), old_mark);
    assert_whole(directory(&intact).path(), 500);
    let all = segments(dir.path());
    for lost in [&all[..1], &all[1..2], &all[1..]] {
        let mut files = intact.clone();
        files.retain(|path, _| !lost.contains(&dir.path().join(path)));
        assert_refused(&files);
    }
}

#[test]
fn a_torn_record_behind_the_last_synced_one_is_no_loss() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    write(&engine, 0..20);
    let intact = stable_files(&engine, dir.path());
    let changed = |change: fn(&mut Vec<u8>, usize)| {
        let mut files = intact.clone();
        let bytes = files.iter_mut().rfind(|(path, bytes)| is_of(".log", (path, bytes))).unwrap().1;
        let end = bytes.iter().rposition(|byte| *byte != 0xff).unwrap() + 1;
        change(bytes, end);
        files
    };
    assert_whole(directory(&changed(|bytes, end| bytes[end..].fill(7))).path(), 20);
    assert_whole(directory(&changed(|bytes, _| bytes.extend(b"old".repeat(30_000)))).path(), 20);
    assert_refused(&changed(|bytes, end| bytes[end - 10_000..].fill(0xff)));
}

#[test]
fn commit_positions_survive_checkpoints_and_go_with_their_log() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    for id in 1..=3 {
        log(&engine, id).save_committed(b"carried").unwrap();
        append(&log(&engine, id), vec![batch_entry(0, 1, 1, 10)]);
    }
    log(&engine, 2).save_committed(b"saved").unwrap();
    engine.save_commit_positions().unwrap();
    engine.delete(PartitionId(3)).unwrap();
    let before = stable_files(&engine, dir.path());
    engine.flush().unwrap();
    for files in [before, stable_files(&engine, dir.path())] {
        let copy = directory(&files);
        let engine = open(copy.path(), options());
        let found = [1, 2, 3].map(|id| log(&engine, id).committed());
        assert_eq!(found, [Some("carried".into()), Some("saved".into()), None]);
    }
}
