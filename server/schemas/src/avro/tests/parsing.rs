//! Which schemas are valid, when two are the same, and that hostile ones stay within bounds.

use serde_json::{Value, json};

use super::{
    array, assert_refused, chain, decimal, encode, enumeration, fixed, holding, logical, map,
    parse, record, with,
};
use crate::avro::{Avro, InlineAvro};
use crate::format::{Format, Import, InvalidSchema, Policy};
use crate::limits::SCHEMA_DEPTH_MAX;

fn try_parse(schema: &Value, imports: &[&Value]) -> Result<Avro, InvalidSchema> {
    let texts: Vec<String> = imports.iter().map(ToString::to_string).collect();
    let imports: Vec<_> = texts.iter().map(|text| Import { name: "import", text }).collect();
    let parsed = Avro::parse(&schema.to_string(), &imports)?;
    parsed.check_new().map(|()| parsed)
}

fn defaulted(schema: Value, default: Value) -> Value {
    record("R", json!([{"name": "f", "type": schema, "default": default}]))
}

#[test]
fn invalid_schemas_are_refused_with_the_place_and_the_reason() {
    let twice = json!([{"name": "a", "type": "int"}, {"name": "a", "type": "int"}]);
    for (schema, expected) in [
        (json!(7), "must be a name"),
        (json!({}), "\"type\" is missing"),
        (json!({"type": ["int"]}), "\"type\" must be a string"),
        (json!({"type": "array"}), "\"items\" is missing"),
        (json!({"type": "record", "name": "R"}), "R: \"fields\" is missing"),
        (holding(json!("integer")), "R.f: unknown type \"integer\""),
        (record("1R", json!([])), "1R"),
        (record("a b.R", json!([])), "invalid namespace"),
        (record("int", json!([])), "primitive"),
        (record(&"n".repeat(5_000), json!([])), "more than 1000 bytes"),
        (record("R", twice), "Duplicate field name"),
        (record("R", json!([{"name": "a-b", "type": "int"}])), "a-b"),
        (record("R", json!([{"name": "a", "type": "int", "order": "up"}])), "\"order\""),
        (holding(record("R", json!([]))), "R is defined twice"),
        (json!(["int", logical("int", "date")]), "duplicate"),
        (json!([array(json!("int")), array(json!("long"))]), "duplicate"),
        (json!([fixed("F", 1), "F"]), "F twice"),
        (json!([["int"]]), "may not directly contain a union"),
        (enumeration("E", &["A", "A"]), "Duplicate enum symbol"),
        (enumeration("E", &["a b"]), "a b"),
        (with(enumeration("E", &["A"]), "default", json!("B")), "default"),
        (with(fixed("F", 1), "size", json!(-1)), "\"size\""),
        (with(fixed("F", 1), "aliases", json!("G")), "\"aliases\""),
    ] {
        assert_refused(try_parse(&schema, &[]), expected);
    }
    assert_refused(Avro::parse("{", &[]), "not valid JSON");
}

#[test]
fn an_invalid_default_fails_in_a_new_schema_and_when_it_is_needed() {
    let inner = record("I", json!([{"name": "a", "type": "int"}]));
    for (schema, default) in [
        (json!("int"), json!("1")),
        (json!("int"), json!(1.0)),
        (json!("int"), json!(1_u64 << 31)),
        (json!("string"), json!(null)),
        (json!("bytes"), json!("\u{100}")),
        (json!(["null", "int"]), json!("null")),
        (json!(["null", "int"]), json!({"int": 1})),
        (json!([]), json!(null)),
        (json!("R"), json!({})),
        (logical("int", "date"), json!("2026-12-26")),
        (fixed("F", 2), json!(1)),
        (enumeration("E", &["A"]), json!(null)),
        (array(json!("int")), json!([1, true])),
        (inner, json!({})),
    ] {
        let schema = defaulted(schema, default);
        assert_refused(try_parse(&schema, &[]), "R.f: invalid default");
        assert_refused(encode(&parse(&schema), &json!({})), "its default is unusable");
        try_parse(&json!("R"), &[&schema]).unwrap();
    }
}

#[test]
fn defaults_are_written_in_the_notation_of_the_schema() {
    let inner = record("I", json!([{"name": "a", "type": "int", "default": 4}]));
    for (schema, default, expected) in [
        (json!("bytes"), json!("\u{ff}"), json!("/w==")),
        (json!("double"), json!("NaN"), json!("NaN")),
        (json!("float"), json!(1), json!(1.0)),
        (json!(["null", "string"]), json!("a"), json!("a")),
        (json!(["double", "int"]), json!(1), json!(1.0)),
        (logical("int", "date"), json!(1), json!("1970-01-02")),
        (logical("string", "uuid"), json!(""), json!("")),
        (decimal(4, 2), json!("\u{ff}"), json!("-0.01")),
        (array(json!("R")), json!([{"f": []}]), json!([{"f": []}])),
        (inner, json!({"other": 1}), json!({"a": 4})),
    ] {
        let schema = parse(&defaulted(schema, default));
        let payload = encode(&schema, &json!({})).unwrap();
        assert_eq!(schema.decode(&payload).unwrap(), json!({"f": expected}));
    }
}

#[test]
fn unknown_attributes_and_invalid_logical_types_are_ignored() {
    for schema in [
        logical("bytes", "unheard-of"),
        logical("bytes", "date"),
        logical("bytes", "decimal"),
        decimal(2, 3),
        decimal(0, 0),
        json!({"type": "bytes", "logicalType": 7, "doc": 1, "connect.name": {"a": []}}),
    ] {
        assert_eq!(parse(&schema).decode(&[2, 1]).unwrap(), "AQ==", "{schema}");
    }
    let too_small = with(with(decimal(3, 0), "type", json!("fixed")), "name", json!("F"));
    assert_eq!(parse(&with(too_small, "size", json!(1))).decode(&[1]).unwrap(), "AQ==");
    let connector = json!({"type": "error", "name": "E", "namespace": "db-1.2x", "fields": []});
    assert_eq!(parse(&connector).record_name(&[]).unwrap(), "db-1.2x.E");
}

#[test]
fn imports_define_names_transitively() {
    let code = enumeration("com.a.Code", &["X", "Y"]);
    let b = record("com.a.B", json!([{"name": "code", "type": "Code"}]));
    let bare = try_parse(&json!("com.a.B"), &[&code, &b]).unwrap();
    assert_eq!(bare.decode(&[2]).unwrap(), json!({"code": "Y"}));
    assert_eq!(bare.record_name(&[]).unwrap(), "com.a.B");

    let union =
        try_parse(&json!(["com.a.Code", {"type": "com.a.B"}]), &[&code, &b, &code]).unwrap();
    assert_eq!(union.record_name(&[2, 0]).unwrap(), "com.a.B");
    assert_eq!(union.columns(&[2, 0]).unwrap().len(), 1);
    assert_eq!(union.record_name(&[4]), None);

    let global = record("com.a.C", json!([{"name": "f", "type": "F"}]));
    assert!(try_parse(&global, &[&fixed("F", 1)]).unwrap().validate(&[9]).is_ok());
    assert_refused(try_parse(&json!("com.a.B"), &[&b]), "in the reference import: com.a.B.code");
    assert_refused(try_parse(&enumeration("com.a.Code", &["Z"]), &[&code]), "defined twice");
}

#[test]
fn the_text_loses_only_whitespace() {
    let text = "{ \"z\" : 1.50,\n\t\"type\": \"int\", \"doc\": \"a \\\" b \\\\\" , \"n\": 1e3 }";
    let compact = r#"{"z":1.50,"type":"int","doc":"a \" b \\","n":1e3}"#;
    assert_eq!(Avro::parse(text, &[]).unwrap().text(), compact);
}

#[test]
fn the_identity_ignores_spelling_but_not_defaults_or_docs() {
    let identity = |schema: &Value| parse(schema).identity();
    assert_eq!(identity(&json!("string")), identity(&json!({"type": "string"})));
    let long = json!({"name": "a.R", "type": "record", "aliases": ["a.Q"], "fields": [
        {"type": [{"type": "null"}, "a.R", map(json!({"type": "int"}))], "name": "f"},
        {"name": "g", "type": with(fixed("F", 1), "namespace", json!("a"))}]});
    let short = json!({"type": "record", "name": "R", "namespace": "a", "aliases": ["Q"], "fields": [
        {"name": "f", "type": ["null", "R", map(json!("int"))]},
        {"name": "g", "type": fixed("F", 1)}]});
    assert_eq!(identity(&long), identity(&short));

    let distinct = [
        holding(json!("int")),
        holding(logical("int", "date")),
        with(holding(json!("int")), "doc", json!("a")),
        with(holding(json!("int")), "namespace", json!("a")),
        defaulted(json!("int"), json!(1)),
        defaulted(json!("int"), json!(2)),
        defaulted(map(json!("string")), json!({"type": "int"})),
        defaulted(map(json!("string")), json!({})),
    ];
    let identities: std::collections::HashSet<_> = distinct.iter().map(identity).collect();
    assert_eq!(identities.len(), distinct.len());
}

#[test]
fn nesting_is_accepted_up_to_the_limit() {
    let nest = |depth| (0..depth).fold(json!("int"), |inner, _| array(inner));
    let deepest = parse(&nest(SCHEMA_DEPTH_MAX));
    assert_eq!(deepest.incompatibilities(&deepest, Policy::Strict), []);
    assert!(deepest.identity().ends_with(b"\"array\"}"));
    assert_refused(try_parse(&nest(SCHEMA_DEPTH_MAX + 1), &[]), "nested deeper");
    assert_refused(Avro::parse(&"[".repeat(100_000), &[]), "nested deeper");
}

#[test]
fn defaults_that_expand_exponentially_are_refused() {
    let schema = chain(
        record("T0", json!([])),
        60,
        |inner| json!([{"name": "a", "type": inner, "default": {}}, {"name": "b", "type": inner, "default": {}}]),
    );
    assert_refused(try_parse(&schema, &[]), "too large or too complex");
}

#[test]
fn defaults_cannot_inflate_a_payload_without_bound() {
    let schema = parse(&array(defaulted(json!("string"), json!("x".repeat(1 << 19)))));
    assert!(encode(&schema, &json!(vec![json!({}); 60])).is_ok());
    assert_refused(encode(&schema, &json!(vec![json!({}); 70])), "exceeds 32 MiB");
}

#[test]
fn a_namespace_cannot_be_multiplied_without_bound() {
    let schema = fixed(&format!("{}.F", "n".repeat(990)), 1);
    let aliased = with(schema, "aliases", vec!["a"; 20_000].into());
    assert_refused(try_parse(&aliased, &[]), "the full names of the types");
}

#[test]
fn a_record_as_large_as_the_size_limit_allows_is_usable() {
    let field =
        |n| json!({"name": format!("column_{n}"), "type": ["null", "string"], "default": null});
    let schema = parse(&record("Wide", (0..15_000).map(field).collect()));
    assert_eq!(schema.incompatibilities(&schema, Policy::Strict), []);
    assert_eq!(encode(&schema, &json!({})), Ok(vec![0; 15_000]));
}

#[test]
fn any_string_may_be_the_default_of_an_enum_or_a_fixed() {
    let symbols = enumeration("E", &["A"]);
    for schema in [fixed("F", 2), json!([fixed("F", 2), "null"]), json!([symbols, "null"]), symbols]
    {
        let schema = try_parse(&defaulted(schema, json!("")), &[]).unwrap();
        assert_refused(encode(&schema, &json!({})), "its default is unusable");
    }
}

#[test]
fn comments_are_dropped_outside_strings() {
    let text = "/*/ é \" */{\"type\": // \"x\r\n\"int\", \"doc\": \"\\\" // /* */\"} // end";
    assert_eq!(Avro::parse(text, &[]).unwrap().text(), r#"{"type":"int","doc":"\" // /* */"}"#);
    assert_refused(Avro::parse("/*\n*/ \"int\" /* open", &[]), "line 2");
}

#[test]
fn the_inline_form_defines_each_type_at_its_first_use() {
    let fields = |types: Value| -> Value {
        let types = types.as_array().unwrap().iter().enumerate();
        types.map(|(at, it)| json!({"name": format!("f{at}"), "type": it})).collect()
    };
    let outer = record("b.Outer", fields(json!([fixed("Inner", 1), ["null", "Outer"]])));
    let texts = [fixed("Global", 2), outer].map(|it| it.to_string());
    let imports = texts.each_ref().map(|text| Import { name: "import", text });
    let short = record(
        "a.R",
        fields(json!([map(json!("b.Inner")), {"type": "b.Outer"}, "Global", "Global"])),
    );
    let outer = record("b.Outer", fields(json!(["Inner", ["null", "Outer"]])));
    let global = with(fixed("Global", 2), "namespace", json!(""));
    let whole = record("a.R", fields(json!([map(fixed("b.Inner", 1)), outer, global, "Global"])));
    let inline = InlineAvro::new(&short.to_string(), &imports).unwrap();
    assert_eq!(Avro::parse(&inline.text(), &[]).unwrap().identity(), parse(&whole).identity());
    assert_eq!(inline.identity(), InlineAvro::new(&whole.to_string(), &[]).unwrap().identity());

    let text = &chain(fixed("T0", 1), 2_000, |inner| fields(json!([inner]))).to_string();
    assert_refused(InlineAvro::new("\"T2000\"", &[Import { name: "T", text }]), "nested deeper");
}
