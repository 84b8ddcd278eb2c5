//! `jangbu cluster health` against real processes, with the commands of "Checking health" and "Rolling restart and upgrade"
//! in `docs/cluster.md`.

use std::process::{Command, Output};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::nodes::Cluster;
use crate::rows;

/// Longer than anything here takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

fn run(brokers: &str, args: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_jangbu"));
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
    let begun = Instant::now();
    loop {
        let output = run(brokers, &format!("--json {args}"));
        let verdict: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let checks = verdict["checks"].as_array().into_iter().flatten();
        let failing =
            checks.filter(|check| check["status"] == "warning" || check["status"] == "critical");
        if failing.map(|check| check["name"].as_str().unwrap()).eq(expected.iter().copied()) {
            assert_eq!(output.status.code(), Some(1), "{verdict}");
            return verdict;
        }
        assert!(begun.elapsed() < PATIENCE, "{args}: expected {expected:?}, got {output:?}");
    }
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

        let mut producer = cluster.spawn_client(&["produce", "t", "--key-separator", ":"]);
        rows::write(producer.stdin.take().unwrap(), (id - 1) * ROWS..id * ROWS, |_| {});
        assert!(producer.wait().unwrap().success());
        cluster.launch(at);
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
    (0..2).for_each(|at| cluster.signal(at, "-STOP"));
    let verdict = fails_with(&brokers, "", &["quorum", "brokers", "offline_partitions"]);
    assert_eq!((&verdict["status"], &verdict["reported_by"]), (&json!("critical"), &json!(3)));
    assert_eq!(finding(&verdict, "offline_partitions")["partition_count"], 6);
    assert_eq!(finding(&verdict, "quorum")["brokers"], json!([1, 2]));

    cluster.terminate(2);
    cluster.launch(2);
    let verdict = fails_with(&brokers, "", &["quorum", "brokers", "offline_partitions"]);
    let quorum = finding(&verdict, "quorum");
    assert!(quorum["reason"].as_str().unwrap().contains("lost its majority"), "{verdict}");
    assert_eq!(quorum["brokers"], json!([1, 2]));

    (0..2).for_each(|at| cluster.signal(at, "-CONT"));
    passes(&brokers, "--wait 2m");
}

#[test]
fn a_standalone_broker_is_healthy_unless_its_disk_is_full() {
    let mut alone = Cluster::start(1, &[]);
    create(&alone, "t", "1");
    let verdict: Value = passes(&alone.brokers(), "--wait 2m --json").parse().unwrap();
    assert_eq!((&verdict["healthy"], &verdict["partition_count"]), (&json!(true), &json!(6)));
    fails_with(&alone.brokers(), "--can-stop 1", &["fault_tolerance"]);
    alone.kill(0);
    assert_eq!(run(&alone.brokers(), "--wait 1ms").status.code(), Some(3));

    let full = Cluster::start(1, &["--disk-reserve", "1000000GiB"]);
    let verdict = fails_with(&full.brokers(), "", &["disks"]);
    assert_eq!(finding(&verdict, "disks")["status"], "critical");
}
