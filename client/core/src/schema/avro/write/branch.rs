//! Chooses the branch of a union for a value. If the value does not fit it, the search continues with the next best.
//!
//! Invariant: rank 0 is the branch that `apache-avro` takes, so that what it can write keeps its bytes. The exception is
//! a variant's name, which here comes before its position.

use apache_avro::Schema;
use apache_avro::schema::{NamesRef, SchemaKind, UnionSchema};

use crate::schema::avro::temporal::Temporal;
use crate::schema::avro::types::{defined, encoding, fixed_size, is_binary, is_named, position};

/// What serde says about a value before its content.
#[derive(Debug, Clone, Copy)]
pub(super) enum Shape {
    /// A primitive whose natural encoding is this one.
    Primitive(SchemaKind),
    /// `u64`, `u128` or `i128`, with the name of the `fixed` that `apache-avro` derives for it.
    Wide(&'static str),
    Bytes(usize),
    Sequence,
    Tuple(usize),
    Map(Option<usize>),
    Struct(&'static str),
    UnitVariant {
        of: &'static str,
        index: u32,
        name: &'static str,
    },
    Variant {
        index: u32,
        name: &'static str,
    },
}

/// The progress of one value through the branches of its union.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The rank and index of the last choice.
    last: Option<(u8, usize)>,
    pub(super) has_next: bool,
}

pub(super) struct Branches<'a> {
    pub(super) union: &'a UnionSchema,
    pub(super) names: &'a NamesRef<'a>,
    /// Whether the value is inside a `Some`.
    pub(super) is_optional: bool,
}

impl Search {
    /// The index of the best branch that has not been tried.
    pub(super) fn next(&mut self, branches: &Branches<'_>, shape: Shape) -> Option<usize> {
        let (mut best, mut count) = (None, 0);
        for (index, branch) in branches.all().enumerate() {
            let candidate = branches.rank(shape, index, branch).map(|rank| (rank, index));
            if candidate > self.last {
                best = best.min(candidate).or(candidate);
                count += 1;
            }
        }
        (self.last, self.has_next) = (best, count > 1);
        best.map(|(_, index)| index)
    }
}

impl<'a> Branches<'a> {
    fn all(&self) -> impl Iterator<Item = &'a Schema> {
        self.union.variants().iter().map(|branch| defined(branch, self.names))
    }

    pub(super) fn named(&self, name: &str) -> Option<&'a Schema> {
        self.all().find(|branch| is_named(branch, name))
    }

    /// Whether only its name tells `branch` from another one, so that a value for the one may also fit the other.
    pub(super) fn has_twin(&self, branch: &Schema) -> bool {
        let is_alike = |other: &&Schema| match (branch, *other) {
            (Schema::Record(_), Schema::Record(_)) | (Schema::Enum(_), Schema::Enum(_)) => true,
            _ => fixed_size(branch).is_some_and(|size| fixed_size(other) == Some(size)),
        };
        self.all().filter(is_alike).count() > 1
    }

    pub(super) fn has_bytes_and_fixed(&self, size: usize) -> bool {
        self.all().any(|branch| encoding(branch) == SchemaKind::Bytes)
            && self.all().any(|branch| fixed_size(branch) == Some(size))
    }

    /// Lower is better; `None` if the branch is not to be tried.
    fn rank(&self, shape: Shape, index: usize, branch: &Schema) -> Option<u8> {
        let is_at = |variant| position(self.union, index, self.is_optional) == variant as usize;
        let is_temporal = || Temporal::of(branch).is_some();
        match (shape, branch) {
            (Shape::Primitive(kind), _) if kind == encoding(branch) => Some(0),
            (Shape::Wide(name), Schema::Fixed(it)) if it.name.as_ref() == name => Some(0),
            (Shape::Bytes(length), _) if is_binary(branch) => {
                fixed_size(branch).is_none_or(|size| size == length).then_some(0)
            }
            (Shape::Sequence, Schema::Array(_)) | (Shape::Map(_), Schema::Map(_)) => Some(0),
            (Shape::Tuple(length) | Shape::Map(Some(length)), Schema::Record(it))
                if it.fields.len() == length =>
            {
                Some(0)
            }
            (Shape::Tuple(0), Schema::Null) => Some(0),
            (Shape::Struct(name) | Shape::Variant { name, .. }, _)
                if self.named(name).is_some() =>
            {
                is_named(branch, name).then_some(0)
            }
            (Shape::Variant { .. } | Shape::UnitVariant { .. }, Schema::Null)
                if self.is_optional =>
            {
                None
            }
            (Shape::Variant { index, .. }, _) => is_at(index).then_some(0),
            (Shape::UnitVariant { name, .. }, Schema::Record(_)) => {
                is_named(branch, name).then_some(0)
            }
            (Shape::UnitVariant { of, name, .. }, Schema::Enum(it)) => {
                let rank = if is_named(branch, of) { 0 } else { 1 };
                it.symbols.iter().any(|symbol| symbol == name).then_some(rank)
            }
            (Shape::UnitVariant { index, .. }, Schema::Null) => is_at(index).then_some(2),

            (_, Schema::Null) => None,
            (Shape::Primitive(SchemaKind::Float), Schema::Double)
            | (Shape::Primitive(SchemaKind::Double), Schema::Float)
            | (Shape::Primitive(SchemaKind::Int | SchemaKind::Long), Schema::Int | Schema::Long)
            | (Shape::Wide(_), Schema::Int | Schema::Long)
            | (Shape::Tuple(_), Schema::Array(_))
            | (Shape::Map(_), Schema::Record(_)) => Some(1),
            (Shape::Primitive(_) | Shape::Wide(_) | Shape::Bytes(_), _) => Some(2),
            (Shape::Sequence | Shape::Tuple(_), _) if is_binary(branch) => Some(2),
            (Shape::Struct("SystemTime"), _) if is_temporal() => Some(0),
            (Shape::Tuple(_), _) if is_temporal() => Some(2),
            // Of several records, one with the same fields may mean something else.
            (Shape::Struct(_), Schema::Record(_)) => {
                (self.all().filter(|it| matches!(it, Schema::Record(_))).count() == 1).then_some(1)
            }
            (Shape::Struct(_), Schema::Map(_)) => Some(2),
            _ => None,
        }
    }
}

impl Shape {
    /// Whether the value's type or variant has the name of `schema`.
    pub(super) fn names(self, schema: &Schema) -> bool {
        match self {
            Self::Struct(name) | Self::Variant { name, .. } => is_named(schema, name),
            Self::UnitVariant { of, name, .. } => is_named(schema, of) || is_named(schema, name),
            Self::Wide(name) => matches!(schema, Schema::Fixed(it) if it.name.as_ref() == name),
            _ => false,
        }
    }

    pub(super) fn describe(self) -> String {
        match self {
            Self::Primitive(kind) => format!("a value of type {kind:?}").to_lowercase(),
            Self::Wide(_) => "an integer".to_owned(),
            Self::Bytes(length) => format!("a value of {length} bytes"),
            Self::Sequence => "a sequence".to_owned(),
            Self::Tuple(length) => format!("a tuple of {length}"),
            Self::Map(_) => "a map".to_owned(),
            Self::Struct(name) => format!("struct {name}"),
            Self::UnitVariant { name, .. } | Self::Variant { name, .. } => {
                format!("variant {name}")
            }
        }
    }
}
