//! Records go to the right partition and none is skipped, while topics grow, disappear and come back.

use std::sync::Arc;
use std::time::Duration;

use jangbu_client::{
    Client, CommitMode, Config, Error, ErrorCode, Isolation, ListenerError, NewAssignment,
    OffsetReset, Partitioner, Producer, ProducerConfig, RebalanceListener, Record, TopicPartition,
    TransactionConfig, TransactionError, TransactionProtocol, partition_for_key,
};
use tokio::time::timeout;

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

/// Replaces the topic with a longer one, in which the old positions are valid offsets.
async fn recreate(broker: &Broker, topic: &str) -> Client {
    delete(broker, topic).await;
    let (admin, _) = broker.with_topic(1).await;
    fill(&admin, topic, 0, 100..130).await;
    admin
}

async fn transaction_refuses_recreated_topic(broker: Broker, protocol: TransactionProtocol) {
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..10).await;
    let mut member = client.consumer(broker.member(|group| group.auto_commit = None));
    member.subscribe([&topic]).unwrap();
    let config = TransactionConfig::new(&topic).with_protocol_max(protocol);
    let mut producer = client.transactional_producer(config).await.unwrap();
    producer.begin().await.unwrap();
    read(&mut member, 10).await;
    let (positions, group) = (member.positions(), member.group_metadata().unwrap());
    let admin = recreate(&broker, &topic).await;
    let refused = producer.send_offsets(&positions, &group).await.unwrap_err();
    assert!(matches!(refused, TransactionError::Abortable(_)), "{refused:?}");
    assert_eq!(refused.cause().code(), Some(ErrorCode::UnknownTopicId));
    assert!(matches!(producer.commit().await, Err(TransactionError::Abortable(_))));
    producer.abort().await.unwrap();
    member.rewind().await.unwrap();
    assert_eq!(read(&mut member, 30).await, Vec::from_iter(100..130));
    producer.begin().await.unwrap();
    producer.send_offsets(&member.positions(), &member.group_metadata().unwrap()).await.unwrap();
    producer.commit().await.unwrap();
    until_async(PATIENCE, "the marker", async || committed(&admin, &topic).await == 30).await;
}

#[tokio::test]
async fn a_transaction_commits_no_offsets_of_an_earlier_topic_with_the_same_name() {
    transaction_refuses_recreated_topic(Broker::get(), TransactionProtocol::V2).await;
}

#[tokio::test]
async fn a_transaction_without_topic_ids_commits_no_offsets_of_an_earlier_topic() {
    transaction_refuses_recreated_topic(Broker::get(), TransactionProtocol::V1).await;
}

#[tokio::test]
async fn a_topic_without_a_known_id_does_not_make_the_others_commit_by_name() {
    let broker = Broker::get();
    let (admin, topic) = broker.with_topic(1).await;
    fill(&admin, &topic, 0, 0..10).await;
    let mut consumer =
        broker.client().await.consumer(broker.member(|group| group.auto_commit = None));
    consumer.assign(&topic, 0, 0);
    read(&mut consumer, 10).await;
    // The consumer's client does not know its id.
    let (_, unread) = broker.with_named_topic("unread", 1).await;
    let admin = recreate(&broker, &topic).await;
    let mut offsets = consumer.positions();
    offsets.insert(TopicPartition::new(&*unread, 0), 0);
    let error = consumer.committer().unwrap().commit(&offsets).await.unwrap_err();
    assert_eq!((error.code(), error.topic()), (Some(ErrorCode::UnknownTopicId), Some(&*topic)));
    assert_eq!(committed(&admin, &topic).await, 0);
}

struct PausesAll;

impl RebalanceListener for PausesAll {
    async fn on_assign(&self, assignment: &mut NewAssignment) -> Result<(), ListenerError> {
        assignment.partitions().iter().for_each(|place| assignment.pause(place));
        Ok(())
    }
}

#[tokio::test]
async fn a_commit_that_was_never_fetched_from_does_not_apply_to_a_recreated_topic() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..10).await;
    let mut member = client.consumer(broker.member(|group| group.auto_commit = None));
    let offsets = [(TopicPartition::new(&*topic, 0), 5)].into();
    member.committer().unwrap().commit(&offsets).await.unwrap();
    member.listen(Arc::new(PausesAll)).unwrap();
    member.subscribe([&topic]).unwrap();
    until_async(PATIENCE, "the assignment", async || {
        member.poll(Duration::from_millis(10)).await.unwrap();
        member.positions() == offsets
    })
    .await;
    recreate(&broker, &topic).await;
    let error = member.committer().unwrap().commit(&offsets).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::UnknownTopicId));
    member.resume(&topic, 0);
    assert_eq!(read(&mut member, 30).await, Vec::from_iter(100..130));
}

#[tokio::test]
async fn a_rewind_does_not_apply_an_old_offset_to_a_recreated_topic() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..10).await;
    let config = broker.member(|group| group.auto_commit = None);
    let mut consumer = client.consumer(config.with_offset_reset(OffsetReset::Error));
    consumer.assign(&topic, 0, 5);
    read(&mut consumer, 5).await;
    recreate(&broker, &topic).await;
    for position in [10, 5] {
        let error = consumer.poll(PATIENCE).await.unwrap_err();
        assert!(
            matches!(error, Error::OffsetOutOfRange { offset, .. } if offset == position),
            "{error}"
        );
        consumer.rewind().await.unwrap();
    }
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
