//! Three processes that are one cluster, and what is left when some of them are killed: everything acknowledged.

mod balance;
mod cordon;
mod health;
mod premise;
mod share;
mod start;

use std::sync::mpsc;

use jangbu_client::{BrokerId, Client, Config};
use serde_json::Value;

use crate::harness::{Cli, Cluster};
use crate::rows;

const ROWS: u64 = 60_000;

#[test]
fn nodes_killed_one_after_the_other_while_records_stream_in_lose_repeat_and_reorder_nothing() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions", "6", "--replication-factor", "3"]);
    let args = ["produce", "t", "--key-separator", ":", "--rate", "5000", "--json"];
    let mut producer = cluster.spawn(&args);
    let input = producer.stdin.take().unwrap();
    let (eighth, reached) = mpsc::channel();
    let writing = std::thread::spawn(move || {
        rows::write(input, 0..ROWS, |row| {
            if (row + 1) % (ROWS / 8) == 0 {
                eighth.send(()).unwrap();
            }
        });
    });
    // Ends early when the producer does; what it said then is shown below.
    for at in 0..3 {
        let _ = reached.recv();
        cluster.kill(at);
        let _ = reached.recv();
        cluster.restart(at);
    }
    let written = writing.join();
    let output = producer.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    written.unwrap();
    let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&summary["records"], &summary["failed"]), (&ROWS.into(), &0.into()));
    let read = ["consume", "t", "--from-beginning", "--format", "key-value"];
    rows::check(&cluster.ok(&read), ROWS);
    // Each of them holds everything: any two are enough.
    for at in 0..3 {
        cluster.kill(at);
        rows::check(&cluster.ok(&read), ROWS);
        cluster.restart(at);
    }
}

#[test]
fn a_cluster_that_is_killed_as_a_whole_comes_back_with_everything() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions", "20", "--replication-factor", "3"]);
    let mut producer = cluster.spawn(&["produce", "t", "--key-separator", ":"]);
    rows::write(producer.stdin.take().unwrap(), 0..ROWS, |_| {});
    let output = producer.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    for at in 0..3 {
        cluster.kill(at);
    }
    cluster.start_all();
    rows::check(&cluster.ok(&["consume", "t", "--from-beginning", "--format", "key-value"]), ROWS);
}

#[tokio::test]
async fn nobody_is_sent_to_a_leader_that_was_just_killed() {
    let mut cluster = Cluster::start(3, &[]);
    let brokers = cluster.brokers();
    // Connected before the topic exists: a client that has cached a leader keeps it until the next one is elected.
    let mut unaware = Vec::new();
    for _ in 0..3 {
        unaware.push(Client::connect(Config::for_brokers(&brokers)).await.unwrap());
    }
    cluster.ok(&["topic", "create", "t", "--partitions", "30", "--replication-factor", "3"]);
    for (at, client) in unaware.iter().enumerate() {
        let killed = BrokerId(i32::try_from(at + 1).unwrap());
        let watching = Client::connect(Config::for_brokers(&brokers)).await.unwrap();
        let led = async |client: &Client| {
            let topic = client.topic("t").await.unwrap();
            topic.partitions.iter().filter(|partition| partition.leader == Some(killed)).count()
        };
        while led(&watching).await == 0 {} // until leadership is back where it is preferred
        cluster.kill(at);
        for _ in 0..5 {
            assert_eq!(led(client).await, 0, "clients are told that node {killed:?} leads");
        }
        cluster.restart(at);
    }
}

#[test]
fn a_topic_is_described_while_one_of_its_partitions_has_no_leader() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions", "3", "--replication-factor", "1"]);
    cluster.kill(2);
    let told: Value = cluster.ok(&["topic", "describe", "t", "--json"]).parse().unwrap();
    let partitions = told["partitions"].as_array().unwrap();
    assert_eq!(partitions.len(), 3);
    for partition in partitions {
        let is_alive = partition["replicas"][0] != 3;
        assert_eq!(partition["leader"].is_null(), !is_alive, "{told}");
        assert_eq!(
            (partition["end"].is_null(), partition["earliest"].is_null()),
            (!is_alive, !is_alive)
        );
    }
    assert!(partitions.iter().any(|partition| partition["leader"].is_null()), "{told}");
}

#[test]
fn the_sizes_of_topics_are_shown_without_a_broker_that_has_just_died() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions", "1", "--replication-factor", "3"]);
    cluster.ok_with(&["produce", "t"], "a\n");
    cluster.kill(2);
    let output = cluster.node(0).run(&["topic", "sizes", "--json"]);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && errors.contains("broker 3"), "{output:?}");
    let size: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(size["logical_bytes"].as_u64() > Some(0), "{size}");
}
