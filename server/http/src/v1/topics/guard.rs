//! Refuses a change that would delete or strand records, unless the request accepts that.
//!
//! Invariant: a caller learns nothing of a topic that it may not describe, except that it could not be counted.
//!
//! Not here: what counts as a loss (`jangbu_wire::loss`), the counts (`contents.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use jangbu_wire::loss::{
    self, CONFIGS, Cause, Change, Load, Loss, Needs, OFFSETS_RETENTION, OFFSETS_RISK, Policy,
    Precision, RESUMING,
};

use super::contents;
use crate::v1::context::Context;
use crate::v1::error::{ApiError, RecordLoss};
use jangbu_base::config::kafka::{Ask, BrokerConfigs, describe_topic, topic_config};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::now_ms;
use jangbu_broker::topics::is_internal;
use jangbu_controller::Topic;

/// The losses that one response lists.
const LISTED_MAX: usize = 1000;

type Configs = BTreeMap<String, String>;
/// New values by name; `None` removes the override.
type Edits = BTreeMap<String, Option<String>>;
/// A topic, and how it can lose records.
type AtRisk = (Arc<Topic>, Vec<Cause>);

/// What a request would change.
#[derive(Default)]
pub(in crate::v1) struct Changes {
    topics: Vec<(Arc<Topic>, Change)>,
    /// Whether committed offsets would expire sooner.
    expires_offsets: bool,
}

/// The change of a topic whose own configs get `edits`, or that `grows`.
pub(in crate::v1) fn of_topic(
    context: &Context,
    name: &str,
    edits: &Edits,
    grows: bool,
) -> Changes {
    let Some(topic) = context.broker.topic(name) else { return Changes::default() };
    let broker = context.broker.controller.image().own_configs().clone();
    let configs = edited(&topic.configs, edits);
    let resumes = topic.is_paused_at(now_ms())
        && RESUMING.iter().any(|name| topic.configs.get(*name) != configs.get(*name));
    let (before, after) = (policy(&topic.configs, &broker), policy(&configs, &broker));
    Changes {
        topics: vec![(topic, Change { before, after, grows, resumes })],
        expires_offsets: false,
    }
}

/// The changes of the topics that inherit `edits` of this broker's own configs, or else of every broker's.
pub(in crate::v1) fn of_defaults(context: &Context, edits: &Edits, is_own: bool) -> Changes {
    let guarded = CONFIGS.into_iter().filter_map(|name| topic_config(name)?.broker_synonym);
    if !guarded.chain([OFFSETS_RETENTION]).any(|name| edits.contains_key(name)) {
        return Changes::default();
    }
    let image = context.broker.controller.image();
    let (id, started) = (context.broker.id(), &image.own_configs().started);
    // Each distinct set of overrides gives other defaults.
    let mut overrides = vec![image.set_on(Some(id))];
    if !is_own {
        overrides.extend(image.brokers.keys().map(|id| image.set_on(Some(*id))));
        overrides.sort();
        overrides.dedup();
    }
    let pair = |own: Configs| {
        let old = BrokerConfigs { own, every: image.set_on(None), started: started.clone() };
        let mut new = old.clone();
        let level = if is_own { &mut new.own } else { &mut new.every };
        *level = edited(level, edits);
        (old, new)
    };
    let brokers: Vec<_> = overrides.into_iter().map(pair).collect();
    let topics: Vec<_> = image.topics().filter(|it| !is_internal(&it.name)).cloned().collect();
    drop(image);
    let mut changes = Vec::new();
    for topic in &topics {
        let is_held = !is_own || topic.partitions.iter().any(|it| it.brokers.contains(&id));
        let mut all = brokers.iter().filter(|_| is_held).map(|(old, new)| {
            let (before, after) = (policy(&topic.configs, old), policy(&topic.configs, new));
            Change { before, after, grows: false, resumes: false }
        });
        let change = all.find(|change| !change.causes(0).is_empty());
        changes.extend(change.map(|change| (Arc::clone(topic), change)));
    }
    let minutes = |configs: &BrokerConfigs| configs.number::<i64>(OFFSETS_RETENTION);
    let expires_offsets = brokers.iter().any(|(old, new)| minutes(new) < minutes(old));
    Changes { topics: changes, expires_offsets }
}

fn edited(configs: &Configs, edits: &Edits) -> Configs {
    let mut configs = configs.clone();
    for (name, value) in edits {
        match value {
            Some(value) => configs.insert(name.clone(), value.clone()),
            None => configs.remove(name),
        };
    }
    configs
}

fn policy(topic: &Configs, broker: &BrokerConfigs) -> Policy {
    let rows = describe_topic(topic, broker, &Ask::default());
    Policy::from_configs(|name| rows.iter().find(|row| row.name == name)?.value.as_deref())
}

/// Returns the losses of a dry run, and `None` if the change is to be made.
///
/// # Errors
/// 409 with the losses, unless the request accepts them.
pub(in crate::v1) async fn check(
    context: &Context,
    changes: Changes,
    accept_loss: bool,
    dry_run: bool,
) -> Result<Option<Vec<RecordLoss>>, ApiError> {
    if accept_loss && !dry_run {
        return Ok(None);
    }
    let losses = losses(context, changes).await;
    match (dry_run, losses.is_empty()) {
        (true, _) => Ok(Some(losses)),
        (false, true) => Ok(None),
        (false, false) => Err(ApiError::unconfirmed(losses)),
    }
}

/// Checks records with these timestamps, for a caller that may write to `topic`.
///
/// # Errors
/// 409 with the count, if any are past the topic's retention.
pub(in crate::v1) fn check_load(
    context: &Context,
    topic: &Topic,
    timestamps: impl Iterator<Item = Option<i64>>,
) -> Result<(), ApiError> {
    let broker = context.broker.controller.image().own_configs().clone();
    let Some(mut load) = Load::new(&policy(&topic.configs, &broker), now_ms()) else {
        return Ok(());
    };
    for timestamp in timestamps {
        load.add(timestamp);
    }
    let Some(loss) = load.loss() else { return Ok(()) };
    let description = format!("topic {}: retention {loss}", topic.name);
    let counted = RecordLoss { description, ..entry(Some(topic.name.as_str()), loss) };
    Err(ApiError::unconfirmed(vec![counted]))
}

async fn losses(context: &Context, changes: Changes) -> Vec<RecordLoss> {
    let mut by_needs: BTreeMap<Needs, Vec<AtRisk>> = BTreeMap::new();
    let (now_ms, mut found) = (now_ms(), Vec::new());
    found.extend(changes.expires_offsets.then(|| RecordLoss {
        topic: None,
        cause: "offsets".to_owned(),
        records: 0,
        total: 0,
        precision: Precision::Unknown.name().to_owned(),
        description: OFFSETS_RISK.to_owned(),
    }));
    for (topic, change) in changes.topics {
        let causes = change.causes(now_ms);
        if !causes.is_empty() {
            by_needs.entry(Needs::of(&causes)).or_default().push((topic, causes));
        }
    }
    for (needs, topics) in by_needs {
        let mut groups = Vec::new();
        for (topic, _) in &topics {
            groups.extend(topic.partitions.iter().map(|placed| Some(placed.group)));
        }
        let contents = contents::read(context, &groups, needs).await;
        let mut rest = contents.as_slice();
        for (topic, causes) in &topics {
            let (partitions, later) = rest.split_at(topic.partitions.len());
            rest = later;
            let is_shown = context.access.allows(Operation::Describe, Resource::Topic(&topic.name));
            let name = is_shown.then_some(topic.name.as_str());
            for loss in loss::assess(causes, partitions) {
                let entry = entry(name, loss);
                if found.len() < LISTED_MAX && !found.contains(&entry) {
                    found.push(entry);
                }
            }
        }
    }
    found
}

fn entry(topic: Option<&str>, loss: Loss) -> RecordLoss {
    RecordLoss {
        topic: topic.map(str::to_owned),
        cause: loss.cause.name().to_owned(),
        records: loss.records,
        total: loss.total,
        precision: loss.precision.name().to_owned(),
        description: match topic {
            Some(topic) => format!("topic {topic}: the change {loss}"),
            None => format!("topics that you may not describe: the change {loss}"),
        },
    }
}
