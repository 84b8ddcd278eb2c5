//! Backups of a store that is in use.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use jangbu_engine::embedded::{Condition, Error, Log, LogOptions, NewRecord, Store, StoreOptions};
use proptest::prelude::Rng;

use super::{assert_verifies, small_store};
use crate::damage::rng;

fn logs(store: &Store) -> [Log; 3] {
    let all = LogOptions::new();
    [("state", all.compacted(true)), ("outbox", all.retention_bytes(1 << 20)), ("events", all)]
        .map(|(name, options)| store.log_with(name, options).unwrap())
}

#[test]
fn a_backup_under_load_has_every_acknowledged_append_and_no_half_of_one() {
    let home = tempfile::tempdir().unwrap();
    let (store, is_done) = (small_store(&home.path().join("store")), AtomicBool::new(false));
    let ([state, outbox, events], mut noise) = (logs(&store), vec![0; 100_000]);
    rng(1).fill_bytes(&mut noise);
    let write = |bytes: usize| {
        while !is_done.load(Ordering::Relaxed) && events.end() < 20_000 {
            let batch = store.batch().append(&state, [NewRecord::keyed(bytes.to_string(), "v")]);
            batch
                .append(&outbox, [&noise[..bytes]])
                .append(&events, [&noise[..200]])
                .commit()
                .unwrap();
        }
    };
    let backups = thread::scope(|scope| {
        [10, 20, 3000, 100_000]
            .into_iter()
            .for_each(|bytes| drop(scope.spawn(move || write(bytes))));
        let back_up = |number: u64| {
            events.wait((events.end() + 100).min(19_999), super::FOREVER)?;
            if number % 2 == 1 {
                store.flush()?;
            }
            let (dir, acknowledged) = (home.path().join(format!("backups/{number}")), events.end());
            store.backup(&dir).map(|()| (dir, acknowledged))
        };
        let backups: Result<Vec<_>, Error> = (0..5).map(back_up).collect();
        is_done.store(true, Ordering::Relaxed);
        backups.unwrap()
    });
    store.close().unwrap();
    assert_verifies(&home.path().join("store"));
    for (dir, acknowledged) in backups {
        assert_verifies(&dir);
        let copy = small_store(&dir);
        let copied = logs(&copy);
        let end = copied[0].end();
        assert!(end >= acknowledged && copied.each_ref().map(Log::end) == [end; 3], "{copied:?}");
        assert_eq!(copied.each_ref().map(Log::id), [state.id(), outbox.id(), events.id()]);
        assert_eq!(copied[0].scan("").map(|it| it.unwrap().version()).max(), Some(end - 1));
        assert!(copied[1].range(..).all(|record| noise.starts_with(record.unwrap().value())));
        assert_eq!(copied[2].read(0).map(Result::unwrap).count() as u64, end);
        assert_eq!(copy.scrub(), Ok(()));
        assert!(copied[2].append("next").unwrap() > end);
    }
}

#[test]
fn repeated_backups_do_not_lengthen_the_journal() {
    let home = tempfile::tempdir().unwrap();
    let store = small_store(&home.path().join("store"));
    (0..10).for_each(|number| store.backup(home.path().join(number.to_string())).unwrap());
    assert!(crate::fixture::segments(&home.path().join("store")).len() <= 2);
}

#[test]
fn a_backup_overwrites_nothing_and_keeps_out_of_the_reserve() {
    let home = tempfile::tempdir().unwrap();
    let [dir, first, file] = ["store", "first", "file"].map(|name| home.path().join(name));
    let store = small_store(&dir);
    store.backup(&first).unwrap();
    std::fs::write(&file, "").unwrap();
    let before = crate::damage::files(&first);
    for refused in
        [&first, &file, &dir, &dir.join("payloads/new"), &home.path().to_owned(), &"".into()]
    {
        assert!(matches!(store.backup(refused), Err(Error::Invalid(_))), "{}", refused.display());
    }
    assert!(crate::damage::files(&first) == before && small_store(&first).logs().is_empty());
    store.close().unwrap();
    assert_eq!(store.backup(home.path().join("closed")), Err(Error::Closed));
    let full = Store::open_with(&dir, StoreOptions::new().disk_reserve_bytes(1 << 60)).unwrap();
    assert!(matches!(full.backup(home.path().join("full")), Err(Error::DiskFull(_))));
}

#[test]
fn a_restored_log_assigns_no_offset_of_its_original_again() {
    let home = tempfile::tempdir().unwrap();
    let (store, backup) = (small_store(&home.path().join("store")), home.path().join("backup"));
    let append = |log: &Log, value: &str| log.append(NewRecord::keyed("k", value)).unwrap();
    let originals = logs(&store);
    assert_eq!(originals.each_ref().map(|log| append(log, "kept")), [0; 3]);
    store.backup(&backup).unwrap();
    assert_eq!(originals.each_ref().map(|log| append(log, "lost")), [1; 3]);
    let saved = originals[0].end();
    // Each opening appends to one more log, so the others must remember that they are restored.
    for number in 0..3 {
        let copy = small_store(&backup);
        let log = &logs(&copy)[number];
        assert!(matches!(log.read(saved).next(), Some(Err(Error::OutOfRange { .. }))));
        let first = log.append_if(Condition::end(1), [NewRecord::keyed("k", "new")]).unwrap().start;
        assert!(first > saved && append(log, "newer") == first + 1 && log.end() == first + 2);
        assert_eq!(log.read(saved).map(|it| it.unwrap().offset()).last(), Some(first + 1));
        assert_eq!(log.get("k").unwrap().unwrap().value(), b"newer");
        if number > 0 {
            let backwards: Vec<_> = log.range(..).rev().map(|it| it.unwrap().offset()).collect();
            assert_eq!(backwards, [first + 1, first, 0]);
            let earlier = &logs(&copy)[number - 1];
            assert_eq!(earlier.end(), append(earlier, "no second gap"));
        }
        assert_eq!(append(&copy.log(&format!("new-{number}")).unwrap(), "first"), 0);
        copy.close().unwrap();
    }
    assert_verifies(&backup);
}
