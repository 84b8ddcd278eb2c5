//! What brokers tell the metadata group about partitions: who leads, who is behind, where replicas move.
//!
//! Not here: what becomes of it (`machine/moves.rs`), when it is told (`health.rs`).

use jangbu_boxed::boxed;
use jangbu_engine::{PartitionId, Term};

use super::{Controller, Error};
use jangbu_base::protocol::proto::metadata::{
    self as proto, command::Command, report_damaged as damage, report_in_sync as in_sync,
    report_leaders::Led,
};
use jangbu_base::protocol::version;
use jangbu_replication::consensus::ReplicaId;

/// A partition, the term of its leader, and its replicas that lack entries.
pub type Behind = (PartitionId, Term, Vec<ReplicaId>);

/// A partition, a replica of it that is damaged, and whether that has stopped it.
pub type Damaged = (PartitionId, ReplicaId, bool);

impl Controller {
    /// Tells which partitions this broker leads, and in which term.
    ///
    /// # Errors
    /// [`Error::UnknownBroker`], [`Error::Consensus`].
    #[boxed]
    pub async fn report_leaders(&self, led: Vec<(PartitionId, Term)>) -> Result<(), Error> {
        let led = led.into_iter().map(|(group, term)| Led { group: group.0, term: term.0 });
        let command = proto::ReportLeaders { broker: self.broker, groups: led.collect() };
        self.submit(Command::ReportLeaders(command)).await.map(|_| ())
    }

    /// Tells which replicas are behind of partitions that this broker leads in these terms.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn report_in_sync(&self, led: &[Behind]) -> Result<(), Error> {
        let groups = led.iter().map(|(id, term, behind)| in_sync::Led {
            group: id.0,
            term: term.0,
            behind: behind.iter().map(|replica| replica.0).collect(),
        });
        let command = proto::ReportInSync { groups: groups.collect() };
        self.submit(Command::ReportInSync(command)).await.map(|_| ())
    }

    /// Tells which replicas are damaged, and whether that has stopped them.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn report_damaged(&self, damaged: &[Damaged]) -> Result<(), Error> {
        let replicas = damaged.iter().map(|(id, replica, stopped)| damage::Damaged {
            group: id.0,
            replica: replica.0,
            stopped: *stopped,
        });
        let command = proto::ReportDamaged { replicas: replicas.collect() };
        self.submit(Command::ReportDamaged(command)).await.map(|_| ())
    }

    /// Moves a partition from the brokers `seen` to `target`; an empty target moves it back.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownBroker`], [`Error::Stale`], [`Error::NotReassigning`],
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn reassign(
        &self,
        group: PartitionId,
        seen: Vec<i32>,
        target: Vec<i32>,
    ) -> Result<(), Error> {
        let command = proto::Reassign { group: group.0, seen, target, ..Default::default() };
        self.submit(Command::Reassign(command)).await.map(|_| ())
    }

    /// As [`Self::reassign`], but stale if that would change the replication factor, or replace a move that changes it.
    ///
    /// # Errors
    /// As [`Self::reassign`].
    #[boxed]
    pub async fn reassign_keeping_factor(
        &self,
        group: PartitionId,
        seen: Vec<i32>,
        target: Vec<i32>,
    ) -> Result<(), Error> {
        // The previous release would ignore the field, and so apply the command differently.
        let keeps_factor = self.image().metadata_version >= version::CURRENT;
        let command =
            proto::Reassign { group: group.0, seen, target, then: Vec::new(), keeps_factor };
        self.submit(Command::Reassign(command)).await.map(|_| ())
    }

    /// Tells that a partition's group has exactly the members of the target of its `reassignment`.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::NotReassigning`] when the target is another one now, [`Error::Consensus`].
    #[boxed]
    pub async fn finish_reassignment(
        &self,
        group: PartitionId,
        reassignment: u32,
    ) -> Result<(), Error> {
        let command = proto::FinishReassignment { group: group.0, reassignment };
        self.submit(Command::FinishReassignment(command)).await.map(|_| ())
    }
}
