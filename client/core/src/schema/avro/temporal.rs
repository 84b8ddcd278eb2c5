//! Avro's dates, times and timestamps in the forms that serde gives them.
//!
//! ```text
//! chrono, jiff   ISO 8601 text
//! time           a tuple: (year, day of year), (hour, minute, second, nanosecond), both, or both and the offset (h, m, s)
//! SystemTime     seconds and nanoseconds since 1970
//! ```
//!
//! Digits below the schema's unit are dropped, as in Java. A time without an offset is not taken for an instant.

use apache_avro::Schema;
use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, NaiveTime, Timelike, Utc};

const SECOND_NS: i128 = 1_000_000_000;
const DAY_NS: i128 = 86_400 * SECOND_NS;

/// A logical type that counts units since 1970, or since midnight.
#[derive(Debug, Clone, Copy)]
pub(super) struct Temporal {
    kind: Kind,
    unit_ns: i128,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Date,
    Time,
    Instant,
    Local,
}

impl Temporal {
    pub(super) fn of(schema: &Schema) -> Option<Self> {
        let (kind, unit_ns) = match schema {
            Schema::Date => (Kind::Date, DAY_NS),
            Schema::TimeMillis => (Kind::Time, 1_000_000),
            Schema::TimeMicros => (Kind::Time, 1_000),
            Schema::TimestampMillis => (Kind::Instant, 1_000_000),
            Schema::TimestampMicros => (Kind::Instant, 1_000),
            Schema::TimestampNanos => (Kind::Instant, 1),
            Schema::LocalTimestampMillis => (Kind::Local, 1_000_000),
            Schema::LocalTimestampMicros => (Kind::Local, 1_000),
            Schema::LocalTimestampNanos => (Kind::Local, 1),
            _ => return None,
        };
        Some(Self { kind, unit_ns })
    }

    /// Whether both count the same thing, perhaps in different units.
    pub(super) fn is_like(self, other: Self) -> bool {
        self.kind == other.kind
    }

    /// A count of the units of `from`, in its own.
    pub(super) fn convert(self, count: i64, from: Self) -> Option<i128> {
        self.count(i128::from(count) * from.unit_ns)
    }

    pub(super) fn parse(self, text: &str) -> Option<i128> {
        let at: NaiveDateTime = match self.kind {
            Kind::Date => text.parse::<NaiveDate>().ok()?.into(),
            Kind::Time => on_first_day(text.parse().ok()?),
            Kind::Local => text.parse().ok()?,
            // jiff appends the zone's name (RFC 9557).
            Kind::Instant => text.split('[').next()?.parse::<DateTime<Utc>>().ok()?.naive_utc(),
        };
        self.count(nanoseconds(at))
    }

    /// Counts a tuple of the `time` crate.
    pub(super) fn join(self, parts: &[i64]) -> Option<i128> {
        self.count(match (self.kind, parts) {
            (Kind::Date, _) => nanoseconds(date(parts)?.into()),
            (Kind::Time, _) => nanoseconds(on_first_day(time(parts)?)),
            (Kind::Instant, &[.., hours, minutes, seconds]) if parts.len() == 9 => {
                let [hours, minutes, seconds] = [hours, minutes, seconds].map(i128::from);
                let offset = (hours * 60 + minutes) * 60 + seconds;
                nanoseconds(date_time(&parts[..6])?) - offset * SECOND_NS
            }
            _ => nanoseconds(date_time(parts)?),
        })
    }

    /// Counts the fields of a `SystemTime`.
    pub(super) fn join_system_time(self, parts: &[i64]) -> Option<i128> {
        let (Kind::Instant, &[seconds, nanoseconds]) = (self.kind, parts) else { return None };
        self.count(i128::from(seconds) * SECOND_NS + i128::from(nanoseconds))
    }

    fn count(self, nanoseconds: i128) -> Option<i128> {
        self.holds(nanoseconds).then(|| nanoseconds.div_euclid(self.unit_ns))
    }

    fn holds(self, nanoseconds: i128) -> bool {
        self.kind != Kind::Time || (0..DAY_NS).contains(&nanoseconds)
    }

    fn at(self, count: i64) -> Option<DateTime<Utc>> {
        let nanoseconds = Some(i128::from(count) * self.unit_ns).filter(|it| self.holds(*it))?;
        let seconds = nanoseconds.div_euclid(SECOND_NS).try_into().ok()?;
        DateTime::from_timestamp(seconds, nanoseconds.rem_euclid(SECOND_NS).try_into().ok()?)
    }

    pub(super) fn format(self, count: i64) -> Option<String> {
        // chrono's `Debug` is ISO 8601.
        let at = self.at(count)?;
        Some(match self.kind {
            Kind::Date => format!("{:?}", at.date_naive()),
            Kind::Time => format!("{:?}", at.time()),
            Kind::Local => format!("{:?}", at.naive_utc()),
            Kind::Instant => format!("{at:?}"),
        })
    }

    /// The tuple of the `time` crate that has `length` parts.
    pub(super) fn split(self, count: i64, length: usize) -> Option<Vec<i64>> {
        let at = self.at(count)?;
        let rest = [at.ordinal(), at.hour(), at.minute(), at.second(), at.nanosecond(), 0, 0, 0];
        let all = [at.year().into()].into_iter().chain(rest.map(i64::from));
        let skipped = match (self.kind, length) {
            (Kind::Date, 2) | (Kind::Instant | Kind::Local, 6) | (Kind::Instant, 9) => 0,
            (Kind::Time, 4) => 2,
            _ => return None,
        };
        Some(all.skip(skipped).take(length).collect())
    }

    /// The fields of a `SystemTime`.
    pub(super) fn split_system_time(self, count: i64) -> Option<Vec<i64>> {
        let at = self.at(count).filter(|_| self.kind == Kind::Instant)?;
        Some(vec![at.timestamp(), at.nanosecond().into()])
    }
}

fn nanoseconds(at: NaiveDateTime) -> i128 {
    i128::from(at.and_utc().timestamp()) * SECOND_NS + i128::from(at.nanosecond())
}

fn on_first_day(time: NaiveTime) -> NaiveDateTime {
    DateTime::UNIX_EPOCH.date_naive().and_time(time)
}

fn date(parts: &[i64]) -> Option<NaiveDate> {
    let &[year, day] = parts else { return None };
    NaiveDate::from_yo_opt(year.try_into().ok()?, day.try_into().ok()?)
}

fn time(parts: &[i64]) -> Option<NaiveTime> {
    let [hour, minute, second, nanosecond] = parts.as_array()?.map(|it| u32::try_from(it).ok());
    NaiveTime::from_hms_nano_opt(hour?, minute?, second?, nanosecond?)
}

fn date_time(parts: &[i64]) -> Option<NaiveDateTime> {
    let (day, rest) = parts.split_at_checked(2)?;
    Some(date(day)?.and_time(time(rest)?))
}
