//! How a Raft group runs on a log with entries that it cannot read.
//!
//! | openraft needs the entry to | Meanwhile |
//! |---|---|
//! | apply it, or truncate after it | It waits (`adapters/patience.rs`) |
//! | replicate it | It gets a stand-in (`shared/entries.rs`), and a follower that lacks the entry waits |
//! | start | The replica is held, because an unapplied entry may have changed the members |
//!
//! Once no replica has a copy, a batch outside any transaction is applied by its offsets alone, if its row is intact.
//!
//! Not here: the repair (`server/broker/src/tasks/repair.rs`).

use std::io;

use jangbu_engine::{Fault, Index};

use crate::consensus::adapters::state_machine::Applier;
use crate::consensus::shared::api::ReplicaId;
use crate::consensus::shared::codec::committed;
use crate::consensus::shared::log::{Log, durably, fault_at, holds, to_io};
use crate::repair::{Hold, Repairs};
use jangbu_base::platform::spawn_blocking;

/// The entry from which the repair wants the log truncated, if it is still faulty and not known to be committed.
pub(crate) fn discardable<L: Log>(applier: &Applier<L>, repairs: &Repairs) -> Option<Index> {
    let log = applier.log();
    let first = repairs.discard(log.id()).filter(|first| holds(log, *first))?.index;
    let decided = applier.applied_index().max(committed(log).map(|id| id.index));
    (decided < Some(first) && fault_at(log, first).is_some()).then_some(first)
}

/// Truncates entries that can never be committed. No Raft instance may run.
pub(crate) async fn discard<L: Log>(applier: &Applier<L>, repairs: &Repairs) -> io::Result<()> {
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
pub(crate) fn stays_held<L: Log>(applier: &Applier<L>, repairs: &Repairs) -> bool {
    let log = applier.log();
    repairs.hold(log.id()).is_some_and(|hold| {
        hold.faults == log.faults().entries && hold.lost == repairs.lost(log.id())
    }) && !repairs.is_abandoned(log.id())
        && discardable(applier, repairs).is_none()
}

/// Holds a replica that has failed to start, if an unapplied entry is faulty and may yet be repaired.
pub(crate) fn hold<L: Log>(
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
