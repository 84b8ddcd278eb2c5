//! The schema registry's subjects follow the ACLs of their topics, on the leader and on nodes that forward.

use jangbu_server::{Config, Node};
use serde_json::{Value, json};
use tempfile::tempdir;

use super::{
    ALTER_CONFIGS, CLUSTER, DELETE, READ, WRITE, add_users, allow, get, login, revoke_all, send,
    settings,
};
use crate::forming::{Plan, stop_all};
use crate::harness::{Client, start_cluster_with, start_with};
use crate::keys::{compacted, write};
use crate::replication::{create, described, until};
use crate::schema_registry::{ints, record};

const DENIED: u64 = 40301;

/// The response body, which has an `error_code` if the request failed.
async fn call(node: &Node, user: &str, line: &str, body: &Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let line = line.replacen(' ', " /registry", 1);
    serde_json::from_str(&send(node.http_addr(), &line, &login(user), &body).await.body).unwrap()
}

async fn read(node: &Node, user: &str, path: &str) -> Value {
    call(node, user, &format!("GET {path}"), &Value::Null).await
}

async fn register(node: &Node, subject: &str, body: &Value) -> Value {
    let response = call(node, "root", &format!("POST /subjects/{subject}/versions"), body).await;
    assert!(response["id"].is_i64(), "{response}");
    response
}

/// A schema that refers to the record `R` in version 1 of `subject`.
fn referring(subject: &str) -> Value {
    let mut body = record("Outer", json!([{"name": "inner", "type": "R"}]));
    body["references"] = json!([{"name": "R", "subject": subject, "version": 1}]);
    body
}

#[tokio::test(flavor = "multi_thread")]
async fn each_request_needs_its_operation() {
    let dir = tempdir().unwrap();
    let node = start_with(dir.path(), settings()).await;
    let users = ["none", "reader", "writer", "owner", "operator", "deleter"];
    let mut admin = add_users(&node, &[&users[..], &["root"]].concat()).await;
    let grants = [(READ, "a"), (WRITE, "a"), (ALTER_CONFIGS, "a"), (ALTER_CONFIGS, CLUSTER)];
    for (user, (operation, resource)) in
        users[1..].iter().zip(grants.into_iter().chain([(DELETE, "a")]))
    {
        allow(&mut admin, user, operation, resource).await;
    }
    let guid = register(&node, "a-value", &ints("a")).await["guid"].as_str().unwrap().to_owned();
    register(&node, "b-value", &ints("b")).await;
    let (null, schema, level) = (Value::Null, ints("a"), json!({"compatibility": "NONE"}));
    let [import, normal] = ["IMPORT", "READWRITE"].map(|mode| json!({"mode": mode}));
    let readers = "reader writer";
    for (line, body, allowed) in [
        ("GET /schemas/ids/1", &null, readers),
        ("GET /schemas/ids/1/subjects", &null, readers),
        ("GET /schemas/ids/1/versions", &null, readers),
        ("GET /schemas/ids/2", &null, ""),
        (format!("GET /schemas/guids/{guid}").as_str(), &null, readers),
        (format!("GET /schemas/guids/{guid}/ids").as_str(), &null, readers),
        ("GET /subjects/a-value/metadata", &null, readers),
        ("PUT /config/a-value", &json!({"alias": "b-value"}), ""),
        ("GET /subjects/a-value/versions", &null, readers),
        ("GET /subjects/:.:a-value/versions/1", &null, readers),
        ("GET /subjects/a-value/versions/1/referencedby", &null, readers),
        ("GET /subjects/b-value/versions/latest", &null, ""),
        ("GET /subjects/missing/versions", &null, ""),
        ("POST /subjects/a-value", &schema, readers),
        ("POST /subjects/a-value", &referring("b-value"), ""),
        ("POST /compatibility/subjects/a-value/versions", &schema, readers),
        ("POST /compatibility/subjects/a-value/versions", &referring("b-value"), ""),
        ("POST /subjects/a-key/versions", &schema, "writer"),
        ("POST /subjects/a/versions", &referring("a-value"), "writer"),
        ("POST /subjects/a/versions", &referring("b-value"), ""),
        ("PUT /config/a-value", &level, "owner"),
        ("GET /config/a-value", &null, "reader writer owner"),
        ("DELETE /config/a-value", &null, "owner"),
        ("PUT /mode/a-value", &normal, "owner"),
        ("GET /mode/a-value", &null, "reader writer owner"),
        ("PUT /mode/a-value?force=true", &import, "operator"),
        ("DELETE /mode/a-value", &null, "owner"),
        ("PUT /config", &level, "operator"),
        ("GET /config", &null, "reader writer operator"),
        ("DELETE /config", &null, "operator"),
        ("PUT /mode/:.:", &normal, "operator"),
        ("DELETE /subjects/a-key/versions/1", &null, "deleter"),
        ("DELETE /subjects/a", &null, "deleter"),
    ] {
        for user in users {
            let response = call(&node, user, line, body).await;
            let expected = (!allowed.contains(user)).then_some(DENIED);
            assert_eq!(response["error_code"].as_u64(), expected, "{user} {line}: {response}");
        }
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_and_errors_name_only_readable_subjects_and_pages_count_only_those() {
    let dir = tempdir().unwrap();
    let node = start_with(dir.path(), settings()).await;
    let mut admin = add_users(&node, &["root", "alice", "none"]).await;
    for (operation, topic) in [(READ, "b"), (DELETE, "b"), (READ, "d")] {
        allow(&mut admin, "alice", operation, topic).await;
    }
    for subject in ["a-value", "b-value", "c-value", "d-value"] {
        register(&node, subject, &ints("a")).await;
    }
    register(&node, "hidden", &referring("b-value")).await;
    let referrers = "/subjects/b-value/versions/1/referencedby";
    for (user, path, expected) in [
        ("alice", "/subjects", json!(["b-value", "d-value"])),
        ("alice", "/subjects?offset=1&limit=1", json!(["d-value"])),
        ("alice", "/schemas/ids/1/subjects", json!(["b-value", "d-value"])),
        ("alice", "/schemas/ids/1/versions?limit=1", json!([{"subject": "b-value", "version": 1}])),
        ("alice", referrers, json!([])),
        ("root", referrers, json!([2])),
        ("none", "/subjects", json!([])),
        ("none", "/schemas", json!([])),
    ] {
        assert_eq!(read(&node, user, path).await, expected, "{user} {path}");
    }
    let schemas = read(&node, "alice", "/schemas?offset=1").await;
    assert_eq!((schemas.as_array().unwrap().len(), &schemas[0]["subject"]), (1, &json!("d-value")));
    for (line, code) in [("DELETE /subjects/b-value", 42206), ("GET /schemas/ids/2", DENIED)] {
        let refused = call(&node, "alice", line, &Value::Null).await;
        assert!(
            refused["error_code"] == code && !refused.to_string().contains("hidden"),
            "{refused}"
        );
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_is_readable_while_a_readable_subject_has_it_even_soft_deleted() {
    let dir = tempdir().unwrap();
    let node = start_with(dir.path(), settings()).await;
    let mut admin = add_users(&node, &["root", "alice"]).await;
    allow(&mut admin, "alice", READ, "a").await;
    let guid = register(&node, "b-value", &ints("a")).await["guid"].as_str().unwrap().to_owned();
    let codes = async || {
        let by_id = read(&node, "alice", "/schemas/ids/1").await;
        let by_guid = read(&node, "alice", &format!("/schemas/guids/{guid}")).await;
        [by_id, by_guid].map(|response| response["error_code"].as_u64())
    };
    assert_eq!(codes().await, [Some(DENIED); 2]);
    register(&node, "a-value", &ints("a")).await;
    assert_eq!(codes().await, [None; 2]);
    assert_eq!(call(&node, "root", "DELETE /subjects/a-value", &Value::Null).await, json!([1]));
    assert_eq!(codes().await, [None; 2]);
    call(&node, "root", "DELETE /subjects/a-value?permanent=true", &Value::Null).await;
    assert_eq!(codes().await, [Some(DENIED); 2]);
    assert_eq!(read(&node, "alice", "/schemas/ids/9").await["error_code"], 40403);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_browser_may_neither_write_nor_read_for_another_site() {
    let dir = tempdir().unwrap();
    let node = start_with(dir.path(), settings()).await;
    add_users(&node, &["root"]).await;
    for (site, status) in [("cross-site", 403), ("same-site", 403), ("same-origin", 200)] {
        let headers = format!("{}Sec-Fetch-Site: {site}\r\n", login("root"));
        let (line, body) = ("POST /registry/subjects/a/versions", ints("a").to_string());
        assert_eq!(send(node.http_addr(), line, &headers, &body).await.status, status, "{site}");
        assert_eq!(get(&node, "/registry/subjects", &headers).await.status, status);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_authorizes_what_it_forwards_or_has_cached() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &settings()).await;
    let mut admin = add_users(&nodes[0], &["root", "alice", "none"]).await;
    allow(&mut admin, "alice", READ, "a").await;
    register(&nodes[0], "a-value", &ints("a")).await;
    register(&nodes[0], "b-value", &ints("b")).await;
    assert_eq!(create(&nodes[0], compacted("a", 1, 1)).await.0, 0);
    let leader = until("a leader", async || {
        let leader = described(&nodes[0], "a").await.first()?.leader_id;
        nodes.iter().position(|node| node.id() == leader.0)
    });
    let mut producer = Client::connect(&nodes[leader.await]).await;
    write(&mut producer, "a", 0, &[(Some("k"), Some("v"), 1)]).await;
    let value = async |node: &Node, user: &str| get(node, "/topics/a/keys/k", &login(user)).await;
    for node in &nodes {
        until("the ACL", async || (value(node, "alice").await.body == "v").then_some(())).await;
        assert_eq!(value(node, "none").await.status, 403);
        assert_eq!(read(node, "alice", "/subjects").await, json!(["a-value"]));
        assert!(read(node, "alice", "/schemas/ids/1").await["schema"].is_string());
        assert_eq!(read(node, "none", "/schemas/ids/1").await["error_code"], DENIED);
    }
    revoke_all(&mut admin).await;
    for node in &nodes {
        until("revocation", async || (value(node, "alice").await.status == 403).then_some(()))
            .await;
        assert_eq!(read(node, "alice", "/schemas/ids/1").await["error_code"], DENIED);
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aliases_and_resolved_schemas_need_access_to_their_targets() {
    let dir = tempdir().unwrap();
    let node = start_with(dir.path(), settings()).await;
    let mut admin = add_users(&node, &["root", "alice"]).await;
    register(&node, "b-value", &ints("b")).await;
    register(&node, "a-value", &referring("b-value")).await;
    call(&node, "root", "PUT /config/a-key", &json!({"alias": "b-value"})).await;
    for (topic, expected) in [("a", Some(DENIED)), ("b", None)] {
        allow(&mut admin, "alice", READ, topic).await;
        for path in ["/subjects/a-key/versions/1", "/schemas/ids/2/schema?format=resolved"] {
            assert_eq!(read(&node, "alice", path).await["error_code"].as_u64(), expected, "{path}");
        }
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_registry_port_serves_only_the_registry_and_authenticates() {
    let dir = tempdir().unwrap();
    let registry_listen = Some(([127, 0, 0, 1], 0).into());
    let node = start_with(dir.path(), Config { registry_listen, ..settings() }).await;
    add_users(&node, &["root", "none"]).await;
    let (port, body) = (node.registry_addr().unwrap(), ints("a").to_string());
    for (user, status) in [(String::new(), 401), (login("none"), 403), (login("root"), 200)] {
        assert_eq!(send(port, "POST /subjects/a%2Fb/versions", &user, &body).await.status, status);
    }
    for (line, status) in [("GET /", 200), ("GET /subjects?limit=x", 400), ("GET /metrics", 404)] {
        assert_eq!(send(port, line, &login("root"), "").await.status, status, "{line}");
    }
    assert_eq!(read(&node, "root", "/subjects").await, json!(["a/b"]));
    assert_eq!(get(&node, "/api/v1/topics", &login("root")).await.status, 200);
    node.shutdown().await;
}
