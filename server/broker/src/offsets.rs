//! Finds the offset for a timestamp, or for an end of the log, on a partition's leader.
//!
//! Negative timestamps stand for positions, as in ListOffsets. The latest offset, and finding no record, are linearizable.

use jangbu_boxed::boxed;
use jangbu_engine::batch::Header;
use jangbu_engine::records::{RecordAt, first_at};
use jangbu_engine::{Entry, Gaps, Offset};

use crate::isolation::Isolation;
use jangbu_replication::partition::{Error, Partition};

pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const MAX_TIMESTAMP: i64 = -3;
pub const EARLIEST_LOCAL: i64 = -4;
pub const LATEST_TIERED: i64 = -5;
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// A record's place: its offset and timestamp and the epoch it was written in; -1 where there is none.
#[derive(Debug)]
pub struct Found {
    pub offset: i64,
    pub timestamp: i64,
    pub epoch: i32,
}

const NOTHING: Found = Found { offset: -1, timestamp: -1, epoch: -1 };

/// The first record at or after `timestamp` that `isolation` lets a client read.
///
/// # Errors
/// The partition's, if it cannot be read or this node no longer leads it.
#[boxed]
pub async fn look_up(
    partition: &Partition,
    timestamp: i64,
    isolation: Isolation,
) -> Result<Found, Error> {
    let visible =
        |found: Found| if found.offset < isolation.end(partition).0 { found } else { NOTHING };
    let position = |offset, epoch| Found { offset, timestamp: -1, epoch };
    let at = |offset: Offset| position(offset.0, partition.epoch_at(offset));
    match timestamp {
        LATEST => {
            partition.linearize().await?;
            Ok(position(isolation.end(partition).0, partition.epoch()))
        }
        EARLIEST => Ok(at(partition.bounds().log_start)),
        EARLIEST_LOCAL => Ok(at(partition.local_start())),
        LATEST_TIERED => {
            Ok(partition.tiered_end().map_or(NOTHING, |(end, epoch)| position(end.0 - 1, epoch)))
        }
        EARLIEST_PENDING_UPLOAD => Ok(partition.tiered_end().map_or(NOTHING, |(end, _)| at(end))),
        MAX_TIMESTAMP => Ok(match partition.find_max_timestamp().await? {
            Some(entry) if !is_empty(&entry) => {
                let first = first_at(&entry.payload, entry.max_timestamp, Offset(0));
                visible(found(&entry, first))
            }
            _ => NOTHING,
        }),
        timestamp => match visible(first_record(partition, timestamp).await?) {
            Found { offset: ..0, .. } => {
                // Others may have acknowledged some, if this broker leads no more.
                partition.linearize().await?;
                first_record(partition, timestamp).await.map(visible)
            }
            found => Ok(found),
        },
    }
}

/// The first record at `timestamp` or later.
async fn first_record(partition: &Partition, timestamp: i64) -> Result<Found, Error> {
    let start = partition.bounds().log_start;
    let mut from = start;
    loop {
        let Some(entry) = partition.find_timestamp(timestamp, from).await? else {
            return Ok(NOTHING);
        };
        let first = first_at(&entry.payload, timestamp, start);
        if first.is_some() || (entry.base_offset >= start && !is_empty(&entry)) {
            return Ok(found(&entry, first));
        }
        // The log begins within the batch, behind the record that it was found for, or cleaning has left none in it.
        from = Offset(partition.gaps(&Gaps::NONE).skip(entry.next_offset().0));
    }
}

fn is_empty(batch: &Entry) -> bool {
    Header::parse_stored(&batch.payload).is_ok_and(|header| header.record_count == 0)
}

/// Where `record` of a batch is. A batch whose records cannot be read yields its first offset: a reader from
/// there misses nothing.
fn found(entry: &Entry, record: Option<RecordAt>) -> Found {
    let whole = RecordAt { offset: entry.base_offset, timestamp: entry.max_timestamp };
    let RecordAt { offset, timestamp } = record.unwrap_or(whole);
    let epoch = i32::try_from(entry.term.0).unwrap_or(i32::MAX);
    Found { offset: offset.0, timestamp, epoch }
}
