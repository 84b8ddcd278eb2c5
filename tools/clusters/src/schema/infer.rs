//! Infers a schema's type from its file's extension or its content.

use std::path::Path;

use jangbu_client::schema::SchemaType;
use serde_json::{Map, Value};

/// Keywords that Avro does not have.
const JSON_KEYWORDS: &str = "$schema $id $ref $defs definitions properties required additionalProperties \
    patternProperties oneOf anyOf allOf not if enum const format pattern minLength maxLength minimum maximum minItems \
    maxItems uniqueItems prefixItems title description";
/// The first word of a Protobuf file.
const PROTOBUF_KEYWORDS: [&str; 8] =
    ["syntax", "edition", "package", "import", "option", "message", "enum", "service"];

/// What a text looks like.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Inferred {
    Type(SchemaType),
    /// Valid in both languages, like `{"type": "string"}`.
    AvroOrJson,
    /// Meant as JSON, with this syntax error.
    BadJson(String),
    Unknown,
}

pub(crate) fn infer(file: Option<&Path>, text: &str) -> Inferred {
    let extension = file.and_then(Path::extension).map(|it| it.to_string_lossy().to_lowercase());
    let start = after_comments(text);
    let first_word = start.split(|letter: char| !letter.is_ascii_alphabetic()).next();
    match extension.as_deref() {
        Some("avsc" | "avro") => Inferred::Type(SchemaType::Avro),
        Some("proto") => Inferred::Type(SchemaType::Protobuf),
        Some("xsd") => Inferred::Type(SchemaType::Xml),
        _ if start.starts_with('<') => Inferred::Type(SchemaType::Xml),
        _ if first_word.is_some_and(|word| PROTOBUF_KEYWORDS.contains(&word)) => {
            Inferred::Type(SchemaType::Protobuf)
        }
        _ => match serde_json::from_str(&jangbu_schemas::without_comments(text)) {
            Ok(value) => of_json(&value),
            Err(error) if start.starts_with(['{', '[', '"']) => {
                Inferred::BadJson(error.to_string())
            }
            Err(_) => Inferred::Unknown,
        },
    }
}

fn after_comments(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let end = match text.get(..2) {
            Some("//") => "\n",
            Some("/*") => "*/",
            _ => return text,
        };
        text = text[2..].split_once(end).map_or("", |(_, rest)| rest);
    }
}

fn of_json(value: &Value) -> Inferred {
    match value {
        Value::String(_) | Value::Array(_) => Inferred::Type(SchemaType::Avro),
        Value::Bool(_) => Inferred::Type(SchemaType::Json),
        Value::Object(object) => of_object(object),
        Value::Null | Value::Number(_) => Inferred::Unknown,
    }
}

fn of_object(object: &Map<String, Value>) -> Inferred {
    let has = |keywords: &str| keywords.split(' ').any(|keyword| object.contains_key(keyword));
    match object.get("type").map(Value::as_str) {
        Some(Some(
            "record" | "error" | "enum" | "fixed" | "map" | "int" | "long" | "float" | "double"
            | "bytes",
        )) => Inferred::Type(SchemaType::Avro),
        Some(Some("object" | "integer" | "number") | None) => Inferred::Type(SchemaType::Json),
        _ if object.is_empty() || has(JSON_KEYWORDS) => Inferred::Type(SchemaType::Json),
        Some(_) if has("logicalType avro.java.string") => Inferred::Type(SchemaType::Avro),
        Some(Some("array")) => match object.get("items") {
            // An Avro union, or a tuple in JSON Schema.
            Some(Value::Array(items)) => {
                let clear = items.iter().map(of_json).find(|it| *it != Inferred::AvroOrJson);
                clear.unwrap_or(Inferred::AvroOrJson)
            }
            Some(items) => of_json(items),
            None => Inferred::Type(SchemaType::Json),
        },
        Some(Some("string" | "boolean" | "null")) => Inferred::AvroOrJson,
        _ => Inferred::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use jangbu_client::schema::SchemaType::{Avro, Json, Protobuf, Xml};

    use super::Inferred::{AvroOrJson, BadJson, Type, Unknown};
    use super::*;

    #[test]
    fn the_content_decides_unless_the_extension_does() {
        let cases = [
            (r#"{"type": "record", "description": "x"}"#, Type(Avro)),
            (r#"["null", "int"]"#, Type(Avro)),
            (r#"{"type": "array", "items": "string"}"#, Type(Avro)),
            (r#"{"type": "string", "logicalType": "uuid"}"#, Type(Avro)),
            (r#"{"type": "array", "items": [{"type": "string"}, {"type": "number"}]}"#, Type(Json)),
            (r#"{"type": ["string", "null"]}"#, Type(Json)),
            (r#"{"oneOf": []}"#, Type(Json)),
            (r#"{"type": "string", "maxLength": 3}"#, Type(Json)),
            ("// {\n/* < */ syntax=\"proto3\";", Type(Protobuf)),
            ("\n<xs:schema/>", Type(Xml)),
            (r#"{"type": "array", "items": {"type": "string"}}"#, AvroOrJson),
            (r#"{"subject": "a", "type": "AVRO", "schema": "\"int\""}"#, Unknown),
            ("id,city", Unknown),
            ("/* é", Unknown),
        ];
        for (text, expected) in cases {
            assert_eq!(infer(Some(Path::new("a.json")), text), expected, "{text}");
        }
        assert!(matches!(infer(None, "{\n\"type\","), BadJson(error) if error.contains("line 2")));
        assert_eq!(infer(Some(Path::new("A.AVSC")), r#"{"type": "string"}"#), Type(Avro));
    }
}
