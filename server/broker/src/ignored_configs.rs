//! Logs the configs that are stored without effect: when they are set, and at every start.

use std::collections::BTreeMap;

use jangbu_base::config::kafka::{Scope, ignored_warning};
use jangbu_controller::Data;

/// Warns of the values that a change of one topic or broker has introduced.
pub fn warn_of_change(
    scope: Scope,
    resource: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) {
    let changed = after.iter().filter(|(name, value)| before.get(*name) != Some(*value));
    for warning in changed.filter_map(|(name, value)| ignored_warning(scope, name, value)) {
        match scope {
            Scope::Topic => jangbu_log::warn!(topic = resource, "{warning}"),
            Scope::Broker | Scope::Group => jangbu_log::warn!("{warning}"),
        }
    }
}

/// Warns once per config, however many topics have it.
pub fn warn_of_stored(image: &Data) {
    let configs = image.own_configs();
    for set in [&configs.every, &configs.own] {
        warn_of_change(Scope::Broker, "", &BTreeMap::new(), set);
    }
    let mut found = BTreeMap::new();
    for topic in image.topics() {
        for (name, value) in &topic.configs {
            if let Some(warning) = ignored_warning(Scope::Topic, name, value) {
                found.entry(warning).or_insert((topic.name.as_str(), 0_usize)).1 += 1;
            }
        }
    }
    for (warning, (first_topic, topics)) in found {
        jangbu_log::warn!(topics, first_topic, "{warning}");
    }
}
