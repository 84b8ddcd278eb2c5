//! The files of an Iceberg table of format version 2. Nothing here knows about topics.

pub(crate) mod data;
pub(crate) mod manifest;
pub(crate) mod metadata;
pub(crate) mod scan;
pub(crate) mod schema;
