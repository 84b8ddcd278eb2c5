//! The arguments of `jangbu key`.

use std::ffi::OsString;

use clap::{Args, Subcommand};

use super::Brokers;

/// Delete a key from every partition that has it.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu key delete customers N14228")]
pub enum KeyCommand {
    /// Write a tombstone to every partition that has the key.
    #[command(after_help = DELETE_HELP)]
    Delete(DeleteArgs),
}

const DELETE_HELP: &str = "\
All partitions are searched, so neither the producer's partitioner nor partitions that were added matter. A topic without a
key index, or on another broker, is read from its beginning. Nothing is written unless every partition could be searched.

Compaction then removes the key's values; a topic that is not compacted keeps them until they expire.
The exit code is 5 if no partition has a value of the key.

Examples:
  jangbu key delete customers N14228
  jangbu key delete customers N14228 --dry-run
  jangbu key delete customers N14228 --json";

/// Write a tombstone to every partition that has the key.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Topic name
    pub topic: String,
    /// Key to delete
    pub key: OsString,
    /// Show the partitions that have the key, without writing anything
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}
