//! Counts the elements of a Protocol Buffers message before it is decoded: two bytes on the wire can take over a hundred in
//! memory.

use bytes::Buf;
use prost::encoding::{WireType, decode_key, decode_varint};

/// The number of messages in the field `outer`, plus those in their field `inner`; `None` if the bytes are not a message.
pub(crate) fn count(mut message: &[u8], outer: u32, inner: u32) -> Option<usize> {
    let mut count = 0;
    while message.has_remaining() {
        let (number, value) = field(&mut message)?;
        let Some(mut element) = value.filter(|_| number == outer) else { continue };
        count += 1;
        while element.has_remaining() {
            let (number, value) = field(&mut element)?;
            count += usize::from(number == inner && value.is_some());
        }
    }
    Some(count)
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
