//! An SSL listener serves large and slow transfers intact, authenticates client certificates and reloads its own.

use std::path::Path;
use std::time::Duration;

use jangbu_server::{Config, Node};
use kafka_protocol::messages::{ApiVersionsRequest, FetchRequest, MetadataRequest};
use tempfile::tempdir;

use super::certificates::{Authority, Identity};
use super::configs::{TOPIC, set};
use super::harness::{
    Client, FETCH_VERSION, NO_SEQUENCE, batch, fetch_request, noise, records, security, start_with,
};
use super::metrics::samples;
use super::replication::until;

fn ssl(dir: &Path, ca: &Authority) -> Config {
    let (cert, key) = ca.issue("node").write(dir, "node");
    let mut security = security(&["SSL"]);
    (security.tls_cert, security.tls_key) = (Some(cert), Some(key));
    security
}

async fn connect(node: &Node, ca: &Authority, identity: Option<&Identity>) -> Client {
    Client::over(ca.connect(node.kafka_addr(), identity).await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_readers_release_their_memory_and_get_large_responses_intact() {
    let (dir, files, ca) = (tempdir().unwrap(), tempdir().unwrap(), Authority::new("ca"));
    let small =
        Config { memory: Some(32 << 20), request_arrival_ms: 300, ..ssl(files.path(), &ca) };
    let node = start_with(dir.path(), small).await;
    let mut client = connect(&node, &ca, None).await;
    client.create_topic("t", 1).await;
    set(&mut client, TOPIC, "t", "max.message.bytes", "20000000").await;
    // More than the kernel buffers for a client that does not read.
    let value = noise(1, 12_000_000);
    assert_eq!(client.produce("t", 0, batch(&[&value], NO_SEQUENCE)).await.error_code, 0);
    // They do not fit into the response memory together, so the later ones are served only once the earlier ones are spilled.
    let mut paused = Vec::new();
    for _ in 0..4 {
        let mut reader = connect(&node, &ca, None).await;
        reader.send(&fetch_request("t", 0, 1, Duration::ZERO), FETCH_VERSION).await;
        paused.push(reader);
    }
    let expected = [(0, value)];
    for mut reader in paused.into_iter().rev() {
        assert!(records(&reader.receive::<FetchRequest>(FETCH_VERSION).await.1) == expected);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_leaves_during_a_long_poll_frees_its_connection() {
    let (dir, files, ca) = (tempdir().unwrap(), tempdir().unwrap(), Authority::new("ca"));
    let node = start_with(dir.path(), ssl(files.path(), &ca)).await;
    let mut client = connect(&node, &ca, None).await;
    client.create_topic("t", 1).await;
    client.send(&fetch_request("t", 0, 1, Duration::from_secs(600)), FETCH_VERSION).await;
    client.say_no_more().await;
    until("the connection is closed", async || {
        (samples(&node).await["jangbu_connections_open"] == 0.0).then_some(())
    })
    .await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_certificate_names_the_principal() {
    let (dir, files, ca) = (tempdir().unwrap(), tempdir().unwrap(), Authority::new("ca"));
    let mut security = ssl(files.path(), &ca);
    security.tls_ca = Some(ca.write(files.path(), "ca"));
    security.tls_client_auth = vec!["required".to_owned()];
    security.tls_principal_rules = Some(r"RULE:^CN=(\w+)$/$1/L".to_owned());
    (security.authorize, security.super_users) = (true, vec!["User:admin".to_owned()]);
    let node = start_with(dir.path(), security).await;
    connect(&node, &ca, Some(&ca.issue("Admin"))).await.create_topic("t", 1).await;
    for (name, topics) in [("Admin", 1), ("alice", 0)] {
        let mut client = connect(&node, &ca, Some(&ca.issue(name))).await;
        let all = client.ask(&MetadataRequest::default().with_topics(None), 12).await;
        assert_eq!(all.topics.len(), topics, "{name}");
    }
    let (foreign, unmapped) = (Authority::new("other").issue("admin"), ca.issue("no rule"));
    for identity in [None, Some(&foreign), Some(&unmapped)] {
        assert!(connect(&node, &ca, identity).await.receive_frame().await.is_none());
    }
    let mut plaintext = Client::connect(&node).await;
    plaintext.send(&ApiVersionsRequest::default(), 0).await;
    assert!(plaintext.receive_frame().await.is_none());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_certificate_is_served_without_a_restart_and_connections_stay_open() {
    let (dir, files) = (tempdir().unwrap(), tempdir().unwrap());
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let node = start_with(dir.path(), ssl(files.path(), &old)).await;
    let mut earlier = connect(&node, &old, None).await;
    new.issue("node").write(files.path(), "node");
    until("the new certificate", async || new.connect(node.kafka_addr(), None).await.ok()).await;
    assert!(old.connect(node.kafka_addr(), None).await.is_err());
    earlier.create_topic("t", 1).await;
    node.shutdown().await;
}
