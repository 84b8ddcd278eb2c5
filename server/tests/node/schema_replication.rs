//! The registry on three nodes: every node sees a write at once, and its topic is protected.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use kafka_protocol::messages::DeleteTopicsRequest;
use kafka_protocol::records::{Compression, Record};
use serde_json::json;
use tempfile::tempdir;

use crate::compaction::{look_often, removes};
use crate::configs::{TOPIC, edit, set};
use crate::forming::{Plan, stop_all};
use crate::harness::{Client, start, topic_name};
use crate::replication::{create, described, leader, topic};
use crate::schema_enforcement::{INVALID_RECORD, PAYLOADS, encode, framed, plain};
use crate::schema_registry::{Api, ints, record};

const STORE: &str = "__jangbu_schemas";
const INVALID_TOPIC: i16 = 17;
const POLICY_VIOLATION: i16 = 44;

#[tokio::test(flavor = "multi_thread")]
async fn registrations_and_deletions_take_effect_on_every_node_at_once() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic("t", 3, 3)).await.0, 0);
    let mut leaders = Vec::new();
    for partition in 0..3 {
        let id = leader(&nodes[0], "t", partition, &[1, 2, 3]).await;
        let mut client = Client::connect(nodes.iter().find(|n| n.id() == id).unwrap()).await;
        set(&mut client, TOPIC, "t", PAYLOADS, "true").await;
        leaders.push(client);
    }
    let mut all_respond = async |record: Record, code| {
        for (partition, client) in (0..).zip(&mut leaders) {
            let batch = encode(std::slice::from_ref(&record), Compression::None);
            assert_eq!(client.produce("t", partition, batch).await.error_code, code, "{record:?}");
        }
    };
    Api::of(&nodes[2]).send("PUT /config", json!({"compatibility": "NONE"})).await;
    for (round, api) in (0..12).zip(nodes.iter().map(Api::of).cycle()) {
        let schema = json!({"schemaType": "JSON", "schema": json!({"const": round}).to_string()});
        let id = api.register("t-value", schema).await;
        all_respond(plain((round - 1).to_string().as_bytes()), INVALID_RECORD).await;
        all_respond(plain(round.to_string().as_bytes()), 0).await;
        all_respond(framed(id, round.to_string().as_bytes()), 0).await;
        for node in &nodes {
            Api::of(node).ok(&format!("GET /schemas/ids/{id}")).await;
        }
    }
    let api = Api::of(&nodes[1]);
    api.ok("DELETE /subjects/t-value").await;
    all_respond(framed(12, b"11"), INVALID_RECORD).await;
    api.ok("DELETE /subjects/t-value?permanent=true").await;
    for node in &nodes {
        assert_eq!(Api::of(node).code("GET /schemas/ids/12", json!(null)).await, 40403);
    }
    assert_eq!(described(&nodes[0], STORE).await[0].replica_nodes.len(), 3);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_registrations_agree_on_ids_and_are_checked_against_each_other() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    let apis: Vec<_> = nodes.iter().map(Api::of).collect();
    let register = async |api: Api, n: usize| {
        api.register(&format!("s{n}"), record(&format!("R{}", n % 20), json!([]))).await
    };
    let ids = join_all((0..60).map(|n| register(apis[n % 3], n))).await;
    assert_eq!((&ids[..20], &ids[..20]), (&ids[20..40], &ids[40..]));
    assert_eq!(ids.iter().copied().collect::<BTreeSet<_>>(), (1..=20).collect());
    // Each of these is incompatible with every other.
    let rivals = ["a", "b", "c", "d", "e", "f"].iter().zip(apis.iter().cycle());
    let codes = rivals.map(|(fields, api)| api.code("POST /subjects/r/versions", ints(fields)));
    let mut codes = join_all(codes).await;
    codes.sort_unstable();
    assert_eq!(codes, [200, 40901, 40901, 40901, 40901, 40901]);
    let first = leader(&nodes[0], STORE, 0, &[1, 2, 3]).await;
    nodes.remove(nodes.iter().position(|node| node.id() == first).unwrap()).shutdown().await;
    let again = join_all((0..60).map(|n| register(Api::of(&nodes[n % 2]), n))).await;
    assert_eq!(again, ids);
    assert_eq!(Api::of(&nodes[0]).register("new", ints("z")).await, 22);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_log_gives_the_same_registry_and_frees_no_id() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let api = Api::of(&node);
    for (subject, fields) in [("kept", "a"), ("kept", "aB"), ("gone", "c")] {
        api.register(subject, ints(fields)).await;
    }
    for path in ["kept/versions/1", "gone", "gone?permanent=true"] {
        api.ok(&format!("DELETE /subjects/{path}")).await;
    }
    api.send("PUT /config", json!({"compatibility": "FULL"})).await;
    let before = api.ok("GET /schemas?deleted=true").await;
    let mut client = Client::connect(&node).await;
    for (name, value) in [("delete.retention.ms", "0"), ("max.compaction.lag.ms", "1")] {
        set(&mut client, TOPIC, STORE, name, value).await;
    }
    look_often(&node).await;
    // Four records are superseded, and two tombstones expire.
    removes(&node, 6).await;
    node.shutdown().await;
    let node = start(dir.path()).await;
    let api = Api::of(&node);
    assert_eq!(api.ok("GET /schemas?deleted=true").await, before);
    assert_eq!(api.ok("GET /config").await["compatibilityLevel"], "FULL");
    assert_eq!(api.register("new", ints("d")).await, 4);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_cannot_damage_the_registrys_topic() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    assert_eq!(create(&node, topic(STORE, 3, 1)).await.0, INVALID_TOPIC);
    Api::of(&node).register("s", ints("a")).await;
    let mut client = Client::connect(&node).await;
    let written = client.produce(STORE, 0, encode(&[plain(b"x")], Compression::None)).await;
    assert_eq!(written.error_code, INVALID_TOPIC);
    for (name, value) in [("cleanup.policy", "delete"), ("jangbu.durability", "relaxed")] {
        assert_eq!(edit(&mut client, TOPIC, STORE, &[(name, 0, value)]).await.0, POLICY_VIOLATION);
    }
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(STORE)]);
    assert_eq!(client.ask(&delete, 4).await.responses[0].error_code, POLICY_VIOLATION);
    assert_eq!(Api::of(&node).ok("GET /subjects").await, json!(["s"]));
    node.shutdown().await;
}
