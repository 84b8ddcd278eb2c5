//! The client against mock brokers that move, lag, throttle or lose leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::{
    ApiVersionsRequest, InitProducerIdRequest, MetadataRequest, OffsetCommitRequest, ProduceRequest,
};
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::mock::{Mock, OFFSET};
use crate::{
    Client, Config, ConsumerConfig, Delivery, Error, ErrorCode, GroupConfig, Position, Producer,
    ProducerConfig, Record, TopicPartition, TransactionConfig,
};

/// Reached only if a test fails.
const PATIENCE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

async fn connect(mock: &Mock) -> Client {
    Client::connect(Config::for_brokers(&mock.address())).await.unwrap()
}

async fn send(producer: &Producer) -> Delivery {
    producer.send("t", Record::new(None::<&str>, "value")).await.unwrap()
}

#[tokio::test]
async fn a_rejected_retry_is_in_doubt_only_if_an_earlier_error_can_follow_an_append() {
    for (first, is_in_doubt) in [
        (ErrorCode::NotLeaderOrFollower, true),
        (ErrorCode::FencedLeaderEpoch, true),
        (ErrorCode::RequestTimedOut, true),
        (ErrorCode::NotEnoughReplicas, false),
    ] {
        let [mock] = Mock::cluster().await;
        mock.state().produce_errors.extend([first, ErrorCode::TopicAuthorizationFailed]);
        let producer = connect(&mock).await.producer(ProducerConfig::default());
        let error = send(&producer).await.await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::TopicAuthorizationFailed), "{error}");
        let says_so = matches!(error, Error::Undelivered { in_doubt: true, .. });
        assert_eq!(says_so, is_in_doubt, "after {first}: {error}");
    }
}

#[tokio::test]
async fn a_batch_that_was_given_up_is_fenced_by_the_epoch_of_the_next() {
    let [mock] = Mock::cluster().await;
    let errors = [ErrorCode::RequestTimedOut, ErrorCode::TopicAuthorizationFailed];
    mock.state().produce_errors.extend(errors);
    let producer = connect(&mock).await.producer(ProducerConfig::default());
    send(&producer).await.await.unwrap_err();
    send(&producer).await.await.unwrap();
    assert_eq!(mock.state().producers, [(7, 0), (7, 0), (7, 1)]);
}

#[tokio::test]
async fn a_backoff_without_a_limit_ends_with_the_delivery_timeout() {
    let [mock] = Mock::cluster().await;
    mock.state().produce_errors.push_back(ErrorCode::NotEnoughReplicas);
    let config = Config::for_brokers(&mock.address()).with_backoff_min(Duration::MAX);
    let client = Client::connect(config.with_backoff_max(Duration::MAX)).await.unwrap();
    let brief = ProducerConfig::default().with_delivery_timeout(Duration::from_secs(1));
    let error = send(&client.producer(brief)).await.await.unwrap_err();
    assert!(matches!(error, Error::Undelivered { .. }), "{error}");
}

#[tokio::test]
async fn a_request_that_is_too_large_fails_no_record_and_later_ones_are_smaller() {
    let [mock] = Mock::cluster().await;
    mock.state().topics.insert("t", 4);
    mock.state().produce_bytes_max = Some(500_000);
    let producer = connect(&mock).await.producer(ProducerConfig::default().with_linger(HOUR));
    // The refused request and one for each batch; then two of half its size.
    for (bytes, requests) in [(200_000, 5), (190_000, 7)] {
        let mut deliveries = Vec::new();
        for partition in 0..4 {
            let record = Record::new(None::<&str>, "x".repeat(bytes));
            deliveries.push(producer.send_to("t", Some(partition), record).await.unwrap());
        }
        timeout(PATIENCE, producer.flush()).await.unwrap().unwrap();
        for delivery in deliveries {
            delivery.await.unwrap();
        }
        assert_eq!(mock.count::<ProduceRequest>(), requests);
    }
}

#[tokio::test]
async fn coordinators_are_reached_at_the_address_in_the_response_and_not_in_the_metadata() {
    let ([old], [moved]) = (Mock::cluster().await, Mock::cluster().await);
    let client = connect(&old).await;
    old.state().coordinator = moved.port;
    let offsets = BTreeMap::from([(TopicPartition::new("t", 0), 5)]);
    let consumer = client.consumer(ConsumerConfig::default().with_group(GroupConfig::new("g")));
    consumer.committer().unwrap().commit(&offsets).await.unwrap();
    assert_eq!((old.count::<OffsetCommitRequest>(), moved.count::<OffsetCommitRequest>()), (0, 1));
    client.transactional_producer(TransactionConfig::new("id")).await.unwrap();
    assert_eq!(moved.count::<InitProducerIdRequest>(), 1);
    let (_, admin) = client.coordinator("g").await.unwrap();
    assert_eq!(admin.address(), moved.address());
}

#[tokio::test]
async fn a_connection_is_replaced_when_its_address_belongs_to_another_broker() {
    let [first, second] = Mock::cluster().await;
    let client = connect(&first).await;
    let producer = client.producer(ProducerConfig::default());
    send(&producer).await.await.unwrap();
    first.state().brokers.reverse();
    client.list_topics().await.unwrap();
    second.state().brokers.reverse();
    send(&producer).await.await.unwrap();
    assert_eq!((first.count::<ProduceRequest>(), second.count::<ProduceRequest>()), (1, 1));
}

#[tokio::test]
async fn a_silent_bootstrap_broker_does_not_delay_the_next_one_by_its_timeout() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let [mock] = Mock::cluster().await;
    let list = format!("{},{}", silent.local_addr().unwrap(), mock.address());
    let connecting = Client::connect(Config::for_brokers(&list).with_connect_timeout(HOUR));
    let client = timeout(PATIENCE, connecting).await.unwrap().unwrap();
    assert!(client.cluster().cached("t").is_some());
}

#[tokio::test]
async fn a_throttled_producer_keeps_its_batches_while_metadata_uses_another_connection() {
    let [mock] = Mock::cluster().await;
    mock.state().throttle_time_ms = 600_000;
    let client = connect(&mock).await;
    let brief = ProducerConfig::default().with_delivery_timeout(Duration::from_secs(1));
    let producer = client.producer(brief);
    send(&producer).await.await.unwrap();
    let error = send(&producer).await.await.unwrap_err();
    assert!(matches!(error, Error::Undelivered { in_doubt: false, .. }), "{error}");
    assert_eq!(mock.count::<ProduceRequest>(), 1);
    for _ in 0..2 {
        timeout(PATIENCE, client.topic("t")).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_topic_that_one_broker_does_not_know_yet_is_found() {
    let [current, lagging] = Mock::cluster().await;
    lagging.state().topics.clear();
    let client = connect(&lagging).await;
    assert_eq!(client.offset("t", 0, Position::Latest).await.unwrap(), OFFSET);
    for _ in 0..2 {
        assert_eq!(client.topic("t").await.unwrap().partitions.len(), 1);
    }
    send(&client.producer(ProducerConfig::default())).await.await.unwrap();
    assert_eq!(current.count::<ProduceRequest>(), 1);
    let error = client.topic("missing").await.unwrap_err();
    assert!(matches!(error, Error::UnknownTopic { .. }), "{error}");
}

#[tokio::test]
async fn a_partition_that_the_cache_and_one_broker_do_not_know_yet_is_found() {
    let [current, lagging] = Mock::cluster().await;
    let client = connect(&lagging).await;
    current.state().topics.insert("t", 2);
    assert_eq!(client.offset("t", 1, Position::Latest).await.unwrap(), OFFSET);
    let error = client.offset("t", 2, Position::Latest).await.unwrap_err();
    assert!(matches!(error, Error::UnknownPartition { count: 2, .. }), "{error}");
}

#[tokio::test]
async fn a_known_topic_is_not_taken_as_deleted_after_one_response() {
    let [mock] = Mock::cluster().await;
    let client = connect(&mock).await;
    mock.state().lapses = 1;
    client.topic("t").await.unwrap();
    mock.state().topics.clear();
    let error = client.topic("t").await.unwrap_err();
    assert!(matches!(error, Error::UnknownTopic { .. }), "{error}");
}

#[tokio::test]
async fn a_lagging_broker_does_not_overrule_the_deletion_of_a_topic() {
    let [controller, _lagging] = Mock::cluster().await;
    let client = connect(&controller).await;
    client.delete_topic("t").await.unwrap();
    let error = client.topic("t").await.unwrap_err();
    assert!(matches!(error, Error::UnknownTopic { .. }), "{error}");
}

/// Waits until `mock` has received two more Metadata requests.
async fn probed(mock: &Mock) {
    let count = mock.count::<MetadataRequest>();
    let waiting = async {
        while mock.count::<MetadataRequest>() < count + 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, waiting).await.expect("another broker is asked who leads");
}

async fn overdue_produce(is_idempotent: bool) {
    let [slow, other] = Mock::cluster().await;
    slow.state().holds_produce = true;
    let config = Config::for_brokers(&slow.address()).with_request_timeout(HOUR);
    let client = Client::connect(config).await.unwrap();
    let producer = client.producer(ProducerConfig::default().with_idempotent(is_idempotent));
    let delivery = send(&producer).await;
    probed(&other).await;
    let received = (slow.count::<ProduceRequest>(), slow.count::<ApiVersionsRequest>());
    assert_eq!(received, (1, 2), "a broker that still leads gets no retry and no new connection");
    other.state().leader = 1;
    if is_idempotent {
        timeout(PATIENCE, delivery).await.unwrap().unwrap();
    } else {
        probed(&other).await;
    }
    assert_eq!(other.count::<ProduceRequest>(), usize::from(is_idempotent));
}

#[tokio::test]
async fn an_overdue_batch_is_resent_only_to_a_new_leader_and_only_if_it_is_idempotent() {
    tokio::join!(overdue_produce(true), overdue_produce(false));
}

#[tokio::test]
async fn a_producer_whose_response_is_held_blocks_no_other_handle() {
    let [mock] = Mock::cluster().await;
    mock.state().holds_produce = true;
    let config = Config::for_brokers(&mock.address()).with_request_timeout(HOUR);
    let client = Client::connect(config).await.unwrap();
    let blocked = client.producer(ProducerConfig::default());
    drop(send(&blocked).await);
    while mock.count::<ProduceRequest>() == 0 {
        tokio::task::yield_now().await;
    }
    mock.state().holds_produce = false;
    let others = async {
        send(&client.producer(ProducerConfig::default())).await.await.unwrap();
        client.offset("t", 0, Position::Latest).await.unwrap();
    };
    timeout(PATIENCE, others).await.unwrap();
}
