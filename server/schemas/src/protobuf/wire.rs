//! The primitives of the wire format: varints, keys and length-delimited values.
//!
//! Each reader advances its input and checks a claimed length against the bytes that remain.

use jangbu_wire::varint;

pub(super) const VARINT: u8 = 0;
pub(super) const FIXED64: u8 = 1;
pub(super) const DELIMITED: u8 = 2;
pub(super) const GROUP_START: u8 = 3;
pub(super) const GROUP_END: u8 = 4;
pub(super) const FIXED32: u8 = 5;

/// Why bytes are not in the wire format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Malformed {
    #[error("the data ends in the middle of a value")]
    Truncated,
    #[error("a varint has more than 64 bits")]
    Varint,
    #[error("a field has an invalid number or wire type")]
    Key,
    #[error("a group ends that was not started")]
    GroupEnd,
    #[error("messages are nested deeper than {} levels", crate::limits::PAYLOAD_DEPTH_MAX)]
    Depth,
}

#[inline]
pub(super) fn varint(input: &mut &[u8]) -> Result<u64, Malformed> {
    if let [byte @ 0..0x80, rest @ ..] = *input {
        *input = rest;
        return Ok(u64::from(*byte));
    }
    let (value, rest) = varint::checked::<64>(input).map_err(|error| match error {
        varint::Error::Truncated => Malformed::Truncated,
        varint::Error::Overflow => Malformed::Varint,
    })?;
    *input = rest;
    Ok(value)
}

/// A field's number and wire type.
#[inline]
pub(super) fn key(input: &mut &[u8]) -> Result<(u32, u8), Malformed> {
    let key = u32::try_from(varint(input)?).map_err(|_| Malformed::Key)?;
    match (key >> 3, key.to_le_bytes()[0] & 7) {
        (0, _) | (_, 6..) => Err(Malformed::Key),
        valid => Ok(valid),
    }
}

#[inline]
pub(super) fn take<'a>(input: &mut &'a [u8], bytes: usize) -> Result<&'a [u8], Malformed> {
    input.split_off(..bytes).ok_or(Malformed::Truncated)
}

#[inline]
pub(super) fn delimited<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    let bytes = usize::try_from(varint(input)?).map_err(|_| Malformed::Truncated)?;
    take(input, bytes)
}

/// Skips the value after a key. It may hold `levels` levels of groups.
pub(super) fn skip(
    input: &mut &[u8],
    (number, wire_type): (u32, u8),
    levels: usize,
) -> Result<(), Malformed> {
    match wire_type {
        VARINT => varint(input).map(drop),
        FIXED64 => take(input, 8).map(drop),
        FIXED32 => take(input, 4).map(drop),
        DELIMITED => delimited(input).map(drop),
        GROUP_START => {
            let levels = levels.checked_sub(1).ok_or(Malformed::Depth)?;
            loop {
                match key(input)? {
                    inner if inner == (number, GROUP_END) => return Ok(()),
                    inner => skip(input, inner, levels)?,
                }
            }
        }
        _ => Err(Malformed::GroupEnd),
    }
}

pub(super) fn is_packable(wire_type: u8) -> bool {
    matches!(wire_type, VARINT | FIXED64 | FIXED32)
}

pub(super) fn name(wire_type: u8) -> &'static str {
    match wire_type {
        VARINT => "a varint",
        FIXED64 => "a 64-bit value",
        FIXED32 => "a 32-bit value",
        DELIMITED => "a length-delimited value",
        GROUP_START => "a group",
        _ => "the end of a group",
    }
}

pub(super) fn put_varint(value: u64, out: &mut Vec<u8>) {
    varint::put_varint(out, value);
}

pub(super) fn put_zigzag(value: i64, out: &mut Vec<u8>) {
    varint::put_zigzag(out, value);
}

pub(super) fn put_key(number: u32, wire_type: u8, out: &mut Vec<u8>) {
    put_varint(u64::from(number) << 3 | u64::from(wire_type), out);
}

pub(super) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Appends a length-delimited field whose content `write` appends.
pub(super) fn put_nested<E>(
    number: u32,
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
) -> Result<(), E> {
    put_key(number, DELIMITED, out);
    let start = out.len();
    write(out)?;
    let end = out.len();
    put_varint((end - start) as u64, out);
    let length_bytes = out.len() - end;
    out[start..].rotate_right(length_bytes);
    Ok(())
}
