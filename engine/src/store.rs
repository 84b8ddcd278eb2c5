//! RocksDB and the files of the data directory. Knows nothing of the state of a log.

pub(crate) mod bucket;
pub(crate) mod carve;
pub(crate) mod clock;
pub(crate) mod compression;
pub(crate) mod cores;
pub(crate) mod corrupt;
pub(crate) mod db;
pub(crate) mod descriptors;
pub(crate) mod direct_io;
pub(crate) mod format;
pub(crate) mod groups;
pub(crate) mod hardware_crc;
pub(crate) mod identity;
pub(crate) mod journal;
pub(crate) mod lock;
pub(crate) mod lost;
pub(crate) mod payload;
pub(crate) mod read_error;
pub(crate) mod read_gate;
mod read_pace;
pub(crate) mod repairs;
pub(crate) mod room;
pub(crate) mod shared;
pub(crate) mod sst;
pub(crate) mod starts;
pub(crate) mod watermark;
pub(crate) mod write_batch;
