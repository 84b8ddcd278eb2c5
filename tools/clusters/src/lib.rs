//! Cluster files and schemas: `jangbu apply`, `cluster export` and `schema`.
//!
//! Each command returns a boxed future, so that its code is compiled here and not in the binary.
//! Call [`registry_checks::install`] first.

pub mod apply;
pub mod registry_checks;
pub mod schema;
