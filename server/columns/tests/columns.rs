//! Each type of each schema language becomes its column, and columns follow the evolution of schemas.
//!
//! Payloads come from the encoders of `jangbu-schemas` or are written by hand. Arrays are validated and
//! compared as JSON.

#[path = "columns/avro.rs"]
mod avro;
#[path = "columns/conform.rs"]
mod conform;
#[path = "columns/evolution.rs"]
mod evolution;
#[path = "columns/json.rs"]
mod json;
#[path = "columns/protobuf.rs"]
mod protobuf;

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type,
    TimestampMicrosecondType,
};
use arrow_array::{Array, RecordBatch};
use arrow_schema::DataType;
use jangbu_columns::{ADDITIONAL, Builder, Columns, Field, Type, message_of};
use jangbu_schemas::{EncodeOptions, Schema, SchemaType};
use serde_json::{Value, json};

fn parse(kind: SchemaType, text: &str) -> Schema {
    Schema::parse(kind, text, &[]).expect("the schema is valid")
}

fn avro(schema: &Value) -> Schema {
    parse(SchemaType::Avro, &schema.to_string())
}

/// An Avro record with a field for each member of `types`.
fn record(name: &str, types: &Value) -> Value {
    let types = types.as_object().into_iter().flatten();
    let fields: Value = types.map(|(name, kind)| json!({"name": name, "type": kind})).collect();
    json!({"type": "record", "name": name, "fields": fields})
}

fn decimal(precision: u32, scale: u32) -> Value {
    json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
}

fn proto(text: &str) -> Schema {
    parse(SchemaType::Protobuf, &format!("syntax = 'proto3'; {text}"))
}

fn encode(schema: &Schema, value: &Value) -> Vec<u8> {
    let mut payload = Vec::new();
    schema.encode(value, EncodeOptions::default(), &mut payload).expect("the value matches");
    payload
}

#[derive(Debug, Default, Clone, PartialEq)]
struct Table {
    columns: Columns,
    last_id: i32,
}

impl Table {
    fn of(schemas: &[&Schema]) -> Self {
        let mut table = Self::default();
        schemas.iter().for_each(|schema| table.add(schema));
        table
    }

    /// Also checks that adding is idempotent, and that the columns survive being stored.
    fn add(&mut self, schema: &Schema) {
        self.columns.add(schema, &[], &mut self.last_id).expect("the schema fits");
        let mut again = self.clone();
        again.columns.add(schema, &[], &mut again.last_id).expect("the schema fits");
        assert_eq!(*self, again);
        let stored = serde_json::to_string(&self.columns).expect("columns are JSON");
        assert_eq!(serde_json::from_str::<Columns>(&stored).ok(), Some(again.columns));
    }

    fn types(&self) -> String {
        describe(self.columns.fields())
    }

    fn append(&self, builder: &mut Builder, schema: &Schema, payload: &[u8]) -> Result<(), String> {
        let (message, body) = message_of(schema, payload)?;
        builder.append(&self.columns.plan(schema, &message)?, schema, body)
    }

    fn finish(&self, builder: &mut Builder) -> RecordBatch {
        let fields: Vec<_> = self.columns.fields().iter().map(Field::to_arrow).collect();
        let schema = Arc::new(arrow_schema::Schema::new(fields));
        RecordBatch::try_new(schema, builder.finish()).expect("the arrays have the fields' types")
    }

    fn batch(&self, values: &[(&Schema, Value)]) -> RecordBatch {
        let mut builder = Builder::new(&self.columns);
        for (schema, value) in values {
            self.append(&mut builder, schema, &encode(schema, value)).expect("the row converts");
        }
        self.finish(&mut builder)
    }

    fn rows(&self, values: &[(&Schema, Value)]) -> Value {
        rows(&self.batch(values))
    }

    fn read(&self, schema: &Schema, payload: &[u8]) -> Result<Value, String> {
        let mut builder = Builder::new(&self.columns);
        self.append(&mut builder, schema, payload)?;
        Ok(rows(&self.finish(&mut builder))[0].take())
    }
}

fn describe(fields: &[Field]) -> String {
    fn kind(field: &Field) -> String {
        match &field.kind {
            Type::Struct(fields) => format!("struct<{}>", describe(fields)),
            Type::List(element) => format!("list<{}>", kind(element)),
            Type::Map(key, value) => format!("map<{}, {}>", kind(key), kind(value)),
            Type::Decimal { precision, scale } => format!("decimal({precision}, {scale})"),
            other => format!("{other:?}").to_lowercase(),
        }
    }
    let fields: Vec<_> = fields.iter().map(|it| format!("{} {}", it.name, kind(it))).collect();
    fields.join(", ")
}

/// The rows as objects without their nulls. The additional values are parsed.
fn rows(batch: &RecordBatch) -> Value {
    let all = arrow_array::StructArray::from(batch.clone());
    all.to_data().validate_full().expect("the arrays are valid");
    let rows = (0..all.len()).map(|index| {
        let mut row = cell(&all, index);
        if let Some(text) = row[ADDITIONAL].as_str() {
            row[ADDITIONAL] = serde_json::from_str(text).expect("additional values are JSON");
        }
        row
    });
    rows.collect()
}

fn cell(array: &dyn Array, index: usize) -> Value {
    let all = |array: &dyn Array| (0..array.len()).map(|at| cell(array, at)).collect::<Vec<_>>();
    match array.data_type() {
        _ if array.is_null(index) => Value::Null,
        DataType::Boolean => array.as_boolean().value(index).into(),
        DataType::Int32 => array.as_primitive::<Int32Type>().value(index).into(),
        DataType::Int64 => array.as_primitive::<Int64Type>().value(index).into(),
        DataType::Float32 => array.as_primitive::<Float32Type>().value(index).into(),
        DataType::Float64 => array.as_primitive::<Float64Type>().value(index).into(),
        DataType::Date32 => array.as_primitive::<Date32Type>().value(index).into(),
        DataType::Timestamp(..) => {
            array.as_primitive::<TimestampMicrosecondType>().value(index).into()
        }
        DataType::Decimal128(..) => {
            array.as_primitive::<Decimal128Type>().value_as_string(index).into()
        }
        DataType::Utf8 => array.as_string::<i32>().value(index).into(),
        DataType::Binary => array.as_binary::<i32>().value(index).into(),
        DataType::List(_) => all(&array.as_list::<i32>().value(index)).into(),
        DataType::Map(..) => {
            let entries = array.as_map().value(index);
            let pairs = all(entries.column(0)).into_iter().zip(all(entries.column(1)));
            pairs.map(|(key, value)| json!([key, value])).collect()
        }
        DataType::Struct(fields) => (fields.iter().zip(array.as_struct().columns()))
            .map(|(field, column)| (field.name().clone(), cell(column, index)))
            .filter(|(_, value)| !value.is_null())
            .collect(),
        other => panic!("no column has the type {other}"),
    }
}

#[test]
fn xml_is_text() {
    let text = r#"<schema xmlns="http://www.w3.org/2001/XMLSchema"><element name="a" type="int"/></schema>"#;
    let schema = parse(SchemaType::Xml, text);
    let table = Table::of(&[&schema]);
    assert_eq!(table.types(), "value string");
    assert_eq!(table.read(&schema, b"<a>1</a>"), Ok(json!({"value": "<a>1</a>"})));
}

#[test]
fn a_damaged_payload_adds_a_whole_row_or_none() {
    let leg = record("Leg", &json!({"to": "string", "seats": {"type": "map", "values": "int"}}));
    let legs = json!({"type": "array", "items": ["null", leg, "long"]});
    let legs_json = json!({"type": "array", "items": {"properties": {
        "to": {"type": "string"}, "seats": {"additionalProperties": {"type": "integer"}, "type": "object"}}}});
    let schemas = [
        avro(&record("Trip", &json!({"id": "long", "legs": legs, "note": "string"}))),
        proto(
            "message Trip { int64 id = 1; repeated Leg legs = 2; oneof o { string note = 3; Leg last = 4; } }
             message Leg { string to = 1; map<string, int32> seats = 2; }",
        ),
        parse(SchemaType::Json, &json!({"properties": {"id": {"type": "integer"}, "legs": legs_json}}).to_string()),
    ];
    let leg = json!({"to": "ICN", "seats": {"a": 1, "b": 2}});
    let value = json!({"id": 7, "legs": [leg, leg], "note": "é"});
    for schema in &schemas {
        let (table, good) = (Table::of(&[schema]), encode(schema, &value));
        let mut payloads: Vec<_> = (0..good.len()).map(|end| good[..end].to_vec()).collect();
        for (index, byte) in
            (0..good.len()).flat_map(|at| [0, 1, 2, 0x22, 0x7f, 0xff].map(|it| (at, it)))
        {
            payloads.extend([[&good[..index], &[byte], &good[index + 1..]].concat(), good.clone()]);
        }
        let (mut builder, mut expected) = (Builder::new(&table.columns), Vec::new());
        for (index, payload) in payloads.iter().enumerate() {
            let alone = table.read(schema, payload);
            assert_eq!(table.append(&mut builder, schema, payload).is_ok(), alone.is_ok());
            if schema.kind() == SchemaType::Avro {
                assert_eq!(schema.validate(payload).is_ok(), alone.is_ok(), "{payload:?}");
            }
            expected.extend(alone);
            if index % 3 == 0 {
                builder.append_null();
                expected.push(json!({}));
            }
        }
        assert!(builder.bytes() > 10 * expected.len());
        assert_eq!(rows(&table.finish(&mut builder)), Value::from(expected));
        assert_eq!((builder.bytes(), table.finish(&mut builder).num_rows()), (0, 0));
    }
}

#[test]
fn every_level_of_an_arrow_field_has_its_id() {
    let map = json!({"type": "map", "values": {"type": "array", "items": "int"}});
    let table = Table::of(&[&avro(&record("R", &json!({"m": map})))]);
    let id = |field: &arrow_schema::Field| field.metadata().get("PARQUET:field_id").cloned();
    let top = table.columns.fields()[0].to_arrow();
    let DataType::Map(entry, false) = top.data_type() else { panic!("not a map") };
    let DataType::Struct(pair) = entry.data_type() else { panic!("not a pair") };
    let DataType::List(element) = pair[1].data_type() else { panic!("not a list") };
    let found = [&top, &*pair[0], &*pair[1], &**element]
        .map(|it| format!("{} {:?} {}", it.name(), id(it).unwrap(), it.is_nullable()));
    assert_eq!(
        found,
        [r#"m "1" true"#, r#"key "2" false"#, r#"value "3" true"#, r#"element "4" true"#]
    );
    assert_eq!(entry.name(), "key_value");
}
