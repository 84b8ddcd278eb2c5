//! Large and hostile schemas and payloads end within a test thread's 2 MiB of stack.

use serde_json::{Value, json};

use super::{DRAFT_2020, accepts, parse, refusal, verdict};
use crate::format::{Format, Policy};
use crate::json::compat;
use crate::limits::PAYLOAD_DEPTH_MAX;

/// `count` definitions, each made by `link` from a reference to the next, and then `last`.
fn chain(count: usize, last: Value, link: impl Fn(Value) -> Value) -> Value {
    let reference = |index: usize| json!({ "$ref": format!("#/$defs/{index}") });
    let links = (0..count).map(|index| (index.to_string(), link(reference(index + 1))));
    let definitions: Value = links.chain([(count.to_string(), last)]).collect();
    json!({"$schema": DRAFT_2020, "$ref": "#/$defs/0", "$defs": definitions})
}

fn nest(depth: usize, leaf: Value, wrap: impl Fn(Value) -> Value) -> Value {
    (0..depth).fold(leaf, |inner, _| wrap(inner))
}

#[test]
fn payloads_are_nested_up_to_the_limit() {
    let schema =
        parse(&json!({"anyOf": [{"type": "null"}, {"type": "array", "items": {"$ref": "#"}}]}));
    let arrays = |depth, leaf| nest(depth, leaf, |inner| json!([inner]));
    assert!(accepts(&schema, &arrays(PAYLOAD_DEPTH_MAX, Value::Null)));
    let error = schema.validate(arrays(PAYLOAD_DEPTH_MAX, json!(1)).to_string().as_bytes());
    assert_eq!(error.unwrap_err().path, format!("${}", "[0]".repeat(PAYLOAD_DEPTH_MAX)));
    let error = schema.validate(&[b'['; 100_000]).unwrap_err();
    assert!(error.reason.contains("nested deeper than 100"), "{error}");
}

#[test]
fn the_deepest_evaluation_fits_the_stack() {
    let links: [fn(Value) -> Value; 4] = [
        |next| json!({"oneOf": [next, {"type": "null"}]}),
        |next| json!({"if": next, "else": false}),
        |next| json!({"$ref": next["$ref"], "minProperties": 0}),
        |next| json!({"dependentSchemas": {"a": next}}),
    ];
    for link in links {
        let last = json!({"type": "object", "properties": {"a": {"$ref": "#"}}});
        let mut schema = chain(20, last, link);
        schema["unevaluatedProperties"] = false.into();
        let schema = parse(&schema);
        assert!((16..30).contains(&schema.depth_max), "{}", schema.depth_max);
        let objects = |leaf| nest(schema.depth_max - 1, leaf, |inner| json!({ "a": inner }));
        assert!(accepts(&schema, &objects(json!({}))));
        assert!(!accepts(&schema, &objects(json!({"b": 1}))));
    }
}

#[test]
fn long_chains_in_place_and_exponential_expansion_are_refused() {
    let reason = refusal(&chain(600, json!({}), |next| json!({"not": next})));
    assert!(reason.contains("chained more than"), "{reason}");
    let reason =
        refusal(&chain(60, json!({"type": "null"}), |next| json!({"anyOf": [next, next]})));
    assert!(reason.contains("subschemas to one value"), "{reason}");
    let aliases = parse(&chain(2_000, json!({"type": "null"}), |next| next));
    assert!(accepts(&aliases, &Value::Null) && !accepts(&aliases, &json!(1)));
}

#[test]
fn recursive_alternatives_do_not_multiply_with_the_payloads_depth() {
    let branch =
        |name: &str| json!({"properties": {"a": {"$ref": "#"}}, "maxProperties": 1, "title": name});
    for (keyword, is_closed) in [("anyOf", false), ("allOf", false), ("anyOf", true)] {
        let mut schema =
            json!({"$schema": DRAFT_2020, "type": "object", keyword: [branch("x"), branch("y")]});
        if is_closed {
            schema["unevaluatedProperties"] = false.into();
        }
        let schema = parse(&schema);
        let objects = |leaf| nest(60, leaf, |inner| json!({ "a": inner }));
        assert!(accepts(&schema, &objects(json!({}))));
        assert!(!accepts(&schema, &objects(json!(1))));
    }
}

#[test]
fn shared_definitions_do_not_multiply_with_the_payloads_depth() {
    let links: [fn(Value) -> Value; 5] = [
        |next| json!({"if": {"properties": {"a": next}}, "else": false, "unevaluatedProperties": false}),
        |next| json!({"oneOf": [{"required": ["b"], "type": "object"}, true], "unevaluatedProperties": next}),
        |next| json!({"allOf": [{"properties": {"a": next}}, {"additionalProperties": next}]}),
        |next| json!({"properties": {"a": next}, "patternProperties": {"^a": next}}),
        |next| json!({"anyOf": [{"properties": {"a": next}}], "unevaluatedProperties": false}),
    ];
    for link in links {
        let mut recursive = link(json!({"$ref": "#"}));
        recursive["$schema"] = DRAFT_2020.into();
        recursive["type"] = json!(["object", "null"]);
        for schema in [parse(&chain(60, json!({"type": "null"}), link)), parse(&recursive)] {
            let objects = |leaf| nest(60, leaf, |inner| json!({ "a": inner }));
            assert!(accepts(&schema, &objects(Value::Null)));
            assert!(!accepts(&schema, &objects(json!(1))));
        }
    }
}

#[test]
fn hundreds_of_linked_definitions_are_parsed_and_compared() {
    let linked = |kind: &str| {
        let last = json!({"properties": {"first": {"$ref": "#"}, "leaf": {"type": kind}}});
        let link = |next| json!({"type": "object", "properties": {"a": {"anyOf": [{"type": "null"}, next]}}});
        parse(&chain(600, last, link))
    };
    let (narrow, wide) = (linked("integer"), linked("number"));
    assert_eq!(verdict(&wide, &narrow, Policy::Strict), "");
    let found = verdict(&narrow, &wide, Policy::Strict);
    assert!(found.starts_with("TYPE_NARROWED $.a.a") && found.len() < 600, "{found}");
    assert_eq!(wide.validate(br#"{"a":{"a":1}}"#).unwrap_err().path, "$.a.a");
}

#[test]
fn dropping_a_long_chain_of_definitions_takes_little_stack() {
    let mut text = chain(600, json!({}), |next| json!({"type": "array", "items": next}));
    let reference = |index| json!({ "$ref": format!("#/$defs/{index}") });
    text["anyOf"] = (0..600).rev().step_by(2).map(reference).collect();
    let schema = parse(&text);
    assert!(!accepts(&schema, &json!([1])));
    let small = std::thread::Builder::new().stack_size(64 << 10);
    small.spawn(move || drop(schema)).unwrap().join().unwrap();
}

#[test]
fn unevaluated_properties_see_through_a_bounded_chain() {
    let closed = |count: usize| {
        let last = json!({"properties": {"a": true}});
        let mut text = chain(count, last, |next| json!({"anyOf": [next, false, false, false]}));
        text["unevaluatedProperties"] = false.into();
        text
    };
    let schema = parse(&closed(31));
    assert!(accepts(&schema, &json!({"a": 1})) && !accepts(&schema, &json!({"b": 1})));
    assert!(refusal(&closed(480)).contains("beside unevaluatedProperties"));
    let mut copies = closed(31);
    copies["prefixItems"] =
        vec![json!({"$ref": "#/$defs/0", "unevaluatedProperties": false}); 300].into();
    assert!(refusal(&copies).contains("subschemas in total"));
}

#[test]
fn a_schema_may_be_nested_as_deep_as_its_text() {
    let schema = parse(&nest(119, json!({"type": "null"}), |inner| json!({ "items": inner })));
    assert!(accepts(&schema, &json!([[1]])));
    assert!(refusal(&nest(120, json!({}), |inner| json!({ "items": inner }))).contains("nested"));
}

#[test]
fn hundreds_of_alternatives_are_compared() {
    let events = |kind: &str| {
        let event = |tag| json!({"type": "object", "required": ["tag"], "properties": {"tag": {"const": tag}, "n": {"type": kind}}});
        parse(&json!({"oneOf": (0..200).map(event).collect::<Value>()}))
    };
    assert_eq!(verdict(&events("number"), &events("integer"), Policy::Strict), "");
}

#[test]
fn a_comparison_of_exponentially_many_combinations_gives_up() {
    let choice = |index: usize| json!({"anyOf": [{"minimum": index}, {"maximum": index}]});
    let writer = parse(&json!({"allOf": (0..40).map(choice).collect::<Value>()}));
    let reader = parse(&json!({"anyOf": [{"minLength": 0}, {"minItems": 0}]}));
    let found = compat::incompatibilities(&reader, &writer, Policy::Strict, 100_000);
    assert_eq!(found[0].rule, "SCHEMA_TOO_COMPLEX");
}

#[test]
fn patterns_have_a_size_limit() {
    assert!(refusal(&json!({"pattern": "((a{1000}){1000}){1000}"})).contains("too large"));
    assert!(accepts(&parse(&json!({"pattern": "^\\p{L}{1,40}$"})), &json!("장부")));
}
