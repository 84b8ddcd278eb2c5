//! Translates KRaft's quorum into a node's id, its cluster and its peer port.
//!
//! Invariants:
//! - If Kafka's nodes would authenticate each other, the peer port is closed or has credentials.
//! - Of several brokers that cannot find each other, at most one starts.

use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};

use anyhow::{anyhow, bail, ensure};
use jangbu_server::config::security::{PeerAuthMode, Protocol, split_list};
use jangbu_server::config::{parse_host_port, parse_nodes};

use super::listeners::Listeners;
use super::{Given, Translator};

pub(super) const NO_CONTROLLERS: &str = "every jangbu node is a broker: remove the controllers' \
    services, and list the brokers in controller.quorum.voters";
/// The first port to try for a node that has no controller listener.
const PEER_PORT: u16 = 9093;
/// The configs that need several brokers if they exceed 1.
const REPLICAS: [&str; 6] = [
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "share.coordinator.state.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
];
const FORM_CLUSTER: &str = "set JANGBU_CLUSTER=1@HOST:9093,2@HOST:9093,... on every broker";
const CREDENTIALS: &str = "set JANGBU_PEER_SECRET or JANGBU_PEER_CERT";

/// A node's part in the cluster that the variables describe.
enum Part {
    /// The only voter, at this address.
    Only(String),
    /// One of these voters.
    Voter(String),
    /// A further broker, which joins through this address.
    Joiner(String),
}

impl Translator<'_> {
    pub(super) fn cluster(&mut self, listeners: &Listeners) -> anyhow::Result<()> {
        let own = &self.own.settings;
        let is_broker_only = self.roles()?;
        let id = self.take_first(&["node.id", "broker.id"]).map(|(_, given)| given);
        let number = id.as_ref().and_then(|id| id.value.parse().ok()).or(own.node);
        let number = if self.own.fixed.contains_key("node") { own.node } else { number };
        let has_own_cluster = own.cluster.is_some() || own.join.is_some();
        let mut part = self.part(listeners, number, is_broker_only, has_own_cluster)?;
        self.protect(listeners, &mut part, has_own_cluster)?;
        let runs_alone = part.is_none() && !has_own_cluster;
        let lacks_replicas = runs_alone && own.peer_listen.is_none() && self.refuse_replicas();
        if let Some(given) = self.take("zookeeper.connect") {
            // One broker's variables do not say whether there are others, but only one of them has this id.
            if lacks_replicas || (runs_alone && id.as_ref().is_none_or(|id| id.value != "1")) {
                let reason = format!(
                    "is not supported, so each broker would run alone; {FORM_CLUSTER}, or remove it if \
                     this is the only one"
                );
                self.refuse(&given.variable, reason);
            }
            let reason = match runs_alone {
                true => format!(
                    "is not supported, so this node runs alone; for several, {FORM_CLUSTER}"
                ),
                false => "is not needed: there is no ZooKeeper".to_owned(),
            };
            self.note(&given, reason);
        }
        let joins = own.join.is_some() || matches!(part, Some((Part::Joiner(_), _)));
        match id {
            Some(id) if joins || id.value == "-1" => {
                self.note(&id, "is not used: jangbu assigns the ID")
            }
            Some(id) => self.set("node", &id, &id.value)?,
            None => {}
        }
        match &part {
            Some((Part::Only(address), given)) => self.set("peer_advertise", given, address)?,
            Some((Part::Voter(voters), given)) => self.set("cluster", given, voters)?,
            Some((Part::Joiner(address), given)) => self.set("join", given, address)?,
            None if has_own_cluster => {}
            None => return Ok(()),
        }
        self.peer_port(listeners, part.map(|(part, _)| part))
    }

    /// Returns whether a variable asks for several brokers.
    fn refuse_replicas(&mut self) -> bool {
        let before = self.refusals.len();
        for name in REPLICAS {
            let Some(given) = self.configs.get(name).cloned() else { continue };
            if given.value.parse::<u32>().is_ok_and(|count| count > 1) {
                let reason = format!(
                    "needs several brokers, but this one would run alone; {FORM_CLUSTER}, or lower it to 1"
                );
                self.refuse(&given.variable, reason);
            }
        }
        self.refusals.len() > before
    }

    /// Whether the node is a broker that is no controller.
    fn roles(&mut self) -> anyhow::Result<bool> {
        let Some(given) = self.take("process.roles") else { return Ok(false) };
        let roles = split_list(&given.value, ',');
        let has = |role| roles.iter().any(|it| it == role);
        ensure!(has("broker"), "{} lacks the role broker; {NO_CONTROLLERS}", given.variable);
        self.applied(&given);
        Ok(!has("controller"))
    }

    fn part(
        &mut self,
        listeners: &Listeners,
        id: Option<i32>,
        is_broker_only: bool,
        has_own_cluster: bool,
    ) -> anyhow::Result<Option<(Part, Given)>> {
        let names = [
            "controller.quorum.voters",
            "initial.controllers",
            "controller.quorum.bootstrap.servers",
        ];
        let Some((at, given)) = self.take_first(&names) else { return Ok(None) };
        if has_own_cluster {
            self.overridden(&given, "the node setting `cluster` or `join`");
            return Ok(None);
        }
        let mut entries = split_list(&given.value, ',');
        let part = if at == 2 {
            let port = listeners.controller.as_ref().map(|(listener, _)| listener.port);
            match entries.as_slice() {
                [first, ..] if is_broker_only => Part::Joiner(first.clone()),
                [only] if is_local(only, port) => Part::Only(only.clone()),
                _ => bail!(
                    "{} does not give the IDs of the voters; set JANGBU_CLUSTER to ID@HOST:PORT,... \
                     or JANGBU_JOIN to a running node",
                    given.variable
                ),
            }
        } else {
            // An initial controller ends with the id of its directory.
            for entry in entries.iter_mut().filter(|_| at == 1) {
                entry.truncate(entry.rfind(':').unwrap_or(entry.len()));
            }
            let text = entries.join(",");
            let voters =
                parse_nodes(&text).map_err(|why| anyhow!("invalid {}: {why}", given.variable))?;
            let first = voters.values().next().cloned().unwrap_or_default();
            match id.is_some_and(|id| voters.contains_key(&id)) {
                true if voters.len() == 1 => Part::Only(first),
                true => Part::Voter(text),
                false if is_broker_only => Part::Joiner(first),
                false => bail!("{} does not list this node; set KAFKA_NODE_ID", given.variable),
            }
        };
        Ok(Some((part, given)))
    }

    /// What makes Kafka's nodes use TLS or SASL with each other, if anything does.
    fn protection(&mut self, listeners: &Listeners) -> Option<String> {
        let is_protected = |name: &str| listeners.protocol(name) != Protocol::Plaintext;
        let names = ["inter.broker.listener.name", "security.inter.broker.protocol"];
        let between_brokers: Vec<_> = names.iter().filter_map(|name| self.take(name)).collect();
        for given in &between_brokers {
            self.note(given, "is not needed: nodes replicate over the peer port");
        }
        let controller = listeners.controller_names.iter().find(|name| is_protected(name));
        let controller = controller.map(|name| format!("the protocol of listener {name}"));
        let between_brokers = between_brokers.into_iter().find(|given| is_protected(&given.value));
        controller.or(between_brokers.map(|given| given.variable))
    }

    /// Whether other machines could use the peer port to bypass the logins or ACLs of clients.
    fn would_bypass_logins(&self, listeners: &Listeners) -> bool {
        let host = listeners.controller.as_ref().map(|(listener, _)| listener.host.as_str());
        let restricts = |(name, given): (&String, &Given)| {
            name == "authorizer.class.name"
                || (name.ends_with("ssl.client.auth")
                    && given.value.eq_ignore_ascii_case("required"))
        };
        !matches!(host, Some("localhost" | "127.0.0.1" | "[::1]"))
            && (self.own.settings.authorize
                || self.configs.iter().any(restricts)
                || listeners.clients.iter().any(|it| listeners.protocol(&it.name).is_sasl()))
    }

    /// Without credentials, the only voter of a secured cluster opens no peer port.
    fn protect(
        &mut self,
        listeners: &Listeners,
        part: &mut Option<(Part, Given)>,
        has_own_cluster: bool,
    ) -> anyhow::Result<()> {
        let protected = self.protection(listeners);
        let own = &self.own.settings;
        if own.has_peer_credentials() || own.peer_auth == Some(PeerAuthMode::Optional) {
            return Ok(());
        }
        if (protected.is_some() || self.would_bypass_logins(listeners))
            && let Some((_, given)) = part.take_if(|(part, _)| matches!(part, Part::Only(_)))
        {
            self.note(
                &given,
                format!("opens no peer port; to let other nodes join, {CREDENTIALS}"),
            );
        }
        let Some(protected) = protected else { return Ok(()) };
        ensure!(
            part.is_none() && !has_own_cluster && own.peer_listen.is_none(),
            "{protected} protects the traffic between nodes, but the peer port has no credentials; \
             {CREDENTIALS} on every node, or accept an open port with JANGBU_PEER_AUTH=optional"
        );
        Ok(())
    }

    fn peer_port(&mut self, listeners: &Listeners, part: Option<Part>) -> anyhow::Result<()> {
        let own = self.own;
        let is_unset = own.settings.peer_listen.is_none();
        let mut port = own.settings.peer_listen.map(|address| address.port());
        if let Some((listener, given)) = &listeners.controller {
            let address = match listener.host.as_str() {
                "" => Some(format!(":{}", listener.port)),
                host => resolve(&format!("{host}:{}", listener.port)).map(|it| it.to_string()),
            };
            let Some(address) = address else {
                bail!(
                    "cannot resolve the host of listener {} in {}",
                    listener.name,
                    given.variable
                );
            };
            self.set("peer_listen", given, &address)?;
            port = port.filter(|_| own.fixed.contains_key("peer_listen")).or(Some(listener.port));
        } else if is_unset {
            port = match &part {
                Some(Part::Only(address)) => parse_host_port(address).map(|(_, port)| port),
                Some(Part::Joiner(_)) => (PEER_PORT..u16::MAX)
                    .find(|port| listeners.clients.iter().all(|it| it.port != *port)),
                Some(Part::Voter(_)) | None => None,
            };
            port.iter().for_each(|port| self.set_default("peer_listen", format!(":{port}")));
        }
        if let (Some(Part::Joiner(_)), Some(port)) = (part, port)
            && own.settings.peer_advertise.is_none()
        {
            let hosts = listeners.advertised.iter().map(|listener| &listener.host);
            let mut hosts =
                hosts.filter(|host| !["localhost", "127.0.0.1"].contains(&host.as_str()));
            let host = hosts.next().unwrap_or(&own.host);
            self.set_default("peer_advertise", format!("{host}:{port}"));
        }
        Ok(())
    }
}

/// Prefers IPv4, as the JVM does.
fn resolve(address: &str) -> Option<SocketAddr> {
    address.to_socket_addrs().ok()?.min_by_key(SocketAddr::is_ipv6)
}

/// Whether `address` is this machine's, with the port of the controller's listener if there is one.
fn is_local(address: &str, port: Option<u16>) -> bool {
    resolve(address).is_some_and(|address| {
        port.is_none_or(|port| port == address.port()) && UdpSocket::bind((address.ip(), 0)).is_ok()
    })
}
