//! The store in memory and in a directory. `server/tests/clients/s3.py` and `providers.py` cover the servers.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::time::SystemTime;

use super::*;
use crate::testing::{Fault, Memory};

fn directory(path: &std::path::Path) -> Store {
    let object_store = Some(format!("file://{}", path.display()));
    let config = Config { object_store, ..Config::default() };
    Store::open(&config).unwrap().unwrap()
}

fn names_of(listed: Result<Vec<Listed>>) -> Vec<String> {
    listed.unwrap().into_iter().map(|object| object.name).collect()
}

#[tokio::test]
async fn objects_are_immutable_and_stay_under_their_prefix() {
    let dir = tempfile::tempdir().unwrap();
    for root in [Memory::new().store(), directory(&dir.path().join("new dir/장부~[1]/"))] {
        let (store, other) = (root.for_cluster("a"), root.for_cluster("ab"));
        store.check().await.unwrap();
        other.check().await.unwrap();
        for name in ["data/2", "data/1", "data/1"] {
            store.create(name, "hello").await.unwrap();
            other.copy(&store.read_only(), name, "data/copy").await.unwrap();
        }
        assert!(matches!(store.create("data/1", "hell").await, Err(Error::Exists { .. })));
        assert!(matches!(store.read_only().create("x", "").await, Err(Error::Refused { .. })));
        assert!(matches!(store.read_only().delete("data/1").await, Err(Error::Refused { .. })));
        assert!(matches!(store.get("../ab/data/copy").await, Err(Error::Missing { .. })));
        assert_eq!(root.clusters().await.unwrap(), ["a", "ab"]);
        assert_eq!(names_of(store.list("").await), ["data/1", "data/2"]);
        assert_eq!(store.names_after("data", "data/1").await.unwrap(), ["data/2"]);
        assert_eq!(store.get_range("data/1", 1..3).await.unwrap(), "el");
        for range in [3..6, 5..6] {
            let truncated = store.damaged("data/1", client::TRUNCATED);
            assert_eq!(store.get_range("data/1", range).await, Err(truncated));
        }
        store.delete_all(&["data/0", "data/1", "data/2"].map(String::from)).await.unwrap();
        assert_eq!(store.list("").await.unwrap(), []);
        assert_eq!(other.get("data/copy").await.unwrap(), "hello");
    }
}

#[tokio::test(start_paused = true)]
async fn create_succeeds_only_if_the_object_was_written() {
    for fault in [Fault::LoseReply, Fault::Fail, Fault::Hang] {
        let memory = Memory::new();
        memory.set_hook(move |op, _| if op == Op::Put { fault } else { Fault::None });
        let store = memory.store();
        assert_eq!(store.create("a", "1").await.is_ok(), fault == Fault::LoseReply);
        assert_eq!(store.is_down(), memory.read("a").is_none());
    }
}

#[tokio::test]
async fn a_vanished_directory_is_an_outage_and_is_not_created_again() {
    let dir = tempfile::tempdir().unwrap();
    let (here, away) = (dir.path().join("c"), dir.path().join("away"));
    let store = directory(dir.path()).for_cluster("c");
    store.create_directory().await.unwrap();
    store.create("data/1", "1").await.unwrap();
    fs::rename(&here, &away).unwrap();
    for error in [
        store.create("data/2", "2").await.unwrap_err(),
        store.get("data/1").await.unwrap_err(),
        store.list("data").await.unwrap_err(),
        store.delete("data/1").await.unwrap_err(),
    ] {
        assert!(matches!(error, Error::Unavailable { .. }), "{error}");
    }
    assert!(store.is_down() && !here.exists());
    fs::rename(&away, &here).unwrap();
    assert_eq!(store.get("data/1").await.unwrap(), "1");
    assert!(!store.is_down());
}

#[tokio::test]
async fn files_are_private_and_only_old_staging_files_are_swept() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    let store = directory(&path("s")).for_cluster("c");
    store.create_directory().await.unwrap();
    store.create("data/1", "1").await.unwrap();
    for name in ["s", "s/c", "s/c/data", "s/c/data/1"] {
        assert_eq!(path(name).metadata().unwrap().permissions().mode() & 0o77, 0, "{name}");
    }
    let files = ["s/c/data/1", "s/c/data/2#1", "s/c/data/3#1"].map(path);
    let (old, new) = (SystemTime::UNIX_EPOCH, SystemTime::now());
    for (file, time) in files.iter().zip([old, old, new]) {
        File::create(file).unwrap().set_modified(time).unwrap();
    }
    store.sweep_staging().await.unwrap();
    assert_eq!(files.map(|file| file.exists()), [true, false, true]);
}

#[tokio::test]
async fn only_a_yielding_handle_does_its_file_io_on_the_upload_threads() {
    let dir = tempfile::tempdir().unwrap();
    let store = directory(dir.path());
    store.yielding(true).create("a", vec![0_u8; 1 << 20]).await.unwrap();
    for (yields, expected) in [(true, "upload"), (false, "object-store")] {
        let handle = store.yielding(yields);
        let name = handle.request(Op::List, "a", 0, |_| async {
            let name = || std::thread::current().name().unwrap().to_owned();
            Ok(tokio::task::spawn_blocking(name).await.unwrap())
        });
        assert_eq!(name.await.unwrap(), expected);
    }
}

/// Opening a store sends no request.
#[test]
fn a_gcloud_login_is_accepted_and_googles_erasure_is_not_vouched_for() {
    let dir = tempfile::tempdir().unwrap();
    let open = |kind: &str| {
        let file = dir.path().join("key.json");
        let fields = r#""client_id": "id", "client_secret": "hidden", "refresh_token": "hidden""#;
        fs::write(&file, format!(r#"{{"type": "{kind}", {fields}}}"#)).unwrap();
        Store::open(&Config {
            object_store: Some("gs://bucket".to_owned()),
            object_store_endpoint: Some("http://127.0.0.1:1".to_owned()),
            object_store_secret_key_file: Some(file),
            ..Config::default()
        })
    };
    let store = open("authorized_user").unwrap().unwrap();
    assert!(store.may_keep_deleted().unwrap().contains("soft delete"));
    let error = open("external_account").unwrap_err().to_string();
    assert!(error.contains("service account key") && !error.contains("hidden"), "{error}");
}

#[test]
fn a_hung_file_takes_no_thread_of_the_node_and_does_not_block_its_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    // Opening a FIFO blocks until it has a writer.
    let made = std::process::Command::new("mkfifo").arg(dir.path().join("hung")).status();
    assert!(made.unwrap().success());
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).max_blocking_threads(1);
    runtime.build().unwrap().block_on(async {
        let store = directory(dir.path());
        for _ in 0..200 {
            let error = store.get("hung").await.unwrap_err().to_string();
            assert!(error.contains("/hung: timed out"), "{error}");
            tokio::task::spawn_blocking(|| ()).await.unwrap();
        }
    });
}
