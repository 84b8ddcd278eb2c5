//! Creates and repairs the log of a group that does not run, and tracks the replicas that have lost entries or diverged.

pub(super) mod begin;
pub(super) mod conflicts;
pub(super) mod faults;
pub(super) mod floors;
pub mod force;
pub mod repaired;
pub(crate) mod seed;
