//! The batches of one connection are stored once and in the order sent, whatever is refused or delayed in between.
//!
//! Nodes reach each other through gates that can hold traffic back. Client ports stay open, and the gates keep accepting
//! connections, as a proxy does. Nodes 2 and 3 share one thread, so that they can be paused.

use std::net::SocketAddr;
use std::time::Duration;

use jangbu_server::{Config, Node};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    CreateTopicsRequest, ListOffsetsRequest, MetadataRequest, ProduceRequest, list_offsets_request,
};
use prost::Message;
use tempfile::{TempDir, tempdir};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::forming::{self, PATIENCE, started, stop_all, tells};
use crate::harness::{
    Client, NO_SEQUENCE, PRODUCE_VERSION, Sequence, batch, config, produce_request, records, start,
    topic_name,
};
use crate::in_sync::{Hello, on_all};
use crate::ports::free_addresses;
use crate::replication::{create, described, leader, produce, topic, until};

/// Whether what a node sends to another node on a lane is held back.
type Holds = fn(i32, i32, u32) -> bool;

const NOTHING: Holds = |_, _, _| false;
const LEADER_ISOLATED: Holds = |from, to, _| from == 1 || to == 1;

/// A runtime with one worker thread.
struct Followers(Option<Runtime>);

impl Followers {
    /// Blocks that thread until the result is dropped.
    async fn pause(&self) -> std::sync::mpsc::Sender<()> {
        let ((resume, resumed), (begin, begun)) = (std::sync::mpsc::channel(), oneshot::channel());
        self.0.as_ref().unwrap().spawn(async move { (begin.send(()), resumed.recv()) });
        begun.await.unwrap();
        resume
    }
}

impl Drop for Followers {
    fn drop(&mut self) {
        self.0.take().unwrap().shutdown_background();
    }
}

struct Cluster {
    nodes: Vec<Node>,
    followers: Followers,
    holds: watch::Sender<Holds>,
    _gates: JoinSet<()>,
    _dirs: [TempDir; 3],
}

impl Cluster {
    async fn start() -> Self {
        let (behind, holds) = (free_addresses::<3>(), watch::Sender::new(NOTHING));
        let (mut gates, mut list) = (JoinSet::new(), Vec::new());
        for (id, address) in (1..).zip(behind) {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            list.push(format!("{id}@{}", listener.local_addr().unwrap()));
            gates.spawn(gate(listener, id, address, holds.subscribe()));
        }
        let dirs = [(); 3].map(|()| tempdir().unwrap());
        let followers =
            Followers(Builder::new_multi_thread().worker_threads(1).enable_all().build().ok());
        let starting = [1, 2, 3].map(|id| {
            let _runtime = (id > 1).then(|| followers.0.as_ref().unwrap().enter());
            forming::start(Config {
                node: i32::try_from(id).ok(),
                cluster: Some(list.join(",")),
                peer_listen: Some(behind[id - 1]),
                memory: Some(64 << 20),
                ..config(dirs[id - 1].path())
            })
        });
        let mut nodes = Vec::new();
        for starting in starting {
            nodes.push(started(starting).await);
        }
        tells(&nodes[0], &[1, 2, 3]).await;
        Self { nodes, followers, holds, _gates: gates, _dirs: dirs }
    }

    /// Creates a topic that node 1 leads, with the record "0".
    async fn create(&self, name: &str, min_in_sync: &'static str) {
        assert_eq!(create(&self.nodes[0], on_all(name, min_in_sync)).await, (0, 3));
        leader(&self.nodes[0], name, 0, &[1]).await;
        produce(&self.nodes, name, "0").await;
    }
}

async fn gate(listener: TcpListener, id: i32, to: SocketAddr, holds: watch::Receiver<Holds>) {
    let mut connections = JoinSet::new();
    loop {
        let (from, _) = listener.accept().await.unwrap();
        connections.spawn(pass(from, id, to, holds.clone()));
    }
}

/// `None` once the connection has ended.
async fn pass(
    mut from: TcpStream,
    id: i32,
    to: SocketAddr,
    mut holds: watch::Receiver<Holds>,
) -> Option<()> {
    let length = from.read_u32().await.ok()?;
    let mut frame = vec![0; usize::try_from(length).unwrap()];
    from.read_exact(&mut frame).await.ok()?;
    let hello = Hello::decode(&frame[8..]).unwrap();
    let mut to = TcpStream::connect(to).await.ok()?;
    from.set_nodelay(true).and(to.set_nodelay(true)).ok()?;
    let ((mut requests, mut caller), (mut responses, mut callee)) = (from.split(), to.split());
    let asking = async {
        let mut bytes = [&length.to_be_bytes()[..], &frame].concat();
        loop {
            holds.wait_for(|holds| !holds(hello.node, id, hello.lane)).await.ok()?;
            callee.write_all(&bytes).await.ok()?;
            bytes.clear();
            bytes.reserve(64 << 10);
            requests.read_buf(&mut bytes).await.ok().filter(|read| *read > 0)?;
        }
    };
    tokio::select! {
        ended = asking => ended,
        _ = tokio::io::copy(&mut responses, &mut caller) => None,
    }
}

/// A producer without sequence numbers that does not wait for responses. Its records are their own offsets.
struct Pipeline {
    client: Client,
    topic: &'static str,
    acks: i16,
    sent: i64,
    acknowledged: i64,
}

impl Pipeline {
    async fn connect(node: &Node, topic: &'static str, acks: i16) -> Self {
        Self { client: Client::connect(node).await, topic, acks, sent: 1, acknowledged: 1 }
    }

    async fn send(&mut self, count: i64, timeout_ms: i32) {
        let mut frames = Vec::new();
        for value in self.sent..self.sent + count {
            let request = produce_request(self.topic, 0, batch(&[&value.to_string()], NO_SEQUENCE));
            let request = request.with_acks(self.acks).with_timeout_ms(timeout_ms);
            frames.extend(self.client.frame(&request, PRODUCE_VERSION).1);
        }
        self.client.send_bytes(&frames).await;
        self.sent += count;
    }

    /// Every request has succeeded, and the log is what was sent.
    async fn check(&mut self) {
        while self.acks != 0 && self.acknowledged < self.sent {
            let (_, response) = self.client.receive::<ProduceRequest>(PRODUCE_VERSION).await;
            let partition = &response.responses[0].partition_responses[0];
            let expected = (0, self.acknowledged);
            assert_eq!((partition.error_code, partition.base_offset), expected, "{}", self.topic);
            self.acknowledged += 1;
        }
        let stored = until("the log can be read", async || {
            let fetched = self.client.fetch(self.topic, 0, 1, Duration::ZERO).await;
            (fetched.responses[0].partitions[0].error_code == 0).then(|| records(&fetched))
        });
        let sent: Vec<_> = (0..self.sent).map(|value| (value, value.to_string())).collect();
        assert_eq!(stored.await, sent, "{}", self.topic);
    }
}

/// Returns when the leader of `name` has asked its followers in vain.
async fn fails_to_confirm(node: &Node, name: &str) {
    let latest = list_offsets_request::ListOffsetsPartition::default().with_timestamp(-1);
    let asked = list_offsets_request::ListOffsetsTopic::default().with_name(topic_name(name));
    let request =
        ListOffsetsRequest::default().with_topics(vec![asked.with_partitions(vec![latest])]);
    let response = Client::connect(node).await.ask(&request, 7).await;
    assert_ne!(response.topics[0].partitions[0].error_code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_wait_for_stalled_followers_and_nothing_is_refused_or_repeated() {
    let cluster = Cluster::start().await;
    let first = &cluster.nodes[0];
    // The last one has a timeout that runs out during the stall.
    let kinds = [
        ("all", -1, "1", 60_000),
        ("one", 1, "1", 60_000),
        ("none", 0, "1", 60_000),
        ("min-isr", -1, "2", 60_000),
        ("hasty", -1, "1", 1),
    ];
    let mut pipelines = Vec::new();
    for (name, acks, min_in_sync, timeout_ms) in kinds {
        cluster.create(name, min_in_sync).await;
        pipelines.push((Pipeline::connect(first, name, acks).await, timeout_ms));
    }
    for (pipeline, _) in &mut pipelines {
        pipeline.send(10, 60_000).await;
        pipeline.check().await;
    }
    let pause = cluster.followers.pause().await;
    // These reach the log before the followers count as silent.
    for (pipeline, timeout_ms) in &mut pipelines {
        pipeline.send(3, *timeout_ms).await;
    }
    fails_to_confirm(first, "all").await;
    until("the followers count as silent", async || {
        (described(first, "all").await[0].leader_id == -1).then_some(())
    })
    .await;
    for (pipeline, timeout_ms) in &mut pipelines {
        pipeline.send(3, *timeout_ms).await;
    }
    drop(pause);
    for (pipeline, timeout_ms) in &mut pipelines {
        pipeline.send(3, *timeout_ms).await;
        pipeline.check().await;
    }
    stop_all(cluster.nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_leader_sends_its_producers_away_before_their_requests_time_out() {
    let cluster = Cluster::start().await;
    cluster.create("t", "1").await;
    let mut pipeline = Pipeline::connect(&cluster.nodes[0], "t", -1).await;
    cluster.holds.send_replace(LEADER_ISOLATED);
    pipeline.send(3, 600_000).await;
    // Shorter than the time after which any silent node counts as lost.
    let closed = tokio::time::timeout(PATIENCE * 3 / 4, async {
        while pipeline.client.receive_frame().await.is_some() {}
    });
    assert!(closed.await.is_ok(), "the producer is still waiting");
    leader(&cluster.nodes[1], "t", 0, &[2, 3]).await;
    // A client that comes back and polls for a leader is sent away again.
    let mut client = Client::connect(&cluster.nodes[0]).await;
    for _ in 0..3 {
        client.ask(&MetadataRequest::default(), 12).await;
    }
    let closed = tokio::time::timeout(PATIENCE, client.receive_frame()).await;
    assert_eq!(closed, Ok(None), "the connection stays open");
    cluster.holds.send_replace(NOTHING);
    stop_all(cluster.nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_sent_behind_a_refused_one_is_not_stored_ahead_of_its_retry() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let idempotent = |first| Sequence { producer_id: 7, first };
    for (name, sequences) in [("plain", [NO_SEQUENCE; 2]), ("idempotent", [0, 1].map(idempotent))] {
        let [first, second] = [("first", sequences[0]), ("second", sequences[1])]
            .map(|(value, sequence)| produce_request(name, 0, batch(&[value], sequence)));
        let creation = CreateTopicsRequest::default().with_topics(vec![topic(name, 1, 1)]);
        let mut client = Client::connect(&node).await;
        // The reason for the first refusal is gone when the second request is read.
        let frames = [
            client.frame(&first, PRODUCE_VERSION).1,
            client.frame(&creation.with_timeout_ms(10_000), 7).1,
            client.frame(&second, PRODUCE_VERSION).1,
        ];
        client.send_bytes(&frames.concat()).await;
        assert_eq!(code(&mut client).await, ResponseError::UnknownTopicOrPartition.code());
        assert_eq!(client.receive::<CreateTopicsRequest>(7).await.1.topics[0].error_code, 0);
        assert_eq!(code(&mut client).await, ResponseError::NotLeaderOrFollower.code(), "{name}");
        assert!(client.receive_frame().await.is_none(), "the connection is closed");
        let mut client = Client::connect(&node).await;
        for retry in [first, second] {
            client.send(&retry, PRODUCE_VERSION).await;
            assert_eq!(code(&mut client).await, 0);
        }
        let stored = records(&client.fetch(name, 0, 1, Duration::ZERO).await);
        assert_eq!(stored, [(0, "first".to_owned()), (1, "second".to_owned())]);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_waits_for_each_response_retries_on_the_same_connection() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    assert_ne!(client.produce("t", 0, batch(&["a"], NO_SEQUENCE)).await.error_code, 0);
    client.create_topic("t", 1).await;
    assert_eq!(client.produce("t", 0, batch(&["a"], NO_SEQUENCE)).await.error_code, 0);
    node.shutdown().await;
}

async fn code(client: &mut Client) -> i16 {
    let (_, response) = client.receive::<ProduceRequest>(PRODUCE_VERSION).await;
    response.responses[0].partition_responses[0].error_code
}
