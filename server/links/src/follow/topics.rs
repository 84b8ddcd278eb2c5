//! Creates a mirror for each selected topic of the source, adds partitions, fails mirrors whose topic is gone, and lists
//! the topics that are not mirrored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::config::{PARTITIONS_MAX, links::selects_topic};
use jangbu_base::protocol::link_findings::{Cause, finding, is_waived};
use jangbu_base::protocol::proto::links::{Finding, State};
use jangbu_base::protocol::proto::metadata::{CreateTopic, Replicas};
use jangbu_broker::now_ms;
use jangbu_broker::topics::{self, factor};
use jangbu_controller::links::{AddMirror, Item, Mirror, Step};
use jangbu_controller::{Error, Topic};
use jangbu_engine::rules::succession::MIRROR_TERMS;
use kafka_protocol::ResponseError;
use tokio::time::Instant;
use uuid::Uuid;

use super::Part;
use super::selection::unmatched;
use crate::layout::{self, Bound, Layout, SourceTopic};
use crate::runner::Runner;
use crate::source::{Config, Result};

/// A topic must be missing for this long, because a broker's metadata may lag.
const MISSING_PATIENCE: Duration = Duration::from_secs(2);
/// New topics whose configs are requested together.
const TOGETHER_MAX: usize = 100;

fn obstacle(name: &str, reason: &str, remedy: &str) -> Finding {
    let detail = format!("topic {name} is not mirrored: {reason}");
    finding(Cause::UnmirroredTopic, name, &detail, remedy)
}

fn failure(name: &str, reason: &str) -> Finding {
    obstacle(name, reason, "remove that cause, or exclude the topic")
}

/// The term floor for a mirror of `topic`.
pub(crate) fn term_for(topic: &SourceTopic) -> Result<u64> {
    let term = topic.epoch_max() + MIRROR_TERMS;
    let fits = i32::try_from(term + MIRROR_TERMS).is_ok();
    fits.then_some(term).ok_or_else(|| "its leader epochs are too high".to_owned())
}

impl Runner {
    pub(super) async fn follow_topics(&self) -> Result<Vec<Finding>> {
        let (mirrors, mut findings) = (self.topics(&[State::Mirroring]), Vec::new());
        if self.is_ended() {
            // Its source is expected to go away.
            let layout = self.layout(Instant::now()).await;
            return layout
                .map(|layout| self.unmirrored(&layout).1)
                .or_else(|reason| Ok(self.findings_after_end(&reason)));
        }
        let layout = self.layout_of_any_cluster(Instant::now()).await?;
        if let Err(reason) = self.check_cluster(&layout) {
            for topic in &mirrors {
                self.fail(topic, &reason, false).await;
            }
            return Err(reason);
        }
        let is_missing =
            |id: &Uuid| mirrors.iter().any(|it| it.id == *id && layout.source_of(it).is_none());
        self.following.missing.lock().retain(|id, _| is_missing(id));
        for topic in &mirrors {
            let followed = match layout.source_of(topic) {
                Some(source) => self.follow_topic(topic, source).await,
                None => self.confirm_missing(topic).await,
            };
            let is_selected = selects_topic(&self.link.spec, &topic.name);
            findings.extend(
                followed.err().filter(|_| is_selected).map(|reason| failure(&topic.name, &reason)),
            );
        }
        self.forget_deleted(&layout).await?;
        findings.extend(self.cover_topics(&layout).await?);
        findings.extend(self.local_findings(&layout));
        Ok(findings)
    }

    /// Adds the missing mirrors, unless the definition is a draft. Returns what stays unmirrored, or may be hidden.
    pub(crate) async fn cover_topics(&self, layout: &Layout) -> Result<Vec<Finding>> {
        let (new, mut findings) = self.unmirrored(layout);
        let failures = self.add_mirrors(layout, &new).await?;
        if failures.is_empty() && !self.is_draft() && self.is(|link| !link.has_listed_topics) {
            self.change_if_final(Step::HasListedTopics(self.link.spec.clone())).await?;
        }
        findings.extend(failures);
        let names = layout.topics.keys().map(String::as_str).collect();
        findings.extend(unmatched("topic", &self.link.spec.topics, &names));
        findings.extend(self.hidden_topics(layout).await?);
        Ok(findings)
    }

    /// What was last known about the source's topics, and why nothing newer is.
    fn findings_after_end(&self, reason: &str) -> Vec<Finding> {
        let mut findings = self.findings_of(Part::Topics);
        findings.retain(|it| matches!(it.cause(), Cause::UnmirroredTopic | Cause::StrandedTopic));
        let detail = format!("the source cannot be checked for later writes: {reason}");
        let remedy = "reverse the link once it is back, or delete the link";
        findings.push(finding(Cause::UnwatchedSource, "", &detail, remedy));
        findings
    }

    /// The topics that may lack records which they had, and so the output of the positions here.
    pub(crate) fn incomplete_mirrors(&self) -> BTreeSet<String> {
        let is_whole = |it: &Mirror| it.has_caught_up && !it.has_diverged;
        let recorded = self.kept().into_iter().filter_map(|item| match item {
            Item::IncompleteTopic(name, _) => Some(name),
            _ => None,
        });
        let mut names: BTreeSet<_> = recorded.collect();
        for topic in self.topics(&[]) {
            match topic.mirror.as_deref() {
                Some(mirror) if is_whole(mirror) => _ = names.remove(&topic.name),
                Some(mirror) if mirror.is_refill && !mirror.has_caught_up => {
                    names.insert(topic.name.clone());
                }
                _ => {}
            }
        }
        names.retain(|name| selects_topic(&self.link.spec, name));
        names
    }

    pub(super) fn incomplete_findings(&self) -> impl Iterator<Item = Finding> {
        let names = if self.is_ended() { BTreeSet::new() } else { self.incomplete_mirrors() };
        names.into_iter().map(|name| {
            let detail = format!("topic {name} is not yet copied again, so a failover moves the mirrored groups to the start");
            let found = finding(Cause::IncompleteMirror, &name, &detail, "wait for it");
            Finding { topics: Vec::new(), ..found }
        })
    }

    /// Forgets the deleted topics whose name the source has given to a new one, and the mirrors that are whole again or never will be.
    async fn forget_deleted(&self, layout: &Layout) -> Result<()> {
        let (kept, incomplete) = (self.kept(), self.incomplete_mirrors());
        let is_over = |item: &Item| match item {
            Item::DeletedTopic(name, id) => layout.topics.get(name).is_some_and(|it| it.id != *id),
            Item::IncompleteTopic(name, _) => {
                let is_gone =
                    !layout.topics.contains_key(name) && self.broker().topic(name).is_none();
                is_gone || !incomplete.contains(name)
            }
            _ => false,
        };
        self.keep(&[], &Vec::from_iter(kept.into_iter().filter(is_over))).await
    }

    /// The selected topics of the source that need a mirror, and those that get none.
    fn unmirrored(&self, layout: &Layout) -> (Vec<String>, Vec<Finding>) {
        let (kept, link) = (self.kept(), &self.link.name);
        let (mut new, mut findings) = (Vec::new(), Vec::new());
        for (name, source) in
            layout.topics.iter().filter(|(name, _)| selects_topic(&self.link.spec, name))
        {
            let written = |how: &str| {
                let detail = format!("topic {name} {how} on the source");
                finding(Cause::StrandedTopic, name, &detail, "move its producers here")
            };
            let found = match self.broker().topic(name) {
                None if kept.contains(&Item::DeletedTopic(name.clone(), source.id)) => {
                    let remedy = format!(
                        "exclude it, or copy it again with `jangbu link resume {link} --topic {name}`"
                    );
                    let remedy = if self.is_ended() { "delete it there too" } else { &remedy };
                    let detail = format!(
                        "topic {name} was deleted here after its promotion, but the source still has it"
                    );
                    finding(Cause::DeletedTopic, name, &detail, remedy)
                }
                None if self.is_ended() => written("was never copied, and exists only"),
                None => {
                    new.push(name.clone());
                    continue;
                }
                Some(local) => match self.conflict(&local, source) {
                    Some((reason, remedy)) => obstacle(name, reason, remedy),
                    None if local.is_mirror() => continue,
                    None if local.mirror.iter().all(|it| it.cuts.len() >= source.leaders.len()) => {
                        continue;
                    }
                    None => written("has new partitions"),
                },
            };
            findings.push(found);
        }
        (new, findings)
    }

    /// Why the topic `local` is no copy of the `source`'s topic of its name, and what to do.
    fn conflict(&self, local: &Topic, source: &SourceTopic) -> Option<(&str, &str)> {
        Some(match (self.owns(local), local.is_mirror()) {
            (true, _) if source.is_source_of(local) => return None,
            _ if self.is_ended() => {
                ("the source's topic is not the one here", "copy its records if you need them")
            }
            (true, true) => return None,
            (true, false) => (
                "the source has a new topic of that name",
                "exclude it, or save and delete the one here",
            ),
            (false, true) => ("another link mirrors it", "exclude it from one"),
            _ if local.id == source.id => (
                "this cluster has a writable copy of it",
                "use `jangbu link reverse`, or exclude it",
            ),
            _ => ("this cluster has its own topic of that name", "delete or exclude it"),
        })
    }

    /// The topics that a reversal has left on this cluster alone.
    fn local_findings(&self, layout: &Layout) -> Vec<Finding> {
        if !self.is(|link| link.is_reversal) {
            return Vec::new();
        }
        let is_alone = |it: &&Arc<Topic>| {
            selects_topic(&self.link.spec, &it.name)
                && !it.is_mirror()
                && !self.owns(it)
                && !layout.topics.contains_key(&it.name)
        };
        let describe = |topic: &Arc<Topic>| {
            let (detail, remedy) = match topic.mirror.as_deref() {
                Some(Mirror { tail: Some(_), .. }) => {
                    ("has the records that a reversal set aside", "recover them, and delete it")
                }
                _ => (
                    "exists only here: the source has deleted it or never had it",
                    "delete it, or a failover or reversal brings it back",
                ),
            };
            let name = &topic.name;
            finding(Cause::LocalTopic, name, &format!("topic {name} {detail}"), remedy)
        };
        self.broker().controller.image().topics().filter(is_alone).map(describe).collect()
    }

    async fn follow_topic(&self, topic: &Topic, source: &SourceTopic) -> Result<()> {
        if source.epoch_max() + MIRROR_TERMS / 2 > topic.term_floor().0 {
            let term = term_for(source)?;
            self.change_mirror(topic, |mirror| (mirror.term < term).then(|| mirror.term = term))
                .await?;
        }
        let (existing, wanted) = (topic.partitions.len(), source.leaders.len());
        if wanted <= existing {
            return Ok(());
        }
        let factor = topic.partitions.first().map_or(1, |it| it.heading().len().max(it.restore_to));
        let added = self.place(&topic.name, factor, &topic.partitions, wanted)?;
        let existing = u32::try_from(existing).unwrap_or(u32::MAX);
        match self.broker().controller.create_partitions(topic.id, existing, added).await {
            // Another node has added them.
            Ok(()) | Err(Error::Stale) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// A list of all topics also omits those that the link's user may not describe.
    async fn confirm_missing(&self, topic: &Topic) -> Result<()> {
        let response = self.metadata(Some(&topic.name)).await?;
        let found = response.topics.first().ok_or("the source returned no metadata for it")?;
        let reason = match ResponseError::try_from_code(found.error_code) {
            None if found.topic_id == topic.id => return Ok(()),
            None => "the topic was deleted and created again on the source",
            Some(ResponseError::UnknownTopicOrPartition) => "the topic was deleted on the source",
            Some(_) => return crate::layout::check(found.error_code, &(topic.name.clone(), 0)),
        };
        let since = *self.following.missing.lock().entry(topic.id).or_insert_with(Instant::now);
        if since.elapsed() < MISSING_PATIENCE {
            return Err(reason.to_owned());
        }
        self.fail(topic, reason, false).await;
        Ok(())
    }

    async fn add_mirrors(&self, layout: &Layout, new: &[String]) -> Result<Vec<Finding>> {
        if new.is_empty() {
            return Ok(Vec::new());
        }
        // First, so that no mirror is more open than its source, even for a moment.
        let exposed = match self.is_draft() {
            true => BTreeSet::new(),
            false => match self.copy_acls().await {
                Err(_) if is_waived(&self.waivers(&[]), Cause::Unchecked, "acls") => {
                    BTreeSet::new()
                }
                Err(reason) => return Ok(new.iter().map(|name| failure(name, &reason)).collect()),
                Ok(plan) => plan.exposed,
            },
        };
        let mut obstacles = Vec::new();
        for names in new.chunks(TOGETHER_MAX) {
            let source = self.source().await?;
            let configs = source.topic_configs(names).await?;
            let places =
                names.iter().flat_map(|it| layout::places(it, layout.topics[it].leaders.len()));
            let starts = layout.offsets(&*source, &Vec::from_iter(places), Bound::Start).await;
            for (name, configs) in names.iter().zip(configs) {
                let source = &layout.topics[name];
                let starts = layout::places(name, source.leaders.len())
                    .map(|at| starts.get(&at).cloned()?.ok());
                let added = match configs {
                    _ if exposed.contains(name) => {
                        Err("a grant that only this cluster has would expose it".to_owned())
                    }
                    Ok(configs) => self.add_mirror(name, source, &configs, starts.collect()).await,
                    Err(reason) => Err(reason),
                };
                // Another node may have added it.
                let is_added = self.broker().topic(name).is_some_and(|local| self.owns(&local));
                obstacles
                    .extend(added.err().filter(|_| !is_added).map(|reason| failure(name, &reason)));
            }
        }
        Ok(obstacles)
    }

    pub(crate) fn owns(&self, topic: &Topic) -> bool {
        topic.mirror.as_ref().is_some_and(|mirror| mirror.link == self.link.name)
    }

    /// `starts` are the log starts of the source's partitions.
    async fn add_mirror(
        &self,
        name: &str,
        source: &SourceTopic,
        configs: &[Config],
        starts: Vec<Option<i64>>,
    ) -> Result<()> {
        let broker = self.broker();
        topics::check_name(broker, name).map_err(|refusal| refusal.message)?;
        let factor = match self.link.spec.replication_factor {
            0 => factor::resolve_default(broker).map_err(|refusal| refusal.message)?,
            given => given as usize,
        };
        let partitions = self.place(name, factor, &[], source.leaders.len())?;
        let mut new =
            self.new_mirror(name, source, partitions, self.first_configs(name, configs))?;
        if self.is_draft() {
            return Ok(());
        }
        if let Some(mirror) = new.mirror.as_mut().filter(|_| self.is_upgraded()) {
            let key = if source.id.is_nil() { name.as_bytes() } else { source.id.as_bytes() };
            let is_young = self.is(|link| {
                link.has_listed_topics && link.deleted_mirrors.iter().all(|it| it != key)
            });
            // A topic that is younger than the link owes it every record.
            let first = |start: Option<i64>| if is_young { 0 } else { start.unwrap_or(-1) };
            mirror.first_offsets = starts.into_iter().map(first).collect();
        }
        self.record(Step::AddMirror(new)).await?;
        jangbu_log::info!(link = self.link.name, topic = name, "created a mirror");
        Ok(())
    }

    pub(crate) fn new_mirror(
        &self,
        name: &str,
        source: &SourceTopic,
        partitions: Vec<Vec<i32>>,
        configs: BTreeMap<String, String>,
    ) -> Result<AddMirror> {
        let topic = CreateTopic {
            name: name.to_owned(),
            id: if source.id.is_nil() { Uuid::new_v4() } else { source.id }.as_bytes().to_vec(),
            partitions: partitions.into_iter().map(|brokers| Replicas { brokers }).collect(),
            configs,
        };
        let mirror = Mirror {
            link: self.link.name.clone(),
            generation: 1,
            term: term_for(source)?,
            since_ms: now_ms(),
            has_source_id: !source.id.is_nil(),
            ..Mirror::default()
        };
        Ok(AddMirror { topic: Some(topic), mirror: Some(mirror) })
    }

    /// The replicas of the partitions that bring a topic to `count`.
    fn place(
        &self,
        name: &str,
        factor: usize,
        existing: &[jangbu_controller::TopicPartition],
        count: usize,
    ) -> Result<Vec<Vec<i32>>> {
        if count > PARTITIONS_MAX as usize {
            return Err(format!(
                "it has {count} partitions, but a topic can have at most {PARTITIONS_MAX}"
            ));
        }
        let placed = topics::assign(self.broker(), factor, existing, count - existing.len());
        let checked =
            placed.and_then(|it| topics::check_space(self.broker(), name, &it).map(|()| it));
        checked.map_err(|refusal| refusal.message)
    }
}
