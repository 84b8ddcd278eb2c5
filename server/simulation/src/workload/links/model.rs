//! The logs of a link's source, which are also the oracle for its mirrors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use kafka_protocol::records::{
    Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::client::Partition;
use crate::client::records::{Entry, Value};

/// As the destination's own first producers have.
const PRODUCERS: Range<i64> = 0..3;
/// Its open transactions count as committed, with a marker that is still to be written.
pub(super) const SLOW_PRODUCER: i64 = 0;
pub(super) const BROKERS: [i32; 2] = [1, 2];

#[derive(Clone)]
pub(super) struct Batch {
    pub offsets: Range<i64>,
    pub epoch: i32,
    pub bytes: Bytes,
}

#[derive(Clone, Default)]
pub(super) struct Log {
    pub start: i64,
    pub end: i64,
    pub epoch: i32,
    pub batches: Vec<Batch>,
    pub entries: BTreeMap<i64, Entry>,
    /// The offsets of each open transaction's records, by producer.
    pub open: BTreeMap<i64, Vec<i64>>,
    pub aborted: BTreeSet<i64>,
    /// The position of the source's group.
    pub committed: Option<i64>,
}

pub(super) struct Model {
    pub random: StdRng,
    pub logs: BTreeMap<Partition, Log>,
    pub is_down: bool,
    /// The percentage of requests that fail.
    pub failures: u32,
    /// Its fetches get nothing while requests fail, so that the other mirrors get ahead of it.
    pub slow: Option<Partition>,
    /// Numbers the records.
    pub written: u32,
}

impl Log {
    /// An empty log, which may begin far from 0.
    pub(super) fn new(random: &mut StdRng) -> Self {
        let start = [0, 0, 7, 5_000_000_000][random.random_range(0..4)];
        Self { start, end: start, epoch: random.random_range(0..9), ..Self::default() }
    }

    pub(super) fn leader(&self) -> i32 {
        BROKERS[usize::from(self.epoch % 3 == 0)]
    }

    pub(super) fn stable(&self) -> i64 {
        self.open.values().filter_map(|offsets| offsets.first().copied()).min().unwrap_or(self.end)
    }

    /// Where the log ended when the next epoch began. As in Kafka, a gap at the start of that epoch does not move it.
    pub(super) fn epoch_end(&self, epoch: i32) -> i64 {
        let last = self.batches.iter().rfind(|batch| batch.epoch <= epoch);
        last.map_or(self.start, |batch| batch.offsets.end)
    }

    fn append(&mut self, producer: Option<i64>, entries: &[(i64, Entry)]) {
        let (first, end) = (entries[0].0, entries[entries.len() - 1].0 + 1);
        let record = |(offset, entry): &(i64, Entry)| {
            let (key, value) = match entry {
                Entry::Record(value) => (value.key().to_string().into(), value.to_string().into()),
                Entry::Marker { commit, .. } => {
                    (vec![0, 0, 0, u8::from(*commit)].into(), vec![0, 0, 0, 0, 0, 9].into())
                }
            };
            Record {
                transactional: producer.is_some(),
                control: matches!(entry, Entry::Marker { .. }),
                delete_horizon: false,
                partition_leader_epoch: self.epoch,
                producer_id: producer.unwrap_or(-1),
                producer_epoch: if producer.is_some() { 0 } else { -1 },
                timestamp_type: TimestampType::Creation,
                offset: *offset,
                sequence: i32::try_from(offset - self.start).expect("a run is short"),
                timestamp: 1_000_000_000_000,
                key: Some(key),
                value: Some(value),
                headers: Default::default(),
            }
        };
        let (mut bytes, options) =
            (BytesMut::new(), RecordEncodeOptions { version: 2, compression: Compression::None });
        RecordBatchEncoder::encode(
            &mut bytes,
            &Vec::from_iter(entries.iter().map(record)),
            &options,
        )
        .expect("the records are valid");
        self.batches.push(Batch { offsets: first..end, epoch: self.epoch, bytes: bytes.freeze() });
        self.entries.extend(entries.iter().copied());
        self.end = end;
    }

    pub(super) fn end_transaction(&mut self, producer: i64, commit: bool) {
        if let Some(offsets) = self.open.remove(&producer) {
            self.aborted.extend(offsets.into_iter().filter(|_| !commit));
            self.append(Some(producer), &[(self.end, Entry::Marker { producer, commit })]);
        }
    }

    /// As after an unclean election. The log has no transactions.
    pub(super) fn truncate(&mut self, batches: usize) {
        self.batches.truncate(self.batches.len().saturating_sub(batches));
        self.end = self.batches.last().map_or(self.start, |last| last.offsets.end);
        self.entries.split_off(&self.end);
        self.epoch += 1;
    }
}

impl Model {
    /// Appends a marker or a batch, which may have the gaps that compaction leaves.
    pub(super) fn write(&mut self, partition: &Partition, has_transactions: bool) {
        let (log, random) =
            (self.logs.get_mut(partition).expect("the source has the partition"), &mut self.random);
        let producer =
            (has_transactions && random.random_bool(0.5)).then(|| random.random_range(PRODUCERS));
        if let Some(producer) =
            producer.filter(|it| log.open.contains_key(it) && random.random_bool(0.4))
        {
            return log.end_transaction(producer, random.random_bool(0.6));
        }
        let (gaps, mut offset, mut entries) =
            (if random.random_bool(0.3) { 4 } else { 1 }, log.end, Vec::new());
        for _ in 0..random.random_range(1..5) {
            offset += random.random_range(0..gaps);
            self.written += 1;
            entries.push((offset, Entry::Record(Value { writer: 0, number: self.written })));
            offset += 1;
        }
        log.append(producer, &entries);
        if let Some(producer) = producer {
            log.open.entry(producer).or_default().extend(entries.iter().map(|(offset, _)| *offset));
        }
    }
}
