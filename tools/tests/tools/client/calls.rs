//! No call discards a setting, a seek, a mark or a failure.

use std::sync::Arc;
use std::time::Duration;

use jangbu_client::{
    Client, CommitMode, Config, ConsumerConfig, Error, GroupConfig, ListenerError, NewAssignment,
    NewTopic, OffsetReset, Partitioner, Position, ProducerConfig, Properties, RebalanceListener,
    Record, Security, TopicPartition, TransactionConfig,
};

use super::{Broker, PATIENCE, committed, fill, read};

#[tokio::test]
async fn the_commit_mode_of_properties_reaches_every_consumer() {
    let broker = Broker::get();
    let (admin, topic) = broker.with_topic(1).await;
    fill(&admin, &topic, 0, 0..100).await;
    let properties = Properties::new()
        .set("bootstrap.servers", &broker.address)
        .set("enable.auto.offset.store", "false");
    let settings = properties.build().unwrap();
    let client = settings.connect().await.unwrap();
    for (group, config) in [("own", settings.consumer), ("new", ConsumerConfig::default())] {
        let group = format!("{topic}-{group}");
        let config = config.with_max_poll_records(50).with_offset_reset(OffsetReset::Earliest);
        let mut consumer = client.consumer(config.with_group(GroupConfig::new(&group)));
        consumer.subscribe([&topic]).unwrap();
        for offset in 0..100 {
            let received = consumer.next_record().await.unwrap();
            if offset < 10 {
                consumer.offset_store().mark_processed(&received);
            }
        }
        consumer.close().await.unwrap();
        assert_eq!(committed(&admin, &group).await, 10);
    }
}

#[tokio::test]
async fn the_partitioner_of_properties_reaches_every_producer() {
    let broker = Broker::get();
    let (_, topic) = broker.with_topic(12).await;
    let properties = Properties::new().with_librdkafka_defaults();
    let settings = properties.set("bootstrap.servers", &broker.address).build().unwrap();
    let (client, record) = (settings.lazy(), || Record::tombstone("123456789"));
    let [crc32, murmur2] =
        [Partitioner::Crc32, Partitioner::Murmur2].map(|it| it.partition(b"123456789", 12));
    assert_ne!(crc32, murmur2);
    for (config, expected) in [
        (settings.producer.clone().with_batch_size(1000), crc32),
        (ProducerConfig::default(), crc32),
        (ProducerConfig::default().with_partitioner(Partitioner::Murmur2), murmur2),
    ] {
        let delivery = client.producer(config).send(&topic, record()).await.unwrap();
        assert_eq!(delivery.await.unwrap().partition, expected);
    }
    let mut producer = client.transactional_producer(TransactionConfig::new(&topic)).await.unwrap();
    producer.begin().await.unwrap();
    let delivery = producer.send(&topic, record()).await.unwrap();
    assert_eq!(delivery.await.unwrap().partition, crc32);
    producer.abort().await.unwrap();
}

#[tokio::test]
async fn a_mark_in_a_mode_that_ignores_it_stops_the_consumer_before_it_commits() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..100).await;
    let mut consumer = client.consumer(broker.member(|_| {}));
    consumer.subscribe([&topic]).unwrap();
    let first = consumer.next_record().await.unwrap();
    consumer.offset_store().mark_processed(&first);
    let errors = [
        consumer.next_record().await.unwrap_err(),
        consumer.commit().await.unwrap_err(),
        consumer.close().await.unwrap_err(),
    ];
    assert!(errors.iter().all(|it| it.to_string().contains("CommitMode::Processed")), "{errors:?}");
    assert_eq!(committed(&client, &topic).await, 0);
}

#[tokio::test]
async fn a_seek_or_pause_before_the_assignment_fails_the_next_call() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..3).await;
    let mut consumer = client.consumer(broker.member(|_| {}));
    consumer.subscribe([&topic]).unwrap();
    consumer.seek(&topic, 0, 2);
    assert!(matches!(consumer.poll(PATIENCE).await, Err(Error::Invalid(_))));
    consumer.pause(&topic, 0);
    assert!(matches!(consumer.commit().await, Err(Error::Invalid(_))));
    assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
    consumer.seek_to(&topic, 1, Position::Earliest);
    assert!(matches!(consumer.close().await, Err(Error::Invalid(_))));
    assert_eq!(committed(&client, &topic).await, 3, "the other partitions are committed");
}

#[tokio::test]
async fn a_listener_that_seeks_in_a_partition_of_another_member_fails_the_poll() {
    struct Seeks(TopicPartition);
    impl RebalanceListener for Seeks {
        async fn on_assign(&self, assignment: &mut NewAssignment) -> Result<(), ListenerError> {
            assignment.seek(&self.0, 1);
            Ok(())
        }
    }
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..3).await;
    let mut consumer = client.consumer(broker.member(|_| {}));
    consumer.listen(Arc::new(Seeks(TopicPartition::new("misspelled", 0)))).unwrap();
    consumer.subscribe([&topic]).unwrap();
    let error = consumer.poll(PATIENCE).await.unwrap_err();
    assert!(error.to_string().contains("misspelled-0"), "{error}");
}

#[tokio::test]
async fn a_transactional_consumer_commits_nothing_by_itself() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..3).await;
    let config = broker.member(|group| group.auto_commit = Some(Duration::ZERO));
    let mut consumer = client.consumer(config.with_commit_mode(CommitMode::Transactional));
    consumer.subscribe([&topic]).unwrap();
    assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
    assert!(consumer.group_metadata().is_ok() && consumer.commit().await.is_err());
    consumer.close().await.unwrap();
    assert_eq!(committed(&client, &topic).await, 0);
}

#[tokio::test]
async fn each_clone_of_a_producer_reports_a_failure_in_one_flush() {
    let broker = Broker::get();
    let client = broker.client().await;
    let configs = vec![("max.message.bytes".to_owned(), "1024".to_owned())];
    let topic = NewTopic { name: broker.name.clone(), configs, ..NewTopic::default() };
    client.create_topic(&topic).await.unwrap();
    let producer = client.producer(ProducerConfig::default());
    let other = producer.clone();
    for size in [10, 5000, 10] {
        drop(producer.send(&topic.name, Record::from_value(vec![7; size])).await.unwrap());
    }
    assert_eq!(other.flush().await.unwrap_err().topic(), Some(&*topic.name));
    assert!(producer.flush().await.is_err());
    assert!(producer.flush().await.is_ok() && producer.clone().flush().await.is_ok());
    assert_eq!((producer.stats().records, producer.stats().failed), (2, 1));
}

#[tokio::test]
async fn automatic_commits_stay_off_for_a_group_that_the_program_names() {
    let broker = Broker::get();
    let (admin, topic) = broker.with_topic(1).await;
    fill(&admin, &topic, 0, 0..3).await;
    let properties = Properties::new().set("bootstrap.servers", &broker.address);
    let properties = properties.set("enable.auto.commit", "false");
    for properties in [properties.clone(), properties.set("group.id", &topic)] {
        let mut consumer = properties.build().unwrap().lazy().consumer(broker.member(|_| {}));
        consumer.subscribe([&topic]).unwrap();
        read(&mut consumer, 3).await;
        consumer.close().await.unwrap();
        assert_eq!(committed(&admin, &topic).await, 0);
    }
}

#[tokio::test]
async fn unassigning_commits_and_is_refused_with_a_subscription() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..3).await;
    let mut consumer = client.consumer(broker.member(|_| {}));
    consumer.assign(&topic, 0, 0);
    read(&mut consumer, 3).await;
    consumer.seek(&topic, 0, -1);
    assert!(consumer.poll(PATIENCE).await.unwrap_err().to_string().contains("negative"));
    consumer.unassign(&topic, 0);
    consumer.close().await.unwrap();
    assert_eq!(committed(&client, &topic).await, 3);
    let mut consumer = client.consumer(broker.member(|_| {}));
    consumer.subscribe([&topic]).unwrap();
    consumer.assign(&topic, 0, 0);
    assert!(consumer.poll(PATIENCE).await.unwrap_err().to_string().contains("subscribed"));
}

#[tokio::test]
async fn a_seek_takes_effect_although_fetches_may_wait_without_a_limit() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..3).await;
    let mut consumer = client.consumer(ConsumerConfig::default().with_wait_max(Duration::MAX));
    consumer.assign(&topic, 0, 0);
    read(&mut consumer, 3).await;
    consumer.seek(&topic, 0, 1);
    assert_eq!(read(&mut consumer, 2).await, [1, 2]);
}

#[test]
fn a_runtime_that_is_alive_but_idle_holds_up_no_other() {
    let broker = Broker::get();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let runtimes = [runtime(), runtime()];
    let (_, topic) = runtimes[0].block_on(broker.with_topic(1));
    let config = Config::for_brokers(&broker.address).with_request_timeout(Duration::MAX);
    let client = runtimes[0].block_on(async { Client::lazy(config, Security::default()) });
    for (round, runtime) in (0..4).zip(runtimes.iter().cycle()) {
        let work = async {
            fill(&client, &topic, 0, 0..1).await;
            client.offset(&topic, 0, Position::Latest).await.unwrap()
        };
        assert_eq!(
            runtime.block_on(async { tokio::time::timeout(PATIENCE, work).await }),
            Ok(round + 1)
        );
    }
}

#[tokio::test]
async fn a_refused_seek_of_a_stream_skips_no_buffered_record() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..3).await;
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(&topic, 0, 0);
    let mut streams = consumer.into_partition_streams();
    let mut stream = streams.next_stream().await.unwrap();
    assert_eq!(stream.next_record().await.unwrap().unwrap().offset, 0);
    stream.seek(-1);
    assert_eq!(Vec::from_iter(stream.positions().into_values()), [1]);
    assert!(stream.next_record().await.unwrap_err().to_string().contains("negative"));
    assert_eq!(stream.next_record().await.unwrap().unwrap().offset, 1);
}

#[tokio::test]
async fn a_poll_is_bounded_by_the_decompressed_size() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let config = ProducerConfig::default().with_compression(jangbu_client::Compression::Zstd);
    let producer = client.producer(config);
    for _ in 0..6 {
        producer.send(&topic, Record::from_value(vec![0; 600_000])).await.unwrap().await.unwrap();
    }
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(&topic, 0, 0);
    assert_eq!(consumer.poll(PATIENCE).await.unwrap().len(), 2);
}
