//! Open and aborted transactions survive restarts and failovers, and reach followers and replicas that are added from a
//! snapshot.

use jangbu_server::{Config, Node};
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::protocol::StrBytes;

use super::keys::value;
use super::reads::{aborted, interleave};
use super::{codes, single};
use crate::compaction::look_often;
use crate::configs::{BROKER, TOPIC, set};
use crate::forming::{Plan, start_together, stop_all, tells};
use crate::harness::{Client, FETCH_VERSION, noise, start};
use crate::metrics::samples;
use crate::replication::{create, leader, moving, produce, reassign, topic, until};
use crate::retention::{delete_records, earliest};
use crate::transaction_client::{
    Producer, Protocol, READ_COMMITTED, committed, coordinator, fetch_at, isolated_fetch,
    leader_node, stable_end, visible_values,
};

const NOT_ENOUGH_REPLICAS: i16 = 19;

fn placed(name: &str, replicas: &[i32]) -> CreatableTopic {
    let ids = replicas.iter().copied().map(BrokerId).collect();
    let assigned = vec![CreatableReplicaAssignment::default().with_broker_ids(ids)];
    topic(name, -1, -1).with_assignments(assigned)
}

/// Three nodes in racks of their own that reclaim space promptly, and the topic `t` on `replicas`, led by the first.
async fn cluster(replicas: &[i32]) -> (Plan, Vec<Node>, Client) {
    let plan = Plan::new();
    let config = |node| Config {
        rack: format!("rack-{node}"),
        retention_check_ms: 200,
        memory: Some(32 << 20),
        ..plan.config(node)
    };
    let nodes = start_together([1, 2, 3].map(config)).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    assert_eq!(create(&nodes[0], placed("t", replicas)).await.0, 0);
    let mut client = Client::connect(leader_node(&nodes, "t", 0).await).await;
    set(&mut client, BROKER, "", "transaction.state.log.num.partitions", "3").await;
    (plan, nodes, client)
}

/// Checks a fetch from offset 0 of the log that [`interleave`] leaves.
fn assert_interleaved(data: &PartitionData) {
    assert_eq!((data.high_watermark, data.last_stable_offset), (7, 5));
    assert_eq!(aborted(data), Some(vec![0]));
    assert_eq!(visible_values(data), ["kept", "plain"]);
}

/// Writes 48 MB to ten keys in the producer's transaction: enough for the log to be purged once they are gone.
async fn send_bulk(nodes: &[Node], producer: &mut Producer) -> i64 {
    let values: Vec<_> = (0..10).map(|key| (format!("bulk{key}"), noise(key, 60_000))).collect();
    let records: Vec<_> = values.iter().map(|(key, value)| (&**key, Some(&**value))).collect();
    let mut end = 0;
    for _ in 0..80 {
        end = producer.send_records(nodes, "t", 0, &records).await + 10;
    }
    end
}

/// A producer whose records do not expire under the default retention.
async fn current_producer(nodes: &[Node], name: &str, protocol: Protocol) -> Producer {
    let mut producer = Producer::init(nodes, name, protocol).await;
    producer.timestamp = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
    producer
}

/// Sets a config that moves later batches of `t` to another bucket, so that the earlier ones can be purged. Housekeeping
/// on the first node applies it; two expired records in a row prove a whole pass.
async fn change_bucket(nodes: &[Node], client: &mut Client, config: &str, value: &str) {
    set(client, TOPIC, "t", config, value).await;
    assert_eq!(create(&nodes[0], placed("clock", &[1])).await.0, 0);
    set(client, TOPIC, "clock", "retention.ms", "1").await;
    for _ in 0..2 {
        let end = produce(nodes, "clock", "tick").await + 1;
        until("the record expires", async || {
            (earliest(client, "clock").await == end).then_some(())
        })
        .await;
    }
}

async fn wait_for_purge(node: &Node) {
    until("the space of the bulk is reclaimed", async || {
        (samples(node).await["jangbu_log_stored_bytes"] < 12e6).then_some(())
    })
    .await;
}

async fn move_to_third(nodes: &[Node]) {
    assert_eq!(reassign(&nodes[0], "t", Some(&[3])).await, 0);
    until("the move is done", async || (moving(&nodes[0]).await == 0).then_some(())).await;
    leader(&nodes[0], "t", 0, &[3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn open_and_aborted_transactions_survive_restarts() {
    for protocol in Protocol::BOTH {
        let (dir, nodes, mut client) = single(1).await;
        set(&mut client, TOPIC, "t", "jangbu.key.index", "true").await;
        let mut open = interleave(&nodes, &mut client, protocol).await;
        stop_all(nodes).await;

        let nodes = vec![start(dir.path()).await];
        assert_interleaved(&fetch_at(&nodes, "t", 0, 0, READ_COMMITTED).await);
        assert_eq!(value(&nodes[0], "open").await, None);
        assert_eq!(open.send(&nodes, "t", 0, "continued").await, 7);
        open.commit(&nodes).await;
        stop_all(nodes).await;

        let nodes = vec![start(dir.path()).await];
        let expected = ["kept", "plain", "open", "behind", "continued"];
        assert_eq!(committed(&nodes, "t", 0).await, expected, "{protocol:?}");
        assert_eq!(value(&nodes[0], "open").await.as_deref(), Some("open"));
        assert_eq!(value(&nodes[0], "aborted").await, None);
        stop_all(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_continues_the_open_transaction() {
    for protocol in Protocol::BOTH {
        let (_plan, mut nodes, mut client) = cluster(&[1, 2, 3]).await;
        set(&mut client, TOPIC, "t", "retention.ms", "-1").await;
        let mut open = interleave(&nodes, &mut client, protocol).await;
        let led = leader(&nodes[0], "t", 0, &[1, 2, 3]).await;
        nodes.remove(usize::try_from(led - 1).unwrap()).shutdown().await;
        assert_interleaved(&fetch_at(&nodes, "t", 0, 0, READ_COMMITTED).await);
        assert_eq!(open.send(&nodes, "t", 0, "continued").await, 7);
        open.abort(&nodes).await;
        open.send(&nodes, "t", 0, "next").await;
        open.commit(&nodes).await;
        let expected = ["kept", "plain", "behind", "next"];
        assert_eq!(committed(&nodes, "t", 0).await, expected, "{protocol:?}");
        stop_all(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_its_coordinator_a_transaction_continues_but_none_begins() {
    let (_plan, mut nodes, mut client) = cluster(&[1]).await;
    set(&mut client, BROKER, "", "transaction.state.log.replication.factor", "1").await;
    let mut names = Vec::new();
    for name in (0..100).map(|number| format!("p{number}")) {
        if names.len() < 2 && coordinator(&nodes, &name).await.id() == 3 {
            names.push(name);
        }
    }
    let mut open = current_producer(&nodes, &names[0], Protocol::V2).await;
    let new = current_producer(&nodes, &names[1], Protocol::V1).await;
    open.send(&nodes, "t", 0, "first").await;
    new.add(&nodes, "t", 0).await;
    nodes.pop().unwrap().shutdown().await;
    assert_eq!(open.send(&nodes, "t", 0, "second").await, 1);
    let request = new.request("t", 0, &[("k", Some("unverified"))]);
    for version in [9, 12] {
        assert_eq!(codes(&mut client, &request, version).await, [NOT_ENOUGH_REPLICAS]);
    }
    assert_eq!(fetch_at(&nodes, "t", 0, 0, READ_COMMITTED).await.high_watermark, 2);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_serves_read_committed_and_wakes_when_the_transaction_ends() {
    let (_plan, nodes, mut client) = cluster(&[1, 2, 3]).await;
    set(&mut client, TOPIC, "t", "retention.ms", "-1").await;
    let mut open = interleave(&nodes, &mut client, Protocol::V2).await;
    let led = leader(&nodes[0], "t", 0, &[1, 2, 3]).await;
    let follower = nodes.iter().find(|node| node.id() != led).unwrap();
    let mut reader = Client::connect(follower).await;
    let rack = StrBytes::from_string(format!("rack-{}", follower.id()));
    let mut fetch = async |offset, wait_ms| {
        let request = isolated_fetch("t", 0, offset, READ_COMMITTED);
        let request = request.with_rack_id(rack.clone()).with_max_wait_ms(wait_ms);
        reader.ask(&request, FETCH_VERSION).await.responses.remove(0).partitions.remove(0)
    };
    let caught_up = async || Some(fetch(0, 0).await).filter(|data| data.high_watermark == 7);
    assert_interleaved(&until("the follower catches up", caught_up).await);
    let polling = async || Some(fetch(5, 600_000).await).filter(|data| data.error_code == 0);
    let (data, ()) = tokio::join!(until("the long poll ends", polling), open.abort(&nodes));
    assert_eq!((data.last_stable_offset, aborted(&data)), (8, Some(vec![5])));
    assert_eq!(visible_values(&data), ["behind"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_added_after_retention_knows_transactions_that_began_before_its_log() {
    let (_plan, nodes, mut client) = cluster(&[1]).await;
    let mut aborting = current_producer(&nodes, "aborting", Protocol::V1).await;
    let mut open = current_producer(&nodes, "open", Protocol::V2).await;
    open.send(&nodes, "t", 0, "deleted").await;
    let start = send_bulk(&nodes, &mut aborting).await;
    change_bucket(&nodes, &mut client, "retention.ms", "-1").await;
    aborting.send(&nodes, "t", 0, "aborted").await;
    aborting.abort(&nodes).await;
    aborting.send(&nodes, "t", 0, "kept").await;
    aborting.commit(&nodes).await;
    let rest = open.send(&nodes, "t", 0, "open").await;
    assert_eq!(delete_records(&mut client, "t", start).await, (0, start));
    wait_for_purge(&nodes[0]).await;
    move_to_third(&nodes).await;

    let data = fetch_at(&nodes, "t", 0, start, READ_COMMITTED).await;
    assert!((start..=rest).contains(&data.last_stable_offset), "{data:?}");
    assert!(visible_values(&data).iter().all(|value| value == "kept"), "{data:?}");
    open.send(&nodes, "t", 0, "continued").await;
    open.abort(&nodes).await;
    stable_end(&nodes, "t", 0).await;
    assert_eq!(visible_values(&fetch_at(&nodes, "t", 0, start, READ_COMMITTED).await), ["kept"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_added_after_compaction_has_committed_values_and_hides_the_others() {
    let (_plan, nodes, mut client) = cluster(&[1]).await;
    set(&mut client, TOPIC, "t", "jangbu.key.index", "true").await;
    set(&mut client, TOPIC, "t", "min.cleanable.dirty.ratio", "0.001").await;
    set(&mut client, TOPIC, "t", "segment.ms", "1").await;
    let mut producer = current_producer(&nodes, "producer", Protocol::V2).await;
    let mut open = current_producer(&nodes, "open", Protocol::V1).await;
    producer.send_records(&nodes, "t", 0, &[("k", Some("committed"))]).await;
    producer.commit(&nodes).await;
    // This transaction spans the end of what can be compacted.
    producer.send_records(&nodes, "t", 0, &[("k", Some("aborted early"))]).await;
    send_bulk(&nodes, &mut producer).await;
    change_bucket(&nodes, &mut client, "cleanup.policy", "compact").await;
    let stable = open.send_records(&nodes, "t", 0, &[("o", Some("open"))]).await;
    producer.send_records(&nodes, "t", 0, &[("k", Some("aborted late"))]).await;
    producer.abort(&nodes).await;
    look_often(&nodes[0]).await;
    wait_for_purge(&nodes[0]).await;
    move_to_third(&nodes).await;
    assert!(samples(&nodes[0]).await["jangbu_compaction_transferred_bytes_total"] > 0.0);

    let data = fetch_at(&nodes, "t", 0, 0, READ_COMMITTED).await;
    assert_eq!(data.last_stable_offset, stable);
    assert_eq!(visible_values(&data), ["committed"]);
    assert_eq!(value(&nodes[2], "o").await, None);
    open.commit(&nodes).await;
    assert_eq!(committed(&nodes, "t", 0).await, ["committed", "open"]);
    assert_eq!(value(&nodes[2], "k").await.as_deref(), Some("committed"));
    assert_eq!(value(&nodes[2], "o").await.as_deref(), Some("open"));
    assert_eq!(value(&nodes[2], "bulk0").await, None);
    stop_all(nodes).await;
}
