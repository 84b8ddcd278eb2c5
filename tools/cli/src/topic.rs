//! The arguments of `jangbu topic`.

use clap::{Args, Subcommand};
use jangbu_terminal::timestamp::Timestamp;

use super::backup::TopicRestoreArgs;
use super::config::Consent;
use super::group::Partitions;
use super::{Brokers, key_value};

/// Create, list, describe, alter, grow, trim, delete and restore topics.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu topic create flights --partitions 4
  jangbu topic describe flights
  jangbu topic sizes
  jangbu topic hot
  jangbu topic alter flights --replication-factor 3
  jangbu topic trim flights --before-time 2026-01-31T12:00:00Z
  jangbu topic delete flights")]
pub enum TopicCommand {
    /// Create topics.
    #[command(after_help = "\
Examples:
  jangbu topic create flights --partitions 4
  jangbu topic create orders payments -p 6 -r 3 --if-not-exists
  jangbu topic create state --config cleanup.policy=compact,delete --config retention.ms=7d")]
    Create(CreateArgs),
    /// List topics.
    #[command(
        visible_alias = "ls",
        after_help = "\
Examples:
  jangbu topic list
  jangbu topic list --internal
  jangbu topic list --json"
    )]
    List(ListArgs),
    /// Show a topic's partitions, offsets and non-default configs.
    #[command(after_help = "Examples:\n  jangbu topic describe flights")]
    Describe(NamedTopic),
    /// Show each topic's size and how much disk space is waiting to be reclaimed.
    #[command(after_help = "Examples:\n  jangbu topic sizes\n  jangbu topic sizes --json")]
    Sizes(Brokers),
    /// List the busiest partitions, or the top producers and keys of one.
    Hot(super::load::HotArgs),
    /// Change a topic's replication factor, and wait until its partitions are reassigned.
    #[command(after_help = "\
Examples:
  jangbu topic alter flights --replication-factor 3
  jangbu topic alter scratch --replication-factor 1 --json

To add partitions, use `jangbu topic grow`; to change configs, `jangbu config set`.")]
    Alter(AlterArgs),
    /// Increase a topic's partition count. Existing keys may then map to different partitions.
    #[command(after_help = "\
A compacted or key-indexed topic with records needs confirmation: its records stay in their old partitions, where later
values and tombstones no longer replace them.

Examples:
  jangbu topic grow flights --partitions 8
  jangbu topic grow state --partitions 8 --dry-run")]
    Grow(GrowArgs),
    /// Permanently delete the oldest records of a topic.
    #[command(after_help = "\
At a terminal, it counts the records and asks first. A script is not asked.

Examples:
  jangbu topic trim flights --before-time 2026-01-31T12:00:00Z
  jangbu topic trim flights:0,2 --before-offset 1000
  jangbu topic trim flights --all        (all current records)")]
    Trim(TrimArgs),
    /// Delete topics and all their records.
    #[command(after_help = "\
An internal topic, such as __consumer_offsets, needs confirmation, at a terminal or with --yes.

Examples:
  jangbu topic delete flights
  jangbu topic delete orders payments --if-exists")]
    Delete(DeleteArgs),
    /// Restore a topic, also a deleted one, from the cluster's backup, and wait until it is readable.
    #[command(after_help = "\
Examples:
  jangbu topic restore flights
  jangbu topic restore flights --to 2026-01-31T12:00:00Z --as flights-at-noon")]
    Restore(TopicRestoreArgs),
}

/// Topics to be created.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Topic names
    #[arg(value_name = "NAME", required = true)]
    pub names: Vec<String>,
    /// Leave an existing topic as it is, instead of failing
    #[arg(long)]
    pub if_not_exists: bool,
    /// Number of partitions [default: the broker's default]
    #[arg(long, short = 'p', value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: Option<i32>,
    /// Replication factor; 3 tolerates one broker failure, 2 tolerates none [default: the broker's default]
    #[arg(long, short = 'r', alias = "replicas", value_parser = clap::value_parser!(i16).range(1..))]
    pub replication_factor: Option<i16>,
    /// Topic config; may be repeated. Durations and sizes may have units, such as 7d or 10GiB
    #[arg(long = "config", short = 'c', alias = "topic-config", value_name = "KEY=VALUE", value_parser = key_value)]
    pub configs: Vec<(String, String)>,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// Which topics to list.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Include the brokers' internal topics, which --json always does
    #[arg(long, short = 'i')]
    pub internal: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// Topics to be deleted.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Topic names
    #[arg(value_name = "NAME", required = true)]
    pub names: Vec<String>,
    /// Skip a topic that does not exist, instead of failing
    #[arg(long)]
    pub if_exists: bool,
    /// Do not ask before deleting an internal topic
    #[arg(long, short = 'y')]
    pub yes: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// A topic and its new replication factor.
#[derive(Debug, Args)]
pub struct AlterArgs {
    /// Topic name
    pub name: String,
    /// New number of replicas per partition; 3 tolerates one broker failure, 2 tolerates none
    #[arg(long, short = 'r', value_parser = clap::value_parser!(u16).range(1..))]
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
    #[arg(long, short = 'p', value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: i32,
    #[command(flatten)]
    pub consent: Consent,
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
    /// Delete everything before the first record at or after this time: how long ago (1h), a date (2026-01-31, at 00:00 UTC),
    /// 2026-01-31T12:00:00Z, or milliseconds since the Unix epoch
    #[arg(long, group = "until", value_name = "TIME")]
    #[arg(value_parser = crate::values::time, allow_hyphen_values = true)]
    pub before_time: Option<Timestamp>,
    /// Delete all current records
    #[arg(long, group = "until")]
    pub all: bool,
    #[command(flatten)]
    pub consent: Consent,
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
