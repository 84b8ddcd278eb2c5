//! Collects the records of a request in one buffer, partitions them, and packs them into record batches.
//!
//! Invariants:
//! - The records of a partition keep the order of the request, within a batch and across batches.
//! - A batch exceeds its size limit only if it has a single record.
//! - Nothing is allocated per record.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use jangbu_wire::batch::{self, HEADER_BYTES, Header};
use jangbu_wire::partitioner::Partitioner;
use jangbu_wire::records::{Head, NO_HEADERS, NewRecord, put_headers};

/// The keys, values and headers of a request, once encoded. Schema defaults can make them larger than its body.
pub const ENCODED_BYTES_MAX: usize = 16 << 20;
/// A schema can make a small record slow to encode.
const ENCODE_TIME_MAX: Duration = Duration::from_secs(30);

/// A key, a value or the encoded headers of a record, as a range of [`Staged`].
pub type Span = Range<usize>;

/// A record whose bytes are in [`Staged`].
#[derive(Debug, Default)]
pub struct Entry {
    /// By default the key decides.
    pub partition: Option<i32>,
    /// Not negative.
    pub timestamp: Option<i64>,
    /// `None` is a null key.
    pub key: Option<Span>,
    /// `None` is a tombstone.
    pub value: Option<Span>,
    /// From [`Staged::headers`].
    pub headers: Option<Span>,
}

/// Encoded records that have no partition yet.
#[derive(Debug)]
pub struct Staged {
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    deadline: Instant,
}

/// How records become batches.
#[derive(Debug, Clone, Copy)]
pub struct Packing {
    /// Of the topic.
    pub partition_count: usize,
    /// For records with neither a partition nor a key.
    pub default_partition: i32,
    /// The size limit of a batch, with its header.
    pub batch_bytes_max: usize,
    /// For records without a timestamp.
    pub now_ms: i64,
}

/// A record batch.
#[derive(Debug)]
pub struct Batch {
    /// Where it is written.
    pub partition: i32,
    /// Its records, as a range of [`Packed::positions`].
    pub records: Range<usize>,
    /// Uncompressed, with its header.
    pub bytes: Bytes,
}

/// The batches of a request, by partition and then in order.
#[derive(Debug)]
pub struct Packed {
    /// Those of one partition are adjacent.
    pub batches: Vec<Batch>,
    /// The position in the request of each record of the batches.
    pub positions: Vec<usize>,
}

impl Staged {
    /// Reserves space for `records` whose fields take `bytes`. The time limit starts now.
    pub fn with_capacity(records: usize, bytes: usize) -> Self {
        let deadline = Instant::now() + ENCODE_TIME_MAX;
        Self { bytes: Vec::with_capacity(bytes), entries: Vec::with_capacity(records), deadline }
    }

    /// Stages the key or value that `write` appends.
    pub fn field<E>(
        &mut self,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<Span, E> {
        let start = self.bytes.len();
        write(&mut self.bytes)?;
        Ok(start..self.bytes.len())
    }

    /// Stages the keys and values of a record's headers.
    pub fn headers<'a>(
        &mut self,
        headers: impl ExactSizeIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Span {
        let start = self.bytes.len();
        put_headers(&mut self.bytes, headers);
        start..self.bytes.len()
    }

    /// Adds a record.
    ///
    /// # Errors
    /// A message, once the records exceed [`ENCODED_BYTES_MAX`] or [`ENCODE_TIME_MAX`].
    pub fn push(&mut self, entry: Entry) -> Result<(), String> {
        if self.bytes.len() > ENCODED_BYTES_MAX {
            return Err(format!("the encoded records exceed {ENCODED_BYTES_MAX} bytes"));
        }
        if Instant::now() >= self.deadline {
            let seconds = ENCODE_TIME_MAX.as_secs();
            return Err(format!("the records take more than {seconds} s to encode; send fewer"));
        }
        self.entries.push(entry);
        Ok(())
    }

    /// The size of everything that is staged.
    pub fn encoded_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// A partition that a record names and a topic of `count` partitions lacks.
    pub fn unknown_partition(&self, count: usize) -> Option<i32> {
        let mut named = self.entries.iter().filter_map(|entry| entry.partition);
        named.find(|index| !usize::try_from(*index).is_ok_and(|index| index < count))
    }

    /// Partitions the records, and packs each partition's into batches.
    pub fn pack(&self, packing: Packing) -> Packed {
        let partition_of = |entry: &Entry| match (entry.partition, self.get(entry.key.as_ref())) {
            (Some(partition), _) => partition,
            (None, Some(key)) => Partitioner::Murmur2.partition(key, packing.partition_count),
            (None, None) => packing.default_partition,
        };
        let partitions: Vec<i32> = self.entries.iter().map(partition_of).collect();
        let mut positions: Vec<usize> = (0..partitions.len()).collect();
        positions.sort_by_key(|position| partitions[*position]);
        let (mut batches, mut start) = (Vec::new(), 0);
        for mut rest in positions.chunk_by(|a, b| partitions[*a] == partitions[*b]) {
            let partition = partitions[rest[0]];
            while !rest.is_empty() {
                let (count, size) = self.fitting(rest, packing);
                let bytes = self.batch(&rest[..count], size, packing.now_ms);
                batches.push(Batch { partition, records: start..start + count, bytes });
                (rest, start) = (&rest[count..], start + count);
            }
        }
        Packed { batches, positions }
    }

    fn get(&self, span: Option<&Span>) -> Option<&[u8]> {
        span.map(|span| &self.bytes[span.clone()])
    }

    /// How many of the records at `positions` fit in one batch, and its size.
    fn fitting(&self, positions: &[usize], packing: Packing) -> (usize, usize) {
        let mut size = HEADER_BYTES;
        for (count, (record, headers)) in self.records(positions, packing.now_ms).enumerate() {
            let grown = size + record.encoded_bytes(headers);
            if count > 0 && grown > packing.batch_bytes_max {
                return (count, size);
            }
            size = grown;
        }
        (positions.len(), size)
    }

    fn base_timestamp(&self, positions: &[usize], now_ms: i64) -> i64 {
        self.entries[positions[0]].timestamp.unwrap_or(now_ms)
    }

    /// Each record with its encoded headers.
    fn records(
        &self,
        positions: &[usize],
        now_ms: i64,
    ) -> impl Iterator<Item = (NewRecord<'_>, &[u8])> {
        let base = self.base_timestamp(positions, now_ms);
        (0..).zip(positions).map(move |(offset_delta, position)| {
            let entry = &self.entries[*position];
            let head =
                Head { timestamp_delta: entry.timestamp.unwrap_or(now_ms) - base, offset_delta };
            let (key, value) = (self.get(entry.key.as_ref()), self.get(entry.value.as_ref()));
            (NewRecord { head, key, value }, self.get(entry.headers.as_ref()).unwrap_or(NO_HEADERS))
        })
    }

    fn batch(&self, positions: &[usize], size: usize, now_ms: i64) -> Bytes {
        let base = self.base_timestamp(positions, now_ms);
        let mut out = Vec::with_capacity(size);
        let count = i32::try_from(positions.len()).unwrap_or(i32::MAX);
        out.extend_from_slice(&Header::new(count, base).encode());
        let mut delta_max = 0;
        for (record, headers) in self.records(positions, now_ms) {
            delta_max = delta_max.max(record.head.timestamp_delta);
            record.put_encoded(&mut out, headers);
        }
        batch::rewrite(&mut out, 0, base + delta_max);
        out.into()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use jangbu_engine::records;
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    type Field = Option<Vec<u8>>;

    fn field() -> impl Strategy<Value = Field> {
        option::of(vec(any::<u8>(), 0..150))
    }

    fn stage(staged: &mut Staged, bytes: Option<&Vec<u8>>) -> Option<Span> {
        let Ok(span) = staged.field(|out| {
            out.extend(bytes.into_iter().flatten());
            Ok::<_, Infallible>(())
        });
        bytes.map(|_| span)
    }

    #[test]
    fn no_record_is_added_after_the_deadline() {
        let mut staged = Staged::with_capacity(0, 0);
        staged.push(Entry::default()).unwrap();
        staged.deadline = Instant::now();
        assert!(staged.push(Entry::default()).unwrap_err().contains("to encode"));
    }

    proptest! {
        #[test]
        fn batches_hold_every_record_once_in_order_and_within_the_limit(
            given in vec((option::of(0..3), option::of(0..=i64::MAX), field(), field(), field()), 1..80),
            batch_bytes_max in 0_usize..2_000,
        ) {
            let mut staged = Staged::with_capacity(0, 0);
            for (partition, timestamp, key, value, header) in &given {
                let (key, value) = (stage(&mut staged, key.as_ref()), stage(&mut staged, value.as_ref()));
                let headers = Some(staged.headers([(&b"h"[..], header.as_deref())].into_iter()));
                staged.push(Entry { partition: *partition, timestamp: *timestamp, key, value, headers }).unwrap();
            }
            let packing = Packing { partition_count: 3, default_partition: 1, batch_bytes_max, now_ms: 7 };
            let Packed { batches, positions } = staged.pack(packing);
            let mut seen = Vec::new();
            for batch in &batches {
                let header = batch::verify(&batch.bytes).unwrap();
                prop_assert!(header.record_count == 1 || batch.bytes.len() <= batch_bytes_max);
                let read: Vec<_> = records::each(&batch.bytes[HEADER_BYTES..], header.record_count).flatten().collect();
                prop_assert_eq!(read.len(), batch.records.len());
                for (record, position) in read.iter().zip(&positions[batch.records.clone()]) {
                    let (partition, timestamp, key, value, header_value) = &given[*position];
                    let hashed = key.as_ref().map(|key| Partitioner::Murmur2.partition(key, 3));
                    prop_assert_eq!(batch.partition, partition.or(hashed).unwrap_or(1));
                    prop_assert_eq!(header.base_timestamp + record.head.timestamp_delta, timestamp.unwrap_or(7));
                    prop_assert!(header.max_timestamp >= timestamp.unwrap_or(7));
                    prop_assert_eq!((record.key, record.value), (key.as_deref(), value.as_deref()));
                    prop_assert_eq!(records::headers(record.headers).unwrap(), [(&b"h"[..], header_value.as_deref())]);
                    seen.push((batch.partition, *position));
                }
            }
            prop_assert_eq!(seen.len(), given.len());
            prop_assert!(seen.is_sorted_by(|a, b| a < b));
        }
    }
}
