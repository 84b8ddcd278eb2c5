//! Deposed leaders, epochs that are never reached (KIP-320), and leader hints (KIP-951).

use std::time::Duration;

use tokio::time::timeout;

use super::broker::{Broker, PATIENCE, next, poll_until};
use crate::cluster::EPOCH_WAIT;
use crate::consumer::Assigned;
use crate::{
    Client, Consumer, ConsumerConfig, Error, ErrorCode, OffsetReset, Position, ProducerConfig,
    Record, TopicPartition,
};

fn consumer(client: &Client, reset: OffsetReset) -> Consumer {
    client.consumer(ConsumerConfig::default().with_offset_reset(reset))
}

/// As a member whose group has committed offset 200 in epoch 2.
fn member(client: &Client) -> Consumer {
    let mut consumer = consumer(client, OffsetReset::Earliest);
    consumer.add(TopicPartition::new("t", 0), Assigned::committed(200, 2));
    consumer
}

/// Polls through several metadata refreshes, in which no record may arrive.
async fn waits(consumer: &mut Consumer, broker: &Broker) {
    let count = broker.state().metadata_requests + 10;
    let has_waited = || broker.state().metadata_requests > count;
    let records = poll_until(consumer, |_, all| has_waited() || !all.is_empty()).await;
    assert_eq!(records.first().map(|received| received.offset), None);
}

async fn let_the_wait_pass() {
    tokio::time::pause();
    tokio::time::advance(EPOCH_WAIT).await;
    tokio::time::resume();
}

/// Broker 0 has been deposed at offset 100. Broker 1 leads in epoch 2, and its log ends at 201.
async fn with_deposed_leader() -> [Broker; 3] {
    let [deposed, leader, other] = Broker::cluster(1).await;
    deposed.believe(0, 1, 100);
    [&leader, &other].iter().for_each(|broker| broker.believe(1, 2, 201));
    [deposed, leader, other]
}

#[tokio::test]
async fn a_member_waits_for_the_epoch_of_its_commit() {
    let [broker] = Broker::cluster(1).await;
    broker.believe(0, 1, 100);
    let mut consumer = member(&broker.client().await);
    waits(&mut consumer, &broker).await;
    assert!(broker.state().fetches.is_empty());
    broker.believe(0, 2, 201);
    assert_eq!(next(&mut consumer).await.unwrap(), (0, 200));
    assert_eq!(broker.state().fetches[0].topics[0].partitions[0].current_leader_epoch, 2);
}

#[tokio::test]
async fn a_member_that_is_connected_to_the_deposed_leader_finds_the_new_one() {
    let [deposed, ..] = with_deposed_leader().await;
    assert_eq!(next(&mut member(&deposed.client().await)).await.unwrap(), (0, 200));
}

#[tokio::test]
async fn an_offset_without_an_epoch_is_not_reset_by_a_deposed_leader() {
    for reset in [OffsetReset::Earliest, OffsetReset::Latest, OffsetReset::Error] {
        let [deposed, ..] = with_deposed_leader().await;
        let mut consumer = consumer(&deposed.client().await, reset);
        consumer.assign("t", 0, 200);
        assert_eq!(next(&mut consumer).await.unwrap(), (0, 200), "{reset:?}");
    }
}

#[tokio::test]
async fn an_offset_that_the_confirmed_leader_refuses_is_reset() {
    let [_, leader, _] = with_deposed_leader().await;
    let mut consumer = consumer(&leader.client().await, OffsetReset::Earliest);
    consumer.assign("t", 0, 300);
    assert_eq!(next(&mut consumer).await.unwrap(), (0, 0));
}

#[tokio::test]
async fn a_seek_to_the_end_is_not_looked_up_at_a_deposed_leader() {
    let [broker] = Broker::cluster(1).await;
    broker.believe(0, 1, 100);
    let mut consumer = member(&broker.client().await);
    consumer.seek_to("t", 0, Position::Latest);
    let error = consumer.finish_seeks().await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::UnknownLeaderEpoch));
    waits(&mut consumer, &broker).await;
    broker.believe(0, 2, 201);
    poll_until(&mut consumer, |consumer, _| consumer.position("t", 0).is_some()).await;
    assert_eq!(consumer.position("t", 0), Some(201));
}

#[tokio::test]
async fn a_leader_that_is_behind_the_metadata_gives_no_end_offset() {
    let [broker] = Broker::cluster(1).await;
    broker.believe(0, 1, 100);
    broker.state().stale = Some((0, 2, 1));
    let config = broker.config().with_request_timeout(Duration::from_secs(5));
    let config = config.with_backoff_min(PATIENCE).with_backoff_max(PATIENCE);
    let client = Client::connect(config).await.unwrap();
    let error = client.offset("t", 0, Position::Latest).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::UnknownLeaderEpoch));
}

#[tokio::test]
async fn an_epoch_from_another_cluster_is_dropped_and_its_offset_kept() {
    let [broker] = Broker::cluster(1).await;
    broker.believe(0, 1, 201);
    let mut consumer = member(&broker.client().await);
    waits(&mut consumer, &broker).await;
    let_the_wait_pass().await;
    assert_eq!(next(&mut consumer).await.unwrap(), (0, 200));
    let tracker = &consumer.assigned[&TopicPartition::new("t", 0)].tracker;
    assert_eq!([200, 201].map(|offset| tracker.lock().epoch_before(offset)), [-1, 1]);
}

#[tokio::test]
async fn a_deposed_leader_alone_does_not_end_the_wait() {
    let [deposed] = Broker::cluster(1).await;
    deposed.believe(0, 1, 100);
    let close = |_, _| async { None };
    for _ in 0..2 {
        let unreachable = crate::mock::listen(|port| port, close).await;
        deposed.state().ports.push(unreachable);
    }
    let mut consumer = member(&deposed.client().await);
    waits(&mut consumer, &deposed).await;
    let_the_wait_pass().await;
    waits(&mut consumer, &deposed).await;
}

#[tokio::test]
async fn a_log_that_was_rolled_back_is_out_of_range_even_if_it_has_grown_again() {
    let [broker] = Broker::cluster(1).await;
    broker.believe(0, 5, 201);
    let mut consumer = consumer(&broker.client().await, OffsetReset::Auto);
    consumer.assign("t", 0, 200);
    assert_eq!(next(&mut consumer).await.unwrap(), (0, 200));
    broker.believe(0, 3, 300);
    waits(&mut consumer, &broker).await;
    let_the_wait_pass().await;
    let error = next(&mut consumer).await.unwrap_err();
    assert!(matches!(error, Error::OffsetOutOfRange { offset: 201, .. }), "{error}");
    consumer.seek("t", 0, 150);
    assert_eq!(next(&mut consumer).await.unwrap(), (0, 150));
}

#[tokio::test]
async fn offsets_are_listed_again_after_a_rollback() {
    let [broker] = Broker::cluster(1).await;
    broker.believe(0, 5, 200);
    let client = broker.client().await;
    broker.believe(0, 3, 100);
    client.topic("t").await.unwrap();
    assert_eq!(client.cluster().leader_epoch("t", 0), 5);
    let_the_wait_pass().await;
    assert_eq!(client.offset("t", 0, Position::Latest).await.unwrap(), 100);
}

#[tokio::test]
async fn a_recreated_topic_is_read_from_its_start_whatever_its_epoch() {
    let [broker] = Broker::cluster(1).await;
    broker.believe(0, 2, 201);
    let mut consumer = member(&broker.client().await);
    assert_eq!(next(&mut consumer).await.unwrap(), (0, 200));
    broker.state().topic_id = 2;
    broker.believe(0, 0, 300);
    assert_eq!(next(&mut consumer).await.unwrap(), (0, 0));
}

#[tokio::test]
async fn a_broker_that_still_has_the_deleted_topic_does_not_restart_a_partition() {
    let [stale, leader, other] = Broker::cluster(1).await;
    [&stale, &leader, &other].iter().for_each(|broker| broker.believe(0, 2, 201));
    let mut consumer = member(&stale.client().await);
    assert_eq!(next(&mut consumer).await.unwrap(), (0, 200));
    [&leader, &other].iter().for_each(|broker| broker.believe(1, 3, 202));
    stale.state().topic_id = 7;
    assert_eq!(next(&mut consumer).await.unwrap(), (0, 201));
}

#[tokio::test]
async fn a_fenced_fetch_finds_the_leader_although_its_broker_has_stale_metadata() {
    let [stale, leader] = Broker::cluster(1).await;
    [&stale, &leader].iter().for_each(|broker| broker.believe(1, 2, 1));
    stale.state().stale = Some((1, 1, 2));
    let mut consumer = consumer(&stale.client().await, OffsetReset::Error);
    consumer.assign("t", 0, 0);
    assert_eq!(next(&mut consumer).await.unwrap(), (0, 0));
}

#[tokio::test]
async fn an_idle_consumer_leaves_a_deposed_leader_when_its_metadata_has_aged() {
    let [deposed, ..] = with_deposed_leader().await;
    let client = Client::connect(deposed.config().with_metadata_age_max(EPOCH_WAIT)).await.unwrap();
    let mut consumer = consumer(&client, OffsetReset::Error);
    consumer.assign("t", 0, 100);
    poll_until(&mut consumer, |consumer, _| consumer.lag("t", 0).is_some()).await;
    // An overdue request would start a search for the leader too.
    consumer.pause("t", 0);
    poll_until(&mut consumer, |consumer, _| consumer.tasks.is_empty()).await;
    let_the_wait_pass().await;
    consumer.resume("t", 0);
    assert_eq!(poll_until(&mut consumer, |_, all| !all.is_empty()).await[0].offset, 100);
}

/// Only a hint leads to broker 1: the metadata does not list it, and a backoff does not end.
async fn with_hint() -> (Client, Broker) {
    let [old, new] = Broker::cluster(1).await;
    for broker in [&old, &new] {
        broker.believe(1, 2, 1);
        broker.state().has_hints = true;
    }
    old.state().stale = Some((0, 1, 1));
    let config = old.config().with_backoff_min(Duration::MAX).with_backoff_max(Duration::MAX);
    (Client::connect(config).await.unwrap(), new)
}

#[tokio::test]
async fn a_consumer_follows_a_hint_at_once() {
    let (client, _) = with_hint().await;
    let mut consumer = consumer(&client, OffsetReset::Error);
    consumer.assign("t", 0, 0);
    assert_eq!(next(&mut consumer).await.unwrap(), (0, 0));
}

#[tokio::test]
async fn a_producer_follows_a_hint_at_once() {
    let (client, new) = with_hint().await;
    let producer = client.producer(ProducerConfig::default().with_idempotent(false));
    let delivery = producer.send("t", Record::from_value("value")).await.unwrap();
    timeout(PATIENCE, delivery).await.unwrap().unwrap();
    assert_eq!(new.state().appends, 1);
}
