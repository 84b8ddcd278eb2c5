//! The write path that all logs share: one queue, group commit and syncs.

pub(crate) mod core;
pub(crate) mod queue;
pub(crate) mod relaxed;
pub(crate) mod sync;
pub(crate) mod writer;
