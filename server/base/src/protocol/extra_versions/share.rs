//! `ShareFetch` and `ShareAcknowledge` requests, versions 1 and 2, decoded into one type.
//!
//! Version 2 adds lock renewal (KIP-1222) and a strict record limit (KIP-1206).
//!
//! Not here: the responses (`share/response.rs`), whether the values are valid (the handlers).

mod response;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::Error;
use super::reader::{Format, Reader};

pub use response::{Failure, Response, Row, encode_offsets_v1};

/// The first version with lock renewal and acquire modes.
pub const VERSION_RENEW: i16 = 2;

/// A topic id and a partition index.
pub type TopicPartition = (Uuid, i32);

/// A request of either API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub group: Option<StrBytes>,
    pub member: Option<StrBytes>,
    pub epoch: i32,
    /// All zero in `ShareAcknowledge`.
    pub limits: Limits,
    pub is_renewal: bool,
    /// In request order, with any duplicates.
    pub partitions: Vec<(TopicPartition, Vec<Batch>)>,
    pub forgotten: Vec<TopicPartition>,
}

/// How much a `ShareFetch` asks for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Limits {
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    pub max_bytes: i32,
    pub max_records: i32,
    pub batch_size: i32,
    /// With 0, `max_records` may be exceeded to the end of a batch. With 1, it is strict.
    pub acquire_mode: i8,
}

/// The acknowledgements of the offsets `first..=last`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    pub first: i64,
    pub last: i64,
    /// One type for all offsets, or one for each.
    pub types: Bytes,
}

/// Reads a `ShareFetch` request.
///
/// # Errors
/// When `body` is anything else.
pub fn decode_fetch(body: &mut Bytes, version: i16) -> Result<Request, Error> {
    decode(body, version, true)
}

/// Reads a `ShareAcknowledge` request.
///
/// # Errors
/// When `body` is anything else.
pub fn decode_acknowledge(body: &mut Bytes, version: i16) -> Result<Request, Error> {
    decode(body, version, false)
}

fn decode(body: &mut Bytes, version: i16, is_fetch: bool) -> Result<Request, Error> {
    let reader = &mut Reader::new(body, Format::Flexible);
    let request = Request {
        group: reader.nullable_string()?,
        member: reader.nullable_string()?,
        epoch: reader.i32()?,
        limits: if is_fetch { limits(reader, version)? } else { Limits::default() },
        is_renewal: version >= VERSION_RENEW && reader.bool()?,
        partitions: topics(reader, |reader, partition| {
            let batches = reader.array(batch)?;
            reader.end_structure()?;
            Ok((partition, batches))
        })?,
        forgotten: if is_fetch {
            topics(reader, |_, partition| Ok(partition))?
        } else {
            Vec::new()
        },
    };
    reader.end_structure()?;
    Ok(request)
}

fn limits(reader: &mut Reader<'_>, version: i16) -> Result<Limits, Error> {
    Ok(Limits {
        max_wait_ms: reader.i32()?,
        min_bytes: reader.i32()?,
        max_bytes: reader.i32()?,
        max_records: reader.i32()?,
        batch_size: reader.i32()?,
        acquire_mode: if version >= VERSION_RENEW { reader.i8()? } else { 0 },
    })
}

/// Flattens topics and their partitions. `rest` reads what follows a partition index.
fn topics<T>(
    reader: &mut Reader<'_>,
    rest: impl Fn(&mut Reader<'_>, TopicPartition) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    let mut partitions = Vec::new();
    reader.array(|reader| {
        let topic = reader.uuid()?;
        reader.array(|reader| {
            let index = reader.i32()?;
            partitions.push(rest(reader, (topic, index))?);
            Ok(())
        })?;
        reader.end_structure()
    })?;
    Ok(partitions)
}

fn batch(reader: &mut Reader<'_>) -> Result<Batch, Error> {
    let batch = Batch { first: reader.i64()?, last: reader.i64()?, types: reader.compact_bytes()? };
    reader.end_structure()?;
    Ok(batch)
}
