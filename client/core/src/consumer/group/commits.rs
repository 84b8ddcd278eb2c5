//! What a consumer commits of what it has handed out: when it is asked to, by itself from time to time, and before it gives a
//! partition up.
//!
//! Not here: what is said to the coordinator (`offsets.rs`).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;

use crate::Result;
use crate::consumer::{Consumer, Start, TopicPartition};
use crate::logging;

/// The least time until it is looked again whether a commit is done.
const COMMIT_PAUSE: Duration = Duration::from_millis(100);

impl Consumer {
    /// Commits the positions of all partitions: everything that has been handed out.
    ///
    /// # Errors
    /// [`crate::Error::Invalid`] without a group, and those of [`crate::Committer::commit`].
    pub async fn commit(&mut self) -> Result<()> {
        let committer = self.committer()?;
        self.await_commit().await;
        let offsets = self.moved();
        committer.commit(&offsets).await?;
        self.note_committed(&offsets);
        Ok(())
    }

    /// The same before partitions are given up, which is not to wait for topics that are gone.
    pub(super) fn commit_at_last(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let committer = self.committer()?;
            self.await_commit().await;
            let offsets = self.moved();
            committer.commit_of_what_exists(&offsets).await?;
            self.note_committed(&offsets);
            Ok(())
        })
    }

    /// Positions that differ from what is known to be committed.
    fn moved(&self) -> BTreeMap<TopicPartition, i64> {
        let moved = self.assigned.iter().filter_map(|(place, assigned)| {
            let position = self.position_of(place, assigned);
            let has_moved = assigned.start == Start::At && Some(position) != assigned.committed;
            has_moved.then(|| (place.clone(), position))
        });
        moved.collect()
    }

    fn note_committed(&mut self, offsets: &BTreeMap<TopicPartition, i64>) {
        for (place, offset) in offsets {
            if let Some(assigned) = self.assigned.get_mut(place) {
                assigned.committed = Some(*offset);
            }
        }
    }

    /// Starts a commit of what earlier polls handed out, if it is time.
    pub(in crate::consumer) async fn commit_by_itself(&mut self) {
        let Some(group) = &self.group else { return };
        let Some(interval) = group.link.config.auto_commit else { return };
        let now = Instant::now();
        let is_running = group.committing.as_ref().is_some_and(|running| !running.is_finished());
        if !group.is_reading() || now < group.next_commit || is_running {
            return;
        }
        self.await_commit().await;
        self.start_commit(now + interval);
    }

    fn start_commit(&mut self, next_commit: Instant) {
        let offsets = self.moved();
        self.note_committed(&offsets);
        let Some(group) = &mut self.group else { return };
        group.next_commit = next_commit;
        if !offsets.is_empty() {
            let committer = group.link.committer.clone();
            let committing = async move { committer.commit_of_what_exists(&offsets).await };
            group.committing = Some(tokio::spawn(committing));
        }
    }

    /// When a member that waits for records has to commit, or to show that the application is there.
    pub(in crate::consumer) fn next_turn(&self, now: Instant) -> Option<Instant> {
        let group = self.group.as_ref()?;
        let seen = now + group.link.config.rebalance_timeout / 3;
        let commits = group.is_reading() && group.link.config.auto_commit.is_some();
        Some(if commits { seen.min(group.next_commit.max(now + COMMIT_PAUSE)) } else { seen })
    }

    /// Waits for the commit that was started by itself.
    async fn await_commit(&mut self) {
        let Some(group) = &mut self.group else { return };
        let Some(running) = &mut group.committing else { return };
        let ended = running.await;
        group.committing = None;
        if let Ok(Err(error)) = ended {
            logging::warn!(%error, "offset commit failed; retrying");
            self.assigned.values_mut().for_each(|assigned| assigned.committed = None);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::super::Phase;
    use crate::batch::{Builder, Identity, next_batch};
    use crate::consumer::RecordBatch;
    use crate::{
        Client, Compression, Consumer, ConsumerConfig, GroupConfig, Record, TopicPartition,
    };

    /// A consumer that reads from offset 50.
    fn consumer() -> (Consumer, TopicPartition) {
        let config = ConsumerConfig::default().with_group(GroupConfig::new("g"));
        let mut consumer = Client::alone().consumer(config);
        consumer.assign("t", 0, 50);
        (consumer, TopicPartition::new("t", 0))
    }

    #[tokio::test]
    async fn where_the_application_begins_to_read_can_be_committed_before_it_has_read() {
        let (mut consumer, place) = consumer();
        let offsets = consumer.moved();
        assert_eq!(offsets.get(&place), Some(&50));
        consumer.note_committed(&offsets);
        assert!(consumer.moved().is_empty());
    }

    #[tokio::test]
    async fn what_is_read_one_by_one_is_committed_when_it_is_time_and_not_only_behind_the_batch() {
        let (mut consumer, place) = consumer();
        let mut builder = Builder::new();
        (0..3).for_each(|_| builder.push(&Record::new(None::<&str>, "value"), 0));
        let sealed = builder.seal(Compression::None, None).unwrap();
        let mut bytes = sealed.stamp(Identity::NONE, -1).into_bytes();
        let batch = next_batch(&mut bytes).unwrap().unwrap();
        consumer.seek("t", 0, 0);
        consumer.buffered_bytes = batch.bytes.len();
        consumer.buffer.push_back(RecordBatch { place: place.clone(), from: 0, batch });
        let group = consumer.group.as_mut().unwrap();
        let (_heartbeat, signals) = tokio::sync::watch::channel(None);
        (group.phase, group.heartbeat) = (Phase::Stable, Some(signals));
        group.next_commit = Instant::now() + Duration::from_secs(3600);
        consumer.next_record().await.unwrap();
        assert_eq!(consumer.assigned[&place].committed, None);
        consumer.group.as_mut().unwrap().next_commit = Instant::now();
        assert_eq!(consumer.next_record().await.unwrap().offset, 1);
        assert_eq!(consumer.assigned[&place].committed, Some(1));
    }
}
