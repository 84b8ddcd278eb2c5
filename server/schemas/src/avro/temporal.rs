//! The logical types for dates, times and timestamps: counts of units, to and from ISO 8601.

use chrono::{Datelike, NaiveDate};

const DAY_SECONDS: i64 = 86_400;

/// The number in a variant is the digits after the second's point: 3, 6 or 9.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Temporal {
    Date,
    Time(u8),
    Timestamp(u8),
    LocalTimestamp(u8),
}

impl Temporal {
    /// The logical type of that name, if it may annotate the type `keyword`.
    pub(super) fn new(name: &str, keyword: &str) -> Option<Self> {
        Some(match (name, keyword) {
            ("date", "int") => Self::Date,
            ("time-millis", "int") => Self::Time(3),
            ("time-micros", "long") => Self::Time(6),
            ("timestamp-millis", "long") => Self::Timestamp(3),
            ("timestamp-micros", "long") => Self::Timestamp(6),
            ("timestamp-nanos", "long") => Self::Timestamp(9),
            ("local-timestamp-millis", "long") => Self::LocalTimestamp(3),
            ("local-timestamp-micros", "long") => Self::LocalTimestamp(6),
            ("local-timestamp-nanos", "long") => Self::LocalTimestamp(9),
            _ => return None,
        })
    }

    /// For messages.
    pub(super) fn example(self) -> &'static str {
        match self {
            Self::Date => "a date such as 2026-12-26",
            Self::Time(_) => "a time such as 14:30:00.250",
            Self::Timestamp(_) => "a timestamp such as 2026-12-26T14:30:00Z",
            Self::LocalTimestamp(_) => "a local timestamp such as 2026-12-26T14:30:00",
        }
    }

    /// `None` outside the years 0 to 9999, or for a time outside a day.
    pub(super) fn format(self, count: i64) -> Option<String> {
        match self {
            Self::Date => format_date(count),
            Self::Time(digits) => {
                (0..DAY_SECONDS * unit(digits)).contains(&count).then(|| format_time(count, digits))
            }
            Self::Timestamp(digits) | Self::LocalTimestamp(digits) => {
                let day = DAY_SECONDS * unit(digits);
                let date = format_date(count.div_euclid(day))?;
                let zone = if matches!(self, Self::Timestamp(_)) { "Z" } else { "" };
                Some(format!("{date}T{}{zone}", format_time(count.rem_euclid(day), digits)))
            }
        }
    }

    /// A timestamp without an offset is in UTC. Nothing is rounded.
    pub(super) fn parse(self, text: &str) -> Result<i64, String> {
        let malformed = || format!("is not {}", self.example());
        let mut scanner = Scanner(text.trim());
        let moment = match self {
            Self::Time(_) => scanner.time(),
            _ => scanner.timestamp(),
        };
        let Moment { seconds, fraction, offset_seconds } =
            moment.filter(|_| scanner.0.is_empty()).ok_or_else(malformed)?;
        let digits = match self {
            Self::Timestamp(digits) => digits,
            _ if offset_seconds != 0 => return Err("has a time zone, which would be lost".into()),
            Self::Time(digits) | Self::LocalTimestamp(digits) => digits,
            Self::Date if seconds % DAY_SECONDS == 0 && fraction.is_empty() => {
                return Ok(seconds / DAY_SECONDS);
            }
            Self::Date => return Err("has a time of day, which would be lost".into()),
        };
        if fraction.len() > usize::from(digits) {
            return Err(format!("has more than {digits} digits after the second"));
        }
        let padded = fraction.bytes().chain(std::iter::repeat(b'0')).take(digits.into());
        let whole = i128::from(seconds - offset_seconds);
        let count = padded.fold(whole, |count, digit| count * 10 + i128::from(digit - b'0'));
        i64::try_from(count).map_err(|_| "is out of range".into())
    }
}

/// The units in a second.
fn unit(digits: u8) -> i64 {
    10_i64.pow(digits.into())
}

fn format_date(days: i64) -> Option<String> {
    let date = NaiveDate::from_epoch_days(days.try_into().ok()?)?;
    (0..=9999).contains(&date.year()).then(|| date.to_string())
}

fn format_time(count: i64, digits: u8) -> String {
    let (seconds, fraction) = (count / unit(digits), count % unit(digits));
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!("{hour:02}:{minute:02}:{second:02}.{fraction:0width$}", width = usize::from(digits))
}

#[derive(Default)]
struct Moment<'a> {
    /// Since midnight or the epoch, on the local clock.
    seconds: i64,
    /// Without trailing zeros.
    fraction: &'a str,
    offset_seconds: i64,
}

/// The unread part of `YYYY-MM-DD[(T| )hh:mm[:ss[.f]][ ][Z|UTC|(+|-)hh[[:]mm]]]`.
struct Scanner<'a>(&'a str);

impl<'a> Scanner<'a> {
    fn skip(&mut self, any_of: &[char]) -> bool {
        self.0.strip_prefix(any_of).map(|rest| self.0 = rest).is_some()
    }

    fn number(&mut self, digits: usize, end: u16) -> Option<u16> {
        let (number, rest) = self.0.split_at_checked(digits)?;
        self.0 = rest;
        number.parse().ok().filter(|&value| value < end && !number.starts_with('+'))
    }

    fn number_after(&mut self, separator: char, end: u16) -> Option<u16> {
        self.skip(&[separator]).then(|| self.number(2, end))?
    }

    fn timestamp(&mut self) -> Option<Moment<'a>> {
        let year = self.number(4, 10_000)?;
        let (month, day) = (self.number_after('-', 13)?, self.number_after('-', 32)?);
        let date = NaiveDate::from_ymd_opt(year.into(), month.into(), day.into())?;
        let mut moment = if self.skip(&['T', 't', ' ']) { self.time()? } else { Moment::default() };
        moment.seconds += i64::from(date.to_epoch_days()) * DAY_SECONDS;
        Some(moment)
    }

    fn time(&mut self) -> Option<Moment<'a>> {
        let minutes = self.number(2, 24)? * 60 + self.number_after(':', 60)?;
        let mut seconds = i64::from(minutes) * 60;
        let mut fraction = "";
        if self.skip(&[':']) {
            seconds += i64::from(self.number(2, 60)?);
            if self.skip(&['.']) {
                let digits = self.0.bytes().take_while(u8::is_ascii_digit).count();
                (fraction, self.0) = self.0.split_at_checked(digits).filter(|_| digits > 0)?;
            }
        }
        let offset_seconds = self.offset_seconds()?;
        Some(Moment { seconds, fraction: fraction.trim_end_matches('0'), offset_seconds })
    }

    fn offset_seconds(&mut self) -> Option<i64> {
        self.skip(&[' ']);
        if ["", "Z", "z", "UTC"].contains(&self.0) {
            self.0 = "";
            return Some(0);
        }
        let sign = if self.0.starts_with('-') { -1 } else { 1 };
        let hours = self.skip(&['+', '-']).then(|| self.number(2, 24))??;
        let minutes = if self.skip(&[':']) || !self.0.is_empty() { self.number(2, 60)? } else { 0 };
        Some(sign * 60 * i64::from(hours * 60 + minutes))
    }
}
