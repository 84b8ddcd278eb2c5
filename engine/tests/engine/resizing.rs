//! The engine keeps to new sizes, whether it gets them while it runs or at a restart.

use std::path::Path;
use std::process::Command;

use jangbu_engine::{Offset, Options};

use crate::fixture::{append, batch_entry, log, open, small};
use crate::opening::options_file;

const CHILD_DIR: &str = "JANGBU_TEST_RECOVERY_DIR";
const WAL_BYTES: u64 = 96 << 20;
const BATCH_BYTES: usize = 6 << 10;
const BATCHES: u64 = WAL_BYTES / BATCH_BYTES as u64;

#[test]
fn sizes_change_while_appends_go_on() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options { spare_buckets: false, ..Options::default() });
    let (log, mut appended) = (log(&engine, 1), 0);
    for options in [Options::default().fit(64 << 20), Options::default()] {
        std::thread::scope(|scope| {
            let resizing = scope.spawn(|| while !engine.resize(&options).unwrap() {});
            while !resizing.is_finished() {
                append(&log, vec![batch_entry(appended, 1, 1, 100)]);
                appended += 1;
            }
        });
        let stats = engine.stats();
        assert_eq!(stats.memtables_bytes_max, options.memtables_bytes_max);
        assert_eq!(stats.queue_bytes_max, options.queue_bytes_max);
        let setting = format!("max_total_wal_size={}\n", 2 * options.memtables_bytes_max);
        assert!(options_file(dir.path()).contains(&setting), "{setting}");
    }
    assert_eq!(crate::keyed::read_all(&log, 0, 1 << 20).len() as u64, appended);
}

fn peak_memory_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let (_, rest) = status.split_once("VmHWM:").unwrap();
    rest.split_whitespace().next().unwrap().parse::<u64>().unwrap() << 10
}

/// The recovery runs in a second process, whose peak memory is its own.
#[test]
fn recovery_keeps_to_memtables_that_are_smaller_than_the_wal() {
    if let Some(dir) = std::env::var_os(CHILD_DIR) {
        let before = peak_memory_bytes();
        let engine = open(Path::new(&dir), small());
        let used = peak_memory_bytes() - before;
        assert_eq!(log(&engine, 1).state().end_offset, Offset(BATCHES.cast_signed()));
        assert!(used < WAL_BYTES / 2, "recovery took {used} bytes");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let (memtable_bytes, memtables_bytes_max) = (256 << 20, 512 << 20);
    let bucket_bytes_max = 1 << 30;
    let engine = open(
        dir.path(),
        Options { memtable_bytes, memtables_bytes_max, bucket_bytes_max, ..small() },
    );
    engine.set_payload_files(false);
    for first in (0..BATCHES).step_by(1024) {
        let entries = (first..first + 1024).map(|index| batch_entry(index, 1, 1, BATCH_BYTES));
        append(&log(&engine, 1), entries.collect());
    }
    assert!(engine.store_stats().unwrap().memtable_bytes > WAL_BYTES);
    // A clean close may flush.
    let crashed = crate::fixture::PowerCut::keep_wal(dir.path()).keep_frames(dir.path());
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", std::thread::current().name().unwrap()]).env(CHILD_DIR, crashed.path());
    let printed =
        String::from_utf8(child.output().unwrap().stdout).unwrap().replace('\n', "\n    ");
    assert!(printed.contains(" 1 passed;"), "{printed}");
}
