//! Parses the values of properties. Words are matched without regard to case, as in librdkafka.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use super::problem::Fault;
use crate::config::LONGEST;

pub(super) type Parsed<T> = Result<T, Fault>;

pub(super) fn number<T: FromStr + PartialOrd + Display>(
    text: &str,
    range: RangeInclusive<T>,
) -> Parsed<T> {
    let number = text.trim().parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| {
        Fault::expected(format!("an integer from {} to {}", range.start(), range.end()))
    })
}

/// A size or a count that fits the protocol's 32 bits.
pub(super) fn positive(text: &str) -> Parsed<usize> {
    number(text, 1..=i32::MAX as usize)
}

pub(super) fn kibibytes(text: &str) -> Parsed<usize> {
    positive(text).map(|kib| kib.saturating_mul(1024))
}

/// librdkafka allows fractions in `linger.ms`.
pub(super) fn millis(text: &str) -> Parsed<Duration> {
    let ms = text.trim().parse::<f64>().ok().filter(|ms| ms.is_finite() && *ms >= 0.0);
    let ms = ms.ok_or_else(|| Fault::expected("a number of milliseconds"))?;
    Ok(Duration::try_from_secs_f64(ms / 1000.0).map_or(LONGEST, |it| it.min(LONGEST)))
}

pub(super) fn timeout(text: &str) -> Parsed<Duration> {
    let timeout = millis(text).ok().filter(|it| *it >= Duration::from_millis(1));
    timeout.ok_or_else(|| Fault::expected("a number of milliseconds, at least 1"))
}

pub(super) fn boolean(text: &str) -> Parsed<bool> {
    let words =
        [("true", true), ("t", true), ("1", true), ("false", false), ("f", false), ("0", false)];
    choice(text, &words).map_err(|_| Fault::expected("true or false"))
}

pub(super) fn choice<T: Copy>(text: &str, choices: &[(&str, T)]) -> Parsed<T> {
    let found = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(text));
    found.map(|(_, value)| *value).ok_or_else(|| {
        let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
        Fault::expected(format!("one of {}", words.join(", ")))
    })
}

pub(super) fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| it == ',' || it.is_whitespace()).filter(|item| !item.is_empty())
}

/// The simple name of one of Kafka's own classes. An application's class of the same name may do anything.
pub(super) fn kafka_class(text: &str) -> Option<&str> {
    text.strip_prefix("org.apache.kafka.")?.rsplit('.').next()
}
