//! Record values of one size, generated before the clock starts. Each carries a stamp, from which a consumer derives
//! its latency.

use std::io::Read;
use std::path::Path;

use anyhow::{Context, ensure};
use bytes::{Bytes, BytesMut};
use jangbu_cli::PayloadKind;

/// A JSON value starts with this, followed by its stamp in hexadecimal.
const JSON_START: &str = r#"{"id":""#;
const JSON_STAMP: std::ops::Range<usize> = JSON_START.len()..JSON_START.len() + 16;
/// The size of a JSON value without further fields.
pub(crate) const JSON_BYTES_MIN: usize = JSON_STAMP.end + 2;
/// JSON and random values repeat after about this much, which is far more than a batch.
const POOL_BYTES: usize = 16 << 20;
/// Of a user's file, at most this much is used, ...
const FILE_BYTES_MAX: u64 = 256 << 20;
/// ... and it needs this much: compression would find the repetitions of a shorter one.
const FILE_BYTES_MIN: usize = 1 << 20;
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

    /// Consecutive pieces of a file. The stamp replaces the first eight bytes of each.
    pub(crate) fn from_file(path: &Path, size: usize) -> anyhow::Result<Self> {
        let (mut pool, name) = (Vec::new(), path.display());
        // The recovery workload reads it twice.
        let found = path.metadata().with_context(|| format!("cannot read {name}"))?;
        ensure!(found.is_file(), "{name} is not a regular file");
        let read = std::fs::File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut pool));
        read.with_context(|| format!("cannot read {name}"))?;
        ensure!(
            pool.len() >= size,
            "{name} has {} bytes, which is less than one record of {size}",
            pool.len()
        );
        if pool.len() < FILE_BYTES_MIN {
            jangbu_terminal::output::warning(
                &format!(
                    "{name} is below 1 MiB, so its repetitions compress better than real data"
                ),
                false,
            );
        }
        let count = (1..=pool.len() / size).rev().find(|count| prime_from(*count) == *count);
        pool.truncate(count.unwrap_or(1) * size);
        Ok(Self { kind: PayloadKind::Random, size, pool: pool.into() })
    }

    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// After how many values they repeat, but for their stamps.
    pub(crate) fn distinct(&self) -> u64 {
        (self.pool.len() / self.size) as u64
    }

    fn unstamped(&self, number: u64) -> &[u8] {
        let start = match self.kind {
            PayloadKind::Hex => index(number.wrapping_mul(61), HEX_BYTES),
            PayloadKind::Json | PayloadKind::Random => {
                index(number, self.pool.len() / self.size) * self.size
            }
        };
        &self.pool[start..start + self.size]
    }

    /// Whether `value` is the one with this number, stamped with it.
    pub(crate) fn matches(&self, number: u64, value: &[u8]) -> bool {
        let stamp = if self.kind == PayloadKind::Json { JSON_STAMP } else { 0..8 };
        let expected = self.unstamped(number);
        self.stamp(value) == Some(number)
            && value[..stamp.start] == expected[..stamp.start]
            && value[stamp.end..] == expected[stamp.end..]
    }

    /// The value with this number.
    pub(crate) fn stamped(&self, number: u64, stamp: u64) -> BytesMut {
        let mut value = BytesMut::from(self.unstamped(number));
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
                assert!(values.matches(number, &value) && !values.matches(number, &value[..299]));
                assert!(!values.matches(number, &values.stamped(number ^ 1, number)));
            }
            assert_eq!(values.stamp(b"short"), None);
        }
    }
}
