//! A decoded JSON value as a value of a typed column.

use std::borrow::Cow;

use chrono::{DateTime, NaiveDate, NaiveDateTime};
use jangbu_schemas::ColumnType;
use serde_json::value::RawValue;

use crate::read::from_base64;

/// A value in its column's physical type.
#[derive(Debug, PartialEq)]
pub(super) enum Cell {
    Boolean(bool),
    Int32(i32),
    Int64(i64),
    Float(f32),
    Double(f64),
    Bytes(Vec<u8>),
}

/// A string's content, or the JSON text of any other value.
pub(super) fn text(json: &str) -> Cow<'_, str> {
    match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(content) if !content.contains('\\') => Cow::Borrowed(content),
        Some(_) => serde_json::from_str::<String>(json).map_or(Cow::Borrowed(json), Cow::Owned),
        None => Cow::Borrowed(json),
    }
}

/// The cell for a value that is not null, and whether it is exact. `None` if the type has no such value.
pub(super) fn convert(value: &RawValue, kind: ColumnType) -> Option<(Cell, bool)> {
    let json = value.get();
    let cell = match kind {
        ColumnType::Boolean => Cell::Boolean(json.parse().ok()?),
        ColumnType::Int32 => Cell::Int32(unscaled(json, 0)?.try_into().ok()?),
        ColumnType::Int64 => Cell::Int64(unscaled(json, 0)?.try_into().ok()?),
        ColumnType::UInt64 => Cell::Int64(u64::try_from(unscaled(json, 0)?).ok()?.cast_signed()),
        ColumnType::Float => {
            let float: f32 = text(json).parse().ok()?;
            let is_exact =
                is_same(json, &float.to_string()) || is_same(json, &f64::from(float).to_string());
            return Some((Cell::Float(float), is_exact));
        }
        ColumnType::Double => {
            let float: f64 = text(json).parse().ok()?;
            return Some((Cell::Double(float), is_same(json, &float.to_string())));
        }
        ColumnType::String => Cell::Bytes(text(json).into_owned().into_bytes()),
        ColumnType::Json => Cell::Bytes(json.into()),
        ColumnType::Bytes if json.starts_with('"') => {
            Cell::Bytes(from_base64(&text(json)).ok()?.into())
        }
        ColumnType::Bytes => return None,
        ColumnType::Date => Cell::Int32(text(json).parse::<NaiveDate>().ok()?.to_epoch_days()),
        ColumnType::TimestampMillis => return timestamp(&text(json), 1_000_000),
        ColumnType::TimestampMicros => return timestamp(&text(json), 1_000),
        ColumnType::Decimal { precision, scale } => {
            let number = unscaled(&text(json), scale)?;
            let fits = number.unsigned_abs() < 10_u128.checked_pow(precision)?;
            Cell::Bytes(fits.then(|| number.to_be_bytes())?.into())
        }
    };
    Some((cell, true))
}

fn timestamp(text: &str, unit_nanos: u32) -> Option<(Cell, bool)> {
    let time = match text.parse::<DateTime<chrono::Utc>>() {
        Ok(time) => time,
        Err(_) => text.parse::<NaiveDateTime>().ok()?.and_utc(),
    };
    let nanos = time.timestamp_subsec_nanos();
    let units = time.timestamp().checked_mul((1_000_000_000 / unit_nanos).into())?;
    let units = units.checked_add((nanos / unit_nanos).into())?;
    Some((Cell::Int64(units), nanos.is_multiple_of(unit_nanos)))
}

/// A plain decimal number times 10^`scale`, if that is an integer.
fn unscaled(text: &str, scale: u32) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction = fraction.trim_end_matches('0');
    let padding = scale.checked_sub(fraction.len().try_into().ok()?)?;
    let digits: i128 = match fraction {
        "" => whole.parse().ok()?,
        _ => format!("{whole}{fraction}").parse().ok()?,
    };
    digits.checked_mul(10_i128.checked_pow(padding)?)
}

/// Whether a JSON value and the printed float that was parsed from it have the same significant digits.
fn is_same(json: &str, printed: &str) -> bool {
    fn digits(number: &str) -> impl Iterator<Item = u8> {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        mantissa.trim_matches(['-', '0', '.']).bytes().filter(|byte| *byte != b'.')
    }
    let is_special = matches!(json, "\"NaN\"" | "\"Infinity\"" | "\"-Infinity\"");
    is_special || digits(json).eq(digits(printed))
}

#[cfg(test)]
mod tests {
    use super::{Cell, ColumnType, convert};

    #[test]
    fn a_value_that_its_column_would_change_is_reported() {
        let decimal = ColumnType::Decimal { precision: 4, scale: 2 };
        let cases = [
            ("7.0", ColumnType::Int32, Some((Cell::Int32(7), true))),
            ("2147483648", ColumnType::Int32, None),
            ("\"7\"", ColumnType::Int64, None),
            ("18446744073709551615", ColumnType::UInt64, Some((Cell::Int64(-1), true))),
            ("1.5e3", ColumnType::Double, Some((Cell::Double(1500.0), true))),
            ("\"-Infinity\"", ColumnType::Float, Some((Cell::Float(f32::NEG_INFINITY), true))),
            ("9007199254740993", ColumnType::Double, Some((Cell::Double(2_f64.powi(53)), false))),
            ("\"1969-12-31\"", ColumnType::Date, Some((Cell::Int32(-1), true))),
            (
                "\"1970-01-01T01:00:00.0000015+01:00\"",
                ColumnType::TimestampMicros,
                Some((Cell::Int64(1), false)),
            ),
            ("\"-0.5\"", decimal, Some((Cell::Bytes((-50_i128).to_be_bytes().into()), true))),
            ("\"0.125\"", decimal, None),
            ("\"100\"", decimal, None),
            ("\"/w==\"", ColumnType::Bytes, Some((Cell::Bytes(vec![0xff]), true))),
        ];
        for (json, kind, expected) in cases {
            assert_eq!(convert(serde_json::from_str(json).unwrap(), kind), expected, "{json}");
        }
    }
}
