//! Durable, named logs for an application: start with [`Store`].
//!
//! An append completes once it is synced to the disk, and concurrent appends share one sync. Reads, waits and lookups see only synced
//! records. Retention, compaction, compression, the scrub and the reclamation of disk space run on the store's own threads.
//!
//! ```
//! use jangbu_engine::embedded::{LogOptions, NewRecord, Store};
//!
//! # let dir = tempfile::tempdir()?;
//! let store = Store::open(&dir)?;
//! let stock = store.log_with("stock", LogOptions::new().compacted(true))?;
//! stock.append_batch([NewRecord::keyed("apples", "3"), NewRecord::keyed("apples", "2")])?;
//! assert_eq!(stock.get("apples")?.unwrap().value(), b"2");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod append;
mod backup;
mod batch;
mod catalog;
mod cleaner;
mod completion;
mod condition;
mod decode;
mod error;
mod follow;
mod gaps;
mod guard;
mod identity;
mod log;
mod lookup;
mod losses;
mod options;
mod park;
mod read;
mod reclaim;
mod record;
mod restored;
mod scrub;
mod store;
mod tail;
mod task;
mod upkeep;

pub use self::batch::{Append, Batch, Commit};
pub use self::condition::Condition;
pub use self::error::{Conflict, Error, Result};
pub use self::follow::Follow;
pub use self::identity::LogId;
pub use self::log::Log;
pub use self::lookup::{History, Scan};
pub use self::options::{LogOptions, StoreOptions};
pub use self::read::Records;
pub use self::record::{BATCH_BYTES_MAX, Field, NewRecord, Record};
pub use self::store::{Store, is_store};
pub use self::tail::Wait;
pub use self::task::Task;
