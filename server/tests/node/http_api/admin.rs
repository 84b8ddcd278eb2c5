//! The cluster, topic and config routes: through any of three nodes, with nodes down, and under ACLs.

use jangbu_client::ClusterHealth;
use jangbu_server::{Config, Node};
use serde_json::{Value, json};
use tempfile::tempdir;

use super::client::{Http, add_users, allow, secured};
use crate::forming::{Plan, started, stop_all};
use crate::harness::{Client, NO_SEQUENCE, batch, noise, start, start_cluster_with, start_node};
use crate::replication::{leader, produce, reassign, until};

const TOPICS: &str = "/api/v1/topics";

async fn get(http: &Http, path: &str) -> Value {
    http.get(&format!("/api/v1{path}")).await.expect(200)
}

/// Repeats a GET until its JSON satisfies `holds`.
async fn eventually(http: &Http, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let path = format!("/api/v1{path}");
    until(&path, async || Some(http.get(&path).await.json()).filter(&holds)).await
}

async fn create(http: &Http, name: &str, partitions: i32, replication_factor: i32) -> Value {
    let new =
        json!({"name": name, "partitions": partitions, "replication_factor": replication_factor});
    http.post(TOPICS, &new).await.expect(201)
}

async fn patch(http: &Http, resource: &str, configs: Value, status: u16) -> Value {
    let path = format!("/api/v1{resource}/configs");
    http.json("PATCH", &path, &json!({"configs": configs})).await.expect(status)
}

fn column(page: &Value, field: &str) -> Value {
    page["items"].as_array().into_iter().flatten().map(|item| item[field].clone()).collect()
}

/// The value, default and source of a config.
fn entry(configs: &Value, name: &str) -> Value {
    let mut entries = configs["configs"].as_array().into_iter().flatten();
    let entry = entries.find(|entry| entry["name"] == name).unwrap_or(&Value::Null);
    json!([entry["value"], entry["default_value"], entry["source"]])
}

async fn three_nodes(plan: &Plan) -> (Vec<Node>, [Http; 3]) {
    let nodes = start_cluster_with(plan, &Config::default()).await;
    let clients = [0, 1, 2].map(|at| Http::new(&nodes[at]));
    (nodes, clients)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_is_created_measured_grown_and_deleted_through_different_nodes() {
    let plan = Plan::new();
    let (nodes, [one, two, three]) = three_nodes(&plan).await;
    let created = create(&one, "orders", 3, 3).await;
    assert_eq!(
        (&created["replication_factor"], &created["cleanup_policy"]),
        (&json!(3), &json!("delete"))
    );
    assert_eq!(get(&two, "/topics/orders").await["id"], created["id"]);
    two.post(TOPICS, &json!({"name": "orders"})).await.expect(409);
    for value in ["a", "b"] {
        produce(&nodes, "orders", value).await;
    }
    for http in [&one, &two, &three] {
        let topic = eventually(http, "/topics/orders", |topic| topic["records"] == 2).await;
        assert!(topic["size_bytes"].as_u64() > Some(0), "{topic}");
    }
    let grown = three.post("/api/v1/topics/orders/partitions", &json!({"count": 4})).await;
    assert_eq!(grown.expect(200)["partitions"], 4);
    let is_complete = |page: &Value| column(page, "end_offset") == json!([2, 0, 0, 0]);
    eventually(&one, "/topics/orders/partitions", is_complete).await;
    let last = get(&one, "/topics/orders/partitions?limit=3&cursor=3").await;
    assert_eq!((column(&last, "partition"), &last["total"]), (json!([3]), &json!(4)));
    let has_traffic = |series: &Value| {
        let mut samples = series["samples"].as_array().into_iter().flatten();
        samples
            .any(|s| s["bytes_in_per_second"].as_f64() > Some(0.0) && s["produce_p99_ms"].is_f64())
    };
    until("traffic in the charts", async || {
        produce(&nodes, "orders", "c").await;
        has_traffic(&get(&two, "/cluster/metrics").await).then_some(())
    })
    .await;
    two.delete("/api/v1/topics/orders").await.expect(204);
    three.delete("/api/v1/topics/orders").await.expect(404);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_searched_and_sorted_and_bad_input_is_refused() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    for (name, partitions) in [("a-log", 2), ("b-LOG", 1), ("c", 2)] {
        create(&http, name, partitions, 1).await;
    }
    let written =
        Client::connect(&node).await.produce("b-LOG", 0, batch(&["x"], NO_SEQUENCE)).await;
    assert_eq!(written.error_code, 0);
    for (query, names) in [
        ("q=Log", json!(["a-log", "b-LOG"])),
        ("order=desc&limit=2", json!(["c", "b-LOG"])),
        ("sort=partitions&order=desc", json!(["a-log", "c", "b-LOG"])),
        ("sort=size&order=desc&limit=1", json!(["b-LOG"])),
        ("sort=records&cursor=1", json!(["c", "b-LOG"])),
    ] {
        assert_eq!(
            column(&get(&http, &format!("/topics?{query}")).await, "name"),
            names,
            "{query}"
        );
    }
    for new in [
        json!({"name": "a b"}),
        json!({"name": "__transaction_state"}),
        json!({"name": "t", "partitions": -1}),
        json!({"name": "t", "partitions": 10_001}),
        json!({"name": "t", "replication_factor": 2}),
        json!({"name": "t", "configs": {"retention.ms": "soon"}}),
        json!({"name": "t", "partition": 3}),
    ] {
        assert_eq!(http.post(TOPICS, &new).await.status, 400, "{new}");
    }
    http.post("/api/v1/topics/c/partitions", &json!({"count": 2})).await.expect(400);
    for (path, status) in [
        ("/topics?sort=age", 400),
        ("/cluster/metrics?window_ms=3600001", 400),
        ("/brokers/one", 400),
        ("/brokers/99/configs", 404),
        ("/topics/t/partitions", 404),
        ("/topics/a%20b/configs", 404),
    ] {
        assert_eq!(http.get(&format!("/api/v1{path}")).await.status, status, "{path}");
    }
    assert_eq!(get(&http, "/cluster/health").await["status"], "unknown", "it has no evaluator");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configs_show_their_source_and_the_value_beneath_it() {
    const BROKER: &str = "log.retention.ms";
    const TOPIC: &str = "retention.ms";
    let plan = Plan::new();
    let (nodes, [one, two, three]) = three_nodes(&plan).await;
    create(&one, "t", 1, 3).await;
    let cluster = patch(&two, "/cluster", json!({BROKER: "7000"}), 200).await;
    assert_eq!(entry(&cluster, BROKER)[2], "cluster");
    let broker = patch(&one, "/brokers/3", json!({BROKER: "8000"}), 200).await;
    assert_eq!(entry(&broker, BROKER), json!(["8000", "7000", "broker"]));
    assert_eq!(entry(&get(&two, "/brokers/3/configs").await, "node.id")[0], "3");
    assert_eq!(entry(&get(&three, "/cluster/configs").await, BROKER)[0], "7000");
    let topic = patch(&one, "/topics/t", json!({TOPIC: "9000"}), 200).await;
    assert_eq!(entry(&topic, TOPIC), json!(["9000", "7000", "topic"]));
    patch(&one, "/topics/t", json!({TOPIC: "1", "cleanup.policy": "shred"}), 400).await;
    assert_eq!(entry(&get(&one, "/topics/t/configs").await, TOPIC)[0], "9000");
    let restored = patch(&two, "/topics/t", json!({TOPIC: null}), 200).await;
    assert_eq!(entry(&restored, TOPIC), json!(["7000", "7000", "cluster"]));
    patch(&one, "/brokers/2", json!({"node.id": "5"}), 400).await;
    patch(&one, "/cluster", json!({"jangbu.draining": "true"}), 400).await;
    patch(&one, "/topics/none", json!({TOPIC: "1"}), 404).await;
    stop_all(nodes).await;
}

/// Reduces the client's verdict to its status.
fn evaluate(snapshot: &[u8]) -> Result<String, String> {
    let checks = ClusterHealth::from_snapshot(snapshot).map_err(|e| e.to_string())?.checks();
    let status = checks.iter().map(|check| check.status()).max().unwrap();
    Ok(json!({"status": status.name(), "healthy": status.is_healthy(), "checks": []}).to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_report_what_is_left_when_nodes_stop() {
    let plan = Plan::new();
    let launch = |node| {
        tokio::spawn(start_node(Config { health_evaluator: Some(evaluate), ..plan.config(node) }))
    };
    let mut nodes = Vec::new();
    for starting in [1, 2, 3].map(launch) {
        nodes.push(started(starting).await);
    }
    let http = Http::new(&nodes[0]);
    eventually(&http, "/cluster", |cluster| cluster["live_brokers"] == 3).await;
    eventually(&http, "/cluster/health", |health| health["healthy"] == true).await;
    create(&http, "copied", 3, 3).await;
    nodes.pop().unwrap().shutdown().await;
    let is_down = |page: &Value| column(page, "state") == json!(["up", "up", "down"]);
    let brokers = eventually(&http, "/brokers", is_down).await;
    assert!(brokers["warnings"].to_string().contains("broker 3"), "{brokers}");
    assert!(brokers["items"][1]["disk_total_bytes"].as_u64() > Some(0), "{brokers}");
    assert!(get(&http, "/brokers/3").await["disk_total_bytes"].is_null());
    eventually(&http, "/cluster/health", |health| health["status"] == "warning").await;
    let is_degraded = |t: &Value| t["under_replicated_partitions"] == 3 && t["records"] == 0;
    eventually(&http, "/topics/copied", is_degraded).await;
    http.get("/api/v1/brokers/3/configs").await.expect(503);
    let drained = patch(&http, "/brokers/3", json!({"jangbu.draining": "true"}), 200).await;
    assert_eq!(entry(&drained, "jangbu.draining")[0], "true");

    nodes.pop().unwrap().shutdown().await;
    eventually(&http, "/cluster/health", |health| health["status"] == "critical").await;
    let is_alone = |c: &Value| c["live_brokers"] == 1 && c["controller_id"].is_null();
    eventually(&http, "/cluster", is_alone).await;
    let is_offline = |page: &Value| page["items"][0]["offline_partitions"] == 3;
    let topics = eventually(&http, "/topics", is_offline).await;
    assert!(topics["items"][0]["records"].is_null() && topics["warnings"] != json!([]), "{topics}");
    http.post(TOPICS, &json!({"name": "late"})).await.expect(503);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_reassignment_is_listed_with_its_progress_until_it_ends() {
    const RATE: &str = "leader.replication.throttled.rate";
    let plan = Plan::new();
    let (nodes, [one, ..]) = three_nodes(&plan).await;
    create(&one, "large", 1, 1).await;
    for seed in 0..6 {
        produce(&nodes, "large", &noise(seed, 900_000)).await;
    }
    let from = leader(&nodes[0], "large", 0, &[1, 2, 3]).await;
    let (source, to) = (format!("/brokers/{from}"), from % 3 + 1);
    patch(&one, &source, json!({RATE: "1"}), 200).await;
    assert_eq!(reassign(&nodes[0], "large", Some(&[to])).await, 0);
    let has_begun = |page: &Value| page["items"][0]["progress"].as_f64() > Some(0.0);
    let page = eventually(&one, "/reassignments", has_begun).await;
    let moving = &page["items"][0];
    assert_eq!((&moving["adding"], &moving["removing"]), (&json!([to]), &json!([from])));
    assert!(moving["progress"].as_f64() < Some(1.0), "{moving}");
    patch(&one, &source, json!({RATE: null}), 200).await;
    eventually(&one, "/reassignments", |page| page["total"] == 0).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_route_needs_the_acls_of_its_kafka_api() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &secured()).await;
    add_users(&nodes, &["root", "ann"]).await;
    let (root, ann) = (Http::new(&nodes[0]).user("root"), Http::new(&nodes[0]).user("ann"));
    create(&root, "mine", 3, 3).await;
    create(&root, "other", 1, 3).await;
    allow(&nodes, "ann", "describe", "topic", "mine").await;
    let page = eventually(&ann, "/topics", |page| column(page, "records") == json!([0])).await;
    let mine = &page["items"][0];
    assert!(
        mine["name"] == "mine" && mine["size_bytes"].is_null() && mine["cleanup_policy"].is_null()
    );
    assert_eq!(get(&ann, "/cluster").await["partitions"], 3);
    let brokers = get(&ann, "/brokers").await;
    assert_eq!(column(&brokers, "replicas"), json!([3, 3, 3]));
    assert_eq!(column(&brokers, "data_bytes"), json!([null, null, null]));
    ann.get("/api/v1/topics/absent").await.expect(403);
    let change = json!({"configs": {}});
    let steps = [
        ("GET /topics/other/partitions", json!({}), "describe topic other", 200),
        ("GET /topics/mine/configs", json!({}), "describe_configs topic mine", 200),
        ("PATCH /topics/mine/configs", change.clone(), "alter_configs topic mine", 200),
        ("POST /topics/mine/partitions", json!({"count": 4}), "alter topic mine", 200),
        ("POST /topics", json!({"name": "new"}), "create topic new", 201),
        ("DELETE /topics/other", json!({}), "delete topic other", 204),
        ("GET /brokers/2/configs", json!({}), "describe_configs cluster -", 200),
        ("PATCH /brokers/2/configs", change.clone(), "alter_configs cluster -", 200),
        ("GET /cluster/metrics", json!({}), "describe cluster -", 200),
    ];
    for path in [
        "/cluster/backup",
        "/cluster/health",
        "/cluster/configs",
        "/reassignments",
        "/topics/other",
    ] {
        assert_eq!(ann.get(&format!("/api/v1{path}")).await.status, 403, "{path}");
    }
    patch(&ann, "/cluster", json!({}), 403).await;
    for (request, body, acl, status) in steps {
        let (method, path) = request.split_once(' ').unwrap();
        let (path, acl) = (format!("/api/v1{path}"), Vec::from_iter(acl.split(' ')));
        assert_eq!(ann.json(method, &path, &body).await.status, 403, "{request}");
        allow(&nodes, "ann", acl[0], acl[1], acl[2]).await;
        assert_eq!(ann.json(method, &path, &body).await.status, status, "{request}");
    }
    eventually(&ann, "/topics/mine", |topic| topic["size_bytes"] == 0).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_names_the_largest_topics_that_the_caller_may_describe() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &secured()).await;
    add_users(&nodes, &["root", "ann"]).await;
    let (root, ann) = (Http::new(&nodes[0]).user("root"), Http::new(&nodes[0]).user("ann"));
    for count in 1..=6 {
        create(&root, &format!("t{count}"), 1, 3).await;
        let path = format!("/api/v1/topics/t{count}/records");
        for _ in 0..count {
            let record = json!({"value": {"format": "text", "data": "v"}});
            root.post(&path, &json!({"records": [record]})).await.expect(200);
        }
    }
    let names = |broker: &Value| -> Value {
        let topics = broker["space"]["largest_topics"].as_array().into_iter().flatten();
        topics.map(|topic| topic["name"].clone()).collect()
    };
    eventually(&root, "/brokers/2", |it| names(it) == json!(["t6", "t5", "t4", "t3", "t2"])).await;
    assert!(get(&ann, "/brokers/2").await["space"].is_null());
    allow(&nodes, "ann", "describe", "cluster", "-").await;
    allow(&nodes, "ann", "describe", "topic", "t1").await;
    eventually(&ann, "/brokers/2", |broker| names(broker) == json!(["t1"])).await;
    let metrics = root.get("/metrics").await.text();
    assert!(metrics.contains("\njangbu_disk_erase_deadline_seconds 604800"), "{metrics}");
    stop_all(nodes).await;
}
