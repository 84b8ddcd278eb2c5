//! Finds security settings that protect nothing, because no port uses them.

use super::{Findings, asks_for_login};
use crate::config::Config;
use crate::config::security::{ClientAuth, ListenerConfig, Protocol};

/// A setting, whether it is set, whether anything uses it, and what would.
type Rule = (&'static str, bool, bool, &'static str);

pub(super) fn check(config: &Config, listeners: &[ListenerConfig], findings: &mut Findings) {
    let rules = tls(config, listeners).into_iter().chain(logins(config, listeners));
    for (setting, is_set, is_used, user) in rules.chain(acls(config)) {
        findings.add_if(
            is_set && !is_used,
            format!("{setting} has no effect without {user}; add that, or remove the setting"),
        );
    }
}

fn tls(config: &Config, listeners: &[ListenerConfig]) -> [Rule; 4] {
    let has_tls = config.http_tls || listeners.iter().any(|one| one.protocol.is_tls());
    let has_ssl = listeners.iter().any(|one| one.protocol == Protocol::Ssl);
    let unnamed = config.client_auth_modes().unwrap_or_default().remove(&None).unwrap_or_default();
    let asks = config.asks_for_certificates();
    let asking = "--tls-client-auth requested or required";
    [
        (
            "--tls-cert",
            config.tls_cert.is_some(),
            has_tls,
            "an SSL or SASL_SSL listener, or --http-tls",
        ),
        (
            "--tls-client-auth",
            unnamed != ClientAuth::None,
            has_ssl || config.http_client_auth() == Ok(unnamed),
            "an SSL listener, or a port's name as in SASL_SSL:required or HTTP:required",
        ),
        // It is also the default of `tls_issuer_ca`.
        ("--tls-ca", config.tls_ca.is_some(), asks || config.tls_issuer_ca.is_none(), asking),
        ("--tls-principal-rules", config.tls_principal_rules.is_some(), asks, asking),
    ]
}

fn logins(config: &Config, listeners: &[ListenerConfig]) -> [Rule; 4] {
    let has_sasl = listeners.iter().any(|one| one.protocol.is_sasl());
    let sasl = "a SASL_SSL or SASL_PLAINTEXT listener";
    // The HTTP port reads credentials if it requires them, or if ACLs apply.
    let has_http = config.authorize || config.http_requires_auth(asks_for_login(listeners));
    [
        ("--sasl-mechanisms", !config.sasl_mechanisms.is_empty(), has_sasl, sasl),
        ("--sasl-reauth", config.sasl_reauth_ms > 0, has_sasl, sasl),
        (
            "the bootstrap user (JANGBU_BOOTSTRAP_USER or --bootstrap-user-file)",
            config.bootstrap_user.is_some() || config.bootstrap_user_file.is_some(),
            has_sasl || has_http,
            "a SASL listener, --http-auth required or --authorize",
        ),
        (
            "--oauth-jwks",
            config.oauth_jwks.is_some(),
            (has_sasl && config.mechanisms().contains(&"OAUTHBEARER")) || has_http,
            "a SASL listener with OAUTHBEARER, --http-auth required or --authorize",
        ),
    ]
}

fn acls(config: &Config) -> [Rule; 4] {
    let settings = [
        ("--super-users", !config.super_users.is_empty()),
        ("--allow-everyone-if-no-acl", config.allow_everyone_if_no_acl),
        ("--oauth-groups-claim", config.oauth_groups_claim.is_some()),
        ("--oidc-groups-claim", config.oidc_groups_claim.is_some()),
    ];
    settings.map(|(setting, is_set)| (setting, is_set, config.authorize, "--authorize"))
}
