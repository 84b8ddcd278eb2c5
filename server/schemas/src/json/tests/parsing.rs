//! Drafts, references and invalid schemas.

use serde_json::{Value, json};

use super::{DRAFT_2020, accepts, parse, parse_with, refusal};
use crate::format::Format;
use crate::json::Json;

#[test]
fn identity_ignores_whitespace_and_key_order_but_not_annotations() {
    let identity = |text: &str| Json::parse(text, &[]).unwrap().identity();
    let schema = Json::parse(r#"{ "type": "object", "title": "Order" }"#, &[]).unwrap();
    assert_eq!(schema.text(), r#"{"type":"object","title":"Order"}"#);
    assert_eq!(schema.record_name(b"").as_deref(), Some("Order"));
    assert_eq!(schema.identity(), identity(r#"{"title":"Order","type":"object"}"#));
    assert_ne!(schema.identity(), identity(r#"{"type":"object"}"#));
}

#[test]
fn the_declared_draft_decides_what_keywords_mean() {
    let draft = |name: &str| format!("https://json-schema.org/{name}/schema#");
    let beside =
        |uri: Value| json!({"$schema": uri, "$ref": "#/$defs/a", "$defs": {"a": {}}, "maximum": 0});
    let cases = [
        (json!({"$schema": draft("draft-04"), "minimum": 1, "exclusiveMinimum": true}), false),
        (json!({"$schema": draft("draft-04"), "minimum": 1, "exclusiveMinimum": false}), true),
        (json!({"$schema": draft("draft-04"), "const": 2}), true),
        (json!({"$schema": draft("draft-06"), "if": true, "then": false}), true),
        (json!({"if": true, "then": false}), false),
        (beside("http://example.com/unknown".into()), true),
        (beside("http://json-schema.org/draft/2019-09/schema".into()), false),
        (beside(DRAFT_2020.into()), false),
    ];
    for (schema, expected) in cases {
        assert_eq!(accepts(&parse(&schema), &json!(1)), expected, "{schema}");
    }
}

#[test]
fn references_resolve_to_imports_by_name_or_by_uri() {
    let import = json!({"$id": "https://other.example/own", "type": "integer", "definitions": {
        "a b": {"$ref": "#"}, "anchored": {"$id": "#here", "type": "integer"}}});
    let cases = [
        (None, "customer.json", "customer.json"),
        (None, "customer.json", "./customer.json#"),
        (None, "my types/customer.json", "my types/customer.json#/definitions/a%20b"),
        (None, "https://x.example/c.json", "https://x.example/c.json#here"),
        (None, "com.example.Customer", "https://other.example/own"),
        (Some("https://x.example/v1/order.json"), "customer.json", "customer.json"),
        (Some("https://x.example/v1/order.json"), "https://x.example/c.json", "../c.json"),
        (Some("https://x.example/v1/order.json"), "c.json", "https://x.example/v1/c.json"),
        (Some("urn:example:order"), "customer.json", "customer.json"),
    ];
    for (id, name, reference) in cases {
        let mut schema = json!({"items": { "$ref": reference }});
        if let Some(id) = id {
            schema["$id"] = id.into();
        }
        let schema = parse_with(&schema, &[(name, import.clone())]).expect(reference);
        assert!(accepts(&schema, &json!([1])) && !accepts(&schema, &json!(["1"])), "{reference}");
    }
}

#[test]
fn an_import_keeps_its_own_draft_and_its_own_references() {
    let pair = json!({"$schema": DRAFT_2020, "prefixItems": [{"$ref": "leaf.json"}]});
    let imports = [("leaf.json", json!({"type": "null"})), ("pair.json", pair)];
    let schema = parse_with(&json!({"$ref": "pair.json"}), &imports).unwrap();
    assert!(accepts(&schema, &json!([null, 1])));
    assert!(!accepts(&schema, &json!([1])));
}

#[test]
fn a_dynamic_reference_reaches_the_anchor_of_the_root() {
    let tree =
        json!({"$schema": DRAFT_2020, "$dynamicAnchor": "n", "items": {"$dynamicRef": "#n"}});
    let short =
        json!({"$schema": DRAFT_2020, "$dynamicAnchor": "n", "$ref": "tree", "maxItems": 1});
    let schema = parse_with(&short, &[("tree", tree)]).unwrap();
    assert!(accepts(&schema, &json!([[1]])));
    assert!(!accepts(&schema, &json!([[1, 2]])));
}

#[test]
fn a_reference_to_an_existing_file_is_unresolved() {
    let path = std::env::temp_dir().join(format!("jangbu-schema-{}.json", std::process::id()));
    std::fs::write(&path, "{}").unwrap();
    let result = parse_with(&json!({ "$ref": format!("file://{}", path.display()) }), &[]);
    std::fs::remove_file(&path).unwrap();
    assert!(result.unwrap_err().0.contains("unresolved reference"));
}

#[test]
fn an_invalid_schema_is_refused_with_the_reason() {
    let cases = [
        (json!("string"), "must be an object or a boolean"),
        (
            json!({"properties": {"a": {"type": "text"}}}),
            "at #/properties/a: invalid keyword \"type\"",
        ),
        (json!({"definitions": {"unused": {"minLength": -1}}}), "minLength"),
        (json!({"required": "a"}), "required"),
        (json!({"anyOf": []}), "anyOf"),
        (json!({"multipleOf": 0}), "multipleOf"),
        (json!({"patternProperties": {"a": 1}}), "must be an object or a boolean"),
        (json!({"$ref": 1}), "$ref"),
        (json!({"$ref": "#/definitions/a"}), "unresolved reference"),
        (json!({"$ref": "customer.json"}), "unresolved reference \"customer.json\""),
        (json!({"$ref": "#"}), "cycle"),
        (json!({"anyOf": [{"type": "null"}, {"not": {"$ref": "#"}}]}), "cycle"),
        (json!({"pattern": "("}), "invalid"),
        (json!({"pattern": "a(?!b"}), "invalid"),
        (json!({"pattern": "(?=a)[z-a]"}), "invalid"),
        (json!({"patternProperties": {"(a)\\2": {}}}), "invalid"),
    ];
    for (schema, expected) in cases {
        let reason = refusal(&schema);
        assert!(reason.contains(expected), "{schema}: {reason}");
    }
}
