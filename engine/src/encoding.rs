//! The bytes of keys, rows, entries and record batches. No I/O.

pub mod at_rest;
pub(crate) mod compaction;
pub(crate) mod entry;
pub(crate) mod faults;
pub(crate) mod keys;
pub(crate) mod offset_sum;
pub(crate) mod record;
pub(crate) mod rows;
#[cfg(test)]
pub(crate) mod samples;
pub(crate) mod savings;
pub(crate) mod usage;

pub use jangbu_wire::{batch, records};
