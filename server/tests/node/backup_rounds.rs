//! Backup rounds of three nodes over an in-memory store: what a point holds, and why there is none.

use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use jangbu_base::protocol::proto::metadata::State;
use jangbu_remote::catalog::{Catalog, Key};
use jangbu_remote::points;
use jangbu_remote::proto::Point;
use jangbu_remote::testing::{Fault, Memory, Op};
use jangbu_server::{Node, Settings};
use prost::Message;
use serde_json::Value;
use uuid::Uuid;

use super::forming::{Plan, stop_all};
use super::harness::{Client, http_get};
use super::replication::{create, leader, produce, topic, until};

/// After the first point, rounds run only on request.
async fn start(plan: &Plan, stores: [Option<&Memory>; 3]) -> Vec<Node> {
    let starting = (1..).zip(stores).map(|(node, store)| {
        let mut settings = Settings::default();
        settings.node = plan.config(node);
        settings.object_store.object_store = store.map(Memory::register);
        settings.object_store.backup_interval_ms = 3_600_000;
        tokio::spawn(Node::start_with_settings(settings, std::future::pending()))
    });
    join_all(starting).await.into_iter().map(|node| node.unwrap().unwrap().unwrap()).collect()
}

async fn try_back_up(node: &Node) -> Result<i64, String> {
    let config = jangbu_client::Config::for_brokers(&node.kafka_addr().to_string());
    let admin = jangbu_client::Client::connect(config).await.map_err(|e| e.to_string())?;
    admin.back_up(|_| ()).await.map(|point| point.time_ms).map_err(|error| error.to_string())
}

pub(crate) async fn back_up(node: &Node) -> i64 {
    until("a restore point", async || try_back_up(node).await.ok()).await
}

async fn status(node: &Node) -> Value {
    serde_json::from_str(&http_get(node, "/api/v1/cluster/backup").await.1).unwrap_or_default()
}

async fn reports(node: &Node, text: &str) {
    until(text, async || status(node).await["last_error"].as_str()?.contains(text).then_some(()))
        .await;
}

async fn create_with_record(nodes: &[Node], name: &str, replicas: i16) {
    const EXISTS: i16 = 36;
    let created = async || {
        [0, EXISTS].contains(&create(&nodes[0], topic(name, 1, replicas)).await.0).then_some(())
    };
    until("the topic", created).await;
    produce(nodes, name, "first").await;
}

/// Where partition 0 of a topic ends in the point in force at `time_ms`.
async fn end_at(memory: &Memory, time_ms: i64, name: &str) -> Option<i64> {
    let root = memory.view().store();
    let store = root.for_cluster(&root.clusters().await.unwrap()[0]);
    let id = points::find(&points::list(&store).await.unwrap(), Some(time_ms)).unwrap();
    let Point { metadata, manifest, .. } = points::load(&store, id).await.unwrap();
    let topic =
        State::decode(&metadata[..]).unwrap().topics.into_iter().find(|t| t.name == name)?;
    let key = Key { topic_id: Uuid::from_slice(&topic.id).unwrap(), partition: 0 };
    Some(Catalog::load_at(&store, manifest).await.unwrap().chain(key).unwrap().end)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_point_holds_what_was_acknowledged_despite_topic_churn_and_a_stopped_node() {
    let (plan, memory) = (Plan::new(), Memory::new());
    let mut nodes = start(&plan, [Some(&memory); 3]).await;
    until("the first point", async || status(&nodes[2]).await["newest_point_ms"].as_i64()).await;
    create_with_record(&nodes, "t", 3).await;
    let (mut taken, is_done) = (Vec::new(), AtomicBool::new(false));
    let churn = async {
        while !is_done.load(Ordering::Relaxed) {
            create_with_record(&nodes, "brief", 3).await;
            Client::connect(&nodes[0]).await.delete_topic("brief").await;
        }
    };
    let points = async {
        for node in nodes.iter().cycle().take(6) {
            taken.push((produce(&nodes, "t", "more").await + 1, back_up(node).await));
        }
        is_done.store(true, Ordering::Relaxed);
    };
    tokio::join!(churn, points);
    nodes.remove(0).shutdown().await;
    taken.push((produce(&nodes, "t", "last").await + 1, back_up(&nodes[1]).await));
    for (end, time_ms) in taken {
        assert_eq!(end_at(&memory, time_ms, "t").await, Some(end));
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_newest_point_is_known_after_a_restart_in_an_outage_and_an_emptied_store_is_refilled() {
    let (plan, memory) = (Plan::new(), Memory::new());
    let nodes = start(&plan, [Some(&memory); 3]).await;
    create_with_record(&nodes, "t", 3).await;
    let time_ms = back_up(&nodes[0]).await;
    memory.set_hook(|_, _| Fault::Fail);
    stop_all(nodes).await;

    let nodes = start(&plan, [Some(&memory); 3]).await;
    for node in &nodes {
        reports(node, "memory://").await;
        let newest =
            async || status(node).await["newest_point_ms"].as_i64().filter(|ms| *ms >= time_ms);
        until("the time of the newest point", newest).await;
    }
    let refusal = async || try_back_up(&nodes[1]).await.err().filter(|e| e.contains("memory://"));
    until("the store's error", refusal).await;

    memory.set_hook(|_, _| Fault::None);
    back_up(&nodes[2]).await;
    memory.set_hook(|op, _| if op == Op::Put { Fault::Fail } else { Fault::None });
    memory.names().iter().for_each(|name| memory.remove(name));
    memory.set_hook(|_, _| Fault::None);
    let end = produce(&nodes, "t", "second").await + 1;
    assert_eq!(end_at(&memory, back_up(&nodes[2]).await, "t").await, Some(end));
    let root = memory.store();
    let store = root.for_cluster(&root.clusters().await.unwrap()[0]);
    for extent in Catalog::load(&store).await.unwrap().chains().values().flat_map(|c| &c.extents) {
        store.size(&jangbu_remote::names::of(extent)).await.unwrap();
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_uploaded_while_a_node_has_another_store_or_none() {
    let (shared, other) = (Memory::new(), Memory::new());
    for (third, text) in [(Some(&other), "must share one"), (None, "node 3 has no object store")] {
        let plan = Plan::new();
        let nodes = start(&plan, [Some(&shared), Some(&shared), third]).await;
        create_with_record(&nodes, "t", 3).await;
        until(text, async || try_back_up(&nodes[1]).await.err().filter(|e| e.contains(text))).await;
        reports(&nodes[1], text).await;
        assert!(!other.names().iter().any(|name| name.contains("/data/")));
        stop_all(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offline_partition_is_named() {
    let (plan, memory) = (Plan::new(), Memory::new());
    let mut nodes = start(&plan, [Some(&memory); 3]).await;
    back_up(&nodes[0]).await;
    create_with_record(&nodes, "lone", 1).await;
    let holder = leader(&nodes[0], "lone", 0, &[1, 2, 3]).await;
    nodes.remove(usize::try_from(holder - 1).unwrap()).shutdown().await;
    tokio::select! {
        time_ms = back_up(&nodes[0]) => panic!("the point at {time_ms} lacks a partition"),
        () = reports(&nodes[1], "partition lone-0: it has no leader") => {}
    }
    stop_all(nodes).await;
}
