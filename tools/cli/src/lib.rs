//! The command line: every flag with its default, its environment variable, and examples. Each command's own are in a
//! module of its name.

#![allow(missing_docs, reason = "clap prints doc comments as help")]

pub mod acl;
pub mod apply;
pub mod backup;
mod bench;
pub mod cert;
mod cluster;
pub mod compare;
pub mod config;
mod consume;
mod get;
pub mod group;
mod habits;
pub mod health;
mod init;
mod inspect;
pub mod key;
pub mod kubernetes;
pub mod link;
pub mod load;
mod overwrite;
pub mod pages;
pub mod probe;
mod produce;
pub mod quota;
mod recover;
pub mod redrive;
mod registry;
pub mod restore;
pub mod run;
pub mod schema;
mod security;
mod serve;
mod store_args;
pub mod table;
pub mod top;
mod topic;
pub mod txn;
pub mod user;
pub mod values;

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

pub use bench::{BenchCommand, EngineArgs, EnginePayload, LoadArgs, PayloadKind, Preset, Workload};
pub use cluster::{
    AddArgs, BrokerArgs, ClusterCommand, ClusterImportArgs, ConflictsArgs, DiscardArgs, DrainArgs,
    MoveArgs,
};
pub use consume::{ConsumeArgs, IsolationLevel, MemberProtocol, OutputFormat, Start};
pub use get::GetArgs;
pub use habits::parse;
pub use init::InitArgs;
pub use inspect::{DumpArgs, InspectCommand};
pub use produce::ProduceArgs;
pub use recover::RecoverArgs;
pub use registry::RegistryArgs;
pub use security::ClientSecurityArgs;
pub use serve::{DEFAULT_LOG_FILTER, LogStyle, ServeArgs};
pub use topic::{AlterArgs, CreateArgs, DeleteArgs, GrowArgs, ListArgs, TopicCommand, TrimArgs};

const EXIT_CODES: &str = "\
Exit codes:
  0  success
  1  a broker rejected the request, the login or a certificate, the result is incomplete, or another error occurred
  2  invalid command line
  3  no broker is reachable, or no schema registry
  4  invalid row or schema in the input
  5  topic, partition, group, transaction, key, schema, user, ACL, quota, broker, cluster, link, table or restore point not found
  6  timed out waiting for a response or acknowledgement, or a transaction timed out

Named clusters are defined in ~/.config/jangbu/clusters.toml (or the file named by JANGBU_CLUSTERS):
  default = \"local\"
  [clusters.local]
  brokers = \"127.0.0.1:9092\"
  [clusters.prod]
  brokers = \"a.example:9092,b.example:9092\"
  http = \"a.example:9600,b.example:9600\"
  tls_ca = \"ca.pem\"
  user = \"admin\"
  password_file = \"admin.password\"

Examples:
  jangbu serve
  jangbu run -- pytest
  jangbu topic create flights --partitions 4
  jangbu produce flights flights.csv --key tailnum
  jangbu consume flights --last 10
  jangbu get state N14228
  jangbu group describe billing --watch
  jangbu schema register flights-value flight.avsc
  jangbu --cluster prod topic list";

/// A durable, distributed commit log compatible with the Kafka protocol.
#[derive(Debug, Parser)]
#[command(name = "jangbu", version, after_help = EXIT_CODES)]
pub struct Cli {
    /// Print machine-readable JSON.
    #[arg(long, global = true)]
    pub json: bool,
    /// Use a named cluster from ~/.config/jangbu/clusters.toml.
    #[arg(long, id = "cluster", global = true, value_name = "NAME")]
    pub cluster: Option<String>,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a node.
    Serve(Box<ServeArgs>),
    /// Run a command, such as a test suite, against a throwaway broker.
    Run(run::RunArgs),
    /// Stop, kill, restart or freeze a broker of `jangbu run`, from within its command.
    TestBroker(run::TestBrokerArgs),
    /// Check the node on this machine, for the health check of a container.
    Probe(probe::ProbeArgs),
    /// Roll out, scale and restore the brokers of the Helm chart; runs inside Kubernetes.
    #[command(subcommand)]
    Kubernetes(kubernetes::KubernetesCommand),
    /// Write the certificates, secrets and configs of a secured cluster.
    Init(InitArgs),
    /// Make topics, configs, ACLs, quotas, users and schemas match a TOML or YAML file.
    Apply(apply::ApplyArgs),
    /// Renew node certificates, and add nodes, with the CA of `init`.
    #[command(subcommand)]
    Cert(cert::CertCommand),
    /// Create, list, describe, alter, grow, trim, delete and restore topics.
    #[command(subcommand)]
    Topic(TopicCommand),
    /// Show and change topic, broker and group configs.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// List brokers and reassign partitions.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Write, list and verify restore points.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Mirror another cluster with the same offsets, to migrate from it or to keep a standby.
    #[command(subcommand)]
    Link(link::LinkCommand),
    /// Keep a topic as an Iceberg table.
    #[command(subcommand)]
    Table(table::TableCommand),
    /// Build a new cluster from a backup.
    Restore(Box<restore::RestoreArgs>),
    /// List, describe and delete consumer and share groups, and reset their offsets.
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// List, describe and abort transactions.
    #[command(subcommand)]
    Txn(txn::TxnCommand),
    /// Create, list and delete users, and change their passwords.
    #[command(subcommand)]
    User(user::UserCommand),
    /// Add, list and remove access control rules.
    #[command(subcommand)]
    Acl(acl::AclCommand),
    /// List, set and delete the quotas of users, client ids and IP addresses.
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// List, register, check, delete, export and import schemas.
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Check that two clusters have the same committed records, configs, group positions, ACLs, quotas and schemas.
    Compare(compare::CompareArgs),
    /// Monitor brokers, topics and groups in real time.
    Top(top::TopArgs),
    /// Produce records from a file, standard input or a command.
    Produce(ProduceArgs),
    /// Consume records to standard output or a file.
    Consume(ConsumeArgs),
    /// Look up the value of a key.
    Get(GetArgs),
    /// Delete a key from every partition that has it.
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Benchmark a broker, compare two brokers, or benchmark the storage engine.
    #[command(subcommand)]
    Bench(BenchCommand),
    /// Print a shell completion script.
    #[command(after_help = "\
Examples:
  jangbu completions bash > /etc/bash_completion.d/jangbu
  jangbu completions zsh > ~/.zfunc/_jangbu")]
    Completions {
        /// Shell to generate completions for
        #[arg(value_enum)]
        shell: clap_complete::Shell,
    },
    /// Write man pages for all commands to a directory.
    #[command(after_help = "Examples:\n  jangbu man /usr/local/share/man/man1")]
    Man {
        /// Output directory
        #[arg(value_name = "DIR")]
        dir: PathBuf,
    },
    /// Inspect or repair the data directory of a stopped node.
    #[command(subcommand)]
    Inspect(InspectCommand),
    /// Print the version of this binary.
    #[command(after_help = "Examples:\n  jangbu version\n  jangbu version --json")]
    Version,
}

impl Command {
    /// Whether it talks to brokers. `serve` does not, but has a `--cluster` of its own.
    pub fn asks_a_cluster(&self) -> bool {
        !matches!(
            self,
            Self::Completions { .. }
                | Self::Run(_)
                | Self::TestBroker(_)
                | Self::Probe(_)
                | Self::Kubernetes(_)
                | Self::Init(_)
                | Self::Cert(_)
                | Self::Man { .. }
                | Self::Inspect(_)
                | Self::Version
                | Self::Cluster(ClusterCommand::Recover(_) | ClusterCommand::Import(_))
                | Self::Bench(BenchCommand::Engine(_))
        )
    }
}

/// The brokers a client command talks to.
#[derive(Debug, Clone, Default, Args)]
pub struct Brokers {
    /// Comma-separated bootstrap brokers [env: JANGBU_BROKERS=] [default: those of the named cluster, otherwise
    /// 127.0.0.1:9092]
    #[arg(long, short = 'b', value_name = "HOST:PORT,...", conflicts_with = "cluster")]
    #[arg(visible_alias = "bootstrap-server", value_parser = values::addresses)]
    pub brokers: Option<String>,
    /// Named cluster from ~/.config/jangbu/clusters.toml [default: the file's `default` entry]
    #[arg(long, id = "cluster", value_name = "NAME")]
    pub cluster: Option<String>,
    #[command(flatten)]
    pub security: Box<ClientSecurityArgs>,
}

fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE, for example retention.ms=60000".into()),
    }
}

fn positive_duration_ms(text: &str) -> Result<u64, String> {
    match jangbu_base::config::parse_duration_ms(text)? {
        0 => Err("must be longer than 0".into()),
        ms => Ok(ms),
    }
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::{Cli, Command, TopicCommand};

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_has_examples() {
        let mut all = vec![Cli::command()];
        while let Some(command) = all.pop() {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("Examples:\n  "), "{}", command.get_name());
            all.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn a_cluster_is_named_before_or_behind_the_command() {
        for line in ["jangbu --cluster prod topic list", "jangbu topic list --cluster prod"] {
            let Command::Topic(TopicCommand::List(args)) = Cli::parse_from(line.split(' ')).command
            else {
                panic!("{line}");
            };
            assert_eq!(args.brokers.cluster.as_deref(), Some("prod"), "{line}");
        }
        let both = "jangbu topic list --cluster prod --brokers a:1";
        assert!(Cli::try_parse_from(both.split(' ')).is_err());
    }

    #[test]
    fn the_nodes_of_a_cluster_that_is_formed_are_not_a_name() {
        let line = "jangbu serve --cluster 1@a:9093";
        let Command::Serve(args) = Cli::parse_from(line.split(' ')).command else {
            panic!("{line}");
        };
        assert_eq!(args.cluster.as_deref(), Some("1@a:9093"));
    }
}
