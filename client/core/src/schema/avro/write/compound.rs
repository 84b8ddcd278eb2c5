//! Writes what serde passes in parts: as a record, an array or a map, or collected into bytes or a time.

use std::collections::BTreeMap;

use apache_avro::Schema;
use apache_avro::schema::RecordSchema;
use jangbu_wire::varint::{put_length, put_zigzag, zigzag_varint};
use serde::{Serialize, ser};

use super::branch::Shape;
use super::{Output, Role, scalar};
use crate::schema::avro::mismatch::{Mismatch, Result};
use crate::schema::avro::temporal::Temporal;
use crate::schema::avro::types::{defined, is_binary};

/// The size at which a block of a collection of unknown length ends, as in `apache-avro`.
const BLOCK_BYTES: usize = 1024;

pub(super) struct Compound<'o, 'a> {
    out: &'o mut Output<'a>,
    schema: &'a Schema,
    /// The parts so far.
    count: usize,
    state: State<'a>,
}

enum State<'a> {
    Record(Fields<'a>),
    /// An array or map, with the type of its items and the length that was announced.
    Counted(&'a Schema, usize),
    /// The same of unknown length, with the start of its open block: the offset, and the count of earlier items.
    Blocks(&'a Schema, usize, usize),
    Bytes(Vec<u8>),
    Time(Vec<i64>, fn(Temporal, &[i64]) -> Option<i128>),
    /// `(T,)` or `[T; 1]`, which serde does not tell apart.
    Single,
}

struct Fields<'a> {
    record: &'a RecordSchema,
    /// The index of the first field that is not written.
    next: usize,
    /// The field of the map key that came last.
    keyed: usize,
    /// Fields that came before their turn.
    early: BTreeMap<usize, Vec<u8>>,
}

impl<'o, 'a> Compound<'o, 'a> {
    pub(super) fn new(
        out: &'o mut Output<'a>,
        schema: &'a Schema,
        shape: Shape,
        length: Option<usize>,
    ) -> Result<Self> {
        let mut collection = |items: &'a Schema| match length {
            Some(length) => {
                if length > 0 {
                    put_length(out.bytes, length);
                }
                State::Counted(defined(items, out.names), length)
            }
            None => State::Blocks(defined(items, out.names), out.bytes.len(), 0),
        };
        let is_time = || Temporal::of(schema).is_some();
        let state = match (shape, schema) {
            (Shape::Tuple(length), Schema::Record(record)) if length != record.fields.len() => None,
            (Shape::Sequence, Schema::Record(_)) => None,
            (_, Schema::Record(record)) => {
                Some(State::Record(Fields { record, next: 0, keyed: 0, early: BTreeMap::new() }))
            }
            (Shape::Sequence | Shape::Tuple(_), Schema::Array(it)) => Some(collection(&it.items)),
            (Shape::Map(_) | Shape::Struct(_), Schema::Map(it)) => Some(collection(&it.types)),
            (Shape::Tuple(0), Schema::Null) => Some(State::Single),
            (Shape::Sequence | Shape::Tuple(_), _) if is_binary(schema) => {
                Some(State::Bytes(Vec::with_capacity(length.unwrap_or(0))))
            }
            (Shape::Tuple(_), _) if is_time() => Some(State::Time(Vec::new(), Temporal::join)),
            (Shape::Struct("SystemTime"), _) if is_time() => {
                Some(State::Time(Vec::new(), Temporal::join_system_time))
            }
            _ => None,
        };
        let state = state.ok_or_else(|| Mismatch::unfit(shape.describe(), schema))?;
        Ok(Self { out, schema, count: 0, state })
    }

    pub(super) fn single(out: &'o mut Output<'a>, schema: &'a Schema) -> Self {
        Self { out, schema, count: 0, state: State::Single }
    }

    /// The next element, or the value for the last key.
    fn part<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        let index = self.count;
        self.count += 1;
        match &mut self.state {
            State::Record(fields) => {
                let (start, schema) = (self.out.bytes.len(), fields.schema()?);
                let written = self.out.write(value, schema);
                fields.place(self.out.bytes, start, written)
            }
            State::Counted(items, _) | State::Blocks(items, ..) => {
                self.out.write(value, items).map_err(|error| error.at(index))?;
                self.end_block(BLOCK_BYTES);
                Ok(())
            }
            State::Bytes(bytes) => {
                let byte = self.out.integer_of(value).and_then(|it| u8::try_from(it).ok());
                bytes.push(byte.ok_or_else(|| Mismatch::new("it is not a byte").at(index))?);
                Ok(())
            }
            State::Time(parts, _) => {
                let part = self.out.integer_of(value);
                parts.push(part.ok_or_else(|| Mismatch::unfit("the value", self.schema))?);
                Ok(())
            }
            State::Single => self.out.write(value, self.schema).or_else(|error| {
                let mut search = super::Search::default();
                let (out, schema) = (&mut *self.out, self.schema);
                let writer = super::Writer { out, schema, role: Role::Plain, search: &mut search };
                let mut one = writer.compound(Shape::Tuple(1), Some(1)).map_err(|_| error)?;
                one.part(value)?;
                one.finish()
            }),
        }
    }

    fn name(&mut self, name: &str) -> Result<()> {
        match &mut self.state {
            State::Record(fields) => fields.find(name),
            State::Time(..) => Ok(()),
            _ => scalar::text(self.out.bytes, &Schema::String, name),
        }
    }

    fn key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        let start = self.out.bytes.len();
        self.out.write_as(key, &Schema::String, Role::Key)?;
        if let State::Record(fields) = &mut self.state {
            let (_, name) = zigzag_varint(&self.out.bytes[start..], 10).unwrap_or_default();
            fields.find(&String::from_utf8_lossy(name))?;
            self.out.bytes.truncate(start);
        }
        Ok(())
    }

    /// Puts the count, negated, and the size before the open block, if it has items and `bytes_min`.
    fn end_block(&mut self, bytes_min: usize) {
        let State::Blocks(_, start, earlier) = &mut self.state else { return };
        let (size, mut head) = (self.out.bytes.len() - *start, Vec::new());
        if self.count > *earlier && size >= bytes_min {
            put_zigzag(&mut head, -((self.count - *earlier) as i64));
            put_length(&mut head, size);
            self.out.bytes.splice(*start..*start, head);
            (*start, *earlier) = (self.out.bytes.len(), self.count);
        }
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.end_block(0);
        let Self { out, schema, count, state } = self;
        match state {
            State::Record(mut fields) => {
                while let Some(field) = fields.record.fields.get(fields.next) {
                    let start = out.bytes.len();
                    let written = out.default(field.default.as_ref(), &field.schema, 0);
                    fields.keyed = fields.next;
                    fields.place(out.bytes, start, written)?;
                }
            }
            State::Counted(_, length) if length != count => {
                return Err(Mismatch::new(format!("it has {count} items, but announced {length}")));
            }
            State::Counted(..) | State::Blocks(..) => out.bytes.push(0),
            State::Bytes(bytes) => scalar::bytes(out.bytes, schema, &bytes)?,
            State::Time(parts, join) => {
                let count = Temporal::of(schema).and_then(|temporal| join(temporal, &parts));
                let count = count.ok_or_else(|| Mismatch::unfit(format!("{parts:?}"), schema))?;
                scalar::integer(out.bytes, schema, count)?;
            }
            State::Single => {}
        }
        Ok(())
    }
}

impl Output<'_> {
    /// The value if it is an integer. It is written as a `long` and taken back.
    fn integer_of<T: Serialize + ?Sized>(&mut self, value: &T) -> Option<i64> {
        let start = self.bytes.len();
        self.write(value, &Schema::Long).ok()?;
        let (integer, _) = zigzag_varint(&self.bytes[start..], 10)?;
        self.bytes.truncate(start);
        Some(integer)
    }
}

impl<'a> Fields<'a> {
    fn find(&mut self, name: &str) -> Result<()> {
        self.keyed = match self.record.fields.get(self.next) {
            Some(field) if field.name == name => self.next,
            _ => *self.record.lookup.get(name).ok_or_else(|| {
                Mismatch::new(format!("{} has no such field", self.record.name)).in_field(name)
            })?,
        };
        Ok(())
    }

    fn schema(&self) -> Result<&'a Schema> {
        let field = self.record.fields.get(self.keyed);
        let too_many = || Mismatch::new(format!("it has more fields than {}", self.record.name));
        Ok(&field.ok_or_else(too_many)?.schema)
    }

    /// Takes the field that was written at `start`. If it is early, it is set aside until its turn.
    fn place(&mut self, out: &mut Vec<u8>, start: usize, written: Result<()>) -> Result<()> {
        let (index, name) = (self.keyed, &self.record.fields[self.keyed].name);
        written.map_err(|error| error.in_field(name))?;
        self.keyed += 1;
        if index == self.next {
            self.next += 1;
            while let Some(bytes) = self.early.remove(&self.next) {
                out.extend(bytes);
                self.next += 1;
            }
        } else if index < self.next || self.early.insert(index, out.split_off(start)).is_some() {
            return Err(Mismatch::new("it occurs twice").in_field(name));
        }
        Ok(())
    }
}

macro_rules! parts {
    ($($trait:ident $method:ident $($name:ident)?,)*) => {$(
        impl ser::$trait for Compound<'_, '_> {
            type Ok = ();
            type Error = Mismatch;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<()> {
                $(self.name($name)?;)?
                self.part(value)
            }

            fn end(self) -> Result<()> {
                self.finish()
            }
        }
    )*};
}

parts! {
    SerializeSeq serialize_element,
    SerializeTuple serialize_element,
    SerializeTupleStruct serialize_field,
    SerializeTupleVariant serialize_field,
    SerializeStruct serialize_field name,
    SerializeStructVariant serialize_field name,
}

impl ser::SerializeMap for Compound<'_, '_> {
    type Ok = ();
    type Error = Mismatch;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.key(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.part(value)
    }

    fn end(self) -> Result<()> {
        self.finish()
    }
}
