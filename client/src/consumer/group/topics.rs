//! Topics and partitions that are created after a member has subscribed.
//!
//! Invariant: such a partition has only records that are newer than the subscription. Without a commit it is therefore read
//! from its start, whatever the offset reset policy.
//!
//! Not here: the assignment itself (`member.rs`, `heartbeat.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Instant;

use tokio::sync::watch;
use uuid::Uuid;

use super::member::{Link, Signal};
use crate::cluster::{Cluster, Scope};
use crate::{Client, Error, Result, TopicPartition};

/// The partition count of each topic; 0 for one that does not exist.
pub(super) type Counts = BTreeMap<String, i32>;

/// A topic when it was subscribed to.
#[derive(Debug, Clone, Copy, Default)]
struct Initial {
    id: Uuid,
    partitions: usize,
}

/// The subscribed topics as they were at the time; `None` until a broker has responded. Clones share the state.
#[derive(Debug, Clone, Default)]
pub(super) struct Baseline(Arc<Mutex<BTreeMap<String, Option<Initial>>>>);

impl Baseline {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Option<Initial>>> {
        self.0.lock().expect("no code panics while it holds this lock")
    }

    /// Starts to look up the topics that are new in the subscription, without waiting for the first poll.
    pub(super) fn subscribe(&self, client: &Client, topics: &BTreeSet<String>) {
        let mut known = self.lock();
        *known =
            topics.iter().map(|topic| (topic.clone(), known.remove(topic).flatten())).collect();
        drop(known);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let (baseline, cluster) = (self.clone(), Arc::clone(client.cluster()));
            runtime.spawn(async move { baseline.complete(&cluster).await });
        }
    }

    /// Looks up the topics that no broker has described yet, and gives up if none responds.
    pub(super) async fn complete(&self, cluster: &Cluster) {
        for topic in self.unknown() {
            let initial = match cluster.refresh(Scope::Existing(&topic)).await {
                Ok(()) => cluster
                    .cached(&topic)
                    .map(|found| Initial { id: found.id, partitions: found.partitions.len() }),
                Err(Error::UnknownTopic { .. }) => Some(Initial::default()),
                Err(Error::Broker { .. }) => None,
                Err(_) => return,
            };
            if let Some(entry) = self.lock().get_mut(&topic) {
                *entry = entry.or(initial);
            }
        }
    }

    fn unknown(&self) -> Vec<String> {
        let known = self.lock();
        let unknown = known.iter().filter(|(_, initial)| initial.is_none());
        unknown.map(|(topic, _)| topic.clone()).collect()
    }

    /// Whether the partition was created after the subscription: with its topic, in addition, or after a deletion.
    pub(super) fn is_new(&self, place: &TopicPartition, cluster: &Cluster) -> bool {
        let Some(initial) = self.lock().get(&*place.topic).copied().flatten() else { return false };
        let id = cluster.cached(&place.topic).map_or_else(Uuid::nil, |topic| topic.id);
        let is_recreated = !id.is_nil() && !initial.id.is_nil() && id != initial.id;
        is_recreated || usize::try_from(place.partition).is_ok_and(|at| at >= initial.partitions)
    }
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
            let count = cluster.cached(topic).map_or(0, |known| known.partitions.len());
            counts.insert(topic.clone(), i32::try_from(count).unwrap_or(i32::MAX));
        }
        Ok(counts)
    }

    /// As the leader of a classic group, signals a rebalance once the counts that it assigned are outdated. Missing topics
    /// are checked at each heartbeat interval, and the others after `metadata_age_max`. Never returns.
    pub(super) async fn watch_topics(
        &self,
        settled: &OnceLock<Option<Counts>>,
        signals: &watch::Sender<Option<Signal>>,
    ) {
        let age_max = self.committer.coordinator.cluster.config.metadata_age_max;
        let mut checked = Instant::now();
        loop {
            tokio::time::sleep(self.config.heartbeat_interval).await;
            let Some(assigned) = settled.get() else { continue };
            let Some(assigned) = assigned else { break };
            let is_aged = checked.elapsed() > age_max;
            let mut before = assigned.clone();
            before.retain(|_, count| is_aged || *count == 0);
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
}
