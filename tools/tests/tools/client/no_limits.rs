//! `Duration::MAX` means no limit in every setting and argument: nothing panics, and nothing times out at once.
//!
//! The first backoff keeps its default, since a retry would never come. The client's unit tests cover that one.

use std::time::Duration;

use jangbu_client::{
    Client, Config, ConsumerConfig, ErrorCode, GroupConfig, GroupProtocol, OffsetReset,
    ProducerConfig, ShareConfig, TopicPartition, TransactionConfig,
};

use super::{Broker, PATIENCE, committed, numbers};

const MAX: Duration = Duration::MAX;

fn producer_config() -> ProducerConfig {
    ProducerConfig::default().with_linger(MAX).with_delivery_timeout(MAX)
}

fn member(group: GroupConfig) -> ConsumerConfig {
    let group =
        group.with_rebalance_timeout(MAX).with_heartbeat_interval(MAX).with_revocation_timeout(MAX);
    ConsumerConfig::default()
        .with_wait_max(MAX)
        .with_offset_reset(OffsetReset::Earliest)
        .with_group(group.with_auto_commit(MAX))
}

async fn consume(client: &Client, topic: &str) {
    let classic = GroupConfig::new(format!("{topic}-classic"));
    let modern = GroupConfig::new(format!("{topic}-modern")).with_protocol(GroupProtocol::Consumer);
    for group in [classic, modern.with_session_timeout(MAX)] {
        let (id, is_classic) = (group.id.clone(), group.protocol == GroupProtocol::Classic);
        let mut consumer = client.consumer(member(group));
        consumer.subscribe([topic]).unwrap();
        match is_classic {
            true => assert_eq!(consumer.poll(MAX).await.unwrap().len(), 1),
            false => assert!(consumer.poll_batch(MAX).await.unwrap().is_some()),
        }
        consumer.close().await.unwrap();
        assert_eq!(committed(client, &id).await, 1);
    }
}

async fn share(client: &Client, topic: &str) {
    let group = format!("{topic}-share");
    let start = [(TopicPartition::new(topic, 0), 0)].into();
    client.reset_share_offsets(&group, &start).await.unwrap();
    let config = ShareConfig::new(group).with_wait_max(MAX);
    let mut consumer = client.share_consumer(config, [topic]).unwrap();
    assert_eq!(consumer.poll(MAX).await.unwrap().len(), 1);
}

/// Brokers limit these two, and say so.
async fn exceed_the_limits_of_the_broker(client: &Client, topic: &str) {
    let mut consumer = client.consumer(member(GroupConfig::new(topic).with_session_timeout(MAX)));
    consumer.subscribe([topic]).unwrap();
    let error = consumer.poll(MAX).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::InvalidSessionTimeout), "{error}");

    let config = TransactionConfig::new(topic).with_timeout(MAX);
    let error = client.transactional_producer(config).await.unwrap_err();
    assert!(format!("{error:?}").contains("InvalidTransactionTimeout"), "{error:?}");
}

#[tokio::test]
async fn every_duration_can_be_the_longest() {
    let broker = Broker::get();
    let (_, topic) = broker.with_topic(1).await;
    let config = Config::for_brokers(&broker.address)
        .with_connect_timeout(MAX)
        .with_request_timeout(MAX)
        .with_close_timeout(MAX)
        .with_metadata_age_max(MAX)
        .with_backoff_max(MAX);
    let work = async {
        let client = Client::connect(config).await.unwrap();
        let producer = client.producer(producer_config());
        producer.send_batch(&topic, Some(0), &numbers(0..1)).await.unwrap();
        let _ = producer.close().await;
        consume(&client, &topic).await;
        share(&client, &topic).await;
        exceed_the_limits_of_the_broker(&client, &topic).await;

        let config = TransactionConfig::new(&topic).with_producer(producer_config());
        let mut producer = client.transactional_producer(config).await.unwrap();
        producer.begin().await.unwrap();
        producer.send(&topic, numbers(1..2).remove(0)).await.unwrap();
        producer.commit().await.unwrap();
        client.delete_topic(&topic).await.unwrap();
    };
    tokio::time::timeout(PATIENCE, work).await.unwrap();
}
