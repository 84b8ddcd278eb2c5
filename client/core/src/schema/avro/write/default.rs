//! Writes the default of a field that a value lacks. The Avro specification gives the JSON form of each type.

use apache_avro::Schema;
use jangbu_wire::varint::put_length;
use serde_json::Value;

use super::{Output, scalar};
use crate::schema::avro::mismatch::{Mismatch, Result};
use crate::schema::avro::types::{defined, is_binary};

/// A record's default can contain itself.
const DEPTH_MAX: usize = 128;

impl<'a> Output<'a> {
    pub(super) fn default(
        &mut self,
        json: Option<&Value>,
        schema: &'a Schema,
        depth: usize,
    ) -> Result<()> {
        let json = json.ok_or_else(|| Mismatch::new("it is missing and has no default"))?;
        if depth > DEPTH_MAX {
            return Err(Mismatch::new("its default is nested too deeply"));
        }
        match (json, defined(schema, self.names)) {
            (_, schema @ Schema::Union(union)) => {
                let start = self.bytes.len();
                for (index, branch) in union.variants().iter().enumerate() {
                    put_length(self.bytes, index);
                    match self.default(Some(json), branch, depth + 1) {
                        Err(error) if self.may_retry(&error) => self.bytes.truncate(start),
                        done => return done,
                    }
                }
                Err(Mismatch::unfit("its default", schema))
            }
            (Value::Object(values), Schema::Record(record)) => {
                record.fields.iter().try_for_each(|field| {
                    let json = values.get(&field.name).or(field.default.as_ref());
                    let written = self.default(json, &field.schema, depth + 1);
                    written.map_err(|error| error.in_field(&field.name))
                })
            }
            (Value::Object(entries), Schema::Map(map)) => {
                let entries = entries.iter().map(|(key, json)| (Some(key.as_str()), json));
                self.block(entries, &map.types, depth)
            }
            (Value::Array(items), Schema::Array(array)) => {
                self.block(items.iter().map(|json| (None, json)), &array.items, depth)
            }
            // Each character is one byte.
            (Value::String(text), schema) if is_binary(schema) => {
                let bytes: Vec<u8> = text
                    .chars()
                    .map(|it| it.try_into().map_err(Mismatch::new))
                    .collect::<Result<_>>()?;
                scalar::bytes(self.bytes, schema, &bytes)
            }
            (Value::Number(number), schema) if number.is_f64() || is_float(schema) => {
                let value = number.as_f64().filter(|_| is_float(schema));
                let value = value.ok_or_else(|| Mismatch::unfit("its default", schema))?;
                scalar::double(self.bytes, schema, value)
            }
            (_, schema) => self.write(json, schema),
        }
    }

    fn block<'j>(
        &mut self,
        items: impl ExactSizeIterator<Item = (Option<&'j str>, &'j Value)>,
        schema: &'a Schema,
        depth: usize,
    ) -> Result<()> {
        if items.len() > 0 {
            put_length(self.bytes, items.len());
        }
        for (index, (key, json)) in items.enumerate() {
            key.map_or(Ok(()), |key| scalar::text(self.bytes, &Schema::String, key))?;
            self.default(Some(json), schema, depth + 1).map_err(|error| error.at(index))?;
        }
        self.bytes.push(0);
        Ok(())
    }
}

fn is_float(schema: &Schema) -> bool {
    matches!(schema, Schema::Float | Schema::Double)
}
