//! Parses a JSON payload with bounds on its nesting and its number of values.
//!
//! `Value`'s own deserializer has a fixed bound, and gives one object key a private meaning.

use std::cell::Cell;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::{excerpt, number, outline};
use crate::format::Violation;
use crate::limits::PAYLOAD_DEPTH_MAX;

/// A parsed value takes up to 100 times the bytes of its text, and a compressed record can be very large.
pub(super) const VALUES_MAX: usize = 1_000_000;

/// Parses one JSON value. Of properties with the same name, the last counts.
pub(super) fn parse(payload: &[u8], depth_max: usize) -> Result<Value, Violation> {
    parse_within(payload, depth_max, VALUES_MAX).map_err(|error| Violation {
        path: "$".to_owned(),
        reason: if error.is_data() { error.to_string() } else { format!("invalid JSON: {error}") },
    })
}

/// Parses a value for [`crate::Schema::encode`], in the memory that [`crate::Schema::weight`] estimates.
///
/// # Errors
/// If `text` is not JSON.
pub fn parse_value(text: &str) -> serde_json::Result<Value> {
    parse_within(text.as_bytes(), usize::MAX, usize::MAX)
}

fn parse_within(text: &[u8], depth_max: usize, values_max: usize) -> serde_json::Result<Value> {
    let lengths = outline::lengths(text, values_max);
    let whole = Whole { depth_max, values_max, lengths, ..Whole::default() };
    let mut parser = serde_json::Deserializer::from_slice(text);
    let value = Level { depth: 0, whole: &whole }.deserialize(&mut parser)?;
    parser.end().map(|()| value)
}

/// As [`parse`], but refuses a number that would be rounded.
pub(super) fn parse_exactly(payload: &[u8]) -> Result<Value, Violation> {
    let value = parse(payload, PAYLOAD_DEPTH_MAX)?;
    match numbers(payload).find(|literal| !number::is_representable(literal)) {
        Some(literal) => Err(Violation { path: "$".to_owned(), reason: rounded(literal) }),
        None => Ok(value),
    }
}

pub(super) fn rounded(literal: &str) -> String {
    format!("the number {} fits neither a 64-bit integer nor a double", excerpt(literal))
}

/// The numeric literals of valid JSON.
fn numbers(json: &[u8]) -> impl Iterator<Item = &str> {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let is_separator = move |byte: &u8| {
        if is_in_string {
            is_in_string = is_escaped || *byte != b'"';
            is_escaped = !is_escaped && *byte == b'\\';
            return true;
        }
        is_in_string = *byte == b'"';
        !matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')
    };
    (json.split(is_separator))
        .filter(|token| matches!(token.first(), Some(b'0'..=b'9' | b'-')))
        .filter_map(|token| str::from_utf8(token).ok())
}

/// The limits and the progress of one text.
#[derive(Default)]
struct Whole {
    depth_max: usize,
    values_max: usize,
    values: Cell<usize>,
    /// Containers that grow would take several times the memory.
    lengths: Vec<u32>,
    containers: Cell<usize>,
}

impl Whole {
    fn next_length(&self) -> usize {
        let index = self.containers.replace(self.containers.get() + 1);
        self.lengths.get(index).map_or(0, |length| *length as usize)
    }
}

#[derive(Clone, Copy)]
struct Level<'a> {
    depth: usize,
    whole: &'a Whole,
}

impl Level<'_> {
    fn inner<E: Error>(self) -> Result<Self, E> {
        if self.depth == self.whole.depth_max {
            return Err(E::custom(format!("nested deeper than {} levels", self.depth)));
        }
        Ok(Self { depth: self.depth + 1, ..self })
    }
}

impl<'de> DeserializeSeed<'de> for Level<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        let Whole { values, values_max, .. } = self.whole;
        if values.replace(values.get() + 1) == *values_max {
            return Err(Error::custom(format!("more than {values_max} values")));
        }
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Level<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let inner = self.inner()?;
        let mut items = Vec::with_capacity(self.whole.next_length());
        while let Some(item) = access.next_element_seed(inner)? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let inner = self.inner()?;
        let mut members = Map::with_capacity(self.whole.next_length());
        while let Some(name) = access.next_key::<String>()? {
            members.insert(name, access.next_value_seed(inner)?);
        }
        Ok(Value::Object(members))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_values_is_bounded() {
        let zeros = |count| parse(format!("[{}0]", "0,".repeat(count)).as_bytes(), 1);
        assert!(zeros(VALUES_MAX - 2).is_ok());
        assert!(zeros(VALUES_MAX - 1).unwrap_err().reason.starts_with("more than 1000000 values"));
    }
}
