//! Compresses a validated batch once, on the leader, so that the log and the followers get it compressed.
//!
//! What is left uncompressed here, the engine compresses after the sync.
//!
//! Not here: the stored form (the engine's `at_rest.rs`), Kafka's `compression.type` (`admit.rs`).

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use jangbu_engine::at_rest::LARGE_BATCH_BYTES;

use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::version;
use jangbu_base::resources::effort::Effort;
use jangbu_broker::Broker;
use jangbu_controller::Topic;
use jangbu_replication::partition::Partition;

/// Up to this size and level, a batch is compressed on the connection's thread, in about 0.1 ms.
const INLINE_BYTES_MAX: usize = 64 << 10;
const INLINE_LEVEL_MAX: i32 = 3;

/// `batch` as it is to be stored: compressed if the topic and the effort allow it, every broker can read it, and it shrinks.
pub(super) async fn stored_form(
    broker: &Broker,
    topic: &Topic,
    partition: &Arc<Partition>,
    batch: Bytes,
) -> Bytes {
    let Some(level) = topic.extra.at_rest_level else { return batch };
    let is_wanted = match *broker.effort.lock() {
        Effort::Deferred => false,
        Effort::Normal => batch.len() >= LARGE_BATCH_BYTES && !partition.compressor.skips_next(),
        Effort::Full => true,
    };
    if !is_wanted
        || !partition.compressor.is_promising(&batch)
        || broker.controller.image().metadata_version < version::STORAGE
    {
        return batch;
    }
    let begun = Instant::now();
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
    broker.metrics.compression_nanos.add(u64::try_from(begun.elapsed().as_nanos()).unwrap_or(0));
    let Some(compressed) = compressed else { return batch };
    broker.metrics.compression_input_bytes.add(batch.len() as u64);
    broker.metrics.compression_output_bytes.add(compressed.len() as u64);
    compressed
}
