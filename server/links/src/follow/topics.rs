//! Creates a mirror for each selected topic of the source, adds partitions, and fails mirrors whose topic is gone.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_base::config::{PARTITIONS_MAX, links::selects_topic};
use jangbu_base::protocol::proto::links::State;
use jangbu_base::protocol::proto::metadata::{CreateTopic, Replicas};
use jangbu_broker::now_ms;
use jangbu_broker::topics::{self, factor};
use jangbu_controller::links::{AddMirror, Mirror, Step};
use jangbu_controller::{Error, Topic};
use kafka_protocol::ResponseError;
use tokio::time::Instant;
use uuid::Uuid;

use crate::layout::{Layout, SourceTopic};
use crate::runner::Runner;
use crate::source::{Config, Result};

/// A mirror's terms start this far above its source's leader epochs, and are raised once half of that is left.
const EPOCH_GAP: u64 = 1 << 20;
/// A topic must be missing for this long, because a broker's metadata may lag.
const MISSING_PATIENCE: Duration = Duration::from_secs(2);
/// New topics whose configs are requested together.
const TOGETHER_MAX: usize = 100;

/// Why topics are not mirrored as they should be, by name.
pub(crate) type Obstacles = BTreeMap<String, String>;

/// The first obstacle as an error.
pub(crate) fn describe(obstacles: &Obstacles) -> Result<()> {
    let Some((name, reason)) = obstacles.first_key_value() else { return Ok(()) };
    let others: Vec<_> = obstacles.keys().skip(1).take(5).map(String::as_str).collect();
    let more = match obstacles.len() - 1 {
        0 => String::new(),
        count => {
            format!(" ({count} more topics are not mirrored, among them {})", others.join(", "))
        }
    };
    Err(format!("topic {name} is not mirrored: {reason}{more}"))
}

/// The term floor for a mirror of `topic`.
pub(crate) fn term_for(topic: &SourceTopic) -> Result<u64> {
    let term = topic.epoch_max() + EPOCH_GAP;
    let fits = i32::try_from(term + EPOCH_GAP).is_ok();
    fits.then_some(term).ok_or_else(|| "its leader epochs are too high".to_owned())
}

impl Runner {
    pub(crate) async fn follow_topics(&self) -> Result<Obstacles> {
        let (mirrors, mut obstacles) = (self.topics(&[State::Mirroring]), Obstacles::new());
        if mirrors.is_empty() && self.is_ended() {
            return Ok(obstacles);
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
            obstacles.extend(followed.err().map(|reason| (topic.name.clone(), reason)));
        }
        if !self.is_ended() {
            self.add_mirrors(&layout, &mut obstacles).await?;
        }
        Ok(obstacles)
    }

    async fn follow_topic(&self, topic: &Topic, source: &SourceTopic) -> Result<()> {
        if source.epoch_max() + EPOCH_GAP / 2 > topic.term_floor().0 {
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
        let response = self.source().await?.metadata(Some(&topic.name)).await?;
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

    async fn add_mirrors(&self, layout: &Layout, obstacles: &mut Obstacles) -> Result<()> {
        let mut new = Vec::new();
        for (name, source) in
            layout.topics.iter().filter(|(name, _)| selects_topic(&self.link.spec, name))
        {
            let reason = match self.broker().topic(name) {
                None => {
                    new.push(name.clone());
                    continue;
                }
                Some(local) if self.owns(&local) => continue,
                Some(local) if local.is_mirror() => "another link mirrors it; exclude it from one",
                Some(local) if local.id == source.id => {
                    "this cluster has a writable copy of it; use `jangbu link reverse`, or exclude it"
                }
                Some(_) => "this cluster has its own topic of that name; delete or exclude it",
            };
            obstacles.insert(name.clone(), reason.to_owned());
        }
        for names in new.chunks(TOGETHER_MAX) {
            let configs = self.source().await?.topic_configs(names).await?;
            for (name, configs) in names.iter().zip(configs) {
                let added = async { self.add_mirror(name, &layout.topics[name], &configs?).await };
                if let Err(reason) = added.await
                    // Another node may have added it.
                    && !self.broker().topic(name).is_some_and(|local| self.owns(&local))
                {
                    obstacles.insert(name.clone(), reason);
                }
            }
        }
        Ok(())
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
        let topic = CreateTopic {
            name: name.to_owned(),
            id: if source.id.is_nil() { Uuid::new_v4() } else { source.id }.as_bytes().to_vec(),
            partitions: partitions.into_iter().map(|brokers| Replicas { brokers }).collect(),
            configs: self.merge_configs(name, &BTreeMap::new(), configs).0,
        };
        let mirror = Mirror {
            link: self.link.name.clone(),
            generation: 1,
            term: term_for(source)?,
            since_ms: now_ms(),
            has_source_id: !source.id.is_nil(),
            ..Mirror::default()
        };
        let step = Step::AddMirror(AddMirror { topic: Some(topic), mirror: Some(mirror) });
        self.change(step).await.map_err(|error| error.to_string())?;
        jangbu_log::info!(link = self.link.name, topic = name, "created a mirror");
        Ok(())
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
