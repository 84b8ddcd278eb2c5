//! Durable logs on RocksDB. An application starts with [`embedded::Store`].
//!
//! Only [`embedded`] is stable. Every other item is internal to the broker, and may change in any release.
//!
#![doc = include_str!("../README.md")]

pub mod clock;
pub mod embedded;
mod encoding;
mod engine;
mod error;
mod ids;
pub mod inspect;
mod log;
mod maintenance;
mod metrics;
mod options;
#[doc(hidden)]
pub mod platform;
mod state;
mod store;
mod write;

#[doc(hidden)]
pub use encoding::compaction::unpacked::trim_batch;
pub use encoding::compaction::{
    CleanRules, CleanStep, Cleanliness, KeyIndex, KeyPage, KeyRecord, Settled,
};
pub use encoding::entry::{
    Aborted, Entry, EntryKind, Epoch, LogId, LogState, NewEntry, PayloadPart,
};
pub use encoding::faults::{Fault, Faults};
pub use encoding::{at_rest, batch, records};
pub use error::{Error, Result};
pub use ids::{Index, Offset, PartitionId, Term};
pub use jangbu_wire::gaps::Gaps;
pub use log::PartitionLog;
pub use log::donate::Donation;
pub use log::logs::Engine;
pub use log::restore::Restored;
pub use log::shared_read::Cached;
pub use log::size::LogSize;
pub use maintenance::active_segment::ActiveSegment;
pub use maintenance::compacted::{CompactedRange, CompactedRepair};
pub use maintenance::compression::{BackgroundCompression, start_flush_threads};
pub use maintenance::scrub::Checksum;
pub use maintenance::scrub::files::{FileDamage, FileStep, SstFile};
pub use maintenance::space::{EngineSpace, ReclaimRules};
#[doc(hidden)]
pub use maintenance::{disk, rules};
pub use metrics::histogram::{Histogram, HistogramSnapshot};
pub use metrics::stats::{DiskUsage, EngineStats, LevelStats, StoreStats};
pub use options::{Options, RetentionClass};
pub use state::completion::SyncListener;
pub use store::descriptors::open_files_limit;
pub use store::directory::DirectoryId;
pub use store::hardware_crc::has_hardware_crc;
pub use store::read_error::is_resource_shortage;
pub use store::repairs::RepairStats;
pub use write::plug;
#[cfg(feature = "simulation")]
pub use write::stepping::Stepper;
