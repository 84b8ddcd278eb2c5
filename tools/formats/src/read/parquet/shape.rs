//! The nesting of a file's columns, and the walk through the Arrow arrays of one row.
//!
//! Arrow assembles lists, maps and structs, but reads each leaf as its physical type, and `leaf.rs` applies the
//! annotation. Arrow's own conversion wraps INT96 timestamps after 2262, drops the months of an interval, and fails a
//! whole batch for one string that is not UTF-8.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef};
use arrow_schema::{DataType, FieldRef, Fields};
use parquet::arrow::{
    FieldLevels, ProjectionMask, parquet_to_arrow_field_levels, parquet_to_arrow_schema,
};
use parquet::basic::Type as Physical;
use parquet::errors::ParquetError;
use parquet::schema::types::{SchemaDescriptor, Type};
use serde_json::Value;

use super::Fault;
use super::batches::cause;
use super::leaf::{Leaf, Scalar};

/// Levels of nested groups, which bound every recursion over a row.
pub(super) const DEPTH_MAX: usize = 128;

enum Shape {
    Leaf(Leaf),
    List(Box<Shape>),
    Map(Box<Shape>, Box<Shape>),
    Group(Vec<Member>),
}

/// A column, or a field of a struct.
pub(super) struct Member {
    pub(super) name: String,
    /// The name as JSON, and a colon.
    pub(super) label: String,
    shape: Shape,
}

/// How Arrow is to read the file, and the columns that it then yields.
pub(super) fn of(schema: &SchemaDescriptor) -> Result<(FieldLevels, Vec<Member>), String> {
    let arrow = || {
        let physical = SchemaDescriptor::new(Arc::new(unannotated(schema.root_schema(), 0)?));
        let fields = parquet_to_arrow_schema(&physical, None)?.fields;
        let views: Fields = fields.iter().map(with_views).collect();
        let levels = |hint| parquet_to_arrow_field_levels(&physical, ProjectionMask::all(), hint);
        // Arrow takes no hint for some legacy lists.
        Ok::<_, ParquetError>((levels(Some(&views)).or_else(|_| levels(None))?, fields))
    };
    let (levels, fields) = arrow().map_err(|error| cause(&error))?;
    let mut leaves = schema.columns().iter().map(|column| Leaf::of(column));
    let members = members(&fields, &mut leaves).ok_or("its columns are inconsistent")?;
    Ok((levels, members))
}

fn unannotated(kind: &Type, depth: usize) -> Result<Type, ParquetError> {
    let info = kind.get_basic_info();
    match kind {
        _ if depth > DEPTH_MAX => {
            Err(ParquetError::General(format!("it is nested more than {DEPTH_MAX} levels deep")))
        }
        Type::PrimitiveType { physical_type, type_length, .. } => {
            // Both types have the same encodings.
            let (physical, length) = match physical_type {
                Physical::INT96 => (Physical::FIXED_LEN_BYTE_ARRAY, 12),
                other => (*other, *type_length),
            };
            let builder = Type::primitive_type_builder(kind.name(), physical);
            builder.with_repetition(info.repetition()).with_length(length).build()
        }
        Type::GroupType { fields, .. } => {
            let fields = fields.iter().map(|field| unannotated(field, depth + 1).map(Arc::new));
            let mut builder = Type::group_type_builder(kind.name());
            if depth > 0 {
                builder = builder
                    .with_repetition(info.repetition())
                    .with_converted_type(info.converted_type());
            }
            builder.with_fields(fields.collect::<Result<_, _>>()?).build()
        }
    }
}

/// A view refers to its page or dictionary, so a value that many rows share is not copied for each.
fn with_views(field: &FieldRef) -> FieldRef {
    let kind = match field.data_type() {
        DataType::Binary => DataType::BinaryView,
        DataType::List(item) => DataType::List(with_views(item)),
        DataType::Map(entry, is_sorted) => DataType::Map(with_views(entry), *is_sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(with_views).collect()),
        other => other.clone(),
    };
    Arc::new(field.as_ref().clone().with_data_type(kind))
}

/// Arrow and Parquet have their leaves in the same depth-first order.
fn members(fields: &Fields, leaves: &mut impl Iterator<Item = Leaf>) -> Option<Vec<Member>> {
    let members = fields.iter().map(|field| {
        let (name, shape) = (field.name().clone(), shape(field.data_type(), leaves)?);
        Some(Member { label: format!("{}:", Value::from(name.as_str())), name, shape })
    });
    members.collect()
}

fn shape(kind: &DataType, leaves: &mut impl Iterator<Item = Leaf>) -> Option<Shape> {
    Some(match kind {
        DataType::List(item) => Shape::List(Box::new(shape(item.data_type(), leaves)?)),
        DataType::Map(entry, _) => {
            let DataType::Struct(fields) = entry.data_type() else { return None };
            let [key, value]: [Member; 2] = members(fields, leaves)?.try_into().ok()?;
            Shape::Map(Box::new(key.shape), Box::new(value.shape))
        }
        DataType::Struct(fields) => Shape::Group(members(fields, leaves)?),
        _ => Shape::Leaf(leaves.next()?),
    })
}

/// A name that would occur twice in one JSON object.
pub(super) fn repeated_name(members: &[Member]) -> Option<&str> {
    fn nested(shape: &Shape) -> Option<&str> {
        match shape {
            Shape::Leaf(_) => None,
            Shape::List(item) => nested(item),
            Shape::Map(key, value) => nested(key).or_else(|| nested(value)),
            Shape::Group(members) => repeated_name(members),
        }
    }
    let mut names = HashSet::new();
    members.iter().find_map(
        |Member { name, shape, .. }| {
            if names.insert(name) { nested(shape) } else { Some(name.as_str()) }
        },
    )
}

/// The place of one value.
#[derive(Clone, Copy)]
pub(super) struct Cell<'a> {
    shape: &'a Shape,
    array: &'a dyn Array,
    index: usize,
}

/// What a cell holds.
pub(super) enum Node<'a> {
    Null,
    Scalar(Scalar<'a>),
    List(Cells<'a>),
    /// The keys and the values.
    Map(Cells<'a>, Cells<'a>),
    Group(Group<'a>),
}

impl<'a> Cell<'a> {
    pub(super) fn node(self) -> Result<Node<'a>, Fault> {
        let Self { shape, array, index } = self;
        if array.is_null(index) {
            return Ok(Node::Null);
        }
        let cells = |shape: &'a Shape, array: &'a ArrayRef, offsets: &[i32]| {
            let offset = |index: usize| usize::try_from(*offsets.get(index)?).ok();
            Some(Cells { shape, array: array.as_ref(), range: offset(index)?..offset(index + 1)? })
        };
        let node = match shape {
            Shape::Leaf(leaf) => return Ok(Node::Scalar(leaf.scalar(array, index)?)),
            Shape::List(item) => array
                .as_list_opt::<i32>()
                .and_then(|list| cells(item, list.values(), list.value_offsets()))
                .map(Node::List),
            Shape::Map(key, value) => array.as_map_opt().and_then(|map| {
                let keys = cells(key, map.keys(), map.value_offsets())?;
                Some(Node::Map(keys, cells(value, map.values(), map.value_offsets())?))
            }),
            Shape::Group(members) => array
                .as_struct_opt()
                .map(|fields| Node::Group(Group { members, arrays: fields.columns(), index })),
        };
        let is_whole = |cells: &Cells<'_>| cells.range.end <= cells.array.len();
        let node = node.filter(|node| match node {
            Node::List(items) => is_whole(items),
            Node::Map(keys, values) => is_whole(keys) && is_whole(values),
            _ => true,
        });
        node.ok_or_else(|| Fault::Invalid("the nested value is corrupt".to_owned()))
    }
}

/// The items of a list.
pub(super) struct Cells<'a> {
    shape: &'a Shape,
    array: &'a dyn Array,
    range: Range<usize>,
}

impl<'a> Iterator for Cells<'a> {
    type Item = Cell<'a>;

    fn next(&mut self) -> Option<Cell<'a>> {
        self.range.next().map(|index| Cell { shape: self.shape, array: self.array, index })
    }
}

/// A row or a struct.
#[derive(Clone, Copy)]
pub(super) struct Group<'a> {
    pub(super) members: &'a [Member],
    pub(super) arrays: &'a [ArrayRef],
    pub(super) index: usize,
}

impl<'a> Group<'a> {
    pub(super) fn iter(self) -> impl Iterator<Item = (&'a Member, Cell<'a>)> {
        self.members.iter().zip(self.arrays).map(move |(member, array)| {
            (member, Cell { shape: &member.shape, array: array.as_ref(), index: self.index })
        })
    }

    pub(super) fn get(self, name: &str) -> Option<Cell<'a>> {
        self.iter().find(|(member, _)| member.name == name).map(|(_, cell)| cell)
    }
}
