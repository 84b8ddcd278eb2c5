//! Client metrics subscriptions (KIP-714): their configs, validation, and the clients they match.
//!
//! The checks and messages are those of Kafka's `ClientMetricsConfigs`. Patterns have RE2 syntax, so matching takes linear time.
//!
//! Not here: storing subscriptions (`server/controller/src/subscriptions.rs`), client instances (`server/broker/src/telemetry.rs`).

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use regex::bytes::{Regex, RegexBuilder};

use super::change::{Change, Rejected, Scope};
use super::describe::{Ask, Source, row};
use super::table::rows;
use super::value::{ConfigDef, Kind, Valid, elements};

/// The push interval of a client that no subscription gives a shorter one.
pub const INTERVAL_MS_DEFAULT: u32 = 300_000;
/// The metric prefix that stands for all metrics.
pub const ALL_METRICS: &str = "*";
/// What a subscription can match on, in the order of [`Selectors`].
const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];
/// Bytes that one pattern may compile to.
const COMPILED_BYTES_MAX: usize = 128 << 10;
/// Kafka's `ConfigSource.CLIENT_METRICS_CONFIG`.
const SOURCE_CLIENT_METRICS: i8 = 7;

static ROWS: &[ConfigDef] = rows! {
    "interval.ms" Int "300000" () rw "Interval at which clients push their metrics, in ms.";
    "match" List "" () rw "Selectors of the form name=regex, all of which a client must match; empty matches every client.";
    "metrics" List "" () rw "Prefixes of the metric names to push; * means all metrics.";
};

/// A client's instance ID, client ID, software name, software version, source address and source port.
pub type Selectors<'a> = [&'a str; SELECTORS.len()];

/// Why a subscription was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSubscription {
    /// Kafka reports these as INVALID_REQUEST.
    #[error("{0}")]
    Request(String),
    /// Kafka reports these as INVALID_CONFIG.
    #[error("{0}")]
    Config(String),
}

/// One validated subscription.
#[derive(Debug)]
pub struct Subscription {
    configs: BTreeMap<String, String>,
    interval_ms: u32,
    /// By position in [`SELECTORS`]; `None` matches no client.
    patterns: Option<BTreeMap<usize, Regex>>,
}

impl Subscription {
    /// Validates `configs` and compiles their patterns.
    ///
    /// # Errors
    /// [`InvalidSubscription`] for the first config that is unknown or has an invalid value.
    pub fn new(configs: BTreeMap<String, String>) -> Result<Self, InvalidSubscription> {
        for (name, value) in &configs {
            let unknown = || format!("Unknown client metrics configuration: {name}");
            let def = definition(name).ok_or_else(|| InvalidSubscription::Request(unknown()))?;
            def.check(value).map_err(|error| InvalidSubscription::Config(error.to_string()))?;
            if !value.trim().is_empty() && value.split(',').any(|word| word.trim().is_empty()) {
                let text = format!("Configuration '{name}' values must not be empty.");
                return Err(InvalidSubscription::Config(text));
            }
        }
        let interval_ms = configs.get("interval.ms").map_or(Ok(INTERVAL_MS_DEFAULT), |text| {
            let valid = text.trim().parse().ok().filter(|ms| (100..=3_600_000).contains(ms));
            valid.ok_or_else(|| {
                InvalidSubscription::Request(format!(
                    "Invalid value {text} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
                ))
            })
        })?;
        let mut patterns = BTreeMap::new();
        for text in configs.get("match").into_iter().flat_map(|list| elements(list)) {
            let illegal = || format!("Illegal client matching pattern: {text}");
            let parsed = pattern(text).ok_or_else(|| InvalidSubscription::Config(illegal()))?;
            // As in Kafka, the last pattern for a selector wins.
            patterns.insert(parsed.0, parsed.1);
        }
        Ok(Self { configs, interval_ms, patterns: Some(patterns) })
    }

    /// A stored subscription. One that this version cannot validate keeps its configs and matches no client.
    pub fn stored(configs: BTreeMap<String, String>) -> Self {
        let (interval_ms, patterns) = (INTERVAL_MS_DEFAULT, None);
        Self::new(configs.clone()).unwrap_or(Self { configs, interval_ms, patterns })
    }

    /// The configs as they were set.
    pub fn configs(&self) -> &BTreeMap<String, String> {
        &self.configs
    }

    /// The push interval, in ms.
    pub fn interval_ms(&self) -> u32 {
        self.interval_ms
    }

    /// The prefixes of the requested metric names.
    pub fn metrics(&self) -> impl Iterator<Item = &str> {
        self.configs.get("metrics").into_iter().flat_map(|list| elements(list))
    }

    /// Whether every pattern matches the whole value of its selector.
    pub fn matches(&self, client: &Selectors<'_>) -> bool {
        let Some(patterns) = &self.patterns else { return false };
        patterns.iter().all(|(at, regex)| regex.is_match(client[*at].as_bytes()))
    }
}

/// The validated configs of a subscription after `change`. A subscription without configs is deleted.
///
/// # Errors
/// [`InvalidSubscription`].
pub fn change_subscription(
    change: &Change<'_>,
    current: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, InvalidSubscription> {
    // Kafka merges the edits of a subscription as it does those of a group.
    let merged =
        change.merge(Scope::Group, current, definition).map_err(|rejected| match rejected {
            Rejected::NoList(text) => InvalidSubscription::Config(text),
            other => InvalidSubscription::Request(other.to_string()),
        })?;
    let mut configs = Subscription::new(merged)?.configs;
    for value in configs.values_mut() {
        let mut seen = BTreeSet::new();
        *value = elements(value).filter(|word| seen.insert(*word)).collect::<Vec<_>>().join(",");
    }
    Ok(configs)
}

/// The DescribeConfigs rows of a subscription with these configs.
pub fn describe_subscription(
    configs: &BTreeMap<String, String>,
    ask: &Ask<'_>,
) -> Vec<DescribeConfigsResourceResult> {
    let describe = |def: &'static ConfigDef| {
        let own = configs.get(def.name).map(String::as_str);
        let places = own.map(|value| (def.name, value, Source::Default)).into_iter();
        let mut result: DescribeConfigsResourceResult =
            row(def, (own.or(def.default), Source::Default), false, places, ask).into();
        // The public `Source` has no variant for this resource type.
        if own.is_some() {
            result.config_source = SOURCE_CLIENT_METRICS;
            result.synonyms.iter_mut().for_each(|synonym| synonym.source = SOURCE_CLIENT_METRICS);
        }
        result
    };
    ROWS.iter().filter(|def| ask.wants(def.name)).map(describe).collect()
}

fn definition(name: &str) -> Option<&'static ConfigDef> {
    ROWS.iter().find(|def| def.name == name)
}

/// Parses `selector=regex`.
fn pattern(text: &str) -> Option<(usize, Regex)> {
    let (name, expression) = text.split_once('=')?;
    let at = SELECTORS.iter().position(|selector| *selector == name.trim())?;
    let expression = Some(expression.trim()).filter(|e| !e.is_empty() && !e.contains('='))?;
    // Compiled alone first: the anchors could complete an unbalanced expression.
    compile(expression)?;
    Some((at, compile(&format!("\\A(?:{expression})\\z"))?))
}

/// Classes such as `\w` are ASCII, as in Java, unless the expression needs Unicode.
fn compile(expression: &str) -> Option<Regex> {
    [false, true].into_iter().find_map(|unicode| {
        let mut builder = RegexBuilder::new(expression);
        builder.size_limit(COMPILED_BYTES_MAX).dfa_size_limit(COMPILED_BYTES_MAX);
        builder.unicode(unicode).build().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: Selectors<'_> = ["id", "orders-7", "apache-kafka-java", "4.3.0", "::1", "5000"];

    fn configs(name: &str, value: &str) -> BTreeMap<String, String> {
        BTreeMap::from([(name.to_owned(), value.to_owned())])
    }

    #[test]
    fn every_pattern_must_match_a_whole_value() {
        for (patterns, expected) in [
            ("", true),
            ("client_id=orders-\\d+", true),
            ("client_id=orders", false),
            ("client_id=x|orders", false),
            ("client_id = orders.*, client_software_version = 4\\..*", true),
            ("client_id=orders.*,client_source_port=1", false),
            ("client_id=other,client_id=orders-7", true),
        ] {
            let subscription = Subscription::new(configs("match", patterns)).unwrap();
            assert_eq!(subscription.matches(&CLIENT), expected, "{patterns}");
        }
    }

    #[test]
    fn malformed_and_oversized_patterns_are_refused() {
        for text in
            ["client_id", "client_id=", "rack=a", "client_id=a)(b", "client_id=(a{999}){999}"]
        {
            let expected = format!("Illegal client matching pattern: {text}");
            let error = Subscription::new(configs("match", text)).unwrap_err();
            assert_eq!(error, InvalidSubscription::Config(expected));
        }
    }

    #[test]
    fn a_stored_subscription_that_does_not_validate_matches_no_client() {
        let stored = Subscription::stored(configs("future.config", "1"));
        assert!(!stored.matches(&CLIENT));
        assert_eq!(stored.configs(), &configs("future.config", "1"));
    }
}
