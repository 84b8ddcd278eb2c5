//! Looks for a key in a range of partitions, on this node and others, and merges what they hold.
//!
//! Invariants:
//! - A key is reported missing or deleted only after every partition has responded.
//! - At most [`IN_FLIGHT_MAX`] lookups run at a time, and one merged response is kept.
//!
//! Not here: the lookup in one partition (`lookup.rs`), the merge order ([`key_search`]).

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use jangbu_boxed::boxed;
use jangbu_wire::key_search::{self, PATIENCE, Summary};
use kafka_protocol::ResponseError;
use tokio::time::{Instant, timeout_at};

use super::{TIME_MAX, respond_or_forward};
use crate::Broker;
use jangbu_base::protocol::proto::get::{GetRequest, GetResponse, KeyRecord};

/// Lookups of one search that run at a time.
const IN_FLIGHT_MAX: usize = 16;

/// What the partitions hold of a key.
#[derive(Debug, Default)]
pub struct Searched {
    /// The partition of the first record; without records, that of the request.
    pub partition: i32,
    /// Of `partition`.
    pub high_watermark: i64,
    /// Newest first, each with its partition.
    pub records: Vec<(i32, KeyRecord)>,
    /// How many partitions responded.
    pub responded: usize,
    /// Partitions other than `partition` that hold a record or tombstone of the key.
    pub others: BTreeSet<i32>,
    /// Partitions that have not responded.
    pub unavailable: BTreeSet<i32>,
}

impl Searched {
    /// Why the first record may not be the newest of its key; `None` if it is certain.
    pub fn warning(&self) -> Option<String> {
        key_search::warning(self.partition, &listed(&self.others), &listed(&self.unavailable))
    }

    fn has_value(&self) -> bool {
        self.records.first().is_some_and(|(_, newest)| newest.value.is_some())
    }

    fn add(&mut self, partition: i32, found: GetResponse, limit: u32) {
        self.responded += 1;
        self.unavailable.remove(&partition);
        let before = self.records.first().map(|(holder, _)| *holder);
        if !found.records.is_empty() {
            let records = found.records.into_iter().map(|record| (partition, record)).collect();
            self.records =
                key_search::merge(std::mem::take(&mut self.records), records, limit, summary);
            self.partition = self.records.first().map_or(partition, |(holder, _)| *holder);
            self.others.extend(if self.partition == partition { before } else { Some(partition) });
        }
        if self.partition == partition {
            self.high_watermark = found.high_watermark;
        }
    }
}

/// Looks for the key of `request` in its partition only.
///
/// # Errors
/// The partition's refusal.
#[boxed]
pub async fn search_one(broker: &Broker, request: GetRequest) -> Result<Searched, GetResponse> {
    let partition = request.partition;
    let found = respond_or_forward(broker, request).await;
    if found.error != 0 {
        return Err(found);
    }
    let records = found.records.into_iter().map(|record| (partition, record)).collect();
    let high_watermark = found.high_watermark;
    Ok(Searched { partition, high_watermark, records, responded: 1, ..Searched::default() })
}

/// Looks for the key of `request` in all `count` partitions of its topic.
///
/// # Errors
/// The first refusal that is not retriable. Without a value, also any other.
#[boxed]
pub async fn search_all(
    broker: &Broker,
    request: GetRequest,
    count: i32,
) -> Result<Searched, GetResponse> {
    let unavailable = (0..count).collect();
    let mut searched =
        Searched { partition: request.partition, unavailable, ..Searched::default() };
    let ask = |partition| {
        let asked = respond_or_forward(broker, GetRequest { partition, ..request.clone() });
        async move { (partition, asked.await) }
    };
    let mut responses = stream::iter(0..count).map(ask).buffer_unordered(IN_FLIGHT_MAX);
    let (deadline, mut refusal) = (Instant::now() + TIME_MAX + PATIENCE, None);
    loop {
        let until =
            if searched.has_value() { deadline.min(Instant::now() + PATIENCE) } else { deadline };
        let Ok(Some((partition, found))) = timeout_at(until, responses.next()).await else { break };
        let code = i16::try_from(found.error).unwrap_or(-1);
        match ResponseError::try_from_code(code) {
            None => {
                // The leader knows of partitions that this node's metadata lacks so far.
                if i64::from(found.partition_count) > i64::from(count) {
                    searched.unavailable.insert(count);
                }
                searched.add(partition, found, request.limit);
            }
            Some(code) if code.is_retriable() => refusal = refusal.or(Some(found)),
            Some(_) => return Err(found),
        }
    }
    if searched.unavailable.is_empty() || searched.has_value() {
        return Ok(searched);
    }
    let mut refusal = refusal.unwrap_or_else(|| GetResponse {
        error: ResponseError::LeaderNotAvailable.code().into(),
        message: "retry".to_owned(),
        ..GetResponse::default()
    });
    let named = key_search::named(&listed(&searched.unavailable));
    refusal.message = format!("{named} did not respond and may hold the key: {}", refusal.message);
    Err(refusal)
}

fn summary((partition, record): &(i32, KeyRecord)) -> Summary {
    Summary {
        timestamp: record.timestamp,
        value_bytes: record.value.as_ref().map(Bytes::len),
        partition: *partition,
    }
}

fn listed(partitions: &BTreeSet<i32>) -> Vec<i32> {
    partitions.iter().copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_does_not_depend_on_the_order_of_the_responses() {
        let held = [Some((7, Some("tie"))), None, Some((7, None)), Some((3, Some("old")))];
        for order in [[0_u8, 1, 2, 3], [3, 2, 1, 0], [2, 0, 3, 1], [1, 3, 0, 2]] {
            let mut searched = Searched { partition: 1, ..Searched::default() };
            for partition in order {
                let records = held[usize::from(partition)].map(|(timestamp, value)| KeyRecord {
                    timestamp,
                    value: value.map(Bytes::from),
                    ..KeyRecord::default()
                });
                let (records, high_watermark) =
                    (records.into_iter().collect(), 10 + i64::from(partition));
                let found = GetResponse { records, high_watermark, ..GetResponse::default() };
                searched.add(partition.into(), found, 1);
            }
            let Searched { partition, high_watermark, others, .. } = searched;
            assert_eq!((partition, high_watermark, others), (0, 10, [2, 3].into()), "{order:?}");
        }
    }
}
