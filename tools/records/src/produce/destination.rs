//! The topic of a load: a note if the load creates it, its retention then, and its partitions under `--keep-partitions`.
//!
//! Invariants:
//! - Only a topic that this run created is given more partitions, because that moves the keys of a topic in use.
//! - A topic is created only where the brokers would create it automatically.
//! - The retention of a topic that this run created is turned off before a record is sent that it would delete, if the user may.

use anyhow::{Context, bail};
use jangbu_base::config::spelling;
use jangbu_cli::ProduceArgs;
use jangbu_client::{
    Client, ConfigChange, ConfigEntry, ConfigResource, Error, ErrorCode, NewTopic,
};
use jangbu_formats::read::batches::Batch;
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::output::{self, counted};

use super::expiry::Expiry;
use super::limits::{self, RETENTION, TopicConfigs};
use super::source::{self, Source};

const UNLIMITED: &str = "-1";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The broker does not describe it. The producer will report why.
    Unknown,
    Missing,
    /// It existed before the run.
    Found,
    /// This run created it with the default partitions.
    Defaulted,
    /// This run created it with the partitions of the input.
    Created,
}

pub(super) struct Destination<'a> {
    client: &'a Client,
    args: &'a ProduceArgs,
    as_json: bool,
    state: State,
    /// Its partitions; 0 if unknown.
    count: i32,
    source: Source,
    /// The earliest timestamp of the rows so far.
    oldest_ms: Option<i64>,
    /// Its configs; for a new topic, those that it gets by default.
    configs: TopicConfigs,
    /// Whether this run has turned the retention off.
    keeps_all: bool,
    /// Whether the user may not do that.
    is_retention_fixed: bool,
}

impl<'a> Destination<'a> {
    /// Looks up the topic, which has these `configs` if it exists. Changes nothing.
    pub(super) async fn open(
        client: &'a Client,
        args: &'a ProduceArgs,
        configs: TopicConfigs,
        as_json: bool,
    ) -> Self {
        let mut this = Self {
            client,
            args,
            as_json,
            state: State::Unknown,
            count: 0,
            source: Source::default(),
            oldest_ms: None,
            configs,
            keeps_all: false,
            is_retention_fixed: false,
        };
        this.look_up().await;
        if this.state == State::Missing {
            this.configs = TopicConfigs::of_new_topic(&this.broker_configs().await);
        }
        this
    }

    /// The guard against old records; `None` if the user has waived it, or none can be lost.
    pub(super) fn expiry(&self) -> Option<Expiry<'_>> {
        // A topic that is still missing despite such records cannot be created, which the producer reports.
        let is_absent = self.state == State::Missing && self.would_expire();
        let expiry = Expiry { topic: &self.args.topic, configs: &self.configs };
        (!self.args.yes && !self.keeps_all && !is_absent).then_some(expiry)
    }

    /// The bytes that each partition keeps; `None` if the user has waived the check, or no limit is known.
    pub(super) fn size_limit(&self) -> Option<u64> {
        self.configs.retention_bytes().filter(|_| !self.args.yes)
    }

    /// Makes sure that the topic has the partitions that `source` needs, and keeps its records unless the user agrees.
    pub(super) async fn prepare(&mut self, source: Source) -> anyhow::Result<()> {
        (self.source, self.oldest_ms) = (source, source.oldest_ms);
        self.provide(source.needed).await?;
        self.keep_old_records().await?;
        if let Some((expiry, loss)) = self.expiry().zip(source.loss) {
            expiry.confirm(&loss, self.as_json)?;
        }
        if self.state == State::Found && source.listed > 0 && source.listed != self.count {
            self.say(
                "warning",
                &format!(
                    "topic {} has {}, but the exported topic had {}; new records may go to other partitions \
                     than the loaded ones with the same key",
                    self.args.topic,
                    partitions(self.count),
                    source.listed
                ),
            );
        }
        Ok(())
    }

    /// Makes sure that the topic can take and keep a batch.
    pub(super) async fn admit(&mut self, batch: &Batch) -> anyhow::Result<()> {
        self.oldest_ms = limits::oldest_ms(self.oldest_ms, &batch.rows);
        if self.args.keep_partitions {
            self.provide(source::needed(&batch.rows)).await?;
        }
        self.keep_old_records().await
    }

    /// Turns the retention of a new topic off, if it would delete one of the rows so far.
    async fn keep_old_records(&mut self) -> anyhow::Result<()> {
        if self.state == State::Missing && self.would_expire() {
            let broker = self.broker_configs().await;
            // Otherwise the producer reports the missing topic.
            if !forbids_creation(&broker) && self.create(None).await? {
                self.note_found().await;
            } else {
                self.look_up().await;
            }
        }
        let is_own = matches!(self.state, State::Defaulted | State::Created);
        if is_own && !self.is_retention_fixed && self.would_expire() {
            let (topic, name) = (&self.args.topic, RETENTION.to_owned());
            let change = [ConfigChange::Set { name, value: UNLIMITED.to_owned() }];
            match self.client.alter_configs(&ConfigResource::Topic(topic.clone()), &change).await {
                Ok(()) => self.keeps_all = true,
                // As for a topic that existed, the records that expire need confirmation.
                Err(error) if error.security_failure().is_some() => self.is_retention_fixed = true,
                Err(error) => {
                    return Err(error).context(format!(
                        "the input has timestamps older than the retention.ms of the new topic {topic}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Whether the retention of a new topic would delete one of the rows so far.
    fn would_expire(&self) -> bool {
        !self.keeps_all && self.oldest_ms.is_some_and(|ms| self.configs.expires(ms))
    }

    /// Notes that the producer has found the topic, which the broker has created if it was missing.
    pub(super) async fn note_found(&mut self) {
        if self.state == State::Missing {
            self.state = State::Defaulted;
            let (topic, advice) = (&self.args.topic, self.suggestion().await);
            self.say("note", &format!("topic {topic} did not exist and was created{advice}"));
        }
    }

    /// Says which retention and how many partitions a new topic got.
    pub(super) fn report(&self) {
        if self.keeps_all {
            let text = format!(
                "the new topic {} has retention.ms=-1, because the input has timestamps older than the default \
                 retention",
                self.args.topic
            );
            self.say("note", &text);
        }
        if self.state != State::Created {
            return;
        }
        let (topic, count) = (&self.args.topic, partitions(self.count));
        let advice = if self.source.listed == self.count {
            ", like the exported topic".to_owned()
        } else {
            format!(
                ", which the input needs; if the exported topic has more, run `jangbu topic grow {topic} \
                 --partitions N` so that keys keep their partitions"
            )
        };
        self.say("note", &format!("created topic {topic} with {count}{advice}"));
    }

    async fn look_up(&mut self) {
        match self.client.topic(&self.args.topic).await {
            Ok(topic) => {
                if self.state != State::Defaulted {
                    self.state = State::Found;
                }
                self.count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
            }
            Err(Error::UnknownTopic { .. }) => self.state = State::Missing,
            Err(_) => {}
        }
    }

    async fn provide(&mut self, needed: i32) -> anyhow::Result<()> {
        if needed <= self.count {
            return Ok(());
        }
        let ProduceArgs { topic, .. } = self.args;
        if self.state == State::Created {
            let grown = self.client.add_partitions(topic, needed).await;
            grown.with_context(|| format!("the input needs {}", partitions(needed)))?;
            self.count = needed;
            return Ok(());
        }
        let wanted = needed.max(self.source.listed);
        if self.state == State::Missing {
            if forbids_creation(&self.broker_configs().await) {
                bail!(NotFound(format!(
                    "topic {topic} does not exist, and automatic creation is disabled; run `jangbu topic create \
                     {topic} --partitions {wanted}`"
                )));
            }
            let created = self.create(Some(wanted)).await;
            if created.with_context(|| format!("the input needs {}", partitions(wanted)))? {
                (self.state, self.count) = (State::Created, wanted);
                return Ok(());
            }
        }
        self.look_up().await;
        if (1..needed).contains(&self.count) {
            bail!(NotFound(format!(
                "topic {topic} has {}, but the input has records of partition {}; run `jangbu topic grow \
                 {topic} --partitions {wanted}`, or omit --keep-partitions",
                partitions(self.count),
                needed - 1
            )));
        }
        Ok(())
    }

    /// Returns false if another client was faster.
    async fn create(&mut self, partitions: Option<i32>) -> anyhow::Result<bool> {
        let mut new = NewTopic { name: self.args.topic.clone(), partitions, ..NewTopic::default() };
        // Changing it afterwards would need AlterConfigs.
        if self.would_expire() {
            new.configs.push((RETENTION.to_owned(), UNLIMITED.to_owned()));
        }
        match self.client.create_topic(&new).await {
            Ok(()) => self.keeps_all = !new.configs.is_empty(),
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        Ok(true)
    }

    /// Empty if ACLs hide them.
    async fn broker_configs(&self) -> Vec<ConfigEntry> {
        let Ok(cluster) = self.client.describe_cluster().await else { return Vec::new() };
        let Some(broker) = cluster.brokers.iter().find(|it| it.alive) else { return Vec::new() };
        self.client.configs(&ConfigResource::Broker(broker.id)).await.unwrap_or_default()
    }

    async fn suggestion(&self) -> String {
        let topics = self.client.list_topics().await.unwrap_or_default();
        let names = topics.iter().filter(|it| !it.internal).map(|it| it.name.as_str());
        spelling::meant(&self.args.topic, names.filter(|name| *name != self.args.topic))
            .map(|it| format!("; did you mean {it}?"))
            .unwrap_or_default()
    }

    fn say(&self, level: &str, text: &str) {
        output::labelled(level, text, self.as_json);
    }
}

fn partitions(count: i32) -> String {
    counted(usize::try_from(count).unwrap_or(0), "partition")
}

/// False if ACLs hide the config. They then decide alone.
fn forbids_creation(broker: &[ConfigEntry]) -> bool {
    broker.iter().any(|config| {
        config.name == "auto.create.topics.enable" && config.value.as_deref() == Some("false")
    })
}
