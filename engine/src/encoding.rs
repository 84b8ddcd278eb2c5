//! The bytes of keys, rows, entries and record batches. No I/O.

pub mod at_rest;
pub mod batch;
pub(crate) mod entry;
pub(crate) mod faults;
pub(crate) mod keys;
pub(crate) mod record;
pub mod records;
pub(crate) mod rows;
pub(crate) mod savings;
pub(crate) mod table;
pub(crate) mod usage;
