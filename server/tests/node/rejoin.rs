//! A node with an empty or salvaged data directory rejoins under its id, and never outvotes or erases a survivor.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::{Aborted, Engine, Offset, Options, PartitionId, RetentionClass};
use jangbu_server::recover::{Recovery, export};
use jangbu_server::{Config, Node};
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use tempfile::tempdir;

use super::configs::{BROKER, set};
use super::damage::{damage, fill_on_three, value};
use super::forming::{PATIENCE, Plan, start, start_together, started, stop_all, tells};
use super::harness::{Client, config, noise, start_node};
use super::metrics::samples;
use super::ports::free_addresses;
use super::replication::{
    create, described, leader, moving, produce, reassign, topic, until, values,
};
use super::restore::GAP_END_MIN;
use super::transaction_client::{Producer, Protocol, committed, consume, stable_end};

const RECOVER: &str = "jangbu cluster recover";

/// Waits until exactly these replicas of partition 0 are in sync.
pub(crate) async fn in_sync(node: &Node, name: &str, brokers: &[i32]) {
    until(&format!("the ISR of {name} is {brokers:?}"), async || {
        let mut isr: Vec<_> =
            described(node, name).await.first()?.isr_nodes.iter().map(|id| id.0).collect();
        isr.sort_unstable();
        (isr == brokers).then_some(())
    })
    .await;
}

/// Creates a topic on these brokers, with its name as its first record.
pub(crate) async fn place(nodes: &[Node], name: &str, brokers: &[i32]) {
    assert!(nodes[0].catch_up().await);
    let ids = brokers.iter().copied().map(BrokerId).collect();
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(ids);
    assert_eq!(
        create(&nodes[0], topic(name, -1, -1).with_assignments(vec![assignment])).await.0,
        0
    );
    produce(nodes, name, name).await;
}

pub(crate) async fn three() -> (Plan, Vec<Node>) {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    (plan, nodes)
}

pub(crate) async fn lose_disk(plan: &mut Plan, nodes: &mut Vec<Node>, id: usize) {
    nodes.remove(id - 1).shutdown().await;
    plan.replace_disk(id);
    nodes.insert(id - 1, started(plan.start(id)).await);
}

async fn throttle(node: &Node, rate: &str) {
    set(&mut Client::connect(node).await, BROKER, "", "leader.replication.throttled.rate", rate)
        .await;
}

fn edit(dir: &Path, change: impl FnOnce(&Engine)) {
    let engine = Engine::open(dir, Options::default(), Arc::new(|_| ())).unwrap();
    change(&engine);
    engine.close().unwrap();
}

fn mark_salvaged(dir: &Path) {
    edit(dir, |engine| {
        engine.set_node_value("salvage.forgotten", &[1]).unwrap();
        assert!(engine.forgotten().unwrap().is_some());
    });
}

async fn refusal(config: Config) -> String {
    tokio::time::timeout(PATIENCE, start_node(config)).await.unwrap().unwrap_err().to_string()
}

fn recover(plan: &Plan, survivors: &[usize]) {
    let dir = tempdir().unwrap();
    let files: Vec<_> = survivors.iter().map(|id| dir.path().join(id.to_string())).collect();
    for (id, file) in survivors.iter().zip(&files) {
        export(plan.dir(*id), file).unwrap();
    }
    for id in survivors {
        Recovery::plan(plan.dir(*id), &files).unwrap().unwrap().apply().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_disk_is_lost_in_turn_and_only_a_sole_replica_loses_records() {
    let (mut plan, mut nodes) = three().await;
    let topics: [(_, &[i32]); 3] = [("three", &[1, 2, 3]), ("two", &[1, 2]), ("one", &[1])];
    for (name, brokers) in topics {
        place(&nodes, name, brokers).await;
    }
    leader(&nodes[1], "one", 0, &[1]).await;
    let epoch = described(&nodes[0], "one").await[0].leader_epoch;
    for id in [1, 2, 3, 1] {
        lose_disk(&mut plan, &mut nodes, id).await;
        for (name, brokers) in topics {
            in_sync(&nodes[id - 1], name, brokers).await;
        }
    }
    assert_eq!(values(&nodes, "three").await[0], "three");
    assert_eq!(values(&nodes, "two").await[0], "two");
    assert!(produce(&nodes, "one", "new").await >= GAP_END_MIN);
    assert_eq!(consume(&nodes, "one", 0).await, ["new"]);
    for name in ["three", "two"] {
        assert!(produce(&nodes, name, "new").await < GAP_END_MIN, "{name} has lost nothing");
    }
    assert!(described(&nodes[0], "one").await[0].leader_epoch > epoch);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_disk_is_lost_during_the_refill_and_a_reassignment() {
    let (mut plan, mut nodes) = three().await;
    place(&nodes, "t", &[1, 2, 3]).await;
    place(&nodes, "moved", &[1, 2]).await;
    for name in ["t", "moved"].repeat(4) {
        produce(&nodes, name, &noise(0, 900_000)).await;
    }
    throttle(&nodes[0], "1").await;
    lose_disk(&mut plan, &mut nodes, 3).await;
    until("the refill has begun", async || (sent(&nodes).await > 0.0).then_some(())).await;
    in_sync(&nodes[2], "t", &[1, 2]).await;
    assert_eq!(reassign(&nodes[0], "moved", Some(&[2, 3])).await, 0);
    lose_disk(&mut plan, &mut nodes, 2).await;
    in_sync(&nodes[1], "t", &[1]).await;
    throttle(&nodes[0], "1000000000").await;
    in_sync(&nodes[1], "t", &[1, 2, 3]).await;
    until("it has moved", async || (moving(&nodes[1]).await == 0).then_some(())).await;
    nodes.remove(0).shutdown().await;
    for name in ["t", "moved"] {
        assert_eq!(values(&nodes, name).await[0], name);
        assert!(produce(&nodes, name, "after").await >= 5);
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewed_replica_votes_while_a_reassignment_waits() {
    let (mut plan, mut nodes) = three().await;
    place(&nodes, "t", &[1, 2]).await;
    let ([peer, http], fourth) = (free_addresses(), tempdir().unwrap());
    let join = plan.config(1).cluster.unwrap()[2..].split(',').next().map(str::to_owned);
    let joiner = Config { join, peer_listen: Some(peer), http, ..config(fourth.path()) };
    let joiner = started(start(joiner)).await;
    tells(&nodes[0], &[1, 2, 3, 4]).await;
    joiner.shutdown().await;
    assert_eq!(reassign(&nodes[0], "t", Some(&[1, 4])).await, 0);
    lose_disk(&mut plan, &mut nodes, 2).await;
    until("it is renewed", async || {
        (samples(&nodes[0]).await["jangbu_partition_heals_total"] > 0.0).then_some(())
    })
    .await;
    lose_disk(&mut plan, &mut nodes, 1).await;
    assert_eq!(produce(&nodes, "t", "after").await, 1);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sole_replica_that_is_lost_during_a_reassignment_continues_from_its_copy() {
    let (mut plan, mut nodes) = three().await;
    place(&nodes, "t", &[1]).await;
    nodes.remove(2).shutdown().await;
    assert_eq!(reassign(&nodes[0], "t", Some(&[2, 3])).await, 0);
    assert_eq!(produce(&nodes, "t", &noise(0, 10_000)).await, 1);
    until("it is copied", async || (sent(&nodes).await > 5000.0).then_some(())).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    nodes.remove(0).shutdown().await;
    plan.replace_disk(1);
    nodes.push(started(plan.start(3)).await);
    nodes.insert(0, started(plan.start(1)).await);
    assert!(produce(&nodes, "t", "after").await >= GAP_END_MIN, "the copy may lack the end");
    until("it has moved", async || (moving(&nodes[1]).await == 0).then_some(())).await;
    assert_eq!(consume(&nodes, "t", 0).await[..3], ["t", &noise(0, 10_000), "after"]);
    stop_all(nodes).await;
}

async fn sent(nodes: &[Node]) -> f64 {
    let mut bytes = 0.0;
    for node in nodes {
        bytes += samples(node).await["jangbu_catch_up_bytes_total"];
    }
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_salvaged_node_keeps_its_logs() {
    let (plan, mut nodes) = three().await;
    place(&nodes, "one", &[3]).await;
    place(&nodes, "t", &[2, 3]).await;
    for _ in 0..4 {
        produce(&nodes, "t", &noise(0, 900_000)).await;
    }
    for _ in 0..40 {
        produce(&nodes, "t", "small").await;
    }
    nodes.remove(2).shutdown().await;
    mark_salvaged(plan.dir(3));
    edit(plan.dir(3), |engine| engine.delete(PartitionId(0)).unwrap());
    nodes.push(started(plan.start(3)).await);
    in_sync(&nodes[2], "t", &[2, 3]).await;
    assert!(sent(&nodes).await < 900_000.0);
    assert_eq!(values(&nodes, "one").await[0], "one");
    stop_all(nodes).await;
    edit(plan.dir(3), |engine| assert!(engine.replica(PartitionId(2)) > Some(0)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_salvaged_replica_rebuilds_its_aborted_index_from_before_its_checkpoint() {
    let (plan, mut nodes) = three().await;
    place(&nodes, "t", &[3, 2]).await;
    let mut producer = Producer::init(&nodes, "writer", Protocol::V2).await;
    producer.send(&nodes, "t", 0, "aborted").await;
    producer.abort(&nodes).await;
    let first = Offset(producer.send(&nodes, "t", 0, "kept").await);
    producer.commit(&nodes).await;
    let stable = Offset(stable_end(&nodes, "t", 0).await);
    nodes.remove(2).shutdown().await;
    edit(plan.dir(3), |engine| {
        let log = engine.log(PartitionId(1), RetentionClass::from_retention_ms(-1)).unwrap();
        assert!(log.checkpoint().unwrap().is_some());
        // What a repair derives if markers are lost: one row is missing, and another is wrong.
        log.forget_aborted(Offset(0)).unwrap();
        let marker = Offset(stable.0 - 1);
        log.add_aborted(Aborted { producer_id: producer.id, first, marker, stable }).unwrap();
        let is_derived = [1, 0, u64::MAX, u64::MAX].map(u64::to_be_bytes).concat();
        engine.set_node_value("repaired.1.details", &[&[1], &is_derived[..]].concat()).unwrap();
        engine.set_node_value("repaired.1", &[0]).unwrap();
        engine.set_node_value("repaired", &[]).unwrap();
        let note = engine.rebuilt(log.id()).unwrap().unwrap();
        assert!(note.is_derived && note.unproven_from.is_none());
    });
    mark_salvaged(plan.dir(3));
    nodes.push(started(plan.start(3)).await);
    in_sync(&nodes[2], "t", &[2, 3]).await;
    assert_eq!(reassign(&nodes[0], "t", Some(&[3])).await, 0);
    leader(&nodes[0], "t", 0, &[3]).await;
    assert_eq!(committed(&nodes, "t", 0).await, ["t", "kept"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_cannot_start_is_refilled_from_the_only_other_one() {
    let (plan, mut nodes) = three().await;
    place(&nodes, "t", &[3, 2]).await;
    nodes.remove(2).shutdown().await;
    edit(plan.dir(3), |engine| {
        let log = engine.log(PartitionId(1), RetentionClass::from_retention_ms(-1)).unwrap();
        log.save_checkpoint(vec![0xff; 9].into(), None).unwrap();
    });
    nodes.push(started(plan.start(3)).await);
    until("it is renewed", async || {
        (samples(&nodes[1]).await["jangbu_partition_heals_total"] > 0.0).then_some(())
    })
    .await;
    assert_eq!(reassign(&nodes[0], "t", Some(&[3])).await, 0);
    leader(&nodes[0], "t", 0, &[3]).await;
    assert_eq!(values(&nodes, "t").await[0], "t");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_disk_and_a_second_process_are_refused() {
    let (mut plan, mut nodes) = three().await;
    place(&nodes, "t", &[1, 2, 3]).await;
    nodes.remove(2).shutdown().await;
    let old = plan.replace_disk(3);
    let third = started(plan.start(3)).await;
    let (empty, [peer, http]) = (tempdir().unwrap(), free_addresses());
    let twin =
        Config { data: empty.path().to_owned(), peer_listen: Some(peer), http, ..plan.config(3) };
    assert!(refusal(twin).await.contains("two nodes have the ID 3"));
    in_sync(&third, "t", &[1, 2, 3]).await;
    third.shutdown().await;
    let stale = Config { data: old.path().to_owned(), ..plan.config(3) };
    assert!(refusal(stale.clone()).await.contains("stale"));
    mark_salvaged(old.path());
    assert!(refusal(stale).await.contains("stale"));
    nodes.push(started(plan.start(3)).await);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_joined_gets_its_id_back_by_its_address() {
    let ([first, second], dirs) = (free_addresses(), [(); 3].map(|()| tempdir().unwrap()));
    let listens = |at: usize, address| Config {
        peer_listen: Some(address),
        memory: Some(64 << 20),
        ..config(dirs[at].path())
    };
    let joins = |at| Config { join: Some(first.to_string()), ..listens(at, second) };
    let mut nodes = start_together([listens(0, first), joins(1)]).await;
    place(&nodes, "t", &[2, 1]).await;
    nodes.remove(1).shutdown().await;
    nodes.push(started(start(joins(2))).await);
    assert_eq!(nodes[1].id(), 2);
    in_sync(&nodes[1], "t", &[1, 2]).await;
    assert_eq!(values(&nodes, "t").await[0], "t");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_empty_voter_of_two_nodes_forms_no_second_cluster_and_rejoins_after_a_recovery() {
    let mut plan = Plan::new();
    let list = plan.config(1).cluster.unwrap().rsplit_once(',').unwrap().0.to_owned();
    let of_two = |plan: &Plan, id| Config { cluster: Some(list.clone()), ..plan.config(id) };
    let nodes = start_together([of_two(&plan, 1), of_two(&plan, 2)]).await;
    let cluster_id = tells(&nodes[0], &[1, 2]).await;
    place(&nodes, "t", &[1, 2]).await;
    stop_all(nodes).await;
    plan.replace_disk(1);
    let empty = start(of_two(&plan, 1));
    plan.waits_for(1, "waiting for node 2").await;
    let advised = async {
        plan.waits_for(1, RECOVER).await;
        plan.waits_for(2, RECOVER).await;
    };
    assert!(Node::start(of_two(&plan, 2), advised).await.unwrap().is_none());
    let recovery = Recovery::plan(plan.dir(2), &[]).unwrap().unwrap();
    recovery.check_stopped().await.unwrap();
    recovery.apply().unwrap();
    let nodes = vec![started(start(of_two(&plan, 2))).await, started(empty).await];
    assert_eq!(tells(&nodes[1], &[1, 2]).await, cluster_id);
    in_sync(&nodes[1], "t", &[1, 2]).await;
    assert_eq!(values(&nodes, "t").await[0], "t");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_majority_names_the_recovery_which_uses_salvaged_logs() {
    let (mut plan, mut nodes) = three().await;
    place(&nodes, "t", &[2, 3]).await;
    stop_all(nodes.split_off(1)).await;
    mark_salvaged(plan.dir(2));
    plan.replace_disk(3);
    let empty = plan.start(3);
    let advised = async {
        for id in [1, 2, 3] {
            plan.waits_for(id, RECOVER).await;
        }
    };
    assert!(Node::start(plan.config(2), advised).await.unwrap().is_none());
    stop_all(nodes).await;
    recover(&plan, &[1, 2]);
    let mut nodes = start_together([plan.config(1), plan.config(2)]).await;
    nodes.push(started(empty).await);
    assert_eq!(values(&nodes, "t").await[0], "t");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_has_lost_its_majority_waits_for_a_recovery() {
    let (mut plan, mut nodes) = three().await;
    place(&nodes, "t", &[2, 3]).await;
    for _ in 0..4 {
        produce(&nodes, "t", &noise(0, 900_000)).await;
    }
    throttle(&nodes[1], "1").await;
    lose_disk(&mut plan, &mut nodes, 3).await;
    nodes.remove(1).shutdown().await;
    mark_salvaged(plan.dir(2));
    nodes.push(started(plan.start(2)).await);
    plan.waits_for(2, RECOVER).await;
    stop_all(nodes).await;
    recover(&plan, &[1, 2, 3]);
    let nodes = plan.start_all([1, 2, 3]).await;
    assert_eq!(values(&nodes, "t").await[0], "t");
    assert!(produce(&nodes, "t", "after").await >= 5);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_empty_first_node_waits_for_the_others_and_rejoins_their_cluster() {
    let (mut plan, nodes) = three().await;
    place(&nodes, "t", &[1, 2, 3]).await;
    stop_all(nodes).await;
    plan.replace_disk(1);
    let empty = plan.start(1);
    plan.waits_for(1, "waiting for nodes 2 (").await;
    let mut nodes = start_together([plan.config(2), plan.config(3)]).await;
    nodes.push(started(empty).await);
    in_sync(&nodes[2], "t", &[1, 2, 3]).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reassignment_keeps_the_replica_that_a_repair_needs() {
    let plan = Plan::new();
    fill_on_three(&plan, ["damaged", "intact"], true).await;
    for id in [1, 2] {
        damage(plan.dir(id), &value("damaged", 1));
    }
    let mut nodes = start_together([plan.config(1), plan.config(2)]).await;
    until("the damage is met", async || {
        let mut reads = 0.0;
        for node in &nodes {
            Client::connect(node).await.fetch("damaged", 1, 1, Duration::ZERO).await;
            reads += samples(node).await["jangbu_engine_corrupt_reads_total"];
        }
        (reads > 0.0).then_some(())
    })
    .await;
    for name in ["damaged", "intact"] {
        assert_eq!(reassign(&nodes[0], name, Some(&[1, 2])).await, 0);
    }
    until("the intact one has moved", async || {
        (described(&nodes[0], "intact").await[0].replica_nodes.len() == 2).then_some(())
    })
    .await;
    assert_eq!(moving(&nodes[0]).await, 1);
    nodes.push(started(plan.start(3)).await);
    until("both have moved", async || (moving(&nodes[0]).await == 0).then_some(())).await;
    assert_eq!(values(&nodes, "damaged").await[1], value("damaged", 1));
    stop_all(nodes).await;
}
