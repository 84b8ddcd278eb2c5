//! Makes a log's vote and checkpoint agree with its entries again after a repair of the store.
//!
//! Invariants:
//! - Only a repaired store is changed, and only before the group starts. Each function can be repeated, and blocks.
//! - A sole replica keeps every record. A partition can start from an empty state anywhere in its log for that; the metadata log
//!   cannot, since that would drop topics.
//! - Nothing is made up for a log with other replicas (`repaired/proven.rs`).

mod proven;

use std::io;

use jangbu_base::protocol::proto::partition;
use jangbu_engine::inspect::Rebuilt;
use jangbu_engine::{Engine, Index, Offset, PartitionId, PartitionLog, Term};
use prost::Message;

use super::force;
use crate::consensus::shared::api::ReplicaId;
use crate::consensus::shared::boundary::Boundary;
use crate::consensus::shared::codec::{self, Checkpoint};
use crate::consensus::shared::log::{self, to_io};
use crate::consensus::shared::types::{LogId, StoredMembership, log_id};

/// Prepares the log of a partition that is placed on `voters`, and returns the log to use. A sole replica continues after
/// `last_term`.
///
/// # Errors
/// If the engine has failed.
pub fn resume_partition(
    (engine, log): (&Engine, &PartitionLog),
    replica: ReplicaId,
    voters: &[ReplicaId],
    last_term: Term,
) -> io::Result<PartitionLog> {
    let mut rebuilt = engine.rebuilt(log.id()).map_err(to_io)?;
    let is_sole =
        voters.len() <= 1 && voters.iter().all(|voter| voter.broker() == replica.broker());
    if let Some(copy) = checkpoint_copy(engine, log.id()).filter(|_| is_sole)
        && (rebuilt.is_some() || log.state().last.is_none())
    {
        rebuilt.get_or_insert_default().checkpoint_copy = Some(copy);
    }
    if let Some(rebuilt) = &rebuilt {
        if !is_sole {
            let log = proven::partition(engine, log, rebuilt, newest_checkpoint(log, rebuilt)?);
            return finish(engine, &log.map_err(to_io)?, replica, Term(0));
        }
        log_losses(engine, log);
        mend_checkpoint(log, rebuilt, replica, voters)?;
    }
    // A log may have vanished entirely, and there is no other replica to copy it from.
    if log.state().last.is_none() && voters == [replica] {
        force::set_voters(log, voters, Term(0))?;
    } else if rebuilt.is_none() {
        return Ok(log.clone());
    }
    finish(engine, log, replica, last_term)
}

fn copy_name(id: PartitionId) -> String {
    format!("checkpoint.{id}")
}

fn checkpoint_copy(engine: &Engine, id: PartitionId) -> Option<Vec<u8>> {
    engine.node_value(&copy_name(id)).ok().flatten().filter(|copy| !copy.is_empty())
}

/// Copies a log's checkpoint to another column family, or with `None` removes the copy. Once records have left the disk, nothing else
/// could tell a repair where the log ends and what its remote tier holds.
///
/// # Errors
/// If the engine has failed.
pub fn copy_checkpoint(
    engine: &Engine,
    id: PartitionId,
    checkpoint: Option<&[u8]>,
) -> jangbu_engine::Result<()> {
    if checkpoint_copy(engine, id).as_deref() == checkpoint {
        return Ok(());
    }
    engine.set_node_value(&copy_name(id), checkpoint.unwrap_or_default())
}

fn log_losses(engine: &Engine, log: &PartitionLog) {
    let (partition, report) = (log.id(), engine.salvage_report().unwrap_or_default());
    for loss in report.losses.iter().filter(|loss| loss.partition == partition) {
        if let Some(end) = loss.end {
            jangbu_log::error!(%partition, start = %loss.start, %end, "the only replica has lost these offsets");
        }
    }
}

fn newest_checkpoint(log: &PartitionLog, rebuilt: &Rebuilt) -> io::Result<Checkpoint> {
    let stored = log.checkpoint().map_err(to_io)?;
    let both = [rebuilt.checkpoint_copy.as_deref(), stored.as_deref()].into_iter().flatten();
    let both = both.filter_map(|bytes| Checkpoint::decode(bytes).ok());
    Ok(both.max_by_key(|checkpoint| checkpoint.applied).unwrap_or_default())
}

fn mend_checkpoint(
    log: &PartitionLog,
    rebuilt: &Rebuilt,
    replica: ReplicaId,
    voters: &[ReplicaId],
) -> io::Result<()> {
    let stored = newest_checkpoint(log, rebuilt)?;
    if let Some(applied) = stored.applied.as_ref().map(codec::engine_log_id)
        && reaches(&stored, rebuilt)
    {
        let state = log.state();
        if log::holds(log, applied) {
            return log.save_checkpoint(stored.encode(), None).map_err(to_io);
        }
        if state.log_start_offset == state.end_offset {
            // No record is left, so the offsets can continue where they were.
            let end = Offset(stored.next_offset);
            log.save_checkpoint(stored.encode(), None).map_err(to_io)?;
            return log.reset(applied, end, Box::new(|_| {})).map_err(to_io);
        }
    }
    // The local log cannot tell which records are in the remote tier.
    let tier = partition::Checkpoint::decode(stored.machine).unwrap_or_default().tier;
    let tier = tier.filter(|tier| tier.start < tier.local_start);
    if let Some(tier) = &tier {
        // Only a later term can shorten or replace the tier.
        force::raise_term(log, replica, Term(voted_term(log).0.max(tier.term) + 1))?;
    }
    let machine = partition::Checkpoint { tier, ..Default::default() }.encode_to_vec().into();
    let mut checkpoint = Checkpoint { machine, ..Checkpoint::default() };
    if let Some((last, next_offset)) = rebuilt.complete_after {
        let first = Some(LogId::new_term_index(0, 0));
        checkpoint.membership = StoredMembership::new(first, force::membership(voters, voters)?);
        (checkpoint.applied, checkpoint.next_offset) = (Some(log_id(last)), next_offset.0);
    }
    // The boundary is otherwise read from the first entry.
    if let Some((purged, fault)) = log.state().purged.zip(log.faults().entries.first())
        && fault.entries.start.0 == purged.index.0 + 1
    {
        checkpoint.boundary =
            Some(Boundary { id: log_id(purged), next_offset: fault.offsets.start });
    }
    log.save_checkpoint(checkpoint.encode(), None).map_err(to_io)
}

/// Prepares the metadata log, and returns the log to use.
///
/// # Errors
/// If the engine has failed, or the metadata cannot be recovered.
pub fn resume_metadata(
    engine: &Engine,
    log: &PartitionLog,
    replica: ReplicaId,
    has_peers: bool,
) -> io::Result<PartitionLog> {
    let Some(rebuilt) = engine.rebuilt(log.id()).map_err(to_io)? else { return Ok(log.clone()) };
    let newest = newest_checkpoint(log, &rebuilt)?;
    if has_peers {
        let log = proven::metadata(engine, log, &rebuilt, &newest);
        return finish(engine, &log.map_err(to_io)?, replica, Term(0));
    }
    let applied = newest.applied.as_ref().map(codec::engine_log_id);
    if !reaches(&newest, &rebuilt) && !undo_newest(log, &newest, &rebuilt)? {
        return Err(io::Error::other(
            "the metadata log has lost entries that no checkpoint covers, so the topics are \
             unknown; no records were deleted; restore the data directory from a backup",
        ));
    }
    if let Some(applied) = applied {
        log.save_checkpoint(newest.encode(), None).map_err(to_io)?;
        if !log.faults().is_empty() && log::holds(log, applied) {
            // Nobody needs the lost entries.
            if log.state().last == Some(applied) {
                log.reset(applied, Offset(newest.next_offset), Box::new(|_| {})).map_err(to_io)?;
            } else {
                log.purge(applied).map_err(to_io)?;
            }
        }
    } else if log.state().last.is_none() && log.vote().is_some() {
        return Err(io::Error::other(
            "the metadata log is lost, so the topics are unknown; no records were deleted; \
             restore the data directory from a backup",
        ));
    }
    finish(engine, log, replica, applied.map_or(Term(0), |applied| applied.term))
}

/// Cuts the metadata log at its first unapplied hole, if that is at its end or was in the WAL. Returns whether the rest follows
/// the checkpoint.
fn undo_newest(log: &PartitionLog, checkpoint: &Checkpoint, rebuilt: &Rebuilt) -> io::Result<bool> {
    let (state, applied) = (log.state(), checkpoint.applied.as_ref().map(codec::engine_log_id));
    let next = proven::after(applied);
    if proven::after(state.purged) > next {
        return Ok(false);
    }
    let Some(hole) = log.faults().entries.into_iter().find(|fault| fault.entries.end > next) else {
        return Ok(true);
    };
    if hole.entries.end < rebuilt.after_gap.unwrap_or(proven::after(state.last)) {
        return Ok(false);
    }
    jangbu_log::error!(index = %hole.entries.start.max(next), "metadata changes from this entry on are lost");
    let cut = match applied.filter(|_| hole.entries.start <= next) {
        Some(applied) => log.reset(applied, Offset(checkpoint.next_offset), Box::new(|_| {})),
        None => log.truncate_after(hole.entries.start.0.checked_sub(1).map(Index)),
    };
    cut.map_err(to_io)?;
    if let Some(last) = log.state().last {
        codec::save_committed(log, &log_id(last)).map_err(to_io)?;
    }
    Ok(true)
}

/// Whether the log has all entries after the checkpoint.
fn reaches(checkpoint: &Checkpoint, rebuilt: &Rebuilt) -> bool {
    let applied = checkpoint.applied.as_ref().map(codec::engine_log_id);
    let needed = rebuilt.complete_after.map(|(last, _)| last);
    applied >= needed && applied.map(|id| id.index) >= needed.map(|id| id.index)
}

fn voted_term(log: &PartitionLog) -> Term {
    log.vote().and_then(|vote| force::vote_term(&vote).ok()).unwrap_or_default()
}

/// The next leader's term must exceed that of every entry, so a missing or outdated vote is replaced.
fn finish(
    engine: &Engine,
    log: &PartitionLog,
    replica: ReplicaId,
    term: Term,
) -> io::Result<PartitionLog> {
    let term = log.state().last.map_or(term, |last| last.term.max(term));
    if voted_term(log) < term {
        force::raise_term(log, replica, term)?;
    }
    engine.forget_rebuilt(log.id()).map_err(to_io)?;
    Ok(log.clone())
}
