//! Isolation levels without transactions. `tests/system/client.rs` reads the transactions that librdkafka writes.

use jangbu_client::{Isolation, ProducerConfig};

use super::{Broker, PATIENCE, numbers, reader};

#[tokio::test]
async fn records_without_a_transaction_are_read_by_all() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let producer = client.producer(ProducerConfig::default());
    producer.send_batch(&topic, None, &numbers(0..100)).await.unwrap().await.unwrap();
    for isolation in [Isolation::Committed, Isolation::Uncommitted] {
        let mut consumer = reader(&client, &topic, isolation);
        assert_eq!(consumer.poll(PATIENCE).await.unwrap().len(), 100, "{isolation:?}");
        assert_eq!(consumer.lag(&topic, 0), Some(0));
    }
}
