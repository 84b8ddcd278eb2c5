//! Passes the parts of a record, an array or a map to serde, and adds their place to an error.

use apache_avro::Schema;
use apache_avro::types::Value;
use serde::de::value::BorrowedStrDeserializer;
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::Reader;
use crate::schema::avro::mismatch::{Mismatch, Result};

/// Visits the fields of a record or the entries of a map. Other values have none.
pub(super) fn visit_map<'a, V: Visitor<'a>>(of: Reader<'a>, visitor: V) -> Result<V::Value> {
    let entries = match (of.value, of.schema) {
        (Value::Map(entries), Schema::Map(map)) => Some((entries.iter(), &*map.types)),
        _ => None,
    };
    visitor.visit_map(Entries { of, entries, index: 0, current: None })
}

/// Visits the items of an array or the fields of a record, which must all be taken.
pub(super) fn visit_seq<'a, V: Visitor<'a>>(of: Reader<'a>, visitor: V) -> Result<V::Value> {
    let mut items = Items { of, index: 0, is_single: false };
    let value = visitor.visit_seq(&mut items)?;
    match items.current() {
        None => Ok(value),
        Some(_) => Err(Mismatch::new(format!("it has more than {} items", items.index))),
    }
}

/// Visits the value itself as a tuple of one.
pub(super) fn visit_single<'a, V: Visitor<'a>>(of: Reader<'a>, visitor: V) -> Result<V::Value> {
    visitor.visit_seq(Items { of, index: 0, is_single: true })
}

struct Items<'a> {
    of: Reader<'a>,
    index: usize,
    is_single: bool,
}

impl<'a> Items<'a> {
    fn current(&self) -> Option<Reader<'a>> {
        match (self.of.value, self.of.schema) {
            _ if self.is_single => (self.index == 0).then_some(self.of),
            (Value::Array(items), Schema::Array(array)) => {
                Some(Reader::new(items.get(self.index)?, &array.items, self.of.names))
            }
            _ => self.of.field(self.index).map(|(_, field)| field),
        }
    }
}

impl<'a> SeqAccess<'a> for Items<'a> {
    type Error = Mismatch;

    fn next_element_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(item) = self.current() else { return Ok(None) };
        self.index += 1;
        seed.deserialize(item).map(Some).map_err(|error| error.at(self.index - 1))
    }

    fn size_hint(&self) -> Option<usize> {
        let Value::Array(items) = self.of.value else { return None };
        items.len().checked_sub(self.index)
    }
}

struct Entries<'a> {
    of: Reader<'a>,
    /// The rest of a map, and the type of its values.
    entries: Option<(std::collections::hash_map::Iter<'a, String, Value>, &'a Schema)>,
    /// The next field of a record.
    index: usize,
    current: Option<(&'a str, Reader<'a>)>,
}

impl<'a> MapAccess<'a> for Entries<'a> {
    type Error = Mismatch;

    fn next_key_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.current = match &mut self.entries {
            Some((entries, schema)) => entries
                .next()
                .map(|(key, value)| (key.as_str(), Reader::new(value, schema, self.of.names))),
            None => self.of.field(self.index),
        };
        self.index += 1;
        self.current.map(|(key, _)| seed.deserialize(Key(key))).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<S::Value> {
        let (key, value) = self.current.take().ok_or_else(|| Mismatch::new("no key was read"))?;
        seed.deserialize(value).map_err(|error| match self.entries {
            Some(_) => error.at(key),
            None => error.in_field(key),
        })
    }
}

/// A map's key. It is always text, and the program may want an integer, a newtype or a unit variant.
struct Key<'a>(&'a str);

macro_rules! integers {
    ($($method:ident $visit:ident)*) => {$(
        fn $method<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
            match self.0.parse() {
                Ok(integer) => visitor.$visit(integer),
                Err(_) => self.deserialize_any(visitor),
            }
        }
    )*};
}

impl<'a> Deserializer<'a> for Key<'a> {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_str(self.0)
    }

    integers! {
        deserialize_i8 visit_i8 deserialize_i16 visit_i16 deserialize_i32 visit_i32
        deserialize_i64 visit_i64 deserialize_i128 visit_i128
        deserialize_u8 visit_u8 deserialize_u16 visit_u16 deserialize_u32 visit_u32
        deserialize_u64 visit_u64 deserialize_u128 visit_u128
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'a>>(self, _: &str, _: &[&str], to: V) -> Result<V::Value> {
        to.visit_enum(BorrowedStrDeserializer::new(self.0))
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'a>>
        bool f32 f64 char str string bytes byte_buf option unit unit_struct seq tuple tuple_struct
        map struct identifier ignored_any
    }
}
