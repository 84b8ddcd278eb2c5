//! Nodes that restart with new peer addresses find each other and keep their records.
//!
//! These tests follow "Changing a peer address" in `docs/guides/cluster.md`.

use std::net::SocketAddr;

use jangbu_server::{Config, Node};
use kafka_protocol::messages::DescribeQuorumRequest;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use tempfile::tempdir;

use super::forming::{Plan, start, start_together, started, stop_all, tells};
use super::harness::{Client, config, topic_name};
use super::ports::free_addresses;
use super::replication::{create, produce, topic, until};

fn list([a, b, c]: [SocketAddr; 3]) -> Option<String> {
    Some(format!("1@{a},2@{b},3@{c}"))
}

/// Waits until the metadata has these peer addresses and every voter has all of it. Returns the controller.
async fn registered(node: &Node, addresses: [SocketAddr; 3]) -> i32 {
    let topic = TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    until("the new addresses in the metadata", async || {
        let response = Client::connect(node).await.ask(&request, 2).await;
        let quorum = response.topics.first()?.partitions.first()?;
        let ports = response.nodes.iter().flat_map(|node| &node.listeners).map(|at| at.port);
        let level =
            quorum.current_voters.iter().filter(|v| v.log_end_offset == quorum.high_watermark);
        let is_done = ports.eq(addresses.map(|address| address.port())) && level.count() == 3;
        is_done.then_some(quorum.leader_id.0)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_controller_and_then_all_nodes_move() {
    let plan = Plan::new();
    let first = free_addresses();
    let listed = |node, addresses| Config { cluster: list(addresses), ..plan.config(node) };
    let mut nodes = start_together([1, 2, 3].map(|node| listed(node, first))).await;
    let controller = usize::try_from(registered(&nodes[0], first).await).unwrap();
    assert_eq!(create(&nodes[0], topic("t", 1, 3)).await, (0, 3));
    assert_eq!(produce(&nodes, "t", "first").await, 0);

    // The others keep running with the old list.
    let mut moved = first;
    [moved[controller - 1]] = free_addresses();
    nodes.remove(controller - 1).shutdown().await;
    nodes.push(started(start(listed(controller, moved))).await);
    registered(&nodes[0], moved).await;
    assert_eq!(produce(&nodes, "t", "one moved").await, 1);
    stop_all(nodes).await;

    let all_new = free_addresses();
    let nodes = start_together([1, 2, 3].map(|node| listed(node, all_new))).await;
    registered(&nodes[0], all_new).await;
    assert_eq!(produce(&nodes, "t", "all moved").await, 2);
    stop_all(nodes).await;

    // Nodes 1 and 2 swap addresses, and every list is out of date.
    let swapped = [all_new[1], all_new[0], all_new[2]];
    let flagged = |node: usize| Config {
        peer_listen: Some(swapped[node - 1]),
        peer_advertise: Some(swapped[node - 1].to_string()),
        ..listed(node, all_new)
    };
    let nodes = start_together([1, 2, 3].map(flagged)).await;
    registered(&nodes[0], swapped).await;
    assert_eq!(produce(&nodes, "t", "swapped").await, 3);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_joined_find_each_other_through_the_join_address() {
    let dirs = [(); 3].map(|()| tempdir().unwrap());
    let at = |node: usize, addresses: [SocketAddr; 3]| Config {
        peer_listen: Some(addresses[node]),
        join: (node > 0).then(|| addresses[0].to_string()),
        memory: Some(64 << 20),
        ..config(dirs[node].path())
    };
    let first = free_addresses();
    let mut nodes = Vec::new();
    for node in 0..3 {
        nodes.push(started(start(at(node, first))).await);
    }
    registered(&nodes[0], first).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 3)).await, (0, 3));
    assert_eq!(produce(&nodes, "t", "first").await, 0);
    stop_all(nodes).await;

    let all_new = free_addresses();
    let nodes = start_together([0, 1, 2].map(|node| at(node, all_new))).await;
    registered(&nodes[0], all_new).await;
    tells(&nodes[2], &[1, 2, 3]).await;
    assert_eq!(produce(&nodes, "t", "all moved").await, 1);
    stop_all(nodes).await;
}
