//! Batches that are compressed at rest: readers get the original, replicas the stored form, and sizes count both.

use jangbu_engine::inspect::Store;
use jangbu_engine::{Cached, Error, Index, NewEntry, Offset, Options, PayloadPart, at_rest, batch};

use crate::fixture::{append, batch_entry, durable, log, open, plain_and_stored, reclaim};

const BYTES: usize = 100_000;

#[test]
fn readers_get_the_original_from_the_cache_the_memtable_and_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let (plain, stored): (Vec<_>, Vec<_>) =
        (0..3).map(|index| plain_and_stored(batch_entry(index, 7, 2, BYTES))).unzip();
    let stamped = |entry: &NewEntry| {
        let mut bytes = entry.payload.to_vec();
        batch::stamp(&mut bytes, Offset(2 * entry.index.0.cast_signed()), 7);
        bytes
    };
    let expected: Vec<_> = plain.iter().map(stamped).collect();
    let check = |log: &jangbu_engine::PartitionLog| {
        let read = log.read(Offset(0), Offset(6), usize::MAX).unwrap();
        assert!(read.iter().map(|entry| &entry.payload).eq(&expected));
        assert_eq!(log.read(Offset(0), Offset(6), 2 * BYTES + 200).unwrap().len(), 2);
        let header = log.entries(Index(1), Index(2), 1, PayloadPart::Header).unwrap();
        assert_eq!(header[0].payload, expected[1][..batch::HEADER_BYTES]);
        let sent = log.stored_entries(Index(0), Index(3), usize::MAX).unwrap();
        assert!(sent.iter().map(|entry| entry.payload.to_vec()).eq(stored.iter().map(stamped)));
        assert_eq!(log.size().unwrap().live_bytes, 3 * (BYTES as u64 + 61));
        let compressed: usize = stored.iter().map(|entry| entry.payload.len()).sum();
        assert_eq!(log.compressed_size().unwrap().live_bytes, compressed as u64);
    };
    let engine = open(dir.path(), Options::default());
    append(&log(&engine, 1), stored.clone());
    assert!(log(&engine, 1).is_cached(Offset(0)));
    let quick = log(&engine, 1).read_cached(Offset(0), Offset(i64::MAX), BYTES).unwrap();
    assert!(matches!(quick, Cached::Miss(_)), "too much to decompress without blocking");
    check(&log(&engine, 1));
    let cached = |end, bytes_max| {
        let mut taken = Vec::new();
        log(&engine, 1).cached_entries(Index(0), Index(end), bytes_max, |entry| taken.push(entry));
        taken
    };
    for (end, bytes_max) in [(3, usize::MAX), (2, usize::MAX), (3, 1), (3, 2 * BYTES + 200)] {
        let read = log(&engine, 1).stored_entries(Index(0), Index(end), bytes_max).unwrap();
        assert_eq!(cached(end, bytes_max), read);
    }
    engine.release_memory().unwrap();
    check(&log(&engine, 1));
    drop(engine);
    check(&log(&open(dir.path(), Options::default()), 1));
    let (store, mut dumped) = (Store::open(dir.path()).unwrap(), Vec::new());
    assert_eq!(store.verify(|_, _| ()).unwrap().problems, []);
    let each = |entry: Result<(&jangbu_engine::Entry, _), Error>| {
        dumped.push(entry.unwrap().0.payload.to_vec());
        true
    };
    store.dump(jangbu_engine::PartitionId(1), each).unwrap();
    assert_eq!(dumped, expected);
}

#[test]
fn replicas_agree_on_checksums_and_retention_whichever_form_they_store() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options::default());
    let (plain, stored) = (0..30).map(|at| plain_and_stored(batch_entry(at, 1, 1, BYTES))).unzip();
    let logs = [log(&engine, 1), log(&engine, 2)];
    logs.iter().zip([plain, stored]).for_each(|(log, entries)| append(log, entries));
    let [first, second] = logs.map(|log| {
        let start = log.start_by_size(10 * BYTES as u64, Offset(30)).unwrap();
        (log.checksum(Index(0), Index(30)).unwrap().unwrap(), start.unwrap())
    });
    assert_eq!(first, second);
}

#[test]
fn a_live_bucket_is_not_copied_because_other_buckets_of_its_log_are_compressed() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(
        dir.path(),
        Options { bucket_bytes_max: 1 << 20, spare_buckets: false, ..Options::default() },
    );
    for at in 0..200 {
        let (plain, stored) = plain_and_stored(batch_entry(at, 1, 1, BYTES));
        append(&log(&engine, 1), vec![if (90..115).contains(&at) { plain } else { stored }]);
    }
    assert!(engine.stats().buckets > 2);
    assert_eq!(reclaim(&engine, true), 0);
}

#[test]
fn a_truncated_stored_form_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options::default());
    let (_, mut stored) = plain_and_stored(batch_entry(0, 1, 1, BYTES));
    assert!(at_rest::is_compressed(&stored.payload));
    stored.payload.truncate(stored.payload.len() - 1);
    let rejected = durable(|done| log(&engine, 1).append(vec![stored], done));
    assert!(matches!(rejected, Err(Error::InvalidAppend { .. })), "{rejected:?}");
}
