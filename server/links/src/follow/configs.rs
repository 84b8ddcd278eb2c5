//! Gives mirrors the configs that are in effect on the source, and groups theirs. Placement and tiering stay local.

use std::collections::BTreeMap;

use jangbu_base::config::kafka::{self as configs, Ask, Scope};
use jangbu_base::config::links::selects_group;
use jangbu_base::protocol::proto::links::State;
use jangbu_broker::topics::mirror::FOLLOWED;
use tokio::time::Instant;

use crate::runner::Runner;
use crate::source::{Config, Result};

type Values = BTreeMap<String, String>;

const ALL: Ask<'_> = Ask { keys: None, synonyms: false, documentation: false };

fn is_local(name: &str) -> bool {
    name.starts_with("remote.")
        || name.starts_with("local.")
        || name.ends_with(".throttled.replicas")
}

impl Runner {
    /// Returns a warning for each value that this cluster does not accept.
    pub(crate) async fn follow_configs(&self) -> Result<Vec<String>> {
        let topics = self.topics(&[State::Mirroring]);
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let (source, mut warnings) = (self.checked_source().await?, Vec::new());
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        let (found, read_at) = (source.topic_configs(&names).await?, Instant::now());
        let mut failure = Ok(());
        for (topic, found) in topics.iter().zip(found) {
            let merged = found.map(|found| self.merge_configs(&topic.name, &topic.configs, &found));
            if merged.as_ref().is_ok_and(|(merged, _)| *merged == topic.configs) {
                warnings.extend(merged?.1);
                continue;
            }
            // The configs may be those of a new topic with this name.
            if self.layout(read_at).await?.source_of(topic).is_none() {
                continue;
            }
            let changed = async {
                let (merged, refused) = merged?;
                warnings.extend(refused);
                jangbu_broker::configs::check_tiering(
                    self.broker(),
                    &topic.name,
                    &topic.configs,
                    &merged,
                )
                .map_err(|refusal| refusal.message)?;
                let set = self.broker().controller.set_topic_configs(
                    topic.id,
                    topic.configs.clone(),
                    merged,
                );
                set.await.map_err(|error| error.to_string())
            };
            let changed: Result<()> = changed.await;
            failure =
                failure.and(changed.map_err(|reason| {
                    format!("cannot copy the configs of {}: {reason}", topic.name)
                }));
        }
        if !self.link.spec.skips_groups {
            for (group, found) in source.group_configs().await? {
                warnings.extend(self.copy_group_configs(group, found).await?);
            }
        }
        failure.map(|()| warnings)
    }

    /// The configs of a mirror that has `own`, and a warning for each value of the source that cannot be taken.
    pub(super) fn merge_configs(
        &self,
        topic: &str,
        own: &Values,
        source: &[Config],
    ) -> (Values, Vec<String>) {
        let defaults = configs::describe_topic(
            &Values::new(),
            self.broker().controller.image().own_configs(),
            &ALL,
        );
        let (mut merged, mut warnings) = (own.clone(), Vec::new());
        for Config { name, value, is_own } in source.iter().filter(|it| !is_local(&it.name)) {
            let is_default =
                defaults.iter().any(|row| row.name == name && row.value.as_ref() == Some(value));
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
