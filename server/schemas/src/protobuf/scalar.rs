//! One JSON value as a Protobuf scalar. A number that does not fit is refused, not rounded.

use std::borrow::Cow;
use std::fmt::Display;
use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use prost_reflect::Kind;
use serde_json::Value;

use super::wire;
use crate::cell;

/// Above this, a JSON number with a point or an exponent may have been rounded by its parser.
const EXACT_DOUBLE_MAX: f64 = 9_007_199_254_740_992.0;

/// Appends the value without its key. With `is_text`, a boolean may be a string.
pub(super) fn put(
    kind: &Kind,
    value: &Value,
    is_text: bool,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let signed = |number: i64, out: &mut Vec<u8>| wire::put_varint(number.cast_unsigned(), out);
    match kind {
        Kind::Int32 => signed(integer::<i32>(value, "int32")?.into(), out),
        Kind::Int64 => signed(integer(value, "int64")?, out),
        Kind::Uint32 => wire::put_varint(integer::<u32>(value, "uint32")?.into(), out),
        Kind::Uint64 => wire::put_varint(integer(value, "uint64")?, out),
        Kind::Sint32 => wire::put_zigzag(integer::<i32>(value, "sint32")?.into(), out),
        Kind::Sint64 => wire::put_zigzag(integer(value, "sint64")?, out),
        Kind::Fixed32 => out.extend(integer::<u32>(value, "fixed32")?.to_le_bytes()),
        Kind::Fixed64 => out.extend(integer::<u64>(value, "fixed64")?.to_le_bytes()),
        Kind::Sfixed32 => out.extend(integer::<i32>(value, "sfixed32")?.to_le_bytes()),
        Kind::Sfixed64 => out.extend(integer::<i64>(value, "sfixed64")?.to_le_bytes()),
        Kind::Float => out.extend(float::<f32>(value, "float")?.to_le_bytes()),
        Kind::Double => out.extend(float::<f64>(value, "double")?.to_le_bytes()),
        Kind::Bool => out.push(boolean(value, is_text)?.into()),
        Kind::String => {
            let text = value.as_str().ok_or_else(|| expected("a string", value))?;
            wire::put_bytes(text.as_bytes(), out);
        }
        Kind::Bytes => wire::put_bytes(&bytes(value)?, out),
        Kind::Enum(symbols) => {
            let number = match value.as_str().and_then(|name| symbols.get_value_by_name(name)) {
                Some(symbol) => symbol.number(),
                None if value.is_null() && symbols.full_name() == "google.protobuf.NullValue" => 0,
                None => integer(value, "enum")
                    .map_err(|_| expected(&format!("a value of {}", symbols.full_name()), value))?,
            };
            signed(number.into(), out);
        }
        Kind::Message(_) => return Err(expected("an object", value)),
    }
    Ok(())
}

/// The reason for a mismatch. It quotes only short values.
pub(super) fn expected(wanted: &str, found: &Value) -> String {
    let found = match found {
        Value::Array(_) => "an array".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        Value::String(text) if text.len() > 40 => format!("a string of {} bytes", text.len()),
        short => short.to_string(),
    };
    format!("expected {wanted}, found {found}")
}

/// The text of a number or a string.
pub(super) fn digits(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::Number(number) => Some(number.to_string().into()),
        Value::String(text) => Some(text.trim().into()),
        _ => None,
    }
}

pub(super) fn integer<T: TryFrom<i128>>(value: &Value, name: &str) -> Result<T, String> {
    let whole = value.as_number().and_then(serde_json::Number::as_i128).or_else(|| {
        if let Some(double) = value.as_f64() {
            let is_exact = double.fract() == 0.0 && double.abs() < EXACT_DOUBLE_MAX;
            return is_exact.then(|| format!("{double:.0}").parse().ok())?;
        }
        let (unscaled, scale) = decimal(value.as_str()?.trim())?;
        let factor = 10_i128.checked_pow(scale.unsigned_abs())?;
        if scale < 0 {
            unscaled.checked_mul(factor)
        } else {
            (unscaled % factor == 0).then(|| unscaled / factor)
        }
    });
    whole.and_then(|whole| T::try_from(whole).ok()).ok_or_else(|| expected(name, value))
}

/// The unscaled value and the scale of a number such as `-12.50` or `1e3`.
pub(super) fn decimal(text: &str) -> Option<(i128, i32)> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let scale = i32::try_from(fraction.len()).ok()?.checked_sub(exponent.parse().ok()?)?;
    Some(([whole, fraction].concat().parse().ok()?, scale))
}

/// The nearest float to a fraction. An integer must keep its digits.
pub(super) fn float<T>(value: &Value, name: &str) -> Result<T, String>
where
    T: FromStr + Display + Copy + Into<f64>,
{
    let text = digits(value).ok_or_else(|| expected(name, value))?;
    let number: T = text.parse().map_err(|_| expected(name, value))?;
    let overflows =
        number.into().is_infinite() && text.contains(|each: char| each.is_ascii_digit());
    let loses_digits = text.parse::<i128>().is_ok_and(|whole| {
        format!("{number:.0}").parse() != Ok(whole) && number.to_string().parse() != Ok(whole)
    });
    if overflows || loses_digits {
        return Err(expected(&format!("a number that fits a {name}"), value));
    }
    Ok(number)
}

fn boolean(value: &Value, is_text: bool) -> Result<bool, String> {
    let spelled = || cell::boolean(value.as_str().filter(|_| is_text)?);
    value.as_bool().or_else(spelled).ok_or_else(|| expected("a boolean", value))
}

/// Why a CSV cell that would convert is probably wrong for this type.
pub(super) fn doubt(kind: &Kind, value: &Value) -> Option<String> {
    let text = value.as_str()?;
    match kind {
        Kind::Float | Kind::Double | Kind::Bool | Kind::String | Kind::Bytes | Kind::Enum(_) => {
            None
        }
        Kind::Message(message) => match message.full_name() {
            "google.protobuf.Timestamp" => cell::rounded(text)
                .or_else(|| cell::mistaken_timestamp(integer(value, "int64").ok()?, 3)),
            "google.type.Decimal" | "confluent.type.Decimal" => cell::rounded(text),
            _ => None,
        },
        _ => cell::rounded(text),
    }
}

/// Base64 in the standard or the URL alphabet, padded or not.
pub(super) fn bytes(value: &Value) -> Result<Vec<u8>, String> {
    let standard =
        value.as_str().map(|text| text.trim_end_matches('=').replace('-', "+").replace('_', "/"));
    standard
        .and_then(|text| BASE64_STANDARD_NO_PAD.decode(text).ok())
        .ok_or_else(|| expected("bytes in Base64", value))
}
