//! The commands that move replicas and remove brokers check what they assume, and refuse what they cannot check.

use serde_json::Value;

use crate::harness::{Cli, Cluster, stdout, until};

fn ok(cluster: &Cluster, line: &str) -> String {
    cluster.ok(&line.split(' ').collect::<Vec<_>>())
}

fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&ok(cluster, &format!("{line} --json"))).unwrap()
}

/// Runs a command on the first broker, and checks its exit code and a part of its error.
#[track_caller]
fn assert_fails(cluster: &Cluster, line: &str, code: i32, why: &str) {
    let output = cluster.node(0).run(&line.split(' ').collect::<Vec<_>>());
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(code) && errors.contains(why), "{line}: {output:?}");
}

/// Three brokers, all of which get replicas of a new topic.
fn cluster() -> Cluster {
    let cluster = Cluster::start(3, &["--heal-after", "0"]);
    until("all brokers", || {
        cluster.run(&["cluster", "add", "1,2,3"]).status.success().then_some(())
    });
    cluster
}

#[test]
fn a_drain_skips_a_deleted_topic_and_leaves_a_recreated_one_its_replication_factor() {
    let cluster = cluster();
    // The moves of `events` come first, and are more than start at once.
    for (topic, partitions) in [("events", 180), ("payments", 3), ("scratch", 3)] {
        ok(
            &cluster,
            &format!("topic create {topic} --partitions={partitions} --replication-factor=1"),
        );
    }
    let records: String = (0..3000).map(|key| format!("{key}:{}\n", "x".repeat(999))).collect();
    cluster.ok_with(&["produce", "events", "-K:", "--compression=none"], &records);
    ok(&cluster, "config set broker every leader.replication.throttled.rate=1024");
    let drain = cluster.spawn(&["cluster", "drain", "3"]);
    until("a reassignment", || (json(&cluster, "cluster status")["moving"] != 0).then_some(()));
    ok(&cluster, "topic delete scratch");
    ok(&cluster, "topic delete payments");
    ok(&cluster, "topic create payments --partitions=3 --replication-factor=2");
    ok(&cluster, "config set broker every leader.replication.throttled.rate=1000000000");
    stdout(drain.wait_with_output().unwrap());
    assert_eq!(json(&cluster, "cluster status")["brokers"][2]["replicas"], 0);
    let payments = json(&cluster, "topic describe payments");
    let partitions = payments["partitions"].as_array().unwrap();
    let factors: Vec<_> =
        partitions.iter().map(|it| it["replicas"].as_array().unwrap().len()).collect();
    assert_eq!(factors, [2, 2, 2]);
}

#[test]
fn a_dead_broker_fails_balancing_and_is_removed_only_once() {
    let mut cluster = cluster();
    ok(&cluster, "topic create t --partitions=1 --replication-factor=3");
    cluster.kill(2);
    until("a dead broker", || {
        (json(&cluster, "cluster status")["brokers"][2]["alive"] == false).then_some(())
    });
    for line in ["cluster rebalance --dry-run", "cluster rebalance"] {
        assert_fails(&cluster, line, 1, "leaves out 1 partition with a replica on a dead broker");
    }
    assert_fails(&cluster, "cluster conflicts", 1, "broker 3 did not respond");
    ok(&cluster, "topic delete t");
    until("the removal", || {
        cluster.node(0).run(&["cluster", "remove", "3"]).status.success().then_some(())
    });
    assert_fails(&cluster, "cluster remove 3", 5, "broker 3 does not exist");
}
