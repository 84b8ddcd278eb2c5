//! A client and a consumer outlive the Tokio runtime in which they were first used.

use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use super::broker::{Broker, PATIENCE, next};
use crate::{ConsumerConfig, Position, ProducerConfig, Record};

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// A broker with two records, which runs until the returned runtime is dropped.
fn broker() -> (Runtime, Broker) {
    let own = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let [broker] = own.block_on(Broker::cluster(1));
    broker.believe(0, 1, 2);
    (own, broker)
}

#[test]
fn a_client_is_used_in_one_runtime_after_another() {
    let (_running, broker) = broker();
    let client = runtime().block_on(broker.client());
    let work = async || {
        let producer = client.producer(ProducerConfig::default().with_idempotent(false));
        producer.send("t", Record::from_value("value")).await.unwrap().await.unwrap();
        let _ = producer.close().await;
        let mut consumer = client.consumer(ConsumerConfig::default());
        consumer.assign_at("t", 0, Position::Earliest).await.unwrap();
        assert_eq!(next(&mut consumer).await.unwrap(), (0, 0));
    };
    for _ in 0..3 {
        runtime().block_on(async { timeout(PATIENCE, work()).await.unwrap() });
    }
}

#[test]
fn a_consumer_repeats_the_requests_that_ended_with_a_runtime() {
    let (_running, broker) = broker();
    let mut consumer = runtime().block_on(broker.client()).consumer(ConsumerConfig::default());
    consumer.assign("t", 0, 1);
    for offset in [1, 0] {
        runtime().block_on(async { consumer.drive(std::time::Instant::now()) });
        assert_eq!(runtime().block_on(next(&mut consumer)).unwrap(), (0, offset));
        consumer.seek_to("t", 0, Position::Earliest);
    }
}
