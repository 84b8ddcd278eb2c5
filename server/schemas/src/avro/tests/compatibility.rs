//! The rules of schema resolution, case by case.

use serde_json::{Value, json};

use super::{
    array, chain, decimal, enumeration, fixed, holding, logical, map, parse, record, with,
};
use crate::format::{Format, Policy};
use crate::limits::INCOMPATIBILITIES_MAX;

/// Each finding as `RULE path`.
fn findings(reader: &Value, writer: &Value) -> Vec<String> {
    let found = parse(reader).incompatibilities(&parse(writer), Policy::Strict);
    found.iter().map(|each| format!("{} {}", each.rule, each.path)).collect()
}

fn empty(name: &str) -> Value {
    record(name, json!([]))
}

#[test]
fn primitives_resolve_only_by_the_specified_promotions() {
    let types = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
    let mut promotions = Vec::new();
    for writer in types {
        for reader in types {
            match findings(&json!(reader), &json!(writer)).as_slice() {
                [] if reader == writer => {}
                [] => promotions.push(format!("{writer}>{reader}")),
                found => assert!(reader != writer && found == ["TYPE_MISMATCH $"]),
            }
        }
    }
    assert_eq!(
        promotions.join(" "),
        "int>long int>float int>double long>float long>double float>double bytes>string string>bytes"
    );
}

#[test]
fn compatible_changes_pass() {
    let int = || json!("int");
    let aliased = |schema, alias| with(schema, "aliases", json!([alias]));
    for (reader, writer) in [
        (record("R", json!([{"name": "f", "type": "int", "default": 0}])), empty("R")),
        (empty("R"), holding(int())),
        (record("R", json!([{"name": "g", "type": "long", "aliases": ["f"]}])), holding(int())),
        (empty("a.R"), empty("b.R")),
        (aliased(empty("a.New"), "Old"), empty("a.Old")),
        (aliased(fixed("a.New", 1), "b.Old"), fixed("b.Old", 1)),
        (json!(["null", aliased(enumeration("New", &["A"]), "Old")]), enumeration("Old", &["A"])),
        (enumeration("E", &["C", "B", "A"]), enumeration("E", &["A", "B"])),
        (with(enumeration("E", &["A"]), "default", json!("A")), enumeration("E", &["A", "B"])),
        (json!(["null", "long"]), int()),
        (json!("double"), json!(["int", "float"])),
        (json!(["string", "null", "int"]), json!(["null", "bytes"])),
        (json!([with(holding(int()), "namespace", json!("a")), empty("b.R")]), empty("b.R")),
        (map(array(json!("long"))), map(array(int()))),
        (holding(json!(["null", "R", "int"])), holding(json!(["null", "R"]))),
        (logical("long", "timestamp-millis"), json!("long")),
        (decimal(6, 2), decimal(5, 2)),
    ] {
        assert_eq!(findings(&reader, &writer), [""; 0], "{reader} reads {writer}");
    }
}

#[test]
fn incompatible_changes_name_the_rule_and_the_field() {
    let int = || json!("int");
    let legs = |fields| holding(json!(["null", array(record("Leg", fields))]));
    let old_alias = record("R", json!([{"name": "g", "type": "int", "aliases": ["f"]}]));
    for (reader, writer, expected) in [
        (holding(json!(["null", "int"])), empty("R"), "READER_FIELD_MISSING_DEFAULT_VALUE R.f"),
        (holding(int()), old_alias, "READER_FIELD_MISSING_DEFAULT_VALUE R.f"),
        (
            legs(json!([{"name": "to", "type": "int"}])),
            legs(json!([])),
            "READER_FIELD_MISSING_DEFAULT_VALUE R.f.to",
        ),
        (holding(int()), holding(json!(["null", "int"])), "TYPE_MISMATCH R.f"),
        (holding(map(int())), holding(map(json!("long"))), "TYPE_MISMATCH R.f"),
        (array(int()), map(int()), "TYPE_MISMATCH $"),
        (json!("string"), enumeration("E", &["A"]), "TYPE_MISMATCH $"),
        (decimal(6, 3), decimal(5, 2), "TYPE_MISMATCH $"),
        (decimal(4, 2), decimal(5, 2), "TYPE_MISMATCH $"),
        (enumeration("E", &["A"]), enumeration("E", &["A", "B"]), "MISSING_ENUM_SYMBOLS E"),
        (json!(["null", "int"]), json!(["null", "int", "string"]), "MISSING_UNION_BRANCH $"),
        (json!(["null", empty("A")]), empty("B"), "MISSING_UNION_BRANCH $"),
        (empty("A"), with(empty("B"), "aliases", json!(["A"])), "NAME_MISMATCH A"),
        (with(empty("a.A"), "aliases", json!(["B"])), empty("b.B"), "NAME_MISMATCH A"),
        (
            holding(json!(["null", fixed("F", 1)])),
            holding(fixed("F", 2)),
            "FIXED_SIZE_MISMATCH R.f",
        ),
    ] {
        assert_eq!(findings(&reader, &writer), [expected], "{reader} reads {writer}");
    }
}

#[test]
fn the_number_of_findings_is_limited() {
    let fields = (0..100).map(|n| json!({"name": format!("f{n}"), "type": "int"})).collect();
    assert_eq!(findings(&record("R", fields), &empty("R")).len(), INCOMPATIBILITIES_MAX);
}

#[test]
fn a_long_chain_of_shared_types_is_compared_once_and_without_recursion() {
    let count = 3_000;
    let schema = |size| {
        let types = chain(
            fixed("T0", size),
            count,
            |inner| json!([{"name": "a", "type": inner}, {"name": "b", "type": inner}]),
        );
        // The fields differ in name, so only the chain leads to its first type.
        let definitions = json!({"name": format!("d{size}"), "type": array(types), "default": []});
        parse(&record("R", json!([definitions, {"name": "f", "type": format!("T{count}")}])))
    };
    let (reader, writer) = (schema(1), schema(2));
    assert_eq!(reader.incompatibilities(&reader, Policy::Strict), []);
    let found = reader.incompatibilities(&writer, Policy::Strict);
    assert_eq!(found[0].rule, "FIXED_SIZE_MISMATCH");
    assert_eq!(found[0].path, format!("R.(...){}", ".a".repeat(20)));
}
