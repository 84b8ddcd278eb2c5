//! Checks what the library lets through in a simple value, also inside lists and unions: the counts of large
//! patterns, `1_000` as a number, and malformed URIs.

use std::borrow::Cow;

use xsd_schema::parser::frames::{ComplexContentResult, SimpleTypeVariety};
use xsd_schema::schema::model::DerivationSet;
use xsd_schema::types::facets::{FacetSet, PatternFacet, WhitespaceMode, normalize_whitespace};
use xsd_schema::validation::validate_simple_type;
use xsd_schema::{SimpleTypeKey, TypeKey};

use super::Run;

/// What the values of a type are made of.
#[derive(Clone, Copy)]
enum Variety<'a> {
    Atomic(TypeKey),
    List(TypeKey),
    Union(&'a [TypeKey]),
}

impl<'a> Run<'a> {
    pub(super) fn is_a(self, kind: Option<TypeKey>, base: SimpleTypeKey) -> bool {
        let base = TypeKey::Simple(base);
        kind.is_some_and(|kind| self.set.is_type_derived_from(kind, base, DerivationSet::empty()))
    }

    /// Checks a value. One that the library refuses may pass.
    pub(super) fn check_value(self, kind: TypeKey, value: &str) -> Result<(), String> {
        if self.matchers.is_empty() && !self.sources.has_uri && !value.contains('_') {
            return Ok(());
        }
        self.normalize(kind, value).map(drop)
    }

    /// Whether the library needs a value without its whitespace to read it as Base64.
    pub(super) fn is_wrapped(self, kind: TypeKey, value: &str) -> bool {
        match self.variety(kind) {
            Variety::Atomic(kind) => self.is_a(Some(kind), self.set.builtin_types().base64_binary),
            Variety::List(_) => false,
            Variety::Union(members) => {
                let is_base64 = |&member: &TypeKey| {
                    self.is_wrapped(member, value)
                        && self.accepts(member, &value.split_ascii_whitespace().collect::<String>())
                };
                members.iter().any(is_base64) && !self.accepts(kind, value)
            }
        }
    }

    fn accepts(self, kind: TypeKey, value: &str) -> bool {
        validate_simple_type(value, kind, self.set).is_ok()
    }

    /// A type and those that it takes its values from.
    fn ancestry(self, kind: TypeKey) -> impl Iterator<Item = TypeKey> {
        let arenas = &self.set.arenas;
        std::iter::successors(Some(kind), move |&kind| {
            let base = match kind {
                TypeKey::Simple(key) => arenas.simple_types.get(key)?.resolved_base_type,
                TypeKey::Complex(key) => {
                    let data = arenas.complex_types.get(key)?;
                    data.resolved_simple_content_type.or(data.resolved_base_type)
                }
            };
            base.filter(|base| *base != kind)
        })
    }

    fn facets(self, kind: TypeKey) -> impl Iterator<Item = &'a FacetSet> {
        let arenas = &self.set.arenas;
        self.ancestry(kind).filter_map(move |kind| match kind {
            TypeKey::Simple(key) => Some(&arenas.simple_types.get(key)?.facets),
            TypeKey::Complex(key) => match &arenas.complex_types.get(key)?.content {
                ComplexContentResult::Simple(content) => Some(&content.facets),
                _ => None,
            },
        })
    }

    fn variety(self, kind: TypeKey) -> Variety<'a> {
        let simple = self.ancestry(kind).find_map(|each| match each {
            TypeKey::Simple(key) => Some((each, self.set.arenas.simple_types.get(key)?)),
            TypeKey::Complex(_) => None,
        });
        let Some((kind, data)) = simple else { return Variety::Atomic(kind) };
        match (&data.variety, data.resolved_item_type) {
            (SimpleTypeVariety::List, Some(item)) => Variety::List(item),
            (SimpleTypeVariety::Union, _) => Variety::Union(&data.resolved_member_types),
            _ => Variety::Atomic(kind),
        }
    }

    fn whitespace(self, kind: TypeKey, atomic: TypeKey) -> WhitespaceMode {
        let types = self.set.builtin_types();
        let is_a = |base| self.is_a(Some(atomic), base);
        match self.facets(kind).find_map(|facets| facets.whitespace.as_ref()) {
            Some(facet) => facet.value,
            None if is_a(types.token) || !is_a(types.string) => WhitespaceMode::Collapse,
            None if is_a(types.normalized_string) => WhitespaceMode::Replace,
            None => WhitespaceMode::Preserve,
        }
    }

    /// Checks a value and returns the form that patterns apply to.
    fn normalize(self, kind: TypeKey, value: &str) -> Result<Cow<'_, str>, String> {
        let normalized = match self.variety(kind) {
            Variety::Atomic(atomic) => {
                self.check_literal(atomic, value)?;
                if self.matchers.is_empty() {
                    return Ok(value.into());
                }
                normalize_whitespace(value, self.whitespace(kind, atomic))
            }
            Variety::List(item) => {
                for each in value.split_ascii_whitespace() {
                    self.normalize(item, each)?;
                }
                normalize_whitespace(value, WhitespaceMode::Collapse)
            }
            Variety::Union(members) => {
                let accepting = members.iter().filter(|&&member| self.accepts(member, value));
                let mut verdicts = accepting.map(|&member| self.normalize(member, value));
                match verdicts.next() {
                    Some(Err(reason)) => verdicts.find_map(Result::ok).ok_or(reason)?,
                    Some(Ok(normalized)) => normalized,
                    None => return Ok(value.into()),
                }
            }
        };
        for step in self.facets(kind).flat_map(|facets| &facets.patterns) {
            self.check_patterns(step, &normalized)?;
        }
        Ok(normalized)
    }

    fn check_literal(self, kind: TypeKey, value: &str) -> Result<(), String> {
        let types = self.set.builtin_types();
        if value.contains('_') && self.is_a(Some(kind), types.decimal) {
            Err(format!("'{value}' is not a number"))
        } else if self.sources.has_uri && self.is_a(Some(kind), types.any_uri) && !is_uri(value) {
            Err(format!("'{value}' is not a URI"))
        } else {
            Ok(())
        }
    }

    /// A value must match one of the patterns of a restriction.
    fn check_patterns(self, step: &[PatternFacet], value: &str) -> Result<(), String> {
        let matcher = |facet: &PatternFacet| self.matchers.get(&facet.value);
        let Some(counted) = step.iter().find(|facet| matcher(facet).is_some()) else {
            return Ok(());
        };
        let matches = |facet: &PatternFacet| {
            matcher(facet).map_or_else(|| facet.matches(value), |exact| exact.matches(value))
        };
        if step.iter().any(matches) {
            return Ok(());
        }
        let pattern = self.sources.patterns.get(&counted.value).unwrap_or(&counted.value);
        Err(format!("'{value}' does not match the pattern '{pattern}' (cvc-pattern-valid)"))
    }
}

/// Checks the scheme, the escapes and the fragment (RFC 2396), which escaping as in XLink 5.4 does not repair.
fn is_uri(value: &str) -> bool {
    let value = value.trim_ascii();
    let head = value.split(['/', '?', '#']).next().unwrap_or("");
    let is_scheme = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
    };
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    head.split_once(':').is_none_or(|(name, _)| is_scheme(name))
        && value.split('%').skip(1).all(is_escape)
        && value.matches('#').nth(1).is_none()
}
