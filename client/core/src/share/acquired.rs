//! Acquired records, and how they are picked from the whole batches of a response.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::share_fetch_response::PartitionData;
use tokio::time::Instant;

use super::Place;
use crate::batch::next_batch;
use crate::metrics::Subject;
use crate::{BrokerId, Count, Error, Metrics, Received, Result};

/// The acknowledgement type of an offset without a record.
pub(super) const GAP: i8 = 0;

/// What a member does with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Acknowledgement {
    /// It is processed, and not to be delivered again.
    Accept = 1,
    /// It is to be delivered again, up to the group's delivery limit.
    Release = 2,
    /// It cannot be processed. It goes to the group's dead-letter topic, if there is one.
    Reject = 3,
    /// It needs more time: its lock starts over, and it still has to be acknowledged.
    Renew = 4,
}

/// A record that is locked for this member.
#[derive(Debug, Clone)]
pub struct Acquired {
    /// The record and its position.
    pub received: Received,
    /// 1 for its first delivery to the group.
    pub delivery_count: u16,
    pub(super) origin: Arc<Origin>,
}

impl Acquired {
    /// How long its lock lasts, from when it was fetched or renewed.
    pub fn lock_duration(&self) -> Duration {
        self.origin.lock_duration
    }
}

/// One partition of one response. Its identity distinguishes the deliveries of an offset.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) broker: BrokerId,
    pub(super) place: Place,
    pub(super) fetched: Instant,
    pub(super) lock_duration: Duration,
}

/// What was acquired in one partition.
#[derive(Debug, Default)]
pub(super) struct Picked {
    pub(super) records: Vec<Acquired>,
    /// Acquired offsets without a record: markers and compacted records, unless there is an `error`.
    pub(super) missing: Vec<RangeInclusive<i64>>,
    pub(super) error: Option<Error>,
}

/// Decodes the acquired records, up to the first corrupt batch.
///
/// # Errors
/// [`Error::Malformed`] if the acquired ranges are invalid or overlap.
pub(super) fn pick(
    data: PartitionData,
    origin: &Arc<Origin>,
    metrics: &dyn Metrics,
) -> Result<Picked> {
    let (mut ranges, mut bytes) = (data.acquired_records, data.records.unwrap_or_default());
    ranges.sort_by_key(|range| range.first_offset);
    let mut end = 0;
    for range in &ranges {
        if !(end..=range.last_offset).contains(&range.first_offset) || range.last_offset == i64::MAX
        {
            return Err(Error::malformed("a response", "ShareFetch: invalid acquired ranges"));
        }
        end = range.last_offset + 1;
    }
    let (at, mut picked, mut next) = (&origin.place.at, Picked::default(), 0);
    let topic = Subject::Topic(&at.topic);
    while next < end && !bytes.is_empty() {
        let intact = picked.records.len();
        let decoded = next_batch(&mut bytes).and_then(|batch| {
            let batch = batch.ok_or("the batch is truncated")?;
            metrics.add(topic, Count::BatchesFetched, 1);
            metrics.add(topic, Count::BytesFetched, batch.bytes.len() as u64);
            metrics.add(topic, Count::RecordsFetched, u64::try_from(batch.count()).unwrap_or(0));
            batch.each(|offset, record| {
                let range = ranges.get(ranges.partition_point(|it| it.last_offset < offset));
                let Some(range) = range.filter(|it| it.first_offset <= offset) else { return };
                let topic = Arc::clone(&at.topic);
                picked.records.push(Acquired {
                    received: Received { topic, partition: at.partition, offset, record },
                    delivery_count: range.delivery_count.unsigned_abs(),
                    origin: Arc::clone(origin),
                });
            })?;
            Ok(batch.end_offset)
        });
        match decoded {
            Ok(end_offset) => next = end_offset,
            Err(reason) => {
                picked.records.truncate(intact);
                let (topic, offset) = (at.topic.to_string(), next.max(ranges[0].first_offset));
                picked.error =
                    Some(Error::Corrupt { topic, partition: at.partition, offset, reason });
                break;
            }
        }
    }
    picked.records.sort_by_key(|record| record.received.offset);
    let mut offsets = picked.records.iter().map(|record| record.received.offset).peekable();
    for range in &ranges {
        let mut first = range.first_offset;
        while let Some(offset) = offsets.next_if(|offset| *offset <= range.last_offset) {
            picked.missing.extend((first < offset).then(|| first..=offset - 1));
            first = offset + 1;
        }
        picked.missing.extend((first <= range.last_offset).then_some(first..=range.last_offset));
    }
    Ok(picked)
}
