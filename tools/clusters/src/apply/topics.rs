//! Plans and makes the changes to topics, and to the broker and group configs.
//!
//! Invariant: a topic's retention goes from the old values to the new ones in one step. So a topic is changed before the
//! defaults, and holds a new default as an override until the brokers have it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use jangbu_admin::config::ignored::is_jangbu;
use jangbu_admin::guard;
use jangbu_base::config::kafka::fate::{self, Fate};
use jangbu_base::config::kafka::{
    DRAINING, FOLLOWER_RATE, LEADER_RATE, Scope, ignored_warning, is_dynamic,
};
use jangbu_cli::apply::Kind;
use jangbu_client::{Client, ConfigResource, Error, ErrorCode, Execution, NewTopic};
use jangbu_wire::loss::{CONFIGS, OFFSETS_RETENTION};

use super::configs::{Current, Edit, edit, new_default, synonym};
use super::file::{ClusterFile, Configs, Topic, is_internal};
use super::replication;
use super::retention::{self, Defaults};
use super::review::{Action, Field, Review};
use super::target::{Target, for_all, in_steps};

type Listed<'a> = HashMap<&'a str, &'a Topic>;
type Existing = BTreeMap<String, (Arc<jangbu_client::Topic>, Current)>;

/// The requests, in the order in which they are sent.
#[derive(Default)]
pub(super) struct Plan {
    replication: replication::Plan,
    overrides: Vec<Edit>,
    defaults: Vec<Edit>,
    /// Removes the temporary overrides.
    releases: Vec<Edit>,
    groups: Vec<Edit>,
    create: Vec<NewTopic>,
    grow: Vec<(String, i32)>,
    delete: Vec<String>,
}

impl Plan {
    pub(super) async fn new(
        file: &ClusterFile,
        target: &Target,
        mirrors: &BTreeSet<String>,
        review: &mut Review,
    ) -> anyhow::Result<Self> {
        let (mut plan, client) = (Self::default(), &target.client);
        let listed: Listed<'_> =
            file.topics.iter().flatten().map(|it| (it.name.value.as_str(), it)).collect();
        let mut topics = client.list_topics_at_controller().await?;
        let has_offsets = topics.iter().any(|topic| topic.name == "__consumer_offsets");
        let mut defaults = defaults(file, target, has_offsets, review).await?;
        topics.retain(|topic| {
            if is_internal(topic) || listed.contains_key(topic.name.as_str()) {
                return !is_internal(topic);
            }
            if file.topics.is_some()
                && !mirrors.contains(&topic.name)
                && review.prunes(Kind::Topics)
            {
                plan.delete.push(topic.name.clone());
                return false;
            }
            !defaults.changes.is_empty()
        });
        let resources: Vec<_> =
            topics.iter().map(|it| ConfigResource::Topic(it.name.clone())).collect();
        let described = topics.into_iter().zip(Current::of_each(client, &resources).await?);
        let existing: Existing = described.map(|it| (it.0.name.clone(), it)).collect();

        count_losses(client, &existing, &listed, &defaults, review).await;
        defaults
            .changes
            .retain(|change| heirs_permit(change, line(file, change), &existing, &listed, review));
        plan.defaults.extend(edit(ConfigResource::EveryBroker, &defaults.changes));
        review.change(Action::Update, "broker", "configs", defaults.changes.clone());
        for topic in file.topics.iter().flatten() {
            let Some((has, configs)) = existing.get(&topic.name.value) else {
                plan.add(topic, review);
                continue;
            };
            let mut fields = Vec::from_iter(plan.resize(topic, has, review));
            fields.extend(plan.replication.add(topic, has, target, review));
            fields.extend(plan.configure(topic, configs, &defaults, review));
            review.change(Action::Update, "topic", &has.name, fields);
        }
        for name in &plan.delete {
            review.change(Action::Delete, "topic", name, Vec::new());
        }
        plan.configure_groups(file, client, &defaults, review).await?;
        plan.validate_configs(file, &listed, client, review).await?;
        plan.validate_topics(&listed, client, review).await?;
        plan.replication.validate(client, review).await?;
        warn_of_ignored(file, target, review).await;
        Ok(plan)
    }

    fn add(&mut self, topic: &Topic, review: &mut Review) {
        let new = NewTopic {
            name: topic.name.value.clone(),
            partitions: topic.partitions.map(|it| it.value),
            replication_factor: topic.replication_factor.map(|it| it.value),
            configs: topic
                .configs
                .iter()
                .map(|(name, it)| (name.clone(), it.value.clone()))
                .collect(),
        };
        if let Some(factor) = topic.replication_factor.filter(|it| it.value == 2) {
            review.warn(
                factor.line,
                "in jangbu, replication factor 2 tolerates no broker failure; use 3",
            );
        }
        let mut fields = vec![
            Field::new("partitions", None, new.partitions),
            Field::new("replication_factor", None, new.replication_factor),
        ];
        fields.retain(|field| field.to.is_some());
        fields.extend(new.configs.iter().map(|(name, value)| Field::new(name, None, Some(value))));
        review.change(Action::Create, "topic", &new.name, fields);
        self.create.push(new);
    }

    fn resize(
        &mut self,
        topic: &Topic,
        has: &jangbu_client::Topic,
        review: &mut Review,
    ) -> Option<Field> {
        let name = &has.name;
        let count = i32::try_from(has.partitions.len()).unwrap_or(i32::MAX);
        let wanted = topic.partitions.filter(|wanted| wanted.value != count)?;
        if wanted.value < count {
            review.conflict(
                wanted.line,
                format!("topic {name} has {count} partitions, and none can be removed"),
            );
            return None;
        }
        if !retention::permits_growth(review, wanted.line, name) {
            return None;
        }
        self.grow.push((name.clone(), wanted.value));
        Some(Field::new("partitions", Some(count), Some(wanted.value)))
    }

    fn configure(
        &mut self,
        topic: &Topic,
        has: &Current,
        defaults: &Defaults,
        review: &mut Review,
    ) -> Vec<Field> {
        let mut fields = has.diff(&topic.configs, &defaults.changes, review);
        fields.retain_mut(|Field { name, from, to }| {
            let line = topic.configs.get(name).map_or(topic.name.line, |it| it.line);
            let effective = to.as_deref().or_else(|| defaults.inherited(name));
            if retention::permits(
                review,
                line,
                Some(&topic.name.value),
                &Field::new(name, from.as_deref(), effective),
            ) {
                return true;
            }
            // The topic keeps its value, so it must not follow a new default either.
            to.clone_from(from);
            !has.is_own(name) && new_default(&defaults.changes, name).is_some()
        });
        let (mut first, mut last) = (fields.clone(), Vec::new());
        for name in CONFIGS.into_iter().filter(|_| !fields.is_empty()) {
            let change = fields.iter().find(|field| field.name == name);
            let inherits = change.map_or(!has.is_own(name), |field| field.to.is_none());
            if inherits && let Some(default) = new_default(&defaults.changes, name) {
                first.retain(|field| field.name != name);
                first.extend(default.to.as_ref().map(|value| Field::new(name, None, Some(value))));
                last.push(Field::new(name, has.value(name), None));
            }
        }
        let resource = ConfigResource::Topic(topic.name.value.clone());
        self.overrides.extend(edit(resource.clone(), &first));
        self.releases.extend(edit(resource, &last));
        fields
    }

    async fn configure_groups(
        &mut self,
        file: &ClusterFile,
        client: &Client,
        defaults: &Defaults,
        review: &mut Review,
    ) -> anyhow::Result<()> {
        let Some(groups) = &file.groups else { return Ok(()) };
        let (none, mut wanted) = (Configs::new(), BTreeMap::new());
        if review.options.prune.contains(&Kind::Configs) {
            wanted.extend(client.configured_groups().await?.into_iter().map(|name| (name, &none)));
        }
        wanted.extend(groups.iter().map(|group| (group.name.value.clone(), &group.configs)));
        let resources: Vec<_> = wanted.keys().cloned().map(ConfigResource::Group).collect();
        for ((name, configs), has) in wanted.iter().zip(Current::of_each(client, &resources).await?)
        {
            let fields = has.diff(configs, &defaults.changes, review);
            self.groups.extend(edit(ConfigResource::Group(name.clone()), &fields));
            review.change(Action::Update, "group", name, fields);
        }
        Ok(())
    }

    async fn validate_configs(
        &self,
        file: &ClusterFile,
        listed: &Listed<'_>,
        client: &Client,
        review: &mut Review,
    ) -> anyhow::Result<()> {
        let edits = [&self.overrides[..], &self.defaults, &self.groups].concat();
        let results = in_steps(&edits, "configs checked", async |some| {
            client.alter_configs_of(some, Execution::ValidateOnly).await
        });
        for ((resource, _), result) in edits.iter().zip(results.await?) {
            let Err(error) = result else { continue };
            let configs = match resource {
                ConfigResource::Topic(name) => Some(&listed[name.as_str()].configs),
                ConfigResource::Group(name) => file
                    .groups
                    .iter()
                    .flatten()
                    .find(|it| it.name.value == *name)
                    .map(|it| &it.configs),
                _ => file.broker_configs.as_ref(),
            };
            let first = configs.into_iter().flatten().map(|(_, it)| it.line).min();
            review.refused(&error, first.unwrap_or(0), configs.unwrap_or(&Configs::new()));
        }
        Ok(())
    }

    async fn validate_topics(
        &self,
        listed: &Listed<'_>,
        client: &Client,
        review: &mut Review,
    ) -> anyhow::Result<()> {
        let (label, only) = ("topics checked", Execution::ValidateOnly);
        let mut results =
            in_steps(&self.create, label, async |some| client.create_topics(some, only).await)
                .await?;
        results.extend(
            in_steps(&self.grow, label, async |some| client.grow_topics(some, only).await).await?,
        );
        let names = self.create.iter().map(|it| &it.name).chain(self.grow.iter().map(|it| &it.0));
        for (name, result) in names.zip(results) {
            let (topic, Err(error)) = (listed[name.as_str()], unless_exists(result)) else {
                continue;
            };
            let line = topic.name.line;
            match error.code() {
                Some(ErrorCode::InvalidPartitions) => {
                    review.refuse(topic.partitions.map_or(line, |it| it.line), error)
                }
                Some(ErrorCode::InvalidReplicationFactor) => {
                    review.needs_brokers = true;
                    let message = format!("{error}; `jangbu apply --cap-replication` lowers it");
                    review.refuse(topic.replication_factor.map_or(line, |it| it.line), message);
                }
                _ => review.refused(&error, line, &topic.configs),
            }
        }
        Ok(())
    }

    pub(super) async fn execute(&self, target: &Target) -> anyhow::Result<()> {
        let (client, apply) = (&target.client, Execution::Apply);
        // First, because a higher min.insync.replicas may need the new replicas.
        self.replication.execute(target).await?;
        for edits in [&self.overrides, &self.defaults, &self.releases, &self.groups] {
            for_all(edits, "configs changed", async |some| {
                client.alter_configs_of(some, apply).await
            })
            .await?;
        }
        for_all(&self.create, "topics created", async |some| {
            Ok(client.create_topics(some, apply).await?.into_iter().map(unless_exists).collect())
        })
        .await?;
        for_all(&self.grow, "topics grown", async |some| client.grow_topics(some, apply).await)
            .await?;
        for_all(&self.delete, "topics deleted", async |some| client.delete_topics(some).await)
            .await?;
        Ok(())
    }
}

/// Warns of the configs in the file that jangbu stores without effect.
async fn warn_of_ignored(file: &ClusterFile, target: &Target, review: &mut Review) {
    let topics = file.topics.iter().flatten().map(|topic| (Scope::Topic, &topic.configs));
    let mut first_lines = BTreeMap::new();
    for (scope, configs) in file.broker_configs.iter().map(|it| (Scope::Broker, it)).chain(topics) {
        for (name, config) in configs {
            if let Some(warning) = ignored_warning(scope, name, &config.value) {
                first_lines.entry(warning).or_insert(config.line);
            }
        }
    }
    let broker = ConfigResource::Broker(target.broker);
    if !first_lines.is_empty() && is_jangbu(&target.client, &broker).await != Some(false) {
        first_lines.into_iter().for_each(|(warning, line)| review.warn(line, warning));
    }
}

/// Another node may be applying the same file. The comparison afterwards finds a topic that differs.
fn unless_exists(result: Result<(), Error>) -> Result<(), Error> {
    match result {
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(()),
        other => other,
    }
}

/// Reads the broker configs only if they matter, since that needs DescribeConfigs on the cluster.
async fn defaults(
    file: &ClusterFile,
    target: &Target,
    has_offsets: bool,
    review: &mut Review,
) -> anyhow::Result<Defaults> {
    if file.broker_configs.is_none() && !review.options.prune.contains(&Kind::Configs) {
        return Ok(Defaults::default());
    }
    let current = Current::of_brokers(target).await?;
    let changes = file.broker_configs.as_ref().map(|wanted| current.diff(wanted, &[], review));
    let mut changes = changes.unwrap_or_default();
    changes.retain(|change| {
        let (name, line) = (&change.name, line(file, change));
        if let Some(fate) =
            fate::of(name).filter(|_| current.0.contains_key(DRAINING) && !is_dynamic(name))
        {
            match fate {
                Fate::Harmless(_) => review.warn(line, format!("{name} {fate}")),
                _ => review.refuse(line, format!("{name} {fate}")),
            }
            return false;
        }
        // Kafka stores any name, and lists the throttles only once they are set.
        if !current.0.contains_key(name) && ![FOLLOWER_RATE, LEADER_RATE].contains(&name.as_str()) {
            review.refuse(line, format!("unknown broker config {name}"));
            return false;
        }
        !(has_offsets && name == OFFSETS_RETENTION)
            || retention::permits(review, line, None, change)
    });
    Ok(Defaults { current, changes })
}

/// Records in `review` what the existing topics would lose.
async fn count_losses(
    client: &Client,
    existing: &Existing,
    listed: &Listed<'_>,
    defaults: &Defaults,
    review: &mut Review,
) {
    let (prunes, mut changes) = (review.options.prune.contains(&Kind::Configs), Vec::new());
    for (name, (topic, has)) in existing {
        let wanted = listed.get(name.as_str()).copied();
        let mut change = defaults.change_of((topic.partitions.len(), has), wanted, prunes);
        change.resumes = change.resumes && guard::is_paused(client, name).await;
        review.resumed.extend(change.resumes.then(|| name.clone()));
        changes.push((name.clone(), change));
    }
    review.losses = guard::losses(client, &changes).await;
}

/// The line of a broker config.
fn line(file: &ClusterFile, change: &Field) -> usize {
    file.broker_configs.as_ref().and_then(|all| all.get(&change.name)).map_or(0, |it| it.line)
}

/// Whether every topic that will inherit a new default may do so.
fn heirs_permit(
    default: &Field,
    line: usize,
    existing: &Existing,
    listed: &Listed<'_>,
    review: &mut Review,
) -> bool {
    let Some(config) = CONFIGS.into_iter().find(|it| synonym(it) == Some(&default.name)) else {
        return true;
    };
    let mut is_permitted = true;
    for (name, (_, has)) in existing {
        let overrides = has.is_own(config)
            || listed.get(name.as_str()).is_some_and(|topic| topic.configs.contains_key(config));
        // After the first refusal, only the topics that would lose records are named.
        if !overrides && (is_permitted || review.losses.contains_key(name)) {
            let change = Field::new(config, has.value(config), default.to.as_deref());
            is_permitted &= retention::permits(review, line, Some(name), &change);
        }
    }
    is_permitted
}
