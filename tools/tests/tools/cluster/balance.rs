//! `jangbu cluster add`, `drain` and `rebalance`, and automatic balancing, beside the 50 partitions of a group's offsets.

use std::io::{BufRead, BufReader};
use std::process::Child;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Cli, Cluster, jangbu, program, stdout, until, until_within};

/// Three brokers with the topic `t` and a group, and a fourth without replicas.
fn grown(home: &TempDir) -> Cluster {
    let mut cluster =
        Cluster::stopped(3, (1..=4).map(|id| home.path().join(id.to_string())).collect());
    cluster.start_together(&[0, 1, 2]);
    cluster.ok(&["cluster", "health", "--wait", "1m"]);
    cluster.ok(&["topic", "create", "t", "--partitions", "12"]);
    cluster.ok(&["group", "reset", "g", "--topic", "t", "--to-earliest"]);
    cluster.restart(3);
    until("four brokers", || {
        (json(&cluster, "cluster status")["brokers"].as_array()?.len() == 4).then_some(())
    });
    cluster
}

fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&cluster.ok(&line.split(' ').chain(["--json"]).collect::<Vec<_>>()))
        .unwrap()
}

/// The replicas of `t` on each broker, and the partitions of which it is the preferred leader.
fn shares(cluster: &Cluster) -> [(usize, usize); 4] {
    let topic = json(cluster, "topic describe t");
    let all = || {
        topic["partitions"].as_array().unwrap().iter().map(|it| it["replicas"].as_array().unwrap())
    };
    [1, 2, 3, 4].map(|id| {
        (all().filter(|it| it.contains(&id.into())).count(), all().filter(|it| it[0] == id).count())
    })
}

#[test]
fn an_added_broker_gets_its_share_of_each_topic_and_a_dry_run_changes_nothing() {
    let home = TempDir::new().unwrap();
    let cluster = grown(&home);
    assert_eq!(json(&cluster, "cluster status")["balance"]["balanced"], false);
    let plan = json(&cluster, "cluster add 4 --dry-run");
    assert_eq!(plan["brokers"][3]["before"]["replicas"], 0);
    assert_eq!(shares(&cluster)[3], (0, 0));
    assert_eq!(
        json(&cluster, "cluster add 4")["brokers"][3]["after"]["replicas"],
        plan["brokers"][3]["after"]["replicas"]
    );
    until("an even topic", || (shares(&cluster) == [(9, 3); 4]).then_some(()));
    until("an empty plan", || {
        (json(&cluster, "cluster rebalance --dry-run")["moves"] == Value::Array(Vec::new()))
            .then_some(())
    });
    assert_eq!(json(&cluster, "cluster status")["balance"]["balanced"], true);
}

#[test]
fn the_controller_fills_a_new_broker_once_it_is_told_to() {
    let home = TempDir::new().unwrap();
    let cluster = grown(&home);
    cluster.ok(&["config", "set", "broker", "every", "jangbu.auto.balance.enable=true"]);
    until_within(Duration::from_secs(180), "an even topic", || {
        (shares(&cluster) == [(9, 3); 4]).then_some(())
    });
}

#[test]
fn the_sole_metadata_voter_is_drained_and_removed_and_an_older_copy_of_it_is_refused() {
    let mut cluster = Cluster::start(2, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions", "2", "--replication-factor", "1"]);
    let (data, copy) = (cluster.data(0).to_owned(), cluster.data(0).with_extension("copy"));
    cluster.terminate(0);
    stdout(program("cp").arg("-a").args([&data, &copy]).output().unwrap());
    cluster.restart(0);
    cluster.ok(&["cluster", "drain", "1"]);
    // This creates `__consumer_offsets`, which must not need the drained broker.
    cluster.ok(&["group", "reset", "g", "--topic", "t", "--to-earliest"]);
    cluster.terminate(0);
    cluster.node(1).ok(&["cluster", "remove", "1"]);
    cluster.node(1).ok(&["topic", "create", "later"]);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(copy, data).unwrap();
    cluster.launch(&[0]);
    cluster.node(0).await_log("node 1 was removed from the cluster; to add it");
    until("its health report says so", || {
        let health =
            jangbu().args(["cluster", "health", "-b", cluster.address(0)]).output().unwrap();
        String::from_utf8_lossy(&health.stdout).contains("node 1 was removed").then_some(())
    });
    cluster.kill(0);
    cluster.terminate(1);
    cluster.restart(1);
    cluster.node(1).ok(&["cluster", "health", "--wait", "1m"]);
    cluster.node(1).ok(&["topic", "describe", "later"]);
}

#[test]
fn a_dead_broker_is_not_drained_by_a_user_who_cannot_see_all_its_topics() {
    let mut cluster = Cluster::start(2, &["--authorize", "--allow-everyone-if-no-acl"]);
    cluster.ok(&["topic", "create", "hidden", "--partitions", "2", "--replication-factor", "1"]);
    json(&cluster, "acl add --deny-principal User:* --operation describe --topic hidden");
    cluster.kill(1);
    until("a dead broker", || {
        // It exits with 1, because of the hidden topic.
        let status = cluster.node(0).run(&["cluster", "status", "--json"]).stdout;
        let status: Value = serde_json::from_slice(&status).ok()?;
        (status["brokers"][1]["alive"] == false).then_some(())
    });
    let drain = cluster.node(0).run(&["cluster", "drain", "2"]);
    let errors = String::from_utf8_lossy(&drain.stderr);
    assert!(!drain.status.success() && errors.contains("holds 1 replica of topics"), "{drain:?}");
}

/// Starts a command, and waits until it has a reassignment in progress.
fn begin(cluster: &Cluster, args: &[&str]) -> (Child, Value) {
    let command = cluster.spawn(args);
    let status = until("a reassignment", || {
        Some(json(cluster, "cluster status")).filter(|status| status["moving"] != 0)
    });
    (command, status)
}

#[track_caller]
fn assert_fails(command: Child, why: &str) {
    let output = command.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && errors.contains(why), "{output:?}");
}

#[test]
fn a_command_fails_if_another_administrator_overrides_it() {
    let cluster = Cluster::start(2, &[]);
    let throttle = |rate: u32| {
        let config = format!("leader.replication.throttled.rate={rate}");
        cluster.ok(&["config", "set", "broker", "every", &config]);
    };
    cluster.ok(&["topic", "create", "t", "--partitions=2", "--replication-factor=1"]);
    // A broker that has only just started may have got no partition.
    until("broker 2", || cluster.run(&["cluster", "add", "1,2"]).status.success().then_some(()));
    let records = format!("{}\n", "x".repeat(999)).repeat(3000);
    for partition in ["0", "1"] {
        cluster
            .ok_with(&["produce", "t", "--partition", partition, "--compression=none"], &records);
    }
    throttle(1024);
    let (drain, status) = begin(&cluster, &["cluster", "drain", "2"]);
    assert!(status["brokers"][1]["bytes"].as_u64().unwrap() > 0, "it still has them: {status}");
    assert_eq!(status["balance"]["balanced"], false, "{status}");
    cluster.ok(&["cluster", "drain", "2", "--cancel"]);
    assert_fails(drain, "the drain of broker 2 was cancelled");
    let status = until("the reassignment is cancelled", || {
        Some(json(&cluster, "cluster status")).filter(|status| status["moving"] == 0)
    });
    assert_eq!(status["brokers"][1]["replicas"], 1);

    throttle(1 << 30);
    assert_eq!(json(&cluster, "cluster drain 2")["moved"], 1);
    throttle(1024);
    let (add, _) = begin(&cluster, &["cluster", "add", "2"]);
    let mut repeated = cluster.spawn(&["cluster", "add", "2"]);
    let mut notes = BufReader::new(repeated.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(notes.any(|note| note.contains("waiting for 1 reassignment already in progress")));
    cluster.ok(&["cluster", "drain", "2"]);
    assert_fails(add, "1 of 1 reassignment did not complete");
    assert_eq!(repeated.wait().unwrap().code(), Some(1));
}

#[test]
fn a_drain_holds_back_further_moves_onto_a_receiver_that_restarts() {
    let mut cluster = Cluster::start(3, &[]);
    until("all brokers", || {
        cluster.run(&["cluster", "add", "1,2,3"]).status.success().then_some(())
    });
    cluster.ok(&["topic", "create", "t", "--partitions=180", "--replication-factor=1"]);
    let records: String = (0..3000).map(|key| format!("{key}:{}\n", "x".repeat(999))).collect();
    cluster.ok_with(&["produce", "t", "-K:", "--compression=none"], &records);
    let throttle = |cluster: &Cluster, rate: u32| {
        let config = format!("leader.replication.throttled.rate={rate}");
        until("the throttle is set", || {
            let set = cluster.node(0).run(&["config", "set", "broker", "every", &config]);
            set.status.success().then_some(())
        });
    };
    throttle(&cluster, 1024);
    let (mut drain, _) = begin(&cluster, &["cluster", "drain", "3"]);
    cluster.kill(1);
    until("a dead broker", || {
        (json(&cluster, "cluster status")["brokers"][1]["alive"] == false).then_some(())
    });
    throttle(&cluster, 1 << 30);
    until("the other receiver has its share", || {
        let replicas = json(&cluster, "cluster status")["brokers"][0]["replicas"].as_u64();
        (replicas >= Some(90) || drain.try_wait().unwrap().is_some()).then_some(())
    });
    cluster.restart(1);
    stdout(drain.wait_with_output().unwrap());
}

#[test]
fn a_drain_names_a_dead_receiver_and_continues_when_it_returns() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions=3", "--replication-factor=1"]);
    until("all brokers", || {
        cluster.run(&["cluster", "add", "1,2,3"]).status.success().then_some(())
    });
    let records = format!("{}\n", "x".repeat(999)).repeat(3000);
    for partition in ["0", "1", "2"] {
        cluster
            .ok_with(&["produce", "t", "--partition", partition, "--compression=none"], &records);
    }
    cluster.ok(&["config", "set", "broker", "every", "leader.replication.throttled.rate=1024"]);
    let (drain, status) = begin(&cluster, &["cluster", "drain", "3"]);
    let receiver = usize::try_from(status["moves"][0]["to"][0].as_u64().unwrap()).unwrap();
    cluster.kill(receiver - 1);
    let blocked = format!("blocked: broker {receiver} is dead");
    until("the status says so", || {
        let status = String::from_utf8(cluster.run(&["cluster", "status"]).stdout).unwrap();
        (status.contains(&blocked) && status.contains("offline, without a majority")).then_some(())
    });
    cluster.restart(receiver - 1);
    cluster.ok(&[
        "config",
        "set",
        "broker",
        "every",
        "leader.replication.throttled.rate=1000000000",
    ]);
    let output = drain.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
