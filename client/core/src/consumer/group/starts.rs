//! Where the partitions without a commit start under [`OffsetReset::Auto`](crate::OffsetReset::Auto).
//!
//! Invariants:
//! - If the group has a commit in a topic, the other partitions start at their log start: the group has yet to read them.
//! - So a group that is new to a topic commits the starts of all its partitions in one request, whoever owns them.
//! - Those starts are looked up before the last check for commits. If two members commit them at once, both sets are
//!   therefore older than any member's first fetch.
//!
//! Not here: a start that could not be looked up or committed here, which its owner commits alone (`commits.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;

use super::NewAssignment;
use super::listener::Addition;
use super::member::Link;
use super::recreated::SeenTopics;
use crate::cluster::Scope;
use crate::consumer::NO_EPOCH;
use crate::consumer::fetch::new_since;
use crate::consumer::position::Target;
use crate::{Client, Isolation, Position, Result, TopicPartition};

impl Addition {
    fn lacks_start(&self) -> bool {
        self.committed.is_none() && self.target.is_none()
    }
}

impl Link {
    /// Gives a start to the added partitions that lack one. Sends no request if none does.
    pub(super) async fn choose_starts(
        &self,
        client: &Client,
        isolation: Isolation,
        topics: &SeenTopics,
        added: &mut NewAssignment,
    ) -> Result<()> {
        let places = self.siblings(added).await;
        let places = self.follow_commits(places, added).await?;
        let mut starts = self.look_up_starts(client, isolation, &places).await;
        if starts.is_empty() {
            return Ok(());
        }
        let still_new = BTreeSet::from_iter(self.follow_commits(places, added).await?);
        starts.retain(|place, _| still_new.contains(place));
        if self.committer.start_in(starts.clone(), topics).wait().await.is_ok() {
            for (place, addition) in &mut added.new {
                if let Some(offset) = starts.get(place).filter(|_| addition.lacks_start()) {
                    addition.committed = Some((*offset, NO_EPOCH));
                }
            }
        }
        Ok(())
    }

    /// All partitions of the topics in which an added partition lacks a start.
    async fn siblings(&self, added: &NewAssignment) -> Vec<TopicPartition> {
        let cluster = &self.committer.coordinator.cluster;
        let mut highest = BTreeMap::<Arc<str>, i32>::new();
        for (place, addition) in &added.new {
            if addition.lacks_start() {
                highest.insert(Arc::clone(&place.topic), place.partition);
            }
        }
        let mut places = Vec::new();
        for (topic, added_last) in highest {
            let cached_last = || cluster.cached(&topic)?.partitions.last().map(|it| it.number);
            if cached_last() < Some(added_last) {
                // After a failure, the partitions up to the added one are still known to exist.
                let _ = cluster.refresh(Scope::Existing(&topic)).await;
            }
            for partition in 0..=cached_last().unwrap_or(0).max(added_last) {
                places.push(TopicPartition { topic: Arc::clone(&topic), partition });
            }
        }
        places
    }

    /// Starts the added partitions of the topics in which the group has a commit. Returns the `places` of the other topics.
    async fn follow_commits(
        &self,
        mut places: Vec<TopicPartition>,
        added: &mut NewAssignment,
    ) -> Result<Vec<TopicPartition>> {
        // Some other member may have an open transaction at any time.
        let commits = self.committer.fetch_commits(&places, false).await?;
        let known: BTreeSet<&str> = commits.keys().map(|place| &*place.topic).collect();
        for (place, addition) in &mut added.new {
            if addition.lacks_start() && known.contains(&*place.topic) {
                match commits.get(place) {
                    Some(commit) => addition.committed = Some(*commit),
                    None => addition.target = Some(Target::Position(Position::Earliest)),
                }
            }
        }
        places.retain(|place| !known.contains(&*place.topic));
        Ok(places)
    }

    /// Where the new records begin. A partition without a leader is left out, so that it does not delay the others.
    async fn look_up_starts(
        &self,
        client: &Client,
        isolation: Isolation,
        places: &[TopicPartition],
    ) -> BTreeMap<TopicPartition, i64> {
        let (cluster, mut led, mut lookups) = (client.cluster(), Vec::new(), Vec::new());
        for place in places {
            if cluster.leader(&place.topic, place.partition).is_some() {
                led.push(place.clone());
                let at = self.baseline.start(place, cluster);
                lookups.push(new_since(client, place, at, isolation));
            }
        }
        let found = join_all(lookups).await;
        led.into_iter().zip(found).filter_map(|(place, at)| Some((place, at.ok()?))).collect()
    }
}
