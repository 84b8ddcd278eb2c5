//! 0 is a node ID like any other, as in Kafka: a StatefulSet numbers its pods from 0.

use std::net::SocketAddr;
use std::path::Path;

use jangbu_server::{Config, Node};
use tempfile::tempdir;

use super::configs::{BROKER, described, set};
use super::forming::{start, start_together, started, stop_all, tells};
use super::harness::{Client, config};
use super::ports::free_addresses;
use super::replication::{create, leader, moving, produce, reassign, topic, until};

fn small(dir: &Path) -> Config {
    Config { memory: Some(64 << 20), ..config(dir) }
}

fn joins(dir: &Path, address: SocketAddr) -> Config {
    Config {
        join: Some(address.to_string()),
        peer_listen: "127.0.0.1:0".parse().ok(),
        ..small(dir)
    }
}

async fn move_to(node: &Node, brokers: &[i32]) {
    assert_eq!(reassign(node, "t", Some(brokers)).await, 0);
    until("the end of the reassignment", async || (moving(node).await == 0).then_some(())).await;
    leader(node, "t", 0, brokers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_zero_forms_a_cluster_admits_a_node_and_takes_over_a_partition() {
    let dirs = [(); 4].map(|()| tempdir().unwrap());
    let [a, b, c] = free_addresses();
    let listed = |node: u8| Config {
        node: Some(node.into()),
        cluster: Some(format!("0@{a},1@{b},2@{c}")),
        ..small(dirs[usize::from(node)].path())
    };
    let mut nodes = start_together([0, 1, 2].map(listed)).await;
    nodes.push(started(start(joins(dirs[3].path(), b))).await);
    tells(&nodes[0], &[0, 1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 3)).await, (0, 3));
    assert_eq!(produce(&nodes, "t", "first").await, 0);
    move_to(&nodes[0], &[3]).await;
    move_to(&nodes[0], &[0]).await;
    assert_eq!(produce(&nodes, "t", "second").await, 1);
    stop_all(nodes).await;

    let nodes = start_together([0, 1, 2].map(listed)).await;
    leader(&nodes[1], "t", 0, &[0]).await;
    assert_eq!(produce(&nodes, "t", "third").await, 2);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_node_zero_keeps_its_id_and_configs_and_can_be_joined() {
    let (first, second) = (tempdir().unwrap(), tempdir().unwrap());
    let node = started(start(Config { node: Some(0), ..small(first.path()) })).await;
    set(&mut Client::connect(&node).await, BROKER, "0", "log.retention.ms", "7000").await;
    node.shutdown().await;

    let [address] = free_addresses();
    let node = started(start(Config { peer_listen: Some(address), ..small(first.path()) })).await;
    let mut client = Client::connect(&node).await;
    assert_eq!(described(&mut client, BROKER, "0", "node.id").await, "0/4");
    assert_eq!(described(&mut client, BROKER, "0", "log.retention.ms").await, "7000/2");
    let joined = started(start(joins(second.path(), address))).await;
    tells(&joined, &[0, 1]).await;
    stop_all(vec![joined, node]).await;
}
