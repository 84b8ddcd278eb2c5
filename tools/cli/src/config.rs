//! The arguments of `jangbu config`.

use clap::{Args, Subcommand, ValueEnum};

use super::{Brokers, key_value};

/// Show and change topic, broker and group configs. See docs/reference/configuration.md for the reference.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu config describe topic flights --all
  jangbu config set topic flights retention.ms=7d
  jangbu config delete topic flights retention.ms")]
pub enum ConfigCommand {
    /// Show configs and their sources; defaults are shown only with --all.
    #[command(after_help = "\
Examples:
  jangbu config describe topic flights
  jangbu config describe broker 1 --all
  jangbu config describe broker every --json")]
    #[command(visible_alias = "get")]
    Describe(DescribeArgs),
    /// Set configs atomically: either all of them change or none does.
    #[command(after_help = "\
A change that would delete existing records, such as a shorter retention, shows how many and needs confirmation.

Examples:
  jangbu config set topic flights retention.ms=7d retention.bytes=10GiB compression.type=zstd
  jangbu config set topic flights retention.ms=1h --dry-run
  jangbu config set broker every leader.replication.throttled.rate=10MB
  jangbu config set group billing consumer.session.timeout.ms=60s
  jangbu config set group workers share.delivery.count.limit=3")]
    Set(SetArgs),
    /// Remove config overrides, reverting to the broker's value or the default.
    #[command(after_help = "\
If that value would delete existing records, the command shows how many and needs confirmation.

Examples:
  jangbu config delete topic flights retention.ms compression.type")]
    Delete(DeleteArgs),
}

/// What has settings.
#[derive(Debug, Args)]
pub struct Of {
    /// Resource type
    #[arg(value_enum)]
    pub kind: Kind,
    /// Topic name, group name, broker id, or `every` for the cluster-wide default of brokers without an override
    pub name: String,
}

/// The flags of a change that can delete or strand records.
#[derive(Debug, Args)]
pub struct Consent {
    /// Do not ask, even if existing records would be deleted or stranded
    #[arg(long, short = 'y')]
    pub yes: bool,
    /// Check the change and print which records would be lost, but change nothing
    #[arg(long)]
    pub dry_run: bool,
}

/// What can have settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// A topic.
    Topic,
    /// A broker, or the cluster-wide broker default.
    Broker,
    /// A consumer or share group.
    Group,
}

#[derive(Debug, Args)]
pub struct DescribeArgs {
    #[command(flatten)]
    pub of: Of,
    /// Include configs that have their default value
    #[arg(long)]
    pub all: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

#[derive(Debug, Args)]
pub struct SetArgs {
    #[command(flatten)]
    pub of: Of,
    /// Configs to set; durations and sizes may have units, such as 7d or 10GiB
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = key_value)]
    pub configs: Vec<(String, String)>,
    #[command(flatten)]
    pub consent: Consent,
    #[command(flatten)]
    pub brokers: Brokers,
}

#[derive(Debug, Args)]
pub struct DeleteArgs {
    #[command(flatten)]
    pub of: Of,
    /// Names of the configs to remove
    #[arg(required = true, value_name = "KEY")]
    pub configs: Vec<String>,
    #[command(flatten)]
    pub consent: Consent,
    #[command(flatten)]
    pub brokers: Brokers,
}
