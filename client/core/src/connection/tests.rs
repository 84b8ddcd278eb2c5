//! A connection against a scripted peer: order, bounds, and what the waiters are told when it dies.

use std::pin::pin;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    ApiVersionsResponse, BrokerId, DescribeClusterRequest, MetadataRequest, MetadataResponse,
    TopicName, api_versions_response::ApiVersion,
};
use kafka_protocol::protocol::{Encodable, HeaderVersion, Request};
use proptest::prelude::{any, proptest};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::{Api, Connection, decode_api_versions};
use crate::config::Config;
use crate::frame::Frames;
use crate::mock::Mock;
use crate::{Client, Error, Security};

/// The peer's side of a connection.
struct Peer(TcpStream);

impl Peer {
    /// The next request: its API key and correlation id.
    async fn request(&mut self) -> Option<(i16, i32)> {
        let body = Frames::new(&mut self.0, 1 << 20).next().await.unwrap()?;
        let id = i32::from_be_bytes(body[4..8].try_into().unwrap());
        Some((i16::from_be_bytes([body[0], body[1]]), id))
    }

    async fn send(&mut self, id: i32, body: &[u8]) {
        let mut frame = BytesMut::new();
        frame.put_i32(i32::try_from(body.len() + 4).unwrap());
        frame.put_i32(id);
        frame.put_slice(body);
        self.0.write_all(&frame).await.unwrap();
    }

    /// Responds to the version request: only Metadata, versions 0 to 4.
    async fn negotiate(&mut self) {
        let (key, id) = self.request().await.unwrap();
        assert_eq!(key, 18);
        let api = ApiVersion::default().with_api_key(3).with_max_version(4);
        let mut body = BytesMut::new();
        ApiVersionsResponse::default().with_api_keys(vec![api]).encode(&mut body, 3).unwrap();
        self.send(id, &body).await;
    }
}

async fn pair(config: Config) -> (Connection, Peer) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let accepting = async {
        let mut peer = Peer(listener.accept().await.unwrap().0);
        peer.negotiate().await;
        peer
    };
    let security = Security::default();
    let (connection, peer) =
        tokio::join!(Connection::open(&address, &config, &security), accepting);
    (connection.unwrap(), peer)
}

fn metadata_body(controller: i32) -> Bytes {
    let mut body = BytesMut::new();
    let response = MetadataResponse::default().with_controller_id(controller.into());
    assert_eq!(MetadataResponse::header_version(4), 0);
    response.encode(&mut body, 4).unwrap();
    body.freeze()
}

#[tokio::test]
async fn a_broker_that_knows_no_keys_is_not_asked_for_any() {
    let (connection, _peer) = pair(Config::default()).await;
    let error = connection.call_own(10_000, "GetKeys", b"").await.unwrap_err();
    assert!(matches!(error, Error::Unsupported { api: "GetKeys", .. }), "{error}");
    assert!(!error.is_retriable());
}

#[tokio::test]
async fn pipelined_responses_reach_the_request_they_belong_to() {
    let (connection, mut peer) = pair(Config::default()).await;
    assert_eq!(connection.version::<MetadataRequest>().unwrap(), 4);
    let request = MetadataRequest::default();
    let pending: Vec<_> =
        (0..3).map(|_| connection.submit(&request, Duration::ZERO).unwrap()).collect();
    for controller in 0..3 {
        let (key, id) = peer.request().await.unwrap();
        assert_eq!(key, MetadataRequest::KEY);
        peer.send(id, &metadata_body(controller)).await;
    }
    for (controller, pending) in (0..3).zip(pending) {
        assert_eq!(pending.response().await.unwrap().controller_id.0, controller);
    }
}

#[tokio::test]
async fn when_the_connection_dies_every_waiter_and_every_later_caller_is_told_why() {
    let (connection, mut peer) = pair(Config::default()).await;
    let request = MetadataRequest::default();
    let pending: Vec<_> =
        (0..3).map(|_| connection.submit(&request, Duration::ZERO).unwrap()).collect();
    peer.0.write_all(&i32::MAX.to_be_bytes()).await.unwrap();
    for pending in pending {
        let error = pending.response().await.unwrap_err();
        assert!(matches!(error, Error::Disconnected { .. }) && error.is_retriable());
        assert!(error.to_string().contains("2147483647"), "{error}");
    }
    let error = connection.call(&request).await.unwrap_err();
    assert!(error.to_string().contains("2147483647"), "{error}");
    assert!(!connection.is_alive());
}

#[tokio::test]
async fn a_response_to_nothing_ends_the_connection() {
    let (connection, mut peer) = pair(Config::default()).await;
    let pending = connection.submit(&MetadataRequest::default(), Duration::ZERO).unwrap();
    peer.send(4711, &metadata_body(0)).await;
    let error = pending.response().await.unwrap_err();
    assert!(error.to_string().contains("unknown correlation id"), "{error}");
}

#[tokio::test]
async fn a_request_without_a_response_in_time_gives_the_connection_up() {
    let config = Config { request_timeout: Duration::from_millis(20), ..Config::default() };
    let (connection, _peer) = pair(config).await;
    let error = connection.call(&MetadataRequest::default()).await.unwrap_err();
    assert!(matches!(error, Error::Timeout { what: "Metadata", .. }), "{error}");
    assert!(!connection.is_alive());
}

#[tokio::test]
async fn a_throttle_delays_the_next_request_and_extends_its_timeout() {
    let (connection, mut peer) = pair(Config::default()).await;
    let request = MetadataRequest::default();
    let first = connection.submit(&request, Duration::ZERO).unwrap();
    let (_, id) = peer.request().await.unwrap();
    let mut body = BytesMut::new();
    MetadataResponse::default().with_throttle_time_ms(300_000).encode(&mut body, 4).unwrap();
    peer.send(id, &body).await;
    first.response().await.unwrap();

    tokio::time::pause();
    let mut second = pin!(connection.call(&request));
    assert!(timeout(Duration::from_secs(200), &mut second).await.is_err(), "it still waits");
    assert!(peer.0.try_read(&mut [0]).is_err(), "nothing is written during the throttle");
    tokio::time::advance(Duration::from_secs(100)).await;
    tokio::time::resume();
    let (_, id) = peer.request().await.unwrap();
    peer.send(id, &metadata_body(3)).await;
    assert_eq!(second.await.unwrap().controller_id.0, 3);

    tokio::time::pause();
    let error = connection.call(&request).await.unwrap_err();
    assert!(matches!(error, Error::Timeout { .. }), "timeouts apply again: {error}");
}

#[tokio::test]
async fn an_address_that_accepts_but_never_responds_does_not_hide_the_next_one() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let [mock] = Mock::cluster().await;
    let addresses = vec![silent.local_addr().unwrap(), mock.address().parse().unwrap()];
    let config = Config::default().with_connect_timeout(Duration::from_secs(60));
    let security = Security::default();
    let opened = Connection::connect_to("broker:9092", addresses, &config, &security).await;
    let metadata = opened.unwrap().call(&MetadataRequest::default()).await.unwrap();
    assert_eq!(metadata.brokers[0].port, i32::from(mock.port));
}

#[tokio::test]
async fn a_request_the_broker_does_not_know_is_refused_by_name() {
    let (connection, _peer) = pair(Config::default()).await;
    let error = connection.version::<kafka_protocol::messages::FetchRequest>().unwrap_err();
    assert!(
        matches!(error, Error::Unsupported { api, .. } if api == <kafka_protocol::messages::FetchRequest as Api>::NAME)
    );
}

#[tokio::test]
async fn a_response_that_claims_more_than_it_holds_is_refused_by_name() {
    let (connection, mut peer) = pair(Config::default()).await;
    let pending = connection.submit(&MetadataRequest::default(), Duration::ZERO).unwrap();
    let (_, id) = peer.request().await.unwrap();
    // A throttle time and 2^31 - 1 brokers: decoded, they would take 200 GB.
    peer.send(id, &[0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff]).await;
    let error = pending.response().await.unwrap_err();
    assert!(matches!(error, Error::Malformed { .. }), "{error}");
    assert!(error.to_string().contains("Metadata: brokers at byte 12"), "{error}");
    assert!(connection.is_alive(), "the frames are sound");
}

proptest! {
    #[test]
    fn any_list_of_versions_decodes_or_fails(code: i16, rest in proptest::collection::vec(any::<u8>(), 0..64)) {
        let mut bytes = BytesMut::new();
        bytes.put_i32(1);
        bytes.put_i16(code);
        bytes.put_slice(&rest);
        let _ = decode_api_versions(bytes.freeze(), 3);
    }
}

#[tokio::test]
async fn topics_can_be_listed_at_the_controller_whichever_connections_are_open() {
    let bind = || TcpListener::bind("127.0.0.1:0");
    let listeners = [bind().await.unwrap(), bind().await.unwrap()];
    let ports = listeners.each_ref().map(|listener| listener.local_addr().unwrap().port());
    let brokers = (1..).zip(ports).map(|(id, port)| {
        let broker = MetadataResponseBroker::default().with_node_id(BrokerId(id));
        broker.with_host("127.0.0.1".into()).with_port(port.into())
    });
    let response =
        MetadataResponse::default().with_brokers(brokers.collect()).with_controller_id(2.into());
    for (listener, name) in listeners.into_iter().zip(["stale", "current"]) {
        let topic = MetadataResponseTopic::default().with_name(Some(TopicName(name.into())));
        let topic = topic.with_partitions(vec![MetadataResponsePartition::default()]);
        let mut body = BytesMut::new();
        response.clone().with_topics(vec![topic]).encode(&mut body, 4).unwrap();
        tokio::spawn(async move {
            loop {
                let (mut peer, body) = (Peer(listener.accept().await.unwrap().0), body.clone());
                tokio::spawn(async move {
                    peer.negotiate().await;
                    while let Some((_, id)) = peer.request().await {
                        peer.send(id, &body).await;
                    }
                });
            }
        });
    }
    let bootstrap = vec![format!("127.0.0.1:{}", ports[0])];
    let client = Client::connect(Config { bootstrap, ..Config::default() }).await.unwrap();
    assert_eq!(client.list_topics().await.unwrap()[0].name, "stale");
    for _ in 0..3 {
        assert_eq!(client.list_topics_at_controller().await.unwrap()[0].name, "current");
    }
}

#[tokio::test]
async fn the_cluster_can_be_described_at_the_controller_whichever_connections_are_open() {
    let [controller, other] = Mock::cluster().await;
    let client = Client::connect(Config::for_brokers(&other.address())).await.unwrap();
    for _ in 0..3 {
        client.describe_cluster_at_controller().await.unwrap();
    }
    assert_eq!([controller, other].map(|mock| mock.count::<DescribeClusterRequest>()), [3, 0]);
}
