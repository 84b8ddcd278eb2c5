//! Nodes with peer credentials talk only to each other, unless authentication is optional.

use tokio::io::AsyncReadExt;

use super::{Node, identity, pair, settings, *};
use crate::peer::frame::{HANDSHAKE_BYTES_MAX, Reader};
use crate::peer::{AUTHENTICATION_REQUIRED, handshake};
use jangbu_base::config::Config;
use jangbu_base::config::security::PeerAuthMode;
use jangbu_base::platform::net::TcpStream;
use jangbu_base::protocol::proto::peer::Welcome;
use jangbu_base::security::peer::PeerAuth;
use jangbu_base::security::stream::Stream;
use jangbu_base::security::tls::is_handshake;

const SECRET: &str = "0123456789abcdef";
const OTHER: &str = "fedcba9876543210";

fn secured(secret: &str, mode: PeerAuthMode) -> Settings {
    let mut config = Config::default();
    (config.peer_auth, config.peer_secret) = (Some(mode), Some(secret.into()));
    Settings { auth: PeerAuth::load(&config).unwrap(), ..settings() }
}

async fn ping(dialer: &Settings, listener: &Node) -> Result<Response, Error> {
    let peers = Peers::with_settings(identity(1), dialer.clone());
    peers.ask(&listener.address, Request::Ping(Default::default()), LONG).await
}

#[tokio::test]
async fn large_requests_cross_every_lane_over_tls() {
    let (one, mut two) = pair(secured(SECRET, PeerAuthMode::Required)).await;
    let request = Request::Forward(Forward { command: vec![7; 9 << 20].into() });
    for lane in LANES {
        let responding = async {
            let incoming = two.next().await;
            assert!(incoming.request == request);
            incoming.reply.send(Ok(forwarded(8)));
        };
        let call = one.peers.call(2, lane, request.clone(), Vec::new(), LONG);
        assert_eq!(tokio::join!(call, responding).0, Ok(forwarded(8)));
    }
    one.sees(2, true).await;
    two.stop().await;
    one.sees(2, false).await;
}

#[tokio::test]
async fn only_neighbouring_steps_of_a_rolling_change_connect() {
    let steps = [
        settings(),
        secured(SECRET, PeerAuthMode::Optional),
        secured(SECRET, PeerAuthMode::Required),
    ];
    for (to, listener) in steps.iter().enumerate() {
        let listener = Node::start(identity(2), listener.clone()).await;
        for (from, dialer) in steps.iter().enumerate() {
            let pong = ping(dialer, &listener).await;
            assert_eq!(pong.is_ok(), from.abs_diff(to) <= 1, "from {from} to {to}: {pong:?}");
        }
    }
}

#[tokio::test]
async fn a_different_secret_is_refused_unless_both_nodes_allow_plaintext() {
    let required = Node::start(identity(2), secured(SECRET, PeerAuthMode::Required)).await;
    let optional = secured(OTHER, PeerAuthMode::Optional);
    let accepts_both = secured(&format!("{OTHER}\n{SECRET}"), PeerAuthMode::Required);
    for dialer in [&secured(OTHER, PeerAuthMode::Required), &optional, &accepts_both] {
        let refused = ping(dialer, &required).await;
        let names_secret = |reason: &str| reason.contains("peer secret");
        assert!(
            matches!(&refused, Err(Error::Refused { reason, .. }) if names_secret(reason)),
            "{refused:?}"
        );
    }
    let mut failures = required.desk.failures.subscribe();
    failures.wait_for(|all| all.iter().any(|why| why.contains("peer secret"))).await.unwrap();
    let lenient = Node::start(identity(2), secured(SECRET, PeerAuthMode::Optional)).await;
    assert!(ping(&optional, &lenient).await.is_ok());
}

#[tokio::test]
async fn a_plaintext_hello_learns_nothing_about_the_cluster() {
    let two = Node::start(identity(2), secured(SECRET, PeerAuthMode::Required)).await;
    let socket = TcpStream::connect(&two.address).await.unwrap();
    let (input, mut output) = Stream::Plain(socket).into_split();
    handshake::send(&mut output, &handshake::hello(&identity(1), 2, 0)).await.unwrap();
    let mut input = Reader::new(input, HANDSHAKE_BYTES_MAX);
    let refusal = Welcome { refused: AUTHENTICATION_REQUIRED.to_owned(), ..Welcome::default() };
    assert_eq!(handshake::receive(&mut input).await, Ok(refusal));
    assert!(handshake::receive::<Welcome>(&mut input).await.is_err());
}

#[tokio::test]
async fn silent_connections_keep_no_node_out() {
    let required = secured(SECRET, PeerAuthMode::Required);
    let limited = Settings { connections_max: 16, ..required.clone() };
    let two = Node::start(identity(2), limited).await;
    let mut silent = Vec::new();
    for _ in 0..40 {
        silent.push(TcpStream::connect(&two.address).await.unwrap());
    }
    assert!(ping(&required, &two).await.is_ok());
    for evicted in &mut silent[..36] {
        assert!(matches!(evicted.read(&mut [0]).await, Ok(0) | Err(_)));
    }
}

#[tokio::test]
async fn a_handshake_that_stalls_times_out_at_both_ends_without_a_fallback() {
    let connect_max = Duration::from_millis(200);
    let hasty = Settings { connect_max, ..secured(SECRET, PeerAuthMode::Optional) };
    let two = Node::start(identity(2), hasty.clone()).await;
    let mut stalled = TcpStream::connect(&two.address).await.unwrap();
    tokio::io::AsyncWriteExt::write_all(&mut stalled, &[22, 3, 1]).await.unwrap();
    assert!(matches!(stalled.read(&mut [0]).await, Ok(0) | Err(_)));

    let mute = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (peers, address) = (Peers::with_settings(identity(1), hasty), mute.local_addr().unwrap());
    let late = peers.ask(&address.to_string(), forward(1), LONG).await.unwrap_err();
    assert!(late.to_string().contains("timed out"), "{late}");
    mute.set_nonblocking(true).unwrap();
    let mut first = Vec::new();
    std::io::Read::read_to_end(&mut mute.accept().unwrap().0, &mut first).unwrap();
    assert!(is_handshake(&first) && mute.accept().is_err());
}

#[tokio::test]
async fn a_secured_node_that_ignores_pings_is_not_alive() {
    let (silence_max, required) =
        (Duration::from_millis(500), secured(SECRET, PeerAuthMode::Required));
    let auth = required.auth.clone().unwrap();
    let one = Node::start(identity(1), Settings { silence_max, ..required }).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    one.peers.set_addresses(BTreeMap::from([(2, listener.local_addr().unwrap().to_string())]));
    let greeting = async {
        let mut connections = Vec::new();
        for _ in LANES {
            let stream = auth.accept(listener.accept().await.unwrap().0).await.unwrap();
            let (input, mut output) = stream.into_split();
            let welcome = handshake::welcome(&identity(2), String::new());
            handshake::send(&mut output, &welcome).await.unwrap();
            connections.push((input, output));
        }
        connections
    };
    let (_open, ()) = tokio::join!(greeting, one.sees(2, true));
    one.sees(2, false).await;
}
