//! An Avro schema as a tree of types, and a payload as visits.
//!
//! A payload is checked as it is read. Only one with values that become text is validated first.

use std::collections::HashMap;

use serde_json::Value;

use super::decimal::{self, Decimal};
use super::fault::Fault;
use super::graph::{Graph, Id, Kind, Logical, Record, Union, split_name};
use super::temporal::Temporal;
use super::wire::Cursor;
use super::{Avro, decode, validate};
use crate::format::Violation;
use crate::memory::Meter;
use crate::typed::{
    Additional, Member, Node, Scalar, Shape, TooLarge, Tree, TreeBudget, Visitor, put_text,
};

/// The digits that fit in 128 bits.
const PRECISION_MAX: u8 = 38;

impl From<TooLarge> for Fault {
    fn from(error: TooLarge) -> Self {
        Self::new(error.to_string())
    }
}

impl Avro {
    pub(crate) fn tree(&self) -> Result<Tree, String> {
        TreeBudget::fit(|budget| {
            let graph = &self.graph;
            let mut mapper =
                Mapper { graph, budget, open: Vec::new(), has_additional: false, has_text: false };
            let root = mapper.node(graph.root, 0)?;
            Ok(Tree { root, has_additional: mapper.has_additional, has_text: mapper.has_text })
        })
    }

    pub(crate) fn read<V: Visitor>(
        &self,
        (tree, row): (&Tree, usize),
        payload: &[u8],
        additional: &mut Additional,
        meter: &mut Meter<'_>,
        visitor: &mut V,
    ) -> Result<(), Violation> {
        let graph = &self.graph;
        let mut reader = Reader { graph, cursor: Cursor::new(payload), additional, meter, visitor };
        if self.is_bytes() {
            return Ok(reader.binary(&tree.root, row, graph[graph.root].logical, payload)?);
        }
        if tree.has_text {
            validate::payload(graph, payload)?;
        }
        reader.value(&tree.root, row)?;
        Ok(reader.cursor.end()?)
    }
}

struct Mapper<'a> {
    graph: &'a Graph,
    budget: TreeBudget,
    /// The records around the current type.
    open: Vec<Id>,
    has_additional: bool,
    has_text: bool,
}

impl Mapper<'_> {
    fn node(&mut self, id: Id, depth: usize) -> Result<Node, TooLarge> {
        let can_nest = self.budget.take(depth)?;
        let shape = self.shape(id, depth, can_nest)?;
        self.has_text |= shape.is_none();
        Ok(Node::new(shape.unwrap_or(Shape::Scalar(Scalar::Json)), id))
    }

    /// `None` for a type that becomes JSON.
    fn shape(&mut self, id: Id, depth: usize, can_nest: bool) -> Result<Option<Shape>, TooLarge> {
        let graph = self.graph;
        if let Some(logical) = graph[id].logical {
            return Ok(Some(Shape::Scalar(self.logical(logical))));
        }
        Ok(Some(match &graph[id].kind {
            Kind::Boolean => Shape::Scalar(Scalar::Boolean),
            Kind::Int => Shape::Scalar(Scalar::Int),
            Kind::Long => Shape::Scalar(Scalar::Long),
            Kind::Float => Shape::Scalar(Scalar::Float),
            Kind::Double => Shape::Scalar(Scalar::Double),
            Kind::Bytes | Kind::Fixed(_) => Shape::Scalar(Scalar::Binary),
            Kind::Null | Kind::String | Kind::Enum(_) => Shape::Scalar(Scalar::String),
            Kind::Union(union) => return self.union(union, depth, can_nest),
            _ if !can_nest || self.open.contains(&id) => return Ok(None),
            Kind::Array(items) => Shape::List(Box::new(self.node(*items, depth + 1)?)),
            Kind::Map(values) => {
                self.budget.take(depth)?;
                let keys = Node::new(Shape::Scalar(Scalar::String), id);
                Shape::Map(Box::new(keys), Box::new(self.node(*values, depth + 1)?))
            }
            Kind::Record(record) => return self.record(id, record, depth),
        }))
    }

    fn logical(&mut self, logical: Logical) -> Scalar {
        match logical {
            Logical::Uuid => Scalar::String,
            Logical::Decimal(Decimal { precision, scale }) => {
                match (u8::try_from(precision), u8::try_from(scale)) {
                    (Ok(precision @ ..=PRECISION_MAX), Ok(scale)) => {
                        Scalar::Decimal { precision, scale }
                    }
                    _ => Scalar::String,
                }
            }
            Logical::Temporal(Temporal::Date) => Scalar::Date,
            Logical::Temporal(Temporal::Time(_)) => Scalar::Time,
            Logical::Temporal(Temporal::Timestamp(digits)) => {
                self.has_additional |= digits != 6;
                Scalar::TimestampTz
            }
            Logical::Temporal(Temporal::LocalTimestamp(digits)) => {
                self.has_additional |= digits != 6;
                Scalar::Timestamp
            }
        }
    }

    /// A field of type `null` has neither bytes nor a value, and is left out.
    fn record(&mut self, id: Id, record: &Record, depth: usize) -> Result<Option<Shape>, TooLarge> {
        let graph = self.graph;
        let mut members = Vec::new();
        self.open.push(id);
        for field in record.fields.iter().filter(|it| !matches!(graph[it.id].kind, Kind::Null)) {
            let member = Member::new(&field.name, self.node(field.id, depth + 1)?);
            let aliases = field.aliases.iter().map(|alias| String::from(&**alias)).collect();
            members.push(Member { aliases, ..member });
        }
        self.open.pop();
        Ok((!members.is_empty()).then_some(Shape::Record(members)))
    }

    fn union(
        &mut self,
        union: &Union,
        depth: usize,
        can_nest: bool,
    ) -> Result<Option<Shape>, TooLarge> {
        let graph = self.graph;
        let branches = union.branches.iter().copied();
        let branches: Vec<Id> = branches.filter(|id| !graph.is_nullable(*id)).collect();
        match branches[..] {
            [] => return Ok(Some(Shape::Scalar(Scalar::String))),
            [only] => return self.shape(only, depth, can_nest),
            _ if !can_nest => return Ok(None),
            _ => {}
        }
        let short = |id: Id| split_name(graph[id].kind.label()).1;
        let mut uses = HashMap::<&str, usize>::new();
        branches.iter().for_each(|&id| *uses.entry(short(id)).or_default() += 1);
        let mut members = Vec::new();
        for &id in &branches {
            let node = self.node(id, depth + 1)?;
            let kind = &graph[id].kind;
            let name = if uses[short(id)] > 1 { kind.label() } else { short(id) };
            let aliases = kind.name().into_iter().flat_map(|name| name.aliases.iter());
            let aliases = aliases.map(|alias| split_name(alias).1.to_owned()).collect();
            members.push(Member { aliases, ..Member::new(name, node) });
        }
        Ok(Some(Shape::Union(members)))
    }
}

struct Reader<'a, 'b, V> {
    graph: &'a Graph,
    cursor: Cursor<'a>,
    additional: &'a mut Additional,
    meter: &'a mut Meter<'b>,
    visitor: &'a mut V,
}

impl<V: Visitor> Reader<'_, '_, V> {
    fn value(&mut self, node: &Node, row: usize) -> Result<(), Fault> {
        let (graph, slot, mut id) = (self.graph, node.slot, node.origin);
        let mut branch = 0;
        if let Kind::Union(union) = &graph[id].kind {
            branch = self.cursor.index(union.branches.len(), "union")?;
            id = union.branches[branch];
        }
        if matches!(graph[id].kind, Kind::Null) {
            return Ok(());
        }
        match &node.shape {
            Shape::Scalar(Scalar::Json) => {
                let value = decode::value(graph, id, &mut self.cursor, self.meter)?;
                Ok(put_text(self.visitor, node, row, &value)?)
            }
            Shape::Scalar(_) => self.scalar(node, row, id),
            Shape::Record(members) => {
                self.visitor.open(slot, row);
                self.record(members, row)
            }
            Shape::Union(members) => {
                // The members lack the null branch, which may come before this one.
                let member = members.get(branch).filter(|member| member.node.origin == id);
                self.visitor.open(slot, row);
                self.value(&member.unwrap_or_else(|| &members[branch - 1]).node, row)
            }
            Shape::List(items) => self.items(slot, row, None, items),
            Shape::Map(keys, values) => self.items(slot, row, Some(keys.slot), values),
        }
    }

    #[inline]
    fn record(&mut self, members: &[Member], row: usize) -> Result<(), Fault> {
        for member in members {
            let count = self.additional.count();
            self.value(&member.node, row).map_err(|fault| fault.in_field(&member.name))?;
            self.additional.within(count, || member.name.as_str())?;
        }
        Ok(())
    }

    /// Reads an array, or a map if there is a slot for `keys`. The visitor bounds their length.
    fn items(
        &mut self,
        slot: usize,
        row: usize,
        keys: Option<usize>,
        values: &Node,
    ) -> Result<(), Fault> {
        self.visitor.open(slot, row);
        while let Some(block) = self.cursor.block()? {
            for _ in 0..block.count {
                let (item, count) = (self.visitor.item(slot)?, self.additional.count());
                if let Some(keys) = keys {
                    let key = self.cursor.utf8()?;
                    let text = || String::from_utf8_lossy(key);
                    self.visitor.bytes(keys, item.row, key)?;
                    self.value(values, item.row).map_err(|fault| fault.in_entry(&text()))?;
                    self.additional.within(count, text)?;
                } else {
                    self.value(values, item.row).map_err(|it| it.in_item(item.index as u64))?;
                    self.additional.within(count, || item.index.to_string())?;
                }
            }
            self.cursor.end_block(block)?;
        }
        Ok(())
    }

    #[inline]
    fn scalar(&mut self, node: &Node, row: usize, id: Id) -> Result<(), Fault> {
        let (graph, slot) = (self.graph, node.slot);
        let logical = graph[id].logical;
        match &graph[id].kind {
            Kind::Boolean => self.visitor.boolean(slot, row, self.cursor.boolean()?),
            Kind::Int => {
                let value = self.cursor.int()?;
                self.integer(slot, row, logical, value)?;
            }
            Kind::Long => {
                let value = self.cursor.long()?;
                self.integer(slot, row, logical, value)?;
            }
            Kind::Float => self.visitor.float(slot, row, f32::from_le_bytes(self.cursor.array()?)),
            Kind::Double => {
                self.visitor.double(slot, row, f64::from_le_bytes(self.cursor.array()?));
            }
            Kind::String => self.visitor.bytes(slot, row, self.cursor.utf8()?)?,
            Kind::Enum(symbols) => {
                let index = self.cursor.index(symbols.symbols.len(), "enum")?;
                self.visitor.bytes(slot, row, symbols.symbols[index].as_bytes())?;
            }
            Kind::Fixed(fixed) => {
                let bytes = self.cursor.take(fixed.size)?;
                self.binary(node, row, logical, bytes)?;
            }
            Kind::Bytes => {
                let bytes = self.cursor.bytes()?;
                self.binary(node, row, logical, bytes)?;
            }
            _ => return Err(Fault::new("the tree of types belongs to another schema")),
        }
        Ok(())
    }

    #[inline]
    fn integer(
        &mut self,
        slot: usize,
        row: usize,
        logical: Option<Logical>,
        value: i64,
    ) -> Result<(), TooLarge> {
        let digits = match logical {
            Some(Logical::Temporal(
                Temporal::Time(digits)
                | Temporal::Timestamp(digits)
                | Temporal::LocalTimestamp(digits),
            )) => digits,
            _ => 6,
        };
        let (micros, is_exact) = match digits {
            3 => (value.checked_mul(1_000), true),
            9 => (Some(value.div_euclid(1_000)), value % 1_000 == 0),
            _ => (Some(value), true),
        };
        if let Some(micros) = micros {
            self.visitor.integer(slot, row, micros);
        }
        if micros.is_none() || !is_exact {
            self.additional.push(decode::integer(value, logical).to_string())?;
        }
        Ok(())
    }

    fn binary(
        &mut self,
        node: &Node,
        row: usize,
        logical: Option<Logical>,
        bytes: &[u8],
    ) -> Result<(), Fault> {
        match (&node.shape, logical, <[u8; 16]>::try_from(bytes)) {
            (Shape::Scalar(Scalar::Decimal { precision, .. }), ..) => {
                let limit = 10_u128.pow((*precision).into());
                let value = unscaled(bytes).filter(|value| value.unsigned_abs() < limit);
                let too_long =
                    || Fault::new(format!("the decimal has more than {precision} digits"));
                self.visitor.decimal(node.slot, row, value.ok_or_else(too_long)?);
            }
            (_, Some(Logical::Uuid), Ok(bytes)) => {
                let mut text = [0; 36];
                apache_avro::Uuid::from_bytes(bytes).hyphenated().encode_lower(&mut text);
                self.visitor.bytes(node.slot, row, &text)?;
            }
            (_, Some(_), _) => {
                let text: Value = decode::binary(bytes, logical)?;
                put_text(self.visitor, node, row, &text)?;
            }
            (_, None, _) => self.visitor.bytes(node.slot, row, bytes)?,
        }
        Ok(())
    }
}

/// A big-endian two's complement integer, if it fits.
#[inline]
fn unscaled(bytes: &[u8]) -> Option<i128> {
    let sign = bytes.first().map_or(0, |&first| decimal::sign_byte(first));
    let (padding, digits) = bytes.split_at(bytes.len().saturating_sub(16));
    let mut all = [sign; 16];
    all[16 - digits.len()..].copy_from_slice(digits);
    let fits = decimal::sign_byte(all[0]) == sign && padding.iter().all(|&byte| byte == sign);
    fits.then(|| i128::from_be_bytes(all))
}
