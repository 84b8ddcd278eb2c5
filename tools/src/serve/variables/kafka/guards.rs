//! Which of Kafka's configs protect data or access, so that a node must not start without their effect.
//!
//! Not listed: configs whose neglect only keeps clients out, such as those of Kerberos, delegation tokens and JAAS.

use jangbu_server::Config;
use jangbu_server::config::links::matches;

use crate::serve::variables::boolean;

/// The configs that only brokers have, and whose loss leaks or deletes records. `*` stands for any text.
const PROTECTIVE: &str = "allow.everyone.if.no.acl.found authorizer.class.name \
    auto.create.topics.enable connections.max.reauth.ms controller.listener.names \
    controller.quorum.bootstrap.servers controller.quorum.voters delete.topic.enable \
    inter.broker.listener.name listener.security.protocol.map *listeners log.cleaner.enable \
    log.cleaner.*.ms log.cleanup.policy log.dir log.dirs log.message.timestamp.* log.retention.* \
    min.insync.replicas offsets.retention.minutes *.policy.class.name principal.builder.class \
    *.replication.factor sasl.enabled.mechanisms sasl.oauthbearer.expected.* \
    sasl.oauthbearer.sub.claim.name security.inter.broker.protocol ssl.client.auth \
    ssl.principal.mapping.rules super.users zookeeper.connect";

/// Whether a node protects as much as this value asks for.
type IsMet = fn(&str) -> bool;

/// The protective configs that jangbu lacks. The text follows the variable's name in an error.
#[rustfmt::skip]
const LACKING: &[(&str, IsMet, &str)] = &[
    ("principal.builder.class", |class| class.ends_with(".DefaultKafkaPrincipalBuilder"),
        "names a Java plugin, so ACLs would apply to other principals; remove it, and map certificates with KAFKA_SSL_PRINCIPAL_MAPPING_RULES"),
    ("create.topic.policy.class.name alter.config.policy.class.name", |_| false,
        "names a Java plugin, whose rules jangbu cannot enforce; remove it, and restrict Create and AlterConfigs with ACLs"),
    ("client.quota.callback.class", |_| false,
        "names a Java plugin, whose quotas jangbu cannot enforce; remove it, and use `jangbu quota set`"),
    ("sasl.server.callback.handler.class sasl.oauthbearer.jwt.validator.class", |class| class.starts_with("org.apache.kafka."),
        "names a Java plugin, whose checks of a login jangbu cannot run; remove it, and use `jangbu user create` or KAFKA_SASL_OAUTHBEARER_JWKS_ENDPOINT_URL"),
    ("security.providers ssl.engine.factory.class ssl.provider", |class| class.starts_with("org.apache.kafka."),
        "names a Java plugin, but jangbu has its own TLS; remove it, and set JANGBU_TLS_CERT and JANGBU_TLS_CA"),
    ("config.providers", |_| false,
        "is not supported, so no ${...} in a value is replaced; remove it, and give the values themselves"),
    ("ssl.cipher.suites", |_| false,
        "cannot restrict the cipher suites, which are fixed; remove it"),
    ("ssl.enabled.protocols", |versions| versions.contains("TLSv1.2"),
        "cannot turn off TLS 1.2; add TLSv1.2 to it"),
    ("sasl.oauthbearer.clock.skew.seconds", |seconds| seconds.parse::<u64>().is_ok_and(|it| it >= 30),
        "cannot shorten the 30 s for which an expired token is accepted; remove it"),
    ("log.cleaner.enable", |enabled| boolean(enabled) == Some(true),
        "cannot stop compaction; remove it, and give topics that must keep all records cleanup.policy=delete and retention.ms=-1"),
    ("log.message.timestamp.difference.max.ms", |ms| ms.parse() == Ok(i64::MAX),
        "is not supported; set KAFKA_LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS and KAFKA_LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS instead"),
];

/// Whether `name` is one of `patterns`, for all listeners or for one.
fn is_among(patterns: &str, name: &str) -> bool {
    let is = |it: &str| matches(it, name) || matches(&format!("listener.name.*.{it}"), name);
    patterns.split(' ').any(is)
}

pub(super) fn protects(name: &str) -> bool {
    is_among(PROTECTIVE, name)
}

/// Why a node cannot give the protection that this config asks for.
pub(super) fn lacking(name: &str, value: &str) -> Option<&'static str> {
    let (_, is_met, reason) = LACKING.iter().find(|(patterns, ..)| is_among(patterns, name))?;
    (!is_met(value)).then_some(*reason)
}

/// Whether the node's own value of `key` allows what Kafka's value, `text`, forbids.
pub(super) fn is_weaker(own: &Config, key: &str, text: &str) -> bool {
    let requires = |modes: &str| modes.to_lowercase().contains("required");
    match (key, boolean(text)) {
        ("authorize", Some(true)) => !own.authorize,
        ("allow_everyone_if_no_acl", Some(false)) => own.allow_everyone_if_no_acl,
        ("delete_topic_enable", Some(false)) => own.delete_topic_enable,
        ("tls_client_auth", _) => requires(text) && !requires(&own.tls_client_auth.join(",")),
        _ => false,
    }
}
