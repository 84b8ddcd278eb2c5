//! Compresses a validated batch on the leader, if the disk is short, the topic has its own level, or a replica is in another rack.
//! The log and the followers then get it compressed.
//!
//! Otherwise nothing is compressed before the response: the engine does that when it flushes or rewrites the batch.
//!
//! Not here: the stored form (the engine's `at_rest.rs`), Kafka's `compression.type` (`admit.rs`).

use std::sync::Arc;

use bytes::Bytes;
use jangbu_engine::at_rest::LARGE_BATCH_BYTES;

use jangbu_base::platform::spawn_blocking;
use jangbu_base::resources::effort::Effort;
use jangbu_broker::Broker;
use jangbu_controller::{Topic, TopicPartition};
use jangbu_replication::partition::Partition;

/// Up to this size and level, a batch is compressed on the connection's thread, in about 0.1 ms.
const INLINE_BYTES_MAX: usize = 64 << 10;
const INLINE_LEVEL_MAX: i32 = 3;
/// The level at which the engine compresses when it flushes.
const FLUSH_LEVEL: i32 = 1;

/// `batch` as it is to be stored: compressed if the topic and the effort allow it, every broker can read it, and it shrinks.
pub async fn stored_form(
    broker: &Broker,
    topic: &Topic,
    partition: &Arc<Partition>,
    batch: Bytes,
) -> Bytes {
    match level(broker, topic, partition, &batch) {
        Some(level) => compress(broker, partition, batch, level).await,
        None => batch,
    }
}

/// The level at which `batch` is to be compressed now, if any.
pub(super) fn level(
    broker: &Broker,
    topic: &Topic,
    partition: &Partition,
    batch: &Bytes,
) -> Option<i32> {
    let level = topic.extra.at_rest_level?;
    let effort = *broker.effort.lock();
    let has_own_level = effort == Effort::Normal && level != FLUSH_LEVEL;
    let is_wanted = effort == Effort::Full
        || (batch.len() >= LARGE_BATCH_BYTES
            && (has_own_level || crosses_racks(broker, partition))
            && !partition.compressor.skips_next());
    (is_wanted && partition.compressor.is_promising(batch)).then_some(level)
}

/// Smaller batches are compressed on the connection instead, where they share a context, but once for each follower.
fn crosses_racks(broker: &Broker, partition: &Partition) -> bool {
    let is_distant =
        |placed: &TopicPartition| placed.brokers.iter().any(|id| broker.peers.is_distant(*id));
    !broker.config.rack.is_empty()
        && broker.controller.image().placement(partition.id()).is_some_and(is_distant)
}

pub(super) async fn compress(
    broker: &Broker,
    partition: &Arc<Partition>,
    batch: Bytes,
    level: i32,
) -> Bytes {
    let compressed = if batch.len() <= INLINE_BYTES_MAX && level <= INLINE_LEVEL_MAX {
        // A request with many partitions must not keep other connections off this thread.
        tokio::task::consume_budget().await;
        partition.compressor.compress(&batch, level)
    } else {
        let _permit = broker.recoding.acquire().await;
        let (partition, batch) = (Arc::clone(partition), batch.clone());
        let compress = move || partition.compressor.compress(&batch, level);
        spawn_blocking(compress).await.ok().flatten()
    };
    let Some(compressed) = compressed else { return batch };
    broker.metrics.compression_input_bytes.add(batch.len() as u64);
    broker.metrics.compression_output_bytes.add(compressed.len() as u64);
    compressed
}
