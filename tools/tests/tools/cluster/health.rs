//! `jangbu cluster health` against real processes, with the commands of "Checking health" and "Rolling restart and upgrade"
//! in the manual.

use std::process::Output;

use serde_json::{Value, json};

use crate::harness::{Cli, Cluster, Signal, WAIT_MAX, jangbu, retry};
use crate::rows;

fn run(brokers: &str, args: &str) -> Output {
    let mut command = jangbu();
    command.args(["cluster", "health", "--brokers", brokers]).args(args.split_whitespace());
    command.output().unwrap()
}

/// Runs the command, which must pass, and returns its text.
fn passes(brokers: &str, args: &str) -> String {
    let output = run(brokers, args);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{args}: {text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

/// Repeats the command until it fails with exactly these checks, and returns its JSON.
fn fails_with(brokers: &str, args: &str, expected: &[&str]) -> Value {
    retry(WAIT_MAX, || {
        let output = run(brokers, &format!("--json {args}"));
        let verdict: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let checks = verdict["checks"].as_array().into_iter().flatten();
        let failing =
            checks.filter(|check| check["status"] == "warning" || check["status"] == "critical");
        if failing.map(|check| check["name"].as_str().unwrap()).eq(expected.iter().copied()) {
            assert_eq!(output.status.code(), Some(1), "{verdict}");
            return Ok(verdict);
        }
        Err(format!("{args}: expected {expected:?}, got {output:?}"))
    })
}

fn finding<'a>(verdict: &'a Value, name: &str) -> &'a Value {
    let mut checks = verdict["checks"].as_array().unwrap().iter();
    &checks.find(|check| check["name"] == name).unwrap()["findings"][0]
}

fn create(cluster: &Cluster, topic: &str, replicas: &str) {
    cluster.ok(&["topic", "create", topic, "--partitions", "6", "--replication-factor", replicas]);
}

#[test]
fn a_rolling_restart_gated_by_health_loses_nothing() {
    const ROWS: u64 = 3_000;
    let mut cluster = Cluster::start(3, &[]);
    let brokers = cluster.brokers();
    create(&cluster, "t", "3");
    assert!(
        passes(&brokers, "--wait 2m")
            .starts_with("cluster health: healthy (3 brokers, 6 partitions")
    );
    assert_eq!(run(&brokers, "--can-stop 4 --wait 2m").status.code(), Some(5));
    for (at, id) in (0..3).zip(1_u64..) {
        passes(&brokers, &format!("--can-stop {id} --wait 2m"));
        cluster.terminate(at);

        let expected = ["quorum", "brokers", "under_replicated_partitions", "fault_tolerance"];
        let verdict = fails_with(&brokers, "", &expected);
        assert_eq!((&verdict["status"], &verdict["healthy"]), (&json!("degraded"), &json!(false)));
        let behind = finding(&verdict, "under_replicated_partitions");
        assert_eq!((&behind["brokers"], &behind["partition_count"]), (&json!([id]), &json!(6)));
        let next = format!("--can-stop {} --wait 1ms", id % 3 + 1);
        assert_eq!(
            fails_with(&brokers, &next, &["quorum", "offline_partitions"])["can_stop"],
            false
        );

        let mut producer = cluster.spawn(&["produce", "t", "--key-separator", ":"]);
        rows::write(producer.stdin.take().unwrap(), (id - 1) * ROWS..id * ROWS, |_| {});
        assert!(producer.wait().unwrap().success());
        cluster.launch(&[at]);
        passes(&brokers, "--wait 2m");
    }
    let read = ["consume", "t", "--from-beginning", "--format", "key-value"];
    rows::check(&cluster.ok(&read), 3 * ROWS);

    create(&cluster, "pairs", "2");
    let verdict = fails_with(&brokers, "", &["fault_tolerance"]);
    assert_eq!(finding(&verdict, "fault_tolerance")["partitions"][0], "pairs-0");
    fails_with(&brokers, "--can-stop 1", &["fault_tolerance"]);
    passes(&brokers, "--can-stop 1 --ignore fault_tolerance --wait 2m");
}

#[test]
fn one_broker_names_the_lost_majority_while_the_others_hang_and_after_its_own_restart() {
    let mut cluster = Cluster::start(3, &[]);
    let brokers = cluster.brokers();
    create(&cluster, "t", "3");
    passes(&brokers, "--wait 2m");
    // The hung brokers come first in the list.
    (0..2).for_each(|at| cluster.node(at).signal(Signal::STOP));
    let verdict = fails_with(&brokers, "", &["quorum", "brokers", "offline_partitions"]);
    assert_eq!((&verdict["status"], &verdict["reported_by"]), (&json!("critical"), &json!(3)));
    assert_eq!(finding(&verdict, "offline_partitions")["partition_count"], 6);
    assert_eq!(finding(&verdict, "quorum")["brokers"], json!([1, 2]));

    cluster.terminate(2);
    cluster.launch(&[2]);
    let verdict = fails_with(&brokers, "", &["quorum", "brokers", "offline_partitions"]);
    let quorum = finding(&verdict, "quorum");
    assert!(quorum["reason"].as_str().unwrap().contains("lost its majority"), "{verdict}");
    assert_eq!(quorum["brokers"], json!([1, 2]));

    (0..2).for_each(|at| cluster.node(at).signal(Signal::CONT));
    passes(&brokers, "--wait 2m");
}

#[test]
fn a_standalone_broker_is_healthy_unless_its_disk_is_full_or_another_is_listed_with_it() {
    let mut alone = Cluster::start(1, &[]);
    create(&alone, "t", "1");
    let verdict: Value = passes(&alone.brokers(), "--wait 2m --json").parse().unwrap();
    assert_eq!((&verdict["healthy"], &verdict["partition_count"]), (&json!(true), &json!(6)));
    fails_with(&alone.brokers(), "--can-stop 1", &["fault_tolerance"]);

    let full = Cluster::start(1, &["--disk-reserve", "1000000GiB"]);
    let verdict = fails_with(&full.brokers(), "", &["disks"]);
    assert_eq!(finding(&verdict, "disks")["status"], "critical");

    let both = format!("{},{}", alone.brokers(), full.brokers());
    let verdict = fails_with(&both, "", &["brokers"]);
    let reason = finding(&verdict, "brokers")["reason"].as_str().unwrap();
    assert!(reason.contains("different clusters") && reason.contains(&full.brokers()), "{reason}");
    passes(&format!("{0},{0}", alone.brokers()), "--wait 2m");

    alone.kill(0);
    assert_eq!(run(&alone.brokers(), "--wait 1ms").status.code(), Some(3));
}

/// Repeats the command until `holds` for the space of every broker.
fn spaces_until(brokers: &str, holds: impl Fn(&Value) -> bool) -> Vec<Value> {
    retry(WAIT_MAX, || {
        let verdict: Value = passes(brokers, "--json --wait 2m").parse().unwrap();
        let disks = verdict["disks"].as_array().unwrap();
        if disks.iter().all(|disk| holds(&disk["space"])) {
            return Ok(disks.clone());
        }
        Err(verdict.to_string())
    })
}

#[test]
fn each_broker_reports_what_occupies_its_disk() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "retention_check_ms = 200\nerase_deadline_ms = '1h'").unwrap();
    let flags = ["--config", file.path().to_str().unwrap(), "--erase-deadline", "2h"];
    let mut cluster = Cluster::start(3, &flags);
    let brokers = cluster.brokers();
    for (topic, count) in [("few", 10), ("many", 20_000), ("none", 0)] {
        create(&cluster, topic, "3");
        let mut producer = cluster.spawn(&["produce", topic, "--key-separator", ":"]);
        rows::write(producer.stdin.take().unwrap(), 0..count, |_| {});
        assert!(producer.wait().unwrap().success());
    }
    let names = |space: &Value| -> Value {
        let topics = space["largest_topics"].as_array().into_iter().flatten();
        topics.map(|topic| topic["name"].clone()).collect()
    };
    let disks = spaces_until(&brokers, |space| {
        names(space) == json!(["many", "few"]) && space["retained_bytes"].as_u64() > Some(20_000)
    });
    assert_eq!(Value::from_iter(disks.iter().map(|disk| disk["broker"].clone())), json!([1, 2, 3]));
    assert_eq!(disks[1]["space"]["erase_deadline_ms"], 7_200_000);
    assert!(
        (1..=disks[1]["total_bytes"].as_u64().unwrap())
            .contains(&disks[1]["free_bytes"].as_u64().unwrap())
    );

    cluster.ok(&["topic", "delete", "many"]);
    spaces_until(&brokers, |space| names(space) == json!(["few"]));
    cluster.kill(2);
    let text = String::from_utf8(run(&brokers, "").stdout).unwrap();
    let last: Vec<&str> = text.lines().last().unwrap().split_whitespace().collect();
    assert_eq!((last[0], &last[1..]), ("3", &["unknown"; 6][..]), "{text}");
}
