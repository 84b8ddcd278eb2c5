//! The arguments of `jangbu cert`.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};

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
    /// Write the key, certificate and peer secret of a new node.
    #[command(after_help = "\
Examples:
  jangbu cert add prod --host d.example
  jangbu cert add prod --node 7 --host g.example,192.0.2.7")]
    Add {
        #[command(flatten)]
        issue: IssueArgs,
        /// Id of the node [default: one more than the highest in DIR]
        #[arg(long, value_name = "ID")]
        node: Option<u32>,
        /// Host names or IP addresses at which clients reach it
        #[arg(long, value_name = "HOST,...", value_delimiter = ',', required = true)]
        host: Vec<String>,
    },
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
