//! Exact comparisons of JSON numbers, which are 64-bit integers or doubles.

use std::cmp::Ordering;

use serde_json::Number;

/// The significant digits with which any double can be written.
const DOUBLE_DIGITS: usize = 17;

pub(super) fn compare(a: &Number, b: &Number) -> Ordering {
    let whole = |n: &Number| n.as_i128().or_else(|| format!("{:.0}", n.as_f64()?).parse().ok());
    // Integers that round to one double still differ.
    let rounded = a.as_f64().partial_cmp(&b.as_f64()).unwrap_or(Ordering::Equal);
    rounded.then_with(|| whole(a).cmp(&whole(b)))
}

/// Whether `value` is a multiple of `divisor`, with both read as the decimals that they print as.
pub(super) fn is_multiple(value: &Number, divisor: &Number) -> bool {
    let remainder = || {
        let ((value, value_exponent), (divisor, divisor_exponent)) =
            (decimal(value)?, decimal(divisor)?);
        let exponent = value_exponent.min(divisor_exponent);
        let scale = |digits: u128, from: i32| {
            digits.checked_mul(10_u128.checked_pow(from.abs_diff(exponent))?)
        };
        scale(value, value_exponent)?.checked_rem(scale(divisor, divisor_exponent)?)
    };
    remainder() == Some(0)
}

/// The digits of a positive number and their power of ten.
fn decimal(number: &Number) -> Option<(u128, i32)> {
    let text = number.to_string();
    let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent = exponent.parse::<i32>().ok()? - i32::try_from(fraction.len()).ok()?;
    Some((format!("{whole}{fraction}").parse().ok()?, exponent))
}

/// Whether a numeric literal is a 64-bit integer, or has no more digits than a double keeps.
pub(super) fn is_representable(literal: &str) -> bool {
    if literal.parse::<i64>().is_ok() || literal.parse::<u64>().is_ok() {
        return true;
    }
    let digits = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(['+', '-', '.'], "").trim_matches('0').to_owned()
    };
    let Ok(double) = literal.parse::<f64>() else { return false };
    let written = digits(literal);
    let is_integer = !literal.contains(['.', 'e', 'E']);
    (double.is_normal() && !is_integer && written.len() <= DOUBLE_DIGITS)
        || (double.is_finite() && written == digits(&format!("{double:e}")))
}
