//! `/api/v1/groups` reports and changes what Kafka clients committed, through any node and within the caller's ACLs.

use bytes::Bytes;
use jangbu_server::Node;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{OffsetFetchRequest, SyncGroupRequest};
use serde_json::{Value, json};
use tempfile::tempdir;

use super::client::{Http, Response, add_users, allow, audited_changes, secured};
use crate::consumer_groups::{beats, coordinator, group, heard, joins};
use crate::forming::{Plan, stop_all};
use crate::groups::joining;
use crate::harness::{Client, NO_SEQUENCE, batch, start, start_cluster_with, start_with};
use crate::replication::{create, produce, topic, until};

const GROUPS: &str = "/api/v1/groups";

async fn reset(http: &Http, group: &str, body: Value) -> Response {
    http.post(&format!("{GROUPS}/{group}/offsets/reset"), &body).await
}

async fn preview(http: &Http, group: &str, body: Value) -> Response {
    http.post(&format!("{GROUPS}/{group}/offsets/preview"), &body).await
}

async fn commit(http: &Http, group: &str, topic: &str, offset: i64) {
    reset(http, group, json!({"to": "offset", "value": offset, "topic": topic})).await.expect(200);
}

fn at(partition: i32, offset: i64) -> Value {
    json!({"topic": "t", "partition": partition, "offset": offset})
}

/// The items of a list, once every coordinator and leader has responded.
async fn listed(http: &Http, query: &str) -> Value {
    until("a complete list", async || {
        let page = http.get(&format!("{GROUPS}?{query}")).await.expect(200);
        (page["warnings"] == json!([])).then(|| page["items"].clone())
    })
    .await
}

fn column(items: &Value, field: &str) -> Value {
    items.as_array().unwrap().iter().map(|item| item[field].clone()).collect()
}

/// A topic with two partitions, of which the first has four records with the timestamps 1000 to 1003.
async fn fill(node: &Node, name: &str) {
    let mut client = Client::connect(node).await;
    client.create_topic(name, 2).await;
    let written = client.produce(name, 0, batch(&["a", "b", "c", "d"], NO_SEQUENCE)).await;
    assert_eq!(written.error_code, 0);
}

#[tokio::test]
async fn a_reset_commits_what_its_preview_shows_and_kafka_clients_see_it() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    fill(&node, "t").await;
    assert_eq!(listed(&http, "").await, json!([]));
    let targets = [
        ("latest", json!(null), [4, 0]),
        ("earliest", json!(null), [0, 0]),
        ("offset", json!(99), [4, 0]),
        ("shift", json!(i64::MIN), [0, 0]),
        ("timestamp", json!(5000), [4, 0]),
        ("timestamp", json!(1002), [2, 0]),
        ("shift", json!(1), [3, 0]),
    ];
    for (to, value, expected) in targets {
        let body = json!({"to": to, "value": value, "topic": "t"});
        let planned = preview(&http, "a%2Fb", body.clone()).await.expect(200);
        assert_eq!(column(&planned["changes"], "target"), json!(expected), "{body}");
        assert_eq!(planned["applied"], false);
        let applied = reset(&http, "a%2Fb", body).await.expect(200);
        assert_eq!((&applied["applied"], &applied["changes"]), (&json!(true), &planned["changes"]));
    }
    let request = OffsetFetchRequest::default().with_group_id(group("a/b")).with_topics(None);
    let fetched = Client::connect(&node).await.ask(&request, 7).await;
    assert_eq!(fetched.topics[0].partitions[0].committed_offset, 3);
    let path = format!("{GROUPS}/a%2Fb");
    let described = http.get(&path).await.expect(200);
    assert_eq!((&described["id"], &described["lag"]), (&json!("a/b"), &json!(1)));
    let audited = audited_changes(std::slice::from_ref(&node)).await;
    let all = preview(&http, "a%2Fb", json!({"to": "latest"})).await.expect(200);
    assert_eq!(column(&all["changes"], "current"), json!([3, 0]));
    let each = json!({"to": "offsets", "offsets": [at(1, 9), at(0, 2)]});
    let applied = reset(&http, "a%2Fb", each).await.expect(200);
    assert_eq!(column(&applied["changes"], "target"), json!([2, 0]));
    assert_eq!(http.get(&path).await.expect(200)["lag"], 2);
    http.delete(&path).await.expect(204);
    http.get(&path).await.expect(404);
    http.delete(&path).await.expect(404);
    assert_eq!(audited_changes(std::slice::from_ref(&node)).await, audited + 2);
    node.shutdown().await;
}

#[tokio::test]
async fn an_invalid_reset_creates_no_group() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    fill(&node, "t").await;
    for (status, body) in [
        (400, json!({"to": "offset", "topic": "t"})),
        (400, json!({"to": "offset", "value": -1, "topic": "t"})),
        (400, json!({"to": "latest", "value": 1, "topic": "t"})),
        (400, json!({"to": "latest", "topics": ["t"]})),
        (400, json!({"to": "latest", "partitions": [0]})),
        (400, json!({"to": "latest", "topic": "t", "partitions": []})),
        (404, json!({"to": "latest", "topic": "t", "partitions": [0, 2]})),
        (400, json!({"to": "offsets"})),
        (400, json!({"to": "offsets", "offsets": [at(0, 1), at(0, 2)]})),
        (400, json!({"to": "offsets", "offsets": [at(0, -1)]})),
        (400, json!({"to": "offsets", "offsets": [at(0, 1)], "topic": "t"})),
        (400, json!({"to": "latest", "offsets": [at(0, 1)]})),
        (404, json!({"to": "offsets", "offsets": [at(0, 1), at(2, 1)]})),
        (404, json!({"to": "latest", "topic": "missing"})),
        (404, json!({"to": "latest"})),
        (409, json!({"to": "shift", "value": 1, "topic": "t"})),
    ] {
        assert_eq!(reset(&http, "g", body.clone()).await.status, status, "{body}");
    }
    http.get(&format!("{GROUPS}/{}", "g".repeat(1 << 15))).await.expect(400);
    assert_eq!(listed(&http, "").await, json!([]));
    node.shutdown().await;
}

/// Joins as the only member of a classic group, and takes partition 0 of topic `t`.
async fn join_classic(node: &Node, name: &str) {
    let mut client = Client::connect(node).await;
    let subscription = Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff");
    let assignment = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\xff\xff\xff\xff";
    let mut join = joining(name, &[("range", subscription)]);
    let first = client.ask(&join, 5).await;
    assert_eq!(first.error_code, ResponseError::MemberIdRequired.code());
    join.member_id = first.member_id.clone();
    let generation = client.ask(&join, 5).await.generation_id;
    let given = SyncGroupRequestAssignment::default()
        .with_member_id(first.member_id.clone())
        .with_assignment(Bytes::from_static(assignment));
    let sync = SyncGroupRequest::default()
        .with_group_id(group(name))
        .with_generation_id(generation)
        .with_member_id(first.member_id)
        .with_assignments(vec![given]);
    assert_eq!(client.ask(&sync, 3).await.error_code, 0);
}

#[tokio::test]
async fn members_of_both_protocols_are_shown_and_block_a_reset() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    fill(&node, "t").await;
    commit(&http, "classic", "t", 1).await;
    join_classic(&node, "classic").await;
    heard(&node, &joins("consumer", "m")).await;
    for (name, partitions, lag) in
        [("classic", json!([0]), json!(3)), ("consumer", json!([0, 1]), json!(4))]
    {
        let path = format!("{GROUPS}/{name}");
        let described = http.get(&path).await.expect(200);
        let member = &described["members"][0];
        assert_eq!((&described["protocol"], &described["lag"]), (&json!(name), &lag));
        assert_eq!(member["assignment"], json!([{"topic": "t", "partitions": partitions}]));
        assert_eq!(member["host"], "127.0.0.1");
        assert_eq!(described["offsets"][0]["member_id"], member["id"]);
        let body = json!({"to": "latest", "topic": "t"});
        preview(&http, name, body.clone()).await.expect(200);
        reset(&http, name, body).await.expect(409);
        http.delete(&path).await.expect(409);
    }
    assert_eq!(column(&listed(&http, "topic=t").await, "members"), json!([1, 1]));
    assert_eq!(heard(&node, &beats("consumer", "m", -1)).await.error_code, 0);
    commit(&http, "consumer", "t", 2).await;
    node.shutdown().await;
}

#[tokio::test]
async fn every_node_serves_all_groups_also_after_a_coordinator_has_stopped() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 3)).await.0, 0);
    for value in ["a", "b", "c"] {
        produce(&nodes, "t", value).await;
    }
    for (offset, node) in (0..).zip(&nodes) {
        commit(&Http::new(node), &format!("g{offset}"), "t", offset).await;
    }
    for node in &nodes {
        let by_lag = listed(&Http::new(node), "sort=lag").await;
        assert_eq!(column(&by_lag, "id"), json!(["g2", "g1", "g0"]));
        assert_eq!(column(&by_lag, "lag"), json!([1, 2, 3]));
    }
    let stopped = coordinator(&nodes[0], "g1").await;
    nodes.remove(nodes.iter().position(|node| node.id() == stopped).unwrap()).shutdown().await;
    for node in &nodes {
        let described = Http::new(node).get(&format!("{GROUPS}/g1")).await.expect(200);
        assert_eq!(described["offsets"][0]["committed"], 1);
        assert_ne!(described["coordinator"], stopped);
    }
    let http = Http::new(&nodes[0]);
    http.delete(&format!("{GROUPS}/g1")).await.expect(204);
    until("the other groups are listed", async || {
        let page = http.get(&format!("{GROUPS}?q=G&order=desc")).await.expect(200);
        (column(&page["items"], "id") == json!(["g2", "g0"])).then_some(())
    })
    .await;
    stop_all(nodes).await;
}

#[tokio::test]
async fn each_operation_needs_its_kafka_acls_on_every_node() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &secured()).await;
    add_users(&nodes, &["root", "alice"]).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 3)).await.0, 0);
    commit(&Http::new(&nodes[0]).user("root"), "g", "t", 0).await;
    let (path, body) = (format!("{GROUPS}/g"), json!({"to": "latest", "topic": "t"}));
    for (operation, kind, name, expected) in [
        ("describe", "cluster", "", [403, 403, 403, 403]),
        ("describe", "group", "g", [200, 403, 403, 403]),
        ("describe", "topic", "t", [200, 200, 403, 403]),
        ("read", "group", "g", [200, 200, 403, 403]),
        ("read", "topic", "t", [200, 200, 200, 403]),
    ] {
        allow(&nodes, "alice", operation, kind, name).await;
        for node in &nodes {
            let alice = Http::new(node).user("alice");
            let statuses = [
                alice.get(&path).await.status,
                preview(&alice, "g", body.clone()).await.status,
                reset(&alice, "g", body.clone()).await.status,
                alice.delete(&path).await.status,
            ];
            assert_eq!(statuses, expected, "after {operation} on the {kind}");
            let topics = if expected[1] == 200 { json!([["t"]]) } else { json!([[]]) };
            assert_eq!(column(&listed(&alice, "").await, "topics"), topics);
        }
    }
    allow(&nodes, "alice", "delete", "group", "g").await;
    Http::new(&nodes[1]).user("alice").delete(&path).await.expect(204);
    stop_all(nodes).await;
}

#[tokio::test]
async fn lag_and_its_trend_cover_only_topics_that_the_caller_may_describe() {
    let dir = tempdir().unwrap();
    let nodes = vec![start_with(dir.path(), secured()).await];
    add_users(&nodes, &["root", "alice"]).await;
    let [root, alice] = ["root", "alice"].map(|user| Http::new(&nodes[0]).user(user));
    for (topic, offset) in [("public", 3), ("t", 0)] {
        fill(&nodes[0], topic).await;
        commit(&root, "g", topic, offset).await;
    }
    commit(&root, "hidden", "public", 0).await;
    allow(&nodes, "alice", "describe", "group", "g").await;
    allow(&nodes, "alice", "describe", "topic", "public").await;
    assert_eq!(column(&listed(&alice, "").await, "lag"), json!([1]));
    assert_eq!(listed(&alice, "topic=t").await, json!([]));
    assert_eq!(column(&listed(&root, "topic=t").await, "lag"), json!([4]));
    let path = format!("{GROUPS}/g");
    until("a sample of both topics", async || {
        let trend = column(&root.get(&path).await.expect(200)["trend"], "lag");
        trend.as_array().unwrap().contains(&json!(5)).then_some(())
    })
    .await;
    heard(&nodes[0], &joins("g", "m")).await;
    let described = alice.get(&path).await.expect(200);
    assert_eq!((&described["lag"], &described["trend"][0]["lag"]), (&json!(1), &json!(1)));
    assert_eq!(column(&described["offsets"], "topic"), json!(["public", "public"]));
    assert_eq!(column(&described["offsets"], "trend")[0][0], 1);
    assert_eq!(described["members"], json!([]));
    assert_eq!(described["warnings"].as_array().unwrap().len(), 1);
    stop_all(nodes).await;
}
