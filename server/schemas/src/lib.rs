//! Avro, JSON Schema, Protobuf and XML Schema: parsing, compatibility rules, validation and conversion to JSON.
//!
//! Everything here is synchronous and does no I/O. [`Schema`] is the entry point.
//!
//! Not here: the stored subjects, versions and ids (`server/coordinator/src/schemas.rs`).

mod avro;
mod cell;
pub mod contract;
mod format;
pub mod frame;
mod json;
mod json_text;
pub mod key_forms;
pub mod limits;
pub mod memory;
mod protobuf;
pub mod references;
mod schema;
pub mod subject;
pub mod typed;
mod xml;

pub use avro::{InlineAvro, without_comments};
pub use format::{
    Column, ColumnType, EncodeOptions, Import, Incompatibility, InvalidSchema, Policy, Violation,
};
pub use json::payload::parse_value;
pub use schema::{Schema, SchemaType};
