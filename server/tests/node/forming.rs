//! Nodes form a cluster, come back to it and join it, whatever the order they are started in; and what keeps them from
//! it is said. All nodes run in this process and reach each other over loopback.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::{Engine, Options, PartitionId, RetentionClass};
use jangbu_server::{Config, Node};
use kafka_protocol::messages::MetadataRequest;
use tempfile::{TempDir, tempdir};
use tokio::task::JoinHandle;

use super::configs::{TOPIC, described, set};
use super::harness::{Client, config, config_with, http_get_at, start_node};
use super::ports::free_addresses;
use super::replication::until;
use super::restart::ready;

/// Longer than anything here takes on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// What it takes to start the nodes of a list, again and again.
pub(crate) struct Plan {
    list: String,
    dirs: Vec<TempDir>,
    http: Vec<SocketAddr>,
}

impl Plan {
    /// Of three nodes.
    pub(crate) fn new() -> Self {
        let [a, b, c, x, y, z] = free_addresses();
        Self {
            list: format!("1@{a},2@{b},3@{c}"),
            dirs: [(); 3].map(|()| tempdir().unwrap()).into(),
            http: vec![x, y, z],
        }
    }

    pub(crate) fn dir(&self, node: usize) -> &Path {
        self.dirs[node - 1].path()
    }

    /// Gives a node an empty data directory, and returns the old one.
    pub(crate) fn replace_disk(&mut self, node: usize) -> TempDir {
        std::mem::replace(&mut self.dirs[node - 1], tempdir().unwrap())
    }

    pub(crate) fn config(&self, node: usize) -> Config {
        self.config_with(node, Config::default())
    }

    pub(crate) fn config_with(&self, node: usize, settings: Config) -> Config {
        Config {
            node: i32::try_from(node).ok(),
            cluster: Some(self.list.clone()),
            http: self.http[node - 1],
            memory: Some(64 << 20),
            ..config_with(self.dirs[node - 1].path(), settings)
        }
    }

    pub(crate) fn start(&self, node: usize) -> Start {
        start(self.config(node))
    }

    /// Starts all nodes and waits until they serve.
    pub(crate) async fn start_all(&self, order: [usize; 3]) -> Vec<Node> {
        start_together(order.map(|node| self.config(node))).await
    }

    /// Waits until a node that is starting says this about what it waits for.
    pub(crate) async fn waits_for(&self, node: usize, what: &str) {
        let mut said = String::new();
        let asking = async {
            while !said.contains(what) {
                if let Some((_, body)) = http_get_at(self.http[node - 1], "/readyz").await {
                    said = body;
                }
                tokio::task::yield_now().await;
            }
        };
        let asked = tokio::time::timeout(PATIENCE, asking).await;
        assert!(asked.is_ok(), "node {node} says {said:?} instead of {what:?}");
    }
}

pub(crate) type Start = JoinHandle<Result<Node, jangbu_server::Error>>;

pub(crate) fn start(config: Config) -> Start {
    tokio::spawn(start_node(config))
}

pub(crate) async fn started(starting: Start) -> Node {
    let started = tokio::time::timeout(PATIENCE, starting).await.expect("a start in time");
    started.unwrap().unwrap()
}

/// Starts nodes that wait for each other, and returns them in the order of their ids.
pub(crate) async fn start_together<const N: usize>(configs: [Config; N]) -> Vec<Node> {
    let mut nodes = Vec::new();
    for starting in configs.map(start) {
        nodes.push(started(starting).await);
    }
    nodes.sort_by_key(Node::id);
    nodes
}

pub(crate) async fn stop_all(nodes: Vec<Node>) {
    let stopping = nodes.into_iter().map(|node| tokio::spawn(node.shutdown()));
    for stopped in stopping.collect::<Vec<_>>() {
        stopped.await.unwrap();
    }
}

/// The cluster id and the brokers that a node tells.
async fn told(node: &Node) -> (String, Vec<i32>) {
    let mut client = Client::connect(node).await;
    let response = client.ask(&MetadataRequest::default().with_topics(Some(Vec::new())), 12).await;
    let mut brokers: Vec<i32> = response.brokers.iter().map(|broker| broker.node_id.0).collect();
    brokers.sort_unstable();
    (response.cluster_id.unwrap().to_string(), brokers)
}

/// Waits until a node tells these brokers, and returns the cluster's id.
pub(crate) async fn tells(node: &Node, brokers: &[i32]) -> String {
    let asking = async {
        loop {
            let (cluster_id, told) = told(node).await;
            if told == brokers {
                return cluster_id;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, asking).await.expect("the brokers are told in time")
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_form_one_cluster_in_any_order_and_find_each_other_again() {
    let plan = Plan::new();
    let nodes = plan.start_all([3, 2, 1]).await;
    let cluster_id = tells(&nodes[0], &[1, 2, 3]).await;
    for node in &nodes {
        assert_eq!(tells(node, &[1, 2, 3]).await, cluster_id);
    }
    stop_all(nodes).await;

    let nodes = plan.start_all([2, 1, 3]).await;
    for node in &nodes {
        assert_eq!(tells(node, &[1, 2, 3]).await, cluster_id);
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_says_whom_it_waits_for_and_two_of_three_serve_later() {
    let plan = Plan::new();
    let (first, second) = (plan.start(1), plan.start(2));
    plan.waits_for(1, "waiting for node 3 (127.0.0.1:").await;
    plan.waits_for(2, "waiting for node 3 (127.0.0.1:").await;
    let third = started(plan.start(3)).await;
    let nodes = vec![started(first).await, started(second).await, third];
    tells(&nodes[0], &[1, 2, 3]).await;
    stop_all(nodes).await;

    let first = plan.start(1);
    plan.waits_for(1, "waiting for nodes 2 (").await;
    let second = started(plan.start(2)).await;
    let first = started(first).await;
    tells(&first, &[1, 2]).await;
    ready(&second).await;
    stop_all(vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_is_taken_by_every_node() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    for (node, topic) in nodes.iter().zip(["a", "b", "c"]) {
        let mut client = Client::connect(node).await;
        client.create_topic(topic, 1).await;
        let response = client.ask(&MetadataRequest::default().with_topics(None), 12).await;
        let names: Vec<_> = response.topics.iter().filter_map(|t| t.name.as_ref()).collect();
        assert!(names.iter().any(|name| name.as_str() == topic), "it reads what it wrote");
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fourth_node_joins_gets_an_id_and_keeps_it() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    let cluster_id = tells(&nodes[0], &[1, 2, 3]).await;
    let dir = tempdir().unwrap();
    let address = plan.list.rsplit_once('@').unwrap().1;
    let joins = |dir: &Path| Config {
        join: Some(address.to_owned()),
        peer_listen: "127.0.0.1:0".parse().ok(),
        memory: Some(64 << 20),
        ..config(dir)
    };
    let fourth = started(start(joins(dir.path()))).await;
    assert_eq!(fourth.id(), 4);
    for node in nodes.iter().chain([&fourth]) {
        assert_eq!(tells(node, &[1, 2, 3, 4]).await, cluster_id);
    }
    fourth.shutdown().await;

    let again = Config { join: None, ..joins(dir.path()) };
    let fourth = started(start(again)).await;
    assert_eq!(fourth.id(), 4, "its directory says who it is");
    assert_eq!(tells(&fourth, &[1, 2, 3, 4]).await, cluster_id);
    fourth.shutdown().await;
    let alone = start_node(config(dir.path())).await.unwrap_err().to_string();
    assert!(alone.contains("belongs to node 4 of a cluster"), "{alone}");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn different_lists_form_no_cluster_and_both_sides_say_so() {
    let plan = Plan::new();
    let first = plan.start(1);
    let short: Vec<_> = plan.list.split(',').take(2).collect();
    let [other] = free_addresses();
    let list = format!("{},4@{other}", short.join(","));
    let second = start(Config { cluster: Some(list), ..plan.config(2) });
    plan.waits_for(1, "with a different --cluster").await;
    plan.waits_for(2, "with a different --cluster").await;
    assert!(!first.is_finished() && !second.is_finished());
    first.abort();
    second.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_one_takes_nodes_in_and_becomes_part_of_no_other() {
    let [address] = free_addresses();
    let (first, second) = (tempdir().unwrap(), tempdir().unwrap());
    let listens = || Config { peer_listen: Some(address), ..config(first.path()) };
    let alone = started(start(listens())).await;
    let join = Some(address.to_string());
    let peer_listen = "127.0.0.1:0".parse().ok();
    let joins = Config { join, peer_listen, ..config(second.path()) };
    let joined = started(start(joins.clone())).await;
    assert_eq!((alone.id(), joined.id()), (1, 2));
    tells(&alone, &[1, 2]).await;
    stop_all(vec![joined, alone]).await;

    let dir = tempdir().unwrap();
    started(start(config(dir.path()))).await.shutdown().await;
    let refused = start_node(Config { data: dir.path().to_owned(), ..joins }).await.unwrap_err();
    assert!(refused.to_string().contains("belongs to a single-node cluster"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_stopped_while_it_waits() {
    let plan = Plan::new();
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let starting = Node::start(plan.config(1), async { drop(stopped.await) });
    let starting = tokio::spawn(starting);
    plan.waits_for(1, "waiting for nodes 2 (").await;
    stop.send(()).unwrap();
    assert!(starting.await.unwrap().unwrap().is_none());
    let nodes = plan.start_all([1, 2, 3]).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_metadata_log_is_purged_and_nodes_behind_it_catch_up_from_a_snapshot() {
    const CHANGES: u64 = 800;
    let plan = Plan::new();
    let eager = |node| start(Config { retention_check_ms: 20, ..plan.config(node) });
    let [one, two, three] = [1, 2, 3].map(eager);
    let mut nodes = vec![started(one).await, started(two).await];
    let absent = started(three).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    let mut client = Client::connect(&nodes[0]).await;
    client.create_topic("t", 1).await;
    absent.shutdown().await;
    for change in 1..=CHANGES {
        set(&mut client, TOPIC, "t", "retention.bytes", &change.to_string()).await;
    }
    let dir = tempdir().unwrap();
    let joins = Config {
        join: Some(plan.list[2..].split_once(',').unwrap().0.to_owned()),
        peer_listen: "127.0.0.1:0".parse().ok(),
        memory: Some(64 << 20),
        ..config(dir.path())
    };
    nodes.extend([started(eager(3)).await, started(start(joins)).await]);
    let has_last_change = async |node: &Node| {
        let mut client = Client::connect(node).await;
        until("the last change", async || {
            let shown = described(&mut client, TOPIC, "t", "retention.bytes").await;
            (shown == format!("{CHANGES}/1")).then_some(())
        })
        .await;
    };
    for node in &nodes {
        tells(node, &[1, 2, 3, 4]).await;
        has_last_change(node).await;
    }
    stop_all(nodes).await;

    // The node that joined never purges by itself, so its log begins at the snapshot that it received.
    for data in [plan.dir(1), plan.dir(2), plan.dir(3), dir.path()] {
        let engine = Engine::open(data, Options::default(), Arc::new(|_| ())).unwrap();
        let log = engine.log(PartitionId(0), RetentionClass::from_retention_ms(-1)).unwrap();
        assert!(log.state().purged.is_some(), "{}", data.display());
    }
    let nodes = plan.start_all([3, 1, 2]).await;
    for node in &nodes {
        has_last_change(node).await;
    }
    stop_all(nodes).await;
}
