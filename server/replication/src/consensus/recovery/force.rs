//! Gives a stopped group new voters without the consent of a majority, for recovery.
//!
//! Invariants, which the caller's plan provides:
//! - One replica per group, the source, gets the membership entry. So no two logs have different entries with one term and index.
//! - Every surviving replica has a new id, which no earlier membership contains. Only a replica that has the source's entry
//!   can therefore be a candidate, and Raft truncates or extends the other logs to match.
//! - The term is higher than that of every surviving entry and vote.
//!
//! All writes are queued in order and become durable with the engine's next sync. Each function can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use jangbu_engine::rules::succession;
use jangbu_engine::{
    EntryKind, Index, LogId as EngineLogId, LogState, NewEntry, Offset, PartitionLog, Term,
};
use openraft::EntryPayload;

use crate::consensus::shared::api::ReplicaId;
use crate::consensus::shared::codec::{self, Checkpoint};
use crate::consensus::shared::entries::to_engine;
use crate::consensus::shared::log::to_io;
use crate::consensus::shared::types::{Entry, LogId, Membership, StoredMembership, Vote, log_id};
use crate::mutation::{self, Mutation};

/// The term of a stored vote.
///
/// # Errors
/// If it does not decode.
pub fn vote_term(vote: &[u8]) -> io::Result<Term> {
    codec::decode_vote(vote).map(|vote| Term(vote.leader_id().term))
}

/// The voters of a membership entry.
///
/// # Errors
/// If it does not decode.
pub fn entry_voters(payload: &[u8]) -> io::Result<Vec<ReplicaId>> {
    Ok(codec::decode_membership(payload)?.voter_ids().map(ReplicaId).collect())
}

/// A decoded checkpoint.
#[derive(Debug, Default)]
pub struct Stored {
    pub applied: Option<EngineLogId>,
    pub voters: Vec<ReplicaId>,
    pub machine: Bytes,
}

/// Decodes a checkpoint.
///
/// # Errors
/// If it does not decode.
pub fn stored(checkpoint: &[u8]) -> io::Result<Stored> {
    let checkpoint = Checkpoint::decode(checkpoint)?;
    Ok(Stored {
        applied: checkpoint.applied.as_ref().map(codec::engine_log_id),
        voters: checkpoint.membership.voter_ids().map(ReplicaId).collect(),
        machine: checkpoint.machine,
    })
}

/// The last entry and the end offset of a partition's log as its next start would find them: a snapshot is stored before
/// the log is reset to it, and the node may have stopped in between.
///
/// # Errors
/// If the checkpoint does not decode, or the log has lost entries that were applied.
pub fn end(log: LogState, checkpoint: Option<&[u8]>) -> io::Result<Option<(EngineLogId, Offset)>> {
    let checkpoint = checkpoint.map(Checkpoint::decode).transpose()?.unwrap_or_default();
    let applied = checkpoint.applied.as_ref().map(codec::engine_log_id);
    if applied <= log.last {
        return Ok(log.last.map(|last| (last, log.end_offset)));
    }
    if checkpoint.boundary.map(|boundary| boundary.id) != checkpoint.applied {
        return Err(codec::invalid("log", "the last entry precedes the checkpoint"));
    }
    Ok(applied.map(|applied| (applied, Offset(checkpoint.next_offset))))
}

/// Raises the term of a replica, so that it rejects every earlier leader.
///
/// # Errors
/// If the engine has failed.
pub fn raise_term(log: &PartitionLog, replica: ReplicaId, term: Term) -> io::Result<()> {
    let vote = codec::encode_vote(&Vote::new(term.0, replica.0));
    log.save_vote(vote, Box::new(|_| {})).map_err(to_io)
}

/// Whether a log has begun, and its replica could still lead in a term below `term`.
pub fn is_below(log: &PartitionLog, term: Term) -> bool {
    let own = || log.vote().and_then(|vote| vote_term(&vote).ok());
    term > Term(0) && log.state().last.is_some() && own().is_none_or(|own| own < term)
}

/// Appends the entry that makes `voters` the members of a partition's group.
///
/// # Errors
/// If the engine has failed or the log is unreadable.
pub fn set_voters(log: &PartitionLog, voters: &[ReplicaId], term: Term) -> io::Result<()> {
    let end = end(log.state(), log.checkpoint().map_err(to_io)?.as_deref())?;
    let log_id = match end {
        Some((last, _)) if last.term == term => return Ok(()),
        Some((last, end_offset)) => {
            if log.state().last != Some(last) {
                log.reset(last, end_offset, Box::new(|_| {})).map_err(to_io)?;
            }
            LogId::new_term_index(term.0, last.index.0.saturating_add(1))
        }
        // As in `begin.rs`.
        None => LogId::new_term_index(0, 0),
    };
    let entry = Entry { log_id, payload: EntryPayload::Membership(membership(voters, voters)?) };
    log.append(vec![to_engine(entry)], Box::new(|_| {})).map_err(to_io)
}

/// Makes the renewed only replica of a partition its voter, in a term above the last that was `reported` or stored.
///
/// # Errors
/// As [`set_voters`].
pub fn restart(
    log: &PartitionLog,
    replica: ReplicaId,
    (reported, now_ms): (Term, i64),
) -> io::Result<Term> {
    let voted = log.vote().and_then(|vote| vote_term(&vote).ok());
    let stored = voted.max(log.state().last.map(|last| last.term)).unwrap_or_default();
    let term = succession::term_after(reported.max(stored), succession::UNREPORTED_TERMS, now_ms);
    raise_term(log, replica, term)?;
    set_voters(log, &[replica], term).map(|()| term)
}

/// Moves the end of a log ahead to `next`, after [`set_voters`] with the same `term`. A consumer that had read further finds
/// that its epoch has ended.
///
/// # Errors
/// If the engine has failed.
pub fn skip_to(log: &PartitionLog, next: Offset, term: Term) -> io::Result<()> {
    let LogState { last, end_offset, .. } = log.state();
    let indexes = (last.map_or(0, |last| last.index.0 + 1)..).map(Index);
    let entry = |(index, payload)| NewEntry { index, term, kind: EntryKind::Batch, payload };
    let entries: Vec<_> =
        indexes.zip(succession::gap_batches(end_offset, next)).map(entry).collect();
    if entries.is_empty() || mutation::is_on(Mutation::NoGap) {
        return Ok(());
    }
    log.append(entries, Box::new(|_| {})).map_err(to_io)
}

/// Starts an empty log from a snapshot of `machine`. Every survivor installs the same one.
///
/// # Errors
/// If the engine has failed.
pub fn install(
    log: &PartitionLog,
    (term, index): (Term, Index),
    (voters, members): (&[ReplicaId], &[ReplicaId]),
    machine: Bytes,
) -> io::Result<()> {
    let last = EngineLogId { term, index };
    let applied = Some(log_id(last));
    let membership = StoredMembership::new(applied, membership(voters, members)?);
    let checkpoint = Checkpoint { applied, membership, machine, ..Checkpoint::default() };
    log.save_checkpoint(checkpoint.encode(), None).map_err(to_io)?;
    log.reset(last, Offset(0), Box::new(|_| {})).map_err(to_io)
}

pub(crate) fn membership(voters: &[ReplicaId], members: &[ReplicaId]) -> io::Result<Membership> {
    let voters: BTreeSet<u64> = voters.iter().map(|voter| voter.0).collect();
    let members: BTreeMap<u64, ()> = members.iter().map(|member| (member.0, ())).collect();
    Membership::new(vec![voters], members).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::shared::boundary::Boundary;

    #[test]
    fn a_checkpoint_beyond_the_log_is_a_pending_snapshot_or_damage() {
        let id = |index| EngineLogId { term: Term(2), index: Index(index) };
        let (log_start_offset, end_offset) = (Offset(0), Offset(50));
        let log = LogState { purged: None, last: Some(id(5)), log_start_offset, end_offset };
        let end_with = |index, is_snapshot: bool| {
            let at = log_id(id(index));
            let boundary = is_snapshot.then_some(Boundary { id: at, next_offset: Offset(90) });
            let checkpoint =
                Checkpoint { applied: Some(at), boundary, next_offset: 90, ..Default::default() };
            end(log, Some(&checkpoint.encode())).ok()
        };
        assert_eq!(end_with(4, false), Some(Some((id(5), Offset(50)))));
        assert_eq!(end_with(9, true), Some(Some((id(9), Offset(90)))));
        assert_eq!(end_with(9, false), None);
    }
}
