//! Lets an expression compare values in the notation in which the API shows them, where plain CEL would fail or never match.
//!
//! Invariant: the other operand decides the conversion, so it is chosen when the expression is compiled.

use std::cell::Cell;

use cel::common::ast::{CallExpr, Expr, LiteralValue, operators as op};
use cel::common::types::{CelDouble, CelInt, CelString, CelTimestamp};
use cel::common::value::CowVal;
use cel::{ExecutionError, IdedExpr};
use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime};

use super::meter;
use super::variables::{KEY_STRING, TIMESTAMP_MS, VALUE_STRING};

/// Turns a decimal or a time that a schema has decoded as a string into a number.
pub(super) const NUMBER: &str = "@number";
/// Turns a string in ISO 8601 into a timestamp.
pub(super) const TIME: &str = "@time";

const STRING_METHODS: [&str; 8] = [
    "contains",
    "endsWith",
    "lowerAscii",
    "matches",
    "startsWith",
    "substring",
    "trim",
    "upperAscii",
];

thread_local! {
    /// Whether Avro or Protobuf has decoded the current record. In plain JSON, a string is never a number.
    pub(super) static IS_TYPED: Cell<bool> = const { Cell::new(false) };
}

/// Rewrites the operands of `call`, and returns the conversion that each argument needs.
///
/// # Errors
/// For a literal that should be a time and is none.
pub(super) fn adapt(
    call: &mut CallExpr,
    is_comparison: bool,
    locals: &[String],
) -> Result<[Option<&'static str>; 2], String> {
    let name = call.func_name.as_str();
    match (call.target.as_deref_mut(), call.args.as_mut_slice()) {
        (Some(target), _) if STRING_METHODS.contains(&name) => use_string(target, locals),
        (None, [text, _]) if name == "matches" => use_string(text, locals),
        (None, [time]) if name == "timestamp" => {
            if let Some(text) = string_literal(time) {
                let normal = literal_time(text)?.to_rfc3339();
                time.expr = Expr::Literal(LiteralValue::String(normal.into()));
            }
        }
        (None, [item, all]) if name == op::IN => {
            if let Expr::List(list) = &all.expr
                && list.elements.iter().all(|each| string_literal(each).is_some())
            {
                use_string(item, locals);
            }
        }
        (None, [left, right]) if is_comparison => {
            return Ok([compared(left, right, locals)?, compared(right, left, locals)?]);
        }
        _ => {}
    }
    Ok([None, None])
}

/// Rewrites `node` for its comparison with `other`, or returns its conversion.
fn compared(
    node: &mut IdedExpr,
    other: &mut IdedExpr,
    locals: &[String],
) -> Result<Option<&'static str>, String> {
    if variable(node, locals) == Some("timestamp") {
        if let Some(text) = string_literal(other) {
            let time_ms = literal_time(text)?.timestamp_millis();
            other.expr = Expr::Literal(LiteralValue::Int(time_ms.into()));
        }
        if is_number(other) {
            node.expr = Expr::Ident(TIMESTAMP_MS.to_owned());
        }
        return Ok(None);
    }
    let is_field = match &node.expr {
        Expr::Call(call) => call.func_name == op::INDEX,
        Expr::Ident(name) => name == "key" || name == "value" || locals.contains(name),
        other => matches!(other, Expr::Select(_)),
    };
    if string_literal(other).is_some() {
        use_string(node, locals);
    } else if is_field && is_number(other) {
        return Ok(Some(NUMBER));
    } else if is_field && is_time(other, locals) {
        return Ok(Some(TIME));
    }
    Ok(None)
}

/// Makes `key` or `value` a string, even if it reads as a JSON number or object.
fn use_string(node: &mut IdedExpr, locals: &[String]) {
    let name = match variable(node, locals) {
        Some("key") => KEY_STRING,
        Some("value") => VALUE_STRING,
        _ => return,
    };
    node.expr = Expr::Ident(name.to_owned());
}

fn variable<'a>(node: &'a IdedExpr, locals: &[String]) -> Option<&'a str> {
    match &node.expr {
        Expr::Ident(name) if !locals.contains(name) => Some(name),
        _ => None,
    }
}

fn is_number(node: &IdedExpr) -> bool {
    matches!(node.expr, Expr::Literal(LiteralValue::Int(_) | LiteralValue::Double(_)))
}

/// Whether `node` is a timestamp, perhaps with a duration added or subtracted.
fn is_time(node: &IdedExpr, locals: &[String]) -> bool {
    match &node.expr {
        Expr::Call(call) if call.target.is_none() => match call.args.as_slice() {
            [first, _] => is_time(first, locals),
            _ => call.func_name == "timestamp",
        },
        _ => variable(node, locals) == Some("timestamp"),
    }
}

pub(super) fn string_literal(node: &IdedExpr) -> Option<&str> {
    match &node.expr {
        Expr::Literal(LiteralValue::String(text)) => Some(text.inner()),
        _ => None,
    }
}

fn literal_time(text: &str) -> Result<DateTime<FixedOffset>, String> {
    parse_time(text)
        .ok_or_else(|| format!("'{text:.64}' is not a time such as 2025-01-31T12:00:00Z"))
}

/// A time without a zone, or a date, is in UTC.
fn parse_time(text: &str) -> Option<DateTime<FixedOffset>> {
    DateTime::parse_from_rfc3339(text).ok().or_else(|| {
        let midnight = || text.parse::<NaiveDate>().ok()?.and_hms_opt(0, 0, 0);
        Some(text.parse::<NaiveDateTime>().ok().or_else(midnight)?.and_utc().fixed_offset())
    })
}

pub(super) fn number<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Result<CowVal<'b, 'v>, ExecutionError> {
    let value = meter::read(args)?;
    let Some(text) = value.downcast_ref::<CelString<'_>>().filter(|_| IS_TYPED.get()) else {
        return Ok(value);
    };
    let text: &str = text.inner();
    let whole = text.parse().ok().or_else(|| Some(parse_time(text)?.timestamp_millis()));
    let decimal = || text.parse().ok().filter(|number: &f64| number.is_finite());
    let converted = match whole {
        Some(whole) => Some(CowVal::owned(CelInt::from(whole))),
        None => decimal().map(|decimal| CowVal::owned(CelDouble::from(decimal))),
    };
    Ok(converted.unwrap_or(value))
}

pub(super) fn time<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Result<CowVal<'b, 'v>, ExecutionError> {
    let value = meter::read(args)?;
    let time = value.downcast_ref::<CelString<'_>>().and_then(|text| parse_time(text.inner()));
    Ok(time.map_or(value, |time| CowVal::owned(CelTimestamp::from(time))))
}
