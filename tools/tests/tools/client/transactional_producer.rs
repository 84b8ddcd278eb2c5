//! The transactional producer in both protocols, and the admin calls for transactions.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_client::{
    Acks, Client, Consumer, ConsumerConfig, Error, ErrorCode, GroupMetadata, GroupProtocol,
    Isolation, NewTopic, Position, ProducerConfig, Record, TopicPartition, TransactionConfig,
    TransactionError, TransactionProtocol, TransactionalProducer,
};
use tokio::time::timeout;

use super::{Broker, PATIENCE, number, numbers};

const PROTOCOLS: [TransactionProtocol; 2] = [TransactionProtocol::V1, TransactionProtocol::V2];

fn config(id: &str, protocol: TransactionProtocol) -> TransactionConfig {
    TransactionConfig::new(id).with_protocol_max(protocol)
}

async fn start(client: &Client, config: TransactionConfig) -> TransactionalProducer {
    let protocol = config.protocol_max;
    let producer = client.transactional_producer(config).await.unwrap();
    assert_eq!(producer.protocol(), protocol);
    producer
}

/// Begins a transaction and writes numbers to partition 0.
async fn write(producer: &mut TransactionalProducer, topic: &str, range: std::ops::Range<u32>) {
    producer.begin().await.unwrap();
    producer.send_batch(topic, Some(0), &numbers(range)).await.unwrap();
    producer.flush().await.unwrap();
}

/// Waits until the transactional id has no open transaction.
async fn ended(client: &Client, id: &str) {
    let waiting = async { while client.describe_transaction(id).await.unwrap().is_open() {} };
    timeout(PATIENCE, waiting).await.expect("the transaction ends");
}

/// The numbers in a partition, up to its end.
async fn read(client: &Client, topic: &str, partition: i32, isolation: Isolation) -> Vec<u32> {
    let end = client.offset(topic, partition, Position::Latest).await.unwrap();
    let mut consumer = client.consumer(ConsumerConfig::default().with_isolation(isolation));
    consumer.assign(topic, partition, 0);
    let mut all = Vec::new();
    let reading = async {
        while consumer.position(topic, partition) < Some(end) {
            let records = consumer.poll(Duration::from_millis(50)).await.unwrap();
            all.extend(records.iter().map(|received| number(&received.record)));
        }
    };
    timeout(PATIENCE, reading).await.expect("the position advances over markers to the end");
    all
}

async fn first_records(consumer: &mut Consumer) -> Vec<u32> {
    let records = consumer.poll(PATIENCE).await.unwrap();
    records.iter().map(|received| number(&received.record)).collect()
}

#[tokio::test]
async fn only_committed_transactions_are_read_in_every_partition() {
    for protocol in PROTOCOLS {
        let broker = Broker::get();
        let (client, topic) = broker.with_topic(2).await;
        let mut producer = start(&client, config(&topic, protocol)).await;
        for round in 0..12 {
            write(&mut producer, &topic, round..round + 1).await;
            // Not flushed: a commit sends it, and an abort may drop it.
            producer.send_batch(&topic, Some(1), &numbers(round..round + 1)).await.unwrap();
            match round % 3 {
                1 => producer.abort().await.unwrap(),
                _ => producer.commit().await.unwrap(),
            }
            producer.begin().await.unwrap();
            match round % 2 {
                0 => producer.commit().await.unwrap(),
                _ => producer.abort().await.unwrap(),
            }
        }
        let committed: Vec<u32> = (0..12).filter(|round| round % 3 != 1).collect();
        for partition in 0..2 {
            let found = read(&client, &topic, partition, Isolation::Committed).await;
            assert_eq!(found, committed, "{protocol:?}");
        }
        assert_eq!(read(&client, &topic, 0, Isolation::Uncommitted).await, Vec::from_iter(0..12));
    }
}

#[tokio::test]
async fn a_new_producer_fences_the_old_one_and_aborts_its_transaction() {
    for protocol in PROTOCOLS {
        let broker = Broker::get();
        let (client, topic) = broker.with_topic(1).await;
        let mut old = start(&client, config(&topic, protocol)).await;
        write(&mut old, &topic, 0..3).await;
        let mut new = start(&client, config(&topic, protocol)).await;
        write(&mut new, &topic, 3..6).await;
        let error = old.commit().await.unwrap_err();
        assert!(matches!(error, TransactionError::Fatal(_)), "{protocol:?}: {error}");
        assert_eq!(error.cause().code(), Some(ErrorCode::ProducerFenced));
        assert!(matches!(old.begin().await, Err(TransactionError::Fatal(_))));
        new.commit().await.unwrap();
        assert_eq!(read(&client, &topic, 0, Isolation::Committed).await, [3, 4, 5]);
    }
}

#[tokio::test]
async fn a_refused_record_prevents_the_commit_and_the_producer_recovers_by_aborting() {
    for protocol in PROTOCOLS {
        let broker = Broker::get();
        let (client, topic) = (broker.client().await, &broker.name);
        let configs = vec![("max.message.bytes".to_owned(), "1000".to_owned())];
        let new =
            NewTopic { name: topic.clone(), partitions: Some(1), configs, ..Default::default() };
        client.create_topic(&new).await.unwrap();
        let mut producer = start(&client, config(topic, protocol)).await;
        write(&mut producer, topic, 0..3).await;
        // Nobody awaits its delivery.
        drop(producer.send(topic, Record::new(None::<&str>, "9".repeat(5000))).await.unwrap());
        let error = producer.commit().await.unwrap_err();
        assert!(matches!(error, TransactionError::Abortable(_)), "{protocol:?}: {error}");
        assert_eq!(error.cause().code(), Some(ErrorCode::MessageTooLarge));
        producer.abort().await.unwrap();
        write(&mut producer, topic, 3..6).await;
        producer.commit().await.unwrap();
        assert_eq!(read(&client, topic, 0, Isolation::Committed).await, [3, 4, 5]);
    }
}

#[tokio::test]
async fn a_transaction_that_timed_out_is_abortable_in_v2() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let short = config(&topic, TransactionProtocol::V2).with_timeout(Duration::from_secs(15));
    let mut producer = start(&client, short).await;
    write(&mut producer, &topic, 0..3).await;
    assert_eq!(read(&client, &topic, 0, Isolation::Committed).await, [0; 0]);
    ended(&client, &topic).await;
    let error = producer.commit().await.unwrap_err();
    assert!(matches!(error, TransactionError::Abortable(_)), "{error}");
    producer.abort().await.unwrap();
    write(&mut producer, &topic, 3..6).await;
    producer.commit().await.unwrap();
    assert_eq!(read(&client, &topic, 0, Isolation::Committed).await, [3, 4, 5]);
}

#[tokio::test]
async fn invalid_calls_are_rejected_and_leave_the_transaction_intact() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let unsafe_acks = ProducerConfig::default().with_acks(Acks::Leader);
    for wrong in
        [TransactionConfig::new(""), TransactionConfig::new("a").with_producer(unsafe_acks)]
    {
        let started = client.transactional_producer(wrong).await;
        assert!(matches!(started, Err(TransactionError::Rejected(_))));
    }
    let endless = TransactionConfig::new(&topic).with_timeout(Duration::MAX);
    let error = client.transactional_producer(endless).await.unwrap_err();
    assert_eq!(error.cause().code(), Some(ErrorCode::InvalidTransactionTimeout));

    let mut producer = start(&client, TransactionConfig::new(&topic)).await;
    let early = producer.send_batch(&topic, None, &numbers(0..1)).await;
    assert!(matches!(early, Err(TransactionError::Rejected(_))));
    assert!(matches!(producer.commit().await, Err(TransactionError::Rejected(_))));
    write(&mut producer, &topic, 1..2).await;
    assert!(matches!(producer.begin().await, Err(TransactionError::Rejected(_))));
    let nowhere = producer.send_batch(&topic, Some(7), &numbers(2..3)).await;
    assert!(matches!(nowhere, Err(TransactionError::Rejected(Error::UnknownPartition { .. }))));
    producer.commit().await.unwrap();
    assert_eq!(read(&client, &topic, 0, Isolation::Committed).await, [1]);
}

#[tokio::test]
async fn offsets_commit_and_abort_with_their_transaction_under_both_group_protocols() {
    let group_protocols = [GroupProtocol::Classic, GroupProtocol::Consumer];
    for (protocol, group_protocol) in PROTOCOLS.into_iter().zip(group_protocols) {
        let broker = Broker::get();
        let (client, topic) = broker.with_topic(1).await;
        let plain = client.producer(ProducerConfig::default());
        plain.send_batch(&topic, None, &numbers(0..5)).await.unwrap().await.unwrap();
        let mut consumer = client.consumer(broker.member(|group| {
            (group.protocol, group.auto_commit) = (group_protocol, None);
        }));
        consumer.subscribe([&topic]).unwrap();
        let (committer, places) =
            (consumer.committer().unwrap(), [TopicPartition::new(&*topic, 0)]);
        let mut producer = start(&client, config(&topic, protocol)).await;
        for commits in [false, true] {
            assert_eq!(first_records(&mut consumer).await, [0, 1, 2, 3, 4], "{protocol:?}");
            producer.begin().await.unwrap();
            let group = consumer.group_metadata().unwrap();
            producer.send_offsets(&consumer.positions(), &group).await.unwrap();
            match commits {
                true => producer.commit().await.unwrap(),
                false => producer.abort().await.unwrap(),
            }
            let stable = committer.committed(&places).await.unwrap();
            assert_eq!(stable.get(&places[0]), commits.then_some(&5), "{protocol:?}");
            consumer.rewind().await.unwrap();
        }
        assert_eq!(consumer.position(&topic, 0), Some(5));

        let (stale, offsets) = (consumer.group_metadata().unwrap(), consumer.positions());
        consumer.close().await.unwrap();
        producer.begin().await.unwrap();
        let error = producer.send_offsets(&offsets, &stale).await.unwrap_err();
        assert!(matches!(error, TransactionError::Abortable(_)), "{protocol:?}: {error}");
        assert!(matches!(producer.commit().await, Err(TransactionError::Abortable(_))));
        producer.abort().await.unwrap();

        let offsets = BTreeMap::from([(places[0].clone(), 2)]);
        producer.begin().await.unwrap();
        producer.send_offsets(&offsets, &GroupMetadata::new(&broker.name)).await.unwrap();
        producer.commit().await.unwrap();
        assert_eq!(committer.committed(&places).await.unwrap(), offsets);
    }
}

#[tokio::test]
async fn an_operator_sees_an_open_transaction_and_aborts_it_by_id() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(2).await;
    let places = [0, 1].map(|partition| TopicPartition::new(&*topic, partition));
    let mut producer = start(&client, TransactionConfig::new(&topic)).await;
    write(&mut producer, &topic, 0..3).await;
    producer.commit().await.unwrap();
    write(&mut producer, &topic, 3..6).await;

    let listed = client.list_transactions().await.unwrap();
    let listed = listed.iter().find(|one| one.id == topic).unwrap();
    let described = client.describe_transaction(&topic).await.unwrap();
    assert_eq!((&*listed.state, listed.producer_id), ("Ongoing", described.producer_id));
    assert_eq!((&*described.partitions, described.timeout.as_secs()), (&places[..1], 60));
    let open = client.open_transactions(&places).await.unwrap();
    let open: Vec<_> =
        open.iter().map(|one| (one.start_offset, one.transactional_id.as_ref())).collect();
    assert_eq!(open, [(4, Some(&topic))]);
    assert_eq!(client.stable_offset(&topic, 0).await.unwrap(), 4);

    client.abort_transaction(&topic).await.unwrap();
    assert_eq!(client.stable_offsets(&places).await.unwrap()[&places[0]], 8);
    assert!(matches!(producer.commit().await, Err(TransactionError::Fatal(_))));
    assert_eq!(read(&client, &topic, 0, Isolation::Committed).await, [0, 1, 2]);
    let unknown = client.abort_transaction(&format!("{topic}-unknown")).await.unwrap_err();
    assert_eq!(unknown.code(), Some(ErrorCode::TransactionalIdNotFound));
}
