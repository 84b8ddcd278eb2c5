//! The transactional producer on three nodes, while its coordinator and the partitions' leaders are killed.

use std::time::Duration;

use jangbu_client::{
    Client, Config, Record, TransactionConfig, TransactionError, TransactionProtocol,
    TransactionResult, TransactionalProducer,
};

use crate::nodes::Cluster;

const PARTITIONS: i32 = 3;

async fn write(producer: &mut TransactionalProducer, value: &str) -> TransactionResult<()> {
    producer.begin().await?;
    for partition in 0..PARTITIONS {
        producer.send_to("t", Some(partition), Record::new(None::<&str>, value.to_owned())).await?;
    }
    producer.flush().await
}

async fn commit(producer: &mut TransactionalProducer) {
    let mut outcome = producer.commit().await;
    if matches!(outcome, Err(TransactionError::Retriable(_))) {
        outcome = producer.commit().await;
    }
    outcome.unwrap();
}

#[tokio::test]
async fn an_open_transaction_commits_once_after_its_coordinator_is_killed() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions", "3", "--replication-factor", "3"]);
    let client = Client::connect(Config::for_brokers(&cluster.brokers())).await.unwrap();
    let mut expected = String::new();
    for protocol in [TransactionProtocol::V1, TransactionProtocol::V2] {
        let config = TransactionConfig::new("id")
            .with_protocol_max(protocol)
            .with_timeout(Duration::from_secs(600));
        let mut producer = client.transactional_producer(config).await.unwrap();
        write(&mut producer, "before").await.unwrap();
        let coordinator = client.describe_transaction("id").await.unwrap().coordinator;
        let node = usize::try_from(coordinator.0 - 1).unwrap();
        cluster.kill(node);
        commit(&mut producer).await;
        write(&mut producer, "aborted").await.unwrap();
        producer.abort().await.unwrap();
        write(&mut producer, "after").await.unwrap();
        commit(&mut producer).await;
        expected += "before\nafter\n";
        cluster.restart(node);
    }
    // Returns when the last markers are written.
    client.abort_transaction("id").await.unwrap();
    for partition in ["0", "1", "2"] {
        let args = ["consume", "t", "--from-beginning", "--isolation", "read-committed"];
        assert_eq!(cluster.ok(&[&args[..], &["--partition", partition]].concat()), expected);
    }

    let lowered =
        cluster.run(&["topic", "alter", "__transaction_state", "--replication-factor", "1"]);
    let error = String::from_utf8_lossy(&lowered.stderr);
    assert!(error.contains("transaction.state.log.replication.factor=1"), "{error}");
}
