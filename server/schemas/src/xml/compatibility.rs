//! Whether every document that is valid under the writer's schema is valid under the reader's.
//!
//! The check is structural and conservative: it passes the loosenings that it can prove and refuses the rest. It
//! starts at each global element of the writer, imports included, and compares each pair of types once.
//!
//! Not covered: an `xsi:type` that names the element's declared type, a built-in type, or any type in place of a
//! built-in one. Covering it would forbid renaming or inlining a type and most widening.

mod attributes;
mod content;
mod keys;
mod particle;
mod simple;
mod types;
mod values;
mod wildcard;

use std::cell::Cell;
use std::collections::{HashSet, VecDeque};

use self::keys::Keys;
use self::simple::Simple;
use self::types::{Complex, Content, Side};
use self::wildcard::Wildcard;
use super::components::{Item, Space, Type};
use super::shorten;
use super::sources::Sources;
use crate::format::Incompatibility;
use crate::limits::INCOMPATIBILITIES_MAX;

/// The steps of one comparison. A step is about one particle, attribute or facet.
const STEPS_MAX: u64 = 20_000_000;

/// What is left of [`STEPS_MAX`].
#[derive(Debug)]
struct Budget(Cell<u64>);

impl Budget {
    /// Returns whether any is left.
    fn spend(&self, steps: usize) -> bool {
        self.0.set(self.0.get().saturating_sub(steps as u64));
        !self.is_spent()
    }

    fn is_spent(&self) -> bool {
        self.0.get() == 0
    }
}

/// A broken rule and the reason.
type Refusal = (&'static str, String);

/// Why `reader` refuses some documents of `writer`.
pub(super) fn check(reader: &Sources, writer: &Sources) -> Vec<Incompatibility> {
    if reader.documents == writer.documents {
        return Vec::new();
    }
    compare(reader, writer).unwrap_or_else(|reason| {
        vec![Incompatibility { rule: "INVALID_SCHEMA", path: "/".to_owned(), reason }]
    })
}

fn compare(reader: &Sources, writer: &Sources) -> Result<Vec<Incompatibility>, String> {
    if let Some(reason) = reader.incomplete.as_ref().or(writer.incomplete.as_ref()) {
        return Err(format!(
            "{reason}; add that reference, or set the subject's compatibility to NONE"
        ));
    }
    let (reader_trees, writer_trees) = (reader.trees()?, writer.trees()?);
    let budget = Budget(Cell::new(STEPS_MAX));
    let reader = Side::new(reader.components(&reader_trees)?.0, &budget);
    let writer = Side::new(writer.components(&writer_trees)?.0, &budget);
    let mut checker = Checker {
        reader: &reader,
        writer: &writer,
        budget: &budget,
        keys: Keys::new(&reader.components),
        pending: VecDeque::new(),
        seen_elements: HashSet::new(),
        seen_types: HashSet::new(),
        has_compared_globals: false,
        found: Vec::new(),
    };
    checker.run();
    if budget.is_spent() {
        // What was found may be an effect of giving up.
        checker.found.clear();
        let reason = "the schemas are too complex to compare".to_owned();
        checker.report("/", ("COMPARISON_TOO_COMPLEX", reason));
    }
    Ok(checker.found)
}

/// Two types to compare.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Pair<'a> {
    reader: Type<'a>,
    writer: Type<'a>,
    /// Whether the text is compared by value, so that its type must keep which values are equal.
    is_compared: bool,
}

struct Checker<'c, 'a> {
    reader: &'c Side<'a>,
    writer: &'c Side<'a>,
    budget: &'c Budget,
    keys: Keys<'a>,
    pending: VecDeque<(String, Pair<'a>)>,
    seen_elements: HashSet<(Item<'a>, Item<'a>)>,
    seen_types: HashSet<Pair<'a>>,
    has_compared_globals: bool,
    found: Vec<Incompatibility>,
}

impl<'a> Checker<'_, 'a> {
    fn run(&mut self) {
        for writer in self.writer.components.globals(Space::Element) {
            let name = writer.name();
            match self.reader.components.global(Space::Element, name) {
                _ if writer.is("abstract") => {}
                Some(reader) => self.elements("", reader, writer),
                None => self.report(
                    &format!("/{}", name.local),
                    ("GLOBAL_ELEMENT_REMOVED", format!("the reader has no global element {name}")),
                ),
            }
        }
        while let Some((path, pair)) = self.pending.pop_front() {
            if self.found.len() >= INCOMPATIBILITIES_MAX || self.budget.is_spent() {
                break;
            }
            self.types(&path, pair);
        }
    }

    fn report(&mut self, path: &str, (rule, reason): Refusal) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            let finding = Incompatibility { rule, path: shorten(path), reason: shorten(&reason) };
            if !self.found.contains(&finding) {
                self.found.push(finding);
            }
        }
    }

    fn enqueue(&mut self, path: &str, pair: Pair<'a>) {
        // Built-in types do not recurse, and each element that has them deserves its own finding.
        let is_builtin = matches!((pair.reader, pair.writer), (Type::Builtin(_), Type::Builtin(_)));
        if self.budget.spend(50) && (is_builtin || self.seen_types.insert(pair)) {
            self.pending.push_back((shorten(path), pair));
        }
    }

    /// Compares two declarations of one name.
    fn elements(&mut self, parent: &str, reader: Item<'a>, writer: Item<'a>) {
        if !self.budget.spend(10) || !self.seen_elements.insert((reader, writer)) {
            return;
        }
        let path = format!("{parent}/{}", writer.name().local);
        let is_key = self.keys.is_field(writer.name().local);
        let pair = Pair {
            reader: self.reader.type_of(reader),
            writer: self.writer.type_of(writer),
            is_compared: is_key || reader.get("fixed").is_some(),
        };
        let mut refuse = |rule, reason: &str| self.report(&path, (rule, reason.to_owned()));
        if reader.is("abstract") {
            refuse("MADE_ABSTRACT", "the element is abstract in the reader");
        }
        if writer.is("nillable") && !reader.is("nillable") {
            refuse("NILLABLE_REMOVED", "the element is nillable only in the writer");
        } else if is_key && reader.is("nillable") && !writer.is("nillable") {
            refuse("KEY_FIELD_CHANGED", "a field of an identity constraint became nillable");
        }
        let checks = [
            values_kept(reader, writer, is_key || self.is_reference(pair.reader)),
            self.empty_kept(pair.reader, reader, writer),
            keys::constraints_kept(self.reader, reader, self.writer, writer),
        ];
        for refusal in checks.into_iter().filter_map(Result::err) {
            self.report(&path, refusal);
        }
        if !types::is_abstract(pair.writer) {
            self.enqueue(&path, pair);
        }
        self.derived_types(&path, pair, reader, writer);
    }

    /// Whether a type of the reader has IDREFs as its text.
    fn is_reference(&self, kind: Type<'a>) -> bool {
        self.keys.has_references
            && matches!(self.reader.complex(kind).content, Content::Simple(text) if text.holds("IDREF"))
    }

    /// An empty element takes its default. Without one, its type must accept the empty string.
    fn empty_kept(
        &self,
        kind: Type<'a>,
        reader: Item<'a>,
        writer: Item<'a>,
    ) -> Result<(), Refusal> {
        if default_of(writer).is_some()
            && default_of(reader).is_none()
            && let Content::Simple(simple) = self.reader.complex(kind).content
            && !simple.accepts_empty()
        {
            let reason = "the reader has no default, so the element can no longer be empty";
            return Err(("DEFAULT_REMOVED", reason.to_owned()));
        }
        Ok(())
    }

    /// Compares the types that the writer's documents can select with `xsi:type`.
    fn derived_types(&mut self, path: &str, pair: Pair<'a>, reader: Item<'a>, writer: Item<'a>) {
        for derived in self.writer.derived(pair.writer) {
            let kind = Type::Defined(derived);
            if types::is_abstract(kind) || !self.writer.may_select(writer, kind) {
                continue;
            }
            let name = derived.name();
            let path = format!("{path}[xsi:type={}]", name.local);
            match self.reader.components.global(Space::Type, name).map(Type::Defined) {
                Some(own) if self.reader.may_select(reader, own) => {
                    self.enqueue(&path, Pair { reader: own, writer: kind, ..pair });
                }
                _ => {
                    let reason = format!("only the writer allows the type {name} here");
                    self.report(&path, ("DERIVED_TYPE_REMOVED", reason));
                }
            }
        }
    }

    fn types(&mut self, path: &str, pair: Pair<'a>) {
        if types::is_abstract(pair.reader) {
            self.report(path, ("MADE_ABSTRACT", "the type is abstract in the reader".to_owned()));
        }
        let reader = self.reader.complex(pair.reader);
        let writer = self.writer.complex(pair.writer);
        self.attributes(path, &reader, &writer);
        if let Err(refusal) = self.contents(path, reader, writer, pair.is_compared) {
            self.report(path, refusal);
        }
    }

    fn contents(
        &mut self,
        path: &str,
        reader: Complex<'a>,
        writer: Complex<'a>,
        is_compared: bool,
    ) -> Result<(), Refusal> {
        match (reader.content, writer.content) {
            (Content::Simple(reader), Content::Simple(writer)) => {
                self.simples(&reader, &writer, is_compared)
            }
            (
                Content::Children { is_mixed: false, .. },
                Content::Children { is_mixed: true, .. },
            ) => {
                Err(("MIXED_REMOVED", "only the writer allows text among the children".to_owned()))
            }
            (Content::Children { model: reader, .. }, Content::Children { model: writer, .. }) => {
                self.models(path, &reader, &writer);
                Ok(())
            }
            (Content::Children { model, is_mixed: true }, Content::Simple(writer))
                if model.is_emptiable() && !is_compared =>
            {
                self.simples(&Simple::any(), &writer, false)
            }
            (Content::Simple(reader), Content::Children { model, is_mixed })
                if model.is_empty() && !is_compared && reader.accepts_empty() =>
            {
                if is_mixed {
                    self.simples(&reader, &Simple::any(), false)
                } else {
                    Ok(())
                }
            }
            _ => {
                let reason = "one schema has a simple type here and the other has child elements";
                Err(("CONTENT_KIND_CHANGED", reason.to_owned()))
            }
        }
    }

    fn simples(
        &self,
        reader: &Simple<'a>,
        writer: &Simple<'a>,
        is_compared: bool,
    ) -> Result<(), Refusal> {
        reader.accepts(writer, self.budget)?;
        if is_compared && !reader.compares_like(writer) {
            let reason = "the value is fixed or part of an identity constraint, and the reader's \
                          type compares values differently";
            return Err(("KEY_FIELD_CHANGED", reason.to_owned()));
        }
        if self.keys.has_references && writer.holds("ID") && !reader.is_same_kind(writer) {
            return Err((
                "ID_REMOVED",
                "the reader has IDREFs, and this is no longer an ID".to_owned(),
            ));
        }
        Ok(())
    }

    /// The reader checks what its global declarations match, and the writer may have let that pass unchecked.
    fn lax_elements(&mut self, path: &str) {
        if std::mem::replace(&mut self.has_compared_globals, true) {
            return;
        }
        // Descendants of an undeclared element are matched too, so the wildcard's namespaces do not matter.
        self.global_attributes(path, &Wildcard::lax(), &Wildcard::lax());
        for reader in self.reader.components.globals(Space::Element) {
            let name = reader.name();
            if self.writer.components.global(Space::Element, name).is_none() {
                let reason = format!(
                    "the writer allows any content in an element {name} here (processContents=\"lax\" \
                     or no type), and the reader declares it"
                );
                self.report(path, ("GLOBAL_ADDED_UNDER_WILDCARD", reason));
            }
        }
    }
}

/// The value of an empty element or an absent attribute.
fn default_of(item: Item<'_>) -> Option<&str> {
    item.node.attribute("fixed").or(item.node.attribute("default"))
}

/// Compares the `fixed` and `default` of two declarations.
fn values_kept(reader: Item<'_>, writer: Item<'_>, is_key: bool) -> Result<(), Refusal> {
    let same = |one: &str, other: &str| {
        // A value with a colon may be a QName, whose prefix must keep its meaning.
        one == other
            && (!one.contains(':') || values::qname(reader, one) == values::qname(writer, other))
    };
    match (reader.node.attribute("fixed"), writer.node.attribute("fixed")) {
        (Some(own), other) if !other.is_some_and(|other| same(own, other)) => {
            Err(("FIXED_VALUE_CHANGED", format!("only the reader requires the value \"{own}\"")))
        }
        _ if is_key && default_of(reader) != default_of(writer) => {
            let reason = "the default of a key or a reference changed";
            Err(("KEY_FIELD_CHANGED", reason.to_owned()))
        }
        _ => Ok(()),
    }
}
