//! Fetch sessions (KIP-227) against a mock broker.

use std::collections::BTreeSet;

use kafka_protocol::messages::FetchRequest;

use super::broker::{Broker, next, poll_until};
use crate::{Consumer, ConsumerConfig};

const COUNT: i32 = 20;

/// A consumer that has fetched each of the empty partitions.
async fn start(change: impl FnOnce(&Broker)) -> (Broker, Consumer) {
    let [broker] = Broker::cluster(COUNT.try_into().unwrap()).await;
    change(&broker);
    let mut consumer = broker.client().await.consumer(ConsumerConfig::default());
    (0..COUNT).for_each(|partition| consumer.assign("t", partition, 0));
    poll_until(&mut consumer, |it, _| (0..COUNT).all(|at| it.lag("t", at).is_some())).await;
    (broker, consumer)
}

/// Polls through three more requests, and returns all since the last call.
async fn requests(consumer: &mut Consumer, broker: &Broker) -> Vec<FetchRequest> {
    let count = broker.state().fetches.len() + 3;
    assert!(poll_until(consumer, |_, _| broker.state().fetches.len() >= count).await.is_empty());
    std::mem::take(&mut broker.state().fetches)
}

/// The partitions and offsets that the requests list.
fn listed(requests: &[FetchRequest]) -> Vec<(i32, i64)> {
    let all = requests.iter().flat_map(|it| &it.topics).flat_map(|topic| &topic.partitions);
    all.map(|asked| (asked.partition, asked.fetch_offset)).collect()
}

fn forgotten(requests: &[FetchRequest]) -> Vec<i32> {
    let topics = requests.iter().flat_map(|request| &request.forgotten_topics_data);
    topics.flat_map(|topic| topic.partitions.clone()).collect()
}

#[tokio::test]
async fn a_request_lists_only_what_has_changed() {
    for version in [7, 12, 13, 17] {
        let (broker, mut consumer) = start(|broker| broker.state().fetch_version = version).await;
        assert_eq!(listed(&requests(&mut consumer, &broker).await).len(), 20, "version {version}");
        broker.state().ends[7] = 1;
        assert_eq!(next(&mut consumer).await.unwrap(), (7, 0));
        assert_eq!(listed(&requests(&mut consumer, &broker).await), [(7, 1)]);

        consumer.pause("t", 3);
        consumer.unassign("t", 4);
        let sent = requests(&mut consumer, &broker).await;
        assert_eq!((listed(&sent), forgotten(&sent)), (vec![], vec![3, 4]));
        broker.state().ends[3] = 1;
        consumer.resume("t", 3);
        assert_eq!(next(&mut consumer).await.unwrap(), (3, 0));
        consumer.seek("t", 7, 0);
        assert_eq!(next(&mut consumer).await.unwrap(), (7, 0));
    }
}

#[tokio::test]
async fn a_round_plans_no_idle_partition() {
    let (broker, mut consumer) = start(|_| {}).await;
    // Planning a partition clears a follower that has expired.
    let expired = Some((crate::BrokerId(0), std::time::Instant::now()));
    consumer.assigned.values_mut().for_each(|assigned| assigned.follower = expired);
    broker.state().ends[7] = 1;
    assert_eq!(next(&mut consumer).await.unwrap(), (7, 0));
    requests(&mut consumer, &broker).await;
    assert_eq!(consumer.assigned.values().filter(|it| it.follower.is_none()).count(), 1);
}

#[tokio::test]
async fn an_evicted_session_is_replaced() {
    let (broker, mut consumer) = start(|_| {}).await;
    broker.state().session = None;
    broker.state().ends[7] = 1;
    assert_eq!(next(&mut consumer).await.unwrap(), (7, 0));
    assert_eq!(broker.state().session.as_ref().unwrap().partitions.len(), 20);
    assert_eq!(broker.state().metadata_requests, 1, "it is no error of a partition");
}

#[tokio::test]
async fn a_broker_that_refuses_sessions_gets_full_requests() {
    let too_old: fn(&Broker) = |broker| broker.state().fetch_version = 6;
    for refuse in [too_old, |broker| broker.state().has_sessions = false] {
        let (broker, mut consumer) = start(refuse).await;
        broker.state().ends[7] = 1;
        assert_eq!(next(&mut consumer).await.unwrap(), (7, 0));
        let sent = requests(&mut consumer, &broker).await;
        assert_eq!(listed(&sent).len(), 20 * sent.len());
    }
}

#[tokio::test]
async fn a_partition_that_is_assigned_again_learns_its_end() {
    let (_broker, mut consumer) = start(|_| {}).await;
    consumer.assign("t", 7, 0);
    assert_eq!(consumer.lag("t", 7), None);
    poll_until(&mut consumer, |consumer, _| consumer.lag("t", 7) == Some(0)).await;
}

#[tokio::test]
async fn the_response_limit_starves_no_partition() {
    for has_sessions in [true, false] {
        let (broker, mut consumer) = start(|it| it.state().has_sessions = has_sessions).await;
        let busy = [0, 1, 2, 19];
        broker.state().served_max = 1;
        busy.iter().for_each(|at| broker.state().ends[usize::try_from(*at).unwrap()] = 1000);
        let records = poll_until(&mut consumer, |_, all| all.len() >= 8).await;
        let served: BTreeSet<_> = records[4..8].iter().map(|it| it.partition).collect();
        assert_eq!(served, busy.into(), "sessions: {has_sessions}");
    }
}

#[tokio::test]
async fn closing_or_dropping_a_consumer_closes_its_session() {
    let (broker, consumer) = start(|_| {}).await;
    assert!(broker.state().session.is_some());
    consumer.close().await.unwrap();
    assert!(broker.state().session.is_none());

    let (broker, consumer) = start(|_| {}).await;
    let mut idle = consumer.client.consumer(ConsumerConfig::default());
    drop(consumer);
    poll_until(&mut idle, |_, _| broker.state().session.is_none()).await;
}

#[tokio::test]
async fn a_few_partitions_take_no_session() {
    let [broker] = Broker::cluster(1).await;
    let mut consumer = broker.client().await.consumer(ConsumerConfig::default());
    consumer.assign("t", 0, 0);
    requests(&mut consumer, &broker).await;
    assert!(broker.state().session.is_none());
}
