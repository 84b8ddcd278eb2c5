//! The configs that are accepted without effect, and the warnings about them.
//!
//! Invariant: only configs that a released version accepted, or that change no assignment in Kafka either, are ignored. Any other
//! takes effect or is refused by name (`server/coordinator/src/configs/tests.rs`).

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::broker::broker_config;
use super::change::Scope;
use super::group::group_config;
use super::topic::{Accept, Standing, topic_configs, topic_policies};
use super::value::ConfigDef;

const OF_GROUPS: [(&str, &str); 2] = [
    ("streams.assignor.offload.enable", "the coordinator computes assignments itself"),
    ("streams.num.warmup.replicas", "the sticky assignor uses no warm-up tasks"),
];

fn ignored_of_groups() -> impl Iterator<Item = (&'static ConfigDef, &'static str)> {
    OF_GROUPS.into_iter().filter_map(|(name, reason)| Some((group_config(name)?, reason)))
}

/// The ignored topic configs, each with the reason.
fn ignored() -> impl Iterator<Item = (&'static ConfigDef, &'static str)> {
    let all = topic_configs().iter().zip(topic_policies());
    all.filter(|(_, policy)| policy.standing != Standing::Acts && policy.accept == Accept::Any)
        .map(|(def, policy)| (def, policy.reason))
}

/// Why the broker config with this name has no effect, if it is the default of an ignored topic config.
pub(super) fn ignored_default(name: &str) -> Option<&'static str> {
    ignored().find(|(def, _)| def.broker_synonym == Some(name)).map(|(_, reason)| reason)
}

/// Why jangbu accepts this value without effect. `None` if it takes effect, is refused, or only restates the default.
pub fn ignored_reason(scope: Scope, name: &str, value: &str) -> Option<&'static str> {
    let (def, reason) = match scope {
        Scope::Topic => ignored().find(|(def, _)| def.name == name),
        Scope::Broker => ignored().find(|(def, _)| def.broker_synonym == Some(name)),
        Scope::Group => ignored_of_groups().find(|(def, _)| def.name == name),
    }?;
    let is_default = def.default.is_some_and(|it| it.eq_ignore_ascii_case(value.trim()));
    (!is_default).then_some(reason)
}

/// The warning for a value that has an [`ignored_reason`].
pub fn ignored_warning(scope: Scope, name: &str, value: &str) -> Option<String> {
    let reason = ignored_reason(scope, name, value)?;
    Some(format!("{name} has no effect in jangbu: {reason}"))
}

/// The documentation that DescribeConfigs returns.
pub(super) fn documentation(def: &ConfigDef) -> &'static str {
    static WARNED: LazyLock<BTreeMap<&str, String>> = LazyLock::new(|| {
        let both = ignored().chain(ignored_of_groups()).flat_map(|(topic, reason)| {
            let defs = [Some(topic), topic.broker_synonym.and_then(broker_config)];
            defs.into_iter().flatten().map(move |def| {
                (def.name, format!("Has no effect in jangbu: {reason}. In Kafka: {}", def.doc))
            })
        });
        both.collect()
    });
    WARNED.get(def.name).map_or(def.doc, String::as_str)
}
