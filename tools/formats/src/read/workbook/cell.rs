//! The text of a worksheet cell.
//!
//! A number is its stored value, not the rounded one that is displayed. Dates and times are ISO 8601.

use std::borrow::Cow;

use calamine::{Data, ExcelDateTime, Style};

use super::Position;

const DAY_MS: f64 = 86_400_000.0;

/// The serial number of 10000-01-01, the first day that spreadsheets cannot show.
const DAYS_MAX: f64 = 2_958_466.0;

/// The widest zero padding that is applied.
const DIGITS_MAX: usize = 64;

/// What a cell's number format says about its text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Unknown,
    /// Padded with zeros to this width, like a postal code.
    Digits(usize),
    /// Shows the hour, so that midnight is a time and not just a date.
    Clock,
}

impl Format {
    pub(super) fn of(style: &Style) -> Self {
        let Some(format) = &style.number_format else { return Self::Unknown };
        let code = &format.format_code;
        if code.len() <= DIGITS_MAX && code.bytes().all(|byte| byte == b'0') {
            return Self::Digits(code.len());
        }
        let code = code.to_ascii_lowercase();
        if code.contains("h:m") { Self::Clock } else { Self::Unknown }
    }
}

pub(super) fn text(value: &Data, format: Format) -> Cow<'_, str> {
    match value {
        Data::Empty => "".into(),
        Data::String(text) | Data::DateTimeIso(text) => text.as_str().into(),
        Data::DurationIso(text) => iso_duration(text).map_or(text.as_str().into(), Cow::Owned),
        Data::Bool(true) => "TRUE".into(),
        Data::Bool(false) => "FALSE".into(),
        Data::Int(value) => value.to_string().into(),
        Data::Float(value) => number(*value, format).into(),
        Data::DateTime(value) => {
            date_time(value, format).unwrap_or_else(|| number(value.as_f64(), format)).into()
        }
        Data::Error(error) => error.to_string().into(),
    }
}

/// A cell's name, such as `B7`.
pub(super) fn name((row, column): Position) -> String {
    let mut name = (u64::from(row) + 1).to_string();
    let mut rest = Some(column);
    while let Some(column) = rest {
        name.insert(0, char::from(b'A' + (column % 26) as u8));
        rest = (column / 26).checked_sub(1);
    }
    name
}

/// The shortest text that reads back as the same number.
fn number(value: f64, format: Format) -> String {
    match format {
        _ if value != 0.0 && !(1e-9..1e21).contains(&value.abs()) => format!("{value:e}"),
        Format::Digits(width) if value >= 0.0 && value.fract() == 0.0 => format!("{value:0width$}"),
        _ => value.to_string(),
    }
}

/// `None` if the value is outside the calendar.
fn date_time(value: &ExcelDateTime, format: Format) -> Option<String> {
    let days = value.as_f64();
    if !(-DAYS_MAX..DAYS_MAX).contains(&days) {
        return None;
    }
    if value.is_duration() || (0.0..1.0).contains(&days) {
        return Some(clock(days * DAY_MS));
    }
    let moment = value.as_datetime().filter(|_| days > 0.0)?;
    let is_date = format != Format::Clock && moment.time() == chrono::NaiveTime::MIN;
    Some(moment.format(if is_date { "%Y-%m-%d" } else { "%Y-%m-%dT%H:%M:%S%.f" }).to_string())
}

/// A time of day or a duration as `HH:MM:SS`, with milliseconds if there are any.
fn clock(ms: f64) -> String {
    let (sign, ms) = (if ms < 0.0 { "-" } else { "" }, ms.abs().round());
    let (hours, minutes) = ((ms / 3_600_000.0).floor(), (ms / 60_000.0).floor() % 60.0);
    let seconds = ms % 60_000.0 / 1000.0;
    match ms % 1000.0 == 0.0 {
        true => format!("{sign}{hours:02}:{minutes:02}:{seconds:02}"),
        false => format!("{sign}{hours:02}:{minutes:02}:{seconds:06.3}"),
    }
}

/// OpenDocument stores a time as `PT12H30M00S`.
fn iso_duration(text: &str) -> Option<String> {
    let (hours, rest) = text.strip_prefix("PT")?.split_once('H')?;
    let (minutes, seconds) = rest.strip_suffix('S')?.split_once('M')?;
    let minutes =
        f64::from(hours.parse::<u32>().ok()?) * 60.0 + f64::from(minutes.parse::<u8>().ok()?);
    let seconds = seconds.parse::<f64>().ok().filter(|seconds| (0.0..61.0).contains(seconds))?;
    Some(clock((minutes * 60.0 + seconds) * 1000.0))
}
