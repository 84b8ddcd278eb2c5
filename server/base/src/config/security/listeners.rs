//! Resolves `listen`, `advertise`, `listener_protocol` and `tls_client_auth` into a list of listeners.
//!
//! Invariant: the list is not empty, and its names are distinct and in upper case.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::str::FromStr;

use super::{ClientAuth, Protocol, split_list};
use crate::config::Config;

/// The name of a listener that is given as a bare address.
pub const PLAINTEXT: &str = "PLAINTEXT";
/// The name of the HTTP port in `tls_client_auth`.
const HTTP: &str = "HTTP";
const LISTENERS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 64;
/// The longest DNS name.
const HOST_BYTES_MAX: usize = 253;

/// One Kafka listener as configured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerConfig {
    pub name: String,
    pub protocol: Protocol,
    pub client_auth: ClientAuth,
    /// The IP address or host name to bind; empty for all interfaces.
    pub host: String,
    pub port: u16,
    /// Port 0 stands for the bound port.
    pub advertised: Option<(String, u16)>,
}

impl ListenerConfig {
    pub(super) fn authenticates(&self) -> bool {
        self.protocol.authenticates(self.client_auth)
    }
}

/// `[NAME://][HOST]:PORT`.
#[derive(Debug)]
struct Address {
    name: Option<String>,
    host: String,
    port: u16,
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "`{text}` is not [NAME://]HOST:PORT, such as 127.0.0.1:9092, [::1]:9092 or \
                 SASL_SSL://node1.example:9094"
            )
        };
        let (name, rest) = match text.trim().split_once("://") {
            Some((name, rest)) => (Some(parse_name(name)?), rest),
            None => (None, text.trim()),
        };
        let (host, port) = rest.rsplit_once(':').ok_or_else(invalid)?;
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let is_name = host.chars().all(|c| c.is_alphanumeric() || "-._".contains(c));
        let without_zone = host.split_once('%').map_or(host, |(address, _)| address);
        if host.len() > HOST_BYTES_MAX || !(is_name || without_zone.parse::<Ipv6Addr>().is_ok()) {
            return Err(invalid());
        }
        Ok(Self { name, host: host.to_owned(), port: port.parse().map_err(|_| invalid())? })
    }
}

/// Checks the syntax of comma-separated listener addresses, and returns them unchanged.
///
/// # Errors
/// A message that names the invalid address.
pub fn check_addresses(text: &str) -> Result<String, String> {
    let addresses = split_list(text, ',');
    if addresses.is_empty() {
        return Err("expected [NAME://]HOST:PORT".to_owned());
    }
    addresses.iter().try_for_each(|address| address.parse::<Address>().map(drop))?;
    Ok(text.to_owned())
}

fn parse_name(text: &str) -> Result<String, String> {
    let name = text.trim();
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed) {
        return Ok(name.to_ascii_uppercase());
    }
    Err(format!(
        "`{name}` is not a listener name; use up to {NAME_BYTES_MAX} letters, digits, `_` and `-`"
    ))
}

/// Values by listener name; the key `None` holds the value that was given without a name.
type ByName<T> = BTreeMap<Option<String>, T>;

/// Parses the `[NAME:]VALUE` items of `flag`.
fn by_name<T: FromStr<Err = String>>(flag: &str, items: &[String]) -> Result<ByName<T>, String> {
    let mut values = ByName::new();
    for item in items {
        let invalid = |why: String| format!("{flag} {item}: {why}");
        let (name, value) = match item.split_once(':') {
            Some((name, value)) => (Some(parse_name(name).map_err(invalid)?), value),
            None => (None, item.as_str()),
        };
        if values.insert(name, value.parse().map_err(invalid)?).is_some() {
            return Err(invalid("an earlier value applies to the same listener".to_owned()));
        }
    }
    Ok(values)
}

impl Config {
    /// `listen`, with the default applied.
    pub fn listen_addresses(&self) -> Vec<&str> {
        match self.listen.as_slice() {
            [] => vec!["127.0.0.1:9092"],
            listen => listen.iter().map(String::as_str).collect(),
        }
    }

    /// The Kafka listeners, in the order in which they were given.
    ///
    /// # Errors
    /// A message that names the flag and the cause.
    #[doc(hidden)]
    pub fn listeners(&self) -> Result<Vec<ListenerConfig>, String> {
        let listen = self.listen_addresses();
        if listen.len() > LISTENERS_MAX {
            return Err(format!("--listen has more than {LISTENERS_MAX} listeners"));
        }
        let protocols = by_name("--listener-protocol", &self.listener_protocol)?;
        if protocols.contains_key(&None) {
            return Err("--listener-protocol takes NAME:PROTOCOL, such as EXTERNAL:SSL".to_owned());
        }
        let mut listeners: Vec<ListenerConfig> = Vec::new();
        for text in listen {
            let listener = parse_listener(text, &protocols);
            let listener = listener.map_err(|why| format!("--listen {text}: {why}"))?;
            if listeners.iter().any(|earlier| earlier.name == listener.name) {
                return Err(format!(
                    "--listen has two listeners named {}; give each its own name, and map it to \
                     a protocol with --listener-protocol NAME:PROTOCOL",
                    listener.name
                ));
            }
            listeners.push(listener);
        }
        self.apply_advertise(&mut listeners)?;
        self.apply_client_auth(&mut listeners)?;
        Ok(listeners)
    }

    fn apply_advertise(&self, listeners: &mut [ListenerConfig]) -> Result<(), String> {
        for text in &self.advertise {
            let invalid = |why: String| format!("--advertise {text}: {why}");
            let Address { name, host, port } = text.parse().map_err(invalid)?;
            if host.is_empty() {
                return Err(invalid("the host is missing".to_owned()));
            }
            let listener = find(listeners, name.as_deref()).map_err(invalid)?;
            if listener.advertised.replace((host, port)).is_some() {
                return Err(invalid(format!("listener {} is advertised twice", listener.name)));
            }
        }
        Ok(())
    }

    fn apply_client_auth(&self, listeners: &mut [ListenerConfig]) -> Result<(), String> {
        // The mode without a name comes first, so named ones override it.
        for (name, mode) in self.client_auth_modes()? {
            let Some(name) = name else {
                let ssl = listeners.iter_mut().filter(|one| one.protocol == Protocol::Ssl);
                ssl.for_each(|listener| listener.client_auth = mode);
                continue;
            };
            if name == HTTP {
                continue;
            }
            let invalid = |why: String| format!("--tls-client-auth {name}:{mode}: {why}");
            let listener = find(listeners, Some(&name)).map_err(invalid)?;
            if mode != ClientAuth::None && !listener.protocol.is_tls() {
                return Err(invalid(format!("the listener uses {}, not TLS", listener.protocol)));
            }
            listener.client_auth = mode;
        }
        Ok(())
    }

    pub(super) fn client_auth_modes(&self) -> Result<ByName<ClientAuth>, String> {
        by_name("--tls-client-auth", &self.tls_client_auth)
    }

    /// Whether `tls_client_auth` requests or requires a certificate anywhere.
    pub(super) fn asks_for_certificates(&self) -> bool {
        self.client_auth_modes().is_ok_and(|all| all.values().any(|mode| *mode != ClientAuth::None))
    }

    /// Whether clients of the HTTP port present certificates. Default: they may, if those of any listener do.
    ///
    /// # Errors
    /// A message that names the flag and the cause.
    #[doc(hidden)]
    pub fn http_client_auth(&self) -> Result<ClientAuth, String> {
        let modes = self.client_auth_modes()?;
        match modes.get(&Some(HTTP.to_owned())) {
            Some(&mode) if mode == ClientAuth::None || self.http_tls => Ok(mode),
            Some(_) if self.is_regaining_access() => Ok(ClientAuth::None),
            Some(mode) => Err(format!("--tls-client-auth {HTTP}:{mode} needs --http-tls")),
            None if self.http_tls && self.asks_for_certificates() => Ok(ClientAuth::Requested),
            None => Ok(ClientAuth::None),
        }
    }
}

fn parse_listener(text: &str, protocols: &ByName<Protocol>) -> Result<ListenerConfig, String> {
    let Address { name, host, port } = text.parse()?;
    let name = name.unwrap_or_else(|| PLAINTEXT.to_owned());
    match name.as_str() {
        HTTP => return Err("the HTTP port is set with --http".to_owned()),
        // Copied from a Kafka configuration, it would open a client port that nobody intended.
        "CONTROLLER" => return Err("the port for other nodes is set with --peer-listen".to_owned()),
        _ => {}
    }
    let mapped = protocols.get(&Some(name.clone())).copied();
    let Some(protocol) = mapped.or_else(|| name.parse().ok()) else {
        return Err(format!(
            "listener {name} has no protocol; add --listener-protocol {name}:PROTOCOL with one of {}",
            Protocol::ALL.map(Protocol::name).join(", ")
        ));
    };
    let client_auth = ClientAuth::None;
    Ok(ListenerConfig { name, protocol, client_auth, host, port, advertised: None })
}

/// The listener of this name. No name means the only listener, or else PLAINTEXT.
fn find<'a>(
    listeners: &'a mut [ListenerConfig],
    name: Option<&str>,
) -> Result<&'a mut ListenerConfig, String> {
    let is_meant_anyway = name.is_none() && listeners.len() == 1;
    let name = name.unwrap_or(PLAINTEXT);
    let names = listeners.iter().map(|one| one.name.as_str()).collect::<Vec<_>>().join(", ");
    let found = listeners.iter_mut().find(|listener| is_meant_anyway || listener.name == name);
    found.ok_or_else(|| format!("there is no listener named {name}; --listen has {names}"))
}
