//! Nodes with peer credentials form, join, replicate and recover, and a node without them stays outside.

use std::path::Path;

use jangbu_server::Config;
use jangbu_server::recover::Recovery;
use tempfile::tempdir;

use super::certificates::Authority;
use super::forming::{Plan, start, started, stop_all, tells};
use super::harness::{config_with, http_get_at, start_cluster_with};
use super::ports::free_addresses;
use super::rejoin::in_sync;
use super::replication::{create, produce, topic, until};

fn with_secret(secret: &str) -> Config {
    Config { peer_secret: Some(secret.into()), ..Config::default() }
}

/// The config of a node that joins the cluster of `plan`.
fn joining(plan: &Plan, dir: &Path, security: Config) -> Config {
    let list = plan.config(1).cluster.unwrap();
    let [http] = free_addresses();
    Config {
        join: Some(list.rsplit_once('@').unwrap().1.to_owned()),
        peer_listen: "127.0.0.1:0".parse().ok(),
        memory: Some(64 << 20),
        http,
        ..config_with(dir, security)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_certificates_replicates_and_survives_the_loss_of_a_node() {
    let (mut plan, files, ca) = (Plan::new(), tempdir().unwrap(), Authority::new("nodes"));
    let (cert, key) = ca.issue("node").write(files.path(), "node");
    let security = Config {
        peer_cert: Some(cert),
        peer_key: Some(key),
        peer_ca: Some(ca.write(files.path(), "ca")),
        ..Config::default()
    };
    let mut nodes = start_cluster_with(&plan, &security).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 3)).await, (0, 3));
    let first = produce(&nodes, "t", &"x".repeat(500_000)).await;
    nodes.remove(0).shutdown().await;
    assert!(produce(&nodes, "t", "after").await > first);
    plan.replace_disk(1);
    nodes.push(started(start(plan.config_with(1, security))).await);
    in_sync(&nodes[2], "t", &[1, 2, 3]).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_node_with_the_secret_joins() {
    let (plan, security) = (Plan::new(), with_secret("0123456789abcdef"));
    let mut nodes = start_cluster_with(&plan, &security).await;
    for (stranger, cause) in [
        (Config::default(), "peer authentication is required"),
        (with_secret("fedcba9876543210"), "peer secret"),
    ] {
        let dir = tempdir().unwrap();
        let config = joining(&plan, dir.path(), stranger);
        let (http, starting) = (config.http, start(config));
        until(cause, async || {
            http_get_at(http, "/readyz").await.filter(|(_, body)| body.contains(cause))
        })
        .await;
        starting.abort();
    }
    let dir = tempdir().unwrap();
    nodes.push(started(start(joining(&plan, dir.path(), security))).await);
    tells(&nodes[0], &[1, 2, 3, 4]).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_is_secured_by_two_rolling_restarts() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 3)).await, (0, 3));
    let mut last = produce(&nodes, "t", "before").await;
    for mode in ["optional", "required"] {
        let mut security = with_secret("0123456789abcdef");
        security.peer_auth = Some(mode.parse().unwrap());
        for id in [1, 2, 3] {
            nodes.remove(0).shutdown().await;
            let offset = produce(&nodes, "t", mode).await;
            assert!(offset > std::mem::replace(&mut last, offset));
            nodes.push(started(start(plan.config_with(id, security.clone()))).await);
        }
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_notices_a_running_node_without_having_its_credentials() {
    let plan = Plan::new();
    let mut nodes = start_cluster_with(&plan, &with_secret("0123456789abcdef")).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    nodes.remove(0).shutdown().await;
    let recovery = Recovery::plan(plan.dir(1), &[]).unwrap().unwrap();
    let error = recovery.check_stopped().await.unwrap_err().to_string();
    assert!(error.contains("still running"), "{error}");
    stop_all(nodes).await;
    recovery.check_stopped().await.unwrap();
}
