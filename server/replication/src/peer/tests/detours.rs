//! Node 1 reaches node 3 only through node 2.

use super::*;
use crate::peer::{Envelope, ForwardError, Reply};
use jangbu_base::protocol::proto::peer::{CancelRelay, Relay};

async fn chain() -> [Node; 3] {
    let (one, two) = pair(settings()).await;
    let three = Node::start(identity(3), settings()).await;
    two.knows(&[&three]);
    one.sees(2, true).await;
    two.sees(3, true).await;
    [one, two, three]
}

fn send(one: &Node, request: Request) -> JoinHandle<Result<Response, ForwardError>> {
    let peers = one.peers.clone();
    tokio::spawn(async move { peers.forward(3, request, LONG).await })
}

async fn receive(node: &mut Node) -> (Envelope, Reply) {
    let incoming = node.next().await;
    let Request::Detour(detour) = incoming.request else { panic!("not a detour") };
    (Envelope::open(detour).unwrap(), incoming.reply)
}

async fn pass_on(two: &mut Node) {
    let ((envelope, reply), peers) = (receive(two).await, two.peers.clone());
    tokio::spawn(async move { reply.send(peers.pass_on(envelope).await) });
}

#[tokio::test]
async fn a_relay_and_its_cancellation_arrive_in_the_name_of_their_sender() {
    let [one, mut two, mut three] = chain().await;
    let relay = Request::Relay(Relay { id: 7, ..Relay::default() });
    let call = send(&one, relay.clone());
    pass_on(&mut two).await;
    let (envelope, _reply) = receive(&mut three).await;
    assert_eq!((envelope.from, envelope.request), (1, relay));
    call.abort();
    pass_on(&mut two).await;
    let (envelope, _) = receive(&mut three).await;
    assert_eq!((envelope.from, envelope.request), (1, Request::CancelRelay(CancelRelay { id: 7 })));
}

#[tokio::test]
async fn the_sender_learns_whether_the_destination_may_have_received_the_request() {
    let [one, mut two, mut three] = chain().await;
    let call = send(&one, forward(1));
    pass_on(&mut two).await;
    let _pending = receive(&mut three).await;
    three.stop().await;
    assert!(matches!(call.await.unwrap(), Err(ForwardError::Lost(_))));
    two.sees(3, false).await;
    tokio::spawn(async move {
        loop {
            pass_on(&mut two).await;
        }
    });
    assert_eq!(send(&one, forward(2)).await.unwrap(), Err(ForwardError::NoRoute));
}

#[tokio::test]
async fn appends_keep_their_payloads_and_their_order() {
    let [one, mut two, mut three] = chain().await;
    let entries = vec![Entry { payload_bytes: 1, ..Entry::default() }];
    let append = Request::Append(Append { entries, ..Append::default() });
    let payloads = ["a", "b"].map(|text| vec![Bytes::from(text)]);
    let mut pending = Vec::new();
    for payload in payloads.clone() {
        let call = begin(one.peers.route(3, Lane::Append, append.clone(), payload, LONG)).await;
        let (envelope, reply) = receive(&mut two).await;
        pending.push((call, reply, two.peers.pass_on(envelope)));
    }
    for payload in payloads {
        assert_eq!(receive(&mut three).await.0.payloads, payload);
    }
}

#[tokio::test]
async fn a_request_goes_around_a_blocked_control_connection() {
    let [one, mut two, three] = chain().await;
    one.knows(&[&two, &three]);
    one.sees(3, true).await;
    while one.peers.reaches(2, 3) != Some(true) || !one.peers.is_open(3, Lane::Control) {
        tokio::task::yield_now().await;
    }
    one.peers.book.peer(3).unwrap().channel(Lane::Control).close("blocked");
    tokio::select! {
        (envelope, _) = receive(&mut two) => assert_eq!(envelope.to, 3),
        direct = send(&one, forward(1)) => panic!("{direct:?}"),
    }
}
