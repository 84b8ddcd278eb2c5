//! Passes a local log on to the replica that renews its owner.
//!
//! Invariant: the log is kept, unless the leader has verified its own copy for this very replica.
//!
//! Not here: deciding to renew a stopped replica (`health/stopped.rs`).

use std::collections::BTreeMap;
use std::io;

use jangbu_engine::{Offset, PartitionId, PartitionLog};

use super::Replicas;
use super::delta::{self, Wanted};
use super::seeding::SEEDING;
use crate::tasks::repair::log_of;
use jangbu_base::platform::spawn_blocking;
use jangbu_controller::{TopicPartition, replica_id};
use jangbu_replication::consensus::{self, ReplicaId, repaired};
use jangbu_replication::partition::Partition;

/// At most one entry per local log in each field.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    /// The last epoch that uses the log.
    discarded: BTreeMap<PartitionId, u32>,
    /// The local start of a sole replica when its checkpoint was last copied.
    copied: BTreeMap<PartitionId, Offset>,
}

impl Renewals {
    pub(super) fn forget(&mut self, id: PartitionId) {
        self.discarded.remove(&id);
        self.copied.remove(&id);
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

    /// Lets a sole replica whose records are tiered or all deleted outlive the loss of `meta` ([`repaired::copy_checkpoint`]).
    pub(crate) async fn copy_checkpoint(&self, partition: &Partition) {
        let (id, start, engine) = (partition.id(), partition.local_start(), self.engine.clone());
        let is_needed =
            start > Offset(0) && (partition.has_remote_records() || start == partition.end());
        let is_sole =
            || self.controller.image().placement(id).is_some_and(|it| it.brokers.len() == 1);
        if !is_needed || self.renewals.lock().copied.get(&id) == Some(&start) || !is_sole() {
            return;
        }
        partition.save_checkpoint();
        let copying = spawn_blocking(move || {
            let checkpoint =
                log_of(&engine, id)?.map(|log| log.checkpoint()).transpose()?.flatten();
            repaired::copy_checkpoint(&engine, id, checkpoint.as_deref())
        });
        if let Ok(Ok(())) = copying.await {
            self.renewals.lock().copied.insert(id, start);
        }
    }

    /// Stops a running replica, changes its log with the blocking `work`, and starts it again.
    pub(crate) async fn restart(
        &self,
        id: PartitionId,
        work: impl FnOnce() -> io::Result<()> + Send + 'static,
    ) -> Result<(), String> {
        let _reconciling = self.tracker.lock().await;
        let wanted = delta::wanted(&self.controller.image(), self.broker, id);
        let is_running =
            |wanted: &Wanted| self.get(id).is_some_and(|it| it.replica() == wanted.replica);
        let Some(wanted) = wanted.filter(is_running) else { return Ok(()) };
        self.stop(id).await;
        let done = spawn_blocking(work).await.map_err(io::Error::other).flatten();
        self.classify(id, wanted.keyed);
        self.start_or_fence(wanted).await?;
        self.version.send_modify(|version| *version += 1);
        done.map_err(|error| error.to_string())
    }

    /// Prepares a log that may have lost entries under its Raft id (`server/replication/src/consensus/recovery/floors.rs`).
    pub(super) async fn resume_outdated(
        &self,
        log: &PartitionLog,
        wanted: &Wanted,
    ) -> io::Result<()> {
        let (floors, placed) = (&self.network().floors, &wanted.partition);
        let announced = self.controller.image().leader(placed.group).map(|(_, term)| term);
        if let Some(term) =
            announced.filter(|_| floors.has_resumed() && !placed.is_renewing(self.broker))
        {
            if placed.brokers == [self.broker] && !placed.is_moving() {
                self.restart_alone(log, wanted.replica).await?;
            } else if floors.permit(placed.group, None) {
                // The partition is younger than the copies of all its replicas.
                consensus::begin(log, wanted.replica, &placed.replicas(), term).await?;
            }
        }
        floors.raise_term(log, wanted.replica, announced.unwrap_or_default())
    }

    /// Makes a running replica the only voter, because the one before it was lost during a reassignment.
    pub(crate) async fn take_over(
        &self,
        log: PartitionLog,
        replica: ReplicaId,
    ) -> Result<(), String> {
        let work = self.restart_after_loss(&log, replica).await.map_err(|e| e.to_string())?;
        self.restart(log.id(), work).await
    }
}
