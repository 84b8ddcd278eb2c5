//! Finds ports that are weaker than the other settings imply.
//!
//! Every host name but `localhost` counts as beyond loopback.

use std::net::IpAddr;

use super::{Findings, asks_for_login};
use crate::config::http::AllowedHost;
use crate::config::security::{ClientAuth, ListenerConfig, Protocol};
use crate::config::{Config, Role, parse_host_port};

pub(super) fn check(config: &Config, listeners: &[ListenerConfig], findings: &mut Findings) {
    certificates(config, listeners, findings);
    clear_passwords(config, listeners, findings);
    let is_secured =
        config.authorize || asks_for_login(listeners) || http_authenticates(config, listeners);
    findings.add_if(
        is_secured
            && is_peer_port_exposed(config, listeners)
            && !config.has_peer_credentials()
            && config.peer_auth.is_none(),
        "the peer port (--peer-listen) accepts any node from other hosts, which bypasses logins \
         and ACLs; set --peer-secret-file or --peer-cert on every node, or allow it with \
         --peer-auth optional",
    );
}

/// TLS listeners that do not ask for a client certificate, although the settings suggest that they do.
fn certificates(config: &Config, listeners: &[ListenerConfig], findings: &mut Findings) {
    let modes = config.client_auth_modes().unwrap_or_default();
    let unnamed = modes.get(&None).copied();
    let expects_login = config.tls_ca.is_some() || asks_for_login(listeners);
    for ListenerConfig { name, protocol, .. } in listeners {
        if modes.contains_key(&Some(name.clone())) {
            continue;
        }
        let exception = format!("or allow it with --tls-client-auth {name}:none");
        match (protocol, unnamed) {
            (Protocol::Ssl, None) => findings.add_if(
                expects_login,
                format!(
                    "listener {name} accepts clients without a certificate or a login; set \
                     --tls-client-auth required with --tls-ca, {exception}"
                ),
            ),
            (Protocol::SaslSsl, Some(mode)) => findings.add_if(
                mode != ClientAuth::None,
                format!(
                    "--tls-client-auth {mode} skips the SASL_SSL listener {name}; add \
                     --tls-client-auth {name}:{mode}, {exception}"
                ),
            ),
            _ => {}
        }
    }
}

fn clear_passwords(config: &Config, listeners: &[ListenerConfig], findings: &mut Findings) {
    let is_clear =
        |one: &&ListenerConfig| one.protocol == Protocol::SaslPlaintext && !is_loopback(&one.host);
    let clear: Vec<_> = listeners.iter().filter(is_clear).collect();
    for listener in &clear {
        findings.add_if(
            config.sasl_mechanisms.is_empty(),
            format!(
                "listener {} receives PLAIN passwords from other hosts without encryption; use \
                 SASL_SSL or --sasl-mechanisms SCRAM-SHA-256,SCRAM-SHA-512, or allow it by listing \
                 PLAIN in --sasl-mechanisms",
                listener.name
            ),
        );
    }
    // The HTTP port is then no weaker than that listener.
    let has_plain = !clear.is_empty() && config.mechanisms().contains(&"PLAIN");
    let has_tls_proxy = config.http_allowed_hosts.iter().any(|text| {
        matches!(text.parse::<AllowedHost>(), Ok(AllowedHost::Origin { is_https: true, .. }))
    });
    let is_unprotected = !config.http_tls && !has_plain && !has_tls_proxy;
    for flag in exposed_http_ports(config) {
        findings.add_if(
            is_unprotected && http_authenticates(config, listeners),
            format!(
                "the HTTP port ({flag}) receives passwords from other hosts without encryption; \
                 set --http-tls, bind it to 127.0.0.1, or name a proxy that ends TLS with \
                 --http-allowed-hosts https://NAME; --http-auth optional drops the login instead"
            ),
        );
    }
}

impl Config {
    /// The ports that other hosts can use without authentication. After [`Config::validate_security`], each is the
    /// operator's choice.
    #[doc(hidden)]
    pub fn open_ports(&self, listeners: &[ListenerConfig]) -> Vec<String> {
        let kafka = listeners.iter().filter(|one| !one.authenticates() && !is_loopback(&one.host));
        let mut ports: Vec<_> = kafka.map(|one| format!("listener {}", one.name)).collect();
        if !http_authenticates(self, listeners) {
            ports.extend(exposed_http_ports(self).map(|flag| format!("the HTTP port ({flag})")));
        }
        if is_peer_port_exposed(self, listeners) && !self.requires_peer_auth() {
            ports.push("the peer port".to_owned());
        }
        ports
    }
}

fn http_authenticates(config: &Config, listeners: &[ListenerConfig]) -> bool {
    config.http_requires_auth(asks_for_login(listeners))
        || config.http_client_auth() == Ok(ClientAuth::Required)
}

/// The flags of the HTTP ports that listen beyond loopback.
fn exposed_http_ports(config: &Config) -> impl Iterator<Item = &'static str> {
    let ports = [("--http", Some(config.http)), ("--registry-listen", config.registry_listen)];
    ports
        .into_iter()
        .filter_map(|(flag, address)| (!address?.ip().to_canonical().is_loopback()).then_some(flag))
}

/// Without `node`, the id is in the data directory, so any entry of `cluster` may be this node's.
fn is_peer_port_exposed(config: &Config, listeners: &[ListenerConfig]) -> bool {
    if let Some(address) = config.peer_listen {
        return !address.ip().to_canonical().is_loopback();
    }
    match config.role() {
        Ok(Role::Joiner(_)) => listeners.first().is_some_and(|first| !is_loopback(&first.host)),
        Ok(Role::Member(nodes)) => nodes.iter().any(|(id, address)| {
            config.node.is_none_or(|own| own == *id)
                && parse_host_port(address).is_some_and(|(host, _)| !is_loopback(&host))
        }),
        Ok(Role::Alone) | Err(_) => false,
    }
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}
