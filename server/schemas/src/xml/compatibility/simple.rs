//! Simple types with their inherited facets, and whether one accepts every literal of another.
//!
//! Literals count, not only values: `token` with `maxLength` 3 accepts padding that `string` with it refuses.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use super::types::Side;
use super::{Budget, Refusal, values};
use crate::xml::builtin::{self, ANY_SIMPLE_TYPE};
use crate::xml::components::{Item, Type};
use crate::xml::pattern;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Variety<'a> {
    /// The nearest built-in ancestor.
    Atomic(&'a str),
    List(Box<Simple<'a>>),
    Union(Vec<Simple<'a>>),
}

/// A lower or upper bound.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Bound {
    literal: String,
    is_inclusive: bool,
}

/// The tightest facet of each kind. A valid restriction only tightens, so that is the last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Facets<'a> {
    enumeration: Option<BTreeSet<String>>,
    /// A literal must match one pattern of each set.
    patterns: Vec<BTreeSet<&'a str>>,
    min_length: u64,
    max_length: Option<u64>,
    lower: Option<Bound>,
    upper: Option<Bound>,
    total_digits: Option<u64>,
    fraction_digits: Option<u64>,
}

/// A simple type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Simple<'a> {
    variety: Variety<'a>,
    /// `preserve`, `replace` or `collapse`.
    whitespace: &'a str,
    facets: Facets<'a>,
}

impl<'a> Simple<'a> {
    /// The type that accepts every literal.
    pub(super) fn any() -> Self {
        Self::builtin(ANY_SIMPLE_TYPE)
    }

    fn plain(variety: Variety<'a>) -> Self {
        Self { variety, whitespace: "collapse", facets: Facets::default() }
    }

    fn builtin(name: &'a str) -> Self {
        if let Some(item) = builtin::item(name) {
            let mut list = Self::plain(Variety::List(Box::new(Self::builtin(item))));
            list.facets.min_length = 1;
            return list;
        }
        let mut simple = Self::plain(Variety::Atomic(name));
        match name {
            "string" | ANY_SIMPLE_TYPE => simple.whitespace = "preserve",
            "normalizedString" => simple.whitespace = "replace",
            _ => {}
        }
        let bound = |value: i128| Bound { literal: value.to_string(), is_inclusive: true };
        let (lower, upper) = builtin::bounds(name);
        (simple.facets.lower, simple.facets.upper) = (lower.map(bound), upper.map(bound));
        simple.facets.fraction_digits = builtin::is_a(name, "integer").then_some(0);
        simple
    }

    pub(super) fn new(side: &Side<'a>, kind: Type<'a>) -> Self {
        let body = match kind {
            Type::Builtin(name) => return Self::builtin(name),
            Type::Defined(definition) => definition.children().next(),
        };
        let Some(body) = body.filter(|_| side.budget.spend(10)) else { return Self::any() };
        let components = &side.components;
        let part = |attribute| {
            components.type_in(body, attribute).map_or_else(Self::any, |kind| Self::new(side, kind))
        };
        match body.tag() {
            "list" => Self::plain(Variety::List(Box::new(part("itemType")))),
            "union" => {
                let named = body.get("memberTypes").unwrap_or("").split_ascii_whitespace();
                let named = named.filter_map(|qname| components.resolve_type(body, qname));
                let members = named.chain(body.children().map(Type::Defined));
                Self::plain(Variety::Union(members.map(|kind| Self::new(side, kind)).collect()))
            }
            _ => {
                let mut simple = part("base");
                simple.restrict(side, body);
                simple
            }
        }
    }

    /// Applies the facets among the children of `restriction`.
    pub(super) fn restrict(&mut self, side: &Side<'a>, restriction: Item<'a>) {
        let (mut enumeration, mut patterns) = (BTreeSet::new(), BTreeSet::new());
        let mut whitespace = self.whitespace;
        let is_qname = self.holds("QName") || self.holds("NOTATION");
        for facet in restriction.children() {
            let Some(literal) = facet.node.attribute("value") else { continue };
            side.budget.spend(2 + literal.len() / 16);
            let count = literal.trim_ascii().parse().unwrap_or(u64::MAX);
            match facet.tag() {
                "enumeration" if is_qname => _ = enumeration.insert(values::qname(facet, literal)),
                "enumeration" => _ = enumeration.insert(self.normalize(literal)),
                "pattern" => _ = patterns.insert(literal),
                "whiteSpace" => whitespace = literal.trim_ascii(),
                "length" => (self.facets.min_length, self.facets.max_length) = (count, Some(count)),
                "minLength" => self.facets.min_length = self.facets.min_length.max(count),
                "maxLength" => {
                    self.facets.max_length =
                        Some(self.facets.max_length.map_or(count, |max| max.min(count)))
                }
                "totalDigits" => self.facets.total_digits = Some(count),
                "fractionDigits" => self.facets.fraction_digits = Some(count),
                "minInclusive" | "minExclusive" => self.facets.lower = Some(self.bound(facet, 1)),
                "maxInclusive" | "maxExclusive" => self.facets.upper = Some(self.bound(facet, -1)),
                _ => {}
            }
        }
        self.whitespace = whitespace;
        if !enumeration.is_empty() {
            self.facets.enumeration = Some(enumeration);
        }
        if !patterns.is_empty() {
            self.facets.patterns.push(patterns);
        }
    }

    /// An exclusive bound of an integer becomes the inclusive one a `step` further.
    fn bound(&self, facet: Item<'a>, step: i128) -> Bound {
        let literal = facet.get("value").unwrap_or("");
        let is_inclusive = facet.tag().ends_with("Inclusive");
        let is_integer =
            matches!(self.variety, Variety::Atomic(name) if builtin::is_a(name, "integer"));
        match literal.parse::<i128>().ok().and_then(|value| value.checked_add(step)) {
            Some(next) if is_integer && !is_inclusive => {
                Bound { literal: next.to_string(), is_inclusive: true }
            }
            _ => Bound { literal: literal.to_owned(), is_inclusive },
        }
    }

    fn normalize(&self, literal: &str) -> String {
        match self.whitespace {
            _ if matches!(self.variety, Variety::Union(_)) => literal.to_owned(),
            "preserve" => literal.to_owned(),
            "replace" => literal.replace(['\t', '\n', '\r'], " "),
            _ => literal.split_ascii_whitespace().collect::<Vec<_>>().join(" "),
        }
    }

    /// Whether it is, lists or has as a member the built-in type `name`.
    pub(super) fn holds(&self, name: &str) -> bool {
        match &self.variety {
            Variety::Atomic(own) => *own == name,
            Variety::List(item) => item.holds(name),
            Variety::Union(members) => members.iter().any(|member| member.holds(name)),
        }
    }

    /// Whether every literal that both accept gets the same built-in type.
    pub(super) fn is_same_kind(&self, other: &Self) -> bool {
        match (&self.variety, &other.variety) {
            (Variety::List(own), Variety::List(other)) => own.is_same_kind(other),
            (own, other) => own == other,
        }
    }

    /// Whether two literals that both accept are equal in both or in neither.
    pub(super) fn compares_like(&self, other: &Self) -> bool {
        match (&self.variety, &other.variety) {
            (Variety::Atomic(own), Variety::Atomic(name)) => {
                builtin::primitive(own) == builtin::primitive(name)
                    && self.whitespace == other.whitespace
            }
            (Variety::List(own), Variety::List(other)) => own.compares_like(other),
            (own, other) => own == other,
        }
    }

    pub(super) fn accepts_empty(&self) -> bool {
        let facets = &self.facets;
        let has_empty = match &self.variety {
            Variety::Atomic(name) => {
                is_free_text(name) || matches!(*name, "anyURI" | "hexBinary" | "base64Binary")
            }
            Variety::List(_) => true,
            Variety::Union(members) => members.iter().any(Self::accepts_empty),
        };
        has_empty
            && facets.min_length == 0
            && facets.patterns.is_empty()
            && facets.enumeration.as_ref().is_none_or(|values| values.contains(""))
    }

    /// Checks that it accepts every literal of `writer`.
    pub(super) fn accepts(&self, writer: &Self, budget: &Budget) -> Result<(), Refusal> {
        if !budget.spend(5 + writer.facets.enumeration.as_ref().map_or(0, BTreeSet::len)) {
            return Err(("COMPARISON_TOO_COMPLEX", String::new()));
        }
        let is_plain = self.facets == Facets::default();
        // These types constrain the document beyond the literal, and a union may give them new literals.
        let is_linked = ["ID", "IDREF", "ENTITY"].into_iter().any(|name| self.holds(name));
        match (&self.variety, &writer.variety) {
            _ if self == writer => Ok(()),
            _ if is_linked && !self.is_same_kind(writer) => Err(self.narrowed(writer)),
            (Variety::Atomic(name), _) if is_plain && is_free_text(name) => Ok(()),
            (_, Variety::Union(members)) if is_plain || writer.facets == Facets::default() => {
                members.iter().try_for_each(|member| self.accepts(member, budget))
            }
            (Variety::Union(members), _) if is_plain => {
                let fits = members.iter().any(|member| member.accepts(writer, budget).is_ok());
                if fits { Ok(()) } else { Err(self.narrowed(writer)) }
            }
            (Variety::Union(own), Variety::Union(other)) if own == other => {
                self.facets_accept(writer, "", budget)
            }
            (Variety::List(own), Variety::List(other)) => {
                own.accepts(other, budget)?;
                if self.facets.enumeration.is_some() && !own.compares_like(other) {
                    return Err(self.narrowed(writer));
                }
                self.facets_accept(writer, "", budget)
            }
            (Variety::Atomic(own), Variety::Atomic(other)) => {
                self.atomic_accepts(own, writer, other, budget)
            }
            _ => Err(self.narrowed(writer)),
        }
    }

    fn atomic_accepts(
        &self,
        own: &str,
        writer: &Self,
        other: &str,
        budget: &Budget,
    ) -> Result<(), Refusal> {
        let is_plain = self.facets == Facets::default();
        let is_number = builtin::is_a(other, "decimal") || other == "float";
        if is_plain && is_number && (own == "double" || own == "float") {
            return Ok(());
        }
        // The integer types differ only in their bounds, except that an unsigned literal has no sign.
        let is_unsigned = |name| builtin::is_a(name, "unsignedLong");
        let are_integers = builtin::is_a(own, "integer") && builtin::is_a(other, "integer");
        let are_strings = is_free_text(own) && builtin::is_a(other, "string");
        let is_wider = builtin::is_a(other, own)
            || are_strings
            || (are_integers && (is_unsigned(other) || !is_unsigned(own)))
            || (own == "NMTOKEN" && (builtin::is_a(other, "Name") || other == "language"));
        if !is_wider {
            return Err(self.narrowed(writer));
        }
        let is_stable =
            |values: &BTreeSet<String>| values.iter().all(|each| self.normalize(each) == *each);
        let keeps_text = self.whitespace == writer.whitespace
            || (writer.whitespace == "preserve"
                && writer.facets.enumeration.as_ref().is_some_and(is_stable));
        if !(keeps_text || is_plain && writer.whitespace != "collapse") {
            let reason = format!(
                "the reader checks facets after whiteSpace=\"{}\", the writer after \"{}\"",
                self.whitespace, writer.whitespace
            );
            return Err(("WHITESPACE_CHANGED", reason));
        }
        self.facets_accept(writer, builtin::primitive(own), budget).map_err(|refusal| {
            let is_builtin = self.facets == Simple::builtin(own).facets;
            if is_builtin { self.narrowed(writer) } else { refusal }
        })
    }

    fn narrowed(&self, writer: &Self) -> Refusal {
        let reason = format!(
            "the reader's {} does not accept all of the writer's {}",
            self.describe(),
            writer.describe()
        );
        ("TYPE_NARROWED", reason)
    }

    fn describe(&self) -> String {
        match &self.variety {
            Variety::Atomic(name) => format!("xs:{name}"),
            Variety::List(item) => format!("list of {}", item.describe()),
            Variety::Union(_) => "union".to_owned(),
        }
    }

    fn facets_accept(
        &self,
        writer: &Self,
        primitive: &str,
        budget: &Budget,
    ) -> Result<(), Refusal> {
        let (own, other) = (&self.facets, &writer.facets);
        own.enumeration_accepts(other, primitive, budget)?;
        // The listed values of a string are its only literals, so each can be tested.
        let texts = other.enumeration.as_ref().filter(|_| primitive == "string");
        own.patterns_accept(other, texts, budget)?;
        let lengths = || texts.into_iter().flatten().map(|text| text.chars().count() as u64);
        let at_most = |own: Option<u64>, other: Option<u64>| {
            own.is_none_or(|own| other.is_some_and(|other| other <= own))
        };
        let in_range = |own: Option<&Bound>, bound: Option<&Bound>, inward| {
            let Some(own) = own else { return true };
            let admits = |literal: &str, is_inclusive: bool| match values::compare(
                primitive,
                literal,
                &own.literal,
            ) {
                Some(Ordering::Equal) => own.is_inclusive || !is_inclusive,
                order => order == Some(inward),
            };
            bound.is_some_and(|bound| admits(&bound.literal, bound.is_inclusive))
                || other
                    .enumeration
                    .as_ref()
                    .is_some_and(|values| values.iter().all(|each| admits(each, true)))
        };
        let checks = [
            ("minLength", own.min_length <= other.min_length.max(lengths().min().unwrap_or(0))),
            (
                "maxLength",
                at_most(own.max_length, other.max_length)
                    || at_most(own.max_length, lengths().max()),
            ),
            ("totalDigits", at_most(own.total_digits, other.total_digits)),
            ("fractionDigits", at_most(own.fraction_digits, other.fraction_digits)),
            ("minimum", in_range(own.lower.as_ref(), other.lower.as_ref(), Ordering::Greater)),
            ("maximum", in_range(own.upper.as_ref(), other.upper.as_ref(), Ordering::Less)),
        ];
        match checks.into_iter().find(|(_, holds)| !holds) {
            Some((facet, _)) => {
                Err(("FACET_NARROWED", format!("the reader's {facet} is new or tighter")))
            }
            None => Ok(()),
        }
    }
}

impl Facets<'_> {
    fn enumeration_accepts(
        &self,
        writer: &Self,
        primitive: &str,
        budget: &Budget,
    ) -> Result<(), Refusal> {
        let Some(own) = &self.enumeration else { return Ok(()) };
        let Some(other) = &writer.enumeration else {
            return Err(("ENUMERATION_NARROWED", "only the reader has an enumeration".to_owned()));
        };
        let has_equal = |value: &str| {
            primitive == "decimal"
                && budget.spend(own.len())
                && own
                    .iter()
                    .any(|each| values::compare(primitive, each, value) == Some(Ordering::Equal))
        };
        match other.difference(own).find(|value| !has_equal(value)) {
            Some(value) => {
                Err(("ENUMERATION_NARROWED", format!("the reader lacks the value \"{value}\"")))
            }
            None => Ok(()),
        }
    }

    fn patterns_accept(
        &self,
        writer: &Self,
        texts: Option<&BTreeSet<String>>,
        budget: &Budget,
    ) -> Result<(), Refusal> {
        for own in &self.patterns {
            budget.spend(own.len() * writer.patterns.len());
            let matches_all = |texts: &BTreeSet<String>| {
                let affordable = own.iter().take_while(|_| !budget.is_spent());
                let compiled =
                    affordable.filter_map(|each| pattern::compile(each)).filter(|(_, bytes)| {
                        let text_bytes: usize = texts.iter().map(|text| text.len() + 1).sum();
                        budget.spend(
                            usize::try_from(bytes / 8)
                                .unwrap_or(usize::MAX)
                                .saturating_add(text_bytes),
                        )
                    });
                let compiled: Vec<_> = compiled.collect();
                texts.iter().all(|text| compiled.iter().any(|(pattern, _)| pattern.matches(text)))
            };
            if !writer.patterns.iter().any(|other| other.is_subset(own))
                && !texts.is_some_and(matches_all)
            {
                let pattern = own.first().unwrap_or(&"");
                return Err((
                    "PATTERN_CHANGED",
                    format!("the reader's pattern \"{pattern}\" is new or changed"),
                ));
            }
        }
        Ok(())
    }
}

/// Whether a built-in type accepts every literal.
fn is_free_text(name: &str) -> bool {
    matches!(name, ANY_SIMPLE_TYPE | "string" | "normalizedString" | "token")
}
