//! Every topic, broker and group config of Kafka 4.4 and of jangbu is honoured, refused by name, or ignored with a warning.
//!
//! Honoured means that some value changes the typed settings that the broker runs on. This is the lowest layer that
//! sees all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::groups::{self, Limits, Machine};
use crate::runtime::StateMachine;
use crate::transactions::{self, Driver};
use jangbu_base::config::kafka::share::ShareSettings;
use jangbu_base::config::kafka::streams::StreamsSettings;
use jangbu_base::config::kafka::{
    Ask, BrokerConfigs, Change, Edit, ExtraSettings, Row, Scope, TopicSettings, Valid,
    broker_config, describe_broker, describe_group, describe_topic, ignored_warning, says_draining,
    topic_config, topic_configs,
};

type Configs = BTreeMap<String, String>;

/// Released versions accept these topic configs and their broker defaults without effect. The list must not grow.
const IGNORED: [&str; 6] = [
    "file.delete.delay.ms",
    "index.interval.bytes",
    "preallocate",
    "segment.index.bytes",
    "segment.jitter.ms",
    "unclean.leader.election.enable",
];

/// Configs without a typed form, and the file under `server/` that tests their effect.
const TESTED_ELSEWHERE: [(&str, &str); 16] = [
    ("cordoned.log.dirs", "tests/node/cordon.rs"),
    ("jangbu.auto.balance.enable", "../tools/tests/tools/cluster/balance.rs"),
    ("follower.replication.throttled.rate", "tests/node/healing.rs"),
    ("follower.replication.throttled.replicas", "tests/node/healing.rs"),
    ("leader.replication.throttled.replicas", "tests/node/healing.rs"),
    ("jangbu.scrub.interval.ms", "tests/clients/cluster/rig.py"),
    ("jangbu.scrub.rate.bytes.per.second", "tests/clients/cluster/rig.py"),
    ("jangbu.storage.payload.files", "tests/node/at_rest.rs"),
    ("jangbu.table", "../tools/tests/tools/hosted_tables.rs"),
    ("jangbu.table.interval.ms", "../tools/tests/tools/hosted_tables.rs"),
    ("jangbu.table.resume", "../tools/tests/tools/hosted_tables.rs"),
    ("jangbu.table.retention.ms", "../tools/tests/tools/hosted_tables.rs"),
    ("max.connection.creation.rate", "tests/node/connection_limits.rs"),
    ("max.connections", "tests/node/connection_limits.rs"),
    ("max.connections.per.ip", "tests/node/connection_limits.rs"),
    ("max.connections.per.ip.overrides", "tests/node/connection_limits.rs"),
];

/// Topic configs that others depend on.
const CONTEXTS: [(&str, &str); 4] = [
    ("compression.type", "gzip"),
    ("compression.type", "lz4"),
    ("compression.type", "zstd"),
    ("jangbu.durability", "relaxed"),
];

/// Every config has an allowed value among these, or among the words of its definition.
const VALUES: [&str; 17] = [
    "true",
    "false",
    "-1",
    "0",
    "1",
    "7",
    "0.25",
    "2097152",
    "0:1",
    "192.0.2.1:5",
    "text",
    "3",
    "1500",
    "3000",
    "earliest",
    "read_committed",
    "sticky",
];

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new("..").join(path)).unwrap()
}

/// The typed settings after `configs` were set in `scope`.
fn observed(scope: Scope, configs: &Configs) -> String {
    let of = |wanted| if scope == wanted { configs.clone() } else { Configs::new() };
    let broker = &BrokerConfigs { every: of(Scope::Broker), ..BrokerConfigs::default() };
    let topics = CONTEXTS.map(|(name, value)| {
        let mut topic = of(Scope::Topic);
        topic.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        (TopicSettings::new(&topic, broker).unwrap(), ExtraSettings::new(&topic, broker).unwrap())
    });
    let groups = (
        Limits::of(broker),
        groups::catalogs::overrides(&of(Scope::Group)),
        groups::check_interval(broker),
        (Machine::TOPIC.shape)(broker),
    );
    // The brokers' bounds show in groups whose own values are extreme.
    let extreme = |value: &str| -> Configs {
        let rows = describe_group(&Configs::new(), broker, &Ask::default());
        rows.iter().map(|row| (row.name.to_owned(), value.to_owned())).collect()
    };
    let by_type = [of(Scope::Group), extreme("0"), extreme("2147483647")]
        .map(|group| (ShareSettings::new(&group, broker), StreamsSettings::new(&group, broker)));
    let transactions = (transactions::Settings::of(broker), (Driver::TOPIC.shape)(broker));
    let node = (
        broker.leader_rate(),
        broker.cleaner_backoff_ms(),
        broker.cleaner_rate(),
        broker.producer_expiration_ms(),
        broker.series_max(),
        says_draining(&broker.every),
    );
    format!("{topics:?} {groups:?} {by_type:?} {transactions:?} {node:?}")
}

/// The sample values that are accepted, each with what is then stored. Asserts that the others are refused by name.
fn accepted(scope: Scope, name: &str) -> Vec<(&'static str, Configs)> {
    let words = match topic_config(name).or_else(|| broker_config(name)).map(|def| def.valid) {
        Some(Valid::OneOf(words) | Valid::OneOfAnyCase(words) | Valid::ListOf(words)) => words,
        _ => &[],
    };
    let set = |&value: &&'static str| {
        let edit = Change::Edit(vec![Edit { name, operation: 0, value: Some(value) }]);
        let result = edit.apply(scope, &Configs::new());
        let replace = Change::Replace(vec![(name, Some(value))]);
        assert_eq!(result, replace.apply(scope, &Configs::new()));
        let result = result.inspect_err(|why| assert!(why.to_string().contains(name), "{why}"));
        Some((value, result.ok()?))
    };
    VALUES.iter().chain(words).filter_map(set).collect()
}

fn walk(scope: Scope, kafka_names: &str, described: &[Row], may_be_ignored: &[&str]) {
    let kafka = read(&format!("base/src/config/kafka/kafka-4.4-{kafka_names}.tsv"));
    let kafka = kafka.lines().skip(1).map(|line| line.split('\t').next().unwrap());
    let mut names: BTreeSet<&str> = kafka.chain(described.iter().map(|row| row.name)).collect();
    names.extend(["nonsense", "listener.name.a.max.connections", "message.format.version"]);
    let unchanged = observed(scope, &Configs::new());
    for name in names {
        let mut values = accepted(scope, name);
        let row = described.iter().find(|row| row.name == name && !row.read_only);
        assert_eq!(row.is_some(), !values.is_empty(), "{name} is accepted only if it is writable");
        let Some(row) = row else { continue };
        values.retain(|(value, _)| row.value.as_deref() != Some(*value));
        let has_effect = values.iter().any(|(_, set)| observed(scope, set) != unchanged);
        let is_ignored = may_be_ignored.contains(&name);
        let warns = values.iter().any(|(value, _)| ignored_warning(scope, name, value).is_some());
        assert_eq!(warns, is_ignored, "the warning for {name}");
        let is_documented = row.documentation.unwrap().starts_with("Has no effect");
        assert_eq!(is_documented, is_ignored, "the documentation of {name}");
        match TESTED_ELSEWHERE.iter().find(|(config, _)| *config == name) {
            Some((_, file)) => assert!(read(file).contains(name), "{file} does not set {name}"),
            // Every value but the default is refused.
            None if values.is_empty() => {}
            None => assert_eq!(has_effect, !is_ignored, "whether {name} has an effect"),
        }
    }
}

const ASK: Ask<'static> = Ask { keys: None, synonyms: false, documentation: true };

#[test]
fn no_topic_config_is_silently_dropped() {
    let described = describe_topic(&Configs::new(), &BrokerConfigs::default(), &ASK);
    walk(Scope::Topic, "topic-defaults", &described, &IGNORED);
}

#[test]
fn no_broker_config_is_silently_dropped() {
    let described = describe_broker(&BrokerConfigs::default(), &ASK);
    let ignored = IGNORED.map(|name| topic_config(name).unwrap().broker_synonym.unwrap());
    walk(Scope::Broker, "broker-defaults", &described, &ignored);
}

#[test]
fn no_group_config_is_silently_dropped() {
    // These are described only where they are set.
    let internal = [
        ("streams.assignor.offload.enable", "true"),
        ("streams.num.warmup.replicas", "2"),
        ("streams.acceptable.recovery.lag", "10000"),
        ("streams.task.offset.interval.ms", "60000"),
    ];
    let set = internal.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let described = describe_group(&Configs::from(set), &BrokerConfigs::default(), &ASK);
    walk(Scope::Group, "group-names", &described, &[internal[0].0, internal[1].0]);
}

/// A topic falls back to its own default if it cannot have the broker's.
#[test]
fn topics_can_inherit_every_accepted_broker_default() {
    for def in topic_configs().iter().filter(|def| !IGNORED.contains(&def.name)) {
        for (value, _) in def.broker_synonym.iter().flat_map(|name| accepted(Scope::Broker, name)) {
            assert_eq!(def.check(value), Ok(()));
        }
    }
}
