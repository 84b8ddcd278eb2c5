//! The loads on rust-rdkafka: `FutureProducer` and `StreamConsumer`.

use std::collections::VecDeque;

use anyhow::{Context, Result};
use futures_util::StreamExt;
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use crate::load::{self, Job, Sample, Sink};

pub async fn produce(job: &Job) -> Result<Sample> {
    let producer: FutureProducer = ClientConfig::new()
        .set("bootstrap.servers", &job.brokers)
        .set("acks", "all")
        .set("enable.idempotence", job.settings.idempotent.to_string())
        .set("compression.type", "none")
        .set("linger.ms", load::LINGER.as_millis().to_string())
        .set("batch.size", load::BATCH_BYTES.to_string())
        .set("queue.buffering.max.kbytes", (load::BUFFER_BYTES >> 10).to_string())
        .set("max.in.flight.requests.per.connection", job.settings.in_flight.to_string())
        .set("request.timeout.ms", load::REQUEST_TIMEOUT.as_millis().to_string())
        .set("partitioner", "murmur2_random")
        .set("socket.nagle.disable", "true")
        // The other clients limit batches and buffers only in bytes.
        .set("batch.num.messages", "1000000")
        .set("queue.buffering.max.messages", "0")
        .create()?;
    let window = job.window();
    job.produce(async |source| {
        let mut deliveries = VecDeque::with_capacity(window);
        for (key, value) in source {
            let record = FutureRecord { key, ..FutureRecord::to(&job.topic).payload(value) };
            // Unlike `send`, this queues the record at once, so only the oldest future is polled.
            deliveries.push_back(producer.send_result(record).map_err(|(error, _)| error)?);
            if deliveries.len() == window
                && let Some(oldest) = deliveries.pop_front()
            {
                oldest.await?.map_err(|(error, _)| error)?;
            }
        }
        for delivery in deliveries {
            delivery.await?.map_err(|(error, _)| error)?;
        }
        Ok(())
    })
    .await
}

pub async fn consume(job: &Job, sink: &mut Sink) -> Result<()> {
    let consumer: StreamConsumer = ClientConfig::new()
        .set("bootstrap.servers", &job.brokers)
        // `assign` needs a group id, although the group is not joined.
        .set("group.id", &job.topic)
        .set("enable.auto.commit", "false")
        .set("enable.auto.offset.store", "false")
        .set("isolation.level", "read_uncommitted")
        .set("check.crcs", "true")
        .set("fetch.wait.max.ms", load::FETCH_WAIT.as_millis().to_string())
        .set("fetch.max.bytes", load::FETCH_BYTES.to_string())
        .set("max.partition.fetch.bytes", load::FETCH_PARTITION_BYTES.to_string())
        .set("queued.max.messages.kbytes", (load::PREFETCH_BYTES >> 10).to_string())
        .set("queued.min.messages", "100000")
        // By default, fetching pauses for a second whenever the queue is full.
        .set("fetch.queue.backoff.ms", "1")
        .set("socket.nagle.disable", "true")
        .create()?;
    let mut assignment = TopicPartitionList::new();
    for partition in 0..job.row.partitions {
        assignment.add_partition_offset(&job.topic, partition.into(), Offset::Offset(0))?;
    }
    consumer.assign(&assignment)?;
    let mut messages = consumer.stream();
    while !sink.is_full() {
        let message = messages.next().await.context("the stream ended")??;
        sink.take(message.partition(), message.offset(), message.payload())?;
    }
    Ok(())
}
