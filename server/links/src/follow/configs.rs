//! Gives mirrors the configs that are in effect on the source, and groups theirs. Placement, tiering and tables stay local.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_base::config::kafka::{self as configs, Ask, Scope};
use jangbu_base::config::links::{selects_group, selects_topic};
use jangbu_base::protocol::link_findings::{Cause, finding};
use jangbu_base::protocol::proto::links::{Finding, State};
use jangbu_broker::configs::check_tiering;
use jangbu_broker::topics::mirror::{FOLLOWED, is_standard};
use jangbu_controller::Topic;
use jangbu_controller::links::{Claim, Item, Mirror, is_locked};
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
        || configs::is_table_config(name)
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
    let remedy = "run `jangbu link status` there for what it lacks";
    let notice = |name: &str, detail: String| finding(Cause::ChainedMirror, name, &detail, remedy);
    let mirrors = match mirrors {
        Ok(mirrors) => mirrors,
        Err(reason) => {
            let detail = format!("cannot check whether the source's topics are mirrors: {reason}");
            return vec![notice("", detail)];
        }
    };
    let entry = |name: &String| notice(name, format!("topic {name} is a mirror on the source too"));
    topics.iter().filter(|name| mirrors.contains(*name)).map(entry).collect()
}

fn different(name: &str, detail: &str) -> Finding {
    let remedy = "check that its applications do not depend on that";
    finding(Cause::DifferentConfig, name, detail, remedy)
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
            match async { self.copy_configs(topic, &found?, read_at).await }.await {
                Ok(refused) => findings.extend(refused.iter().map(|it| different(name, it))),
                Err(reason) if selects_topic(&self.link.spec, name) => {
                    let detail = format!("cannot copy the configs of {name}: {reason}");
                    let remedy = "remove that cause";
                    findings.push(finding(Cause::UncopiedConfig, name, &detail, remedy));
                }
                Err(_) => {}
            }
        }
        if !self.link.spec.skips_groups {
            findings.extend(self.follow_group_configs(source.group_configs().await?).await?);
        }
        findings.extend(chained(&names, source.mirrors().await));
        Ok(findings)
    }

    /// Returns the values that cannot be taken.
    async fn copy_configs(
        &self,
        topic: &Topic,
        source: &[Config],
        read_at: Instant,
    ) -> Result<Vec<String>> {
        let (mirror, mut own) = (topic.mirror.clone().unwrap_or_default(), topic.configs.clone());
        own.retain(|name, _| !mirror.copied_configs.contains(name));
        let (mut merged, refused) = self.merge_configs(&topic.name, &own, source);
        if mirror.cut_ms > 0 {
            // The other cluster has this one's defaults as overrides.
            let defaults = self.topic_defaults();
            merged.retain(|name, value| {
                topic.configs.contains_key(name) || defaults.get(name) != Some(value)
            });
        }
        let is_copied = |it: &&Config| {
            it.is_own
                && !is_local(&it.name)
                && !is_standard(&it.name)
                && merged.contains_key(&it.name)
        };
        let copied = Vec::from_iter(BTreeSet::from_iter(
            source.iter().filter(is_copied).map(|it| it.name.clone()),
        ));
        if merged != topic.configs {
            // The configs may be those of a new topic with this name.
            if self.layout(read_at).await?.source_of(topic).is_none() {
                return Ok(Vec::new());
            }
            check_tiering(self.broker(), &topic.name, &topic.configs, &merged)
                .map_err(|it| it.message)?;
            let set =
                self.broker().controller.set_topic_configs(topic.id, topic.configs.clone(), merged);
            set.await.map_err(|error| error.to_string())?;
        }
        if copied != mirror.copied_configs && self.is_upgraded() {
            let record = |it: &mut Mirror| {
                (it.state() == State::Mirroring).then(|| it.copied_configs.clone_from(&copied))
            };
            self.change_mirror(topic, record).await?;
        }
        Ok(refused)
    }

    /// The configs of a topic of this cluster that has no overrides.
    fn topic_defaults(&self) -> Values {
        let image = self.broker().controller.image();
        let rows = configs::describe_topic(&Values::new(), image.own_configs(), &ALL);
        rows.into_iter().filter_map(|row| Some((row.name.to_owned(), row.value?))).collect()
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

    /// A group's configs follow the source from their first copy until its handover.
    async fn follow_group_configs(
        &self,
        mut source: BTreeMap<String, Values>,
    ) -> Result<Vec<Finding>> {
        let name = |item| if let Item::ConfiguredGroup(name) = item { Some(name) } else { None };
        let copied: BTreeSet<_> = self.kept().into_iter().filter_map(name).collect();
        let (is_reversal, has_owners) =
            self.read(|link| (link.is_reversal, link.has_owners)).unwrap_or_default();
        let taken_over =
            self.claims().into_iter().filter(|(_, it)| is_reversal && is_locked(it.state()));
        for group in copied.iter().cloned().chain(taken_over.map(|(group, _)| group)) {
            source.entry(group).or_default();
        }
        let mut findings = Vec::new();
        for (group, wanted) in source {
            let (claim, was_copied) = (self.claim(&group), copied.contains(&group));
            let is_own = !selects_group(&self.link.spec, &group)
                || !(claim == Claim::None || is_locked(claim));
            let (is_copy, item) =
                (!is_own && !wanted.is_empty(), [Item::ConfiguredGroup(group.clone())]);
            let seen = self.broker().controller.image().set_for_group(&group);
            let is_first = is_copy && has_owners && !was_copied && claim == Claim::None;
            if is_first && !seen.is_empty() && seen != wanted {
                let detail = format!("group {group} has other configs here than on the source");
                findings.push(different(&group, &detail));
                continue;
            } else if is_copy && !was_copied && self.is_upgraded() {
                self.keep(&item, &[]).await?;
            }
            if !is_own {
                let refused = self.copy_group_configs(group.clone(), wanted).await?;
                findings.extend(refused.iter().map(|it| different(&group, it)));
            }
            if was_copied && !is_copy {
                self.keep(&[], &item).await?;
            }
        }
        Ok(findings)
    }

    async fn copy_group_configs(&self, group: String, mut wanted: Values) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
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
