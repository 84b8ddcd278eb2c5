//! Finds the variant of a Rust enum that a value stands for.

use apache_avro::Schema;
use apache_avro::types::Value;
use serde::de::value::BorrowedStrDeserializer;
use serde::de::{DeserializeSeed, Deserializer, EnumAccess, VariantAccess, Visitor};

use super::Reader;
use crate::schema::avro::mismatch::{Mismatch, Result};
use crate::schema::avro::types::{is_named, position, wrapped_variant};

pub(super) struct Variant<'a> {
    name: &'a str,
    content: Option<Reader<'a>>,
    /// Whether only its position chose it, so that a unit variant must not hide a value.
    is_positional: bool,
}

/// In this order: by a record's `type` field, the type's name, an enum's symbol, the position in a union, or a string.
pub(super) fn find<'a>(of: Reader<'a>, variants: &[&'static str]) -> Option<Variant<'a>> {
    let content = Reader { branch: None, is_optional: false, ..of };
    // `Option<T>` in a union of null and one type sees only that type.
    let branch = of.branch.filter(|(union, _)| !of.is_optional || union.variants().len() > 2);
    let is_bare_union = branch.is_some() && !of.is_optional;
    if let Some(("type", tag)) = of.field(0).filter(|_| !is_bare_union)
        && let Value::String(name) | Value::Enum(_, name) = tag.value
        && (variants.contains(&name.as_str()) || named(of, variants).is_none() && branch.is_none())
    {
        return Some(Variant {
            name,
            content: of.field(1).map(|(_, field)| field),
            is_positional: false,
        });
    }
    if let Value::Enum(_, name) = of.value
        && (variants.contains(&name.as_str()) || branch.is_none() && named(of, variants).is_none())
    {
        return Some(Variant { name, content: None, is_positional: false });
    }
    let by_position = || {
        let (union, index) = branch?;
        let name = *variants.get(position(union, index, of.is_optional))?;
        // It stands for another branch.
        let is_taken = union.variants().iter().any(|other| is_named(other, name));
        (!is_taken).then_some(name)
    };
    match (named(of, variants).or_else(by_position), of.value) {
        (Some(name), _) => {
            let field = wrapped_variant(of.schema, name).and(of.field(0));
            let content = Some(field.map_or(content, |(_, field)| field));
            Some(Variant { name, content, is_positional: !is_named(of.schema, name) })
        }
        (None, Value::String(name)) => Some(Variant { name, content: None, is_positional: false }),
        (None, _) => None,
    }
}

fn named(of: Reader<'_>, variants: &[&'static str]) -> Option<&'static str> {
    variants.iter().copied().find(|name| is_named(of.schema, name))
}

impl<'a> Variant<'a> {
    fn content(&self) -> Result<Reader<'a>> {
        self.content.ok_or_else(|| Mismatch::new(format!("variant {} has no value", self.name)))
    }
}

impl<'a> EnumAccess<'a> for Variant<'a> {
    type Error = Mismatch;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'a>>(self, seed: S) -> Result<(S::Value, Self)> {
        Ok((seed.deserialize(BorrowedStrDeserializer::<Mismatch>::new(self.name))?, self))
    }
}

impl<'a> VariantAccess<'a> for Variant<'a> {
    type Error = Mismatch;

    fn unit_variant(self) -> Result<()> {
        match self.content {
            Some(it) if self.is_positional && !matches!(it.schema, Schema::Null) => {
                Err(it.unreadable(&format!("variant {}", self.name).as_str()))
            }
            _ => Ok(()),
        }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'a>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.content()?)
    }

    fn tuple_variant<V: Visitor<'a>>(self, length: usize, visitor: V) -> Result<V::Value> {
        self.content()?.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V>(self, fields: &'static [&'static str], visitor: V) -> Result<V::Value>
    where
        V: Visitor<'a>,
    {
        self.content()?.deserialize_struct("", fields, visitor)
    }
}
