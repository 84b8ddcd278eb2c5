//! Logins with a session cookie, and whose permissions a relayed request has.

use jangbu_server::Node;
use serde_json::{Value, json};
use tempfile::tempdir;

use super::client::{Http, add_users, allow, secured};
use crate::forming::{Plan, stop_all};
use crate::harness::{Client, start, start_cluster_with, start_node, start_with};
use crate::replication::until;
use crate::sasl_client::set_password;

const SESSION: &str = "/api/v1/session";
const TOPICS: &str = "/api/v1/topics";

async fn log_in(http: &Http, user: &str) -> Http {
    http.header("cookie", &cookie_of(http, user).await)
}

async fn cookie_of(http: &Http, user: &str) -> String {
    let login = json!({"user": user, "password": format!("{user}:secret")});
    let response = http.post(SESSION, &login).await;
    assert_eq!(response.expect(200)["principal"], format!("User:{user}"));
    let (cookie, attributes) = response.header("set-cookie").unwrap().split_once(';').unwrap();
    assert!(attributes.ends_with("HttpOnly; SameSite=Strict"), "{attributes}");
    format!("other=1; {cookie}")
}

/// Waits until every node responds to the session with `status`.
async fn everywhere(nodes: &[Node], cookie: &str, status: u16) {
    for node in nodes {
        let http = Http::new(node).header("cookie", cookie);
        let responds = async || (http.get("/api/v1/security").await.status == status).then_some(());
        until("the session's state on every node", responds).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn logins_and_logouts_reach_every_node_also_if_there_was_no_quorum() {
    let plan = Plan::new();
    let mut nodes = start_cluster_with(&plan, &secured()).await;
    add_users(&nodes, &["root", "alice", "bob"]).await;
    let (first, last) = (Http::new(&nodes[0]), Http::new(&nodes[2]));
    let mut cookies = Vec::new();
    for user in ["root", "root", "alice", "bob"] {
        cookies.push(cookie_of(&last, user).await);
        everywhere(&nodes, cookies.last().unwrap(), 200).await;
    }
    let root = first.header("cookie", &cookies[0]);
    first.header("cookie", &cookies[1]).delete(SESSION).await.expect(204);
    root.delete("/api/v1/users/alice").await.expect(204);
    set_password(&mut Client::connect(&nodes[0]).await, "bob", "changed").await;
    for ended in &cookies[1..] {
        everywhere(&nodes, ended, 401).await;
    }

    stop_all(nodes.split_off(1)).await;
    everywhere(&nodes, &cookies[0], 200).await;
    let (late, logout) = tokio::join!(cookie_of(&first, "root"), root.delete(SESSION));
    logout.expect(503);
    assert!(logout.header("set-cookie").is_some(), "the browser forgets the session");
    root.delete(SESSION).await.expect(503);
    everywhere(&nodes, &late, 200).await;
    everywhere(&nodes, &cookies[0], 401).await;

    let restart = |id| start_node(plan.config_with(id, secured()));
    let (second, third) = tokio::join!(Box::pin(restart(2)), Box::pin(restart(3)));
    nodes.extend([second.unwrap(), third.unwrap()]);
    everywhere(&nodes, &late, 200).await;
    everywhere(&nodes, &cookies[0], 401).await;
    until("the logout is stored", async || {
        (root.delete(SESSION).await.status == 204).then_some(())
    })
    .await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_security_has_no_login() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let http = Http::new(&node);
    let session = http.get(SESSION).await.expect(200);
    assert!(session["login_required"] == false && session["login_available"] == false);
    http.post(SESSION, &json!({"user": "a", "password": "b"})).await.expect(409);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_lasts_until_logout_or_a_new_password() {
    let dir = tempdir().unwrap();
    let nodes = vec![start_with(dir.path(), secured()).await];
    add_users(&nodes, &["root", "alice"]).await;
    let http = Http::new(&nodes[0]);
    assert_eq!(http.get("/").await.status, 200);
    assert_eq!(http.get(SESSION).await.expect(200)["login_required"], true);
    assert!(http.get(TOPICS).await.header("www-authenticate").is_some());
    let console = http.header("x-jangbu-console", "1");
    let wrong = console.post(SESSION, &json!({"user": "root", "password": "wrong"})).await;
    assert_eq!((wrong.status, wrong.header("www-authenticate")), (401, None));
    let (root, alice) = (log_in(&console, "root").await, log_in(&console, "alice").await);
    root.get("/registry/subjects").await.expect(200);
    alice.post(TOPICS, &json!({"name": "t"})).await.expect(403);
    root.post(TOPICS, &json!({"name": "t"})).await.expect(201);
    let mut tail = root.events("/api/v1/topics/t/tail").await;
    root.delete(SESSION).await.expect(204);
    root.get(TOPICS).await.expect(401);
    assert_eq!(tail.next().await.unwrap().data["error"]["code"], "unauthenticated");
    alice.get(TOPICS).await.expect(200);
    set_password(&mut Client::connect(&nodes[0]).await, "alice", "changed").await;
    alice.get(TOPICS).await.expect(401);
    let stale = alice.get(SESSION).await;
    assert_eq!(stale.expect(200)["principal"], Value::Null);
    assert!(stale.header("set-cookie").unwrap().contains("Max-Age=0"));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_has_the_permissions_of_its_caller_and_fails_once_its_broker_is_down() {
    let plan = Plan::new();
    let mut nodes = start_cluster_with(&plan, &secured()).await;
    add_users(&nodes, &["alice"]).await;
    let alice = log_in(&Http::new(&nodes[0]), "alice").await;
    let path = "/api/v1/brokers/3/configs";
    alice.get(path).await.expect(403);
    allow(&nodes, "alice", "describe_configs", "cluster", "").await;
    let configs = alice.get(path).await.expect(200);
    let id = configs["configs"].as_array().unwrap().iter().find(|it| it["name"] == "node.id");
    assert_eq!(id.unwrap()["value"], "3");
    nodes.pop().unwrap().shutdown().await;
    until("a 503", async || (alice.get(path).await.status == 503).then_some(())).await;
    nodes.push(start_node(plan.config_with(3, secured())).await.unwrap());
    until("a new connection", async || (alice.get(path).await.status == 200).then_some(())).await;
    stop_all(nodes).await;
}
