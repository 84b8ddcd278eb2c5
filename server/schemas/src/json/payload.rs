//! Parses a JSON payload with bounds on its nesting and its number of values.
//!
//! `Value`'s own deserializer has a fixed bound, and gives one object key a private meaning.

use std::cell::Cell;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::{excerpt, number};
use crate::format::Violation;
use crate::limits::PAYLOAD_DEPTH_MAX;

/// A parsed value takes up to 100 times the bytes of its text, and a compressed record can be very large.
const VALUES_MAX: usize = 1_000_000;

/// Parses one JSON value. Of properties with the same name, the last counts.
pub(super) fn parse(payload: &[u8], depth_max: usize) -> Result<Value, Violation> {
    let mut parser = serde_json::Deserializer::from_slice(payload);
    let value = Level { depth: 0, depth_max, values: &Cell::new(0) }.deserialize(&mut parser);
    value.and_then(|value| parser.end().map(|()| value)).map_err(|error| Violation {
        path: "$".to_owned(),
        reason: if error.is_data() { error.to_string() } else { format!("invalid JSON: {error}") },
    })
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

#[derive(Clone, Copy)]
struct Level<'a> {
    depth: usize,
    depth_max: usize,
    /// Those of the whole payload so far.
    values: &'a Cell<usize>,
}

impl Level<'_> {
    fn inner<E: Error>(self) -> Result<Self, E> {
        if self.depth == self.depth_max {
            return Err(E::custom(format!("nested deeper than {} levels", self.depth_max)));
        }
        Ok(Self { depth: self.depth + 1, ..self })
    }
}

impl<'de> DeserializeSeed<'de> for Level<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        if self.values.replace(self.values.get() + 1) == VALUES_MAX {
            return Err(Error::custom(format!("more than {VALUES_MAX} values")));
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
        let mut items = Vec::new();
        while let Some(item) = access.next_element_seed(inner)? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let inner = self.inner()?;
        let mut members = Map::new();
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
