//! Topics and partitions that are created after the subscription, with the default metadata age and offset reset.

use std::time::Duration;

use super::broker::{Broker, Rules};
use super::{poll_until, reads};
use crate::consumer::Start;
use crate::{Client, Config, Consumer, ConsumerConfig, GroupConfig, Position, TopicPartition};

/// The position that is looked up. The mock has no leaders, so the lookup never ends.
fn start(consumer: &Consumer, topic: &str, partition: i32) -> Position {
    match consumer.assigned[&TopicPartition::new(topic, partition)].start {
        Start::LookUp(at) | Start::LookingUp(at) => at,
        Start::At => panic!("{topic}-{partition} has no committed offset"),
    }
}

#[tokio::test]
async fn later_partitions_are_assigned_before_the_metadata_expires_and_read_from_their_start() {
    let broker = Broker::start(Rules { lacks_commits: true, ..Rules::of(&["old"]) }).await;
    let client = Client::connect(Config::for_brokers(&broker.address())).await.unwrap();
    let group = GroupConfig::new("g").with_heartbeat_interval(Duration::from_millis(10));
    let mut consumer = client.consumer(ConsumerConfig::default().with_group(group));
    consumer.subscribe(["old", "late"]).unwrap();
    poll_until(&mut consumer, |consumer| reads(consumer, "old")).await;
    broker.tell(|rules| rules.topics.extend([("late", 1), ("old", 2)]));
    poll_until(&mut consumer, |consumer| consumer.assignment().len() == 3).await;
    assert_eq!(start(&consumer, "old", 0), Position::Latest);
    assert_eq!(start(&consumer, "old", 1), Position::Earliest);
    assert_eq!(start(&consumer, "late", 0), Position::Earliest);
}
