//! A record as a row: its columns, and the conversion of CSV cells to the declared types.

use std::collections::{BTreeSet, HashMap};

use serde_json::{Map, Number, Value};

use super::graph::{Graph, Id};
use super::types::Types;
use super::{Json, member_step, number, payload};
use crate::cell;
use crate::format::{Column, ColumnType, Violation};

/// The declared properties of an object, those of its alternatives and conditions included.
pub(super) fn columns(graph: &Graph) -> Option<Vec<Column>> {
    if !graph[graph.root].types().overlaps(Types::OBJECT) {
        return None;
    }
    let certain = graph.conjuncts([graph.root]);
    let mut names = Vec::new();
    // For each name: what the schemas that always apply allow, and what any other declares.
    let mut types: HashMap<&str, (Types, Types)> = HashMap::new();
    for id in declaring_nodes(graph, &[graph.root]) {
        let mut properties: Vec<_> = graph[id].properties.iter().collect();
        properties.sort_by_key(|property| property.position);
        for property in properties {
            let (allowed, declared) = types.entry(&property.name).or_insert_with(|| {
                names.push(property.name.as_str());
                (Types::ALL, Types::NONE)
            });
            if certain.binary_search(&id).is_ok() {
                *allowed = *allowed & graph[property.schema].types();
            } else {
                *declared = *declared | graph[property.schema].types();
            }
        }
    }
    let column = |name: &str| {
        let (allowed, declared) = types[name];
        let types = if allowed == Types::ALL { declared } else { allowed };
        Column { name: name.to_owned(), kind: column_type(types) }
    };
    (!names.is_empty()).then(|| names.into_iter().map(column).collect())
}

/// `roots` and the schemas that they may apply in place, each after those that it includes.
pub(super) fn declaring_nodes(graph: &Graph, roots: &[Id]) -> Vec<Id> {
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    let mut pending: Vec<_> = roots.iter().rev().map(|id| (*id, false)).collect();
    while let Some((id, is_entered)) = pending.pop() {
        let node = &graph[id];
        if is_entered {
            found.push(id);
        } else if seen.insert(id) {
            let branches = node.condition.iter().flat_map(|ids| &ids[1..]);
            let dependents = node.dependents.iter().map(|each| &each.1);
            let optional = node.any_of.iter().chain(&node.one_of).chain(branches).chain(dependents);
            pending.extend(optional.rev().map(|id| (*id, false)));
            pending.push((id, true));
            pending.extend(node.all_of.iter().rev().map(|id| (*id, false)));
        }
    }
    found
}

fn column_type(types: Types) -> ColumnType {
    match types - Types::NULL {
        Types::BOOLEAN => ColumnType::Boolean,
        Types::INTEGER => ColumnType::Int64,
        Types::STRING => ColumnType::String,
        types if !types.is_empty() && (types - Types::NUMBER).is_empty() => ColumnType::Double,
        _ => ColumnType::Json,
    }
}

/// Converts a row of strings. A cell that fits no declared type stays, for validation to report.
pub(super) fn convert(schema: &Json, row: &Value) -> Result<Value, Violation> {
    let Some(cells) = row.as_object() else { return Ok(row.clone()) };
    let graph = &schema.graph;
    let certain = graph.conjuncts([graph.root]);
    let possible = declaring_nodes(graph, &[graph.root]);
    let mut record = Map::with_capacity(cells.len());
    for (name, cell) in cells {
        let Some(text) = cell.as_str().or(cell.is_null().then_some("")) else {
            record.insert(name.clone(), cell::unconverted(cell).clone());
            continue;
        };
        let applied = |id: &Id| schema.member_schemas(&graph[*id], name);
        let applied: Vec<Id> = certain.iter().flat_map(applied).collect();
        let mut types = graph.common_types(&applied);
        if types == Types::ALL {
            let declared = possible.iter().filter_map(|id| graph[*id].property(name));
            let declared = declared.filter(|each| each.schema != Id::ANY);
            let declared: Types = declared.map(|each| graph[each.schema].types()).collect();
            types = if declared.is_empty() { types } else { declared };
        }
        let is_valid_text = || applied.iter().all(|id| schema.accepts(*id, &mut cell.clone()));
        let is_required = || certain.iter().any(|id| graph[*id].requires(name));
        let value = match text {
            "" if types.overlaps(Types::NULL) => Value::Null,
            "" if cell.is_null() || !is_required() => continue,
            _ if (types - Types::NULL - Types::STRING).is_empty() => cell.clone(),
            _ if types.overlaps(Types::STRING) && is_valid_text() => cell.clone(),
            _ => parse_cell(text.trim(), types)
                .map_err(|reason| Violation { path: format!("${}", member_step(name)), reason })?
                .unwrap_or_else(|| cell.clone()),
        };
        record.insert(name.clone(), value);
    }
    Ok(Value::Object(record))
}

fn parse_cell(text: &str, types: Types) -> Result<Option<Value>, String> {
    if types.overlaps(Types::NUMBER)
        && let Some(number) = parse_number(text)
    {
        if !types.overlaps(Types::NUMBER - Types::INTEGER)
            && let Some(reason) = cell::rounded(text)
        {
            return Err(reason);
        }
        if !number::is_representable(text) {
            return Err(payload::rounded(text));
        }
        return Ok(Some(Value::Number(number)));
    }
    if types.overlaps(Types::ARRAY | Types::OBJECT) && text.starts_with(['[', '{']) {
        return payload::parse_exactly(text.as_bytes()).map(Some).map_err(|error| error.reason);
    }
    if types.overlaps(Types::NULL) && text.eq_ignore_ascii_case("null") {
        return Ok(Some(Value::Null));
    }
    Ok(cell::boolean(text).filter(|_| types.overlaps(Types::BOOLEAN)).map(Value::Bool))
}

fn parse_number(text: &str) -> Option<Number> {
    // Data frames write the integers of a column that has gaps as `12.0`.
    let whole = text.strip_suffix(".0").unwrap_or(text);
    (whole.parse().ok().and_then(Number::from_i128))
        .or_else(|| Number::from_f64(text.parse().ok()?))
}
