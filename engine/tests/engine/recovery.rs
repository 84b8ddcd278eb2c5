//! A start after a crash writes only what was not flushed, and ignores what an earlier copy has left in its directory.

use std::fs;
use std::io::Read;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use jangbu_engine::inspect::{Repair, Store, repair};
use jangbu_engine::{Engine, Error, Offset, Options, PartitionId};

use crate::damage::{Files, directory, files, is_of, stable_files};
use crate::fixture::{append, batch_entry, indexes, log, open, segments, small};

const BYTES: usize = 3000;

fn options() -> Options {
    Options { bucket_bytes_max: 1 << 30, ..small() }
}

fn write(engine: &Engine, range: Range<u64>) {
    for first in range.step_by(10) {
        let entries = (first..first + 10).map(|index| batch_entry(index, 1, 1, BYTES));
        append(&log(engine, 1), entries.collect());
    }
}

fn assert_whole(dir: &Path, offsets: Range<u64>) {
    let engine = open(dir, options());
    let (log, state) = (log(&engine, 1), log(&engine, 1).state());
    let entries = log.read(state.log_start_offset, state.end_offset, usize::MAX).unwrap();
    assert_eq!(indexes(&entries), Vec::from_iter(offsets));
    engine.close().unwrap();
    assert_eq!(Store::open(dir).unwrap().verify(|_, _| ()).unwrap().problems, []);
}

fn sst_bytes(files: &Files) -> usize {
    files.iter().filter(|file| is_of(".sst", *file)).map(|(_, bytes)| bytes.len()).sum()
}

/// A killed store with 1,000 entries in its journal, most of which are also in SST files.
fn killed() -> Files {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    write(&engine, 0..1000);
    let files = stable_files(&engine, dir.path());
    assert!(sst_bytes(&files) > 500 * BYTES);
    files
}

#[test]
fn a_start_writes_no_row_that_is_flushed_already() {
    let dir = directory(&killed());
    assert_whole(dir.path(), 0..1000);
    let bytes = sst_bytes(&files(dir.path()));
    assert!((1000 * BYTES..1100 * BYTES).contains(&bytes), "{bytes}");
}

#[test]
fn a_store_starts_although_its_caller_has_locked_the_directory() {
    let dir = directory(&killed());
    let held = fs::File::open(dir.path()).unwrap();
    held.lock().unwrap();
    assert_whole(dir.path(), 0..1000);
}

#[test]
fn the_journal_keeps_the_rows_of_a_damaged_sst_file() {
    let mut files = killed();
    let sst_file = files.iter_mut().find(|(path, bytes)| is_of("family bucket", (path, bytes)));
    sst_file.unwrap().1[100_000] ^= 1;
    let dir = directory(&files);
    open(dir.path(), options()).close().unwrap();
    assert!(sst_bytes(&self::files(dir.path())) > 1500 * BYTES, "they are stored again");
}

/// A copy of a stopped store over one that was made several checkpoints earlier. Offsets below 50 were deleted in between.
fn copied_twice(is_killed: bool) -> Files {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    write(&engine, 0..300);
    log(&engine, 1).set_log_start(Offset(10)).unwrap();
    write(&engine, 300..310);
    let mut copy = stable_files(&engine, dir.path());
    log(&engine, 1).set_log_start(Offset(50)).unwrap();
    for range in [310..600, 600..900] {
        write(&engine, range);
        engine.flush().unwrap();
    }
    write(&engine, 900..1000);
    let last = match is_killed {
        true => stable_files(&engine, dir.path()),
        false => engine.close().map(|()| files(dir.path())).unwrap(),
    };
    assert!(copy.iter().any(|file| is_of(".log", file) && !last.contains_key(file.0)));
    copy.extend(last);
    copy
}

#[test]
fn released_segments_in_a_copy_are_not_replayed() {
    for is_killed in [false, true] {
        let copy = copied_twice(is_killed);
        assert_whole(directory(&copy).path(), 50..1000);
        let dir = directory(&copy);
        assert_eq!(repair(dir.path()).unwrap(), Repair::NotNeeded);
        assert_whole(dir.path(), 50..1000);
    }
}

#[test]
fn inspect_sees_the_journal_behind_released_segments_and_changes_nothing() {
    let copy = copied_twice(true);
    let dir = directory(&copy);
    let store = Store::open(dir.path()).unwrap();
    let (state, _) = store.log_state(PartitionId(1)).unwrap();
    assert_eq!((state.log_start_offset, state.end_offset), (Offset(50), Offset(1000)));
    assert_eq!(store.verify(|_, _| ()).unwrap().problems, []);
    assert!(files(dir.path()) == copy);
}

#[test]
fn released_segments_without_a_gap_make_up_for_a_manifest_that_lacks_the_end_of_their_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    write(&engine, 0..100);
    // The checkpoint still writes to them, and then deletes them.
    let held = segments(dir.path()).into_iter().map(|path| (fs::File::open(&path).unwrap(), path));
    let held = Vec::from_iter(held);
    engine.flush().unwrap();
    let mut copy = stable_files(&engine, dir.path());
    for (mut file, path) in held {
        let bytes = copy.entry(path.strip_prefix(dir.path()).unwrap().to_owned()).or_default();
        file.read_to_end(bytes).unwrap();
    }
    cut_last_flush(&mut copy);
    assert_whole(directory(&copy).path(), 0..100);
}

/// A flush ends with a record of about 16 bytes, which lists no file.
fn cut_last_flush(files: &mut Files) {
    let manifest =
        files.iter_mut().find(|(path, bytes)| is_of("MANIFEST", (path, bytes))).unwrap().1;
    manifest.truncate(manifest.len() - 40);
}

#[test]
fn a_start_may_end_before_its_first_flush_is_in_the_manifest() {
    let dir = tempfile::tempdir().unwrap();
    let mut files = stable_files(&open(dir.path(), options()), dir.path());
    files
        .retain(|path, bytes| !is_of(".log", (path, bytes)) && !path.ends_with("jangbu-watermark"));
    assert!(sst_bytes(&files) > 0);
    cut_last_flush(&mut files);
    open(directory(&files).path(), options()).close().unwrap();
}

#[test]
fn released_segments_do_not_stand_in_for_a_missing_one() {
    let dir = directory(&copied_twice(true));
    let all = segments(dir.path());
    fs::remove_file(&all[all.len() - 2]).unwrap();
    let refused = Engine::open(dir.path(), options(), Arc::new(|_| ()));
    assert!(matches!(refused, Err(Error::Lost { .. })), "{refused:?}");
}
