//! Layer 1: wire formats. Frames, request layouts, error codes and the generated protobuf types.
//!
//! Nothing here holds state or knows which APIs the broker serves.

pub mod bytes_in_json;
pub(crate) mod codes;
pub(crate) mod frame;
mod key;
pub(crate) mod layouts;
pub(crate) mod legacy;
pub(crate) mod otlp;
pub(crate) mod proto;
pub(crate) mod version;

pub(crate) use key::Key;

/// Bytes that a string may have.
pub(crate) const STRING_BYTES_MAX: usize = i16::MAX.unsigned_abs() as usize;
