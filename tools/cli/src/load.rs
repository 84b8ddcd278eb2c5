//! The arguments of `jangbu cluster connections` and `jangbu topic hot`.

use clap::Args;
use clap::builder::RangedU64ValueParser;
use jangbu_base::config::parse_duration_ms;
use jangbu_diagnostics::load::{
    DURATION_MS_RANGE, LIMIT_DEFAULT, LIMIT_MAX, duration_out_of_range,
};

use super::Brokers;
use super::group::Partitions;

/// How long to observe, and how much to show.
#[derive(Debug, Args)]
pub struct SampleArgs {
    /// How long the brokers observe their clients, up to 20s
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration)]
    pub duration: u64,
    /// The most rows in a list
    #[arg(long, value_name = "N", default_value_t = LIMIT_DEFAULT,
        value_parser = RangedU64ValueParser::<usize>::new().range(1..=LIMIT_MAX as u64))]
    pub limit: usize,
    #[command(flatten)]
    pub brokers: Brokers,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Rates are those of the sample, which includes connections that closed during it. The total bytes, the errors and the
throttling count from the start of a connection. HTTP clients are not listed. Needs Describe on the cluster.

Examples:
  jangbu cluster connections
  jangbu cluster connections --filter checkout --duration 10s
  jangbu cluster connections --limit 1000 --json")]
pub struct ConnectionsArgs {
    /// As in `rpk cluster connections list`
    #[arg(hide = true, value_parser = ["list"])]
    pub list: Option<String>,
    /// Show only connections whose principal, client id, software or address contains this text, ignoring case
    #[arg(long, value_name = "TEXT")]
    pub filter: Option<String>,
    #[command(flatten)]
    pub sample: SampleArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Keys are sampled from the records that were written meanwhile, or else from the newest 10,000. Needs Describe on the
cluster and on the topics; the keys need Read.

Examples:
  jangbu topic hot
  jangbu topic hot orders --duration 10s
  jangbu topic hot orders:3        (its producers and keys)")]
pub struct HotArgs {
    /// A topic, or one partition as TOPIC:PARTITION [default: all topics]
    #[arg(value_name = "TOPIC[:PARTITION]")]
    pub topic: Option<Partitions>,
    #[command(flatten)]
    pub sample: SampleArgs,
}

fn duration(text: &str) -> Result<u64, String> {
    Some(parse_duration_ms(text)?)
        .filter(|ms| DURATION_MS_RANGE.contains(ms))
        .ok_or_else(duration_out_of_range)
}
