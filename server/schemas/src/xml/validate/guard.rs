//! Watches the library's pass over a document, and refuses what the library would let through or be slow on:
//! DTDs, undeclared roots, huge numbers, malformed [values](super::value), non-ASCII spaces between elements, and
//! many children under ambiguous counts.

use std::cell::RefCell;

use xsd_schema::TypeKey;
use xsd_schema::validation::{
    AttributeView, ContentType, DoctypeView, ElementStartView, SchemaInfo, TextKind,
    ValidationError, ValidationEventHandler, ValidationSubject,
};

use super::Run;
use super::base64::{Repairs, unwrapped};
use crate::format::Violation;
use crate::xml::components::Name;
use crate::xml::{at_root, engine, shorten};

/// Consecutive digits in what may be a number, which the library parses in quadratic time.
const DIGITS_MAX: usize = 10_000;
/// The work on [ambiguous counts](crate::xml::cost::Ambiguity): a fixed allowance, and one per byte.
const WORK_BASE: u64 = 1_000_000;
const WORK_PER_BYTE: u64 = 4;
/// The constraint that a missing or unexpected child breaks.
const CONTENT_MODEL: &str = "cvc-complex-type.2.4";

/// An element whose end tag is still to come.
#[derive(Default)]
struct Open {
    /// The length of the path of its parent.
    parent_bytes: usize,
    children: u64,
    kind: Option<TypeKey>,
    content: Option<ContentType>,
}

pub(super) struct Guard<'a> {
    run: Run<'a>,
    text: &'a str,
    first: &'a RefCell<Option<ValidationError>>,
    repairs: Option<&'a mut Repairs>,
    path: String,
    open: Vec<Open>,
    work_left: u64,
    /// The offset of the last start tag, and how many of its attributes have passed.
    tag_start: usize,
    attribute_count: usize,
    /// The digits at the end of the current element's text.
    digits: usize,
    /// The text of the current element, if it has simple content.
    value: String,
}

impl<'a> Guard<'a> {
    pub(super) fn new(
        run: Run<'a>,
        text: &'a str,
        first: &'a RefCell<Option<ValidationError>>,
        repairs: Option<&'a mut Repairs>,
    ) -> Self {
        Self {
            run,
            text,
            first,
            repairs,
            path: String::with_capacity(64),
            open: Vec::new(),
            work_left: WORK_BASE + WORK_PER_BYTE * text.len() as u64,
            tag_start: 0,
            attribute_count: 0,
            digits: 0,
            value: String::new(),
        }
    }

    /// A violation in the current element.
    pub(super) fn violation(&self, reason: &str) -> Violation {
        if self.path.is_empty() {
            return at_root(reason);
        }
        Violation { path: shorten(&self.path), reason: shorten(reason) }
    }

    pub(super) fn convert(&self, error: &ValidationError) -> Violation {
        let message = engine::restore_patterns(self.run.sources, &error.message);
        let mut violation = self.violation(&format!("{message} ({})", error.constraint));
        if let Some(element) = error.element_path().filter(|path| !path.is_empty()) {
            violation.path = shorten(&match error.subject() {
                Some(ValidationSubject::Attribute(name)) => {
                    format!("{element}/@{}", name.local_name())
                }
                _ => element.to_owned(),
            });
        }
        violation
    }

    /// Fails if the library has reported an error, unless the pass now only looks for repairs.
    pub(super) fn check(&self) -> Result<(), Violation> {
        match &*self.first.borrow() {
            Some(error) if self.repairs.as_ref().is_none_or(|repairs| repairs.is_empty()) => {
                Err(self.convert(error))
            }
            _ => Ok(()),
        }
    }

    /// As [`Self::check`], at a tag. `prefix` gives the document before it.
    fn check_tag(&self, prefix: impl FnOnce() -> Option<String>) -> Result<(), Violation> {
        self.check().map_err(|violation| {
            let is_model = self
                .first
                .borrow()
                .as_ref()
                .is_some_and(|error| error.constraint.starts_with(CONTENT_MODEL));
            match is_model.then(prefix).flatten() {
                Some(prefix) => self.run.add_expected(violation, &prefix),
                None => violation,
            }
        })
    }

    /// Bounds a pass that goes on after an error, in which each further error copies its path.
    fn charge_errors(&mut self) -> Result<(), Violation> {
        if let Some(error) = &*self.first.borrow() {
            let work = self.path.len() as u64 / 32;
            self.work_left = self.work_left.checked_sub(work).ok_or_else(|| self.convert(error))?;
        }
        self.check()
    }

    /// Whether a value is Base64 that this pass repairs.
    fn needs_repair(&self, kind: TypeKey, value: &str) -> bool {
        self.run.sources.has_base64
            && self.repairs.is_some()
            && unwrapped(value).is_some()
            && self.run.is_wrapped(kind, value)
    }

    /// Checks the text of the element that ends at `end`. An empty one may be nil or take a default.
    fn end_value(&mut self, end: usize) -> Result<(), Violation> {
        let kind = self.open.last().and_then(|open| open.kind);
        let Some(kind) = kind.filter(|_| !self.value.is_empty()) else { return Ok(()) };
        if !self.needs_repair(kind, &self.value) {
            self.run.check_value(kind, &self.value).map_err(|reason| self.violation(&reason))?;
        } else if let Some(repairs) = &mut self.repairs {
            repairs.add_element(self.text, self.tag_start..end, &self.value);
        }
        self.value.clear();
        Ok(())
    }

    fn too_many_digits(&self) -> Violation {
        self.violation(&format!("a number has more than {DIGITS_MAX} digits"))
    }
}

/// Continues a run of `digits` through `text`. Returns the run at its end, or `None` if one is too long.
fn count_digits(digits: usize, text: &str) -> Option<usize> {
    text.bytes().try_fold(digits, |run, byte| {
        if byte.is_ascii_digit() || byte == b'_' {
            (run < DIGITS_MAX).then_some(run + 1)
        } else {
            Some(0)
        }
    })
}

impl ValidationEventHandler for Guard<'_> {
    type Error = Violation;

    fn on_doctype(&mut self, _doctype: DoctypeView<'_>) -> Result<(), Violation> {
        Err(at_root("a DTD is not allowed"))
    }

    fn on_element_start_offset(&mut self, offset: usize) -> Result<(), Violation> {
        (self.tag_start, self.attribute_count, self.digits) = (offset, 0, 0);
        self.value.clear();
        self.charge_errors()
    }

    fn before_element(&mut self, view: ElementStartView<'_>) -> Result<(), Violation> {
        let position = self.open.last_mut().map_or(0, |parent| {
            parent.children += 1;
            parent.children
        });
        self.open.push(Open { parent_bytes: self.path.len(), ..Open::default() });
        self.path.push('/');
        self.path.push_str(view.local_name);
        let work = self.run.sources.ambiguity.work(view.local_name, position);
        self.work_left = self.work_left.checked_sub(work).ok_or_else(|| {
            self.violation(
                "too many elements for the schema's nested maxOccurs values; use \"unbounded\"",
            )
        })?;
        Ok(())
    }

    fn after_element(
        &mut self,
        view: ElementStartView<'_>,
        info: &SchemaInfo,
    ) -> Result<(), Violation> {
        // The library would accept an undeclared root that has an `xsi:type`.
        if self.open.len() == 1 && info.element_decl.is_none() {
            let name = Name { local: view.local_name, namespace: view.namespace_uri };
            return Err(self.violation(&format!("the schema declares no root element {name}")));
        }
        if let Some(open) = self.open.last_mut() {
            open.kind = info.schema_type;
            open.content = info.content_type;
        }
        self.check_tag(|| self.text.get(..self.tag_start).map(str::to_owned))
    }

    fn before_attribute(&mut self, view: AttributeView<'_>) -> Result<(), Violation> {
        if view.value.len() > DIGITS_MAX && count_digits(0, view.value).is_none() {
            return Err(self.too_many_digits());
        }
        self.charge_errors()
    }

    fn after_attribute(
        &mut self,
        view: AttributeView<'_>,
        info: &SchemaInfo,
    ) -> Result<(), Violation> {
        let index = self.attribute_count;
        self.attribute_count += 1;
        let Some(kind) = info.schema_type else { return Ok(()) };
        if !self.needs_repair(kind, view.value) {
            self.run.check_value(kind, view.value).map_err(|reason| Violation {
                path: shorten(&format!("{}/@{}", self.path, view.local_name)),
                reason: shorten(&reason),
            })?;
        } else if let Some(repairs) = &mut self.repairs {
            repairs.add_attribute(self.text, self.tag_start, index, view.value);
        }
        Ok(())
    }

    fn on_text(&mut self, _kind: TextKind, text: &str) -> Result<(), Violation> {
        let Some(&Open { kind, content, .. }) = self.open.last() else { return Ok(()) };
        if content == Some(ContentType::ElementOnly) {
            self.check()?;
            return if text.is_ascii() {
                Ok(())
            } else {
                Err(self.violation("text is not allowed here"))
            };
        }
        if content == Some(ContentType::TextOnly) {
            self.value.push_str(text);
        }
        let types = self.run.set.builtin_types();
        let textual = [types.string, types.hex_binary, types.base64_binary];
        self.digits = match count_digits(self.digits, text) {
            Some(digits) => digits,
            None if textual.into_iter().any(|base| self.run.is_a(kind, base)) => 0,
            None => return Err(self.too_many_digits()),
        };
        self.check()
    }

    fn on_element_end_offset(&mut self, end: usize) -> Result<(), Violation> {
        self.end_value(end)?;
        self.check_tag(|| {
            let read = self.text.get(..end)?;
            match read.strip_suffix("/>") {
                Some(open) => Some(format!("{open}>")),
                None => Some(read[..read.rfind('<')?].to_owned()),
            }
        })?;
        self.path.truncate(self.open.pop().map_or(0, |open| open.parent_bytes));
        Ok(())
    }
}
