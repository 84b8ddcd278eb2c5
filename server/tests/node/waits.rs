//! Whatever an append has to wait for, each acknowledged batch is at its offset, once, and in the order of its connection.
//!
//! The simulation has one thread, so it finds no races. Here three nodes share a runtime with several, and producers keep
//! writing to the same partitions while the test causes one wait after another. Each step ends on its evidence in the metrics
//! or the responses. The slow disk is a fail point, so the test has a process of its own.
//!
//! Not here: the producers (`waits/load.rs`), what must hold afterwards (`waits/oracle.rs`).

#[path = "waits/load.rs"]
mod load;
#[path = "waits/oracle.rs"]
mod oracle;

use std::sync::Arc;

use jangbu_server::{Config, Node};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopicConfig,
};
use kafka_protocol::protocol::StrBytes;

use self::load::{Load, Producer, Topic};
use crate::forming::{Plan, start, started, stop_all, tells};
use crate::harness::noise;
use crate::metrics::samples;
use crate::own_process::in_own_process;
use crate::replication::{create, described, leader, moving, reassign, topic, until};

/// Stays available without node 3, which leads two of its partitions at first.
const MAIN: Topic = Topic {
    name: "main",
    replicas: &[
        &[1, 2, 3],
        &[1, 2, 3],
        &[1, 2, 3],
        &[1, 3, 2],
        &[1, 3, 2],
        &[1, 3, 2],
        &[3, 1, 2],
        &[3, 2, 1],
    ],
    min_in_sync: "2",
};
/// Has a majority without node 3, but too few in-sync replicas.
const ALL: Topic = Topic { name: "all", replicas: &[&[1, 2, 3], &[1, 2, 3]], min_in_sync: "3" };
/// Has no majority without node 3 and its disk.
const PAIR: Topic = Topic { name: "pair", replicas: &[&[1, 3], &[1, 3]], min_in_sync: "2" };
const TOPICS: [Topic; 3] = [MAIN, ALL, PAIR];

const AWAKE: &str = "jangbu_groups{state=\"awake\"}";
const QUEUE_FULL: &str = "jangbu_engine_queue_full_seconds_total";

#[test]
fn acknowledged_batches_are_stored_once_and_in_order_whatever_they_wait_for() {
    in_own_process(async || {
        let plan = Plan::new();
        let mut nodes = plan.start_all([1, 2, 3]).await;
        tells(&nodes[0], &[1, 2, 3]).await;
        for topic in TOPICS {
            create_led(&nodes[0], topic).await;
        }
        let load = Arc::new(Load::new(&nodes));
        let topics = [MAIN, MAIN, MAIN, MAIN, ALL, ALL, PAIR, PAIR];
        let spawn = |(id, topic)| tokio::spawn(Producer::new(&load, id, topic).run());
        let running: Vec<_> = (0..).zip(topics).map(spawn).collect();
        load.advances(&TOPICS).await;

        wake_and_quiesce(&nodes[0], &load).await;
        let mut producers = vec![fill_write_queue(&nodes, &load).await];
        lose_third_node(&plan, &mut nodes, &load).await;

        load.stop();
        for producer in running {
            producers.push(producer.await.unwrap());
        }
        for topic in TOPICS {
            oracle::check(&nodes, topic, &producers).await;
        }
        drop(producers);
        stop_all(nodes).await;
    });
}

/// Creates a topic that stores batches uncompressed, so that a compressed one is rebuilt on a blocking thread.
async fn create_led(node: &Node, Topic { name, replicas, min_in_sync }: Topic) {
    let assignments = (0..).zip(replicas).map(|(index, ids)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(ids.iter().copied().map(BrokerId).collect())
    });
    let configs = [("min.insync.replicas", min_in_sync), ("compression.type", "uncompressed")];
    let configs = configs.map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(StrBytes::from_static_str(value)))
    });
    let wanted = topic(name, -1, -1).with_assignments(assignments.collect());
    assert_eq!(create(node, wanted.with_configs(configs.into())).await.0, 0);
    for (index, ids) in replicas.iter().enumerate() {
        leader(node, name, index, &ids[..1]).await;
    }
}

/// Two membership changes wake a quiesced leader. Its Raft instance takes the appends until it quiesces again.
async fn wake_and_quiesce(node: &Node, load: &Load) {
    let has_instances = async |wanted: bool| {
        let what = if wanted { "a leader wakes" } else { "all replicas quiesce" };
        until(what, async || ((samples(node).await[AWAKE] > 0.0) == wanted).then_some(())).await;
    };
    let change_members = async {
        for replicas in [&[1, 2][..], &[1, 2, 3][..]] {
            assert_eq!(reassign(node, MAIN.name, Some(replicas)).await, 0);
            until("the membership has changed", async || {
                let count = described(node, MAIN.name).await[0].replica_nodes.len();
                (count == replicas.len() && moving(node).await == 0).then_some(())
            })
            .await;
            load.advances(&[MAIN]).await;
        }
    };
    has_instances(false).await;
    load.advances(&TOPICS).await;
    tokio::join!(has_instances(true), change_members);
    has_instances(false).await;
    load.advances(&TOPICS).await;
}

/// Sends more than the write queue holds to slow disks. Returns the producer that did.
async fn fill_write_queue(nodes: &[Node], load: &Arc<Load>) -> Producer {
    let mut bulk = Producer::new(load, 100, MAIN).with_padding(noise(0, 500_000));
    let before = samples(&nodes[0]).await[QUEUE_FULL];
    fail::cfg("engine-write-before", "sleep(200)").unwrap();
    until("appends wait for the write queue", async || {
        bulk.round().await;
        (samples(&nodes[0]).await[QUEUE_FULL] > before).then_some(())
    })
    .await;
    fail::remove("engine-write-before");
    load.advances(&TOPICS).await;
    bulk
}

/// Node 3 stops, which changes leaders and leaves too few in-sync replicas. It returns with a full disk, and then with free space.
async fn lose_third_node(plan: &Plan, nodes: &mut Vec<Node>, load: &Load) {
    stop_third(nodes, load).await;
    leader(&nodes[0], MAIN.name, MAIN.replicas.len() - 1, &[1, 2]).await;
    load.is_refused(ALL, ResponseError::NotEnoughReplicas).await;
    load.advances(&[MAIN]).await;

    start_third(Config { disk_reserve_bytes: Some(1 << 60), ..plan.config(3) }, nodes, load).await;
    load.is_refused(PAIR, ResponseError::KafkaStorageError).await;
    load.advances(&[MAIN]).await;

    stop_third(nodes, load).await;
    start_third(plan.config(3), nodes, load).await;
    load.advances(&TOPICS).await;
}

async fn stop_third(nodes: &mut Vec<Node>, load: &Load) {
    load.set_address(3, None);
    nodes.pop().unwrap().shutdown().await;
}

async fn start_third(config: Config, nodes: &mut Vec<Node>, load: &Load) {
    let node = started(start(config)).await;
    load.set_address(3, Some(node.kafka_addr()));
    nodes.push(node);
}
