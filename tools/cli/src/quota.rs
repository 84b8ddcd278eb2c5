//! The arguments of `jangbu quota`.

use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use jangbu_base::config::values::quota_limit;

use super::{Brokers, key_value};

/// The limits that brokers enforce.
pub const LIMITS: [&str; 5] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];
const TYPES: [&str; 3] = ["user", "client-id", "ip"];

/// List, set and delete the quotas of users, client ids and IP addresses.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu quota set --name user=alice producer_byte_rate=10MB
  jangbu quota list
  jangbu quota delete --name user=alice")]
pub enum QuotaCommand {
    /// List all quotas, or those of the entities that have the given names and defaults.
    #[command(visible_aliases = ["ls", "describe"], after_help = "\
Examples:
  jangbu quota list
  jangbu quota list --name user=alice --json")]
    List(Target),
    /// Set limits of an entity; its other limits stay.
    #[command(after_help = SET_HELP)]
    Set(SetArgs),
    /// Delete some or all limits of an entity.
    #[command(after_help = "\
Examples:
  jangbu quota delete --name user=alice producer_byte_rate
  jangbu quota delete --default client-id        (all its limits)")]
    Delete(DeleteArgs),
}

const SET_HELP: &str = "\
An entity is a user, a client id, both, or an IP address. A default applies to each name that has no quota of its own.

Limits, on each broker:
  producer_byte_rate, consumer_byte_rate   bytes per second, such as 500kB or 10MiB
  request_percentage                       percent of one thread's time
  controller_mutation_rate                 partitions created or deleted per second
  connection_creation_rate                 connections per second; only for an IP address

Examples:
  jangbu quota set --name user=alice producer_byte_rate=10MB consumer_byte_rate=50MB
  jangbu quota set --name user=alice --name client-id=backfill consumer_byte_rate=5MB
  jangbu quota set --default user producer_byte_rate=1MiB
  jangbu quota set --name ip=192.0.2.7 connection_creation_rate=10";

/// An entity and its cluster. The flags are rpk's; `--user` is the caller's login.
#[derive(Debug, Args)]
pub struct Target {
    /// A user, client-id or ip, and its name; may be repeated
    #[arg(long = "name", value_name = "TYPE=NAME", value_parser = name)]
    pub names: Vec<(String, String)>,
    /// The default of this type; may be repeated
    #[arg(long = "default", value_name = "TYPE", value_parser = PossibleValuesParser::new(TYPES))]
    pub defaults: Vec<String>,
    #[command(flatten)]
    pub brokers: Brokers,
}

#[derive(Debug, Args)]
pub struct SetArgs {
    /// Limits to set
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = limit)]
    pub limits: Vec<(String, f64)>,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Limits to delete [default: all]
    #[arg(value_name = "KEY", value_parser = PossibleValuesParser::new(LIMITS))]
    pub limits: Vec<String>,
    #[command(flatten)]
    pub target: Target,
}

fn name(text: &str) -> Result<(String, String), String> {
    match text.split_once('=').map(|(kind, name)| (kind.replace('_', "-"), name)) {
        Some((kind, name)) if TYPES.contains(&&*kind) && !name.is_empty() => {
            Ok((kind, name.to_owned()))
        }
        _ => Err("expected user=NAME, client-id=NAME or ip=ADDRESS".into()),
    }
}

fn limit(text: &str) -> Result<(String, f64), String> {
    let Some((key, value)) = key_value(text).ok().filter(|(key, _)| LIMITS.contains(&&**key))
    else {
        return Err(format!(
            "expected KEY=VALUE with one of {}; name the entity with --name user=NAME",
            LIMITS.join(", ")
        ));
    };
    let limit = quota_limit(&key, &value)
        .map_err(|reason| format!("{reason}; `jangbu quota delete` removes a limit"))?;
    Ok((key, limit))
}
