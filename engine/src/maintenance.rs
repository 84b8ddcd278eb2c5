//! Background work, in steps that the caller paces: retention, reclamation, compaction, the scrub and backups.

pub(crate) mod active_segment;
pub(crate) mod backup;
pub(crate) mod build;
pub(crate) mod clean;
pub(crate) mod compacted;
pub(crate) mod compression;
#[doc(hidden)]
pub mod disk;
pub(crate) mod expiry;
#[doc(hidden)]
pub mod rules;
pub(crate) mod scrub;
mod shared;
pub(crate) mod space;
