//! The write path that all logs share: one queue, group commit and syncs.

pub(crate) mod apply;
pub(crate) mod checkpoint;
pub(crate) mod core;
mod damage;
pub mod plug;
pub(crate) mod queue;
pub(crate) mod relaxed;
#[cfg(feature = "simulation")]
pub(crate) mod stepping;
pub(crate) mod sync;
pub(crate) mod writer;
