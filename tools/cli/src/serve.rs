//! The arguments of `jangbu serve`.

mod http;
mod security;
mod tables;

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use jangbu_base::config::security::check_addresses;

use self::http::NodeHttpArgs;
use self::security::NodeSecurityArgs;

/// openraft logs an error for a heartbeat response that outlives its instance, which is normal when a group is quiesced.
/// Its handle logs one for each call to a stopped instance, and returns it too. object_store logs every retry.
pub const DEFAULT_LOG_FILTER: &str =
    "info,openraft=error,openraft::core::heartbeat=off,openraft::raft=off,object_store=warn";

const SERVE_EXAMPLES: &str = "\
Precedence, highest first: flag, JANGBU_* variable, KAFKA_* variable, config file, the image's value, default.
Every key of the config file has a variable, such as JANGBU_NUM_PARTITIONS for num_partitions.

Examples:
  jangbu serve
  jangbu serve --data /var/lib/jangbu --listen :9092 --advertise node1.example:9092
  jangbu serve --listen 127.0.0.1:0 --http 127.0.0.1:0 --json     (free ports, printed as JSON)
  jangbu serve --config node.toml --log json
  jangbu serve --config node.toml --check     (try the settings, for example before an upgrade)
  jangbu serve --apply cluster.toml
  KAFKA_NUM_PARTITIONS=6 KAFKA_LOG_RETENTION_HOURS=24 jangbu serve --kafka-variables

One address for the host and one for containers:
  jangbu serve --listen HOST://:9092,DOCKER://:29092 --advertise HOST://localhost:9092,DOCKER://jangbu:29092 --listener-protocol HOST:PLAINTEXT,DOCKER:PLAINTEXT

TLS, passwords and ACLs (`jangbu init --secure` writes the files):
  jangbu serve --listen SASL_SSL://:9092 --advertise node1.example:9092 --tls-cert node.pem --tls-key node.key --http-tls --bootstrap-user-file admin.txt --authorize

A three-node cluster. Pass the same list to every node; each listens for peers at the address of its own entry:
  jangbu serve --node 1 --cluster 1@a.example:9093,2@b.example:9093,3@c.example:9093 --listen :9092 --advertise a.example:9092
  jangbu serve --node 2 --cluster 1@a.example:9093,2@b.example:9093,3@c.example:9093 --listen :9092 --advertise b.example:9092
  jangbu serve --node 3 --cluster 1@a.example:9093,2@b.example:9093,3@c.example:9093 --listen :9092 --advertise c.example:9092

Add a fourth node; the cluster assigns its id:
  jangbu serve --join a.example:9093 --peer-listen :9093 --peer-advertise d.example:9093 --listen :9092 --advertise d.example:9092";

/// Run a node.
#[derive(Debug, Args)]
#[command(after_help = SERVE_EXAMPLES)]
pub struct ServeArgs {
    /// Data directory [default: ./jangbu-data]
    #[arg(long, env = "JANGBU_DATA", value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Listener for Kafka clients; repeatable. NAME is PLAINTEXT (the default), SSL, SASL_PLAINTEXT, SASL_SSL or one from
    /// --listener-protocol; an empty host is all IPv4 and IPv6 interfaces [default: 127.0.0.1:9092]
    #[arg(long, env = "JANGBU_LISTEN", value_name = "[NAME://]HOST:PORT", value_parser = check_addresses)]
    pub listen: Vec<String>,
    /// Address advertised to the clients of a listener; repeatable [default: the listen address]
    #[arg(long, env = "JANGBU_ADVERTISE", value_name = "[NAME://]HOST:PORT", value_parser = check_addresses)]
    pub advertise: Vec<String>,
    /// HTTP listen address for the console, the HTTP API, the schema registry, health checks and metrics [default: 127.0.0.1:9600]
    #[arg(long, env = "JANGBU_HTTP", value_name = "[IP]:PORT", value_parser = jangbu_base::config::parse_listen_address)]
    pub http: Option<SocketAddr>,
    /// Node id, 0 or greater; fixed for the life of a data directory [default: the stored id, or 1 for a new directory]
    #[arg(long, env = "JANGBU_NODE", value_name = "ID")]
    pub node: Option<i32>,
    /// Ids and peer addresses of the nodes that form the cluster; must be the same on every node [default: a
    /// single-node cluster]
    #[arg(long, env = "JANGBU_CLUSTER", value_name = "ID@HOST:PORT,...")]
    pub cluster: Option<String>,
    /// Join an existing cluster through the node at this peer address; the cluster assigns the node id
    #[arg(long, env = "JANGBU_JOIN", value_name = "HOST:PORT")]
    pub join: Option<String>,
    /// Listen address for other nodes [default: this node's --cluster entry; port 9093 with --join; otherwise disabled]
    #[arg(long, env = "JANGBU_PEER_LISTEN", value_name = "[IP]:PORT", value_parser = jangbu_base::config::parse_listen_address)]
    pub peer_listen: Option<SocketAddr>,
    /// Address advertised to other nodes [default: this node's --cluster entry, otherwise the peer listen address]
    #[arg(long, env = "JANGBU_PEER_ADVERTISE", value_name = "HOST:PORT")]
    pub peer_advertise: Option<String>,
    /// Rack or zone of this node; replicas are spread across racks [default: none]
    #[arg(long, env = "JANGBU_RACK", value_name = "NAME")]
    pub rack: Option<String>,
    /// Memory budget for in-flight data and recent records, for example 512MiB or 2GiB. The process stays below 100 MiB,
    /// plus 1.5 times this, plus 1 MiB per replica [default: 1% of system memory or of the cgroup's limit, at least 256 MiB]
    #[arg(long, env = "JANGBU_MEMORY", value_name = "BYTES", value_parser = jangbu_base::config::parse_bytes)]
    pub memory: Option<usize>,
    /// Disk space to keep free; writes are rejected when less is available [default: 5%, see docs/reference/disk-space.md]
    #[arg(long, env = "JANGBU_DISK_RESERVE", value_name = "BYTES", value_parser = jangbu_base::config::parse_bytes)]
    pub disk_reserve: Option<usize>,
    /// Erase deleted, expired and compacted records from all files within this time, for example 12h or 30d [default: 7d]
    #[arg(long, env = "JANGBU_ERASE_DEADLINE", value_name = "DURATION", value_parser = jangbu_base::config::parse_duration_ms)]
    pub erase_deadline: Option<u64>,
    /// After an upgrade, keep the metadata version until `jangbu cluster finalize`, to allow a rollback
    #[arg(long, env = "JANGBU_HOLD_VERSION", value_name = "BOOL", hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    pub hold_version: Option<bool>,
    /// Re-replicate a broker's partitions to other brokers after it has been dead for this long, for example 30s, 10m
    /// or 2h; 0 disables this [default: 10m]
    #[arg(long, env = "JANGBU_HEAL_AFTER", value_name = "DURATION", value_parser = jangbu_base::config::parse_duration_ms)]
    pub heal_after: Option<u64>,
    /// Remove a replica from the ISR if it has not caught up with its leader for this long [default: 30s]
    #[arg(long, env = "JANGBU_REPLICA_LAG_MAX", value_name = "DURATION", value_parser = jangbu_base::config::parse_duration_ms)]
    pub replica_lag_max: Option<u64>,
    /// Maximum bytes per second that this node sends to replicas being added [default: 64MiB]
    #[arg(long, env = "JANGBU_CATCH_UP_RATE", value_name = "BYTES", value_parser = jangbu_base::config::parse_bytes)]
    pub catch_up_rate: Option<usize>,
    /// Start even if acknowledged records are missing from the data directory, accepting their loss
    #[arg(long)]
    pub accept_loss: bool,
    /// TOML config file
    #[arg(long, env = "JANGBU_CONFIG", value_name = "FILE.toml")]
    pub config: Option<PathBuf>,
    /// Check the settings, variables, certificates and secrets as a start does, and exit; opens no port and writes no file
    #[arg(long)]
    pub check: bool,
    /// Translate the KAFKA_* variables of the Apache, Confluent and Bitnami images [default: true in the container image, for a new data directory]
    #[arg(long, env = "JANGBU_KAFKA_VARIABLES", value_name = "BOOL", hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    pub kafka_variables: Option<bool>,
    /// Start without these KAFKA_* variables, and without Kafka's volumes and config files at these paths
    #[arg(long, env = "JANGBU_KAFKA_IGNORE", value_name = "NAME,...")]
    pub kafka_ignore: Option<String>,
    /// Apply this cluster file (see `jangbu apply`) before reporting ready; never deletes or shortens retention
    #[arg(long, env = "JANGBU_APPLY", value_name = "FILE")]
    pub apply: Option<PathBuf>,
    /// Exit with this code if the settings or the data directory keep the node from starting, so that a service manager does not retry
    #[arg(long, env = "JANGBU_BAD_CONFIG_EXIT_CODE", value_name = "CODE", value_parser = clap::value_parser!(u8).range(1..))]
    pub bad_config_exit_code: Option<u8>,
    /// Format of the log on standard error
    #[arg(long, env = "JANGBU_LOG", value_enum, default_value_t = LogStyle::Human)]
    pub log: LogStyle,
    /// Log filter, for example `info` or `jangbu_server=debug`
    #[arg(
        long,
        env = "JANGBU_LOG_FILTER",
        default_value = DEFAULT_LOG_FILTER,
        value_name = "FILTER"
    )]
    pub log_filter: String,
    #[command(flatten)]
    pub store: crate::store_args::NodeStoreArgs,
    #[command(flatten)]
    pub tables: tables::NodeTableArgs,
    #[command(flatten)]
    pub console: NodeHttpArgs,
    #[command(flatten)]
    pub security: NodeSecurityArgs,
}

/// How the log looks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LogStyle {
    /// Human-readable lines.
    Human,
    /// One JSON object per line.
    Json,
}
