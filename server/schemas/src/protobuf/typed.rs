//! A Protobuf message as a tree of types, and its bytes as visits.
//!
//! A body is validated first. Fields without presence get their defaults, and other absent fields are
//! null. The fields of a `oneof` are ordinary members, of which the last one on the wire is set.

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::prost_types::Timestamp;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::{Kind, MessageDescriptor};
use serde_json::Value;

use super::table::{Field, Label, Message, Table};
use super::well_known::{TIMESTAMP_SECONDS, UNKNOWN_KEY, WellKnown};
use super::{Protobuf, decode, indexes, validate, violation, wire};
use crate::format::Violation;
use crate::limits::PAYLOAD_DEPTH_MAX;
use crate::memory::Meter;
use crate::typed::{
    Additional, Member, Node, Scalar, Shape, TooLarge, Tree, TreeBudget, Visitor, put_text,
};

type Read = Result<(), Box<Violation>>;

impl From<TooLarge> for Box<Violation> {
    #[cold]
    fn from(error: TooLarge) -> Self {
        Self::new(error.into())
    }
}

impl Protobuf {
    /// The indexes of the payload's message, counting the entry types of maps, and its body.
    pub(crate) fn split<'a>(&self, payload: &'a [u8]) -> Result<(Vec<i32>, &'a [u8]), Violation> {
        let (message, body) = match indexes::split(&self.table, payload)? {
            (message, None, body) => (message, body),
            _ => self.checked(payload)?,
        };
        let (mut path, mut level) = (Vec::new(), &self.table.top_level);
        let encloses = |outer: &Message| {
            let rest = message.name.strip_prefix(&*outer.name);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        while let Some((index, outer)) = (0..)
            .zip(level.all.iter().map(|&position| &self.table.messages[position]))
            .find(|(_, outer)| encloses(outer))
        {
            path.push(index);
            level = &outer.nested;
        }
        Ok((path, body))
    }

    /// No indexes stand for the first message.
    pub(crate) fn tree(&self, indexes: &[i32]) -> Result<Tree, String> {
        let table = &self.table;
        let (mut position, mut level) = (0, &table.top_level);
        for &index in if indexes.is_empty() { &[0][..] } else { indexes } {
            let found = usize::try_from(index).ok().and_then(|index| level.all.get(index));
            position = *found.ok_or("the message indexes name no message of the schema")?;
            level = &table.messages[position].nested;
        }
        let descriptor = self.reflect(&table.messages[position]).map_err(|error| error.reason)?;
        TreeBudget::fit(|budget| {
            let mut mapper = Mapper { table, budget, open: Vec::new() };
            let root = mapper.single(Kind::Message(descriptor.clone()), position, 0)?;
            Ok(Tree { root, has_additional: true, has_text: true })
        })
    }

    pub(crate) fn read<V: Visitor>(
        &self,
        (tree, row): (&Tree, usize),
        body: &[u8],
        additional: &mut Additional,
        meter: &mut Meter<'_>,
        visitor: &mut V,
    ) -> Result<(), Violation> {
        let table = &self.table;
        validate::message(table, &table.messages[tree.root.origin], body)?;
        let mut reader = Reader { table, additional, meter, visitor };
        reader.message(&tree.root, row, body).map_err(|violation| *violation)
    }
}

struct Mapper<'a> {
    table: &'a Table,
    budget: TreeBudget,
    /// The messages around the current field.
    open: Vec<usize>,
}

impl Mapper<'_> {
    /// The type of one value. `origin` is the position of a message in the table.
    fn single(&mut self, kind: Kind, origin: usize, depth: usize) -> Result<Node, TooLarge> {
        let can_nest = self.budget.take(depth)?;
        let shape = match &kind {
            Kind::Message(message) => match WellKnown::of(message) {
                Some(WellKnown::Timestamp) => Shape::Scalar(Scalar::TimestampTz),
                Some(WellKnown::Duration | WellKnown::FieldMask) => Shape::Scalar(Scalar::String),
                Some(WellKnown::Wrapper(inner)) => Shape::Scalar(scalar(&inner.kind())),
                None if can_nest && !self.open.contains(&origin) => {
                    self.open.push(origin);
                    let members = self.members(message, origin, depth)?;
                    self.open.pop();
                    if members.is_empty() {
                        Shape::Scalar(Scalar::Json)
                    } else {
                        Shape::Record(members)
                    }
                }
                _ => Shape::Scalar(Scalar::Json),
            },
            other => Shape::Scalar(scalar(other)),
        };
        Ok(Node { reflected: Some(kind), ..Node::new(shape, origin) })
    }

    /// One member for each field in the table, in its order.
    fn members(
        &mut self,
        descriptor: &MessageDescriptor,
        origin: usize,
        depth: usize,
    ) -> Result<Vec<Member>, TooLarge> {
        let table = self.table;
        let message = &table.messages[origin];
        let scope: Arc<str> = Arc::from(&*message.name);
        let mut members = Vec::new();
        for field in &message.fields {
            let kind = (descriptor.get_field(field.number).map(|it| it.kind()))
                .or_else(|| descriptor.get_extension(field.number).map(|it| it.kind()));
            let node = self.field(field, kind.unwrap_or(Kind::Bytes), depth + 1)?;
            let number = Some((Arc::clone(&scope), field.number));
            members.push(Member { number, ..Member::new(&field.name, node) });
        }
        Ok(members)
    }

    /// A repeated field stays a list or a map at any depth, since its items lie apart on the wire.
    fn field(&mut self, field: &Field, kind: Kind, depth: usize) -> Result<Node, TooLarge> {
        if field.label != Label::Repeated {
            return self.single(kind, field.message, depth);
        }
        self.budget.take(depth)?;
        if let Some(entry) = kind.as_message().filter(|message| message.is_map_entry())
            && let Ok([key, value]) =
                <[Member; 2]>::try_from(self.members(entry, field.message, depth)?)
        {
            let shape = Shape::Map(Box::new(key.node), Box::new(value.node));
            return Ok(Node::new(shape, field.message));
        }
        let items = self.single(kind, field.message, depth + 1)?;
        Ok(Node::new(Shape::List(Box::new(items)), field.message))
    }
}

fn scalar(kind: &Kind) -> Scalar {
    match kind {
        Kind::Bool => Scalar::Boolean,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Scalar::Int,
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint32 | Kind::Fixed32 => Scalar::Long,
        Kind::Uint64 | Kind::Fixed64 => Scalar::Decimal { precision: 20, scale: 0 },
        Kind::Float => Scalar::Float,
        Kind::Double => Scalar::Double,
        Kind::String | Kind::Enum(_) => Scalar::String,
        Kind::Bytes => Scalar::Binary,
        Kind::Message(_) => Scalar::Json,
    }
}

/// A value on the wire: the bits of a number, or the bytes of anything else.
#[derive(Clone, Copy, Default)]
struct Raw<'a> {
    bits: u64,
    bytes: &'a [u8],
}

impl<'a> Raw<'a> {
    #[inline]
    fn read(input: &mut &'a [u8], key: (u32, u8)) -> Result<Self, wire::Malformed> {
        let little_endian = |bytes: &[u8]| {
            bytes.iter().rev().fold(0_u64, |bits, &byte| bits << 8 | u64::from(byte))
        };
        let mut raw = Self::default();
        match key.1 {
            wire::VARINT => raw.bits = wire::varint(input)?,
            wire::FIXED64 => raw.bits = little_endian(wire::take(input, 8)?),
            wire::FIXED32 => raw.bits = little_endian(wire::take(input, 4)?),
            wire::DELIMITED => raw.bytes = wire::delimited(input)?,
            _ => {
                let start = *input;
                loop {
                    raw.bytes = &start[..start.len() - input.len()];
                    match wire::key(input)? {
                        inner if inner == (key.0, wire::GROUP_END) => break,
                        inner => wire::skip(input, inner, PAYLOAD_DEPTH_MAX)?,
                    }
                }
            }
        }
        Ok(raw)
    }

    /// Fields 1 and 2 of a message, and whether it has others.
    #[inline]
    fn pair(mut body: &'a [u8]) -> Result<([Option<Self>; 2], bool), wire::Malformed> {
        let (mut pair, mut has_others) = ([None; 2], false);
        while !body.is_empty() {
            let key = wire::key(&mut body)?;
            let raw = Self::read(&mut body, key)?;
            match pair.get_mut(key.0 as usize - 1) {
                Some(place) => *place = Some(raw),
                None => has_others = true,
            }
        }
        Ok((pair, has_others))
    }

    #[inline]
    fn low(self) -> u32 {
        let [a, b, c, d, ..] = self.bits.to_le_bytes();
        u32::from_le_bytes([a, b, c, d])
    }

    #[inline]
    fn integer(self, kind: Type) -> i64 {
        match kind {
            Type::Int32 | Type::Sfixed32 | Type::Enum => self.low().cast_signed().into(),
            Type::Uint32 | Type::Fixed32 => self.low().into(),
            Type::Sint32 => jangbu_wire::varint::from_zigzag(self.low().into()),
            Type::Sint64 => jangbu_wire::varint::from_zigzag(self.bits),
            _ => self.bits.cast_signed(),
        }
    }

    /// A map's key as the JSON mapping spells it.
    fn key_text(self, kind: Type) -> String {
        match kind {
            Type::String => String::from_utf8_lossy(self.bytes).into_owned(),
            Type::Bool => (self.bits != 0).to_string(),
            Type::Uint64 | Type::Fixed64 => self.bits.to_string(),
            _ => self.integer(kind).to_string(),
        }
    }
}

/// A message may come in several parts, whose concatenation is their merge.
fn merge<'a>(body: &mut Option<Cow<'a, [u8]>>, part: &'a [u8]) {
    match body {
        Some(body) => body.to_mut().extend_from_slice(part),
        None => *body = Some(Cow::Borrowed(part)),
    }
}

/// The message that is the value of a map's entry.
fn entry_message(mut entry: &[u8]) -> Result<Cow<'_, [u8]>, wire::Malformed> {
    let mut body = None;
    while !entry.is_empty() {
        let key = wire::key(&mut entry)?;
        let raw = Raw::read(&mut entry, key)?;
        if key.0 == 2 {
            merge(&mut body, raw.bytes);
        }
    }
    Ok(body.unwrap_or_default())
}

struct Reader<'a, 'b, V> {
    table: &'a Table,
    additional: &'a mut Additional,
    meter: &'a mut Meter<'b>,
    visitor: &'a mut V,
}

impl<V: Visitor> Reader<'_, '_, V> {
    fn message(&mut self, node: &Node, row: usize, body: &[u8]) -> Read {
        let table = self.table;
        let message = &table.messages[node.origin];
        match (&node.shape, &*message.fields) {
            (Shape::Record(members), _) => {
                self.visitor.open(node.slot, row);
                self.fields(message, members, row, body)?;
                self.defaults(message, members, row)
            }
            (Shape::Scalar(Scalar::TimestampTz), _) => self.timestamp(node, row, body),
            // A wrapper, such as `Int32Value`.
            (Shape::Scalar(kind), [inner])
                if *kind != Scalar::Json && inner.label != Label::Repeated =>
            {
                let ([value, second], has_others) = Raw::pair(body)?;
                if has_others || second.is_some() {
                    return Err(Box::new(violation("a wrapper has unknown fields")));
                }
                self.value(inner.kind, node, row, value.unwrap_or_default())
            }
            _ => {
                let value = self.json(node, body)?;
                Ok(put_text(self.visitor, node, row, &value)?)
            }
        }
    }

    fn fields(&mut self, message: &Message, members: &[Member], row: usize, body: &[u8]) -> Read {
        let (mut rest, mut unknown) = (body, Vec::new());
        // By position, the messages in singular fields. They are read last, once all their parts are known.
        let mut bodies = Vec::new();
        while !rest.is_empty() {
            let start = rest;
            let key = wire::key(&mut rest)?;
            let raw = Raw::read(&mut rest, key)?;
            let Some(position) = message.position(key.0) else {
                unknown.extend_from_slice(&start[..start.len() - rest.len()]);
                continue;
            };
            let (field, member) = (&message.fields[position], &members[position]);
            if field.oneof.is_some() {
                for (at, (other, member)) in message.fields.iter().zip(members).enumerate() {
                    if other.number != field.number && other.oneof == field.oneof {
                        self.visitor.clear(member.node.slot, row)?;
                        bodies.get_mut(at).and_then(Option::take);
                    }
                }
            }
            if field.label != Label::Repeated && matches!(field.kind, Type::Message | Type::Group) {
                bodies.resize(members.len(), None);
                merge(&mut bodies[position], raw.bytes);
                continue;
            }
            let count = self.additional.count();
            self.field(field, &member.node, row, key.1, raw)?;
            self.additional.within(count, || member.name.as_str())?;
        }
        for (member, body) in members.iter().zip(bodies) {
            let Some(body) = body else { continue };
            let count = self.additional.count();
            self.message(&member.node, row, &body)?;
            self.additional.within(count, || member.name.as_str())?;
        }
        if !unknown.is_empty() {
            let count = self.additional.count();
            self.additional.push(format!("\"{}\"", BASE64_STANDARD.encode(unknown)))?;
            self.additional.within(count, || UNKNOWN_KEY)?;
        }
        Ok(())
    }

    fn defaults(&mut self, message: &Message, members: &[Member], row: usize) -> Read {
        for (field, Member { node, .. }) in message.fields.iter().zip(members) {
            match field.label {
                _ if self.visitor.is_set(node.slot, row) => {}
                Label::Repeated => self.visitor.open(node.slot, row),
                Label::None if field.oneof.is_none() && field.kind != Type::Message => {
                    self.value(field.kind, node, row, Raw::default())?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    #[inline]
    fn field(&mut self, field: &Field, node: &Node, row: usize, sent: u8, raw: Raw<'_>) -> Read {
        match &node.shape {
            Shape::List(items) if sent == field.wire_type => {
                self.visitor.open(node.slot, row);
                let (item, count) = (self.visitor.item(node.slot)?, self.additional.count());
                self.value(field.kind, items, item.row, raw)?;
                Ok(self.additional.within(count, || item.index.to_string())?)
            }
            Shape::List(items) => {
                self.visitor.open(node.slot, row);
                let mut packed = raw.bytes;
                while !packed.is_empty() {
                    let raw = Raw::read(&mut packed, (field.number, field.wire_type))?;
                    let item = self.visitor.item(node.slot)?;
                    self.value(field.kind, items, item.row, raw)?;
                }
                Ok(())
            }
            Shape::Map(keys, values) => {
                let entry = &self.table.messages[node.origin].fields;
                let (key_kind, value_kind) = (entry[0].kind, entry[1].kind);
                let [key, value] = Raw::pair(raw.bytes)?.0.map(Option::unwrap_or_default);
                self.visitor.open(node.slot, row);
                let (item, count) = (self.visitor.item(node.slot)?, self.additional.count());
                self.value(key_kind, keys, item.row, key)?;
                if value_kind == Type::Message {
                    self.message(values, item.row, &entry_message(raw.bytes)?)?;
                } else {
                    self.value(value_kind, values, item.row, value)?;
                }
                Ok(self.additional.within(count, || key.key_text(key_kind))?)
            }
            _ => self.value(field.kind, node, row, raw),
        }
    }

    #[inline]
    fn value(&mut self, kind: Type, node: &Node, row: usize, raw: Raw<'_>) -> Read {
        let slot = node.slot;
        match kind {
            Type::Message | Type::Group => return self.message(node, row, raw.bytes),
            Type::String | Type::Bytes => self.visitor.bytes(slot, row, raw.bytes)?,
            Type::Bool => self.visitor.boolean(slot, row, raw.bits != 0),
            Type::Float => self.visitor.float(slot, row, f32::from_bits(raw.low())),
            Type::Double => self.visitor.double(slot, row, f64::from_bits(raw.bits)),
            Type::Uint64 | Type::Fixed64 => self.visitor.decimal(slot, row, raw.bits.into()),
            Type::Enum => {
                let number = raw.low().cast_signed();
                let symbols = node.reflected.as_ref().and_then(Kind::as_enum);
                match symbols.and_then(|symbols| symbols.get_value(number)) {
                    Some(symbol) => self.visitor.bytes(slot, row, symbol.name().as_bytes())?,
                    None => self.visitor.bytes(slot, row, number.to_string().as_bytes())?,
                }
            }
            _ => self.visitor.integer(slot, row, raw.integer(kind)),
        }
        Ok(())
    }

    fn timestamp(&mut self, node: &Node, row: usize, body: &[u8]) -> Read {
        let (pair, has_others) = Raw::pair(body)?;
        let [seconds, nanos] = pair.map(Option::unwrap_or_default);
        let (seconds, nanos) = (seconds.bits.cast_signed(), nanos.low().cast_signed());
        let is_valid = TIMESTAMP_SECONDS.contains(&seconds) && (0..1_000_000_000).contains(&nanos);
        if is_valid {
            self.visitor.integer(node.slot, row, seconds * 1_000_000 + i64::from(nanos / 1_000));
        }
        if !is_valid || has_others {
            let value = self.json(node, body)?;
            self.additional.push(value.to_string())?;
        } else if nanos % 1_000 != 0 {
            self.additional.push(format!("\"{}\"", Timestamp { seconds, nanos }))?;
        }
        Ok(())
    }

    fn json(&mut self, node: &Node, body: &[u8]) -> Result<Value, Box<Violation>> {
        let descriptor = node.reflected.as_ref().and_then(Kind::as_message);
        let descriptor = descriptor.ok_or_else(|| violation("the field is not a message"))?;
        Ok(decode::record(descriptor.clone(), body, self.meter)?)
    }
}
