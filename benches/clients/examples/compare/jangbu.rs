//! The loads on jangbu-client-core, which also fills the topics that all consumers read.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Result, ensure};
use jangbu_client_core::{
    Acks, Client, Compression, Config, ConsumerConfig, Isolation, ProducerConfig, Record,
};

use crate::load::{self, Job, Sample, Sink, Source};

const FILL_BATCH_BYTES: usize = 64 << 10;

pub async fn connect(brokers: &str) -> Result<Client> {
    let config = Config::for_brokers(brokers).with_request_timeout(load::REQUEST_TIMEOUT);
    Ok(Client::connect(config).await?)
}

pub async fn produce(job: &Job) -> Result<Sample> {
    let config = ProducerConfig::default()
        .with_acks(Acks::All)
        .with_idempotent(job.settings.idempotent)
        .with_compression(Compression::None)
        .with_linger(load::LINGER)
        .with_batch_size(load::BATCH_BYTES)
        .with_buffer_bytes(load::BUFFER_BYTES)
        .with_in_flight_max(job.settings.in_flight.into());
    let client = connect(&job.brokers).await?;
    let producer = client.producer(config);
    let window = job.window();
    job.produce(async |source| {
        let mut deliveries = VecDeque::with_capacity(window);
        for (key, value) in source {
            deliveries.push_back(producer.send(&job.topic, Record::new(key, value)).await?);
            if deliveries.len() == window
                && let Some(oldest) = deliveries.pop_front()
            {
                oldest.await?;
            }
        }
        for delivery in deliveries {
            delivery.await?;
        }
        Ok(())
    })
    .await
}

pub async fn consume(job: &Job, sink: &mut Sink) -> Result<()> {
    let config = ConsumerConfig::default()
        .with_isolation(Isolation::Uncommitted)
        .with_wait_max(load::FETCH_WAIT)
        .with_bytes_max(load::FETCH_BYTES)
        .with_partition_bytes_max(load::FETCH_PARTITION_BYTES)
        .with_prefetch_bytes_max(load::PREFETCH_BYTES);
    let client = connect(&job.brokers).await?;
    let mut consumer = client.consumer(config);
    for partition in 0..job.row.partitions {
        consumer.assign(&job.topic, partition.into(), 0);
    }
    while !sink.is_full() {
        for received in consumer.poll(Duration::from_secs(1)).await? {
            sink.take(received.partition, received.offset, received.record.value.as_deref())?;
        }
    }
    Ok(())
}

/// Writes the records that [`Sink`] expects.
pub async fn fill(job: &Job) -> Result<()> {
    // With a long linger, the size of the batches does not depend on this producer's speed.
    let config = ProducerConfig::default()
        .with_linger(Duration::from_secs(10))
        .with_batch_size(FILL_BATCH_BYTES)
        .with_buffer_bytes(load::BUFFER_BYTES);
    let client = connect(&job.brokers).await?;
    let producer = client.producer(config);
    let count = job.stored_records();
    let source = Source::new(job.row, count, Duration::from_secs(3600));
    let partitions = (0..i32::from(job.row.partitions)).cycle();
    for ((number, partition), (key, value)) in (0_i64..).zip(partitions).zip(source) {
        let value = [&number.to_le_bytes(), &value[8..]].concat();
        drop(producer.send_to(&job.topic, Some(partition), Record::new(key, value)).await?);
    }
    let written = producer.close().await.records;
    ensure!(written == count, "the broker took {written} of {count} records for {}", job.topic);
    Ok(())
}
