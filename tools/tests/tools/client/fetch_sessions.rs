//! A consumer of many partitions, whose fetches are incremental (KIP-227).

use std::collections::BTreeSet;
use std::time::Duration;

use jangbu_client::{Client, Consumer, ConsumerConfig, OffsetReset};

use super::{Broker, PATIENCE, fill, read};

const PARTITIONS: i32 = 12;

/// A consumer that has fetched every partition of an empty topic.
async fn idle(client: &Client, topic: &str, config: ConsumerConfig) -> Consumer {
    let mut consumer = client.consumer(config.with_wait_max(Duration::from_millis(50)));
    (0..PARTITIONS).for_each(|partition| consumer.assign(topic, partition, 0));
    caught_up(&mut consumer, topic).await;
    consumer
}

async fn caught_up(consumer: &mut Consumer, topic: &str) {
    let polling = async {
        while (0..PARTITIONS).any(|partition| consumer.lag(topic, partition) != Some(0)) {
            assert!(consumer.poll(Duration::from_millis(50)).await.unwrap().is_empty());
        }
    };
    tokio::time::timeout(PATIENCE, polling).await.expect("every partition reports its end");
}

#[tokio::test]
async fn a_session_follows_pauses_seeks_and_assignments() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(PARTITIONS).await;
    let mut consumer = idle(&client, &topic, ConsumerConfig::default()).await;
    consumer.pause(&topic, 3);
    consumer.unassign(&topic, 4);
    for (partition, number) in [(3, 3), (4, 4), (5, 5)] {
        fill(&client, &topic, partition, number..number + 1).await;
    }
    assert_eq!(read(&mut consumer, 1).await, [5]);
    consumer.resume(&topic, 3);
    assert_eq!(read(&mut consumer, 1).await, [3]);
    consumer.assign(&topic, 4, 0);
    assert_eq!(read(&mut consumer, 1).await, [4]);
    consumer.seek(&topic, 5, 0);
    assert_eq!(read(&mut consumer, 1).await, [5]);
    consumer.assign(&topic, 6, 0);
    caught_up(&mut consumer, &topic).await;
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn the_response_limit_starves_no_partition_of_a_session() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(PARTITIONS).await;
    let config = ConsumerConfig::default().with_bytes_max(1);
    let mut consumer = idle(&client, &topic, config).await;
    let busy = [0, 1, PARTITIONS - 1];
    for partition in busy {
        for number in 0..10 {
            fill(&client, &topic, partition, number..number + 1).await;
        }
    }
    let mut served = BTreeSet::new();
    for _ in 0..8 {
        let batch = consumer.poll_batch(PATIENCE).await.unwrap().unwrap();
        served.insert(batch.place().partition);
    }
    assert_eq!(served, busy.into());
}

#[tokio::test]
async fn a_session_continues_in_a_recreated_topic() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(PARTITIONS).await;
    let config = ConsumerConfig::default().with_offset_reset(OffsetReset::Earliest);
    let mut consumer = idle(&client, &topic, config).await;
    fill(&client, &topic, 7, 0..2).await;
    assert_eq!(read(&mut consumer, 2).await, [0, 1]);

    broker.client().await.delete_topic(&topic).await.unwrap();
    let (admin, _) = broker.with_topic(PARTITIONS).await;
    fill(&admin, &topic, 7, 10..13).await;
    assert_eq!(read(&mut consumer, 3).await, [10, 11, 12]);
}
