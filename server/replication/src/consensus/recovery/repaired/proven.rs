//! Reduces a repaired log that has other replicas to what is provably a Raft log with a checkpoint of its own. The leader sends
//! the rest.
//!
//! Invariants:
//! - Only a log with derived metadata is cut, and its replica does not vote until it has caught up.
//! - Entries leave a log only once the quarantine has them, from where they can still be donated.
//! - No fault remains after the checkpoint: its entries may never have been committed, so no peer need have them.
//! - The aborted-transaction index comes from a replay. A repair derives it from the entries that survive, so it may be wrong.

use jangbu_base::protocol::proto;
use jangbu_engine::inspect::Rebuilt;
use jangbu_engine::{Engine, Index, LogId, Offset, PartitionLog, Result};
use prost::Message;

use crate::consensus::shared::boundary::{Boundary, Memberships};
use crate::consensus::shared::codec::{self, Checkpoint};
use crate::consensus::shared::log::holds;

/// The index after an entry, or the first of all.
pub(super) fn after(id: Option<LogId>) -> Index {
    Index(id.map_or(0, |id| id.index.0.saturating_add(1)))
}

pub(super) fn partition(
    engine: &Engine,
    log: &PartitionLog,
    rebuilt: &Rebuilt,
    mut checkpoint: Checkpoint,
) -> Result<PartitionLog> {
    if !rebuilt.is_derived {
        return Ok(log.clone());
    }
    if covers_transactions(&checkpoint) || usable_end(log, rebuilt, &checkpoint).is_none() {
        checkpoint = at_boundary(checkpoint);
    }
    log.forget_aborted(Offset(checkpoint.next_offset))?;
    // A boundary is stored before the log is purged to it, so it confirms a guess.
    let boundary = checkpoint.boundary.map(|boundary| codec::engine_log_id(&boundary.id));
    let has_start = !rebuilt.is_start_guessed || boundary == log.state().purged;
    match usable_end(log, rebuilt, &checkpoint).filter(|_| has_start) {
        Some(end) => cut(engine, log, &checkpoint, end),
        None => empty(engine, log),
    }
}

/// A checkpoint of the metadata log stands for all entries up to it.
pub(super) fn metadata(
    engine: &Engine,
    log: &PartitionLog,
    rebuilt: &Rebuilt,
    checkpoint: &Checkpoint,
) -> Result<PartitionLog> {
    if !rebuilt.is_derived {
        return Ok(log.clone());
    }
    let end = usable_end(log, rebuilt, checkpoint).filter(|_| !rebuilt.is_start_guessed);
    match (end, checkpoint.applied.as_ref().map(codec::engine_log_id)) {
        (Some(end), _) => cut(engine, log, checkpoint, end),
        (None, Some(applied)) => {
            engine.quarantine_store()?;
            log.save_checkpoint(checkpoint.encode(), None)?;
            log.reset(applied, Offset(checkpoint.next_offset), Box::new(|_| {}))?;
            Ok(log.clone())
        }
        (None, None) => empty(engine, log),
    }
}

/// Where the log must end if it starts from `checkpoint`; `None` if it cannot.
fn usable_end(log: &PartitionLog, rebuilt: &Rebuilt, checkpoint: &Checkpoint) -> Option<Index> {
    let (state, applied) = (log.state(), checkpoint.applied.as_ref().map(codec::engine_log_id));
    let hole = log.faults().entries.into_iter().find(|fault| fault.entries.end > after(applied));
    let limits = hole.map(|hole| hole.entries.start).into_iter().chain(rebuilt.unproven_from);
    let end = limits.fold(after(state.last), Index::min);
    let is_usable = (after(state.purged)..=end).contains(&after(applied))
        && applied.is_none_or(|applied| holds(log, applied))
        && log.settled().is_none_or(|compacted| compacted.upto.index < end)
        && (end == after(state.last) || keeps_cleaned(log, checkpoint, end));
    is_usable.then_some(end)
}

/// Whether a cut at `end` keeps all records for the sake of which compaction has removed or marked others.
fn keeps_cleaned(log: &PartitionLog, checkpoint: &Checkpoint, end: Index) -> bool {
    let until = log.cleaned_until();
    let last = end.0.checked_sub(1).map(Index);
    Offset(checkpoint.next_offset) >= until
        || last.is_some_and(|last| Boundary::at(log, last).is_ok_and(|it| it.next_offset >= until))
}

/// Whether the log has transactional batches between its boundary and the checkpoint.
fn covers_transactions(checkpoint: &Checkpoint) -> bool {
    let start = checkpoint.boundary.map_or(0, |boundary| boundary.next_offset.0);
    proto::partition::Checkpoint::decode(&checkpoint.machine[..])
        .is_ok_and(|machine| machine.transactional_end > start)
}

/// The snapshot that a leader with this checkpoint would send, or the empty state of a log that was never purged.
fn at_boundary(checkpoint: Checkpoint) -> Checkpoint {
    let Some(boundary) = checkpoint.boundary else { return Checkpoint::default() };
    let membership = Memberships::new(checkpoint.memberships).at(&boundary.id);
    Checkpoint {
        applied: Some(boundary.id),
        memberships: vec![membership.clone()],
        membership,
        next_offset: boundary.next_offset.0,
        ..checkpoint
    }
}

fn cut(
    engine: &Engine,
    log: &PartitionLog,
    checkpoint: &Checkpoint,
    end: Index,
) -> Result<PartitionLog> {
    if end == Index(0) {
        return empty(engine, log);
    }
    if checkpoint.applied.is_some() || log.checkpoint()?.is_some() {
        log.save_checkpoint(checkpoint.encode(), None)?;
    }
    if end < after(log.state().last) {
        jangbu_log::info!(partition = %log.id(), index = %end, "fetching the rest of a salvaged log from its leader");
        engine.quarantine_store()?;
        log.truncate_after(Some(Index(end.0 - 1)))?;
    }
    Ok(log.clone())
}

fn empty(engine: &Engine, log: &PartitionLog) -> Result<PartitionLog> {
    jangbu_log::warn!(partition = %log.id(), "refilling a salvaged log from its leader; its records stay in quarantine until then");
    engine.quarantine_log(log)
}
