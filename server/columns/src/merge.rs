//! Matches the fields of a schema with columns, and adds, widens and renames columns for them.
//!
//! A field takes the first column that no other field of its record has taken, among those that hold
//! its type and then among those that can be widened to:
//! 1. the column of its Protobuf message and number;
//! 2. the column of its name, unless that has another number in the same message;
//! 3. a column that had its name;
//! 4. the column of one of its aliases.
//!
//! Record types can share a column by name. One type's former names and aliases mean nothing to another, and it renames no shared column.

use std::collections::HashMap;

use jangbu_schemas::typed::{Member, Node, Scalar, Shape};

use crate::columns::VALUE;
use crate::field::{Field, Form, Source, Type};
use crate::names::Names;

/// The former names, and the Protobuf messages, that a column remembers.
const SOURCES_MAX: usize = 64;

/// How a column's type relates to a field's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Holds,
    Widens,
    Differs,
}

/// Sets the slot of each node to the id of its column.
pub(crate) struct Merger {
    pub(crate) last_id: i32,
    pub(crate) schema_id: Option<i64>,
    /// The full name of an Avro schema.
    pub(crate) record: Option<String>,
    /// The columns up to this id keep their names and types.
    pub(crate) sealed: i32,
    /// Whether a column was added or widened.
    pub(crate) has_grown: bool,
}

impl Merger {
    pub(crate) fn next_id(&mut self) -> Result<i32, String> {
        self.last_id = self.last_id.checked_add(1).ok_or("the table has run out of column ids")?;
        self.has_grown = true;
        Ok(self.last_id)
    }

    /// Merges the type of a whole value into the top-level columns.
    pub(crate) fn root(&mut self, fields: &mut Vec<Field>, root: &mut Node) -> Result<(), String> {
        if let Shape::Record(members) = &mut root.shape {
            return self.members(fields, members, true);
        }
        let fits = fields.iter().map(|field| fit(field, root, self.sealed)).zip(0..);
        let best = fits
            .filter(|&(fit, at): &(Fit, usize)| fit != Fit::Differs && fields[at].source.whole)
            .min();
        if let Some((_, position)) = best {
            return self.field(&mut fields[position], root);
        }
        let taken = fields.iter().map(|field| &*field.name);
        let name = Names::new(true, taken, std::iter::empty()).take(VALUE);
        let mut field = self.create(&name, root)?;
        field.source.whole = true;
        fields.push(field);
        Ok(())
    }

    fn members(
        &mut self,
        fields: &mut Vec<Field>,
        members: &mut [Member],
        is_top: bool,
    ) -> Result<(), String> {
        let positions = assign(fields, members, self.record.as_ref(), self.sealed);
        let taken = fields.iter().map(|field| &*field.name);
        let mut names = Names::new(is_top, taken, members.iter().map(|member| &*member.name));
        // Renames come first, since they free names.
        for (member, position) in members.iter().zip(&positions) {
            if let Some(position) = *position {
                self.rename(&mut fields[position], member, &mut names);
            }
        }
        for (member, position) in members.iter_mut().zip(positions) {
            if let Some(position) = position {
                self.field(&mut fields[position], &mut member.node)?;
            } else {
                let mut field = self.create(&names.take(&member.name), &mut member.node)?;
                self.attribute(&mut field, &member.name);
                fields.push(field);
            }
            let position = position.unwrap_or(fields.len() - 1);
            remember(&mut fields[position], member, self.record.as_ref());
        }
        Ok(())
    }

    /// Only a name that the column never had renames it, so versions may interleave.
    fn rename(&self, field: &mut Field, member: &Member, names: &mut Names) {
        let source = &field.source;
        let is_known = field.source_name() == member.name || source.former.contains(&member.name);
        let is_older = self.schema_id.zip(source.named_by).is_some_and(|(own, other)| own < other);
        let is_shared = source.records.len() + source.numbers.len() > 1;
        if is_known || is_older || is_shared || source.former.len() >= SOURCES_MAX {
            return;
        }
        let former = field.source_name().to_owned();
        field.source.former.push(former);
        if field.id > self.sealed {
            names.release(&field.name);
            field.name = names.take(&member.name);
        }
        self.attribute(field, &member.name);
    }

    /// Records that the current schema calls the column's field `name`.
    fn attribute(&self, field: &mut Field, name: &str) {
        field.source.name = (field.name != name).then(|| name.to_owned());
        field.source.named_by = self.schema_id;
    }

    /// A new column, with all below it.
    fn create(&mut self, name: &str, node: &mut Node) -> Result<Field, String> {
        let (id, form) = (self.next_id()?, form(&node.shape));
        node.slot = key(id);
        let kind = match &mut node.shape {
            Shape::Scalar(kind) => scalar(*kind),
            Shape::Record(members) | Shape::Union(members) => {
                let mut fields = Vec::new();
                self.members(&mut fields, members, false)?;
                Type::Struct(fields)
            }
            Shape::List(items) => Type::List(Box::new(self.create("element", items)?)),
            Shape::Map(keys, values) => Type::Map(
                Box::new(self.create("key", keys)?),
                Box::new(self.create("value", values)?),
            ),
        };
        Ok(Field { source: Source { form, ..Source::default() }, ..Field::new(id, name, kind) })
    }

    /// Merges a type into a column that it fits.
    fn field(&mut self, field: &mut Field, node: &mut Node) -> Result<(), String> {
        node.slot = key(field.id);
        match (&mut field.kind, &mut node.shape) {
            (Type::Struct(fields), Shape::Record(members) | Shape::Union(members)) => {
                self.members(fields, members, false)?;
            }
            (Type::List(element), Shape::List(items)) => self.field(element, items)?,
            (Type::Map(key, value), Shape::Map(keys, values)) => {
                self.field(key, keys)?;
                self.field(value, values)?;
            }
            (kind, Shape::Scalar(wanted)) if widens(kind, &scalar(*wanted)) => {
                *kind = scalar(*wanted);
                self.has_grown = true;
            }
            _ => {}
        }
        Ok(())
    }
}

/// An id as the slot of a node.
pub(crate) fn key(id: i32) -> usize {
    id.cast_unsigned() as usize
}

/// The position of each member's column, if it has one.
fn assign(
    fields: &[Field],
    members: &[Member],
    record: Option<&String>,
    sealed: i32,
) -> Vec<Option<usize>> {
    let mut by_name = HashMap::<&str, Vec<(u8, usize)>>::new();
    let mut by_number = HashMap::<(&str, u32), Vec<usize>>::new();
    for (position, field) in fields.iter().enumerate().filter(|(_, field)| !field.source.whole) {
        by_name.entry(field.source_name()).or_default().push((1, position));
        for name in &field.source.former {
            by_name.entry(name.as_str()).or_default().push((2, position));
        }
        for (message, number) in &field.source.numbers {
            by_number.entry((message.as_str(), *number)).or_default().push(position);
        }
    }
    let mut candidates = Vec::new();
    for (index, member) in members.iter().enumerate() {
        let number = member.number.as_ref().map(|(message, number)| (&**message, *number));
        let numbered = number.and_then(|number| by_number.get(&number)).into_iter().flatten();
        let named = |name: &str| by_name.get(name).into_iter().flatten().copied();
        let aliased = member.aliases.iter().flat_map(|alias| named(alias));
        let by_names = named(&member.name).chain(aliased.map(|(rank, at)| (rank + 2, at)));
        let is_free = |&(rank, at): &(u8, usize)| {
            let Source { numbers, records, .. } = &fields[at].source;
            let is_own = record.is_some_and(|own| records.contains(own));
            number.is_none_or(|(own, _)| numbers.iter().all(|(message, _)| message != own))
                && (rank == 1 || is_own || records.is_empty() && numbers.is_empty())
        };
        for (rank, position) in numbered.map(|&at| (0, at)).chain(by_names.filter(is_free)) {
            // A record type's own column comes first, also under a former name.
            let records = &fields[position].source.records;
            let rank = (record.is_some_and(|own| !records.contains(own)), rank);
            candidates.push((fit(&fields[position], &member.node, sealed), rank, index, position));
        }
    }
    candidates.sort_unstable();
    let (mut positions, mut is_taken) = (vec![None; members.len()], vec![false; fields.len()]);
    for (fit, _, index, position) in candidates {
        if fit != Fit::Differs && positions[index].is_none() && !is_taken[position] {
            (positions[index], is_taken[position]) = (Some(position), true);
        }
    }
    positions
}

/// Records the names and the number by which other versions of `member` find the column.
fn remember(field: &mut Field, member: &Member, record: Option<&String>) {
    let records = &mut field.source.records;
    if let Some(record) = record.filter(|own| records.len() < SOURCES_MAX && !records.contains(own))
    {
        records.push(record.clone());
    }
    for name in [&member.name].into_iter().chain(&member.aliases) {
        let is_known = field.source_name() == name || field.source.former.contains(name);
        if !is_known && field.source.former.len() < SOURCES_MAX {
            field.source.former.push(name.clone());
        }
    }
    let numbers = &mut field.source.numbers;
    if let Some((message, number)) = &member.number
        && numbers.len() < SOURCES_MAX
        && numbers.iter().all(|(known, _)| known.as_str() != &**message)
    {
        numbers.push((message.to_string(), *number));
    }
}

fn fit(field: &Field, node: &Node, sealed: i32) -> Fit {
    match (&field.kind, &node.shape) {
        _ if field.source.form != form(&node.shape) => Fit::Differs,
        (Type::Struct(_), Shape::Record(_) | Shape::Union(_)) => Fit::Holds,
        (Type::List(element), Shape::List(items)) => fit(element, items, sealed),
        // Iceberg forbids changes to the keys of a map.
        (Type::Map(key, value), Shape::Map(keys, values))
            if fit(key, keys, sealed) == Fit::Holds =>
        {
            fit(value, values, sealed)
        }
        (kind, Shape::Scalar(wanted)) => match scalar(*wanted) {
            wanted if *kind == wanted || widens(&wanted, kind) => Fit::Holds,
            wanted if widens(kind, &wanted) && field.id > sealed => Fit::Widens,
            _ => Fit::Differs,
        },
        _ => Fit::Differs,
    }
}

/// The promotions of Iceberg's format version 2.
fn widens(from: &Type, to: &Type) -> bool {
    match (from, to) {
        (Type::Int, Type::Long) | (Type::Float, Type::Double) => true,
        (Type::Decimal { precision, scale }, Type::Decimal { precision: wider, scale: same }) => {
            precision < wider && scale == same
        }
        _ => false,
    }
}

fn form(shape: &Shape) -> Form {
    match shape {
        Shape::Scalar(Scalar::Json) => Form::Json,
        Shape::Scalar(Scalar::Time) => Form::Time,
        Shape::Union(_) => Form::Union,
        _ => Form::Plain,
    }
}

fn scalar(kind: Scalar) -> Type {
    match kind {
        Scalar::Boolean => Type::Boolean,
        Scalar::Int => Type::Int,
        // Spark cannot read a table with a column of type `time`.
        Scalar::Long | Scalar::Time => Type::Long,
        Scalar::Float => Type::Float,
        Scalar::Double => Type::Double,
        Scalar::Decimal { precision, scale } => Type::Decimal { precision, scale },
        Scalar::Date => Type::Date,
        Scalar::Timestamp => Type::Timestamp,
        Scalar::TimestampTz => Type::TimestampTz,
        Scalar::String | Scalar::Json => Type::String,
        Scalar::Binary => Type::Binary,
    }
}
