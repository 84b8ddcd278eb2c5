//! Sizes and durations with units, for flags and for the config file.

use std::fmt;

use serde::de::{self, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

/// A number of bytes: `268435456`, or with a unit: `256MiB`, `1.5 GiB`, `10Gi`, `512K`. `kB`, `MB`, `GB` and `TB` are powers of
/// 1000, and the other units powers of 1024.
///
/// # Errors
/// What is wrong with the text.
pub fn parse_bytes(text: &str) -> Result<usize, String> {
    let invalid = || format!("`{text}` is not a valid size");
    let Some((number, unit, "")) = split(text) else { return Err(invalid()) };
    let lower = unit.to_ascii_lowercase();
    let power = |letter| "kmgt".find(letter).and_then(|at| u32::try_from(at + 1).ok());
    let factor = match (lower.chars().next().and_then(power), lower.get(1..)) {
        _ if matches!(lower.as_str(), "" | "b") => 1,
        (Some(power), Some("" | "i" | "ib")) => 1024_u64.pow(power),
        (Some(power), Some("b")) => 1000_u64.pow(power),
        _ => {
            return Err(format!(
                "unknown size unit `{unit}`; use KiB, MiB, GiB or TiB, or kB, MB, GB or TB"
            ));
        }
    };
    let bytes = scale(number, factor).ok_or_else(invalid)?;
    usize::try_from(bytes).map_err(|_| format!("`{text}` is too large"))
}

/// A duration in ms: numbers with units (`500ms`, `30s`, `10m`, `1.5h`, `1d`, `1w`, `1h30m`), or `0`.
///
/// # Errors
/// What is wrong with the text.
pub fn parse_duration_ms(text: &str) -> Result<u64, String> {
    const UNITS: &str = "use ms, s, m, h, d or w";
    let invalid = || format!("`{text}` is not a valid duration");
    let (mut rest, mut sum, mut previous) = (text, 0, u64::MAX);
    loop {
        let (number, unit, after) = split(rest).ok_or_else(invalid)?;
        let factor = match unit {
            "" if rest == text && scale(number, 1) == Some(0) => 1,
            "" => return Err(format!("`{text}` has no unit; {UNITS}")),
            "ms" => 1,
            "s" => 1_000,
            "m" | "min" => 60_000,
            "h" => 3_600_000,
            "d" => 86_400_000,
            "w" => 604_800_000,
            _ => return Err(format!("unknown time unit `{unit}`; {UNITS}")),
        };
        sum += scale(number, factor).filter(|_| factor < previous).ok_or_else(invalid)?;
        if after.is_empty() {
            return u64::try_from(sum).map_err(|_| format!("`{text}` is too large"));
        }
        (rest, previous) = (after, factor);
    }
}

/// A duration as [`parse_duration_ms`] reads it, exactly: `1d`, `1h30m`, `500ms`.
pub fn format_duration_ms(ms: u64) -> String {
    let (mut rest, mut text) = (ms, String::new());
    for (unit, factor) in
        [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)]
    {
        if rest >= factor {
            text += &format!("{}{unit}", rest / factor);
            rest %= factor;
        }
    }
    if ms == 0 { "0s".to_owned() } else { text }
}

/// The first number, its unit, and the rest.
fn split(text: &str) -> Option<(&str, &str, &str)> {
    let text = text.trim();
    let text = text.strip_prefix('+').unwrap_or(text);
    let (number, rest) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let rest = rest.trim_start();
    let (unit, rest) = rest.split_at(rest.find(|c: char| !c.is_alphabetic()).unwrap_or(rest.len()));
    let continues = rest.trim_start().chars().next().is_none_or(|c| c.is_ascii_digit());
    (!number.is_empty() && continues).then(|| (number, unit, rest.trim_start()))
}

/// A decimal number times `factor`, rounded down. A fraction must not be rounded to nothing, since 0 often turns a feature off.
fn scale(number: &str, factor: u64) -> Option<u128> {
    let times = |digits: &str| Some(u128::from(digits.parse::<u64>().ok()?) * u128::from(factor));
    let Some((whole, fraction)) = number.split_once('.') else { return times(number) };
    let divisor = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    Some(times(whole)? + times(fraction)? / divisor).filter(|scaled| *scaled > 0 && factor > 1)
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
    use crate::config::Config;

    #[test]
    fn every_size_and_duration_in_the_file_takes_a_unit() {
        let mut checked = 0;
        for key in Config::keys() {
            let (text, number) = match key {
                key if key.ends_with("_ms") => ("2m", 120_000),
                key if key.contains("bytes") || key == "memory" => ("512MiB", 512 << 20),
                _ => continue,
            };
            let with_unit = Config::from_toml(&format!("{key} = '{text}'")).unwrap();
            assert_eq!(
                with_unit,
                Config::from_toml(&format!("{key} = {number}")).unwrap(),
                "{key}"
            );
            assert_ne!(with_unit, Config::from_toml("").unwrap(), "{key}");
            checked += 1;
        }
        assert!(checked >= 18, "{checked} keys");
    }

    #[test]
    fn an_invalid_value_in_the_file_names_its_line_and_the_valid_forms() {
        for (line, remedy) in [
            ("memory = '1Gbit'", "use KiB, MiB, GiB or TiB"),
            ("memory = -1", "a number of bytes"),
            ("cache_bytes = 1.5", "\"512MiB\""),
            ("idle_ms = '10'", "use ms, s, m, h, d or w"),
            ("sasl_reauth_ms = true", "a number of milliseconds"),
        ] {
            let error = Config::from_toml(&format!("node = 1\n{line}")).unwrap_err().to_string();
            assert!(error.contains("line 2") && error.contains(remedy), "{error}");
        }
    }

    proptest! {
        #[test]
        fn the_file_and_the_flags_accept_the_same_text(
            text in " ?[-+]?[0-9.]{0,21} ?(|[kKmMgG](iB|B)?|ms|s|min|h|d|é)",
        ) {
            let file = |key: &str| Config::from_toml(&format!("{key} = '{text}'")).ok();
            prop_assert_eq!(file("memory").and_then(|c| c.memory), parse_bytes(&text).ok());
            prop_assert_eq!(file("idle_ms").map(|c| c.idle_ms), parse_duration_ms(&text).ok());
        }
    }

    #[test]
    fn sizes_may_have_units() {
        assert_eq!(parse_bytes("33554432"), Ok(32 << 20));
        assert_eq!(parse_bytes("2GiB"), Ok(2 << 30));
        assert_eq!(parse_bytes(" 64 m "), Ok(64 << 20));
        for (text, bytes) in [
            ("1TiB", 1 << 40),
            ("1GB", 1_000_000_000),
            ("10Gi", 10 << 30),
            ("1.5GiB", 3 << 29),
            ("0.1kB", 100),
        ] {
            assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
        }
        for wrong in [
            "",
            "GiB",
            "1.5",
            "1.GiB",
            "1,5GiB",
            "1.2.3G",
            "0.0001K",
            "1G1M",
            "1é",
            "-1",
            "99999999999GiB",
        ] {
            assert!(parse_bytes(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_formatted_duration_reads_back() {
        for text in ["0s", "500ms", "1h30m", "1d", "30d1s"] {
            assert_eq!(super::format_duration_ms(parse_duration_ms(text).unwrap()), text);
        }
    }

    #[test]
    fn durations_have_units_unless_they_are_none() {
        assert_eq!(parse_duration_ms("0"), Ok(0));
        assert_eq!(parse_duration_ms("1500ms"), Ok(1_500));
        assert_eq!(parse_duration_ms(" 3 s"), Ok(3_000));
        assert_eq!(parse_duration_ms("10m"), parse_duration_ms("600s"));
        assert_eq!(parse_duration_ms("1d"), parse_duration_ms("24h"));
        for (text, same) in
            [("1w", "7d"), ("1h30m", "90m"), ("1.5h", "90m"), ("1d 2h 0.5s", "93600500ms")]
        {
            assert_eq!(parse_duration_ms(text), Ok(parse_duration_ms(same).unwrap()), "{text}");
        }
        for wrong in [
            "",
            "10",
            "s",
            "-1s",
            "1h30",
            "1h0",
            "1m1h",
            "1h1h",
            "1h-5m",
            "0.5ms",
            "1 week",
            "99999999999999999999d",
        ] {
            assert!(parse_duration_ms(wrong).is_err(), "{wrong}");
        }
    }
}
