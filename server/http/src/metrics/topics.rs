//! Traffic and size of the topics that have a replica on this node.
//!
//! At the series limit the oldest topics are kept, so that new topics never displace existing series.

use std::sync::Arc;

use super::Sources;
use super::families::{Family, counter, gauge};
use super::page::Page;
use jangbu_broker::Broker;
use jangbu_controller::Topic;

/// Each has one series per topic.
pub(super) static FAMILIES: &[Family] = &[
    counter(
        "jangbu_topic_produced_records_total",
        "Records accepted from producers by this node, by topic.",
        |from, page| each(from, page, |row| row.topic.traffic.produced_records.get()),
    )
    .labels(&["topic"]),
    counter(
        "jangbu_topic_produced_bytes_total",
        "Bytes of record batches accepted from producers by this node, by topic.",
        |from, page| each(from, page, |row| row.topic.traffic.produced_bytes.get()),
    )
    .labels(&["topic"]),
    counter(
        "jangbu_topic_fetched_bytes_total",
        "Bytes of record batches sent to consumers by this node, by topic.",
        |from, page| each(from, page, |row| row.topic.traffic.fetched_bytes.get()),
    )
    .labels(&["topic"]),
    gauge(
        "jangbu_topic_size_bytes",
        "Bytes of readable record batches in the replicas on this node, by topic.",
        |from, page| each(from, page, |row| row.size_bytes),
    )
    .labels(&["topic"]),
    gauge(
        "jangbu_topic_led_size_bytes",
        "The part of jangbu_topic_size_bytes in partitions led by this node; its sum over all \
         nodes is the topic's size without replication.",
        |from, page| each(from, page, |row| row.led_size_bytes),
    )
    .labels(&["topic"]),
    gauge(
        "jangbu_topic_compressed_size_bytes",
        "jangbu_topic_size_bytes after compression at rest; the former divided by this is the \
         compression ratio.",
        |from, page| each(from, page, |row| row.compressed_size_bytes),
    )
    .labels(&["topic"]),
];

/// The topics of one scrape.
pub(super) struct Topics {
    rows: Vec<Row>,
    /// Series of the topics that exceeded the limit.
    pub(super) omitted: usize,
}

struct Row {
    topic: Arc<Topic>,
    size_bytes: u64,
    led_size_bytes: u64,
    compressed_size_bytes: u64,
}

impl Topics {
    /// Measures as many topics as fit into `series_max` series. May read the disk.
    pub(super) fn read(broker: &Broker, series_max: usize) -> Self {
        let mut topics: Vec<Arc<Topic>> = broker.controller.image().topics().cloned().collect();
        topics.retain(|topic| topic.partitions.iter().any(|p| p.replica_of(broker.id()).is_some()));
        // Partition IDs are assigned in ascending order.
        topics.sort_by_key(|topic| topic.partitions.first().map(|first| first.group));
        let kept = topics.len().min(series_max / FAMILIES.len());
        let omitted = (topics.len() - kept) * FAMILIES.len();
        let rows = topics.into_iter().take(kept).map(|topic| measure(broker, topic));
        Self { rows: rows.collect(), omitted }
    }
}

fn measure(broker: &Broker, topic: Arc<Topic>) -> Row {
    let (mut size_bytes, mut led_size_bytes, mut compressed_size_bytes) = (0, 0, 0);
    for replica in topic.partitions.iter().filter_map(|placed| broker.replicas.get(placed.group)) {
        // A replica that is being deleted or is corrupt has no size.
        let Ok((size, compressed)) = replica.sizes_blocking() else { continue };
        size_bytes += size.live_bytes;
        led_size_bytes += if replica.leads() { size.live_bytes } else { 0 };
        compressed_size_bytes += compressed.live_bytes;
    }
    Row { topic, size_bytes, led_size_bytes, compressed_size_bytes }
}

fn each(from: &Sources<'_>, page: &mut Page, value: fn(&Row) -> u64) {
    for row in &from.topics.rows {
        page.labelled(&[&row.topic.name], value(row));
    }
}
