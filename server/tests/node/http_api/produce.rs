//! Records that are produced over HTTP are what a Kafka consumer reads, and pass the Kafka port's checks.

use std::time::Duration;

use jangbu_client::Partitioner;
use jangbu_server::{Config, Node};
use kafka_protocol::records::Record;
use serde_json::{Value, json};
use tempfile::tempdir;

use super::client::{Http, add_users, allow, secured};
use crate::configs::{TOPIC, set};
use crate::forming::{Plan, stop_all};
use crate::harness::{
    Client, FETCH_VERSION, config, decoded, fetch_request, record_bytes, start, start_cluster_with,
    start_node,
};
use crate::quotas::alter;
use crate::replication::{create, leader, topic, until};
use crate::schema_enforcement::IDS;

fn proxy(http: &Http, format: &str) -> Http {
    http.header("content-type", &format!("application/vnd.kafka.{format}.v2+json"))
}

fn values(values: &[Value]) -> Value {
    json!({"records": values.iter().map(|value| json!({"value": value})).collect::<Vec<_>>()})
}

/// The records of a partition, from its leader's Kafka port.
async fn read(nodes: &[Node], topic: &str, partition: u8) -> Vec<Record> {
    let ids: Vec<i32> = nodes.iter().map(Node::id).collect();
    let id = leader(&nodes[0], topic, partition.into(), &ids).await;
    let mut client = Client::connect(nodes.iter().find(|node| node.id() == id).unwrap()).await;
    let mut request = fetch_request(topic, 0, 0, Duration::ZERO);
    request.topics[0].partitions[0].partition = partition.into();
    decoded(record_bytes(&client.ask(&request, FETCH_VERSION).await))
}

async fn read_values(nodes: &[Node], topic: &str) -> Vec<Vec<u8>> {
    read(nodes, topic, 0).await.iter().map(|r| r.value.as_ref().unwrap().to_vec()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_writes_each_key_to_its_partition_in_order_also_after_a_node_stops() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic("t", 3, 3)).await.0, 0);
    set(&mut Client::connect(&nodes[0]).await, TOPIC, "t", "max.message.bytes", "500").await;
    let mut expected = vec![Vec::new(); 3];
    for round in 0..4_usize {
        if round == 3 {
            nodes.pop().unwrap().shutdown().await;
        }
        let numbers = round * 600..(round + 1) * 600;
        let records: Vec<_> = numbers.clone().map(|n| json!({"key": n % 50, "value": n})).collect();
        let http = proxy(&Http::new(&nodes[round % 3]), "json");
        let response = http.post("/topics/t", &json!({"records": records})).await.expect(200);
        for (n, result) in numbers.zip(response["offsets"].as_array().unwrap()) {
            let partition = Partitioner::Murmur2.partition((n % 50).to_string().as_bytes(), 3);
            let log = &mut expected[usize::try_from(partition).unwrap()];
            let written = json!({"partition": partition, "offset": log.len(), "error_code": null, "error": null});
            assert_eq!(*result, written);
            log.push(n.to_string());
        }
    }
    for (partition, expected) in (0..).zip(expected) {
        let records = read(&nodes, "t", partition).await;
        assert_eq!(records.into_iter().map(|r| r.value.unwrap()).collect::<Vec<_>>(), expected);
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_embedded_format_is_stored_as_confluents_serializers_store_it() {
    let dir = tempdir().unwrap();
    let nodes = [start(dir.path()).await];
    let http = Http::new(&nodes[0]);
    let avro =
        r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": ["null", "bytes"]}]}"#;
    let proto = r#"syntax = "proto3"; message M { int32 a = 1; }"#;
    let cases: [(&str, Option<&str>, Value, &[u8]); 5] = [
        ("json", None, json!({"a": [1, "b c"]}), br#"{"a":[1,"b c"]}"#),
        ("binary", None, json!("AP8="), &[0, 0xff]),
        ("avro", Some(avro), json!({"a": {"bytes": "ÿ"}}), &[0, 0, 0, 0, 1, 2, 2, 0xff]),
        ("protobuf", Some(proto), json!({"a": 5}), &[0, 0, 0, 0, 2, 0, 8, 5]),
        ("jsonschema", Some(r#"{"type": "integer"}"#), json!(7), &[0, 0, 0, 0, 3, b'7']),
    ];
    for (format, schema, value, stored) in cases {
        let (http, path) = (proxy(&http, format), format!("/topics/{format}"));
        let records = json!([{"value": value, "partition": 0}]);
        let by_text = json!({"records": records, "value_schema": schema});
        let id = http.post(&path, &by_text).await.expect(200)["value_schema_id"].clone();
        assert_eq!(id.is_null(), schema.is_none());
        assert_eq!(http.post(&path, &by_text).await.expect(200)["value_schema_id"], id);
        let by_id = json!({"records": [{"value": value}], "value_schema_id": id});
        http.post(&format!("{path}/partitions/0"), &by_id).await.expect(200);
        assert_eq!(read_values(&nodes, format).await, [stored; 3], "{format}");
    }
    let names = json!(["avro", "binary", "json", "jsonschema", "protobuf"]);
    assert_eq!(http.get("/topics").await.expect(200), names);
    let id = nodes[0].id();
    assert_eq!(http.get("/brokers").await.expect(200), json!({"brokers": [id]}));
    let replicas = json!([{"broker": id, "leader": true, "in_sync": true}]);
    let partition = json!({"partition": 0, "leader": id, "replicas": replicas});
    assert_eq!(http.get("/topics/json/partitions/0").await.expect(200), partition);
    assert_eq!(http.get("/topics/json/partitions").await.expect(200)[0], partition);
    assert_eq!(http.get("/topics/json").await.expect(200)["configs"]["cleanup.policy"], "delete");
    let offsets = http.get("/topics/json/partitions/0/offsets").await.expect(200);
    assert_eq!(offsets, json!({"beginning_offset": 0, "end_offset": 3}));
    stop_all(nodes.into()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_request_gets_rest_proxys_code_and_writes_nothing() {
    let dir = tempdir().unwrap();
    let nodes = [start(dir.path()).await];
    Client::connect(&nodes[0]).await.create_topic("t", 1).await;
    let http = Http::new(&nodes[0]);
    for (format, path, body, code) in [
        ("json", "t", r#"{"records": ["#, 400),
        ("xml", "t", r#"{"records": [{}]}"#, 415),
        ("json", "t", r#"{"records": []}"#, 422),
        ("json", "t", r#"{"records": [{"headers": []}]}"#, 422),
        ("binary", "new", r#"{"records": [{"value": "YQ=="}, {"value": "?"}]}"#, 400),
        ("json", "__consumer_offsets", r#"{"records": [{}]}"#, 40301),
        ("json", "a%20b", r#"{"records": [{}]}"#, 40401),
        ("json", "t", r#"{"records": [{}, {"partition": 1}]}"#, 40402),
        ("json", "t/partitions/x", r#"{"records": [{}]}"#, 40402),
        ("avro", "t", r#"{"records": [{"key": 1}]}"#, 42201),
        ("avro", "t", r#"{"records": [{"value": 1}]}"#, 42202),
        ("avro", "t", r#"{"records": [{"value": "a"}], "value_schema": "\"int\""}"#, 42203),
        ("avro", "t", r#"{"records": [{"value": 1}], "value_schema": "{"}"#, 42205),
        ("avro", "t", r#"{"records": [{"value": 1}], "value_schema_id": 9}"#, 42205),
        ("avro", "new", r#"{"records": [{"value": 1}], "value_schema_id": 1}"#, 42205),
        ("protobuf", "t", r#"{"records": [{"value": 1}], "value_schema_id": 1}"#, 42205),
    ] {
        let path = format!("/topics/{path}");
        let response = proxy(&http, format).send("POST", &path, body.as_bytes()).await;
        let status = if code < 1000 { code } else { code / 100 };
        assert_eq!(response.expect(status)["error_code"], code, "{body}");
    }
    assert_eq!(http.get("/topics/new").await.expect(404)["error_code"], 40401);
    assert_eq!(http.get("/topics/t/partitions/1").await.expect(404)["error_code"], 40402);
    assert!(read(&nodes, "t", 0).await.is_empty());
    stop_all(nodes.into()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topics_size_limit_and_schema_enforcement_apply() {
    let dir = tempdir().unwrap();
    let nodes = [start(dir.path()).await];
    let mut client = Client::connect(&nodes[0]).await;
    client.create_topic("t", 1).await;
    set(&mut client, TOPIC, "t", "max.message.bytes", "500").await;
    let http = Http::new(&nodes[0]);
    let body = values(&[json!(1), json!("x".repeat(500)), json!(2)]);
    let offsets = &proxy(&http, "json").post("/topics/t", &body).await.expect(200)["offsets"];
    assert_eq!((&offsets[1]["error_code"], &offsets[2]["offset"]), (&json!(50002), &json!(1)));
    set(&mut client, TOPIC, "t", IDS, "true").await;
    let unframed = values(&[json!({"format": "text", "data": "3"})]);
    let refused = http.post("/api/v1/topics/t/records", &unframed).await;
    assert_eq!(refused.expect(422)["error"]["code"], "invalid_record");
    assert!(refused.text().contains("record 0: value: no schema id"), "{}", refused.text());
    assert_eq!(read_values(&nodes, "t").await, [b"1", b"2"]);
    stop_all(nodes.into()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_writes_timestamps_headers_tombstones_and_schema_payloads() {
    let dir = tempdir().unwrap();
    let nodes = [start(dir.path()).await];
    Client::connect(&nodes[0]).await.create_topic("t", 1).await;
    let (http, path) = (Http::new(&nodes[0]), "/api/v1/topics/t/records");
    let typed = |data: &str| values(&[json!({"format": "schema", "data": data})]);
    http.post(path, &typed("3")).await.expect(422);
    http.post("/registry/subjects/t-value/versions", &json!({"schema": "\"int\""}))
        .await
        .expect(200);
    http.post(path, &typed("true")).await.expect(422);
    http.post(path, &values(&[json!({"format": "json", "data": "{"})])).await.expect(422);
    http.post(path, &json!({"records": [{"timestamp": -5}]})).await.expect(400);
    http.post("/api/v1/topics/absent/records", &typed("3")).await.expect(404);
    http.post(path, &typed("3")).await.expect(200);
    let key = json!({"format": "base64", "data": "AP8="});
    let record = json!({"key": key, "timestamp": 1234, "headers": [{"key": "h", "value": "v"}]});
    let body = json!({"records": [record], "accept_loss": true});
    let produced = http.post(path, &body).await.expect(200);
    assert_eq!(produced, json!({"results": [{"partition": 0, "offset": 1, "error": null}]}));
    let [framed, tombstone]: [Record; 2] = read(&nodes, "t", 0).await.try_into().unwrap();
    assert_eq!(framed.value.unwrap()[..], [0, 0, 0, 0, 1, 6]);
    assert_eq!(tombstone.key.unwrap()[..], [0, 0xff]);
    assert_eq!((tombstone.value, tombstone.timestamp), (None, 1234));
    let header = tombstone.headers.iter().next().map(|(k, v)| (k.as_str(), v.as_deref()));
    assert_eq!(header, Some(("h", Some(&b"v"[..]))));
    stop_all(nodes.into()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_and_quotas_apply_to_the_callers_user() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &secured()).await;
    add_users(&nodes, &["alice", "root"]).await;
    for name in ["t", "other"] {
        assert_eq!(create(&nodes[0], topic(name, 1, 3)).await.0, 0);
    }
    allow(&nodes, "alice", "write", "topic", "t").await;
    allow(&nodes, "alice", "write", "topic", "new").await;
    let body = values(&[json!("x".repeat(5_000))]);
    for node in &nodes {
        let alice = proxy(&Http::new(node).user("alice"), "json");
        assert!(alice.post("/topics/t", &body).await.expect(200)["offsets"][0]["error"].is_null());
        for path in ["/topics/other", "/topics/new"] {
            assert_eq!(alice.post(path, &body).await.expect(403)["error_code"], 40301);
        }
        alice.post("/api/v1/topics/other/records", &body).await.expect(403);
        assert_eq!(alice.get("/topics").await.expect(200), json!(["t"]));
        alice.get("/topics/t").await.expect(403);
        assert_eq!(Http::new(node).get("/topics").await.expect(401)["error_code"], 40101);
    }
    let (mut admin, user) = (Client::connect(&nodes[0]).await, [("user", Some("alice"))]);
    assert_eq!(alter(&mut admin, &user, "producer_byte_rate", Some(1.0)).await, 0);
    let http = proxy(&Http::new(&nodes[0]), "json");
    let alice = http.user("alice");
    until("the quota", async || (alice.post("/topics/t", &body).await.status == 429).then_some(()))
        .await;
    assert_ne!(alice.post("/topics/t", &body).await.header("retry-after").unwrap(), "1");
    http.user("root").post("/topics/t", &body).await.expect(200);
    assert_eq!(alter(&mut admin, &user, "producer_byte_rate", None).await, 0);
    alice.post("/topics/t", &body).await.expect(200);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_beyond_the_memory_budget_is_neither_encoded_nor_decoded() {
    let dir = tempdir().unwrap();
    let node = start_node(Config { memory: Some(64 << 20), ..config(dir.path()) }).await.unwrap();
    Client::connect(&node).await.create_topic("t", 1).await;
    let (http, path) = (Http::new(&node), "/api/v1/topics/t/records");
    let symbol = json!({"type": "enum", "name": "E", "symbols": ["S".repeat(1_000)]});
    let avro = json!({"type": "array", "items": symbol}).to_string();
    let data = format!("[{}0]", "0,".repeat(1_100_000));
    for (kind, schema) in [("AVRO", &*avro), ("PROTOBUF", "message A {}"), ("JSON", "{}")] {
        let body = json!({"schemaType": kind, "schema": schema});
        http.post(&format!("/registry/subjects/{kind}/versions"), &body).await.expect(200);
        let body = values(&[json!({"format": "schema", "subject": kind, "data": data})]);
        let refused = http.post(path, &body).await.expect(422).to_string();
        assert!(refused.contains("72 MiB of memory"), "{refused}");
    }
    // Schema id 1, then 1,000 blocks of 50 symbols.
    let data = format!("\0\0\0\0\x01{}\0", format!("d{}", "\0".repeat(50)).repeat(1_000));
    http.post(path, &values(&[json!({"format": "text", "data": data})])).await.expect(200);
    until("the record is shown with the reason", async || {
        http.get(path).await.text().contains("72 MiB of memory").then_some(())
    })
    .await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_xsd_location_resolves_among_the_references_of_its_own_document() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    Client::connect(&node).await.create_topic("t", 1).await;
    let http = Http::new(&node);
    for (subject, includes) in [
        ("a", &[][..]),
        ("b", &[]),
        ("part", &[("types.xsd", "b")]),
        ("t-value", &[("types.xsd", "a"), ("x/part.xsd", "part")]),
    ] {
        let (head, references): (String, Vec<_>) = (includes.iter())
            .map(|(name, to)| {
                let reference = json!({"name": name, "subject": to, "version": 1});
                (format!("<include schemaLocation='{name}'/>"), reference)
            })
            .unzip();
        let schema = format!(
            "<schema xmlns='http://www.w3.org/2001/XMLSchema'>{head}<element name='{subject}'/></schema>"
        );
        let body = json!({"schemaType": "XML", "schema": schema, "references": references});
        http.post(&format!("/registry/subjects/{subject}/versions"), &body).await.expect(200);
    }
    for (data, status) in [("<a/>", 200), ("<b/>", 200), ("<c/>", 422)] {
        let body = values(&[json!({"format": "schema", "data": data})]);
        http.post("/api/v1/topics/t/records", &body).await.expect(status);
    }
    node.shutdown().await;
}
