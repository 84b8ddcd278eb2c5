//! Makes a log's vote and checkpoint agree with its entries again after `jangbu inspect repair`.
//!
//! Invariants:
//! - Only a repaired store is changed, and only before the group starts. Each function can be repeated, and blocks.
//! - A partition can start from an empty state anywhere in its log. The metadata log cannot: that would drop topics.

use std::io;

use jangbu_engine::inspect::Rebuilt;
use jangbu_engine::{Engine, Offset, PartitionLog, Term};

use super::codec::{self, Checkpoint};
use super::log_store::to_io;
use super::types::{LogId, StoredMembership, log_id};
use super::{ReplicaId, force, log};

/// Prepares the log of a partition that is placed on `voters`. `last_term` is the term after which new groups begin.
///
/// # Errors
/// If the engine has failed.
pub(crate) fn resume_partition(
    (engine, log): (&Engine, &PartitionLog),
    replica: ReplicaId,
    voters: &[ReplicaId],
    last_term: Term,
) -> io::Result<()> {
    let rebuilt = engine.rebuilt(log.id()).map_err(to_io)?;
    if let Some(rebuilt) = &rebuilt {
        mend_checkpoint(log, rebuilt, voters)?;
    }
    // A log may have vanished entirely, and there is no other replica to copy it from.
    if log.state().last.is_none() && voters == [replica] {
        force::set_voters(log, voters, Term(0))?;
    } else if rebuilt.is_none() {
        return Ok(());
    }
    finish(engine, log, replica, last_term)
}

fn mend_checkpoint(log: &PartitionLog, rebuilt: &Rebuilt, voters: &[ReplicaId]) -> io::Result<()> {
    let stored = log.checkpoint().map_err(to_io)?;
    let stored = stored.and_then(|bytes| Checkpoint::decode(&bytes).ok()).unwrap_or_default();
    if let Some(applied) = stored.applied.as_ref().map(codec::engine_log_id)
        && reaches(&stored, rebuilt)
    {
        let state = log.state();
        if log::holds(log, applied) {
            return Ok(());
        }
        if state.log_start_offset == state.end_offset {
            // No record is left, so the offsets can continue where they were.
            let end = Offset(stored.next_offset);
            return log.reset(applied, end, Box::new(|_| {})).map_err(to_io);
        }
    }
    let mut checkpoint = Checkpoint::default();
    if let Some((last, next_offset)) = rebuilt.complete_after {
        let first = Some(LogId::new_term_index(0, 0));
        checkpoint.membership = StoredMembership::new(first, force::membership(voters, voters)?);
        (checkpoint.applied, checkpoint.next_offset) = (Some(log_id(last)), next_offset.0);
    }
    log.save_checkpoint(checkpoint.encode(), None).map_err(to_io)
}

/// Prepares the metadata log.
///
/// # Errors
/// If the engine has failed, or the metadata cannot be recovered.
pub(crate) fn resume_metadata(
    engine: &Engine,
    log: &PartitionLog,
    replica: ReplicaId,
) -> io::Result<()> {
    let Some(rebuilt) = engine.rebuilt(log.id()).map_err(to_io)? else { return Ok(()) };
    let stored = log.checkpoint().map_err(to_io)?;
    let both = [rebuilt.checkpoint_copy.as_deref(), stored.as_deref()].into_iter().flatten();
    let both = both.filter_map(|bytes| Checkpoint::decode(bytes).ok());
    let newest = both.max_by_key(|checkpoint| checkpoint.applied).unwrap_or_default();
    let applied = newest.applied.as_ref().map(codec::engine_log_id);
    if !reaches(&newest, &rebuilt) {
        return Err(io::Error::other(
            "the metadata log has lost entries that no checkpoint covers, so the topics are \
             unknown; no records were deleted; restore the data directory from a backup",
        ));
    }
    if applied.is_some() {
        log.save_checkpoint(newest.encode(), None).map_err(to_io)?;
    } else if log.state().last.is_none() && log.vote().is_some() {
        return Err(io::Error::other(
            "the metadata log is lost, so the topics are unknown; no records were deleted; \
             restore the data directory from a backup",
        ));
    }
    finish(engine, log, replica, applied.map_or(Term(0), |applied| applied.term))
}

/// Whether the log has all entries after the checkpoint.
fn reaches(checkpoint: &Checkpoint, rebuilt: &Rebuilt) -> bool {
    let applied = checkpoint.applied.as_ref().map(codec::engine_log_id);
    let needed = rebuilt.complete_after.map(|(last, _)| last);
    applied >= needed && applied.map(|id| id.index) >= needed.map(|id| id.index)
}

/// The next leader's term must exceed that of every entry, so a missing or outdated vote is replaced.
fn finish(engine: &Engine, log: &PartitionLog, replica: ReplicaId, term: Term) -> io::Result<()> {
    let term = log.state().last.map_or(term, |last| last.term.max(term));
    let voted = log.vote().and_then(|vote| force::vote_term(&vote).ok());
    if voted.unwrap_or_default() < term {
        force::raise_term(log, replica, term)?;
    }
    engine.forget_rebuilt(log.id()).map_err(to_io)
}
