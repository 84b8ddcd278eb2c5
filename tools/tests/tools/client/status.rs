//! A service sees outages, missing topics, its lag and held-up commits, and can start and stop while the cluster is down.

use std::time::Duration;

use jangbu_client::testing::TestCluster;
use jangbu_client::{
    Acknowledgement, BrokerId, Client, CommitMode, Config, ConnectionState, ConsumerConfig, Error,
    GroupConfig, GroupProtocol, GroupState, OffsetReset, ProducerConfig, Record, Security,
    ShareConfig,
};
use tokio::time::timeout;

use super::{Broker, PATIENCE, fill, read};
use crate::harness::{Cli, JANGBU, until_async};

const ONLY: BrokerId = BrokerId(1);

async fn cluster() -> TestCluster {
    let cluster = TestCluster::builder().with_binary(JANGBU).start().await.unwrap();
    cluster.create_topic("t", 1).await.unwrap();
    fill(&cluster.client().await.unwrap(), "t", 0, 0..3).await;
    cluster
}

fn member(protocol: GroupProtocol) -> ConsumerConfig {
    let group = GroupConfig::new(format!("{protocol:?}")).with_protocol(protocol);
    ConsumerConfig::default().with_group(group).with_offset_reset(OffsetReset::Earliest)
}

fn is_down(state: &ConnectionState) -> bool {
    matches!(state, ConnectionState::Disconnected { .. })
}

#[tokio::test]
async fn a_client_starts_while_the_cluster_is_down_and_shows_each_outage() {
    let cluster = cluster().await;
    cluster.kill(ONLY).unwrap();
    let config = Config::for_brokers(&cluster.bootstrap_servers());
    let client = Client::lazy(config, Security::default());
    let mut monitors = Vec::new();
    for protocol in [GroupProtocol::Classic, GroupProtocol::Consumer] {
        let mut consumer = client.consumer(member(protocol));
        consumer.subscribe(["t"]).unwrap();
        monitors.push(consumer.monitor());
        tokio::spawn(async move { while consumer.next_record().await.is_ok() {} });
    }
    until_async(PATIENCE, "the outage", async || is_down(&client.status())).await;
    assert!(matches!(monitors[0].status().error(), Some(Error::Unreachable { .. })));
    assert!(monitors.iter().all(|it| it.status().group == GroupState::Rebalancing));
    cluster.restart(ONLY).await.unwrap();
    until_async(PATIENCE, "all is read", async || {
        monitors.iter().map(|it| it.status()).all(|status| {
            let position = status.partition("t", 0).and_then(|it| it.position);
            (position, status.group) == (Some(3), GroupState::Stable) && status.error().is_none()
        })
    })
    .await;
    cluster.kill(ONLY).unwrap();
    until_async(PATIENCE, "the second outage", async || {
        let status = monitors[0].status();
        is_down(&status.connection) && !status.partitions[0].stalled_for.is_zero()
    })
    .await;
}

#[tokio::test]
async fn an_idle_client_notices_a_frozen_broker_and_its_return() {
    let cluster = cluster().await;
    let client = cluster.client().await.unwrap();
    assert!(client.status().is_connected());
    cluster.freeze(ONLY).unwrap();
    until_async(PATIENCE, "the outage", async || is_down(&client.status())).await;
    cluster.thaw(ONLY).unwrap();
    until_async(PATIENCE, "the return", async || client.status().is_connected()).await;
}

#[tokio::test]
async fn a_missing_topic_is_shown_until_it_is_created() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let late = format!("{topic}-late");
    let mut consumer = client.consumer(broker.member(|it| it.protocol = GroupProtocol::Consumer));
    consumer.subscribe([&topic, &late]).unwrap();
    let monitor = consumer.monitor();
    tokio::spawn(async move { consumer.next_record().await });
    until_async(PATIENCE, "the error", async || {
        matches!(monitor.status().error(), Some(Error::UnknownTopic { topic }) if *topic == late)
    })
    .await;
    broker.with_named_topic("late", 1).await;
    until_async(PATIENCE, "its end", async || monitor.status().error().is_none()).await;
}

#[tokio::test]
async fn one_unmarked_record_shows_as_lag_and_as_a_held_commit() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..50).await;
    let mut consumer =
        client.consumer(broker.member(|_| {}).with_commit_mode(CommitMode::Processed));
    consumer.subscribe([&topic]).unwrap();
    let (monitor, store, mut forgotten) = (consumer.monitor(), consumer.offset_store(), None);
    for offset in 0..50 {
        let received = consumer.next_record().await.unwrap();
        assert_eq!(monitor.status().partitions[0].position, Some(offset + 1));
        if offset == 3 { forgotten = Some(received) } else { store.mark_processed(&received) }
    }
    consumer.commit().await.unwrap();
    until_async(PATIENCE, "the hold", async || !monitor.status().commit_held_for().is_zero()).await;
    let partition = &monitor.status().partitions[0];
    assert_eq!(
        (partition.processed, partition.committed, partition.lag),
        (Some(3), Some(3), Some(47))
    );
    store.mark_processed(&forgotten.unwrap());
    assert_eq!((monitor.status().lag(), monitor.status().commit_held_for()), (0, Duration::ZERO));
    consumer.close().await.unwrap();
    assert_eq!(
        (monitor.status().group, monitor.status().partitions.len()),
        (GroupState::Closed, 0)
    );
}

/// Only the deadline of `close` can end these waits: the other timeouts have no limit.
#[tokio::test]
async fn every_close_ends_with_an_error_while_the_broker_is_frozen() {
    struct At(String);
    impl Cli for At {
        fn brokers(&self) -> String {
            self.0.clone()
        }
    }
    let cluster = cluster().await;
    let at = At(cluster.bootstrap_servers());
    at.ok(&["group", "reset", "workers", "--share", "--topic", "t", "--to-earliest"]);
    let config = Config::for_brokers(&at.0).with_request_timeout(Duration::MAX);
    let client = Client::connect(config.with_close_timeout(Duration::from_secs(1))).await.unwrap();
    let producer = client.producer(ProducerConfig::default().with_delivery_timeout(Duration::MAX));
    let mut consumers = [GroupProtocol::Classic, GroupProtocol::Consumer].map(|protocol| {
        let mut config = member(protocol);
        config.group.as_mut().unwrap().auto_commit = Some(PATIENCE * 10);
        client.consumer(config)
    });
    consumers.iter_mut().for_each(|consumer| consumer.subscribe(["t"]).unwrap());
    let [mut consumer, split] = consumers;
    read(&mut consumer, 3).await;
    let mut streams = split.into_partition_streams();
    let mut stream = streams.next_stream().await.unwrap();
    for _ in 0..2 {
        stream.next_record().await.unwrap();
    }
    let mut worker = client.share_consumer(ShareConfig::new("workers"), ["t"]).unwrap();
    let jobs = worker.poll(PATIENCE).await.unwrap();
    producer.send("t", Record::from_value("3")).await.unwrap().await.unwrap();

    cluster.freeze(ONLY).unwrap();
    let delivery = producer.send("t", Record::from_value("4")).await.unwrap();
    worker.acknowledge(&jobs[0], Acknowledgement::Accept);
    let closing =
        async { tokio::join!(consumer.close(), streams.close(), producer.close(), worker.close()) };
    let (closed, split, stats, report) = timeout(PATIENCE, closing).await.unwrap();
    assert!(matches!((&closed, &split), (Err(Error::Timeout { .. }), Err(Error::Timeout { .. }))));
    assert_eq!((stats.records, stats.failed, report.unconfirmed), (1, 1, 1));
    assert!(matches!(delivery.await, Err(Error::Undelivered { in_doubt: true, .. })));
    assert!(producer.flush().await.is_err());
}

#[tokio::test]
async fn the_lag_grows_while_a_partition_is_paused_or_the_consumer_is_idle() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..1).await;
    let mut monitors = Vec::new();
    let mut consumers = Vec::new();
    for _ in 0..2 {
        let mut consumer = client.consumer(ConsumerConfig::default());
        consumer.assign(&topic, 0, 0);
        read(&mut consumer, 1).await;
        monitors.push(consumer.monitor());
        consumers.push(consumer);
    }
    let mut paused = consumers.pop().unwrap();
    paused.pause(&topic, 0);
    tokio::spawn(async move { paused.next_record().await });
    // The fetch that was in flight can report the first.
    for lag in [10, 20] {
        fill(&client, &topic, 0, 0..10).await;
        until_async(PATIENCE, "the lag", async || {
            monitors.iter().all(|it| it.status().lag() == lag)
        })
        .await;
    }
}

#[tokio::test]
async fn a_refused_join_and_an_offset_out_of_range_are_errors_of_the_status() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let mut refused = client.consumer(broker.member(|it| it.session_timeout = Duration::MAX));
    refused.subscribe([&topic]).unwrap();
    let error = refused.poll(PATIENCE).await.unwrap_err();
    assert_eq!(refused.monitor().status().error().map(Error::code), Some(error.code()));
    let mut beyond = client.consumer(ConsumerConfig::default());
    beyond.assign(&topic, 0, 100);
    beyond.poll(PATIENCE).await.unwrap_err();
    assert!(matches!(beyond.monitor().status().error(), Some(Error::OffsetOutOfRange { .. })));
    fill(&client, &topic, 0, 0..1).await;
    beyond.seek(&topic, 0, 0);
    read(&mut beyond, 1).await;
    assert!(beyond.monitor().status().error().is_none());
}

#[tokio::test]
async fn a_record_that_ends_each_of_its_streams_shows_as_a_held_commit_and_a_stall() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..5).await;
    let mut consumer = client.consumer(broker.member(|_| {}));
    consumer.subscribe([&topic]).unwrap();
    let mut streams = consumer.into_partition_streams();
    let monitor = streams.monitor();
    tokio::spawn(async move {
        loop {
            let mut stream = streams.next_stream().await.unwrap();
            while stream.next_record().await.unwrap().is_some_and(|it| it.offset < 3) {}
        }
    });
    // Longer than one stream lasts.
    let long = Duration::from_secs(3);
    until_async(PATIENCE, "the timers", async || {
        let status = monitor.status();
        status.commit_held_for() > long && status.stalled_for() > long
    })
    .await;
    assert_eq!(monitor.status().partitions[0].processed, Some(3));
}

#[tokio::test]
async fn partition_streams_report_the_records_that_were_deleted_before_they_were_read() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let place = jangbu_client::TopicPartition::new(&*topic, 0);
    fill(&client, &topic, 0, 0..5).await;
    client.commit_offsets(&topic, &[(place.clone(), 1)].into()).await.unwrap();
    client.delete_records(&[(place.clone(), Some(3))].into()).await.unwrap();
    let mut consumer = client.consumer(broker.member(|_| {}));
    consumer.subscribe([&topic]).unwrap();
    let mut streams = consumer.into_partition_streams();
    let mut stream = streams.next_stream().await.unwrap();
    assert_eq!(stream.next_record().await.unwrap().unwrap().offset, 3);
    assert_eq!(streams.take_skipped().await.unwrap(), [(place, 1..3)].into());
}
