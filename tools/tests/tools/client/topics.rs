//! Records go to the right partition and none is skipped, while topics grow, disappear and come back.

use std::time::Duration;

use jangbu_client::{
    Client, CommitMode, Config, Error, ErrorCode, Isolation, OffsetReset, Partitioner, Producer,
    ProducerConfig, Record, TopicPartition, TransactionConfig, TransactionError, partition_for_key,
};
use tokio::time::{sleep, timeout};

use super::{Broker, PATIENCE, committed, fill, read, reader};
use crate::harness::until_async;

async fn partition(producer: Producer, topic: &str, key: &'static str) -> Result<i32, Error> {
    Ok(producer.send(topic, Record::tombstone(key)).await?.await?.partition)
}

async fn delete(broker: &Broker, topic: &str) {
    let client = broker.client().await;
    client.delete_topic(topic).await.unwrap();
    until_async(PATIENCE, "the deletion", async || client.topic(topic).await.is_err()).await;
}

#[tokio::test]
async fn the_partitioner_is_a_setting() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(12).await;
    let crc32 = ProducerConfig::default().with_partitioner(Partitioner::Crc32);
    // 0xcbf43926 is the check value of CRC-32.
    let expected = i32::try_from(0xcbf4_3926_u32 % 12).unwrap();
    assert_ne!(
        partition(client.producer(ProducerConfig::default()), &topic, "123456789").await.unwrap(),
        expected
    );
    let config = crc32.with_custom_partitioner(|_, record, count| {
        let offset: i32 =
            str::from_utf8(record.key.as_ref()?.strip_prefix(b"last-")?).ok()?.parse().ok()?;
        Some(count - 1 - offset)
    });
    assert_eq!(
        partition(client.producer(config.clone()), &topic, "123456789").await.unwrap(),
        expected
    );
    assert_eq!(partition(client.producer(config.clone()), &topic, "last-1").await.unwrap(), 10);
    let producer = client.producer(config);
    let records = ["last-0", "last-0", "123456789", "last-12"].map(Record::tombstone);
    let error = producer.send_batch(&topic, None, &records).await.unwrap_err();
    assert!(matches!(error, Error::UnknownPartition { partition: -1, count: 12, .. }), "{error}");
    let written = producer.send_batch(&topic, None, &records[..3]).await.unwrap().await.unwrap();
    let runs: Vec<_> = written.iter().map(|run| (run.partition, run.count)).collect();
    assert_eq!((runs, producer.close().await.records), (vec![(11, 2), (expected, 1)], 3));
}

#[tokio::test]
async fn a_new_producer_of_an_old_client_sees_added_partitions() {
    let broker = Broker::get();
    let (admin, topic) = broker.with_topic(1).await;
    let client = broker.client().await;
    admin.add_partitions(&topic, 6).await.unwrap();
    assert_ne!(partition_for_key(b"key", 6), 0);
    until_async(PATIENCE, "the cache ages", async || {
        partition(client.producer(ProducerConfig::default()), &topic, "key").await.unwrap()
            == partition_for_key(b"key", 6)
    })
    .await;
}

#[tokio::test]
async fn a_topic_that_is_created_again_is_read_from_its_start_or_reported() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..10).await;
    let mut member = client.consumer(broker.member(|group| group.auto_commit = None));
    member.subscribe([&topic]).unwrap();
    let mut strict = reader(&client, &topic, Isolation::Uncommitted);
    let mut latest = client
        .consumer(jangbu_client::ConsumerConfig::default().with_offset_reset(OffsetReset::Latest));
    latest.assign(&topic, 0, 0);
    for consumer in [&mut member, &mut strict, &mut latest] {
        read(consumer, 10).await;
    }
    delete(&broker, &topic).await;
    // It is longer than the old one, so the old positions are valid offsets.
    let (admin, _) = broker.with_topic(1).await;
    fill(&admin, &topic, 0, 100..130).await;
    member.commit().await.unwrap();
    assert_eq!(committed(&admin, &topic).await, 0);
    let error = strict.poll(PATIENCE).await.unwrap_err();
    assert!(matches!(error, Error::OffsetOutOfRange { offset: 10, .. }), "{error}");
    strict.seek(&topic, 0, 0);
    for consumer in [&mut member, &mut strict, &mut latest] {
        assert_eq!(read(consumer, 30).await, Vec::from_iter(100..130));
    }
}

#[tokio::test]
async fn the_coordinator_refuses_the_offsets_of_a_topic_that_has_just_been_recreated() {
    let broker = Broker::get();
    let (admin, topic) = broker.with_topic(1).await;
    fill(&admin, &topic, 0, 0..10).await;
    // Its own client, whose metadata does not learn of the deletion.
    let client = broker.client().await;
    let mut consumer = client.consumer(broker.member(|group| group.auto_commit = None));
    consumer.assign(&topic, 0, 0);
    read(&mut consumer, 10).await;
    delete(&broker, &topic).await;
    let (admin, _) = broker.with_topic(1).await;
    let error = consumer.commit().await.unwrap_err();
    assert_eq!((error.code(), error.topic()), (Some(ErrorCode::UnknownTopicId), Some(&*topic)));
    assert_eq!(committed(&admin, &topic).await, 0);
}

#[tokio::test]
async fn a_transaction_commits_no_offsets_of_an_earlier_topic_with_the_same_name() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..10).await;
    let mut member = client.consumer(broker.member(|group| group.auto_commit = None));
    member.subscribe([&topic]).unwrap();
    read(&mut member, 10).await;
    let mut producer = client.transactional_producer(TransactionConfig::new(&topic)).await.unwrap();
    producer.begin().await.unwrap();
    let (positions, group) = (member.positions(), member.group_metadata().unwrap());
    delete(&broker, &topic).await;
    let (admin, _) = broker.with_topic(1).await;
    fill(&admin, &topic, 0, 100..130).await;
    // The age after which a commit checks the topic id.
    sleep(Duration::from_secs(1)).await;
    let refused = producer.send_offsets(&positions, &group).await;
    assert!(matches!(refused, Err(TransactionError::Abortable(_))), "{refused:?}");
    producer.abort().await.unwrap();
    member.rewind().await.unwrap();
    assert_eq!(read(&mut member, 30).await, Vec::from_iter(100..130));
    producer.begin().await.unwrap();
    producer.send_offsets(&member.positions(), &member.group_metadata().unwrap()).await.unwrap();
    producer.commit().await.unwrap();
}

#[tokio::test]
async fn a_deleted_topic_stops_neither_commits_nor_other_topics() {
    let broker = Broker::get();
    let (admin, kept) = broker.with_topic(1).await;
    let (_, retired) = broker.with_named_topic("retired", 1).await;
    fill(&admin, &kept, 0, 0..3).await;
    fill(&admin, &retired, 0, 0..3).await;
    let config = Config::for_brokers(&broker.address).with_request_timeout(PATIENCE * 10);
    let client = Client::connect(config).await.unwrap();
    let mut consumer = client.consumer(broker.member(|group| group.auto_commit = None));
    consumer.subscribe([&kept, &retired]).unwrap();
    read(&mut consumer, 6).await;
    delete(&broker, &retired).await;
    timeout(PATIENCE, consumer.commit()).await.unwrap().unwrap();
    assert_eq!(committed(&admin, &kept).await, 3);
    let (committer, offsets) = (consumer.committer().unwrap(), consumer.positions());
    let error = timeout(PATIENCE, committer.commit(&offsets)).await.unwrap().unwrap_err();
    assert_eq!(error.topic(), Some(&*retired), "{error}");
    assert_eq!(error.code(), Some(ErrorCode::UnknownTopicOrPartition));
    until_async(PATIENCE, "the group drops the topic", async || {
        consumer.poll(Duration::from_millis(50)).await.unwrap();
        consumer.assignment() == [TopicPartition::new(&*kept, 0)]
    })
    .await;
}

#[tokio::test]
async fn a_partition_that_does_not_exist_is_reported_and_the_others_are_read() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let mut consumer = reader(&client, &topic, Isolation::Uncommitted);
    consumer.assign(&topic, 5, 0);
    let error = consumer.poll(PATIENCE).await.unwrap_err();
    assert!(matches!(error, Error::UnknownPartition { partition: 5, .. }), "{error}");
    fill(&client, &topic, 0, 0..1).await;
    until_async(PATIENCE, "a record", async || consumer.next_record().await.is_ok()).await;
}

#[tokio::test]
async fn a_classic_group_follows_a_pattern() {
    let broker = Broker::get();
    let config =
        Config::for_brokers(&broker.address).with_metadata_age_max(Duration::from_millis(200));
    let mut consumer = Client::connect(config).await.unwrap().consumer(broker.member(|_| {}));
    for invalid in ["a(", "a)|(b"] {
        assert!(matches!(consumer.subscribe_pattern(invalid), Err(Error::Invalid(_))));
    }
    assert!(consumer.subscribe(["^a.*"]).unwrap_err().to_string().contains("subscribe_pattern"));
    consumer.subscribe_pattern(&format!("{}-[ab]", broker.name)).unwrap();
    for (suffix, value) in [("a", 1), ("ab", 2), ("b", 3)] {
        let (admin, topic) = broker.with_named_topic(suffix, 1).await;
        fill(&admin, &topic, 0, value..value + 1).await;
        if suffix != "ab" {
            assert_eq!(read(&mut consumer, 1).await, [value]);
        }
    }
    assert_eq!(consumer.assignment().len(), 2);
}

#[tokio::test]
async fn late_marks_and_records_for_a_deleted_topic_do_not_count_for_its_successor() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(2).await;
    let producer = client.producer(ProducerConfig::default());
    producer.send_to(&topic, Some(0), Record::from_value("old")).await.unwrap().await.unwrap();
    let config = broker.member(|group| group.auto_commit = None);
    let mut consumer =
        broker.client().await.consumer(config.with_commit_mode(CommitMode::Processed));
    consumer.subscribe([&topic]).unwrap();
    let old = consumer.next_record().await.unwrap();
    delete(&broker, &topic).await;
    let (admin, _) = broker.with_topic(1).await;
    let sent = async { producer.send_to(&topic, Some(1), Record::from_value("late")).await?.await };
    let error = timeout(PATIENCE, sent).await.unwrap().unwrap_err();
    assert!(error.to_string().contains("has no partition 1"), "{error}");
    fill(&admin, &topic, 0, 0..1).await;
    let new = timeout(PATIENCE, consumer.next_record()).await.unwrap().unwrap();
    for (marked, expected) in [(&old, 0), (&new, 1)] {
        consumer.offset_store().mark_processed(marked);
        consumer.commit().await.unwrap();
        assert_eq!(committed(&admin, &topic).await, expected);
    }
}
