//! A schema as a tree of types, and its payloads as calls to a [`Visitor`] that fills columns.
//!
//! Invariants:
//! - A tree is finite: a recursive type, and whatever lies too deep, is [`Scalar::Json`].
//! - A record or a union in a tree has at least one member.
//! - A value that its type cannot hold exactly is returned as [additional](crate::Schema::read).
//!
//! Not here: columns and their evolution (`server/columns`). Tables store the result of these rules,
//! so a change to them needs a new version there.

use std::sync::Arc;

use serde_json::Value;

use crate::format::Violation;

/// The levels of a tree.
pub const DEPTH_MAX: usize = 16;
/// The nodes of a tree. A larger one is cut to half the levels until it fits.
pub const NODES_MAX: usize = 5_000;
/// The memory of an additional value without its text.
const ADDITIONAL_BYTES: usize = 64;

/// The types of one record type's values.
#[derive(Debug)]
pub struct Tree {
    /// The type of a payload.
    pub root: Node,
    /// Whether a payload can have additional values.
    pub has_additional: bool,
    /// Whether some values go through the conversion to JSON.
    pub(crate) has_text: bool,
}

/// The type of a value, which may also be null.
#[derive(Debug)]
pub struct Node {
    /// What the visitor calls this node. The owner of the tree sets it.
    pub slot: usize,
    /// Its type.
    pub shape: Shape,
    /// The position of its type in the compiled Avro or Protobuf schema.
    pub(crate) origin: usize,
    pub(crate) reflected: Option<prost_reflect::Kind>,
}

impl Node {
    pub(crate) fn new(shape: Shape, origin: usize) -> Self {
        Self { slot: 0, shape, origin, reflected: None }
    }
}

/// A type.
#[derive(Debug)]
pub enum Shape {
    /// A single value.
    Scalar(Scalar),
    /// Named fields.
    Record(Vec<Member>),
    /// Alternatives that are named by their types.
    Union(Vec<Member>),
    /// Items.
    List(Box<Node>),
    /// Keys, which are never null but may repeat, and values.
    Map(Box<Node>, Box<Node>),
}

/// The type of a single value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scalar {
    /// True or false.
    Boolean,
    /// A signed integer of 32 bits.
    Int,
    /// A signed integer of 64 bits.
    Long,
    /// A binary floating-point number of 32 bits.
    Float,
    /// One of 64 bits.
    Double,
    /// An unscaled integer.
    Decimal {
        /// The number of digits, at most 38.
        precision: u8,
        /// Those after the point.
        scale: u8,
    },
    /// Days since 1970.
    Date,
    /// Microseconds since midnight.
    Time,
    /// Microseconds since 1970 on a local clock.
    Timestamp,
    /// Microseconds since 1970 in UTC.
    TimestampTz,
    /// UTF-8.
    String,
    /// Bytes.
    Binary,
    /// Any value as JSON text.
    Json,
}

/// A field of a record, or an alternative of a union.
#[derive(Debug)]
pub struct Member {
    /// Its name in the schema.
    pub name: String,
    /// The names that it had in earlier Avro schemas.
    pub aliases: Vec<String>,
    /// The full name of its Protobuf message, and its number there.
    pub number: Option<(Arc<str>, u32)>,
    /// Its type.
    pub node: Node,
}

impl Member {
    pub(crate) fn new(name: &str, node: Node) -> Self {
        Self { name: name.to_owned(), aliases: Vec::new(), number: None, node }
    }
}

/// A tree or a value exceeds its bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the value is too large to convert to columns")]
pub struct TooLarge;

impl From<TooLarge> for Violation {
    fn from(error: TooLarge) -> Self {
        Self { path: "$".to_owned(), reason: error.to_string() }
    }
}

/// Where an item of a list or an entry of a map goes.
#[derive(Debug, Clone, Copy)]
pub struct Item {
    /// Its row in the nodes below the list.
    pub row: usize,
    /// Its position in the list.
    pub index: usize,
}

/// Receives values by the [slot](Node::slot) of their node, and by row.
///
/// Members have the row of their record, and come in any order. Nulls are not reported. The rows of
/// a slot never decrease, and a second value for a row replaces the first.
pub trait Visitor {
    /// A boolean.
    fn boolean(&mut self, slot: usize, row: usize, value: bool);
    /// An integer, a date, a time or a timestamp.
    fn integer(&mut self, slot: usize, row: usize, value: i64);
    /// A float.
    fn float(&mut self, slot: usize, row: usize, value: f32);
    /// A double.
    fn double(&mut self, slot: usize, row: usize, value: f64);
    /// An unscaled decimal.
    fn decimal(&mut self, slot: usize, row: usize, value: i128);
    /// Bytes, or valid UTF-8 for a string or JSON.
    fn bytes(&mut self, slot: usize, row: usize, value: &[u8]) -> Result<(), TooLarge>;
    /// A record, union, list or map is not null. One that is set already keeps its content.
    fn open(&mut self, slot: usize, row: usize);
    /// Extends the list or map that was opened last in this slot.
    fn item(&mut self, slot: usize) -> Result<Item, TooLarge>;
    /// Whether the row has a value.
    fn is_set(&self, slot: usize, row: usize) -> bool;
    /// Makes the row null again.
    fn clear(&mut self, slot: usize, row: usize) -> Result<(), TooLarge>;
}

/// The bounds on a tree that is being built.
#[derive(Debug)]
pub(crate) struct TreeBudget {
    levels: usize,
    nodes: usize,
}

impl TreeBudget {
    /// Builds the deepest tree that fits.
    pub(crate) fn fit(build: impl Fn(Self) -> Result<Tree, TooLarge>) -> Result<Tree, String> {
        let mut depths = (0..=DEPTH_MAX.ilog2()).map(|halvings| DEPTH_MAX >> halvings);
        depths
            .find_map(|levels| build(Self { levels, nodes: NODES_MAX }).ok())
            .ok_or_else(|| format!("the schema has too many fields; the limit is {NODES_MAX}"))
    }

    /// Counts a node, and returns whether it may have children.
    pub(crate) fn take(&mut self, depth: usize) -> Result<bool, TooLarge> {
        self.nodes = self.nodes.checked_sub(1).ok_or(TooLarge)?;
        Ok(depth < self.levels)
    }
}

/// Values as JSON, by JSON Pointer. Paths are collected while a walk unwinds, so other values cost nothing.
#[derive(Debug)]
pub(crate) struct Additional {
    values: Vec<(String, String)>,
    bytes_left: usize,
}

impl Additional {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { values: Vec::new(), bytes_left: bytes_max }
    }

    #[inline]
    pub(crate) fn count(&self) -> usize {
        self.values.len()
    }

    /// Keeps the value that is being read.
    pub(crate) fn push(&mut self, json: String) -> Result<(), TooLarge> {
        self.spend(ADDITIONAL_BYTES + json.len())?;
        self.values.push((String::new(), json));
        Ok(())
    }

    /// Puts `step` before the paths of the values after the first `count`.
    #[inline]
    pub(crate) fn within<S: AsRef<str>>(
        &mut self,
        count: usize,
        step: impl FnOnce() -> S,
    ) -> Result<(), TooLarge> {
        if self.values.len() == count { Ok(()) } else { self.prefix(count, step().as_ref()) }
    }

    fn prefix(&mut self, count: usize, step: &str) -> Result<(), TooLarge> {
        let step = format!("/{}", step.replace('~', "~0").replace('/', "~1"));
        self.spend(step.len().saturating_mul(self.values.len() - count))?;
        self.values[count..].iter_mut().for_each(|(path, _)| path.insert_str(0, &step));
        Ok(())
    }

    fn spend(&mut self, bytes: usize) -> Result<(), TooLarge> {
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(TooLarge)?;
        Ok(())
    }

    /// A JSON object, unless there are no values.
    #[inline]
    pub(crate) fn finish(self) -> Option<String> {
        if self.values.is_empty() {
            return None;
        }
        let members = self.values.into_iter();
        let members: Vec<_> =
            members.map(|(path, json)| format!("{}:{json}", Value::String(path))).collect();
        Some(format!("{{{}}}", members.join(",")))
    }
}

/// Reports a value that went through the conversion to JSON.
pub(crate) fn put_text(
    visitor: &mut impl Visitor,
    node: &Node,
    row: usize,
    value: &Value,
) -> Result<(), TooLarge> {
    match (value, &node.shape) {
        (Value::String(text), Shape::Scalar(Scalar::String)) => {
            visitor.bytes(node.slot, row, text.as_bytes())
        }
        _ => visitor.bytes(node.slot, row, value.to_string().as_bytes()),
    }
}
