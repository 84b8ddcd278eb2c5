//! Backup rounds of three nodes over an in-memory store: what a point holds, and why there is none.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_base::protocol::proto::metadata::State;
use jangbu_remote::catalog::{Catalog, Key};
use jangbu_remote::points;
use jangbu_remote::proto::Point;
use jangbu_remote::testing::{Fault, Memory, Op};
use jangbu_server::Node;
use jangbu_server::restore::{Request, Restore};
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use prost::Message;
use serde_json::Value;
use uuid::Uuid;

use super::forming::{Plan, stop_all};
use super::harness::{Client, http_get, start_node};
use super::metrics::whole_samples;
use super::replication::{create, leader, produce, topic, until};

const EXISTS: i16 = 36;

/// After the first point, rounds run only on request.
async fn start(plan: &Plan, stores: [Option<&Memory>; 3]) -> Vec<Node> {
    join_all((1..).zip(stores).map(|(node, store)| launch(plan, node, store))).await
}

async fn launch(plan: &Plan, node: usize, store: Option<&Memory>) -> Node {
    let mut settings = plan.config(node);
    settings.object_store = store.map(Memory::register);
    settings.backup_interval_ms = 3_600_000;
    tokio::spawn(start_node(settings)).await.unwrap().unwrap()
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
async fn nothing_is_uploaded_unless_most_nodes_share_a_store() {
    let (plan, stores) = (Plan::new(), [Memory::new(), Memory::new(), Memory::new()]);
    let nodes = start(&plan, stores.each_ref().map(Some)).await;
    create_with_record(&nodes, "t", 3).await;
    let text = "must share one";
    until(text, async || try_back_up(&nodes[1]).await.err().filter(|e| e.contains(text))).await;
    reports(&nodes[1], text).await;
    assert!(!stores.iter().flat_map(Memory::names).any(|name| name.contains(".pack")));
    stop_all(nodes).await;
}

async fn controller(node: &Node) -> usize {
    until("a controller", async || {
        let cluster: Value =
            serde_json::from_str(&http_get(node, "/api/v1/cluster").await.1).ok()?;
        usize::try_from(cluster["controller_id"].as_u64()? - 1).ok()
    })
    .await
}

/// Creates a topic with a record, whose only replica is on `node`.
async fn create_on(nodes: &[Node], name: &str, node: &Node) {
    let placed = CreatableReplicaAssignment::default().with_broker_ids(vec![node.id().into()]);
    let new = topic(name, -1, -1).with_assignments(vec![placed]);
    let created = async || [0, EXISTS].contains(&create(node, new.clone()).await.0).then_some(());
    until("the topic", created).await;
    produce(nodes, name, "first").await;
}

/// Points go on while `cut_off` leads no partition, and the uploads of `other` even when it does.
async fn assert_others_go_on(nodes: &[Node], memory: &Memory, cut_off: &Node, other: &Node) {
    create_on(nodes, "t", other).await;
    assert_eq!(end_at(memory, back_up(other).await, "t").await, Some(1));
    create_on(nodes, "stuck", cut_off).await;
    let end = produce(nodes, "t", "second").await + 1;
    let text = format!("partition stuck-0: node {}", cut_off.id());
    until(&text, async || try_back_up(other).await.err().filter(|e| e.contains(&text))).await;
    let root = memory.store();
    let catalog = Catalog::load(&root.for_cluster(&root.clusters().await.unwrap()[0])).await;
    assert!(catalog.unwrap().chains().values().any(|chain| chain.end == end));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_store_holds_up_only_its_own_partitions() {
    let (plan, memory) = (Plan::new(), Memory::new());
    let nodes = start(&plan, [None, Some(&memory), Some(&memory)]).await;
    assert_others_go_on(&nodes, &memory, &nodes[0], &nodes[1]).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_that_loses_the_store_hands_over_and_is_named() {
    let (plan, memory) = (Plan::new(), Memory::new());
    let views = [memory.view(), memory.view(), memory.view()];
    let nodes = start(&plan, views.each_ref().map(Some)).await;
    back_up(&nodes[0]).await;
    let at = controller(&nodes[0]).await;
    let (cut_off, other) = (&nodes[at], &nodes[(at + 1) % 3]);
    views[at].set_hook(|_, _| Fault::Fail);
    back_up(other).await;
    reports(cut_off, &format!("node {}: the object store is unavailable", cut_off.id())).await;
    assert_others_go_on(&nodes, &memory, cut_off, other).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collector_error_is_shown_but_is_no_failed_backup() {
    let (plan, memory) = (Plan::new(), Memory::new());
    // Only the collector lists the data once there is a manifest.
    let objects = memory.view();
    memory.set_hook(move |op, path| {
        let has_begun = || objects.names().iter().any(|name| name.contains("/manifests/"));
        if op == Op::List && path.ends_with("/data") && has_begun() {
            Fault::Fail
        } else {
            Fault::None
        }
    });
    let nodes = start(&plan, [Some(&memory); 3]).await;
    until("the collector's error", async || {
        back_up(&nodes[0]).await;
        status(&nodes[0]).await["last_error"].as_str()?.contains("cannot delete").then_some(())
    })
    .await;
    assert_eq!(whole_samples(&nodes[0]).await["jangbu_backup_failing"], 0);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn points_go_on_without_an_offline_partition_and_say_so() {
    let (plan, memory) = (Plan::new(), Memory::new());
    let mut nodes = start(&plan, [Some(&memory); 3]).await;
    create_with_record(&nodes, "lone", 1).await;
    create_with_record(&nodes, "safe", 3).await;
    let complete_ms = back_up(&nodes[0]).await;
    produce(&nodes, "lone", "second").await;
    let holder = leader(&nodes[0], "lone", 0, &[1, 2, 3]).await;
    nodes.remove(usize::try_from(holder - 1).unwrap()).shutdown().await;
    produce(&nodes, "safe", "second").await;
    let lacking = "the end of lone-0 from offset 1";
    until("an incomplete point", async || {
        try_back_up(&nodes[0]).await.unwrap_err().contains(lacking).then_some(())
    })
    .await;
    reports(&nodes[1], lacking).await;
    assert_eq!(status(&nodes[1]).await["newest_point_ms"], complete_ms);
    assert_eq!(end_at(&memory, i64::MAX, "safe").await, Some(2));

    let config = jangbu_client::Config::for_brokers(&nodes[0].kafka_addr().to_string());
    let admin = jangbu_client::Client::connect(config).await.unwrap();
    let points = admin.restore_points().await.unwrap();
    assert!(points.iter().all(|it| (it.is_complete, it.is_restorable)
        == (it.time_ms <= complete_ms, it.time_ms <= complete_ms)));
    let restore_topic =
        async |name| admin.restore_topic(name, "copy", None, Duration::ZERO, |_| ()).await;
    let refusal = restore_topic("lone").await.unwrap_err().to_string();
    assert!(refusal.contains(lacking) && refusal.contains("last complete point"), "{refusal}");
    let dir = tempfile::tempdir().unwrap();
    let request = Request::new(crate::harness::config(dir.path()), crate::restore::store(&memory));
    assert!(Restore::prepare(request.clone()).await.unwrap_err().to_string().contains(lacking));
    assert_eq!(Restore::prepare_with_gaps(request, &|_, _| {}).await.unwrap().gaps(), [lacking]);

    nodes.push(launch(&plan, usize::try_from(holder).unwrap(), Some(&memory)).await);
    let time_ms = back_up(&nodes[0]).await;
    assert_eq!(end_at(&memory, time_ms, "lone").await, Some(2));
    assert!(admin.restore_points().await.unwrap().last().unwrap().is_complete);
    stop_all(nodes).await;
}
