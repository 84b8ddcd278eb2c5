//! Translates Kafka's listeners, and separates those of the controller, which become the peer port.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{anyhow, ensure};
use jangbu_server::config::security::{Protocol, split_list};

use super::names::BITNAMI;
use super::{Given, Translator};

const PLAINTEXT: &str = "PLAINTEXT";

#[derive(Debug, Clone)]
pub(super) struct Listener {
    /// In upper case.
    pub(super) name: String,
    /// Empty for all interfaces. An IPv6 address keeps its brackets.
    pub(super) host: String,
    pub(super) port: u16,
}

/// The listeners that the node will have.
#[derive(Debug, Default)]
pub(super) struct Listeners {
    pub(super) clients: Vec<Listener>,
    pub(super) advertised: Vec<Listener>,
    pub(super) controller: Option<(Listener, Given)>,
    /// The first is the one that the controller uses.
    pub(super) controller_names: Vec<String>,
    protocols: BTreeMap<String, Protocol>,
    /// Whether Bitnami's variable has defined them.
    pub(super) are_bitnamis: bool,
}

impl Listener {
    fn parse(text: &str) -> Option<Self> {
        let (name, address) = text.split_once("://").unwrap_or((PLAINTEXT, text));
        let (host, port) = address.rsplit_once(':')?;
        // The JVM serves both IP versions on either wildcard address.
        let host = if ["0.0.0.0", "[::]"].contains(&host) { "" } else { host };
        Some(Self { name: name.to_uppercase(), host: host.to_owned(), port: port.parse().ok()? })
    }
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}", self.name, self.host, self.port)
    }
}

impl Listeners {
    /// A name without a protocol counts as plaintext here. The node refuses it, unless it is the controller's.
    pub(super) fn protocol(&self, name: &str) -> Protocol {
        let mapped = self.protocols.get(&name.to_uppercase()).copied();
        mapped.or_else(|| name.parse().ok()).unwrap_or_default()
    }

    fn is_controllers(&self, listener: &Listener) -> bool {
        self.controller_names.contains(&listener.name)
    }
}

fn parse(given: &Given) -> anyhow::Result<Vec<Listener>> {
    let all: Option<_> =
        split_list(&given.value, ',').iter().map(|it| Listener::parse(it)).collect();
    all.ok_or_else(|| anyhow!("invalid {}: expected NAME://HOST:PORT,...", given.variable))
}

fn joined(listeners: &[Listener]) -> String {
    listeners.iter().map(Listener::to_string).collect::<Vec<_>>().join(",")
}

impl Translator<'_> {
    pub(super) fn listeners(&mut self) -> anyhow::Result<Listeners> {
        let mut listeners = Listeners::default();
        if let Some(given) = self.take("controller.listener.names") {
            listeners.controller_names = split_list(&given.value.to_uppercase(), ',');
            self.applied(&given);
        }
        listeners.controller_names.push("CONTROLLER".to_owned());
        self.protocols(&mut listeners)?;
        let advertised = self.take("advertised.listeners").or_else(|| self.advertised_host());
        let declared = self.configs.get("listeners").or(advertised.as_ref()).cloned();
        self.listen(&mut listeners, advertised.as_ref())?;
        if let (Some(given), Some(source)) = (declared, self.own.fixed.get("listen")) {
            self.keep_secured(&listeners, &given, source)?;
        }
        self.advertise(&mut listeners, advertised.as_ref())?;
        Ok(listeners)
    }

    /// Refuses to let `source` replace listeners that all have TLS or SASL with one that has neither.
    fn keep_secured(
        &mut self,
        listeners: &Listeners,
        given: &Given,
        source: &str,
    ) -> anyhow::Result<()> {
        let is_open = |it: &Listener| listeners.protocol(&it.name) == Protocol::Plaintext;
        let mut kafkas = parse(given)?;
        kafkas.retain(|listener| !listeners.is_controllers(listener));
        if !kafkas.is_empty()
            && !kafkas.iter().any(is_open)
            && listeners.clients.iter().any(is_open)
        {
            let reason =
                format!("is overridden by {source}, which has no TLS or SASL; remove one of them");
            self.refuse(&given.variable, reason);
        }
        Ok(())
    }

    fn protocols(&mut self, listeners: &mut Listeners) -> anyhow::Result<()> {
        let mut entries = self.own.settings.listener_protocol.clone();
        if let Some(given) = self.take("listener.security.protocol.map") {
            self.set("listener_protocol", &given, &given.value)?;
            // An overridden map still says how the controller's listener is protected.
            let at =
                if self.own.fixed.contains_key("listener_protocol") { 0 } else { entries.len() };
            entries.splice(at..at, split_list(&given.value, ','));
            for entry in split_list(&given.value, ',') {
                let protocol = entry.split_once(':').unwrap_or_default().1.parse::<Protocol>();
                protocol.map_err(|why| anyhow!("invalid {}: {why}", given.variable))?;
            }
        }
        let pairs = entries.iter().filter_map(|entry| entry.split_once(':'));
        let pairs =
            pairs.filter_map(|(name, it)| Some((name.trim().to_uppercase(), it.parse().ok()?)));
        listeners.protocols = pairs.collect();
        Ok(())
    }

    /// `advertised.host.name` and `advertised.port`, which Kafka 2 has.
    fn advertised_host(&mut self) -> Option<Given> {
        let mut given = self.take("advertised.host.name")?;
        let port = self.take("advertised.port");
        port.iter().for_each(|port| self.applied(port));
        let port = port.as_ref().map_or("9092", |port| port.value.as_str());
        given.value = format!("{PLAINTEXT}://{}:{port}", given.value);
        Some(given)
    }

    fn listen(
        &mut self,
        listeners: &mut Listeners,
        advertised: Option<&Given>,
    ) -> anyhow::Result<()> {
        let own = self.own;
        let has_own = !own.settings.listen.is_empty() && !own.has_image_listen;
        // The Apache and Confluent images listen on the advertised ports by default.
        let derived = advertised.filter(|given| {
            !has_own
                && !given.variable.starts_with(BITNAMI)
                && given.variable.ends_with("LISTENERS")
        });
        let given = self.take("listeners");
        let is_derived = given.is_none();
        if let Some(given) = given.or_else(|| derived.cloned()) {
            let mut all = parse(&given)?;
            all.iter_mut().filter(|_| is_derived).for_each(|listener| listener.host.clear());
            let (controllers, clients): (Vec<_>, Vec<_>) =
                all.into_iter().partition(|listener| listeners.is_controllers(listener));
            listeners.controller = controllers.into_iter().next().map(|it| (it, given.clone()));
            listeners.are_bitnamis = given.variable.starts_with(BITNAMI);
            ensure!(
                !clients.is_empty() || own.fixed.contains_key("listen"),
                "{} has no listener for clients; {}",
                given.variable,
                super::cluster::NO_CONTROLLERS
            );
            if !own.fixed.contains_key("listen") {
                listeners.clients.clone_from(&clients);
            }
            self.set("listen", &given, &joined(&clients))?;
        }
        if listeners.clients.is_empty() {
            let listen = own.settings.listen_addresses();
            listeners.clients = listen.into_iter().filter_map(Listener::parse).collect();
        }
        Ok(())
    }

    fn advertise(
        &mut self,
        listeners: &mut Listeners,
        given: Option<&Given>,
    ) -> anyhow::Result<()> {
        let own = self.own;
        let mut advertised = match given {
            Some(given) => parse(given)?,
            None if own.settings.advertise.is_empty() => Vec::new(),
            None => return Ok(()),
        };
        advertised.retain(|listener| !listeners.is_controllers(listener));
        let (mut advertised, others): (Vec<_>, Vec<_>) = advertised
            .into_iter()
            .partition(|one| listeners.clients.iter().any(|client| client.name == one.name));
        if let Some(given) = given.filter(|_| !others.is_empty()) {
            let names: Vec<_> = others.iter().map(|listener| listener.name.as_str()).collect();
            let source = own.fixed.get("listen").map_or("the node", String::as_str);
            let reason = format!("has listeners that {source} lacks: {}", names.join(", "));
            // Unless the node's own listeners were chosen, Kafka refuses this too.
            ensure!(own.fixed.contains_key("listen"), "{} {reason}", given.variable);
            self.note(given, reason);
        }
        let given = given.filter(|_| !advertised.is_empty());
        if given.is_none() && !own.settings.advertise.is_empty() {
            return Ok(());
        }
        // Kafka advertises the machine's name for all interfaces.
        let is_kafkas = self.translated.sources.contains_key("listen")
            || (own.has_image_listen && self.describes_broker);
        for client in listeners.clients.iter().filter(|it| is_kafkas && it.host.is_empty()) {
            if advertised.iter().all(|listener| listener.name != client.name) {
                advertised.push(client.clone());
            }
        }
        for listener in advertised.iter_mut().filter(|listener| listener.host.is_empty()) {
            listener.host.clone_from(&own.host);
        }
        match given {
            Some(given) => self.set("advertise", given, &joined(&advertised))?,
            None => self.set_default("advertise", joined(&advertised)),
        }
        listeners.advertised = advertised;
        Ok(())
    }
}
