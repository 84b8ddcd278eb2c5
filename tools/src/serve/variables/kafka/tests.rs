//! The environments that Compose files give to Kafka's images.

mod refusals;

use jangbu_server::config::all_interfaces;

use super::*;
use crate::serve::variables::{IMAGE_DATA, serve_command, variables_of};

const TWO_LISTENERS: &str = "KAFKA_PROCESS_ROLES=broker,controller KAFKA_NODE_ID=2 \
    KAFKA_LISTENERS=IN://0.0.0.0:19092,QUORUM://:9093,OUT_SIDE://:9092 \
    KAFKA_CONTROLLER_LISTENER_NAMES=QUORUM KAFKA_INTER_BROKER_LISTENER_NAME=IN \
    KAFKA_ADVERTISED_LISTENERS=IN://:19092,OUT_SIDE://localhost:39092 \
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=QUORUM:PLAINTEXT,IN:PLAINTEXT,OUT_SIDE:PLAINTEXT";
const THREE_VOTERS: &str = "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093,3@c:9093";

/// A node in the image, with these keys set by flags.
fn in_image(flags: &str) -> Own {
    let table: Table = flags.parse().unwrap();
    let keys = Config::keys().into_iter().filter(|key| table.contains_key(*key));
    let mut settings = Config::from_toml(flags).unwrap();
    let has_image_listen = settings.listen.is_empty();
    if has_image_listen {
        settings.listen = vec![":9092".to_owned()];
    }
    let fixed = keys.map(|key| (key, format!("--{key}"))).collect();
    let has_image_data = !table.contains_key("data");
    if has_image_data {
        settings.data = IMAGE_DATA.into();
    }
    let (host, mounts) = ("box".to_owned(), Mounts::default());
    Own { settings, fixed, has_image_listen, has_image_data, host, is_image: true, mounts }
}

/// Also asserts that every variable is accounted for.
fn translated_with(flags: &str, text: &str) -> (Config, Translated) {
    let variables = variables_of(text);
    let translated = translate(&variables, &in_image(flags)).unwrap();
    let warnings = translated.warnings.join(" ");
    for name in variables.keys() {
        let is_named = warnings.split([' ', ',']).any(|word| word == name);
        assert!(is_named || translated.applied.contains(name), "{name}: {translated:?}");
    }
    assert!(!warnings.contains("hunter2"), "{warnings}");
    (keys::settings(&translated.settings).unwrap(), translated)
}

fn settings(text: &str) -> Config {
    translated_with("", text).0
}

fn refused(text: &str) -> String {
    translate(&variables_of(text), &in_image("")).unwrap_err().to_string()
}

#[test]
fn without_the_opt_in_only_the_variables_of_a_broker_are_named() {
    let others = "KAFKA_PORT=tcp://10.0.0.1:9092 KAFKA_SERVICE_HOST=a KAFKA_BOOTSTRAP_SERVERS=a:1 \
        KAFKA_0_PORT_9092_TCP_ADDR=a CLUSTER_ID=a PATH=/bin";
    assert_eq!(ignored(&variables_of(others)), None);
    let text = format!("{others} KAFKA_CFG_NODE_ID=1 KAFKA_SSL_KEY_PASSWORD=hunter2");
    let warning = ignored(&variables_of(&text)).unwrap();
    assert!(warning.contains(": KAFKA_CFG_NODE_ID, KAFKA_SSL_KEY_PASSWORD; "), "{warning}");
}

#[test]
fn a_kraft_node_gets_its_listeners_and_its_cluster() {
    let node = settings(&format!(
        "{TWO_LISTENERS} {THREE_VOTERS} CLUSTER_ID=a KAFKA_HEAP_OPTS=-Xmx1g KAFKA_LOG_DIRS=/tmp/no-such"
    ));
    assert_eq!(node.listen, ["IN://:19092", "OUT_SIDE://:9092"]);
    assert_eq!(node.advertise, ["IN://box:19092", "OUT_SIDE://localhost:39092"]);
    assert_eq!((node.node, node.peer_listen), (Some(2), Some(all_interfaces(9093))));
    assert_eq!(node.cluster.as_deref(), Some("1@a:9093,2@b:9093,3@c:9093"));
    assert_eq!(node.data, Config::default().data);
    assert_eq!(node.listeners().unwrap().len(), 2);
}

#[test]
fn a_node_votes_joins_or_runs_alone_as_its_quorum_says() {
    let node = |more: &str| settings(&format!("{TWO_LISTENERS} {more}"));
    let only = node("KAFKA_CONTROLLER_QUORUM_VOTERS=2@b:9093");
    assert_eq!((only.cluster, only.peer_advertise.as_deref()), (None, Some("b:9093")));
    let dynamic = node("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=127.0.0.1:9093");
    assert_eq!((dynamic.join, dynamic.node), (None, Some(2)));
    let initial = node("KAFKA_INITIAL_CONTROLLERS=1@a:1:x,2@b:1:y");
    assert_eq!(initial.cluster.as_deref(), Some("1@a:1,2@b:1"));
    let broker = "KAFKA_PROCESS_ROLES=broker KAFKA_NODE_ID=4 KAFKA_LISTENERS=IN://:9093";
    let joiner = node(&format!("{THREE_VOTERS} {broker} KAFKA_ADVERTISED_LISTENERS=IN://d:9093"));
    assert_eq!((joiner.node, joiner.join.as_deref()), (None, Some("a:9093")));
    assert_eq!(joiner.peer_advertise.as_deref(), Some("d:9094"));
}

#[test]
fn missing_listeners_default_as_in_each_image() {
    let listeners = |text| {
        let security = settings(text);
        (security.listen.join(","), security.advertise.join(","))
    };
    for (text, listen, advertise) in [
        ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:1", "PLAINTEXT://:1", "PLAINTEXT://a:1"),
        ("KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://a:1", "", "PLAINTEXT://a:1"),
        ("KAFKA_ADVERTISED_HOST_NAME=a KAFKA_ADVERTISED_PORT=1", "", "PLAINTEXT://a:1"),
        ("KAFKA_CFG_ZOOKEEPER_CONNECT=z:2181 KAFKA_BROKER_ID=1", "", "PLAINTEXT://box:9092"),
        ("KAFKA_SECURITY_PROTOCOL=SSL KAFKA_SSL_TRUSTSTORE_LOCATION=a", "", ""),
    ] {
        assert_eq!(listeners(text), (listen.to_owned(), advertise.to_owned()), "{text}");
    }
}

#[test]
fn configs_become_node_settings_or_static_broker_configs() {
    let (node, translated) = translated_with(
        "default_replication_factor = 5",
        "KAFKA_CFG_NUM_PARTITIONS=6 KAFKA_NUM_PARTITIONS=7 KAFKA_AUTO_CREATE_TOPICS_ENABLE=FALSE \
         KAFKA_LOG_RETENTION_HOURS=1 KAFKA_LOG_RETENTION_MINUTES=-5 KAFKA_LOG_ROLL_HOURS=2 \
         KAFKA_MAX_MESSAGE_BYTES=9 KAFKA_SOCKET_REQUEST_MAX_BYTES=2147483647 KAFKA_BROKER_RACK=1 \
         KAFKA_DEFAULT_REPLICATION_FACTOR=1 KAFKA_NUM_IO_THREADS=8 KAFKA_TYPO=hunter2 KAFKA_EMPTY=",
    );
    assert_eq!((node.num_partitions, node.auto_create_topics, &*node.rack), (6, false, "1"));
    assert!(!translated.settings.contains_key("default_replication_factor"));
    let expected = "log.retention.ms=-1 log.roll.ms=7200000 message.max.bytes=9";
    assert_eq!(translated.broker_configs, variables_of(expected));
}

#[test]
fn security_configs_take_effect_under_each_images_names() {
    let security = settings(&format!(
        "{TWO_LISTENERS} KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=IN:SSL,OUT_SIDE:SASL_SSL \
         KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer \
         KAFKA_SUPER_USERS=User:a;User:b KAFKA_SSL_KEYSTORE_FILENAME=k.p12 KAFKA_SSL_CLIENT_AUTH=requested \
         KAFKA_LISTENER_NAME_OUT__SIDE_SSL_CLIENT_AUTH=required KAFKA_SSL_KEY_PASSWORD=hunter2 \
         KAFKA_CFG_LISTENER_NAME_OUT_SIDE_SASL_ENABLED_MECHANISMS=GSSAPI,PLAIN \
         KAFKA_LISTENER_NAME_OUT__SIDE_SCRAM___SHA___256_SASL_JAAS_CONFIG=hunter2"
    ));
    assert!(security.authorize);
    assert_eq!(security.super_users, ["User:a", "User:b"]);
    assert_eq!(security.tls_cert, Some("/etc/kafka/secrets/k.p12".into()));
    assert_eq!(security.tls_client_auth, ["OUT_SIDE:required", "requested"]);
    assert_eq!(security.sasl_mechanisms, ["PLAIN"]);
    assert_eq!(settings("KAFKA_CFG_LISTENERS=SSL://:1").tls_client_auth, ["required"]);
    assert_eq!(settings("KAFKA_LISTENERS=SSL://:1").tls_client_auth, ["none"]);
    let both = "KAFKA_LISTENERS=SSL://:1,SASL_SSL://:2 KAFKA_SSL_CLIENT_AUTH=required";
    let (mut own, variables) = (in_image(""), variables_of(both));
    own.settings.http = all_interfaces(9600);
    let node = keys::settings(&translate(&variables, &own).unwrap().settings).unwrap();
    assert_eq!((node.tls_client_auth, node.http_tls), (vec!["SSL:required".to_owned()], true));
}

#[test]
fn a_protected_quorum_never_becomes_an_open_peer_port() {
    for map in ["QUORUM:SSL,IN:PLAINTEXT", "IN:SASL_PLAINTEXT"] {
        let node = format!("{TWO_LISTENERS} KAFKA_LISTENER_SECURITY_PROTOCOL_MAP={map}");
        let several = format!("{node} {THREE_VOTERS}");
        assert!(refused(&several).contains("JANGBU_PEER_SECRET"), "{map}");
        assert!(translated_with("peer_secret_file = 'a'", &several).0.peer_listen.is_some());
        let only = settings(&format!("{node} KAFKA_CONTROLLER_QUORUM_VOTERS=2@b:9093"));
        assert_eq!(only.peer_listen, None);
        assert!(translated_with("peer_auth = 'optional'", &several).0.peer_listen.is_some());
    }
    let logins = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=IN:PLAINTEXT,OUT_SIDE:SASL_PLAINTEXT \
        KAFKA_CONTROLLER_QUORUM_VOTERS=2@b:9093";
    assert_eq!(settings(&format!("{TWO_LISTENERS} {logins}")).peer_listen, None);
}

#[test]
fn a_finding_of_the_security_check_is_stated_in_variables() {
    let (node, translated) =
        translated_with("", "KAFKA_LISTENERS=SSL://:1 KAFKA_SSL_TRUSTSTORE_FILENAME=a");
    let error = check(&node, &translated.sources, &serve_command()).unwrap_err().to_string();
    assert!(error.contains("--tls-ca comes from KAFKA_SSL_TRUSTSTORE_FILENAME"), "{error}");
    assert!(error.contains("--tls-cert is JANGBU_TLS_CERT"), "{error}");
}

#[test]
fn what_cannot_be_honoured_stops_the_start_and_names_its_variable() {
    let kafkas = tempfile::tempdir().unwrap();
    std::fs::write(kafkas.path().join("meta.properties"), "").unwrap();
    for text in [
        "KAFKA_AUTHORIZER_CLASS_NAME=com.example.Authorizer",
        "KAFKA_SASL_ENABLED_MECHANISMS=GSSAPI",
        "KAFKA_SASL_ENABLED_MECHANISMS=PLAIN KAFKA_LISTENER_NAME_PLAINTEXT_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256",
        "ALLOW_PLAINTEXT_LISTENER=no KAFKA_CFG_NODE_ID=1",
        "KAFKA_PROCESS_ROLES=controller",
        "KAFKA_LISTENERS=CONTROLLER://:9093",
        "KAFKA_LISTENERS=9092",
        "KAFKA_CFG_ADVERTISED_LISTENERS=SASL_SSL://a:1",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:TLS",
        "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:1,2@b:1 KAFKA_NODE_ID=3",
        "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=a:1,b:1",
        "KAFKA_NUM_PARTITIONS=many",
        "KAFKA_LOG_RETENTION_HOURS=0",
        "KAFKA_LOG_CLEANUP_POLICY=shred",
        "KAFKA_LOG_RETENTION_CHECK_INTERVAL_MS=9223372036854775807",
        &format!("KAFKA_LOG_DIRS={}", kafkas.path().display()),
    ] {
        let error = refused(text);
        assert!(error.contains(text.split('=').next().unwrap()), "{text}: {error}");
    }
}
