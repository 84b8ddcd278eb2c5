//! A local replica as the scrub sees it, of a partition or of the metadata log.

use jangbu_engine::{Checksum, Error, Index, PartitionId, PartitionLog};

use crate::Broker;
use crate::state::scrub::Subject;
use jangbu_controller::METADATA;
use jangbu_replication::consensus::{Members, ReplicaId};

#[derive(Debug, Clone)]
pub(super) struct Replica {
    pub(super) id: ReplicaId,
    pub(super) log: PartitionLog,
    /// The index after the last entry that was applied, and so committed, when it was looked up.
    pub(super) committed_end: Index,
}

impl Replica {
    /// The replica of `group` that runs here. May block.
    pub(super) fn find(broker: &Broker, group: PartitionId) -> Option<Self> {
        let (id, applied) = match group {
            METADATA => (broker.controller.replica(), broker.controller.applied_index()),
            _ => broker.replicas.get(group).map(|one| (one.replica(), one.applied_index()))?,
        };
        let log = broker.engine.existing_log(group, id.epoch()).ok()??;
        Some(Self { id, log, committed_end: Index(applied.map_or(0, |index| index.0 + 1)) })
    }

    pub(super) fn leader(&self, broker: &Broker) -> Option<i32> {
        match self.log.id() {
            METADATA => broker.controller.leader(),
            group => broker.replicas.get(group)?.leadership().leader.map(ReplicaId::broker),
        }
    }

    pub(super) fn members(&self, broker: &Broker) -> Members {
        match self.log.id() {
            METADATA => broker.controller.members(),
            group => broker.replicas.get(group).map(|one| one.members()).unwrap_or_default(),
        }
    }

    /// The checksum for a leader. If there is damage, the entries after it are verified too, because the leader moves on. Blocks.
    pub(super) fn checksum(&self, start: Index, end: Index) -> Result<Option<Checksum>, Error> {
        let checksum = self.log.checksum(start, end);
        let (mut from, mut last) = (start, checksum.as_ref().err().and_then(corrupt_index));
        while let Some(index) = last {
            from = self.log.readable(Index(index.max(from).0 + 1), end).0;
            last = (from < end)
                .then(|| self.log.checksum(from, end).err())
                .flatten()
                .as_ref()
                .and_then(corrupt_index);
        }
        checksum
    }

    /// The name that an operator knows it by.
    pub(super) fn name(&self, broker: &Broker) -> String {
        let group = self.log.id();
        match broker.controller.image().partition(group) {
            Some((topic, number)) => format!("{}-{number}", topic.name),
            None if group == METADATA => "the metadata log".to_owned(),
            None => format!("partition {group}"),
        }
    }

    /// Records that the engine has found damage in this replica.
    pub(super) fn report(&self, broker: &Broker, reason: &str) {
        let is_alone = self.members(broker).voters.iter().all(|voter| *voter == self.id);
        let remedy = match is_alone {
            true => "there is no other replica to repair it from",
            false => "it is repaired from the other replicas",
        };
        let text = format!("{} is corrupt ({reason}); {remedy}", self.name(broker));
        let subject = Subject::Replica(self.log.id(), self.id.epoch());
        if broker.scrub.found(subject, text.clone(), is_alone) {
            jangbu_log::error!("scrub: {text}");
        }
    }

    /// Reports a verification that failed because of damage. After any other failure the next pass tries again.
    pub(super) fn failed(&self, broker: &Broker, error: &Error) {
        match error {
            Error::Corrupt { .. } => self.report(broker, &error.to_string()),
            Error::Deleted(_) | Error::Closed => {}
            _ => jangbu_log::warn!(%error, partition = %self.log.id(), "scrub: skipped a replica"),
        }
    }
}

pub(super) fn corrupt_index(error: &Error) -> Option<Index> {
    if let Error::Corrupt { index, .. } = error { Some(*index) } else { None }
}
