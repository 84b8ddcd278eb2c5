//! Refuses a Produce request above `request_bytes_max` with an error code. After a closed connection, clients would send it again.
//!
//! The request is read to its end, and its records are dropped as they arrive. The rest names the partitions for the response.
//!
//! Invariants:
//! - Nothing of the request is stored, and at most [`KEPT_BYTES_MAX`] and one piece of it are in memory.
//! - Any other frame of an invalid length ends the connection.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::time::timeout;

use super::input::Arrival;
use super::metered::Metered;
use super::pending::Ticket;
use super::{Connection, Error, PRODUCE, unless_revoked};
use crate::handlers::produce::VERSION_TOPIC_IDS;
use jangbu_base::protocol::frame::{self, FrameReader};
use jangbu_base::security::stream::ReadHalf;
use jangbu_produce::order::{ProduceOrder, Target};
use jangbu_wire::varint::unsigned_varint;

/// The size of a request without its records: enough for thousands of partitions.
const KEPT_BYTES_MAX: usize = 64 << 10;
/// Records are dropped in pieces of this size.
const PIECE_BYTES: usize = 64 << 10;
/// A length that no API key follows within this time is not that of a request.
const KEY_TIMEOUT: Duration = Duration::from_secs(1);
/// The first version with compact lengths and tagged fields.
const VERSION_FLEXIBLE: i16 = 9;

impl Connection {
    /// Queues the response if `error` is about the length of a Produce request that expects one, and otherwise returns `error`.
    pub(super) async fn refuse_oversized(&mut self, error: frame::Error) -> Result<(), Error> {
        let bytes = match &error {
            frame::Error::Length { length, max } => {
                usize::try_from(*length).ok().filter(|bytes| bytes > max)
            }
            frame::Error::Truncated | frame::Error::Io(_) => None,
        };
        let Some(bytes) = bytes else { return Err(error.into()) };
        if self.last == Some(PRODUCE) && !self.responses.is_empty() {
            self.order.set_pipelined();
        }
        let broker = Arc::clone(&self.broker);
        let skimmed = {
            let skimmer = Skimmer {
                frames: &mut self.frames,
                arrival: Arrival::begin(&broker, bytes),
                left: bytes,
                is_flexible: false,
                kept: BytesMut::new(),
            };
            let skimming = pin!(skimmer.request());
            unless_revoked(&self.ending, self.responses.beside(&broker, skimming)).await
        };
        let Some((kept, batches)) = skimmed.transpose()?.flatten() else {
            return Err(error.into());
        };
        self.responses.complete(&broker).await?;
        let (call, begun) = (self.parse(kept)?, Instant::now());
        if self.session.as_ref().is_some_and(|session| session.intercepts(PRODUCE, begun)) {
            return Err(Error::Expired);
        }
        let request: ProduceRequest = call.decode()?;
        if request.acks == 0 {
            return Err(error.into());
        }
        let sizes = Sizes { bytes, bytes_max: broker.config.request_bytes_max, batches };
        let response = call.respond(&sizes.refuse(request, &self.order))?;
        let metered = Metered::new(&broker, &call);
        let ticket = Ticket { key: PRODUCE, begun, metered, spent: Duration::ZERO, permit: None };
        self.last = Some(PRODUCE);
        self.responses.push(ticket.complete(&broker, Some(response)));
        Ok(())
    }
}

/// The sizes of a request that is too large.
struct Sizes {
    bytes: usize,
    bytes_max: usize,
    /// In the order of the request.
    batches: Vec<usize>,
}

impl Sizes {
    /// If the request fits without the batches that exceed the limit by themselves, the others get an error that clients retry.
    fn refuse(&self, request: ProduceRequest, order: &ProduceOrder) -> ProduceResponse {
        let (bytes, bytes_max) = (self.bytes, self.bytes_max);
        let excess: usize = self.batches.iter().filter(|batch| **batch > bytes_max).sum();
        let rest_fits = bytes - excess <= bytes_max;
        let message = StrBytes::from_string(format!(
            "the request is {bytes} bytes, which exceeds the broker's request_bytes_max of {bytes_max}"
        ));
        let (mut batches, mut topics) = (self.batches.iter(), Vec::new());
        for topic in request.topic_data {
            let mut partitions = Vec::new();
            for (partition, batch) in topic.partition_data.iter().zip(&mut batches) {
                let code = if rest_fits && *batch <= bytes_max {
                    order.fence(Target::new(topic.name.as_str(), topic.topic_id, partition.index));
                    // Of the retriable codes, this one tells that nothing was appended.
                    ResponseError::NotEnoughReplicas
                } else {
                    ResponseError::MessageTooLarge
                };
                let refused = PartitionProduceResponse::default()
                    .with_index(partition.index)
                    .with_base_offset(-1)
                    .with_error_code(code.code())
                    .with_error_message(Some(message.clone()));
                partitions.push(refused);
            }
            let named =
                TopicProduceResponse::default().with_name(topic.name).with_topic_id(topic.topic_id);
            topics.push(named.with_partition_responses(partitions));
        }
        ProduceResponse::default().with_responses(topics)
    }
}

/// Reads a Produce request field by field. Each method returns `None` if it is malformed, late or cut off.
struct Skimmer<'a> {
    frames: &'a mut FrameReader<ReadHalf>,
    arrival: Arrival,
    /// Bytes of the frame that have not been taken.
    left: usize,
    is_flexible: bool,
    kept: BytesMut,
}

impl Skimmer<'_> {
    /// The frame with null in place of each batch, and the sizes of the batches.
    async fn request(mut self) -> Option<(Bytes, Vec<usize>)> {
        let mut head = timeout(KEY_TIMEOUT, self.keep(4)).await.ok()??;
        let (key, version) = (head.get_i16(), head.get_i16());
        if key != ApiKey::Produce as i16 || !(3..=VERSION_TOPIC_IDS).contains(&version) {
            return None;
        }
        // The correlation id and the client id, whose length is never compact.
        self.keep(4).await?;
        self.string().await?;
        self.is_flexible = version >= VERSION_FLEXIBLE;
        self.tags().await?;
        // The transactional id, acks and the timeout.
        self.string().await?;
        self.keep(6).await?;
        let mut batches = Vec::new();
        for _ in 0..self.length(4).await? {
            if version >= VERSION_TOPIC_IDS {
                self.keep(16).await?;
            } else {
                self.string().await?;
            }
            for _ in 0..self.length(4).await? {
                self.keep(4).await?;
                batches.push(self.drop_records().await?);
                self.tags().await?;
            }
            self.tags().await?;
        }
        self.tags().await?;
        (self.left == 0).then_some((self.kept.freeze(), batches))
    }

    async fn drop_records(&mut self) -> Option<usize> {
        let start = self.kept.len();
        let bytes = self.length(4).await?;
        self.kept.truncate(start);
        if self.is_flexible {
            self.kept.put_u8(0);
        } else {
            self.kept.put_i32(-1);
        }
        let end = self.left.checked_sub(bytes)?;
        while self.left > end {
            let piece = (self.left - end).min(PIECE_BYTES);
            self.take(piece).await?;
        }
        Some(bytes)
    }

    async fn string(&mut self) -> Option<()> {
        let bytes = self.length(2).await?;
        self.keep(bytes).await.map(drop)
    }

    async fn tags(&mut self) -> Option<()> {
        let count = if self.is_flexible { self.varint().await? } else { 0 };
        for _ in 0..count {
            self.varint().await?;
            let bytes = self.varint().await?;
            self.keep(bytes).await?;
        }
        Some(())
    }

    /// A length that has `width` bytes unless it is compact. Null counts as empty.
    async fn length(&mut self, width: usize) -> Option<usize> {
        if self.is_flexible {
            return Some(self.varint().await?.saturating_sub(1));
        }
        let mut field = self.keep(width).await?;
        let length = if width == 2 { i32::from(field.get_i16()) } else { field.get_i32() };
        Some(usize::try_from(length).unwrap_or(0))
    }

    async fn varint(&mut self) -> Option<usize> {
        let start = self.kept.len();
        while self.keep(1).await?.get_u8() >= 0x80 {}
        usize::try_from(unsigned_varint(&self.kept[start..], 5)?.0).ok()
    }

    async fn keep(&mut self, bytes: usize) -> Option<Bytes> {
        if bytes > KEPT_BYTES_MAX.saturating_sub(self.kept.len()) {
            return None;
        }
        let taken = self.take(bytes).await?;
        self.kept.put_slice(&taken);
        Some(taken)
    }

    async fn take(&mut self, bytes: usize) -> Option<Bytes> {
        self.left = self.left.checked_sub(bytes)?;
        if !self.frames.is_here(bytes) {
            self.arrival.fill(self.frames, bytes).await.ok()?;
        }
        Some(self.frames.cut(bytes))
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};

    use super::*;

    /// The error code of each batch under a limit of 1,000 bytes, and whether a partition is fenced.
    fn refused(batches: &[usize]) -> (Vec<i16>, bool) {
        let partitions = vec![PartitionProduceData::default(); batches.len()];
        let topic = TopicProduceData::default().with_partition_data(partitions);
        let request = ProduceRequest::default().with_topic_data(vec![topic]);
        let bytes = 50 + batches.iter().sum::<usize>();
        let sizes = Sizes { bytes, bytes_max: 1000, batches: batches.to_vec() };
        let order = ProduceOrder::default();
        let response = sizes.refuse(request, &order);
        let partitions = &response.responses[0].partition_responses;
        (partitions.iter().map(|it| it.error_code).collect(), order.has_fences())
    }

    #[test]
    fn only_batches_that_fit_without_the_oversized_ones_are_retried() {
        let large = ResponseError::MessageTooLarge.code();
        let retried = ResponseError::NotEnoughReplicas.code();
        assert_eq!(refused(&[10, 2000]), (vec![retried, large], true));
        assert_eq!(refused(&[600, 600]), (vec![large, large], false));
        assert_eq!(refused(&[990]), (vec![large], false));
    }
}
