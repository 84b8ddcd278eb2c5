//! Stores written by released versions open whole.
//!
//! Each archive in `tests/stores` holds data directories and `expected.jsonl`: commands with what that release printed for
//! them. `scripts/write-store-fixture` records a release. An archive is never regenerated; a new release adds others.
//!
//! Not here: object stores, links, clusters and embedded stores, which have a module each.

mod cluster;
mod embedded;
mod link;
mod with_objects;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Output;

use jangbu_engine::inspect;
use serde_json::Value;
use tempfile::TempDir;

use super::start;
use crate::harness::{Cli, Node, PATIENCE, Serve, jangbu, program, retry, stdout, until};

/// The metadata versions of the previous release and of this one.
const RELEASED_VERSION: u64 = 13;
const CURRENT_VERSION: u64 = 14;

/// Listing ACLs needs an authorizer.
const AUTHORIZE: &[&str] = &["--authorize", "--super-users", "User:ANONYMOUS"];

/// Unpacked archives.
struct Fixture {
    dir: TempDir,
    /// Of the object store.
    url: String,
}

impl Fixture {
    fn unpack(archives: &[&str]) -> Self {
        let dir = TempDir::new().unwrap();
        archives.iter().for_each(|name| extract(name, dir.path()));
        Self { url: format!("file://{}/objects", dir.path().display()), dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// Starts a node on the release's data directory and object store.
    fn start(&self, flags: &[&str]) -> Node {
        let flags = [AUTHORIZE, &["--object-store", &self.url], flags].concat();
        start(&self.path("data"), &flags)
    }

    /// Runs a command that reads the object store without a node.
    fn run(&self, args: &[&str]) -> Output {
        let mut command = jangbu();
        command.args(args).args(["--json", "--from", &self.url]).output().unwrap()
    }

    fn ok(&self, args: &[&str]) -> Vec<Value> {
        let output = self.run(args);
        assert!(output.status.success(), "{args:?}: {output:?}");
        json_lines(&String::from_utf8(output.stdout).unwrap())
    }

    /// Restores a cluster into an empty directory, and starts it without an object store.
    fn restore(&self, flags: &[&str]) -> Node {
        let data = self.path("restored");
        self.ok(&[&["restore", "--data", data.to_str().unwrap()], flags].concat());
        start(&data, AUTHORIZE)
    }
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| line.parse().unwrap()).collect()
}

fn ask(node: &Node, command: &str) -> Vec<Value> {
    json_lines(&node.ok(&command.split(' ').chain(["--json"]).collect::<Vec<_>>()))
}

/// Whether `now` has everything that `released` has. Later versions may add fields.
fn covers(now: &Value, released: &Value) -> bool {
    match (now, released) {
        (Value::Object(now), Value::Object(released)) => {
            released.iter().all(|(name, value)| now.get(name).is_some_and(|now| covers(now, value)))
        }
        (Value::Array(now), Value::Array(released)) => {
            now.len() == released.len() && now.iter().zip(released).all(|(a, b)| covers(a, b))
        }
        _ => now == released,
    }
}

fn assert_prints_the_same(node: &Node, expected: &str) {
    assert!(expected.lines().count() >= 10, "the fixture has too few commands");
    for line in expected.lines() {
        let expected: Value = serde_json::from_str(line).unwrap();
        let command = expected["command"].as_str().unwrap();
        let output = node.run(&command.split(' ').collect::<Vec<_>>());
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(Value::from(output.status.code()), expected["code"], "{command}: {error}");
        let printed = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
        let printed: Value = printed.map(Result::unwrap).collect();
        assert!(covers(&printed, &expected["output"]), "{command} printed {printed}");
    }
}

fn assert_verifies(data: &Path) {
    let mut verify = jangbu();
    let output = verify.args(["inspect", "verify"]).arg(data).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn storage_format(data: &Path) -> u32 {
    let line = std::fs::read_to_string(data.join("jangbu-format")).unwrap();
    line.strip_prefix("jangbu storage format ").unwrap().trim_end().parse().unwrap()
}

/// Waits for the current metadata version, which implies the current storage format.
fn assert_is_upgraded(node: &Node, data: &Path) {
    until("the metadata version is the current one", || {
        (node.metric("jangbu_metadata_version") == CURRENT_VERSION).then_some(())
    });
    assert_eq!(storage_format(data), 6);
}

/// Every file under `dir` with its bytes, and every directory with `None`.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    for path in std::fs::read_dir(dir).unwrap().map(|child| child.unwrap().path()) {
        if path.is_dir() {
            found.extend(contents(&path));
        }
        let bytes = path.is_file().then(|| std::fs::read(&path).unwrap());
        found.insert(path, bytes);
    }
    found
}

/// `launch` starts a node with `--hold-version` on `data`, whose metadata has `version`.
fn assert_refuses_to_hold(data: &Path, version: u64, launch: impl FnOnce() -> Node) {
    let before = contents(data);
    let mut node = launch();
    assert!(node.await_exit().code().is_some_and(|code| code != 0));
    let (log, version) = (node.log(), format!("metadata version {version}"));
    let is_refusal = |line: &str| line.contains(&version) && line.contains("--hold-version");
    assert!(log.lines().any(is_refusal), "{log}");
    let after = contents(data);
    let paths = before.keys().chain(after.keys());
    let changed: Vec<_> = paths.filter(|path| before.get(*path) != after.get(*path)).collect();
    assert!(changed.is_empty(), "the refusal has changed {changed:?}");
}

fn assert_alice_writes_only_to_hourly(data: &Path, flags: &[&str]) {
    let password = data.with_file_name("password");
    std::fs::write(&password, "fixture-password\n").unwrap();
    let node = Serve::new()
        .data(data)
        .flags(flags)
        .line("--authorize --listen SASL_PLAINTEXT://127.0.0.1:0")
        .start();
    for (topic, is_allowed) in [("hourly", true), ("plain", false)] {
        let args =
            ["produce", topic, "--user", "alice", "--password-file", password.to_str().unwrap()];
        let output = node.feed(&args, "after the upgrade\n");
        assert_eq!(output.status.success(), is_allowed, "{topic}: {output:?}");
    }
}

fn extract(name: &str, dir: &Path) {
    let archive = &format!("tests/stores/{name}.tar.gz");
    let unpacked = program("tar").args(["-xzf", archive, "-C"]).arg(dir).status();
    assert!(unpacked.unwrap().success());
}

/// The unpacked archive of a format, and its expected output.
fn unpack(format: u32) -> (TempDir, String) {
    let dir = TempDir::new().unwrap();
    extract(&format!("format-{format}"), dir.path());
    let expected = std::fs::read_to_string(dir.path().join("expected.jsonl")).unwrap();
    (dir, expected)
}

fn buckets(node: &Node) -> u64 {
    node.metric("jangbu_engine_buckets")
}

#[test]
fn a_store_of_format_4_opens_whole_and_its_small_buckets_are_merged() {
    let (dir, expected) = unpack(4);
    let data = dir.path().join("data");
    let before = jangbu_engine::inspect::Store::open(&data).unwrap().buckets().unwrap().len();
    assert!(before > 12, "the release left a bucket for each hour");

    let node = start(&data, &[]);
    retry(PATIENCE, || match buckets(&node) {
        ..=6 => Ok(()),
        count => Err(format!("{count} buckets remain")),
    });
    assert_prints_the_same(&node, &expected);
    node.ok_with(&["produce", "hourly"], "after the upgrade\n");
    assert_eq!(node.ok(&["consume", "hourly", "--offset", "12"]), "after the upgrade\n");
    assert_is_upgraded(&node, &data);
    drop(node);
    assert_verifies(&data);
}

#[test]
fn a_store_of_format_5_opens_whole_with_its_users_and_acls() {
    let (dir, expected) = unpack(5);
    let data = dir.path().join("data");
    assert!(std::fs::read_dir(data.join("payloads")).unwrap().count() > 0);
    assert_prints_the_same(&start(&data, AUTHORIZE), &expected);
    assert_alice_writes_only_to_hourly(&data, &[]);
    assert_verifies(&data);
    assert!(!data.join("store/lost").exists(), "a crash sets nothing aside");
}

#[test]
fn a_power_cut_of_0_5_0_loses_no_batch_whose_rows_are_only_in_payload_frames() {
    let fixture = Fixture::unpack(&["release-0.5.0-power-cut"]);
    let data = fixture.path("data");
    // The number of batches whose rows are in the journal or in an SST file.
    let indexed = || {
        let dump = jangbu().args(["inspect", "dump", "--topic", "large"]).arg(&data).output();
        stdout(dump.unwrap()).matches(" offsets ").count()
    };
    assert_eq!(indexed(), 2);
    assert!(inspect::Store::open(&data).unwrap().awaits_replay().unwrap());

    let mut node = start(&data, AUTHORIZE);
    assert_eq!(ask(&node, "consume large --from-beginning").len(), 5);
    assert_prints_the_same(&node, &fixture.read("expected.jsonl"));
    assert_is_upgraded(&node, &data);
    node.terminate();
    assert_eq!(indexed(), 5);
    assert_verifies(&data);
    assert!(!data.join("store/lost").exists(), "a power cut sets nothing aside");
}

#[test]
fn an_upgrade_from_0_5_0_is_held_until_it_is_finalized() {
    let fixture = Fixture::unpack(&["release-0.5.0", "release-0.5.0-objects"]);
    let node = fixture.start(&["--hold-version"]);
    assert_prints_the_same(&node, &fixture.read("expected.jsonl"));
    assert_eq!(node.metric("jangbu_metadata_version"), RELEASED_VERSION);

    let audited = node.metric("jangbu_audit_changes_total");
    let change = ["user", "password", "alice", "--new-password-file", "-", "--disconnect"];
    let refused = node.feed(&change, "another\n");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("was not changed"), "{refused:?}");
    let raised = node.ok(&["cluster", "finalize"]);
    assert_eq!(node.metric("jangbu_audit_changes_total"), audited + 1);
    assert!(raised.contains(&format!("from {RELEASED_VERSION} to {CURRENT_VERSION}")), "{raised}");
    assert_is_upgraded(&node, &fixture.path("data"));
    assert!(node.ok(&["cluster", "finalize"]).starts_with("nothing to finalize"));
}

#[test]
fn the_version_of_an_older_store_cannot_be_held() {
    for (archive, version) in
        [("format-4", 1), ("format-5", 7), ("release-0.3.0", 10), ("release-0.4.0", 12)]
    {
        let fixture = Fixture::unpack(&[archive]);
        let data = fixture.path("data");
        assert_refuses_to_hold(&data, version, || {
            Serve::new().data(&data).flags(&["--hold-version"]).launch()
        });
    }
}

#[test]
fn a_new_cluster_has_no_version_to_hold() {
    let dir = TempDir::new().unwrap();
    let node = start(dir.path(), &["--hold-version"]);
    assert_is_upgraded(&node, dir.path());
    assert!(node.ok(&["cluster", "finalize"]).starts_with("nothing to finalize"));
}

#[test]
fn a_repaired_store_serves_the_same_without_its_manifest_or_a_metadata_column_family() {
    for lost in ["MANIFEST", "meta", "default"] {
        let (dir, expected) = unpack(5);
        let data = dir.path().join("data");
        if lost != "MANIFEST" {
            // Moves the rows of the WAL to SST files.
            let options = jangbu_engine::Options::default();
            drop(jangbu_engine::Engine::open(&data, options, std::sync::Arc::new(|_| ())).unwrap());
        }
        for file in std::fs::read_dir(data.join("store")).unwrap().map(Result::unwrap) {
            let (name, bytes) =
                (file.file_name().into_string().unwrap(), std::fs::read(file.path()).unwrap());
            let is_of_family = String::from_utf8_lossy(&bytes).contains(&format!("name{lost}"));
            if name.starts_with(lost) || (name.contains(".sst") && is_of_family) {
                std::fs::remove_file(file.path()).unwrap();
            }
        }
        assert_ne!(inspect::repair(&data).unwrap(), inspect::Repair::NotNeeded, "{lost}");
        let node = start(&data, &[AUTHORIZE, &["--accept-loss"]].concat());
        // One key of each partition; the second is deleted.
        for (key, code) in [("key-1", 0), ("key-3", 5)] {
            until("the key index is rebuilt", || {
                (node.run(&["get", "table", key]).status.code() == Some(code)).then_some(())
            });
        }
        assert_prints_the_same(&node, &expected);
        node.ok_with(&["produce", "hourly"], "after the repair\n");
        drop(node);
        let node = start(&data, AUTHORIZE);
        assert_eq!(node.ok(&["consume", "hourly", "--offset", "3"]), "after the repair\n");
        drop(node);
        assert_verifies(&data);
    }
}
