//! Appends to several logs, and appends with conditions.

use std::pin::Pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Wake, Waker};
use std::thread;

use jangbu_engine::embedded::{
    BATCH_BYTES_MAX, Batch, Condition, Conflict, Error, Log, LogOptions, NewRecord, Record, Store,
};

use super::{block_on, small_store, values};

fn increment(log: &Log, key: &str) {
    loop {
        let old = log.get(key).unwrap();
        let count = old.as_ref().map_or(0, |it| u64::from_be_bytes(it.value().try_into().unwrap()));
        let unchanged = Condition::version(key, old.as_ref().map(Record::version));
        match log.append_if(unchanged, [NewRecord::keyed(key, &(count + 1).to_be_bytes())]) {
            Err(Error::Conflict(_)) => {}
            result => return result.map(drop).unwrap(),
        }
    }
}

#[test]
fn concurrent_updates_of_a_key_lose_none_and_those_of_different_keys_share_syncs() {
    for keys in [1_u64, 8] {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir).unwrap();
        let log = &store.log_with("counters", LogOptions::new().compacted(true)).unwrap();
        thread::scope(|scope| {
            for key in (0..8).map(|thread| (thread % keys).to_string()) {
                scope.spawn(move || (0..50).for_each(|_| increment(log, &key)));
            }
        });
        let counts = Vec::from_iter(log.scan("").map(|record| record.unwrap().value().to_vec()));
        assert_eq!(counts, Vec::from_iter((0..keys).map(|_| (400 / keys).to_be_bytes())));
        assert_eq!(log.end(), 400);
        assert!(keys == 1 || store.stats().syncs < 400, "{} syncs", store.stats().syncs);
    }
}

#[test]
fn a_batch_returns_the_offsets_of_each_call() {
    let dir = tempfile::tempdir().unwrap();
    let store = small_store(dir.path());
    let [a, b, c] = ["a", "b", "c"].map(|name| store.log(name).unwrap());
    c.append("0").unwrap();
    let batch = store.batch().append(&c, [""; 0]).append(&b, ["0", "1"]).append(&a, ["0"]);
    let commit = batch.append(&b, ["2"]).require(&c, Condition::end(1)).commit_async();
    assert_eq!(block_on(commit), Ok(vec![1..1, 0..2, 0..1, 2..3]));
    assert_eq!(values(&b, 0), Vec::from_iter((0..3).map(|offset| (offset, offset.to_string()))));
    assert_eq!(store.batch().commit(), Ok(Vec::new()));
}

#[test]
fn a_batch_that_fails_for_any_reason_writes_to_no_log() {
    let (dir, other_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = small_store(dir.path());
    let [first, deleted] = ["first", "deleted"].map(|name| store.log(name).unwrap());
    let table = store.log_with("table", LogOptions::new().compacted(true)).unwrap();
    let foreign = small_store(other_dir.path()).log("foreign").unwrap();
    table.append(NewRecord::keyed("key", "v")).and_then(|_| store.delete("deleted")).unwrap();
    let fail = |add: &dyn Fn(Batch) -> Batch| {
        add(store.batch().append(&first, ["v"])).commit().unwrap_err()
    };
    let is_invalid =
        |error: Error, part| matches!(error, Error::Invalid(text) if text.contains(part));

    assert_eq!(fail(&|batch| batch.append(&deleted, ["v"])), Error::Deleted);
    assert_eq!(fail(&|batch| batch.require(&deleted, Condition::end(0))), Error::Deleted);
    assert!(is_invalid(fail(&|batch| batch.append(&table, ["v"])), "needs a key"));
    assert!(is_invalid(fail(&|batch| batch.append(&foreign, ["v"])), "another store"));
    let half = vec![0; BATCH_BYTES_MAX / 2];
    let large =
        |batch: Batch| batch.append(&first, [&half]).append(&table, [NewRecord::keyed("k", &half)]);
    assert!(is_invalid(fail(&large), "64 MiB"));
    let many =
        |batch| (0..4097).fold(batch, |batch: Batch, _| batch.require(&first, Condition::end(0)));
    assert!(is_invalid(fail(&many), "4096 conditions"));
    let error = fail(&|batch| batch.require(&table, Condition::absent("key")));
    let (log, key) = ("table".to_owned(), b"key".to_vec());
    assert_eq!(
        error,
        Error::Conflict(Conflict::Version { log, key, expected: None, actual: Some(0) })
    );
    assert_eq!(
        error.to_string(),
        r#"the key "key" of the log "table" is at version 0, but the append expects it to be absent"#
    );
    assert_eq!((first.append("only"), table.end()), (Ok(0), 1));
}

#[test]
fn whoever_is_woken_for_one_log_of_a_batch_can_read_the_others() {
    struct Reader([Log; 2], mpsc::Sender<[u64; 2]>);
    impl Wake for Reader {
        fn wake(self: Arc<Self>) {
            self.1.send(self.0.each_ref().map(Log::end)).unwrap();
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let store = small_store(dir.path());
    let (logs, (sender, seen)) = (["a", "b"].map(|name| store.log(name).unwrap()), mpsc::channel());
    let waker = Waker::from(Arc::new(Reader(logs.clone(), sender)));
    let mut waits = logs.each_ref().map(|log| log.wait_async(0));
    for wait in &mut waits {
        assert!(Pin::new(wait).poll(&mut Context::from_waker(&waker)).is_pending());
    }
    store.batch().append(&logs[0], ["v"]).append(&logs[1], ["v"]).commit().unwrap();
    assert_eq!(Vec::from_iter(seen.try_iter()), [[1, 1]; 2]);
}

#[test]
fn a_log_is_never_behind_what_a_reader_has_seen_of_another() {
    let dir = tempfile::tempdir().unwrap();
    let store = small_store(dir.path());
    let [a, b] = ["a", "b"].map(|name| store.log(name).unwrap());
    let commit = |_| store.batch().append(&b, ["v"]).append(&a, ["v"]).commit_async();
    let commits: Vec<_> = (0..5000).map(commit).collect();
    let mut seen = 0;
    while seen < 5000 {
        let ends = [seen, a.end(), b.end()];
        assert!(ends.is_sorted(), "{ends:?}");
        seen = ends[2];
    }
    assert!(commits.into_iter().all(|commit| commit.wait().is_ok()));
}
