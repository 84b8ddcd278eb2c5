//! Configs, quotas and points in time as users type them. The commands, cluster files and the HTTP API share these parsers.

use std::ops::Range;

use super::timestamp::Timestamp;
use super::{parse_bytes, parse_duration_ms};

/// How the names of sizes and byte rates end if they lack the word "byte".
const SIZES: [&str; 3] = [".throttled.rate", ".buffer.size", ".receive.size"];
/// Numbers that are more likely years, dates without dashes, or Unix seconds than milliseconds in 1970.
const TOO_EARLY: Range<i64> = 1970..10_000_000_000;
/// From here on, a number is more likely microseconds, nanoseconds or a time without separators than a time after 2286.
const TOO_LATE: i64 = 10_000_000_000_000;

/// The value of a config or quota as brokers take it: `7d` becomes milliseconds and `1GiB` bytes, if the name calls for
/// them. Any other value is unchanged.
///
/// # Errors
/// The name, and what is wrong with the unit.
pub fn without_unit(name: &str, value: &str) -> Result<String, String> {
    let text = value.trim();
    let has_unit =
        text.starts_with(|it: char| it.is_ascii_digit()) && text.ends_with(char::is_alphabetic);
    let number = if has_unit && name.ends_with(".ms") {
        parse_duration_ms(text).map(|ms| ms.to_string())
    } else if has_unit && (name.contains("byte") || SIZES.iter().any(|end| name.ends_with(end))) {
        let is_rate = name.ends_with("rate") || name.ends_with(".per.second");
        let size = text.strip_suffix("/s").filter(|_| is_rate).unwrap_or(text);
        parse_bytes(size).map(|bytes| bytes.to_string())
    } else {
        Ok(value.to_owned())
    };
    number.map_err(|reason| format!("{name}: {reason}"))
}

/// The limit of the quota `key`. A byte rate may have a unit.
///
/// # Errors
/// The key, and what is wrong with the value.
pub fn quota_limit(key: &str, value: &str) -> Result<f64, String> {
    match without_unit(key, value)?.trim().parse::<f64>() {
        Ok(limit) if limit.is_finite() && limit > 0.0 => Ok(limit),
        _ => Err(format!("{key} must be a number above 0")),
    }
}

/// A [`Timestamp`], `now`, or a duration before `now_ms`: `1h`, or `-1h` as in rpk.
///
/// # Errors
/// The accepted forms. A number that is unlikely to be Unix milliseconds is refused.
pub fn time_at(text: &str, now_ms: i64) -> Result<Timestamp, String> {
    if text.parse::<i64>().is_ok_and(|ms| TOO_EARLY.contains(&ms) || ms >= TOO_LATE) {
        return Err(format!(
            "a number is read as Unix milliseconds, which makes this a time {}; give 13 digits (append 000 to Unix \
             seconds), or a time such as 2026-01-31 or 2026-01-31T12:00:00Z",
            if text.len() < 13 { "in 1970" } else { "after 2286" }
        ));
    }
    let absolute = text.parse::<Timestamp>();
    if absolute.is_ok() || text.parse::<i64>().is_ok() {
        return absolute;
    }
    let duration = if text == "now" { "0" } else { text.strip_prefix('-').unwrap_or(text) };
    match parse_duration_ms(duration) {
        Ok(ms) if !duration.starts_with('+') => {
            Ok(Timestamp(now_ms.saturating_sub_unsigned(ms).max(0)))
        }
        _ => absolute.map_err(|expected| format!("{expected}; or how long ago, such as 1h or 7d")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_durations_and_sizes_lose_their_units() {
        for (name, value, expected) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "-1", "-1"),
            ("max.message.bytes", "1MiB", "1048576"),
            ("leader.replication.throttled.rate", "10MB/s", "10000000"),
            ("ssl.key.password", " 7d", " 7d"),
        ] {
            assert_eq!(without_unit(name, value).as_deref(), Ok(expected), "{name}");
        }
        for (name, value) in [("retention.ms", "1GB"), ("retention.bytes", "1GB/s")] {
            assert!(without_unit(name, value).unwrap_err().starts_with(name));
        }
    }

    #[test]
    fn a_duration_is_a_time_in_the_past() {
        let now = 10_000_000;
        for (text, ms) in
            [("1h", 6_400_000), ("-1h30m", 4_600_000), ("now", now), ("1w", 0), ("0", 0), ("5", 5)]
        {
            assert_eq!(time_at(text, now), Ok(Timestamp(ms)), "{text}");
        }
        for wrong in ["+1h", "-5", "1y", "", "--follow"] {
            assert!(time_at(wrong, now).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_number_in_another_unit_than_milliseconds_is_refused() {
        for text in ["1769860800", "2026", "20260131", "20260131120000", "1769860800000000"] {
            assert!(time_at(text, 0).unwrap_err().contains("Unix milliseconds"), "{text}");
        }
        assert_eq!(time_at("1769860800000", 0), Ok(Timestamp(1_769_860_800_000)));
    }
}
