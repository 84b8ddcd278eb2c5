//! Topics and partitions that are created after a member has subscribed.
//!
//! Invariant: such a partition has only records that are newer than the subscription. Without a commit it is therefore read
//! from its start, whatever the offset reset policy. Subscribing does not wait for a broker, so a partition that appears
//! between the cached metadata and the first response may be older or newer. It is read from the time of the subscription,
//! or from its end if it has timestamps in the future.
//!
//! Not here: the assignment itself (`member.rs`, `heartbeat.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Instant;

use tokio::sync::watch;
use uuid::Uuid;

use super::member::{Link, Signal};
use crate::cluster::{Cluster, Scope};
use crate::{Client, Error, Position, Result, Topic, TopicPartition};

/// The partition count of each topic; 0 for one that does not exist.
pub(super) type Counts = BTreeMap<String, i32>;

/// A topic at one moment. The default is a topic that does not exist.
#[derive(Debug, Clone, Copy, Default)]
struct Shape {
    id: Uuid,
    partitions: usize,
}

impl Shape {
    fn of(topic: &Topic) -> Self {
        Self { id: topic.id, partitions: topic.partitions.len() }
    }

    fn cached(cluster: &Cluster, topic: &str) -> Self {
        cluster.cached(topic).as_deref().map(Self::of).unwrap_or_default()
    }

    /// Whether it had this partition of the topic that now has this id.
    fn has(self, id: Uuid, partition: i32) -> bool {
        let is_recreated = !id.is_nil() && !self.id.is_nil() && id != self.id;
        !is_recreated && usize::try_from(partition).is_ok_and(|at| at < self.partitions)
    }
}

/// A topic when it was subscribed to.
#[derive(Debug, Clone, Copy)]
struct Initial {
    subscribed_ms: i64,
    before: Shape,
    /// `None` until a broker has responded.
    after: Option<Shape>,
}

#[derive(Debug, Default)]
struct Topics {
    /// Under a pattern these are all topics of the cluster, since only the broker knows which ones match.
    named: BTreeMap<String, Initial>,
    /// Under a pattern, every other topic.
    others: Option<Initial>,
}

/// The subscribed topics as they were at the time. Clones share the state.
#[derive(Debug, Clone, Default)]
pub(super) struct Baseline(Arc<Mutex<Topics>>);

impl Baseline {
    fn lock(&self) -> MutexGuard<'_, Topics> {
        self.0.lock().expect("no code panics while it holds this lock")
    }

    /// Starts to look up the topics that are new in the subscription, without waiting for the first poll. A pattern that
    /// replaces another keeps its baseline, because both may match a topic that is not assigned yet.
    pub(super) fn subscribe(&self, client: &Client, topics: &BTreeSet<String>, is_pattern: bool) {
        let cluster = Arc::clone(client.cluster());
        let subscribed_ms = crate::record::now_ms();
        let initial = |before| Initial { subscribed_ms, before, after: None };
        let mut known = self.lock();
        if !is_pattern {
            let others = known.others.take();
            known.named.retain(|topic, _| topics.contains(topic));
            for topic in topics {
                let new = others.unwrap_or_else(|| initial(Shape::cached(&cluster, topic)));
                known.named.entry(topic.clone()).or_insert(new);
            }
        } else if known.others.is_none() {
            known.others = Some(initial(Shape::default()));
            for topic in cluster.topics() {
                known.named.entry(topic.name.clone()).or_insert(initial(Shape::of(&topic)));
            }
        }
        drop(known);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let baseline = self.clone();
            runtime.spawn(async move { baseline.complete(&cluster).await });
        }
    }

    /// Looks up the topics that no broker has described yet, and gives up if none responds.
    pub(super) async fn complete(&self, cluster: &Cluster) {
        let needs_all = self.lock().others.is_some_and(|others| others.after.is_none());
        if needs_all {
            if cluster.refresh(Scope::All).await.is_ok() {
                self.complete_pattern(cluster);
            }
            return;
        }
        for topic in self.unknown() {
            let shape = match cluster.refresh(Scope::Existing(&topic)).await {
                Ok(()) => cluster.cached(&topic).as_deref().map(Shape::of),
                Err(Error::UnknownTopic { .. }) => Some(Shape::default()),
                Err(Error::Broker { .. }) => None,
                Err(_) => return,
            };
            if let Some(initial) = self.lock().named.get_mut(&topic) {
                initial.after = initial.after.or(shape);
            }
        }
    }

    fn complete_pattern(&self, cluster: &Cluster) {
        let mut known = self.lock();
        let Some(others) = known.others else { return };
        for topic in cluster.topics() {
            known.named.entry(topic.name.clone()).or_insert(others);
        }
        for (topic, initial) in &mut known.named {
            initial.after.get_or_insert_with(|| Shape::cached(cluster, topic));
        }
        known.others = Some(Initial { after: Some(Shape::default()), ..others });
    }

    fn unknown(&self) -> Vec<String> {
        let known = self.lock();
        let unknown = known.named.iter().filter(|(_, initial)| initial.after.is_none());
        unknown.map(|(topic, _)| topic.clone()).collect()
    }

    /// Where a partition without a commit starts, for a member that wants only new records.
    pub(super) fn start(&self, place: &TopicPartition, cluster: &Cluster) -> Position {
        let id = Shape::cached(cluster, &place.topic).id;
        let lacks = |shape: Shape| !shape.has(id, place.partition);
        let known = self.lock();
        match known.named.get(&*place.topic).copied().or(known.others) {
            Some(initial) if initial.after.is_some_and(lacks) => Position::Earliest,
            Some(initial) if lacks(initial.before) => {
                Position::Timestamp(initial.subscribed_ms + 1)
            }
            _ => Position::Latest,
        }
    }
}

fn cached_count(cluster: &Cluster, topic: &str) -> i32 {
    i32::try_from(Shape::cached(cluster, topic).partitions).unwrap_or(i32::MAX)
}

impl Link {
    /// The current partition counts of these topics.
    pub(super) async fn counts(&self, topics: &BTreeSet<String>) -> Result<Counts> {
        let cluster = &self.committer.coordinator.cluster;
        let mut counts = Counts::new();
        for topic in topics {
            match cluster.refresh(Scope::Existing(topic)).await {
                Err(Error::UnknownTopic { .. }) => {}
                done => done?,
            }
            counts.insert(topic.clone(), cached_count(cluster, topic));
        }
        Ok(counts)
    }

    /// As the leader of a classic group, signals a rebalance once the counts that it assigned are outdated. Topics that
    /// are missing, or differ in the cache, are checked at each heartbeat interval, and the others after `metadata_age_max`.
    /// Never returns.
    pub(super) async fn watch_topics(
        &self,
        settled: &OnceLock<Option<Counts>>,
        signals: &watch::Sender<Option<Signal>>,
    ) {
        let cluster = &self.committer.coordinator.cluster;
        let mut checked = Instant::now();
        loop {
            tokio::time::sleep(self.config.heartbeat_interval).await;
            let Some(assigned) = settled.get() else { continue };
            let Some(assigned) = assigned else { break };
            let is_aged = checked.elapsed() > cluster.config.metadata_age_max;
            let mut before = assigned.clone();
            before.retain(|topic, count| {
                is_aged || *count == 0 || *count != cached_count(cluster, topic)
            });
            let topics: BTreeSet<String> = before.keys().cloned().collect();
            let Ok(now) = self.counts(&topics).await else { continue };
            if now != before {
                let _ = signals.send(Some(Signal::Rebalance));
                break;
            }
            if is_aged {
                checked = Instant::now();
            }
        }
        std::future::pending::<()>().await;
    }

    /// Signals a rebalance once other topics match the pattern of a classic member. It looks at the same times as
    /// [`Link::watch_topics`], and never returns.
    pub(super) async fn watch_pattern(
        &self,
        settled: &OnceLock<Option<Counts>>,
        signals: &watch::Sender<Option<Signal>>,
    ) {
        let cluster = &self.committer.coordinator.cluster;
        let mut checked = Instant::now();
        while let Some(matcher) = &self.matcher {
            tokio::time::sleep(self.config.heartbeat_interval).await;
            let differs = || matcher.topics(cluster) != *self.topics;
            let is_aged = checked.elapsed() > cluster.config.metadata_age_max;
            let is_due =
                settled.get().is_some() && (is_aged || self.topics.is_empty() || differs());
            if !is_due || cluster.refresh(Scope::All).await.is_err() {
                continue;
            }
            checked = Instant::now();
            if differs() {
                let _ = signals.send(Some(Signal::Rebalance));
                break;
            }
        }
        std::future::pending::<()>().await;
    }
}
