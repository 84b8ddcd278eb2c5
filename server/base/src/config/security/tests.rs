//! Security settings are read as people write them, and incomplete ones are rejected with the flag to add.

use proptest::prelude::proptest;

use super::*;
use crate::config::Error;

fn listeners(text: &str) -> Result<Vec<ListenerConfig>, String> {
    let config = Config::from_toml(text).map_err(|error| error.to_string())?;
    config.validate().map_err(|error| error.to_string())?;
    config.validate_http()?;
    let listeners = config.listeners()?;
    config.validate_security(&listeners)?;
    Ok(listeners)
}

fn security(text: &str) -> Config {
    Config::from_toml(text).unwrap()
}

#[test]
fn the_default_is_one_plaintext_listener_on_loopback() {
    let expected = ListenerConfig {
        name: "PLAINTEXT".into(),
        protocol: Protocol::Plaintext,
        client_auth: ClientAuth::None,
        host: "127.0.0.1".into(),
        port: 9092,
        advertised: None,
    };
    assert_eq!(Config::default().listeners(), Ok(vec![expected]));
}

#[test]
fn listeners_take_kafkas_spelling_in_any_case() {
    let text = "listen = 'Internal://kafka:29092, sasl_plaintext://:9094,127.0.0.1:9092,'\n\
        sasl_mechanisms = 'PLAIN'\n\
        advertise = ['INTERNAL://kafka:1', 'localhost:2']\n\
        listener_security_protocol_map = 'CONTROLLER:PLAINTEXT, internal:plaintext'";
    let found = listeners(text).unwrap();
    let found = found.iter().map(|l| (&*l.name, l.protocol, &*l.host, l.advertised.clone()));
    let expected = [
        ("INTERNAL", Protocol::Plaintext, "kafka", Some(("kafka".into(), 1))),
        ("SASL_PLAINTEXT", Protocol::SaslPlaintext, "", None),
        ("PLAINTEXT", Protocol::Plaintext, "127.0.0.1", Some(("localhost".into(), 2))),
    ];
    assert_eq!(found.collect::<Vec<_>>(), expected);
}

#[test]
fn a_bare_advertised_address_belongs_to_the_only_listener() {
    let found = listeners("listen = 'SASL_PLAINTEXT://[::1]:1'\nadvertise = 'a:2'").unwrap();
    assert_eq!(found[0].advertised, Some(("a".into(), 2)));
}

#[test]
fn an_unnamed_client_auth_mode_applies_to_ssl_listeners_only() {
    let base =
        "listen = 'SSL://:1,SASL_SSL://:2,:3'\ntls_cert = 'c'\ntls_ca = 'c'\nhttp_tls = true";
    let modes = |modes: &str| {
        let text = format!("{base}\ntls_client_auth = '{modes}'");
        let resolved = security(&text).listeners().unwrap();
        let mut all: Vec<_> = resolved.iter().map(|l| l.client_auth).collect();
        all.push(security(&text).http_client_auth().unwrap());
        all.into_iter().map(ClientAuth::name).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(modes(""), "none none none none");
    assert_eq!(modes("required"), "required none none requested");
    assert_eq!(modes("ssl:none,REQUIRED,sasl_ssl:requested"), "none requested none requested");
    assert_eq!(modes("http:required"), "none none none required");
    assert_eq!(modes("required,HTTP:none"), "required none none none");
}

#[test]
fn wrong_settings_are_rejected_with_the_cause() {
    let cases = [
        ("listen = '9092'", "is not [NAME://]HOST:PORT"),
        ("listen = 'SSL:/h:1'", "is not [NAME://]HOST:PORT"),
        ("listen = 'SSL:h:1'", "is not [NAME://]HOST:PORT"),
        ("listen = 'h:65536'", "is not [NAME://]HOST:PORT"),
        ("listen = 'a b://h:1'", "is not a listener name"),
        ("listen = 9092", "expected a string or an array of strings"),
        ("listen = ':1,:2'", "two listeners named PLAINTEXT"),
        ("listen = 'OUTSIDE://:1'", "--listener-protocol OUTSIDE:PROTOCOL"),
        ("listen = 'CONTROLLER://:1'", "--peer-listen"),
        ("listen = 'http://h:1'", "--http"),
        ("listen = 'SSL://:1'", "listener SSL needs --tls-cert"),
        ("listener_protocol = 'A:TLS'", "not one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL"),
        ("listener_protocol = 'SSL'", "takes NAME:PROTOCOL"),
        ("listener_protocol = 'A:SSL,a:PLAINTEXT'", "an earlier value"),
        ("advertise = 'SSL://h:1'", "no listener named SSL; --listen has PLAINTEXT"),
        ("advertise = ':1'", "the host is missing"),
        ("advertise = 'a:1,b:1'", "advertised twice"),
        ("tls_client_auth = 'required'", "needs --tls-ca"),
        ("tls_client_auth = 'PLAINTEXT:required'", "not TLS"),
        ("tls_client_auth = 'SLL:required'", "no listener named SLL"),
        ("tls_client_auth = 'HTTP:required'\ntls_ca = 'c'\ntls_cert = 'c'", "needs --http-tls"),
        ("http_tls = true", "--http-tls needs --tls-cert"),
        ("tls_key = 'k'", "--tls-key needs --tls-cert"),
        ("tls_ca = 'c'", "--tls-ca needs --tls-cert"),
        ("peer_auth = 'required'", "--peer-auth required needs --peer-cert"),
        ("peer_key = 'k'", "--peer-key needs --peer-cert"),
        ("peer_ca = 'c'\npeer_secret_file = 's'", "--peer-ca needs --peer-cert"),
        ("peer_names = 'a'", "--peer-names needs --peer-cert"),
        ("http_auth = 'yes'", "not one of auto, required, optional"),
        ("sasl_mechanisms = 'GSSAPI'", "`GSSAPI` is not one of"),
        ("sasl_mechanisms = 'oauthbearer'", "needs --oauth-jwks"),
        ("sasl_reauth_ms = 99999999999", "at most 365 days"),
        ("oauth_jwks = 'k'\noauth_audience = 'a'", "needs --oauth-issuer"),
        ("oauth_jwks = 'k'\noauth_issuer = 'i'", "needs --oauth-audience"),
        ("oauth_issuer = 'i'", "needs --oauth-jwks"),
        ("oauth_principal_claim = 'email'", "needs --oauth-jwks"),
        ("oauth_ca = 'c'", "needs --oauth-jwks with an https URL"),
        ("oidc_issuer = 'i'", "needs --oidc-client-id"),
        ("oidc_issuer = 'i'\noidc_client_id = 'c'", "needs --authorize"),
        ("oauth_groups_claim = 'groups'", "needs --oauth-jwks or --oidc-issuer"),
        ("oidc_groups_claim = ''", "must name a claim"),
        ("oidc_scopes = 'groups'", "needs --oidc-issuer"),
        ("\nauthorize = 'yes'", "line 2"),
        ("authorize = true\nnode = 'a'", "line 2"),
    ];
    for (text, cause) in cases {
        let error = listeners(text).unwrap_err();
        assert!(error.contains(cause), "{text}: {error}");
    }
}

#[test]
fn super_users_are_split_at_semicolons_only() {
    let users = security("super_users = 'User:CN=a,O=b; User:c;'").super_users;
    assert_eq!(users, ["User:CN=a,O=b", "User:c"]);
}

#[test]
fn oauthbearer_is_enabled_by_a_key_set() {
    assert_eq!(security("").mechanisms(), MECHANISMS[..3]);
    assert_eq!(security("oauth_jwks = 'k'").mechanisms(), MECHANISMS);
    assert_eq!(security("sasl_mechanisms = 'scram-sha-512'").mechanisms(), ["SCRAM-SHA-512"]);
}

#[test]
fn secrets_are_neither_read_from_the_file_nor_printed() {
    let error = Config::from_toml("bootstrap_user = 'admin:hunter2'").unwrap_err();
    let nearest = "bootstrap_user_file";
    assert_eq!(error, Error::UnknownKey { key: "bootstrap_user".into(), nearest });
    let secret = Some(Secret::from("admin:hunter2"));
    let config = Config { bootstrap_user: secret, ..Config::default() };
    assert!(!format!("{config:?}").contains("hunter2"));
}

#[test]
fn a_file_may_have_a_byte_order_mark_and_crlf() {
    let config = Config::from_toml("\u{feff}authorize = true\r\nnode = 2\r\n").unwrap();
    assert_eq!((config.authorize, config.node), (true, Some(2)));
}

#[test]
fn the_packaged_file_has_every_key_and_its_examples_are_valid_together() {
    let packaged = include_str!("../../../../../packaging/jangbu.toml");
    let lines = || packaged.lines().map(|line| line.trim_start_matches('#'));
    let has = |key: &&str| lines().any(|line| line.starts_with(&format!("{key} = ")));
    assert_eq!(Config::keys().into_iter().find(|key| !has(key)), None);
    assert_eq!(listeners(packaged).unwrap()[0].protocol, Protocol::Plaintext);
    let options = packaged
        .lines()
        .map(|line| line.strip_prefix('#').filter(|rest| rest.contains(" = ")).unwrap_or(line));
    let is_replaced = |line: &str| line.starts_with("join = ") || line.starts_with("listen = ");
    let mut all: Vec<&str> = options.filter(|line| !is_replaced(line)).collect();
    all.push("listen = '127.0.0.1:9092,SSL://:9094,SASL_PLAINTEXT://:9095'");
    assert_eq!(listeners(&all.join("\n")).unwrap().len(), 3);
}

proptest! {
    #[test]
    fn any_listener_text_is_rejected_or_has_a_name(
        listen in "(SSL://|a://|://)?[\\[\\]:%.a1é/ ]{0,12}(:9)?",
        other in "\\PC{0,12}",
    ) {
        let config = Config { listen: vec![listen], ..Config::default() };
        for listener in config.listeners().unwrap_or_default() {
            assert!(!listener.name.is_empty());
        }
        let lists = [
            Config { advertise: vec![other.clone()], ..config.clone() },
            Config { listener_protocol: vec![other.clone()], ..config.clone() },
            Config { tls_client_auth: vec![other], ..config },
        ];
        for config in lists {
            let found = config.listeners();
            assert!(found.map_or_else(|why| why.starts_with("--"), |all| all.len() == 1));
        }
    }
}

#[test]
fn a_file_without_any_listener_is_refused() {
    for text in ["listen = ''", "listen = []"] {
        assert!(Config::from_toml(text).unwrap_err().to_string().contains("at least one listener"));
    }
}
