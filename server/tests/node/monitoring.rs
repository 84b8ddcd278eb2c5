//! The series that alerts are built on: per topic, per consumer group, errors from zero, and the state of the cluster.

use std::time::Duration;

use jangbu_server::Node;
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{BrokerId, DeleteGroupsRequest, OffsetCommitRequest};
use tempfile::tempdir;

use super::configs::{BROKER, set};
use super::forming::{Plan, stop_all, tells};
use super::groups::{coordinator, group};
use super::harness::{Client, FETCH_VERSION, NO_SEQUENCE, batch, fetch_request, start, topic_name};
use super::metrics::{series, whole_samples};
use super::replication::{create, produce, topic, until};

const LAG: &str = "jangbu_consumer_group_lag_records";
const SERIES_MAX: &str = "jangbu.metrics.max.series";

/// Commits offsets for the partitions 0, 1, ... of a topic, through the group's coordinator.
async fn commit(nodes: &[Node], name: &str, topic: &str, offsets: &[i64]) {
    let partitions = (0..).zip(offsets).map(|(index, offset)| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(*offset)
    });
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(partitions.collect());
    let request =
        OffsetCommitRequest::default().with_group_id(group(name)).with_topics(vec![topic]);
    until("a commit", async || {
        let id = coordinator(&nodes[0], name).await;
        let node = nodes.iter().find(|node| node.id() == id)?;
        let response = Client::connect(node).await.ask(&request, 8).await;
        response.topics[0].partitions.iter().all(|one| one.error_code == 0).then_some(())
    })
    .await;
}

/// Waits until all nodes together export exactly these series that begin with `prefix`.
pub(crate) async fn export(nodes: &[Node], prefix: &str, expected: &[&str]) {
    let expected: Vec<String> = expected.iter().map(|rest| format!("{prefix}{rest}")).collect();
    until(&format!("{prefix}: {expected:?}"), async || {
        let mut found = Vec::new();
        for node in nodes {
            found.extend(series(node, prefix).await);
        }
        found.sort();
        (found == expected).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn traffic_and_size_are_counted_by_topic_until_the_topic_is_deleted() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    let bytes = batch(&["a", "b"], NO_SEQUENCE);
    let length = i64::try_from(bytes.len()).unwrap();
    let topics = [("two", 2), ("empty", 0), ("three", 3)];
    let mut fetch = fetch_request("", 0, 1, Duration::ZERO).with_topics(Vec::new());
    for (name, batches) in topics {
        client.create_topic(name, 2).await;
        for _ in 0..batches {
            assert_eq!(client.produce(name, 0, bytes.clone()).await.error_code, 0);
        }
        fetch.topics.extend(fetch_request(name, 0, 1, Duration::ZERO).topics);
    }
    client.ask(&fetch.clone().with_session_epoch(0), FETCH_VERSION).await;
    client.ask(&fetch, FETCH_VERSION).await;
    let now = whole_samples(&node).await;
    for (name, batches) in topics {
        let of = |family: &str| now[&format!("jangbu_topic_{family}{{topic=\"{name}\"}}")];
        assert_eq!(of("produced_records_total"), 2 * batches);
        assert_eq!(of("fetched_bytes_total"), 2 * batches * length);
        let sizes = ["produced_bytes_total", "size_bytes", "led_size_bytes"].map(of);
        assert_eq!(sizes, [batches * length; 3], "{name}");
    }
    client.delete_topic("two").await;
    assert_eq!(series(&node, "jangbu_topic_").await.len(), 12);
    client.create_topic("two", 1).await;
    assert_eq!(whole_samples(&node).await["jangbu_topic_produced_bytes_total{topic=\"two\"}"], 0);

    set(&mut client, BROKER, "", SERIES_MAX, "9").await;
    let kept = series(&node, "jangbu_topic_").await;
    assert!(kept.len() == 6 && kept.iter().all(|line| line.contains("empty")), "{kept:?}");
    assert_eq!(whole_samples(&node).await["jangbu_metrics_series_omitted{kind=\"topic\"}"], 12);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_follows_commits_and_ends_with_its_group_or_topic() {
    let dir = tempdir().unwrap();
    let nodes = vec![start(dir.path()).await];
    let mut client = Client::connect(&nodes[0]).await;
    set(&mut client, BROKER, "", "offsets.topic.num.partitions", "2").await;
    client.create_topic("t", 3).await;
    for partition in 0..3 {
        client.produce("t", partition, batch(&["a", "b", "c"], NO_SEQUENCE)).await;
    }
    commit(&nodes, "g", "t", &[1, 0]).await;
    commit(&nodes, "odd\"\n", "t", &[i64::MAX, 2, -1]).await;
    let odd = r#"{group="odd\"\n",topic="t"} 4"#;
    // The third partition has no committed offset, so all of it counts.
    export(&nodes, LAG, &[r#"{group="g",topic="t"} 8"#, odd]).await;
    let largest = "jangbu_consumer_group_max_lag_records";
    let both = [r#"{group="g",topic="t"} 3"#, r#"{group="odd\"\n",topic="t"} 3"#];
    export(&nodes, largest, &both).await;
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![group("g")]);
    assert_eq!(client.ask(&delete, 2).await.results[0].error_code, 0);
    export(&nodes, LAG, &[odd]).await;

    for last in ["a", "b"] {
        commit(&nodes, &("장".repeat(9_000) + last), "t", &[0]).await;
    }
    let lags = series(&nodes[0], LAG).await;
    assert!(lags.len() == 3 && lags.iter().all(|line| line.len() < 400), "{lags:?}");
    set(&mut client, BROKER, "", SERIES_MAX, "9").await;
    assert_eq!(series(&nodes[0], LAG).await.len(), 2);
    export(&nodes, "jangbu_metrics_series_omitted{kind=\"group\"}", &[" 4"]).await;
    client.delete_topic("t").await;
    assert_eq!(series(&nodes[0], LAG).await, [""; 0]);
    export(&nodes, "jangbu_consumer_group_members", &[]).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn error_counters_are_zero_before_the_first_error() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let before = whole_samples(&node).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    client.produce("t", 7, batch(&["a"], NO_SEQUENCE)).await;
    client.produce("t", 0, "not a batch".into()).await;
    client.fetch("t", 99, 1, Duration::ZERO).await;
    create(&node, topic("t", 1, 1)).await;
    create(&node, topic("u", 1, 5)).await;
    let mut after = whole_samples(&node).await;
    after.retain(|series, value| series.contains("errors_total") && *value > 0);
    assert_eq!(after.len(), 10, "each error is counted with and without its API: {after:?}");
    let rare = [
        r#"jangbu_request_errors_total{api="Produce",error="KAFKA_STORAGE_ERROR"}"#,
        r#"jangbu_errors_total{error="UNKNOWN_SERVER_ERROR"}"#,
        r#"jangbu_errors_total{error="INVALID_REGULAR_EXPRESSION"}"#,
    ];
    for series in after.keys().map(String::as_str).chain(rare) {
        assert_eq!(before.get(series), Some(&0), "{series}");
    }
    assert!(before.keys().filter(|series| series.contains("errors_total")).count() < 700);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_exports_the_lag_of_remote_partitions_and_the_last_node_reports_the_lost_quorum() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    let mut client = Client::connect(&nodes[0]).await;
    set(&mut client, BROKER, "", "offsets.topic.num.partitions", "1").await;
    // Each topic has its only replica on another node, so the coordinator holds one of the three.
    for id in 1..=3 {
        let name = format!("t{id}");
        let placed = CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(id)]);
        assert_eq!(
            create(&nodes[0], topic(&name, -1, -1).with_assignments(vec![placed])).await.0,
            0
        );
        let mut last = 0;
        for _ in 0..=id {
            last = produce(&nodes, &name, "v").await;
        }
        commit(&nodes, "g", &name, &[last + 1 - i64::from(id)]).await;
    }
    let lags = [1, 2, 3].map(|id| format!("{{group=\"g\",topic=\"t{id}\"}} {id}"));
    let lags = lags.each_ref().map(String::as_str);
    export(&nodes, LAG, &lags).await;
    export(&nodes, "jangbu_metadata_has_leader", &[" 1"; 3]).await;
    export(&nodes, "jangbu_metadata_is_leader", &[" 0", " 0", " 1"]).await;
    export(&nodes, "jangbu_metadata_version ", &["14"; 3]).await;
    export(&nodes, "jangbu_partitions_offline", &[" 0"; 3]).await;

    let coordinator = coordinator(&nodes[0], "g").await;
    nodes.sort_by_key(|node| node.id() != coordinator);
    nodes.pop().unwrap().shutdown().await;
    export(&nodes, "jangbu_partitions_offline", &[" 1"; 2]).await;
    export(&nodes, "jangbu_consumer_group_stale_partitions", &[" 0", " 1"]).await;
    export(&nodes, LAG, &lags).await;

    nodes.pop().unwrap().shutdown().await;
    export(&nodes, "jangbu_metadata_has_leader", &[" 0"]).await;
    export(&nodes, "jangbu_brokers_unreachable", &[" 2"]).await;
    export(&nodes, "jangbu_partitions_offline", &[" 3"]).await;
    export(&nodes, LAG, &[]).await;
    stop_all(nodes).await;
}
