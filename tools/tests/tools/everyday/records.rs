//! Records: written and read in the formats there are, while they are typed and while they are followed.

use std::io::{BufRead, BufReader, Write};

use tempfile::TempDir;

use super::{Broker, error};
use crate::harness::{Cli, PATIENCE, until_within};

#[test]
fn lines_go_in_and_come_out_with_keys_by_every_codec() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let codecs = ["none", "gzip", "snappy", "lz4", "zstd"];
    for codec in codecs {
        let args = ["produce", topic, "--key-separator", ":", "--compression", codec];
        broker.ok_with(&args, &format!("{codec}:one\n{codec}:two\n"));
    }
    let read = |how: &[&str]| broker.ok(&[&["consume", topic], how].concat());
    let expected = codecs.map(|codec| format!("{codec}\tone\n{codec}\ttwo\n")).concat();
    assert_eq!(read(&["--from-beginning", "--format", "key-value"]), expected);
    assert_eq!(read(&["--offset", "9"]), "two\n");
    assert_eq!(read(&["--from-beginning", "--count", "1"]), "one\n");
    assert_eq!(read(&["--timestamp", "2100-01-01T00:00:00Z"]), "");
}

#[test]
fn headers_are_those_of_every_line_or_of_each_record() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let headers = ["-H", "trace=7", "--header", "filter=a=b"];
    broker.ok_with(&[&["produce", topic], &headers[..]].concat(), "one\ntwo\n");
    let line = "{\"value\":\"three\",\"headers\":{\"own\":\"1\"}}\n";
    broker.ok_with(&["produce", topic, "--format", "json", "-H", "trace=8"], line);
    let read = broker.ok(&["consume", topic, "--from-beginning", "-f", "%s %h\\n"]);
    assert_eq!(read, "one trace=7,filter=a=b\ntwo trace=7,filter=a=b\nthree own=1,trace=8\n");
    let wrong = broker.run(&["produce", topic, "-H", "trace"]);
    assert_eq!(wrong.status.code(), Some(2), "{}", error(&wrong));
}

#[test]
fn records_are_printed_as_asked() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    broker.ok_with(&["produce", topic, "--key-separator", ":"], "k:värt\n:\n");
    let printed =
        |how: &[&str]| broker.ok(&[&["consume", topic, "--from-beginning"], how].concat());
    assert_eq!(printed(&[]), "värt\n\n");
    assert_eq!(printed(&["--format", "raw"]), "värt");
    assert_eq!(printed(&["--format", "hex"]), "6b\t76c3a47274\n\t\n");
    assert_eq!(printed(&["--format", "key-value"]), "k\tvärt\n\t\n");
    assert_eq!(
        printed(&["-f", "%t/%p/%o %k[%K]=%s[%S]\\n"]),
        format!("{topic}/0/0 k[1]=värt[5]\n{topic}/0/1 [0]=[0]\n")
    );
    let wrong = broker.run(&["consume", topic, "-f", "%q"]);
    assert_eq!(wrong.status.code(), Some(2));
    assert!(error(&wrong).contains("unknown sequence %q"), "{}", error(&wrong));
}

/// The topic is not there before: the broker makes it, and Kafka says at first that it does not know it.
#[test]
fn a_bad_row_names_its_line_and_what_came_before_is_written() {
    let broker = Broker::get();
    let topic = &*broker.name;
    let input = "{\"a\":1}\n{\"a\":2}\noops\n";
    let output = broker.feed(&["produce", topic, "--format", "json"], input);
    assert_eq!(output.status.code(), Some(4));
    let said = error(&output);
    assert!(said.contains("standard input:3: invalid JSON object"), "{said}");
    let read = broker.ok(&["consume", topic, "--from-beginning"]);
    let mut lines: Vec<&str> = read.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["{\"a\":1}", "{\"a\":2}"]);
}

#[test]
fn a_bad_row_is_told_though_nobody_reads_the_summary() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let mut producer = broker.spawn(&["produce", topic, "--format", "json", "--json"]);
    drop(producer.stdout.take());
    producer.stdin.take().unwrap().write_all(b"{}\noops\n").unwrap();
    let output = producer.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(4), "{}", error(&output));
    assert!(error(&output).contains("standard input:2: "), "{}", error(&output));
}

#[test]
fn batches_are_as_small_as_their_topic_wants_them() {
    let broker = Broker::get();
    let topic = &*broker.name;
    let small = ["--partitions", "1", "--config", "max.message.bytes=300"];
    broker.ok(&[&["topic", "create", topic], &small[..]].concat());
    let rows: String = (0..100).map(|row| format!("row {row}\n")).collect();
    broker.ok_with(&["produce", topic], &rows);
    assert_eq!(broker.ok(&["consume", topic, "--from-beginning"]), rows);
}

#[test]
fn a_record_that_is_too_large_is_named_and_those_before_it_are_written() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("rows.txt");
    std::fs::write(&file, format!("first\nsecond\n{}\nfourth\n", "x".repeat(2 << 20))).unwrap();
    let refused = broker.run(&["produce", topic, &file.display().to_string()]);
    assert_eq!(refused.status.code(), Some(4));
    assert!(error(&refused).contains("rows.txt:3: "), "{}", error(&refused));
    assert_eq!(broker.ok(&["consume", topic, "--from-beginning"]), "first\nsecond\n");
}

#[test]
fn a_line_that_is_typed_is_sent_at_once() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let mut typed = broker.spawn(&["produce", topic]);
    let mut keyboard = typed.stdin.take().unwrap();
    keyboard.write_all(b"first\nsec").unwrap();
    until_within(PATIENCE, "the line is sent without the next one", || {
        (broker.ok(&["consume", topic, "--from-beginning"]) == "first\n").then_some(())
    });
    keyboard.write_all(b"ond\n").unwrap();
    drop(keyboard);
    assert!(typed.wait_with_output().unwrap().status.success());
    assert_eq!(broker.ok(&["consume", topic, "--from-beginning"]), "first\nsecond\n");
}

#[test]
fn a_follower_shows_what_is_written_later_and_ends_quietly_when_nobody_reads() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let write = |line: &str| broker.ok_with(&["produce", topic], line);
    write("first\n");
    let mut follower = broker.spawn(&["consume", topic, "--from-beginning", "--follow"]);
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "first");
    write("second\n");
    assert_eq!(lines.next().unwrap().unwrap(), "second");
    drop(lines);
    write("third\n");
    let output = follower.wait_with_output().unwrap();
    assert_eq!((output.status.code(), &*error(&output)), (Some(0), ""));
}

#[test]
fn a_follower_takes_up_partitions_that_are_added() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let write = |partition: &str, line: &str| {
        broker.ok_with(&["produce", topic, "--partition", partition], line);
    };
    write("0", "first\n");
    let mut follower = broker.spawn(&["consume", topic, "--from-beginning", "--follow"]);
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "first");
    broker.ok(&["topic", "grow", topic, "--partitions", "2"]);
    write("1", "second\n");
    assert_eq!(lines.next().unwrap().unwrap(), "second");
    follower.kill().unwrap();
    follower.wait().unwrap();
}
