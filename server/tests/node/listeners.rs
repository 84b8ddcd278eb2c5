//! A node has several listeners, and each client is given the addresses of the one that it connected to.

use std::net::SocketAddr;
use std::time::Duration;

use jangbu_server::{Config, Node};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiVersionsRequest, BrokerId, DescribeClusterRequest, FindCoordinatorRequest, MetadataRequest,
    MetadataResponse,
};
use tempfile::tempdir;

use super::configs::described;
use super::forming::{Plan, started, stop_all};
use super::harness::{
    Client, NO_SEQUENCE, address, batch, config_with, fetch_request, produce_request, security,
    start_cluster_with, start_node, start_with, topic_name,
};
use super::ports::free_addresses;
use super::replication::{create, leader, topic, until};
use super::sasl_client::login;

const BROKER: i8 = 4;
const LEADER_NOT_AVAILABLE: i16 = 5;
const LISTENER_NOT_FOUND: i16 = 72;

/// Plaintext listeners with these names, each advertised as `NAME.example` with its bound port.
fn named(names: &[&str]) -> Config {
    let mut settings = security(names);
    settings.listener_protocol = names.iter().map(|name| format!("{name}:PLAINTEXT")).collect();
    settings.advertise = names.iter().map(|name| format!("{name}://{name}.example:0")).collect();
    settings
}

/// Id, host and port of a broker.
type Told = (i32, String, i32);

fn expected(node: &Node, listener: &str) -> Told {
    (node.id(), format!("{listener}.example"), address(node, listener).port().into())
}

async fn metadata(address: SocketAddr, version: i16) -> MetadataResponse {
    let asked = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    let request = MetadataRequest::default().with_topics(Some(vec![asked]));
    Client::connect_to(address).await.ask(&request, version).await
}

fn brokers(response: &MetadataResponse) -> Vec<Told> {
    response.brokers.iter().map(|b| (b.node_id.0, b.host.to_string(), b.port)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_response_that_names_a_broker_gives_the_address_of_the_callers_listener() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &named(&["INSIDE", "OUTSIDE"])).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 3)).await.0, 0);
    for listener in ["INSIDE", "OUTSIDE"] {
        let all: Vec<Told> = nodes.iter().map(|node| expected(node, listener)).collect();
        assert_eq!(brokers(&metadata(address(&nodes[0], listener), 12).await), all);

        let mut client = Client::connect_to(address(&nodes[1], listener)).await;
        let cluster = client.ask(&DescribeClusterRequest::default(), 1).await;
        let told = cluster.brokers.iter().map(|b| (b.broker_id.0, b.host.to_string(), b.port));
        assert_eq!(told.collect::<Vec<_>>(), all);

        let request = FindCoordinatorRequest::default().with_key("g".into());
        let found = until("a coordinator", async || {
            Some(client.ask(&request, 3).await).filter(|found| found.error_code == 0)
        })
        .await;
        assert!(all.contains(&(found.node_id.0, found.host.to_string(), found.port)), "{found:?}");

        for hint in leader_hints(&nodes, listener).await {
            assert!(all.contains(&hint), "{hint:?}");
        }
    }
    stop_all(nodes).await;
}

/// The leaders that a follower names in its Produce and Fetch errors.
async fn leader_hints(nodes: &[Node], listener: &str) -> [Told; 2] {
    until("leader hints", async || {
        let leader = leader(&nodes[0], "t", 0, &[1, 2, 3]).await;
        let follower = address(nodes.iter().find(|node| node.id() != leader)?, listener);
        let mut client = Client::connect_to(follower).await;
        let produce = produce_request("t", 0, batch(&["a"], NO_SEQUENCE));
        let produced = client.ask(&produce, 10).await.node_endpoints.pop()?;
        let mut fetch = fetch_request("", 0, 1, Duration::ZERO);
        fetch.topics[0].topic_id = metadata(follower, 12).await.topics[0].topic_id;
        let fetched = client.ask(&fetch, 16).await.node_endpoints.pop()?;
        Some([
            (produced.node_id.0, produced.host.to_string(), produced.port),
            (fetched.node_id.0, fetched.host.to_string(), fetched.port),
        ])
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_without_the_callers_listener_is_left_out_until_it_restarts_with_it() {
    let plan = Plan::new();
    let start =
        |node, names: &[&str]| tokio::spawn(start_node(plan.config_with(node, named(names))));
    let mut nodes = Vec::new();
    for starting in [start(1, &["OLD", "NEW"]), start(2, &["OLD", "NEW"]), start(3, &["OLD"])] {
        nodes.push(started(starting).await);
    }
    assert!(nodes[0].catch_up().await);
    assert_eq!(create(&nodes[0], topic("t", 3, 1)).await.0, 0);
    let mut leaders = Vec::new();
    for partition in 0..3 {
        leaders.push(leader(&nodes[0], "t", partition, &[1, 2, 3]).await);
    }
    let on_third = leaders.iter().position(|leader| *leader == 3).unwrap();

    let new = address(&nodes[0], "NEW");
    let response = metadata(new, 12).await;
    assert_eq!(brokers(&response), [expected(&nodes[0], "NEW"), expected(&nodes[1], "NEW")]);
    assert_ne!(response.controller_id.0, 3);
    let partition = &response.topics[0].partitions[on_third];
    assert_eq!((partition.error_code, partition.leader_id.0), (LISTENER_NOT_FOUND, -1));
    assert_eq!(partition.offline_replicas, [BrokerId(3)]);
    let before_the_error_existed = metadata(new, 5).await;
    assert_eq!(
        before_the_error_existed.topics[0].partitions[on_third].error_code,
        LEADER_NOT_AVAILABLE
    );

    nodes.pop().unwrap().shutdown().await;
    nodes.push(started(start(3, &["OLD", "NEW"])).await);
    let third = expected(&nodes[2], "NEW");
    until("the new listener", async || {
        brokers(&metadata(new, 12).await).contains(&third).then_some(())
    })
    .await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_configs_show_the_listeners_and_security_settings() {
    let dir = tempdir().unwrap();
    let mut settings = security(&["PLAINTEXT", "APPS"]);
    settings.listener_protocol = vec!["apps:sasl_plaintext".into()];
    settings.advertise = vec!["APPS://apps.example:7".into()];
    settings.sasl_reauth_ms = 60_000;
    let node = start_with(dir.path(), settings).await;
    let (plain, apps) = (address(&node, "PLAINTEXT"), address(&node, "APPS"));
    let mut client = Client::connect(&node).await;
    let expected = [
        ("listeners", format!("PLAINTEXT://{plain},APPS://{apps}/4")),
        ("advertised.listeners", format!("PLAINTEXT://{plain},APPS://apps.example:7/4")),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,APPS:SASL_PLAINTEXT/4".into()),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512/4".into()),
        ("connections.max.reauth.ms", "60000/4".into()),
        ("authorizer.class.name", "/5".into()),
    ];
    for (name, value) in expected {
        assert_eq!(described(&mut client, BROKER, "1", name).await, value, "{name}");
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_never_authenticate_lock_nobody_out() {
    let dir = tempdir().unwrap();
    let mut settings = security(&["SASL_PLAINTEXT"]);
    settings.bootstrap_user = Some("admin:secret".into());
    let node = start_with(dir.path(), Config { connections_max: 8, ..settings }).await;
    let mut early = login(node.kafka_addr(), "admin", "secret").await;
    early.create_topic("before", 1).await;
    let mut idle = Vec::new();
    for _ in 0..20 {
        let mut client = Client::connect(&node).await;
        assert_eq!(client.ask(&ApiVersionsRequest::default(), 0).await.error_code, 0);
        idle.push(client);
    }
    login(node.kafka_addr(), "admin", "secret").await.create_topic("late", 1).await;
    early.create_topic("after", 1).await;
    assert_eq!(idle[0].receive_frame().await, None);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_starting_node_tells_its_health_only_where_anyone_may_ask() {
    const DESCRIBE_HEALTH: [u8; 11] = [0x27, 0x11, 0, 0, 0, 0, 0, 9, 0xff, 0xff, 0];
    let (plan, [sasl, plain]) = (Plan::new(), free_addresses());
    let listen = vec![format!("SASL_PLAINTEXT://{sasl}"), plain.to_string()];
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let stopped = async { stopped.await.unwrap() };
    let starting = tokio::spawn(Node::start(Config { listen, ..plan.config(1) }, stopped));
    let mut clients = Vec::new();
    for address in [sasl, plain] {
        let connect = async || tokio::net::TcpStream::connect(address).await.ok();
        let mut client = Client::over(until("an open port", connect).await);
        client.send_frame(&DESCRIBE_HEALTH).await;
        clients.push(client);
    }
    assert!(clients[1].receive_frame().await.is_some());
    stop.send(()).unwrap();
    assert!(starting.await.unwrap().unwrap().is_none());
    assert_eq!(clients[0].receive_frame().await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incomplete_setting_stops_the_start_before_the_data_directory_is_created() {
    let dir = tempdir().unwrap();
    let data = dir.path().join("data");
    let error = start_node(config_with(&data, security(&["SASL_SSL"]))).await.unwrap_err();
    assert_eq!(error.to_string(), "listener SASL_SSL needs --tls-cert");
    assert!(!data.exists());
}
