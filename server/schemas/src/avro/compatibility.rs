//! Whether a reader's schema resolves all data of a writer's, by "Schema Resolution" in the Avro
//! specification.
//!
//! Each pair of types is compared once, from a queue, so recursive types end and chains of named
//! types need no stack. A writer's type selects one branch of a reader's union, so there is no
//! backtracking. Logical types do not count, except that a decimal must keep its scale and digits.

use std::collections::HashSet;
use std::mem::discriminant;

use super::fault::clip;
use super::graph::{Enum, Graph, Id, Kind, Logical, Name, Node, Record, Union};
use crate::format::Incompatibility;
use crate::limits::INCOMPATIBILITIES_MAX;

/// The fields, symbols and branches that one comparison examines. A schema within the size limits
/// needs fewer against itself; only pairs that grow quadratically reach it.
const STEPS_MAX: usize = 10_000_000;
/// The steps that a queued pair counts as, which bounds the queue.
const PAIR_STEPS: usize = 10;
/// The fields of a path, and the symbols of an enum, that a message lists.
const LISTED_MAX: usize = 20;

pub(super) fn check(reader: &Graph, writer: &Graph) -> Vec<Incompatibility> {
    let mut checker = Checker {
        reader,
        writer,
        pairs: Vec::new(),
        seen: HashSet::new(),
        found: Vec::new(),
        steps: 0,
    };
    checker.compare(reader.root, writer.root, Place { parent: None, field: None });
    let mut next = 0;
    while next < checker.pairs.len() && !checker.is_finished() {
        checker.expand(next);
        next += 1;
    }
    if checker.steps > STEPS_MAX {
        let reason = format!("the comparison takes more than {STEPS_MAX} steps");
        checker.report("SCHEMA_TOO_COMPLEX", Place { parent: None, field: None }, reason);
    }
    checker.found
}

/// A position in the reader's schema.
#[derive(Clone, Copy)]
struct Place<'a> {
    /// An index into [`Checker::pairs`].
    parent: Option<usize>,
    field: Option<&'a str>,
}

#[derive(Clone, Copy)]
struct Pair<'a> {
    reader: Id,
    writer: Id,
    place: Place<'a>,
}

struct Checker<'a> {
    reader: &'a Graph,
    writer: &'a Graph,
    /// Types whose members are to be compared, in the order in which they were reached.
    pairs: Vec<Pair<'a>>,
    seen: HashSet<(Id, Id)>,
    found: Vec<Incompatibility>,
    steps: usize,
}

impl<'a> Checker<'a> {
    fn is_finished(&self) -> bool {
        self.found.len() >= INCOMPATIBILITIES_MAX || self.steps > STEPS_MAX
    }

    /// Compares two types, and queues them if they have members.
    fn compare(&mut self, reader: Id, writer: Id, place: Place<'a>) {
        if self.is_finished() {
            return;
        }
        self.steps += 1;
        let (own, other) = (&self.reader[reader], &self.writer[writer]);
        match (&own.kind, &other.kind) {
            (_, Kind::Union(union)) => {
                union.branches.iter().for_each(|&branch| self.compare(reader, branch, place));
            }
            (Kind::Union(union), _) => match self.select(union, other) {
                Some(branch) => self.compare(branch, writer, place),
                None => {
                    let reason =
                        format!("the reader's union has no branch for {}", describe(other));
                    self.report("MISSING_UNION_BRANCH", place, reason);
                }
            },
            (_, kind) => {
                if let Some(mismatch) = mismatch(own, other) {
                    let (rule, reason) = mismatch.explain(own, other);
                    self.report(rule, place, reason);
                } else if has_members(kind) && self.seen.insert((reader, writer)) {
                    self.steps += PAIR_STEPS;
                    self.pairs.push(Pair { reader, writer, place });
                }
            }
        }
    }

    /// The branch with the writer's type or full name, or else the first that matches.
    fn select(&mut self, union: &Union, writer: &Node) -> Option<Id> {
        let reader = self.reader;
        let matches = |&id: &Id| mismatch(&reader[id], writer).is_none();
        let same = reader.branch(union, writer.kind.label()).map(|index| union.branches[index]);
        same.filter(matches).or_else(|| {
            self.steps += union.branches.len();
            // A namesake that does not match explains the failure best.
            union.branches.iter().copied().find(matches).or(same)
        })
    }

    fn expand(&mut self, index: usize) {
        let Pair { reader, writer, place } = self.pairs[index];
        match (&self.reader[reader].kind, &self.writer[writer].kind) {
            (Kind::Record(own), Kind::Record(other)) => self.fields(own, other, index),
            (Kind::Enum(own), Kind::Enum(other)) => self.symbols(own, other, place),
            (Kind::Array(own), Kind::Array(other)) | (Kind::Map(own), Kind::Map(other)) => {
                self.compare(*own, *other, place);
            }
            _ => {}
        }
    }

    fn fields(&mut self, reader: &'a Record, writer: &Record, parent: usize) {
        for field in &reader.fields {
            self.steps += 1 + field.aliases.len();
            let place = Place { parent: Some(parent), field: Some(&field.name) };
            let mut names = std::iter::once(&field.name).chain(&field.aliases);
            match names.find_map(|name| writer.field(name)) {
                Some(written) => self.compare(field.id, written.id, place),
                None if field.default.is_some() || self.is_finished() => {}
                None => self.report(
                    "READER_FIELD_MISSING_DEFAULT_VALUE",
                    place,
                    format!(
                        "the reader's field {} has no default, and the writer lacks it",
                        clip(&field.name)
                    ),
                ),
            }
        }
    }

    fn symbols(&mut self, reader: &Enum, writer: &Enum, place: Place<'a>) {
        if reader.has_default {
            return;
        }
        self.steps += writer.symbols.len();
        let mut missing = writer.symbols.iter().filter(|symbol| reader.position(symbol).is_none());
        let mut listed: Vec<_> = missing.by_ref().take(LISTED_MAX).map(|each| clip(each)).collect();
        listed.extend(missing.next().map(|_| "...".into()));
        if !listed.is_empty() {
            let reason = format!(
                "the reader's enum {} has no default and lacks the writer's symbols {}",
                clip(&reader.name.full),
                listed.join(", ")
            );
            self.report("MISSING_ENUM_SYMBOLS", place, reason);
        }
    }

    fn report(&mut self, rule: &'static str, place: Place<'a>, reason: String) {
        self.found.push(Incompatibility { rule, path: self.path(place), reason });
    }

    /// The outermost record's name, or `$`, and then the fields.
    fn path(&self, mut place: Place<'a>) -> String {
        let mut fields = Vec::new();
        let mut outermost = self.reader.root;
        while let Some(parent) = place.parent {
            fields.extend(place.field);
            Pair { reader: outermost, place, .. } = self.pairs[parent];
        }
        if fields.len() > LISTED_MAX {
            fields.truncate(LISTED_MAX);
            fields.push("(...)");
        }
        fields.push(self.reader[outermost].kind.name().map_or("$", Name::simple));
        fields.into_iter().rev().map(clip).collect::<Vec<_>>().join(".")
    }
}

fn has_members(kind: &Kind) -> bool {
    matches!(kind, Kind::Record(_) | Kind::Enum(_) | Kind::Array(_) | Kind::Map(_))
}

/// Why two types that are not unions do not match, whatever their members.
#[derive(Clone, Copy)]
enum Mismatch {
    Type,
    Name,
    Size,
    Decimal,
}

fn mismatch(reader: &Node, writer: &Node) -> Option<Mismatch> {
    if discriminant(&reader.kind) != discriminant(&writer.kind) {
        return (!is_promotion(&reader.kind, &writer.kind)).then_some(Mismatch::Type);
    }
    if let (Some(own), Some(other)) = (reader.kind.name(), writer.kind.name())
        && own.simple() != other.simple()
        && own.aliases.binary_search(&other.full).is_err()
    {
        return Some(Mismatch::Name);
    }
    if let (Kind::Fixed(own), Kind::Fixed(other)) = (&reader.kind, &writer.kind)
        && own.size != other.size
    {
        return Some(Mismatch::Size);
    }
    match (reader.logical, writer.logical) {
        (Some(Logical::Decimal(own)), Some(Logical::Decimal(other))) => (own.scale != other.scale
            || own.precision < other.precision)
            .then_some(Mismatch::Decimal),
        _ => None,
    }
}

fn is_promotion(reader: &Kind, writer: &Kind) -> bool {
    matches!(
        (writer, reader),
        (Kind::Int, Kind::Long | Kind::Float | Kind::Double)
            | (Kind::Long, Kind::Float | Kind::Double)
            | (Kind::Float, Kind::Double)
            | (Kind::String, Kind::Bytes)
            | (Kind::Bytes, Kind::String)
    )
}

impl Mismatch {
    /// The rule and the reason.
    fn explain(self, reader: &Node, writer: &Node) -> (&'static str, String) {
        let (rule, verb) = match self {
            Self::Type | Self::Decimal => ("TYPE_MISMATCH", "cannot read"),
            Self::Name => ("NAME_MISMATCH", "has no alias for"),
            Self::Size => ("FIXED_SIZE_MISMATCH", "differs in size from"),
        };
        let remedy = match self {
            Self::Decimal => {
                ", because values would be misread. Add a new field instead, or set the subject's \
                 compatibility to NONE for this version if all consumers use the writer's schema"
            }
            _ => "",
        };
        let (reader, writer) = (describe(reader), describe(writer));
        (rule, format!("the reader's {reader} {verb} the writer's {writer}{remedy}"))
    }
}

fn describe(node: &Node) -> String {
    let base = match (&node.kind, node.kind.name()) {
        (Kind::Fixed(fixed), _) => {
            format!("fixed {} of {} bytes", clip(&fixed.name.full), fixed.size)
        }
        (kind, Some(name)) => format!("{} {}", kind.keyword(), clip(&name.full)),
        (kind, None) => kind.keyword().to_owned(),
    };
    match node.logical {
        Some(Logical::Decimal(each)) => {
            format!("decimal({}, {}) in {base}", each.precision, each.scale)
        }
        _ => base,
    }
}
