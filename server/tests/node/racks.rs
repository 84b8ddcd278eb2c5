//! Consumers that name their rack read from a replica that is in it (KIP-392), and traffic between racks is compressed.

use std::time::Duration;

use jangbu_client::ConsumerConfig;
use jangbu_server::{Config, Node};
use kafka_protocol::messages::FetchResponse;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::protocol::StrBytes;

use super::forming::{PATIENCE, Plan, start, started, stop_all, tells};
use super::harness::{Client, FETCH_VERSION, fetch_request, noise, records};
use super::keys::key_client;
use super::metrics::samples;
use super::replication::{create, leader, produce, topic, values};

const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const OFFSET_OUT_OF_RANGE: i16 = 1;
const FENCED_LEADER_EPOCH: i16 = 74;
const UNKNOWN_LEADER_EPOCH: i16 = 75;

/// A node's response to a consumer of a rack that wants the records from `offset` on.
async fn fetch(node: &Node, rack: &str, offset: i64, epoch: i32) -> FetchResponse {
    let mut request = fetch_request("near", offset, 1, Duration::from_millis(100))
        .with_rack_id(StrBytes::from_string(rack.to_owned()));
    request.topics[0].partitions[0].current_leader_epoch = epoch;
    Client::connect(node).await.ask(&request, FETCH_VERSION).await
}

fn partition(response: &FetchResponse) -> &PartitionData {
    &response.responses[0].partitions[0]
}

fn rack(id: i32) -> String {
    format!("rack-{id}")
}

/// Three nodes, each in a rack of its own and with a replica of the topic `near`, which holds two records; and who leads it.
async fn near() -> (Plan, Vec<Node>, i32) {
    let plan = Plan::new();
    let with_rack = |node| Config { rack: rack(i32::try_from(node).unwrap()), ..plan.config(node) };
    let starting = [1, 2, 3].map(|node| start(with_rack(node)));
    let mut nodes = Vec::new();
    for starting in starting {
        nodes.push(started(starting).await);
    }
    tells(&nodes[0], &[1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic("near", 1, 3)).await, (0, 3));
    for (value, offset) in ["one", "two"].into_iter().zip(0..) {
        assert_eq!(produce(&nodes, "near", value).await, offset);
    }
    let led = leader(&nodes[0], "near", 0, &[1, 2, 3]).await;
    (plan, nodes, led)
}

/// Whom the leader names to a consumer in the rack of `node`, once that has caught up, and how many records come with it.
async fn guided(leading: &Node, node: &Node) -> (i32, usize) {
    let guiding = async {
        loop {
            let guided = fetch(leading, &rack(node.id()), 0, -1).await;
            let (told, told_records) = (partition(&guided), records(&guided).len());
            assert_eq!(told.error_code, 0);
            match told.preferred_read_replica.0 {
                -1 => assert_eq!(told_records, 2, "the replica has not caught up yet"),
                preferred => return (preferred, told_records),
            }
        }
    };
    tokio::time::timeout(PATIENCE, guiding).await.expect("it catches up")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_reads_from_the_replica_in_its_rack() {
    let (_plan, nodes, led) = near().await;
    let leading = nodes.iter().find(|node| node.id() == led).unwrap();

    let own = fetch(leading, &rack(led), 0, -1).await;
    assert_eq!((partition(&own).preferred_read_replica.0, records(&own).len()), (-1, 2));
    let unknown = fetch(leading, "rack-9", 0, -1).await;
    assert_eq!((partition(&unknown).preferred_read_replica.0, records(&unknown).len()), (-1, 2));
    let outside = fetch(leading, &rack(led % 3 + 1), 3, -1).await;
    assert_eq!(partition(&outside).error_code, OFFSET_OUT_OF_RANGE, "no other replica is named");

    for node in nodes.iter().filter(|node| node.id() != led) {
        assert_eq!(guided(leading, node).await, (node.id(), 0));

        let reading = async {
            loop {
                let read = fetch(node, &rack(node.id()), 0, 1).await;
                let told = partition(&read);
                assert_eq!((told.error_code, told.preferred_read_replica.0), (0, -1));
                let values: Vec<_> = records(&read).into_iter().map(|(_, value)| value).collect();
                if values.len() == 2 {
                    return values;
                }
            }
        };
        let values = tokio::time::timeout(PATIENCE, reading).await.expect("it follows");
        assert_eq!(values, ["one", "two"]);
        let code = async |rack: &str, offset, epoch| {
            partition(&fetch(node, rack, offset, epoch).await).error_code
        };
        assert_eq!(code(&rack(node.id()), 3, -1).await, OFFSET_OUT_OF_RANGE);
        assert_eq!(code(&rack(node.id()), 0, 0).await, FENCED_LEADER_EPOCH);
        assert_eq!(code(&rack(node.id()), 0, 9).await, UNKNOWN_LEADER_EPOCH);
        assert_eq!(code(&rack(led), 0, 1).await, NOT_LEADER_OR_FOLLOWER);
        assert_eq!(code("", 0, 1).await, NOT_LEADER_OR_FOLLOWER);
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rust_client_goes_where_the_leader_sends_it() {
    let (_plan, nodes, led) = near().await;
    let leading = nodes.iter().find(|node| node.id() == led).unwrap();
    let node = nodes.iter().find(|node| node.id() != led).unwrap();
    assert_eq!(guided(leading, node).await, (node.id(), 0));

    let client = key_client(leading).await;
    let mut consumer = client.consumer(ConsumerConfig::default().with_rack(rack(node.id())));
    consumer.assign("near", 0, 0);
    for value in ["one", "two"] {
        let next = tokio::time::timeout(PATIENCE, consumer.next_record()).await;
        let received = next.expect("a record in time").unwrap();
        assert_eq!(received.record.value.as_deref(), Some(value.as_bytes()));
    }
    let given = samples(node).await["jangbu_fetched_batches_total"];
    assert_eq!(given, 2.0, "both came from the replica in the client's rack");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_of_any_size_cross_racks_compressed_and_unchanged() {
    let (_plan, mut nodes, led) = near().await;
    let leading = nodes.iter().position(|node| node.id() == led).unwrap();
    let metric = async |name: &str| samples(&nodes[leading]).await[name];
    let mut sent = vec!["one".to_owned(), "two".to_owned()];
    for (seed, bytes) in [200, 3_000, 60_000, 200, 3_000].into_iter().enumerate() {
        sent.extend([r#"{"origin":"EWR"}"#.repeat(bytes / 16), noise(seed, bytes)]);
    }
    for value in &sent[2..] {
        produce(&nodes, "near", value).await;
    }
    assert!(metric("jangbu_compression_input_bytes_total").await >= 60_000.0);
    nodes.remove(leading).shutdown().await;
    assert!(values(&nodes, "near").await == sent, "a follower has other records");
    stop_all(nodes).await;
}
