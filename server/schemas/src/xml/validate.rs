//! Validates one document with the library, which also checks that it is well-formed.
//!
//! Added here: the limits, the stop at the first error, and the names that were expected in its place.
//! `xsi:schemaLocation` is never followed.

mod base64;
mod guard;
mod value;

use std::cell::RefCell;
use std::sync::Arc;

use xsd_schema::SchemaSet;
use xsd_schema::validation::{
    DriveWithError, SchemaValidator, SchemaValidity, ValidationError, ValidationSink,
    ValidationWarning, drive_quick_xml, drive_quick_xml_with,
};
use xsd_schema::xml::ParseLimits;

use self::base64::Repairs;
use self::guard::Guard;
use super::document::ATTRIBUTES_MAX;
use super::engine::Matchers;
use super::sources::Sources;
use super::{at_root, engine, shorten};
use crate::format::Violation;
use crate::limits::PAYLOAD_DEPTH_MAX;

/// The length of a name or a namespace.
const NAME_BYTES_MAX: usize = 1_024;
/// The prefixes in scope, which the library copies for every element.
const NAMESPACES_MAX: usize = 128;
/// The expected elements that an error lists.
const EXPECTED_MAX: usize = 8;

/// Checks a decoded document.
pub(super) fn document(sources: &Arc<Sources>, text: &str) -> Result<(), Violation> {
    let check = |set: &SchemaSet, validator: &SchemaValidator<'_>, matchers: &Matchers| {
        let run = Run { sources, set, validator, matchers };
        let mut repairs = Repairs::default();
        let verdict = run.pass(text, Some(&mut repairs));
        if repairs.is_empty() {
            return verdict;
        }
        run.pass(repairs.apply(text).as_deref().unwrap_or(text), None)
    };
    engine::with(sources, check).map_err(at_root)?
}

struct FirstError<'a>(&'a RefCell<Option<ValidationError>>);

impl ValidationSink for FirstError<'_> {
    fn on_error(&mut self, error: ValidationError) {
        self.0.borrow_mut().get_or_insert(error);
    }

    fn on_warning(&mut self, _warning: ValidationWarning) {}
}

#[derive(Clone, Copy)]
struct Run<'a> {
    sources: &'a Sources,
    set: &'a SchemaSet,
    validator: &'a SchemaValidator<'a>,
    matchers: &'a Matchers,
}

impl Run<'_> {
    /// The verdict means nothing if the pass adds to `repairs`.
    fn pass(self, text: &str, repairs: Option<&mut Repairs>) -> Result<(), Violation> {
        let first = RefCell::new(None);
        let mut runtime = self.validator.start_run(FirstError(&first));
        runtime.set_parse_limits(
            ParseLimits::none()
                .with_max_depth(PAYLOAD_DEPTH_MAX)
                .with_max_name_bytes(NAME_BYTES_MAX)
                .with_max_namespace_uri_bytes(NAME_BYTES_MAX)
                .with_max_attributes(ATTRIBUTES_MAX)
                .with_max_namespace_declarations(NAMESPACES_MAX)
                .with_max_namespaces_in_scope(NAMESPACES_MAX),
        );
        let mut guard = Guard::new(self, text, &first, repairs);
        let outcome =
            match drive_quick_xml_with(text.as_bytes(), &mut runtime, self.set, &mut guard) {
                Ok(outcome) => outcome,
                Err(DriveWithError::Hook(violation)) => return Err(violation),
                Err(error) => return Err(guard.violation(&error.to_string())),
            };
        let end = runtime.end_validation();
        guard.check()?;
        end.map_err(|error| guard.convert(&error))?;
        match outcome.root_validity {
            Some(SchemaValidity::Valid) => Ok(()),
            _ => Err(at_root("the root element is not valid")),
        }
    }

    /// Adds the elements that may follow `prefix`, the valid start of a document.
    fn add_expected(self, mut violation: Violation, prefix: &str) -> Violation {
        let ignored = RefCell::new(None);
        let mut runtime = self.validator.start_run(FirstError(&ignored));
        // It ends with an error because the elements are still open.
        drop(drive_quick_xml(prefix.as_bytes(), &mut runtime, self.set));
        let names = &self.set.name_table;
        let mut expected: Vec<_> = runtime
            .get_expected_elements()
            .iter()
            .map(|each| {
                let namespace = each.namespace.map_or("", |id| names.resolve_ref(id));
                super::components::Name { local: names.resolve_ref(each.local_name), namespace }
            })
            .collect();
        expected.sort_unstable();
        expected.dedup();
        if !expected.is_empty() {
            let listed: Vec<_> =
                expected.iter().take(EXPECTED_MAX).map(ToString::to_string).collect();
            let more = if expected.len() > EXPECTED_MAX { " or others" } else { "" };
            violation.reason =
                shorten(&format!("{}; expected {}{more}", violation.reason, listed.join(" or ")));
        }
        violation
    }
}
