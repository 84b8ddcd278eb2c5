//! The questions of an incident: who is behind and why, and who causes the load. The CLI, the HTTP API and the metrics must agree.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use jangbu_client::{Client, Config, ProducerConfig, Record, TransactionConfig};
use serde_json::{Value, json};

use crate::harness::{Cli, Cluster, until};

const HOUR_MS: i64 = 3_600_000;

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn api(cluster: &Cluster, node: usize, path: &str) -> Value {
    let response = cluster.node(node).get(&format!("/api/v1{path}"));
    serde_json::from_str(&response[response.find('{').unwrap()..]).unwrap()
}

fn causes(of: &Value) -> Vec<&str> {
    of["findings"].as_array().unwrap().iter().map(|it| it["cause"].as_str().unwrap()).collect()
}

/// Whole hours, so that the time that the test takes does not matter.
fn hours(of: &Value) -> Option<f64> {
    of["lag_seconds"].as_f64().map(|seconds| (seconds / 3600.0).floor())
}

async fn connect(cluster: &Cluster, id: &str) -> Client {
    Client::connect(Config::for_brokers(&cluster.brokers()).with_client_id(id)).await.unwrap()
}

#[tokio::test]
async fn a_groups_lag_has_its_age_and_its_cause_in_every_interface() {
    let cluster = Cluster::start(3, &[]);
    cluster.ok(&["topic", "create", "t", "-p", "5", "-r", "3", "--config", "retention.ms=10h"]);
    let client = connect(&cluster, "writer").await;
    let now_ms = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    let record = |hours: i64| Record {
        timestamp_ms: Some(now_ms - hours * HOUR_MS),
        ..Record::from_value("x")
    };
    let producer = client.producer(ProducerConfig::default());
    for (partition, hours) in [(0, 5), (0, 2), (0, 1), (1, 9), (2, 0), (2, 0)] {
        producer.send_to("t", Some(partition), record(hours)).await.unwrap().await.unwrap();
    }
    let config = TransactionConfig::new("id").with_timeout(Duration::from_secs(600));
    let mut transactions = client.transactional_producer(config).await.unwrap();
    for partition in [3, 4] {
        transactions.begin().await.unwrap();
        transactions.send_to("t", Some(partition), record(3)).await.unwrap();
        transactions.flush().await.unwrap();
        if partition == 3 {
            transactions.abort().await.unwrap();
        }
    }
    cluster.ok(&["group", "reset", "g", "--topic", "t", "--to-earliest"]);
    cluster.ok(&["group", "reset", "g", "--topic", "t:0", "--to-offset", "1"]);
    cluster.ok(&["topic", "trim", "t:2", "--all"]);

    let summary = |rows: &Value| {
        let row = |row| json!([hours(row), causes(row)]);
        Value::from_iter(rows.as_array().unwrap().iter().map(row))
    };
    let expected = json!([
        [2.0, []],
        [9.0, ["expiring"]],
        [0.0, ["overtaken"]],
        [0.0, []],
        [3.0, ["open_transaction"]]
    ]);
    let described = until("the abort marker", || {
        let described = lines(&cluster.ok(&["group", "describe", "g", "--json"])).remove(0);
        (summary(&described["partitions"]) == expected).then_some(described)
    });
    assert_eq!(summary(&api(&cluster, 1, "/groups/g")["offsets"]), expected);
    let listed = lines(&cluster.ok(&["group", "list", "--json"])).remove(0);
    for group in [&described, &listed, &api(&cluster, 2, "/groups?sort=lag_seconds")["items"][0]] {
        assert_eq!(causes(group), ["overtaken", "expiring", "open_transaction"], "{group}");
        assert_eq!((hours(group), group["lag"].as_i64()), (Some(9.0), Some(6)), "{group}");
        assert!(group["commit_age_seconds"].is_f64(), "{group}");
    }
    let text = cluster.ok(&["group", "describe", "g"]);
    assert!(text.contains("t-2: 2 offsets from 0 on were deleted before the group read"), "{text}");
    assert!(text.contains("jangbu txn list --topic t"), "{text}");
    let metrics: String = (0..3).map(|node| cluster.node(node).get("/metrics")).collect();
    let value = |name: &str| -> f64 {
        let series = format!("jangbu_consumer_group_{name}{{group=\"g\",topic=\"t\"}} ");
        metrics.lines().find_map(|line| line.strip_prefix(&series)).unwrap().parse().unwrap()
    };
    assert_eq!([(value("lag_seconds") / 3600.0).floor(), value("expiring_partitions")], [9.0, 1.0]);

    producer.send_to("t", Some(4), record(0)).await.unwrap().await.unwrap();
    cluster.ok(&["group", "reset", "uncommitted", "--topic", "t:4", "--to-offset", "1"]);
    let beyond = &api(&cluster, 0, "/groups/uncommitted")["offsets"][4];
    assert_eq!(
        (&beyond["lag"], causes(beyond)),
        (&json!(1), vec![]),
        "it has passed the transaction"
    );
}

#[test]
fn a_group_is_expiring_once_its_backlog_fills_most_of_the_size_limit() {
    let cluster = Cluster::start(1, &[]);
    let configs =
        ["--config", "retention.bytes=4MB", "--config", "jangbu.storage.compression=none"];
    cluster.ok(&[&["topic", "create", "t", "-p", "1"][..], &configs].concat());
    cluster.ok_with(&["produce", "t"], &("x".repeat(99_999) + "\n").repeat(39));
    for (offset, expected) in [("0", &["expiring"][..]), ("20", &[])] {
        cluster.ok(&["group", "reset", "g", "--topic", "t", "--to-offset", offset]);
        let described = lines(&cluster.ok(&["group", "describe", "g", "--json"])).remove(0);
        assert_eq!(causes(&described), expected);
    }
}

#[tokio::test]
async fn a_queues_backlog_leaves_out_transaction_markers() {
    let cluster = Cluster::start(1, &[]);
    cluster.ok(&["topic", "create", "jobs", "-p", "1"]);
    let client = connect(&cluster, "writer").await;
    let mut producer = client.transactional_producer(TransactionConfig::new("id")).await.unwrap();
    for _ in 0..3 {
        producer.begin().await.unwrap();
        producer.send_to("jobs", Some(0), Record::new(None::<&str>, "job")).await.unwrap();
        producer.commit().await.unwrap();
    }
    cluster.ok(&["group", "reset", "workers", "--share", "--topic", "jobs", "--to-earliest"]);
    let group = until("the last marker", || {
        Some(api(&cluster, 0, "/groups/workers")).filter(|it| it["offsets"][0]["end_offset"] == 6)
    });
    assert_eq!((group["lag"].as_i64(), hours(&group)), (Some(3), Some(0.0)));
}

/// Writes to one partition until it is stopped. Three of four records have the key `bot`.
async fn flood(client: &Client, (partition, bytes): (i32, usize), stopped: &AtomicBool) {
    let producer = client.producer(ProducerConfig::default());
    while !stopped.load(Ordering::Relaxed) {
        for key in ["bot", "bot", "bot", "ada"] {
            let record = Record::new(Some(key), "x".repeat(bytes));
            drop(producer.send_to("t", Some(partition), record).await.unwrap());
        }
        producer.flush().await.unwrap();
    }
}

fn check_load(cluster: &Cluster) {
    let sample =
        |args: &[&str]| lines(&cluster.ok(&[args, &["--duration", "1s", "--json"]].concat()));
    // A busy machine may let a producer miss a sample.
    let hot =
        until("both partitions", || Some(sample(&["topic", "hot"])).filter(|it| it.len() == 2));
    assert_eq!([&hot[0]["partition"], &hot[1]["partition"]], [2, 0]);
    let one = until("a producer", || {
        sample(&["topic", "hot", "t:2"]).pop().filter(|it| it["producers"][0].is_object())
    });
    assert_eq!(one["producers"][0]["client_id"], "noisy");
    assert_eq!(one["producers"].as_array().unwrap().len(), 1);
    assert_eq!(one["keys"]["keys"][0]["key"], "bot");
    let top = until("traffic", || {
        let listed = sample(&["cluster", "connections", "list", "--limit", "1"]).pop();
        listed.filter(|it| it["bytes_in_per_second"].as_f64().unwrap() > 50_000.0)
    });
    assert_eq!([&top["client_id"], &top["principal"]], ["noisy", "User:ANONYMOUS"]);
    assert!(top["software"].as_str().unwrap().starts_with("jangbu"), "{top}");

    cluster.ok(&["quota", "set", "--name", "client-id=noisy", "producer_byte_rate=100000"]);
    until("throttling", || {
        let sample = api(cluster, 0, "/load/connections?q=NOISY&duration_ms=100");
        let listed = sample["connections"].as_array().unwrap().clone();
        assert!(listed.iter().all(|it| it["client_id"] == "noisy"), "{sample}");
        listed.iter().any(|it| it["throttled_seconds"].as_f64().unwrap() > 0.0).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn the_load_leads_to_a_partition_a_producer_and_a_key() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.ok(&["topic", "create", "t", "-p", "3", "-r", "3"]);
    let (noisy, quiet) = (connect(&cluster, "noisy").await, connect(&cluster, "quiet").await);
    let stopped = std::sync::Arc::new(AtomicBool::new(false));
    for (client, load) in [(noisy, (2, 50_000)), (quiet, (0, 1))] {
        let stopped = std::sync::Arc::clone(&stopped);
        tokio::spawn(async move { flood(&client, load, &stopped).await });
    }
    check_load(&cluster);
    stopped.store(true, Ordering::Relaxed);

    cluster.ok_with(&["produce", "t", "-p", "1", "-K", ":"], "a:1\n\u{1b}[2J:2\n\u{1b}[2J:3\n");
    let idle = api(&cluster, 1, "/load/partitions/t/1?duration_ms=100");
    assert_eq!((&idle["traffic"], &idle["keys"]["records"]), (&Value::Null, &json!(3)));
    let text = cluster.ok(&["topic", "hot", "t:1", "--duration", "100ms"]);
    assert!(text.contains("66.7%") && !text.contains('\u{1b}'), "{text}");
    for (place, message) in
        [("t:9", "no partition 9"), ("u", "'u' does not exist"), ("t:0,1", "one")]
    {
        let refused = cluster.run(&["topic", "hot", place]);
        let error = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && error.contains(message), "{error}");
    }

    cluster.kill(2);
    until("the broker is down", || {
        let partial = cluster.run(&["cluster", "connections", "--duration", "100ms"]);
        assert!(!partial.status.success());
        String::from_utf8_lossy(&partial.stderr).contains("broker 3 is down").then_some(())
    });
}
