//! The Protocol Buffers messages of jangbu's own APIs, and element counts that bound a message before it is decoded.
//!
//! The generated modules are committed, so that the client builds without a Protocol Buffers compiler. A test of the
//! server compares them with its `.proto` files.

#[allow(missing_docs, clippy::all, reason = "generated code")]
#[rustfmt::skip]
pub mod admin;
#[allow(missing_docs, clippy::all, reason = "generated code")]
#[rustfmt::skip]
pub mod get;
#[allow(missing_docs, clippy::all, reason = "generated code")]
#[rustfmt::skip]
pub mod health;
#[allow(missing_docs, clippy::all, reason = "generated code")]
#[rustfmt::skip]
pub mod links;

use bytes::Buf;
use prost::encoding::{WireType, decode_key, decode_varint};

/// How many messages there are at `paths` together, each a list of field numbers from the outside in; `None` if the bytes
/// are not a message. Two bytes on the wire can take over a hundred in memory.
pub fn count(message: &[u8], paths: &[&[u32]]) -> Option<usize> {
    paths.iter().map(|path| count_at(message, path)).sum()
}

/// How many records and headers a [`get::GetResponse`] has; `None` if the bytes are not a message.
pub fn count_keys(response: &[u8]) -> Option<usize> {
    count(response, &[&[4], &[4, 5]])
}

/// The offsets that a link's source has beyond the mirror's end, or beyond its cut once it is promoted.
pub fn links_lag(partition: &links::PartitionStatus) -> Option<u64> {
    let cut = partition.cut.as_ref();
    let source_end = partition.source_end.or(cut.and_then(|cut| cut.source_end))?;
    let end = cut.map(|cut| cut.offset).or(partition.end)?;
    Some(links_records(partition, end..source_end))
}

/// How many of these offsets of a link's source are in no gap.
pub fn links_records(partition: &links::PartitionStatus, offsets: std::ops::Range<i64>) -> u64 {
    crate::gaps::Gaps::from_bounds(&partition.source_gaps).records(offsets)
}

/// How many fields there are at a path; `None` when the bytes are no message.
fn count_at(mut message: &[u8], path: &[u32]) -> Option<usize> {
    let Some((wanted, deeper)) = path.split_first() else { return Some(1) };
    let mut total = 0;
    while message.has_remaining() {
        let (number, value) = field(&mut message)?;
        if let (true, Some(value)) = (number == *wanted, value) {
            total += count_at(value, deeper)?;
        }
    }
    Some(total)
}

/// The next field's number, and its value where that can be a message.
fn field<'a>(message: &mut &'a [u8]) -> Option<(u32, Option<&'a [u8]>)> {
    let (number, wire) = decode_key(message).ok()?;
    let bytes = match wire {
        WireType::Varint => {
            decode_varint(message).ok()?;
            return Some((number, None));
        }
        WireType::LengthDelimited => usize::try_from(decode_varint(message).ok()?).ok()?,
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    let (value, rest) = message.split_at_checked(bytes)?;
    *message = rest;
    Some((number, (wire == WireType::LengthDelimited).then_some(value)))
}
