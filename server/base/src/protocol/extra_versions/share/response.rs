//! `ShareFetch` and `ShareAcknowledge` responses, and version 1 of `DescribeShareGroupOffsets`.
//!
//! A large response refers to its batches without copying them.

use bytes::{BufMut, Bytes, BytesMut};
use jangbu_wire::varint::put_varint;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DescribeShareGroupOffsetsResponse;
use kafka_protocol::messages::share_fetch_response::{AcquiredRecords, NodeEndpoint};
use kafka_protocol::protocol::Encodable;

use super::super::{
    Error, end_structure, put_compact_array, put_compact_length, put_compact_string,
};
use super::{TopicPartition, VERSION_RENEW};
use crate::protocol::codes::ErrorCodes;

/// A response with no more records than this is one buffer.
const COPIED_BYTES_MAX: usize = 8 << 10;
/// An estimate for the head of a response, and for each row without its records.
const PART_BYTES: usize = 64;

/// An error code with its message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub code: ResponseError,
    pub message: Option<String>,
}

impl Failure {
    pub fn new(code: ResponseError, message: impl Into<String>) -> Self {
        Self { code, message: Some(message.into()) }
    }
}

impl From<ResponseError> for Failure {
    fn from(code: ResponseError) -> Self {
        Self { code, message: None }
    }
}

/// One partition of a response.
#[derive(Debug, Default)]
pub struct Row {
    pub partition: TopicPartition,
    pub fetch_error: Option<Failure>,
    pub acknowledge_error: Option<Failure>,
    /// The broker id and epoch of the current leader.
    pub leader: (i32, i32),
    pub batches: Vec<Bytes>,
    pub acquired: Vec<AcquiredRecords>,
}

impl Row {
    /// The size of its batches.
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }
}

/// A response of either API.
#[derive(Debug, Default)]
pub struct Response {
    pub error: Option<Failure>,
    pub lock_timeout_ms: i32,
    /// The rows of a topic are adjacent.
    pub rows: Vec<Row>,
    pub endpoints: Vec<NodeEndpoint>,
}

impl ErrorCodes for Response {
    fn codes(&self, tell: &mut dyn FnMut(i16)) {
        let rows = self.rows.iter().flat_map(|row| [&row.fetch_error, &row.acknowledge_error]);
        rows.chain([&self.error]).flatten().for_each(|failure| tell(failure.code.code()));
    }
}

impl Response {
    /// Writes the chunks of a `ShareFetch` response, or else of a `ShareAcknowledge` response.
    ///
    /// # Errors
    /// When a string or an array is too long for the format.
    pub fn encode(&self, is_fetch: bool, version: i16) -> Result<Vec<Bytes>, Error> {
        let bytes: usize = self.rows.iter().map(Row::bytes).sum();
        let copies = bytes <= COPIED_BYTES_MAX;
        let capacity = (self.rows.len() + 1) * PART_BYTES + if copies { bytes } else { 0 };
        let (out, mut chunks) = (&mut BytesMut::with_capacity(capacity), Vec::new());
        // The throttle time is set later.
        out.put_i32(0);
        put_failure(out, self.error.as_ref())?;
        if is_fetch || version >= VERSION_RENEW {
            out.put_i32(self.lock_timeout_ms);
        }
        let topics: Vec<_> =
            self.rows.chunk_by(|one, next| one.partition.0 == next.partition.0).collect();
        put_compact_array(out, &topics, |out, rows| {
            out.put_slice(rows[0].partition.0.as_bytes());
            put_compact_array(out, rows, |out, row| {
                put_row(out, row, is_fetch, (!copies).then_some(&mut chunks))
            })?;
            end_structure(out);
            Ok(())
        })?;
        put_structures(out, &self.endpoints)?;
        end_structure(out);
        chunks.push(out.split().freeze());
        Ok(chunks)
    }
}

/// Copies the batches unless there are `chunks` to add them to.
fn put_row(
    out: &mut BytesMut,
    row: &Row,
    is_fetch: bool,
    chunks: Option<&mut Vec<Bytes>>,
) -> Result<(), Error> {
    out.put_i32(row.partition.1);
    if is_fetch {
        put_failure(out, row.fetch_error.as_ref())?;
    }
    put_failure(out, row.acknowledge_error.as_ref())?;
    out.put_i32(row.leader.0);
    out.put_i32(row.leader.1);
    end_structure(out);
    if is_fetch {
        put_compact_length(out, Some(row.bytes()), "records")?;
        match chunks.filter(|_| !row.batches.is_empty()) {
            Some(chunks) => {
                chunks.push(out.split().freeze());
                chunks.extend_from_slice(&row.batches);
            }
            None => row.batches.iter().for_each(|batch| out.put_slice(batch)),
        }
        put_structures(out, &row.acquired)?;
    }
    end_structure(out);
    Ok(())
}

fn put_failure(out: &mut BytesMut, failure: Option<&Failure>) -> Result<(), Error> {
    out.put_i16(failure.map_or(0, |failure| failure.code.code()));
    put_compact_string(out, failure.and_then(|failure| failure.message.as_deref()))
}

/// Writes structures that have not changed since version 1.
fn put_structures(out: &mut BytesMut, items: &[impl Encodable]) -> Result<(), Error> {
    put_compact_array(out, items, |out, item| {
        item.encode(out, 1).map_err(|_| Error::TooLong("response"))
    })
}

/// Writes a `DescribeShareGroupOffsets` response of version 1. `lags` has one item for each partition, in response order.
///
/// # Errors
/// When a string or an array is too long for the format.
pub fn encode_offsets_v1(
    response: &DescribeShareGroupOffsetsResponse,
    lags: &[i64],
    out: &mut BytesMut,
) -> Result<(), Error> {
    let mut lags = lags.iter().copied();
    out.put_i32(response.throttle_time_ms);
    put_compact_array(out, &response.groups, |out, group| {
        put_compact_string(out, Some(group.group_id.as_str()))?;
        put_compact_array(out, &group.topics, |out, topic| {
            put_compact_string(out, Some(topic.topic_name.as_str()))?;
            out.put_slice(topic.topic_id.as_bytes());
            put_compact_array(out, &topic.partitions, |out, partition| {
                out.put_i32(partition.partition_index);
                out.put_i64(partition.start_offset);
                out.put_i32(partition.leader_epoch);
                out.put_i64(lags.next().unwrap_or(-1));
                out.put_i16(partition.error_code);
                put_compact_string(out, partition.error_message.as_deref())?;
                put_varint(out, partition.unknown_tagged_fields.len() as u64);
                for (tag, value) in &partition.unknown_tagged_fields {
                    put_varint(out, tag.unsigned_abs().into());
                    put_varint(out, value.len() as u64);
                    out.put_slice(value);
                }
                Ok(())
            })?;
            end_structure(out);
            Ok(())
        })?;
        out.put_i16(group.error_code);
        put_compact_string(out, group.error_message.as_deref())?;
        end_structure(out);
        Ok(())
    })?;
    end_structure(out);
    Ok(())
}
