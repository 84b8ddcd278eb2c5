//! Rows of older files take the current columns.

use std::sync::Arc;

use arrow_array::{ArrayRef, Int32Array, LargeStringArray, RecordBatch, TimestampMicrosecondArray};
use jangbu_columns::{Field, Type, conform};
use serde_json::{Value, json};

use crate::{Table, avro, decimal, record, rows};

#[test]
fn old_rows_are_widened_renamed_and_filled_at_every_level() {
    let version = |fields: Value, float: &str, precision| {
        let item = json!({"type": "record", "name": "Item", "fields": fields});
        let items = json!({"type": "map", "values": {"type": "array", "items": ["null", item]}});
        avro(&record(
            "R",
            &json!({"items": items, "f": float, "d": decimal(precision, 1), float: "int"}),
        ))
    };
    let old = version(json!([{"name": "a", "type": "int"}]), "float", 3);
    let added = json!({"name": "new", "type": {"type": "map", "values": "int"}});
    let new = version(json!([added, {"name": "b", "aliases": ["a"], "type": "long"}]), "double", 9);
    let value = json!({"items": {"k": [{"a": 1}, null]}, "f": 0.5, "d": "1.5", "float": 2});
    let values = [(&old, value.clone()), (&old, value)];
    let stored = Table::of(&[&old]).batch(&values);
    let table = Table::of(&[&old, &new]);
    let conformed = conform(&stored, table.columns.fields()).unwrap();
    assert_eq!(conformed, table.batch(&values));
    let row = json!({"items": [["k", [{"b": 1}, null]]], "f": 0.5, "d": "1.5", "float": 2});
    assert_eq!(rows(&conform(&stored.slice(1, 1), table.columns.fields()).unwrap()), json!([row]));
}

fn single(array: ArrayRef, id: Option<&str>) -> RecordBatch {
    let field = arrow_schema::Field::new("stored", array.data_type().clone(), true);
    let metadata = id.map(|id| ("PARQUET:field_id".to_owned(), id.to_owned()));
    let field =
        field.with_metadata(metadata.into_iter().collect::<std::collections::HashMap<_, _>>());
    let schema = Arc::new(arrow_schema::Schema::new(vec![field]));
    RecordBatch::try_new(schema, vec![array]).expect("the field has the array's type")
}

#[test]
fn the_spellings_of_other_writers_are_accepted() {
    let time = TimestampMicrosecondArray::from(vec![7]).with_timezone("+00:00");
    let cases: [(ArrayRef, _, _); 2] = [
        (Arc::new(time), Type::TimestampTz, json!(7)),
        (Arc::new(LargeStringArray::from(vec!["a"])), Type::String, json!("a")),
    ];
    for (array, kind, expected) in cases {
        let batch = conform(&single(array, Some("1")), &[Field::new(1, "f", kind)]).unwrap();
        assert_eq!(rows(&batch), json!([{"f": expected}]));
    }
}

#[test]
fn a_column_without_an_id_or_of_another_type_is_refused() {
    let (array, fields) = (Arc::new(Int32Array::from(vec![1])), [Field::new(1, "f", Type::Double)]);
    let refusal = |id| conform(&single(array.clone(), id), &fields).unwrap_err();
    assert_eq!(refusal(None), "column \"stored\" has no id");
    assert_eq!(refusal(Some("1")), "column \"f\" is Int32 in a file, not Float64");
}
