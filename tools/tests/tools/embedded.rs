//! The commands that meet the directory of an embedded store.

use std::fs;

use jangbu_engine::embedded::{Error, LogOptions, Store, StoreOptions};
use tempfile::TempDir;

use crate::harness::{Serve, jangbu};

fn run(args: &[&str], dir: &TempDir) -> (bool, String) {
    let output = jangbu().args(args).arg(dir.path()).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn inspect_reads_an_embedded_store_and_serve_refuses_it() {
    let dir = TempDir::new().unwrap();
    let log = Store::open(&dir).unwrap().log("orders").unwrap();
    log.append_batch(["a", "b"]).unwrap();
    log.trim(1).unwrap();
    drop(log);
    for (args, succeeds, printed) in [
        (
            &["serve", "--listen=127.0.0.1:0", "--http=127.0.0.1:0", "--data"][..],
            false,
            "embeds the engine",
        ),
        (&["inspect", "partitions"], true, " orders "),
        (&["inspect", "dump", "--topic=orders"], true, "offsets 0..=1 2 records (1 trimmed)"),
        (&["inspect", "dump", "--topic=order"], false, "log order not found"),
        (&["inspect", "verify"], true, "1 log, "),
        (&["inspect", "verify"], true, "no problems found"),
        (&["inspect", "repair"], true, "no repair needed"),
    ] {
        let (has_succeeded, text) = run(args, &dir);
        assert!(has_succeeded == succeeds && text.contains(printed), "{args:?}: {text}");
    }
    assert_eq!(Store::open(&dir).unwrap().log("orders").unwrap().end(), 2);
}

#[test]
fn an_embedded_store_refuses_the_directory_of_a_broker() {
    let dir = TempDir::new().unwrap();
    let _node = Serve::new().data(dir.path()).start();
    assert_eq!(Store::open(&dir).err(), Some(Error::BrokerDirectory(dir.path().to_owned())));
}

#[test]
fn a_store_without_its_empty_files_is_still_known_as_embedded() {
    let dir = TempDir::new().unwrap();
    Store::open(&dir).unwrap().log("orders").unwrap().append("a").unwrap();
    let format = fs::read_to_string(dir.path().join("jangbu-format")).unwrap();
    assert_eq!(format, "jangbu storage format 1006\n");
    fs::remove_file(dir.path().join("jangbu-embedded")).unwrap();
    let (_, text) = run(&["serve", "--listen=127.0.0.1:0", "--http=127.0.0.1:0", "--data"], &dir);
    assert!(text.contains("embeds the engine"), "{text}");
    assert_eq!(Store::open(&dir).unwrap().log("orders").unwrap().end(), 1);
}

/// A closed store in which the SST file that has `label` is damaged there.
fn damaged_at(label: &[u8]) -> TempDir {
    let dir = TempDir::new().unwrap();
    let store = Store::open(&dir).unwrap();
    let log = store.log_with("<orders>", LogOptions::new().compressed(false)).unwrap();
    log.append("<record>").unwrap();
    log.append(vec![0; 40_000]).unwrap();
    (0..20).for_each(|_| _ = log.append(vec![0; 4000]).unwrap());
    store.flush().unwrap();
    store.close().unwrap();
    for file in fs::read_dir(dir.path().join("store")).unwrap() {
        let path = file.unwrap().path();
        let is_table = path.extension() == Some("sst".as_ref());
        let mut bytes = if is_table { fs::read(&path).unwrap() } else { Vec::new() };
        if let Some(at) = bytes.windows(label.len()).position(|found| found == label) {
            bytes[at] ^= 4;
            fs::write(path, bytes).unwrap();
        }
    }
    dir
}

#[test]
fn a_closed_store_has_a_copy_of_its_names_and_a_repair_lists_those_that_it_loses() {
    assert_eq!(Store::open(damaged_at(b"<orders>").path()).unwrap().logs(), ["<orders>"]);
    let dir = damaged_at(b"<orders>");
    fs::remove_dir_all(dir.path().join("store/copies")).unwrap();
    let (_, text) = run(&["inspect", "repair"], &dir);
    assert!(text.contains("is now recovered-1") && text.contains("logs may be missing"), "{text}");
}

#[test]
fn a_repair_lists_the_records_that_were_found_unreadable_before() {
    let dir = damaged_at(b"<record>");
    let read = Store::open(&dir).unwrap().log("<orders>").unwrap().read(0).next().unwrap();
    assert!(matches!(read, Err(Error::Damaged(_))), "{read:?}");
    for _ in 0..2 {
        let (_, text) = run(&["inspect", "repair"], &dir);
        assert!(text.contains("lost: <orders> offsets 0..="), "{text}");
    }
}

#[test]
fn a_repair_does_not_vouch_for_the_end_of_an_interrupted_copy() {
    let dir = TempDir::new().unwrap();
    Store::open(&dir).unwrap().log("orders").unwrap().append("copied").unwrap();
    let journals = || {
        let files = fs::read_dir(dir.path().join("store")).unwrap().map(|it| it.unwrap().path());
        files.filter(|path| path.extension() == Some("log".as_ref()))
    };
    Store::open(&dir).unwrap().log("orders").unwrap().append("missing").unwrap();
    let others = ["jangbu-format", "jangbu-watermark"].map(|name| dir.path().join(name));
    journals().max().into_iter().chain(others).for_each(|path| fs::remove_file(path).unwrap());
    let (_, text) = run(&["inspect", "repair"], &dir);
    assert!(text.contains("possibly lost: orders from offset"), "{text}");
    let log = Store::open_with(&dir, StoreOptions::new().accept_loss(true)).unwrap().log("orders");
    let log = log.unwrap();
    assert_eq!(log.read(0).next().unwrap().unwrap().value(), b"copied");
    assert!(log.end() > 2, "no offset is assigned again");
}

#[test]
fn a_copy_without_its_watermark_is_refused_until_the_loss_is_accepted() {
    for is_empty in [false, true] {
        let dir = TempDir::new().unwrap();
        Store::open(&dir).unwrap().log("orders").unwrap().append("copied").unwrap();
        let watermark = dir.path().join("jangbu-watermark");
        if is_empty { fs::write(watermark, "") } else { fs::remove_file(watermark) }.unwrap();
        let refusal = Store::open(&dir).unwrap_err().to_string();
        assert!(refusal.contains("interrupted copy"), "{refusal}");
        let store = Store::open_with(&dir, StoreOptions::new().accept_loss(true)).unwrap();
        assert!(store.log("orders").unwrap().end() > 1, "no offset is assigned again");
        store.close().unwrap();
        let log = Store::open(&dir).unwrap().log("orders").unwrap();
        assert_eq!(log.read(0).next().unwrap().unwrap().value(), b"copied");
    }
}
