//! The share consumer, and the admin calls for share groups. A group has the name of its topic.

use std::time::Duration;

use futures_util::FutureExt;
use jangbu_client::Acknowledgement::{Accept, Reject, Release, Renew};
use jangbu_client::{
    Acquired, Client, ErrorCode, ShareConfig, ShareConsumer, TopicPartition, TransactionConfig,
};

use super::{Broker, PATIENCE, number, numbers};
use crate::harness::Cli;

/// A topic of one partition with so many records, and a share group at its beginning.
async fn queue(broker: &Broker, count: u32) -> (Client, String) {
    let (client, name) = broker.with_topic(1).await;
    broker.ok_with(
        &["produce", &name],
        &(0..count).map(|row| format!("{row}\n")).collect::<String>(),
    );
    client.reset_share_offsets(&name, &[(TopicPartition::new(&*name, 0), 0)].into()).await.unwrap();
    (client, name)
}

fn join(client: &Client, name: &str) -> ShareConsumer {
    client.share_consumer(ShareConfig::new(name), [name]).unwrap()
}

async fn take(consumer: &mut ShareConsumer, count: usize) -> Vec<Acquired> {
    let mut all = Vec::new();
    while all.len() < count {
        let records = consumer.poll_at_most(count - all.len(), PATIENCE).await.unwrap();
        assert!(!records.is_empty(), "got only {all:?}");
        all.extend(records);
    }
    all
}

/// The number and the delivery count of each record.
fn deliveries(records: &[Acquired]) -> Vec<(u32, u16)> {
    records.iter().map(|it| (number(&it.received.record), it.delivery_count)).collect()
}

#[tokio::test]
async fn members_share_a_batch_and_only_released_records_return() {
    let broker = Broker::get();
    let (client, name) = queue(&broker, 7).await;
    let (mut first, mut second) = (join(&client, &name), join(&client, &name));
    let records = take(&mut first, 5).await;
    assert_eq!(deliveries(&take(&mut second, 2).await), [(5, 1), (6, 1)]);
    for (record, kind) in records.iter().zip([Accept, Release, Reject, Renew]) {
        first.acknowledge(record, kind);
    }
    assert_eq!(first.commit().await.into_result().unwrap(), 4);
    assert_eq!(deliveries(&take(&mut second, 1).await), [(1, 2)]);

    first.acknowledge(&records[0], Release);
    first.acknowledge(&records[3], Accept);
    let report = first.close().await;
    assert_eq!((report.confirmed, report.unconfirmed), (1, 1));
    assert_eq!(report.failures[0].error.code(), Some(ErrorCode::InvalidRecordState));
    assert_eq!(deliveries(&take(&mut second, 1).await), [(4, 2)]);

    let at = TopicPartition::new(&*name, 0);
    let offset = client.share_offsets(&name).await.unwrap()[&at];
    assert_eq!(offset.lag, Some(4));
    // Kafka's start offset trails by one write.
    assert!(offset.start == 1 || broker.is_foreign(), "{offset:?}");
    let group = client.describe_group(&name).await.unwrap();
    assert_eq!((group.kind, group.members.len()), ("share", 1));
    assert_eq!(group.members[0].assigned, second.assignment());
    let refused = client.reset_share_offsets(&name, &[(at, 0)].into()).await.unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::NonEmptyGroup));
}

#[tokio::test]
async fn cancelled_polls_and_commits_lose_nothing() {
    let broker = Broker::get();
    let (client, name) = queue(&broker, 50).await;
    let mut consumer =
        client.share_consumer(ShareConfig::new(&name).with_records_max(7), [&name]).unwrap();
    let (mut seen, mut confirmed) = (Vec::new(), 0);
    let work = async {
        while seen.len() < 50 {
            if let Some(records) = consumer.poll(PATIENCE).now_or_never() {
                let records = records.unwrap();
                assert!(records.len() <= 7);
                records.iter().for_each(|record| consumer.acknowledge(record, Accept));
                seen.extend(deliveries(&records));
                confirmed += consumer.commit().now_or_never().map_or(0, |it| it.confirmed);
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(PATIENCE, work).await.unwrap();
    assert_eq!(seen, Vec::from_iter((0..50).map(|number| (number, 1))));
    assert_eq!(confirmed + consumer.close().await.into_result().unwrap(), 50);
}

#[tokio::test]
async fn transaction_markers_leave_no_lag() {
    let broker = Broker::get();
    let (client, name) = queue(&broker, 1).await;
    let mut producer = client.transactional_producer(TransactionConfig::new(&name)).await.unwrap();
    for record in numbers(1..4) {
        producer.begin().await.unwrap();
        producer.send(&name, record).await.unwrap();
        producer.commit().await.unwrap();
    }
    let mut consumer = join(&client, &name);
    for record in take(&mut consumer, 4).await {
        consumer.acknowledge(&record, Accept);
    }
    assert_eq!(consumer.close().await.into_result().unwrap(), 4);
    let offsets = client.share_offsets(&name).await.unwrap();
    // The last marker may not have been fetched.
    assert!(offsets[&TopicPartition::new(&*name, 0)].lag.unwrap() <= 1, "{offsets:?}");
}

#[tokio::test]
async fn a_poll_reports_a_group_of_another_type() {
    let broker = Broker::get();
    let (client, name) = broker.with_topic(1).await;
    client.commit_offsets(&name, &[(TopicPartition::new(&*name, 0), 0)].into()).await.unwrap();
    let error = join(&client, &name).poll(PATIENCE).await.unwrap_err();
    assert_eq!((error.code(), error.group()), (Some(ErrorCode::GroupIdNotFound), Some(&*name)));
}
