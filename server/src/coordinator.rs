//! Layer 8: state machines over the partitions of internal topics.

pub(crate) mod groups;
