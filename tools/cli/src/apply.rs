//! The arguments of `jangbu apply` and `jangbu cluster export`.

use std::fmt;
use std::path::PathBuf;

use clap::{Args, ValueEnum};

use super::Brokers;
use crate::RegistryArgs;

#[derive(Debug, Args)]
#[command(
    after_help = r#"The whole file is checked first, also by the brokers. A mistake is reported with its line, nothing is applied, and the
exit code is 4. docs/guides/cluster-file.md lists every key.

  [[topics]]
  name = "orders"
  partitions = 6
  configs = { "retention.ms" = "30d" }

  [[users]]
  name = "billing"
  password_env = "BILLING_PASSWORD"

  [[acls]]
  principal = "User:billing"
  topic = "orders"
  operations = ["read"]

Examples:
  jangbu apply cluster.toml --dry-run
  jangbu apply cluster.yaml --prune acls,quotas
  jangbu cluster export --cluster prod | jangbu apply - --cap-replication --skip users,acls"#
)]
pub struct ApplyArgs {
    /// TOML or YAML file, or - for standard input
    pub file: PathBuf,
    /// Check the file and print the differences, but change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Print neither the changes nor what the file does not list
    #[arg(short, long, conflicts_with = "dry_run")]
    pub quiet: bool,
    #[command(flatten)]
    pub options: ApplyOptions,
    #[command(flatten)]
    pub registry: RegistryArgs,
    #[command(flatten)]
    pub brokers: Brokers,
}

#[derive(Debug, Clone, Default, Args)]
pub struct ApplyOptions {
    /// Delete what the file does not list, of these kinds; a topic is deleted with its records
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND,...")]
    pub prune: Vec<Kind>,
    /// Do not ask before changes that delete records or offsets sooner, or that strand the keys of a topic
    #[arg(long, short = 'y')]
    pub yes: bool,
    /// As --yes, but only for config changes
    #[arg(long)]
    pub allow_shorter_retention: bool,
    /// Ignore these parts of the file; `configs` are those of brokers and groups
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND,...")]
    pub skip: Vec<Kind>,
    /// Lower replication factors and min.insync.replicas to the number of brokers
    #[arg(long)]
    pub cap_replication: bool,
    /// Set the passwords of existing users without comparing them, which needs a SCRAM listener
    #[arg(long)]
    pub reset_passwords: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Each topic gets its effective retention, also where that comes from the brokers' defaults. Passwords become references to
environment variables. Settings that jangbu does not accept are left out, and listed at the top of the file.

Examples:
  jangbu cluster export -o cluster.toml
  jangbu cluster export --command-config kafka.properties --registry http://old-registry:8081 -o cluster.yaml")]
pub struct ExportArgs {
    /// File to write [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Syntax of the file [default: by its extension, otherwise toml]
    #[arg(long, value_enum)]
    pub format: Option<Syntax>,
    /// Leave out these parts; `configs` are those of brokers and groups
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND,...")]
    pub skip: Vec<Kind>,
    #[command(flatten)]
    pub registry: RegistryArgs,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// A part of a cluster file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Kind {
    Topics,
    Configs,
    Acls,
    Quotas,
    Users,
    Schemas,
    Links,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Syntax {
    Toml,
    Yaml,
}
