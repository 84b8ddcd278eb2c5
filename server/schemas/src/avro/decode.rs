//! Turns a payload into plain JSON, and names the column types of that JSON.
//!
//! A payload is validated first, which bounds the depth and the counts that this walk follows.
//! A date, time or timestamp that ISO 8601 cannot express is left as its number.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Number, Value};

use super::fault::Fault;
use super::graph::{Graph, Id, Kind, Logical, Node, Record};
use super::temporal::Temporal;
use super::validate;
use super::wire::Cursor;
use crate::format::{Column, ColumnType};
use crate::memory::{ITEM_BYTES, MEMBER_BYTES, Meter, OBJECT_BYTES};

/// The memory of the result, besides [`EXPANSION_MAX`] for each byte of the payload. Field names and
/// symbols come from the schema, so one byte can stand for any amount of JSON.
const JSON_BYTES_MAX: usize = 256 << 20;
const EXPANSION_MAX: usize = 256;

pub(super) fn payload(
    graph: &Graph,
    payload: &[u8],
    meter: &mut Meter<'_>,
) -> Result<Value, Fault> {
    validate::payload(graph, payload)?;
    value(graph, graph.root, &mut Cursor::new(payload), meter)
}

/// The next value of a valid payload.
pub(super) fn value(
    graph: &Graph,
    id: Id,
    cursor: &mut Cursor<'_>,
    meter: &mut Meter<'_>,
) -> Result<Value, Fault> {
    let rest_bytes = cursor.rest_bytes();
    let bytes_left = rest_bytes.saturating_mul(EXPANSION_MAX).saturating_add(JSON_BYTES_MAX);
    let mut decoder = Decoder { graph, cursor: cursor.clone(), bytes_left, meter };
    let value = decoder.value(id)?;
    let read_bytes = rest_bytes - decoder.cursor.rest_bytes();
    cursor.take(read_bytes)?;
    Ok(value)
}

struct Decoder<'a, 'b> {
    meter: &'a mut Meter<'b>,
    graph: &'a Graph,
    cursor: Cursor<'a>,
    bytes_left: usize,
}

impl Decoder<'_, '_> {
    fn value(&mut self, id: Id) -> Result<Value, Fault> {
        let graph = self.graph;
        let Node { kind, logical } = &graph[id];
        let value = match kind {
            Kind::Null => Value::Null,
            Kind::Boolean => self.cursor.boolean()?.into(),
            Kind::Int | Kind::Long => integer(self.cursor.long()?, *logical),
            Kind::Float => double(widen(f32::from_le_bytes(self.cursor.array()?))),
            Kind::Double => double(f64::from_le_bytes(self.cursor.array()?)),
            Kind::String => self.cursor.string()?.into(),
            Kind::Bytes => binary(self.cursor.bytes()?, *logical)?,
            Kind::Fixed(fixed) => binary(self.cursor.take(fixed.size)?, *logical)?,
            Kind::Enum(symbols) => {
                (*symbols.symbols[self.cursor.index(symbols.symbols.len(), "enum")?]).into()
            }
            Kind::Record(record) => self.record(record)?,
            Kind::Array(items) => self.array(*items)?,
            Kind::Map(values) => self.map(*values)?,
            Kind::Union(union) => return self.cursor.branch(union).and_then(|id| self.value(id)),
        };
        self.spend(0, value.as_str().unwrap_or(""))?;
        Ok(value)
    }

    /// The meter is charged twice for text, which is copied when the value is serialized.
    fn spend(&mut self, bytes: usize, text: &str) -> Result<(), Fault> {
        let too_large = || Fault::new("the value is too large to convert to JSON");
        self.bytes_left = self.bytes_left.checked_sub(bytes + text.len()).ok_or_else(too_large)?;
        self.meter.spend(bytes + 2 * text.len()).map_err(Fault::new)
    }

    fn record(&mut self, record: &Record) -> Result<Value, Fault> {
        self.spend(OBJECT_BYTES + record.fields.len() * MEMBER_BYTES, "")?;
        let mut object = Map::with_capacity(record.fields.len());
        for field in &record.fields {
            self.spend(0, &field.name)?;
            let value = self.value(field.id).map_err(|fault| fault.in_field(&field.name))?;
            object.insert(String::from(&*field.name), value);
        }
        Ok(object.into())
    }

    fn array(&mut self, id: Id) -> Result<Value, Fault> {
        let mut items = Vec::new();
        while let Some(block) = self.cursor.block()? {
            let count = usize::try_from(block.count).unwrap_or(usize::MAX);
            // Further blocks make the array grow by doubling.
            self.spend(count.saturating_mul(ITEM_BYTES << u8::from(!items.is_empty())), "")?;
            if items.is_empty() {
                items.reserve_exact(count);
            }
            for _ in 0..count {
                items.push(self.value(id).map_err(|fault| fault.in_item(items.len() as u64))?);
            }
        }
        Ok(Value::Array(items))
    }

    fn map(&mut self, id: Id) -> Result<Value, Fault> {
        let mut object = Map::new();
        while let Some(block) = self.cursor.block()? {
            for _ in 0..block.count {
                let key = self.cursor.string()?;
                // A map starts with space for three entries, and grows by doubling.
                self.spend(if object.is_empty() { 3 } else { 2 } * MEMBER_BYTES, key)?;
                object.insert(key.to_owned(), self.value(id).map_err(|fault| fault.in_entry(key))?);
            }
        }
        Ok(object.into())
    }
}

pub(super) fn integer(value: i64, logical: Option<Logical>) -> Value {
    match logical {
        Some(Logical::Temporal(temporal)) => {
            temporal.format(value).map_or(value.into(), Into::into)
        }
        _ => value.into(),
    }
}

/// The double with the float's shortest digits, such as 0.1 instead of 0.10000000149011612.
pub(super) fn widen(float: f32) -> f64 {
    let short = format!("{float:e}").parse().ok();
    short.filter(|&short| narrow(short).to_bits() == float.to_bits()).unwrap_or(float.into())
}

#[expect(clippy::cast_possible_truncation, reason = "the nearest float is wanted")]
pub(super) fn narrow(double: f64) -> f32 {
    double as f32
}

pub(super) fn double(value: f64) -> Value {
    match Number::from_f64(value) {
        Some(number) => number.into(),
        None if value.is_nan() => "NaN".into(),
        None if value > 0.0 => "Infinity".into(),
        None => "-Infinity".into(),
    }
}

pub(super) fn binary(bytes: &[u8], logical: Option<Logical>) -> Result<Value, Fault> {
    Ok(Value::String(match (logical, <[u8; 16]>::try_from(bytes)) {
        (Some(Logical::Decimal(decimal)), _) => decimal.format(bytes).ok_or_else(|| {
            Fault::new(format!("the decimal has more than {} digits", decimal.precision))
        })?,
        (Some(Logical::Uuid), Ok(bytes)) => apache_avro::Uuid::from_bytes(bytes).to_string(),
        _ => STANDARD.encode(bytes),
    }))
}

pub(super) fn columns(graph: &Graph, id: Id) -> Option<Vec<Column>> {
    let Kind::Record(record) = &graph[id].kind else { return None };
    let columns = record.fields.iter().map(|field| Column {
        name: String::from(&*field.name),
        kind: column_type(graph, field.id),
    });
    (!record.fields.is_empty()).then(|| columns.collect())
}

fn column_type(graph: &Graph, id: Id) -> ColumnType {
    match (graph[id].logical, &graph[id].kind) {
        (Some(Logical::Temporal(Temporal::Date)), _) => ColumnType::Date,
        (Some(Logical::Temporal(Temporal::Timestamp(3))), _) => ColumnType::TimestampMillis,
        (Some(Logical::Temporal(Temporal::Timestamp(_))), _) => ColumnType::TimestampMicros,
        (Some(Logical::Decimal(decimal)), _) => {
            ColumnType::Decimal { precision: decimal.precision, scale: decimal.scale }
        }
        (Some(_), _) | (None, Kind::String | Kind::Enum(_)) => ColumnType::String,
        (None, Kind::Boolean) => ColumnType::Boolean,
        (None, Kind::Int) => ColumnType::Int32,
        (None, Kind::Long) => ColumnType::Int64,
        (None, Kind::Float) => ColumnType::Float,
        (None, Kind::Double) => ColumnType::Double,
        (None, Kind::Bytes | Kind::Fixed(_)) => ColumnType::Bytes,
        (None, Kind::Union(union)) => {
            let mut others = union.branches.iter().filter(|&&id| !graph.is_nullable(id));
            match (others.next(), others.next()) {
                (Some(&only), None) => column_type(graph, only),
                _ => ColumnType::Json,
            }
        }
        (None, Kind::Null | Kind::Array(_) | Kind::Map(_) | Kind::Record(_)) => ColumnType::Json,
    }
}
