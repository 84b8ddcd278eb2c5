//! With default settings, a group skips no record that is still there, and a consumer sees no aborted one.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_client::{
    Client, Consumer, ConsumerConfig, Error, OffsetReset, Position, Record, TopicPartition,
    TransactionConfig,
};

use super::{Broker, PATIENCE, committed, fill, read};
use crate::harness::until_async;

fn member(broker: &Broker, client: &Client, reset: OffsetReset) -> Consumer {
    let mut consumer = client.consumer(broker.member(|_| {}).with_offset_reset(reset));
    consumer.subscribe([&broker.name]).unwrap();
    consumer
}

#[tokio::test]
async fn aborted_records_are_not_read() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let mut producer = client.transactional_producer(TransactionConfig::new(&topic)).await.unwrap();
    producer.begin().await.unwrap();
    producer.send(&topic, Record::from_value("1")).await.unwrap().await.unwrap();
    producer.abort().await.unwrap();
    fill(&client, &topic, 0, 2..3).await;
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(&topic, 0, 0);
    assert_eq!(read(&mut consumer, 1).await, [2]);
}

#[tokio::test]
async fn an_overtaken_group_continues_at_the_log_start_unless_it_chose_a_policy() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let place = TopicPartition::new(&*topic, 0);
    fill(&client, &topic, 0, 0..6).await;
    client.delete_records(&BTreeMap::from([(place.clone(), Some(3))])).await.unwrap();
    for (offset, reset) in [(2, OffsetReset::Error), (100, OffsetReset::default())] {
        client.commit_offsets(&topic, &BTreeMap::from([(place.clone(), offset)])).await.unwrap();
        let mut consumer = member(&broker, &client, reset);
        let error = consumer.poll(PATIENCE).await.unwrap_err();
        assert!(matches!(error, Error::OffsetOutOfRange { .. }), "{error}");
        consumer.close().await.unwrap();
        assert_eq!(committed(&client, &topic).await, offset);
    }
    client.commit_offsets(&topic, &BTreeMap::from([(place.clone(), 2)])).await.unwrap();
    let mut consumer = member(&broker, &client, OffsetReset::default());
    assert_eq!(read(&mut consumer, 3).await, [3, 4, 5]);
    assert_eq!(consumer.take_skipped(), BTreeMap::from([(place, 2..3)]));
}

#[tokio::test]
async fn a_commit_and_a_close_include_a_pending_seek() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..5).await;
    let mut consumer = member(&broker, &client, OffsetReset::Earliest);
    read(&mut consumer, 5).await;
    consumer.commit().await.unwrap();
    consumer.seek_to(&topic, 0, Position::Earliest);
    consumer.commit().await.unwrap();
    assert_eq!(committed(&client, &topic).await, 0);
    consumer.seek_to(&topic, 0, Position::Latest);
    consumer.close().await.unwrap();
    assert_eq!(committed(&client, &topic).await, 5);
}

#[tokio::test]
async fn a_new_group_commits_its_start_before_it_reads() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..3).await;
    let config = broker.member(|group| group.auto_commit = None);
    let mut consumer = client.consumer(config.with_offset_reset(OffsetReset::default()));
    consumer.subscribe([&topic]).unwrap();
    until_async(PATIENCE, "the start is known", async || {
        consumer.poll(Duration::from_millis(20)).await.unwrap();
        consumer.position(&topic, 0) == Some(3)
    })
    .await;
    assert_eq!(committed(&client, &topic).await, 3);
}

#[tokio::test]
async fn the_members_of_a_new_group_replay_no_partition() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(2).await;
    fill(&client, &topic, 0, 0..3).await;
    fill(&client, &topic, 1, 3..6).await;
    let mut members = [(); 2].map(|()| member(&broker, &client, OffsetReset::default()));
    until_async(PATIENCE, "each member is at the end of one partition", async || {
        let mut ends = Vec::new();
        for one in &mut members {
            assert!(one.poll(Duration::from_millis(20)).await.unwrap().is_empty());
            ends.push([0, 1].map(|partition| one.position(&topic, partition)));
        }
        ends.sort_unstable();
        ends == [[None, Some(3)], [Some(3), None]]
    })
    .await;
}
