//! Open transactions, as this node's coordinator and the partitions that it leads see them.
//!
//! Only partitions with an open transaction have series of their own. At the series limit, those whose oldest open
//! transaction has the earliest timestamp are kept.

use super::Sources;
use super::families::{Family, gauge};
use super::page::{Page, plain};
use jangbu_broker::{Broker, now_ms};

/// The last stable offset and its lag.
const SERIES_PER_PARTITION: usize = 2;

pub(super) static FAMILIES: &[Family] = &[
    gauge(
        "jangbu_transactions_open",
        "Open transactions that this node coordinates.",
        |from, page| page.value(from.transactions.coordinated as u64),
    ),
    gauge(
        "jangbu_transactions_oldest_age_seconds",
        "Age of the oldest open transaction that this node coordinates; 0 if there is none.",
        |from, page| age(page, from.transactions.coordinated_since_ms),
    ),
    gauge(
        "jangbu_led_transactions_open",
        "Open transactions in the partitions led by this node, counted once per partition.",
        |from, page| page.value(from.transactions.led as u64),
    ),
    gauge(
        "jangbu_led_transactions_oldest_age_seconds",
        "Age of the oldest open transaction in the partitions led by this node, by the timestamp \
         of its first batch; 0 if there is none.",
        |from, page| age(page, from.transactions.led_since_ms),
    ),
    gauge(
        "jangbu_last_stable_offset_lag_max_records",
        "Largest difference between high watermark and last stable offset among the partitions \
         led by this node.",
        |from, page| page.labelled(&[], from.transactions.lag_max),
    ),
    gauge(
        "jangbu_partition_last_stable_offset",
        "Last stable offset, by topic and partition; only on the leader, and only while a \
         transaction is open.",
        |from, page| each(from, page, |row| row.stable),
    )
    .labels(&["topic", "partition"]),
    gauge(
        "jangbu_partition_last_stable_offset_lag_records",
        "High watermark minus last stable offset, for the same partitions.",
        |from, page| each(from, page, |row| row.lag),
    )
    .labels(&["topic", "partition"]),
];

/// The transactions of one scrape.
pub(super) struct Transactions {
    coordinated: usize,
    coordinated_since_ms: Option<i64>,
    led: usize,
    led_since_ms: Option<i64>,
    lag_max: i64,
    rows: Vec<Row>,
    /// Series of the partitions that exceeded the limit.
    pub(super) omitted: usize,
}

/// A partition with an open transaction.
struct Row {
    topic: String,
    index: usize,
    count: usize,
    /// The timestamp of the transaction that holds back the last stable offset.
    timestamp: i64,
    stable: i64,
    lag: i64,
}

impl Transactions {
    /// `ongoing` is the coordinator's count and earliest start.
    pub(super) fn read(broker: &Broker, series_max: usize, ongoing: (usize, Option<i64>)) -> Self {
        let mut rows = rows(broker);
        rows.sort_by_key(|row| row.timestamp);
        let led = rows.iter().map(|row| row.count).sum();
        let led_since_ms = rows.iter().map(|row| row.timestamp).find(|at| *at >= 0);
        let lag_max = rows.iter().map(|row| row.lag).max().unwrap_or(0);
        let kept = rows.len().min(series_max / SERIES_PER_PARTITION);
        let omitted = (rows.len() - kept) * SERIES_PER_PARTITION;
        rows.truncate(kept);
        let (coordinated, coordinated_since_ms) = ongoing;
        Self { coordinated, coordinated_since_ms, led, led_since_ms, lag_max, rows, omitted }
    }
}

fn rows(broker: &Broker) -> Vec<Row> {
    let topics: Vec<_> = broker.controller.image().topics().cloned().collect();
    let mut rows = Vec::new();
    for topic in &topics {
        for (index, placed) in topic.partitions.iter().enumerate() {
            let led = broker.replicas.get(placed.group).filter(|replica| replica.leads());
            let Some(partition) = led else { continue };
            let open = partition.open_transactions();
            let Some(oldest) = open.first() else { continue };
            let stable = partition.last_stable().0;
            let lag =
                partition.gaps(&placed.gaps).count(stable..partition.bounds().high_watermark.0);
            let (topic, count, timestamp) = (topic.name.clone(), open.len(), oldest.timestamp);
            rows.push(Row { topic, index, count, timestamp, stable, lag });
        }
    }
    rows
}

fn age(page: &mut Page, since_ms: Option<i64>) {
    let age_ms = since_ms.map_or(0, |since_ms| now_ms().saturating_sub(since_ms));
    page.labelled(&[], plain(u64::try_from(age_ms).unwrap_or(0)) / 1e3);
}

fn each(from: &Sources<'_>, page: &mut Page, value: fn(&Row) -> i64) {
    for row in &from.transactions.rows {
        let index = row.index.to_string();
        page.labelled(&[&row.topic, &index], value(row));
    }
}
