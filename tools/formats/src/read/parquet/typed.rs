//! Parquet values as the JSON values that a schema encodes, with other forms to try if it rejects them.
//!
//! Invariant: the values of one row take memory in proportion to the row's limit.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chrono::{NaiveTime, SecondsFormat};
use serde_json::{Map, Number, Value};

use super::Fault;
use super::leaf::{self, Scalar, Time, Timestamp};
use super::shape::{Cell, Cells, Node};
use crate::read::encode::Alternatives;

/// Converts the cells of one row.
pub(super) struct Typed {
    pub(super) alternatives: Alternatives,
    /// Each value counts one byte and its content.
    bytes_left: usize,
    /// Whether a 32-bit float becomes its shortest decimal, rather than the double of the same value.
    shortens_floats: bool,
}

/// A value as a key: a string as it is, anything else as JSON.
pub(super) fn bytes(value: &Value) -> Option<Bytes> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone().into()),
        other => Some(other.to_string().into()),
    }
}

impl Typed {
    pub(super) fn new(bytes_max: usize, shortens_floats: bool) -> Self {
        Self { alternatives: Alternatives::new(), bytes_left: bytes_max, shortens_floats }
    }

    /// A top-level column. If it is binary, `wants_text` says whether its field is a string.
    pub(super) fn column(
        &mut self,
        cell: Cell<'_>,
        wants_text: impl FnOnce() -> bool,
    ) -> Result<Value, Fault> {
        match cell.node()? {
            Node::Scalar(Scalar::Binary(bytes)) => self.scalar(if wants_text() {
                let reason = "the bytes are not UTF-8, but the field is a string";
                Scalar::Text(str::from_utf8(bytes).map_err(|_| reason.to_owned())?)
            } else {
                Scalar::Binary(bytes)
            }),
            node => self.node(node),
        }
    }

    /// A Hive partition column, whose text may stand for a number or a boolean.
    pub(super) fn constant(&mut self, value: &Value) -> Value {
        let other = value.as_str().and_then(|text| {
            let integer = text.parse::<i64>().ok().map(Value::from);
            integer.or_else(|| serde_json::from_str(text).ok())
        });
        if let Some(other @ (Value::Number(_) | Value::Bool(_))) = other {
            self.alternatives.push((value.clone(), other));
        }
        value.clone()
    }

    fn spend(&mut self, bytes: usize) -> Result<(), Fault> {
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(Fault::TooLong)?;
        Ok(())
    }

    fn node(&mut self, node: Node<'_>) -> Result<Value, Fault> {
        self.spend(1)?;
        match node {
            Node::Null => Ok(Value::Null),
            Node::Scalar(scalar) => self.scalar(scalar),
            Node::List(items) => items.map(|item| self.node(item.node()?)).collect(),
            Node::Map(keys, values) => self.map(keys, values),
            Node::Group(group) => {
                let mut object = Map::new();
                for (member, cell) in group.iter() {
                    self.spend(member.name.len())?;
                    object.insert(member.name.clone(), self.node(cell.node()?)?);
                }
                Ok(Value::Object(object))
            }
        }
    }

    fn map(&mut self, keys: Cells<'_>, values: Cells<'_>) -> Result<Value, Fault> {
        let mut object = Map::new();
        for (key, value) in keys.zip(values) {
            let key = match self.node(key.node()?)? {
                Value::String(text) => text,
                other => other.to_string(),
            };
            if object.contains_key(&key) {
                return Err(format!("duplicate map key {key:?}").into());
            }
            object.insert(key, self.node(value.node()?)?);
        }
        Ok(Value::Object(object))
    }

    fn scalar(&mut self, scalar: Scalar<'_>) -> Result<Value, Fault> {
        Ok(match scalar {
            Scalar::Bool(value) => value.into(),
            Scalar::Signed(value) => value.into(),
            Scalar::Unsigned(value) => value.into(),
            Scalar::Float(value) if self.shortens_floats => {
                value.to_string().parse().unwrap_or(f64::from(value)).into()
            }
            Scalar::Float(value) => f64::from(value).into(),
            Scalar::Double(value) => value.into(),
            Scalar::Text(text) => self.spend(text.len()).map(|()| text)?.into(),
            Scalar::Json(text) => self.json(text)?,
            Scalar::Binary(bytes) => {
                self.spend(bytes.len())?;
                BASE64_STANDARD.encode(bytes).into()
            }
            Scalar::Uuid(text) => text.into(),
            Scalar::Decimal(text) => self.decimal(text)?,
            Scalar::Date(date) => date.to_string().into(),
            Scalar::Time(Time { seconds, nanos, .. }) => {
                let time = NaiveTime::from_num_seconds_from_midnight_opt(seconds, nanos);
                time.ok_or_else(|| "the time 24:00 is out of range".to_owned())?.to_string().into()
            }
            Scalar::Timestamp(Timestamp { time, is_utc, .. }) => {
                let text = time.and_utc().to_rfc3339_opts(SecondsFormat::AutoSi, true);
                if is_utc { text.into() } else { text.trim_end_matches('Z').into() }
            }
            // Avro's duration has the same 12 bytes.
            Scalar::Interval(bytes) => {
                let value = Value::from(BASE64_STANDARD.encode(bytes));
                self.alternatives.push((value.clone(), leaf::interval(bytes)));
                value
            }
        })
    }

    /// The parsed value; its text is the alternative.
    fn json(&mut self, text: &str) -> Result<Value, Fault> {
        self.spend(text.len())?;
        let value: Value =
            serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))?;
        if !value.is_string() && !value.is_null() {
            self.alternatives.push((value.clone(), text.into()));
        }
        Ok(value)
    }

    /// A string; a JSON number is its alternative if one has the same digits.
    fn decimal(&mut self, text: String) -> Result<Value, Fault> {
        self.spend(text.len())?;
        let shortest = match text.contains('.') {
            true => text.trim_end_matches('0').trim_end_matches('.'),
            false => &text,
        };
        let is_exact = |number: &Number| {
            !number.is_f64() || number.as_f64().is_some_and(|float| float.to_string() == shortest)
        };
        if let Some(number) = shortest.parse().ok().filter(is_exact) {
            self.alternatives.push((text.as_str().into(), Value::Number(number)));
        }
        Ok(text.into())
    }
}
