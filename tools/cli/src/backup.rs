//! The arguments of `jangbu backup` and `jangbu topic restore`.

use clap::{Args, Subcommand};
use jangbu_base::config::parse_duration_ms;
use jangbu_terminal::timestamp::Timestamp;

use super::Brokers;
use crate::store_args::StoreArgs;

/// Write, list, verify and configure the restore points of a cluster that runs with --object-store.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu backup status
  jangbu backup now
  jangbu backup list --last 5
  jangbu backup verify --from file:///mnt/backup
  jangbu backup configure --retention 30d

To restore, use `jangbu topic restore` or `jangbu restore`.")]
pub enum BackupCommand {
    /// Write a restore point with everything acknowledged so far, and wait until it is complete.
    #[command(after_help = "Examples:\n  jangbu backup now\n  jangbu backup now --json")]
    Now(Brokers),
    /// List the restore points, oldest first. Each time, given to --to, selects exactly that point.
    #[command(after_help = "\
Examples:
  jangbu backup list --last 5 --long
  jangbu backup list --from file:///mnt/backup --json")]
    #[command(visible_alias = "ls")]
    List {
        /// List only the newest N points
        #[arg(long, value_name = "N")]
        last: Option<std::num::NonZeroUsize>,
        /// Also show each point's id, and whether it is known to be damaged
        #[arg(long, short)]
        long: bool,
        #[command(flatten)]
        source: BackupSource,
    },
    /// Show the newest restore point, its last verification and the last error. Exits with 1 unless the backup is on and healthy.
    #[command(after_help = "Examples:\n  jangbu backup status\n  jangbu backup status --json")]
    Status(Brokers),
    /// Read and check every object that a restore point needs. Exits with 1 if one is damaged, is missing or cannot be read.
    #[command(after_help = "\
Examples:
  jangbu backup verify
  jangbu backup verify --from file:///mnt/backup --json")]
    Verify(BackupSource),
    /// Change how long the cluster keeps restore points, or where. A shorter window takes effect after a delay of up to a day.
    #[command(after_help = "\
Examples:
  jangbu backup configure --retention 365d --keep-hourly 30d
  jangbu backup configure --retention 2d --skip-delay
  jangbu backup configure --off")]
    Configure(ConfigureArgs),
    /// Make this cluster the writer of its backup, after its data directories were copied or rolled back.
    ///
    /// A cluster that has written to the same object store must be gone for good: its restore points and tiered records expire with the window.
    #[command(after_help = "Examples:\n  jangbu backup take-over")]
    TakeOver(Brokers),
    /// Stop reporting objects that are lost for good. Consumers then skip the tiered records that these held.
    #[command(after_help = "Examples:\n  jangbu backup status\n  jangbu backup accept-loss")]
    AcceptLoss(Brokers),
}

/// A change of the backup's policy.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub struct ConfigureArgs {
    /// Keep restore points for this long
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ms, group = "change")]
    pub retention: Option<u64>,
    /// Thin points older than 7 days to one an hour, and from this age on to one a day; 0 keeps all
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ms, group = "change")]
    pub keep_hourly: Option<u64>,
    /// Use this store, which the brokers already run with, although it lacks tiered records or a broker is down
    #[arg(long, value_name = "URL", group = "change")]
    pub object_store: Option<String>,
    /// Let a shorter window or a clock step delete points now
    #[arg(long, group = "change")]
    pub skip_delay: bool,
    /// Forget the policy, once the brokers run without --object-store; no object is deleted
    #[arg(long, group = "change", conflicts_with_all = ["retention", "keep_hourly", "object_store", "skip_delay"])]
    pub off: bool,
    #[command(flatten)]
    pub brokers: Brokers,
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
    /// Use the newest point at or before this time: how long ago (1h), a date (2026-01-31, at 00:00 UTC),
    /// 2026-01-31T12:00:00Z, or milliseconds since the Unix epoch [default: the newest point that has the topic, if only one had its name]
    #[arg(long, value_name = "TIME")]
    #[arg(value_parser = crate::values::time, allow_hyphen_values = true)]
    pub to: Option<Timestamp>,
    /// Use the point with this id, from `jangbu backup list --long`
    #[arg(long, value_name = "ID", conflicts_with = "to")]
    pub point: Option<u64>,
    /// Leave out the records that the point lacks, and name their offsets; reads the objects twice
    #[arg(long)]
    pub allow_gaps: bool,
    /// Name of the restored topic, which must not exist [default: the original name]
    #[arg(long = "as", value_name = "NEW")]
    pub new_name: Option<String>,
    /// Exempt the restored topic from compaction and retention, except its own retention.bytes, for this long
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = parse_duration_ms)]
    pub pause_retention: u64,
    /// With --as, also set the groups and queues to their positions in the point. They must have no members
    #[arg(long)]
    pub positions: bool,
    /// Leave the groups and queues without positions. By default they get them back, except with --as
    #[arg(long, conflicts_with_all = ["positions", "only_positions", "groups"])]
    pub no_positions: bool,
    /// Only set the positions, in a topic that is restored already
    #[arg(long, conflicts_with_all = ["positions", "allow_gaps", "cancel"])]
    pub only_positions: bool,
    /// Set the positions of only this group or queue, which must have no members; may be repeated
    #[arg(long = "group", value_name = "GROUP")]
    pub groups: Vec<String>,
    /// Abandon an unfinished restore. Interrupting the command leaves it running
    #[arg(long)]
    pub cancel: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}
