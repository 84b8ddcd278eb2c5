//! `jangbu table` as users and scripts meet it: output, exit codes, signals, and the command that resumes a table.
//!
//! Rows are counted by reading the table's files. The format itself is tested in `server/tables` and with real readers.

mod catalog;
mod mock;

use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command, Output, Stdio};

use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field;
use serde_json::{Value, json};
use tempfile::TempDir;

use self::mock::Catalog;
use crate::harness::{self, Cli, JANGBU, Node, Serve, Signal, free_addresses, stdout, until};

/// A node with the topic `t` of one partition, and a directory in which commands run.
struct Lake {
    node: Node,
    dir: TempDir,
}

impl Lake {
    fn new() -> Self {
        Self::on(Serve::new(), TempDir::new().unwrap())
    }

    fn on(serve: Serve, dir: TempDir) -> Self {
        let lake = Self { node: serve.start(), dir };
        lake.ok("topic create t --partitions 1");
        lake
    }

    /// A command whose arguments have no spaces.
    fn command(&self, line: &str) -> Command {
        let mut command = self.node.command(&Vec::from_iter(line.split(' ')));
        command.current_dir(&self.dir);
        command
    }

    fn run(&self, line: &str) -> Output {
        self.command(line).output().unwrap()
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        stdout(self.run(line))
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --json"))).unwrap()
    }

    fn produce(&self, count: usize) {
        self.node.ok_with(&["produce", "t"], &"row\n".repeat(count));
    }

    /// Produces a record whose schema does not exist.
    fn produce_framed(&self) {
        let record = r#"{"key":null,"value":{"base64":"AAAAAGN4"},"headers":[]}"#;
        self.node.ok_with(&["produce", "t", "--format", "json"], record);
    }

    /// Returns the output of `table status` once a field has this value.
    fn await_status(&self, args: &str, field: &str, value: impl Into<Value>) -> Value {
        let (line, value) = (format!("table status {args} --json"), value.into());
        until(field, || {
            let status = serde_json::from_slice::<Value>(&self.run(&line).stdout);
            status.ok().filter(|status| status[field] == value)
        })
    }

    fn recreate_topic(&self) {
        self.ok("topic delete t");
        self.ok("topic create t --partitions 1");
    }

    /// Runs the `jangbu table resume` of an error message in a shell, as if it were pasted.
    #[track_caller]
    fn paste(&self, error: &str) -> String {
        let (_, rest) = error.rsplit_once("`jangbu table resume ").expect(error);
        let line = format!("\"$0\" table resume {}", rest.split_once('`').unwrap().0);
        let mut shell = harness::program("sh");
        stdout(shell.args(["-c", &line, JANGBU]).current_dir(&self.dir).output().unwrap())
    }
}

/// A following sync outlives its node, so a test that fails must kill it.
struct Following(Child);

impl Drop for Following {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The standard error of a command that must have exited with `code`.
#[track_caller]
fn ended(output: Output, code: i32) -> String {
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(code), "{error}");
    error
}

fn open(location: &Value) -> File {
    let location = location.as_str().unwrap();
    File::open(location.strip_prefix("file:").unwrap_or(location)).expect(location)
}

fn avro(location: &Value) -> Vec<Value> {
    let records = apache_avro::Reader::new(open(location)).unwrap();
    records.map(|record| record.unwrap().try_into().unwrap()).collect()
}

/// The sorted `_kafka_offset` of every row in the current snapshot of an append table.
fn offsets(metadata: &Value) -> Vec<i64> {
    const DELETED: i32 = 2;
    let mut snapshots = metadata["snapshots"].as_array().unwrap().iter();
    let current = snapshots.find(|it| it["snapshot-id"] == metadata["current-snapshot-id"]);
    let manifests = avro(&current.unwrap()["manifest-list"]);
    let entries = manifests.iter().flat_map(|manifest| avro(&manifest["manifest_path"]));
    let mut offsets = Vec::new();
    for entry in entries.filter(|entry| entry["status"] != DELETED) {
        let file = SerializedFileReader::new(open(&entry["data_file"]["file_path"])).unwrap();
        for row in file.get_row_iter(None).unwrap() {
            offsets.extend(row.unwrap().get_column_iter().find_map(|column| match column {
                (name, Field::Long(offset)) if name == "_kafka_offset" => Some(*offset),
                _ => None,
            }));
        }
    }
    offsets.sort_unstable();
    offsets
}

/// The same for the metadata location that `sync` has printed.
fn offsets_at(location: &str) -> Vec<i64> {
    offsets(&serde_json::from_reader(open(&json!(location.trim_end()))).unwrap())
}

#[test]
fn sync_creates_a_local_directory_continues_and_prints_only_the_metadata_location() {
    let lake = Lake::new();
    lake.produce(3);
    for command in ["status", "resume"] {
        let error = ended(lake.run(&format!("table {command} t --to lake/t")), 5);
        assert!(error.contains("there is no table at file:///"), "{error}");
    }
    assert!(!lake.dir.path().join("lake").exists());
    assert_eq!(offsets_at(&lake.ok("table sync t --to lake/t --once")), [0, 1, 2]);

    lake.produce(2);
    assert_eq!(lake.json("table status t --to lake/t")["lag_records"], 2);
    let url = format!("file://{}/lake/t", lake.dir.path().display());
    let synced = lake.json(&format!("table sync t --to {url} --once"));
    assert_eq!((&synced["records_read"], &synced["rows"]), (&json!(2), &json!(5)));
    assert_eq!(offsets_at(synced["metadata_location"].as_str().unwrap()), [0, 1, 2, 3, 4]);
    let text = lake.ok("table status t --to lake/t");
    assert!(text.contains("current") && text.contains("5 rows in"), "{text}");
    assert_eq!(lake.json("table resume t --to lake/t")["resumed"], false);
}

#[test]
fn a_mistake_ends_a_following_sync_at_once_with_its_exit_code() {
    let lake = Lake::new();
    std::fs::write(lake.dir.path().join("file"), "").unwrap();
    for (line, code, expected) in [
        ("sync t", 2, "--to"),
        ("sync t --to a --catalog http://127.0.0.1", 2, "cannot be used with"),
        ("sync t --to a --namespace n", 2, "--namespace"),
        ("sync t --to a --interval 0", 2, "longer than 0"),
        ("sync t --to a --mode upsert", 2, "latest"),
        ("status --to a", 2, "<TOPIC>"),
        ("sync absent --to a", 5, "absent"),
        ("status absent", 5, "absent"),
        ("status t", 5, "jangbu.table=append"),
        ("sync t --to s3:/bucket", 1, "BUCKET"),
        ("sync t --to a#b", 1, "cannot contain"),
        ("sync t --to file", 1, "directory"),
        ("sync t --to b --mode latest", 1, "compact"),
        ("sync t --to b --memory 512", 2, "at least 1MiB"),
    ] {
        let error = ended(lake.run(&format!("table {line}")), code);
        assert!(error.contains(expected), "{line}: {error}");
    }
    assert!(!lake.dir.path().join("a").exists());
    let dead = free_addresses::<1>()[0].to_string();
    let mut command = harness::jangbu();
    command.args(["table", "sync", "t", "--to", "a", "-b", &dead]).current_dir(&lake.dir);
    ended(command.output().unwrap(), 3);
}

#[test]
fn a_table_is_created_neither_inside_nor_around_another() {
    let lake = Lake::new();
    lake.ok("table sync t --to lake/t --once");
    std::os::unix::fs::symlink("lake/t/metadata", lake.dir.path().join("link")).unwrap();
    for to in ["lake/t/a", "lake/t/a/b", "link", "link/a", "lake"] {
        let error = ended(lake.run(&format!("table sync t --to {to} --once")), 1);
        assert!(error.contains("overlaps the table") && error.contains("lake/t;"), "{to}: {error}");
    }
    assert!(!lake.dir.path().join("lake/t/a").exists());
    lake.ok("table sync t --to lake/t2 --once");
}

#[test]
fn the_files_of_a_local_table_follow_the_umask() {
    let lake = Lake::new();
    lake.produce(1);
    let line = r#"umask 027; "$0" table sync t --to lake/t --once -b "$1""#;
    let mut shell = harness::program("sh");
    shell.args(["-c", line, JANGBU, lake.node.kafka()]).current_dir(&lake.dir);
    stdout(shell.output().unwrap());
    let mode = |name| lake.dir.path().join(name).metadata().unwrap().permissions().mode() & 0o777;
    let names = ["lake", "lake/t", "lake/t/data", "lake/t/metadata/v1.metadata.json"];
    assert_eq!(names.map(mode), [0o750, 0o750, 0o750, 0o640]);
}

#[test]
fn a_signal_commits_what_was_read() {
    let lake = Lake::new();
    // Its request for a schema shows that the command has read a record.
    let registry = Catalog::start(lake.dir.path());
    registry.state().fixed = Some((404, json!({ "error_code": 40403, "message": "no schema" })));
    lake.produce(1);
    let mut command = lake.command("table sync t --to t --interval 1h");
    command.env("JANGBU_REGISTRY", &registry.url).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut sync = Following(command.spawn().unwrap());
    lake.await_status("t --to t", "rows", 1);
    lake.produce_framed();
    until("it has read the record", || registry.state().requests.pop());
    assert_eq!(lake.json("table status t --to t")["rows"], 1);
    harness::signal(&sync.0, Signal::INT);
    let location = std::io::read_to_string(sync.0.stdout.take().unwrap()).unwrap();
    assert!(sync.0.wait().unwrap().success());
    assert_eq!(offsets_at(&location), [0, 1]);
}

#[test]
fn a_gap_fails_every_command_until_the_printed_one_accepts_it() {
    let lake = Lake::new();
    let run = |line: &str| lake.command(line).args(["--to", "it's a lake"]).output().unwrap();
    lake.produce(2);
    stdout(run("table sync t --once"));
    lake.produce(4);
    lake.ok("topic trim t --before-offset 4");
    let output = run("table sync t --once --interval 5s");
    assert_eq!(offsets_at(std::str::from_utf8(&output.stdout).unwrap()), [0, 1, 4, 5]);
    let error = ended(output, 1);
    assert!(error.contains("has a gap"), "{error}");
    ended(run("table sync t --once"), 1);
    let status = run("table status t");
    let text = String::from_utf8(status.stdout.clone()).unwrap();
    assert!(text.contains("partition 0, offsets 2 to 3"), "{text}");
    ended(status, 1);

    assert!(lake.paste(&error).starts_with("resumed"));
    stdout(run("table status t"));
    assert_eq!(offsets_at(&stdout(run("table sync t --once"))), [0, 1, 4, 5]);
}

#[test]
fn a_recreated_topic_stops_the_table_until_the_printed_command_resumes_it() {
    let lake = Lake::new();
    lake.produce(2);
    lake.ok("table sync t --to t --once");
    lake.recreate_topic();
    lake.produce(3);
    let error = ended(lake.run("table sync t --to t"), 1);
    assert!(error.contains("is stopped"), "{error}");
    let status = lake.run("table status t --to t --json");
    assert_eq!(serde_json::from_slice::<Value>(&status.stdout).unwrap()["state"], "stopped");
    ended(status, 1);
    lake.paste(&error);
    assert_eq!(offsets_at(&lake.ok("table sync t --to t --once")), [0, 0, 1, 1, 2]);
}

#[test]
fn a_registry_is_needed_only_for_a_record_with_a_schema() {
    let lake = Lake::new();
    let without_registry = || {
        let mut command = lake.command("table sync t --to t --once");
        command.env("JANGBU_REGISTRY", "ftp://127.0.0.1").output().unwrap()
    };
    lake.produce(1);
    assert_eq!(offsets_at(&stdout(without_registry())), [0]);
    lake.produce_framed();
    let error = ended(without_registry(), 1);
    assert!(error.contains("registry"), "{error}");
    let output = lake.run("table sync t --to t --once");
    assert_eq!(offsets_at(std::str::from_utf8(&output.stdout).unwrap()), [0, 1]);
    let notes = ended(output, 0);
    assert!(notes.contains("1 record so far could not be decoded"), "{notes}");
}

#[test]
fn without_a_destination_the_brokers_report_and_resume_their_tables() {
    let dir = TempDir::new().unwrap();
    let store = format!("file://{}", dir.path().display());
    let lake = Lake::on(Serve::new().flags(&["--table-store", &store]), dir);
    assert_eq!(lake.ok("table status"), "");
    let enable = "config set topic t jangbu.table=append jangbu.table.interval.ms=1000";
    lake.produce(2);
    lake.ok(enable);
    lake.await_status("t", "rows", 2);
    let list = lake.ok("table status");
    assert!(list.lines().nth(1).unwrap().contains("current"), "{list}");
    assert_eq!(lake.json("table resume t")["resumed"], false);

    lake.recreate_topic();
    lake.produce(1);
    lake.ok(enable);
    lake.await_status("t", "state", "stopped");
    assert!(lake.paste(&ended(lake.run("table status"), 1)).starts_with("resumed"));
    let status = lake.await_status("t", "rows", 3);
    assert_eq!(offsets_at(status["metadata_location"].as_str().unwrap()), [0, 0, 1]);
    assert!(lake.dir.path().join("t/metadata").is_dir());
}
