//! The transactional producer while its coordinator and the partitions' leaders are killed or paused.

use std::time::Duration;

use futures_util::future::join_all;
use jangbu_client::{
    Client, Config, Record, TransactionConfig, TransactionError, TransactionProtocol,
    TransactionResult, TransactionalProducer,
};

use crate::harness::{Cli, Cluster, Signal};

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

#[tokio::test]
async fn a_commit_without_a_response_can_only_be_repeated_and_is_in_doubt_once_fenced() {
    let cluster = Cluster::start(1, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions", "3"]);
    let config = Config::for_brokers(&cluster.brokers());
    let client =
        Client::connect(config.with_request_timeout(Duration::from_secs(10))).await.unwrap();
    let mut producers = Vec::new();
    for (id, protocol) in [
        ("fenced", TransactionProtocol::V2),
        ("v1", TransactionProtocol::V1),
        ("v2", TransactionProtocol::V2),
    ] {
        let config = TransactionConfig::new(id)
            .with_protocol_max(protocol)
            .with_timeout(Duration::from_secs(600));
        let mut producer = client.transactional_producer(config).await.unwrap();
        write(&mut producer, id).await.unwrap();
        producers.push(producer);
    }
    cluster.node(0).signal(Signal::STOP);
    let outcomes = join_all(producers.iter_mut().map(TransactionalProducer::commit)).await;
    cluster.node(0).signal(Signal::CONT);
    for (producer, outcome) in producers.iter_mut().zip(outcomes) {
        assert!(matches!(outcome, Err(TransactionError::Retriable(_))), "{outcome:?}");
        assert!(matches!(producer.abort().await, Err(TransactionError::Rejected(_))));
    }

    client.abort_transaction("fenced").await.unwrap();
    let outcome = producers[0].commit().await;
    assert!(matches!(outcome, Err(TransactionError::InDoubt(_))), "{outcome:?}");
    for (producer, id) in producers[1..].iter_mut().zip(["v1", "v2"]) {
        commit(producer).await;
        let epoch = client.describe_transaction(id).await.unwrap().producer_epoch;
        assert_eq!(
            epoch, 1,
            "{id}: the request without a response must not end the next transaction"
        );
        write(producer, "next").await.unwrap();
        commit(producer).await;
        client.abort_transaction(id).await.unwrap();
    }
    let args = ["consume", "t", "--from-beginning", "--isolation", "read-committed"];
    let read = cluster.ok(&[&args[..], &["--partition", "0"]].concat());
    assert_eq!(read.trim_start_matches("fenced\n"), "v1\nv2\nnext\nnext\n");
}

#[tokio::test]
async fn a_transaction_can_be_aborted_after_the_maximum_timeout_was_lowered_below_its_own() {
    let cluster = Cluster::start(1, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions", "3"]);
    let client = Client::connect(Config::for_brokers(&cluster.brokers())).await.unwrap();
    let config = TransactionConfig::new("id").with_timeout(Duration::from_secs(600));
    let mut producer = client.transactional_producer(config).await.unwrap();
    write(&mut producer, "open").await.unwrap();
    cluster.ok(&["config", "set", "broker", "every", "transaction.max.timeout.ms=1000"]);
    assert!(cluster.ok(&["txn", "abort", "id"]).starts_with("fenced"));
    assert_eq!(client.stable_offset("t", 0).await.unwrap(), 2);
}
