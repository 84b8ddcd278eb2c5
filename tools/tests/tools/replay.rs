//! Replaying the past: ranges of `consume`, files of offsets, exports of a restored topic, and the files of a sink.

use std::fs;
use std::process::Output;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Cli, Node, Serve, until};

/// A node with a backup, and a directory in which its commands run.
pub(crate) struct Site {
    pub(crate) node: Node,
    dir: TempDir,
}

impl Site {
    pub(crate) fn start(flags: &str) -> Self {
        let dir = TempDir::new().unwrap();
        let store = format!("file://{}/store", dir.path().display());
        let serve = Serve::new().small().flags(&["--object-store", &store]).line(flags);
        Self { node: serve.start(), dir }
    }

    pub(crate) fn run(&self, line: &str) -> Output {
        let words: Vec<_> = line.split(' ').collect();
        self.node.command(&words).current_dir(self.dir.path()).output().unwrap()
    }

    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    fn refused(&self, line: &str, code: i32, reason: &str) {
        let output = self.run(line);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(code) && error.contains(reason), "{line}: {error}");
    }

    /// Restores the topic as it is now, after `meanwhile`.
    pub(crate) fn restore(&self, topic: &str, meanwhile: impl FnOnce()) {
        until("a restore point", || self.run("backup now").status.success().then_some(()));
        let point = self.ok("backup list --last 1");
        meanwhile();
        self.ok(&format!("topic delete {topic}"));
        self.ok(&format!("topic restore {topic} --to {}", point.trim()));
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn exported(&self, name: &str) -> String {
        let text = fs::read_to_string(self.dir.path().join(name)).unwrap();
        let value = |line| {
            serde_json::from_str::<Value>(line).unwrap()["value"].as_str().unwrap().to_owned()
        };
        text.lines().map(value).collect::<Vec<_>>().join(" ")
    }

    /// Appends a record for each minute after 16:00, which is also its value.
    fn stamp(&self, topic: &str, minutes: &[u32]) {
        let row = |minute| {
            let time = format!("2026-01-31T16:{minute:02}:00Z");
            format!(
                "{}\n",
                json!({ "timestamp": time, "value": format!("{minute}"), "headers": [] })
            )
        };
        let rows: String = minutes.iter().map(row).collect();
        self.node.ok_with(&["produce", topic, "--format", "json"], &rows);
    }

    fn create(&self, topic: &str, minutes: &[u32]) {
        self.ok(&format!("topic create {topic} --partitions 1 --config retention.ms=-1"));
        self.stamp(topic, minutes);
    }

    fn values(&self, flags: &str) -> String {
        self.ok(&format!("consume t {flags}")).lines().collect::<Vec<_>>().join(" ")
    }
}

const RANGE: &str = "--timestamp 2026-01-31T16:02:00Z --until 2026-01-31T16:30:00Z";
const MINUTES: [u32; 7] = [0, 2, 31, 29, 1, 30, 5];

#[test]
fn a_range_has_exactly_its_records_or_is_refused() {
    let site = Site::start("--backup-interval 1h");
    site.create("t", &MINUTES);
    for (flags, expected) in [
        (RANGE, "2 29 5"),
        (&format!("{RANGE} --count 2"), "2 29"),
        (&format!("{RANGE} --until-offset 6"), "2 29"),
        ("-o @2026-01-31T16:02:00Z:28m", "2 29 5"),
        ("--until 2026-01-31T16:02:00Z", "0 1"),
        ("--timestamp 2026-01-31T16:30:00Z", "31 30"),
        ("-o @2026-01-31T16:30:00Z", "31 29 1 30 5"),
        ("-o 2:4", "31 29"),
        ("--until-offset 4 --last 2", "31 29"),
        ("--until-offset 100 --offset 6", "5"),
        ("--until-offset 3 --where value>1", "2 31"),
        ("--group new --until-offset 2", "0 2"),
        ("--group g --from-beginning --until-offset 2", "0 2"),
        ("--group g", "31 29 1 30 5"),
    ] {
        assert_eq!(site.values(flags), expected, "{flags}");
    }
    for flags in [
        "--until now --follow",
        "--until now --group g",
        "--until now --last 1",
        "--until now -o -1",
        "--until-offset 1 --group g --share",
        "--until 2h --timestamp 1h",
        "-o 4:2",
    ] {
        site.refused(&format!("consume t {flags}"), 2, "error");
    }

    let export = "consume t --to t.jsonl --resume";
    site.ok(&format!("{export} {RANGE}"));
    site.stamp("t", &[40, 7]);
    site.refused(export, 1, "was exported with --timestamp 2026-01-31T16:02:00.000Z --until");
    site.ok(&format!("{export} {RANGE}"));
    assert_eq!(site.exported("t.jsonl"), "2 29 5 7");
    let since = "consume t --to since.jsonl --resume";
    site.ok(&format!("{since} --timestamp 2026-01-31T16:30:00Z"));
    site.stamp("t", &[8, 32]);
    site.refused(&format!("{since} --timestamp 2026-01-31T16:29:00Z"), 1, "was exported with");
    site.ok(&format!("{since} --timestamp 1h"));
    assert_eq!(site.exported("since.jsonl"), "31 30 40 32");
    for end in [2, 1, 4] {
        site.ok(&format!("consume t --to part.jsonl --resume --until-offset {end}"));
    }
    assert_eq!(site.exported("part.jsonl"), "0 2 31 29");
}

#[test]
fn a_filter_sees_the_same_time_range() {
    let site = Site::start("--backup-interval 1h");
    site.create("t", &MINUTES);
    assert_eq!(site.values(&format!("{RANGE} --where value>2")), "29 5");
}

#[test]
fn saved_offsets_are_loaded_whole_or_not_at_all() {
    let site = Site::start("--backup-interval 1h");
    site.create("t", &MINUTES);
    site.ok("group reset a --topic t --to-offset 2");
    site.ok("group reset b --topic t --to-offset 5");
    assert_eq!(site.ok("group reset a --topic t --to-latest --export"), "t,0,7\n");
    let (one, all) = (site.ok("group export a"), site.ok("group export"));
    assert_eq!([&*one, &*all], ["t,0,2\n", "a,t,0,2\nb,t,0,5\n"]);
    assert!(site.node.get("/api/v1/groups/a/offsets/export").ends_with("\r\n\r\nt,0,2\n"));
    site.write("one.csv", &one);
    site.write("all.csv", &all);
    site.write("far.csv", "\u{feff}a,t,0,99\r\n");
    site.write("wrong.csv", "a,t,0,0\nb,t,1,0\n");

    site.refused("group reset a --from-file far.csv", 0, "offset 99 of group a is beyond the end");
    site.ok("group reset b --from-file one.csv");
    site.ok("group reset --from-file all.csv --dry-run");
    site.refused("group reset --from-file wrong.csv", 5, "partition");
    site.refused("group reset --from-file one.csv", 2, "specify GROUP");
    site.refused("group reset c --from-file all.csv", 4, "only of a, b");
    site.refused("group reset a --from-file all.csv --topic u", 4, "--topic");
    site.refused("group export c", 5, "does not exist");
    assert_eq!(site.ok("group export a b"), "a,t,0,7\nb,t,0,2\n");
    site.ok("group reset --from-file all.csv");
    assert_eq!(site.ok("group export"), all);
}

#[test]
fn an_export_continues_in_a_restored_topic_and_not_in_another() {
    let site = Site::start("--backup-interval 1h");
    let export = |name: &str| format!("consume t --to {name}.jsonl --resume");
    site.create("t", &[1, 2]);
    site.ok(&export("whole"));
    site.stamp("t", &[3]);
    site.restore("t", || {
        site.stamp("t", &[4]);
        site.ok(&export("ahead"));
    });
    site.stamp("t", &[5]);
    site.ok(&export("whole"));
    site.ok(&export("ahead"));
    site.restore("t", || {});
    site.stamp("t", &[6]);
    site.ok(&export("whole"));
    assert_eq!(
        [site.exported("whole.jsonl"), site.exported("ahead.jsonl")],
        ["1 2 3 5 6", "1 2 3 4 5"]
    );

    site.ok("topic delete t");
    site.create("t", &[11, 12, 13, 14, 15]);
    site.refused(&export("ahead"), 1, "deleted topic");
    site.restore("t", || {});
    site.refused(&export("ahead"), 1, "deleted topic");
}

#[test]
fn the_files_of_a_sink_keep_their_values_and_partitions() {
    let site = Site::start("--backup-interval 1h");
    site.write("sink/year=2026/orders+1+0000000003.json", "{\"total\":5}\n");
    site.write("hive/partition=1/part-0.json", "{\"total\":6}\n");
    site.ok("produce t sink --keep-partitions");
    site.ok("produce t hive --partition 0");
    assert_eq!(site.values("-p 1 -o 0"), r#"{"total":5}"#);
    assert_eq!(site.values("-p 0 -o 0"), r#"{"total":6,"partition":"1"}"#);
    site.write("sink/year=2026/orders+1+0000000003.keys.json", "{\"id\":1}\n");
    site.refused("produce t sink", 4, "keys or headers");
}
