//! Users and ACLs that are changed through `/api/v1` hold on every node and on both ports.

use serde_json::{Value, json};
use tempfile::tempdir;

use super::client::{Http, add_users, allow, secured};
use crate::forming::{Plan, stop_all};
use crate::harness::{Client, address, security, start, start_cluster_with, start_with};
use crate::sasl_client::{SHA_256, SHA_512, scram};

const USERS: &str = "/api/v1/users";
const ACLS: &str = "/api/v1/acls";
const DELETION: &str = "/api/v1/acls?principal=User:alice&host=*&resource_type=cluster\
                        &resource_name=kafka-cluster&pattern=literal&operation=describe\
                        &permission=allow";

fn acl() -> Value {
    json!({
        "principal": "User:alice", "host": "*", "resource_type": "cluster",
        "resource_name": "kafka-cluster", "pattern": "literal", "operation": "describe",
        "permission": "allow",
    })
}

#[tokio::test]
async fn a_password_set_over_http_works_for_both_scram_mechanisms() {
    let dir = tempdir().unwrap();
    let mut settings = secured();
    settings.listen = security(&["PLAINTEXT", "SASL_PLAINTEXT"]).listen;
    let nodes = vec![start_with(dir.path(), settings).await];
    add_users(&nodes, &["root"]).await;
    let (root, path) = (Http::new(&nodes[0]).user("root"), format!("{USERS}/a%2Fb"));
    let logs_in = async |mechanism: &str, password: &str| {
        let mut client = Client::connect_to(address(&nodes[0], "SASL_PLAINTEXT")).await;
        scram(&mut client, mechanism, "a/b", password).await.is_ok()
    };
    for password in ["old", "nëw"] {
        let user = root.json("PUT", &path, &json!({"password": password})).await.expect(200);
        assert_eq!(user["mechanisms"], json!([SHA_256, SHA_512]));
        assert_eq!((&user["name"], &user["is_super"]), (&json!("a/b"), &json!(false)));
        assert_eq!(user["open_connections"].is_u64(), password != "old");
        assert!(logs_in(SHA_256, password).await && logs_in(SHA_512, password).await);
    }
    assert!(!logs_in(SHA_256, "old").await);
    let mut open = Client::connect_to(address(&nodes[0], "SASL_PLAINTEXT")).await;
    scram(&mut open, SHA_512, "a/b", "nëw").await.unwrap();
    root.json("PUT", &path, &json!({"password": "nëw", "disconnect": true})).await.expect(200);
    assert_eq!(open.receive_frame().await, None);
    for password in ["", "a\0", &"p".repeat(1025)] {
        root.json("PUT", &path, &json!({"password": password})).await.expect(400);
    }
    let long = format!("{USERS}/{}", "n".repeat(256));
    root.json("PUT", &long, &json!({"password": "p"})).await.expect(400);
    let found = root.get(&format!("{USERS}?q=ROO")).await.expect(200);
    assert_eq!((&found["total"], &found["items"][0]["is_super"]), (&json!(1), &json!(true)));
    root.delete(&path).await.expect(204);
    root.delete(&path).await.expect(404);
    assert!(!logs_in(SHA_512, "nëw").await);
    stop_all(nodes).await;
}

#[tokio::test]
async fn acls_take_effect_on_other_nodes_and_changes_need_alter_on_the_cluster() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &secured()).await;
    add_users(&nodes, &["root", "alice"]).await;
    let [first, second, third] = [0, 1, 2].map(|at| Http::new(&nodes[at]).user("root"));
    let alice = Http::new(&nodes[1]).user("alice");
    let state = alice.get("/api/v1/security").await.expect(200);
    assert_eq!(state, json!({"authorization": true, "authentication": true}));
    alice.get(ACLS).await.expect(403);
    alice.get(USERS).await.expect(403);
    assert_eq!(first.post(ACLS, &acl()).await.expect(201), acl());
    let own = second.get(&format!("{ACLS}?principal=User:alice&q=CLUSTER")).await.expect(200);
    assert_eq!(own["items"], json!([acl()]));
    assert_eq!(alice.get(&format!("{ACLS}?principal=User:al")).await.expect(200)["total"], 0);
    assert_eq!(alice.get(USERS).await.expect(200)["total"], 2);
    alice.post(ACLS, &acl()).await.expect(403);
    alice.delete(DELETION).await.expect(403);
    alice.json("PUT", &format!("{USERS}/root"), &json!({"password": "p"})).await.expect(403);
    alice.delete(&format!("{USERS}/root")).await.expect(403);
    for (field, value) in [
        ("principal", "alice"),
        ("principal", "group:a"),
        ("resource_name", "c"),
        ("operation", "any"),
    ] {
        let mut invalid = acl();
        invalid[field] = json!(value);
        first.post(ACLS, &invalid).await.expect(400);
    }
    third.delete(&format!("{ACLS}?principal=User:alice")).await.expect(400);
    third.delete(DELETION).await.expect(204);
    second.delete(DELETION).await.expect(404);
    alice.get(ACLS).await.expect(403);
    allow(&nodes, "alice", "alter", "cluster", "").await;
    alice.post(ACLS, &acl()).await.expect(201);
    stop_all(nodes).await;
}

#[tokio::test]
async fn a_node_that_enforces_no_acls_stores_none() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    let state = http.get("/api/v1/security").await.expect(200);
    assert_eq!(state, json!({"authorization": false, "authentication": false}));
    for response in
        [http.get(ACLS).await, http.post(ACLS, &acl()).await, http.delete(DELETION).await]
    {
        assert!(response.expect(409)["error"]["message"].as_str().unwrap().contains("--authorize"));
    }
    node.shutdown().await;
}
