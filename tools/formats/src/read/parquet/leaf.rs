//! The exact meaning of one physical Parquet value, according to its column's annotation (`LogicalTypes.md`).

use arrow_array::Array;
use arrow_array::cast::AsArray;
use arrow_array::types::{Float32Type, Float64Type, Int32Type, Int64Type};
use arrow_schema::DataType;
use chrono::{DateTime, NaiveDate, NaiveDateTime};
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical};
use parquet::schema::types::ColumnDescriptor;

/// The Julian day number of 1970-01-01.
const JULIAN_EPOCH: i64 = 2_440_588;
const SECONDS_PER_DAY: i64 = 86_400;
/// The size and the scale of a decimal. Printing one takes time quadratic in its size.
const DECIMAL_MAX: usize = 1_000;

/// A column's annotation. `digits` is the unit of time, as digits of a second's fraction.
#[derive(Debug, Clone, Copy)]
pub(super) enum Leaf {
    Physical,
    Unsigned { bits: u32 },
    Decimal { scale: usize },
    Date,
    Time { digits: u8 },
    Timestamp { digits: u8, is_utc: bool },
    Int96,
    Text,
    Json,
    Uuid,
    Float16,
    Interval,
}

/// A value that is neither null nor nested.
#[derive(Debug)]
pub(super) enum Scalar<'a> {
    Bool(bool),
    Signed(i64),
    Unsigned(u64),
    /// Finite.
    Float(f32),
    /// Finite.
    Double(f64),
    /// Also NaN and the infinities, for which JSON has no number.
    Text(&'a str),
    Json(&'a str),
    Binary(&'a [u8]),
    Uuid(String),
    Decimal(String),
    Date(NaiveDate),
    Time(Time),
    Timestamp(Timestamp),
    /// Months, days and milliseconds, each four bytes, little endian.
    Interval(&'a [u8; 12]),
}

/// A time of day, up to and including 24:00.
#[derive(Debug)]
pub(super) struct Time {
    pub(super) seconds: u32,
    pub(super) nanos: u32,
    pub(super) digits: u8,
}

#[derive(Debug)]
pub(super) struct Timestamp {
    pub(super) time: NaiveDateTime,
    pub(super) digits: u8,
    pub(super) is_utc: bool,
}

impl Leaf {
    pub(super) fn of(column: &ColumnDescriptor) -> Self {
        let digits = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => 3,
            TimeUnit::MICROS => 6,
            TimeUnit::NANOS => 9,
        };
        match (column.logical_type_ref(), column.converted_type()) {
            _ if column.physical_type() == Physical::INT96 => Self::Int96,
            (Some(LogicalType::Timestamp(stamp)), _) => {
                Self::Timestamp { digits: digits(&stamp.unit), is_utc: stamp.is_adjusted_to_u_t_c }
            }
            (Some(LogicalType::Time(clock)), _) => Self::Time { digits: digits(&clock.unit) },
            (Some(LogicalType::Uuid), _) => Self::Uuid,
            (Some(LogicalType::Float16), _) => Self::Float16,
            (_, ConvertedType::TIMESTAMP_MILLIS) => Self::Timestamp { digits: 3, is_utc: true },
            (_, ConvertedType::TIMESTAMP_MICROS) => Self::Timestamp { digits: 6, is_utc: true },
            (_, ConvertedType::TIME_MILLIS) => Self::Time { digits: 3 },
            (_, ConvertedType::TIME_MICROS) => Self::Time { digits: 6 },
            (_, ConvertedType::DATE) => Self::Date,
            (_, ConvertedType::DECIMAL) => {
                Self::Decimal { scale: usize::try_from(column.type_scale()).unwrap_or(0) }
            }
            (_, ConvertedType::UINT_8) => Self::Unsigned { bits: 8 },
            (_, ConvertedType::UINT_16) => Self::Unsigned { bits: 16 },
            (_, ConvertedType::UINT_32) => Self::Unsigned { bits: 32 },
            (_, ConvertedType::UINT_64) => Self::Unsigned { bits: 64 },
            (_, ConvertedType::UTF8 | ConvertedType::ENUM) => Self::Text,
            (_, ConvertedType::JSON) => Self::Json,
            (_, ConvertedType::INTERVAL) => Self::Interval,
            _ => Self::Physical,
        }
    }

    /// The value at `index` of an array of the column's physical type.
    pub(super) fn scalar(self, array: &dyn Array, index: usize) -> Result<Scalar<'_>, String> {
        match array.data_type() {
            _ if index >= array.len() => Err("the column has too few values".to_owned()),
            DataType::Boolean => Ok(Scalar::Bool(array.as_boolean().value(index))),
            DataType::Int32 => self.integer(array.as_primitive::<Int32Type>().value(index).into()),
            DataType::Int64 => self.integer(array.as_primitive::<Int64Type>().value(index)),
            DataType::Float32 => {
                let value = array.as_primitive::<Float32Type>().value(index);
                Ok(if value.is_finite() { Scalar::Float(value) } else { double(value.into()) })
            }
            DataType::Float64 => Ok(double(array.as_primitive::<Float64Type>().value(index))),
            DataType::Binary => self.bytes(array.as_binary::<i32>().value(index)),
            DataType::BinaryView => self.bytes(array.as_binary_view().value(index)),
            DataType::FixedSizeBinary(_) => self.bytes(array.as_fixed_size_binary().value(index)),
            other => Err(format!("the type {other} is not supported")),
        }
    }

    fn integer(self, value: i64) -> Result<Scalar<'static>, String> {
        let scalar = match self {
            Self::Unsigned { bits } => {
                Some(Scalar::Unsigned(value.cast_unsigned() & (u64::MAX >> (64 - bits))))
            }
            Self::Decimal { scale } => return decimal(&value.to_be_bytes(), scale),
            Self::Date => {
                i32::try_from(value).ok().and_then(NaiveDate::from_epoch_days).map(Scalar::Date)
            }
            Self::Time { digits } => {
                let (seconds, nanos) = split(value, digits);
                let is_in_day = (seconds, nanos) <= (SECONDS_PER_DAY, 0);
                let seconds = u32::try_from(seconds).ok().filter(|_| is_in_day);
                seconds.map(|seconds| Scalar::Time(Time { seconds, nanos, digits }))
            }
            Self::Timestamp { digits, is_utc } => timestamp(split(value, digits), digits, is_utc),
            _ => Some(Scalar::Signed(value)),
        };
        scalar.ok_or_else(|| format!("date or time {value} is out of range"))
    }

    fn bytes(self, bytes: &[u8]) -> Result<Scalar<'_>, String> {
        let text = || str::from_utf8(bytes).map_err(|error| format!("invalid UTF-8: {error}"));
        Ok(match (self, bytes) {
            (Self::Text, _) => Scalar::Text(text()?),
            (Self::Json, _) => Scalar::Json(text()?),
            (Self::Decimal { scale }, _) => decimal(bytes, scale)?,
            (Self::Int96, _) => int96(bytes).ok_or("the INT96 timestamp is out of range")?,
            (Self::Uuid, _) => Scalar::Uuid(uuid(bytes)),
            (Self::Float16, &[low, high]) => double(half(u16::from_le_bytes([low, high]))),
            (Self::Interval, _) => bytes.try_into().map_or(Scalar::Binary(bytes), Scalar::Interval),
            _ => Scalar::Binary(bytes),
        })
    }
}

fn double(value: f64) -> Scalar<'static> {
    match value {
        _ if value.is_finite() => Scalar::Double(value),
        _ if value.is_nan() => Scalar::Text("NaN"),
        _ if value > 0.0 => Scalar::Text("Infinity"),
        _ => Scalar::Text("-Infinity"),
    }
}

/// Whole seconds, and nanoseconds after them.
fn split(value: i64, digits: u8) -> (i64, u32) {
    let per_second = 10_i64.pow(digits.into());
    let nanos = value.rem_euclid(per_second) * (1_000_000_000 / per_second);
    (value.div_euclid(per_second), u32::try_from(nanos).unwrap_or(0))
}

fn timestamp((seconds, nanos): (i64, u32), digits: u8, is_utc: bool) -> Option<Scalar<'static>> {
    let time = DateTime::from_timestamp(seconds, nanos)?.naive_utc();
    Some(Scalar::Timestamp(Timestamp { time, digits, is_utc }))
}

/// Nanoseconds of the day, then the Julian day, both little endian. The type has no unit, so each value gets the
/// coarsest that holds it.
fn int96(bytes: &[u8]) -> Option<Scalar<'static>> {
    let (of_day, day) = bytes.split_first_chunk()?;
    let days = i64::from(i32::from_le_bytes(day.try_into().ok()?)) - JULIAN_EPOCH;
    let (seconds, nanos) = split(i64::from_le_bytes(*of_day), 9);
    let digits = match nanos {
        _ if nanos.is_multiple_of(1_000_000) => 3,
        _ if nanos.is_multiple_of(1_000) => 6,
        _ => 9,
    };
    timestamp((days * SECONDS_PER_DAY + seconds, nanos), digits, true)
}

fn uuid(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(36);
    for (index, byte) in bytes.iter().enumerate() {
        text.extend(matches!(index, 4 | 6 | 8 | 10).then_some('-'));
        text.extend(
            [byte >> 4, byte & 15].into_iter().filter_map(|d| char::from_digit(d.into(), 16)),
        );
    }
    text
}

/// The fields of [`Scalar::Interval`] as a JSON object.
pub(super) fn interval(bytes: &[u8; 12]) -> serde_json::Value {
    let parts = bytes.as_chunks().0.iter().map(|part| u32::from_le_bytes(*part));
    ["months", "days", "milliseconds"].into_iter().zip(parts).collect()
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

/// Prints a big-endian two's complement integer with `scale` digits after the point.
fn decimal(bytes: &[u8], scale: usize) -> Result<Scalar<'static>, String> {
    if bytes.len().max(scale) > DECIMAL_MAX {
        return Err(format!("the size or scale of a decimal exceeds {DECIMAL_MAX}"));
    }
    let is_negative = bytes.first().is_some_and(|first| *first >= 0x80);
    let mut text = if bytes.len() <= 16 {
        let sign = -i128::from(is_negative);
        let value = bytes.iter().fold(sign, |value, byte| value << 8 | i128::from(*byte));
        value.unsigned_abs().to_string()
    } else {
        magnitude(bytes, is_negative)
    };
    if text.len() <= scale {
        text.insert_str(0, &"0".repeat(scale + 1 - text.len()));
    }
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    if is_negative {
        text.insert(0, '-');
    }
    Ok(Scalar::Decimal(text))
}

/// The decimal digits of an integer of any size.
fn magnitude(bytes: &[u8], is_negative: bool) -> String {
    const BASE: u64 = 1_000_000_000_000_000;
    // Least significant first. A negative number's magnitude is its complement plus one.
    let mut limbs = vec![0_u64];
    let mut multiply_add = |factor: u64, mut carry: u64| {
        for limb in &mut limbs {
            carry += *limb * factor;
            (*limb, carry) = (carry % BASE, carry / BASE);
        }
        limbs.extend((carry > 0).then_some(carry));
    };
    for byte in bytes {
        multiply_add(256, u64::from(if is_negative { !byte } else { *byte }));
    }
    multiply_add(1, u64::from(is_negative));
    let first = limbs.pop().unwrap_or(0).to_string();
    limbs.iter().rfold(first, |text, limb| text + &format!("{limb:015}"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::proptest;

    use super::{Scalar, decimal, half};

    fn text(bytes: &[u8], scale: usize) -> String {
        let Ok(Scalar::Decimal(text)) = decimal(bytes, scale) else { panic!("not a decimal") };
        text
    }

    #[test]
    fn decimals_have_as_many_digits_after_the_point_as_their_scale() {
        assert_eq!(text(&(-5_i32).to_be_bytes(), 3), "-0.005");
        assert_eq!(text(&1250_i16.to_be_bytes(), 2), "12.50");
        assert_eq!(text(&1900_i16.to_be_bytes(), 4), "0.1900");
        assert_eq!(text(&[0; 20], 0), "0");
        assert_eq!(text(&i128::MIN.to_be_bytes(), 0), i128::MIN.to_string());
    }

    proptest! {
        #[test]
        fn decimals_of_any_width_keep_every_digit(number: i128, shift in 0..128_u32, padding in 0..20_usize) {
            let number = number >> shift;
            let mut bytes = vec![if number < 0 { 0xff } else { 0 }; padding];
            bytes.extend(number.to_be_bytes());
            assert_eq!(text(&bytes, 0), number.to_string());
        }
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
