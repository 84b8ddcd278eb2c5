//! A cluster that runs on copies of its data directories writes no backup, unless they replaced the originals one at a time.

use futures_util::future::join_all;
use jangbu_client::{Client, ClusterHealth};
use jangbu_remote::testing::Memory;
use jangbu_server::Node;

use crate::backup_rounds::back_up;
use crate::forming::{Plan, stop_all};
use crate::harness::{http_get, start_node};
use crate::replication::until;

async fn launch(plan: &Plan, node: usize, store: Option<&Memory>) -> Node {
    let mut settings = plan.config(node);
    settings.object_store = store.map(Memory::register);
    settings.backup_interval_ms = 3_600_000;
    let node = tokio::spawn(start_node(settings)).await.unwrap().unwrap();
    until("readiness", async || http_get(&node, "/readyz").await.0.contains("200").then_some(()))
        .await;
    node
}

async fn start(plan: &Plan, store: Option<&Memory>) -> Vec<Node> {
    join_all((1..=3).map(|node| launch(plan, node, store))).await
}

/// Gives a stopped node a copy of its directory.
fn copy(plan: &mut Plan, node: usize) {
    let original = plan.replace_disk(node);
    let mut cp = std::process::Command::new("cp");
    assert!(cp.arg("-aT").args([original.path(), plan.dir(node)]).status().unwrap().success());
}

fn client_config(node: &Node) -> jangbu_client::Config {
    jangbu_client::Config::for_brokers(&node.kafka_addr().to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_that_are_copied_one_at_a_time_fence_nothing() {
    let mut plan = Plan::new();
    // Without a store, no round can adopt them.
    let mut nodes = start(&plan, None).await;
    for node in 1..=3 {
        nodes.remove(0).shutdown().await;
        copy(&mut plan, node);
        nodes.push(launch(&plan, node, None).await);
    }
    stop_all(nodes).await;
    let objects = Memory::new();
    let nodes = start(&plan, Some(&objects)).await;
    assert!(back_up(&nodes[0]).await > 0);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_of_copies_leaves_the_store_alone_until_it_takes_over() {
    let (mut plan, objects) = (Plan::new(), Memory::new());
    let nodes = start(&plan, Some(&objects)).await;
    back_up(&nodes[0]).await;
    stop_all(nodes).await;
    let before = objects.names();
    (1..=2).for_each(|node| copy(&mut plan, node));
    for takes_over in [false, true] {
        let nodes = start(&plan, Some(&objects)).await;
        let config = client_config(&nodes[0]);
        until("the fence", async || {
            ClusterHealth::fetch(&config).await.ok()?.backup().ok()?.filter(|it| it.is_fenced)
        })
        .await;
        let admin = Client::connect(config).await.unwrap();
        let refusal = admin.back_up(|_| ()).await.unwrap_err().to_string();
        assert!(refusal.contains("backup take-over"), "{refusal}");
        assert_eq!(objects.names(), before);
        if takes_over {
            admin.take_over_backup(|_| ()).await.unwrap();
        }
        stop_all(nodes).await;
    }
    let nodes = start(&plan, Some(&objects)).await;
    back_up(&nodes[0]).await;
    stop_all(nodes).await;
}
