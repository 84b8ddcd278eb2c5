//! The loads on kafkit-client: `KafkaProducer` and `KafkaConsumer`.

use std::time::Duration;

use anyhow::Result;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kafkit_client::{
    AutoOffsetReset, ConsumerConfig, IsolationLevel, KafkaConsumer, KafkaProducer, ProduceRecord,
    ProducerCompression, ProducerConfig, TopicPartition,
};

use crate::load::{self, Job, Sample, Sink};

/// Each outstanding record is a large future, and a wider window only slows this client down.
const WINDOW_MAX: usize = 10_000;

pub async fn produce(job: &Job) -> Result<Sample> {
    let config = ProducerConfig::new(&job.brokers)
        .with_acks(-1)
        .with_enable_idempotence(job.settings.idempotent)
        .with_compression(ProducerCompression::None)
        .with_linger(load::LINGER)
        .with_batch_size(load::BATCH_BYTES)
        .with_buffer_memory(load::BUFFER_BYTES)
        .with_max_in_flight_requests_per_connection(job.settings.kafkit_in_flight.into())
        .with_request_timeout(load::REQUEST_TIMEOUT)
        // It fails the ready batches if they exceed this together, rather than split the request.
        .with_max_request_size(load::BUFFER_BYTES);
    let producer = KafkaProducer::connect(config).await?;
    let window = job.window().min(WINDOW_MAX);
    // `send` does nothing until it is polled and ends with the delivery, so all must be polled.
    let pass = job.produce(async |source| {
        let mut deliveries = FuturesUnordered::new();
        for (key, value) in source {
            let mut record = ProduceRecord::without_partition(&job.topic, value);
            record.key = key.map(Into::into);
            deliveries.push(producer.send(record));
            if deliveries.len() == window {
                deliveries.next().await.transpose()?;
            }
        }
        while deliveries.next().await.transpose()?.is_some() {}
        Ok(())
    });
    // Under Tokio's task budget, the whole window would be polled for every 128 operations.
    tokio::task::unconstrained(pass).await
}

pub async fn consume(job: &Job, sink: &mut Sink) -> Result<()> {
    let config = ConsumerConfig::new(&job.brokers, &job.topic)
        .with_enable_auto_commit(false)
        .with_auto_offset_reset(AutoOffsetReset::Earliest)
        .with_isolation_level(IsolationLevel::ReadUncommitted)
        .with_request_timeout(load::REQUEST_TIMEOUT)
        .with_fetch_max_wait(load::FETCH_WAIT)
        .with_fetch_max_bytes(load::FETCH_BYTES)
        .with_partition_max_bytes(load::FETCH_PARTITION_BYTES);
    let consumer = KafkaConsumer::connect(config).await?;
    let partitions = (0..job.row.partitions).map(|at| TopicPartition::new(&job.topic, at.into()));
    consumer.assign(partitions.collect()).await?;
    while !sink.is_full() {
        for record in consumer.poll_for(Duration::from_secs(1)).await?.into_inner() {
            sink.take(record.partition, record.offset, record.value.as_deref())?;
        }
    }
    Ok(consumer.shutdown().await?)
}
