//! Layer 3: the node's bounded resources (memory, disk space, descriptors, quotas) and its counters.
//!
//! Nothing here knows topics, partitions or requests.

pub mod admission;
pub mod background;
pub mod cpu;
pub mod demand;
pub mod descriptors;
pub mod disk;
pub mod effort;
pub mod journal;
pub mod metrics;
pub mod pool;
pub mod quotas;
pub mod responses;
pub mod slots;
pub mod spill;
