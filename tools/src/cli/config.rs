//! The arguments of `jangbu config`.

use clap::{Args, Subcommand, ValueEnum};

use super::{Brokers, key_value};

/// See and change the settings of topics, brokers and groups. docs/configuration.md says what each does.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu config describe topic flights --all
  jangbu config set topic flights retention.ms=86400000
  jangbu config delete topic flights retention.ms")]
pub(crate) enum ConfigCommand {
    /// Show settings and where their values come from; without --all only those that somebody has set.
    #[command(after_help = "\
Examples:
  jangbu config describe topic flights
  jangbu config describe broker 1 --all
  jangbu config describe broker every --json")]
    Describe(DescribeArgs),
    /// Give settings values; either all of them are changed or none.
    #[command(after_help = "\
Examples:
  jangbu config set topic flights retention.ms=86400000 compression.type=zstd
  jangbu config set broker every leader.replication.throttled.rate=10000000
  jangbu config set group billing consumer.session.timeout.ms=60000")]
    Set(SetArgs),
    /// Take values away, so that the broker's or the default counts again.
    #[command(after_help = "\
Examples:
  jangbu config delete topic flights retention.ms compression.type")]
    Delete(DeleteArgs),
}

/// What has settings.
#[derive(Debug, Args)]
pub(crate) struct Of {
    /// What it is
    #[arg(value_enum)]
    pub kind: Kind,
    /// A topic's or group's name, a broker's id, or `every` for all brokers that have no value of their own
    pub name: String,
}

/// What can have settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// A topic.
    Topic,
    /// A broker, or every broker.
    Broker,
    /// A consumer group.
    Group,
}

#[derive(Debug, Args)]
pub(crate) struct DescribeArgs {
    #[command(flatten)]
    pub of: Of,
    /// Show also what nobody has set
    #[arg(long)]
    pub all: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    pub of: Of,
    /// The settings
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = key_value)]
    pub configs: Vec<(String, String)>,
    #[command(flatten)]
    pub brokers: Brokers,
}

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    pub of: Of,
    /// The settings
    #[arg(required = true, value_name = "KEY")]
    pub configs: Vec<String>,
    #[command(flatten)]
    pub brokers: Brokers,
}
