//! The arguments of `jangbu cluster`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::Brokers;
use super::health::HealthArgs;

/// List brokers and reassign partitions.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu cluster status
  jangbu cluster health
  jangbu cluster connections
  jangbu cluster add 4          (assign replicas to a new broker)
  jangbu cluster drain 2        (move all replicas off a broker)
  jangbu cluster remove 2       (permanently remove a stopped broker)
  jangbu cluster rebalance")]
pub enum ClusterCommand {
    /// List brokers with their replicas, leaders and bytes, the imbalance, reassignments and partition health.
    #[command(after_help = "Examples:\n  jangbu cluster status\n  jangbu cluster status --json")]
    #[command(visible_alias = "info", alias = "metadata")]
    Status(Brokers),
    /// Check whether the cluster is healthy, or whether a broker can be stopped; exit with 0 only if so.
    Health(HealthArgs),
    /// List the busiest client connections with their principal, client id, software, traffic, errors and throttling.
    Connections(super::load::ConnectionsArgs),
    /// Reassign a share of every topic to brokers that have joined, cancelling any drain of them.
    #[command(after_help = "\
Examples:
  jangbu serve --join 10.0.0.1:9093 --peer-listen 10.0.0.4:9093 --listen 10.0.0.4:9092     (on the new machine)
  jangbu cluster add 4
  jangbu cluster add 4 5 6 --dry-run")]
    Add(AddArgs),
    /// Move all replicas off brokers and assign them no new ones that fit elsewhere, so that they can be stopped and removed.
    #[command(after_help = "\
Examples:
  jangbu cluster drain 2
  jangbu cluster drain 5 6 --dry-run
  jangbu cluster drain 2 --cancel")]
    Drain(DrainArgs),
    /// Permanently remove a stopped broker. Any replicas it still holds are first re-replicated to other brokers.
    #[command(after_help = "Examples:\n  jangbu cluster remove 2")]
    Remove(BrokerArgs),
    /// Spread replicas over racks and off full disks, even out topics, bytes and replicas, and elect preferred leaders.
    #[command(after_help = "\
Examples:
  jangbu cluster rebalance --dry-run
  jangbu cluster rebalance
  jangbu config set broker every jangbu.auto.balance.enable=true     (the cluster balances itself)")]
    Rebalance(MoveArgs),
    /// Finish an upgrade that `serve --hold-version` has held. Earlier releases are refused from then on.
    #[command(
        after_help = "Examples:\n  jangbu cluster finalize\n  jangbu cluster finalize --json"
    )]
    Finalize(Brokers),
    /// Continue from the surviving brokers after a majority is lost for good. Runs offline, and can lose acknowledged records.
    Recover(super::RecoverArgs),
    /// Give up corrupt records that have no intact copy on any replica, so that consumers can pass them.
    #[command(after_help = "\
It lists the offsets first, and asks for confirmation. Every replica of the partition must be running.

Examples:
  jangbu cluster discard-lost --dry-run
  jangbu cluster discard-lost --topic orders --partition 3 --yes")]
    DiscardLost(DiscardArgs),
    /// List, print, append or discard the records that were set aside after a broker was restored from an older copy.
    #[command(after_help = "\
Appended records keep their keys, values, headers and timestamps, and get new offsets.

Examples:
  jangbu cluster conflicts
  jangbu cluster conflicts --print 5c1f09e2a77d30b4 > records.jsonl
  jangbu cluster conflicts --append 5c1f09e2a77d30b4
  jangbu cluster conflicts --discard 5c1f09e2a77d30b4 --yes")]
    Conflicts(ConflictsArgs),
    /// Write the topics, configs, ACLs, quotas, users and schemas of jangbu or Kafka as a file for `jangbu apply`.
    Export(super::apply::ExportArgs),
    /// Add a named cluster with the brokers and the TLS and SASL settings of a Kafka client.properties file.
    #[command(after_help = "\
A password and inline certificates are written to files beside clusters.toml, which only you can read.

Examples:
  jangbu cluster import prod client.properties
  jangbu cluster import prod client.properties --brokers a.example:9093,b.example:9093")]
    Import(ClusterImportArgs),
}

#[derive(Debug, Args)]
pub struct ClusterImportArgs {
    /// Name for the cluster
    pub name: String,
    /// Properties file of a Java or librdkafka client
    pub file: PathBuf,
    /// Comma-separated bootstrap brokers [default: the file's bootstrap.servers]
    #[arg(long, value_name = "HOST:PORT,...")]
    pub brokers: Option<String>,
    /// HTTP addresses of jangbu nodes, for `jangbu top`
    #[arg(long, value_name = "HOST:PORT,...")]
    pub http: Option<String>,
    /// Schema registry URLs [default: the file's schema.registry.url]
    #[arg(long, value_name = "URL")]
    pub registry: Option<String>,
}

/// A broker of the cluster.
#[derive(Debug, Args)]
pub struct BrokerArgs {
    /// Broker id
    #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    pub broker: i32,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// What the commands that reassign partitions share.
#[derive(Debug, Default, Args)]
pub struct MoveArgs {
    /// Print the moves, and each broker's replicas, leaders and bytes before and after; change nothing
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// Brokers that are to get replicas.
#[derive(Debug, Args)]
pub struct AddArgs {
    /// Broker ids
    #[arg(value_name = "ID", required = true, value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    pub ids: Vec<i32>,
    #[command(flatten)]
    pub moves: MoveArgs,
}

/// Brokers to be emptied.
#[derive(Debug, Args)]
pub struct DrainArgs {
    /// Broker ids; naming several at once copies less than draining them in turn
    #[arg(value_name = "ID", required = true, value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    pub ids: Vec<i32>,
    #[command(flatten)]
    pub moves: MoveArgs,
    /// Cancel the drain: the broker can hold replicas and lead again, and keeps those that have not moved yet
    #[arg(long, conflicts_with = "dry_run")]
    pub cancel: bool,
}

#[derive(Debug, Args)]
pub struct DiscardArgs {
    /// Only this topic
    #[arg(long)]
    pub topic: Option<String>,
    /// Only this partition of it
    #[arg(long, requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// List the offsets and change nothing
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    pub yes: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

#[derive(Debug, Args)]
pub struct ConflictsArgs {
    /// Print the records of this conflict as JSON lines
    #[arg(long, value_name = "ID", group = "action")]
    pub print: Option<String>,
    /// Append its records to their partition, and then delete the copy
    #[arg(long, value_name = "ID", group = "action")]
    pub append: Option<String>,
    /// Delete its records
    #[arg(long, value_name = "ID", group = "action")]
    pub discard: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, short = 'y', requires = "discard")]
    pub yes: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}
