//! A Compose file keeps its data, its replicas and its access rules, or the node refuses it.

use std::fs;
use std::path::{Path, PathBuf};

use super::{in_image, refused, translated_with};
use crate::serve::variables::kafka::{Own, record, resolve, translate};
use crate::serve::variables::{IMAGE_DATA, variables_of};

const SSL: &str = "KAFKA_LISTENERS=SSL://:1";

#[test]
fn a_protection_that_would_be_lost_stops_the_start_unless_its_variable_is_excepted() {
    for (flags, lost, others) in [
        ("", "KAFKA_ZOOKEEPER_CONNECT=z:1", ""),
        ("", "KAFKA_ZOOKEEPER_CONNECT=z:1", "KAFKA_BROKER_ID=2"),
        ("", "KAFKA_MIN_INSYNC_REPLICAS=2", "KAFKA_BROKER_ID=1"),
        ("", "KAFKA_CFG_DEFAULT_REPLICATION_FACTOR=3", ""),
        ("", "KAFKA_LOG_CLEANER_ENABLE=false", ""),
        ("", "KAFKA_CREATE_TOPICS=a:1:1,b:1:1:compact", ""),
        ("", "KAFKA_LOG_RETENTON_HOURS=-1", ""),
        ("", "KAFKA_LOG_RETENTION_MS=-1", "KAFKA_CFG_LOG_RETENTION_MS=1000"),
        ("", "KAFKA_CFG_LISTENERS_FILE=/run/secrets/a", ""),
        ("", "KAFKA_AUTHORISER_CLASS_NAME=a", ""),
        ("", "KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=false", ""),
        ("", "KAFKA_PRINCIPAL_BUILDER_CLASS=com.example.A", ""),
        ("", "KAFKA_CREATE_TOPIC_POLICY_CLASS_NAME=com.example.A", ""),
        ("", "KAFKA_LISTENER_NAME_SSL_PLAIN_SASL_SERVER_CALLBACK_HANDLER_CLASS=com.example.A", SSL),
        ("", "KAFKA_CONFLUENT_AUTHORIZER_ACCESS_RULE_PROVIDERS=CONFLUENT", ""),
        ("", "KAFKA_SSL_ENABLED_PROTOCOLS=TLSv1.3", SSL),
        ("", "KAFKA_SSL_CLIENT_AUTH=required", "KAFKA_LISTENERS=SASL_SSL://:1"),
        ("", "KAFKA_LISTENER_NAME_TLS_SSL_CLIENT_AUTH=required", SSL),
        ("", "KAFKA_LISTENER_NAME_SSL_SSL_CLIENT_AUHT=required", SSL),
        ("listen = ':2'", SSL, ""),
        ("tls_client_auth = 'none'", "KAFKA_SSL_CLIENT_AUTH=required", SSL),
        ("delete_topic_enable = true", "KAFKA_DELETE_TOPIC_ENABLE=false", ""),
    ] {
        let (name, text) = (lost.split('=').next().unwrap(), format!("{lost} {others}"));
        let error = translate(&variables_of(&text), &in_image(flags)).unwrap_err().to_string();
        let exception = format!("add {name} to JANGBU_KAFKA_IGNORE");
        assert!(error.starts_with(name) && error.contains(&exception), "{text}: {error}");
        translated_with(&format!("{flags}\nkafka_ignore = '{name}'"), &text);
    }
    let first =
        refused("KAFKA_ZOOKEEPER_CONNECT=z:1 KAFKA_BROKER_ID=1 KAFKA_MIN_INSYNC_REPLICAS=2");
    assert!(first.contains("KAFKA_ZOOKEEPER_CONNECT is not supported"), "{first}");
    let both = refused("KAFKA_LOG_CLEANER_ENABLE=false KAFKA_ZOOKEEPER_CONNECT=z:1");
    assert!(both.contains("add KAFKA_ZOOKEEPER_CONNECT,KAFKA_LOG_CLEANER_ENABLE to"), "{both}");
}

#[test]
fn a_protection_that_the_node_gives_anyway_stops_nothing() {
    translated_with(
        "cluster = '1@a:1,2@b:1'",
        "KAFKA_ZOOKEEPER_CONNECT=z:1 KAFKA_BROKER_ID=2 KAFKA_MIN_INSYNC_REPLICAS=2 \
         KAFKA_LOG_CLEANER_ENABLE=true KAFKA_CREATE_TOPICS=a:3:1 KAFKA_LISTENERS=SSL://:1 \
         KAFKA_SSL_ENABLED_PROTOCOLS=TLSv1.2 KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true",
    );
}

/// A node in the image, with a mount at `point`.
fn with_volume(flags: &str, point: &str) -> Own {
    let mut own = in_image(flags);
    own.mounts.points = ["/", "/tmp", IMAGE_DATA, point].map(PathBuf::from).into();
    own
}

#[test]
fn the_data_goes_to_the_volume_that_kafka_would_use() {
    for (point, text, data) in [
        ("/var/lib/kafka/data", "", Some("/var/lib/kafka/data")),
        ("/var/lib/kafka", "KAFKA_LOG_DIRS=/tmp/no-such", Some("/var/lib/kafka/data")),
        ("/bitnami", "", Some("/bitnami/kafka/data")),
        ("/tmp/no-such", "KAFKA_LOG_DIRS=/tmp/no-such/logs", Some("/tmp/no-such/logs")),
        ("/var/lib", "KAFKA_LOG_DIRS=/var/lib/kafka/data", None),
    ] {
        let translated = translate(&variables_of(text), &with_volume("", point)).unwrap();
        assert_eq!(translated.settings.get("data").and_then(|it| it.as_str()), data, "{point}");
    }
}

#[test]
fn a_log_directory_on_a_volume_at_tmp_stops_the_start() {
    let (mut own, given) = (in_image(""), variables_of("KAFKA_LOG_DIRS=/tmp/no-such"));
    own.mounts.has_tmp_volume = true;
    translate(&variables_of(""), &own).unwrap();
    let error = translate(&given, &own).unwrap_err().to_string();
    assert!(error.contains("/tmp/no-such is on a volume"), "{error}");
    own.settings.kafka_ignore.push("/tmp/no-such".to_owned());
    translate(&given, &own).unwrap();
}

#[test]
fn an_unused_volume_or_config_file_stops_the_start() {
    let starts = |own: &Own| resolve(&variables_of(""), own).map(drop).map_err(|it| it.to_string());
    for choice in [true, false] {
        let flags = format!("kafka_variables = {choice}\ndata = '{IMAGE_DATA}'");
        let mut own = with_volume(&flags, "/bitnami/kafka");
        assert!(starts(&own).unwrap_err().starts_with("/bitnami/kafka/data is on a volume"));
        own.settings.kafka_ignore.push("/bitnami/kafka/data".to_owned());
        assert_eq!(starts(&own), Ok(()));
    }
    let (mut own, file) =
        (in_image("kafka_variables = true"), "/mnt/shared/config/server.properties");
    own.mounts.properties.push(file);
    assert!(starts(&own).unwrap_err().starts_with(file));
    own.settings.kafka_ignore.push(file.to_owned());
    assert_eq!(starts(&own), Ok(()));
}

/// Starts a node in the image as `jangbu serve` does, and returns whether it translates.
fn start(dir: &Path, choice: Option<bool>, text: &str) -> Result<bool, String> {
    let mut own = in_image(&format!("data = '{}'", dir.display()));
    own.settings.kafka_variables = choice;
    let translates = resolve(&variables_of(text), &own).map_err(|it| it.to_string())?.is_some();
    own.settings.kafka_variables = Some(translates);
    record(&own.settings);
    fs::create_dir_all(dir.join("store")).unwrap();
    Ok(translates)
}

#[test]
fn the_image_translates_unless_the_directory_has_run_without() {
    let home = tempfile::tempdir().unwrap();
    let (dir, broker) = (home.path().join("data"), "KAFKA_LOG_RETENTION_HOURS=1");
    let others = "KAFKA_PORT=tcp://10.0.0.1:9092 KAFKA_SERVICE_HOST=a KAFKA_BOOTSTRAP_SERVERS=a:1 \
        KAFKA_OPTS=-Da KAFKA_HEAP_OPTS=-Xmx1g KAFKA_JMX_PORT=1 KAFKA_SECURITY_PROTOCOL=SSL \
        KAFKA_SASL_PROTOCOL=a KAFKA_SASL_JAAS_CONFIG=a KAFKA_SSL_TRUSTSTORE_LOCATION=a";
    for (choice, text, translates) in [
        (None, others, Some(true)),
        (None, broker, Some(true)),
        (Some(false), broker, Some(false)),
        (None, others, Some(false)),
        (None, broker, None),
        (None, "KAFKA_LOG_CLEANER_ENABLE=false", None),
        (Some(true), broker, Some(true)),
        (None, broker, Some(true)),
    ] {
        let started = start(&dir, choice, text);
        assert_eq!(started.clone().ok(), translates, "{choice:?} {text}: {started:?}");
        assert!(started.err().is_none_or(|it| it.contains("JANGBU_KAFKA_VARIABLES=false")));
    }
    let outside = Own { is_image: false, ..in_image("") };
    assert!(resolve(&variables_of(broker), &outside).unwrap().is_none());
}
