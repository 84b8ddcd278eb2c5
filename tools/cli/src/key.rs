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

The command says by when the values are gone from the log, the disks and the backups, or why there is no such time. It
lists the dead-letter topics and mirrors that have copies, and what it could not check. If a denial or a broker's failure
kept it from checking one of these, it exits with 1, although the key is deleted.

The exit code is 5 if no partition has a value of the key. Earlier values and copies may remain, so that report is then
printed on standard error.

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
    /// Show the partitions that have the key, the deadlines and the copies, without writing anything
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}
