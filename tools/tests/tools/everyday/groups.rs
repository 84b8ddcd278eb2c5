//! `jangbu group`: what is committed, how far that is from the ends, and changing it.
//!
//! A group has the name of its topic.

use std::io::{BufRead, BufReader, Read, Write};

use serde_json::{Value, json};

use super::{Broker, assert_ended, error, lines};
use crate::harness::Cli;
use crate::member::Member;

/// A broker with a topic: partition 0 holds 10 records, partition 1 holds 4.
fn broker() -> Broker {
    let broker = Broker::get();
    let topic = broker.topic(2);
    for (partition, count) in [("0", 10), ("1", 4)] {
        let rows: String = (0..count).map(|row| format!("row {row}\n")).collect();
        broker.ok_with(&["produce", topic, "--partition", partition], &rows);
    }
    broker
}

/// This test's group in the list of all.
fn listed(broker: &Broker) -> Option<Value> {
    let all = lines(&broker.ok(&["group", "list", "--json"]));
    all.into_iter().find(|group| group["group"] == *broker.name)
}

/// The committed offset, or -1, and the lag of each partition.
fn described(broker: &Broker) -> Vec<(i64, i64)> {
    let group = &lines(&broker.ok(&["group", "describe", &broker.name, "--json"]))[0];
    let of = |row: &Value| (row["committed"].as_i64().unwrap_or(-1), row["lag"].as_i64().unwrap());
    group["partitions"].as_array().unwrap().iter().map(of).collect()
}

/// Resets the whole topic, and returns what the command printed.
fn reset(broker: &Broker, to: &[&str]) -> String {
    broker.ok(&[&["group", "reset", &broker.name, "--topic", &broker.name], to].concat())
}

/// Resets all that the group has committed, and returns what is committed then.
fn reset_again(broker: &Broker, to: &[&str]) -> Vec<i64> {
    broker.ok(&[&["group", "reset", &broker.name, "--all-topics"], to].concat());
    described(broker).into_iter().map(|(committed, _)| committed).collect()
}

#[test]
fn lag_counts_a_partition_without_a_commit_and_no_deleted_records() {
    let broker = broker();
    let name = &*broker.name;
    broker.ok(&["group", "reset", name, "--topic", &format!("{name}:0"), "--to-offset", "1"]);
    assert_eq!(described(&broker), [(1, 9), (-1, 4)]);
    broker.ok(&["topic", "trim", name, "--before-offset", "3"]);
    assert_eq!(described(&broker), [(1, 7), (-1, 1)]);
}

#[test]
fn a_group_is_made_listed_described_and_deleted() {
    let broker = broker();
    let name = &*broker.name;
    assert_eq!(listed(&broker), None);
    reset(&broker, &["--to-offset", "3"]);
    let mut group = listed(&broker).unwrap();
    // `incident.rs` tests the lag, which Kafka's coordinators do not report.
    for field in ["lag", "lag_seconds", "commit_age_seconds", "findings"] {
        group.as_object_mut().unwrap().remove(field);
    }
    let expected = json!({
        "group": name, "type": "classic", "state": "Empty", "protocol": "", "coordinator": 1
    });
    assert_eq!(group, expected);
    assert_eq!(described(&broker), [(3, 7), (3, 1)]);
    let text = broker.ok(&["group", "describe", name]);
    let mut rows = text.lines();
    let first = format!("{name}: Empty (classic), 0 members, coordinator 1, lag 8");
    assert!(rows.next().unwrap().starts_with(&first), "{text}");
    let cells: Vec<Vec<&str>> = rows.map(|row| row.split_whitespace().collect()).collect();
    let cell = |header| cells[1][cells[0].iter().position(|found| *found == header).unwrap()];
    let headers = ["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER", "HOST"];
    assert_eq!(headers.map(cell), [name, "0", "3", "10", "7", "-", "-"]);

    broker.ok(&["group", "delete", name, "--topic", &format!("{name}:1")]);
    assert_eq!(described(&broker), [(3, 7), (-1, 4)]);
    broker.ok(&["group", "delete", name]);
    assert_eq!(listed(&broker), None);
    for command in ["describe", "delete"] {
        let gone = format!("consumer group {name} does not exist");
        assert_ended(&broker.run(&["group", command, name]), 5, &gone);
    }
}

#[test]
fn groups_that_are_missing_keep_nobody_from_the_others() {
    let broker = broker();
    reset(&broker, &["--to-earliest"]);
    let name = &*broker.name;
    let some = ["no-group", name, "none-either"];
    let described = broker.run(&[&["group", "describe"], &some[..]].concat());
    let deleted = broker.run(&[&["group", "delete"], &some[..]].concat());
    for (output, expected) in
        [(described, format!("{name}: ")), (deleted, format!("deleted {name}"))]
    {
        let shown = String::from_utf8(output.stdout.clone()).unwrap();
        assert!(shown.starts_with(&expected), "{shown}");
        assert_eq!(output.status.code(), Some(5));
        for missing in ["no-group", "none-either"] {
            let said = error(&output);
            assert!(said.contains(&format!("consumer group {missing} does not exist")), "{said}");
        }
    }
    assert_eq!(listed(&broker), None);
}

#[test]
fn a_terminal_does_not_obey_the_names_of_groups() {
    let broker = broker();
    let group = format!("{}\u{1b}[2J\n", broker.name);
    broker.ok(&["group", "reset", &group, "--topic", &broker.name, "--to-latest"]);
    let visible = format!("{}\\u{{1b}}[2J\\n", broker.name);
    for command in [&["group", "list"][..], &["group", "describe", &group]] {
        let shown = broker.ok(command);
        assert!(shown.contains(&visible) && !shown.contains('\u{1b}'), "{shown:?}");
    }
}

#[test]
fn a_reset_goes_where_it_is_told_and_stays_inside_what_is_there() {
    let broker = broker();
    reset(&broker, &["--to-latest"]);
    assert_eq!(described(&broker), [(10, 0), (4, 0)]);
    let reset = |to: &[&str]| reset_again(&broker, to);
    assert_eq!(reset(&["--shift-by", "-3"]), [7, 1]);
    assert_eq!(reset(&["--shift-by", "2"]), [9, 3]);
    assert_eq!(reset(&["--shift-by", "-5"]), [4, 0]);
    assert_eq!(reset(&["--to-current"]), [4, 0]);
    assert_eq!(reset(&["--to-offset", "6"]), [6, 4]);
    assert_eq!(reset(&["--to-earliest"]), [0, 0]);
    assert_eq!(reset(&["--to-datetime", "2100-01-01T00:00:00Z"]), [10, 4]);
    assert_eq!(reset(&["--to-datetime", "2001-01-01T00:00:00Z"]), [0, 0]);
    assert_eq!(reset(&["--by-duration", "0"]), [10, 4]);
    assert_eq!(reset(&["--by-duration", "1d"]), [0, 0]);
    let second = format!("{}:1", broker.name);
    broker.ok(&["group", "reset", &broker.name, "--topic", &second, "--to-latest"]);
    assert_eq!(described(&broker), [(0, 10), (4, 0)]);
}

#[test]
fn a_dry_run_shows_what_would_change_and_changes_nothing() {
    let broker = broker();
    let name = &*broker.name;
    reset(&broker, &["--to-offset", "2"]);
    let args = ["group", "reset", name, "--all-topics", "--to-latest", "--dry-run"];
    let shown = lines(&broker.ok(&[&args[..], &["--json"]].concat()));
    let change = |partition: i32, after: i64| {
        json!({
            "group": name, "topic": name, "partition": partition, "before": 2, "after": after,
            "dry_run": true,
        })
    };
    assert_eq!(shown, [change(0, 10), change(1, 4)]);
    let text = broker.ok(&args);
    let cells: Vec<Vec<&str>> = text.lines().map(|row| row.split_whitespace().collect()).collect();
    assert_eq!(cells[1], [name, "0", "2", "10", "+8"]);
    assert_eq!(described(&broker), [(2, 8), (2, 2)]);
}

#[test]
fn what_cannot_be_reset_is_refused_with_the_reason() {
    let broker = broker();
    let name = &*broker.name;
    let beyond = format!("{name}:2");
    let cases: [(&[&str], i32, &str); 4] = [
        (&["--topic", "nothing", "--to-latest"], 5, "topic nothing does not exist"),
        (&["--topic", &beyond, "--to-latest"], 5, "has no partition 2"),
        (
            &["--all-topics", "--to-latest"],
            1,
            "has no committed offsets; specify topics with --topic",
        ),
        (&["--topic", name, "--shift-by", "1"], 1, "has no committed offset for"),
    ];
    for (args, code, expected) in cases {
        assert_ended(&broker.run(&[&["group", "reset", name], args].concat()), code, expected);
    }
    assert_eq!(listed(&broker), None);
}

#[test]
fn a_group_with_members_tells_who_reads_what_and_is_left_alone() {
    let broker = broker();
    let name = &*broker.name;
    reset(&broker, &["--to-offset", "1"]);
    let member = Member::join(&broker.address, name, name, &[1]);
    let group = &lines(&broker.ok(&["group", "describe", name, "--json"]))[0];
    assert_eq!((&group["state"], &group["assignor"]), (&json!("Stable"), &json!("range")));
    assert_eq!(group["lag"], 12);
    let one = &group["members"][0];
    assert_eq!((&one["client"], &one["host"]), (&json!("tester"), &json!("127.0.0.1")));
    assert_eq!(one["partitions"], 1);
    let readers: Vec<&Value> =
        group["partitions"].as_array().unwrap().iter().map(|row| &row["member"]).collect();
    assert_eq!(readers, [&Value::Null, &one["member"]]);

    let to_latest = ["group", "reset", name, "--topic", name, "--to-latest"];
    assert_ended(&broker.run(&to_latest), 1, "is Stable and has 1 member;");
    assert_ended(&broker.run(&["group", "delete", name]), 1, "has active members");
    assert_eq!(described(&broker), [(1, 9), (1, 3)]);
    member.leave();
    broker.ok(&to_latest);
    assert_eq!(described(&broker), [(10, 0), (4, 0)]);
}

#[test]
fn watching_shows_a_group_again_and_ends_quietly_when_nobody_reads() {
    let broker = broker();
    reset(&broker, &["--to-earliest"]);
    let mut watch = broker.spawn(&["group", "describe", &broker.name, "--watch=1", "--json"]);
    let mut shown = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut lag = || lines(&shown.next().unwrap().unwrap())[0]["lag"].as_i64().unwrap();
    assert_eq!(lag(), 14);
    reset(&broker, &["--to-latest"]);
    while lag() != 0 {}
    drop(shown);
    let output = watch.wait_with_output().unwrap();
    assert_eq!((output.status.code(), &*error(&output)), (Some(0), ""));
}

#[test]
fn a_member_that_does_not_follow_stops_where_the_topic_ended_though_more_keeps_coming() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    // A minute of records, one every 10 ms.
    let mut steady = broker.spawn(&["produce", topic, "--rate", "100"]);
    steady.stdin.take().unwrap().write_all("a row\n".repeat(6000).as_bytes()).unwrap();
    while broker.ok(&["consume", topic, "--from-beginning"]).is_empty() {}
    let read = broker.ok(&["consume", topic, "--group", topic, "--from-beginning"]);
    assert!(read.starts_with("a row\n"), "{read}");
    assert!(steady.try_wait().unwrap().is_none(), "the member has waited for the last record");
    steady.kill().unwrap();
    steady.wait().unwrap();
}

#[test]
fn a_member_without_partitions_says_so_and_reads_them_when_they_come() {
    let broker = broker();
    let name = &*broker.name;
    reset(&broker, &["--to-offset", "1"]);
    let other = Member::join(&broker.address, name, name, &[0, 1]);
    let mut waiting = broker.spawn(&["consume", name, "--group", name]);
    let mut said = BufReader::new(waiting.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(said.any(|line| line.contains("waiting for a partition assignment")));
    other.leave();
    let output = waiting.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(String::from_utf8(output.stdout).unwrap().lines().count(), 12);
    assert_eq!(described(&broker), [(10, 0), (4, 0)]);
}

#[test]
fn records_that_the_reader_of_a_pipe_drops_are_not_committed() {
    let broker = broker();
    let name = &*broker.name;
    reset(&broker, &["--to-offset", "0"]);
    let consume = ["consume", name, "--group", name];
    // As `head -2` does, it reads all that there is, until it has two lines.
    let mut member = broker.spawn(&consume);
    let (mut pipe, mut taken) = (member.stdout.take().unwrap(), String::new());
    while taken.matches('\n').count() < 2 {
        let mut buffer = [0; 8192];
        let length = pipe.read(&mut buffer).unwrap();
        assert!(length > 0, "{:?}", member.wait_with_output());
        taken += str::from_utf8(&buffer[..length]).unwrap();
    }
    drop(pipe);
    assert_ended(&member.wait_with_output().unwrap(), 0, "");
    assert!(broker.ok(&consume).lines().count() >= 12);
    assert_eq!(described(&broker), [(10, 0), (4, 0)]);
}
