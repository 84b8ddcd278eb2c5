//! Creates a mirror for each selected topic of the source, adds partitions, fails mirrors whose topic is gone, and lists
//! the topics that are not mirrored.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_base::config::{PARTITIONS_MAX, links::selects_topic};
use jangbu_base::protocol::link_status::finding;
use jangbu_base::protocol::proto::links::finding::{Kind, Severity};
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

use super::{Part, unmatched};
use crate::layout::{Layout, SourceTopic};
use crate::runner::Runner;
use crate::source::{Config, Result};

/// A topic must be missing for this long, because a broker's metadata may lag.
const MISSING_PATIENCE: Duration = Duration::from_secs(2);
/// New topics whose configs are requested together.
const TOGETHER_MAX: usize = 100;

const DELETED: &str = "the topic was deleted on the source";

fn obstacle(name: &str, reason: &str) -> Finding {
    finding(
        Kind::Topic,
        Severity::Obstacle,
        name,
        &format!("topic {name} is not mirrored: {reason}"),
    )
}

/// Whether a mirror may lack records that the topic in its place had, and so the output of the positions here.
pub(super) fn is_refilling(mirror: &Mirror) -> bool {
    mirror.is_refill && !mirror.has_caught_up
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
                followed.err().filter(|_| is_selected).map(|reason| obstacle(&topic.name, &reason)),
            );
        }
        self.resume_returned(&layout).await?;
        self.forget_deleted(&layout).await?;
        let (new, unmirrored) = self.unmirrored(&layout);
        findings.extend(unmirrored);
        findings.extend(self.add_mirrors(&layout, &new).await?);
        findings.extend(self.local_findings(&layout));
        let names = layout.topics.keys().map(String::as_str).collect();
        findings.extend(unmatched("topic", &self.link.spec.topics, &names));
        findings.extend(self.hidden_topics(&layout).await?);
        Ok(findings)
    }

    /// What was last known about the source's topics, and why nothing newer is.
    fn findings_after_end(&self, reason: &str) -> Vec<Finding> {
        let mut findings = self.findings_of(Part::Topics);
        findings.retain(|it| matches!(it.kind(), Kind::Topic | Kind::Writes));
        findings.retain(|it| it.severity() != Severity::Notice);
        let detail = format!("the source cannot be checked for later writes: {reason}");
        findings.push(finding(Kind::Source, Severity::Notice, "", &detail));
        findings
    }

    /// A topic whose id returns was never deleted: a broker's metadata was wrong.
    async fn resume_returned(&self, layout: &Layout) -> Result<()> {
        let resume = |mirror: &mut Mirror| {
            (mirror.state() == State::Failed && mirror.reason == DELETED && mirror.has_source_id)
                .then(|| {
                    mirror.set_state(State::Mirroring);
                    mirror.reason.clear();
                })
        };
        for topic in
            self.topics(&[State::Failed]).iter().filter(|it| layout.source_of(it).is_some())
        {
            self.change_mirror(topic, resume).await?;
        }
        Ok(())
    }

    /// Forgets the deleted topics whose name the source has given to a new one.
    async fn forget_deleted(&self, layout: &Layout) -> Result<()> {
        let is_replaced = |item: &Item| matches!(item, Item::DeletedTopic(name, id) if layout.topics.get(name).is_some_and(|it| it.id != *id));
        self.keep(&[], &Vec::from_iter(self.kept().into_iter().filter(is_replaced))).await
    }

    /// The selected topics of the source that need a mirror, and those that get none.
    fn unmirrored(&self, layout: &Layout) -> (Vec<String>, Vec<Finding>) {
        let (kept, link) = (self.kept(), &self.link.name);
        let (mut new, mut findings) = (Vec::new(), Vec::new());
        for (name, source) in
            layout.topics.iter().filter(|(name, _)| selects_topic(&self.link.spec, name))
        {
            let written = |how: &str| {
                let detail = format!("topic {name} {how} on the source; move its producers here");
                finding(Kind::Writes, Severity::Warning, name, &detail)
            };
            let found = match self.broker().topic(name) {
                None if kept.contains(&Item::DeletedTopic(name.clone(), source.id)) => {
                    let remedy = format!(
                        "exclude it, or copy it again with `jangbu link resume {link} --topic {name}`"
                    );
                    let remedy = if self.is_ended() { "delete it there too" } else { &remedy };
                    let detail = format!(
                        "topic {name} was deleted here after its promotion, but the source still has it; {remedy}"
                    );
                    finding(Kind::Topic, Severity::Notice, name, &detail)
                }
                None if self.is_ended() => written("was never copied, and exists only"),
                None => {
                    new.push(name.clone());
                    continue;
                }
                Some(local)
                    if self.is_ended() && !(self.owns(&local) && source.is_source_of(&local)) =>
                {
                    let detail = format!(
                        "topic {name} of the source is not the one here, and was never copied"
                    );
                    finding(Kind::Topic, Severity::Warning, name, &detail)
                }
                Some(local) if self.owns(&local) => match local.mirror.as_deref() {
                    _ if local.is_mirror() => continue,
                    _ if !source.is_source_of(&local) => obstacle(
                        name,
                        "the source has a new topic of that name; exclude it, or save the records of the one here and delete it",
                    ),
                    Some(it) if source.leaders.len() > it.cuts.len() => {
                        written("has new partitions")
                    }
                    _ => continue,
                },
                Some(local) if local.is_mirror() => {
                    obstacle(name, "another link mirrors it; exclude it from one")
                }
                Some(local) if local.id == source.id => obstacle(
                    name,
                    "this cluster has a writable copy of it; use `jangbu link reverse`, or exclude it",
                ),
                Some(_) => obstacle(
                    name,
                    "this cluster has its own topic of that name; delete or exclude it",
                ),
            };
            findings.push(found);
        }
        (new, findings)
    }

    /// Mirrors that are copied again, and the topics that a reversal has left on this cluster alone.
    fn local_findings(&self, layout: &Layout) -> Vec<Finding> {
        let is_reversal = self.read(|link| link.is_reversal) == Some(true);
        let image = self.broker().controller.image();
        let selected = image.topics().filter(|topic| selects_topic(&self.link.spec, &topic.name));
        let found = selected.filter_map(|topic| {
            let (name, mirror) = (&topic.name, topic.mirror.as_deref());
            let detail = match mirror {
                Some(mirror) if self.owns(topic) => (topic.is_mirror() && is_refilling(mirror))
                    .then_some("is being copied again; until that is complete, a failover moves the copied groups to the start")?,
                _ if !is_reversal || topic.is_mirror() || layout.topics.contains_key(name) => return None,
                Some(Mirror { tail: Some(_), .. }) => "has the records that a reversal set aside; recover them, and delete it",
                _ => "exists only here: the source has deleted it or never had it; delete it, or a failover or reversal brings it back",
            };
            Some(finding(Kind::Topic, Severity::Notice, name, &format!("topic {name} {detail}")))
        });
        found.collect()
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
            Some(ResponseError::UnknownTopicOrPartition) => DELETED,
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
        let mut obstacles = Vec::new();
        for names in new.chunks(TOGETHER_MAX) {
            let configs = self.source().await?.topic_configs(names).await?;
            for (name, configs) in names.iter().zip(configs) {
                let added = async { self.add_mirror(name, &layout.topics[name], &configs?).await };
                if let Err(reason) = added.await
                    // Another node may have added it.
                    && !self.broker().topic(name).is_some_and(|local| self.owns(&local))
                {
                    obstacles.push(obstacle(name, &reason));
                }
            }
        }
        Ok(obstacles)
    }

    pub(crate) fn owns(&self, topic: &Topic) -> bool {
        topic.mirror.as_ref().is_some_and(|mirror| mirror.link == self.link.name)
    }

    async fn add_mirror(&self, name: &str, source: &SourceTopic, configs: &[Config]) -> Result<()> {
        let broker = self.broker();
        topics::check_name(broker, name).map_err(|refusal| refusal.message)?;
        let factor = match self.link.spec.replication_factor {
            0 => factor::resolve_default(broker).map_err(|refusal| refusal.message)?,
            given => given as usize,
        };
        let partitions = self.place(name, factor, &[], source.leaders.len())?;
        let new = self.new_mirror(name, source, partitions, self.first_configs(name, configs))?;
        self.change(Step::AddMirror(new)).await.map_err(|error| error.to_string())?;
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
