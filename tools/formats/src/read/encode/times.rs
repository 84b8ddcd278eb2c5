//! Finds the numbers that an Avro schema would take as times of day, in the unit of their field.
//!
//! An export writes those as plain microseconds. It gives timestamps their Parquet type, so a number for one is the user's own.

use jangbu_schemas::typed::{Member, Node, Scalar, Shape};
use jangbu_schemas::{Schema, SchemaType};
use serde_json::{Map, Value};

/// The top-level fields of a schema that have a time of day at any level.
#[derive(Debug)]
pub(super) struct Times(Vec<Member>);

impl Times {
    pub(super) fn of(schema: &Schema) -> Self {
        let tree = (schema.kind() == SchemaType::Avro).then(|| schema.tree(&[]).ok()).flatten();
        let Some(Shape::Record(mut fields)) = tree.map(|tree| tree.root.shape) else {
            return Self(Vec::new());
        };
        fields.retain(|field| has_time(&field.node));
        Self(fields)
    }

    /// The fields to whose time of day `row` gives a number.
    pub(super) fn numeric<'a>(
        &'a self,
        row: &'a Map<String, Value>,
    ) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(|field| is_numeric_in(row, field)).map(|field| &*field.name)
    }
}

fn has_time(node: &Node) -> bool {
    match &node.shape {
        Shape::Scalar(it) => matches!(it, Scalar::Time),
        Shape::Record(members) | Shape::Union(members) => {
            members.iter().any(|member| has_time(&member.node))
        }
        Shape::List(inner) | Shape::Map(_, inner) => has_time(inner),
    }
}

fn is_numeric_in(object: &Map<String, Value>, field: &Member) -> bool {
    object.get(&field.name).is_some_and(|value| is_numeric(value, &field.node))
}

fn is_numeric(value: &Value, node: &Node) -> bool {
    let takes_number = |member: &Member| {
        use Scalar::{Double, Float, Int, Long};
        matches!(member.node.shape, Shape::Scalar(Int | Long | Float | Double))
    };
    match (value, &node.shape) {
        (Value::Number(_), Shape::Scalar(_)) => has_time(node),
        (Value::Number(_), Shape::Union(members)) if members.iter().any(takes_number) => false,
        (_, Shape::Union(members)) => members.iter().any(|it| is_numeric(value, &it.node)),
        (Value::Object(object), Shape::Record(fields)) => {
            fields.iter().any(|field| is_numeric_in(object, field))
        }
        (Value::Object(map), Shape::Map(_, inner)) => map.values().any(|it| is_numeric(it, inner)),
        (Value::Array(items), Shape::List(inner)) => items.iter().any(|it| is_numeric(it, inner)),
        _ => false,
    }
}
