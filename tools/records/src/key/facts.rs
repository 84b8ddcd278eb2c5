//! Gathers what the verdict needs from the brokers. Whatever they refuse or lack is recorded as the reason.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use futures_util::future::join_all;
use jangbu_client::{
    BackupStatus, BrokerId, Client, ClusterHealth, ConfigEntry, ConfigResource, Error, Position,
    Topic, TopicPartition, links,
};
use jangbu_external::topic_status::{HELD_UNTIL, LINKED_FROM};
use jangbu_wire::protobuf::links::{Request as LinkRequest, State};

use super::verdict::{Backup, Compaction, Disks, Facts, Letters, Log};
use super::{Request, letters};

/// A broker that is slower than this to report a topic's state counts as silent.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// Kafka's defaults, for a caller who may not read the brokers' configs.
const BACKOFF_MS: i64 = 15_000;
const CHECK_MS: i64 = 300_000;
/// Timestamps that are less ahead than this count as a difference between clocks.
const SKEW_MS: i64 = 1000;
const NO_HEALTH: &str =
    "the brokers do not report their erasure; that needs jangbu, and Describe on the cluster";

/// The configs of a topic, a broker or a group.
#[derive(Clone, Copy)]
pub(super) struct Configs<'a>(pub(super) &'a [ConfigEntry]);

impl<'a> Configs<'a> {
    pub(super) fn get(self, name: &str) -> Option<&'a str> {
        self.0.iter().find(|entry| entry.name == name)?.value.as_deref()
    }

    fn number(self, name: &str) -> Option<i64> {
        self.get(name)?.parse().ok()
    }

    pub(super) fn has_policy(self, policy: &str) -> bool {
        self.get("cleanup.policy").is_some_and(|policies| policies.contains(policy))
    }
}

/// What the brokers know of a topic beside its configs.
#[derive(Default)]
struct Status {
    held_until_ms: Option<i64>,
    linked_from: BTreeMap<String, i64>,
    /// The brokers that did not respond, or refused.
    silent: Vec<String>,
    /// The brokers that keep no such state.
    unaware: Vec<String>,
}

struct Survey<'a> {
    client: &'a Client,
    now_ms: i64,
    brokers: Vec<BrokerId>,
    broker_configs: Vec<ConfigEntry>,
}

pub(super) async fn gather(
    client: &Client,
    request: &Request,
    topic: &Topic,
    partitions: &BTreeSet<i32>,
    health: Option<ClusterHealth>,
) -> Facts {
    let (survey, name, mut unchecked) = (Survey::new(client).await, &request.topic, Vec::new());
    let status = survey.status(name).await;
    let mirrors_of = |brokers: &[String]| {
        let ids = brokers.join(", ");
        (!brokers.is_empty()).then(|| {
            format!("the mirrors that only broker {ids} knows, because it does not report them")
        })
    };
    unchecked.extend(mirrors_of(&status.silent));
    let mut unsupported = Vec::from_iter(mirrors_of(&status.unaware));
    let mut log = survey.log(topic, &status).await;
    let sources = sources(client, name).await.unwrap_or_else(|error| {
        let is_unsupported = matches!(error, Error::Unsupported { .. });
        let list = if is_unsupported { &mut unsupported } else { &mut unchecked };
        list.push(format!("whether a link has copied {name} into this cluster: {error}"));
        Vec::new()
    });
    if let Ok(log) = &mut log {
        let mirrored = sources.iter().find(|(.., is_mirror)| *is_mirror);
        log.obstacle = match mirrored {
            Some((link, ..)) => {
                Some(format!("{name} is a mirror of link {link}, so it follows its source"))
            }
            None if log.compaction.is_some() => open_transaction(client, name, partitions).await,
            None => None,
        };
    }
    let mut found = Vec::new();
    for (target, records) in letters::search(client, request, &mut unchecked).await {
        let log = survey.log(&target, &survey.status(&target.name).await).await;
        found.push(Letters { topic: target.name.clone(), records, log });
    }
    let conflicts = health.iter().flat_map(ClusterHealth::conflicts).filter(|it| it.topic == *name);
    Facts {
        now_ms: survey.now_ms,
        topic: name.clone(),
        log,
        disks: health.as_ref().and_then(disks).ok_or_else(|| NO_HEALTH.to_owned()),
        backup: match health.as_ref().map(ClusterHealth::backup) {
            Some(Ok(status)) => Ok(status.map(backup)),
            _ => Err(NO_HEALTH.to_owned()),
        },
        letters: found,
        mirrors: status.linked_from.into_iter().collect(),
        sources: sources.into_iter().map(|(link, brokers, _)| (link, brokers)).collect(),
        conflicts: conflicts.map(|conflict| conflict.id).collect(),
        unchecked,
        unsupported,
    }
}

impl<'a> Survey<'a> {
    async fn new(client: &'a Client) -> Self {
        let now_ms = millis(UNIX_EPOCH.elapsed().unwrap_or_default());
        let all = client.describe_cluster().await.map(|it| it.brokers).unwrap_or_default();
        let broker_configs = match all.iter().find(|broker| broker.alive) {
            Some(broker) => {
                client.configs(&ConfigResource::Broker(broker.id)).await.unwrap_or_default()
            }
            None => Vec::new(),
        };
        Self {
            client,
            now_ms,
            brokers: all.iter().map(|broker| broker.id).collect(),
            broker_configs,
        }
    }

    /// Asks every broker, because a link is known only to the one that it has asked.
    async fn status(&self, topic: &str) -> Status {
        const NAMES: &[&str] = &[HELD_UNTIL, LINKED_FROM];
        let mut asked = Vec::new();
        for broker in &self.brokers {
            let entries = links::topic_status(self.client, *broker, topic, NAMES);
            asked.push(tokio::time::timeout(STATUS_TIMEOUT, entries));
        }
        let mut status = Status::default();
        for (broker, entries) in self.brokers.iter().zip(join_all(asked).await) {
            let Ok(Ok(entries)) = entries else {
                status.silent.push(broker.0.to_string());
                continue;
            };
            let Some(hosts) = entries.get(LINKED_FROM) else {
                status.unaware.push(broker.0.to_string());
                continue;
            };
            let held_until_ms = entries.get(HELD_UNTIL).and_then(|ms| ms.parse().ok());
            status.held_until_ms = status.held_until_ms.max(held_until_ms);
            for (host, ms) in hosts.split(',').filter_map(|pair| pair.rsplit_once('=')) {
                let seen_ms = status.linked_from.entry(host.to_owned()).or_default();
                *seen_ms = ms.parse().unwrap_or(0).max(*seen_ms);
            }
        }
        status
    }

    async fn log(&self, topic: &Topic, status: &Status) -> Result<Log, String> {
        let name = &topic.name;
        let entries = self.client.configs(&ConfigResource::Topic(name.clone())).await;
        let entries =
            entries.map_err(|error| format!("cannot read the configs of {name}: {error}"))?;
        // Kafka removes only whole segments, and release 0.5.0 does not report a pause.
        let held_until_ms = status
            .held_until_ms
            .ok_or("no broker reports whether retention is paused; that needs a current jangbu")?;
        let (configs, broker) = (Configs(&entries), Configs(&self.broker_configs));
        let limit =
            |name| configs.number(name).filter(|it| *it >= 0 && configs.has_policy("delete"));
        let has_future = self.has_future_timestamps(topic).await;
        let has_future =
            has_future.map_err(|error| format!("cannot read the timestamps of {name}: {error}"))?;
        let ahead_ms = configs.number("message.timestamp.after.max.ms").unwrap_or(i64::MAX);
        let ratio = configs.get("min.cleanable.dirty.ratio").and_then(|it| it.parse::<f64>().ok());
        Ok(Log {
            compaction: configs.has_policy("compact").then(|| Compaction {
                min_lag_ms: configs.number("min.compaction.lag.ms").unwrap_or(0),
                max_lag_ms: configs.number("max.compaction.lag.ms").unwrap_or(i64::MAX),
                segment_ms: configs.number("segment.ms").unwrap_or(i64::MAX),
                is_eager: ratio.is_some_and(|ratio| ratio <= 0.0),
                delete_retention_ms: configs.number("delete.retention.ms").unwrap_or(0),
            }),
            retention_ms: limit("retention.ms"),
            has_size_limit: limit("retention.bytes").is_some(),
            ahead_ms: if has_future { ahead_ms } else { 0 },
            held_until_ms,
            backoff_ms: broker.number("log.cleaner.backoff.ms").unwrap_or(BACKOFF_MS),
            check_ms: broker.number("log.retention.check.interval.ms").unwrap_or(CHECK_MS),
            is_tiered: configs.get("remote.storage.enable") == Some("true"),
            table: configs.get("jangbu.table").filter(|mode| *mode != "none").map(str::to_owned),
            obstacle: None,
        })
    }

    /// Such a record holds back the expiry of all that follow it.
    async fn has_future_timestamps(&self, topic: &Topic) -> Result<bool, Error> {
        let places: Vec<_> = topic
            .partitions
            .iter()
            .map(|it| TopicPartition::new(&*topic.name, it.number))
            .collect();
        // In this order, the records that arrive meanwhile do not count.
        let ends = self.client.offsets(&places, Position::Latest).await?;
        let future =
            Position::Timestamp(millis(UNIX_EPOCH.elapsed().unwrap_or_default()) + SKEW_MS);
        let found = self.client.offsets(&places, future).await?;
        Ok(found.iter().any(|(at, offset)| ends.get(at).is_some_and(|end| offset < end)))
    }
}

/// Compaction stops at the last stable offset.
async fn open_transaction(
    client: &Client,
    topic: &str,
    partitions: &BTreeSet<i32>,
) -> Option<String> {
    for &partition in partitions {
        let end = client.offset(topic, partition, Position::Latest).await.ok()?;
        if client.stable_offset(topic, partition).await.ok()? < end {
            return Some(format!(
                "an open transaction holds back compaction in partition {partition}; see `jangbu txn list --topic {topic}`"
            ));
        }
    }
    None
}

/// Each link that has the topic, its source's brokers, and whether the topic is still a mirror.
async fn sources(client: &Client, topic: &str) -> Result<Vec<(String, String, bool)>, Error> {
    let links = links::manage(client, &LinkRequest::default()).await?.links.into_iter();
    let found = links.filter_map(|link| {
        let state = link.topics.iter().find(|it| it.name == topic)?.state();
        Some((link.name, link.spec.unwrap_or_default().source, state != State::Promoted))
    });
    Ok(found.collect())
}

fn disks(health: &ClusterHealth) -> Option<Disks> {
    let disks = health.disks();
    let deadline_ms =
        disks.iter().filter_map(|it| Some(it.space.as_ref()?.erase_deadline_ms)).max()?;
    let obstacle = disks.iter().find_map(|disk| match (disk.broker.0, &disk.space) {
        (id, None) => Some(format!(
            "broker {id} does not report its disk, and erases nothing while it is down"
        )),
        (id, Some(space)) if space.erasure_overdue => {
            Some(format!("the erasure on broker {id} is overdue; see its log"))
        }
        _ => None,
    });
    let damage = health.damaged_ranges().first().map(|_| {
        "damaged records are erased only after their repair; see `jangbu cluster health`".to_owned()
    });
    Some(Disks {
        erase_deadline_ms: millis(Duration::from_millis(deadline_ms)),
        obstacle: obstacle.or(damage),
    })
}

fn backup(status: BackupStatus) -> Backup {
    let stalled = match (status.is_fenced, status.is_overdue) {
        (true, _) => Some("the backup is fenced, so this cluster deletes nothing from it"),
        (_, true) => Some(
            "the backup is overdue, and old restore points expire only as new ones are written",
        ),
        _ => None,
    };
    let delayed =
        status.erasure_delay.map(|delay| format!("erasure in the object store is {delay}"));
    Backup {
        interval_ms: millis(status.interval),
        retention_ms: millis(status.retention),
        is_thinned: status.keep_hourly.is_some(),
        obstacle: stalled.map(str::to_owned).or(delayed),
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
