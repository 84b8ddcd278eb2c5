//! The read-only broker configs through which DescribeConfigs shows how the node was started.
//!
//! Invariant: no value holds a secret.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::listeners::{Bound, BoundListener};
use super::parts::host_port;
use jangbu_base::config::Config;
use jangbu_base::config::kafka::{BrokerValues, LEADER_RATE};
use jangbu_base::config::security::{Protocol, SASL_FRAME_BYTES_MAX};
use jangbu_controller::Broker;

/// Tools show their ACL pages only if `authorizer.class.name` is set. This is the class whose rules jangbu follows.
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The values of a node that is registered as `address`.
pub(super) fn broker_values(
    config: &Config,
    kafka: &[Bound],
    http: SocketAddr,
    address: &Broker,
) -> BrokerValues {
    let node = address.id.to_string();
    let host =
        if http.ip().is_unspecified() { address.host.clone() } else { http.ip().to_string() };
    let scheme = if config.http_tls { "https" } else { "http" };
    let registry = format!("{scheme}://{}/registry", host_port(&(host, http.port())));
    let pairs = [
        ("jangbu.schema.registry.url", registry),
        ("node.id", node.clone()),
        ("broker.id", node),
        ("process.roles", "broker,controller".to_owned()),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("listeners", joined(kafka, |one| format!("{}://{}", one.name, one.address))),
        ("advertised.listeners", joined(kafka, |one| format!("{}://{}", one.name, one.advertised))),
        ("log.dirs", config.data.display().to_string()),
        ("num.partitions", config.num_partitions.to_string()),
        ("log.retention.check.interval.ms", config.retention_check_ms.to_string()),
        ("auto.create.topics.enable", config.auto_create_topics.to_string()),
        ("default.replication.factor", config.default_replication_factor.to_string()),
        ("socket.request.max.bytes", config.request_bytes_max.to_string()),
        ("broker.rack", config.rack.clone()),
        ("max.connections", config.connections_max.to_string()),
        ("connections.max.idle.ms", config.connection_idle_ms.to_string()),
        ("jangbu.heal.after.ms", config.heal_after_ms.to_string()),
        ("replica.lag.time.max.ms", config.replica_lag_max_ms.to_string()),
        (LEADER_RATE, config.catch_up_rate_bytes.to_string()),
    ];
    let mut values = BrokerValues::default();
    for (name, value) in pairs.into_iter().chain(security_values(config, kafka)) {
        if let Err(error) = values.set(name, value) {
            jangbu_log::warn!(%error, "cannot report a broker config through DescribeConfigs");
        }
    }
    values
}

fn joined(kafka: &[Bound], item: impl Fn(BoundListener) -> String) -> String {
    kafka.iter().map(Bound::describe).map(item).collect::<Vec<_>>().join(",")
}

/// Only the settings that are in use; the others keep Kafka's defaults.
fn security_values(config: &Config, kafka: &[Bound]) -> Vec<(&'static str, String)> {
    let listeners = || kafka.iter().map(|bound| &bound.listener);
    let has_own_names = listeners().any(|one| one.name != one.protocol.name());
    let has_sasl = listeners().any(|one| one.protocol.is_sasl());
    let ssl = listeners().find(|one| one.protocol == Protocol::Ssl);
    let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
    let pem = |path: &Option<PathBuf>| path.as_ref().map(|_| "PEM".to_owned());
    let (reauth_ms, audience) = (config.sasl_reauth_ms, &config.oauth_audience);
    let values = [
        (
            "listener.security.protocol.map",
            has_own_names.then(|| joined(kafka, |one| format!("{}:{}", one.name, one.protocol))),
        ),
        ("authorizer.class.name", config.authorize.then(|| AUTHORIZER.to_owned())),
        ("allow.everyone.if.no.acl.found", config.allow_everyone_if_no_acl.then(|| "true".into())),
        ("security.inter.broker.protocol", config.has_peer_credentials().then(|| "SSL".into())),
        ("ssl.client.auth", ssl.map(|listener| listener.client_auth.to_string())),
        ("ssl.keystore.location", path(&config.tls_cert)),
        ("ssl.keystore.type", pem(&config.tls_cert)),
        ("ssl.truststore.location", path(&config.tls_ca)),
        ("ssl.truststore.type", pem(&config.tls_ca)),
        ("ssl.principal.mapping.rules", config.tls_principal_rules.clone()),
        ("sasl.enabled.mechanisms", has_sasl.then(|| config.mechanisms().join(","))),
        ("sasl.server.max.receive.size", has_sasl.then(|| SASL_FRAME_BYTES_MAX.to_string())),
        ("connections.max.reauth.ms", (reauth_ms > 0).then(|| reauth_ms.to_string())),
        ("sasl.oauthbearer.jwks.endpoint.url", config.oauth_jwks.as_deref().map(public_url)),
        ("sasl.oauthbearer.expected.issuer", config.oauth_issuer.clone()),
        ("sasl.oauthbearer.expected.audience", (!audience.is_empty()).then(|| audience.join(","))),
        ("sasl.oauthbearer.sub.claim.name", config.oauth_principal_claim.clone()),
    ];
    values.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// A URL without the parts that may hold credentials: the user information and the query.
fn public_url(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    let rest = rest.split(['?', '#']).next().unwrap_or_default();
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    format!("{scheme}://{}{path}", authority.rsplit('@').next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reported_url_has_no_credentials() {
        assert_eq!(public_url("https://a:b@idp.example/keys?key=c"), "https://idp.example/keys");
        assert_eq!(public_url("/etc/jangbu/jwks.json"), "/etc/jangbu/jwks.json");
    }
}
