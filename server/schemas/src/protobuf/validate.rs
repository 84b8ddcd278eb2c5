//! Checks a message's bytes against the table, in one pass and without allocating.
//!
//! Well-formed unknown fields and unknown enum numbers pass, as they do in every Protobuf reader.
//! A known field with another wire type fails, although readers would set it aside as unknown.

use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::table::{self, Field, Label, Message, REQUIRED_MAX, Table};
use super::wire::{self, Malformed};
use super::{violation, within};
use crate::format::Violation;
use crate::limits::PAYLOAD_DEPTH_MAX;

/// Boxed, so that success is returned in a register.
type Checked = Result<(), Box<Violation>>;

impl From<Malformed> for Box<Violation> {
    #[cold]
    fn from(malformed: Malformed) -> Self {
        Box::new(violation(malformed.to_string()))
    }
}

pub(super) fn message(table: &Table, message: &Message, mut body: &[u8]) -> Result<(), Violation> {
    nested(table, message, &mut body, None, PAYLOAD_DEPTH_MAX).map_err(|violation| *violation)
}

/// Reads to the end of `input`, or of the group with that number. `levels` includes this message.
#[inline]
fn nested(
    table: &Table,
    message: &Message,
    input: &mut &[u8],
    group: Option<u32>,
    levels: usize,
) -> Checked {
    let levels = levels.checked_sub(1).ok_or(Malformed::Depth)?;
    if message.required_count == 0 {
        fields::<0>(table, message, input, group, levels)
    } else {
        fields::<{ REQUIRED_MAX / 64 }>(table, message, input, group, levels)
    }
}

/// `WORDS` is the size of the bit set of required fields.
fn fields<const WORDS: usize>(
    table: &Table,
    message: &Message,
    input: &mut &[u8],
    group: Option<u32>,
    levels: usize,
) -> Checked {
    let mut seen = [0_u64; WORDS];
    let mut missing = message.required_count;
    let start = *input;
    let mut rest = start;
    while group.is_some() || !rest.is_empty() {
        let offset = start.len() - rest.len();
        let (number, wire_type) = wire::key(&mut rest)?;
        if wire_type == wire::GROUP_END && group == Some(number) {
            break;
        }
        let Some(field) = message.field(number) else {
            wire::skip(&mut rest, (number, wire_type), levels)?;
            continue;
        };
        if let Err(violation) = value(table, field, wire_type, &mut rest, levels) {
            return Err(locate(*violation, field, &start[..offset]));
        }
        if let Label::Required(position) = field.label
            && let Some(word) = seen.get_mut(usize::from(position / 64))
        {
            let bit = 1 << (position % 64);
            missing -= usize::from(*word & bit == 0);
            *word |= bit;
        }
    }
    *input = rest;
    if missing == 0 { Ok(()) } else { Err(first_missing(message, &seen)) }
}

#[inline]
fn value(table: &Table, field: &Field, wire_type: u8, input: &mut &[u8], levels: usize) -> Checked {
    if wire_type != field.wire_type {
        return packed(field, wire_type, input);
    }
    match field.kind {
        Type::String => {
            let bytes = wire::delimited(input)?;
            if !bytes.is_ascii() && std::str::from_utf8(bytes).is_err() {
                return Err(Box::new(violation("the string is not valid UTF-8")));
            }
        }
        Type::Bytes => _ = wire::delimited(input)?,
        Type::Message => {
            let mut body = wire::delimited(input)?;
            nested(table, &table.messages[field.message], &mut body, None, levels)?;
        }
        Type::Group => {
            nested(table, &table.messages[field.message], input, Some(field.number), levels)?;
        }
        Type::Double | Type::Fixed64 | Type::Sfixed64 => _ = wire::take(input, 8)?,
        Type::Float | Type::Fixed32 | Type::Sfixed32 => _ = wire::take(input, 4)?,
        _ => _ = wire::varint(input)?,
    }
    Ok(())
}

/// Reads a value whose wire type is not the field's, which only a packed list may be.
fn packed(field: &Field, wire_type: u8, input: &mut &[u8]) -> Checked {
    if wire_type != wire::DELIMITED || field.label != Label::Repeated || field.kind == Type::Group {
        let (kind, found) = (table::type_name(field.kind), wire::name(wire_type));
        return Err(Box::new(violation(format!("expected {kind}, found {found}"))));
    }
    let mut items = wire::delimited(input)?;
    match field.wire_type {
        wire::FIXED64 if items.len().is_multiple_of(8) => {}
        wire::FIXED32 if items.len().is_multiple_of(4) => {}
        wire::VARINT => {
            while !items.is_empty() {
                wire::varint(&mut items)?;
            }
        }
        _ => return Err(Malformed::Truncated.into()),
    }
    Ok(())
}

/// Adds the field to the path. `before` holds the message's earlier fields, which are valid.
#[cold]
fn locate(violation: Violation, field: &Field, mut before: &[u8]) -> Box<Violation> {
    let mut step = format!(".{}", field.name);
    if field.label == Label::Repeated && !wire::is_packable(field.wire_type) {
        let mut index = 0;
        while let Ok(key) = wire::key(&mut before)
            && wire::skip(&mut before, key, PAYLOAD_DEPTH_MAX).is_ok()
        {
            index += usize::from(key.0 == field.number);
        }
        step = format!("{step}[{index}]");
    }
    Box::new(within(&step, violation))
}

#[cold]
fn first_missing(message: &Message, seen: &[u64]) -> Box<Violation> {
    let is_seen = |position: u16| {
        seen.get(usize::from(position / 64)).is_some_and(|word| word >> (position % 64) & 1 == 1)
    };
    let mut fields = message.fields.iter();
    let missing = fields.find(|field| matches!(field.label, Label::Required(at) if !is_seen(at)));
    let step = missing.map(|field| format!(".{}", field.name)).unwrap_or_default();
    Box::new(within(&step, violation("the required field is missing")))
}
