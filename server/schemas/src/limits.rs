//! The bounds on schemas and payloads. `docs/reference/schemas.md` lists them.

/// The size of one schema's text.
pub const SCHEMA_BYTES_MAX: usize = 1_000_000;
/// The length of a subject, and of a reference's name.
pub const NAME_BYTES_MAX: usize = 1024;
/// The nesting of a schema's text: JSON objects and arrays, Protobuf blocks or XML elements.
pub const SCHEMA_DEPTH_MAX: usize = 120;
/// The length of a chain of references between registered schemas.
pub const REFERENCE_DEPTH_MAX: usize = 64;
/// The schemas that one schema refers to, directly or not.
pub const IMPORTS_MAX: usize = 1_000;
/// Their total size.
pub const IMPORT_BYTES_MAX: usize = 8 << 20;
/// The nesting of a payload.
pub const PAYLOAD_DEPTH_MAX: usize = 100;
/// The incompatibilities that one comparison reports.
pub const INCOMPATIBILITIES_MAX: usize = 20;
