//! A message's bytes to JSON, by Protobuf's JSON mapping with the names of the .proto file.
//!
//! 64-bit integers are numbers. Fields without presence are shown with their defaults; others only
//! if they are set. `prost-reflect` decodes the bytes, but its serializer is not used:
//! it drops unknown fields, widens floats, fails on a foreign `Any` and recurses without a bound.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::bytes::Bytes;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage,
    Value as Dynamic,
};
use serde_json::{Map, Value};

use super::well_known::{self, TYPE_KEY, UNKNOWN_KEY, WellKnown};
use super::{relax, table, violation, wire};
use crate::format::{Column, ColumnType, Violation};
use crate::limits::PAYLOAD_DEPTH_MAX;
use crate::memory::{ITEM_BYTES, MEMBER_BYTES, Meter, OBJECT_BYTES};

/// The JSON values of a record, in addition to [`VALUES_PER_BYTE_MAX`] for each of its bytes.
/// Defaults take no bytes, so a list of empty, wide messages would expand without this bound.
const VALUES_MAX: usize = 1_000_000;
const VALUES_PER_BYTE_MAX: usize = 4;
/// A value in a `DynamicMessage`, and the tree node that one with any field has.
const DYNAMIC_BYTES: usize = size_of::<Dynamic>();
const MESSAGE_BYTES: usize = 16 * DYNAMIC_BYTES;
/// A body up to this size is not worth weighing.
const SMALL_BYTES: usize = 2 << 10;

type Decoded = Result<Value, Violation>;

pub(super) fn record(descriptor: MessageDescriptor, body: &[u8], meter: &mut Meter<'_>) -> Decoded {
    if body.len() > SMALL_BYTES {
        meter
            .spend(weight(Some(&descriptor), &mut &*body, PAYLOAD_DEPTH_MAX))
            .map_err(violation)?;
    }
    let message =
        DynamicMessage::decode(descriptor, body).map_err(|error| violation(error.to_string()))?;
    let values_left = VALUES_MAX + VALUES_PER_BYTE_MAX * body.len();
    Decoder { values_left, meter }.message(&message, PAYLOAD_DEPTH_MAX)
}

/// An estimate of the memory of a `DynamicMessage`, up to the end of `input` or of its group, or to malformed bytes.
fn weight(message: Option<&MessageDescriptor>, input: &mut &[u8], levels: usize) -> usize {
    let mut bytes = if input.is_empty() { 0 } else { MESSAGE_BYTES };
    while let Ok(key @ (number, wire_type)) = wire::key(input) {
        let declared = message.and_then(|message| match message.get_field(number) {
            Some(field) => Some((field.kind(), field.field_descriptor_proto().r#type())),
            None => message
                .get_extension(number)
                .map(|it| (it.kind(), it.field_descriptor_proto().r#type())),
        });
        let inner = declared.as_ref().and_then(|(kind, _)| kind.as_message());
        bytes += 2 * DYNAMIC_BYTES;
        bytes += match wire_type {
            wire::GROUP_START if levels > 0 => weight(inner, input, levels - 1),
            wire::DELIMITED => {
                let Ok(mut body) = wire::delimited(input) else { break };
                match declared.as_ref().map(|(_, kind)| table::wire_type(*kind)) {
                    _ if inner.is_some() && levels > 0 => weight(inner, &mut body, levels - 1),
                    Some(wire::VARINT) => {
                        body.iter().filter(|byte| **byte < 0x80).count() * DYNAMIC_BYTES
                    }
                    Some(wire::FIXED32) => body.len() / 4 * DYNAMIC_BYTES,
                    Some(wire::FIXED64) => body.len() / 8 * DYNAMIC_BYTES,
                    _ => body.len(),
                }
            }
            _ if wire::skip(input, key, 0).is_ok() => 0,
            _ => break,
        };
    }
    bytes
}

pub(super) fn columns(message: &MessageDescriptor) -> Option<Vec<Column>> {
    if WellKnown::of(message).is_some() {
        return None;
    }
    let fields = message
        .fields()
        .map(|field| Column { name: field.name().to_owned(), kind: column(&field) });
    let extensions = message
        .extensions()
        .map(|field| Column { name: field.json_name().to_owned(), kind: ColumnType::Json });
    Some(fields.chain(extensions).collect())
}

fn column(field: &FieldDescriptor) -> ColumnType {
    if field.is_list() || field.is_map() {
        return ColumnType::Json;
    }
    match field.kind() {
        Kind::Bool => ColumnType::Boolean,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => ColumnType::Int32,
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => ColumnType::Int64,
        Kind::Uint32 | Kind::Fixed32 => ColumnType::Int64,
        Kind::Uint64 | Kind::Fixed64 => ColumnType::UInt64,
        Kind::Float => ColumnType::Float,
        Kind::Double => ColumnType::Double,
        Kind::String | Kind::Enum(_) => ColumnType::String,
        Kind::Bytes => ColumnType::Bytes,
        Kind::Message(message) => match WellKnown::of(&message) {
            Some(WellKnown::Timestamp) => ColumnType::TimestampMicros,
            Some(WellKnown::Duration | WellKnown::FieldMask) => ColumnType::String,
            Some(WellKnown::Wrapper(inner)) if inner.kind().as_message().is_none() => {
                column(&inner)
            }
            _ => ColumnType::Json,
        },
    }
}

struct Decoder<'a, 'b> {
    meter: &'a mut Meter<'b>,
    values_left: usize,
}

impl Decoder<'_, '_> {
    fn message(&mut self, message: &DynamicMessage, levels: usize) -> Decoded {
        let levels = levels.checked_sub(1);
        let levels = levels.ok_or_else(|| violation(wire::Malformed::Depth.to_string()))?;
        let special = match WellKnown::of(&message.descriptor()) {
            None => None,
            Some(WellKnown::Wrapper(inner)) => {
                Some(self.value(&message.get_field(&inner), &inner.kind(), levels)?)
            }
            Some(WellKnown::Value) => Some(match message.fields().next() {
                Some((field, value)) => self.value(value, &field.kind(), levels)?,
                None => Value::Null,
            }),
            Some(WellKnown::Any) => self.any(message, levels)?,
            Some(kind) => well_known::as_string(&kind, message),
        };
        special.map_or_else(|| self.fields(message, Map::new(), levels), Ok)
    }

    fn fields(
        &mut self,
        message: &DynamicMessage,
        mut members: Map<String, Value>,
        levels: usize,
    ) -> Decoded {
        self.charge(OBJECT_BYTES + MEMBER_BYTES, "")?;
        for field in message.descriptor().fields() {
            self.spend()?;
            if !relax::has_presence(&field) || message.has_field(&field) {
                let value = self.value(&message.get_field(&field), &field.kind(), levels)?;
                self.charge(MEMBER_BYTES * 3 / 2, field.name())?;
                members.insert(field.name().to_owned(), value);
            }
        }
        for (field, value) in message.extensions() {
            self.charge(MEMBER_BYTES * 3 / 2, field.json_name())?;
            members.insert(field.json_name().to_owned(), self.value(value, &field.kind(), levels)?);
        }
        let mut unknown = Vec::new();
        message.unknown_fields().for_each(|field| field.encode(&mut unknown));
        if !unknown.is_empty() {
            members.insert(UNKNOWN_KEY.to_owned(), BASE64_STANDARD.encode(unknown).into());
        }
        Ok(members.into())
    }

    /// `None` if the schema does not declare the content's type, or the content does not decode.
    fn any(&mut self, any: &DynamicMessage, levels: usize) -> Result<Option<Value>, Violation> {
        let Some((url, descriptor, body)) = unpack(any) else { return Ok(None) };
        self.charge(weight(Some(&descriptor), &mut &*body, PAYLOAD_DEPTH_MAX), &url)?;
        let Ok(inner) = DynamicMessage::decode(descriptor, body) else { return Ok(None) };
        let mut members = Map::from_iter([(TYPE_KEY.to_owned(), url.into())]);
        if WellKnown::of(&inner.descriptor()).is_none() {
            return self.fields(&inner, members, levels).map(Some);
        }
        members.insert("value".to_owned(), self.message(&inner, levels)?);
        Ok(Some(members.into()))
    }

    fn value(&mut self, value: &Dynamic, kind: &Kind, levels: usize) -> Decoded {
        match (value, kind) {
            (Dynamic::Message(message), _) => self.message(message, levels),
            (Dynamic::List(items), _) => {
                self.charge(items.len() * ITEM_BYTES, "")?;
                let mut values = Vec::with_capacity(items.len());
                for item in items {
                    values.push(self.value(item, kind, levels)?);
                }
                Ok(Value::Array(values))
            }
            (Dynamic::Map(entries), Kind::Message(entry)) => {
                self.charge(entries.len() * MEMBER_BYTES, "")?;
                let kind = entry.map_entry_value_field().kind();
                let mut entries: Vec<_> = entries.iter().collect();
                entries.sort_by_key(|(key, _)| *key);
                let mut members = Map::with_capacity(entries.len());
                for (key, value) in entries {
                    members.insert(map_key(key), self.value(value, &kind, levels)?);
                }
                Ok(members.into())
            }
            _ => {
                let value = scalar(value, kind);
                self.charge(0, value.as_str().unwrap_or(""))?;
                Ok(value)
            }
        }
    }

    /// Text counts twice, because it is copied when the value is serialized.
    fn charge(&mut self, bytes: usize, text: &str) -> Result<(), Violation> {
        self.meter.spend(bytes + 2 * text.len()).map_err(violation)
    }

    fn spend(&mut self) -> Result<(), Violation> {
        let left = self.values_left.checked_sub(1);
        self.values_left = left.ok_or_else(|| violation("the record is too large as JSON"))?;
        Ok(())
    }
}

fn unpack(any: &DynamicMessage) -> Option<(String, MessageDescriptor, Bytes)> {
    let (url, bytes) = (any.get_field_by_number(1)?, any.get_field_by_number(2)?);
    let url = url.as_str().filter(|_| any.unknown_fields().next().is_none())?;
    let descriptor = well_known::resolve(&any.descriptor(), url)?;
    Some((url.to_owned(), descriptor, bytes.as_bytes()?.clone()))
}

fn scalar(value: &Dynamic, kind: &Kind) -> Value {
    match (value, kind) {
        (Dynamic::Bool(value), _) => (*value).into(),
        (Dynamic::I32(value), _) => (*value).into(),
        (Dynamic::I64(value), _) => (*value).into(),
        (Dynamic::U32(value), _) => (*value).into(),
        (Dynamic::U64(value), _) => (*value).into(),
        // Through its shortest digits, so that 0.1 does not become 0.10000000149.
        (Dynamic::F32(value), _) => double(value.to_string().parse().unwrap_or((*value).into())),
        (Dynamic::F64(value), _) => double(*value),
        (Dynamic::String(text), _) => text.as_str().into(),
        (Dynamic::Bytes(bytes), _) => BASE64_STANDARD.encode(bytes).into(),
        (Dynamic::EnumNumber(number), Kind::Enum(symbols)) => match symbols.get_value(*number) {
            Some(_) if symbols.full_name() == "google.protobuf.NullValue" => Value::Null,
            Some(symbol) => symbol.name().into(),
            // A string too, so that the field's column has one type.
            None => number.to_string().into(),
        },
        _ => Value::Null,
    }
}

fn double(value: f64) -> Value {
    match value {
        f64::INFINITY => "Infinity".into(),
        f64::NEG_INFINITY => "-Infinity".into(),
        _ if value.is_nan() => "NaN".into(),
        _ => value.into(),
    }
}

fn map_key(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
