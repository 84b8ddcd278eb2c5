//! The groups of a token follow their user through re-authentication, sessions and relays, also where the nodes' settings differ.

use std::path::Path;

use jangbu_client::{ClusterHealth, Config, HealthStatus};
use jangbu_server::Node;
use kafka_protocol::messages::DescribeAclsRequest;
use serde_json::{Value, json};
use tempfile::tempdir;

use super::client::{Http, add_users, secured};
use crate::forming::{Plan, stop_all};
use crate::harness::{Client, address, security, start_cluster_with, start_node, start_with};
use crate::replication::until;
use crate::sasl_client::{AUDIENCE, ISSUER, Issuer, bearer};

const SESSION: &str = "/api/v1/session";
const ACLS: &str = "/api/v1/acls";

fn with_tokens(issuer: &Issuer, dir: &Path, groups_claim: Option<&str>) -> jangbu_server::Config {
    let (mut settings, jwks) = (secured(), dir.join("jwks.json"));
    std::fs::write(&jwks, issuer.jwks()).unwrap();
    settings.oauth_jwks = Some(jwks.display().to_string());
    settings.oauth_issuer = Some(ISSUER.to_owned());
    settings.oauth_audience = vec![AUDIENCE.to_owned()];
    settings.oauth_groups_claim = groups_claim.map(str::to_owned);
    settings
}

fn token(issuer: &Issuer, user: &str, groups: &[&str]) -> String {
    let exp = 4_000_000_000_u64;
    issuer.sign(&json!({"iss": ISSUER, "aud": AUDIENCE, "sub": user, "exp": exp, "groups": groups}))
}

fn with_bearer(node: &Node, token: &str) -> Http {
    Http::new(node).header("authorization", &format!("Bearer {token}"))
}

async fn cookie(node: &Node, token: &str) -> String {
    let response = Http::new(node).post(SESSION, &json!({"token": token})).await;
    response.expect(200);
    response.header("set-cookie").unwrap().split_once(';').unwrap().0.to_owned()
}

fn on_cluster(principal: &str, permission: &str) -> Value {
    json!({"principal": principal, "host": "*", "resource_type": "cluster", "resource_name": "kafka-cluster",
        "pattern": "literal", "operation": "all", "permission": permission})
}

/// Each node has applied the ACLs on return.
async fn create(nodes: &[Node], issuer: &Issuer, acls: &[Value]) {
    for node in nodes {
        let root = with_bearer(node, &token(issuer, "root", &["contractors"]));
        for acl in acls {
            root.post(ACLS, acl).await.expect(201);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_re_authentication_replaces_the_groups() {
    let (dir, keys, issuer) = (tempdir().unwrap(), tempdir().unwrap(), Issuer::new("a"));
    let mut settings = with_tokens(&issuer, keys.path(), Some("groups"));
    settings.listen = security(&["PLAINTEXT", "SASL_PLAINTEXT"]).listen;
    let nodes = vec![start_with(dir.path(), settings).await];
    let acls = [on_cluster("Group:staff", "allow"), on_cluster("Group:contractors", "deny")];
    create(&nodes, &issuer, &acls).await;
    let mut client = Client::connect_to(address(&nodes[0], "SASL_PLAINTEXT")).await;
    let list = DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_pattern_type_filter(1)
        .with_operation(1)
        .with_permission_type(1);
    for (groups, code) in [(&["staff"][..], 0), (&["staff", "contractors"], 31)] {
        bearer(&mut client, &token(&issuer, "dana", groups)).await.unwrap();
        assert_eq!(client.ask(&list, 3).await.error_code, code, "{groups:?}");
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_holds_without_a_groups_claim_and_one_node_gives_the_claim_to_all() {
    let (plan, keys, issuer) = (Plan::new(), tempdir().unwrap(), Issuer::new("a"));
    let mut nodes = start_cluster_with(&plan, &with_tokens(&issuer, keys.path(), None)).await;
    add_users(&nodes, &["alice"]).await;
    let allowed = ["User:alice", "User:lee", "Group:staff"].map(|it| on_cluster(it, "allow"));
    create(&nodes, &issuer, &allowed).await;
    create(&nodes, &issuer, &[on_cluster("Group:contractors", "deny")]).await;
    let (dana, lee) = (token(&issuer, "dana", &["staff"]), token(&issuer, "lee", &["contractors"]));
    with_bearer(&nodes[0], &dana).get(ACLS).await.expect(403);
    let early = cookie(&nodes[2], &lee).await;
    Http::new(&nodes[2]).header("cookie", &early).get(ACLS).await.expect(403);

    nodes.pop().unwrap().shutdown().await;
    let reading = with_tokens(&issuer, keys.path(), Some("groups"));
    nodes.push(start_node(plan.config_with(3, reading)).await.unwrap());
    for node in &nodes {
        until("the node has the claim", async || node.catch_up().await.then_some(())).await;
    }
    let responds = async |http: Http, path: &str, status: u16| {
        let is_expected = async || {
            let response = http.get(path).await;
            (response.status < 500).then(|| response.expect(status))
        };
        until("the nodes are connected", is_expected).await
    };
    let (of_first, of_third) = ("/api/v1/brokers/1/configs", "/api/v1/brokers/3/configs");
    responds(Http::new(&nodes[2]).header("cookie", &early), ACLS, 401).await;
    responds(with_bearer(&nodes[2], &dana), of_first, 200).await;
    responds(with_bearer(&nodes[0], &dana), of_third, 200).await;
    responds(with_bearer(&nodes[0], &lee), of_third, 403).await;
    responds(Http::new(&nodes[0]).user("alice"), of_third, 200).await;
    for (token, group, status) in [(&dana, "staff", 200), (&lee, "contractors", 403)] {
        let cookie = cookie(&nodes[2], token).await;
        for node in &nodes {
            let http = Http::new(node).header("cookie", &cookie);
            responds(http.clone(), of_first, status).await;
            assert_eq!(responds(http, SESSION, 200).await["groups"], json!([group]));
        }
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_warns_of_a_deny_without_a_groups_claim_or_with_a_misspelt_one() {
    for (claim, reason) in [(None, "no groups claim"), (Some("group"), "but one had \"groups\"")] {
        let (dir, keys, issuer) = (tempdir().unwrap(), tempdir().unwrap(), Issuer::new("a"));
        let nodes = vec![start_with(dir.path(), with_tokens(&issuer, keys.path(), claim)).await];
        create(&nodes, &issuer, &[on_cluster("Group:contractors", "deny")]).await;
        let config = Config::for_brokers(&nodes[0].kafka_addr().to_string());
        let checks = ClusterHealth::fetch(&config).await.unwrap().checks();
        let check = checks.iter().find(|check| check.name == "group_acls").unwrap();
        assert_eq!(check.status(), HealthStatus::Warning, "{check:?}");
        assert!(check.findings[0].reason.contains(reason), "{check:?}");
        stop_all(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn health_reports_a_key_set_that_cannot_be_refreshed() {
    let (dir, keys, issuer) = (tempdir().unwrap(), tempdir().unwrap(), Issuer::new("a"));
    let node = start_with(dir.path(), with_tokens(&issuer, keys.path(), None)).await;
    let config = Config::for_brokers(&node.kafka_addr().to_string());
    for (contents, status) in
        [(String::new(), HealthStatus::Notice), (issuer.jwks(), HealthStatus::Ok)]
    {
        std::fs::write(keys.path().join("jwks.json"), contents).unwrap();
        // An unknown key id makes the node read the file again.
        with_bearer(&node, &token(&Issuer::new("b"), "lee", &[])).get(ACLS).await;
        let checks = ClusterHealth::fetch(&config).await.unwrap().checks();
        let check = checks.iter().find(|check| check.name == "access").unwrap();
        assert_eq!(check.status(), status, "{check:?}");
    }
    stop_all(vec![node]).await;
}
