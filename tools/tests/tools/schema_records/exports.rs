//! `consume --decode --to`: the columns come from the schemas, and `produce --schema` restores the files.

use std::fs::File;

use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field;
use serde_json::{Value, json};

use super::{Topic, lines, stderr};

fn record(fields: &Value) -> String {
    json!({"type": "record", "name": "Trip", "fields": fields}).to_string()
}

/// The rows of one file of `out.parquet`.
fn part(topic: &Topic, number: u32) -> Vec<Vec<(String, Field)>> {
    let path = topic.files.path().join(format!("out.parquet/part-{number:05}.parquet"));
    let reader = SerializedFileReader::new(File::open(path).unwrap()).unwrap();
    reader.get_row_iter(None).unwrap().map(|row| row.unwrap().into_columns()).collect()
}

fn cell<'a>(row: &'a [(String, Field)], name: &str) -> &'a Field {
    &row.iter().find(|(column, _)| column == name).unwrap().1
}

#[cfg(feature = "parquet")]
#[test]
fn every_type_survives_an_export_and_an_import_in_each_format() {
    let topic = Topic::new(&[]);
    let fields = json!([
        {"name": "day", "type": {"type": "int", "logicalType": "date"}},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-nanos"}},
        {"name": "fare", "type": {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}},
        {"name": "raw", "type": "bytes"},
        {"name": "ratio", "type": "double"},
        {"name": "stops", "type": {"type": "array", "items": {"type": "map", "values": "long"}}},
        {"name": "_offset", "type": ["null", "string"]},
    ]);
    topic.register("value", "avro", &record(&fields));
    let value = json!({
        "day": "1969-12-31", "at": "1970-01-01T00:00:01.000001001Z",
        "fare": "-1234567890123456789012345.60", "raw": "/wA=", "ratio": "NaN",
        "stops": [{"a,\"b\"": i64::MAX}], "_offset": "its own",
    });
    topic.ok("produce @ --schema @-value --key day -H trace=7", &value.to_string());
    topic.put(b"\xff", None, &[]);
    let records = |name: &str| {
        let mut all =
            lines(&topic.ok(&format!("consume {name} --from-beginning --decode --json"), ""));
        all.iter_mut().for_each(|record| record["topic"] = Value::Null);
        all
    };
    assert_eq!(records("@")[0]["value"], value);
    for format in ["parquet", "csv", "jsonl"] {
        topic.ok(&format!("consume @ --from-beginning --decode --to %/out.{format}"), "");
        topic.ok(&format!("topic create @-{format} --partitions 1"), "");
        topic.ok(&format!("produce @-{format} %/out.{format} --schema @-value"), "");
        assert_eq!(records(&format!("@-{format}")), records("@"), "{format}");
    }
    let row = &part(&topic, 0)[0];
    assert_eq!(cell(row, "day"), &Field::Date(-1));
    assert_eq!(cell(row, "at"), &Field::TimestampMicros(1_000_001));
    assert_eq!(cell(row, "fare").to_string(), "-1234567890123456789012345.60");
    assert_eq!(cell(row, "raw"), &Field::Bytes(vec![0xff, 0].into()));
    assert!(matches!(cell(row, "stops"), Field::ListInternal(_)));
    assert_eq!(cell(row, "value_offset"), &Field::Str("its own".into()));
    assert_eq!(
        cell(row, "_extra"),
        &Field::Str(r#"{"/at":"1970-01-01T00:00:01.000001001Z"}"#.into())
    );
}

/// Produces `values`, exports them to Parquet and loads the export. Returns its first row.
#[cfg(feature = "parquet")]
fn round_trip(topic: &Topic, values: &[Value]) -> Vec<(String, Field)> {
    for value in values {
        topic.ok("produce @ --schema @-value --format lines", &value.to_string());
    }
    let before = topic.decoded();
    topic.ok("consume @ --from-beginning --decode --to %/out.parquet", "");
    topic.ok("produce @ %/out.parquet --schema @-value", "");
    assert_eq!(topic.decoded(), [&before[..], &before[..]].concat());
    part(topic, 0).remove(0)
}

#[cfg(feature = "parquet")]
#[test]
fn nested_avro_fields_are_parquet_groups_and_are_restored() {
    let topic = Topic::new(&[]);
    let leg = |more: &[Value]| {
        let own = [
            json!({"name": "id", "type": ["null", "long", "string"]}),
            json!({"name": "ID", "type": {"type": "int", "logicalType": "time-millis"}}),
            json!({"name": "next", "type": ["null", "Leg"]}),
        ];
        let leg = json!({"type": "record", "name": "Leg", "fields": ([&own[..], more].concat())});
        record(&json!([{"name": "leg", "type": leg}]))
    };
    topic.register("value", "avro", &leg(&[json!({"name": "dropped", "type": "int"})]));
    topic.register("value", "avro", &leg(&[]));
    let next = json!({"id": null, "ID": "00:00:00.000", "next": null});
    let value = |id: Value| json!({"leg": {"id": id, "ID": "00:00:01.500", "next": next}});
    let row = round_trip(&topic, &[value(json!("a")), value(json!(1)), value(Value::Null)]);
    let leg = cell(&row, "leg").to_string();
    assert!(leg.starts_with(r#"{id: {long: null, string: "a"}, ID_2: 1500000, next: ""#), "{leg}");
}

#[cfg(feature = "parquet")]
#[test]
fn protobuf_json_and_values_that_are_not_records_are_restored_from_parquet() {
    let proto = "syntax = 'proto3'; import 'google/protobuf/timestamp.proto';
        message Trip { uint64 id = 1; map<int32, Leg> legs = 2; oneof by { string name = 3; Trip parent = 4; } }
        message Leg { google.protobuf.Timestamp at = 1; repeated bytes tags = 2; }";
    let legs = json!({"1": {"at": "2026-12-26T14:30:00.000000001Z", "tags": ["/w=="]}, "2": {}});
    let stop = json!({"type": "object", "properties": {"city": {"type": "string"}, "a.b": {"type": ["integer", "string"]}}});
    let object = json!({"type": "object", "properties": {"stops": {"type": "array", "items": stop}, "any": {}}});
    let stops = json!([{"city": "Busan", "floor": 3}, {"a.b": 1}]);
    let cases = [
        (
            "protobuf",
            proto.to_owned(),
            "legs",
            json!({"id": u64::MAX, "legs": legs, "parent": {"name": "p"}}),
        ),
        (
            "json",
            object.to_string(),
            "stops",
            json!({"stops": stops, "any": {"a": [1]}, "_key": true}),
        ),
        ("avro", json!({"type": "array", "items": "int"}).to_string(), "value", json!([1, 2])),
    ];
    for (kind, schema, nested, value) in cases {
        let topic = Topic::new(&[]);
        topic.register("value", kind, &schema);
        let row = round_trip(&topic, &[value]);
        assert!(
            matches!(cell(&row, nested), Field::ListInternal(_) | Field::MapInternal(_)),
            "{kind}"
        );
    }
}

#[cfg(feature = "parquet")]
#[test]
fn a_parquet_export_with_nested_fields_as_text_is_not_resumed() {
    let topic = Topic::new(&[]);
    topic.ok("consume @ --decode --resume --to %/out.parquet", "");
    let path = topic.files.path().join("out.parquet/_offsets.json");
    let mut kept: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    kept["columns"] = json!([{"name": "legs", "type": "json"}]);
    std::fs::write(path, kept.to_string()).unwrap();
    let refused = topic.run("consume @ --decode --resume --to %/out.parquet", "");
    assert!(stderr(&refused).contains("export to another directory"), "{}", stderr(&refused));
}

#[cfg(feature = "parquet")]
#[test]
fn no_field_of_any_version_is_lost() {
    let topic = Topic::new(&[]);
    let optional = |name| json!({"name": name, "type": "string", "default": ""});
    let versions = [
        (json!([{"name": "n", "type": "int"}, optional("old")]), json!({"n": 1, "old": "a"})),
        (
            json!([{"name": "n", "type": "long"}, optional("new")]),
            json!({"n": 1_i64 << 40, "new": "b"}),
        ),
        (
            json!([{"name": "n", "type": "double"}, optional("late")]),
            json!({"n": 0.5, "late": "c"}),
        ),
    ];
    let evolve = |(fields, value): &(Value, Value)| {
        topic.register("value", "avro", &record(fields));
        topic.ok("produce @ --schema @-value", &value.to_string());
    };
    let export = |flags| topic.run(&format!("consume @ --decode --resume --to {flags}"), "");
    versions[..2].iter().for_each(evolve);
    topic.ok("produce @", "unframed");
    for flags in ["%/out.parquet", "%/out.csv --count 1", "%/out.csv"] {
        assert_eq!(stderr(&export(flags)).matches("warning").count(), 0);
    }
    let rows = part(&topic, 0);
    let column = |name| rows.iter().map(|row| cell(row, name).clone()).collect::<Vec<_>>();
    assert_eq!(column("n"), [Field::Long(1), Field::Long(1 << 40), Field::Null]);
    assert_eq!(column("new"), [Field::Null, Field::Str("b".into()), Field::Null]);
    assert_eq!(column("_value"), [Field::Null, Field::Null, Field::Str("unframed".into())]);

    evolve(&versions[2]);
    assert!(stderr(&export("%/out.parquet")).contains("lack the new columns n_2, late"));
    let row = &part(&topic, 1)[0];
    assert_eq!(cell(row, "late"), &Field::Str("c".into()));
    assert_eq!([cell(row, "n"), cell(row, "n_2")], [&Field::Null, &Field::Double(0.5)]);
    assert!(stderr(&export("%/out.csv")).contains("field \"late\" has no column"));
    let csv = std::fs::read_to_string(topic.files.path().join("out.csv")).unwrap();
    assert!(
        csv.starts_with("_partition,_offset,_timestamp,_key,n,old,new,_key_schema_id,"),
        "{csv}"
    );
    assert!(csv.ends_with("\"{\"\"late\"\":\"\"c\"\"}\"\n"), "{csv}");
    let raw = topic.run("consume @ --resume --to %/out.csv", "");
    assert!(stderr(&raw).contains("was exported with --decode"), "{}", stderr(&raw));
}

#[test]
fn a_decoded_csv_export_has_no_formula_and_is_restored_exactly() {
    let topic = Topic::new(&[]);
    let properties =
        json!({"@type": {"type": "string"}, "=A1": {"type": "string"}, "n": {"type": "integer"}});
    let schema = json!({"type": "object", "properties": properties});
    topic.register("value", "json", &schema.to_string());
    let value = json!({"@type": "=1+1", "=A1": "+x", "n": -5});
    topic.ok("produce @ --schema @-value --key =A1", &value.to_string());
    topic.ok("consume @ --from-beginning --decode --to %/out.csv", "");

    let mut file = csv::Reader::from_path(topic.files.path().join("out.csv")).unwrap();
    let names = file.headers().unwrap().clone();
    let cells = file.records().next().unwrap().unwrap();
    let cell = |wanted| names.iter().position(|name| name == wanted).map(|index| &cells[index]);
    let expected = [Some("base64:K3g="), Some("'=1+1"), None, Some("-5")];
    assert_eq!(["_key", "@type", "=A1", "n"].map(cell), expected);

    topic.ok("produce @ %/out.csv --schema @-value", "");
    assert_eq!(topic.decoded(), [value.clone(), value]);
}

#[cfg(feature = "parquet")]
#[test]
fn an_export_without_its_footer_is_refused_where_a_time_has_no_unit() {
    let of = |kind, name| json!({"type": kind, "logicalType": name});
    let (millis, micros) = (of("int", "time-millis"), of("long", "time-micros"));
    let stamp = |name| (of("long", name), json!("2026-01-31T12:00:00.001Z"), true);
    for (kind, value, has_unit) in [
        (millis.clone(), json!("00:00:01.500"), false),
        (json!(["null", {"type": "array", "items": millis}]), json!(["00:00:01.500"]), false),
        (json!({"type": "map", "values": micros}), json!({"a": "00:00:01.500000"}), false),
        stamp("timestamp-millis"),
        stamp("timestamp-nanos"),
    ] {
        let topic = Topic::new(&[]);
        topic.register("value", "avro", &record(&json!([{"name": "at", "type": kind}])));
        round_trip(&topic, &[json!({"at": value})]);
        let path = topic.files.path().join("out.parquet/part-00000.parquet");
        let mut bytes = std::fs::read(&path).unwrap();
        let key = bytes.windows(13).position(|it| it == b"jangbu.fields").unwrap();
        bytes[key] = b'x';
        std::fs::write(path, bytes).unwrap();
        let output = topic.run("produce @ %/out.parquet --schema @-value", "");
        let is_refused = stderr(&output).contains("column \"at\": a number has no unit");
        assert_eq!(is_refused, !has_unit, "{kind}: {}", stderr(&output));
        let all = topic.decoded();
        assert_eq!(all, vec![all[0].clone(); 2 + usize::from(has_unit)], "{kind}");
    }
}

#[test]
fn a_schema_shows_that_a_row_of_words_is_the_header() {
    let topic = Topic::new(&[]);
    topic.register("value", "avro", &record(&json!([{"name": "fruit", "type": "string"}])));
    topic.ok("produce @ --format csv --schema @-value", "fruit\nfig\n");
    assert_eq!(topic.decoded(), [json!({"fruit": "fig"})]);
}
