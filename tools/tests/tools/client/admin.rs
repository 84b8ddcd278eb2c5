//! What becomes of partitions when somebody administrates them.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_client::{
    BrokerId, Client, Config, Error, ErrorCode, Position, ProducerConfig, TopicPartition,
};
use tokio::time::timeout;

use super::{Broker, PATIENCE, numbers};

#[tokio::test]
async fn a_topic_that_grows_can_be_written_to_everywhere_and_never_shrinks() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    client.add_partitions(&topic, 3).await.unwrap();
    assert_eq!(client.topic(&topic).await.unwrap().partitions.len(), 3);
    let producer = client.producer(ProducerConfig::default());
    let delivery = producer.send_batch(&topic, Some(2), &numbers(0..5)).await.unwrap();
    assert_eq!(delivery.await.unwrap()[0].first_offset, Some(0));
    let refused = client.add_partitions(&topic, 2).await.unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::InvalidPartitions), "{refused}");
    assert_eq!(refused.topic(), Some(&*topic));
}

#[tokio::test]
async fn a_producer_finds_partitions_that_were_added_by_itself() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let config = Config::for_brokers(&broker.address);
    let config = config.with_metadata_age_max(Duration::from_millis(100));
    let producer = Client::connect(config).await.unwrap().producer(ProducerConfig::default());
    let place = async || {
        producer.send_batch(&topic, None, &numbers(0..1)).await.unwrap().await.unwrap()[0].partition
    };
    assert_eq!(place().await, 0);
    client.add_partitions(&topic, 2).await.unwrap();
    let finding = async { while place().await == 0 {} };
    timeout(PATIENCE, finding).await.expect("the new partition gets records");
}

#[tokio::test]
async fn records_before_an_offset_or_all_of_them_are_deleted() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(2).await;
    let producer = client.producer(ProducerConfig::default());
    for partition in 0..2 {
        producer.send_batch(&topic, Some(partition), &numbers(0..50)).await.unwrap();
    }
    producer.close().await;
    let place = |partition| TopicPartition::new(topic.as_str(), partition);
    let before = BTreeMap::from([(place(0), Some(20)), (place(1), None)]);
    let begin = client.delete_records(&before).await.unwrap();
    assert_eq!(begin, BTreeMap::from([(place(0), 20), (place(1), 50)]));
    assert_eq!(client.offset(&topic, 0, Position::Earliest).await.unwrap(), 20);
    let refused = client.delete_records(&BTreeMap::from([(place(0), Some(99))])).await.unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::OffsetOutOfRange));
    assert_eq!((refused.topic(), refused.partition()), (Some(&*topic), Some(0)));
    let beyond = client.delete_records(&BTreeMap::from([(place(2), None)])).await;
    assert!(matches!(beyond, Err(Error::UnknownPartition { partition: 2, .. })), "{beyond:?}");
    let missing = BTreeMap::from([(TopicPartition::new("no-such-topic", 0), None)]);
    assert!(matches!(client.delete_records(&missing).await, Err(Error::UnknownTopic { .. })));
}

#[tokio::test]
async fn a_broker_tells_in_which_directories_its_partitions_lie_and_what_is_free() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(2).await;
    let producer = client.producer(ProducerConfig::default());
    producer.send_batch(&topic, Some(1), &numbers(0..500)).await.unwrap().await.unwrap();
    let id: BrokerId = client.describe_cluster().await.unwrap().brokers[0].id;
    let directories = client.log_directories(id).await.unwrap();
    let holds = |partition| {
        let place = TopicPartition::new(topic.as_str(), partition);
        directories.iter().find_map(|directory| directory.partitions.get(&place).copied())
    };
    assert_eq!(holds(0), Some(0));
    assert!(holds(1).unwrap() > 500, "{directories:?}");
    assert!(directories[0].free_bytes.unwrap() > 0, "{directories:?}");
}
