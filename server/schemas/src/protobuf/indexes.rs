//! The message indexes that begin a payload: the path of its type in the file.
//!
//! ```text
//!  count | index ...     zigzag varints; a single 0 stands for the first message
//! ```
//!
//! Serializers disagree on nested messages: Python counts the entry types of maps among them, and
//! JavaScript does not. Both readings are accepted, and Python's is preferred and written.

use prost_reflect::MessageDescriptor;

use super::shape::MESSAGE_DEPTH_MAX;
use super::table::{Message, Table};
use super::{violation, wire};
use crate::format::Violation;

/// The message that the indexes name, another if the second reading differs, and the body.
#[inline]
pub(super) fn split<'t, 'p>(
    table: &'t Table,
    payload: &'p [u8],
) -> Result<(&'t Message, Option<&'t Message>, &'p [u8]), Violation> {
    let mut body = payload;
    let count = index(&mut body).filter(|&count| count <= MESSAGE_DEPTH_MAX);
    let count = count.ok_or_else(malformed)?;
    let first = if count == 0 { 0 } else { index(&mut body).ok_or_else(malformed)? };
    let top = table.top_level.all.get(first).map(|&position| &table.messages[position]);
    let (mut counted, mut uncounted) = (top, top);
    for _ in 1..count {
        let next = index(&mut body).ok_or_else(malformed)?;
        let at = |positions: &[usize]| Some(&table.messages[*positions.get(next)?]);
        counted = counted.and_then(|outer| at(&outer.nested.all));
        uncounted = uncounted.and_then(|outer| at(&outer.nested.without_map_entries));
    }
    match (counted.filter(|message| !message.is_map_entry), uncounted) {
        (Some(one), Some(other)) if !std::ptr::eq(one, other) => Ok((one, Some(other), body)),
        (Some(only), _) | (None, Some(only)) => Ok((only, None, body)),
        (None, None) => Err(violation("the message indexes name no message of the schema")),
    }
}

/// Appends the indexes of `message`.
pub(super) fn put(message: &MessageDescriptor, out: &mut Vec<u8>) {
    // A descriptor's path alternates field numbers and indexes.
    let path = message.path();
    if let [_, 0] = path {
        return out.push(0);
    }
    wire::put_varint(path.len() as u64, out);
    for &index in path.iter().skip(1).step_by(2) {
        wire::put_zigzag(index.into(), out);
    }
}

/// A zigzag varint that is not negative.
#[inline]
fn index(input: &mut &[u8]) -> Option<usize> {
    let zigzag = wire::varint(input).ok().filter(|zigzag| zigzag & 1 == 0)?;
    usize::try_from(zigzag >> 1).ok()
}

fn malformed() -> Violation {
    violation("the payload does not begin with valid message indexes")
}
