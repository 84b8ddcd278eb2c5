//! What is committed and where reading starts: limits of a poll, processed records, partition streams, listeners and evictions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use jangbu_client::testing::TestCluster;
use jangbu_client::{
    Assignor, BrokerId, Client, CommitMode, Compression, Consumer, ConsumerConfig, ErrorCode,
    GroupConfig, GroupProtocol, Isolation, ListenerError, NewAssignment, OffsetReset,
    PartitionStream, Position, ProducerConfig, RebalanceListener, Record, Revocation,
    TopicPartition, TransactionConfig,
};
use tokio::time::timeout;

use super::{Broker, PATIENCE, committed, fill, numbers, read, reader};
use crate::harness::until_async;

fn subscribed(client: &Client, config: ConsumerConfig, topic: &str) -> Consumer {
    let mut consumer = client.consumer(config);
    consumer.subscribe([topic]).unwrap();
    consumer
}

async fn next_offset(stream: &mut PartitionStream) -> Option<i64> {
    timeout(PATIENCE, stream.next_record()).await.unwrap().unwrap().map(|received| received.offset)
}

#[tokio::test]
async fn a_poll_returns_and_commits_at_most_500_records_of_a_large_batch() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let producer = client.producer(ProducerConfig::default().with_compression(Compression::Zstd));
    producer.send_batch(&topic, None, &numbers(0..1200)).await.unwrap().await.unwrap();
    let mut consumer = subscribed(&client, broker.member(|_| {}), &topic);
    assert_eq!(consumer.poll(PATIENCE).await.unwrap().len(), 500);
    consumer.close().await.unwrap();
    assert_eq!(committed(&client, &topic).await, 500);
    assert_eq!(
        read(&mut subscribed(&client, broker.member(|_| {}).with_max_poll_records(3), &topic), 1)
            .await,
        [500, 501, 502]
    );
}

#[tokio::test]
async fn consumers_that_wait_for_records_hold_up_no_other_handle() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(2).await;
    let mut idle = client.consumer(ConsumerConfig::default().with_wait_max(PATIENCE * 10));
    idle.assign(&topic, 1, 0);
    for round in 0..3 {
        assert!(idle.poll(Duration::from_millis(50)).await.unwrap().is_empty());
        fill(&client, &topic, 0, round..round + 1).await;
        read(&mut reader(&client, &topic, Isolation::Uncommitted), round as usize + 1).await;
    }
}

#[tokio::test]
async fn only_processed_records_are_committed_in_whatever_order_they_are_marked() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let mut producer = client.transactional_producer(TransactionConfig::new(&topic)).await.unwrap();
    // Records are at offsets 0, 4 and 6; the rest are markers and an aborted record.
    for commits in [true, false, true, true] {
        producer.begin().await.unwrap();
        producer.send(&topic, Record::from_value("v")).await.unwrap().await.unwrap();
        if commits { producer.commit().await } else { producer.abort().await }.unwrap();
    }
    let config =
        broker.member(|group| group.auto_commit = None).with_commit_mode(CommitMode::Processed);
    let mut consumer = subscribed(&client, config, &topic);
    let mut records = Vec::new();
    until_async(PATIENCE, "all is read", async || {
        records.extend(consumer.poll(Duration::from_millis(50)).await.unwrap());
        consumer.position(&topic, 0) == Some(8)
    })
    .await;
    for (marked, expected) in [(2, 0), (0, 4), (1, 8)] {
        consumer.offset_store().mark_processed(&records[marked]);
        consumer.commit().await.unwrap();
        assert_eq!(committed(&client, &topic).await, expected);
    }
}

#[tokio::test]
async fn a_stream_ends_at_revocation_which_waits_for_its_current_record() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(2).await;
    for partition in 0..2 {
        fill(&client, &topic, partition, 0..10).await;
    }
    let config = broker.member(|group| group.revocation_timeout = PATIENCE);
    let join = || subscribed(&client, config.clone(), &topic).into_partition_streams();
    let mut first = join();
    let mut streams = [first.next_stream().await.unwrap(), first.next_stream().await.unwrap()];
    // The other stream is not polled meanwhile.
    for offset in 0..10 {
        assert_eq!(next_offset(&mut streams[0]).await, Some(offset));
    }
    assert_eq!(next_offset(&mut streams[1]).await, Some(0));
    first.commit().await.unwrap();
    assert_eq!(committed(&client, &topic).await, 9, "both still hold a record");
    let mut second = join();
    assert_eq!(next_offset(&mut streams[0]).await, None);
    let early = timeout(Duration::from_millis(500), second.next_stream()).await;
    assert!(early.is_err(), "the other stream has not finished its record");
    assert_eq!(next_offset(&mut streams[1]).await, None);
    let both = async { tokio::try_join!(first.next_stream(), second.next_stream()) };
    let mut both = <[_; 2]>::from(timeout(PATIENCE, both).await.unwrap().unwrap());
    assert_eq!(committed(&client, &topic).await, 11);
    let unfinished = both.iter_mut().find(|new| new.partition() == streams[1].partition());
    assert_eq!(next_offset(unfinished.unwrap()).await, Some(1));
}

#[tokio::test]
async fn closing_the_streams_fails_only_if_a_record_is_not_finished_in_time() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..10).await;
    let config = broker.member(|group| group.revocation_timeout = Duration::from_millis(100));
    let join = || subscribed(&client, config.clone(), &topic).into_partition_streams();
    let mut streams = join();
    let mut stuck = streams.next_stream().await.unwrap();
    for offset in 0..3 {
        assert_eq!(next_offset(&mut stuck).await, Some(offset));
    }
    let closed = streams.close().await;
    assert!(matches!(closed, Err(jangbu_client::Error::Timeout { .. })), "{closed:?}");
    assert_eq!(committed(&client, &topic).await, 2);

    let mut streams = join();
    let _unread = streams.next_stream().await.unwrap();
    let monitor = streams.monitor();
    until_async(PATIENCE, "the records arrive", async || monitor.status().lag() == 8).await;
    streams.close().await.unwrap();
    assert_eq!(committed(&client, &topic).await, 2);
}

#[tokio::test]
async fn a_stream_seeks_and_one_that_is_dropped_restarts_at_its_unprocessed_record() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..10).await;
    let mut consumer = reader(&client, &topic, Isolation::Uncommitted);
    assert_eq!(consumer.next_record().await.unwrap().offset, 0);
    let mut streams = consumer.into_partition_streams();
    let mut stream = streams.next_stream().await.unwrap();
    assert_eq!(next_offset(&mut stream).await, Some(1));
    stream.seek(6);
    assert_eq!(next_offset(&mut stream).await, Some(6));
    assert_eq!(next_offset(&mut stream).await, Some(7));
    drop(stream);
    let mut stream = timeout(PATIENCE, streams.next_stream()).await.unwrap().unwrap();
    assert_eq!(next_offset(&mut stream).await, Some(7));
    drop(streams);
    while next_offset(&mut stream).await.is_some() {}
}

/// Fails once, then starts partition 0 at offset 7 and pauses partition 1. Commits when it is revoked.
#[derive(Default)]
struct Seeker(AtomicBool);

impl RebalanceListener for Seeker {
    async fn on_assign(&self, assignment: &mut NewAssignment) -> Result<(), ListenerError> {
        if !self.0.swap(true, Ordering::Relaxed) {
            return Err("the database is down".into());
        }
        if let [first, second] = &assignment.partitions()[..] {
            assignment.seek(first, 7);
            assignment.pause(second);
        }
        Ok(())
    }

    async fn on_revoke(&self, revocation: &Revocation) {
        revocation.committer().commit(&revocation.offsets()).await.unwrap()
    }
}

#[tokio::test]
async fn a_listener_seeks_and_pauses_before_the_first_record_and_is_called_again_if_it_fails() {
    let broker = Broker::get();
    for protocol in [GroupProtocol::Classic, GroupProtocol::Consumer] {
        let (client, topic) = broker.with_named_topic(&format!("{protocol:?}"), 2).await;
        fill(&client, &topic, 0, 0..10).await;
        fill(&client, &topic, 1, 10..12).await;
        let config = broker
            .member(|it| (it.id, it.protocol, it.auto_commit) = (topic.clone(), protocol, None));
        let mut consumer = subscribed(&client, config, &topic);
        consumer.listen(Arc::new(Seeker::default())).unwrap();
        let error = consumer.poll(PATIENCE).await.unwrap_err();
        assert!(error.to_string().contains("the database is down"), "{error}");
        assert_eq!(read(&mut consumer, 3).await, [7, 8, 9]);
        consumer.resume(&topic, 1);
        assert_eq!(read(&mut consumer, 2).await, [10, 11]);
        consumer.close().await.unwrap();
        assert_eq!(committed(&client, &topic).await, 12);
    }
}

async fn evicted(broker: &Broker, protocol: GroupProtocol) {
    let (client, topic) = broker.with_named_topic(&format!("{protocol:?}"), 1).await;
    fill(&client, &topic, 0, 0..100).await;
    let member = |rebalance_timeout| {
        let config = broker.member(|group| {
            (group.id, group.protocol) = (topic.clone(), protocol);
            (group.rebalance_timeout, group.assignors) = (rebalance_timeout, vec![Assignor::Range]);
        });
        subscribed(&client, config, &topic)
    };
    let mut slow = member(Duration::from_secs(1));
    slow.next_record().await.unwrap();
    until_async(PATIENCE, "the eviction", async || {
        client.describe_group(&topic).await.unwrap().members.is_empty()
    })
    .await;
    let mut other = member(PATIENCE);
    read(&mut other, 100).await;
    other.close().await.unwrap();
    let (committer, early) =
        (slow.committer().unwrap(), [(TopicPartition::new(&*topic, 0), 1)].into());
    assert_eq!(slow.commit().await.unwrap_err().code(), Some(ErrorCode::UnknownMemberId));
    committer.commit(&early).await.unwrap_err();
    slow.close().await.unwrap_err();
    committer.commit(&early).await.unwrap_err();
    assert_eq!(committed(&client, &topic).await, 100);
}

#[tokio::test]
async fn an_evicted_member_commits_nothing_even_to_an_empty_group() {
    let broker = Broker::get();
    tokio::join!(
        evicted(&broker, GroupProtocol::Classic),
        evicted(&broker, GroupProtocol::Consumer)
    );
}

#[tokio::test]
async fn a_commit_of_partition_streams_reports_an_eviction_once() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..8).await;
    let config = broker.member(|group| {
        (group.id, group.auto_commit) = (topic.clone(), None);
        group.rebalance_timeout = Duration::from_secs(2);
    });
    let mut streams = subscribed(&client, config, &topic).into_partition_streams();
    let mut stalled = streams.next_stream().await.unwrap();
    for offset in 0..3 {
        assert_eq!(next_offset(&mut stalled).await, Some(offset));
    }
    let mut again = timeout(PATIENCE, streams.next_stream()).await.unwrap().unwrap();
    assert_eq!(next_offset(&mut again).await, Some(0));
    assert_eq!(streams.commit().await.unwrap_err().code(), Some(ErrorCode::UnknownMemberId));
    assert_eq!(next_offset(&mut again).await, Some(1));
    streams.commit().await.unwrap();
    assert_eq!(committed(&client, &topic).await, 1);
}

#[tokio::test]
async fn a_commit_fails_after_a_poll_has_dropped_the_lost_partitions() {
    let cluster = TestCluster::builder().with_binary(env!("CARGO_BIN_EXE_jangbu")).start().await;
    let cluster = cluster.unwrap();
    cluster.create_topic("t", 1).await.unwrap();
    let client = cluster.client().await.unwrap();
    fill(&client, "t", 0, 0..3).await;
    let group =
        GroupConfig::new("g").with_auto_commit(None).with_session_timeout(Duration::from_secs(6));
    let config =
        ConsumerConfig::default().with_group(group).with_offset_reset(OffsetReset::Earliest);
    let mut consumer = subscribed(&client, config, "t");
    read(&mut consumer, 3).await;
    cluster.kill(BrokerId(1)).unwrap();
    until_async(PATIENCE, "the session ends", async || {
        let _ = consumer.poll(Duration::from_millis(100)).await;
        consumer.assignment().is_empty()
    })
    .await;
    assert_eq!(consumer.commit().await.unwrap_err().code(), Some(ErrorCode::UnknownMemberId));
}

#[tokio::test]
async fn batches_that_arrive_while_a_partition_has_no_stream_are_not_skipped() {
    let broker = Broker::get();
    for is_paused in [false, true] {
        let (client, topic) = broker.with_named_topic(&is_paused.to_string(), 1).await;
        for value in 0..3 {
            fill(&client, &topic, 0, value..value + 1).await;
        }
        let mut consumer = reader(&client, &topic, Isolation::Uncommitted);
        // The response to this poll's fetch arrives during the lookups.
        assert!(consumer.poll(PATIENCE).now_or_never().is_none());
        for _ in 0..20 {
            client.offset(&topic, 0, Position::Latest).await.unwrap();
        }
        if is_paused {
            consumer.pause(&topic, 0);
        }
        let mut streams = consumer.into_partition_streams();
        let mut stream = streams.next_stream().await.unwrap();
        fill(&client, &topic, 0, 3..4).await;
        streams.resume(&topic, 0).await.unwrap();
        for offset in 0..4 {
            assert_eq!(next_offset(&mut stream).await, Some(offset));
        }
    }
}

#[tokio::test]
async fn partition_streams_report_a_listener_that_panics_and_continue() {
    struct PanicsOnce(AtomicBool);
    impl RebalanceListener for PanicsOnce {
        async fn on_assign(&self, _: &mut NewAssignment) -> Result<(), ListenerError> {
            assert!(self.0.swap(true, Ordering::Relaxed), "on purpose");
            Ok(())
        }
    }
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let mut consumer = subscribed(&client, broker.member(|_| {}), &topic);
    consumer.listen(Arc::new(PanicsOnce(false.into()))).unwrap();
    let mut streams = consumer.into_partition_streams();
    assert!(streams.next_stream().await.unwrap_err().to_string().contains("panicked"));
    timeout(PATIENCE, streams.next_stream()).await.unwrap().unwrap();
}
