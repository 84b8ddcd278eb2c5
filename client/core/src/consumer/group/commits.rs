//! Which offsets a consumer commits, when it is asked to and automatically.
//!
//! Not here: the commit before a revocation (`steps.rs`), and sending them (`committer.rs`).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Ticket;
use crate::consumer::{Assigned, Consumer, Event, OffsetReset, Reason, Start, TopicPartition};
use crate::deadline::after;
use crate::error::About;
use crate::{CommitMode, Error, ErrorCode, Result};

/// The least time until it is looked again whether a commit is done.
const COMMIT_PAUSE: Duration = Duration::from_millis(100);

/// A group takes a deleted topic away from its members in time; until then, that topic fails none of their commits.
pub(super) fn ignore_deleted(mut ticket: Ticket, is_subscribed: bool) -> Ticket {
    ticket.ignores_deleted = is_subscribed;
    ticket
}

impl Consumer {
    /// Commits every record that has been returned, or with [`CommitMode::Processed`] what has
    /// been processed. A subscribed topic that has been deleted is left out.
    ///
    /// Once polled, the commit finishes even if its future is dropped. A pending [`Consumer::seek_to`] is looked up and
    /// committed after that; if the future is dropped first, it stays pending.
    ///
    /// # Errors
    /// [`Error::Invalid`] without a group or with [`CommitMode::Transactional`], and those of [`crate::Committer::commit`]. Until an evicted member has joined
    /// again, that includes the offsets of the partitions that a poll has dropped.
    pub async fn commit(&mut self) -> Result<()> {
        self.check_commit()?;
        if let Some(group) = &self.group
            && group.link.committer.is_evicted()
        {
            group.link.committer.commit(&group.forfeited).await?;
        }
        let committed = self.start_commit()?.wait().await;
        match self.finish_seeks().await {
            Ok(false) => committed,
            resolved => self.start_commit()?.wait().await.and(resolved.map(drop)),
        }
    }

    /// Refuses a commit that would leave out a call of the application, or bypass its transactions.
    pub(in crate::consumer) fn check_commit(&mut self) -> Result<()> {
        if self.mode == CommitMode::Transactional {
            let reason =
                "with `CommitMode::Transactional`, offsets are committed by `send_offsets`";
            return Err(Error::Invalid(reason.into()));
        }
        self.check_calls()
    }

    /// Whether a start at the end is committed. Otherwise the next owner would start at a later end, and skip what this
    /// member has not committed. An application that turns off automatic commits and chooses a policy gets Kafka's behaviour.
    pub(in crate::consumer) fn commits_start(&self) -> bool {
        self.group.as_ref().is_some_and(|group| {
            group.link.config.auto_commit.is_some()
                || self.mode == CommitMode::Transactional
                || self.config.offset_reset == OffsetReset::Auto
        })
    }

    /// Commits where a partition without a commit starts. It is queued while the partition is assigned, so a revocation
    /// waits for it.
    pub(in crate::consumer) fn commit_start(&mut self, place: &TopicPartition, offset: i64) {
        let (Some(group), Some(assigned)) = (&self.group, self.assigned.get_mut(place)) else {
            return;
        };
        assigned.reason = Reason::UncommittedStart(offset);
        let place = place.clone();
        let ticket = group.link.committer.start(BTreeMap::from([(place.clone(), offset)]));
        self.tasks.spawn(async move {
            let result = ticket.wait().await;
            Event::StartCommitted { place, offset, result }
        });
    }

    /// Starts the automatic commit of a partition that the application releases. `close` waits for it, and a failure is logged.
    pub(in crate::consumer) fn commit_released(&self, place: &TopicPartition) {
        if let (Some(group), Some(assigned)) = (&self.group, self.assigned.get(place))
            && group.link.config.auto_commit.is_some()
            && !self.store.is_misused()
            && let Some(offset) = self.moved_to(place, assigned)
            && tokio::runtime::Handle::try_current().is_ok()
        {
            group.link.committer.start(BTreeMap::from([(place.clone(), offset)]));
        }
    }

    /// Fails once after an eviction has dropped offsets that were not committed.
    pub(in crate::consumer) fn report_loss(&mut self) -> Result<()> {
        let Some(group) = &mut self.group else { return Ok(()) };
        let Some(place) = group.unreported_loss.take() else { return Ok(()) };
        let about = About::of("commit offsets for", &place.topic, Some(place.partition));
        Err(Error::refused(about.group(&group.link.config.id), ErrorCode::UnknownMemberId))
    }

    pub(in crate::consumer) fn start_commit(&mut self) -> Result<Ticket> {
        let committer = self.committer()?;
        committer.check_fencing()?;
        self.settle_commit();
        let offsets = self.moved();
        for place in offsets.keys() {
            self.assigned.entry(place.clone()).and_modify(|assigned| assigned.committed = None);
        }
        let ticket = ignore_deleted(committer.start(offsets), self.is_subscribed());
        self.group.iter_mut().for_each(|group| group.committing = Some(ticket.clone()));
        Ok(ticket)
    }

    /// The offsets to commit that differ from what is known to be committed.
    pub(super) fn moved(&self) -> BTreeMap<TopicPartition, i64> {
        let moved =
            |(place, it): (&TopicPartition, _)| Some((place.clone(), self.moved_to(place, it)?));
        self.assigned.iter().filter_map(moved).collect()
    }

    fn moved_to(&self, place: &TopicPartition, assigned: &Assigned) -> Option<i64> {
        let offset = assigned.tracker.lock().committable(self.position_of(place, assigned));
        (assigned.start == Start::At && Some(offset) != assigned.committed).then_some(offset)
    }

    /// Notes what the last commit has achieved. False while it is running.
    pub(super) fn settle_commit(&mut self) -> bool {
        let Some(group) = &mut self.group else { return true };
        let Some(ticket) = &group.committing else { return true };
        let Some(failures) = ticket.failures() else { return false };
        for (place, offset) in &ticket.offsets {
            if let Some(assigned) = self.assigned.get_mut(place) {
                assigned.committed = (!failures.contains_key(place)).then_some(*offset);
            }
        }
        group.committing = None;
        true
    }

    /// Starts a commit of what earlier polls returned, if it is due.
    pub(in crate::consumer) fn auto_commit(&mut self) {
        let Some(group) = &self.group else { return };
        let Some(interval) = group.link.config.auto_commit else { return };
        let now = Instant::now();
        if group.is_reading() && now >= group.next_commit && self.settle_commit() {
            // The poll reports a fencing, and the committer logs other failures.
            let _ = self.start_commit();
            self.group.iter_mut().for_each(|group| group.next_commit = after(now, interval));
        }
    }

    /// When a member that waits for records has to commit, or to show that the application is there.
    pub(in crate::consumer) fn next_turn(&self, now: Instant) -> Option<Instant> {
        let group = self.group.as_ref()?;
        let seen = after(now, group.link.config.rebalance_timeout / 3);
        let commits = group.is_reading() && group.link.config.auto_commit.is_some();
        Some(if commits { seen.min(group.next_commit.max(now + COMMIT_PAUSE)) } else { seen })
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
        consumer.assigned.get_mut(&place).unwrap().committed = Some(50);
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
        consumer.buffer(&place, vec![RecordBatch::new(place.clone(), 0, batch, None)]);
        let group = consumer.group.as_mut().unwrap();
        let (_heartbeat, signals) = tokio::sync::watch::channel(None);
        (group.phase, group.heartbeat) = (Phase::Stable, Some(signals));
        group.next_commit = Instant::now() + Duration::from_secs(3600);
        consumer.next_record().await.unwrap();
        assert!(consumer.group.as_ref().unwrap().committing.is_none());
        consumer.group.as_mut().unwrap().next_commit = Instant::now();
        assert_eq!(consumer.next_record().await.unwrap().offset, 1);
        let ticket = consumer.group.as_ref().unwrap().committing.as_ref().unwrap();
        assert_eq!(ticket.offsets[&place], 1);
    }
}
