//! Produce and Fetch, for records whose value identifies them.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::LazyLock;

use bytes::BytesMut;
use jangbu_wire::batch::Header;
use jangbu_wire::gaps::{Gaps, LIST_OFFSETS_TAG};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest, ProduceResponse};
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{Client, Error, Partition, text};

/// The number of distinct record keys.
pub(crate) const KEYS: u32 = 3;
/// The writers from this one up to [`LARGE_WRITERS`] update and delete ever new keys, beyond [`KEYS`].
pub(crate) const TABLE_WRITERS: u32 = 1 << 19;
/// The values of writers from this one on are large and incompressible.
pub(crate) const LARGE_WRITERS: u32 = 1 << 20;
/// A large value starts and ends with this and its id, by which it is found in files even if it spans two WAL blocks.
pub(crate) const LARGE_MARK: &[u8; 8] = b"~intact~";
/// Such a batch goes to a payload file. One of a quarter the size does so only together with others.
const LARGE_BYTES: usize = 33_000;
const PRODUCE_TIMEOUT_MS: i32 = 4000;
const FETCH_WAIT_MS: i32 = 2000;

/// A record's value. The records of one writer must be stored in the order of their numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Value {
    pub writer: u32,
    pub number: u32,
}

impl Value {
    pub(crate) fn key(self) -> u32 {
        if !self.is_row() {
            return (self.writer + self.number) % KEYS;
        }
        // Some records return to a key that has long been compacted.
        let number = if self.number.is_multiple_of(5) { self.number / 2 } else { self.number };
        KEYS + number / 8 * 2 + number % 2
    }

    fn is_row(self) -> bool {
        (TABLE_WRITERS..LARGE_WRITERS).contains(&self.writer)
    }

    /// A tombstone carries its value in a header.
    pub(crate) fn is_tombstone(self) -> bool {
        self.is_row() && self.number.is_multiple_of(3)
    }

    pub(crate) fn from_id([a, b, c, d, number @ ..]: [u8; 8]) -> Self {
        Self { writer: u32::from_be_bytes([a, b, c, d]), number: u32::from_be_bytes(number) }
    }

    fn to_bytes(self) -> Vec<u8> {
        static PADDING: LazyLock<[u8; LARGE_BYTES]> =
            LazyLock::new(|| StdRng::seed_from_u64(0).random());
        if self.writer < LARGE_WRITERS {
            return self.to_string().into_bytes();
        }
        let label =
            [&LARGE_MARK[..], &self.writer.to_be_bytes(), &self.number.to_be_bytes()].concat();
        let bytes = if self.number.is_multiple_of(11) { LARGE_BYTES } else { LARGE_BYTES / 4 };
        [&label, &PADDING[..bytes], &label].concat()
    }

    pub(crate) fn parse(bytes: &[u8]) -> Self {
        if let Some(id) = bytes.strip_prefix(LARGE_MARK).and_then(<[u8]>::first_chunk) {
            let value = Self::from_id(*id);
            assert!(bytes == value.to_bytes(), "brokers return values as they were written");
            return value;
        }
        let parsed = String::from_utf8_lossy(bytes).split_once(':').and_then(|(writer, number)| {
            Some(Self { writer: writer.parse().ok()?, number: number.parse().ok()? })
        });
        parsed.expect("brokers return values as they were written")
    }
}

impl fmt::Display for Value {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.writer, self.number)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Producer {
    pub id: i64,
    pub epoch: i16,
    pub transactional: bool,
}

impl Producer {
    /// A producer without idempotence.
    pub(crate) const NONE: Self = Self { id: -1, epoch: -1, transactional: false };

    /// A request with one batch that starts at `sequence`.
    pub(crate) fn request(
        self,
        partition: &Partition,
        sequence: i32,
        values: &[Value],
    ) -> ProduceRequest {
        let now = std::time::UNIX_EPOCH.elapsed().expect("the clock is past 1970");
        let record = |(value, delta): (&Value, i32)| Record {
            transactional: self.transactional,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id: self.id,
            producer_epoch: self.epoch,
            timestamp_type: TimestampType::Creation,
            offset: delta.into(),
            sequence: sequence + delta,
            timestamp: i64::try_from(now.as_millis()).unwrap_or(i64::MAX),
            key: Some(value.key().to_string().into()),
            value: (!value.is_tombstone()).then(|| value.to_bytes().into()),
            headers: value
                .is_tombstone()
                .then(|| (text("value"), Some(value.to_bytes().into())))
                .into_iter()
                .collect(),
        };
        let records: Vec<_> = values.iter().zip(0..).map(record).collect();
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        let mut batch = BytesMut::new();
        RecordBatchEncoder::encode(&mut batch, &records, &options).expect("the records are valid");
        let data = PartitionProduceData::default()
            .with_index(partition.index)
            .with_records(Some(batch.freeze()));
        let topic = TopicProduceData::default()
            .with_name(text(&partition.topic))
            .with_partition_data(vec![data]);
        ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(PRODUCE_TIMEOUT_MS)
            .with_topic_data(vec![topic])
    }
}

pub(crate) fn base_offset(response: &ProduceResponse) -> i64 {
    response.responses[0].partition_responses[0].base_offset
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    Uncommitted,
    Committed,
}

/// What an offset holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    Record(Value),
    Marker { producer: i64, commit: bool },
}

pub(crate) struct Fetched {
    pub offset: i64,
    /// The leader epoch of its batch.
    pub epoch: i32,
    pub entry: Entry,
    /// The response lists the record's transaction as aborted, so a consumer would skip it.
    pub aborted: bool,
}

/// A special timestamp of ListOffsets.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Bound {
    End = -1,
    Start = -2,
    LocalStart = -4,
}

impl Client {
    pub(crate) async fn bound(
        &mut self,
        partition: &Partition,
        bound: Bound,
    ) -> Result<i64, Error> {
        Ok(self.list_offset(partition, bound).await?.offset)
    }

    /// The high watermark, and the gaps below it.
    pub(crate) async fn end_and_gaps(
        &mut self,
        partition: &Partition,
    ) -> Result<(i64, Gaps), Error> {
        let end = self.list_offset(partition, Bound::End).await?;
        let gaps = end.unknown_tagged_fields.get(&LIST_OFFSETS_TAG);
        Ok((end.offset, gaps.map(|bytes| Gaps::decode(bytes)).unwrap_or_default()))
    }

    async fn list_offset(
        &mut self,
        partition: &Partition,
        bound: Bound,
    ) -> Result<ListOffsetsPartitionResponse, Error> {
        let wanted = ListOffsetsPartition::default()
            .with_partition_index(partition.index)
            .with_timestamp(bound as i64);
        let topic = ListOffsetsTopic::default()
            .with_name(text(&partition.topic))
            .with_partitions(vec![wanted]);
        let request =
            ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        Ok(self.call(&partition.leader(), &request).await?.topics.remove(0).partitions.remove(0))
    }

    /// The entries from `offset` on, including markers and aborted records.
    pub(crate) async fn fetch(
        &mut self,
        partition: &Partition,
        mut offset: i64,
        isolation: Isolation,
    ) -> Result<Vec<Fetched>, Error> {
        self.poll(partition, &mut offset, isolation).await
    }

    /// As [`Client::fetch`], and moves `position` past the last batch as a consumer does, even if that batch is empty.
    pub(crate) async fn poll(
        &mut self,
        partition: &Partition,
        position: &mut i64,
        isolation: Isolation,
    ) -> Result<Vec<Fetched>, Error> {
        let (route, offset) = (partition.leader(), *position);
        let wanted = FetchPartition::default()
            .with_partition(partition.index)
            .with_current_leader_epoch(self.leader_epoch(&route).await?)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1 << 16);
        let topic =
            FetchTopic::default().with_topic(text(&partition.topic)).with_partitions(vec![wanted]);
        let request = FetchRequest::default()
            .with_max_wait_ms(FETCH_WAIT_MS)
            .with_min_bytes(1)
            .with_isolation_level((isolation == Isolation::Committed).into())
            .with_topics(vec![topic]);
        let mut response = self.call(&route, &request).await?;
        let data = response.responses.remove(0).partitions.remove(0);
        let mut batches = data.records.as_deref().unwrap_or_default();
        while let Some(header) = Header::parse_fetched(batches).expect("brokers send valid batches")
        {
            *position = offset.max(header.last_offset().0 + 1);
            batches = &batches[header.batch_bytes..];
        }
        let mut entries = entries(data);
        entries.retain(|entry| entry.offset >= offset);
        Ok(entries)
    }
}

fn entries(data: PartitionData) -> Vec<Fetched> {
    let batches = RecordBatchDecoder::decode_all(&mut data.records.unwrap_or_default())
        .expect("brokers send valid batches");
    let mut upcoming = data.aborted_transactions.unwrap_or_default();
    let mut aborting = BTreeSet::new();
    let entry = |record: Record| {
        let begun = upcoming.extract_if(.., |aborted| aborted.first_offset <= record.offset);
        aborting.extend(begun.map(|aborted| aborted.producer_id.0));
        let producer = record.producer_id;
        let entry = if record.control {
            let commit = record.key.is_some_and(|key| key.ends_with(&[1]));
            if !commit {
                aborting.remove(&producer);
            }
            Entry::Marker { producer, commit }
        } else {
            let value = record.value.or_else(|| record.headers.into_values().next().flatten());
            Entry::Record(Value::parse(&value.unwrap_or_default()))
        };
        Fetched {
            offset: record.offset,
            epoch: record.partition_leader_epoch,
            entry,
            aborted: aborting.contains(&producer),
        }
    };
    batches.into_iter().flat_map(|batch| batch.records).map(entry).collect()
}
