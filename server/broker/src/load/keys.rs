//! Finds the most frequent keys in a part of a partition's log, by reading it at evenly spaced offsets.
//!
//! Invariant: a sample ends after [`READS`] reads, [`RECORDS_MAX`] records, [`BYTES_MAX`] bytes of them or [`TIME_MAX`],
//! and holds one read at a time.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jangbu_base::platform::spawn_blocking;
use jangbu_diagnostics::load::{KeyLoad, KeySample};
use jangbu_engine::{Entry, Offset};
use jangbu_replication::partition::Partition;
use jangbu_wire::batch::{HEADER_BYTES, Header};
use jangbu_wire::records::{self, Record};
use tokio::time::{Instant, timeout_at};

use crate::Broker;

const READS: i64 = 128;
const READ_BYTES: usize = 64 << 10;
const RECORDS_MAX: u64 = 100_000;
const BYTES_MAX: u64 = 128 << 20;
const TIME_MAX: Duration = Duration::from_secs(3);
/// The offsets that are sampled in a partition that got no records.
const NEWEST: i64 = 10_000;
const KEY_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
struct Counts {
    hasher: RandomState,
    /// By the hash of the whole key.
    keys: HashMap<u64, KeyLoad>,
    records: u64,
    bytes: u64,
}

/// The `limit` most frequent keys from `start` on, or among the newest records if there are none.
///
/// # Errors
/// Why nothing could be read.
pub(super) async fn sample(
    broker: &Broker,
    replica: &Partition,
    start: Offset,
    limit: usize,
) -> Result<KeySample, String> {
    let (end, gaps) = (replica.bounds().high_watermark.0, broker.gaps_of(replica.id()));
    let start = if start.0 < end { start.0 } else { end - NEWEST };
    let start = gaps.skip(start.max(replica.local_start().0)).min(end);
    let (deadline, mut counts, mut next) = (Instant::now() + TIME_MAX, Counts::default(), start);
    for read in 0..READS {
        next = gaps.skip(next.max(start + (end - start) / READS * read));
        if next >= end || counts.records >= RECORDS_MAX || counts.bytes >= BYTES_MAX {
            break;
        }
        let batches = match timeout_at(deadline, replica.read(Offset(next), READ_BYTES)).await {
            Ok(Ok(batches)) => batches,
            _ if counts.records > 0 => break,
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => return Err("the log could not be read in time".to_owned()),
        };
        let offsets = next..end;
        next = batches.last().map_or(end, |last| last.next_offset().0);
        let _turn = broker.recoding.acquire().await;
        let counting = spawn_blocking(move || {
            // An even share of the records, so that the last offsets count as much as the first.
            let share = counts.records + RECORDS_MAX / READS.unsigned_abs();
            let read_to = counts.add(&batches, &offsets, share);
            (counts, read_to)
        });
        let read_to;
        (counts, read_to) = counting.await.map_err(|error| error.to_string())?;
        next = read_to.unwrap_or(next);
    }
    let mut keys = Vec::from_iter(counts.keys.into_values());
    keys.sort_by(|a, b| (Reverse(a.records), &a.key).cmp(&(Reverse(b.records), &b.key)));
    keys.truncate(limit);
    Ok(KeySample { start_offset: start, end_offset: end, records: counts.records, keys })
}

impl Counts {
    /// Counts the records at `offsets` until there are `records_max` in all, and then returns the next offset.
    fn add(&mut self, batches: &[Entry], offsets: &Range<i64>, records_max: u64) -> Option<i64> {
        for batch in batches {
            let header = Header::parse_stored(&batch.payload).ok().filter(|it| !it.is_control());
            let Some((header, body)) = header.zip(batch.payload.get(HEADER_BYTES..)) else {
                continue;
            };
            let Ok(body) = records::codec::decompress(header.codec(), body) else { continue };
            self.bytes += body.len() as u64;
            for record in records::each(&body, header.record_count).flatten() {
                let offset = batch.base_offset.0.saturating_add(record.head.offset_delta);
                if self.records >= records_max || self.bytes > BYTES_MAX {
                    return Some(offset.max(offsets.start));
                }
                if offsets.contains(&offset) {
                    self.count(&record);
                }
            }
        }
        None
    }

    fn count(&mut self, record: &Record<'_>) {
        let key = self.keys.entry(self.hasher.hash_one(record.key)).or_insert_with(|| {
            let (key, base64) = record.key.map(shown).unzip();
            KeyLoad { key, base64: base64 == Some(true), records: 0, bytes: 0 }
        });
        key.records += 1;
        key.bytes += record.bytes.len() as u64;
        self.records += 1;
    }
}

/// The start of a key as text, and whether that is base64.
fn shown(key: &[u8]) -> (String, bool) {
    match str::from_utf8(key) {
        Ok(text) => (text[..text.floor_char_boundary(KEY_BYTES_MAX)].to_owned(), false),
        Err(_) => (STANDARD.encode(&key[..key.len().min(KEY_BYTES_MAX)]), true),
    }
}
