//! A partition's replicas: who they are, who of them leads, and how that changes.
//!
//! Not here: who decides it (`health.rs`, `replicas.rs`), how it is done (`consensus`).

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::{Index, LogId};

use super::{Error, Partition};
use crate::consensus::{Leadership, Log, Members, ReplicaId};

const ABDICATION_POLL: Duration = Duration::from_millis(250);

impl<L: Log> Partition<L> {
    /// This replica of it.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// The last entry of the log here.
    pub fn last_index(&self) -> Option<Index> {
        self.log.state().last.map(|last| last.index)
    }

    /// The last entry applied here, which is committed.
    pub fn applied_index(&self) -> Option<Index> {
        self.group.applied_index()
    }

    /// Asks the other voters to elect this replica.
    #[cfg(test)]
    #[boxed]
    pub async fn elect(&self) {
        self.group.elect().await;
    }

    /// See [`crate::consensus::Group::has_quorum`].
    pub fn has_quorum(&self) -> bool {
        self.group.has_quorum()
    }

    /// Whether the replica has stopped serving because the local disk hangs.
    pub fn has_abdicated(&self) -> bool {
        self.group.has_abdicated()
    }

    /// Returns once this replica has abdicated.
    pub(super) async fn abdication(&self) {
        while !self.has_abdicated() {
            tokio::time::sleep(ABDICATION_POLL).await;
        }
    }

    /// Hands the leadership to another voter; done once that one is seen to lead.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Timeout`].
    #[boxed]
    pub async fn transfer(&self, to: ReplicaId, timeout: Duration) -> Result<(), Error> {
        Ok(self.group.transfer(to, timeout).await?)
    }

    /// Lets a replica be sent the log, without waiting for it to catch up.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Members`].
    #[boxed]
    pub async fn add_learner(&self, replica: ReplicaId) -> Result<(), Error> {
        Ok(self.group.add_learner(replica).await?)
    }

    /// Makes these the voters; voters that are not among them leave.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Members`].
    #[boxed]
    pub async fn change_members(&self, voters: &[ReplicaId]) -> Result<(), Error> {
        Ok(self.group.change_members(voters).await?)
    }

    /// Lets all learners leave the group.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Members`].
    #[boxed]
    pub async fn remove_learners(&self) -> Result<(), Error> {
        Ok(self.group.remove_learners().await?)
    }

    /// Lets a learner leave the group.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Members`].
    #[boxed]
    pub async fn remove_learner(&self, replica: ReplicaId) -> Result<(), Error> {
        Ok(self.group.remove_learner(replica).await?)
    }

    /// Sets the replicas that the metadata places. Their predecessors are retired.
    pub fn set_placed(&self, placed: impl Iterator<Item = ReplicaId>) {
        self.group.set_placed(placed);
    }

    /// Makes the replica refuse those of another topic.
    pub fn set_topic(&self, topic_id: &[u8]) {
        self.group.set_topic(crc32c::crc32c(topic_id));
    }

    /// Drops the entries from `first` on, committed or not, if the log still ends at `last`. Returns whether it did.
    ///
    /// # Errors
    /// Why the state that was built from them cannot be undone. The replica runs on unchanged.
    pub async fn cut(&self, first: Index, last: Option<LogId>) -> Result<bool, String> {
        self.group.cut(first, last).await
    }

    /// Whether a later replica has replaced this one.
    pub fn is_retired(&self, replica: ReplicaId) -> bool {
        self.group.is_retired(replica)
    }

    /// Who has a replica.
    pub fn members(&self) -> Members {
        self.group.members()
    }

    /// The voters of the current configuration; of both sides if it is joint.
    pub fn voter_sets(&self) -> Vec<Vec<ReplicaId>> {
        self.group.voter_sets()
    }

    /// On the leader, how far the log of each other replica is known to match; empty elsewhere.
    pub fn replication(&self) -> BTreeMap<ReplicaId, Option<Index>> {
        self.group.replication()
    }

    /// Who leads, as this replica sees it.
    pub fn leadership(&self) -> Leadership {
        self.group.leadership()
    }
}
