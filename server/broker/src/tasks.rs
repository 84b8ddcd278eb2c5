//! Background tasks that run from the start of the broker until it drains.
//!
//! They depend on `Broker`, never the reverse.

mod aging;
pub mod balance;
pub mod compaction;
pub mod compression;
pub mod conflicts;
pub mod health;
pub mod housekeeping;
pub mod idle;
pub mod metadata_checkpoints;
pub mod repair;
pub mod scrub;
pub mod shared_files;
pub mod tiering;
