//! One schema's types with derivation, groups and references resolved (Part 1, section 3.4.2).
//!
//! The schema is valid and its expansion is bounded (`cost.rs`), so the recursion here ends.

use std::collections::{BTreeMap, HashMap};

use super::Budget;
use super::particle::{Particle, Term};
use super::simple::Simple;
use super::wildcard::Wildcard;
use crate::xml::builtin::{self, ANY_SIMPLE_TYPE, ANY_TYPE};
use crate::xml::components::{Components, Item, Name, Space, Type, UNBOUNDED};

/// The bits of a `block` attribute.
const EXTENSION: u8 = 1;
const RESTRICTION: u8 = 2;
const SUBSTITUTION: u8 = 4;

/// The type of an element.
#[derive(Debug)]
pub(super) struct Complex<'a> {
    pub(super) content: Content<'a>,
    /// The `attribute` elements, which may be references.
    pub(super) attributes: BTreeMap<Name<'a>, Item<'a>>,
    pub(super) wildcard: Option<Wildcard<'a>>,
}

#[derive(Debug)]
pub(super) enum Content<'a> {
    Simple(Box<Simple<'a>>),
    Children { model: Particle<'a>, is_mixed: bool },
}

impl<'a> From<Content<'a>> for Complex<'a> {
    fn from(content: Content<'a>) -> Self {
        Self { content, attributes: BTreeMap::new(), wildcard: None }
    }
}

/// The reader or the writer.
#[derive(Debug)]
pub(super) struct Side<'a> {
    pub(super) components: Components<'a>,
    pub(super) budget: &'a Budget,
    /// The global types that are derived from a type, directly or not.
    derived: HashMap<Item<'a>, Vec<Item<'a>>>,
    /// The direct members of each substitution group.
    members: HashMap<Item<'a>, Vec<Item<'a>>>,
    constraints: HashMap<Name<'a>, Item<'a>>,
}

impl<'a> Side<'a> {
    pub(super) fn new(components: Components<'a>, budget: &'a Budget) -> Self {
        let (mut derived, mut members) = (HashMap::<_, Vec<_>>::new(), HashMap::<_, Vec<_>>::new());
        for definition in components.globals(Space::Type) {
            let mut kind = Type::Defined(definition);
            while let Some((Type::Defined(ancestor), _)) = base(&components, kind) {
                derived.entry(ancestor).or_default().push(definition);
                kind = Type::Defined(ancestor);
            }
        }
        for element in components.globals(Space::Element) {
            if let Some(head) = components.head(element) {
                members.entry(head).or_default().push(element);
            }
        }
        let keys = components.items.iter().filter(|item| matches!(item.tag(), "key" | "unique"));
        let constraints = keys.map(|key| (key.name(), *key)).collect();
        Self { components, budget, derived, members, constraints }
    }

    /// The `key` or `unique` of that name.
    pub(super) fn constraint(&self, name: Name<'a>) -> Option<Item<'a>> {
        self.constraints.get(&name).copied()
    }

    /// The type of an element or attribute declaration.
    pub(super) fn type_of(&self, declaration: Item<'a>) -> Type<'a> {
        let heads = std::iter::successors(Some(declaration), |each| self.components.head(*each));
        let mut heads = heads.take_while(|_| self.budget.spend(1));
        let default = if declaration.tag() == "element" { ANY_TYPE } else { ANY_SIMPLE_TYPE };
        heads
            .find_map(|each| self.components.type_in(each, "type"))
            .unwrap_or(Type::Builtin(default))
    }

    /// The global types that are derived from a type of the schema.
    pub(super) fn derived(&self, kind: Type<'a>) -> Vec<Item<'a>> {
        let Type::Defined(definition) = kind else { return Vec::new() };
        let derived = self.derived.get(&definition).filter(|found| self.budget.spend(found.len()));
        derived.cloned().unwrap_or_default()
    }

    /// Whether `xsi:type` may select `kind` for an element.
    pub(super) fn may_select(&self, element: Item<'a>, kind: Type<'a>) -> bool {
        let declared = self.type_of(element);
        let blocked = block(element) | type_block(declared);
        self.derivation(kind, declared).is_some_and(|(methods, _)| methods & blocked == 0)
    }

    /// The methods that derive `kind` from `ancestor`, and those that the types above `kind` block.
    fn derivation(&self, mut kind: Type<'a>, ancestor: Type<'a>) -> Option<(u8, u8)> {
        let (mut methods, mut blocked) = (0, 0);
        while kind != ancestor && self.budget.spend(5) {
            let (parent, method) = base(&self.components, kind)?;
            (kind, methods, blocked) = (parent, methods | method, blocked | type_block(parent));
        }
        Some((methods, blocked))
    }

    /// The elements that may stand where `head` is referred to.
    fn substitutes(&self, head: Item<'a>) -> Vec<Item<'a>> {
        let mut group = vec![head];
        let mut next = 0;
        while next < group.len() && block(head) & SUBSTITUTION == 0 && self.budget.spend(5) {
            group.extend(self.members.get(&group[next]).into_iter().flatten());
            next += 1;
        }
        group.retain(|&member| {
            let is_blocked = || {
                let derivation = self.derivation(self.type_of(member), self.type_of(head));
                derivation.is_some_and(|(methods, blocked)| methods & (blocked | block(head)) != 0)
            };
            !member.is("abstract") && (member == head || !is_blocked())
        });
        group
    }

    /// Resolves a type, simple or complex.
    pub(super) fn complex(&self, kind: Type<'a>) -> Complex<'a> {
        match kind {
            Type::Builtin(ANY_TYPE) => {
                let model = Particle::new(Term::Any(Wildcard::lax()), (0, UNBOUNDED));
                let content = Content::Children { model, is_mixed: true };
                Complex { wildcard: Some(Wildcard::lax()), ..content.into() }
            }
            Type::Defined(definition) if definition.tag() == "complexType" => {
                self.define(definition)
            }
            _ => Content::Simple(Box::new(Simple::new(self, kind))).into(),
        }
    }

    fn define(&self, definition: Item<'a>) -> Complex<'a> {
        let wrapper = definition.child(&["simpleContent", "complexContent"]);
        let body = wrapper.and_then(|wrapper| wrapper.children().next()).unwrap_or(definition);
        let is_extension = body.tag() == "extension";
        let base = self.components.type_in(body, "base").unwrap_or(Type::Builtin(ANY_TYPE));
        let Complex { content, mut attributes, wildcard: inherited } = self.complex(base);
        let own = self.add_attributes(body, &mut attributes, true);
        let wildcard = match (own, inherited.filter(|_| is_extension)) {
            (Some(own), Some(inherited)) => {
                Some(own.combine(&inherited, |one, other| one || other))
            }
            (own, inherited) => own.or(inherited),
        };
        if wrapper.is_some_and(|wrapper| wrapper.tag() == "simpleContent") {
            let mut simple = match (body.child(&["simpleType"]), content) {
                (Some(inline), _) => Box::new(Simple::new(self, Type::Defined(inline))),
                (None, Content::Simple(simple)) => simple,
                (None, Content::Children { .. }) => Box::new(Simple::any()),
            };
            simple.restrict(self, body);
            return Complex { content: Content::Simple(simple), attributes, wildcard };
        }
        let is_mixed = wrapper
            .filter(|wrapper| wrapper.get("mixed").is_some())
            .unwrap_or(definition)
            .is("mixed");
        let group = body.child(&["sequence", "choice", "all", "group"]);
        let model = group.map_or_else(Particle::empty, |group| self.particle(group));
        let content = match content {
            _ if !is_extension => Content::Children { model, is_mixed },
            inherited if model.is_empty() && !is_mixed => inherited,
            Content::Children { model: first, .. } => {
                let model = Particle::new(Term::Sequence(vec![first, model]), (1, 1));
                Content::Children { model, is_mixed }
            }
            simple @ Content::Simple(_) => simple,
        };
        Complex { content, attributes, wildcard }
    }

    /// Adds the attributes of `parent` and its groups, and returns their wildcard.
    fn add_attributes(
        &self,
        parent: Item<'a>,
        attributes: &mut BTreeMap<Name<'a>, Item<'a>>,
        is_type: bool,
    ) -> Option<Wildcard<'a>> {
        let mut wildcard = parent.child(&["anyAttribute"]).map(Wildcard::new);
        self.budget.spend(wildcard.as_ref().map_or(0, Wildcard::size));
        let is_restriction = is_type && parent.tag() == "restriction";
        for child in parent.children().take_while(|_| self.budget.spend(5)) {
            let target = self.components.target(child);
            match child.tag() {
                "attribute" if child.get("use") != Some("prohibited") => {
                    attributes.insert(target.name(), child);
                }
                "attribute" if is_restriction => _ = attributes.remove(&target.name()),
                "attributeGroup" => {
                    wildcard = match (wildcard, self.add_attributes(target, attributes, false)) {
                        (Some(one), Some(other)) => {
                            Some(one.combine(&other, |one, other| one && other))
                        }
                        (one, other) => one.or(other),
                    };
                }
                _ => {}
            }
        }
        wildcard
    }

    fn particle(&self, item: Item<'a>) -> Particle<'a> {
        let target = self.components.target(item);
        let children = || {
            let children = target.children().take_while(|_| self.budget.spend(5));
            children.map(|child| self.particle(child)).collect()
        };
        let element = |each: Item<'a>| Particle::new(Term::Element(each.name(), each), (1, 1));
        let term = match item.tag() {
            "element" => Term::Choice(self.substitutes(target).into_iter().map(element).collect()),
            "any" => {
                let wildcard = Wildcard::new(item);
                self.budget.spend(wildcard.size());
                Term::Any(wildcard)
            }
            "choice" => Term::Choice(children()),
            "all" => Term::All(children()),
            _ => Term::Sequence(children()),
        };
        Particle::new(term, item.occurs())
    }
}

pub(super) fn is_abstract(kind: Type<'_>) -> bool {
    matches!(kind, Type::Defined(definition) if definition.is("abstract"))
}

/// The type that `kind` is derived from, and the method.
fn base<'a>(components: &Components<'a>, kind: Type<'a>) -> Option<(Type<'a>, u8)> {
    let definition = match kind {
        Type::Builtin(name) => return Some((Type::Builtin(builtin::base(name)?), RESTRICTION)),
        Type::Defined(definition) => definition,
    };
    let parent = definition.child(&["simpleContent", "complexContent"]).unwrap_or(definition);
    let Some(body) = parent.child(&["restriction", "extension"]) else {
        let top = if definition.tag() == "simpleType" { ANY_SIMPLE_TYPE } else { ANY_TYPE };
        return Some((Type::Builtin(top), RESTRICTION));
    };
    let method = if body.tag() == "extension" { EXTENSION } else { RESTRICTION };
    Some((components.type_in(body, "base")?, method))
}

fn block(item: Item<'_>) -> u8 {
    let tokens = item.get("block").or(item.root().get("blockDefault")).unwrap_or("");
    tokens.split_ascii_whitespace().fold(0, |bits, token| {
        bits | match token {
            "extension" => EXTENSION,
            "restriction" => RESTRICTION,
            "substitution" => SUBSTITUTION,
            _ => EXTENSION | RESTRICTION | SUBSTITUTION,
        }
    })
}

fn type_block(kind: Type<'_>) -> u8 {
    match kind {
        Type::Defined(definition) if definition.tag() == "complexType" => block(definition),
        _ => 0,
    }
}
