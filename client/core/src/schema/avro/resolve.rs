//! Avro's schema resolution: a value of the writer's schema becomes one of the reader's.
//!
//! The library resolves from the value alone, so it ignores aliases and picks a union's record by shape and not by name.
//! This walk has both schemas. It recurses only as deep as the value, whose nesting the decoder has bounded.

use apache_avro::Schema;
use apache_avro::schema::{NamesRef, RecordField, RecordSchema, SchemaKind};
use apache_avro::types::Value;

use super::temporal::Temporal;
use super::types::{defined, describe, encoding};

type Result<T> = std::result::Result<T, String>;

/// The named types of both schemas.
pub(super) struct Names<'a> {
    pub writer: &'a NamesRef<'a>,
    pub reader: &'a NamesRef<'a>,
}

impl Names<'_> {
    pub(super) fn resolve(&self, value: Value, writer: &Schema, reader: &Schema) -> Result<Value> {
        let (writer, reader) = (defined(writer, self.writer), defined(reader, self.reader));
        match (value, writer, reader) {
            (Value::Union(index, value), Schema::Union(union), _) => {
                let branch = union.variants().get(index as usize).ok_or("invalid union branch")?;
                self.resolve(*value, branch, reader)
            }
            (value, _, Schema::Union(union)) => {
                let branches =
                    || (0..).zip(union.variants().iter().map(|it| defined(it, self.reader)));
                let (index, branch) = branches()
                    .find(|(_, it)| {
                        encoding(it) == encoding(writer)
                            && it.name() == writer.name()
                            && can_read(it, writer)
                    })
                    .or_else(|| branches().find(|(_, it)| can_read(it, writer)))
                    .ok_or_else(|| format!("the reader's union has no {}", describe(writer)))?;
                Ok(Value::Union(index, Box::new(self.resolve(value, writer, branch)?)))
            }
            _ if !can_read(reader, writer) => {
                Err(format!("{} cannot be read as {}", describe(writer), describe(reader)))
            }
            (Value::Record(fields), Schema::Record(writer), Schema::Record(reader)) => {
                self.record(fields, writer, reader)
            }
            (Value::Array(items), Schema::Array(writer), Schema::Array(reader)) => {
                let item = |item| self.resolve(item, &writer.items, &reader.items);
                items.into_iter().map(item).collect::<Result<_>>().map(Value::Array)
            }
            (Value::Map(entries), Schema::Map(writer), Schema::Map(reader)) => {
                let entry = |(key, it)| Ok((key, self.resolve(it, &writer.types, &reader.types)?));
                entries.into_iter().map(entry).collect::<Result<_>>().map(Value::Map)
            }
            (value, ..) => {
                let is_same = SchemaKind::from(writer) == SchemaKind::from(reader);
                let value = if is_same { value } else { without_logical_type(value, writer)? };
                let value = if is_same { value } else { in_unit(value, writer, reader)? };
                value.resolve_with_names(reader, self.reader).map_err(|error| error.to_string())
            }
        }
    }

    fn record(
        &self,
        values: Vec<(String, Value)>,
        writer: &RecordSchema,
        reader: &RecordSchema,
    ) -> Result<Value> {
        let mut values: Vec<_> = values.into_iter().map(|(_, value)| Some(value)).collect();
        let field = |field: &RecordField| {
            // `lookup` also holds the writer's aliases, which resolution ignores.
            let index = [&field.name].into_iter().chain(&field.aliases).find_map(|name| {
                writer.lookup.get(name).filter(|&&index| writer.fields[index].name == *name)
            });
            let written = index.and_then(|&index| Some((values.get_mut(index)?.take()?, index)));
            let value = match (written, &field.default) {
                (Some((value, index)), _) => {
                    self.resolve(value, &writer.fields[index].schema, &field.schema)
                }
                (None, Some(default)) => self.default(default, &field.schema),
                (None, None) => Err("the writer lacks it and the reader has no default".to_owned()),
            };
            let value = value.map_err(|reason| format!("field {}: {reason}", field.name))?;
            Ok((field.name.clone(), value))
        };
        reader.fields.iter().map(field).collect::<Result<_>>().map(Value::Record)
    }

    fn default(&self, json: &serde_json::Value, schema: &Schema) -> Result<Value> {
        match (json, schema) {
            (_, Schema::Union(union)) => (0..)
                .zip(union.variants())
                .find_map(|(index, it)| {
                    Some(Value::Union(index, self.default(json, it).ok()?.into()))
                })
                .ok_or_else(|| "the default matches no branch".to_owned()),
            // Each character is one byte; the library would take the string's UTF-8.
            (serde_json::Value::String(text), Schema::Bytes) => {
                let bytes = text.chars().map(u8::try_from).collect::<std::result::Result<_, _>>();
                bytes.map(Value::Bytes).map_err(|error| error.to_string())
            }
            _ => Value::try_from(json.clone())
                .and_then(|value| value.resolve_with_names(schema, self.reader))
                .map_err(|error| error.to_string()),
        }
    }
}

/// Whether two types that are not unions match, without looking inside them.
fn can_read(reader: &Schema, writer: &Schema) -> bool {
    use SchemaKind::{Bytes, Double, Float, Int, Long, String};
    if let (Schema::Decimal(reader), Schema::Decimal(writer)) = (reader, writer)
        && reader.scale != writer.scale
    {
        return false;
    }
    if let (Some(reader), Some(writer)) = (Temporal::of(reader), Temporal::of(writer)) {
        return reader.is_like(writer);
    }
    if let (Schema::Decimal(_), Schema::BigDecimal) | (Schema::BigDecimal, Schema::Decimal(_)) =
        (reader, writer)
    {
        return false;
    }
    if let (Some(own), Some(other)) = (reader.name(), writer.name())
        && own.name() != other.name()
        && !reader.aliases().into_iter().flatten().any(|alias| alias.name() == other.name())
    {
        return false;
    }
    let (from, to) = (encoding(writer), encoding(reader));
    from == to
        || matches!((from, to), (Int, Long) | (Int | Long, Float) | (Int | Long | Float, Double))
        || matches!((from, to), (String, Bytes) | (Bytes, String))
}

/// Converts the count of a time to the reader's unit. The specification compares only the underlying types.
fn in_unit(value: Value, writer: &Schema, reader: &Schema) -> Result<Value> {
    let (count, from, to) = match (&value, Temporal::of(writer), Temporal::of(reader)) {
        (Value::Int(count), Some(from), Some(to)) => (i64::from(*count), from, to),
        (Value::Long(count), Some(from), Some(to)) => (*count, from, to),
        _ => return Ok(value),
    };
    let converted = to.convert(count, from).and_then(|count| match encoding(reader) {
        SchemaKind::Int => count.try_into().ok().map(Value::Int),
        _ => count.try_into().ok().map(Value::Long),
    });
    converted.ok_or_else(|| format!("{count} does not fit {}", describe(reader)))
}

fn without_logical_type(value: Value, writer: &Schema) -> Result<Value> {
    Ok(match value {
        Value::Date(number) | Value::TimeMillis(number) => Value::Int(number),
        Value::TimeMicros(number)
        | Value::TimestampMillis(number)
        | Value::TimestampMicros(number)
        | Value::TimestampNanos(number)
        | Value::LocalTimestampMillis(number)
        | Value::LocalTimestampMicros(number)
        | Value::LocalTimestampNanos(number) => Value::Long(number),
        Value::Uuid(uuid) if encoding(writer) == SchemaKind::String => {
            Value::String(uuid.to_string())
        }
        Value::Uuid(uuid) => Value::Bytes(uuid.as_bytes().to_vec()),
        Value::Decimal(decimal) => {
            Value::Bytes(Vec::try_from(&decimal).map_err(|error| error.to_string())?)
        }
        Value::Duration(duration) => Value::Bytes(<[u8; 12]>::from(duration).to_vec()),
        other => other,
    })
}
