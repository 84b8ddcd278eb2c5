//! A rebalance that reuses disk space waits until that space is free.

use jangbu_client::{BrokerId, Move};
use serde_json::Value;

use super::site::{PATIENCE, Site, until};
use super::{producer, record};
use crate::harness::Cli;

#[tokio::test(flavor = "multi_thread")]
async fn a_rebalance_empties_a_disk_before_it_sends_a_replica_there() {
    let site = Site::start(&[128, 256, 1024], &["--disk-reserve", "1"]);
    let client = site.client().await;
    let is_complete = async || site.cluster.run(&["cluster", "add", "1,2,3"]).status.success();
    until("all brokers are up", is_complete).await;
    // Broker 1 is over its limit. Its replica can go only to broker 2, where it does not fit yet,
    // and one of that broker's belongs on broker 1. So the first plan is partial.
    for (topic, partitions, brokers, records) in [("a", 1, &[3, 1][..], 880), ("b", 3, &[2], 420)] {
        let count = format!("--partitions={partitions}");
        site.cluster.ok(&["topic", "create", topic, &count, "--replication-factor=1"]);
        let to = Some(brokers.iter().copied().map(BrokerId).collect());
        let place = |partition| Move { topic: topic.to_owned(), partition, to: to.clone() };
        client.move_partitions(&(0..partitions).map(place).collect::<Vec<_>>()).await.unwrap();
        until("it is placed", async || client.moving().await.unwrap().is_empty()).await;
        let producer = producer(&client, PATIENCE);
        for (partition, number) in (0..partitions).cycle().zip(0..records * partitions) {
            let record = record(number.try_into().unwrap());
            drop(producer.send_to(topic, Some(partition), record).await.unwrap());
        }
        producer.flush().await.unwrap();
    }
    site.cluster.ok(&["cluster", "rebalance"]);
    assert!(client.topic("a").await.unwrap().partitions[0].replicas.contains(&BrokerId(2)));
    let health = site.cluster.run(&["cluster", "health", "--json"]).stdout;
    let health: Value = serde_json::from_slice(&health).unwrap();
    assert_eq!(health["disks"][1]["space"]["refused_writes"], 0, "{health}");
}
