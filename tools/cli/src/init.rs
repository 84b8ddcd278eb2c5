//! The arguments of `jangbu init`.

use std::path::PathBuf;

use clap::{Args, value_parser};

/// The cluster to write files for.
#[derive(Debug, Args)]
#[command(after_help = "\
Every port of the cluster uses TLS, clients log in with SASL, and ACLs deny by default.

Examples:
  jangbu init --secure
  jangbu init --secure demo --nodes localhost,localhost,localhost
  jangbu init --secure prod --nodes a.example,b.example,c.example --node-dir /etc/jangbu")]
pub struct InitArgs {
    /// Write a CA, node certificates, an admin user, node configs and a client profile
    #[arg(long, required = true)]
    pub secure: bool,
    /// Output directory; must be new or empty
    #[arg(value_name = "DIR", default_value = "jangbu-secure")]
    pub dir: PathBuf,
    /// Host name or IP address at which clients and other nodes reach each node
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', default_value = "localhost")]
    pub nodes: Vec<String>,
    /// Kafka port: one per node, or one for all, raised by 10 for each further node on a host
    #[arg(long, value_name = "PORT,...", value_delimiter = ',', default_value = "9092", value_parser = value_parser!(u16).range(1..))]
    pub port: Vec<u16>,
    /// HTTP port, like --port
    #[arg(long, value_name = "PORT,...", value_delimiter = ',', default_value = "9600", value_parser = value_parser!(u16).range(1..))]
    pub http_port: Vec<u16>,
    /// Port for other nodes, like --port [default: 9093; none for a single node, until `jangbu cert add`]
    #[arg(long, value_name = "PORT,...", value_delimiter = ',', value_parser = value_parser!(u16).range(1..))]
    pub peer_port: Vec<u16>,
    /// Absolute path to which you will copy each node's directory on its host [default: DIR/node-ID]
    #[arg(long, value_name = "PATH", value_parser = absolute)]
    pub node_dir: Option<PathBuf>,
    /// Absolute path of each node's data directory [default: `data` in the node's directory; /var/lib/jangbu with /etc/jangbu]
    #[arg(long, value_name = "PATH", value_parser = absolute)]
    pub data: Option<PathBuf>,
    /// Name of the first user, a super user
    #[arg(long, value_name = "NAME", default_value = "admin", value_parser = user_name)]
    pub admin: String,
    /// Validity of the node certificates; the CA is valid for ten years
    #[arg(long, value_name = "DAYS", default_value_t = 825, value_parser = value_parser!(u16).range(1..=3650))]
    pub days: u16,
}

pub(crate) fn absolute(text: &str) -> Result<PathBuf, &'static str> {
    Some(PathBuf::from(text)).filter(|path| path.is_absolute()).ok_or("must be an absolute path")
}

/// Names that need no escaping in any of the files.
fn user_name(text: &str) -> Result<String, &'static str> {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "._@-".contains(c));
    match text {
        "ANONYMOUS" => Err("is the name of clients that do not authenticate"),
        _ if is_plain && (1..=64).contains(&text.len()) => Ok(text.to_owned()),
        _ => Err("must have 1 to 64 letters, digits and the characters . _ @ -"),
    }
}
