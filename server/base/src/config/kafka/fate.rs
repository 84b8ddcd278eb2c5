//! What becomes of each Kafka broker config in jangbu. `cluster export`, `apply` and the node file's errors all read this table.

use super::broker::is_dynamic;
use super::ignored::ignored_default;
use Fate::{Config, Harmless, Setting, Unsupported};

/// The lines of a node's file that one error explains.
const LINES_MAX: usize = 50;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It is a dynamic broker config with the same meaning.
    Honoured,
    /// This node setting replaces it.
    Setting(&'static str),
    /// This dynamic broker config replaces it.
    Config(&'static str),
    /// Applications notice no difference without it, for this reason.
    Harmless(&'static str),
    /// Another value than the default has no equivalent, for this reason.
    Unsupported(&'static str),
}

/// Names, in which `*` stands for any text. The first match counts. Dynamic configs are not listed.
#[rustfmt::skip]
const TABLE: &[(Fate, &str)] = &[
    (Setting("advertise"), "advertised.listeners"),
    (Setting("allow_everyone_if_no_acl"), "allow.everyone.if.no.acl.found"),
    (Setting("authorize"), "authorizer.class.name"),
    (Setting("auto_create_topics"), "auto.create.topics.enable"),
    (Setting("bootstrap_user_file"), "sasl.jaas.config"),
    (Setting("cluster"), "controller.quorum.voters"),
    (Setting("connection_idle_ms"), "connections.max.idle.ms"),
    (Setting("data"), "log.dir log.dirs metadata.log.dir"),
    (Setting("default_replication_factor"), "default.replication.factor"),
    (Setting("delete_topic_enable"), "delete.topic.enable"),
    (Setting("heal_after_ms"), "jangbu.heal.after.ms"),
    (Setting("http"), "jangbu.schema.registry.url"),
    (Setting("join"), "controller.quorum.auto.join.enable controller.quorum.bootstrap.servers"),
    (Setting("listen"), "listeners"),
    (Setting("listener_protocol"), "listener.security.protocol.map"),
    (Setting("node"), "broker.id node.id"),
    (Setting("num_partitions"), "num.partitions"),
    (Setting("oauth_allow_no_audience"), "sasl.oauthbearer.allow.unverified.audience"),
    (Setting("oauth_audience"), "sasl.oauthbearer.expected.audience"),
    (Setting("oauth_issuer"), "sasl.oauthbearer.expected.issuer sasl.oauthbearer.allow.unverified.issuer"),
    (Setting("oauth_jwks"), "sasl.oauthbearer.jwks.endpoint.url"),
    (Setting("oauth_principal_claim"), "sasl.oauthbearer.sub.claim.name"),
    (Setting("object_store"), "remote.log.storage.*"),
    (Setting("peer_cert"), "security.inter.broker.protocol sasl.mechanism.controller.protocol sasl.mechanism.inter.broker.protocol"),
    (Setting("peer_listen"), "controller.listener.names inter.broker.listener.name"),
    (Setting("produce_bytes_max"), "queued.max.request.bytes"),
    (Setting("rack"), "broker.rack replica.selector.class"),
    (Setting("replica_lag_max_ms"), "replica.lag.time.max.ms"),
    (Setting("request_bytes_max"), "socket.request.max.bytes"),
    (Setting("retention_check_ms"), "log.retention.check.interval.ms"),
    (Setting("sasl_mechanisms"), "sasl.enabled.mechanisms"),
    (Setting("sasl_reauth_ms"), "connections.max.reauth.ms"),
    (Setting("super_users"), "super.users"),
    (Setting("tls_ca"), "ssl.truststore.certificates ssl.truststore.location ssl.truststore.type"),
    (Setting("tls_ca_password_file"), "ssl.truststore.password"),
    (Setting("tls_cert"), "ssl.keystore.certificate.chain ssl.keystore.location ssl.keystore.type"),
    (Setting("tls_client_auth"), "ssl.client.auth"),
    (Setting("tls_key"), "ssl.keystore.key"),
    (Setting("tls_key_password_file"), "ssl.key.password ssl.keystore.password"),
    (Setting("tls_principal_rules"), "ssl.principal.mapping.rules"),
    (Config("log.retention.ms"), "log.retention.hours log.retention.minutes"),
    (Config("log.roll.jitter.ms"), "log.roll.jitter.hours"),
    (Config("log.roll.ms"), "log.roll.hours"),
    (Unsupported("leaders always return to their preferred replicas"), "auto.leader.rebalance.enable"),
    (Unsupported("compacted topics are always cleaned; to keep all records, set cleanup.policy=delete and retention.ms=-1"), "log.cleaner.enable"),
    (Unsupported("there are no delegation tokens"), "delegation.token.*"),
    (Unsupported("there is no Kerberos"), "sasl.kerberos.*"),
    (Unsupported("there is no two-phase commit"), "transaction.two.phase.commit.enable"),
    (Unsupported("the classic, consumer, share and streams protocols are always on, with Kafka's own assignors"), "group.consumer.assignors group.consumer.migration.policy group.coordinator.rebalance.protocols group.share.assignors group.streams.assignors"),
    (Unsupported("TLS 1.2 and 1.3 are offered, with a fixed set of cipher suites"), "ssl.cipher.suites ssl.enabled.protocols ssl.protocol"),
    (Unsupported("metrics are served on /metrics, for Prometheus"), "kafka.metrics.* metric.reporters"),
    (Unsupported("there are no Java plugins"), "alter.config.policy.class.name client.quota.callback.class config.providers* create.topic.policy.class.name group.streams.topology.description.plugin.class principal.builder.class sasl.*.class security.providers ssl.engine.factory.class ssl.provider"),
    (Unsupported("the limit is fixed"), "fetch.max.bytes sasl.oauthbearer.clock.skew.seconds sasl.server.max.receive.size telemetry.max.bytes"),
    (Harmless("every node is a broker and may be the controller, and a node has one data directory"), "alter.log.dirs.* early.start.listeners log.dir.failure.timeout.ms process.roles"),
    (Harmless("threads, queues and buffers are sized from the cores and from `memory`"), "*.threads *.thread.pool.size *.buffer.size *.cached.buffer.max.bytes *.purgatory.purge.interval.requests *.append.linger.ms log.cleaner.io.buffer.load.factor max.incremental.fetch.session.cache.slots max.request.partition.size.limit num.recovery.threads.per.data.dir queued.max.requests socket.listen.backlog.size socket.receive.buffer.bytes socket.send.buffer.bytes"),
    (Harmless("Raft replicates partitions and metadata, with its own timing"), "broker.heartbeat.interval.ms broker.session.timeout.ms controlled.shutdown.enable controller.quorum.* controller.socket.timeout.ms follower.fetch.last.tiered.offset.enable initial.broker.registration.timeout.ms leader.imbalance.check.interval.seconds metadata.log.* metadata.max.* num.replica.fetchers replica.fetch.* replica.high.watermark.checkpoint.interval.ms replica.socket.* request.timeout.ms socket.connection.setup.*"),
    (Harmless("the storage engine has its own checkpoints"), "log.flush.offset.checkpoint.interval.ms log.flush.scheduler.interval.ms log.flush.start.offset.checkpoint.interval.ms"),
    (Harmless("coordinators store their state and time their work in their own way"), "add.partitions.to.txn.* offsets.commit.timeout.ms offsets.topic.compression.codec offsets.topic.segment.bytes share.coordinator.* transaction.abort.timed.out.transaction.cleanup.interval.ms transaction.partition.verification.enable transaction.state.log.min.isr transaction.state.log.segment.bytes"),
    (Harmless("quotas and metrics have their own windows"), "*quota.window.* metrics.*"),
    (Harmless("tiered storage has its own client, cache and metadata"), "remote.fetch.max.wait.ms remote.list.offsets.request.timeout.ms remote.log.* rlmm.config.* rsm.config.*"),
    (Harmless("nodes do not log in to each other with SASL"), "sasl.login.* sasl.oauthbearer.assertion.* sasl.oauthbearer.client.* sasl.oauthbearer.scope* sasl.oauthbearer.token.endpoint.url"),
    (Harmless("it tunes how Java handles certificates, keys and logins"), "connection.failed.authentication.delay.ms sasl.oauthbearer.jwks.endpoint.* ssl.allow.* ssl.endpoint.identification.algorithm ssl.keymanager.algorithm ssl.secure.random.implementation ssl.trustmanager.algorithm"),
];

/// Older releases of Kafka have these.
const REMOVED: &str = "zookeeper.* inter.broker.protocol.version log.message.format.version log.message.downconversion.enable";

fn is_among(patterns: &str, name: &str) -> bool {
    patterns.split(' ').any(|pattern| crate::config::links::matches(pattern, name))
}

/// `None` for a name that Kafka does not know. A listener's config has the fate of the config without its prefix.
pub fn of(name: &str) -> Option<Fate> {
    if let Some(rest) = name.strip_prefix("listener.name.") {
        let mut suffixes = rest.match_indices('.').take(2).map(|(at, _)| &rest[at + 1..]);
        let for_listener = Unsupported("it cannot be set for one listener");
        return suffixes
            .find_map(plain)
            .map(|fate| if fate == Fate::Honoured { for_listener } else { fate });
    }
    plain(name)
}

fn plain(name: &str) -> Option<Fate> {
    if is_dynamic(name) {
        return Some(ignored_default(name).map_or(Fate::Honoured, Harmless));
    }
    let listed = TABLE.iter().find(|(_, patterns)| is_among(patterns, name)).map(|(fate, _)| *fate);
    listed.or_else(|| is_among(REMOVED, name).then_some(Harmless("Kafka 4 has removed it too")))
}

impl std::fmt::Display for Fate {
    /// What follows the config's name in a sentence.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Honoured => f.write_str("is a dynamic broker config"),
            Setting(key) => write!(f, "is replaced by the node setting `{key}`"),
            Config(name) => write!(f, "is replaced by the dynamic broker config `{name}`"),
            Harmless(reason) => write!(f, "is not needed: {reason}"),
            Unsupported(reason) => write!(f, "is not supported: {reason}"),
        }
    }
}

/// Explains the lines of a node's file that set Kafka's configs. It reads lines, because those of a `server.properties` are
/// seldom valid TOML, and quotes no value.
pub(in crate::config) fn explain_lines(
    text: &str,
    is_known: impl Fn(&str) -> bool,
) -> Option<String> {
    let explain = |(number, line): (usize, &str)| {
        let key = line.split_once('=')?.0.trim().trim_matches(['"', '\'']);
        let is_name =
            key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        let fate = of(&key.replace('_', ".")).filter(|_| is_name && !is_known(key))?;
        let advice = match fate {
            Fate::Honoured | Config(_) => {
                "; set it with `jangbu config set broker every`, or in a cluster file"
            }
            Harmless(_) | Unsupported(_) => "; remove the line",
            Setting(_) => "",
        };
        Some(format!("line {number}: `{key:.100}` {fate}{advice}"))
    };
    let lines: Vec<_> = (1..).zip(text.lines()).filter_map(explain).take(LINES_MAX).collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::kafka::broker_configs;
    use crate::config::{self, Error};

    #[test]
    fn every_config_of_kafka_has_a_fate() {
        let kafka =
            include_str!("kafka-4.4-broker-defaults.tsv").lines().filter(|it| !it.starts_with('#'));
        let names = kafka.filter_map(|line| line.split('\t').next());
        let names: Vec<_> = names.chain(broker_configs().iter().map(|it| it.name)).collect();
        let without: Vec<_> = names.iter().filter(|name| of(name).is_none()).collect();
        assert!(without.is_empty(), "{without:?}");
        let undescribed = ["super.users", "rlmm.config.*", "rsm.config.*"];
        for (fate, patterns) in TABLE {
            for pattern in patterns.split(' ').filter(|it| !undescribed.contains(it)) {
                assert!(
                    names.iter().any(|name| is_among(pattern, name) && of(name) == Some(*fate)),
                    "{pattern} is unused"
                );
            }
        }
    }

    #[test]
    fn every_replacement_exists() {
        for (fate, _) in TABLE {
            match fate {
                Setting(key) => {
                    let read = config::Config::from_toml(&format!("{key} = 1"));
                    assert!(!matches!(read, Err(Error::UnknownKey { .. })), "{key}");
                }
                Config(name) => assert!(is_dynamic(name), "{name}"),
                _ => {}
            }
        }
    }

    #[test]
    fn a_node_file_with_kafkas_names_gets_each_remedy_and_no_value() {
        for (line, remedy) in [
            ("num.partitions = 3", "`num_partitions`"),
            ("node.id=1", "`node`"),
            ("log.dirs=/var/secret", "`data`"),
            ("log_retention_hours = 24", "`log.retention.ms`"),
            ("\"message.max.bytes\" = 5", "config set broker every"),
            ("num.io.threads=8", "remove the line"),
            ("listener.name.in.ssl.key.password=secret", "`tls_key_password_file`"),
            ("listener.name.in.plain.sasl.jaas.config=secret", "`bootstrap_user_file`"),
        ] {
            let error =
                config::Config::from_toml(&format!("# log.dirs=a\nnum_partitions = 2\n{line}"))
                    .unwrap_err()
                    .to_string();
            assert!(
                error.starts_with("line 3") && error.contains(remedy) && !error.contains("secret"),
                "{error}"
            );
        }
    }
}
