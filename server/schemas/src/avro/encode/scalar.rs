//! Encodes the types that contain no other type.
//!
//! The only rounding is that of a fraction to the nearest `float`. An integer, a decimal or a time
//! that its type cannot hold exactly is refused.

use apache_avro::Uuid;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use serde_json::{Number, Value};

use crate::avro::decimal::{Decimal, Digits, sign_byte};
use crate::avro::decode::{narrow, widen};
use crate::avro::fault::{Fault, clip};
use crate::avro::graph::{Kind, Logical, Node};
use crate::avro::wire::{put_bytes, put_count, put_long};

/// A JSON number with a fraction or an exponent was parsed as a double, which keeps this many digits.
const DOUBLE_DIGITS: usize = f64::DIGITS as usize;
/// Below this, every integer is a double.
const DOUBLE_INTEGER_END: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// Why a value was refused.
enum Refusal {
    /// It has the wrong JSON type.
    Type,
    /// The rest of a sentence that begins with the value.
    Value(String),
}

impl<T: Into<String>> From<T> for Refusal {
    fn from(predicate: T) -> Self {
        Self::Value(predicate.into())
    }
}

pub(super) fn encode(
    node: &Node,
    value: &Value,
    is_default: bool,
    out: &mut Vec<u8>,
) -> Result<(), Fault> {
    let logical = node.logical.filter(|_| !is_default);
    write(&node.kind, logical, value, is_default, out).map_err(|refusal| {
        Fault::new(match refusal {
            Refusal::Type => {
                format!("expected {}, found {}", expected(&node.kind, logical), describe(value))
            }
            Refusal::Value(predicate) => format!("{} {predicate}", describe(value)),
        })
    })
}

fn write(
    kind: &Kind,
    logical: Option<Logical>,
    value: &Value,
    is_default: bool,
    out: &mut Vec<u8>,
) -> Result<(), Refusal> {
    match (kind, value) {
        (Kind::Null, Value::Null) => {}
        (Kind::Boolean, Value::Bool(flag)) => out.push(u8::from(*flag)),
        (Kind::Int | Kind::Long, _) if is_default && value.is_f64() => return Err(Refusal::Type),
        (Kind::Int, _) => {
            let int = i32::try_from(integer(value, logical)?);
            put_long(out, int.map_err(|_| "is out of range for an int")?.into());
        }
        (Kind::Long, _) => put_long(out, integer(value, logical)?),
        (Kind::Float, _) => out.extend(float(value, is_default)?.to_le_bytes()),
        (Kind::Double, _) => out.extend(double(value, is_default)?.to_le_bytes()),
        (Kind::String, Value::String(text)) => {
            if logical == Some(Logical::Uuid) {
                uuid(text)?;
            }
            put_bytes(out, text.as_bytes());
        }
        (Kind::Enum(symbols), Value::String(symbol)) => {
            let unknown = || format!("is not a symbol of {}", clip(&symbols.name.full));
            put_count(out, symbols.position(symbol).ok_or_else(unknown)?);
        }
        (Kind::Bytes, _) => put_bytes(out, &binary(value, logical, is_default)?),
        (Kind::Fixed(fixed), _) => {
            let bytes = binary(value, logical, is_default)?;
            match (fixed.size.checked_sub(bytes.len()), logical, bytes.first()) {
                (Some(0), ..) => {}
                (Some(padding), Some(Logical::Decimal(_)), Some(&first)) => {
                    out.extend(std::iter::repeat_n(sign_byte(first), padding));
                }
                _ => return Err(format!("has {} bytes, not {}", bytes.len(), fixed.size).into()),
            }
            out.extend(bytes);
        }
        _ => return Err(Refusal::Type),
    }
    Ok(())
}

fn integer(value: &Value, logical: Option<Logical>) -> Result<i64, Refusal> {
    match (value, logical) {
        (Value::String(text), Some(Logical::Temporal(temporal))) => Ok(temporal.parse(text)?),
        (Value::Number(number), _) => number.as_i64().map_or_else(|| whole_number(number), Ok),
        _ => Err(Refusal::Type),
    }
}

/// A number such as `3.0` or `1e6`.
fn whole_number(number: &Number) -> Result<i64, Refusal> {
    if !number.as_f64().is_some_and(|double| double.abs() < DOUBLE_INTEGER_END) {
        return Err("is out of range, or too large to be exact".into());
    }
    let digits = Digits::parse(&number.to_string());
    Ok(digits.and_then(|digits| digits.to_integer()).ok_or("is not an integer")?)
}

fn double(value: &Value, is_default: bool) -> Result<f64, Refusal> {
    match value {
        Value::Number(number) => {
            let double = number.as_f64().ok_or("is out of range for a double")?;
            let is_kept =
                |digits: String| digits == format!("{double:.0}") || digits == double.to_string();
            let is_exact = number.is_f64() || double.abs() < DOUBLE_INTEGER_END;
            if is_default || is_exact || is_kept(number.to_string()) {
                Ok(double)
            } else {
                Err("has more digits than a floating-point number keeps".into())
            }
        }
        // Java also reads a default such as "1.5".
        Value::String(text)
            if is_default || ["NaN", "Infinity", "-Infinity"].contains(&&**text) =>
        {
            text.parse().map_err(|_| Refusal::Type)
        }
        _ => Err(Refusal::Type),
    }
}

fn float(value: &Value, is_default: bool) -> Result<f32, Refusal> {
    let double = double(value, is_default)?;
    let float = narrow(double);
    if is_default || !double.is_finite() {
        Ok(float)
    } else if float.is_infinite() || (float == 0.0 && double != 0.0) {
        Err("is out of range for a float".into())
    } else if !value.is_f64() && !is_float(double) {
        Err("has more digits than a float keeps".into())
    } else {
        Ok(float)
    }
}

/// Whether a float has this value, or is written with these digits.
pub(super) fn is_float(double: f64) -> bool {
    let float = narrow(double);
    f64::from(float) == double || widen(float) == double
}

fn binary(value: &Value, logical: Option<Logical>, is_default: bool) -> Result<Vec<u8>, Refusal> {
    match (value, logical) {
        (Value::String(text), _) if is_default => {
            let bytes: Result<Vec<u8>, _> = text.chars().map(u8::try_from).collect();
            bytes.map_err(|_| "has a character above U+00FF".into())
        }
        (Value::String(text), Some(Logical::Decimal(decimal))) => Ok(decimal.parse(text.trim())?),
        (Value::Number(number), Some(Logical::Decimal(decimal))) => decimal_number(number, decimal),
        (Value::String(text), Some(Logical::Uuid)) => Ok(uuid(text)?.as_bytes().to_vec()),
        (Value::String(text), _) => [&STANDARD, &STANDARD_NO_PAD, &URL_SAFE, &URL_SAFE_NO_PAD]
            .into_iter()
            .find_map(|engine| engine.decode(text).ok())
            .ok_or_else(|| "is not Base64".into()),
        _ => Err(Refusal::Type),
    }
}

fn decimal_number(number: &Number, decimal: Decimal) -> Result<Vec<u8>, Refusal> {
    let text = number.to_string();
    let bytes = decimal.parse(&text)?;
    let is_short = |digits: Digits| digits.significant.len() <= DOUBLE_DIGITS;
    if number.is_f64() && !Digits::parse(&text).is_some_and(is_short) {
        return Err("may have been rounded as a JSON number: write it as a string".into());
    }
    Ok(bytes)
}

fn uuid(text: &str) -> Result<Uuid, Refusal> {
    Uuid::try_parse(text).map_err(|_| "is not a UUID".into())
}

fn expected(kind: &Kind, logical: Option<Logical>) -> String {
    match (logical, kind.name()) {
        (Some(Logical::Temporal(temporal)), _) => temporal.example().to_owned(),
        (Some(Logical::Decimal(_)), _) => "a decimal number".to_owned(),
        (Some(Logical::Uuid), _) => "a UUID".to_owned(),
        (None, Some(name)) => format!("{} {}", kind.keyword(), clip(&name.full)),
        (None, None) => kind.keyword().to_owned(),
    }
}

/// A value in a message.
pub(super) fn describe(value: &Value) -> String {
    match value {
        Value::String(text) => format!("{:?}", clip(text)),
        Value::Array(_) => "an array".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        short => short.to_string(),
    }
}
