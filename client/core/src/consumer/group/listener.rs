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

/// The future of a listener's method: `Box::pin(async move { .. })`.
pub type ListenerFuture<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;
/// Any error of [`RebalanceListener::on_assign`].
pub type ListenerError = Box<dyn std::error::Error + Send + Sync>;
/// The future of [`RebalanceListener::on_assign`].
pub type ListenerResult<'a> = Pin<Box<dyn Future<Output = Result<(), ListenerError>> + Send + 'a>>;

/// Is told which partitions a member gains and loses: Java's `ConsumerRebalanceListener`.
///
/// A poll starts each call in a task, and returns no record until it has ended. If the poll is cancelled, the call still runs
/// to its end, once. Calls never overlap. A panic continues in the poll that waits for it.
///
/// ```
/// use jangbu_client::{ListenerResult, NewAssignment, RebalanceListener, TopicPartition};
///
/// # async fn load_offset(_: &TopicPartition) -> std::io::Result<i64> { Ok(0) }
/// struct FromDatabase;
///
/// impl RebalanceListener for FromDatabase {
///     fn on_assign<'a>(&'a self, assignment: &'a mut NewAssignment) -> ListenerResult<'a> {
///         Box::pin(async move {
///             for partition in assignment.partitions() {
///                 assignment.seek(&partition, load_offset(&partition).await?);
///             }
///             Ok(())
///         })
///     }
/// }
/// ```
pub trait RebalanceListener: Send + Sync {
    /// Called before new partitions are fetched; it can seek and pause them. After an error, which the poll returns, they are
    /// not read, and the next poll calls it again. By default it calls [`RebalanceListener::assigned`].
    fn on_assign<'a>(&'a self, assignment: &'a mut NewAssignment) -> ListenerResult<'a> {
        Box::pin(async move {
            self.assigned(&assignment.partitions()).await;
            Ok(())
        })
    }

    /// Called before partitions are released: the last chance to commit them. By default it calls
    /// [`RebalanceListener::revoked`].
    fn on_revoke<'a>(&'a self, revocation: &'a Revocation) -> ListenerFuture<'a> {
        Box::pin(async move { self.revoked(&revocation.partitions(), &revocation.committer).await })
    }

    /// As [`RebalanceListener::on_revoke`], without the offsets.
    fn revoked<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
        committer: &'a Committer,
    ) -> ListenerFuture<'a> {
        let _ = (partitions, committer);
        Box::pin(async {})
    }

    /// As [`RebalanceListener::on_assign`], for a listener that only observes.
    fn assigned<'a>(&'a self, partitions: &'a [TopicPartition]) -> ListenerFuture<'a> {
        let _ = partitions;
        Box::pin(async {})
    }

    /// Called after the group has evicted this member. Others may own the partitions already, and commits are refused.
    fn lost<'a>(&'a self, partitions: &'a [TopicPartition]) -> ListenerFuture<'a> {
        let _ = partitions;
        Box::pin(async {})
    }
}

/// The listener of a consumer that has none.
pub(super) struct Silent;
impl RebalanceListener for Silent {}

/// The partitions that a rebalance adds, before they are fetched. Its methods ignore any other partition.
#[derive(Debug)]
pub struct NewAssignment(pub(super) BTreeMap<TopicPartition, Addition>);

#[derive(Debug)]
pub(super) struct Addition {
    /// The group's offset and its leader epoch.
    pub(super) committed: Option<(i64, i32)>,
    pub(super) target: Option<Target>,
    pub(super) is_paused: bool,
}

impl NewAssignment {
    /// The added partitions. There may be none.
    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.0.keys().cloned().collect()
    }

    /// The group's committed offset, where the partition starts unless the listener seeks.
    pub fn committed(&self, partition: &TopicPartition) -> Option<i64> {
        Some(self.0.get(partition)?.committed?.0)
    }

    /// Starts the partition at `offset`, the next one to read.
    pub fn seek(&mut self, partition: &TopicPartition, offset: i64) {
        self.change(partition, |added| added.target = Some(Target::Offset(offset)));
    }

    /// Starts the partition at its beginning, its end, or the first record of a time.
    pub fn seek_to(&mut self, partition: &TopicPartition, at: Position) {
        self.change(partition, |added| added.target = Some(Target::Position(at)));
    }

    /// Starts the partition paused, until [`Consumer::resume`](crate::Consumer::resume). Partition streams are never paused.
    pub fn pause(&mut self, partition: &TopicPartition) {
        self.change(partition, |added| added.is_paused = true);
    }

    fn change(&mut self, partition: &TopicPartition, change: impl FnOnce(&mut Addition)) {
        self.0.get_mut(partition).map(change);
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
