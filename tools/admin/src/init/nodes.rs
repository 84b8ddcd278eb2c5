//! The hosts, ports and directories of the nodes that `jangbu init` configures.

use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use jangbu_cli::InitArgs;
use jangbu_terminal::explain::BadUsage;

const NODES_MAX: usize = 100;
const PEER_PORT: u16 = 9093;
/// The distance between the ports of nodes that share a host.
pub(super) const PORT_STEP: usize = 10;

#[derive(Debug)]
pub(super) struct Node {
    pub(super) id: usize,
    /// A lower-case name, or an IP address without brackets.
    pub(super) host: String,
    pub(super) kafka_port: u16,
    pub(super) http_port: u16,
    pub(super) peer_port: u16,
    /// Where its files are on its host.
    pub(super) dir: PathBuf,
}

impl Node {
    /// The name of its directory in the output.
    pub(super) fn name(&self) -> String {
        format!("node-{}", self.id)
    }

    /// The address at which others reach `port`.
    pub(super) fn address(&self, port: u16) -> String {
        let host = &self.host;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}", self.address(self.http_port))
    }

    /// The address at which it listens on `port`: all interfaces, unless its host is loopback.
    pub(super) fn bound(&self, port: u16) -> SocketAddr {
        let all = match self.host.contains(':') {
            true => IpAddr::from(Ipv6Addr::UNSPECIFIED),
            false => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        };
        SocketAddr::new(loopback(&self.host).unwrap_or(all), port)
    }

    /// Whether its files go where the Debian package's service reads them.
    pub(super) fn is_service(&self) -> bool {
        self.dir == Path::new("/etc/jangbu")
    }

    pub(super) fn default_data(&self) -> PathBuf {
        if self.is_service() { "/var/lib/jangbu".into() } else { self.dir.join("data") }
    }

    pub(super) fn is_local(&self) -> bool {
        loopback(&self.host).is_some()
    }
}

pub(super) fn loopback(host: &str) -> Option<IpAddr> {
    match host {
        "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
        _ => host.parse().ok().filter(IpAddr::is_loopback),
    }
}

/// A single node opens that port only on request.
pub(super) fn has_peer_port(args: &InitArgs) -> bool {
    args.nodes.len() > 1 || !args.peer_port.is_empty()
}

/// The nodes that `args` describe, with ids from 1.
///
/// # Errors
/// [`BadUsage`] if a host is invalid, or two nodes would share a port or a directory.
pub(super) fn plan(args: &InitArgs, dir: &Path) -> anyhow::Result<Vec<Node>> {
    let count = args.nodes.len();
    if !(1..=NODES_MAX).contains(&count) {
        bail!(BadUsage("--nodes takes 1 to 100 hosts"));
    }
    let mut nodes: Vec<Node> = Vec::new();
    let mut taken = HashSet::new();
    for (index, text) in args.nodes.iter().enumerate() {
        let host = host(text).with_context(|| format!("invalid host {text:?} in --nodes"))?;
        let is_local = loopback(&host).is_some();
        if nodes.first().is_some_and(|first| first.is_local() != is_local) {
            bail!(BadUsage("--nodes mixes loopback with other hosts, which could not reach it"));
        }
        let neighbors = nodes.iter().filter(|node| is_local || node.host == host).count();
        if neighbors > 0 && (args.node_dir.is_some() || args.data.is_some()) {
            bail!(BadUsage("--node-dir and --data need a separate host for each node"));
        }
        let pick = |ports: &[u16]| port(ports, count, index, neighbors);
        let mut node = Node {
            id: index + 1,
            host,
            kafka_port: pick(&args.port)?,
            http_port: pick(&args.http_port)?,
            peer_port: pick(if args.peer_port.is_empty() {
                &[PEER_PORT]
            } else {
                &args.peer_port
            })?,
            dir: PathBuf::new(),
        };
        node.dir = args.node_dir.clone().unwrap_or_else(|| dir.join(node.name()));
        let peer_port = has_peer_port(args).then_some(node.peer_port);
        for port in [node.kafka_port, node.http_port].into_iter().chain(peer_port) {
            if !taken.insert((node.bound(port), (!is_local).then(|| node.host.clone()))) {
                return Err(BadUsage(
                    "choose other ports with --port, --http-port and --peer-port",
                ))
                .with_context(|| format!("{} would be used twice", node.address(port)));
            }
        }
        nodes.push(node);
    }
    Ok(nodes)
}

fn port(ports: &[u16], count: usize, index: usize, neighbors: usize) -> Result<u16, BadUsage> {
    match ports {
        [first] => u16::try_from(usize::from(*first) + neighbors * PORT_STEP)
            .map_err(|_| BadUsage("a port would exceed 65535; give one port per node")),
        _ => ports.get(index).copied().filter(|_| ports.len() == count).ok_or(BadUsage(
            "--port, --http-port and --peer-port take one port, or one for each node",
        )),
    }
}

pub(super) fn host(text: &str) -> Result<String, BadUsage> {
    let text = text.trim();
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    match bare.parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => {
            return Err(BadUsage("expected the address that clients connect to"));
        }
        Ok(address) => return Ok(address.to_string()),
        Err(_) => {}
    }
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
    };
    let is_numeric = name.rsplit('.').next().is_some_and(|last| last.parse::<u64>().is_ok());
    if name.len() > 253 || is_numeric || !name.split('.').all(is_label) {
        return Err(BadUsage("expected a host name or an IP address; --port sets the port"));
    }
    Ok(name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use proptest::prelude::proptest;

    use super::*;
    use jangbu_cli::{Cli, Command};

    fn planned(flags: &str) -> Result<Vec<Node>, String> {
        let line = ["jangbu", "init", "--secure"].into_iter().chain(flags.split_whitespace());
        let Command::Init(args) = Cli::parse_from(line).command else { panic!("{flags}") };
        plan(&args, Path::new("/out")).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn nodes_on_one_host_get_different_ports() {
        let nodes = planned("--nodes a.example,B.example.,A.example,[2001:db8::1]").unwrap();
        let kafka: Vec<_> = nodes.iter().map(|node| node.address(node.kafka_port)).collect();
        let expected = ["a.example:9092", "b.example:9092", "a.example:9102", "[2001:db8::1]:9092"];
        assert_eq!(kafka, expected);
        assert_eq!((nodes[2].http_port, nodes[2].peer_port), (9610, 9103));
        assert_eq!(nodes[2].dir, Path::new("/out/node-3"));
    }

    #[test]
    fn only_a_loopback_host_listens_on_loopback() {
        for (host, bound) in [
            ("localhost", "127.0.0.1:1"),
            ("::1", "[::1]:1"),
            ("a.example", "0.0.0.0:1"),
            ("2001:db8::1", "[::]:1"),
        ] {
            assert_eq!(planned(&format!("--nodes {host}")).unwrap()[0].bound(1).to_string(), bound);
        }
    }

    #[test]
    fn a_plan_that_cannot_run_is_refused_with_its_cause() {
        for (flags, cause) in [
            ("--nodes a.example:9092", "--port sets the port"),
            ("--nodes a,,b", "invalid host \"\""),
            ("--nodes 10.0.0.256", "host name or an IP address"),
            ("--nodes 0.0.0.0", "clients connect to"),
            ("--nodes localhost,b.example", "mixes loopback"),
            ("--nodes a,a --data /data", "separate host"),
            ("--nodes a,b,c --port 1,2", "one for each node"),
            ("--nodes a,a --port 65530", "65535"),
            ("--nodes a,b --port 9093", "a:9093 would be used twice"),
            ("--nodes localhost,127.0.0.1 --port 1,1", "used twice"),
        ] {
            let error = planned(flags).unwrap_err();
            assert!(error.contains(cause), "{flags}: {error}");
        }
    }

    proptest! {
        #[test]
        fn an_accepted_host_is_canonical_and_needs_no_escaping(text in r"[\[\]a-cA-C0-2.:_, -]{0,12}|.*") {
            if let Ok(name) = host(&text) {
                assert!(name.chars().all(|c| c.is_ascii_alphanumeric() || ".:-_".contains(c)));
                assert_eq!(host(&name).ok(), Some(name));
            }
        }
    }
}
