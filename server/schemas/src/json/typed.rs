//! A JSON Schema as a tree of types, and a payload as visits.
//!
//! A payload is not validated: a value of another type, and a property that is not declared, are
//! additional. The alternatives of an object share one record.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;

use chrono::{DateTime, NaiveDate};
use serde::Deserialize;
use serde::de::{self, Deserializer, MapAccess, SeqAccess};
use serde_json::value::RawValue;

use super::graph::{Graph, Id};
use super::types::Types;
use super::{Json, at_root, number, row};
use crate::format::Violation;
use crate::typed::{Additional, Member, Node, Scalar, Shape, TooLarge, Tree, TreeBudget, Visitor};

/// The subschemas and properties that building one tree may visit.
const STEPS_MAX: usize = 2_000_000;
/// Every integer below this is a double.
const EXACT_DOUBLE_MAX: f64 = 9_007_199_254_740_992.0;
/// A number without an exponent that is this short survives a double.
const EXACT_CHARS_MAX: usize = 15;

impl Json {
    pub(crate) fn tree(&self) -> Result<Tree, String> {
        TreeBudget::fit(|budget| {
            let graph = &self.graph;
            let mut mapper = Mapper { graph, budget, open: Vec::new(), steps_left: STEPS_MAX };
            let root = mapper.node(&Applied { all: vec![graph.root], any: Vec::new() }, 0)?;
            let has_additional = !matches!(root.shape, Shape::Scalar(Scalar::Json));
            Ok(Tree { root, has_additional, has_text: false })
        })
    }

    pub(crate) fn read<V: Visitor>(
        (tree, row): (&Tree, usize),
        payload: &[u8],
        additional: &mut Additional,
        visitor: &mut V,
    ) -> Result<(), Violation> {
        let value: &RawValue = serde_json::from_slice(payload)
            .map_err(|error| at_root(format!("invalid JSON: {error}")))?;
        let mut reader = Reader { additional, visitor };
        reader.value(&tree.root, row, value.get()).map_err(|Failure(reason)| at_root(reason))
    }
}

/// The schemas of a value: those that always apply, and those of alternatives and conditions.
#[derive(Default)]
struct Applied {
    all: Vec<Id>,
    any: Vec<Id>,
}

impl Applied {
    fn push(&mut self, id: Id, is_certain: bool) {
        if is_certain { self.all.push(id) } else { self.any.push(id) }
    }
}

/// The schemas that declare the parts of a value, and whether each always applies.
type Declaring = [(Id, bool)];

struct Mapper<'a> {
    graph: &'a Graph,
    budget: TreeBudget,
    /// For each object and array around the current value, the schemas that declare its parts.
    open: Vec<Vec<Id>>,
    steps_left: usize,
}

impl Mapper<'_> {
    fn spend(&mut self, steps: usize) -> Result<(), TooLarge> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or(TooLarge)?;
        Ok(())
    }

    fn node(&mut self, applied: &Applied, depth: usize) -> Result<Node, TooLarge> {
        let graph = self.graph;
        let can_nest = self.budget.take(depth)?;
        let mut types = graph.common_types(&applied.all);
        if types == Types::ALL && !applied.any.is_empty() {
            types = applied.any.iter().map(|id| graph[*id].types()).collect();
        }
        let certain = graph.conjuncts(applied.all.iter().copied());
        let roots: Vec<Id> = applied.all.iter().chain(&applied.any).copied().collect();
        let declaring = row::declaring_nodes(graph, &roots).into_iter();
        let declaring: Vec<_> =
            declaring.map(|id| (id, certain.binary_search(&id).is_ok())).collect();
        self.spend(declaring.iter().map(|(id, _)| 1 + graph[*id].properties.len()).sum())?;
        if types == Types::ALL {
            // Many schemas declare properties without a type.
            let is_object = declaring.iter().any(|(id, _)| !graph[*id].properties.is_empty());
            types = if is_object { Types::OBJECT } else { Types::NONE };
        }
        let kinds = [Types::BOOLEAN, Types::NUMBER, Types::STRING, Types::ARRAY, Types::OBJECT];
        let kinds: Vec<Types> =
            kinds.into_iter().map(|kind| kind & types).filter(|it| !it.is_empty()).collect();
        let shape = match kinds[..] {
            [only] => self.shape(only, &declaring, depth, can_nest)?,
            [_, _, ..] if can_nest => {
                let mut members = Vec::new();
                for &kind in &kinds {
                    let can_nest = self.budget.take(depth + 1)?;
                    let shape = self.shape(kind, &declaring, depth + 1, can_nest)?;
                    members.push(Member::new(branch_name(kind), Node::new(shape, 0)));
                }
                Shape::Union(members)
            }
            _ => Shape::Scalar(Scalar::Json),
        };
        Ok(Node::new(shape, 0))
    }

    fn shape(
        &mut self,
        kind: Types,
        declaring: &Declaring,
        depth: usize,
        can_nest: bool,
    ) -> Result<Shape, TooLarge> {
        let graph = self.graph;
        let ids = || declaring.iter().map(|(id, _)| *id);
        Ok(Shape::Scalar(match kind {
            Types::BOOLEAN => Scalar::Boolean,
            Types::INTEGER => Scalar::Long,
            Types::STRING => {
                // A schema that narrows another does not repeat its format, but an alternative would.
                let of_strings = |id: &Id| {
                    let node = &graph[*id];
                    let has_strings = node.declared.is_some_and(|it| it.overlaps(Types::STRING));
                    has_strings && node.in_place().next().is_none()
                };
                let first = ids().find_map(|id| graph[id].format);
                let agree = ids().filter(of_strings).all(|id| graph[id].format == first);
                first.filter(|_| agree).unwrap_or(Scalar::String)
            }
            Types::ARRAY | Types::OBJECT => {
                let mut parts: Vec<Id> =
                    ids().filter(|id| graph[*id].nested().next().is_some()).collect();
                parts.sort_unstable();
                if !can_nest || self.open.contains(&parts) {
                    return Ok(Shape::Scalar(Scalar::Json));
                }
                self.open.push(parts);
                let shape = if kind == Types::ARRAY {
                    self.array(declaring, depth + 1)?
                } else {
                    self.object(declaring, depth + 1)?
                };
                self.open.pop();
                return Ok(shape.unwrap_or(Shape::Scalar(Scalar::Json)));
            }
            _ => Scalar::Double,
        }))
    }

    /// `None` for a tuple, or if the items have no schema.
    fn array(&mut self, declaring: &Declaring, depth: usize) -> Result<Option<Shape>, TooLarge> {
        let graph = self.graph;
        if declaring.iter().any(|(id, _)| !graph[*id].prefix.is_empty()) {
            return Ok(None);
        }
        let items = self.parts(declaring, depth, |id| graph[id].items)?;
        Ok(items.map(Shape::List))
    }

    /// `None` for an object that declares neither properties nor the type of its values.
    fn object(&mut self, declaring: &Declaring, depth: usize) -> Result<Option<Shape>, TooLarge> {
        let graph = self.graph;
        let (mut names, mut schemas) = (Vec::new(), HashMap::<&str, Applied>::new());
        for &(id, is_certain) in declaring {
            let mut properties: Vec<_> = graph[id].properties.iter().collect();
            properties.sort_by_key(|property| property.position);
            for property in properties {
                let applied = schemas.entry(&property.name).or_insert_with(|| {
                    names.push(property.name.as_str());
                    Applied::default()
                });
                applied.push(property.schema, is_certain);
            }
        }
        if names.is_empty() {
            if declaring.iter().any(|(id, _)| !graph[*id].patterns.is_empty()) {
                return Ok(None);
            }
            self.budget.take(depth)?;
            let keys = Box::new(Node::new(Shape::Scalar(Scalar::String), 0));
            let values = self.parts(declaring, depth, |id| graph[id].additional)?;
            return Ok(values.map(|values| Shape::Map(keys, values)));
        }
        let mut members = Vec::new();
        for name in &names {
            members.push(Member::new(name, self.node(&schemas[name], depth)?));
        }
        // The origins list the members by name, for a binary search.
        let mut order: Vec<usize> = (0..names.len()).collect();
        order.sort_unstable_by_key(|&position| names[position]);
        members.iter_mut().zip(order).for_each(|(member, next)| member.node.origin = next);
        Ok(Some(Shape::Record(members)))
    }

    /// The type of the items of an array or the values of a map, if a schema restricts them.
    fn parts(
        &mut self,
        declaring: &Declaring,
        depth: usize,
        part: impl Fn(Id) -> Option<Id>,
    ) -> Result<Option<Box<Node>>, TooLarge> {
        let mut applied = Applied::default();
        for &(id, is_certain) in declaring {
            if let Some(part) = part(id).filter(|id| ![Id::ANY, Id::NEVER].contains(id)) {
                applied.push(part, is_certain);
            }
        }
        if applied.all.is_empty() && applied.any.is_empty() {
            return Ok(None);
        }
        Ok(Some(Box::new(self.node(&applied, depth)?)))
    }
}

fn branch_name(kind: Types) -> &'static str {
    kind.names().first().copied().unwrap_or("number")
}

struct Failure(String);

impl From<TooLarge> for Failure {
    fn from(error: TooLarge) -> Self {
        Self(error.to_string())
    }
}

struct Reader<'a, V> {
    additional: &'a mut Additional,
    visitor: &'a mut V,
}

impl<V: Visitor> Reader<'_, V> {
    /// `json` is one valid value without surrounding space.
    fn value(&mut self, node: &Node, row: usize, json: &str) -> Result<(), Failure> {
        if self.visitor.is_set(node.slot, row) {
            self.visitor.clear(node.slot, row)?;
        }
        let is_exact = match (&node.shape, json.as_bytes().first()) {
            (_, Some(b'n')) => true,
            (Shape::Scalar(kind), _) => self.scalar(*kind, node.slot, row, json)?,
            (Shape::Union(members), first) => {
                let is_named = |member: &&Member| match first {
                    Some(b't' | b'f') => member.name == "boolean",
                    Some(b'"') => member.name == "string",
                    Some(b'[') => member.name == "array",
                    Some(b'{') => member.name == "object",
                    _ => member.name == "integer" || member.name == "number",
                };
                let member = members.iter().find(is_named);
                if let Some(member) = member {
                    self.visitor.open(node.slot, row);
                    self.value(&member.node, row, json)?;
                }
                member.is_some()
            }
            (Shape::Record(members), Some(b'{')) => {
                self.visitor.open(node.slot, row);
                self.record(members, row, json)?;
                true
            }
            (Shape::List(values), Some(b'[')) | (Shape::Map(_, values), Some(b'{')) => {
                self.visitor.open(node.slot, row);
                self.items(node, values, json)?;
                true
            }
            _ => false,
        };
        if !is_exact {
            self.additional.push(json.to_owned())?;
        }
        Ok(())
    }

    fn record(&mut self, members: &[Member], row: usize, json: &str) -> Result<(), Failure> {
        let mut next = 0;
        for_each_part(json, &mut |name, json| {
            // Properties mostly come in the order of the schema.
            let is_next = members.get(next).is_some_and(|member| member.name == name);
            let position = is_next.then_some(next).or_else(|| {
                let compare = |it: &Member| members[it.node.origin].name.as_str().cmp(name);
                Some(members[members.binary_search_by(compare).ok()?].node.origin)
            });
            let count = self.additional.count();
            match position {
                Some(position) => {
                    next = position + 1;
                    self.value(&members[position].node, row, json)?;
                }
                None => self.additional.push(json.to_owned())?,
            }
            Ok(self.additional.within(count, || name)?)
        })
    }

    fn items(&mut self, node: &Node, values: &Node, json: &str) -> Result<(), Failure> {
        for_each_part(json, &mut |name, json| {
            let (item, count) = (self.visitor.item(node.slot)?, self.additional.count());
            self.value(values, item.row, json)?;
            if let Shape::Map(keys, _) = &node.shape {
                self.visitor.bytes(keys.slot, item.row, name.as_bytes())?;
                return Ok(self.additional.within(count, || name)?);
            }
            Ok(self.additional.within(count, || item.index.to_string())?)
        })
    }

    /// Returns whether the visitor got the exact value.
    fn scalar(
        &mut self,
        kind: Scalar,
        slot: usize,
        row: usize,
        json: &str,
    ) -> Result<bool, TooLarge> {
        let visitor = &mut *self.visitor;
        let is_exact = match kind {
            Scalar::Boolean => json.parse::<bool>().ok().map(|value| {
                visitor.boolean(slot, row, value);
                true
            }),
            Scalar::Long => integer(json).map(|value| {
                visitor.integer(slot, row, value);
                true
            }),
            Scalar::Double => double(json).map(|(value, is_exact)| {
                visitor.double(slot, row, value);
                is_exact
            }),
            Scalar::Date => string(json).and_then(|text| date(&text)).map(|days| {
                visitor.integer(slot, row, days.into());
                true
            }),
            Scalar::TimestampTz => {
                string(json).and_then(|text| instant(&text)).map(|(micros, is_exact)| {
                    visitor.integer(slot, row, micros);
                    is_exact
                })
            }
            Scalar::String => {
                let Some(text) = string(json) else { return Ok(false) };
                visitor.bytes(slot, row, text.as_bytes())?;
                Some(true)
            }
            _ => {
                visitor.bytes(slot, row, json.as_bytes())?;
                Some(true)
            }
        };
        Ok(is_exact == Some(true))
    }
}

fn string(json: &str) -> Option<Cow<'_, str>> {
    let content = json.strip_prefix('"')?.strip_suffix('"')?;
    if content.contains('\\') {
        serde_json::from_str(json).ok().map(Cow::Owned)
    } else {
        Some(Cow::Borrowed(content))
    }
}

/// Also reads `12.0` and `1e3`, which JSON Schema counts as integers.
fn integer(json: &str) -> Option<i64> {
    json.parse().ok().or_else(|| {
        let (value, is_exact) = double(json)?;
        let is_whole = is_exact && value.fract() == 0.0 && value.abs() < EXACT_DOUBLE_MAX;
        is_whole.then(|| format!("{value:.0}").parse().ok())?
    })
}

/// The nearest double, and whether it keeps the number's digits.
fn double(json: &str) -> Option<(f64, bool)> {
    let value = json.parse::<f64>().ok().filter(|value| value.is_finite())?;
    let is_exact = (json.len() <= EXACT_CHARS_MAX && !json.contains(['e', 'E']))
        || match json.parse::<i128>() {
            Ok(whole) => format!("{value:.0}").parse() == Ok(whole),
            Err(_) => number::is_representable(json),
        };
    Some((value, is_exact))
}

fn date(text: &str) -> Option<i32> {
    let date: NaiveDate = text.parse().ok().filter(|_| text.len() == "2026-12-26".len())?;
    Some(date.to_epoch_days())
}

/// Microseconds, and whether the text has neither more digits nor a leap second.
fn instant(text: &str) -> Option<(i64, bool)> {
    let time = DateTime::parse_from_rfc3339(text).ok()?;
    let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
    let is_short = fraction.bytes().take_while(u8::is_ascii_digit).skip(6).all(|it| it == b'0');
    Some((time.timestamp_micros(), is_short && time.timestamp_subsec_nanos() < 1_000_000_000))
}

type Visit<'a> = dyn FnMut(&str, &str) -> Result<(), Failure> + 'a;

/// Visits the members of an object by name, or the items of an array with an empty name.
fn for_each_part(json: &str, visit: &mut Visit<'_>) -> Result<(), Failure> {
    let mut failure = None;
    let parts = Parts { visit, failure: &mut failure };
    let parsed = serde_json::Deserializer::from_str(json).deserialize_any(parts);
    failure.map_or(parsed.map_err(|error| Failure(format!("invalid JSON: {error}"))), Err)
}

struct Parts<'a, 'b> {
    visit: &'a mut Visit<'b>,
    failure: &'a mut Option<Failure>,
}

#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl Parts<'_, '_> {
    fn part<E: de::Error>(&mut self, name: &str, value: &RawValue) -> Result<(), E> {
        *self.failure = (self.visit)(name, value.get()).err();
        if self.failure.is_some() { Err(E::custom("stopped")) } else { Ok(()) }
    }
}

impl<'de> de::Visitor<'de> for Parts<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut access: A) -> Result<(), A::Error> {
        while let Some((Name(name), value)) = access.next_entry::<Name<'de>, &'de RawValue>()? {
            self.part::<A::Error>(&name, value)?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut access: A) -> Result<(), A::Error> {
        while let Some(value) = access.next_element::<&'de RawValue>()? {
            self.part::<A::Error>("", value)?;
        }
        Ok(())
    }
}
