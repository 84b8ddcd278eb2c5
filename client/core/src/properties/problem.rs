//! What is wrong with a set of properties.

use std::fmt;

use crate::Error;

/// Every problem of a set of [`Properties`](crate::Properties). `?` converts it to [`Error::Invalid`].
#[derive(Debug, Clone)]
pub struct PropertiesError(Vec<PropertyProblem>);

/// Why one property cannot be applied.
#[derive(Debug, Clone)]
pub struct PropertyProblem {
    name: String,
    fault: Fault,
}

/// The kinds of [`PropertyProblem`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum PropertyProblemKind {
    /// The name is not known.
    Unknown,
    /// The value is malformed or out of range, or names a file that cannot be used.
    Invalid,
    /// The property is required, but not set.
    Missing,
    /// It contradicts another property, or has no effect because of one.
    Conflict,
    /// It needs a Cargo feature that is off.
    FeatureDisabled,
    /// This client cannot do what it asks for.
    Unsupported,
}

/// A problem without the name of its property. The reason never quotes a value.
#[derive(Debug, Clone)]
pub(super) struct Fault {
    kind: PropertyProblemKind,
    reason: String,
    is_ignorable: bool,
}

impl Fault {
    pub(super) fn new(kind: PropertyProblemKind, reason: impl Into<String>) -> Self {
        Self { kind, reason: reason.into(), is_ignorable: false }
    }

    pub(super) fn invalid(reason: impl Into<String>) -> Self {
        Self::new(PropertyProblemKind::Invalid, reason)
    }

    pub(super) fn expected(what: impl fmt::Display) -> Self {
        Self::invalid(format!("invalid value; expected {what}"))
    }

    pub(super) fn missing(reason: &str) -> Self {
        Self::new(PropertyProblemKind::Missing, format!("not set; {reason}"))
    }

    pub(super) fn conflict(reason: impl Into<String>) -> Self {
        Self::new(PropertyProblemKind::Conflict, reason)
    }

    pub(super) fn feature(name: &str) -> Self {
        Self::new(PropertyProblemKind::FeatureDisabled, format!("needs the Cargo feature `{name}`"))
    }

    pub(super) fn unsupported(reason: &str) -> Self {
        Self::new(PropertyProblemKind::Unsupported, format!("cannot be honoured: {reason}"))
    }

    pub(super) fn ignorable_if(self, is_ignorable: bool) -> Self {
        Self { is_ignorable, ..self }
    }

    pub(super) fn ignorable(self) -> Self {
        self.ignorable_if(true)
    }

    pub(super) fn of(self, name: impl Into<String>) -> PropertyProblem {
        PropertyProblem { name: name.into(), fault: self }
    }
}

impl PropertiesError {
    /// The problems, in the order in which their properties were set. There is at least one.
    pub fn problems(&self) -> &[PropertyProblem] {
        &self.0
    }

    pub(super) fn check(problems: Vec<PropertyProblem>) -> Result<(), Self> {
        if problems.is_empty() { Ok(()) } else { Err(Self(problems)) }
    }
}

impl PropertyProblem {
    /// The property's name. Text that may be part of a secret is replaced, for example by `(line 7)`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The kind of problem.
    pub fn kind(&self) -> PropertyProblemKind {
        self.fault.kind
    }

    /// Whether [`Properties::build_lenient`](crate::Properties::build_lenient) skips the property. False for an invalid value,
    /// for a security property, for one whose neglect could misplace or lose records, and for a likely misspelling of these.
    pub fn is_ignorable(&self) -> bool {
        self.fault.is_ignorable
    }
}

impl fmt::Display for PropertyProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.fault.reason)
    }
}

impl fmt::Display for PropertiesError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [only] = &self.0[..] {
            return write!(f, "Kafka property {only}");
        }
        write!(f, "{} problems in the Kafka properties:", self.0.len())?;
        self.0.iter().try_for_each(|problem| write!(f, "\n  {problem}"))
    }
}

impl std::error::Error for PropertiesError {}

impl From<PropertiesError> for Error {
    fn from(error: PropertiesError) -> Self {
        Self::Invalid(error.to_string())
    }
}
