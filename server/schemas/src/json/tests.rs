//! What the tests of JSON Schema share.

mod compatibility;
mod fuzz;
mod limits;
mod parsing;
mod patterns;
mod payloads;

use serde_json::Value;

use super::Json;
use crate::format::{Format, Import, InvalidSchema, Policy};

const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn parse_with(schema: &Value, imports: &[(&str, Value)]) -> Result<Json, InvalidSchema> {
    let texts: Vec<String> = imports.iter().map(|import| import.1.to_string()).collect();
    let imports: Vec<Import<'_>> =
        imports.iter().zip(&texts).map(|(import, text)| Import { name: import.0, text }).collect();
    Json::parse(&schema.to_string(), &imports)
}

#[track_caller]
fn parse(schema: &Value) -> Json {
    parse_with(schema, &[]).unwrap()
}

#[track_caller]
fn refusal(schema: &Value) -> String {
    parse_with(schema, &[]).map(drop).unwrap_err().0
}

fn accepts(schema: &Json, value: &Value) -> bool {
    schema.validate(value.to_string().as_bytes()).is_ok()
}

/// The findings as `RULE path`, joined by commas.
fn verdict(reader: &Json, writer: &Json, policy: Policy) -> String {
    let found = reader.incompatibilities(writer, policy);
    found.iter().map(|each| format!("{} {}", each.rule, each.path)).collect::<Vec<_>>().join(", ")
}
