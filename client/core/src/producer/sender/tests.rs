//! When the sender asks brokers about topics. None responds here: what it would hear is told to it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Event, Sender};
use crate::cluster::{BrokerId, Cluster, Topic};
use crate::config::Config;
use crate::producer::{Producer, ProducerConfig};
use crate::{Acks, Client, Record, Security};

/// A sender beside that of the producer, which has nothing to do, and what both know of the topic `t`.
fn sender(leaders: &[Option<BrokerId>]) -> (Sender, Arc<Cluster>, Producer) {
    let config = Config { bootstrap: Vec::new(), ..Config::default() };
    let client = Client::unconnected(config, Security::default());
    let cluster = Arc::clone(client.cluster());
    cluster.learn(Topic::of("t", leaders));
    let config =
        ProducerConfig { acks: Acks::Leader, linger: Duration::ZERO, ..Default::default() };
    let producer = client.producer(config);
    (Sender::new(Arc::clone(&producer.shared)), cluster, producer)
}

#[tokio::test]
async fn while_a_partition_has_no_leader_there_is_a_pause_between_two_questions() {
    let (mut sender, cluster, producer) = sender(&[None]);
    producer.send("t", Record::new(None::<&str>, "waits")).await.unwrap();
    sender.drive(Instant::now());
    assert!(sender.refreshing.running, "somebody may know the leader");
    sender.handle(Event::Refreshed(Ok(())));
    let now = Instant::now();
    assert!(sender.drive(now).is_some_and(|wake| wake > now));
    assert!(!sender.refreshing.running, "it was asked just now");
    cluster.learn(Topic::of("t", &[Some(BrokerId(1))]));
    sender.refreshing.running = true;
    sender.handle(Event::Refreshed(Ok(())));
    assert_eq!(sender.refreshing.not_before, None);
}

#[tokio::test]
async fn a_producer_asks_now_and_then_whether_its_topics_have_grown() {
    let (mut sender, cluster, producer) = sender(&[Some(BrokerId(1))]);
    producer.shared.queues().learn(&cluster.cached("t").unwrap());
    let now = Instant::now();
    let wake = sender.drive(now).unwrap();
    assert!(!sender.refreshing.running);
    assert!(wake <= now + cluster.config.metadata_age_max);
    sender.drive(wake);
    assert!(sender.refreshing.running);
    cluster.learn(Topic::of("t", &[Some(BrokerId(1)); 3]));
    sender.handle(Event::Refreshed(Ok(())));
    assert_eq!(producer.shared.queues().all.len(), 3);
}

#[tokio::test]
async fn records_fail_at_once_if_the_metadata_of_their_topic_is_denied() {
    let (mut sender, _cluster, producer) = sender(&[None]);
    let delivery = producer.send("t", Record::new(None::<&str>, "waits")).await.unwrap();
    let code = crate::ErrorCode::TopicAuthorizationFailed;
    let denied = crate::Error::refused(crate::error::About::of("describe", "t", None), code);
    sender.handle(Event::Refreshed(Err(denied)));
    assert_eq!(producer.stats().failed, 1);
    assert_eq!(delivery.await.unwrap_err().code(), Some(code));
}
