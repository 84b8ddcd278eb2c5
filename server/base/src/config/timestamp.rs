//! Points in time as users write them.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, FixedOffset, SecondsFormat};

/// Milliseconds since 1970, UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timestamp(pub i64);

/// With milliseconds, so that the text parses to the same time.
impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match DateTime::from_timestamp_millis(self.0) {
            Some(time) => f.write_str(&time.to_rfc3339_opts(SecondsFormat::Millis, true)),
            None => write!(f, "{}", self.0),
        }
    }
}

impl FromStr for Timestamp {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(ms) = text.parse::<i64>() {
            return if ms >= 0 {
                Ok(Self(ms))
            } else {
                Err("timestamps before 1970 are not supported".into())
            };
        }
        let expected = "expected milliseconds since the Unix epoch, a date such as 2026-01-31, or a time with its zone such as \
             2026-01-31T12:00:00Z";
        let midnight = || parse_rfc3339(&format!("{text}T00:00:00Z"));
        match parse_rfc3339(text).or_else(midnight) {
            // Negative timestamps have special meanings in ListOffsets.
            Some(ms) => Ok(Self(ms.max(0))),
            None => Err(expected.into()),
        }
    }
}

/// Reads `2026-01-31T12:00:00[.123](Z|+02:00)` (RFC 3339) as milliseconds.
pub fn parse_rfc3339(text: &str) -> Option<i64> {
    text.parse::<DateTime<FixedOffset>>().ok().map(|time| time.timestamp_millis())
}

#[cfg(test)]
mod tests {
    use super::Timestamp;

    #[test]
    fn times_are_read_as_date_prints_them() {
        let cases = [
            ("0", 0),
            ("2026-01-31", 1_769_817_600_000),
            ("2026-1-31t13:59:60+02:00", 1_769_860_800_000),
            ("1700000000000", 1_700_000_000_000),
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T23:59:59.5Z", 951_868_799_500),
            ("2026-01-31T12:00:00Z", 1_769_860_800_000),
            ("2026-01-31T14:00:00+02:00", 1_769_860_800_000),
            ("2026-01-31 12:00:00.123456Z", 1_769_860_800_123),
        ];
        for (text, expected) in cases {
            assert_eq!(text.parse(), Ok(Timestamp(expected)), "{text}");
        }
    }

    #[test]
    fn what_is_no_time_is_refused() {
        for text in
            ["", "-5", "yesterday", "2026-02-29T00:00:00Z", "2026-02-30", "2026-01-31T12:00:00"]
        {
            assert!(text.parse::<Timestamp>().is_err(), "{text}");
        }
    }
}
