//! What `jangbu produce` does before and after a format's reader: directories, pipes, size limits, dry runs and warnings.

use std::io::Write;

use flate2::write::GzEncoder;
use serde_json::json;
use tempfile::TempDir;

use super::{Broker, assert_ended, error, lines};
use crate::harness::Cli;

/// Writes a file and returns its path.
fn file(dir: &TempDir, name: &str, bytes: impl AsRef<[u8]>) -> String {
    let path = dir.path().join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(&path, bytes).unwrap();
    path.display().to_string()
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

fn records(broker: &Broker) -> String {
    broker.ok(&["consume", &broker.name, "--from-beginning", "-f", "%k %s\\n"])
}

#[test]
fn a_hive_directory_adds_its_columns_and_one_can_be_the_key() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    file(&dir, "day=1/a.csv.gz", gzip("n\n7\n"));
    file(&dir, "day=2/b.jsonl", "{\"n\":\"y\"}\n");
    broker.ok(&["produce", broker.topic(1), dir.path().to_str().unwrap(), "--key", "day"]);
    assert_eq!(records(&broker), "1 {\"n\":\"7\",\"day\":\"1\"}\n2 {\"n\":\"y\",\"day\":\"2\"}\n");
}

#[test]
fn a_file_of_unknown_format_in_a_directory_stops_the_load_before_it_begins() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    file(&dir, "a.jsonl", "{}\n");
    file(&dir, "z/notes.md", "hello\n");
    let output = broker.run(&["produce", broker.topic(1), dir.path().to_str().unwrap()]);
    assert_ended(&output, 4, "notes.md: cannot infer the format");
    assert_eq!(records(&broker), "");
}

#[test]
fn standard_input_is_unpacked_and_decoded_like_a_file() {
    let broker = Broker::get();
    let mut child = broker.spawn(&["produce", broker.topic(1), "--key-separator", ":"]);
    child.stdin.take().unwrap().write_all(&gzip("\u{feff}en:hi\rko:안녕\r\r")).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", error(&output));
    assert_eq!(records(&broker), "en hi\nko 안녕\n");
}

#[test]
fn a_truncated_archive_fails_and_the_summary_counts_the_whole_rows_before_the_cut() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    let text: String = (0..50_000).map(|row| format!("row {row} ends\n")).collect();
    let packed = gzip(&text);
    let path = file(&dir, "rows.log.gz", &packed[..packed.len() / 2]);
    let output = broker.run(&["produce", broker.topic(1), &path, "--json"]);
    assert_eq!(output.status.code(), Some(4), "{}", error(&output));
    assert!(error(&output).contains("gzip data is truncated"), "{}", error(&output));
    let written = broker.ok(&["consume", &broker.name, "--from-beginning"]);
    assert!(!written.is_empty() && text.starts_with(&written));
    let summary = lines(&String::from_utf8(output.stdout).unwrap());
    assert_eq!(summary[0]["records"], written.lines().count());
}

#[test]
fn the_size_limit_is_that_of_the_topic() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    let load = |limit: usize, bytes: usize| {
        let (topic, config) =
            (format!("{}-{bytes}", broker.name), format!("max.message.bytes={limit}"));
        broker.ok(&["topic", "create", &topic, "--config", &config]);
        broker.run(&["produce", &topic, &file(&dir, "a.txt", "x".repeat(bytes))])
    };
    assert!(load(100, 32).status.success());
    assert_ended(&load(100, 33), 4, "a.txt:1: the row exceeds the limit of 100 bytes");
    assert!(load(3 << 20, 2 << 20).status.success());
}

#[test]
fn a_dry_run_shows_the_first_records_checks_the_others_and_creates_no_topic() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    let rows: String = (0..30).map(|row| format!("k{row}:v{row}\n")).collect();
    let path = file(&dir, "a.txt", &rows);
    let args = ["produce", &broker.name, &path, "--key-separator", ":", "--dry-run", "--json"];
    let printed = lines(&broker.ok(&args));
    assert_eq!((printed.len(), &printed[9]["key"]), (11, &json!("k9")));
    assert_eq!((&printed[10]["checked"], &printed[10]["records"]), (&json!(30), &json!(0)));
    file(&dir, "a.txt", rows + "bad\n");
    let output = broker.run(&args);
    assert_eq!(output.status.code(), Some(4));
    assert!(error(&output).contains("a.txt:31: "), "{}", error(&output));
    assert!(!broker.ok(&["topic", "list"]).contains(&broker.name));
}

#[test]
fn timestamps_past_the_retention_are_kept_by_a_new_topic_and_refused_by_another() {
    let broker = Broker::get();
    let fresh = "{\"partition\":0,\"value\":\"new\",\"headers\":[]}\n";
    let old = &fresh.replace('{', "{\"timestamp\":1000,");
    // The old row comes in a later batch.
    let late = &(fresh.repeat(600) + old);
    let (plain, kept) = (["--format", "json"], ["--keep-partitions", "--format=json"]);
    for (at, (flags, rows)) in
        [(plain, old), (plain, late), (kept, old), (kept, late)].iter().enumerate()
    {
        let topic = format!("{}-{at}", broker.name);
        let loaded = broker.feed(&["produce", &topic, flags[0], flags[1]], rows);
        assert_ended(&loaded, 0, "has retention.ms=-1");
        let configs = lines(&broker.ok(&["config", "describe", "topic", &topic, "--json"]));
        let is_unlimited =
            |it: &serde_json::Value| it["name"] == "retention.ms" && it["value"] == "-1";
        assert!(configs.iter().any(is_unlimited), "{configs:?}");
    }
    let load = |topic: &str, rows: &str| broker.feed(&["produce", topic, "--format", "json"], rows);
    assert!(!error(&load(&format!("{}-0", broker.name), old)).contains("retention.ms"));
    let existing = broker.topic(1);
    assert_ended(&load(existing, old), 2, "--yes");
    let dir = TempDir::new().unwrap();
    let path = file(&dir, "late.jsonl", late);
    assert_ended(&broker.run(&["produce", existing, &path]), 2, "would delete 1 of 601 records");
    let mut redirected = broker.command(&["produce", existing, "--format", "json"]);
    redirected.stdin(std::fs::File::open(&path).unwrap());
    assert_ended(&redirected.output().unwrap(), 2, "would delete 1 of 601 records");
    let checked = lines(&broker.ok(&["produce", existing, &path, "--dry-run", "--json"]));
    assert_eq!((&checked[10]["expired"], &*records(&broker)), (&json!(1), ""));

    assert_ended(&load(existing, late), 2, "the first at standard input:601");
    assert_eq!(records(&broker).lines().count(), 600);
    assert_ended(&broker.run(&["produce", existing, &path, "--yes"]), 0, "601 records written");
}

#[test]
fn a_transaction_takes_a_command_or_a_redirected_file_but_no_pipe() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    let load = ["produce", broker.topic(1), "--transactional"];
    let run = |script: &str| broker.run(&[&load[..], &["--", "sh", "-c", script]].concat());
    for name in ["-", "/dev/stdin"] {
        assert_ended(&broker.feed(&[&load[..], &[name]].concat(), "a\n"), 2, "-- COMMAND");
    }
    assert_ended(&run("echo b; exit 3"), 1, "`sh` failed");
    let fed =
        |script: &str| broker.feed(&[&load[..], &["--", "sh", "-c", script]].concat(), "half\n");
    assert_ended(&fed("cat"), 1, "bash -o pipefail -c");
    assert_ended(&fed("while read -r line; do echo \"$line\"; done"), 1, "input is unread");
    assert_ended(&fed("echo c"), 0, "1 record committed");
    let mut redirected = broker.command(&load);
    redirected.stdin(std::fs::File::open(file(&dir, "rows", "d\n")).unwrap());
    assert_ended(&redirected.output().unwrap(), 0, "1 record committed");
    let read = ["consume", &broker.name, "--from-beginning", "--isolation", "read-committed"];
    assert_eq!(broker.ok(&read), "c\nd\n");
}

#[test]
fn a_copy_into_a_new_topic_keeps_its_partitions() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    let topic = broker.topic(4);
    broker.ok_with(&["produce", topic, "-p", "0", "-K", "\\t"], "a\t1\n");
    broker.ok_with(&["produce", topic, "-p", "2", "-K:"], "b:2\n");
    let read = |topic: &str| {
        let text = broker.ok(&["consume", topic, "--from-beginning", "-f", "%p %k %s\\n"]);
        let mut records: Vec<_> = text.lines().map(str::to_owned).collect();
        records.sort();
        records
    };
    let names =
        ["t.csv", "t.jsonl"].into_iter().chain(cfg!(feature = "parquet").then_some("t.parquet"));
    for name in names {
        let (to, copy) = (dir.path().join(name).display().to_string(), format!("{topic}-{name}"));
        broker.ok(&["consume", topic, "--from-beginning", "--to", &to]);
        assert_ended(
            &broker.run(&["produce", &copy, &to, "--keep-partitions"]),
            0,
            "with 4 partitions",
        );
        assert_eq!(read(&copy), ["0 a 1", "2 b 2"]);
    }

    // The last row comes in a later batch.
    let row = |partition| format!("{{\"partition\":{partition},\"value\":\"v\",\"headers\":[]}}\n");
    let (rows, copy) = (row(0).repeat(600) + &row(4), format!("{topic}-piped"));
    let piped = broker.feed(&["produce", &copy, "--keep-partitions"], &rows);
    assert_ended(&piped, 0, "with 5 partitions");
    assert_eq!(read(&copy)[599..], ["0  v", "4  v"]);
    let refused =
        broker.run(&["produce", topic, &file(&dir, "5.jsonl", rows), "--keep-partitions"]);
    assert_ended(&refused, 5, "--partitions 5");
    assert_eq!(read(topic).len(), 2);
}

#[test]
fn a_topic_that_is_created_automatically_gets_a_note_with_the_nearest_name() {
    let broker = Broker::get();
    let (topic, typo) = (broker.topic(1), format!("{}x", broker.name));
    let note = format!("note: topic {typo} did not exist and was created; did you mean {topic}?");
    assert_ended(&broker.feed(&["produce", &typo], "a\n"), 0, &note);
    let again = error(&broker.feed(&["produce", &typo], "a\n"));
    assert!(again.starts_with("1 record written") && again.contains(" 1 batch,"), "{again}");
}

#[test]
fn a_refused_batch_names_the_line_before_which_all_input_is_written() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    broker.ok(&["topic", "create", &broker.name, "--config", "cleanup.policy=compact"]);
    // A compacted topic refuses a record without a key. The bad row after it must not hide that.
    let row = |key: Option<&str>| {
        format!("{}\n", serde_json::json!({"key": key, "value": "v", "headers": {}}))
    };
    let keyed = row(Some("k")).repeat(1200);
    let path = file(&dir, "rows.jsonl", keyed + &row(None) + "{\n");
    let output = broker.run(&["produce", &broker.name, &path]);
    assert_ended(&output, 1, "the input before this line is written");
    let error = error(&output);
    let line = error.split("rows.jsonl:").nth(1).and_then(|rest| rest.split(':').next());
    let line: usize = line.unwrap().parse().unwrap();
    assert!(line <= 1201 && records(&broker).lines().count() >= line - 1, "{error}");
}
