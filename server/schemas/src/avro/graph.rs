//! A compiled schema: types that refer to each other by index, so that recursion needs no look-up.
//!
//! Invariants:
//! - Every [`Id`] in a graph is an index into its nodes.
//! - A union has no union as a branch, and no two branches with the same [`Kind::label`].
//! - A node's logical type is valid for its kind.

use std::ops::Index;

use serde_json::Value;

use super::decimal::Decimal;
use super::temporal::Temporal;

/// The index of a type in its graph.
pub(super) type Id = usize;

#[derive(Debug)]
pub(super) struct Graph {
    pub(super) nodes: Box<[Node]>,
    pub(super) root: Id,
    /// The types before it are primitive or imported.
    pub(super) first_own: Id,
}

impl Index<Id> for Graph {
    type Output = Node;

    #[inline]
    fn index(&self, id: Id) -> &Node {
        &self.nodes[id]
    }
}

impl Graph {
    /// The branch that has this label.
    pub(super) fn branch(&self, union: &Union, label: &str) -> Option<usize> {
        union.by_label.find(label, |index| self[union.branches[index]].kind.label())
    }

    pub(super) fn is_nullable(&self, id: Id) -> bool {
        match &self[id].kind {
            Kind::Union(union) => self.branch(union, "null").is_some(),
            kind => matches!(kind, Kind::Null),
        }
    }
}

#[derive(Debug)]
pub(super) struct Node {
    pub(super) kind: Kind,
    pub(super) logical: Option<Logical>,
}

/// How a value is laid out in a payload.
#[derive(Debug)]
pub(super) enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Id),
    Map(Id),
    Union(Box<Union>),
    Record(Box<Record>),
    Enum(Box<Enum>),
    Fixed(Box<Fixed>),
}

impl Kind {
    pub(super) const PRIMITIVES: [Self; 8] = [
        Self::Null,
        Self::Boolean,
        Self::Int,
        Self::Long,
        Self::Float,
        Self::Double,
        Self::Bytes,
        Self::String,
    ];

    /// The value of `type` that declares it.
    pub(super) fn keyword(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
            Self::Enum(_) => "enum",
            Self::Fixed(_) => "fixed",
        }
    }

    pub(super) fn name(&self) -> Option<&Name> {
        match self {
            Self::Record(record) => Some(&record.name),
            Self::Enum(symbols) => Some(&symbols.name),
            Self::Fixed(fixed) => Some(&fixed.name),
            _ => None,
        }
    }

    /// What identifies it in a union: its full name, or else its keyword.
    pub(super) fn label(&self) -> &str {
        self.name().map_or(self.keyword(), |name| &name.full)
    }

    /// The only value of this type, if it occupies no bytes.
    pub(super) fn implied(&self) -> Option<Implied> {
        match self {
            Self::Null => Some(Implied { values: 1, depth: 0 }),
            Self::Fixed(fixed) if fixed.size == 0 => Some(Implied { values: 1, depth: 0 }),
            Self::Record(record) if record.is_empty => Some(Implied {
                values: record.implied.values.saturating_add(1),
                depth: record.implied.depth + 1,
            }),
            _ => None,
        }
    }
}

/// The position of a primitive type in [`Kind::PRIMITIVES`], which is also its id in every graph.
pub(super) fn primitive(name: &str) -> Option<Id> {
    Kind::PRIMITIVES.iter().position(|kind| kind.keyword() == name)
}

/// The logical types that have a JSON form of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Logical {
    Temporal(Temporal),
    Decimal(Decimal),
    Uuid,
}

/// The extent of values that occupy no bytes. It can be exponential in the size of the schema.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Implied {
    pub(super) values: u64,
    pub(super) depth: usize,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Name {
    pub(super) full: Box<str>,
    /// Full names, sorted.
    pub(super) aliases: Box<[Box<str>]>,
}

impl Name {
    pub(super) fn simple(&self) -> &str {
        split_name(&self.full).1
    }

    pub(super) fn namespace(&self) -> &str {
        split_name(&self.full).0
    }
}

/// The namespace and the unqualified name.
pub(super) fn split_name(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}

/// The full name of `name` where `namespace` applies. A leading dot means no namespace.
pub(super) fn qualify(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.strip_prefix('.').unwrap_or(name).to_owned()
    } else {
        [namespace, ".", name].concat()
    }
}

#[derive(Debug)]
pub(super) struct Union {
    pub(super) branches: Box<[Id]>,
    pub(super) by_label: Lookup,
}

#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) name: Name,
    pub(super) fields: Box<[Field]>,
    pub(super) by_name: Lookup,
    /// The position and the type of each field that occupies bytes.
    pub(super) stored: Box<[(usize, Id)]>,
    /// The other fields.
    pub(super) implied: Implied,
    /// No field occupies bytes. False while the fields are being compiled.
    pub(super) is_empty: bool,
}

impl Record {
    pub(super) fn field(&self, name: &str) -> Option<&Field> {
        self.by_name.find(name, |index| &self.fields[index].name).map(|index| &self.fields[index])
    }
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: Box<str>,
    pub(super) aliases: Box<[Box<str>]>,
    pub(super) id: Id,
    /// As the schema spells it.
    pub(super) default: Option<Box<Value>>,
}

#[derive(Debug)]
pub(super) struct Enum {
    pub(super) name: Name,
    pub(super) symbols: Box<[Box<str>]>,
    pub(super) by_symbol: Lookup,
    pub(super) has_default: bool,
}

impl Enum {
    pub(super) fn position(&self, symbol: &str) -> Option<usize> {
        self.by_symbol.find(symbol, |index| &self.symbols[index])
    }
}

#[derive(Debug)]
pub(super) struct Fixed {
    pub(super) name: Name,
    pub(super) size: usize,
}

/// The positions of a list's items, sorted by a key that the list holds.
#[derive(Debug, Default)]
pub(super) struct Lookup(Box<[usize]>);

impl Lookup {
    pub(super) fn new<'a>(count: usize, key: impl Fn(usize) -> &'a str) -> Self {
        let mut positions: Box<[usize]> = (0..count).collect();
        positions.sort_unstable_by_key(|&position| key(position));
        Self(positions)
    }

    /// A key that two items have.
    pub(super) fn duplicate<'a>(&self, key: impl Fn(usize) -> &'a str) -> Option<&'a str> {
        self.0.windows(2).find(|pair| key(pair[0]) == key(pair[1])).map(|pair| key(pair[0]))
    }

    fn find<'a>(&self, wanted: &str, key: impl Fn(usize) -> &'a str) -> Option<usize> {
        self.0.binary_search_by(|&position| key(position).cmp(wanted)).ok().map(|at| self.0[at])
    }
}
