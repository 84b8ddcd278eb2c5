//! Layer 3: the node's bounded resources (memory, disk space, descriptors, quotas) and its counters.
//!
//! Nothing here knows topics, partitions or requests.

pub(crate) mod admission;
pub(crate) mod answers;
pub(crate) mod background;
pub(crate) mod cpu;
pub(crate) mod demand;
pub(crate) mod descriptors;
pub(crate) mod disk;
pub(crate) mod effort;
pub(crate) mod journal;
pub(crate) mod metrics;
pub(crate) mod pool;
pub(crate) mod quotas;
pub(crate) mod slots;
pub(crate) mod spill;
