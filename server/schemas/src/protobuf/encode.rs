//! JSON to a message's bytes, by Protobuf's JSON mapping.
//!
//! Equal JSON gives equal bytes, whatever the order of its keys, so a message can be a record key.
//! `prost-reflect`'s deserializer is not used because it orders maps at random, rounds integers
//! and does not say where an error is. Required fields are left to the validator.

use std::borrow::Cow;

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::{ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value};

use super::scalar::{self, expected};
use super::well_known::{self, TYPE_KEY, UNKNOWN_KEY, WellKnown};
use super::{relax, table, violation, wire, within};
use crate::format::Violation;
use crate::limits::PAYLOAD_DEPTH_MAX;

type Encoded = Result<(), Violation>;

pub(super) fn record(
    descriptor: &MessageDescriptor,
    value: &Value,
    is_text: bool,
    out: &mut Vec<u8>,
) -> Encoded {
    message(descriptor, value, Place { levels: PAYLOAD_DEPTH_MAX, is_text }, out)
}

/// Where a value is.
#[derive(Clone, Copy)]
struct Place {
    /// The levels of messages that may still begin.
    levels: usize,
    /// In a CSV row, outside any cell that was parsed as JSON.
    is_text: bool,
}

/// What encoding needs of a field or an extension.
struct Slot {
    number: u32,
    kind: Kind,
    wire_type: u8,
    form: Form,
    oneof: Option<i32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// Not written if it has the default value.
    Implicit,
    Explicit,
    List,
    Packed,
    Map,
}

impl Slot {
    fn new(proto: &FieldDescriptorProto, kind: Kind, form: Form) -> Self {
        let (number, wire_type) =
            (proto.number().cast_unsigned(), table::wire_type(proto.r#type()));
        Self { number, kind, wire_type, form, oneof: proto.oneof_index }
    }

    fn field(field: &FieldDescriptor) -> Self {
        let form = match field {
            _ if field.is_map() => Form::Map,
            _ if relax::is_packed(field) => Form::Packed,
            _ if field.is_list() => Form::List,
            _ if relax::has_presence(field) => Form::Explicit,
            _ => Form::Implicit,
        };
        Self::new(field.field_descriptor_proto(), field.kind(), form)
    }

    fn extension(field: &ExtensionDescriptor) -> Self {
        let form = match field {
            _ if field.is_map() => Form::Map,
            _ if field.is_packed() => Form::Packed,
            _ if field.is_list() => Form::List,
            _ => Form::Explicit,
        };
        Self::new(field.field_descriptor_proto(), field.kind(), form)
    }

    fn find(message: &MessageDescriptor, key: &str) -> Option<Self> {
        match message.get_field_by_name(key).or_else(|| message.get_field_by_json_name(key)) {
            Some(field) => Some(Self::field(&field)),
            None => message.get_extension_by_json_name(key).as_ref().map(Self::extension),
        }
    }

    fn is_single(&self) -> bool {
        matches!(self.form, Form::Implicit | Form::Explicit)
    }

    /// Whether null is a value of this field, rather than its absence.
    fn holds_null(&self) -> bool {
        self.is_single()
            && match &self.kind {
                Kind::Message(message) => WellKnown::of(message) == Some(WellKnown::Value),
                Kind::Enum(symbols) => symbols.full_name() == "google.protobuf.NullValue",
                _ => false,
            }
    }

    /// The value of a CSV cell that is not empty.
    fn cell<'a>(&self, cell: &'a Value) -> Result<Cow<'a, Value>, Violation> {
        let Some(text) = cell.as_str() else {
            return Ok(Cow::Borrowed(crate::cell::unconverted(cell)));
        };
        let is_json = !self.is_single()
            || self.kind.as_message().is_some_and(|message| match WellKnown::of(message) {
                Some(WellKnown::Wrapper(inner)) => inner.is_list() || inner.is_map(),
                Some(WellKnown::Value) => true,
                _ => text.trim_start().starts_with('{'),
            });
        match is_json.then(|| serde_json::from_str(text)) {
            Some(Ok(parsed)) => Ok(Cow::Owned(parsed)),
            Some(Err(error)) if !self.holds_null() => {
                Err(violation(format!("the cell is not valid JSON: {error}")))
            }
            _ => Ok(Cow::Borrowed(cell)),
        }
    }
}

fn message(descriptor: &MessageDescriptor, value: &Value, at: Place, out: &mut Vec<u8>) -> Encoded {
    let levels = at.levels.checked_sub(1);
    let levels = levels.ok_or_else(|| violation(wire::Malformed::Depth.to_string()))?;
    let at = Place { levels, ..at };
    match (WellKnown::of(descriptor), value) {
        (Some(WellKnown::Wrapper(inner)), _) => field(&Slot::field(&inner), value, at, out),
        (Some(WellKnown::Value), _) => {
            let name = match value {
                Value::Null => "null_value",
                Value::Number(_) => "number_value",
                Value::String(_) => "string_value",
                Value::Bool(_) => "bool_value",
                Value::Object(_) => "struct_value",
                Value::Array(_) => "list_value",
            };
            field(&known(descriptor, name)?, value, at, out)
        }
        (Some(WellKnown::Any), Value::Object(members)) if members.contains_key(TYPE_KEY) => {
            any(descriptor, members, at, out)
        }
        (_, Value::Object(members)) => fields(descriptor, members, None, at, out),
        _ => match well_known::expand(descriptor, value).map_err(violation)? {
            Value::Object(members) => {
                fields(descriptor, &members, None, Place { is_text: false, ..at }, out)
            }
            other => Err(violation(expected("an object", &other))),
        },
    }
}

fn known(descriptor: &MessageDescriptor, key: &str) -> Result<Slot, Violation> {
    Slot::find(descriptor, key).ok_or_else(|| {
        within(&format!(".{key}"), violation(format!("{} has no such field", descriptor.name())))
    })
}

/// Encodes an object's members, except `skipped`, in the order of their numbers.
fn fields(
    descriptor: &MessageDescriptor,
    members: &Map<String, Value>,
    skipped: Option<&str>,
    at: Place,
    out: &mut Vec<u8>,
) -> Encoded {
    let slots = slots(descriptor, members, skipped, at.is_text)?;
    for (slot, key, value) in &slots {
        let value = if at.is_text { slot.cell(value) } else { Ok(Cow::Borrowed(*value)) };
        let encoded = value.and_then(|value| {
            if value.is_null() && !slot.holds_null() {
                return Ok(());
            }
            field(slot, &value, Place { is_text: at.is_text && value.is_string(), ..at }, out)
        });
        encoded.map_err(|violation| within(&format!(".{key}"), violation))?;
    }
    members.get(UNKNOWN_KEY).map_or(Ok(()), |bytes| {
        unknown(descriptor, bytes, out)
            .map_err(|reason| within(&format!(".{UNKNOWN_KEY}"), violation(reason)))
    })
}

/// The members that set a field, by ascending number.
fn slots<'a>(
    descriptor: &MessageDescriptor,
    members: &'a Map<String, Value>,
    skipped: Option<&str>,
    is_text: bool,
) -> Result<Vec<(Slot, &'a str, &'a Value)>, Violation> {
    let mut slots = Vec::with_capacity(members.len());
    let mut oneofs = Vec::new();
    for (key, value) in members {
        if key == UNKNOWN_KEY || Some(&**key) == skipped {
            continue;
        }
        let slot = known(descriptor, key)?;
        let is_empty_cell =
            is_text && value.as_str() == Some("") && !is_required_text(descriptor, &slot);
        if !is_empty_cell && (!value.is_null() || slot.holds_null()) {
            oneofs.extend(slot.oneof.map(|oneof| (oneof, &**key)));
            slots.push((slot, &**key, value));
        }
    }
    slots.sort_by_key(|(slot, ..)| slot.number);
    oneofs.sort_by_key(|(oneof, _)| *oneof);
    let clash = |one: &str, other: &str, relation: &str| {
        Err(within(&format!(".{other}"), violation(format!("'{one}' is set, and is {relation}"))))
    };
    if let Some(pair) = slots.windows(2).find(|pair| pair[0].0.number == pair[1].0.number) {
        return clash(pair[0].1, pair[1].1, "the same field");
    }
    if let Some(pair) = oneofs.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        return clash(pair[0].1, pair[1].1, "in the same oneof");
    }
    Ok(slots)
}

/// In such a field an empty cell is the empty string, since it cannot be absent.
fn is_required_text(descriptor: &MessageDescriptor, slot: &Slot) -> bool {
    matches!(slot.kind, Kind::String | Kind::Bytes)
        && descriptor.get_field(slot.number).is_some_and(|field| field.is_required())
}

fn field(slot: &Slot, value: &Value, at: Place, out: &mut Vec<u8>) -> Encoded {
    if slot.is_single() {
        return single(slot, value, at, out);
    }
    if let (Form::Map, Some(entry)) = (slot.form, slot.kind.as_message()) {
        return map(slot.number, entry, value, at, out);
    }
    let items = value.as_array().ok_or_else(|| violation(expected("an array", value)))?;
    let at_index = |index: usize| move |violation| within(&format!("[{index}]"), violation);
    if slot.form == Form::Packed && !items.is_empty() {
        return wire::put_nested(slot.number, out, |out| {
            items.iter().enumerate().try_for_each(|(index, item)| {
                scalar::put(&slot.kind, item, false, out)
                    .map_err(violation)
                    .map_err(at_index(index))
            })
        });
    }
    for (index, item) in items.iter().enumerate() {
        single(slot, item, at, out).map_err(at_index(index))?;
    }
    Ok(())
}

fn single(slot: &Slot, value: &Value, at: Place, out: &mut Vec<u8>) -> Encoded {
    if at.is_text
        && let Some(reason) = scalar::doubt(&slot.kind, value)
    {
        return Err(violation(reason));
    }
    let start = out.len();
    match &slot.kind {
        Kind::Message(group) if slot.wire_type == wire::GROUP_START => {
            wire::put_key(slot.number, wire::GROUP_START, out);
            message(group, value, at, out)?;
            wire::put_key(slot.number, wire::GROUP_END, out);
        }
        Kind::Message(inner) => {
            wire::put_nested(slot.number, out, |out| message(inner, value, at, out))?;
        }
        kind => {
            wire::put_key(slot.number, slot.wire_type, out);
            let value_start = out.len();
            scalar::put(kind, value, at.is_text, out).map_err(violation)?;
            // The default of every scalar type, and no other value, is encoded as zeros.
            if slot.form == Form::Implicit && out[value_start..].iter().all(|&byte| byte == 0) {
                out.truncate(start);
            }
        }
    }
    Ok(())
}

fn map(
    number: u32,
    entry: &MessageDescriptor,
    value: &Value,
    at: Place,
    out: &mut Vec<u8>,
) -> Encoded {
    let members = value.as_object().ok_or_else(|| violation(expected("an object", value)))?;
    let explicit = |field| Slot { form: Form::Explicit, ..Slot::field(&field) };
    let key_slot = explicit(entry.map_entry_key_field());
    let value_slot = explicit(entry.map_entry_value_field());
    let at = Place { levels: at.levels.saturating_sub(1), is_text: false };
    let at_key = |key: &str, violation| within(&format!("[{key:?}]"), violation);
    let mut entries = Vec::with_capacity(members.len());
    for (key, value) in members {
        let mut encoded = Vec::new();
        single(&key_slot, &Value::from(&**key), Place { is_text: true, ..at }, &mut encoded)
            .map_err(|violation| at_key(key, violation))?;
        entries.push((encoded, key, value));
    }
    entries.sort_by(|one, other| one.0.cmp(&other.0));
    if let Some(pair) = entries.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        return Err(at_key(pair[1].1, violation("the map has this key twice")));
    }
    for (encoded, key, value) in entries {
        wire::put_nested(number, out, |out| {
            out.extend(encoded);
            single(&value_slot, value, at, out).map_err(|violation| at_key(key, violation))
        })?;
    }
    Ok(())
}

fn any(
    descriptor: &MessageDescriptor,
    members: &Map<String, Value>,
    at: Place,
    out: &mut Vec<u8>,
) -> Encoded {
    let url = members.get(TYPE_KEY).unwrap_or(&Value::Null);
    let inner = url.as_str().and_then(|url| well_known::resolve(descriptor, url));
    let inner = inner.ok_or_else(|| {
        let reason = expected("the URL of a message in the schema or its imports", url);
        within(&format!(".{TYPE_KEY}"), violation(reason))
    })?;
    single(&known(descriptor, "type_url")?, url, at, out)?;
    wire::put_nested(2, out, |out| match (WellKnown::of(&inner), members.get("value")) {
        (None, _) => fields(&inner, members, Some(TYPE_KEY), at, out),
        (Some(_), Some(value)) if members.len() == 2 => {
            message(&inner, value, at, out).map_err(|violation| within(".value", violation))
        }
        (Some(_), _) => Err(violation(format!("expected only '{TYPE_KEY}' and 'value'"))),
    })
}

/// Appends the unknown fields that the decoder kept.
fn unknown(descriptor: &MessageDescriptor, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    let bytes = scalar::bytes(value)?;
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        let key = wire::key(&mut rest).map_err(|error| error.to_string())?;
        if descriptor.get_field(key.0).is_some() || descriptor.get_extension(key.0).is_some() {
            return Err(format!("field {} is declared in {}", key.0, descriptor.name()));
        }
        wire::skip(&mut rest, key, PAYLOAD_DEPTH_MAX).map_err(|error| error.to_string())?;
    }
    out.extend(bytes);
    Ok(())
}
