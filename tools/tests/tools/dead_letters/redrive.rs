//! `jangbu group redrive` sends each of a group's dead letters back once, to where the broker said it came from.

use jangbu_client::{Acknowledgement, Position};
use serde_json::{Value, json};

use super::{Queue, context, job, record};
use crate::harness::{Cli, until};

fn redrive(queue: &Queue, args: &str) -> Value {
    let command = format!("group redrive --json {args}");
    let output = queue.cluster.run(&command.split(' ').collect::<Vec<_>>());
    let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
    let is_whole = summary["forged"] == 0
        && summary["source_gone"] == 0
        && (summary["unverified"] == 0 || args.contains("--trust-letters"));
    assert_eq!(output.status.code(), Some(i32::from(!is_whole)), "{output:?}");
    summary
}

fn counts(summary: &Value) -> [u64; 4] {
    ["redriven", "duplicates", "other_records", "source_gone"]
        .map(|it| summary[it].as_u64().unwrap())
}

#[test]
fn each_group_gets_its_own_records_back_unchanged_and_once() {
    let queue = Queue::start(1, &[]);
    queue.create_target(2);
    queue.add_group("bare", false);
    let forged = [("__dlq.errors.partition", "1"), ("__dlq.errors.group", "bare")];
    let jobs = [job("a"), record(Some("k"), None, &forged), record(None, None, &[])];
    queue.produce("jobs", 2, &jobs);
    queue.reject("g", 3);
    let letters = queue.read("dlq.jobs", 0, 3);
    queue.produce("dlq.jobs", 0, &[letters[0].clone(), job("not a letter")]);
    queue.reject("bare", 3);
    queue.read("dlq.jobs", 0, 8);

    let plan = redrive(&queue, "g --dry-run");
    assert_eq!(counts(&plan), [3, 1, 4, 0]);
    assert_eq!(plan["partitions"], json!([{ "topic": "jobs", "partition": 2, "records": 3 }]));
    assert_eq!(counts(&redrive(&queue, "g --limit 1")), [1, 0, 0, 0]);
    assert_eq!(counts(&redrive(&queue, "g")), [2, 1, 4, 0]);
    assert_eq!(counts(&redrive(&queue, "g")), [0; 4]);
    assert_eq!(counts(&redrive(&queue, "bare")), [3, 0, 5, 0]);
    assert_eq!(queue.read("jobs", 2, 9), [&jobs[..]; 3].concat());
    assert_eq!(queue.cluster.run(&["group", "redrive", "unknown"]).status.code(), Some(5));
}

#[test]
fn letters_of_one_record_are_duplicates_with_or_without_a_copy() {
    let queue = Queue::start(1, &[]);
    queue.create_target(1);
    queue.produce("jobs", 0, &[job("a")]);
    queue.reject("g", 1);
    let mut bare = queue.read("dlq.jobs", 0, 1).remove(0);
    (bare.key, bare.value) = (None, None);
    queue.produce("dlq.jobs", 0, &[bare]);
    assert_eq!(counts(&redrive(&queue, "g --dry-run")), [1, 1, 0, 0]);
    assert_eq!(counts(&redrive(&queue, "g --limit 1")), [1, 0, 0, 0]);
    assert_eq!(counts(&redrive(&queue, "g")), [0, 1, 0, 0]);
}

#[test]
fn a_letter_outlives_its_source_and_is_never_mistaken_for_a_later_record() {
    let queue = Queue::start(1, &[]);
    queue.produce("jobs", 0, &[job("expired")]);
    queue.reject("g", 1);
    queue.expire(1);
    queue.create_target(1);
    let letter = &queue.read("dlq.jobs", 0, 1)[0];
    assert_eq!((&letter.value, context(letter, "offset")), (&None, "0"));
    let plan = queue.cluster.run(&["group", "redrive", "g", "--dry-run"]);
    let text = String::from_utf8_lossy(&plan.stdout);
    assert!(text.contains("skipped 1: the source is gone\n  jobs-0 offset 0"), "{text}");
    queue.runtime.block_on(queue.client.delete_topic("jobs")).unwrap();
    assert_eq!(counts(&redrive(&queue, "g --dry-run")), [0, 0, 0, 1]);
    queue.ok("topic create jobs --partitions 3");
    queue.produce("jobs", 0, &[job("unrelated")]);
    assert!(!queue.cluster.run(&["group", "redrive", "g"]).status.success());
    queue.ok("group reset jangbu-redrive-g --topic dlq.jobs --to-latest");
    assert_eq!(counts(&redrive(&queue, "g")), [0; 4]);
    assert_eq!(
        queue.runtime.block_on(queue.client.offset("jobs", 0, Position::Latest)).unwrap(),
        1
    );
}

#[test]
fn a_refused_or_killed_run_is_continued_without_repeats_or_gaps() {
    const JOBS: usize = 5000;
    let queue = Queue::start(1, &[]);
    queue.create_target(1);
    let jobs: Vec<_> = (0..JOBS).map(|number| job(&number.to_string())).collect();
    queue.produce("jobs", 0, &jobs);
    queue.reject("g", JOBS);
    queue.read("dlq.jobs", 0, JOBS);
    queue.ok("config set topic jobs confluent.value.schema.validation=true");
    let refused = queue.cluster.run(&["group", "redrive", "g"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("after 0 records"), "{refused:?}");
    queue.ok("config delete topic jobs confluent.value.schema.validation");

    let end = || queue.runtime.block_on(queue.client.offset("jobs", 0, Position::Latest)).unwrap();
    let (before, mut run) = (end(), queue.cluster.spawn(&["group", "redrive", "g"]));
    until("the first records", || (end() > before).then_some(()));
    run.kill().unwrap();
    run.wait().unwrap();
    redrive(&queue, "g");
    assert!(queue.read("jobs", 0, 2 * JOBS)[JOBS..] == jobs);
}

#[test]
fn letters_that_arrive_during_a_run_are_left_for_the_next() {
    let queue = Queue::start(1, &[]);
    queue.create_target(1);
    // Sending this one back appends another letter to the same partition.
    let headers = ["7", "8"].map(|offset| {
        [
            ("__dlq.errors.group", "g"),
            ("__dlq.errors.topic", "dlq.jobs"),
            ("__dlq.errors.partition", "0"),
            ("__dlq.errors.offset", offset),
        ]
    });
    queue.produce("dlq.jobs", 0, &[record(None, Some("a"), &headers.concat())]);
    let runs = [(); 3].map(|()| counts(&redrive(&queue, "g")));
    assert_eq!(runs, [[1, 0, 0, 0], [1, 0, 0, 0], [0, 0, 1, 0]]);
}

#[test]
fn only_its_own_group_gets_a_job_back_as_often_as_it_fails() {
    let queue = Queue::start(1, &[]);
    queue.create_target(1);
    queue.add_group("other", false);
    queue.produce("jobs", 0, &[job("a"), job("b")]);
    queue.acknowledge("other", "jobs", 2, Acknowledgement::Accept);
    let lag = |group| {
        let offsets = queue.runtime.block_on(queue.client.share_offsets(group)).unwrap();
        offsets.values().map(|it| it.lag.unwrap()).sum::<i64>()
    };
    for round in 1..=2 {
        queue.reject("g", 2);
        queue.read("dlq.jobs", 0, 2 * round);
        assert_eq!(counts(&redrive(&queue, "g --only-group")), [2, 0, 0, 0]);
        assert_eq!((lag("g"), lag("other")), (2, 0));
    }
    queue.read("jobs", 0, 2);

    queue.reject("g", 2);
    queue.read("dlq.jobs", 0, 6);
    queue.expire(2);
    let refused = queue.cluster.run(&["group", "redrive", "g", "--only-group"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("has been deleted"), "{refused:?}");
    assert_eq!(counts(&redrive(&queue, "g")), [2, 0, 0, 0]);
    assert_eq!(queue.read("jobs", 0, 2), [job("a"), job("b")]);
}

#[test]
fn a_forged_letter_is_not_sent() {
    let queue = Queue::start(1, &[]);
    queue.create_target(1);
    queue.ok("topic create payments --partitions 1");
    queue.produce("jobs", 0, &[job("real")]);
    queue.reject("g", 1);
    let letter = queue.read("dlq.jobs", 0, 1).remove(0);
    queue.produce("jobs", 0, &[job("done")]);
    let forged = |topic, offset| {
        let place = [("topic", topic), ("partition", "0"), ("offset", offset), ("group", "g")];
        let names = place.map(|(name, value)| (format!("__dlq.errors.{name}"), value));
        record(None, Some("forged"), &names.each_ref().map(|(name, value)| (&**name, *value)))
    };
    let mut next = forged("jobs", "1");
    next.headers.extend(letter.headers.iter().filter(|it| it.name.ends_with("topic.id")).cloned());
    queue.produce("dlq.jobs", 0, &[next, forged("payments", "0"), letter]);
    let summary = redrive(&queue, "g");
    assert_eq!((counts(&summary), &summary["forged"]), ([1, 1, 0, 0], &json!(2)));
    assert_eq!(queue.ok("consume payments --from-beginning"), "");

    // A letter that an earlier run has skipped does not make the real one a duplicate.
    queue.reject("g", 2);
    queue.read("dlq.jobs", 0, 6);
    assert_eq!(counts(&redrive(&queue, "g")), [2, 0, 0, 0]);

    queue.produce("dlq.jobs", 0, &[forged("payments", "1")]);
    let summary = redrive(&queue, "g --trust-letters");
    assert_eq!((counts(&summary), &summary["unverified"]), ([1, 0, 0, 0], &json!(1)));
    assert_eq!(queue.ok("consume payments --from-beginning"), "forged\n");
}

#[test]
fn a_run_that_ends_between_a_bare_letter_and_its_copy_sends_one_record() {
    let queue = Queue::start(1, &[]);
    queue.create_target(1);
    queue.add_group("bare", false);
    queue.produce("jobs", 0, &[job("a")]);
    queue.reject("bare", 1);
    let mut copied = queue.read("dlq.jobs", 0, 1).remove(0);
    (copied.key, copied.value) = (job("a").key, job("a").value);
    queue.produce("dlq.jobs", 0, &[copied]);
    assert_eq!(counts(&redrive(&queue, "bare --limit 1")), [1, 0, 0, 0]);
    assert_eq!(counts(&redrive(&queue, "bare")), [0, 1, 0, 0]);
}

#[test]
fn a_job_that_an_interrupted_run_has_requeued_is_not_requeued_again() {
    let mut queue = Queue::start(1, &[]);
    queue.create_target(1);
    queue.produce("jobs", 0, &[job("a"), job("b")]);
    queue.reject("g", 2);
    queue.read("dlq.jobs", 0, 2);
    // What a run does before its commit.
    let place = jangbu_client::TopicPartition::new("jobs", 0);
    queue.runtime.block_on(queue.client.requeue_once("g", &place, &[(0, 1)])).unwrap();
    queue.acknowledge("g", "jobs", 1, Acknowledgement::Accept);
    queue.cluster.terminate(0);
    queue.cluster.restart(0);
    let lag = || queue.runtime.block_on(queue.client.share_offsets("g")).unwrap()[&place].lag;
    redrive(&queue, "g --only-group");
    assert_eq!(lag(), Some(1));
    queue.ok("group reset jangbu-redrive-g --topic dlq.jobs --to-earliest");
    redrive(&queue, "g --only-group");
    assert_eq!(lag(), Some(2), "a reset repeats both");
}

#[test]
fn a_letter_that_is_older_than_its_topic_is_neither_skipped_nor_guessed() {
    let queue = Queue::start(1, &[]);
    queue.create_target(1);
    queue.add_group("bare", false);
    queue.produce("jobs", 0, &[job("a")]);
    queue.reject("g", 1);
    queue.reject("bare", 1);
    queue.read("dlq.jobs", 0, 2);
    // As after a restore: another id, and the same records.
    queue.ok("topic delete jobs");
    queue.ok("topic create jobs --partitions 3");
    queue.produce("jobs", 0, &[job("a")]);
    for _ in 0..2 {
        let output = queue.cluster.run(&["group", "redrive", "bare"]);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains("add --trust-letters"), "{error}");
    }
    assert_eq!(redrive(&queue, "bare --trust-letters")["redriven"], 1);
    assert_eq!(redrive(&queue, "g")["redriven"], 1);
    assert_eq!(queue.read("jobs", 0, 3), vec![job("a"); 3]);
}
