//! How a Raft group runs on a log with entries that it cannot read.
//!
//! | openraft needs the entry to | Meanwhile |
//! |---|---|
//! | apply it, or truncate after it | It waits ([`Patience`]) |
//! | replicate it | It gets a [`stand_in`], and a follower that lacks the entry waits |
//! | start | The replica is held, because an unapplied entry may have changed the members |
//!
//! Once no replica has a copy, a batch outside any transaction is applied by its offsets alone, if its row is intact.
//!
//! Not here: the repair (`server/broker/src/tasks/repair.rs`).

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use jangbu_engine::{EntryKind, Error as EngineError, Fault, Index, LogId, PartitionId};
use openraft::EntryPayload;
use tokio_util::sync::CancellationToken;

use super::log::{Log, holds};
use super::log_store::{durably, to_io};
use super::state_machine::Applier;
use super::types::{Entry, Payload, log_id};
use super::{ReplicaId, codec};
use crate::repair::{Hold, Repairs};
use jangbu_base::platform::spawn_blocking;

/// Lets the storage calls of one Raft instance wait for repairs.
#[derive(Debug, Default)]
pub(super) struct Patience {
    pub(super) repairs: Arc<Repairs>,
    /// Cancelled when the instance is shut down.
    pub(super) stopping: CancellationToken,
    /// The last entry that was applied when it started.
    pub(super) applied: Option<Index>,
    /// Whether its start has needed an entry that was faulty.
    pub(super) met_damage: AtomicBool,
}

impl Patience {
    /// Waits until a call that failed with `error` is worth repeating, or returns the error.
    pub(super) async fn wait(&self, id: PartitionId, error: io::Error) -> io::Result<()> {
        if corrupt_index(&error).is_none() || self.repairs.is_abandoned(id) {
            return Err(error);
        }
        self.stopping.run_until_cancelled(self.repairs.progress()).await;
        if self.stopping.is_cancelled() { Err(error) } else { Ok(()) }
    }
}

/// Where a read has met damage, if that is why it failed.
pub(super) fn corrupt_index(error: &io::Error) -> Option<Index> {
    match error.get_ref()?.downcast_ref()? {
        EngineError::Corrupt { index, .. } => Some(*index),
        _ => None,
    }
}

pub(super) fn fault_at(log: &impl Log, index: Index) -> Option<Fault> {
    log.faults().entries.into_iter().find(|fault| fault.entries.contains(&index))
}

/// The id of an entry, without reading it.
pub(super) fn id_at(log: &impl Log, index: Index) -> Option<LogId> {
    let epoch = log.epochs().into_iter().rfind(|epoch| epoch.first_index <= index)?;
    Some(LogId { term: epoch.term, index })
}

/// An entry with the right id and a payload that no replica would accept.
pub(super) fn stand_in(log: &impl Log, index: Index) -> Option<Entry> {
    let payload = EntryPayload::Normal(Payload::new(EntryKind::Batch, Bytes::new()));
    Some(Entry { log_id: log_id(id_at(log, index)?), payload })
}

pub(super) fn is_stand_in(entry: &Entry) -> bool {
    let EntryPayload::Normal(payload) = &entry.payload else { return false };
    payload.kind == EntryKind::Batch && payload.bytes.is_empty()
}

/// The last entry of the log that is known to be committed.
pub fn committed(log: &impl Log) -> Option<LogId> {
    let id = codec::engine_log_id(&codec::decode_log_id(&log.committed()?).ok()?);
    holds(log, id).then_some(id)
}

/// The entry from which the repair wants the log truncated, if it is still faulty and not known to be committed.
pub(super) fn discardable<L: Log>(applier: &Applier<L>, repairs: &Repairs) -> Option<Index> {
    let log = applier.log();
    let first = repairs.discard(log.id()).filter(|first| holds(log, *first))?.index;
    let decided = applier.applied_index().max(committed(log).map(|id| id.index));
    (decided < Some(first) && fault_at(log, first).is_some()).then_some(first)
}

/// Truncates entries that can never be committed. No Raft instance may run.
pub(super) async fn discard<L: Log>(applier: &Applier<L>, repairs: &Repairs) -> io::Result<()> {
    let Some(first) = discardable(applier, repairs) else { return Ok(()) };
    let (log, truncated) = (applier.log(), applier.log().clone());
    let last = first.0.checked_sub(1).map(Index);
    spawn_blocking(move || truncated.truncate_after(last)).await?.map_err(to_io)?;
    jangbu_log::warn!(log = %log.id(), %first, "truncated corrupt entries that were never committed");
    match log.vote() {
        Some(vote) => durably(|done| log.save_vote(vote, done)).await,
        None => Ok(()),
    }
}

/// Whether the replica is held, and nothing has changed that could let it start.
pub(super) fn stays_held<L: Log>(applier: &Applier<L>, repairs: &Repairs) -> bool {
    let log = applier.log();
    repairs.hold(log.id()).is_some_and(|hold| {
        hold.faults == log.faults().entries && hold.lost == repairs.lost(log.id())
    }) && !repairs.is_abandoned(log.id())
        && discardable(applier, repairs).is_none()
}

/// Holds a replica that has failed to start, if an unapplied entry is faulty and may yet be repaired.
pub(super) fn hold<L: Log>(
    replica: ReplicaId,
    lost: Vec<Fault>,
    applier: &Applier<L>,
    repairs: &Repairs,
) -> bool {
    let (id, faults) = (applier.log().id(), applier.log().faults().entries);
    let unapplied = Index(applier.applied_index().map_or(0, |applied| applied.0 + 1));
    if faults.iter().all(|fault| fault.entries.end <= unapplied) || repairs.is_abandoned(id) {
        return false;
    }
    if !repairs.is_held(id) {
        jangbu_log::warn!(log = %id, "the replica starts once its corrupt entries are repaired");
    }
    let voters: Vec<_> = applier.membership().voter_ids().map(ReplicaId).collect();
    let voters =
        voters.iter().filter(|_| voters.contains(&replica)).map(|id| id.broker()).collect();
    repairs.set_hold(id, Hold { faults, lost, applied: applier.applied_index(), voters });
    true
}
