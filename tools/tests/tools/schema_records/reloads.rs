//! Loading an export again gives the same values, or is refused with the flag that it needs.

use serde_json::{Value, json};

use super::{TRIP, Topic, lines, stderr};

fn avro(fields: &[Value]) -> String {
    json!({"type": "record", "name": "Order", "fields": fields}).to_string()
}

fn produce(topic: &Topic, values: &[Value]) {
    let text: Vec<_> = values.iter().map(Value::to_string).collect();
    topic.ok("produce @ --schema @-value --format lines", &text.join("\n"));
}

/// The topic's values after a decoded export to CSV and a load with the latest schema.
fn reloaded(topic: &Topic) -> Vec<Value> {
    topic.ok("consume @ --from-beginning --decode --to %/out.csv", "");
    topic.ok("topic create @-copy --partitions 1", "");
    topic.ok("produce @-copy %/out.csv --schema @-value", "");
    lines(&topic.ok("consume @-copy --from-beginning --decode", ""))
}

#[test]
fn a_field_that_an_exported_record_lacks_gets_its_default() {
    let topic = Topic::new(&[]);
    let id = json!({"name": "id", "type": "long"});
    topic.register("value", "avro", &avro(std::slice::from_ref(&id)));
    produce(&topic, &[json!({"id": 1})]);
    let currency = json!({"name": "currency", "type": "string", "default": "EUR"});
    let seal = json!({"name": "seal", "type": "bytes", "default": "a"});
    topic.register("value", "avro", &avro(&[id, currency, seal]));
    let empty = json!({"id": 2, "currency": "", "seal": ""});
    produce(&topic, std::slice::from_ref(&empty));
    assert_eq!(reloaded(&topic), [json!({"id": 1, "currency": "EUR", "seal": "YQ=="}), empty]);
}

#[test]
fn csv_keeps_empty_strings_nulls_and_the_types_of_mixed_fields() {
    let fields = [
        json!({"name": "note", "type": ["null", "string"]}),
        json!({"name": "any", "type": ["null", "long", "string"]}),
    ];
    let proto = "syntax = 'proto3'; import 'google/protobuf/struct.proto';
        message Order { optional string note = 1; google.protobuf.Value any = 2; }";
    let object =
        |note| json!({"type": "object", "properties": {"note": {"type": note}, "any": {}}});
    let nulls = json!({"note": null, "any": null});
    for (kind, schema, own) in [
        ("avro", avro(&fields), nulls.clone()),
        ("protobuf", proto.to_owned(), json!({})),
        ("json", object(json!(["null", "string"])).to_string(), nulls),
        ("json", object(json!("string")).to_string(), json!({"any": {"a": [""]}})),
    ] {
        let topic = Topic::new(&[]);
        topic.register("value", kind, &schema);
        let values = [json!(""), json!(7), json!("7"), json!("null"), json!("a")];
        produce(&topic, &values.map(|any| json!({"note": "", "any": any})));
        produce(&topic, &[own]);
        assert_eq!(reloaded(&topic), topic.decoded(), "{schema}");
    }
}

#[test]
fn an_export_is_refused_with_the_wrong_schema_flags() {
    let topic = Topic::new(&[]);
    topic.register("value", "avro", TRIP);
    topic.register("key", "avro", "\"string\"");
    produce(&topic, &[json!({"id": 1, "city": "Busan"})]);
    let refuses = |load: String, reason: &str| {
        let output = topic.run(&format!("produce @ {load}"), "");
        assert_eq!(output.status.code(), Some(4), "{load}: {}", stderr(&output));
        assert!(stderr(&output).contains(reason), "{load}: {}", stderr(&output));
    };
    let parquet = cfg!(feature = "parquet").then_some("parquet");
    for format in ["csv", "jsonl"].into_iter().chain(parquet) {
        topic.ok(&format!("consume @ --from-beginning --to %/raw.{format}"), "");
        refuses(format!("%/raw.{format} --schema @-value"), "the value is already encoded");
        if format != "jsonl" {
            topic.ok(&format!("consume @ --from-beginning --decode --to %/out.{format}"), "");
            refuses(format!("%/out.{format}"), "add --schema");
            refuses(format!("%/out.{format} --key-schema @-key"), "add --schema");
        }
    }
    assert_eq!(topic.decoded().len(), 1);
}
