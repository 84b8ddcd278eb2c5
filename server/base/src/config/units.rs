//! Sizes and durations with units, for flags and for the config file.

use std::fmt;

use serde::de::{self, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

/// A number of bytes: `268435456`, or with a unit: `256MiB`, `2 GiB`, `512K`. Units are powers of 1024.
///
/// # Errors
/// What is wrong with the text.
pub fn parse_bytes(text: &str) -> Result<usize, String> {
    let (digits, unit) = split(text);
    let shift = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kib" => 10,
        "m" | "mib" => 20,
        "g" | "gib" => 30,
        _ => return Err(format!("unknown size unit `{unit}`; use KiB, MiB or GiB")),
    };
    let number: usize = digits.parse().map_err(|_| format!("`{text}` is not a valid size"))?;
    number.checked_mul(1 << shift).ok_or_else(|| format!("`{text}` is too large"))
}

/// A duration in ms: a number with a unit (`500ms`, `30s`, `10m`, `2h`, `1d`), or `0`.
///
/// # Errors
/// What is wrong with the text.
pub fn parse_duration_ms(text: &str) -> Result<u64, String> {
    let (digits, unit) = split(text);
    let number: u64 = digits.parse().map_err(|_| format!("`{text}` is not a valid duration"))?;
    let factor = match unit {
        "" if number == 0 => 1,
        "" => return Err(format!("`{text}` has no unit; use ms, s, m, h or d")),
        "ms" => 1,
        "s" => 1_000,
        "m" | "min" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return Err(format!("unknown time unit `{unit}`; use ms, s, m, h or d")),
    };
    number.checked_mul(factor).ok_or_else(|| format!("`{text}` is too large"))
}

/// The number and the unit behind it.
fn split(text: &str) -> (&str, &str) {
    let text = text.trim();
    let digits = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    (digits, text[digits.len()..].trim())
}

/// Reads a bare number, or a string that `parse` accepts.
struct Quantity {
    expected: &'static str,
    parse: fn(&str) -> Result<u64, String>,
}

impl Visitor<'_> for Quantity {
    type Value = u64;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.expected)
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<u64, E> {
        Ok(number)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<u64, E> {
        u64::try_from(number).map_err(|_| E::invalid_value(Unexpected::Signed(number), &self))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<u64, E> {
        (self.parse)(text).map_err(E::custom)
    }
}

/// Deserializes milliseconds, or a string for [`parse_duration_ms`].
pub(super) fn duration_ms<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    let expected = "a number of milliseconds, or a duration such as \"30s\"";
    from.deserialize_any(Quantity { expected, parse: parse_duration_ms })
}

/// Deserializes bytes, or a string for [`parse_bytes`].
pub(super) fn bytes<'de, D: Deserializer<'de>, T: TryFrom<u64>>(from: D) -> Result<T, D::Error> {
    let expected = "a number of bytes, or a size such as \"512MiB\"";
    let parse = |text: &str| parse_bytes(text).map(|bytes| bytes as u64);
    let bytes = from.deserialize_any(Quantity { expected, parse })?;
    T::try_from(bytes).map_err(|_| de::Error::custom(format!("`{bytes}` is too large")))
}

/// As [`bytes()`], for a setting that may be absent.
pub(super) fn optional_bytes<'de, D: Deserializer<'de>, T: TryFrom<u64>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    #[derive(Deserialize)]
    #[serde(transparent)]
    struct Size(#[serde(deserialize_with = "bytes")] u64);

    let narrow = |Size(size): Size| {
        T::try_from(size).map_err(|_| de::Error::custom(format!("`{size}` is too large")))
    };
    Option::<Size>::deserialize(from)?.map(narrow).transpose()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::config::KEYS;
    use crate::config::security::from_toml;

    #[test]
    fn every_size_and_duration_in_the_file_takes_a_unit() {
        let mut checked = 0;
        for key in KEYS.iter().chain(&["sasl_reauth_ms"]) {
            let (text, number) = match *key {
                key if key.ends_with("_ms") => ("2m", 120_000),
                key if key.contains("bytes") || key == "memory" => ("512MiB", 512 << 20),
                _ => continue,
            };
            let with_unit = from_toml(&format!("{key} = '{text}'")).unwrap();
            assert_eq!(with_unit, from_toml(&format!("{key} = {number}")).unwrap(), "{key}");
            assert_ne!(with_unit, from_toml("").unwrap(), "{key}");
            checked += 1;
        }
        assert!(checked >= 14, "{checked} keys");
    }

    #[test]
    fn an_invalid_value_in_the_file_names_its_line_and_the_valid_forms() {
        for (line, remedy) in [
            ("memory = '1GB'", "use KiB, MiB or GiB"),
            ("memory = -1", "a number of bytes"),
            ("cache_bytes = 1.5", "\"512MiB\""),
            ("idle_ms = '10'", "use ms, s, m, h or d"),
            ("sasl_reauth_ms = true", "a number of milliseconds"),
        ] {
            let error = from_toml(&format!("node = 1\n{line}")).unwrap_err().to_string();
            assert!(error.contains("line 2") && error.contains(remedy), "{error}");
        }
    }

    proptest! {
        #[test]
        fn the_file_and_the_flags_accept_the_same_text(
            text in " ?[-+]?[0-9.]{0,21} ?(|[kKmMgG](iB|B)?|ms|s|min|h|d|é)",
        ) {
            let file = |key: &str| from_toml(&format!("{key} = '{text}'")).ok().map(|both| both.0);
            prop_assert_eq!(file("memory").and_then(|c| c.memory), parse_bytes(&text).ok());
            prop_assert_eq!(file("idle_ms").map(|c| c.idle_ms), parse_duration_ms(&text).ok());
        }
    }

    #[test]
    fn sizes_may_have_units() {
        assert_eq!(parse_bytes("33554432"), Ok(32 << 20));
        assert_eq!(parse_bytes("2GiB"), Ok(2 << 30));
        assert_eq!(parse_bytes(" 64 m "), Ok(64 << 20));
        for wrong in ["", "GiB", "1.5GiB", "1 GB", "-1", "99999999999GiB"] {
            assert!(parse_bytes(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn durations_have_units_unless_they_are_none() {
        assert_eq!(parse_duration_ms("0"), Ok(0));
        assert_eq!(parse_duration_ms("1500ms"), Ok(1_500));
        assert_eq!(parse_duration_ms(" 3 s"), Ok(3_000));
        assert_eq!(parse_duration_ms("10m"), parse_duration_ms("600s"));
        assert_eq!(parse_duration_ms("1d"), parse_duration_ms("24h"));
        for wrong in ["", "10", "s", "-1s", "1.5h", "1 week", "99999999999999999999d"] {
            assert!(parse_duration_ms(wrong).is_err(), "{wrong}");
        }
    }
}
