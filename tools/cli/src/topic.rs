//! The arguments of `jangbu topic`.

use clap::{Args, Subcommand};
use jangbu_terminal::timestamp::Timestamp;

use super::backup::TopicRestoreArgs;
use super::group::Partitions;
use super::{Brokers, key_value};

/// Create, list, describe, alter, grow, trim, delete and restore topics.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu topic create flights --partitions 4
  jangbu topic describe flights
  jangbu topic sizes
  jangbu topic alter flights --replication-factor 3
  jangbu topic trim flights --before-time 2026-01-31T12:00:00Z
  jangbu topic delete flights")]
pub enum TopicCommand {
    /// Create a topic.
    #[command(after_help = "\
Examples:
  jangbu topic create flights --partitions 4
  jangbu topic create state --config cleanup.policy=compact --config retention.ms=3600000")]
    Create(CreateArgs),
    /// List all topics.
    #[command(after_help = "Examples:\n  jangbu topic list\n  jangbu topic list --json")]
    List(Brokers),
    /// Show a topic's partitions, offsets and non-default configs.
    #[command(after_help = "Examples:\n  jangbu topic describe flights")]
    Describe(NamedTopic),
    /// Show each topic's size and how much disk space is waiting to be reclaimed.
    #[command(after_help = "Examples:\n  jangbu topic sizes\n  jangbu topic sizes --json")]
    Sizes(Brokers),
    /// Change a topic's replication factor, and wait until its partitions are reassigned.
    #[command(after_help = "\
Examples:
  jangbu topic alter flights --replication-factor 3
  jangbu topic alter scratch --replication-factor 1 --json

To add partitions, use `jangbu topic grow`; to change configs, `jangbu config set`.")]
    Alter(AlterArgs),
    /// Increase a topic's partition count. Existing keys may then map to different partitions.
    #[command(after_help = "Examples:\n  jangbu topic grow flights --partitions 8")]
    Grow(GrowArgs),
    /// Permanently delete the oldest records of a topic.
    #[command(after_help = "\
Examples:
  jangbu topic trim flights --before-time 2026-01-31T12:00:00Z
  jangbu topic trim flights:0,2 --before-offset 1000
  jangbu topic trim flights --all        (all current records)")]
    Trim(TrimArgs),
    /// Delete a topic and all its records.
    #[command(after_help = "Examples:\n  jangbu topic delete flights")]
    Delete(NamedTopic),
    /// Restore a topic, also a deleted one, from the cluster's backup, and wait until it is readable.
    #[command(after_help = "\
Examples:
  jangbu topic restore flights
  jangbu topic restore flights --to 2026-01-31T12:00:00Z --as flights-at-noon")]
    Restore(TopicRestoreArgs),
}

/// A topic to be created.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Topic name
    pub name: String,
    /// Number of partitions [default: the broker's default]
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: Option<i32>,
    /// Replication factor; 3 tolerates one broker failure, 2 tolerates none [default: the broker's default]
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    pub replication_factor: Option<i16>,
    /// Topic config; may be repeated
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = key_value)]
    pub configs: Vec<(String, String)>,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// A topic and its new replication factor.
#[derive(Debug, Args)]
pub struct AlterArgs {
    /// Topic name
    pub name: String,
    /// New number of replicas per partition; 3 tolerates one broker failure, 2 tolerates none
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub replication_factor: u16,
    /// Print the moves, and each broker's replicas, leaders and bytes before and after; change nothing
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// A topic that is to have more partitions.
#[derive(Debug, Args)]
pub struct GrowArgs {
    /// Topic name
    pub name: String,
    /// New total number of partitions
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: i32,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// Which records are to go.
#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("until").required(true)))]
pub struct TrimArgs {
    /// Topic, optionally with a list of partitions
    #[arg(value_name = "TOPIC[:P,P...]")]
    pub what: Partitions,
    /// Delete records before this offset
    #[arg(long, group = "until", value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    pub before_offset: Option<i64>,
    /// Delete everything before the first record at or after this time: milliseconds since the Unix epoch, or a time
    /// such as 2026-01-31T12:00:00Z
    #[arg(long, group = "until", value_name = "MS|RFC3339")]
    pub before_time: Option<Timestamp>,
    /// Delete all current records
    #[arg(long, group = "until")]
    pub all: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// A topic by name.
#[derive(Debug, Args)]
pub struct NamedTopic {
    /// Topic name
    pub name: String,
    #[command(flatten)]
    pub brokers: Brokers,
}
