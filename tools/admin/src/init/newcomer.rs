//! The config of a node that `jangbu cert add` adds: that of an existing node, the model, with its own addresses and paths.
//!
//! It lists the model's `cluster` and itself. Unlike `join`, that keeps the id of its directory, and works while one of
//! the others is down.
//!
//! Invariant: it shares no port, directory or data directory with another node in DIR that has the same host.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use jangbu_base::config::security::ListenerConfig;
use jangbu_base::config::{Config, parse_host_port, write_nodes};
use jangbu_cli::cert::AddArgs;
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::secret;
use toml::{Table, Value};

use super::files::{CA, NODE_CERT, NODE_CONFIG, NODE_KEY, PEER_SECRET, peer_lines, utf8};
use super::nodes::{Node, PORT_STEP, loopback};

/// The keys that are not copied: they describe the model alone, or only a new cluster needs them.
const OWN_KEYS: &str = "node data listen advertise http registry_listen cluster join peer_listen peer_advertise \
    rack tls_cert tls_key tls_key_password_file bootstrap_user_file";

/// A node whose config is in DIR.
pub(super) struct Member {
    pub(super) node: Node,
    pub(super) file: PathBuf,
    text: String,
    config: Config,
    listeners: Vec<ListenerConfig>,
    /// Where other nodes reach it. `None` for a single node that accepts no others.
    peer: Option<String>,
}

pub(super) struct Newcomer {
    pub(super) node: Node,
    pub(super) config: String,
    /// A new config for the model, if it does not listen for other nodes yet.
    pub(super) opened_model: Option<String>,
    /// Files of the model's directory that the config names, and that `cert add` does not write.
    pub(super) lacking: Vec<PathBuf>,
}

impl Member {
    /// Reads the config in `dir`, if there is one.
    pub(super) fn read(dir: &Path, id: u32) -> anyhow::Result<Option<Self>> {
        let file = dir.join(NODE_CONFIG);
        if !file.exists() {
            return Ok(None);
        }
        let (text, context) = (secret::read_text(&file)?, format!("cannot use {}", file.display()));
        Self::parse(dir, id, text).context(context).map(Some)
    }

    fn parse(dir: &Path, id: u32, text: String) -> anyhow::Result<Self> {
        let config = Config::from_toml(&text)?;
        let listeners = config.listeners().map_err(anyhow::Error::msg)?;
        let (first, id) = (&listeners[0], config.node.map_or(Ok(id), u32::try_from)?);
        let listed = config.role()?.nodes().remove(&i32::try_from(id)?);
        let told = config.peer_advertise.clone().or(listed);
        let told_at = told.as_deref().and_then(parse_host_port);
        let host = first.advertised.as_ref().map_or(&first.host, |(host, _)| host).clone();
        let bound_port = config.peer_listen.map(|it| it.port());
        let peer_port = bound_port.or(told_at.as_ref().map(|it| it.1));
        let own_files = [(&config.tls_cert, NODE_CERT), (&config.peer_secret_file, PEER_SECRET)];
        let installed = own_files.into_iter().find_map(|(path, name)| {
            path.as_deref().filter(|it| it.is_absolute() && it.ends_with(name))?.parent()
        });
        let node = Node {
            id: id as usize,
            host: told_at.map_or(host, |it| it.0),
            kafka_port: first.port,
            http_port: config.http.port(),
            // As in the defaults, 9092 and 9093.
            peer_port: peer_port.unwrap_or(first.port.saturating_add(1)),
            dir: installed.unwrap_or(dir).to_owned(),
        };
        let peer = told.or(bound_port.map(|port| node.address(port)));
        Ok(Self { node, file: dir.join(NODE_CONFIG), text, config, listeners, peer })
    }

    /// Those for clients.
    fn ports(&self) -> impl Iterator<Item = u16> {
        let http = [Some(self.config.http), self.config.registry_listen].into_iter().flatten();
        self.listeners.iter().map(|it| it.port).chain(http.map(|it| it.port()))
    }

    /// Makes a single node listen for others on a port that the new node does not ask for, and returns its new config.
    fn open(&mut self, args: &AddArgs) -> anyhow::Result<String> {
        let taken: Vec<_> = self.ports().chain(given_ports(args)).collect();
        let free = (self.node.peer_port..=u16::MAX).find(|port| !taken.contains(port));
        self.node.peer_port = free.context("no port is left for other nodes")?;
        let (node, text) = (&self.node, self.text.trim_end());
        let lines = format!("\n\n{}", peer_lines(node));
        self.peer = Some(node.address(node.peer_port));
        let line_end = if text.contains("\r\n") { "\r\n" } else { "\n" };
        Ok(text.to_owned() + &lines.replace('\n', line_end))
    }
}

/// Plans the node with this id and host, whose files are written to `dir`. The first of `members` is the model.
pub(super) fn plan(
    args: &AddArgs,
    (id, host): (u32, &str),
    dir: &Path,
    members: &mut [Member],
) -> anyhow::Result<Newcomer> {
    let opened_model = members[0].peer.is_none().then(|| members[0].open(args)).transpose()?;
    let (model, is_local) = (&members[0], loopback(host).is_some());
    if args.rack.is_none() && !model.config.rack.is_empty() {
        bail!(BadUsage("the other nodes have a rack; name this one's with --rack"));
    }
    let is_neighbor = |it: &&Member| is_local || it.node.is_local() || it.node.host == host;
    let neighbors: Vec<_> = members.iter().filter(is_neighbor).collect();
    let mut ports = Ports::beside(&neighbors, args)?;
    let is_in_place = model.node.dir.ends_with(model.node.name());
    let default_dir = if is_in_place { dir } else { &model.node.dir };
    let node = Node {
        id: id as usize,
        host: host.to_owned(),
        kafka_port: args.port.map_or_else(|| ports.like(model.node.kafka_port), Ok)?,
        http_port: args.http_port.map_or_else(|| ports.like(model.node.http_port), Ok)?,
        peer_port: args.peer_port.map_or_else(|| ports.like(model.node.peer_port), Ok)?,
        dir: args.node_dir.clone().unwrap_or_else(|| default_dir.to_owned()),
    };
    let data = args.data.clone().unwrap_or_else(|| match &model.config.data {
        data if *data == model.node.default_data() || data.is_relative() => node.default_data(),
        data => data.strip_prefix(&model.node.dir).map_or(data.clone(), |it| node.dir.join(it)),
    });
    // A host name beside a loopback node may be another machine, so only its ports are kept apart.
    let shares = |it: &&&Member| it.node.dir == node.dir || it.config.data == data;
    if let Some(other) = neighbors.iter().filter(|it| it.node.is_local() == is_local).find(shares) {
        return Err(BadUsage("give the new node its own with --node-dir and --data"))
            .with_context(|| format!("node {} uses the same directory on {host}", other.node.id));
    }
    let mut config = own_lines(model, &node, &data, &mut ports)?;
    config.extend(args.rack.as_deref().map(|rack| format!("rack = {}\n", Value::from(rack))));
    let (settings, lacking) = shared_settings(model, &node)?;
    config += &format!("\n# Copied from node {}.\n{settings}", model.node.id);
    Config::from_toml(&config)?.role().context("the new node's config would be invalid")?;
    Ok(Newcomer { node, config, opened_model, lacking })
}

fn given_ports(args: &AddArgs) -> impl Iterator<Item = u16> {
    [args.port, args.http_port, args.peer_port].into_iter().flatten()
}

/// The ports that are in use on the new node's host.
struct Ports(BTreeSet<u16>);

impl Ports {
    fn beside(neighbors: &[&Member], args: &AddArgs) -> anyhow::Result<Self> {
        let ports = neighbors.iter().flat_map(|it| it.ports().chain([it.node.peer_port]));
        let mut taken: BTreeSet<_> = ports.collect();
        for port in given_ports(args) {
            if !taken.insert(port) {
                return Err(BadUsage(
                    "choose other ports with --port, --http-port and --peer-port",
                ))
                .with_context(|| format!("port {port} would be used twice"));
            }
        }
        Ok(Self(taken))
    }

    /// Takes the model's port, or the next free one in steps.
    fn like(&mut self, port: u16) -> Result<u16, BadUsage> {
        let free = (port..=u16::MAX).step_by(PORT_STEP).find(|port| self.0.insert(*port));
        free.ok_or(BadUsage("a port would exceed 65535; give --port, --http-port and --peer-port"))
    }
}

fn own_lines(
    model: &Member,
    node: &Node,
    data: &Path,
    ports: &mut Ports,
) -> anyhow::Result<String> {
    // A port that the model keeps from other hosts stays on loopback.
    let is_private = |host: &str| loopback(host).is_some() && !model.node.is_local();
    let bound = |host: &str, port| match host.parse::<IpAddr>() {
        _ if !is_private(host) => node.bound(port).to_string(),
        Ok(ip) => SocketAddr::new(ip, port).to_string(),
        Err(_) => format!("{host}:{port}"),
    };
    let (mut listen, mut advertise) = (Vec::new(), Vec::new());
    for (at, ListenerConfig { name, host, port, .. }) in model.listeners.iter().enumerate() {
        let port = if at == 0 { node.kafka_port } else { ports.like(*port)? };
        listen.push(format!("{name}://{}", bound(host, port)));
        advertise.extend((!is_private(host)).then(|| format!("{name}://{}", node.address(port))));
    }
    let mut cluster = model.config.role()?.nodes();
    let peer = model.peer.clone().context("the model does not listen for other nodes")?;
    cluster.entry(i32::try_from(model.node.id)?).or_insert(peer);
    let id = i32::try_from(node.id)?;
    ensure!(
        !cluster.contains_key(&id),
        "the cluster has a node {id}; choose another id with --node"
    );
    cluster.insert(id, node.address(node.peer_port));
    let mut values = vec![
        ("data", utf8(data)?.to_owned()),
        ("listen", listen.join(",")),
        ("advertise", advertise.join(",")),
        ("http", bound(&model.config.http.ip().to_string(), node.http_port)),
        ("cluster", write_nodes(&cluster)),
        ("peer_listen", node.bound(node.peer_port).to_string()),
    ];
    if let Some(it) = model.config.registry_listen {
        values.push(("registry_listen", bound(&it.ip().to_string(), ports.like(it.port())?)));
    }
    if model.config.tls_cert.is_some() {
        for (key, name) in [("tls_cert", NODE_CERT), ("tls_key", NODE_KEY)] {
            values.push((key, utf8(&node.dir.join(name))?.to_owned()));
        }
    }
    let lines = values.into_iter().map(|(key, value)| format!("{key} = {}\n", Value::from(value)));
    Ok(format!("node = {id}\n") + &lines.collect::<String>())
}

/// The model's other settings, with the paths in its directory moved to the new node's; and those that are not written.
fn shared_settings(model: &Member, node: &Node) -> anyhow::Result<(Table, Vec<PathBuf>)> {
    let (mut table, mut lacking) = (model.text.parse::<Table>()?, Vec::new());
    table.retain(|key, _| OWN_KEYS.split(' ').all(|own| own != key));
    for (_, value) in &mut table {
        let inner = value.as_str().and_then(|it| Path::new(it).strip_prefix(&model.node.dir).ok());
        let Some(inner) = inner else { continue };
        let path = node.dir.join(inner);
        if ![CA, PEER_SECRET, NODE_CERT, NODE_KEY].map(Path::new).contains(&inner) {
            lacking.push(path.clone());
        }
        *value = utf8(&path)?.into();
    }
    Ok((table, lacking))
}
