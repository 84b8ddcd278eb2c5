//! The callbacks of a rebalance, and what they can see and change.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::time::Duration;

use super::Committer;
use crate::consumer::position::Target;
use crate::consumer::{Assigned, Start};
use crate::{Position, TopicPartition};

/// How often a revocation looks whether partition streams have finished their records.
const DRAIN_PAUSE: Duration = Duration::from_millis(5);

/// The boxed future of [`RebalanceListener::on_revoke`] or [`RebalanceListener::lost`].
pub type ListenerFuture<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;
/// Any error of [`RebalanceListener::on_assign`].
pub type ListenerError = Box<dyn std::error::Error + Send + Sync>;
/// The boxed future of [`RebalanceListener::on_assign`].
pub type ListenerResult<'a> = Pin<Box<dyn Future<Output = Result<(), ListenerError>> + Send + 'a>>;

/// Is told which partitions a member gains and loses: Java's `ConsumerRebalanceListener`.
///
/// A poll starts each call in a task, and returns no record until it has ended. If the poll is cancelled, the call still runs
/// to its end, once. Calls never overlap. A panic continues in the poll that waits for it.
///
/// ```
/// use jangbu_client::{ListenerError, NewAssignment, RebalanceListener, TopicPartition};
///
/// # async fn load_offset(_: &TopicPartition) -> std::io::Result<i64> { Ok(0) }
/// struct FromDatabase;
///
/// impl RebalanceListener for FromDatabase {
///     async fn on_assign(&self, assignment: &mut NewAssignment) -> Result<(), ListenerError> {
///         for partition in assignment.partitions() {
///             assignment.seek(&partition, load_offset(&partition).await?);
///         }
///         Ok(())
///     }
/// }
/// ```
pub trait RebalanceListener: Send + Sync {
    /// Called before new partitions are fetched; it can seek and pause them. After an error, which the poll returns, they are
    /// not read, and the next poll calls it again.
    fn on_assign<'a>(
        &'a self,
        assignment: &'a mut NewAssignment,
    ) -> impl Future<Output = Result<(), ListenerError>> + Send + 'a {
        let _ = assignment;
        async { Ok(()) }
    }

    /// Called before partitions are released: the last chance to commit them.
    fn on_revoke<'a>(&'a self, revocation: &'a Revocation) -> impl Future<Output = ()> + Send + 'a {
        let _ = revocation;
        async {}
    }

    /// Called after the group has evicted this member. Others may own the partitions already, and commits are refused.
    fn lost<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
    ) -> impl Future<Output = ()> + Send + 'a {
        let _ = partitions;
        async {}
    }
}

/// A [`RebalanceListener`] as a trait object.
pub(super) trait Listener: Send + Sync {
    fn on_assign<'a>(&'a self, assignment: &'a mut NewAssignment) -> ListenerResult<'a>;
    fn on_revoke<'a>(&'a self, revocation: &'a Revocation) -> ListenerFuture<'a>;
    fn lost<'a>(&'a self, partitions: &'a [TopicPartition]) -> ListenerFuture<'a>;
}

impl<L: RebalanceListener> Listener for L {
    fn on_assign<'a>(&'a self, assignment: &'a mut NewAssignment) -> ListenerResult<'a> {
        Box::pin(RebalanceListener::on_assign(self, assignment))
    }

    fn on_revoke<'a>(&'a self, revocation: &'a Revocation) -> ListenerFuture<'a> {
        Box::pin(RebalanceListener::on_revoke(self, revocation))
    }

    fn lost<'a>(&'a self, partitions: &'a [TopicPartition]) -> ListenerFuture<'a> {
        Box::pin(RebalanceListener::lost(self, partitions))
    }
}

/// The listener of a consumer that has none.
pub(super) struct Silent;
impl RebalanceListener for Silent {}

/// The partitions that a rebalance adds, before they are fetched. A seek or pause of any other partition is as the consumer's own:
/// it applies to one that the member keeps, and otherwise fails the poll.
#[derive(Debug)]
pub struct NewAssignment {
    pub(super) new: BTreeMap<TopicPartition, Addition>,
    pub(super) others: BTreeMap<TopicPartition, Addition>,
}

#[derive(Debug, Default)]
pub(super) struct Addition {
    /// The group's offset and its leader epoch.
    pub(super) committed: Option<(i64, i32)>,
    pub(super) target: Option<Target>,
    pub(super) is_paused: bool,
}

impl NewAssignment {
    pub(super) fn new(new: BTreeMap<TopicPartition, Addition>) -> Self {
        Self { new, others: BTreeMap::new() }
    }

    /// The added partitions. There may be none.
    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.new.keys().cloned().collect()
    }

    /// The group's committed offset, where the partition starts unless the listener seeks.
    pub fn committed(&self, partition: &TopicPartition) -> Option<i64> {
        Some(self.new.get(partition)?.committed?.0)
    }

    /// Starts the partition at `offset`, the next one to read.
    pub fn seek(&mut self, partition: &TopicPartition, offset: i64) {
        self.change(partition, |added| added.target = Some(Target::Offset(offset)));
    }

    /// Starts the partition at its beginning, its end, or the first record of a time.
    pub fn seek_to(&mut self, partition: &TopicPartition, at: Position) {
        self.change(partition, |added| added.target = Some(Target::Position(at)));
    }

    /// Starts the partition paused, until [`Consumer::resume`](crate::Consumer::resume).
    pub fn pause(&mut self, partition: &TopicPartition) {
        self.change(partition, |added| added.is_paused = true);
    }

    fn change(&mut self, partition: &TopicPartition, change: impl FnOnce(&mut Addition)) {
        match self.new.get_mut(partition) {
            Some(added) => change(added),
            None => change(self.others.entry(partition.clone()).or_default()),
        }
    }
}

/// The partitions that a member is about to release.
#[derive(Debug)]
pub struct Revocation {
    pub(super) partitions: BTreeMap<TopicPartition, Assigned>,
    pub(super) committer: Committer,
}

impl Revocation {
    /// The revoked partitions. No more of their records are returned.
    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.partitions.keys().cloned().collect()
    }

    /// The offsets to commit now: the positions, or the first unprocessed records. A partition whose position is not known is
    /// left out.
    pub fn offsets(&self) -> BTreeMap<TopicPartition, i64> {
        let known = self.partitions.iter().filter(|(_, assigned)| assigned.start == Start::At);
        known
            .map(|(place, it)| (place.clone(), it.tracker.lock().committable(it.position)))
            .collect()
    }

    /// Commits for the member, which still owns the partitions.
    pub fn committer(&self) -> &Committer {
        &self.committer
    }

    /// Waits until the tasks of the partition streams have processed the records that they were given.
    pub(super) async fn drain(&self) {
        let is_busy = |assigned: &Assigned| {
            assigned.inlet.as_ref().is_some_and(|inlet| inlet.can_mark())
                && assigned.tracker.lock().committable(assigned.position) < assigned.position
        };
        while self.partitions.values().any(is_busy) {
            tokio::time::sleep(DRAIN_PAUSE).await;
        }
    }
}
