//! Tails and searches: what they send, how they resume, and when they end.

use kafka_protocol::messages::DeleteAclsRequest;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use serde_json::{Value, json};

use super::client::{Event, Events, Http, add_users, allow, secured};
use super::read::{T, append, single, three};
use crate::forming::{Plan, stop_all};
use crate::harness::{Client, noise, start_cluster_with};
use crate::keys::{compacted, write};
use crate::replication::{create, topic, until};
use crate::transaction_client::leader_node;

async fn record(events: &mut Events) -> Event {
    loop {
        let event = events.next().await.expect("a record");
        if event.name != "warning" {
            assert_eq!(event.name, "record", "{event:?}");
            return event;
        }
    }
}

async fn value(events: &mut Events) -> Value {
    record(events).await.data["value"]["data"].take()
}

/// The partitions and offsets of the matches, and the data of the `end` event.
pub(super) async fn search(http: &Http, path: &str) -> (Vec<(i64, i64)>, Value) {
    let (mut events, mut found) = (http.events(path).await, Vec::new());
    loop {
        let Event { name, data, .. } = events.next().await.expect("an end event");
        match name.as_str() {
            "record" => {
                found.push((data["partition"].as_i64().unwrap(), data["offset"].as_i64().unwrap()))
            }
            "end" => return (found, data),
            name => assert_eq!(name, "progress", "{data}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tail_follows_a_failover_and_resumes_exactly_on_another_node() {
    let plan = Plan::new();
    let mut nodes = three(&plan, 3).await;
    for partition in 0..3 {
        append(&nodes, partition, &[(None, Some("old"), 1)]).await;
    }
    let leader = leader_node(&nodes, "t", 0).await.id();
    nodes.sort_by_key(|node| node.id() == leader);
    let mut events = Http::new(&nodes[0]).events(&format!("{T}/tail")).await;
    append(&nodes, 0, &[(None, Some("a"), 1), (None, Some("b"), 1)]).await;
    let first = record(&mut events).await;
    assert_eq!((&first.data["value"]["data"], value(&mut events).await), (&json!("a"), json!("b")));
    nodes.pop().unwrap().shutdown().await;
    append(&nodes, 0, &[(None, Some("c"), 1)]).await;
    assert_eq!(value(&mut events).await, "c");
    let resuming = Http::new(&nodes[1]).header("last-event-id", &first.id.unwrap());
    let mut resumed = resuming.events(&format!("{T}/tail?from=latest")).await;
    assert_eq!([value(&mut resumed).await, value(&mut resumed).await], ["b", "c"]);
    stop_all(nodes).await;
    while let Some(event) = events.next().await {
        assert_eq!(event.name, "warning", "a stopping node only closes the stream");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filtered_tail_includes_added_partitions_and_ends_with_its_topic() {
    let (_dir, node, mut client, http) = single(1).await;
    let mut events = http.events(&format!("{T}/tail?where=key%3D%3D%27k%27")).await;
    http.post(&format!("{T}/partitions"), &json!({"count": 70})).await.expect(200);
    let nodes = vec![node];
    let records =
        [(Some("x"), Some("no"), 1), (Some("k"), Some("a"), 1), (Some("k"), Some("b"), 1)];
    append(&nodes, 69, &records).await;
    let (first, last) = (record(&mut events).await, record(&mut events).await);
    assert_eq!((&first.data["offset"], &last.data["offset"]), (&json!(1), &json!(2)));
    assert!(first.id.is_some() && first.id != last.id);
    client.delete_topic("t").await;
    let failure = events.next().await.unwrap();
    assert_eq!(
        (failure.name.as_str(), &failure.data["error"]["code"]),
        ("failure", &json!("not_found"))
    );
    assert!(events.next().await.is_none());
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_resumes_through_every_budget_on_any_node_and_keeps_its_end() {
    let plan = Plan::new();
    let nodes = three(&plan, 3).await;
    let values: Vec<_> =
        (0..100).map(|n| json!({"n": n % 25, "pad": noise(n, 1000)}).to_string()).collect();
    let records: Vec<_> =
        values.iter().zip(0..).map(|(v, at)| (None, Some(v.as_str()), at)).collect();
    for partition in 0..3 {
        append(&nodes, partition, &records[..50]).await;
        append(&nodes, partition, &records[50..]).await;
    }
    let path = format!("{T}/search?where=value.n%3D%3D7");
    let (early, end) = search(&Http::new(&nodes[0]), &format!("{path}&timestamp=8&until=57")).await;
    assert_eq!(early.iter().map(|found| found.1).collect::<Vec<_>>(), [32; 3]);
    assert_eq!([&end["scanned_records"], &end["total_records"], &end["matches"]], [276, 276, 3]);
    let (mut all, _) = search(&Http::new(&nodes[0]), &path).await;
    assert_eq!(all.len(), 12);
    for (budget, reason) in
        [("limit=5", "limit"), ("bytes_max=1", "bytes"), ("time_ms_max=1", "time")]
    {
        let (mut found, mut end) = search(&Http::new(&nodes[0]), &format!("{path}&{budget}")).await;
        append(&nodes, 0, &records[7..8]).await;
        assert!(end["reason"] == reason || reason == "time", "{end}");
        for node in nodes.iter().cycle() {
            if end["reason"] == "complete" {
                break;
            }
            assert_eq!(end["reason"], reason);
            let resumed = format!("{path}&{budget}&cursor={}", end["cursor"].as_str().unwrap());
            let (more, next) = search(&Http::new(node), &resumed).await;
            found.extend(more);
            end = next;
        }
        found.sort_unstable();
        all.sort_unstable();
        assert_eq!(found, all, "{budget}");
        let tail = format!("{T}/tail?cursor={}", end["cursor"].as_str().unwrap());
        let late = record(&mut Http::new(&nodes[1]).events(&tail).await).await;
        all.push((0, late.data["offset"].as_i64().unwrap()));
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_whose_reader_stalls_through_a_failover_sends_each_record_once() {
    let plan = Plan::new();
    let mut nodes = three(&plan, 3).await;
    // More than the socket buffers take, so that the search is unfinished when its leader stops.
    let (value, count) = (noise(1, 512 << 10), 48);
    for _ in 0..count {
        append(&nodes, 0, &[(None, Some(value.as_str()), 1)]).await;
    }
    let leader = leader_node(&nodes, "t", 0).await.id();
    nodes.sort_by_key(|node| node.id() == leader);
    let mut events = Http::new(&nodes[0]).events(&format!("{T}/search?time_ms_max=600000")).await;
    nodes.pop().unwrap().shutdown().await;
    append(&nodes, 0, &[(None, Some("after the end"), 1)]).await;
    let mut offsets = Vec::new();
    while let Some(Event { name, data, .. }) = events.next().await {
        assert!(name != "failure" && (name != "end" || data["reason"] == "complete"), "{data}");
        offsets.extend(data["offset"].as_i64());
    }
    assert_eq!(offsets, Vec::from_iter(0..count));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_are_limited_and_a_disconnect_frees_its_place() {
    let (_dir, node, _, http) = single(1).await;
    let mut tails = Vec::new();
    for _ in 0..(jangbu_engine::open_files_limit() / 16).min(512).div_ceil(4) {
        tails.push(http.events(&format!("{T}/tail")).await);
    }
    let search = format!("{T}/search");
    assert_eq!(http.get(&search).await.expect(429)["error"]["code"], "too_many_requests");
    assert_eq!(http.get("/readyz").await.status, 200);
    http.get(&format!("{T}/records")).await.expect(200);
    tails.pop();
    until("a free place", async || (http.get(&search).await.status == 200).then_some(())).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_by_key_finds_the_same_with_and_without_the_index() {
    let (_dir, node, mut client, http) = single(1).await;
    assert_eq!(create(&node, compacted("c", 1, 1)).await.0, 0);
    let records = [(Some("hot"), Some("v"), 1), (Some("other"), Some("v"), 1)].repeat(1500);
    for (topic, is_indexed) in [("t", false), ("c", true)] {
        write(&mut client, topic, 0, &records).await;
        let path = format!("/api/v1/topics/{topic}/search?key=hot&offset=11");
        let (found, end) = search(&http, &path).await;
        assert_eq!(found, Vec::from_iter((6..1500).map(|index| (0, 2 * index))), "{topic}");
        assert_eq!((&end["used_index"], &end["reason"]), (&json!(is_indexed), &json!("complete")));
        assert_eq!(search(&http, &format!("{path}&where=offset%3E2997")).await.0, [(0, 2998)]);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reading_needs_the_read_acl_and_revoking_it_ends_a_tail() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &secured()).await;
    add_users(&nodes, &["reader"]).await;
    assert_eq!(create(&nodes[0], topic("t", 3, 3)).await.0, 0);
    allow(&nodes, "reader", "describe", "topic", "t").await;
    let http = Http::new(&nodes[0]).user("reader");
    for route in ["records", "tail", "search", "history?key=k"] {
        let denial = http.get(&format!("{T}/{route}")).await.expect(403).to_string();
        assert!(denial.contains("User:reader lacks Read on topic 't'"), "{denial}");
        http.get(&format!("/api/v1/topics/none/{route}")).await.expect(403);
    }
    allow(&nodes, "reader", "read", "topic", "t").await;
    let mut events = http.events(&format!("{T}/tail?from=earliest")).await;
    for partition in 0..3 {
        append(&nodes, partition, &[(None, Some("v"), 1)]).await;
        assert_eq!(record(&mut events).await.data["partition"], partition);
    }
    let any = DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let request = DeleteAclsRequest::default().with_filters(vec![any]);
    Client::connect(&nodes[0]).await.ask(&request, 3).await;
    let failure = events.next().await.unwrap();
    assert_eq!(
        (failure.name.as_str(), &failure.data["error"]["code"]),
        ("failure", &json!("forbidden"))
    );
    stop_all(nodes).await;
}
