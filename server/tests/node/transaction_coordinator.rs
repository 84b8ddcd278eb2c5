//! The transaction coordinator through Kafka's requests: fencing, time-outs, expiry, failover and the operator's APIs.

#[path = "transaction_hanging.rs"]
mod hanging;

use std::slice::from_ref;

use jangbu_server::{Config, Node};
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DeleteTopicsRequest,
    DescribeTransactionsRequest, EndTxnRequest, InitProducerIdRequest, ListTransactionsRequest,
    WriteTxnMarkersRequest,
};
use kafka_protocol::protocol::StrBytes;
use tempfile::{TempDir, tempdir};

use super::configs::{BROKER, set};
use super::forming::{Plan, started, stop_all, tells};
use super::harness::{Client, config, start, start_node, topic_name};
use super::replication::{create, described, reassign, topic, until};
use super::transaction_client::{
    Producer, Protocol, committed, coordinator, is_retriable, leader_node, settled,
};

const STATE_TOPIC: &str = "__transaction_state";
const STATE_PARTITIONS: &str = "transaction.state.log.num.partitions";

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// One node with a topic `t` of two partitions.
async fn single() -> (TempDir, Node, Client) {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    set(&mut client, BROKER, "", STATE_PARTITIONS, "2").await;
    client.create_topic("t", 2).await;
    (dir, node, client)
}

/// Three nodes, with one partition of the state topic.
async fn three(plan: &Plan) -> Vec<Node> {
    let nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    set(&mut Client::connect(&nodes[0]).await, BROKER, "", STATE_PARTITIONS, "1").await;
    nodes
}

async fn describe(nodes: &[Node], id: &str) -> TransactionState {
    let request =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![text(id).into()]);
    until("a description", async || {
        let mut client = Client::connect(coordinator(nodes, id).await).await;
        let state = client.ask(&request, 0).await.transaction_states.remove(0);
        Some(state).filter(|state| !is_retriable(state.error_code))
    })
    .await
}

async fn wait_for_state(nodes: &[Node], id: &str, state: &str) -> TransactionState {
    let reached =
        async || Some(describe(nodes, id).await).filter(|d| &*d.transaction_state == state);
    until(state, reached).await
}

fn init_request(id: &str, timeout_ms: i32) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(text(id).into()))
        .with_transaction_timeout_ms(timeout_ms)
}

fn end_request(producer: &Producer, commit: bool) -> EndTxnRequest {
    EndTxnRequest::default()
        .with_transactional_id(producer.transactional_id.clone())
        .with_producer_id(producer.id.into())
        .with_producer_epoch(producer.epoch)
        .with_committed(commit)
}

/// The error code of each partition in AddPartitionsToTxn of any version.
async fn add(
    client: &mut Client,
    producer: &Producer,
    partitions: &[(&str, i32)],
    version: i16,
    verify_only: bool,
) -> Vec<i16> {
    let topic = |(name, index): &(&str, i32)| {
        AddPartitionsToTxnTopic::default().with_name(topic_name(name)).with_partitions(vec![*index])
    };
    let topics = partitions.iter().map(topic).collect();
    let request = AddPartitionsToTxnRequest::default();
    let results = if version < 4 {
        let request = request
            .with_v3_and_below_transactional_id(producer.transactional_id.clone())
            .with_v3_and_below_producer_id(producer.id.into())
            .with_v3_and_below_producer_epoch(producer.epoch)
            .with_v3_and_below_topics(topics);
        client.ask(&request, version).await.results_by_topic_v3_and_below
    } else {
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(producer.transactional_id.clone())
            .with_producer_id(producer.id.into())
            .with_producer_epoch(producer.epoch)
            .with_verify_only(verify_only)
            .with_topics(topics);
        let mut response = client.ask(&request.with_transactions(vec![transaction]), version).await;
        response.results_by_transaction.remove(0).topic_results
    };
    results.iter().map(|topic| topic.results_by_partition[0].partition_error_code).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_producer_gets_the_code_that_its_version_knows_and_its_records_are_aborted() {
    let (_dir, node, mut client) = single().await;
    let nodes = from_ref(&node);
    let mut zombie = Producer::init(nodes, "id", Protocol::V1).await;
    zombie.send(nodes, "t", 0, "zombie").await;
    let mut successor = Producer::init(nodes, "id", Protocol::V2).await;
    assert_eq!((successor.id, successor.epoch), (zombie.id, 2));
    let offsets = AddOffsetsToTxnRequest::default()
        .with_transactional_id(zombie.transactional_id.clone())
        .with_producer_id(zombie.id.into())
        .with_group_id(text("group").into());
    for version in 0..=5 {
        let code = if version < 2 { 47 } else { 90 };
        assert_eq!(add(&mut client, &zombie, &[("t", 1)], version, false).await, [code]);
        assert_eq!(client.ask(&end_request(&zombie, true), version).await.error_code, code);
        assert_eq!(client.ask(&offsets, version.min(4)).await.error_code, code);
    }
    let bump = init_request("id", 1_000).with_producer_id(zombie.id.into()).with_producer_epoch(0);
    assert_eq!(client.ask(&bump, 3).await.error_code, 47);
    assert_eq!(client.ask(&bump, 4).await.error_code, 90);
    successor.send(nodes, "t", 0, "successor").await;
    successor.commit(nodes).await;
    assert_eq!(committed(nodes, "t", 0).await, ["successor"]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_are_refused_and_change_nothing() {
    let (_dir, node, mut client) = single().await;
    let nodes = from_ref(&node);
    let producer = Producer::init(nodes, "id", Protocol::V1).await;
    set(&mut client, BROKER, "", "transaction.max.timeout.ms", "5000").await;
    for (id, timeout_ms, code) in [("", 1, 42), (&*"x".repeat(32_768), 1, 42), ("id", 5_001, 50)] {
        assert_eq!(client.ask(&init_request(id, timeout_ms), 4).await.error_code, code);
    }
    let partitions = [("t", 0), ("t", 2), ("t", -1), ("missing", 0), (STATE_TOPIC, 0)];
    assert_eq!(add(&mut client, &producer, &partitions, 3, false).await, [55, 3, 3, 3, 29]);
    assert_eq!(&*describe(nodes, "id").await.transaction_state, "Empty");
    producer.add(nodes, "t", 0).await;
    assert_eq!(add(&mut client, &producer, &[("t", 0), ("t", 1)], 5, true).await, [0, 120]);
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(STATE_TOPIC)]);
    assert_eq!(client.ask(&delete, 5).await.responses[0].error_code, 44);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_times_out_and_its_id_expires() {
    let (_dir, node, mut client) = single().await;
    let nodes = from_ref(&node);
    let mut producer = Producer::init_with_timeout(nodes, "id", Protocol::V1, 1).await;
    producer.add(nodes, "t", 0).await;
    assert_eq!(wait_for_state(nodes, "id", "CompleteAbort").await.producer_epoch, 1);
    assert_eq!(producer.try_end(nodes, true).await, 90);
    let interval = "transaction.remove.expired.transaction.cleanup.interval.ms";
    for config in ["transactional.id.expiration.ms", interval] {
        set(&mut client, BROKER, "", config, "1").await;
    }
    until("expiry", async || (describe(nodes, "id").await.error_code == 105).then_some(())).await;
    assert_eq!(producer.try_add(nodes, "t", 0).await, 49);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_outlives_a_restart_and_the_deletion_of_one_of_its_topics() {
    let (dir, node, mut client) = single().await;
    client.create_topic("deleted", 1).await;
    let mut producer = Producer::init(from_ref(&node), "id", Protocol::V2).await;
    for name in ["deleted", "t"] {
        producer.send(from_ref(&node), name, 0, "kept").await;
    }
    client.delete_topic("deleted").await;
    node.shutdown().await;
    let node = start(dir.path()).await;
    let nodes = from_ref(&node);
    let mut lost_response = producer.clone();
    producer.commit(nodes).await;
    lost_response.commit(nodes).await;
    assert_eq!((producer.epoch, lost_response.epoch), (1, 1));
    wait_for_state(nodes, "id", "CompleteCommit").await;
    assert_eq!(committed(nodes, "t", 0).await, ["kept"]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_lists_describes_and_aborts_transactions() {
    let (_dir, node, mut client) = single().await;
    let nodes = from_ref(&node);
    let idle = Producer::init(nodes, "idle", Protocol::V1).await;
    let mut open = Producer::init(nodes, "open", Protocol::V1).await;
    open.send(nodes, "t", 1, "hanging").await;
    let all = ListTransactionsRequest::default;
    let states = all().with_state_filters(vec![text("Ongoing"), text("ongoing")]);
    for (request, expected, code) in [
        (all(), &["idle", "open"][..], 0),
        (states.clone(), &["open"], 0),
        (all().with_producer_id_filters(vec![idle.id.into()]), &["idle"], 0),
        (states.clone().with_duration_filter(3_600_000), &[], 0),
        (all().with_transactional_id_pattern(Some(text("i.*|pen"))), &["idle"], 0),
        (all().with_transactional_id_pattern(Some(text(")("))), &[], 128),
    ] {
        let response = until("a list of transactions", async || {
            Some(client.ask(&request, 2).await).filter(|list| !is_retriable(list.error_code))
        })
        .await;
        let mut ids: Vec<&str> = response
            .transaction_states
            .iter()
            .map(|state| state.transactional_id.as_str())
            .collect();
        ids.sort_unstable();
        assert_eq!((&ids[..], response.error_code), (expected, code));
    }
    assert_eq!(client.ask(&states, 0).await.unknown_state_filters, [text("ongoing")]);
    let state = wait_for_state(nodes, "open", "Ongoing").await;
    assert_eq!((state.producer_id.0, state.transaction_timeout_ms), (open.id, 600_000));
    assert_eq!((state.topics[0].topic.as_str(), &state.topics[0].partitions[..]), ("t", &[1][..]));

    let mut abort = async |coordinator_epoch| {
        let topic = WritableTxnMarkerTopic::default().with_name(topic_name("t"));
        let marker = WritableTxnMarker::default()
            .with_producer_id(open.id.into())
            .with_coordinator_epoch(coordinator_epoch)
            .with_topics(vec![topic.with_partition_indexes(vec![7, 1])]);
        let response =
            client.ask(&WriteTxnMarkersRequest::default().with_markers(vec![marker]), 1).await;
        response.markers[0].topics[0].partitions.iter().map(|p| p.error_code).collect::<Vec<_>>()
    };
    assert_eq!(abort(1).await, [3, 0]);
    assert_eq!(abort(0).await, [3, 52]);
    assert_eq!(committed(nodes, "t", 1).await, [""; 0]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn verification_and_markers_reach_every_node_and_survive_the_coordinator() {
    let plan = Plan::new();
    let mut nodes = three(&plan).await;
    assert_eq!(create(&nodes[0], topic("t", 3, 3)).await, (0, 3));
    let mut producers = Vec::new();
    for protocol in Protocol::BOTH {
        let mut producer = Producer::init(&nodes, &format!("{protocol:?}"), protocol).await;
        for (value, is_last) in [("aborted", false), ("committed", true)] {
            for partition in 0..3 {
                producer.send(&nodes, "t", partition, value).await;
            }
            if !is_last {
                producer.abort(&nodes).await;
            }
        }
        producers.push(producer);
    }
    let mut unadded = Producer::init(&nodes, "unadded", Protocol::V1).await;
    for partition in 0..3 {
        let records = [("key", Some("unadded"))];
        let produce =
            async || unadded.try_produce(&nodes, "t", partition, &records).await.unwrap_err();
        assert_eq!(settled("a refusal", produce).await, 48);
    }
    let old = coordinator(&nodes, "V1").await.id();
    let other = nodes.iter().find(|node| node.id() != old).unwrap();
    let request = end_request(&producers[0], false);
    assert_eq!(Client::connect(other).await.ask(&request, 3).await.error_code, 16);
    nodes.remove(nodes.iter().position(|node| node.id() == old).unwrap()).shutdown().await;
    for producer in &mut producers {
        producer.commit(&nodes).await;
    }
    for partition in 0..3 {
        assert_eq!(committed(&nodes, "t", partition).await, ["committed"; 2]);
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_coordinator_completes_a_commit_whose_partition_was_offline() {
    let plan = Plan::new();
    let mut nodes = three(&plan).await;
    assert_eq!(create(&nodes[0], topic("online", 1, 3)).await, (0, 3));
    assert_eq!(create(&nodes[0], topic("offline", 1, 1)).await, (0, 1));
    let holder = coordinator(&nodes, "id").await.id() % 3 + 1;
    assert_eq!(reassign(&nodes[0], "offline", Some(&[holder])).await, 0);
    until("the reassignment", async || {
        let replicas = described(&nodes[0], "offline").await.remove(0).replica_nodes;
        let leader = leader_node(&nodes, "offline", 0).await.id();
        (replicas.len() == 1 && leader == holder).then_some(())
    })
    .await;
    let mut producer = Producer::init(&nodes, "id", Protocol::V2).await;
    for name in ["offline", "online"] {
        producer.send(&nodes, name, 0, "value").await;
    }
    let take = |nodes: &mut Vec<Node>, id: i32| {
        nodes.remove(nodes.iter().position(|node| node.id() == id).unwrap())
    };
    take(&mut nodes, holder).shutdown().await;
    producer.commit(&nodes).await;
    assert_eq!(committed(&nodes, "online", 0).await, ["value"]);
    wait_for_state(&nodes, "id", "PrepareCommit").await;
    assert_eq!(settled_or_concurrent(&producer, &nodes).await, 51);

    let old = coordinator(&nodes, "id").await.id();
    take(&mut nodes, old).shutdown().await;
    nodes.push(started(plan.start(usize::try_from(holder).unwrap())).await);
    wait_for_state(&nodes, "id", "CompleteCommit").await;
    assert_eq!(committed(&nodes, "offline", 0).await, ["value"]);
    stop_all(nodes).await;
}

/// The code of AddPartitionsToTxn once the coordinator has been found.
async fn settled_or_concurrent(producer: &Producer, nodes: &[Node]) -> i16 {
    until("the coordinator's response", async || {
        let code = producer.try_add(nodes, "online", 0).await;
        (code == 51 || !is_retriable(code)).then_some(code)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_beyond_a_lowered_memory_budget_keep_working_and_new_ones_are_refused() {
    let dir = tempdir().unwrap();
    let with = |mib: usize| start_node(Config { memory: Some(mib << 20), ..config(dir.path()) });
    let node = with(256).await.unwrap();
    let mut client = Client::connect(&node).await;
    set(&mut client, BROKER, "", STATE_PARTITIONS, "1").await;
    client.create_topic("t", 1).await;
    Producer::init(from_ref(&node), "known", Protocol::V1).await;
    // More than an eighth of 32 MiB.
    for number in 0..140 {
        let request = init_request(&format!("{number:0>32000}"), 60_000);
        assert_eq!(settled("a new id", async || client.ask(&request, 4).await.error_code).await, 0);
    }
    node.shutdown().await;

    let nodes = vec![with(32).await.unwrap()];
    let mut known = Producer::init(&nodes, "known", Protocol::V1).await;
    known.add(&nodes, "t", 0).await;
    known.commit(&nodes).await;
    let refused = Client::connect(&nodes[0]).await.ask(&init_request("new", 60_000), 4).await;
    assert_eq!(refused.error_code, super::groups::NOT_AVAILABLE);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_client_cannot_use_up_the_transactional_ids() {
    let dir = tempdir().unwrap();
    let config = Config { memory: Some(32 << 20), ..config(dir.path()) };
    let nodes = vec![start_node(config).await.unwrap()];
    let mut client = Client::connect(&nodes[0]).await;
    set(&mut client, BROKER, "", STATE_PARTITIONS, "1").await;
    client.create_topic("t", 1).await;
    let mut known = Producer::init(&nodes, "known", Protocol::V1).await;
    // Twice the budget.
    for number in 0..260 {
        client.ask(&init_request(&format!("{number:0>32000}"), 60_000), 4).await;
    }
    Producer::init(&nodes, "new", Protocol::V1).await;
    known.add(&nodes, "t", 0).await;
    known.commit(&nodes).await;
    stop_all(nodes).await;
}
