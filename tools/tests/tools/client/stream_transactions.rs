//! Partition streams process exactly once, through aborts, dropped streams and rebalances. They can also be paused.

use std::time::Duration;

use futures_util::FutureExt;
use jangbu_client::{
    Assignor, Client, CommitMode, ConsumerConfig, GroupMetadata, GroupProtocol, Isolation,
    PartitionStream, PartitionStreams, TopicPartition, TransactionConfig, TransactionError,
    TransactionResult, TransactionalProducer,
};
use tokio::time::timeout;

use super::{Broker, PATIENCE, committed, fill, number, read, reader};
use crate::harness::until_async;

fn streams(client: &Client, config: ConsumerConfig, topic: &str) -> PartitionStreams {
    let mut consumer = client.consumer(config.with_commit_mode(CommitMode::Transactional));
    consumer.subscribe([topic]).unwrap();
    consumer.into_partition_streams()
}

async fn producer(client: &Client, id: &str) -> TransactionalProducer {
    client.transactional_producer(TransactionConfig::new(id)).await.unwrap()
}

/// Begins a transaction with up to `count` records and their offset. False if the stream has ended.
async fn copy(
    stream: &mut PartitionStream,
    producer: &mut TransactionalProducer,
    output: &str,
    count: usize,
) -> TransactionResult<bool> {
    producer.begin().await?;
    let mut is_open = true;
    for _ in 0..count {
        match stream.next_record().await.unwrap() {
            Some(received) => drop(producer.send(output, received.record).await?),
            None => is_open = false,
        }
    }
    producer.send_offsets(&stream.positions(), &stream.group_metadata().unwrap()).await?;
    Ok(is_open)
}

/// Asserts that the output is exactly `0..count`, in any order.
async fn assert_output(client: &Client, output: &str, count: u32) {
    fill(client, output, 0, count..count + 1).await;
    let (mut consumer, mut all) = (reader(client, output, Isolation::Committed), Vec::new());
    while all.last() != Some(&count) {
        all.extend(read(&mut consumer, 1).await);
    }
    all.sort_unstable();
    assert_eq!(all, Vec::from_iter(0..=count));
}

#[tokio::test]
async fn an_abort_and_a_dropped_stream_repeat_only_what_is_not_committed() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let (_, output) = broker.with_named_topic("out", 1).await;
    fill(&client, &topic, 0, 0..40).await;
    let mut streams = streams(&client, broker.member(|_| {}), &topic);
    let (mut stream, mut first) =
        (streams.next_stream().await.unwrap(), producer(&client, &topic).await);
    for commits in [false, true, false] {
        copy(&mut stream, &mut first, &output, 10).await.unwrap();
        if commits {
            first.commit().await.unwrap();
        } else {
            first.abort().await.unwrap();
            stream.rewind().unwrap();
        }
    }
    // A task that dies in an open transaction.
    copy(&mut stream, &mut first, &output, 10).await.unwrap();
    drop((stream, first));
    let (mut stream, mut second) =
        (streams.next_stream().await.unwrap(), producer(&client, &topic).await);
    // One that dies while its commit is on the way.
    copy(&mut stream, &mut second, &output, 10).await.unwrap();
    second.flush().await.unwrap();
    assert!(second.commit().now_or_never().is_none());
    until_async(PATIENCE, "the commit", async || committed(&client, &topic).await == 20).await;
    drop((stream, second));
    let (mut stream, mut third) =
        (streams.next_stream().await.unwrap(), producer(&client, &topic).await);
    timeout(PATIENCE, copy(&mut stream, &mut third, &output, 20)).await.unwrap().unwrap();
    third.commit().await.unwrap();
    assert_eq!(streams.monitor().status().partitions[0].committed, Some(40));
    // As a typed stream does when its call is cancelled. The transaction's earlier records still need their offset.
    stream.seek(39);
    assert_eq!(Vec::from_iter(stream.positions().into_values()), [39]);
    assert_output(&client, &output, 40).await;
}

#[tokio::test]
async fn a_stream_that_was_released_cannot_commit_under_the_next_generation() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let (_, other) = broker.with_named_topic("other", 1).await;
    fill(&client, &topic, 0, 0..1).await;
    let config = broker.member(|group| group.revocation_timeout = Duration::ZERO);
    let mut first = streams(&client, config.clone(), &topic);
    let mut old = first.next_stream().await.unwrap();
    old.next_record().await.unwrap();
    let _second = streams(&client, config, &other);
    let _new = first.next_stream().await.unwrap();
    let mut producer = producer(&client, &topic).await;
    producer.begin().await.unwrap();
    let sent = producer.send_offsets(&old.positions(), &old.group_metadata().unwrap()).await;
    assert!(matches!(sent, Err(TransactionError::Abortable(_))), "{sent:?}");
}

async fn work(client: Client, mut stream: PartitionStream, id: String, output: String) {
    let mut producer = producer(&client, &id).await;
    let mut is_open = true;
    while is_open {
        let outcome = async {
            is_open = copy(&mut stream, &mut producer, &output, 5).await?;
            producer.commit().await
        };
        if outcome.await.is_err() {
            producer.abort().await.unwrap();
            stream.rewind().unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_come_and_go_copy_each_record_once() {
    let broker = Broker::get();
    for (number, protocol, assignor) in [
        (0, GroupProtocol::Classic, Assignor::Range),
        (1, GroupProtocol::Classic, Assignor::CooperativeSticky),
        (2, GroupProtocol::Consumer, Assignor::Range),
    ] {
        let (client, topic) = broker.with_named_topic(&format!("in{number}"), 4).await;
        let (_, output) = broker.with_named_topic(&format!("out{number}"), 1).await;
        let config = broker.member(|group| {
            (group.id, group.protocol, group.assignors) = (topic.clone(), protocol, vec![assignor]);
        });
        let mut members = std::collections::VecDeque::new();
        for round in 0..4 {
            let (stop, mut stopped) = tokio::sync::oneshot::channel::<()>();
            let mut streams = streams(&client, config.clone(), &topic);
            let (own, output, prefix) =
                (client.clone(), output.clone(), format!("{topic}-{round}"));
            let member = tokio::spawn(async move {
                for count in 0.. {
                    let stream = tokio::select! {
                        stream = streams.next_stream() => stream.unwrap(),
                        _ = &mut stopped => break,
                    };
                    let id = format!("{prefix}-{count}");
                    tokio::spawn(work(own.clone(), stream, id, output.clone()));
                }
                streams.close().await
            });
            members.push_back((stop, member));
            for partition in 0..4 {
                let start = round * 400 + partition * 100;
                fill(&client, &topic, partition.try_into().unwrap(), start..start + 100).await;
            }
            let least = i64::from(round * 400 + 100);
            until_async(PATIENCE, "progress", async || committed(&client, &topic).await >= least)
                .await;
            if round % 2 == 1 {
                let (stop, member) = members.pop_front().unwrap();
                drop(stop);
                member.await.unwrap().unwrap();
            }
        }
        until_async(PATIENCE, "the end", async || committed(&client, &topic).await == 1600).await;
        assert_output(&client, &output, 1600).await;
    }
}

#[tokio::test]
async fn a_paused_stream_returns_nothing_and_loses_nothing() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(2).await;
    fill(&client, &topic, 0, 0..10).await;
    let mut consumer = client.consumer(ConsumerConfig::default());
    (0..2).for_each(|partition| consumer.assign(&topic, partition, 0));
    let mut streams = consumer.into_partition_streams();
    let (mut paused, mut other) =
        (streams.next_stream().await.unwrap(), streams.next_stream().await.unwrap());
    assert_eq!(number(&paused.next_record().await.unwrap().unwrap().record), 0);
    streams.pause(&topic, 0).await.unwrap();
    fill(&client, &topic, 1, 0..1).await;
    other.next_record().await.unwrap();
    assert!(paused.next_record().now_or_never().is_none());
    assert!(streams.monitor().status().partitions[0].is_paused);
    assert!(streams.pause(&topic, 2).await.is_err());
    streams.resume(&topic, 0).await.unwrap();
    assert_eq!(number(&paused.next_record().await.unwrap().unwrap().record), 1);
}

#[tokio::test]
async fn a_pending_transaction_holds_up_only_its_stream_and_its_outcome_counts() {
    let broker = Broker::get();
    for (commits, expected) in [(false, 0), (true, 7)] {
        let (client, topic) = broker.with_named_topic(&commits.to_string(), 1).await;
        fill(&client, &topic, 0, 0..10).await;
        let config = TransactionConfig::new(&topic).with_timeout(PATIENCE * 10);
        let mut earlier = client.transactional_producer(config).await.unwrap();
        earlier.begin().await.unwrap();
        let offsets = [(TopicPartition::new(&*topic, 0), 7)].into();
        earlier.send_offsets(&offsets, &GroupMetadata::new(&topic)).await.unwrap();
        let mut streams = streams(&client, broker.member(|it| it.id = topic.clone()), &topic);
        let mut stream = timeout(PATIENCE, streams.next_stream()).await.unwrap().unwrap();
        let monitor = streams.monitor();
        until_async(PATIENCE, "a fetch", async || monitor.status().lag() == 10).await;
        assert!(stream.next_record().now_or_never().is_none());
        if commits {
            earlier.commit().await.unwrap();
        } else {
            producer(&client, &topic).await;
        }
        assert_eq!(stream.next_record().await.unwrap().unwrap().offset, expected);
    }
}
