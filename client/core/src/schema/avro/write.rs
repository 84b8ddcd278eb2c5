//! The serde serializer for Avro: it converts each value to the type that the schema has at its place.
//!
//! `apache-avro`'s own serializer takes one Rust type for each Avro type, and has no hook for others.
//!
//! Invariant: a value that both can write gets the same bytes; `tests/compatibility.rs` compares them.
//!
//! Not here: conversions (`write/scalar.rs`), unions (`write/branch.rs`), records and collections (`write/compound.rs`).

mod branch;
mod compound;
mod default;
mod scalar;

use std::mem::take;

use apache_avro::Schema;
use apache_avro::schema::{NamesRef, SchemaKind};
use jangbu_wire::varint::put_length;
use serde::{Serialize, Serializer};

use self::branch::{Branches, Search, Shape};
use self::compound::Compound;
use super::mismatch::{Mismatch, Result};
use super::temporal::Temporal;
use super::types::{defined, describe, is_named, prefers_text, wrapped, wrapped_variant};

/// How often a value may go back from inside a branch, since the attempts multiply in nested unions.
const RETRIES_MAX: usize = 1 << 16;
/// Further retries for each byte that is written, so that a long collection of unions does not run out.
const RETRIES_PER_BYTE: usize = 32;

pub(super) struct Output<'a> {
    bytes: &'a mut Vec<u8>,
    names: &'a NamesRef<'a>,
    retries: usize,
}

/// Where a value stands, beyond its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Plain,
    /// Inside a `Some`.
    Optional,
    /// The key of a map, where integers become text.
    Key,
    /// The content of a variant whose position has chosen one of several similar branches. Its type must confirm that by name.
    Positional,
}

impl<'a> Output<'a> {
    pub(super) fn new(bytes: &'a mut Vec<u8>, names: &'a NamesRef<'a>) -> Self {
        Self { bytes, names, retries: 0 }
    }

    pub(super) fn write<T: Serialize + ?Sized>(&mut self, value: &T, to: &'a Schema) -> Result<()> {
        self.write_as(value, to, Role::Plain)
    }

    /// Serializes the value again for each branch of a union that it may fit, and reports the error of the best.
    fn write_as<T>(&mut self, value: &T, schema: &'a Schema, role: Role) -> Result<()>
    where
        T: Serialize + ?Sized,
    {
        let (schema, start) = (defined(schema, self.names), self.bytes.len());
        let (mut search, mut first) = (Search::default(), None);
        loop {
            let writer = Writer { out: self, schema, role, search: &mut search };
            let Err(error) = value.serialize(writer) else { return Ok(()) };
            self.bytes.truncate(start);
            if !take(&mut search.has_next) || !self.may_retry(&error) {
                return Err(first.unwrap_or(error));
            }
            first.get_or_insert(error);
        }
    }

    fn may_retry(&mut self, error: &Mismatch) -> bool {
        self.retries += usize::from(error.is_nested());
        self.retries <= self.bytes.len().saturating_mul(RETRIES_PER_BYTE).max(RETRIES_MAX)
    }
}

/// One attempt to write one value.
struct Writer<'o, 'a> {
    out: &'o mut Output<'a>,
    schema: &'a Schema,
    role: Role,
    search: &'o mut Search,
}

impl<'o, 'a> Writer<'o, 'a> {
    fn branches(&self) -> Option<Branches<'a>> {
        let Schema::Union(union) = self.schema else { return None };
        Some(Branches { union, names: self.out.names, is_optional: self.role == Role::Optional })
    }

    /// The type to write. In a union, this writes the index of the next branch to try.
    #[inline]
    fn select(&mut self, shape: Shape) -> Result<&'a Schema> {
        let Some(branches) = self.branches() else {
            if self.role == Role::Positional && !shape.names(self.schema) {
                return Err(unnamed(shape, self.schema));
            }
            return Ok(self.schema);
        };
        let index = self.search.next(&branches, shape);
        let index = index.ok_or_else(|| Mismatch::unfit(shape.describe(), self.schema))?;
        put_length(self.out.bytes, index);
        Ok(defined(&branches.union.variants()[index], self.out.names))
    }

    fn integer(mut self, shape: Shape, value: i128) -> Result<()> {
        let schema = self.select(shape)?;
        match self.role {
            Role::Key => scalar::text(self.out.bytes, schema, &value.to_string()),
            _ => scalar::integer(self.out.bytes, schema, value),
        }
    }

    /// `apache-avro` derives a `fixed` of this name for integers that a `long` cannot hold.
    fn wide(mut self, name: &'static str, bytes: &[u8], value: Option<i128>) -> Result<()> {
        match (self.select(Shape::Wide(name))?, value) {
            (schema @ Schema::Fixed(fixed), _) if fixed.name.as_ref() == name => {
                scalar::bytes(self.out.bytes, schema, bytes)
            }
            (schema, Some(value)) if self.role == Role::Key => {
                scalar::text(self.out.bytes, schema, &value.to_string())
            }
            // `time::Timestamp` is an `i128` of nanoseconds, whatever the schema's unit.
            (schema, _) if name.ends_with("i128") && Temporal::of(schema).is_some() => {
                Err(Mismatch::unfit("an i128, whose unit is unknown,", schema))
            }
            (schema, Some(value)) => scalar::integer(self.out.bytes, schema, value),
            (schema, None) => Err(Mismatch::unfit("an integer of 128 bits", schema)),
        }
    }

    fn compound(mut self, shape: Shape, length: Option<usize>) -> Result<Compound<'o, 'a>> {
        let schema = self.select(shape)?;
        if let Shape::Variant { name, .. } = shape {
            self.check_variant(name)?;
            if self.is_guess(schema, name) {
                return Err(unnamed(shape, schema));
            }
        }
        Compound::new(self.out, schema, shape, length)
    }

    /// Whether nothing but its position speaks for the `branch` of a variant, and another branch may be meant.
    fn is_guess(&self, branch: &Schema, variant: &str) -> bool {
        !is_named(branch, variant) && self.branches().is_some_and(|all| all.has_twin(branch))
    }

    /// Outside a union, only the schema's name could tell a reader the variant.
    fn check_variant(&self, name: &str) -> Result<()> {
        match self.branches().is_some() || is_named(self.schema, name) {
            true => Ok(()),
            false => Err(Mismatch::unfit(format_args!("variant {name}"), self.schema)),
        }
    }
}

#[cold]
fn unnamed(shape: Shape, branch: &Schema) -> Mismatch {
    Mismatch::new(format!(
        "only a variant's position matches {} to {}, and the union has similar branches; \
         give the variant the name of its branch, as with `#[serde(rename)]`",
        shape.describe(),
        describe(branch)
    ))
}

macro_rules! integers {
    ($($method:ident $type:ty: $kind:ident,)*) => {$(
        fn $method(self, value: $type) -> Result<()> {
            self.integer(Shape::Primitive(SchemaKind::$kind), value.into())
        }
    )*};
}

impl<'o, 'a> Serializer for Writer<'o, 'a> {
    type Ok = ();
    type Error = Mismatch;
    type SerializeSeq = Compound<'o, 'a>;
    type SerializeTuple = Compound<'o, 'a>;
    type SerializeTupleStruct = Compound<'o, 'a>;
    type SerializeTupleVariant = Compound<'o, 'a>;
    type SerializeMap = Compound<'o, 'a>;
    type SerializeStruct = Compound<'o, 'a>;
    type SerializeStructVariant = Compound<'o, 'a>;

    integers! {
        serialize_i8 i8: Int, serialize_i16 i16: Int, serialize_i32 i32: Int, serialize_i64 i64: Long,
        serialize_u8 u8: Int, serialize_u16 u16: Int, serialize_u32 u32: Long,
    }

    fn serialize_u64(self, value: u64) -> Result<()> {
        self.wide("org.apache.avro.rust.u64", &value.to_le_bytes(), Some(value.into()))
    }

    fn serialize_i128(self, value: i128) -> Result<()> {
        self.wide("org.apache.avro.rust.i128", &value.to_le_bytes(), Some(value))
    }

    fn serialize_u128(self, value: u128) -> Result<()> {
        self.wide("org.apache.avro.rust.u128", &value.to_le_bytes(), value.try_into().ok())
    }

    fn serialize_bool(mut self, value: bool) -> Result<()> {
        let schema = self.select(Shape::Primitive(SchemaKind::Boolean))?;
        scalar::boolean(self.out.bytes, schema, value)
    }

    fn serialize_f32(mut self, value: f32) -> Result<()> {
        let schema = self.select(Shape::Primitive(SchemaKind::Float))?;
        scalar::float(self.out.bytes, schema, value)
    }

    fn serialize_f64(mut self, value: f64) -> Result<()> {
        let schema = self.select(Shape::Primitive(SchemaKind::Double))?;
        scalar::double(self.out.bytes, schema, value)
    }

    fn serialize_char(self, value: char) -> Result<()> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(mut self, value: &str) -> Result<()> {
        let schema = self.select(Shape::Primitive(SchemaKind::String))?;
        scalar::text(self.out.bytes, schema, value)
    }

    fn serialize_bytes(mut self, value: &[u8]) -> Result<()> {
        let start = self.out.bytes.len();
        let schema = self.select(Shape::Bytes(value.len()))?;
        if !self.branches().is_some_and(|branches| branches.has_bytes_and_fixed(value.len())) {
            return scalar::bytes(self.out.bytes, schema, value);
        }
        // Only the library knows whether its adapter for `bytes` or for `fixed` is in use.
        self.out.bytes.truncate(start);
        let Output { bytes, names, .. } = self.out;
        let written = apache_avro::write_avro_datum_ref(self.schema, names, &Raw(value), bytes);
        written.map(drop).map_err(Mismatch::new)
    }

    fn serialize_none(self) -> Result<()> {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        let (index, branch) = match self.branches().map(|it| it.union.variants()) {
            Some([Schema::Null, branch]) => (1, branch),
            Some([branch, Schema::Null]) => (0, branch),
            _ => return value.serialize(Self { role: Role::Optional, ..self }),
        };
        put_length(self.out.bytes, index);
        self.out.write(value, branch)
    }

    fn serialize_unit(mut self) -> Result<()> {
        scalar::null(self.select(Shape::Primitive(SchemaKind::Null))?)
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result<()> {
        match self.branches().map_or(Some(self.schema), |branches| branches.named(name)) {
            Some(Schema::Record(_)) => self.compound(Shape::Struct(name), Some(0))?.finish(),
            _ => self.serialize_unit(),
        }
    }

    fn serialize_unit_variant(
        mut self,
        of: &'static str,
        index: u32,
        name: &'static str,
    ) -> Result<()> {
        match self.select(Shape::UnitVariant { of, index, name })? {
            Schema::Null if self.branches().is_some() => Ok(()),
            Schema::Record(it) if it.fields.is_empty() && it.name.name() == name => Ok(()),
            schema => scalar::text(self.out.bytes, schema, name),
        }
    }

    fn serialize_newtype_struct<T>(mut self, name: &'static str, value: &T) -> Result<()>
    where
        T: Serialize + ?Sized,
    {
        let named = self.branches().map_or(Some(self.schema), |branches| branches.named(name));
        let Some(field) = named.and_then(|schema| wrapped(schema, name)) else {
            return value.serialize(self);
        };
        let record = self.select(Shape::Struct(name))?;
        let written = self.out.write(value, &field.schema);
        written.or_else(|error| self.out.write(value, record).map_err(|_| error))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        mut self,
        _: &'static str,
        index: u32,
        name: &'static str,
        value: &T,
    ) -> Result<()> {
        self.check_variant(name)?;
        let schema = self.select(Shape::Variant { index, name })?;
        if self.is_guess(schema, name) {
            return self.out.write_as(value, schema, Role::Positional);
        }
        self.out.write(value, wrapped_variant(schema, name).map_or(schema, |field| &field.schema))
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Compound<'o, 'a>> {
        self.compound(Shape::Sequence, length)
    }

    fn serialize_tuple(self, length: usize) -> Result<Compound<'o, 'a>> {
        match length {
            1 => Ok(Compound::single(self.out, self.schema)),
            _ => self.compound(Shape::Tuple(length), Some(length)),
        }
    }

    fn serialize_tuple_struct(self, name: &'static str, length: usize) -> Result<Compound<'o, 'a>> {
        match self.branches().and_then(|branches| branches.named(name)) {
            Some(_) => self.compound(Shape::Struct(name), Some(length)),
            None if self.role == Role::Positional => {
                self.compound(Shape::Struct(name), Some(length))
            }
            None => self.compound(Shape::Tuple(length), Some(length)),
        }
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        name: &'static str,
        length: usize,
    ) -> Result<Compound<'o, 'a>> {
        self.compound(Shape::Variant { index, name }, Some(length))
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Compound<'o, 'a>> {
        self.compound(Shape::Map(length), length)
    }

    fn serialize_struct(self, name: &'static str, length: usize) -> Result<Compound<'o, 'a>> {
        self.compound(Shape::Struct(name), Some(length))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        name: &'static str,
        length: usize,
    ) -> Result<Compound<'o, 'a>> {
        self.compound(Shape::Variant { index, name }, Some(length))
    }

    fn is_human_readable(&self) -> bool {
        prefers_text(self.schema)
    }
}

struct Raw<'a>(&'a [u8]);

impl Serialize for Raw<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> std::result::Result<S::Ok, S::Error> {
        to.serialize_bytes(self.0)
    }
}
