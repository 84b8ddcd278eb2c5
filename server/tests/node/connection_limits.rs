//! The limits on connections hold for each address, and change while the node runs. Clients use several loopback addresses.

use std::time::{Duration, Instant};

use jangbu_server::Node;
use kafka_protocol::messages::ApiVersionsRequest;
use tempfile::tempdir;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;

use super::configs::{BROKER, SET, edit, set};
use super::harness::{Client, start};
use super::replication::until;

const PER_ADDRESS: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";

/// A connection from 127.0.0.`host`, if the node serves it.
pub(crate) async fn served(node: &Node, host: u8) -> Option<Client> {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, host], 0).into()).unwrap();
    let mut stream = socket.connect(node.kafka_addr()).await.ok()?;
    let (_, request) = Client::over(tokio::io::empty()).frame(&ApiVersionsRequest::default(), 0);
    stream.write_all(&request).await.ok()?;
    let mut client = Client::over(stream);
    client.receive_frame().await.map(|_| client)
}

/// Opens ten connections, and checks how many are served.
async fn leak(node: &Node, host: u8, expected: usize) -> Vec<Client> {
    let mut held = Vec::new();
    for _ in 0..10 {
        held.extend(served(node, host).await);
    }
    assert_eq!(held.len(), expected, "from 127.0.0.{host}");
    held
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_holds_no_more_than_its_limit_or_override() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut admin = Client::connect(&node).await;
    let mut earlier = leak(&node, 2, 10).await;
    set(&mut admin, BROKER, "", PER_ADDRESS, "3").await;
    set(&mut admin, BROKER, "", OVERRIDES, "127.0.0.4:5,[::ffff:127.0.0.5]:0").await;
    for (host, expected) in [(2, 0), (3, 3), (4, 5), (5, 0)] {
        leak(&node, host, expected).await;
    }
    assert_eq!(earlier[9].ask(&ApiVersionsRequest::default(), 0).await.error_code, 0);
    earlier.truncate(2);
    until("closed connections are released", async || served(&node, 2).await).await;

    set(&mut admin, BROKER, "", PER_ADDRESS, "0").await;
    leak(&node, 1, 0).await;
    set(&mut admin, BROKER, "", OVERRIDES, "localhost:5").await;
    until("the name is resolved", async || served(&node, 1).await).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_and_rate_of_all_connections_are_limited_but_never_to_zero() {
    let (total, rate) = ("max.connections", "max.connection.creation.rate");
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut admin = Client::connect(&node).await;
    for name in [total, rate, PER_ADDRESS, OVERRIDES, "listener.name.plaintext.max.connections"] {
        let (code, message) = edit(&mut admin, BROKER, "", &[(name, SET, "0")]).await;
        assert!(code != 0 && message.contains(name), "{name}: {message}");
    }
    set(&mut admin, BROKER, "", total, "4").await;
    leak(&node, 2, 3).await;

    set(&mut admin, BROKER, "", total, "100").await;
    let begun = Instant::now();
    set(&mut admin, BROKER, "", rate, "1").await;
    for _ in 0..13 {
        assert!(served(&node, 2).await.is_some());
    }
    assert!(begun.elapsed() > Duration::from_secs(1), "the burst is ten connections");
    node.shutdown().await;
}
