//! What users of rpk and kcat type: the last records, short flags, relative times, and the notes on likely mistakes.

use std::io::Write;

use super::transactions::RELAY;
use super::{Broker, assert_ended, error, lines};
use crate::harness::{Cli, PATIENCE, until_within};

/// Runs `consume` on the test's topic, and returns the lines of its output in sorted order.
fn consume(broker: &Broker, flags: &str) -> String {
    let args: Vec<_> = ["consume", &broker.name].into_iter().chain(flags.split(' ')).collect();
    let output = broker.ok(&args);
    let mut lines: Vec<_> = output.lines().collect();
    lines.sort_unstable();
    lines.join(" ")
}

#[test]
fn the_last_records_are_counted_per_partition_without_markers_and_aborted_records() {
    let broker = Broker::get();
    let topic = broker.topic(3);
    broker.ok_with(&["produce", topic, "--partition", "1"], "x\ny\nz\n");
    let load = ["produce", topic, "--partition", "0", "--transactional"];
    for input in ["a\nb\n", "c\n", "d\n"] {
        broker.ok(&[&load[..], &["--", "printf", input]].concat());
    }
    let id = ["--transactional-id", topic, "--", "sh", "-c", RELAY];
    let mut open = broker.spawn(&[&load[..], &id].concat());
    writeln!(open.stdin.as_mut().unwrap(), "e").unwrap();
    until_within(PATIENCE, "the record is stored", || {
        (consume(&broker, "-p 0 --last 1 --isolation read-uncommitted") == "e").then_some(())
    });
    assert_eq!(consume(&broker, "--last 2 --read-committed"), "c d y z");
    broker.ok(&["txn", "abort", topic]);
    open.kill().unwrap();
    open.wait().unwrap();

    assert_eq!(consume(&broker, "--last 2 --read-committed"), "c d y z");
    assert_eq!(consume(&broker, "-o -2 -e --isolation read-uncommitted"), "d e y z");
    assert_eq!(consume(&broker, "--last 100 -p 1,2"), "x y z");
    assert_eq!(consume(&broker, "--last 3 -p 0 -n 2 --follow"), "b c");
    assert_eq!(consume(&broker, "--last 0"), "");
}

#[test]
fn a_filter_applies_to_the_last_records() {
    let broker = Broker::jangbu();
    let topic = broker.topic(2);
    broker.ok_with(&["produce", topic, "--partition", "0"], "1\n2\n3\n4\n5\n");
    broker.ok_with(&["produce", topic, "--partition", "1"], "6\n7\n8\n");
    assert_eq!(consume(&broker, "--last 2 --where value!=5"), "4 7 8");
}

#[test]
fn short_flags_and_relative_times_select_and_format_records() {
    let broker = Broker::get();
    broker.ok_with(&["produce", broker.topic(1), "--key-separator", ":"], "a:1\nb:2\n");
    assert_eq!(consume(&broker, "-o beginning -K %"), "a%1 b%2");
    assert_eq!(consume(&broker, "--timestamp 1h -f %k=%v\\n"), "a=1 b=2");
    assert_eq!(consume(&broker, "--timestamp 2020-01-31 -c 1"), "1");
    assert_eq!(consume(&broker, "--timestamp 2999-01-31"), "");
    assert_eq!(lines(&consume(&broker, "-o @-1h -n 1 -J"))[0]["key"], "a");

    let literal = broker.run(&["consume", &broker.name, "--last", "2", "-f", "json"]);
    assert_eq!(literal.stdout, b"jsonjson");
    assert!(error(&literal).contains("use --format json"), "{literal:?}");
}

#[test]
fn a_new_group_and_an_ineffective_from_beginning_get_notes() {
    let broker = Broker::get();
    let name = broker.topic(1);
    broker.ok_with(&["produce", name], "a\n");
    let reset = || error(&broker.run(&["group", "reset", name, "--topic", name, "--to-latest"]));
    assert_eq!(reset(), format!("note: created group {name}, which did not exist\n"));
    assert_eq!(reset(), "");
    let read = broker.run(&["consume", name, "-g", name, "--from-beginning"]);
    assert_ended(&read, 0, &format!("jangbu group reset {name} --topic {name} --to-earliest"));
}

#[test]
fn a_record_without_a_key_for_a_compacted_topic_gets_a_hint_about_keys() {
    let broker = Broker::get();
    broker.ok(&["topic", "create", &broker.name, "-c", "cleanup.policy=compact"]);
    let refused = error(&broker.feed(&["produce", &broker.name], "a\n"));
    assert!(refused.contains("--key-separator") && !refused.contains("schema"), "{refused}");
}
