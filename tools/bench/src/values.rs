//! Record values of one size, generated before the clock starts. Each carries a stamp, from which a consumer derives
//! its latency.

use bytes::{Bytes, BytesMut};
use jangbu_cli::PayloadKind;

/// A JSON value starts with this, followed by its stamp in hexadecimal.
const JSON_START: &str = r#"{"id":""#;
const JSON_STAMP: std::ops::Range<usize> = JSON_START.len()..JSON_START.len() + 16;
/// The size of a JSON value without further fields.
pub(crate) const JSON_BYTES_MIN: usize = JSON_STAMP.end + 2;
/// JSON and random values repeat after about this much, which is far more than a batch.
const POOL_BYTES: usize = 16 << 20;
/// Hexadecimal values are overlapping cuts that start within this many bytes.
const HEX_BYTES: usize = 1 << 16;

enum Field {
    Below(u64),
    OneOf(&'static [&'static str]),
}

const FIELDS: [(&str, Field); 14] = [
    ("type", Field::OneOf(&["page_view", "search", "add_to_cart", "checkout", "purchase"])),
    ("user_id", Field::Below(1_000_000)),
    ("session_id", Field::Below(1 << 32)),
    ("category", Field::OneOf(&["books", "garden", "kitchen", "music", "outdoor", "shoes"])),
    ("product_id", Field::Below(50_000)),
    ("referrer", Field::OneOf(&["direct", "search", "newsletter", "social"])),
    ("os", Field::OneOf(&["android", "ios", "windows", "linux"])),
    ("browser", Field::OneOf(&["chrome", "safari", "edge", "firefox"])),
    ("country", Field::OneOf(&["US", "DE", "FR", "GB", "JP", "KR"])),
    ("currency", Field::OneOf(&["USD", "EUR", "GBP", "JPY", "KRW"])),
    ("price_cents", Field::Below(20_000)),
    ("quantity", Field::Below(5)),
    ("duration_ms", Field::Below(3000)),
    ("trace_id", Field::Below(1 << 48)),
];

#[derive(Debug, Clone)]
pub(crate) struct Values {
    pub kind: PayloadKind,
    size: usize,
    pool: Bytes,
}

impl Values {
    /// `size` is at least 8, and at least [`JSON_BYTES_MIN`] for JSON.
    pub(crate) fn new(kind: PayloadKind, size: usize) -> Self {
        let pool_bytes = match kind {
            PayloadKind::Hex => HEX_BYTES + size,
            // A partition gets every Nth value. With a prime count, it sees all before one repeats.
            PayloadKind::Json | PayloadKind::Random => prime_from(POOL_BYTES / size) * size,
        };
        let (mut pool, mut state) = (Vec::new(), 0x9e37_79b9_7f4a_7c15);
        while pool.len() < pool_bytes {
            match kind {
                PayloadKind::Hex => pool.extend(format!("{:016x}", next(&mut state)).as_bytes()),
                PayloadKind::Json => pool.extend(event(size, &mut state)),
                PayloadKind::Random => pool.extend(next(&mut state).to_le_bytes()),
            }
        }
        Self { kind, size, pool: pool.into() }
    }

    /// The value with this number.
    pub(crate) fn stamped(&self, number: u64, stamp: u64) -> BytesMut {
        let start = match self.kind {
            PayloadKind::Hex => index(number.wrapping_mul(61), HEX_BYTES),
            PayloadKind::Json | PayloadKind::Random => {
                index(number, self.pool.len() / self.size) * self.size
            }
        };
        let mut value = BytesMut::from(&self.pool[start..start + self.size]);
        if self.kind == PayloadKind::Json {
            for (place, digit) in value[JSON_STAMP].iter_mut().rev().enumerate() {
                *digit = b"0123456789abcdef"[index(stamp >> (4 * place), 16)];
            }
        } else {
            value[..8].copy_from_slice(&stamp.to_be_bytes());
        }
        value
    }

    /// The stamp of a value, if it has one.
    pub(crate) fn stamp(&self, value: &[u8]) -> Option<u64> {
        if self.kind == PayloadKind::Json {
            return u64::from_str_radix(str::from_utf8(value.get(JSON_STAMP)?).ok()?, 16).ok();
        }
        Some(u64::from_be_bytes(*value.first_chunk()?))
    }
}

/// A JSON object of exactly `size` bytes: as many fields as fit, then spaces.
fn event(size: usize, state: &mut u64) -> Vec<u8> {
    let mut object = format!("{JSON_START}{:016x}\"", 0).into_bytes();
    for (count, (name, field)) in FIELDS.iter().cycle().enumerate() {
        let suffix = match count / FIELDS.len() {
            0 => String::new(),
            cycle => format!("_{cycle}"),
        };
        let member = match field {
            Field::Below(limit) => format!(r#","{name}{suffix}":{}"#, next(state) % limit),
            Field::OneOf(words) => {
                format!(r#","{name}{suffix}":"{}""#, words[index(next(state), words.len())])
            }
        };
        if object.len() + member.len() >= size {
            break;
        }
        object.extend(member.as_bytes());
    }
    object.resize(size - 1, b' ');
    object.push(b'}');
    object
}

fn index(number: u64, count: usize) -> usize {
    usize::try_from(number % count as u64).expect("the remainder is below a usize")
}

fn prime_from(mut number: usize) -> usize {
    while (2..=number.isqrt()).any(|divisor| number.is_multiple_of(divisor)) {
        number += 1;
    }
    number
}

/// The next pseudorandom number (SplitMix64).
pub(crate) fn next(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut mixed = *state;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_any_size_are_valid_json() {
        for size in (JSON_BYTES_MIN..400).chain([100_000]) {
            let bytes = event(size, &mut 1);
            assert_eq!(bytes.len(), size);
            assert!(serde_json::from_slice::<serde_json::Value>(&bytes).unwrap().is_object());
        }
    }

    #[test]
    fn values_differ_and_keep_their_size_and_stamp() {
        for kind in [PayloadKind::Hex, PayloadKind::Json, PayloadKind::Random] {
            let values = Values::new(kind, 300);
            assert_ne!(values.stamped(0, 0), values.stamped(48, 0));
            for number in [0, 0x1234_abcd, u64::MAX] {
                let value = values.stamped(number, number);
                assert_eq!((value.len(), values.stamp(&value)), (300, Some(number)));
            }
            assert_eq!(values.stamp(b"short"), None);
        }
    }
}
