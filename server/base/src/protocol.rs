//! Layer 1: wire formats. Frames, request layouts, error codes and the generated protobuf types.
//!
//! Nothing here holds state or knows which APIs the broker serves.

pub mod bytes_in_json;
pub mod codes;
pub mod extra_versions;
pub mod frame;
mod key;
pub mod layouts;
pub mod link_findings;
pub mod link_status;
pub mod otlp;
pub(crate) mod pattern;
pub mod proto;
pub mod version;

pub use key::Key;

/// Bytes that a string may have.
pub const STRING_BYTES_MAX: usize = i16::MAX.unsigned_abs() as usize;
