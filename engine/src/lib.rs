//! Partition logs on RocksDB: ordered, durable, one write path and one sync for all partitions.
//!
//! Entries carry a Raft index and, when they hold a record batch, Kafka offsets; either order can
//! be rebuilt from the stored data.
//!
//! Not here: what may be read (`server/src/replication/partition.rs`), consensus (`server/src/replication/consensus`),
//! the network, the Kafka protocol beyond the fixed header of a record batch.

mod aborted;
mod append_times;
pub mod at_rest;
pub mod batch;
mod bucket;
pub mod clock;
mod command;
mod core;
mod corrupt;
mod cursors;
mod db;
mod descriptors;
mod engine;
mod entry;
mod error;
mod expiry;
mod format;
mod handle;
mod hardware_crc;
mod histogram;
mod ids;
pub mod inspect;
mod journal;
mod keys;
mod latency;
mod log;
mod options;
mod partition;
mod payload;
mod queue;
mod read;
mod read_error;
mod read_gate;
mod record;
pub mod records;
mod recovery;
mod relaxed;
mod relocate;
mod renumber;
mod rows;
mod savings;
mod scrub;
mod size;
mod space;
mod sparse;
mod state;
mod stats;
mod sync;
mod table;
mod tail;
mod watermark;
mod writer;

pub use aborted::Aborted;
pub use descriptors::open_files_limit;
pub use engine::Engine;
pub use entry::{Entry, EntryKind, Epoch, LogId, LogState, NewEntry, PayloadPart};
pub use error::{Error, Result};
pub use hardware_crc::has_hardware_crc;
pub use histogram::{Histogram, HistogramSnapshot};
pub use ids::{Index, Offset, PartitionId, Term};
pub use log::PartitionLog;
pub use options::{Options, RetentionClass};
pub use read_error::is_resource_shortage;
pub use scrub::Checksum;
pub use scrub::files::{FileDamage, FileStep, SstFile};
pub use size::LogSize;
pub use space::EngineSpace;
pub use stats::{EngineStats, LevelStats, StoreStats};
pub use table::active_segment::ActiveSegment;
pub use table::{CleanRules, CleanStep, Cleanliness, KeyIndex, KeyPage, KeyRecord, Settled};
