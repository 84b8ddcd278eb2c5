//! What each schema language implements, and the types of that contract.
//!
//! Invariants of every implementation:
//! - It opens no file and no connection, and never panics on its input.
//! - Its time and memory are bounded by the size of its input, and it runs on a 2 MiB stack.

use std::borrow::Cow;
use std::fmt;

use serde_json::Value;

use crate::memory::Meter;

/// A registered schema that another one refers to, directly or not.
///
/// In XML Schema a name may repeat in a list of imports. To each document it means the nearest earlier entry.
#[derive(Debug, Clone, Copy)]
pub struct Import<'a> {
    /// The name of the reference: an Avro type name, a `$ref` URL, an import path or a `schemaLocation`.
    pub name: &'a str,
    /// Its stored text.
    pub text: &'a str,
}

/// Why a text is not a valid schema.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSchema(pub String);

/// Why a payload or a JSON value does not match a schema.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {reason}")]
pub struct Violation {
    /// Where, such as `$.legs[2].origin`, or `/flight/origin` in XML.
    pub path: String,
    /// What is wrong there.
    pub reason: String,
}

/// Why one schema cannot read all data of another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incompatibility {
    /// The rule that is broken, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    /// The field, such as `Flight.legs.origin`.
    pub path: String,
    /// What differs, in terms of "the reader" and "the writer".
    pub reason: String,
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {}", self.rule, self.path, self.reason)
    }
}

/// How strictly JSON Schemas are compared. Other types ignore it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Policy {
    /// An open object may already hold any undeclared property.
    #[default]
    Strict,
    /// Properties may be added to open objects and removed from closed ones.
    Lenient,
}

/// How a JSON value becomes a payload.
#[derive(Debug, Clone, Copy, Default)]
pub struct EncodeOptions<'a> {
    /// The Protobuf message, by full or simple name. The default is the first in the file.
    pub message: Option<&'a str>,
    /// The value is a CSV row of strings. Each is converted to its field's type; an empty one is null where that is
    /// allowed, and one for a nested type is parsed as JSON. A member `[value]` is that JSON value, unconverted.
    /// XML ignores this option.
    pub is_text: bool,
}

/// A top-level field of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// Its key in the decoded JSON object.
    pub name: String,
    /// Its type. The value may also be null or absent.
    pub kind: ColumnType,
}

/// The type of a [`Column`], which also fixes its form in decoded JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnType {
    /// A boolean.
    Boolean,
    /// A number.
    Int32,
    /// A number.
    Int64,
    /// A number.
    UInt64,
    /// A number, or one of the strings `NaN`, `Infinity` and `-Infinity`.
    Float,
    /// As [`Self::Float`].
    Double,
    /// A string.
    String,
    /// A Base64 string.
    Bytes,
    /// A string such as `2026-12-26`.
    Date,
    /// An RFC 3339 string, precise to milliseconds.
    TimestampMillis,
    /// An RFC 3339 string, precise to microseconds or better.
    TimestampMicros,
    /// A string such as `-12.50`.
    Decimal {
        /// The number of digits.
        precision: u32,
        /// Those after the point.
        scale: u32,
    },
    /// Any JSON value.
    Json,
}

/// A parsed schema of one language. [`crate::Schema`] documents the methods.
pub(crate) trait Format: Sized + Send + Sync + fmt::Debug {
    fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, InvalidSchema>;
    fn text(&self) -> &str;
    fn identity(&self) -> Vec<u8>;
    fn incompatibilities(&self, writer: &Self, policy: Policy) -> Vec<Incompatibility>;
    fn validate(&self, payload: &[u8]) -> Result<(), Violation>;
    fn record_name(&self, payload: &[u8]) -> Option<Cow<'_, str>>;
    fn encode(
        &self,
        value: &Value,
        options: EncodeOptions<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Violation>;
    fn decode_within(&self, payload: &[u8], meter: &mut Meter<'_>) -> Result<Value, Violation>;
    fn columns(&self, payload: &[u8]) -> Option<Vec<Column>>;

    #[cfg(test)]
    fn decode(&self, payload: &[u8]) -> Result<Value, Violation> {
        self.decode_within(payload, &mut Meter::default())
    }

    fn check_new(&self) -> Result<(), InvalidSchema> {
        Ok(())
    }

    fn serialized(&self) -> Option<String> {
        None
    }
}
