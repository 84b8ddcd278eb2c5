//! Every quota takes effect on every entity that accepts it, on each path that it covers. Anything else is refused by name.
//!
//! The quotas are so low that a stalled machine does not repay them during a test.

use std::time::Duration;

use futures_util::future::join_all;
use jangbu_server::Node;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest,
};
use kafka_protocol::protocol::Request;
use serde_json::json;
use tempfile::{TempDir, tempdir};

use super::connection_limits::served;
use super::harness::{
    Client, FETCH_VERSION, NO_SEQUENCE, PRODUCE_VERSION, batch, fetch_request, produce_request,
    start, topic_name,
};
use super::http_api::client::Http;
use super::quotas::{alter, told, try_alter};
use super::replication::until;

const PRODUCE: &str = "producer_byte_rate";
const FETCH: &str = "consumer_byte_rate";
const REQUEST: &str = "request_percentage";
const MUTATION: &str = "controller_mutation_rate";
const CONNECTION: &str = "connection_creation_rate";
const UNKNOWN_TOPIC: i16 = 3;
const INVALID_REQUEST: i16 = 42;
const QUOTA_EXCEEDED: i16 = 89;

/// A node whose topic `t` has one batch of 2 kB.
async fn single() -> (TempDir, Node, Client) {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut admin = Client::connect(&node).await;
    admin.create_topic("t", 1).await;
    assert_eq!(
        admin.produce("t", 0, batch(&[&"x".repeat(2_000)], NO_SEQUENCE)).await.error_code,
        0
    );
    (dir, node, admin)
}

/// Uses a new connection, because a throttled one is muted.
async fn ask<R: Request>(node: &Node, request: &R, version: i16) -> R::Response {
    Client::connect(node).await.ask(request, version).await
}

fn creating(names: &[&str]) -> CreateTopicsRequest {
    let topic = |name: &&str| {
        CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(1)
            .with_replication_factor(1)
    };
    CreateTopicsRequest::default().with_topics(names.iter().map(topic).collect())
}

/// Whether the work that `key` limits is throttled.
async fn is_throttled(node: &Node, key: &str, new_topic: &str) -> bool {
    let produce = produce_request("t", 0, batch(&[&"x".repeat(2_000)], NO_SEQUENCE));
    let fetch = fetch_request("t", 0, 1, Duration::ZERO);
    let throttle_time_ms = match key {
        PRODUCE => ask(node, &produce, PRODUCE_VERSION).await.throttle_time_ms,
        FETCH => ask(node, &fetch, FETCH_VERSION).await.throttle_time_ms,
        REQUEST => ask(node, &MetadataRequest::default(), 9).await.throttle_time_ms,
        MUTATION => ask(node, &creating(&[new_topic]), 5).await.throttle_time_ms,
        _ => return join_all((0..20).map(|_| served(node, 2))).await.iter().any(Option::is_none),
    };
    throttle_time_ms > 0
}

#[tokio::test(flavor = "multi_thread")]
async fn every_quota_of_every_entity_is_honoured_or_refused_by_name() {
    let (_dir, node, mut admin) = single().await;
    let users = [("user", Some("ANONYMOUS")), ("user", None)];
    let clients = [("client-id", Some("test")), ("client-id", None)];
    let addresses = [("ip", Some("::ffff:127.0.0.2")), ("ip", None)];
    let pairs = users.into_iter().flat_map(|user| clients.map(|client| vec![user, client]));
    let singles = [users, clients, addresses].concat().into_iter().map(|part| vec![part]);
    let keys = [(PRODUCE, 1.0), (FETCH, 1.0), (REQUEST, 1e-6), (MUTATION, 1e-3), (CONNECTION, 1.0)];
    for (number, entity) in pairs.chain(singles).enumerate() {
        for (key, limit) in keys.into_iter().chain([("other_rate", 1.0)]) {
            let case = format!("{key} of {entity:?}");
            let (code, message) = try_alter(&mut admin, &entity, key, Some(limit)).await;
            if key == "other_rate" || (key == CONNECTION) != (entity[0].0 == "ip") {
                assert!(code == INVALID_REQUEST && message.contains(key), "{case}: {message}");
                continue;
            }
            assert_eq!(code, 0, "{case}: {message}");
            let topic = format!("t{number}");
            until(&case, async || is_throttled(&node, key, &topic).await.then_some(())).await;
            assert!(told(&mut Client::connect(&node).await).await[0].contains(key), "{case}");
            assert_eq!(alter(&mut Client::connect(&node).await, &entity, key, None).await, 0);
            assert!(!is_throttled(&node, key, &format!("u{number}")).await, "{case}");
        }
    }
    for (entity, named) in [
        (vec![("group", Some("g"))], "group"),
        (vec![("ip", Some("localhost"))], "localhost"),
        (vec![addresses[1], users[0]], "ip"),
    ] {
        let (code, message) = try_alter(&mut admin, &entity, CONNECTION, Some(1.0)).await;
        assert!(code == INVALID_REQUEST && message.contains(named), "{entity:?}: {message}");
    }
    assert!(told(&mut admin).await.is_empty());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_many_concurrent_consumers_overdraws_their_quota_and_sessions_lose_nothing() {
    let (_dir, node, mut admin) = single().await;
    assert_eq!(alter(&mut admin, &[("user", None)], FETCH, Some(1.0)).await, 0);
    let full = fetch_request("t", 0, 1, Duration::ZERO).with_session_epoch(0);
    let mut responses = join_all((0..12).map(|_| ask(&node, &full, FETCH_VERSION))).await;
    assert!(responses.iter().all(|response| response.throttle_time_ms == 10_000));
    responses.retain(|response| {
        let partition = &response.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.high_watermark), (0, 1));
        partition.records.as_ref().unwrap().is_empty()
    });
    assert_eq!(responses.len(), 11);

    assert_eq!(alter(&mut admin, &[("user", None)], FETCH, Some(1e6)).await, 0);
    let next = full.with_session_id(responses[0].session_id).with_session_epoch(1);
    let response = ask(&node, &next.with_topics(Vec::new()), FETCH_VERSION).await;
    assert!(response.responses[0].partitions[0].records.as_ref().unwrap().len() > 2_000);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overdrawn_mutation_quota_refuses_every_path_that_has_the_error() {
    let (_dir, node, mut admin) = single().await;
    assert_eq!(alter(&mut admin, &[("user", None)], MUTATION, Some(1e-3)).await, 0);
    for (validate_only, last) in [(true, 0), (false, QUOTA_EXCEEDED)] {
        let request = creating(&["t", "a", "b"]).with_validate_only(validate_only);
        let response = ask(&node, &request, 6).await;
        let codes: Vec<_> = response.topics.iter().map(|topic| topic.error_code).collect();
        assert_eq!((codes, response.throttle_time_ms == 0), (vec![36, 0, last], validate_only));
    }
    let missing = MetadataRequestTopic::default().with_name(Some(topic_name("b")));
    let auto_create = MetadataRequest::default().with_topics(Some(vec![missing]));
    assert_eq!(ask(&node, &auto_create, 9).await.topics[0].error_code, UNKNOWN_TOPIC);

    let http = Http::new(&node);
    let proxy = http.header("content-type", "application/vnd.kafka.json.v2+json");
    for response in [
        http.post("/api/v1/topics", &json!({"name": "b"})).await,
        http.post("/api/v1/topics/a/partitions", &json!({"count": 2})).await,
        http.delete("/api/v1/topics/a").await,
        proxy.post("/topics/b", &json!({"records": [{"value": 1}]})).await,
    ] {
        response.expect(429);
        assert_ne!(response.header("retry-after").unwrap(), "1");
    }

    let growth = CreatePartitionsTopic::default().with_name(topic_name("a")).with_count(2);
    let grow = CreatePartitionsRequest::default().with_topics(vec![growth.with_assignments(None)]);
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("a")]);
    for (grow_version, delete_version, code) in [(3, 5, QUOTA_EXCEEDED), (2, 4, 0)] {
        let grown = ask(&node, &grow, grow_version).await;
        let deleted = ask(&node, &delete, delete_version).await;
        assert_eq!((grown.results[0].error_code, deleted.responses[0].error_code), (code, code));
        assert!(grown.throttle_time_ms > 0 && deleted.throttle_time_ms > 0);
    }
    assert_eq!(alter(&mut admin, &[("user", None)], MUTATION, None).await, 0);
    assert_eq!(ask(&node, &auto_create, 9).await.topics[0].error_code, 0);
    node.shutdown().await;
}
