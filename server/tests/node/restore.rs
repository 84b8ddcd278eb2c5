//! Offline restore: what clients that outlive the original see, and what interruptions and mistakes leave behind.
//!
//! The consistency of every point under faults is tested in the cluster simulation.

use jangbu_remote::testing::{Fault, Memory, Op};
use jangbu_server::restore::{Error, Request, Restore};
use jangbu_server::{Config, Node, ObjectStoreConfig, Settings};
use kafka_protocol::records::Compression;
use tempfile::{TempDir, tempdir};

use crate::configs::{SET, TOPIC, edit};
use crate::forming::{Plan, stop_all};
use crate::groups;
use crate::harness::{Client, NO_SEQUENCE, Sequence, batch, config, start, timed_batch};
use crate::replication::until;
use crate::retention::{create_with, earliest};
use crate::schema_registry::{Api, ints};
use crate::transaction_client::{Producer, Protocol, committed, leader_node, settled};

const PRODUCER_FENCED: i16 = 90;

fn store(objects: &Memory) -> ObjectStoreConfig {
    let mut store = ObjectStoreConfig::default();
    (store.object_store, store.backup_interval_ms) = (Some(objects.register()), 150);
    store
}

/// A node with the topic `t`.
async fn original(objects: &Memory) -> (TempDir, Vec<Node>) {
    let (dir, mut settings) = (tempdir().unwrap(), Settings::default());
    (settings.node, settings.object_store) = (config(dir.path()), store(objects));
    let node = Node::start_with_settings(settings, std::future::pending()).await.unwrap().unwrap();
    Client::connect(&node).await.create_topic("t", 1).await;
    (dir, vec![node])
}

/// Waits for a point whose cut begins after the call.
async fn back_up(objects: &Memory) {
    let count = || objects.names().iter().filter(|name| name.contains("/points/")).count();
    let wanted = count() + 2;
    until("a restore point", async || (count() >= wanted).then_some(())).await;
}

async fn restore(request: &Request) -> Result<(), Error> {
    Restore::prepare(request.clone()).await?.run().await
}

async fn produce(nodes: &[Node], topic: &str, batch: bytes::Bytes) {
    let attempt = async || {
        let mut client = Client::connect(leader_node(nodes, topic, 0).await).await;
        client.produce(topic, 0, batch.clone()).await.error_code
    };
    assert_eq!(settled("a produce", attempt).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_are_ahead_of_the_point_cannot_corrupt_the_restored_cluster() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let (_original, nodes) = original(&objects).await;
    let idempotent = |value, first| batch(&[value], Sequence { producer_id: 77_777, first });
    produce(&nodes, "t", idempotent("before", 0)).await;
    groups::coordinator(&nodes[0], "g").await;
    assert_eq!(groups::commit(&nodes[0], "g", "", -1, 1).await, 0);
    let kept_id = Api::of(&nodes[0]).register("kept", ints("a")).await;
    let mut survivor = Producer::init(&nodes, "x", Protocol::V2).await;
    survivor.send(&nodes, "t", 0, "open").await;
    back_up(&objects).await;
    let backup = objects.fork();
    survivor.commit(&nodes).await;
    let lost_id = Api::of(&nodes[0]).register("lost", ints("b")).await;
    stop_all(nodes).await;

    backup.set_hook(|op, name| {
        assert!(matches!(op, Op::Get | Op::List), "{op:?} {name}");
        Fault::None
    });
    restore(&Request::new(config(dir.path()), store(&backup))).await.unwrap();
    let nodes = vec![start(dir.path()).await];
    let ending = async || survivor.try_end(&nodes, true).await;
    assert_eq!(settled("EndTxn", ending).await, PRODUCER_FENCED);
    produce(&nodes, "t", idempotent("after", 5)).await;
    let mut successor = Producer::init(&nodes, "x", Protocol::V2).await;
    successor.send(&nodes, "t", 0, "new").await;
    successor.commit(&nodes).await;
    assert_eq!(committed(&nodes, "t", 0).await, ["before", "after", "new"]);
    assert_eq!(groups::committed(&nodes[0], "g").await.0, 1);
    assert_eq!(Api::of(&nodes[0]).register("kept", ints("a")).await, kept_id);
    assert!(Api::of(&nodes[0]).register("new", ints("c")).await > lost_id);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_met_damage_is_not_served_and_resumes_at_the_same_point() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let (_original, nodes) = original(&objects).await;
    produce(&nodes, "t", batch(&["one"], NO_SEQUENCE)).await;
    back_up(&objects).await;
    let damaged = objects.fork();
    let data: Vec<_> = damaged.names().into_iter().filter(|name| name.contains("/data/")).collect();
    for name in &data {
        damaged.write(name, damaged.read(name).unwrap().iter().map(|byte| !byte).collect());
    }
    let request = Request::new(config(dir.path()), store(&damaged));
    let error = restore(&request).await.unwrap_err().to_string();
    assert!(data.iter().any(|name| error.contains(name)), "{error}");
    let error = Node::start(config(dir.path())).await.unwrap_err().to_string();
    assert!(error.contains("unfinished"), "{error}");

    produce(&nodes, "t", batch(&["two"], NO_SEQUENCE)).await;
    back_up(&objects).await;
    stop_all(nodes).await;
    let request = Request { from: store(&objects), ..request };
    let error = restore(&Request { to_ms: Some(1), ..request.clone() }).await.unwrap_err();
    assert!(error.to_string().contains("other arguments"), "{error}");
    restore(&request).await.unwrap();
    assert!(matches!(restore(&request).await, Err(Error::NotEmpty(_))));
    let nodes = vec![start(dir.path()).await];
    assert_eq!(committed(&nodes, "t", 0).await, ["one"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_makes_one_cluster_and_fits_no_other_arguments() {
    let (objects, cluster) = (Memory::new(), Plan::new());
    let (_original, nodes) = original(&objects).await;
    produce(&nodes, "t", batch(&["one"], NO_SEQUENCE)).await;
    back_up(&objects).await;
    stop_all(nodes).await;
    let first = Restore::prepare(Request::new(cluster.config(1), store(&objects))).await.unwrap();
    let request = |node, objects: &Memory| Request {
        plan: Some(first.summary.plan.clone()),
        ..Request::new(cluster.config(node), store(objects))
    };
    let other = Request { racks: [(1, "east".to_owned())].into(), ..request(2, &objects) };
    assert!(restore(&other).await.unwrap_err().to_string().contains("does not match"));
    let (used, manifest) = (objects.fork(), jangbu_remote::names::manifest(1));
    used.write(&format!("{}/{manifest}", first.summary.cluster_id), "any".into());
    assert!(restore(&request(2, &used)).await.unwrap_err().to_string().contains("already run"));

    for node in 1..=3 {
        restore(&request(node, &objects)).await.unwrap();
    }
    let nodes = cluster.start_all([1, 2, 3]).await;
    assert_eq!(committed(&nodes, "t", 0).await, ["one"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_records_stay_until_the_retention_of_their_topic_is_changed() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let (_original, nodes) = original(&objects).await;
    back_up(&objects).await;
    stop_all(nodes).await;
    restore(&Request::new(config(dir.path()), store(&objects))).await.unwrap();
    let config = Config { retention_check_ms: 200, ..config(dir.path()) };
    let nodes = vec![Node::start(config).await.unwrap()];
    let mut client = Client::connect(&nodes[0]).await;
    let old = timed_batch(&[(1000, "old")], NO_SEQUENCE, Compression::None);
    produce(&nodes, "t", old.clone()).await;
    // A whole pass of retention ends before the last of these has expired.
    for name in ["u", "v", "w"] {
        create_with(&mut client, name, &[]).await;
        produce(&nodes, name, old.clone()).await;
        until("expiry", async || (earliest(&mut client, name).await > 0).then_some(())).await;
    }
    assert_eq!(earliest(&mut client, "t").await, 0);
    assert_eq!(edit(&mut client, TOPIC, "t", &[("retention.ms", SET, "60000")]).await.0, 0);
    until("expiry", async || (earliest(&mut client, "t").await > 0).then_some(())).await;
    stop_all(nodes).await;
}
