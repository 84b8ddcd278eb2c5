//! Share sessions and acknowledgements follow Kafka's rules, and an invalid request changes nothing.

use jangbu_server::Node;
use kafka_protocol::messages::share_fetch_request::ForgottenTopic;
use tempfile::{TempDir, tempdir};
use uuid::Uuid;

use super::authorization_admin::text;
use super::configs::{self, BROKER};
use super::harness::{Client, NO_SEQUENCE, batch, start};
use super::share_client::{
    ACCEPT, Ack, INVALID_RECORD_STATE, REJECT, RELEASE, RENEW, Worker, acquired, rows,
    set_group_config,
};

const INVALID_REQUEST: i16 = 42;
const NOT_FOUND: i16 = 122;
const WRONG_EPOCH: i16 = 123;
const LIMIT_REACHED: i16 = 133;

/// A node with the topic `t`, which the group `g` reads from its start.
pub(crate) struct Queue {
    pub(crate) node: Node,
    pub(crate) admin: Client,
    _data: TempDir,
}

impl Queue {
    /// Partition 0 has one batch of three records.
    pub(crate) async fn start(partitions: i32) -> Self {
        let data = tempdir().unwrap();
        let node = start(data.path()).await;
        let mut admin = Client::connect(&node).await;
        admin.create_topic("t", partitions).await;
        set_group_config(&mut admin, "g", "share.auto.offset.reset", "earliest").await;
        let mut queue = Self { node, admin, _data: data };
        queue.produce(0, &["a", "b", "c"]).await;
        queue
    }

    pub(crate) async fn produce(&mut self, partition: i32, values: &[&str]) {
        assert_eq!(
            self.admin.produce("t", partition, batch(values, NO_SEQUENCE)).await.error_code,
            0
        );
    }

    pub(crate) async fn worker(&self, member: &str) -> Worker {
        Worker::join(&self.node, "g", member, "t").await
    }
}

#[tokio::test]
async fn both_apis_count_one_epoch_and_a_refused_request_changes_nothing() {
    let queue = Queue::start(1).await;
    let mut worker = queue.worker("a").await;
    let all: &[Ack<'_>] = &[(0, 2, &[ACCEPT])];
    let send = async |worker: &mut Worker, epoch| {
        worker.epoch = epoch;
        let fetched = worker.fetch(all).await.error_code;
        worker.epoch = epoch;
        [fetched, worker.acknowledge(all).await]
    };
    assert_eq!(send(&mut worker, 1).await, [NOT_FOUND; 2]);
    assert_eq!(send(&mut worker, -1).await, [NOT_FOUND; 2]);
    assert_eq!(worker.take(3).await.len(), 3);
    let next = worker.epoch;
    assert_eq!(send(&mut worker, 0).await, [INVALID_REQUEST, WRONG_EPOCH]);
    assert_eq!(send(&mut worker, next + 1).await, [WRONG_EPOCH; 2]);
    assert_eq!(send(&mut worker, -2).await, [WRONG_EPOCH; 2]);

    worker.epoch = next;
    let request = worker.fetch_request(all);
    for member in [None, Some(text("")), Some(text(&"m".repeat(37)))] {
        let request = request.clone().with_member_id(member);
        assert_eq!(worker.client.ask(&request, 1).await.error_code, INVALID_REQUEST);
    }
    assert_eq!(worker.fetch_v2(&request, 2, false).await.error_code, INVALID_REQUEST);
    assert_eq!(worker.fetch_v2(&request, 0, true).await.error_code, INVALID_REQUEST);
    assert_eq!(
        worker.client.ask(&request.with_group_id(None), 1).await.error_code,
        INVALID_REQUEST
    );

    worker.epoch = next;
    assert_eq!(worker.acknowledge(all).await, 0);
    assert!(rows(&worker.fetch(&[]).await).is_empty(), "an unchanged partition is left out");
    assert_eq!(send(&mut worker, -1).await, [0, NOT_FOUND]);
    queue.node.shutdown().await;
}

#[tokio::test]
async fn a_malformed_acknowledgement_changes_nothing() {
    let queue = Queue::start(1).await;
    let mut worker = queue.worker("a").await;
    assert_eq!(worker.take(3).await.len(), 3);
    let cases: [(Ack<'_>, i16); 9] = [
        ((2, 1, &[ACCEPT]), INVALID_REQUEST),
        ((0, 0, &[ACCEPT]), INVALID_REQUEST),
        ((2, 2, &[]), INVALID_REQUEST),
        ((2, 2, &[ACCEPT, REJECT]), INVALID_REQUEST),
        ((2, 2, &[5]), INVALID_REQUEST),
        ((2, 2, &[-1]), INVALID_REQUEST),
        ((i64::MIN, i64::MAX, &[ACCEPT]), INVALID_REQUEST),
        ((2, i64::MAX, &[ACCEPT]), INVALID_REQUEST),
        ((1, 2, &[ACCEPT]), INVALID_RECORD_STATE),
    ];
    for (bad, code) in cases {
        let acks = [(0, 1, &[ACCEPT][..]), bad];
        assert_eq!(worker.acknowledge(&acks).await, code, "{bad:?}");
        assert_eq!(rows(&worker.fetch(&acks).await)[0].acknowledge_error_code, code, "{bad:?}");
    }
    let renewal: &[Ack<'_>] = &[(0, 2, &[RENEW])];
    assert_eq!(rows(&worker.fetch(renewal).await)[0].acknowledge_error_code, INVALID_REQUEST);
    assert_eq!(worker.acknowledge(renewal).await, 0);
    let request =
        worker.fetch_request(renewal).with_min_bytes(0).with_max_bytes(0).with_max_records(0);
    let renewed = worker.fetch_v2(&request, 0, true).await;
    assert_eq!(
        (rows(&renewed)[0].acknowledge_error_code, renewed.acquisition_lock_timeout_ms),
        (0, 30_000)
    );

    let mut other = queue.worker("b").await;
    assert_eq!(acquired(&other.fetch(&[]).await), []);
    assert_eq!(other.acknowledge(&[(0, 0, &[ACCEPT])]).await, INVALID_RECORD_STATE);
    other.partitions = vec![-1];
    assert_eq!(other.acknowledge(&[(0, 0, &[ACCEPT])]).await, 3);
    other.topic = Uuid::max();
    assert_eq!(other.acknowledge(&[(0, 0, &[ACCEPT])]).await, 100);

    let response = worker.fetch(&[(0, 2, &[RELEASE, ACCEPT, REJECT])]).await;
    assert_eq!((rows(&response)[0].acknowledge_error_code, acquired(&response)), (0, vec![(0, 2)]));
    queue.node.shutdown().await;
}

#[tokio::test]
async fn ending_a_session_releases_its_records_and_replacing_it_does_not() {
    let mut queue = Queue::start(1).await;
    // No lock expires, and no range shrinks for being near the delivery limit.
    configs::set(
        &mut queue.admin,
        BROKER,
        "",
        "group.share.max.record.lock.duration.ms",
        "3600000",
    )
    .await;
    set_group_config(&mut queue.admin, "g", "share.record.lock.duration.ms", "3600000").await;
    set_group_config(&mut queue.admin, "g", "share.delivery.count.limit", "10").await;
    let (mut old, mut new) = (queue.worker("a").await, queue.worker("a").await);
    assert_eq!(old.take(3).await.len(), 3);
    assert_eq!(acquired(&new.fetch(&[]).await), []);
    old.client.say_no_more().await;
    assert!(old.client.receive_frame().await.is_none());
    assert_eq!(new.close(&[(0, 1, &[ACCEPT])]).await, 0);

    let mut idle = queue.worker("b").await;
    assert_eq!(idle.take(3).await, [(2, 2)]);
    let forgotten = ForgottenTopic::default().with_topic_id(idle.topic).with_partitions(vec![0]);
    let request = idle.fetch_request(&[]).with_forgotten_topics_data(vec![forgotten]);
    assert_eq!(idle.client.ask(&request, 1).await.error_code, 0);
    drop(idle);

    let mut waiting = queue.worker("c").await;
    assert_eq!(waiting.take(3).await, [(2, 3)]);
    let request = waiting.fetch_request(&[]).with_max_wait_ms(i32::MAX);
    waiting.client.send(&request, 1).await;
    drop(waiting);
    assert_eq!(new.take(3).await, [(2, 4)]);
    queue.node.shutdown().await;
}

#[tokio::test]
async fn sessions_and_their_partitions_are_bounded() {
    let mut queue = Queue::start(1).await;
    for config in ["group.share.max.size", "group.share.max.share.sessions"] {
        configs::set(&mut queue.admin, BROKER, "", config, "1").await;
    }
    let mut first = queue.worker("a").await;
    let mut second = Worker::new(Client::connect(&queue.node).await, "g", "b", first.topic);
    assert_eq!(first.fetch(&[]).await.error_code, 0);
    assert_eq!(second.fetch(&[]).await.error_code, LIMIT_REACHED);
    assert_eq!(first.close(&[]).await, 0);
    second.epoch = 0;
    assert_eq!(second.fetch(&[]).await.error_code, 0);
    second.partitions = (1..=20_000).collect();
    assert_eq!(second.fetch(&[]).await.error_code, LIMIT_REACHED);
    second.partitions.push(0);
    assert_eq!(second.fetch(&[]).await.error_code, INVALID_REQUEST);
    queue.node.shutdown().await;
}
