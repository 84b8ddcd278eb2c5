//! Settings that would leave a node less safe than they ask for are refused, and each exception is accepted.

use crate::config::Config;

const SASL: &str = "listen = 'SASL_SSL://:1' | tls_cert = 'c'";
const CERTIFICATES: &str = "listen = 'SSL://:1' | tls_cert = 'c' | tls_ca = 'c'";
const REGAIN: &str = "http_auth = 'optional' | super_users = 'User:ANONYMOUS'";

/// The findings for a config file whose lines are separated by `|`.
fn findings(base: &str, more: &str) -> Vec<String> {
    let config = Config::from_toml(&format!("{base}|{more}").replace('|', "\n")).unwrap();
    let checked = config.validate_security(&config.listeners().unwrap());
    checked.err().unwrap_or_default().lines().map(str::to_owned).collect()
}

/// Each case has settings, a part of their only finding, and a line that resolves it.
fn assert_found(cases: &[(&str, &str, &str, &str)]) {
    for (base, more, part, remedy) in cases {
        let found = findings(base, more);
        assert!(found.len() == 1 && found[0].contains(part), "{base} | {more}: {found:?}");
        assert_eq!(findings(base, &format!("{more} | {remedy}")), [""; 0], "{base} | {more}");
    }
}

#[test]
fn a_setting_without_effect_is_refused() {
    let sasl = "listen = 'SASL_PLAINTEXT://127.0.0.1:1'";
    let oauth = "oauth_jwks = 'k' | oauth_issuer = 'i' | oauth_audience = 'a'";
    let groups = format!("{oauth} | oauth_groups_claim = 'g'");
    let (acls, http) = ("authorize = true", "http_auth = 'required'");
    let asks = "tls_client_auth = 'SASL_SSL:requested'";
    assert_found(&[
        ("", "tls_cert = 'c'", "--tls-cert has no effect", "http_tls = true"),
        (sasl, "super_users = 'User:a'", "--super-users has no effect", acls),
        (sasl, "allow_everyone_if_no_acl = true", "without --authorize", acls),
        ("", "sasl_mechanisms = 'PLAIN'", "--sasl-mechanisms has no effect", sasl),
        ("", "sasl_reauth_ms = 1", "--sasl-reauth has no effect", sasl),
        ("", "bootstrap_user_file = 'u'", "the bootstrap user", http),
        ("", oauth, "--oauth-jwks has no effect", sasl),
        (sasl, groups.as_str(), "--oauth-groups-claim", acls),
        (SASL, "tls_ca = 'c' | tls_issuer_ca = 'c'", "--tls-ca has no effect", asks),
        (SASL, "tls_ca = 'c' | tls_principal_rules = 'DEFAULT'", "--tls-principal-rules", asks),
    ]);
}

#[test]
fn acls_are_either_enforced_or_disabled() {
    assert!(findings("authorize = true", "disable_acls = true")[0].contains("contradicts"));
}

#[test]
fn a_port_that_is_weaker_than_the_settings_is_refused() {
    let (open_peers, secret) = ("peer_auth = 'optional'", "peer_secret_file = 's'");
    let proxy = "http_allowed_hosts = 'https://a.example'";
    let mutual = format!("{CERTIFICATES} | tls_client_auth = 'required'");
    let clear = "listen = 'SASL_PLAINTEXT://:1'";
    let mixed = "listen = 'SASL_SSL://:1,SSL://:2' | tls_cert = 'c'";
    assert_found(&[
        (SASL, "peer_listen = ':2'", "--peer-auth optional", open_peers),
        (SASL, "join = 'a:2'", "the peer port", secret),
        (SASL, "cluster = '1@localhost:2,2@b:2'", "the peer port", "node = 1"),
        ("authorize = true", "peer_listen = '192.0.2.1:2'", "the peer port", open_peers),
        (SASL, "http = ':2'", "(--http) receives passwords", "http_tls = true"),
        (SASL, "http = ':2'", "--http-auth optional", "http_auth = 'optional'"),
        (SASL, "registry_listen = ':2'", "(--registry-listen)", proxy),
        (mutual.as_str(), "http = ':2'", "(--http) receives passwords", "http_tls = true"),
        (clear, "http = ':2'", "receives PLAIN passwords", "sasl_mechanisms = 'PLAIN'"),
        (clear, "sasl_mechanisms = 'SCRAM-SHA-512' | http = ':2'", "(--http)", proxy),
        (CERTIFICATES, "", "SSL:none", "tls_client_auth = 'required'"),
        (mixed, "", "listener SSL accepts", "tls_client_auth = 'SSL:none'"),
    ]);
    let modes = |modes| findings(mixed, &format!("tls_ca = 'c' | tls_client_auth = '{modes}'"));
    assert!(modes("required").concat().contains("SASL_SSL:required"));
    assert_eq!(modes("required,SASL_SSL:none"), [""; 0]);
}

#[test]
fn all_findings_are_reported_together() {
    let found = findings(SASL, "http = ':2' | peer_listen = ':3' | super_users = 'User:a'");
    assert_eq!(found.len(), 3, "{found:?}");
}

#[test]
fn open_nodes_loopback_and_the_guides_procedures_pass() {
    let cluster = "cluster = '1@a:3,2@b:3,3@c:3' | peer_secret_file = 's' | authorize = true";
    let first_step = format!(
        "listen = 'PLAINTEXT://:1,SASL_SSL://:2' | tls_cert = 'c' | http = ':4' | {REGAIN} \
         | bootstrap_user_file = 'u' | peer_auth = 'optional'"
    );
    let last_step = format!("{SASL} | http = ':4' | http_tls = true | bootstrap_user_file = 'u'");
    for (base, more) in [
        ("", ""),
        ("listen = ':1' | http = ':2'", "peer_listen = ':3'"),
        ("listen = 'SASL_PLAINTEXT://localhost:1,:2'", "cluster = '1@[::1]:3,2@127.0.0.2:3'"),
        (cluster, first_step.as_str()),
        (cluster, last_step.as_str()),
        (SASL, REGAIN),
        ("tls_cert = 'c' | tls_ca = 'c' | tls_client_auth = 'HTTP:required'", REGAIN),
    ] {
        assert_eq!(findings(base, more), [""; 0], "{base} | {more}");
    }
}

#[test]
fn each_port_that_is_open_beyond_loopback_is_named() {
    let open = |text: &str| {
        let config = Config::from_toml(text).unwrap();
        config.open_ports(&config.listeners().unwrap())
    };
    assert_eq!(open("peer_listen = '[::1]:3'"), [""; 0]);
    assert_eq!(open("listen = ':1'\nhttp = ':2'\npeer_listen = ':3'").len(), 3);
    assert_eq!(open("listen = ':1,SASL_SSL://:2'\nhttp = ':3'"), ["listener PLAINTEXT"]);
}
