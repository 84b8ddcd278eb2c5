//! Passes a local log on to the replica that renews its owner.
//!
//! Invariant: the log is kept, unless the leader has verified its own copy for this very replica.
//!
//! Not here: deciding to renew a stopped replica (`health/stopped.rs`).

use std::collections::BTreeMap;
use std::io;

use jangbu_engine::{Offset, PartitionId, PartitionLog};

use super::Replicas;
use super::delta::Wanted;
use super::seeding::SEEDING;
use jangbu_base::platform::spawn_blocking;
use jangbu_controller::{TopicPartition, replica_id};
use jangbu_replication::consensus::{ReplicaId, force};

/// At most one entry per local log in each field.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    /// The last epoch that uses the log.
    discarded: BTreeMap<PartitionId, u32>,
    restarted: BTreeMap<PartitionId, Offset>,
}

impl Renewals {
    pub(super) fn forget(&mut self, id: PartitionId) {
        self.discarded.remove(&id);
        self.restarted.remove(&id);
    }
}

/// The replicas of a partition, with a retired one in place of each that must not vote yet.
pub(super) fn former_voters(placed: &TopicPartition) -> Vec<ReplicaId> {
    let former = |replica: ReplicaId| match replica.broker() {
        broker if placed.is_renewing(broker) && !placed.is_restarting() => replica_id(broker),
        _ => replica,
    };
    placed.replicas().into_iter().map(former).collect()
}

impl Replicas {
    /// The running replicas whose damage no repair of entries can fix.
    pub(crate) fn beyond_repair(&self) -> Vec<(PartitionId, ReplicaId)> {
        let ids = self.engine.damaged_beyond_faults();
        self.among(&ids).iter().map(|partition| (partition.id(), partition.replica())).collect()
    }

    /// Sets whether the successor of `replica` starts with an empty log.
    pub(crate) fn discard_after(&self, id: PartitionId, replica: ReplicaId, discard: bool) {
        let discarded = &mut self.renewals.lock().discarded;
        if discard {
            discarded.insert(id, replica.epoch());
        } else {
            discarded.remove(&id);
        }
    }

    /// The partitions whose only replica may have lost records since the process started, and the offsets at which they continued.
    pub fn restarted(&self) -> Vec<(PartitionId, Offset)> {
        self.renewals.lock().restarted.iter().map(|(id, end)| (*id, *end)).collect()
    }

    /// Stops the predecessor of a replica, and prepares the log.
    pub(super) async fn replace(&self, wanted: &Wanted) -> Result<(), String> {
        let (id, epoch) = (wanted.partition.group, wanted.replica.epoch());
        let discarded = self.renewals.lock().discarded.get(&id).copied();
        if !wanted.partition.is_renewing(self.broker)
            || self.engine.replica(id) == Some(SEEDING)
            || discarded.is_some_and(|last| last < epoch)
        {
            return self.delete(id).await;
        }
        self.stop(id).await;
        let engine = self.engine.clone();
        match spawn_blocking(move || engine.renumber(id, epoch)).await.map_err(|e| e.to_string())? {
            Err(jangbu_engine::Error::Corrupt { .. }) => {
                self.fenced.write().insert(id, wanted.replica);
                Ok(())
            }
            renumbered => renumbered.map_err(|e| format!("failed to renew partition {id}: {e}")),
        }
    }

    /// Lets the only replica of a partition continue from what its log still has.
    pub(super) async fn restart_alone(
        &self,
        log: &PartitionLog,
        replica: ReplicaId,
    ) -> io::Result<()> {
        let (id, end, log) = (log.id(), log.state().end_offset, log.clone());
        let (name, term) = {
            let image = self.controller.image();
            let name =
                image.partition(id).map(|(topic, number)| format!("{}-{number}", topic.name));
            (name, image.leader(id).map_or(image.last_term, |(_, term)| term))
        };
        spawn_blocking(move || force::restart(&log, replica, term)).await??;
        jangbu_log::error!(
            partition = name,
            "the only replica was on a lost or salvaged disk; any records from offset {end} on are lost"
        );
        self.renewals.lock().restarted.insert(id, end);
        Ok(())
    }
}
