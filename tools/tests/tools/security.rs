//! The commands and the client crate against a secured node: every way to log in, every way to fail, and where
//! credentials do not go.

mod compare;
mod encodings;
mod registry;
mod site;

use std::fs;
use std::os::unix::fs::PermissionsExt;

use jangbu_client::{
    Client, Config, NewTopic, ProducerConfig, Record, Sasl, Security, SecurityFailure, TlsConfig,
};

use self::site::{PASSWORD, Site};

const ADMIN: &str = "--user admin --password-file password";

#[test]
fn every_protocol_and_mechanism_logs_in() {
    let site = Site::start();
    let create = |topic: &str, listener, flags: &str, variables: &[(&str, &str)]| {
        let line = format!("topic create {topic} --brokers {} {flags}", site.address(listener));
        site.run_with(&line, variables).prints(&format!("created {topic}"));
    };
    for mechanism in ["PLAIN", "scram-sha-256", "SCRAM-SHA-512"] {
        let flags = format!("--tls-ca ca.pem {ADMIN} --sasl-mechanism {mechanism}");
        create(mechanism, "SASL_SSL", &flags, &[]);
    }
    create("cleartext", "SASL_PLAINTEXT", ADMIN, &[]);
    create("token", "SASL_SSL", "--tls-ca ca.pem --token-file token", &[]);
    create("mutual", "SSL", "--tls-ca ca.pem --tls-cert client.pem --tls-key client.key", &[]);
    let read = |name| fs::read_to_string(site.path(name)).unwrap();
    site.write("both.pem", &(read("client.key") + &read("client.pem")));
    create("one-file", "SSL", "--tls --tls-cert both.pem", &[("SSL_CERT_FILE", "ca.pem")]);
    let ca = ("JANGBU_CLIENT_TLS_CA", "ca.pem");
    create(
        "variables",
        "SASL_SSL",
        "",
        &[ca, ("JANGBU_USER", "admin"), ("JANGBU_PASSWORD", PASSWORD)],
    );
    create("token-variable", "SASL_SSL", "", &[ca, ("JANGBU_TOKEN", &read("token"))]);
}

#[test]
fn each_mismatch_is_explained() {
    let site = Site::start();
    site.write("wrong", "hunter2");
    let stranger = "--tls-ca ca.pem --tls-cert stranger.pem --tls-key stranger.key";
    for (listener, flags, code, cause) in [
        ("SASL_SSL", "", 1, "the listener requires TLS"),
        ("SASL_SSL", "--tls-ca other-ca.pem", 1, "not signed by a trusted CA"),
        ("SASL_SSL", "--tls-ca ca.pem", 1, "requires a SASL login with"),
        (
            "SASL_SSL",
            "--tls-ca ca.pem --user admin --password-file wrong",
            1,
            "as admin with SCRAM",
        ),
        ("SASL_SSL", "--tls-ca ca.pem --token-file wrong", 1, "with OAUTHBEARER"),
        ("SASL_SSL", "--tls-ca ca.pem --user admin", 2, "no password"),
        ("SASL_SSL", "--tls-ca missing.pem", 1, "cannot read missing.pem"),
        ("SSL", "--tls-ca ca.pem", 1, "requires a client certificate"),
        ("SSL", stranger, 1, "does not trust the CA"),
        ("SSL", "--tls-ca ca.pem --tls-cert client.pem --tls-key node.key", 1, "does not match"),
        ("PLAINTEXT", "--tls-ca ca.pem", 3, "may not use TLS"),
        ("PLAINTEXT", ADMIN, 1, "does not use SASL"),
        ("PLAINTEXT", "", 1, "no ACL allows"),
    ] {
        for command in ["topic create t", "cluster health --wait 1ms"] {
            site.run(&format!("{command} --brokers {} {flags}", site.address(listener)))
                .ends(code, cause);
        }
    }
}

#[test]
fn every_command_works_with_a_profile() {
    let site = Site::start();
    site.write_profile();
    site.write("rows.csv", "id,city\n1,Seoul\n");
    site.write("city.avsc", r#"{"type":"record","name":"R","fields":[{"name":"id","type":"long"},{"name":"city","type":"string"}]}"#);
    let bench = "bench produce --seconds 1 --warm-up 0 --rounds 1 --rate 100 --names first,second";
    for (line, expected) in [
        ("topic create t --config cleanup.policy=compact", "created t"),
        ("schema register t-value city.avsc", "t-value"),
        ("produce t rows.csv --key id --schema t-value --transactional", ""),
        ("consume t --from-beginning --count 1 --group g --decode", "Seoul"),
        ("get t 1 --decode", "Seoul"),
        ("group describe g", "t"),
        ("txn list", ""),
        ("config describe topic t", "compact"),
        ("cluster status", site.address("SASL_SSL")),
        ("cluster health", "healthy"),
        #[cfg(feature = "dashboard")]
        ("top --once --interval 1 --json", r#""note":"""#),
        (&format!("{bench} --against-cluster secure"), "second"),
    ] {
        site.run(line).prints(expected);
    }
}

#[test]
fn a_profile_keeps_its_credentials_from_other_addresses_and_users() {
    let site = Site::start();
    site.write_profile();
    let (brokers, http) = (site.address("SASL_SSL"), site.http());
    let registry = format!("https://{http}/registry");
    // The node would accept the profile's credentials, so a refusal shows that they were not sent.
    let no_login = "requires a SASL login";
    site.run(&format!("topic list --tls-ca ca.pem --brokers {brokers}")).ends(1, no_login);
    site.run_with("topic list --tls-ca ca.pem", &[("JANGBU_BROKERS", brokers)]).ends(1, no_login);
    site.run(&format!("bench produce --against {}", site.address("SASL_PLAINTEXT")))
        .ends(1, no_login);
    let trust = ("SSL_CERT_FILE", "ca.pem");
    for line in [
        "schema list --registry",
        "schema list --cluster secure --registry",
        "schema import --from",
    ] {
        site.run_with(&format!("{line} {registry}"), &[trust]).ends(1, "401");
    }
    site.run_with("schema list", &[trust, ("JANGBU_REGISTRY", &registry)]).ends(1, "401");
    if cfg!(feature = "dashboard") {
        let top = format!("top --once --interval 1 --tls-ca ca.pem --http {http}");
        site.run(&top).prints("authentication required");
    }
    site.run("topic list --user bob").ends(2, "no password");

    site.run(&format!("schema list --registry {registry} --tls-ca ca.pem {ADMIN}")).prints("");
    let others = [("JANGBU_USER", "bob"), ("JANGBU_PASSWORD", "wrong")];
    site.run_with("topic create t --cluster secure", &others).prints("created t");
}

#[test]
fn client_properties_are_used_and_imported() {
    let site = Site::start();
    site.write_profile();
    let inline = |name| fs::read_to_string(site.path(name)).unwrap().replace('\n', " \\\n  ");
    let common = "ssl.truststore.type=PEM\nssl.truststore.location=ca.pem\nbootstrap.servers=";
    let sasl = format!(
        "{common}{}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\n\
         sasl.jaas.config=ScramLoginModule required username=\"admin\" password=\"{PASSWORD}\";",
        site.address("SASL_SSL"),
    );
    let mutual = format!(
        "{common}{}\nsecurity.protocol=SSL\nssl.keystore.type=PEM\nssl.keystore.key={}\nssl.keystore.certificate.chain={}",
        site.address("SSL"),
        inline("client.key"),
        inline("client.pem"),
    );
    for (name, text, secret) in
        [("sasl", sasl, "sasl.password"), ("mutual", mutual, "mutual.key.pem")]
    {
        site.write("client.properties", &format!("\u{feff}{}", text.replace('\n', "\r\n")));
        site.run(&format!("topic create {name} --command-config client.properties"))
            .prints("created");
        let import = format!("cluster import {name} client.properties");
        site.run(&import).prints(secret);
        site.run(&import).ends(1, "already exists");
        fs::remove_file(site.path("client.properties")).unwrap();
        site.run(&format!("topic delete {name} --cluster {name}")).prints("deleted");
        let mode = site.path("config").join(secret).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
    let file = fs::read_to_string(site.path("config/clusters.toml")).unwrap();
    assert!(
        file.contains("# kept") && !file.contains("hunter2") && !file.contains("PRIVATE"),
        "{file}"
    );

    site.write(
        "client.properties",
        "bootstrap.servers=a:1\nsecurity.protocol=SSL\nssl.ca.pem=a\nssl.key.pem=b",
    );
    site.write("nowhere.properties", "acks=all");
    site.run("topic list --command-config nowhere.properties").ends(2, "no bootstrap.servers");
    site.write("config/taken.key.pem", "mine");
    site.run("cluster import taken client.properties").ends(1, "taken.key.pem");
    site.run("cluster import ../up client.properties").ends(2, "cluster name");
    assert!(!site.path("config/taken.ca.pem").exists());
    assert_eq!(fs::read_to_string(site.path("config/clusters.toml")).unwrap(), file);
}

#[tokio::test]
async fn a_producer_without_permission_fails_with_the_cause_and_a_renewed_certificate_is_used() {
    let site = Site::start();
    site.write_profile();
    let tls = TlsConfig::default().with_ca_file(site.path("ca.pem"));
    let admin =
        Security::default().with_tls(&tls).unwrap().with_sasl(Sasl::plain("admin", PASSWORD));
    let connect = |listener, security| {
        Client::connect_with(Config::for_brokers(site.address(listener)), security)
    };
    let topic = NewTopic { name: "t".into(), ..NewTopic::default() };
    connect("SASL_SSL", admin).await.unwrap().create_topic(&topic).await.unwrap();
    site.run("acl add --allow-principal ANONYMOUS --operation describe --topic t").prints("");

    let producer = connect("PLAINTEXT", Security::default())
        .await
        .unwrap()
        .producer(ProducerConfig::default());
    let error = producer.send("t", Record::new(Some("k"), "v")).await.unwrap().await.unwrap_err();
    assert_eq!(
        (error.security_failure(), error.is_retriable()),
        (Some(SecurityFailure::Authorization), false),
        "{error}"
    );

    let tls =
        tls.with_cert_file(site.path("stranger.pem")).with_key_file(site.path("stranger.key"));
    let mutual = Security::default().with_tls(&tls).unwrap();
    for (from, to) in [("client.pem", "stranger.pem"), ("client.key", "stranger.key")] {
        let error = connect("SSL", mutual.clone()).await.unwrap_err();
        assert_eq!(error.security_failure(), Some(SecurityFailure::Tls), "{error}");
        fs::copy(site.path(from), site.path(to)).unwrap();
    }
    assert_eq!(connect("SSL", mutual).await.unwrap().topic("t").await.unwrap().name, "t");
}
