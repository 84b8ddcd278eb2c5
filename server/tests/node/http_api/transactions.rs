//! `/api/v1/transactions` lists and aborts transactions through any node, within the caller's ACLs.

use serde_json::json;

use super::client::{Http, add_users, allow, audited_changes, secured};
use crate::forming::{Plan, stop_all};
use crate::harness::start_cluster_with;
use crate::replication::{create, topic, until};
use crate::transaction_client::{
    Producer, Protocol, READ_COMMITTED, fetch_at, stable_end, visible_values,
};

const TRANSACTIONS: &str = "/api/v1/transactions";

#[tokio::test]
async fn an_aborted_transaction_cannot_commit_and_releases_its_partitions() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 3)).await.0, 0);
    let (path, abort) = (format!("{TRANSACTIONS}/a%2Fb"), format!("{TRANSACTIONS}/a%2Fb/abort"));
    assert_eq!(Http::new(&nodes[0]).get(TRANSACTIONS).await.expect(200)["total"], 0);
    Http::new(&nodes[0]).send("POST", &abort, b"").await.expect(404);
    Producer::init(&nodes, "idle", Protocol::V2).await;
    for (node, protocol) in nodes.iter().zip(Protocol::BOTH) {
        let http = Http::new(node);
        let mut producer = Producer::init(&nodes, "a/b", protocol).await;
        producer.send(&nodes, "t", 0, "lost").await;
        let described = http.get(&path).await.expect(200);
        assert_eq!(described["topics"], json!([{"topic": "t", "partitions": [0]}]));
        assert_eq!(described["producer_id"], producer.id);
        let ongoing = until("a complete list", async || {
            let page = http.get(&format!("{TRANSACTIONS}?state=Ongoing")).await.expect(200);
            (page["warnings"] == json!([])).then_some(page)
        });
        assert_eq!(ongoing.await["items"], json!([described]));
        let audited = audited_changes(&nodes).await;
        http.send("POST", &abort, b"").await.expect(204);
        assert_eq!(audited_changes(&nodes).await, audited + 1);
        stable_end(&nodes, "t", 0).await;
        assert_ne!(producer.try_end(&nodes, true).await, 0);
        http.send("POST", &abort, b"").await.expect(409);
        assert_eq!(http.get(&path).await.expect(200)["state"], "CompleteAbort");
    }
    assert!(visible_values(&fetch_at(&nodes, "t", 0, 0, READ_COMMITTED).await).is_empty());
    let http = Http::new(&nodes[2]);
    http.send("POST", &format!("{TRANSACTIONS}/unknown/abort"), b"").await.expect(404);
    http.get(&format!("{TRANSACTIONS}/unknown")).await.expect(404);
    http.get(&format!("{TRANSACTIONS}?state=open")).await.expect(400);
    stop_all(nodes).await;
}

#[tokio::test]
async fn describing_and_aborting_need_acls_on_the_transactional_id() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &secured()).await;
    add_users(&nodes, &["alice"]).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 3)).await.0, 0);
    Producer::init(&nodes, "x", Protocol::V2).await.send(&nodes, "t", 0, "open").await;
    let (path, abort) = (format!("{TRANSACTIONS}/x"), format!("{TRANSACTIONS}/x/abort"));
    let clients: Vec<Http> = nodes.iter().map(|node| Http::new(node).user("alice")).collect();
    for alice in &clients {
        assert_eq!(alice.get(TRANSACTIONS).await.expect(200)["total"], 0);
        alice.get(&path).await.expect(403);
    }
    allow(&nodes, "alice", "describe", "transactional_id", "x").await;
    for alice in &clients {
        assert_eq!(alice.get(&path).await.expect(200)["topics"], json!([]));
        alice.send("POST", &abort, b"").await.expect(403);
    }
    allow(&nodes, "alice", "write", "transactional_id", "x").await;
    clients[0].send("POST", &abort, b"").await.expect(204);
    stop_all(nodes).await;
}
