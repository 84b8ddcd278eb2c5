//! The arguments of `jangbu cluster health`.

use clap::Args;
use clap::builder::PossibleValuesParser;
use jangbu_client::HealthCheck;

use super::Brokers;

#[derive(Debug, Args)]
#[command(after_help = "\
Exits with 0 if the cluster is healthy (or the broker can be stopped), with 1 if not, with 3 if no broker is
reachable, and with 5 if the broker to stop does not exist.

Examples:
  jangbu cluster health
  jangbu cluster health --json
  jangbu cluster health --wait 5m                    (after a restart)
  jangbu cluster health --can-stop 2 --wait          (before stopping broker 2)
  jangbu cluster health --ignore fault_tolerance     (accept topics with fewer than three replicas)")]
pub struct HealthArgs {
    /// Check instead whether the metadata quorum and every partition stay available if this broker stops now
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    pub can_stop: Option<i32>,
    /// Repeat the check until it passes, at most for this long, for example 30s or 5m [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = jangbu_base::config::parse_duration_ms)]
    pub wait: Option<Option<u64>>,
    /// Report these checks, but leave them out of the verdict
    #[arg(long, value_name = "CHECK,...", value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(HealthCheck::NAMES.iter().copied()))]
    pub ignore: Vec<String>,
    #[command(flatten)]
    pub brokers: Brokers,
}
