//! The serde deserializer for a decoded Avro value: it converts each value to the type that the program asks for.
//!
//! `apache-avro`'s own has no schema, so it knows neither a decimal's scale nor the name of a union's branch.
//! The recursion is as deep as the value, whose nesting the library's decoder has bounded.
//!
//! Not here: the parts of records and collections (`read/parts.rs`), and enums (`read/variant.rs`).

mod parts;
mod variant;

use std::any::type_name;
use std::borrow::Cow;

use apache_avro::Schema;
use apache_avro::schema::{NamesRef, UnionSchema};
use apache_avro::types::Value;
use serde::de::value::SeqDeserializer;
use serde::de::{Deserializer, Visitor};

use super::decimal;
use super::mismatch::{Mismatch, Result};
use super::temporal::Temporal;
use super::types::{defined, describe, prefers_text, wrapped};

/// A value that is not a union, and its type.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    value: &'a Value,
    schema: &'a Schema,
    names: &'a NamesRef<'a>,
    /// The union that it came from, and its index there.
    branch: Option<(&'a UnionSchema, usize)>,
    /// Whether it is inside a `Some`.
    is_optional: bool,
    /// The record whose only field it is, while a newtype may stand for either.
    wrapper: Option<(&'a Value, &'a Schema)>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(value: &'a Value, schema: &'a Schema, names: &'a NamesRef<'a>) -> Self {
        let (mut value, mut schema, mut branch) = (value, defined(schema, names), None);
        if let (Value::Union(index, inner), Schema::Union(union)) = (value, schema)
            && let Some(chosen) = union.variants().get(*index as usize)
        {
            (value, schema) = (inner, defined(chosen, names));
            branch = Some((union, *index as usize));
        }
        Self { value, schema, names, branch, is_optional: false, wrapper: None }
    }

    /// A field of a record.
    fn field(self, index: usize) -> Option<(&'a str, Self)> {
        let (Value::Record(values), Schema::Record(record)) = (self.value, self.schema) else {
            return None;
        };
        let ((name, value), field) = (values.get(index)?, record.fields.get(index)?);
        Some((name, Self::new(value, &field.schema, self.names)))
    }

    fn integer(self) -> Option<i64> {
        match *self.value {
            Value::Int(it) | Value::Date(it) | Value::TimeMillis(it) => Some(it.into()),
            Value::Long(it)
            | Value::TimeMicros(it)
            | Value::TimestampMillis(it)
            | Value::TimestampMicros(it)
            | Value::TimestampNanos(it)
            | Value::LocalTimestampMillis(it)
            | Value::LocalTimestampMicros(it)
            | Value::LocalTimestampNanos(it) => Some(it),
            _ => None,
        }
    }

    fn temporal(self) -> Option<(Temporal, i64)> {
        Temporal::of(self.schema).zip(self.integer())
    }

    fn decimal(self) -> Result<Option<String>> {
        match (self.value, self.schema) {
            (Value::Decimal(value), Schema::Decimal(it)) => decimal::to_text(value, it.scale),
            (Value::BigDecimal(value), _) => decimal::big_to_text(value),
            _ => return Ok(None),
        }
        .map(Some)
    }

    fn bytes(self) -> Option<Cow<'a, [u8]>> {
        Some(match self.value {
            Value::Bytes(bytes) | Value::Fixed(_, bytes) => bytes.into(),
            Value::Uuid(uuid) => uuid.as_bytes().into(),
            Value::Decimal(decimal) => Vec::try_from(decimal).ok()?.into(),
            Value::BigDecimal(decimal) => decimal::big_bytes(decimal).into(),
            Value::Duration(duration) => <[u8; 12]>::from(duration).to_vec().into(),
            _ => return None,
        })
    }

    /// The bytes of a `fixed`, which is how `apache-avro` stores wide integers.
    fn fixed<const N: usize>(self) -> Option<[u8; N]> {
        let Value::Fixed(_, bytes) = self.value else { return None };
        bytes.as_array().copied()
    }

    /// A float or decimal that is a whole number.
    #[expect(clippy::cast_possible_truncation, reason = "the cast tests whether it is exact")]
    fn whole(self) -> Result<Option<i128>> {
        let float = match *self.value {
            Value::Float(it) => f64::from(it),
            Value::Double(it) => it,
            _ => return Ok(self.decimal()?.and_then(|text| decimal::trimmed(&text).parse().ok())),
        };
        Ok(Some(float as i128).filter(|it| *it as f64 == float && *it != i128::MAX))
    }

    fn visit_integer<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        let Some(whole) = self.whole()? else { return self.deserialize_any(visitor) };
        match (i64::try_from(whole), u64::try_from(whole)) {
            (Ok(signed), _) => visitor.visit_i64(signed),
            (_, Ok(unsigned)) => visitor.visit_u64(unsigned),
            _ => visitor.visit_i128(whole),
        }
    }

    fn unreadable(self, visitor: &dyn serde::de::Expected) -> Mismatch {
        let value = self.integer().map(|count| format!(" {count}")).unwrap_or_default();
        Mismatch::new(format!("{}{value} cannot be read as {visitor}", describe(self.schema)))
    }
}

/// Whether the program asks for a type of `library` whose path has `name`. A visitor has no other way to say what it accepts.
fn is_type<T>(library: &str, name: &str) -> bool {
    type_name::<T>().strip_prefix(library).is_some_and(|path| path.contains(name))
}

fn visit_items<'a, V: Visitor<'a>, T>(items: &[T], visitor: V) -> Result<V::Value>
where
    T: Copy + serde::de::IntoDeserializer<'a, Mismatch>,
{
    SeqDeserializer::new(items.iter().copied()).deserialize_any(visitor)
}

macro_rules! forward {
    ($target:ident: $($method:ident)*) => {$(
        fn $method<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
            self.$target(visitor)
        }
    )*};
}

impl<'a> Deserializer<'a> for Reader<'a> {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.value {
            Value::Null => visitor.visit_unit(),
            Value::Boolean(it) => visitor.visit_bool(*it),
            Value::Int(it) | Value::Date(it) | Value::TimeMillis(it) => visitor.visit_i32(*it),
            Value::Float(it) => visitor.visit_f32(*it),
            Value::Double(it) => visitor.visit_f64(*it),
            Value::String(text) | Value::Enum(_, text) => visitor.visit_borrowed_str(text),
            Value::Uuid(uuid) => visitor.visit_str(&uuid.to_string()),
            Value::Record(_) | Value::Map(_) => parts::visit_map(self, visitor),
            Value::Array(_) => parts::visit_seq(self, visitor),
            _ if let Some(integer) = self.integer() => visitor.visit_i64(integer),
            _ if let Some(text) = self.decimal()? => {
                if is_type::<V::Value>("rust_decimal::", "::Decimal") {
                    decimal::check_rust_decimal(&text)?;
                }
                visitor.visit_string(text)
            }
            _ => match self.bytes() {
                // JSON has no bytes, and serde_json writes them as an array.
                Some(bytes) if is_type::<V::Value>("serde_json::", "::Value") => {
                    visit_items(&bytes, visitor)
                }
                Some(bytes) => visitor.visit_bytes(&bytes),
                None => Err(self.unreadable(&visitor)),
            },
        }
    }

    forward!(deserialize_any: deserialize_bool deserialize_unit deserialize_map);
    forward!(visit_integer: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64);
    forward!(visit_integer: deserialize_u8 deserialize_u16 deserialize_u32);
    forward!(deserialize_f64: deserialize_f32);
    forward!(deserialize_str: deserialize_string deserialize_identifier);
    forward!(deserialize_bytes: deserialize_byte_buf);

    fn deserialize_u64<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.fixed().map(u64::from_le_bytes).or_else(|| self.integer()?.try_into().ok()) {
            Some(value) => visitor.visit_u64(value),
            None => self.visit_integer(visitor),
        }
    }

    fn deserialize_u128<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.fixed().map(u128::from_le_bytes).or_else(|| self.integer()?.try_into().ok()) {
            Some(value) => visitor.visit_u128(value),
            None => self.visit_integer(visitor),
        }
    }

    fn deserialize_i128<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        // It would take any unit for nanoseconds.
        if is_type::<V::Value>("time::", "::Timestamp") && self.temporal().is_some() {
            return Err(self.unreadable(&"time::Timestamp; use UtcDateTime"));
        }
        match self.fixed().map(i128::from_le_bytes).or_else(|| self.integer().map(i128::from)) {
            Some(value) => visitor.visit_i128(value),
            None => self.visit_integer(visitor),
        }
    }

    fn deserialize_f64<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.decimal()? {
            Some(text) => visitor.visit_f64(text.parse().map_err(Mismatch::new)?),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_char<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.fixed().map(u32::from_le_bytes).and_then(char::from_u32) {
            Some(value) => visitor.visit_char(value),
            None => self.deserialize_str(visitor),
        }
    }

    fn deserialize_str<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.value {
            Value::String(text) => visitor.visit_borrowed_str(text),
            Value::Bytes(bytes) | Value::Fixed(_, bytes) => {
                visitor.visit_borrowed_str(str::from_utf8(bytes).map_err(Mismatch::new)?)
            }
            _ if let Some((temporal, count)) = self.temporal() => {
                let text = temporal.format(count).ok_or_else(|| self.unreadable(&visitor))?;
                let zone = if is_type::<V::Value>("jiff::", "::Zoned") { "[+00:00]" } else { "" };
                visitor.visit_string(text + zone)
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_bytes<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match (self.value, self.bytes()) {
            (Value::String(text), _) => visitor.visit_borrowed_bytes(text.as_bytes()),
            (_, Some(Cow::Borrowed(bytes))) => visitor.visit_borrowed_bytes(bytes),
            (_, Some(Cow::Owned(bytes))) => visitor.visit_byte_buf(bytes),
            (_, None) => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.value {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(Self { is_optional: true, ..self }),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'a>>(self, _: &str, visitor: V) -> Result<V::Value> {
        match self.value {
            Value::Record(_) => visitor.visit_unit(),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(self, name: &str, to: V) -> Result<V::Value> {
        to.visit_newtype_struct(match wrapped(self.schema, name).and(self.field(0)) {
            Some((_, field)) => Self { wrapper: Some((self.value, self.schema)), ..field },
            None => self,
        })
    }

    fn deserialize_seq<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match (self.value, self.bytes()) {
            (Value::Null, _) => visit_items::<_, u8>(&[], visitor),
            (_, Some(bytes)) => visit_items(&bytes, visitor),
            (_, None) => self.deserialize_any(visitor),
        }
    }

    fn deserialize_tuple<V: Visitor<'a>>(self, length: usize, visitor: V) -> Result<V::Value> {
        match self.value {
            Value::Array(_) | Value::Bytes(_) | Value::Fixed(..) => self.deserialize_seq(visitor),
            _ if length == 1 => parts::visit_single(self, visitor),
            Value::Record(_) => parts::visit_seq(self, visitor),
            _ if let Some((temporal, count)) = self.temporal() => {
                let parts = temporal.split(count, length);
                visit_items(&parts.ok_or_else(|| self.unreadable(&visitor))?, visitor)
            }
            _ => self.deserialize_seq(visitor),
        }
    }

    fn deserialize_tuple_struct<V>(self, _: &str, length: usize, visitor: V) -> Result<V::Value>
    where
        V: Visitor<'a>,
    {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_struct<V>(self, name: &str, fields: &[&str], visitor: V) -> Result<V::Value>
    where
        V: Visitor<'a>,
    {
        let wrapper = self.wrapper.map(|(value, schema)| Self::new(value, schema, self.names));
        let is_meant = |it: &Self| it.field(0).is_some_and(|(name, _)| fields.contains(&name));
        let this = wrapper.filter(is_meant).unwrap_or(self);
        match this.value {
            Value::Record(_) | Value::Map(_) | Value::Null => parts::visit_map(this, visitor),
            _ if let ("SystemTime", Some((temporal, count))) = (name, this.temporal()) => {
                let parts = temporal.split_system_time(count);
                visit_items(&parts.ok_or_else(|| this.unreadable(&visitor))?, visitor)
            }
            _ => Err(this.unreadable(&visitor)),
        }
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        _: &str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match variant::find(self, variants) {
            Some(variant) => visitor.visit_enum(variant),
            None => Err(self.unreadable(&visitor)),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn is_human_readable(&self) -> bool {
        prefers_text(self.schema)
    }
}
