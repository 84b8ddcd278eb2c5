//! The arguments of `jangbu backup` and `jangbu topic restore`.

use clap::{Args, Subcommand};
use jangbu_base::config::parse_duration_ms;
use jangbu_terminal::timestamp::Timestamp;

use super::Brokers;
use crate::store_args::StoreArgs;

/// Write, list and verify the restore points of a cluster that runs with --object-store.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu backup status
  jangbu backup now
  jangbu backup list --last 5
  jangbu backup verify --from file:///mnt/backup

To restore, use `jangbu topic restore` or `jangbu restore`.")]
pub enum BackupCommand {
    /// Write a restore point with everything acknowledged so far, and wait until it is complete.
    #[command(after_help = "Examples:\n  jangbu backup now\n  jangbu backup now --json")]
    Now(Brokers),
    /// List the restore points, oldest first. Each time, given to --to, selects exactly that point.
    #[command(after_help = "\
Examples:
  jangbu backup list --last 5
  jangbu backup list --from file:///mnt/backup --json")]
    List {
        /// List only the newest N points
        #[arg(long, value_name = "N")]
        last: Option<std::num::NonZeroUsize>,
        #[command(flatten)]
        source: BackupSource,
    },
    /// Show the age of the newest restore point and the last error. Exits with 1 if the backup is off, overdue or damaged.
    #[command(after_help = "Examples:\n  jangbu backup status\n  jangbu backup status --json")]
    Status(Brokers),
    /// Read and check every object that a restore point needs. Exits with 1 if one is damaged or missing.
    #[command(after_help = "\
Examples:
  jangbu backup verify
  jangbu backup verify --from file:///mnt/backup --json")]
    Verify(BackupSource),
}

/// A running cluster, or its object store.
#[derive(Debug, Args)]
pub struct BackupSource {
    /// Read this object store directly, without a cluster. If it holds several clusters, append /CLUSTER_ID
    #[arg(long, value_name = "URL", conflicts_with_all = ["brokers", "cluster"])]
    pub from: Option<String>,
    #[command(flatten)]
    pub brokers: Brokers,
    #[command(flatten)]
    pub store: Box<StoreArgs>,
}

/// A topic to restore into the running cluster.
#[derive(Debug, Args)]
pub struct TopicRestoreArgs {
    /// Topic name at the time of the restore point
    pub name: String,
    /// Use the newest point at or before this time: milliseconds since the Unix epoch, or a time such as
    /// 2026-01-31T12:00:00Z [default: the newest point that has the topic]
    #[arg(long, value_name = "MS|RFC3339")]
    pub to: Option<Timestamp>,
    /// Name of the restored topic, which must not exist [default: the original name]
    #[arg(long = "as", value_name = "NEW")]
    pub new_name: Option<String>,
    /// Exempt the restored topic from time-based retention for this long, so that old records do not expire at once
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = parse_duration_ms)]
    pub pause_retention: u64,
    /// Abandon an unfinished restore. Interrupting the command leaves it running
    #[arg(long)]
    pub cancel: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}
