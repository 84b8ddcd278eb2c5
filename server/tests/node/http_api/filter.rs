//! Filters and views decode records through the registry on each partition's leader, with the caller's permissions.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tempfile::tempdir;

use super::client::{Http, add_users, allow, secured};
use crate::forming::{Plan, stop_all};
use crate::harness::{start, start_cluster_with};

const AVRO: &str = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"int"}]}"#;

fn path(route: &str, filter: &str) -> String {
    format!("/api/v1/topics/t/{route}?where={}", utf8_percent_encode(filter, NON_ALPHANUMERIC))
}

/// The matches and the `end` event.
async fn search(http: &Http, filter: &str) -> (Vec<Value>, Value) {
    let (mut events, mut records) = (http.events(&path("search", filter)).await, Vec::new());
    loop {
        let event = events.next().await.unwrap();
        match event.name.as_str() {
            "record" => records.push(event.data),
            "end" => return (records, event.data),
            name => assert_ne!(name, "failure", "{}", event.data),
        }
    }
}

/// Registers the schema under `subject`, and returns the prefix of its records.
async fn register(http: &Http, subject: &str) -> Vec<u8> {
    let path = format!("/registry/subjects/{subject}/versions");
    let id = http.post(&path, &json!({"schema": AVRO})).await.expect(200)["id"].as_u64().unwrap();
    id.to_be_bytes()[3..].to_vec()
}

fn bytes(parts: &[&[u8]]) -> Value {
    json!({"format": "base64", "data": STANDARD.encode(parts.concat())})
}

#[tokio::test(flavor = "multi_thread")]
async fn schemas_are_used_only_for_callers_who_may_read_them() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &secured()).await;
    add_users(&nodes, &["root", "alice"]).await;
    allow(&nodes, "alice", "read", "topic", "t").await;
    let root = Http::new(&nodes[0]).user("root");
    root.post("/api/v1/topics", &json!({"name": "t", "partitions": 3})).await.expect(201);
    let prefix = register(&root, "other-value").await;
    let record = |n: u8| json!({"partition": n % 3, "value": bytes(&[&prefix, &[2 * n]])});
    let records: Vec<_> = (0..6).map(record).collect();
    root.post("/api/v1/topics/t/records", &json!({"records": records})).await.expect(200);
    let alice = Http::new(&nodes[1]).user("alice");
    let (found, end) = search(&alice, "value.n >= 3").await;
    assert_eq!((found.len(), &end["errors"]), (0, &json!(6)), "{end}");
    assert!(end["first_error"].as_str().unwrap().contains("Not authorized"), "{end}");
    let (found, _) = search(&alice, "partition == 0 && offset == 0").await;
    assert_eq!(found[0]["value"]["format"], "binary");
    assert!(!found[0]["value"]["error"].as_str().unwrap().contains("other"));
    register(&root, "t-value").await;
    for node in &nodes {
        let (found, end) = search(&Http::new(node).user("alice"), "value.n >= 3").await;
        assert_eq!((found.len(), &end["errors"]), (3, &json!(0)), "{end}");
        assert!(found.iter().all(|record| record["value"]["format"] == "avro"), "{found:?}");
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_only_look_framed_do_not_hide_values_and_bad_filters_are_refused() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    http.post("/api/v1/topics", &json!({"name": "t", "partitions": 1})).await.expect(201);
    let prefix = register(&http, "t-value").await;
    let record = |n: u32| {
        let value = if n < 299 { bytes(&[b"{}"]) } else { bytes(&[&prefix, &[2]]) };
        json!({"key": bytes(&[&[0], &(1000 + n).to_be_bytes()]), "value": value})
    };
    let records: Vec<_> = (0..300).map(record).collect();
    http.post("/api/v1/topics/t/records", &json!({"records": records})).await.expect(200);
    let (found, end) = search(&http, "size(key) == 5 && value.n == 1").await;
    assert_eq!((found.len(), &end["errors"]), (1, &json!(0)), "{end}");
    assert_eq!(found[0]["value"]["data"], json!({"n": 1}));
    for route in ["search", "tail"] {
        let refusal = http.get(&path(route, "n == 1")).await.expect(400);
        assert!(refusal["error"]["message"].as_str().unwrap().contains("line 1, column 1"));
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_looked_up_through_its_schema() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    let topic = json!({"name": "t", "configs": {"cleanup.policy": "compact"}});
    http.post("/api/v1/topics", &topic).await.expect(201);
    register(&http, "t-key").await;
    let string = json!({"schema": r#""string""#});
    http.post("/registry/subjects/names/versions", &string).await.expect(200);
    let keys = [
        json!({"format": "schema", "data": {"n": 1}}),
        json!({"format": "schema", "data": r#""12""#, "subject": "names"}),
    ];
    let records = keys.map(|key| json!({"key": key, "value": bytes(&[b"v"])}));
    http.post("/api/v1/topics/t/records", &json!({"records": records})).await.expect(200);
    let history = async |query: &str| http.get(&format!("/api/v1/topics/t/history?{query}")).await;
    for (query, key) in [
        ("key_schema=t-key&key=%7B%22n%22:1%7D", json!({"n": 1})),
        ("key_schema=names&key_schema_version=1&key=12", json!("12")),
    ] {
        assert_eq!(history(query).await.expect(200)["records"][0]["key"]["data"], key);
    }
    for query in ["key_schema=t-key&key=a", "key_schema=none&key=a", "key_schema=t-key"] {
        history(query).await.expect(400);
    }
    node.shutdown().await;
}
