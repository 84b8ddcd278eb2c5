//! A leader or coordinator goes silent without closing its connections. No timeout is within a test's patience, so only asking
//! another broker gets the client out.

use std::time::Duration;

use jangbu_client::testing::TestCluster;
use jangbu_client::{
    Client, Config, ConsumerConfig, Error, GroupConfig, GroupProtocol, Isolation, OffsetReset,
    Position, ProducerConfig, Record, TransactionConfig,
};
use tokio::time::timeout;

use super::{PATIENCE, committed, fill, read, reader};
use crate::harness::JANGBU;

const HOUR: Duration = Duration::from_secs(3600);

async fn start() -> (TestCluster, Client) {
    let cluster = TestCluster::builder().with_binary(JANGBU).with_brokers(3).start().await.unwrap();
    cluster.create_topic("t", 1).await.unwrap();
    let config = Config::for_brokers(&cluster.bootstrap_servers());
    let config = config.with_request_timeout(HOUR).with_connect_timeout(HOUR);
    let client = Client::connect(config).await.unwrap();
    (cluster, client)
}

#[tokio::test]
async fn producers_consumers_and_lookups_leave_a_silent_leader() {
    let (cluster, client) = start().await;
    let producer = client.producer(ProducerConfig::default());
    let send = async |value| producer.send("t", Record::from_value(value)).await?.await;
    let mut consumer = reader(&client, "t", Isolation::Uncommitted);
    send("0").await.unwrap();
    assert_eq!(read(&mut consumer, 1).await, [0]);
    cluster.freeze(client.topic("t").await.unwrap().partitions[0].leader.unwrap()).unwrap();
    // This one has no connection yet.
    let mut late = reader(&client, "t", Isolation::Uncommitted);
    let start = client.offset("t", 0, Position::Earliest);
    let all = async { tokio::join!(send("1"), read(&mut consumer, 1), read(&mut late, 2), start) };
    let (sent, next, both, start) = timeout(PATIENCE, all).await.unwrap();
    assert_eq!((sent.unwrap().offset, start.unwrap()), (Some(1), 0));
    assert_eq!((next, both), (vec![1], vec![0, 1]));
}

#[tokio::test]
async fn a_member_leaves_a_silent_coordinator() {
    let (cluster, client) = start().await;
    fill(&client, "t", 0, 0..5).await;
    for protocol in [GroupProtocol::Classic, GroupProtocol::Consumer] {
        let id = format!("{protocol:?}");
        let group = GroupConfig::new(&id).with_protocol(protocol).with_auto_commit(None);
        let config = ConsumerConfig::default().with_offset_reset(OffsetReset::Earliest);
        let mut consumer = client.consumer(config.with_group(group));
        consumer.subscribe(["t"]).unwrap();
        read(&mut consumer, 5).await;
        let coordinator = client.describe_group(&id).await.unwrap().coordinator;
        cluster.freeze(coordinator).unwrap();
        let both = async { tokio::try_join!(consumer.commit(), client.describe_group(&id)) };
        let ((), group) = timeout(PATIENCE, both).await.unwrap().unwrap();
        assert_ne!(group.coordinator, coordinator);
        assert_eq!(committed(&client, &id).await, 5);
        cluster.thaw(coordinator).unwrap();
    }
}

#[tokio::test]
async fn a_transaction_commits_after_its_coordinator_has_gone_silent() {
    let (cluster, client) = start().await;
    let mut producer = client.transactional_producer(TransactionConfig::new("id")).await.unwrap();
    producer.begin().await.unwrap();
    producer.send("t", Record::from_value("7")).await.unwrap();
    producer.flush().await.unwrap();
    cluster.freeze(client.describe_transaction("id").await.unwrap().coordinator).unwrap();
    timeout(PATIENCE, producer.commit()).await.unwrap().unwrap();
    assert_eq!(read(&mut reader(&client, "t", Isolation::Committed), 1).await, [7]);
}

#[tokio::test]
async fn a_record_that_expires_in_an_outage_is_returned_with_the_broker_and_the_cause() {
    let cluster = TestCluster::builder().with_binary(JANGBU).start().await.unwrap();
    cluster.create_topic("t", 1).await.unwrap();
    let (client, broker) = (cluster.client().await.unwrap(), cluster.brokers()[0]);
    let producer =
        client.producer(ProducerConfig::default().with_delivery_timeout(Duration::from_secs(2)));
    let send = async || producer.send_or_return("t", Record::from_value("v")).await?.await;
    while send().await.is_err() {}
    cluster.freeze(broker).unwrap();
    let silent = send().await.unwrap_err();
    cluster.kill(broker).unwrap();
    let stopped = send().await.unwrap_err();
    for (failed, cause) in [(silent, "timed out"), (stopped, "cannot connect")] {
        let text = failed.to_string();
        assert!(text.contains(cause) && text.contains(cluster.address(broker)), "{text}");
        assert_eq!(failed.error.broker(), Some(cluster.address(broker)));
        assert!(matches!(failed.error, Error::Undelivered { .. }));
        assert_eq!(failed.record, Record::from_value("v"));
    }
}

#[tokio::test]
async fn an_admin_call_leaves_a_silent_controller() {
    let (cluster, client) = start().await;
    client.list_topics_at_controller().await.unwrap();
    cluster.freeze(client.describe_cluster().await.unwrap().controller.unwrap()).unwrap();
    timeout(PATIENCE, client.delete_topic("t")).await.unwrap().unwrap();
    timeout(PATIENCE, client.list_topics_at_controller()).await.unwrap().unwrap();
}
