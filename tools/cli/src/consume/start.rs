//! Where `jangbu consume` starts and stops, and the spellings of `--offset` in kcat and rpk.

use std::str::FromStr;

use jangbu_base::config::parse_duration_ms;
use jangbu_terminal::timestamp::Timestamp;

use crate::values::time;

/// Digits of a time that rpk reads as seconds.
const SECONDS_DIGITS: usize = 10;

/// Where each partition is read from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    Beginning,
    End,
    Offset(i64),
    /// This many records before the end.
    Last(u64),
    Time(Timestamp),
}

/// Where rpk's `START:END` stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// At the end that the partition has now, which is the default here.
    Current,
    Offset(i64),
    Time(Timestamp),
}

/// The value of `--offset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Offsets {
    pub(super) start: Start,
    pub(super) end: Option<End>,
}

impl FromStr for Offsets {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let range = |(at, _)| {
            let (start, end) = (&text[..at], &text[at + 1..]);
            let is_timed = start.starts_with('@');
            let start =
                if matches!(start, "" | "@") { Start::Beginning } else { start.parse().ok()? };
            Some(Self { start, end: Some(End::parse(end, start, is_timed)?) })
        };
        // A time has colons of its own.
        let whole = text.parse().map(|start| Self { start, end: None });
        whole.or_else(|error| text.match_indices(':').find_map(range).ok_or(error))
    }
}

impl End {
    fn parse(text: &str, start: Start, is_timed: bool) -> Option<Self> {
        match (text, start, parse_duration_ms(text)) {
            ("end", ..) => Some(Self::Current),
            _ if !is_timed => text.parse().ok().filter(|offset| *offset >= 0).map(Self::Offset),
            // As in rpk, a duration without a minus counts from the start.
            (_, Start::Time(start), Ok(ms)) => {
                Some(Self::Time(Timestamp(start.0.saturating_add_unsigned(ms))))
            }
            _ => time_or_seconds(text).ok().map(Self::Time),
        }
    }
}

fn time_or_seconds(text: &str) -> Result<Timestamp, String> {
    let is_seconds = text.len() == SECONDS_DIGITS && text.parse::<u64>().is_ok();
    if is_seconds { time(&format!("{text}000")) } else { time(text) }
}

impl FromStr for Start {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(offset) = text.parse::<i64>() {
            return Ok(if offset < 0 {
                Self::Last(offset.unsigned_abs())
            } else {
                Self::Offset(offset)
            });
        }
        match (text, text.split_once('@')) {
            ("beginning" | "start" | "oldest" | "earliest", _) => Ok(Self::Beginning),
            ("end" | "newest" | "latest", _) => Ok(Self::End),
            ("stored", _) => Err("to continue from committed offsets, use --group".into()),
            (_, Some(("", at))) => time_or_seconds(at).map(Self::Time),
            (_, Some(("s", at))) => time(at).map(Self::Time),
            (_, Some(("e", _))) => Err("for an end time, use --until".into()),
            _ => Err(
                "expected an offset, -N for the last N records, beginning, end, @TIME, or a range such as 2:4".into(),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_are_read_as_in_kcat_and_rpk() {
        let noon = Start::Time(Timestamp(1_769_860_800_000));
        for (text, start) in [
            ("7", Start::Offset(7)),
            ("-5", Start::Last(5)),
            ("-5:end", Start::Last(5)),
            (":end", Start::Beginning),
            ("beginning", Start::Beginning),
            ("newest", Start::End),
            ("s@1769860800000", noon),
            ("@1769860800", noon),
            ("@2026-01-31T12:00:00Z:end", noon),
        ] {
            assert_eq!(text.parse().map(|it: Offsets| it.start), Ok(start), "{text}");
        }
        for wrong in ["", "stored", "2:", "2:-1", "2:4:6", "e@1769860800000", "@", "@-1h:soon"] {
            assert!(wrong.parse::<Offsets>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn ranges_are_read_as_in_rpk() {
        let noon = Start::Time(Timestamp(1_769_860_800_000));
        let one = End::Time(Timestamp(1_769_864_400_000));
        for (text, start, end) in [
            ("2:4", Start::Offset(2), End::Offset(4)),
            (":4", Start::Beginning, End::Offset(4)),
            ("@2026-01-31T12:00:00Z:2026-01-31T14:00:00+01:00", noon, one),
            ("@1769860800:1769864400", noon, one),
            ("@1769860800000:1h", noon, one),
            ("@:1769864400000", Start::Beginning, one),
        ] {
            assert_eq!(text.parse(), Ok(Offsets { start, end: Some(end) }), "{text}");
        }
    }
}
