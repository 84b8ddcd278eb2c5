//! Avro's decimals as text, which is how serde passes those of rust_decimal and bigdecimal.
//!
//! Invariant: no value is rounded. One that does not fit is an error.

use apache_avro::schema::DecimalSchema;
use apache_avro::{BigDecimal, Decimal, Schema};
use jangbu_wire::varint::{put_length, put_zigzag};

use super::mismatch::{Mismatch, Result};
use super::types::fixed_size;

/// Bounds the digits, the scale and the size of a `fixed`, since conversions take quadratic time.
const DIGITS_MAX: usize = 4096;

fn too_long() -> Mismatch {
    Mismatch::new(format_args!("decimals of more than {DIGITS_MAX} digits are not supported"))
}

/// Passes a value whose plain text has a bounded length.
fn bounded(value: &BigDecimal) -> Result<&BigDecimal> {
    let (digits, scale) = value.as_bigint_and_scale();
    let size = (digits.bits() * 3 / 10).max(scale.unsigned_abs());
    if size > DIGITS_MAX as u64 { Err(too_long()) } else { Ok(value) }
}

fn parse(text: &str) -> Result<BigDecimal> {
    if text.len() > 2 * DIGITS_MAX {
        return Err(too_long());
    }
    let value = text.parse().map_err(|_| Mismatch::new(format!("{text:?} is not a decimal")))?;
    bounded(&value)?;
    Ok(value)
}

/// The content of the `bytes` or `fixed` of a `decimal` or `big-decimal`.
pub(super) fn from_text(text: &str, schema: &Schema) -> Result<Vec<u8>> {
    let value = parse(text)?;
    let Schema::Decimal(DecimalSchema { precision, scale, .. }) = schema else {
        return Ok(big_bytes(&value));
    };
    if (*scale).max(fixed_size(schema).unwrap_or(0)) > DIGITS_MAX {
        return Err(too_long());
    }
    let scaled = value.with_scale(i64::try_from(*scale).map_err(Mismatch::new)?);
    if scaled != value || scaled.digits() > precision.get() as u64 {
        return Err(Mismatch::unfit(text, schema));
    }
    let bytes = scaled.as_bigint_and_scale().0.to_signed_bytes_be();
    let Some(size) = fixed_size(schema) else { return Ok(bytes) };
    let padding = size.checked_sub(bytes.len()).ok_or_else(|| Mismatch::unfit(text, schema))?;
    let sign = if bytes.first().is_some_and(|byte| *byte >= 0x80) { 0xff } else { 0 };
    Ok([vec![sign; padding], bytes].concat())
}

/// A `big-decimal`: the unscaled value as `bytes`, then the scale.
pub(super) fn big_bytes(value: &BigDecimal) -> Vec<u8> {
    let (digits, scale) = value.as_bigint_and_scale();
    let (digits, mut bytes) = (digits.to_signed_bytes_be(), Vec::new());
    put_length(&mut bytes, digits.len());
    bytes.extend(digits);
    put_zigzag(&mut bytes, scale);
    bytes
}

pub(super) fn to_text(value: &Decimal, scale: usize) -> Result<String> {
    let scale = i64::try_from(scale).map_err(Mismatch::new)?;
    big_to_text(&BigDecimal::new(value.clone().into(), scale))
}

pub(super) fn big_to_text(value: &BigDecimal) -> Result<String> {
    Ok(bounded(value)?.to_plain_string())
}

/// The text without zeros at the end of its fraction.
pub(super) fn trimmed(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

/// rust_decimal has 96 bits and a scale of at most 28, and rounds longer text when it parses it.
pub(super) fn check_rust_decimal(text: &str) -> Result<()> {
    let magnitude = trimmed(text).trim_start_matches('-');
    let (whole, fraction) = magnitude.split_once('.').unwrap_or((magnitude, ""));
    match [whole, fraction].concat().parse::<u128>() {
        Ok(digits) if digits < 1 << 96 && fraction.len() <= 28 => Ok(()),
        _ => Err(Mismatch::new(format!("{text} does not fit rust_decimal::Decimal"))),
    }
}
