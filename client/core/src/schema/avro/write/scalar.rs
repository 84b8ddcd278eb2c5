//! Writes a value without parts as a type that is not a union, if it fits.

use apache_avro::Schema;
use apache_avro::schema::{SchemaKind, UuidSchema};
use jangbu_wire::varint::{put_length, put_zigzag};
use uuid::Uuid;

use crate::schema::avro::decimal;
use crate::schema::avro::mismatch::{Mismatch, Result};
use crate::schema::avro::temporal::Temporal;
use crate::schema::avro::types::{encoding, fixed_size, is_binary};

pub(super) fn null(schema: &Schema) -> Result<()> {
    match schema {
        Schema::Null => Ok(()),
        _ => Err(Mismatch::unfit("null", schema)),
    }
}

pub(super) fn boolean(out: &mut Vec<u8>, schema: &Schema, value: bool) -> Result<()> {
    let Schema::Boolean = schema else { return Err(Mismatch::unfit(value, schema)) };
    out.push(value.into());
    Ok(())
}

/// An integer is never rounded, also not to a float.
#[expect(clippy::cast_possible_truncation, reason = "the casts test whether a float is exact")]
pub(super) fn integer(out: &mut Vec<u8>, schema: &Schema, value: i128) -> Result<()> {
    match (encoding(schema), i64::try_from(value)) {
        (SchemaKind::Long, Ok(long)) => put_zigzag(out, long),
        (SchemaKind::Int, Ok(long)) if i32::try_from(long).is_ok() => put_zigzag(out, long),
        // The casts saturate at the largest value.
        _ if value == i128::MAX => return number(out, schema, &value.to_string()),
        (SchemaKind::Float, _) if value as f32 as i128 == value => {
            out.extend_from_slice(&(value as f32).to_le_bytes());
        }
        (SchemaKind::Double, _) if value as f64 as i128 == value => {
            out.extend_from_slice(&(value as f64).to_le_bytes());
        }
        _ => return number(out, schema, &value.to_string()),
    }
    Ok(())
}

pub(super) fn float(out: &mut Vec<u8>, schema: &Schema, value: f32) -> Result<()> {
    match schema {
        Schema::Float => out.extend_from_slice(&value.to_le_bytes()),
        Schema::Decimal(_) | Schema::BigDecimal => return number(out, schema, &value.to_string()),
        _ => return double(out, schema, value.into()),
    }
    Ok(())
}

/// A `float` gets the nearest value.
#[expect(clippy::cast_possible_truncation, reason = "the ranges are checked")]
pub(super) fn double(out: &mut Vec<u8>, schema: &Schema, value: f64) -> Result<()> {
    match schema {
        Schema::Double => out.extend_from_slice(&value.to_le_bytes()),
        Schema::Float if (value as f32).is_finite() == value.is_finite() => {
            out.extend_from_slice(&(value as f32).to_le_bytes());
        }
        Schema::Int | Schema::Long if value as i128 as f64 == value => {
            return integer(out, schema, value as i128);
        }
        _ => return number(out, schema, &format!("{value:?}")),
    }
    Ok(())
}

/// A number that only a decimal can hold.
pub(super) fn number(out: &mut Vec<u8>, schema: &Schema, text: &str) -> Result<()> {
    match schema {
        Schema::Decimal(_) | Schema::BigDecimal => {
            bytes(out, schema, &decimal::from_text(text, schema)?)
        }
        _ => Err(Mismatch::unfit(text, schema)),
    }
}

pub(super) fn text(out: &mut Vec<u8>, schema: &Schema, value: &str) -> Result<()> {
    let unfit = || Mismatch::unfit(format_args!("{value:.60?}"), schema);
    match schema {
        Schema::String | Schema::Uuid(UuidSchema::String) => with_length(out, value.as_bytes()),
        Schema::Enum(symbols) => {
            put_length(out, symbols.symbols.iter().position(|it| it == value).ok_or_else(unfit)?);
        }
        Schema::Bytes | Schema::Fixed(_) => bytes(out, schema, value.as_bytes())?,
        Schema::Uuid(_) => {
            bytes(out, schema, Uuid::try_parse(value).map_err(|_| unfit())?.as_bytes())?;
        }
        Schema::Decimal(_) | Schema::BigDecimal => number(out, schema, value)?,
        _ => {
            let count = Temporal::of(schema).and_then(|temporal| temporal.parse(value));
            integer(out, schema, count.ok_or_else(unfit)?).map_err(|_| unfit())?;
        }
    }
    Ok(())
}

pub(super) fn bytes(out: &mut Vec<u8>, schema: &Schema, value: &[u8]) -> Result<()> {
    let unfit = || Mismatch::unfit(format_args!("a value of {} bytes", value.len()), schema);
    match (schema, fixed_size(schema)) {
        (_, Some(size)) if size == value.len() => out.extend_from_slice(value),
        (Schema::Decimal(_), None) if value.is_empty() => return Err(unfit()),
        (Schema::Uuid(UuidSchema::String), _) => {
            let uuid = Uuid::from_slice(value).map_err(|_| unfit())?;
            with_length(out, uuid.to_string().as_bytes());
        }
        (_, None) if is_binary(schema) => with_length(out, value),
        _ => return Err(unfit()),
    }
    Ok(())
}

fn with_length(out: &mut Vec<u8>, value: &[u8]) {
    put_length(out, value.len());
    out.extend_from_slice(value);
}
