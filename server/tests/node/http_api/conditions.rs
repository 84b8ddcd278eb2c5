//! A write that names what its sender has seen is refused once that has changed, and typed values mean what they do in commands.

use serde_json::{Value, json};

use super::client::{Http, secured};
use crate::forming::{Plan, stop_all};
use crate::harness::start_cluster_with;
use crate::replication::until;
use crate::transaction_client::{Producer, Protocol};

const TOPIC: &str = "/api/v1/topics/t";

/// Returns its id.
pub(super) async fn create(http: &Http, topic: Value) -> String {
    let created = http.post("/api/v1/topics", &topic).await.expect(201);
    created["id"].as_str().unwrap().to_owned()
}

/// Commits an offset in partition 0 of `t`.
pub(super) async fn commit(http: &Http, group: &str, offset: i64) {
    let body = json!({"to": "offset", "value": offset, "topic": "t", "partitions": [0]});
    let path = format!("/api/v1/groups/{group}/offsets/reset");
    until("a coordinator", async || (http.post(&path, &body).await.status == 200).then_some(()))
        .await;
}

#[tokio::test]
async fn a_topic_that_was_created_again_or_changed_refuses_requests_for_the_earlier_one() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    let http = Http::new(&nodes[0]);
    let topic = json!({"name": "t", "partitions": 1, "configs": {"retention.ms": "7d"}});
    let old = create(&http, topic.clone()).await;
    http.delete(&format!("{TOPIC}?expected_topic_id={old}")).await.expect(204);
    let new = create(&http, topic).await;
    let (grow, configs) = (format!("{TOPIC}/partitions"), format!("{TOPIC}/configs"));
    let (trim, moved) = (format!("{TOPIC}/trim"), "/api/v1/reassignments/t/0");
    let on = http.get(&grow).await.expect(200)["items"][0]["replicas"].clone();
    let edit = json!({"retention.ms": "2w"});
    let (id, week) = ("expected_topic_id", json!({"retention.ms": "604800000"}));
    for (method, path, mut body, key, stale, current) in [
        ("POST", &*trim, json!({"all": true}), id, json!(old), json!(new)),
        ("POST", &grow, json!({"count": 2}), id, json!(old), json!(new)),
        ("POST", &grow, json!({"count": 3}), "expected_count", json!(1), json!(2)),
        ("PUT", moved, json!({"replicas": on}), id, json!(old), json!(new)),
        ("PUT", moved, json!({"replicas": on}), "expected_replicas", json!([9]), on.clone()),
        (
            "PATCH",
            &configs,
            json!({"configs": edit}),
            "expected_overrides",
            json!({"retention.ms": null}),
            week,
        ),
        ("PATCH", &configs, json!({"configs": edit}), id, json!(old), json!(new)),
    ] {
        body[key] = stale;
        let refusal = http.json(method, path, &body).await;
        assert!(refusal.status == 409 && refusal.text().contains("not applied"), "{path} {body}");
        body[key] = current;
        let accepted = http.json(method, path, &body).await;
        assert!(accepted.status < 300, "{path} {body}: {}", accepted.text());
    }
    for stale in [
        format!("{TOPIC}?{id}={old}"),
        format!("{moved}?{id}={old}"),
        format!("{moved}?expected_replicas=9,8"),
    ] {
        assert!(http.delete(&stale).await.text().contains("not applied"), "{stale}");
    }
    assert!(http.get(&configs).await.text().contains("1209600000"));

    let name = "log.retention.bytes";
    let change = json!({"configs": {name: "1TiB"}, "expected_overrides": {name: null}});
    for path in ["/api/v1/brokers/2/configs", "/api/v1/cluster/configs"] {
        assert!(http.json("PATCH", path, &change).await.text().contains("1099511627776"));
        http.json("PATCH", path, &change).await.expect(409);
    }
    stop_all(nodes).await;
}

#[tokio::test]
async fn a_later_transaction_and_later_offsets_survive_requests_for_earlier_ones() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    let http = Http::new(&nodes[0]);
    create(&http, json!({"name": "t", "partitions": 1})).await;
    let abort = async || {
        let now = http.get("/api/v1/transactions/x").await.expect(200);
        let fields = ["producer_id", "producer_epoch", "start_time_ms"];
        let query = fields.map(|field| format!("expected_{field}={}", now[field])).join("&");
        format!("/api/v1/transactions/x/abort?{query}")
    };
    for protocol in Protocol::BOTH {
        let mut producer = Producer::init(&nodes, "x", protocol).await;
        producer.send(&nodes, "t", 0, "first").await;
        let first = abort().await;
        assert_eq!(producer.try_end(&nodes, true).await, 0);
        producer.send(&nodes, "t", 0, "second").await;
        for node in &nodes {
            Http::new(node).send("POST", &first, b"").await.expect(409);
        }
        http.send("POST", &abort().await, b"").await.expect(204);
    }

    let (group, reset) = ("/api/v1/groups/g", "/api/v1/groups/g/offsets/reset");
    let revision =
        async || http.get(group).await.expect(200)["revision"].as_str().unwrap().to_owned();
    commit(&http, "g", 1).await;
    let old = revision().await;
    commit(&http, "g", 2).await;
    http.delete(&format!("{group}?expected_revision={old}")).await.expect(409);
    let to = |revision: &str| json!({"to": "timestamp", "value": "1970-01-01", "expected_revision": revision});
    http.post(reset, &to(&old)).await.expect(409);
    let changes = http.post(reset, &to(&revision().await)).await.expect(200)["changes"].clone();
    assert_eq!((&changes[0]["current"], &changes[0]["target"]), (&json!(2), &json!(0)));
    http.delete(&format!("{group}?expected_revision={}", revision().await)).await.expect(204);

    let subject = "/registry/subjects/s";
    let register = async |schema: Value| {
        let body = json!({"schema": schema.to_string()});
        http.post(&format!("{subject}/versions"), &body).await.expect(200)["id"].clone()
    };
    let (first, second) = (register(json!("int")).await, register(json!("long")).await);
    http.delete(&format!("{subject}?expectedVersion=1&expectedId={first}")).await.expect(409);
    http.delete(&format!("{subject}/versions/1?expectedId={second}")).await.expect(409);
    let deleted = http.delete(&format!("{subject}?expectedVersion=2&expectedId={second}")).await;
    assert_eq!(deleted.expect(200), json!([1, 2]));
    stop_all(nodes).await;
}

#[tokio::test]
async fn users_quotas_and_acls_are_changed_only_as_seen_and_warn_of_unlikely_names() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &secured()).await;
    super::client::add_users(&nodes, &["root"]).await;
    let http = Http::new(&nodes[0]).user("root");
    let user = "/api/v1/users/dana";
    let set = async |revision: &Value| {
        http.json("PUT", user, &json!({"password": "p", "expected_revision": revision})).await
    };
    let old = set(&json!("")).await.expect(200)["revision"].clone();
    set(&json!("")).await.expect(409);
    let new = set(&old).await.expect(200)["revision"].clone();
    set(&old).await.expect(409);
    for (revision, status) in [(old, 409), (new, 204)] {
        let path = format!("{user}?expected_revision={}", revision.as_str().unwrap());
        http.delete(&path).await.expect(status);
    }

    let (quotas, rate) = ("/api/v1/quotas", "producer_byte_rate");
    let entity = json!({"client-id": "<default>"});
    let change =
        json!({"entity": entity, "limits": {rate: "10MB"}, "expected_limits": {rate: null}});
    http.json("PATCH", quotas, &change).await.expect(204);
    http.json("PATCH", quotas, &change).await.expect(409);
    let listed = http.get(quotas).await.expect(200)["items"][0].clone();
    assert_eq!(listed["limits"][rate], 10_000_000.0);
    let warning = listed["warnings"][0].as_str().unwrap();
    assert!(warning.contains("literally") && !warning.contains("--"), "{warning}");
    http.json("PATCH", quotas, &listed).await.expect(204);

    let acl = |principal: &str, permission: &str| {
        json!({
            "principal": principal, "host": "*", "resource_type": "topic", "resource_name": "t",
            "pattern": "literal", "operation": "read", "permission": permission,
        })
    };
    for unlikely in ["User:a,b", "User:intern*", "User:CN=a, O=b"] {
        http.post("/api/v1/acls", &acl(unlikely, "deny")).await.expect(400);
    }
    for (principal, warns) in [("User:*", false), ("User:a,b", true), ("User:rita", false)] {
        let permission = if warns { "allow" } else { "deny" };
        let stored = http.post("/api/v1/acls", &acl(principal, permission)).await.expect(201);
        assert_eq!(stored["warnings"].is_array(), warns, "{stored}");
    }
    assert_eq!(http.get("/api/v1/acls?applies_to=User:rita").await.expect(200)["total"], 2);
    stop_all(nodes).await;
}
