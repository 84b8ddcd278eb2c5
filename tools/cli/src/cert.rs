//! The arguments of `jangbu cert`.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};

use crate::init::absolute;

#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu cert renew prod
  jangbu cert add prod --host d.example")]
pub enum CertCommand {
    /// Renew node certificates, with the same keys and names.
    #[command(after_help = "\
Only tls.pem changes. A running node uses it within seconds.

Examples:
  jangbu cert renew prod
  jangbu cert renew prod --node 2 --host kafka.example --days 90")]
    Renew {
        #[command(flatten)]
        issue: IssueArgs,
        /// Nodes to renew [default: all in DIR]
        #[arg(long, value_name = "ID,...", value_delimiter = ',')]
        node: Vec<u32>,
        /// Host names or IP addresses to add
        #[arg(long, value_name = "HOST,...", value_delimiter = ',')]
        host: Vec<String>,
    },
    /// Write the config, key, certificate and peer secret of a new node.
    #[command(after_help = "\
The config has the settings of the node with the lowest id in DIR, and joins its cluster.

Examples:
  jangbu cert add prod --host d.example
  jangbu cert add demo --host localhost
  jangbu cert add prod --node 7 --host g.example,192.0.2.7 --data /mnt/disk/jangbu")]
    Add(AddArgs),
}

#[derive(Debug, Args)]
pub struct AddArgs {
    #[command(flatten)]
    pub issue: IssueArgs,
    /// Id of the node [default: one more than the highest in DIR]
    #[arg(long, value_name = "ID", value_parser = value_parser!(u32).range(..=i64::from(i32::MAX)))]
    pub node: Option<u32>,
    /// Host names or IP addresses at which clients reach it; it advertises the first
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', required = true)]
    pub host: Vec<String>,
    /// Kafka port [default: that of the other nodes, raised in steps of 10 past those on the same host]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    pub port: Option<u16>,
    /// HTTP port, like --port
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    pub http_port: Option<u16>,
    /// Port for other nodes, like --port
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    pub peer_port: Option<u16>,
    /// Absolute path to which you will copy the node's directory on its host [default: as for the other nodes]
    #[arg(long, value_name = "PATH", value_parser = absolute)]
    pub node_dir: Option<PathBuf>,
    /// Absolute path of its data directory [default: as for the other nodes]
    #[arg(long, value_name = "PATH", value_parser = absolute)]
    pub data: Option<PathBuf>,
    /// Its rack or zone; required if the other nodes have one
    #[arg(long, value_name = "NAME")]
    pub rack: Option<String>,
}

#[derive(Debug, Args)]
pub struct IssueArgs {
    /// Directory that `jangbu init --secure` wrote, with ca.pem and ca.key
    #[arg(value_name = "DIR", default_value = "jangbu-secure")]
    pub dir: PathBuf,
    /// Validity; it ends no later than the CA's
    #[arg(long, value_name = "DAYS", default_value_t = 825, value_parser = value_parser!(u16).range(1..=3650))]
    pub days: u16,
    /// File with the password of ca.key, if you have encrypted it
    #[arg(long, value_name = "FILE")]
    pub ca_key_password_file: Option<PathBuf>,
}
