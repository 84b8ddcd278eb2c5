//! Gives mirrors the configs that are in effect on the source, and groups theirs. Placement and tiering stay local.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_base::config::kafka::{self as configs, Ask, Scope};
use jangbu_base::config::links::{selects_group, selects_topic};
use jangbu_base::protocol::link_status::finding;
use jangbu_base::protocol::proto::links::finding::{Kind, Severity};
use jangbu_base::protocol::proto::links::{Finding, State};
use jangbu_broker::configs::check_tiering;
use jangbu_broker::topics::mirror::FOLLOWED;
use jangbu_controller::Topic;
use tokio::time::Instant;

use crate::runner::Runner;
use crate::source::{Config, Result};

type Values = BTreeMap<String, String>;

const ALL: Ask<'_> = Ask { keys: None, synonyms: false, documentation: false };

const TIERED: &str = "remote.storage.enable";
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";

fn is_local(name: &str) -> bool {
    name.starts_with("remote.")
        || name.starts_with("local.")
        || name.ends_with(".throttled.replicas")
}

fn is_tiered(source: &[Config]) -> bool {
    source.iter().any(|it| it.name == TIERED && it.value == "true")
}

/// The configs that mean here what the source's mean there.
fn in_effect(source: &[Config]) -> Vec<Config> {
    let number = |name: &str| source.iter().find(|it| it.name == name)?.value.parse::<i64>().ok();
    let mut changed = BTreeMap::new();
    // Before Kafka 3.6 one config limits both directions, and until 4.0 it applies to each that has no limit of its own.
    let difference = number(TIMESTAMP_DIFFERENCE).unwrap_or(i64::MAX);
    for name in ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"] {
        if number(name).is_none_or(|own| own == i64::MAX && difference != own) {
            changed.insert(name, difference);
        }
    }
    let kept = source
        .iter()
        .filter(|it| it.name != TIMESTAMP_DIFFERENCE && !changed.contains_key(&*it.name));
    let config = |(name, value): (&&str, &i64)| Config {
        name: (*name).to_owned(),
        value: value.to_string(),
        is_own: false,
    };
    kept.cloned().chain(changed.iter().map(config)).collect()
}

/// The entries for those of `topics` that the source copies from a third cluster.
fn chained(topics: &[String], mirrors: Result<BTreeSet<String>>) -> Vec<Finding> {
    let notice = |name: &str, detail: String| finding(Kind::Topic, Severity::Notice, name, &detail);
    let mirrors = match mirrors {
        Ok(mirrors) => mirrors,
        Err(reason) => {
            let detail = format!("cannot check whether the source's topics are mirrors: {reason}");
            return vec![notice("", detail)];
        }
    };
    let advice = "run `jangbu link status` there for what it lacks, and for drills";
    let entry = |name: &String| {
        notice(name, format!("topic {name} is a mirror on the source too; {advice}"))
    };
    topics.iter().filter(|name| mirrors.contains(*name)).map(entry).collect()
}

impl Runner {
    pub(super) async fn follow_configs(&self) -> Result<Vec<Finding>> {
        let topics = self.topics(&[State::Mirroring]);
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let (source, mut findings) = (self.checked_source().await?, Vec::new());
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        let (found, read_at) = (source.topic_configs(&names).await?, Instant::now());
        for (topic, found) in topics.iter().zip(found) {
            let name = &topic.name;
            let merged = found.map(|found| self.merge_configs(name, &topic.configs, &found));
            let is_same = merged.as_ref().is_ok_and(|(merged, _)| *merged == topic.configs);
            // The configs may be those of a new topic with this name.
            if !is_same && self.layout(read_at).await?.source_of(topic).is_none() {
                continue;
            }
            let changed = async {
                let (merged, refused) = merged?;
                findings.extend(
                    refused.iter().map(|it| finding(Kind::Config, Severity::Notice, name, it)),
                );
                if is_same {
                    return Ok(());
                }
                check_tiering(self.broker(), name, &topic.configs, &merged)
                    .map_err(|it| it.message)?;
                let set = self.broker().controller.set_topic_configs(
                    topic.id,
                    topic.configs.clone(),
                    merged,
                );
                set.await.map_err(|error| error.to_string())
            };
            let changed: Result<()> = changed.await;
            if let Some(reason) = changed.err().filter(|_| selects_topic(&self.link.spec, name)) {
                let detail = format!("cannot copy the configs of {name}: {reason}");
                findings.push(finding(Kind::Config, Severity::Obstacle, name, &detail));
            }
        }
        if !self.link.spec.skips_groups {
            for (group, found) in source.group_configs().await? {
                let refused = self.copy_group_configs(group.clone(), found).await?;
                findings.extend(
                    refused.iter().map(|it| finding(Kind::Group, Severity::Notice, &group, it)),
                );
            }
        }
        findings.extend(chained(&names, source.mirrors().await));
        Ok(findings)
    }

    /// The configs of a topic of this cluster that has no overrides.
    fn topic_defaults(&self) -> Values {
        let image = self.broker().controller.image();
        let rows = configs::describe_topic(&Values::new(), image.own_configs(), &ALL);
        rows.into_iter().filter_map(|row| Some((row.name.to_owned(), row.value?))).collect()
    }

    /// For a former source, the warning about topics that will stop following a default of this cluster, because the other
    /// cluster's overrides carry it back.
    pub(crate) async fn pinned_defaults(&self, topics: &[Arc<Topic>]) -> Option<String> {
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        let found = match async { self.source().await?.topic_configs(&names).await }.await {
            Ok(found) => found,
            Err(reason) => {
                return Some(format!(
                    "cannot check whether the former source's topics get its defaults as overrides: {reason}"
                ));
            }
        };
        let defaults = self.topic_defaults();
        let is_default = |it: &Config| defaults.get(&it.name) == Some(&it.value);
        let mut pinned = topics.iter().zip(found).filter_map(|(topic, found)| {
            let is_pinned = |it: &Config| {
                it.is_own && FOLLOWED.contains(&&*it.name) && !topic.configs.contains_key(&it.name)
            };
            Some((&topic.name, found.ok()?.into_iter().filter(is_pinned).find(is_default)?))
        });
        let (topic, Config { name, value, .. }) = pinned.next()?;
        Some(format!(
            "{} of the former source's topics get its defaults as overrides, such as {name}={value} of {topic}, so later \
             changes of the defaults do not apply to them. Give both clusters the same defaults, and delete those overrides on the new source",
            1 + pinned.count()
        ))
    }

    /// A new mirror is tiered as its source is, if this cluster can do that. From then on tiering is local.
    pub(super) fn first_configs(&self, topic: &str, source: &[Config]) -> Values {
        let plain = self.merge_configs(topic, &Values::new(), source).0;
        let mut tiered = plain.clone();
        let is_valid = |it: &&Config| configs::validate_topic_config(&it.name, &it.value).is_ok();
        let tiering =
            source.iter().filter(|it| it.name == TIERED || it.name.starts_with("local.retention."));
        tiered.extend(tiering.filter(is_valid).map(|it| (it.name.clone(), it.value.clone())));
        let is_possible = || check_tiering(self.broker(), topic, &Values::new(), &tiered).is_ok();
        if is_tiered(source) && is_possible() {
            configs::normal(Scope::Topic, tiered)
        } else {
            plain
        }
    }

    /// The configs of a mirror that has `own`, and a warning for each value of the source that cannot be taken.
    pub(super) fn merge_configs(
        &self,
        topic: &str,
        own: &Values,
        source: &[Config],
    ) -> (Values, Vec<String>) {
        let defaults = self.topic_defaults();
        let (mut merged, mut warnings) = (own.clone(), Vec::new());
        let is_tiered_here = own.get(TIERED).is_some_and(|value| value == "true");
        if is_tiered(source) && !is_tiered_here && self.broker().store.is_none() {
            warnings.push(format!(
                "topic {topic} is tiered on the source, but all of it is on the disks here"
            ));
        }
        let source = in_effect(source);
        for Config { name, value, is_own } in source.iter().filter(|it| !is_local(&it.name)) {
            let is_default = defaults.get(name) == Some(value);
            let is_followed = FOLLOWED.contains(&name.as_str());
            if !is_own && (is_default || !is_followed) {
                merged.retain(|known, _| known != name || !is_followed);
                continue;
            }
            match configs::validate_topic_config(name, value) {
                Ok(()) => drop(merged.insert(name.clone(), value.clone())),
                Err(error) => {
                    warnings.push(format!("{name}={value} of topic {topic} is not copied: {error}"))
                }
            }
        }
        (configs::normal(Scope::Topic, merged), warnings)
    }

    async fn copy_group_configs(&self, group: String, mut wanted: Values) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        if !selects_group(&self.link.spec, &group) {
            return Ok(warnings);
        }
        let seen = {
            let image = self.broker().controller.image();
            let known = configs::describe_group(&Values::new(), image.own_configs(), &ALL);
            wanted.retain(|name, value| {
                let checked = match known.iter().any(|row| row.name == name) {
                    true => configs::check_group(
                        &[(name.clone(), value.clone())].into(),
                        image.own_configs(),
                    ),
                    false => Err("jangbu has no such config".to_owned()),
                };
                let warn = |reason| {
                    warnings
                        .push(format!("{name}={value} of group {group} is not copied: {reason}"))
                };
                checked.map_err(warn).is_ok()
            });
            image.set_for_group(&group)
        };
        let wanted = configs::normal(Scope::Group, wanted);
        if seen != wanted {
            let set = self.broker().controller.set_group_configs(group, seen, wanted).await;
            set.map_err(|error| format!("cannot copy group configs: {error}"))?;
        }
        Ok(warnings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(source: &[(&str, i64)], name: &str) -> Option<i64> {
        let config = |(name, value): &(&str, i64)| Config {
            name: (*name).to_owned(),
            value: value.to_string(),
            is_own: true,
        };
        let configs = in_effect(&Vec::from_iter(source.iter().map(config)));
        configs.iter().find(|it| it.name == name).map(|it| it.value.parse().unwrap())
    }

    #[test]
    fn a_source_that_does_not_tell_its_mirrors_is_listed() {
        let topics = ["orders".to_owned()];
        assert_eq!(chained(&topics, Ok(BTreeSet::new())), []);
        assert!(chained(&topics, Err("timed out".to_owned()))[0].detail.ends_with("timed out"));
    }

    #[test]
    fn a_mirror_accepts_the_timestamps_that_any_version_of_kafka_does() {
        let after = "message.timestamp.after.max.ms";
        assert_eq!(translated(&[(TIMESTAMP_DIFFERENCE, i64::MAX)], after), Some(i64::MAX));
        assert_eq!(translated(&[(TIMESTAMP_DIFFERENCE, 5), (after, i64::MAX)], after), Some(5));
        assert_eq!(translated(&[(TIMESTAMP_DIFFERENCE, 5), (after, 7)], after), Some(7));
        assert_eq!(translated(&[(TIMESTAMP_DIFFERENCE, 5)], TIMESTAMP_DIFFERENCE), None);
        assert_eq!(translated(&[], after), Some(i64::MAX));
    }
}
