//! What a node does not put up with, and what it says on its HTTP port.

use std::time::Duration;

use bytes::Buf;
use jangbu_server::Config;
use kafka_protocol::messages::fetch_request::ForgottenTopic;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, FetchRequest, ProduceRequest};
use kafka_protocol::protocol::StrBytes;
use tempfile::tempdir;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use super::harness::{
    Client, FETCH_VERSION, NO_SEQUENCE, PRODUCE_VERSION, ask_hasty, batch, config, fetch_request,
    http_get, key, produce_request, records, start, start_node, topic_name,
};
use super::metrics::samples;
use super::replication::until;
use super::restart::ready;

#[tokio::test(flavor = "multi_thread")]
async fn frames_that_are_no_requests_close_only_their_connection() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut good = Client::connect(&node).await;
    good.create_topic("t", 1).await;
    let lying_array = {
        // A Metadata request, version 1, whose array claims 2^31 - 1 topics.
        let mut frame = key(ApiKey::Metadata).to_vec();
        frame.extend([0, 1, 0, 0, 0, 9, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff]);
        let length = u32::try_from(frame.len()).unwrap().to_be_bytes();
        [length.to_vec(), frame].concat()
    };
    let frames: [&[u8]; 6] = [
        &[0x7f, 0xff, 0xff, 0xff],
        &[0xff, 0xff, 0xff, 0xff],
        &[0, 0, 0, 0],
        &[0, 0, 0, 8, 0x7f, 0xff, 0, 0, 0, 0, 0, 0],
        &[0, 0, 0, 9, 0, 3, 0, 1, 0, 0, 0, 0, 0x7f],
        &lying_array,
    ];
    for frame in frames {
        let mut bad = Client::connect(&node).await;
        bad.send_bytes(frame).await;
        assert!(bad.receive_frame().await.is_none(), "{frame:?} got a response");
        assert!(records(&good.fetch("t", 0, 1, Duration::ZERO).await).is_empty());
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_version_of_api_versions_gets_a_response_in_version_0() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    let mut frame = key(ApiKey::ApiVersions).to_vec();
    frame.extend([0, 99, 0, 0, 0, 5, 0xff, 0xff, 0]);
    client.send_frame(&frame).await;
    let (id, response) = client.receive::<ApiVersionsRequest>(0).await;
    assert_eq!((id, response.error_code), (5, 35));
    assert!(response.api_keys.iter().any(|api| api.api_key == ApiKey::ApiVersions as i16));
    let named = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("test"))
        .with_client_software_version(StrBytes::from_static_str("1.0"));
    let response = client.ask(&named, 4).await;
    let produce = response.api_keys.iter().find(|api| api.api_key == 0).unwrap();
    assert_eq!((produce.min_version, produce.max_version), (0, 13), "KAFKA-18659");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_beyond_the_limit_are_closed() {
    let dir = tempdir().unwrap();
    let limited = Config { connections_max: 2, ..config(dir.path()) };
    let node = start_node(limited).await.unwrap();
    let mut first = Client::connect(&node).await;
    first.create_topic("t", 1).await;
    let mut second = Client::connect(&node).await;
    assert!(records(&second.fetch("t", 0, 1, Duration::ZERO).await).is_empty());
    let mut third = Client::connect(&node).await;
    assert!(third.receive_frame().await.is_none());
    assert!(records(&first.fetch("t", 0, 1, Duration::ZERO).await).is_empty());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_keeps_a_connection_without_using_it() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    Client::connect(&node).await.create_topic("t", 1).await;
    node.shutdown().await;
    let limited = Config { connections_max: 1, connection_idle_ms: 300, ..config(dir.path()) };
    let node = start_node(limited).await.unwrap();
    let mut torn = Client::connect(&node).await;
    torn.send_bytes(b"\0\0\0\x64\0\x03").await;
    assert!(torn.receive_frame().await.is_none(), "the rest of the request does not come");
    until("the place of a client that went away while it waited", async || {
        let mut client = Client::connect(&node).await;
        client.send(&fetch_request("t", 0, 1, Duration::from_secs(600)), FETCH_VERSION).await;
        // Whoever finds no place hears that at once.
        let told = tokio::time::timeout(Duration::from_millis(200), client.receive_frame()).await;
        told.is_err().then_some(())
    })
    .await;
    until("a place", async || {
        let mut client = Client::connect(&node).await;
        client.send(&fetch_request("t", 0, 1, Duration::ZERO), FETCH_VERSION).await;
        client.receive_frame().await.map(|_| ())
    })
    .await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn so_many_may_be_connected_to_the_http_port() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut idle = Vec::new();
    for _ in 0..(jangbu_engine::open_files_limit() / 16).min(512) {
        idle.push(TcpStream::connect(node.http_addr()).await.unwrap());
    }
    assert!(http_get(&node, "/healthz").await.0.contains("200"));
    assert_eq!(idle[0].read(&mut [0]).await.unwrap(), 0, "the oldest was evicted");
    drop(idle);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_responds_to_long_polls() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    client.produce("t", 0, batch(&["a"], NO_SEQUENCE)).await;
    let wants_more = fetch_request("t", 0, i32::MAX, Duration::from_secs(600));
    client.send(&wants_more, FETCH_VERSION).await;
    while samples(&node).await["jangbu_partition_reads_total{source=\"cache\"}"] == 0.0 {}
    node.shutdown().await;
    let (_, response) = client.receive::<FetchRequest>(FETCH_VERSION).await;
    assert_eq!(records(&response), [(0, "a".to_owned())], "what there is");
}

#[tokio::test(flavor = "multi_thread")]
async fn http_tells_health_readiness_and_metrics() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 3).await;
    assert!(http_get(&node, "/healthz").await.0.contains("200"));
    let (_, metrics) = http_get(&node, "/metrics").await;
    assert!(metrics.contains("jangbu_partitions 3"), "{metrics}");
    assert!(http_get(&node, "/nothing").await.0.contains("404"));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_request_that_never_comes_keeps_nobody_waiting_for_ever() {
    let dir = tempdir().unwrap();
    let small =
        Config { produce_bytes_max: Some(1 << 20), request_arrival_ms: 200, ..config(dir.path()) };
    let node = start_node(small).await.unwrap();
    Client::connect(&node).await.create_topic("t", 1).await;
    let mut bad = Client::connect(&node).await;
    // Claims all the memory there is, and sends nothing more.
    bad.send_bytes(&(1_u32 << 20).to_be_bytes()).await;
    let large = produce_request("t", 0, batch(&[&"x".repeat(100_000)], NO_SEQUENCE));
    let produce = async || {
        let response = ask_hasty(&node, &large, PRODUCE_VERSION).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    };
    loop {
        // Without the limit neither of the two would ever come.
        tokio::select! {
            biased;
            frame = bad.receive_frame() => {
                assert!(frame.is_none(), "its connection is closed");
                break;
            }
            () = produce() => {}
        }
    }
    produce().await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_that_waits_gives_up_its_memory_for_others() {
    let dir = tempdir().unwrap();
    let small = Config { produce_bytes_max: Some(1 << 20), ..config(dir.path()) };
    let node = start_node(small).await.unwrap();
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    client.create_topic("u", 1).await;
    let forgotten =
        ForgottenTopic::default().with_topic(topic_name("t")).with_partitions(vec![0; 240_000]);
    let fetch = fetch_request("t", 0, 1, Duration::from_secs(600))
        .with_forgotten_topics_data(vec![forgotten]);
    let mut waiting = Client::connect(&node).await;
    waiting.send(&fetch, FETCH_VERSION).await;
    while samples(&node).await["jangbu_request_bytes"] < 900_000.0 {}
    let large = batch(&[&"x".repeat(200_000)], NO_SEQUENCE);
    assert_eq!(client.produce("u", 0, large).await.error_code, 0);
    let (_, nothing) = waiting.receive::<FetchRequest>(FETCH_VERSION).await;
    assert!(records(&nothing).is_empty());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_has_said_all_gets_responses_in_order_or_not_at_all() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    let fetch = fetch_request("t", 0, 1, Duration::from_secs(5));
    let first = client.send(&fetch, FETCH_VERSION).await;
    client.send(&ApiVersionsRequest::default(), 0).await;
    client.say_no_more().await;
    // Whether the node sees the end while the fetch waits is up to the network.
    if let Some(mut frame) = client.receive_frame().await {
        assert_eq!(frame.get_i32(), first);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_sender_holds_up_nobody_and_its_request_is_served() {
    const HALTING: usize = 9_000;
    let dir = tempdir().unwrap();
    let patient = Config {
        produce_bytes_max: Some(1 << 20),
        request_arrival_ms: 600_000,
        ..config(dir.path())
    };
    let node = start_node(patient).await.unwrap();
    let mut good = Client::connect(&node).await;
    good.create_topic("t", 1).await;
    let large = batch(&[&"x".repeat(100_000)], NO_SEQUENCE);
    let larger = produce_request("t", 0, batch(&[&"0123456789".repeat(99_000)], NO_SEQUENCE));
    for begun in [20, HALTING] {
        let mut slow = Client::connect(&node).await;
        let (_, frame) = slow.frame(&larger, PRODUCE_VERSION);
        slow.send_bytes(&frame[..begun]).await;
        if begun == HALTING {
            // It has nearly all request memory.
            while samples(&node).await["jangbu_request_bytes"] == 0.0 {}
        }
        let before = good.produce("t", 0, large.clone()).await;
        assert_eq!(before.error_code, 0);
        // The request behind it is found where it begins.
        slow.send_bytes(&[&frame[begun..], &frame].concat()).await;
        for offset in [before.base_offset + 1, before.base_offset + 2] {
            let (_, response) = slow.receive::<ProduceRequest>(PRODUCE_VERSION).await;
            let partition = &response.responses[0].partition_responses[0];
            assert_eq!((partition.error_code, partition.base_offset), (0, offset));
        }
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_over_which_nothing_is_asked_is_closed() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    Client::connect(&node).await.create_topic("t", 1).await;
    node.shutdown().await;
    let node = start_node(Config { connection_idle_ms: 300, ..config(dir.path()) }).await.unwrap();
    ready(&node).await;
    let wait = fetch_request("t", 0, 1, Duration::from_secs(1));
    until("a response: whoever waits for one is not idle", async || {
        // On a busy machine it may ask too late.
        let mut client = Client::connect(&node).await;
        client.send(&wait, FETCH_VERSION).await;
        client.receive_frame().await?;
        assert!(client.receive_frame().await.is_none());
        Some(())
    })
    .await;
    node.shutdown().await;
}
