//! One step of a read, on a worker thread: decompresses a chunk, drops what is invisible, filters and renders.
//!
//! Invariants:
//! - Every record before the position that a step returns has been handled, and none after it.
//! - A step handles at least one record, unless the sink refuses it or its schema must be fetched first.
//! - A batch that cannot be read is skipped and reported, so that it does not block what follows.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use jangbu_engine::batch::{HEADER_BYTES, Header};
use jangbu_engine::records::{self, Record, codec};
use jangbu_engine::{Aborted, Entry, KeyRecord};
use jangbu_schemas::key_forms::Form;
use serde::{Deserialize, Serialize};

use super::chunk::{Chunk, Content};
use super::cursor::{Direction, Times};
use super::filter::Matcher;
use super::params::LIMIT_MAX;
use super::payload::{Decoder, RawRecord, Rendering, connect};

/// How long a step keeps its thread.
const SLICE: Duration = Duration::from_millis(50);
/// What a compressed batch may decompress to.
const BATCH_BYTES_MAX: u64 = 64 << 20;
/// The JSON of one record. A larger one has its payloads cut to [`CUT_BYTES`].
const RECORD_BYTES_MAX: usize = 24 << 20;
const CUT_BYTES: usize = 64 << 10;
const HEADERS_MAX: i64 = 10_000;
pub(super) const WARNINGS_MAX: usize = 16;

/// A record as one line of JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rendered {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) json: Bytes,
}

/// Collects the selected records.
pub(super) trait Sink: Default + Send + 'static {
    /// Whether it takes this record. If not, reading stops before it.
    fn admits(&mut self, partition: i32, offset: i64, timestamp: i64) -> bool;
    fn push(&mut self, record: Rendered);
}

/// What a read has come across.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Tally {
    /// Of the examined records, after decompression.
    pub(super) bytes: u64,
    /// Of the batches as a consumer would have fetched them.
    pub(super) fetched_bytes: usize,
    pub(super) errors: u64,
    pub(super) first_error: Option<String>,
    pub(super) warnings: Vec<String>,
    pub(super) used_index: bool,
    pub(super) used_log: bool,
    /// The filter's fields that every record has lacked; `None` before the first record.
    #[serde(default = "none_missing")]
    pub(super) missing_fields: Option<Vec<String>>,
}

/// A leader of release 0.5.0 does not say, so its records may have any field.
fn none_missing() -> Option<Vec<String>> {
    Some(Vec::new())
}

/// Combines what two sets of records lack.
pub(super) fn keep_common(missing: &mut Option<Vec<String>>, other: Option<Vec<String>>) {
    match (missing.as_mut(), other) {
        (Some(missing), Some(other)) => missing.retain(|field| other.contains(field)),
        (Some(_), None) => {}
        (None, other) => *missing = other,
    }
}

impl Tally {
    pub(super) fn warn(&mut self, warning: String) {
        if self.warnings.len() < WARNINGS_MAX && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    fn count_error(&mut self, partition: i32, offset: i64, reason: &str) {
        self.errors += 1;
        self.first_error
            .get_or_insert_with(|| format!("partition {partition}, offset {offset}: {reason}"));
    }
}

/// Why a step ends before the end of its chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Refused,
    NeedsSchemas,
    Paused,
}

/// The position at which to continue, and the reason.
type Flow = ControlFlow<(i64, Stop)>;

pub(super) struct Step<S> {
    pub(super) partition: i32,
    pub(super) direction: Direction,
    /// Empty if every key is selected.
    pub(super) keys: Arc<[Form]>,
    pub(super) times: Times,
    pub(super) matcher: Option<Matcher>,
    pub(super) filter_needs_schemas: bool,
    pub(super) rendering: Rendering,
    /// The offset for which schemas have just been fetched. It is not waited for again.
    pub(super) resolved: Option<i64>,
    /// Set by the first record.
    pub(super) deadline: Option<Instant>,
    pub(super) decoder: Decoder,
    pub(super) tally: Tally,
    pub(super) sink: S,
}

impl<S: Sink> Step<S> {
    /// Returns the position at which to continue.
    pub(super) fn run(&mut self, chunk: &Chunk) -> (i64, Option<Stop>) {
        let range = &chunk.range;
        let flow = match (&chunk.content, self.direction) {
            (Content::Batches(batches, aborted), Direction::Forward) => {
                batches.iter().try_for_each(|batch| self.batch(batch, aborted, range))
            }
            (Content::Batches(batches, aborted), Direction::Backward) => {
                batches.iter().rev().try_for_each(|batch| self.batch(batch, aborted, range))
            }
            (Content::Indexed(found), Direction::Forward) => {
                found.iter().rev().try_for_each(|record| self.indexed(record, range))
            }
            (Content::Indexed(found), Direction::Backward) => {
                found.iter().try_for_each(|record| self.indexed(record, range))
            }
        };
        let missing = self.matcher.as_ref().and_then(Matcher::missing_fields);
        keep_common(&mut self.tally.missing_fields, missing);
        match flow {
            Flow::Break((position, stop)) => (position.clamp(range.start, range.end), Some(stop)),
            Flow::Continue(()) => (self.after(range), None),
        }
    }

    /// The position once `offsets` are handled.
    fn after(&self, offsets: &Range<i64>) -> i64 {
        if self.direction == Direction::Forward { offsets.end } else { offsets.start }
    }

    fn stop_before(&self, offset: i64, stop: Stop) -> Flow {
        Flow::Break((offset + i64::from(self.direction == Direction::Backward), stop))
    }

    fn pause_if_due(&mut self, handled: &Range<i64>) -> Flow {
        let now = Instant::now();
        if now < *self.deadline.get_or_insert(now + SLICE) {
            return Flow::Continue(());
        }
        Flow::Break((self.after(handled), Stop::Paused))
    }

    fn batch(&mut self, batch: &Entry, aborted: &[Aborted], range: &Range<i64>) -> Flow {
        let offsets = batch.base_offset.0..batch.next_offset().0;
        if offsets.end <= range.start || offsets.start >= range.end {
            return Flow::Continue(());
        }
        self.tally.fetched_bytes += batch.payload.len();
        match unpack(&batch.payload, aborted) {
            Ok(Some((header, body))) => self.records(&header, &body, range)?,
            Ok(None) => self.tally.bytes += batch.payload.len() as u64,
            Err(reason) => {
                self.tally.bytes += batch.payload.len() as u64;
                self.skip(offsets.start, &reason);
            }
        }
        self.pause_if_due(&offsets)
    }

    fn skip(&mut self, offset: i64, reason: &str) {
        let partition = self.partition;
        self.tally.count_error(partition, offset, reason);
        let warning = format!("skipped the batch at offset {offset} of partition {partition}");
        self.tally.warn(format!("{warning}: {reason}"));
    }

    fn records(&mut self, header: &Header, body: &[u8], range: &Range<i64>) -> Flow {
        // More than any page takes.
        let mut newest = VecDeque::new();
        for record in records::each(body, header.record_count) {
            let Some(record) = record else {
                self.skip(header.base_offset.0, "its records are malformed");
                break;
            };
            if !range.contains(&offset_of(header, &record)) {
                continue;
            }
            if self.direction == Direction::Forward {
                self.stored(header, &record)?;
                continue;
            }
            if newest.len() > LIMIT_MAX {
                newest.pop_front();
            }
            newest.push_back(record);
        }
        newest.iter().rev().try_for_each(|record| self.stored(header, record))?;
        match newest.front().filter(|_| newest.len() > LIMIT_MAX) {
            Some(oldest) => Flow::Break((offset_of(header, oldest), Stop::Paused)),
            None => Flow::Continue(()),
        }
    }

    fn stored(&mut self, header: &Header, record: &Record<'_>) -> Flow {
        let (partition, offset) = (self.partition, offset_of(header, record));
        if self.keys.is_empty() || self.forms_of(record.key).next().is_some() {
            let count = records::zigzag_varint(record.headers, 5).map_or(0, |(count, _)| count);
            let headers = if count > HEADERS_MAX {
                self.tally.warn(format!(
                    "left out the {count} headers at offset {offset} of partition {partition}"
                ));
                Vec::new()
            } else {
                records::headers(record.headers).unwrap_or_default()
            };
            let timestamp = match header.is_log_append_time() {
                true => header.max_timestamp,
                false => header.base_timestamp.saturating_add(record.head.timestamp_delta),
            };
            let (key, value) = (record.key, record.value);
            self.visit(&RawRecord { partition, offset, timestamp, key, value, headers: &headers })?;
        }
        self.tally.bytes += record.bytes.len() as u64;
        self.pause_if_due(&(offset..offset + 1))
    }

    fn indexed(&mut self, record: &KeyRecord, range: &Range<i64>) -> Flow {
        let offset = record.offset.0;
        if !range.contains(&offset) {
            return Flow::Continue(());
        }
        let headers: Vec<_> =
            record.headers.iter().map(|(name, value)| (&name[..], value.as_deref())).collect();
        self.visit(&RawRecord {
            partition: self.partition,
            offset,
            timestamp: record.timestamp,
            key: Some(&record.key[..]),
            value: record.value.as_deref(),
            headers: &headers,
        })?;
        let bytes = record.key.len() + record.value.as_ref().map_or(0, Bytes::len);
        self.tally.bytes += bytes as u64;
        self.tally.fetched_bytes += bytes;
        self.pause_if_due(&(offset..offset + 1))
    }

    /// The wanted forms that `key` has. A Kafka Connect envelope also has those of its payload, which is what the console shows.
    fn forms_of<'a>(&'a self, key: Option<&'a [u8]>) -> impl Iterator<Item = &'a Form> {
        let wants_json = self.keys.iter().any(|form| form.is_json);
        let text = key.filter(|_| wants_json).and_then(|key| str::from_utf8(key).ok());
        let payload = text.and_then(connect::payload).map(str::as_bytes);
        self.keys
            .iter()
            .filter(move |form| key.into_iter().chain(payload).any(|it| form.matches(it)))
    }

    fn visit(&mut self, record: &RawRecord<'_>) -> Flow {
        let RawRecord { partition, offset, timestamp, .. } = *record;
        let has_headers = |form: &Form| form.accepts(record.headers.iter().map(|it| it.0));
        let has_key = self.keys.is_empty() || self.forms_of(record.key).any(has_headers);
        if !has_key || !self.times.contains(timestamp) {
            return Flow::Continue(());
        }
        if self.filter_needs_schemas {
            self.require_schemas(record)?;
        }
        match self.matcher.as_mut().map(|matcher| matcher.matches(record, &self.decoder)) {
            None | Some(Ok(true)) => {}
            Some(Ok(false)) => return Flow::Continue(()),
            Some(Err(reason)) => {
                self.tally.count_error(partition, offset, &reason);
                return Flow::Continue(());
            }
        }
        if !self.sink.admits(partition, offset, timestamp) {
            return self.stop_before(offset, Stop::Refused);
        }
        self.require_schemas(record)?;
        let json = self.render(record).into();
        self.sink.push(Rendered { partition, offset, timestamp, json });
        Flow::Continue(())
    }

    fn require_schemas(&mut self, record: &RawRecord<'_>) -> Flow {
        if self.decoder.note(record) && self.resolved != Some(record.offset) {
            return self.stop_before(record.offset, Stop::NeedsSchemas);
        }
        Flow::Continue(())
    }

    fn render(&mut self, record: &RawRecord<'_>) -> Vec<u8> {
        let json = |record: &RawRecord<'_>, rendering| {
            serde_json::to_vec(&self.decoder.view(record, rendering)).expect("a view is plain data")
        };
        let size = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers: usize = record.headers.iter().map(|h| h.0.len() + size(h.1)).sum();
        if size(record.key) + size(record.value) + headers <= RECORD_BYTES_MAX {
            let whole = json(record, self.rendering);
            if whole.len() <= RECORD_BYTES_MAX {
                return whole;
            }
        }
        let headers = if headers <= CUT_BYTES { record.headers } else { &[][..] };
        let truncate = Some(self.rendering.truncate.unwrap_or(CUT_BYTES).min(CUT_BYTES));
        let cut = json(&RawRecord { headers, ..*record }, Rendering { raw: false, truncate });
        self.tally.warn(format!(
            "the record at offset {} of partition {} is too large for HTTP and was cut",
            record.offset, record.partition
        ));
        cut
    }
}

fn offset_of(header: &Header, record: &Record<'_>) -> i64 {
    header.base_offset.0.saturating_add(record.head.offset_delta)
}

/// The header of a batch and its decompressed records.
type Unpacked<'a> = (Header, Cow<'a, [u8]>);

/// `None` for a marker and for a batch of an aborted transaction.
pub(super) fn unpack<'a>(
    batch: &'a [u8],
    aborted: &[Aborted],
) -> Result<Option<Unpacked<'a>>, String> {
    let header = Header::parse_stored(batch).map_err(|error| error.to_string())?;
    let is_hidden = header.is_control() || (header.is_transactional() && is_in(aborted, &header));
    if is_hidden || header.record_count == 0 {
        return Ok(None);
    }
    let bytes_max = if header.codec() == 0 { u64::MAX } else { BATCH_BYTES_MAX };
    let body = batch.get(HEADER_BYTES..).unwrap_or_default();
    match codec::decompress_within(header.codec(), body, bytes_max) {
        Ok(body) => Ok(Some((header, body))),
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {
            Err(format!("it decompresses to more than {} MiB", BATCH_BYTES_MAX >> 20))
        }
        Err(error) => Err(format!("it cannot be decompressed: {error}")),
    }
}

fn is_in(aborted: &[Aborted], header: &Header) -> bool {
    let place = (header.producer_id, header.base_offset);
    let begun = aborted.partition_point(|txn| (txn.producer_id, txn.first) <= place);
    aborted[..begun].last().is_some_and(|txn| txn.producer_id == place.0 && place.1 < txn.marker)
}
