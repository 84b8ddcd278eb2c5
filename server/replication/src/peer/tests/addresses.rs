//! Nodes connect although name resolution is slow or fails, an address drops packets, or a node has moved.

use std::io;
use std::net::SocketAddr;

use prost::Message;
use tokio::time::timeout;

use tokio::net::{TcpSocket, TcpStream};

use super::{Node, identity, settings, *};
use crate::peer::handshake;
use crate::peer::resolver::Resolver;
use jangbu_base::protocol::proto::peer::{Hello, Locate, Welcome};

/// A timeout that no test can wait for.
const NEVER: Duration = Duration::from_secs(3600);

fn loopback(last: u8, port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, last], port))
}

fn port(node: &Node) -> u16 {
    node.address.parse::<SocketAddr>().unwrap().port()
}

/// Drops packets to `address` while the result lives: Linux ignores SYNs when the accept queue is full.
async fn black_hole(address: SocketAddr) -> (tokio::net::TcpListener, TcpStream) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(address).unwrap();
    let listener = socket.listen(0).unwrap();
    let queued = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (listener, queued)
}

async fn connects(from: &Node, to: i32) {
    timeout(LONG, from.sees(to, true)).await.expect("the nodes connect");
}

async fn advertising(id: i32, settings: Settings) -> Node {
    let node = Node::start(identity(id), settings).await;
    node.peers.advertise(node.address.clone());
    node
}

#[tokio::test]
async fn one_slow_lookup_is_enough_to_connect_and_to_reconnect() {
    let (results, receiver) = std::sync::mpsc::channel::<io::Result<Vec<SocketAddr>>>();
    let receiver = Mutex::new(receiver);
    let resolver = Resolver::new(move |_| receiver.lock().recv().map_err(io::Error::other)?);
    let connect_max = Duration::from_millis(200);
    let one = Node::start(identity(1), Settings { resolver, connect_max, ..settings() }).await;
    let two = Node::start(identity(2), settings()).await;
    let addresses = BTreeMap::from([(2, format!("two.example:{}", port(&two)))]);
    one.peers.set_addresses(addresses.clone());
    let Err(Error::Unreachable { reason, .. }) = one.peers.ping(2, LONG).await else {
        panic!("connected without an address");
    };
    assert!(reason.contains("name resolution is still in progress"), "{reason}");
    results.send(Ok(vec![loopback(1, 0)])).unwrap();
    connects(&one, 2).await;

    // The next lookup fails, and all later ones hang.
    results.send(Err(io::Error::other("SERVFAIL"))).unwrap();
    for _ in 0..2 {
        one.peers.set_addresses(BTreeMap::new());
        one.peers.set_addresses(addresses.clone());
        connects(&one, 2).await;
    }
}

#[tokio::test]
async fn a_first_address_that_drops_packets_hides_no_other() {
    let two = advertising(2, settings()).await;
    let _hole = black_hole(loopback(2, port(&two))).await;
    let name = format!("two.example:{}", port(&two));
    let start = async || {
        let resolver = Resolver::new(|_| Ok(vec![loopback(2, 0), loopback(1, 0)]));
        Node::start(identity(1), Settings { resolver, connect_max: NEVER, ..settings() }).await
    };
    let one = start().await;
    one.peers.set_addresses([(2, name.clone())].into());
    connects(&one, 2).await;
    let response = start().await.peers.ask(&name, Request::Locate(Locate {}), LONG).await;
    assert!(matches!(response, Ok(Response::Located(_))), "{response:?}");
    let probe = timeout(LONG, start().await.peers.connect(&name)).await.unwrap().unwrap();
    assert_eq!(probe.peer_addr().unwrap(), loopback(1, port(&two)));
}

#[tokio::test]
async fn a_node_that_moved_is_reached_without_waiting_for_its_old_address() {
    let one = advertising(1, Settings { connect_max: NEVER, ..settings() }).await;
    let (old, _queued) = black_hole(loopback(1, 0)).await;
    one.peers.set_addresses([(2, old.local_addr().unwrap().to_string())].into());
    let mut two = advertising(2, settings()).await;
    two.knows(&[&one]);
    connects(&one, 2).await;
    assert_eq!(one.peers.addresses()[&2], two.address);

    let call = begin(one.call(2, Lane::Heartbeat, 1)).await;
    let incoming = two.next().await;
    one.knows(&[&two]);
    incoming.reply.send(Ok(forwarded(2)));
    assert_eq!(call.await, Ok(forwarded(2)), "its registration keeps the connection");
}

#[tokio::test]
async fn a_hint_is_tried_when_another_node_has_the_registered_address() {
    let one = Node::start(identity(1), settings()).await;
    let two = Node::start(identity(2), settings()).await;
    let three = Node::start(identity(3), settings()).await;
    one.peers.set_addresses([(2, three.address.clone())].into());
    assert!(one.peers.ping(2, LONG).await.is_err());
    one.peers.suggest(2, &two.address);
    connects(&one, 2).await;
}

#[tokio::test]
async fn a_node_outside_the_cluster_can_neither_announce_nor_read_addresses() {
    let one = advertising(1, settings()).await;
    one.peers.set_addresses([(2, one.address.clone())].into());
    let outside = Identity { cluster_id: String::new(), ..identity(2) };
    let outside = Peers::with_settings(outside, settings());
    outside.advertise("elsewhere.example:1".to_owned());
    let response = outside.ask(&one.address, Request::Locate(Locate {}), LONG).await;
    assert!(matches!(response, Err(Error::Refused { node: 1, .. })), "{response:?}");
    assert_eq!(one.peers.addresses()[&2], one.address);
}

#[test]
fn a_handshake_tells_node_zero_from_a_node_without_an_id() {
    // A joining node: `version` and `directory`, without `node` and `to`.
    let version = u8::try_from(jangbu_base::protocol::version::CURRENT).unwrap();
    let joining = [&[0x08, version, 0x2a, 16][..], &[9; 16]].concat();
    let other = handshake::judge(&Hello::decode(&joining[..]).unwrap(), &identity(0), None);
    assert_eq!(other.unwrap().node, NO_NODE);

    let bytes = handshake::hello(&identity(0), 1, 0).encode_to_vec();
    let other = handshake::judge(&Hello::decode(&bytes[..]).unwrap(), &identity(1), None);
    assert_eq!(other.unwrap().node, 0);

    let unnamed = Identity { node: NO_NODE, cluster_id: String::new(), ..identity(9) };
    let bytes = handshake::welcome(&unnamed, String::new()).encode_to_vec();
    let welcome = Welcome::decode(&bytes[..]).unwrap();
    let refused = handshake::judge_welcome(&welcome, &identity(1), 0, None).unwrap_err();
    assert!(refused.contains("found a node without an ID"), "{refused}");
}

#[test]
fn a_held_version_leaves_compression_to_the_receiver() {
    let holder = |node| Identity { holds_version: true, ..identity(node) };
    let compresses = |welcome: &Welcome| {
        handshake::judge_welcome(welcome, &holder(1), 2, None).unwrap().accepts_compression
    };
    let welcome = handshake::welcome(&holder(2), String::new());
    assert!(compresses(&welcome));
    assert!(!compresses(&Welcome { accepts_compression: false, ..welcome }));
}
