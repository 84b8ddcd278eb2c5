//! What Fetch, ListOffsets, DescribeProducers and `/metrics` report while transactions are open, committed and aborted.

use jangbu_server::Node;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{DescribeProducersRequest, FetchRequest};

use super::{single, topic_id};
use crate::configs::{BROKER, set};
use crate::forming::{PATIENCE, stop_all};
use crate::harness::{Client, FETCH_VERSION, NO_SEQUENCE, batch, topic_name};
use crate::metrics::{samples, series, whole_samples};
use crate::replication::until;
use crate::retention::delete_records;
use crate::transaction_client::{
    Producer, Protocol, READ_COMMITTED, READ_UNCOMMITTED, fetch_at, isolated_fetch, stable_end,
    visible_values,
};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
/// Later than every marker, and within the default `message.timestamp.after.max.ms`.
const AHEAD_MS: u128 = 1_800_000;

/// Leaves `t-0` with the high watermark 7 and the last stable offset 5, and returns the producer of the open transaction:
///
/// ```text
/// offset  0        1     2      3      4       5     6
///         aborted  kept  abort  plain  commit  open  behind
/// ```
pub(super) async fn interleave(
    nodes: &[Node],
    client: &mut Client,
    protocol: Protocol,
) -> Producer {
    let mut aborting = Producer::init(nodes, "aborting", protocol).await;
    let mut committing = Producer::init(nodes, "committing", protocol).await;
    aborting.send(nodes, "t", 0, "aborted").await;
    committing.send(nodes, "t", 0, "kept").await;
    aborting.abort(nodes).await;
    until("the abort marker", async || {
        (client.list_offset("t", 0, LATEST, READ_UNCOMMITTED).await.offset == 3).then_some(())
    })
    .await;
    assert_eq!(client.produce("t", 0, batch(&["plain"], NO_SEQUENCE)).await.base_offset, 3);
    committing.commit(nodes).await;
    assert_eq!(committing.send(nodes, "t", 0, "open").await, 5);
    assert_eq!(client.produce("t", 0, batch(&["behind"], NO_SEQUENCE)).await.base_offset, 6);
    committing
}

/// The first offsets of the listed aborted transactions.
pub(super) fn aborted(data: &PartitionData) -> Option<Vec<i64>> {
    data.aborted_transactions.as_ref().map(|all| all.iter().map(|txn| txn.first_offset).collect())
}

async fn ask(client: &mut Client, request: &FetchRequest) -> PartitionData {
    client.ask(request, FETCH_VERSION).await.responses.remove(0).partitions.remove(0)
}

async fn receive(client: &mut Client) -> PartitionData {
    let receiving = tokio::time::timeout(PATIENCE, client.receive::<FetchRequest>(FETCH_VERSION));
    receiving.await.expect("the long poll ends").1.responses.remove(0).partitions.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_fetch_version_applies_the_isolation_level() {
    let (_dir, nodes, mut client) = single(1).await;
    interleave(&nodes, &mut client, Protocol::V1).await;
    let topic_id = topic_id(&mut client).await;
    let levels = [
        (READ_COMMITTED, Some(vec![0]), &["kept", "plain"][..]),
        (READ_UNCOMMITTED, None, &["aborted", "kept", "plain", "open", "behind"]),
    ];
    for version in 4..=18 {
        for (level, listed, values) in &levels {
            let mut request = isolated_fetch("t", 0, 0, *level);
            request.topics[0].topic_id = topic_id;
            let data = client.ask(&request, version).await.responses.remove(0).partitions.remove(0);
            let case = format!("version {version}, level {level}");
            assert_eq!((data.high_watermark, data.last_stable_offset), (7, 5), "{case}");
            assert_eq!(aborted(&data), *listed, "{case}");
            assert_eq!(visible_values(&data), *values, "{case}");
        }
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_aborted_transaction_is_listed_from_its_first_batch_to_its_marker() {
    let (_dir, nodes, mut client) = single(1).await;
    interleave(&nodes, &mut client, Protocol::V2).await;
    for from in 0..=7 {
        let mut request = isolated_fetch("t", 0, from, READ_COMMITTED);
        request.topics[0].partitions[0].partition_max_bytes = 1;
        let data = ask(&mut client, &request).await;
        assert_eq!(data.error_code, 0, "from {from}");
        assert_eq!(aborted(&data), Some(if from <= 2 { vec![0] } else { vec![] }), "from {from}");
        assert_eq!(data.records.unwrap().is_empty(), from >= 5, "from {from}");
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_aborted_transactions_counts_against_the_response_limit() {
    let (_dir, nodes, mut client) = single(1).await;
    let mut producer = Producer::init(&nodes, "p", Protocol::V2).await;
    for _ in 0..20 {
        producer.send(&nodes, "t", 0, "x").await;
        producer.abort(&nodes).await;
    }
    assert_eq!(stable_end(&nodes, "t", 0).await, 40);
    let all = fetch_at(&nodes, "t", 0, 0, READ_UNCOMMITTED).await.records.unwrap().len();
    let request = isolated_fetch("t", 0, 0, READ_COMMITTED).with_max_bytes(all.try_into().unwrap());
    let data = ask(&mut client, &request).await;
    let (listed, bytes) = (aborted(&data).unwrap().len(), data.records.as_ref().unwrap().len());
    assert!(listed >= 15 && bytes + 17 * listed <= all, "{bytes} of {all} bytes, {listed} listed");
    assert_eq!(visible_values(&data), [""; 0]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_poll_reads_nothing_while_the_last_stable_offset_is_stuck_and_ends_when_it_moves() {
    let (_dir, nodes, mut client) = single(1).await;
    let mut open = interleave(&nodes, &mut client, Protocol::V1).await;
    let reads = async || series(&nodes[0], "jangbu_partition_reads_total").await;
    let before = reads().await;
    let mut reader = Client::connect(&nodes[0]).await;
    let request = isolated_fetch("t", 0, 5, READ_COMMITTED).with_max_wait_ms(600_000);
    reader.send(&request, FETCH_VERSION).await;
    for _ in 0..20 {
        assert_eq!(client.produce("t", 0, batch(&["more"], NO_SEQUENCE)).await.error_code, 0);
    }
    assert_eq!(reads().await, before);
    open.commit(&nodes).await;
    let data = receive(&mut reader).await;
    assert_eq!((data.high_watermark, data.last_stable_offset), (28, 28));
    assert_eq!(visible_values(&data).len(), 22);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_beyond_the_last_stable_offset_do_not_count_towards_min_bytes() {
    let (_dir, nodes, mut client) = single(1).await;
    let mut open = interleave(&nodes, &mut client, Protocol::V2).await;
    let stable = fetch_at(&nodes, "t", 0, 0, READ_COMMITTED).await.records.unwrap().len();
    let request = isolated_fetch("t", 0, 0, READ_COMMITTED)
        .with_min_bytes(i32::try_from(stable).unwrap() + 1)
        .with_max_wait_ms(600_000);
    let mut reader = Client::connect(&nodes[0]).await;
    reader.send(&request, FETCH_VERSION).await;
    open.send(&nodes, "t", 0, "open too").await;
    open.abort(&nodes).await;
    let data = receive(&mut reader).await;
    assert_eq!(aborted(&data), Some(vec![0, 5]));
    assert_eq!(visible_values(&data), ["kept", "plain", "behind"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_omits_a_blocked_partition_until_its_transaction_ends() {
    let (_dir, nodes, mut client) = single(1).await;
    let mut open = interleave(&nodes, &mut client, Protocol::V2).await;
    let full = isolated_fetch("t", 0, 5, READ_COMMITTED).with_session_epoch(0);
    let session = client.ask(&full, FETCH_VERSION).await.session_id;
    let next = |epoch| {
        full.clone().with_topics(Vec::new()).with_session_id(session).with_session_epoch(epoch)
    };
    let quiet = client.ask(&next(1), FETCH_VERSION).await;
    assert_eq!((quiet.error_code, quiet.responses.len()), (0, 0));
    client.send(&next(2).with_max_wait_ms(600_000), FETCH_VERSION).await;
    open.abort(&nodes).await;
    let data = receive(&mut client).await;
    assert_eq!((data.last_stable_offset, aborted(&data)), (8, Some(vec![5])));
    assert_eq!(visible_values(&data), ["behind"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn list_offsets_stops_at_the_last_stable_offset_for_read_committed() {
    let (_dir, nodes, mut client) = single(1).await;
    let mut open = interleave(&nodes, &mut client, Protocol::V1).await;
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    open.timestamp = i64::try_from(now + AHEAD_MS).unwrap();
    assert_eq!(open.send(&nodes, "t", 0, "newest").await, 7);
    let timestamps = [LATEST, EARLIEST, 1_000, open.timestamp, MAX_TIMESTAMP];
    let mut offsets = async |level| {
        let mut found = Vec::new();
        for timestamp in timestamps {
            let told = client.list_offset("t", 0, timestamp, level).await;
            assert_eq!(told.error_code, 0);
            found.push(told.offset);
        }
        found
    };
    assert_eq!(offsets(READ_UNCOMMITTED).await, [8, 0, 0, 7, 7]);
    assert_eq!(offsets(READ_COMMITTED).await, [5, 0, 0, -1, -1]);
    open.commit(&nodes).await;
    stable_end(&nodes, "t", 0).await;
    assert_eq!(offsets(READ_COMMITTED).await, [9, 0, 0, 7, 7]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_the_start_of_a_transaction_keeps_the_rest_of_it_hidden() {
    let (_dir, nodes, mut client) = single(1).await;
    let mut open = interleave(&nodes, &mut client, Protocol::V2).await;
    assert_eq!(open.send(&nodes, "t", 0, "rest").await, 7);
    assert_eq!(delete_records(&mut client, "t", 6).await, (0, 6));
    let data = fetch_at(&nodes, "t", 0, 6, READ_COMMITTED).await;
    assert_eq!((data.log_start_offset, data.last_stable_offset), (6, 6));
    assert_eq!(visible_values(&data), [""; 0]);
    open.abort(&nodes).await;
    stable_end(&nodes, "t", 0).await;
    assert_eq!(visible_values(&fetch_at(&nodes, "t", 0, 6, READ_COMMITTED).await), ["behind"]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn describe_producers_reports_the_open_transaction_and_the_coordinator_epoch() {
    let (_dir, nodes, mut client) = single(1).await;
    let open = interleave(&nodes, &mut client, Protocol::V1).await;
    let mut first = Producer::init(&nodes, "first", Protocol::V1).await;
    first.send(&nodes, "t", 0, "no marker yet").await;
    let topic = TopicRequest::default().with_name(topic_name("t")).with_partition_indexes(vec![0]);
    let response =
        client.ask(&DescribeProducersRequest::default().with_topics(vec![topic]), 0).await;
    let producers = &response.topics[0].partitions[0].active_producers;
    let state = |is_wanted: &dyn Fn(i64) -> bool| {
        let found = producers.iter().find(|state| is_wanted(state.producer_id.0)).unwrap();
        (found.current_txn_start_offset, found.last_sequence, found.coordinator_epoch >= 0)
    };
    assert_eq!(state(&|id| id == open.id), (5, 1, true));
    assert_eq!(state(&|id| id == first.id), (7, 0, false));
    assert_eq!(state(&|id| id != open.id && id != first.id), (-1, 0, true));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_show_an_open_transaction_until_it_ends() {
    let (_dir, nodes, mut client) = single(1).await;
    let mut open = interleave(&nodes, &mut client, Protocol::V1).await;
    let per_partition = async || series(&nodes[0], "jangbu_partition_last_stable_offset").await;
    let expected = [
        "jangbu_partition_last_stable_offset_lag_records{topic=\"t\",partition=\"0\"} 2",
        "jangbu_partition_last_stable_offset{topic=\"t\",partition=\"0\"} 5",
    ];
    assert_eq!(per_partition().await, expected);
    let gauges = async || {
        let now = samples(&nodes[0]).await;
        let names = [
            "jangbu_transactions_open",
            "jangbu_led_transactions_open",
            "jangbu_last_stable_offset_lag_max_records",
        ];
        let ages = [
            "jangbu_transactions_oldest_age_seconds",
            "jangbu_led_transactions_oldest_age_seconds",
        ];
        (names.map(|name| now[name]), ages.map(|name| now[name] > 0.0))
    };
    let open_gauges = ([1.0, 1.0, 2.0], [true; 2]);
    until("one is open", async || (gauges().await == open_gauges).then_some(())).await;

    set(&mut client, BROKER, "", "jangbu.metrics.max.series", "1").await;
    assert_eq!(per_partition().await, [""; 0]);
    let omitted = "jangbu_metrics_series_omitted{kind=\"partition\"}";
    assert_eq!(whole_samples(&nodes[0]).await[omitted], 2);
    assert_eq!(gauges().await, open_gauges, "the limit does not apply to totals");

    open.commit(&nodes).await;
    until("none is open", async || (gauges().await == ([0.0; 3], [false; 2])).then_some(())).await;
    assert_eq!(whole_samples(&nodes[0]).await[omitted], 0);
    stop_all(nodes).await;
}
