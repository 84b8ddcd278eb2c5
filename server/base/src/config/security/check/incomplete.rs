//! Finds security settings that lack another one, or contradict each other.

use super::Findings;
use crate::config::Config;
use crate::config::security::{ListenerConfig, MECHANISMS, PeerAuthMode};

/// 365 days.
const REAUTH_MS_MAX: u64 = 31_536_000_000;

pub(super) fn check(config: &Config, listeners: &[ListenerConfig], findings: &mut Findings) {
    tls(config, listeners, findings);
    sasl(config, findings);
    oauth(config, findings);
    oidc(config, findings);
    groups(config, findings);
    peers(config, findings);
    passwords(config, findings);
}

fn tls(config: &Config, listeners: &[ListenerConfig], findings: &mut Findings) {
    let has_cert = config.tls_cert.is_some();
    for listener in listeners {
        let name = format!("listener {}", listener.name);
        findings.needs(listener.protocol.is_tls(), &name, has_cert, "--tls-cert");
    }
    findings.needs(config.http_tls, "--http-tls", has_cert, "--tls-cert");
    findings.needs(config.tls_key.is_some(), "--tls-key", has_cert, "--tls-cert");
    findings.needs(config.tls_ca.is_some(), "--tls-ca", has_cert, "--tls-cert");
    findings.needs(config.tls_issuer_ca.is_some(), "--tls-issuer-ca", has_cert, "--tls-cert");
    let asks = config.asks_for_certificates();
    findings.needs(asks, "--tls-client-auth", config.tls_ca.is_some(), "--tls-ca");
    findings.0.extend(config.http_client_auth().err());
}

fn passwords(config: &Config, findings: &mut Findings) {
    let trusted = if config.tls_ca.is_some() { &config.tls_ca } else { &config.tls_issuer_ca };
    let passwords = [
        (&config.tls_key_password_file, "--tls-key", &config.tls_cert, "--tls-cert"),
        (&config.tls_ca_password_file, "--tls-ca", trusted, "--tls-ca"),
        (&config.peer_key_password_file, "--peer-key", &config.peer_cert, "--peer-cert"),
        (&config.peer_ca_password_file, "--peer-ca", &config.peer_ca, "--peer-ca"),
        (&config.oauth_ca_password_file, "--oauth-ca", &config.oauth_ca, "--oauth-ca"),
    ];
    for (password, flag, file, other) in passwords {
        findings.needs(password.is_some(), &format!("{flag}-password-file"), file.is_some(), other);
    }
}

fn sasl(config: &Config, findings: &mut Findings) {
    for name in &config.sasl_mechanisms {
        findings.add_if(
            !MECHANISMS.iter().any(|known| known.eq_ignore_ascii_case(name)),
            format!("--sasl-mechanisms: `{name}` is not one of {}", MECHANISMS.join(", ")),
        );
    }
    findings.add_if(
        config.authorize && config.disable_acls,
        "--authorize contradicts --disable-acls; remove one of them, or set --authorize=false",
    );
    findings
        .add_if(config.sasl_reauth_ms > REAUTH_MS_MAX, "--sasl-reauth must be at most 365 days");
    findings.add_if(
        config.bootstrap_user.is_some() && config.bootstrap_user_file.is_some(),
        "JANGBU_BOOTSTRAP_USER and --bootstrap-user-file are mutually exclusive",
    );
}

fn oauth(config: &Config, findings: &mut Findings) {
    let has_jwks = config.oauth_jwks.is_some();
    let has_issuer = config.oauth_issuer.as_ref().is_some_and(|issuer| !issuer.is_empty());
    let has_audience = !config.oauth_audience.is_empty();
    findings.needs(has_jwks, "--oauth-jwks", has_issuer, "--oauth-issuer");
    let has_rule = has_audience || config.oauth_allow_no_audience;
    let rules = "--oauth-audience or --oauth-allow-no-audience";
    findings.needs(has_jwks, "--oauth-jwks", has_rule, rules);
    let others = [
        ("--sasl-mechanisms OAUTHBEARER", config.mechanisms().contains(&"OAUTHBEARER")),
        ("--oauth-issuer", has_issuer),
        ("--oauth-audience", has_audience),
        ("--oauth-allow-no-audience", config.oauth_allow_no_audience),
        ("--oauth-principal-claim", config.oauth_principal_claim.is_some()),
    ];
    for (flag, is_set) in others {
        findings.needs(is_set, flag, has_jwks, "--oauth-jwks");
    }
    let location = config.oauth_jwks.as_deref().unwrap_or_default();
    let is_https = location.to_ascii_lowercase().starts_with("https://");
    let https = "--oauth-jwks with an https URL";
    findings.needs(config.oauth_ca.is_some(), "--oauth-ca", is_https, https);
}

fn oidc(config: &Config, findings: &mut Findings) {
    let has_issuer = config.oidc_issuer.is_some();
    let has_client = config.oidc_client_id.as_ref().is_some_and(|id| !id.is_empty());
    findings.needs(has_issuer, "--oidc-issuer", has_client, "--oidc-client-id");
    // Otherwise every account of the provider would have full access.
    findings.needs(has_issuer, "--oidc-issuer", config.authorize, "--authorize");
    let others = [
        ("--oidc-client-id", has_client),
        ("--oidc-client-secret-file", config.oidc_client_secret_file.is_some()),
        ("--oidc-scopes", !config.oidc_scopes.is_empty()),
        ("--oidc-principal-claim", config.oidc_principal_claim.is_some()),
        ("--oidc-skip-userinfo", config.oidc_skip_userinfo),
        ("--oidc-ca", config.oidc_ca.is_some()),
    ];
    for (flag, is_set) in others {
        findings.needs(is_set, flag, has_issuer, "--oidc-issuer");
    }
}

fn groups(config: &Config, findings: &mut Findings) {
    let has_provider = config.oauth_jwks.is_some() || config.oidc_issuer.is_some();
    let claims = [
        ("--oauth-groups-claim", &config.oauth_groups_claim),
        ("--oidc-groups-claim", &config.oidc_groups_claim),
    ];
    for (flag, claim) in claims {
        let Some(claim) = claim.as_deref() else { continue };
        findings.add_if(
            claim.is_empty() || claim.trim() != claim || claim.starts_with("$."),
            format!("{flag} must name a claim, such as groups or realm_access.roles"),
        );
        findings.needs(true, flag, has_provider, "--oauth-jwks or --oidc-issuer");
    }
}

/// Without these checks, a node that lacks one setting would accept any peer.
fn peers(config: &Config, findings: &mut Findings) {
    findings.needs(
        config.peer_auth == Some(PeerAuthMode::Required),
        "--peer-auth required",
        config.has_peer_credentials(),
        "--peer-cert, --peer-secret-file or JANGBU_PEER_SECRET",
    );
    let has_cert = config.peer_cert.is_some();
    findings.needs(config.peer_key.is_some(), "--peer-key", has_cert, "--peer-cert");
    findings.needs(config.peer_ca.is_some(), "--peer-ca", has_cert, "--peer-cert");
    findings.needs(!config.peer_names.is_empty(), "--peer-names", has_cert, "--peer-cert");
}
