//! Variable-length integers: seven bits a byte, least significant first, the top bit set on all bytes but the last.
//!
//! Kafka, Protocol Buffers, Avro, Thrift and RocksDB share this form. Zigzag coding maps 0, -1, 1, -2 to 0, 1, 2, 3.

use bytes::BufMut;

/// Why bytes do not start with a varint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Error {
    /// The input ends inside it.
    Truncated,
    /// It has more bits than its type.
    Overflow,
}

/// A varint of at most `bytes_max` bytes, 10 or less, and what follows it.
#[inline]
pub fn unsigned_varint(bytes: &[u8], bytes_max: usize) -> Option<(u64, &[u8])> {
    match *bytes {
        [low @ ..0x80, ref rest @ ..] => Some((low.into(), rest)),
        [low, high @ ..0x80, ref rest @ ..] if bytes_max > 1 => {
            Some((u64::from(low & 0x7f) | u64::from(high) << 7, rest))
        }
        _ => long_varint(bytes, bytes_max),
    }
}

/// Not inlined, so that the callers of [`unsigned_varint`] can inline its short cases.
#[inline(never)]
fn long_varint(bytes: &[u8], bytes_max: usize) -> Option<(u64, &[u8])> {
    let mut value = 0_u64;
    for (i, byte) in bytes.iter().take(bytes_max).enumerate() {
        value |= u64::from(byte & 0x7f).checked_shl(u32::try_from(7 * i).ok()?)?;
        if byte & 0x80 == 0 {
            return Some((value, bytes.get(i + 1..)?));
        }
    }
    None
}

/// The same, zigzag encoded: how records write lengths (5 bytes) and deltas (10).
#[inline]
pub fn zigzag_varint(bytes: &[u8], bytes_max: usize) -> Option<(i64, &[u8])> {
    let (value, rest) = unsigned_varint(bytes, bytes_max)?;
    Some((from_zigzag(value), rest))
}

/// A varint of at most `BITS` bits, 32 or 64, and what follows it. Unlike [`unsigned_varint`], it refuses excess bits in
/// the last byte.
///
/// # Errors
/// [`Error`].
#[inline]
pub fn checked<const BITS: u32>(mut bytes: &[u8]) -> Result<(u64, &[u8]), Error> {
    let mut value = 0;
    for group in 0..BITS.div_ceil(7) {
        let byte = *bytes.split_off_first().ok_or(Error::Truncated)?;
        if group == BITS / 7 && byte >> (BITS % 7) != 0 {
            return Err(Error::Overflow);
        }
        value |= u64::from(byte & 0x7f) << (7 * group);
        if byte < 0x80 {
            break;
        }
    }
    Ok((value, bytes))
}

/// The number that a zigzag code stands for.
#[inline]
pub fn from_zigzag(code: u64) -> i64 {
    (code >> 1 ^ (code & 1).wrapping_neg()).cast_signed()
}

/// The zigzag code of a number.
#[inline]
pub fn to_zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

/// Appends an unsigned varint.
#[inline]
pub fn put_varint(out: &mut impl BufMut, value: u64) {
    emit(value, |byte| out.put_u8(byte));
}

/// Appends a zigzag varint.
#[inline]
pub fn put_zigzag(out: &mut impl BufMut, value: i64) {
    put_varint(out, to_zigzag(value));
}

/// Appends a length, a count or an index as a zigzag varint.
#[inline]
pub fn put_length(out: &mut impl BufMut, length: usize) {
    put_varint(out, (length as u64) << 1);
}

/// How many bytes [`put_zigzag`] appends.
#[inline]
pub fn zigzag_bytes(value: i64) -> usize {
    (to_zigzag(value) | 1).ilog2() as usize / 7 + 1
}

#[inline]
pub(crate) fn emit(mut value: u64, mut put: impl FnMut(u8)) {
    while value >= 0x80 {
        put(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    put(value.to_le_bytes()[0]);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn lengths_are_zigzag_varints() {
        assert_eq!(zigzag_varint(&[0x02, 9], 5), Some((1, &[9][..])));
        assert_eq!(zigzag_varint(&[0x01], 5), Some((-1, &[][..])));
        assert_eq!(zigzag_varint(&[0xac, 0x02], 5), Some((150, &[][..])));
        assert_eq!(zigzag_varint(&[0x80, 0x80], 5), None);
        assert_eq!(zigzag_varint(&[0xff; 6], 5), None);
    }

    #[test]
    fn excess_bits_are_distinguished_from_missing_bytes() {
        let ones = |count, last| [vec![0xff; count], vec![last]].concat();
        assert_eq!(checked::<32>(&ones(4, 0x0f)), Ok((u32::MAX.into(), &[][..])));
        assert_eq!(checked::<32>(&ones(4, 0x10)), Err(Error::Overflow));
        assert_eq!(checked::<32>(&ones(4, 0x80)), Err(Error::Overflow));
        assert_eq!(checked::<32>(&ones(3, 0x80)), Err(Error::Truncated));
        assert_eq!(checked::<64>(&ones(9, 1)), Ok((u64::MAX, &[][..])));
        assert_eq!(checked::<64>(&ones(9, 2)), Err(Error::Overflow));
    }

    proptest! {
        #[test]
        fn a_varint_round_trips_in_the_predicted_size(value: i64, shift in 0..64) {
            let (value, mut out) = (value >> shift, Vec::new());
            put_zigzag(&mut out, value);
            prop_assert_eq!(out.len(), zigzag_bytes(value));
            prop_assert_eq!(zigzag_varint(&out, 10), Some((value, &[][..])));
            prop_assert_eq!(checked::<64>(&out), Ok((to_zigzag(value), &[][..])));
        }
    }
}
