//! The record that stands for a dead letter, and batches of them.
//!
//! Invariant: every context header is present and follows the original headers, so the last header of each name is the
//! broker's, whatever the producer sent. `tools/records/src/redrive/letter.rs` relies on that.

use bytes::Bytes;
use jangbu_wire::batch::{self, HEADER_BYTES, Header};
use jangbu_wire::records::{Head, NewRecord, Record, put_headers, zigzag_varint};
use jangbu_wire::varint::put_zigzag;
use uuid::Uuid;

use jangbu_base::protocol::proto::share::{Cause, Key, Range};

/// An offset that needs a letter.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted {
    pub(super) offset: i64,
    delivery_count: u32,
    cause: Cause,
    redrives: u32,
}

impl Wanted {
    pub(super) fn each(range: &Range) -> impl Iterator<Item = Self> + use<> {
        let (Range { delivery_count, redrives, .. }, cause) = (*range, range.archiving());
        (range.first..=range.last).map(move |offset| Self {
            offset,
            delivery_count,
            cause,
            redrives,
        })
    }
}

/// What the letters of one share partition have in common.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) topic: String,
    pub(super) partition: i32,
    topic_id: String,
    group: String,
    copies: bool,
}

#[derive(Debug)]
pub(super) struct Letter {
    /// In the source partition.
    pub(super) offset: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<u8>,
}

impl Origin {
    pub(super) fn new(key: &Key, topic: &str, topic_id: Uuid, copies: bool) -> Self {
        let (topic, topic_id) = (topic.to_owned(), topic_id.to_string());
        Self { topic, partition: key.partition, topic_id, group: key.group.clone(), copies }
    }

    /// The letter for a valid `record`, or for one that is gone.
    pub(super) fn letter(&self, wanted: Wanted, record: Option<Record<'_>>) -> Letter {
        let message = match wanted.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let numbers: [i64; 3] =
            [self.partition.into(), wanted.offset, wanted.delivery_count.into()];
        let [partition, offset, delivery_count] = numbers.map(|number| number.to_string());
        let context: [(&str, &str); 7] = [
            ("__dlq.errors.topic", &self.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", &self.group),
            ("__dlq.errors.delivery.count", &delivery_count),
            ("__dlq.errors.message", message),
            // Not in Kafka. It tells the source from a later topic of the same name.
            ("__dlq.errors.topic.id", &self.topic_id),
        ];
        let mut added = Vec::new();
        // Only as the very last header is it the broker's.
        let redrives = (wanted.redrives > 0).then(|| wanted.redrives.to_string());
        let context =
            context.into_iter().chain(redrives.as_deref().map(|it| ("__dlq.errors.redrives", it)));
        let context: Vec<_> =
            context.map(|(name, text)| (name.as_bytes(), Some(text.as_bytes()))).collect();
        put_headers(&mut added, context.into_iter());
        let copied = record.filter(|_| self.copies);
        Letter {
            offset: wanted.offset,
            key: copied.and_then(|record| record.key).map(<[u8]>::to_vec),
            value: copied.and_then(|record| record.value).map(<[u8]>::to_vec),
            headers: join_headers(record.map_or(&[][..], |record| record.headers), &added),
        }
    }
}

/// Joins encoded headers without decoding them, which could take sixteen times their size.
fn join_headers(first: &[u8], second: &[u8]) -> Vec<u8> {
    let mut joined = Vec::with_capacity(first.len() + second.len());
    let [first, second] = [first, second].map(|it| zigzag_varint(it, 5).unwrap_or_default());
    put_zigzag(&mut joined, first.0 + second.0);
    joined.extend_from_slice(first.1);
    joined.extend_from_slice(second.1);
    joined
}

impl Letter {
    fn record(&self, offset_delta: i64) -> NewRecord<'_> {
        let head = Head { timestamp_delta: 0, offset_delta };
        NewRecord { head, key: self.key.as_deref(), value: self.value.as_deref() }
    }

    /// The most that it takes in a batch.
    pub(super) fn bytes(&self) -> usize {
        self.record(i32::MAX.into()).encoded_bytes(&self.headers)
    }
}

/// Divides `letters` into batches. Only a batch of one letter exceeds `bytes_max`.
pub(super) fn divide(mut letters: &[Letter], bytes_max: usize) -> Vec<&[Letter]> {
    let mut batches = Vec::new();
    while !letters.is_empty() {
        let mut bytes = HEADER_BYTES;
        let fitting = letters.iter().take_while(|letter| {
            bytes += letter.bytes();
            bytes <= bytes_max
        });
        let (batch, rest) = letters.split_at(fitting.count().max(1));
        batches.push(batch);
        letters = rest;
    }
    batches
}

pub(super) fn encode(letters: &[Letter], now_ms: i64) -> Bytes {
    let count = i32::try_from(letters.len()).unwrap_or(i32::MAX);
    let mut out = Header::new(count, now_ms).encode().to_vec();
    out.reserve_exact(letters.iter().map(Letter::bytes).sum());
    for (offset_delta, letter) in (0..).zip(letters) {
        letter.record(offset_delta).put_encoded(&mut out, &letter.headers);
    }
    batch::rewrite(&mut out, 0, now_ms);
    out.into()
}
