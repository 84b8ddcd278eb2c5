//! Offline restore: what clients that outlive the original see, and what interruptions and mistakes leave behind.
//!
//! The consistency of every point under faults is tested in the cluster simulation.

use jangbu_base::protocol::proto::metadata::State;
use jangbu_base::protocol::version;
use jangbu_remote::points;
use jangbu_remote::testing::{Fault, Memory, Op};
use jangbu_server::restore::{Error, Request, Restore};
use jangbu_server::{Config, Node};
use kafka_protocol::records::Compression;
use prost::Message;
use tempfile::{TempDir, tempdir};

use crate::configs::{SET, TOPIC, described, edit, set};
use crate::forming::{Plan, Start, started, stop_all};
use crate::harness::{
    Client, NO_SEQUENCE, Sequence, batch, config, config_with, security, start, start_node,
    start_with, timed_batch,
};
use crate::rejoin::{in_sync, place};
use crate::replication::until;
use crate::retention::{create_with, earliest};
use crate::sasl_client::{login, set_password};
use crate::schema_registry::{Api, ints};
use crate::transaction_client::{Producer, Protocol, consume, leader_node, settled};
use crate::{acls, groups, quotas};

const PRODUCER_FENCED: i16 = 90;
const GROUP: i8 = 32;
/// A log that may have lost its end continues at or above this offset.
pub(crate) const GAP_END_MIN: i64 = 1 << 38;

pub(crate) fn store(objects: &Memory) -> Config {
    backed_up(Config::default(), objects)
}

pub(crate) fn backed_up(node: Config, objects: &Memory) -> Config {
    Config { object_store: Some(objects.register()), backup_interval_ms: 150, ..node }
}

fn launch(settings: Config) -> Start {
    tokio::spawn(start_node(settings))
}

async fn launch_three(settings: impl Fn(usize) -> Config) -> Vec<Node> {
    futures_util::future::join_all([1, 2, 3].map(settings).map(launch).map(started)).await
}

/// A node with the topic `t`.
pub(crate) async fn original(objects: &Memory) -> (TempDir, Vec<Node>) {
    let dir = tempdir().unwrap();
    let node = started(launch(backed_up(config(dir.path()), objects))).await;
    Client::connect(&node).await.create_topic("t", 1).await;
    (dir, vec![node])
}

/// Waits for a point whose cut begins after the call.
pub(crate) async fn back_up(objects: &Memory) {
    let count = || objects.names().iter().filter(|name| name.contains("/points/")).count();
    let wanted = count() + 2;
    until("a restore point", async || (count() >= wanted).then_some(())).await;
}

pub(crate) async fn restore(request: &Request) -> Result<(), Error> {
    Restore::prepare(request.clone()).await?.run().await
}

pub(crate) async fn produce(nodes: &[Node], topic: &str, batch: bytes::Bytes) {
    let attempt = async || {
        let mut client = Client::connect(leader_node(nodes, topic, 0).await).await;
        client.produce(topic, 0, batch.clone()).await.error_code
    };
    assert_eq!(settled("a produce", attempt).await, 0);
}

/// Waits for a whole pass of retention, which ends before the last of three new topics has expired.
pub(crate) async fn retention_passes(nodes: &[Node]) {
    let mut client = Client::connect(&nodes[0]).await;
    for name in ["u", "v", "w"] {
        create_with(&mut client, name, &[]).await;
        produce(nodes, name, batch(&["old"], NO_SEQUENCE)).await;
        until("expiry", async || (earliest(&mut client, name).await > 0).then_some(())).await;
    }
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
    assert_eq!(consume(&nodes, "t", 0).await, ["before", "after", "new"]);
    assert_eq!(groups::committed(&nodes[0], "g").await.0, 1);
    assert_eq!(Api::of(&nodes[0]).register("kept", ints("a")).await, kept_id);
    assert!(Api::of(&nodes[0]).register("new", ints("c")).await > lost_id);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn group_offsets_of_a_topic_that_the_point_lacks_are_not_restored() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let (_original, nodes) = original(&objects).await;
    groups::coordinator(&nodes[0], "g").await;
    assert_eq!(groups::commit(&nodes[0], "g", "", -1, 1).await, 0);
    back_up(&objects).await;
    stop_all(nodes).await;

    // What a round writes if the topic is deleted between its cut and its upload.
    let root = objects.store();
    let source = root.for_cluster(&root.clusters().await.unwrap()[0]);
    let newest = points::list(&source).await.unwrap().pop().unwrap();
    let mut point = points::load(&source, newest).await.unwrap();
    let mut state = State::decode(&point.metadata[..]).unwrap();
    state.topics.retain(|topic| topic.name != "t");
    (point.metadata, point.time_ms) = (state.encode_to_vec(), point.time_ms + 1);
    points::write(&source, &point).await.unwrap();

    restore(&Request::new(config(dir.path()), store(&objects))).await.unwrap();
    let node = start(dir.path()).await;
    assert_eq!(groups::committed(&node, "g").await.0, -1);
    node.shutdown().await;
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
    let error = start_node(config(dir.path())).await.unwrap_err().to_string();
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
    assert_eq!(consume(&nodes, "t", 0).await, ["one"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_can_be_restored_after_the_others_have_written_a_point() {
    let (objects, cluster) = (Memory::new(), Plan::new());
    let (_original, nodes) = original(&objects).await;
    produce(&nodes, "t", batch(&["one"], NO_SEQUENCE)).await;
    back_up(&objects).await;
    stop_all(nodes).await;
    let request = |node, plan: Option<&String>| Request {
        plan: plan.cloned(),
        ..Request::new(backed_up(cluster.config(node), &objects), store(&objects))
    };
    let plan = Restore::prepare(request(1, None)).await.unwrap().summary.plan;
    let start = |node| started(launch(backed_up(cluster.config(node), &objects)));
    for node in [1, 3] {
        restore(&request(node, Some(&plan))).await.unwrap();
    }
    let mut nodes = futures_util::future::join_all([1, 3].map(start)).await;
    back_up(&objects).await;
    restore(&request(2, Some(&plan))).await.unwrap();
    nodes.insert(1, start(2).await);
    assert_eq!(consume(&nodes, "t", 0).await, ["one"]);
    stop_all(nodes).await;

    std::fs::remove_dir_all(cluster.config(2).data).unwrap();
    let repeated = restore(&request(2, Some(&plan))).await;
    assert!(repeated.unwrap_err().to_string().contains("already run"));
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
    assert_eq!(consume(&nodes, "t", 0).await, ["one"]);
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
    let nodes = vec![start_node(config).await.unwrap()];
    let mut client = Client::connect(&nodes[0]).await;
    produce(&nodes, "t", timed_batch(&[(1000, "old")], NO_SEQUENCE, Compression::None)).await;
    retention_passes(&nodes).await;
    assert_eq!(earliest(&mut client, "t").await, 0);
    assert_eq!(edit(&mut client, TOPIC, "t", &[("retention.ms", SET, "60000")]).await.0, 0);
    let expired = async || (earliest(&mut client, "t").await > GAP_END_MIN).then_some(());
    until("expiry", expired).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_acls_quotas_and_group_configs_are_restored_and_no_schema_id_is_reused() {
    const TIMEOUT: &str = "consumer.session.timeout.ms";
    let (objects, old, new) = (Memory::new(), tempdir().unwrap(), tempdir().unwrap());
    let secured = backed_up(config_with(old.path(), acls::authorizing()), &objects);
    let node = started(launch(secured)).await;
    let client = &mut Client::connect(&node).await;
    set_password(client, "alice", "secret").await;
    assert_eq!(acls::create(client, vec![acls::reading("t", acls::LITERAL)], 3).await, [0]);
    let alice = [("user", Some("alice"))];
    assert_eq!(quotas::alter(client, &alice, "producer_byte_rate", Some(1e6)).await, 0);
    set(client, GROUP, "g", TIMEOUT, "50000").await;
    let before = (quotas::told(client).await, described(client, GROUP, "g", TIMEOUT).await);
    back_up(&objects).await;
    node.shutdown().await;

    restore(&Request::new(config(new.path()), store(&objects))).await.unwrap();
    let mut sasl = security(&["SASL_PLAINTEXT"]);
    (sasl.authorize, sasl.super_users) = (true, vec!["User:alice".to_owned()]);
    let node = start_with(new.path(), sasl).await;
    let client = &mut login(node.kafka_addr(), "alice", "secret").await;
    assert_eq!(acls::describe(client, None, acls::LITERAL, 3).await.unwrap(), ["t 1"]);
    assert_eq!((quotas::told(client).await, described(client, GROUP, "g", TIMEOUT).await), before);
    node.shutdown().await;
    let node = start_with(new.path(), acls::authorizing()).await;
    assert_eq!(Api::of(&node).register("first", ints("a")).await, 100_001);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_of_two_directories_of_a_plan_starts_even_before_any_manifest() {
    let (objects, one, two) = (Memory::new(), tempdir().unwrap(), tempdir().unwrap());
    let (_original, nodes) = original(&objects).await;
    back_up(&objects).await;
    stop_all(nodes).await;
    let first = Restore::prepare(Request::new(config(one.path()), store(&objects))).await.unwrap();
    first.run().await.unwrap();
    let plan = Some(first.summary.plan.clone());
    restore(&Request { plan, ..Request::new(config(two.path()), store(&objects)) }).await.unwrap();
    objects.set_hook(|_, name| if name.contains("manifests") { Fault::Fail } else { Fault::None });
    started(launch(backed_up(config(one.path()), &objects))).await.shutdown().await;
    let error = launch(backed_up(config(two.path()), &objects)).await.unwrap().unwrap_err();
    assert!(error.to_string().contains("the same --plan"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_is_replaced_during_an_outage_and_the_three_nodes_are_restored_as_one() {
    let (objects, mut cluster, dir) = (Memory::new(), Plan::new(), tempdir().unwrap());
    let mut nodes = launch_three(|node| backed_up(cluster.config(node), &objects)).await;
    place(&nodes, "t", &[1, 2, 3]).await;
    set(&mut Client::connect(&nodes[0]).await, TOPIC, "t", "min.insync.replicas", "2").await;
    let (_lost, view) = (cluster.replace_disk(3), objects.view());
    // The second start finds a directory whose settings have never passed the check.
    for fault in [Fault::Hang, Fault::Fail] {
        view.set_hook(move |_, _| fault);
        nodes.remove(2).shutdown().await;
        nodes.push(started(launch(backed_up(cluster.config(3), &view))).await);
        in_sync(&nodes[2], "t", &[1, 2, 3]).await;
    }
    view.set_hook(|_, _| Fault::None);
    back_up(&objects).await;
    stop_all(nodes).await;

    restore(&Request::new(config(dir.path()), store(&objects))).await.unwrap();
    let nodes = vec![start(dir.path()).await];
    produce(&nodes, "t", batch(&["after"], NO_SEQUENCE)).await;
    let values = consume(&nodes, "t", 0).await;
    assert!(values[0] == "t" && values[values.len() - 1] == "after", "{values:?}");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_point_is_restored_at_the_previous_version_where_a_node_can_lose_its_disk() {
    let (objects, mut cluster) = (Memory::new(), Plan::new());
    let (_original, nodes) = original(&objects).await;
    back_up(&objects).await;
    stop_all(nodes).await;
    let source = objects.store().for_cluster(&objects.store().clusters().await.unwrap()[0]);
    let id = points::list(&source).await.unwrap().pop().unwrap();
    let mut point = points::load(&source, id).await.unwrap();
    let state = State::decode(&point.metadata[..]).unwrap();
    let state = State { metadata_version: version::OLDEST - 3, ..state };
    point.metadata = state.encode_to_vec();
    source.delete(&id.name()).await.unwrap();
    points::write(&source, &point).await.unwrap();
    let mut plan = None;
    for node in 1..=3 {
        let request = Request { plan, ..Request::new(cluster.config(node), store(&objects)) };
        let restore = Restore::prepare(request).await.unwrap();
        restore.run().await.unwrap();
        plan = Some(restore.summary.plan.clone());
    }
    let held = |node| Config { hold_version: true, ..node };
    let mut nodes = launch_three(|node| held(cluster.config(node))).await;
    place(&nodes, "u", &[1, 2, 3]).await;

    nodes.remove(2).shutdown().await;
    cluster.replace_disk(3);
    nodes.push(started(launch(held(cluster.config(3)))).await);
    in_sync(&nodes[2], "u", &[1, 2, 3]).await;
    let brokers = jangbu_client::Config::for_brokers(&nodes[0].kafka_addr().to_string());
    let admin = jangbu_client::Client::connect(brokers).await.unwrap();
    let raised = until("finalizing", async || admin.finalize_upgrade().await.ok()).await;
    assert_eq!(raised, (13, 14));
    stop_all(nodes).await;
}
