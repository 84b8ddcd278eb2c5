//! One physical Parquet value as JSON, according to its column's annotation.

use chrono::{DateTime, NaiveDate, NaiveTime, SecondsFormat};
use jangbu_server::bytes_in_json::base64;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical};
use parquet::record::Field;
use parquet::schema::types::Type;
use serde_json::{Number, Value};

use crate::produce::encode::Alternatives;

const NANOS_PER_SECOND: i128 = 1_000_000_000;
/// The Julian day number of 1970-01-01.
const JULIAN_EPOCH: i128 = 2_440_588;
/// The size and the scale of a decimal. Printing one takes time quadratic in its size.
const DECIMAL_MAX: usize = 1_000;

/// Whether the column holds plain bytes.
pub(super) fn is_binary(kind: &Type) -> bool {
    let info = kind.get_basic_info();
    kind.is_primitive()
        && kind.get_physical_type() != Physical::INT96
        && info.converted_type() == ConvertedType::NONE
        && info.logical_type_ref().is_none()
}

pub(super) fn value(
    field: &Field,
    kind: &Type,
    alternatives: &mut Alternatives,
) -> Result<Value, String> {
    let converted = kind.get_basic_info().converted_type();
    let is_decimal = converted == ConvertedType::DECIMAL;
    match field {
        Field::Bool(value) => Ok(Value::Bool(*value)),
        Field::Float(value) => Ok(float(f64::from(*value))),
        Field::Double(value) => Ok(float(*value)),
        Field::Int(value) if is_decimal => decimal(&value.to_be_bytes(), kind, alternatives),
        Field::Long(value) if is_decimal => decimal(&value.to_be_bytes(), kind, alternatives),
        Field::Bytes(bytes) if is_decimal => decimal(bytes.data(), kind, alternatives),
        Field::Int(value) if converted == ConvertedType::UINT_32 => {
            Ok(value.cast_unsigned().into())
        }
        Field::Long(value) if converted == ConvertedType::UINT_64 => {
            Ok(value.cast_unsigned().into())
        }
        Field::Int(value) => integer(i64::from(*value), kind),
        Field::Long(value) => integer(*value, kind),
        Field::Bytes(bytes) => binary(bytes.data(), kind, alternatives),
        other => Err(format!("unsupported value {other}")),
    }
}

fn float(value: f64) -> Value {
    match Number::from_f64(value) {
        Some(number) => Value::Number(number),
        None if value.is_nan() => "NaN".into(),
        None if value > 0.0 => "Infinity".into(),
        None => "-Infinity".into(),
    }
}

fn integer(value: i64, kind: &Type) -> Result<Value, String> {
    let info = kind.get_basic_info();
    let nanos = |unit: &TimeUnit| {
        i128::from(value)
            * match unit {
                TimeUnit::MILLIS => 1_000_000,
                TimeUnit::MICROS => 1_000,
                TimeUnit::NANOS => 1,
            }
    };
    let text = match (info.logical_type_ref(), info.converted_type()) {
        (Some(LogicalType::Timestamp(stamp)), _) => {
            timestamp(nanos(&stamp.unit), stamp.is_adjusted_to_u_t_c)
        }
        (Some(LogicalType::Time(clock)), _) => time(nanos(&clock.unit)),
        (_, ConvertedType::TIMESTAMP_MILLIS) => timestamp(nanos(&TimeUnit::MILLIS), true),
        (_, ConvertedType::TIMESTAMP_MICROS) => timestamp(nanos(&TimeUnit::MICROS), true),
        (_, ConvertedType::TIME_MILLIS) => time(nanos(&TimeUnit::MILLIS)),
        (_, ConvertedType::TIME_MICROS) => time(nanos(&TimeUnit::MICROS)),
        (_, ConvertedType::DATE) => {
            let date = i32::try_from(value).ok().and_then(NaiveDate::from_epoch_days);
            date.map(|date| date.to_string())
        }
        _ => return Ok(value.into()),
    };
    text.map(Value::String).ok_or_else(|| format!("date or time {value} is out of range"))
}

/// RFC 3339; without a zone for a local timestamp.
fn timestamp(nanos: i128, is_utc: bool) -> Option<String> {
    let seconds = i64::try_from(nanos.div_euclid(NANOS_PER_SECOND)).ok()?;
    let fraction = u32::try_from(nanos.rem_euclid(NANOS_PER_SECOND)).ok()?;
    let mut text =
        DateTime::from_timestamp(seconds, fraction)?.to_rfc3339_opts(SecondsFormat::AutoSi, true);
    if !is_utc {
        text.pop();
    }
    Some(text)
}

fn time(nanos: i128) -> Option<String> {
    let seconds = u32::try_from(nanos / NANOS_PER_SECOND).ok()?;
    let fraction = u32::try_from(nanos % NANOS_PER_SECOND).ok()?;
    NaiveTime::from_num_seconds_from_midnight_opt(seconds, fraction).map(|time| time.to_string())
}

fn binary(bytes: &[u8], kind: &Type, alternatives: &mut Alternatives) -> Result<Value, String> {
    let info = kind.get_basic_info();
    let text = || std::str::from_utf8(bytes).map_err(|error| format!("invalid UTF-8: {error}"));
    if kind.get_physical_type() == Physical::INT96 {
        return int96(bytes).map(Value::String).ok_or_else(|| "invalid INT96 timestamp".to_owned());
    }
    Ok(match (info.logical_type_ref(), info.converted_type(), bytes) {
        (_, ConvertedType::UTF8 | ConvertedType::ENUM, _) => text()?.into(),
        (_, ConvertedType::JSON, _) => {
            let value: Value =
                serde_json::from_slice(bytes).map_err(|error| format!("invalid JSON: {error}"))?;
            if !value.is_string() && !value.is_null() {
                alternatives.push((value.clone(), text()?.into()));
            }
            value
        }
        (Some(LogicalType::Uuid), ..) => uuid(bytes).into(),
        (Some(LogicalType::Float16), _, &[low, high]) => {
            float(half(u16::from_le_bytes([low, high])))
        }
        _ => base64(bytes).into(),
    })
}

/// Nanoseconds of the day, then the Julian day, both little endian.
fn int96(bytes: &[u8]) -> Option<String> {
    let (nanos, day) = bytes.split_first_chunk()?;
    let days = i128::from(i32::from_le_bytes(day.try_into().ok()?)) - JULIAN_EPOCH;
    timestamp(days * 86_400 * NANOS_PER_SECOND + i128::from(i64::from_le_bytes(*nanos)), true)
}

fn uuid(bytes: &[u8]) -> String {
    let dash = |index| if matches!(index, 4 | 6 | 8 | 10) { "-" } else { "" };
    bytes.iter().enumerate().map(|(index, byte)| format!("{}{byte:02x}", dash(index))).collect()
}

/// An IEEE 754 binary16 value.
fn half(bits: u16) -> f64 {
    let (exponent, fraction) = (i32::from(bits >> 10 & 31), f64::from(bits & 1023));
    let magnitude = match exponent {
        0 => fraction * 2_f64.powi(-24),
        31 if bits & 1023 == 0 => f64::INFINITY,
        31 => f64::NAN,
        _ => (1024.0 + fraction) * 2_f64.powi(exponent - 25),
    };
    if bits >> 15 == 0 { magnitude } else { -magnitude }
}

/// A string; a JSON number is its alternative if one has the same digits.
fn decimal(bytes: &[u8], kind: &Type, alternatives: &mut Alternatives) -> Result<Value, String> {
    let scale = usize::try_from(kind.get_scale()).unwrap_or(0);
    if bytes.len().max(scale) > DECIMAL_MAX {
        return Err(format!("the size or scale of a decimal exceeds {DECIMAL_MAX}"));
    }
    let text = decimal_text(bytes, scale);
    let shortest = if scale > 0 { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    let is_exact = |number: &Number| {
        !number.is_f64() || number.as_f64().is_some_and(|float| float.to_string() == shortest)
    };
    if let Some(number) = shortest.parse().ok().filter(is_exact) {
        alternatives.push((text.as_str().into(), Value::Number(number)));
    }
    Ok(text.into())
}

/// Prints a big-endian two's complement integer with `scale` digits after the point.
fn decimal_text(bytes: &[u8], scale: usize) -> String {
    let is_negative = bytes.first().is_some_and(|first| *first >= 0x80);
    // Decimal digits, least significant first. A negative number's magnitude is its complement plus one.
    let mut digits = vec![0_u32; scale + 1];
    let mut multiply_add = |factor: u32, mut carry: u32| {
        for digit in &mut digits {
            carry += *digit * factor;
            (*digit, carry) = (carry % 10, carry / 10);
        }
        while carry > 0 {
            digits.push(carry % 10);
            carry /= 10;
        }
    };
    for byte in bytes {
        multiply_add(256, u32::from(if is_negative { !byte } else { *byte }));
    }
    multiply_add(1, u32::from(is_negative));
    let mut text: String = digits.iter().rev().filter_map(|d| char::from_digit(*d, 10)).collect();
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    if is_negative { format!("-{text}") } else { text }
}

#[cfg(test)]
mod tests {
    use super::{decimal_text, half};

    #[test]
    fn decimals_keep_every_digit() {
        for number in [0, 1, -1, 255, -256, 1_000_000, i128::MAX, i128::MIN] {
            assert_eq!(decimal_text(&number.to_be_bytes(), 0), number.to_string());
        }
        assert_eq!(decimal_text(&(-5_i32).to_be_bytes(), 3), "-0.005");
        assert_eq!(decimal_text(&1250_i16.to_be_bytes(), 2), "12.50");
    }

    #[test]
    fn half_precision_floats_are_widened() {
        let cases = [(0x3c00, 1.0), (0xc100, -2.5), (0x7bff, 65504.0), (0x7c00, f64::INFINITY)];
        for (bits, expected) in cases {
            assert_eq!(half(bits), expected);
        }
        assert!(half(0x7e00).is_nan());
    }
}
