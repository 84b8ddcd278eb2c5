//! The start offsets and the backlog of share groups, through Kafka's APIs, `/api/v1` and `/metrics`.

use jangbu_server::Node;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, BrokerId, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest,
};
use serde_json::json;
use tempfile::tempdir;

use super::configs::{BROKER, set};
use super::consumer_groups::{coordinator, group};
use super::forming::{Plan, stop_all};
use super::harness::{Client, NO_SEQUENCE, batch, start, start_with, topic_name};
use super::http_api::client::{Http, add_users, allow, secured};
use super::metrics::series;
use super::monitoring::export;
use super::replication::{create, produce, topic, until};
use super::share_client::{ACCEPT, REJECT, RELEASE, Worker, join, set_group_config};
use super::transaction_client::{Producer, Protocol};

const BACKLOG: &str = r#"jangbu_share_group_backlog_records{group="g",topic="t"} "#;
const AGE: &str = r#"jangbu_share_group_oldest_age_seconds{group="g",topic="t"} "#;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NON_EMPTY_GROUP: i16 = 68;

/// Sets start offsets of group `g` in the partitions 0, 1, ... of topic `t`.
pub(crate) fn alteration(offsets: &[i64]) -> AlterShareGroupOffsetsRequest {
    let partitions = (0..).zip(offsets).map(|(index, offset)| {
        AlterShareGroupOffsetsRequestPartition::default()
            .with_partition_index(index)
            .with_start_offset(*offset)
    });
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name("t"))
        .with_partitions(partitions.collect());
    AlterShareGroupOffsetsRequest::default().with_group_id(group("g")).with_topics(vec![topic])
}

/// Returns the error code of each partition.
async fn alter(nodes: &[Node], offsets: &[i64]) -> Vec<i16> {
    until("a reset", async || {
        let id = coordinator(&nodes[0], "g").await;
        let node = nodes.iter().find(|node| node.id() == id)?;
        let response = Client::connect(node).await.ask(&alteration(offsets), 0).await;
        Some(response.responses.first()?.partitions.iter().map(|it| it.error_code).collect())
    })
    .await
}

async fn start_offsets(client: &mut Client) -> Vec<i64> {
    let all = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(group("g"))
        .with_topics(None);
    let response =
        client.ask(&DescribeShareGroupOffsetsRequest::default().with_groups(vec![all]), 0).await;
    assert_eq!(response.groups[0].error_code, 0);
    response.groups[0]
        .topics
        .iter()
        .flat_map(|it| &it.partitions)
        .map(|it| it.start_offset)
        .collect()
}

#[tokio::test]
async fn offsets_are_altered_and_deleted_only_without_members() {
    let dir = tempdir().unwrap();
    let nodes = vec![start(dir.path()).await];
    let (mut client, http) = (Client::connect(&nodes[0]).await, Http::new(&nodes[0]));
    client.create_topic("t", 2).await;
    client.produce("t", 0, batch(&["a", "b", "c"], NO_SEQUENCE)).await;
    assert_eq!(alter(&nodes, &[1, 0, 0]).await, [0, 0, UNKNOWN_TOPIC_OR_PARTITION]);
    assert_eq!(start_offsets(&mut client).await, [1, 0]);
    let listed = &http.get("/api/v1/groups?topic=t").await.expect(200)["items"][0];
    assert_eq!((&listed["protocol"], &listed["lag"]), (&json!("share"), &json!(2)));
    let reset =
        async || http.post("/api/v1/groups/g/offsets/reset", &json!({"to": "latest"})).await;
    reset().await.expect(200);
    assert_eq!(start_offsets(&mut client).await, [3, 0]);

    let topics =
        vec![DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name("t"))];
    let deletion =
        DeleteShareGroupOffsetsRequest::default().with_group_id(group("g")).with_topics(topics);
    for expected in [0, UNKNOWN_TOPIC_OR_PARTITION] {
        assert_eq!(client.ask(&deletion, 0).await.responses[0].error_code, expected);
        assert!(start_offsets(&mut client).await.is_empty());
    }

    alter(&nodes, &[2]).await;
    join(&mut client, "g", "m", "t").await;
    assert_eq!(client.ask(&alteration(&[0]), 0).await.error_code, NON_EMPTY_GROUP);
    assert_eq!(client.ask(&deletion, 0).await.error_code, NON_EMPTY_GROUP);
    reset().await.expect(409);
    assert_eq!(start_offsets(&mut client).await, [2, -1]);
    stop_all(nodes).await;
}

#[tokio::test]
async fn the_http_api_applies_the_acls_of_the_topic() {
    let dir = tempdir().unwrap();
    let nodes = vec![start_with(dir.path(), secured()).await];
    add_users(&nodes, &["root", "alice"]).await;
    Client::connect(&nodes[0]).await.create_topic("t", 1).await;
    alter(&nodes, &[0]).await;
    let (alice, reset) =
        (Http::new(&nodes[0]).user("alice"), json!({"to": "latest", "topic": "t"}));
    for (operation, kind, name, lag, status) in [
        ("read", "group", "g", json!(null), 403),
        ("describe", "topic", "t", json!(0), 403),
        ("read", "topic", "t", json!(0), 200),
    ] {
        allow(&nodes, "alice", operation, kind, name).await;
        assert_eq!(alice.get("/api/v1/groups").await.expect(200)["items"][0]["lag"], lag);
        assert_eq!(alice.get("/api/v1/groups/g").await.expect(200)["offsets"][0]["lag"], lag);
        alice.post("/api/v1/groups/g/offsets/reset", &reset).await.expect(status);
    }
    stop_all(nodes).await;
}

#[tokio::test]
async fn markers_and_aborted_records_leave_no_backlog() {
    let dir = tempdir().unwrap();
    let nodes = vec![start(dir.path()).await];
    let mut client = Client::connect(&nodes[0]).await;
    client.create_topic("t", 1).await;
    set_group_config(&mut client, "g", "share.isolation.level", "read_committed").await;
    let mut producer = Producer::init(&nodes, "p", Protocol::V2).await;
    producer.send(&nodes, "t", 0, "done").await;
    producer.commit(&nodes).await;
    alter(&nodes, &[1]).await;
    producer.send(&nodes, "t", 0, "open").await;
    export(&nodes, BACKLOG, &["1"]).await;
    producer.abort(&nodes).await;
    export(&nodes, BACKLOG, &["0"]).await;
    export(&nodes, AGE, &["0"]).await;

    set(&mut client, BROKER, "", "jangbu.metrics.max.series", "3").await;
    export(&nodes, BACKLOG, &[]).await;
    export(&nodes, r#"jangbu_metrics_series_omitted{kind="group"} "#, &["6"]).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backlog_follows_acknowledgements_on_another_node_than_the_coordinator() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    let mut client = Client::connect(&nodes[0]).await;
    set(&mut client, BROKER, "", "offsets.topic.num.partitions", "1").await;
    let id = coordinator(&nodes[0], "g").await;
    nodes.sort_by_key(|node| node.id() != id);
    let placed =
        CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(nodes[1].id())]);
    assert_eq!(create(&nodes[0], topic("t", -1, -1).with_assignments(vec![placed])).await.0, 0);
    for value in ["a", "b", "c", "d"] {
        produce(&nodes, "t", value).await;
    }
    alter(&nodes, &[0]).await;
    export(&nodes, BACKLOG, &["4"]).await;

    let topic = join(&mut Client::connect(&nodes[0]).await, "g", "m", "t").await;
    let mut worker = Worker::new(Client::connect(&nodes[1]).await, "g", "m", topic);
    set_group_config(&mut worker.client, "g", "errors.deadletterqueue.topic.name", "dlq.missing")
        .await;
    assert_eq!(worker.take(4).await.len(), 4);
    assert_eq!(worker.acknowledge(&[(0, 3, &[ACCEPT, RELEASE, ACCEPT, REJECT])]).await, 0);
    let row = until("the age of the backlog", async || {
        let row = Http::new(&nodes[2]).get("/api/v1/groups/g").await.json()["offsets"][0].clone();
        (row["oldest_age_ms"].as_i64()? > 0).then_some(row)
    })
    .await;
    assert_eq!(
        json!([row["committed"], row["lag"], row["waiting_dead_letters"]]),
        json!([1, 2, 1])
    );
    export(&nodes, "jangbu_share_blocked_dead_letters ", &["0", "0", "1"]).await;

    assert_eq!(worker.take(1).await, [(1, 2)]);
    let redeliveries = series(&nodes[1], "jangbu_share_partition_redeliveries_total").await;
    assert!(redeliveries[0].ends_with(r#"{group="g",topic="t",partition="0"} 1"#));
    assert_eq!(worker.acknowledge(&[(1, 1, &[ACCEPT])]).await, 0);
    export(&nodes, BACKLOG, &["1"]).await;
    stop_all(nodes).await;
}
