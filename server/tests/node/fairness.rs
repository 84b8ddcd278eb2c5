//! One client's flood, or its silence, costs the others little: everybody gets memory in turn, and nobody keeps it
//! without using it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use jangbu_server::{Config, Node};
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::{
    DescribeGroupsRequest, FetchRequest, JoinGroupRequest, ProduceRequest,
};
use kafka_protocol::records::Compression;
use tempfile::tempdir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::configs::{BROKER, TOPIC, set};
use super::forming::PATIENCE;
use super::groups::{NOT_AVAILABLE, coordinator, group, heartbeat, joining};
use super::harness::{
    Client, FETCH_VERSION, NO_SEQUENCE, PRODUCE_VERSION, ask_hasty, batch, config, fetch_request,
    produce_request, record_bytes, records, start_node,
};
use super::keys::{compacted, keyed};
use super::metrics::samples;
use super::replication::{create, until};
use super::restart::ready;

const IN_FLIGHT: usize = 100;
/// Of the flood's batches, while the other client waits for one of its own.
const IN_BETWEEN_MAX: i64 = 1_000;
const SMALL: usize = 32 << 20;
const BATCHES: usize = 300;
const SILENT_REQUESTS: usize = 64;
const SLOW: &str = "jangbu_connections_failed_total{reason=\"slow\"}";

/// Keeps as many large requests under way until told to stop; `end` is the offset behind the last one acknowledged.
async fn flood(mut client: Client, end: Arc<AtomicI64>, done: Arc<AtomicBool>) {
    let request = produce_request("t", 0, batch(&[&"x".repeat(100_000)], NO_SEQUENCE));
    for _ in 0..IN_FLIGHT {
        client.send(&request, PRODUCE_VERSION).await;
    }
    while !done.load(Ordering::Acquire) {
        let (_, response) = client.receive::<ProduceRequest>(PRODUCE_VERSION).await;
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 0, "{:?}", partition.error_message);
        end.store(partition.base_offset + 1, Ordering::Release);
        client.send(&request, PRODUCE_VERSION).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_quiet_producer_is_served_in_turn_beside_a_flood() {
    let dir = tempdir().unwrap();
    let small = Config { memory: Some(SMALL), ..config(dir.path()) };
    let node = start_node(small).await.unwrap();
    let mut quiet = Client::connect(&node).await;
    quiet.create_topic("t", 1).await;
    let (end, done) = (Arc::new(AtomicI64::new(0)), Arc::new(AtomicBool::new(false)));
    let flooding = Client::connect(&node).await;
    let flooding = tokio::spawn(flood(flooding, Arc::clone(&end), Arc::clone(&done)));
    while end.load(Ordering::Acquire) == 0 {
        tokio::task::yield_now().await;
    }
    // Both sizes: what is counted against the memory for requests, and what is not.
    for (count, size) in [20_000, 10].into_iter().cycle().enumerate() {
        if count >= 30 && end.load(Ordering::Acquire) > 100 + i64::try_from(count).unwrap() {
            break;
        }
        assert!(!flooding.is_finished(), "the flood goes on");
        let mine = batch(&[&"y".repeat(size)], NO_SEQUENCE);
        let before = end.load(Ordering::Acquire);
        let response = quiet.produce("t", 0, mine).await;
        assert_eq!(response.error_code, 0);
        let in_between = response.base_offset - before;
        assert!(in_between <= IN_BETWEEN_MAX, "{in_between} batches of the flood came before one");
    }
    done.store(true, Ordering::Release);
    flooding.await.unwrap();
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_wait_for_each_other_keep_memory_from_no_producer() {
    const JOIN_VERSION: i16 = 3;
    let dir = tempdir().unwrap();
    let small = Config { memory: Some(SMALL), ..config(dir.path()) };
    let node = start_node(small).await.unwrap();
    let mut producer = Client::connect(&node).await;
    producer.create_topic("t", 1).await;
    set(&mut producer, BROKER, "", "group.initial.rebalance.delay.ms", "60000").await;
    coordinator(&node, "g").await;
    heartbeat(&node, "g", "nobody", 0).await;
    let join = joining("g", &[("range", Bytes::from(vec![0; 1_000_000]))]);
    let mut waiting = Vec::new();
    // All that requests and members have memory for.
    for _ in 0..4 {
        let mut member = Client::connect(&node).await;
        member.send(&join, JOIN_VERSION).await;
        waiting.push(member);
    }
    // A member whose request is still arriving could be overtaken by the late one.
    let describe = DescribeGroupsRequest::default().with_groups(vec![group("g")]);
    until("four members", async || {
        (producer.ask(&describe, 5).await.groups[0].members.len() == 4).then_some(())
    })
    .await;
    let refused = async {
        let mut late = Client::connect(&node).await;
        while late.ask(&join, JOIN_VERSION).await.error_code != NOT_AVAILABLE {}
    };
    let produced = async {
        refused.await;
        producer.produce("t", 0, batch(&[&"x".repeat(900_000)], NO_SEQUENCE)).await.error_code
    };
    tokio::select! {
        code = produced => assert_eq!(code, 0),
        (_, joined) = waiting[0].receive::<JoinGroupRequest>(JOIN_VERSION) => {
            panic!("the group had to get together first: {}", joined.error_code)
        }
    }
    node.shutdown().await;
}

/// Lets so many clients connect that read no responses, and more until responses take up so many bytes: on a busy machine the first
/// may have been sent away before anybody looks.
async fn silent_until<T>(
    node: &Node,
    count: usize,
    response_bytes: f64,
    connect: impl AsyncFn() -> T,
) -> Vec<T> {
    let mut silent = Vec::new();
    for _ in 0..count {
        silent.push(connect().await);
    }
    until("they keep all memory", async || {
        let taken = samples(node).await["jangbu_answer_bytes"];
        if taken < response_bytes {
            silent.push(connect().await);
            return None;
        }
        Some(())
    })
    .await;
    silent
}

#[tokio::test(flavor = "multi_thread")]
async fn http_clients_that_read_no_responses_keep_memory_from_consumers_for_a_while_only() {
    let dir = tempdir().unwrap();
    let small = Config { memory: Some(SMALL), request_arrival_ms: 300, ..config(dir.path()) };
    let node = start_node(small).await.unwrap();
    assert_eq!(create(&node, compacted("t", 1, 1)).await.0, 0);
    let records_of_k = keyed(&[(Some("k"), Some(&"x".repeat(900_000)), 1)], Compression::None);
    let request = produce_request("t", 0, records_of_k);
    let written = ask_hasty(&node, &request, PRODUCE_VERSION).await;
    assert_eq!(written.responses[0].partition_responses[0].error_code, 0);
    let silent = async || {
        let mut stream = TcpStream::connect(node.http_addr()).await.unwrap();
        // More than the kernel takes for somebody who does not read.
        let request = "GET /topics/t/keys/k HTTP/1.1\r\nHost: x\r\n\r\n".repeat(100);
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    };
    let _silent = silent_until(&node, 24, 1.5e6, silent).await;
    let reading = async {
        let request = fetch_request("t", 0, 1, Duration::ZERO);
        for _ in 0..10 {
            assert_eq!(records(&ask_hasty(&node, &request, FETCH_VERSION).await).len(), 1);
        }
    };
    // After a minute they would go for being idle.
    let read = tokio::time::timeout(Duration::from_secs(30), reading).await;
    assert!(read.is_ok(), "consumers got no memory");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn http_clients_that_pause_hold_up_nobody_and_get_their_whole_response() {
    let dir = tempdir().unwrap();
    let small = Config { memory: Some(SMALL), request_arrival_ms: 300, ..config(dir.path()) };
    let node = start_node(small).await.unwrap();
    assert_eq!(create(&node, compacted("t", 1, 1)).await.0, 0);
    let mut client = Client::connect(&node).await;
    set(&mut client, TOPIC, "t", "max.message.bytes", "20000000").await;
    // More than the kernel buffers for a client that does not read, and no two chunks of it are alike.
    let value: String = (0..2_000_000).map(|number| format!("{number:07},")).collect();
    let record = keyed(&[(Some("k"), Some(&value), 1)], Compression::None);
    assert_eq!(client.produce("t", 0, record).await.error_code, 0);
    // Two of them fill the response memory, so each later one starts only when an earlier one has released it.
    let mut paused = Vec::new();
    for _ in 0..4 {
        let mut stream = TcpStream::connect(node.http_addr()).await.unwrap();
        let request = "GET /topics/t/keys/k HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
        stream.write_all(request.as_bytes()).await.unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), b'H');
        paused.push(stream);
    }
    assert_eq!(records(&client.fetch("t", 0, 1, Duration::ZERO).await).len(), 1);
    for mut stream in paused {
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.split_once("\r\n\r\n").unwrap().1 == value, "{} bytes", response.len());
    }
    node.shutdown().await;
}

/// A topic with so many batches of 14 kB, written by requests that are too small to be counted.
async fn filled(node: &Node, batches: usize) -> Client {
    let mut client = Client::connect(node).await;
    client.create_topic("t", 1).await;
    let request = produce_request("t", 0, batch(&[&"x".repeat(14_000)], NO_SEQUENCE));
    client.send_burst(&request, PRODUCE_VERSION, batches).await;
    for _ in 0..batches {
        let (_, response) = client.receive::<ProduceRequest>(PRODUCE_VERSION).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
    client
}

/// A client that asks for a mebibyte so many times and reads no response.
async fn silent(node: &Node, requests: usize) -> Client {
    let mut client = Client::connect(node).await;
    let request = fetch_request("t", 0, 1, Duration::ZERO);
    client.send_burst(&request, FETCH_VERSION, requests).await;
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn slow_readers_release_their_memory_and_still_get_every_response() {
    let dir = tempdir().unwrap();
    let small = Config { memory: Some(SMALL), request_arrival_ms: 300, ..config(dir.path()) };
    let node = start_node(small).await.unwrap();
    drop(filled(&node, BATCHES).await);
    let slow_readers = read_beside_slow_readers(&node).await;
    let whole = fetch_request("t", 0, 1, Duration::ZERO);
    let whole = record_bytes(&ask_hasty(&node, &whole, FETCH_VERSION).await);
    // Responses that are under way do not depend on the log.
    Client::connect(&node).await.delete_topic("t").await;
    for mut reader in slow_readers {
        for request in 0..SILENT_REQUESTS {
            let (id, response) = reader.receive::<FetchRequest>(FETCH_VERSION).await;
            assert_eq!(usize::try_from(id), Ok(request));
            let got = response.responses[0].partitions[0].records.clone().unwrap_or_default();
            assert!(got.starts_with(&whole) || whole.starts_with(&got), "response {id} is damaged");
        }
    }
    assert_eq!(samples(&node).await[SLOW], 0.0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn without_disk_space_clients_that_read_nothing_are_disconnected() {
    let dir = tempdir().unwrap();
    let small = Config { memory: Some(SMALL), ..config(dir.path()) };
    let node = start_node(small.clone()).await.unwrap();
    set(&mut filled(&node, BATCHES).await, TOPIC, "t", "retention.ms", "-1").await;
    node.shutdown().await;
    let full = Config { disk_reserve_bytes: Some(1 << 60), request_arrival_ms: 300, ..small };
    let node = start_node(full).await.unwrap();
    ready(&node).await;
    let slow_readers = read_beside_slow_readers(&node).await;
    until("a disconnect", async || (samples(&node).await[SLOW] > 0.0).then_some(())).await;
    drop(slow_readers);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_producer_that_reads_no_responses_holds_no_request_memory() {
    let dir = tempdir().unwrap();
    let small = Config { produce_bytes_max: Some(1 << 20), ..config(dir.path()) };
    let node = start_node(small).await.unwrap();
    let mut good = Client::connect(&node).await;
    good.create_topic("t", 1).await;
    // Takes most of the request memory, and has a response of 100 kB.
    let mut request = produce_request("none", 0, vec![0; 900_000].into());
    let empty = (1..3000).map(|index| PartitionProduceData::default().with_index(index));
    request.topic_data[0].partition_data.extend(empty);
    let mut deaf = Client::connect(&node).await;
    let (_, frame) = deaf.frame(&request, PRODUCE_VERSION);
    let sending = async {
        loop {
            deaf.send_bytes(&frame).await;
        }
    };
    let producing = async {
        let mut blocked = 0;
        while blocked < 50 {
            let holds = samples(&node).await["jangbu_answer_bytes"] > 0.0;
            blocked = if holds { blocked + 1 } else { 0 };
        }
        good.produce("t", 0, batch(&[&"x".repeat(500_000)], NO_SEQUENCE)).await.error_code
    };
    tokio::select! {
        code = tokio::time::timeout(PATIENCE, producing) => assert_eq!(code, Ok(0)),
        () = sending => {}
    }
    drop(deaf);
    node.shutdown().await;
}

/// Connects clients that read nothing until they hold all response memory, and reads the whole topic beside them.
async fn read_beside_slow_readers(node: &Node) -> Vec<Client> {
    let limit = samples(node).await["jangbu_answer_limit_bytes"];
    assert_eq!(limit, f64::from(2 << 20));
    // Beyond what the kernel holds for them, each of them holds a response of a mebibyte or waits for memory.
    let kept =
        silent_until(node, 6, limit * 0.9, async || silent(node, SILENT_REQUESTS).await).await;
    let reading = async {
        let mut next = 0;
        while next < i64::try_from(BATCHES).unwrap() {
            let request = fetch_request("t", next, 1, Duration::ZERO);
            let found = records(&ask_hasty(node, &request, FETCH_VERSION).await);
            assert_eq!(found[0].0, next);
            next += i64::try_from(found.len()).unwrap();
        }
    };
    let watching = async {
        loop {
            let taken = samples(node).await["jangbu_answer_bytes"];
            assert!(taken <= limit, "{taken} bytes of responses");
        }
    };
    tokio::select! {
        () = reading => {}
        () = watching => {}
    }
    kept
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_fetch_that_waits_for_more_holds_nothing_and_wants_no_more_than_there_is_memory_for() {
    let dir = tempdir().unwrap();
    let small = Config { memory: Some(SMALL), ..config(dir.path()) };
    let node = start_node(small).await.unwrap();
    let mut producer = filled(&node, 10).await;
    let mut waiting = Client::connect(&node).await;
    let greedy = fetch_request("t", 0, i32::MAX, Duration::from_secs(600));
    waiting.send(&greedy, FETCH_VERSION).await;
    let mut quiet = 0;
    while quiet < 20 {
        quiet += u32::from(samples(&node).await["jangbu_answer_bytes"] == 0.0);
    }
    for _ in 0..50 {
        let mine = batch(&[&"x".repeat(14_000)], NO_SEQUENCE);
        assert_eq!(producer.produce("t", 0, mine).await.error_code, 0);
    }
    let (_, response) = waiting.receive::<FetchRequest>(FETCH_VERSION).await;
    assert!(records(&response).len() > 30, "half a mebibyte, in batches of 14 kB");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_client_that_reads_late_keeps_its_connection_while_nobody_wants_its_memory() {
    const REQUESTS: usize = 20;
    let dir = tempdir().unwrap();
    let hasty = Config { memory: Some(SMALL), request_arrival_ms: 1, ..config(dir.path()) };
    let node = start_node(hasty).await.unwrap();
    drop(filled(&node, 100).await);
    let mut late = silent(&node, REQUESTS).await;
    let mut held = 0;
    while held < 50 {
        held += u32::from(samples(&node).await["jangbu_answer_bytes"] > 0.0);
    }
    for _ in 0..REQUESTS {
        let (_, response) = late.receive::<FetchRequest>(FETCH_VERSION).await;
        assert_eq!(records(&response)[0].0, 0);
    }
    until("the response memory is released", async || {
        (samples(&node).await["jangbu_answer_bytes"] == 0.0).then_some(())
    })
    .await;
    node.shutdown().await;
}
