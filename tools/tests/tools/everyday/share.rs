//! `jangbu consume --share`, and share groups in the other commands. A group has the name of its topic.

use std::io::{BufRead, BufReader, Read};

use serde_json::{Value, json};

use super::{Broker, assert_ended, error, lines};
use crate::harness::{Cli, Signal, signal};

/// A broker with a topic of one partition, which holds 10 numbers of this width.
fn queue(width: usize) -> Broker {
    let broker = Broker::get();
    let rows: String = (0..10).map(|row| format!("{row:width$}\n")).collect();
    broker.ok_with(&["produce", broker.topic(1)], &rows);
    broker
}

fn consume<'a>(broker: &'a Broker, flags: &[&'a str]) -> Vec<&'a str> {
    [&["consume", &broker.name, "--share", "--group", &broker.name], flags].concat()
}

fn described(broker: &Broker) -> Value {
    lines(&broker.ok(&["group", "describe", &broker.name, "--json"])).remove(0)
}

#[test]
fn a_share_group_is_consumed_described_reset_and_deleted() {
    let broker = queue(1);
    let name = &*broker.name;
    assert_eq!(broker.ok(&consume(&broker, &["--from-beginning", "--count", "3"])), "0\n1\n2\n");
    let group = described(&broker);
    let seen = json!([group["type"], group["state"], group["lag"]]);
    assert_eq!(seen, json!(["share", "Empty", 7]));
    // Kafka's start offset trails by one write.
    assert!(group["partitions"][0]["committed"] == 3 || broker.is_foreign(), "{group}");
    let listed = lines(&broker.ok(&["group", "list", "--json"]));
    assert!(listed.iter().any(|it| it["group"] == name && it["type"] == "share"), "{listed:?}");

    let rest = lines(&broker.ok(&consume(&broker, &["--from-beginning", "--json"])));
    let rest = Vec::from_iter(rest.iter().map(|it| json!([it["offset"], it["delivery_count"]])));
    assert_eq!(rest, Vec::from_iter((3..10).map(|offset| json!([offset, 1]))));
    assert_ended(&broker.run(&consume(&broker, &[])), 0, "no records for share group");
    broker.ok(&["group", "reset", name, "--all-topics", "--to-offset", "8"]);
    assert_eq!(broker.ok(&consume(&broker, &["--count", "2"])), "8\n9\n");

    assert_ended(&broker.run(&["consume", name, "--group", name]), 1, "add --share");
    let partition = format!("{name}:0");
    assert_ended(&broker.run(&["group", "delete", name, "--topic", &partition]), 2, "by topic");
    broker.ok(&["group", "delete", name, "--topic", name]);
    assert_eq!(described(&broker)["partitions"], json!([]));
    broker.ok(&["group", "delete", name]);
    assert_ended(&broker.run(&["group", "describe", name]), 5, "does not exist");
}

#[test]
fn a_closed_pipe_or_an_interrupt_accepts_only_what_was_written() {
    // Together they exceed a pipe's buffer.
    let broker = queue(50_000);
    let name = &*broker.name;
    broker.ok(&["group", "reset", name, "--share", "--topic", name, "--to-earliest"]);
    let mut closed = broker.spawn(&consume(&broker, &["--follow"]));
    drop(closed.stdout.take());
    assert_ended(&closed.wait_with_output().unwrap(), 0, "");
    assert_eq!(described(&broker)["lag"], 10);

    let mut blocked = broker.spawn(&consume(&broker, &["--follow"]));
    blocked.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    assert_ended(&broker.run(&["group", "delete", name]), 1, "has active members");
    signal(&blocked, Signal::INT);
    blocked.wait().unwrap();
    let output = blocked.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", error(&output));
    let written = String::from_utf8(output.stdout).unwrap().matches('\n').count();
    let rest = broker.ok(&consume(&broker, &[]));
    let rest: Vec<usize> = rest.lines().map(|line| line.trim().parse().unwrap()).collect();
    assert_eq!(rest, Vec::from_iter(written..10));
}

#[test]
fn a_run_waits_for_the_jobs_that_another_member_holds() {
    let broker = queue(60_000);
    let name = &*broker.name;
    broker.ok(&["group", "reset", name, "--share", "--topic", name, "--to-earliest"]);
    let mut holder = broker.spawn(&consume(&broker, &["--follow"]));
    holder.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();

    let mut waiting = broker.spawn(&consume(&broker, &[]));
    let mut stdout = waiting.stdout.take().unwrap();
    let reader = std::thread::spawn(move || std::io::copy(&mut stdout, &mut std::io::sink()));
    let mut note = String::new();
    BufReader::new(waiting.stderr.as_mut().unwrap()).read_line(&mut note).unwrap();
    drop(holder.stdout.take());
    holder.wait().unwrap();
    assert!(waiting.wait().unwrap().success(), "{note}");
    reader.join().unwrap().unwrap();
    assert_eq!(described(&broker)["lag"], 0, "{note}");
}

#[test]
fn flags_and_groups_that_do_not_fit_a_queue_are_refused() {
    let broker = queue(1);
    let name = &*broker.name;
    for flag in ["--offset=1", "--partition=0", "--where=true", "--isolation=read-committed"] {
        assert_ended(&broker.run(&consume(&broker, &[flag])), 2, "cannot be used with");
    }
    assert_ended(&broker.run(&["consume", name, "--share"]), 2, "--group");
    broker.ok(&["group", "reset", name, "--topic", name, "--to-earliest"]);
    assert_ended(&broker.run(&consume(&broker, &[])), 1, "not a share group");
}
