//! Background tasks that run from the start of the broker until it drains.
//!
//! They depend on `Broker`, never the reverse.

pub(crate) mod compaction;
pub(crate) mod compression;
pub(crate) mod health;
pub(crate) mod housekeeping;
pub(crate) mod idle;
pub(crate) mod repair;
pub(crate) mod scrub;
pub(crate) mod shared_files;
