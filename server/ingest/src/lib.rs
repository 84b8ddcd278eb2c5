//! The work that HTTP produce does for each byte and record: parsing, decoding, and packing into batches.
//!
//! It is a crate so that it is optimised for speed, while `jangbu-http` is optimised for size. A generic function does not
//! gain from that, because it is compiled in its caller's crate. Everything here is synchronous.
//!
//! Not here: admission, schemas and delivery (`server/http/src/v1/produce.rs`).

pub mod batches;
pub mod json;
pub mod proxy;
