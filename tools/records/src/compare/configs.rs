//! Compares the effective configs of topics and groups, and derives from them how each topic's records are compared.

use std::collections::{BTreeMap, BTreeSet};
use std::time::UNIX_EPOCH;

use anyhow::Context;
use jangbu_base::config::kafka::{elements, is_same_list, is_throttle};
use jangbu_cli::compare::Check;
use jangbu_client::{ConfigEntry, ConfigResource, ConfigSource, Error, TopicPartition};

use super::records::Rules;
use super::report::Kind;
use super::selection::Selection;
use super::{Comparison, SIDES};

type Configs = [Vec<ConfigEntry>; 2];

/// Kafka 3.6 replaced this limit with one for each direction (KIP-937).
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] =
    ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"];
const NO_LIMIT: &str = "9223372036854775807";

impl Comparison<'_> {
    /// Returns the partitions whose records can be compared.
    pub(super) async fn topic_configs(
        &mut self,
        topics: &[(String, usize)],
    ) -> anyhow::Result<BTreeMap<TopicPartition, Rules>> {
        let resources: Vec<_> =
            topics.iter().map(|(name, _)| ConfigResource::Topic(name.clone())).collect();
        let mut partitions = BTreeMap::new();
        for ((name, count), configs) in topics.iter().zip(self.read_configs(&resources).await?) {
            if let Some(configs) = self.compare_configs(&format!("topic {name}"), configs) {
                let rules = self.rules(&configs[0]);
                partitions.extend(
                    (0..).take(*count).map(|at| (TopicPartition::new(name.as_str(), at), rules)),
                );
            }
        }
        Ok(partitions)
    }

    pub(super) async fn group_configs(&mut self) -> anyhow::Result<()> {
        if !self.args.checks(Check::Configs) || !self.args.checks(Check::GroupConfigs) {
            return Ok(());
        }
        let listed = self.both(async |client| match client.configured_groups().await {
            Err(Error::Unsupported { .. }) => Ok(None),
            listed => Ok(Some(listed?)),
        });
        let listed = listed.await.unwrap_or_else(|error| {
            self.report.unchecked(
                "group configs",
                format!("{error:#}; --skip group-configs leaves them out"),
            );
            [Some(Vec::new()), Some(Vec::new())]
        });
        for (_, side) in listed.iter().zip(SIDES).filter(|(names, _)| names.is_none()) {
            self.report.unchecked(
                "group configs",
                format!("the {side} cannot list them; --skip group-configs leaves them out"),
            );
        }
        let selection = self.group_selection();
        let names: BTreeSet<_> =
            listed.into_iter().flatten().flatten().filter(|it| selection.has(it)).collect();
        let resources: Vec<_> = names.iter().cloned().map(ConfigResource::Group).collect();
        for (name, configs) in names.iter().zip(self.read_configs(&resources).await?) {
            self.compare_configs(&format!("group {name}"), configs.map(overridden));
        }
        Ok(())
    }

    async fn read_configs(
        &self,
        of: &[ConfigResource],
    ) -> anyhow::Result<Vec<anyhow::Result<Configs>>> {
        let [source, target] = self.both(async |client| Ok(client.configs_of(of).await?)).await?;
        let pairs = source.into_iter().zip(target);
        Ok(pairs
            .map(|(a, b)| Ok([a.context("on the source")?, b.context("on the target")?]))
            .collect())
    }

    /// Returns the configs if they could be read.
    fn compare_configs(
        &mut self,
        resource: &str,
        read: anyhow::Result<Configs>,
    ) -> Option<Configs> {
        let [source, target] =
            read.inspect_err(|error| self.report.unchecked(resource, error)).ok()?;
        let selection = Selection { include: &[], exclude: &self.args.exclude_config };
        for entry @ ConfigEntry { name, .. } in source.iter().filter(|it| selection.has(&it.name)) {
            let values = [entry.value.as_deref(), value(&target, name)];
            let agrees = match values {
                // Throttles name the brokers of one cluster.
                _ if is_throttle(name) => true,
                _ if is_timestamp_limit(name) && have_same_limits(name, [&source, &target]) => true,
                [Some(a), Some(b)] => is_same_list(a, b),
                // Each broker version has configs that others lack.
                [a, b] => a == b || entry.source == ConfigSource::Default,
            };
            if !agrees && self.args.checks(Check::Configs) {
                let [a, b] = values.map(|value| value.unwrap_or("not set"));
                self.report.add(
                    Kind::Config,
                    resource,
                    format!("{name} is {a} on the source and {b} on the target"),
                );
            }
        }
        Some([source, target])
    }

    fn rules(&self, source: &[ConfigEntry]) -> Rules {
        let policy: BTreeSet<_> =
            elements(value(source, "cleanup.policy").unwrap_or_default()).collect();
        let limit = |name| {
            let limit = value(source, name)?.parse::<i64>().ok()?;
            (limit >= 0 && policy.contains("delete")).then_some(limit)
        };
        let now = i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(0);
        Rules {
            is_compacted: policy.contains("compact"),
            has_timestamps: self.args.checks(Check::Timestamps),
            expired_before_ms: limit("retention.ms").map_or(i64::MIN, |ms| now - ms),
            has_size_limit: limit("retention.bytes").is_some(),
        }
    }
}

/// Keeps the configs that either side sets on the group itself. The others are broker configs, as for any other group.
fn overridden([mut source, target]: Configs) -> Configs {
    let is_own = |entry: &ConfigEntry| entry.source == ConfigSource::Own;
    source.retain(|a| is_own(a) || target.iter().any(|b| b.name == a.name && is_own(b)));
    [source, target]
}

fn value<'a>(configs: &'a [ConfigEntry], name: &str) -> Option<&'a str> {
    configs.iter().find(|entry| entry.name == name)?.value.as_deref()
}

fn is_timestamp_limit(name: &str) -> bool {
    name == TIMESTAMP_DIFFERENCE || TIMESTAMP_LIMITS.contains(&name)
}

/// Whether both sides accept the same timestamps in the directions that the config `name` limits.
fn have_same_limits(name: &str, sides: [&[ConfigEntry]; 2]) -> bool {
    let mut directions =
        TIMESTAMP_LIMITS.iter().filter(|it| name == TIMESTAMP_DIFFERENCE || name == **it);
    directions.all(|direction| {
        let [a, b] = sides.map(|configs| {
            let own = value(configs, direction).filter(|it| *it != NO_LIMIT);
            own.or(value(configs, TIMESTAMP_DIFFERENCE)).unwrap_or(NO_LIMIT)
        });
        a == b
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(pairs: &[(&str, &str)]) -> Vec<ConfigEntry> {
        let entry = |(name, value): &(&str, &str)| ConfigEntry {
            name: format!("message.timestamp.{name}.max.ms"),
            value: Some((*value).to_owned()),
            source: ConfigSource::Own,
            is_read_only: false,
        };
        pairs.iter().map(entry).collect()
    }

    #[test]
    fn the_old_timestamp_limit_equals_one_for_each_direction() {
        let target = configs(&[("before", "5"), ("after", "5")]);
        for (source, expected) in [
            (&[("difference", "5")][..], true),
            (&[("difference", "5"), ("before", NO_LIMIT), ("after", NO_LIMIT)], true),
            (&[("difference", "5"), ("after", "6")], false),
            (&[("difference", "6")], false),
        ] {
            let agrees = have_same_limits(TIMESTAMP_DIFFERENCE, [&configs(source), &target]);
            assert_eq!(agrees, expected, "{source:?}");
        }
    }
}
