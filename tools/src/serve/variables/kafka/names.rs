//! What a variable's name means to the Apache, Confluent and Bitnami images of Kafka.

use jangbu_server::config::kafka::{broker_configs, fate};
use jangbu_server::config::links::matches;
use jangbu_server::config::spelling;

use crate::serve::variables::known::is_injected;
use crate::serve::variables::shown;

/// The prefix of configs in Bitnami's image.
pub(super) const BITNAMI: &str = "KAFKA_CFG_";

/// Bitnami's image refuses to start without TLS or SASL if this is false.
pub(super) const PLAINTEXT: &str = "ALLOW_PLAINTEXT_LISTENER";

pub(super) const USERS: &str = "creates no user; set JANGBU_BOOTSTRAP_USER, and add users with `jangbu user create` or --apply";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// It sets the broker config of this name.
    Config(String),
    /// Only the image's scripts read it. The text follows its name in a warning.
    Image(&'static str),
    /// It protects data or access in a way that jangbu lacks. The text follows its name in an error.
    Lacking(&'static str),
    /// Applications and tools use it, so it says nothing about a broker in the same environment.
    Client,
}

const CLIENT: &str = "KAFKA_BOOTSTRAP_SERVER KAFKA_BOOTSTRAP_SERVERS KAFKA_BROKER KAFKA_BROKERS \
    KAFKA_CLIENT_ID KAFKA_GROUP_ID KAFKA_HOME KAFKA_HOST KAFKA_TOPIC KAFKA_TOPICS KAFKA_URL KAFKA_VERSION";

/// The dots that can precede a config in the name of a listener's config.
const DOTS_MAX: usize = 8;

/// The configs that clients have too.
const SHARED: &str = "compression.* config.providers* connections.max.idle.ms fetch.max.bytes \
    metric* request.timeout.ms sasl.* security.providers socket.connection.* ssl.*";

/// Confluent Platform's access rules, replica placement, schema validation and encrypted configs.
const CONFLUENT_GUARDS: &str = "KAFKA_CONFLUENT_AUTHORIZER_* KAFKA_CONFLUENT_METADATA_SERVER_* \
    KAFKA_CONFLUENT_LOG_PLACEMENT_* KAFKA_CONFLUENT_*_SCHEMA_VALIDATION CONFLUENT_SECURITY_MASTER_KEY";

/// Patterns, in which `*` stands for any text. The first match counts.
#[rustfmt::skip]
const IMAGE: &[(&str, &str)] = &[
    ("KAFKA_HEAP_OPTS", "is not needed: there is no JVM; JANGBU_MEMORY sets the memory budget"),
    ("KAFKA_JMX_*", "is not supported: metrics are served on /metrics, for Prometheus"),
    ("KAFKA_LOG4J_* KAFKA_TOOLS_LOG4J_*", "is replaced by JANGBU_LOG_FILTER"),
    ("KAFKA_OPTS KAFKA_*_OPTS", "is not needed: there is no JVM"),
    ("CLUSTER_ID KAFKA_CLUSTER_ID KAFKA_KRAFT_CLUSTER_ID", "is not used: a cluster generates its own ID"),
    ("KAFKA_ENABLE_KRAFT KAFKA_ZOOKEEPER_USER KAFKA_ZOOKEEPER_PASSWORD KAFKA_ZOOKEEPER_PROTOCOL KAFKA_ZOOKEEPER_TLS_*", "is not needed: there is no ZooKeeper"),
    (PLAINTEXT, "is not needed: only the listeners decide whether plaintext is served"),
    ("KAFKA_CLIENT_USERS KAFKA_CLIENT_PASSWORDS* KAFKA_BROKER_USER KAFKA_BROKER_PASSWORD", USERS),
    ("KAFKA_INTER_BROKER_USER KAFKA_INTER_BROKER_PASSWORD* KAFKA_CONTROLLER_USER KAFKA_CONTROLLER_PASSWORD*", "is replaced by JANGBU_PEER_SECRET"),
    ("KAFKA_CERTIFICATE_PASSWORD* KAFKA_TLS_TYPE KAFKA_TLS_TRUSTSTORE_FILE", "is replaced by JANGBU_TLS_CERT, JANGBU_TLS_KEY_PASSWORD_FILE and JANGBU_TLS_CA"),
    ("KAFKA_CREATE_TOPICS", "is replaced by a cluster file in JANGBU_APPLY"),
    ("CONFLUENT_* KAFKA_CONFLUENT_*", "is not supported: it configures Confluent Platform"),
];

/// Bitnami's other names for configs.
const ALIASES: [(&str, &str); 4] = [
    ("KAFKA_LOGS_DIRS", "log.dirs"),
    ("KAFKA_MAX_MESSAGE_BYTES", "message.max.bytes"),
    ("KAFKA_SEGMENT_BYTES", "log.segment.bytes"),
    ("KAFKA_TLS_CLIENT_AUTH", "ssl.client.auth"),
];

/// `None` if the variable has nothing to do with Kafka, or only locates a Service or a linked container.
pub(super) fn meaning(name: &str, value: &str) -> Option<Meaning> {
    let is_among = |patterns: &str| patterns.split(' ').any(|pattern| matches(pattern, name));
    if is_injected(name, value) {
        return None;
    }
    if is_among(CLIENT) {
        return Some(Meaning::Client);
    }
    if name == "KAFKA_OPTS" && value.contains("java.security.auth.login.config") {
        return Some(Meaning::Image(USERS));
    }
    if is_among(CONFLUENT_GUARDS) {
        return Some(Meaning::Lacking(
            "needs Confluent Platform; remove it, and use ACLs, racks and jangbu's schema validation",
        ));
    }
    if name == "KAFKA_CREATE_TOPICS" && value.split([',', '\n']).any(has_replicas_or_policy) {
        return Some(Meaning::Lacking(
            "creates no topics, so their replicas and cleanup policies would be lost; list them in \
             a cluster file, and set JANGBU_APPLY instead",
        ));
    }
    if let Some((_, reason)) = IMAGE.iter().find(|(patterns, _)| is_among(patterns)) {
        return Some(Meaning::Image(reason));
    }
    if let Some((_, config)) = ALIASES.iter().find(|(alias, _)| *alias == name) {
        return Some(Meaning::Config((*config).to_owned()));
    }
    let listener = name.strip_prefix("KAFKA_TLS_").and_then(|it| it.strip_suffix("_CLIENT_AUTH"));
    Some(Meaning::Config(match listener {
        Some(listener) => format!("listener.name.{}.ssl.client.auth", listener.to_lowercase()),
        None => config_name(name.strip_prefix(BITNAMI).or_else(|| name.strip_prefix("KAFKA_"))?),
    }))
}

/// One underscore stands for `.`, two for `_` and three for `-`.
fn config_name(escaped: &str) -> String {
    escaped.to_ascii_lowercase().replace('_', ".").replace("...", "-").replace("..", "_")
}

/// Whether `NAME:PARTITIONS:REPLICAS:POLICY` asks for more than automatic creation is sure to give.
fn has_replicas_or_policy(topic: &str) -> bool {
    !matches!(topic.trim().splitn(3, ':').nth(2), None | Some("1" | "1:delete"))
}

/// Whether only a broker has this config.
pub(super) fn is_brokers(name: &str) -> bool {
    fate::of(name).is_some() && !SHARED.split(' ').any(|pattern| matches(pattern, name))
}

/// The config that the unknown `name` is probably a misspelling of.
pub(super) fn meant(name: &str) -> Option<String> {
    let after = |at: usize| {
        let known = broker_configs().iter().map(|def| def.name);
        let config =
            spelling::meant(&name[at..], known.chain(["super.users", "zookeeper.connect"]))?;
        Some(format!("{}{config}", &name[..at]))
    };
    match name.starts_with("listener.name.") {
        true => name.match_indices('.').take(DOTS_MAX).find_map(|(at, _)| after(at + 1)),
        false => after(0),
    }
}

/// The variable of `config`, with the prefix of `variable`.
pub(super) fn spelled_like(variable: &str, config: &str) -> String {
    let prefix = if variable.starts_with(BITNAMI) { BITNAMI } else { "KAFKA_" };
    let escaped = config.replace('_', "__").replace('-', "___").replace('.', "_");
    format!("{prefix}{}", shown(&escaped.to_ascii_uppercase()))
}
