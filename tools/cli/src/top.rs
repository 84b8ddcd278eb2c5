//! The arguments of `jangbu top`.

use clap::Args;

use super::Brokers;

pub const HELP: &str = "\
Keys:
  tab, 1 to 5   switch view: brokers, topics, groups, degraded partitions, fsync
  up, down      select a row (also k and j)
  enter, esc    open a topic or group, go back
  s, r          sort by the next column, reverse the order
  /             filter rows by text; esc clears the filter
  p             pause
  ?             show these keys
  q             quit (also Ctrl-C)

Rates are computed from the end offsets of all partitions in two consecutive samples. A partition is degraded if it has no
leader, is under-replicated, or is not led by its preferred leader. Any Kafka-compatible broker can be monitored, but
fsync latency is available only from jangbu's HTTP port; its percentiles are upper bounds of histogram buckets.

Examples:
  jangbu top
  jangbu top --brokers a.example:9092 --http a.example:9600,b.example:9600
  jangbu top --once --json";

/// Monitor brokers, topics and groups in real time.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct TopArgs {
    #[command(flatten)]
    pub brokers: Brokers,
    /// HTTP addresses of jangbu nodes, for fsync latency; each may start with http:// or https:// [default: those of the named cluster, otherwise
    /// 127.0.0.1:9600]
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    pub http: Option<Vec<String>>,
    /// Refresh interval in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub interval: u64,
    /// Take two samples, print all views and exit; for scripts and for use without a terminal
    #[arg(long)]
    pub once: bool,
}
