//! Maps Avro, Protobuf and JSON Schema to Arrow columns, and follows their evolution.
//!
//! ```text
//!  schemas ─▶ Columns::add ─▶ Columns::plan ─▶ Builder::append ─▶ Builder::finish ─▶ arrays
//! ```
//!
//! Invariants:
//! - Every column is optional. It keeps its id, is never dropped, and its type only widens.
//! - A value is exact in its column, or in the [`ADDITIONAL`] column, or its record is an error.
//!
//! Not here: the types of a schema and the decoding of payloads (`server/schemas/src/typed.rs`).

mod buffer;
mod builder;
mod columns;
mod conform;
mod field;
mod merge;
mod names;

use jangbu_schemas::Schema;

pub use builder::Builder;
pub use columns::{ADDITIONAL, COLUMNS_MAX, Columns, Plan, VALUE};
pub use conform::conform;
pub use field::{Field, Form, Type};

/// Splits the Protobuf message indexes off a payload, which is what follows the schema id. Other
/// kinds of schema have none.
///
/// # Errors
/// If the indexes name no message.
pub fn message_of<'a>(schema: &Schema, payload: &'a [u8]) -> Result<(Vec<i32>, &'a [u8]), String> {
    schema.split(payload).map_err(|violation| violation.reason)
}
