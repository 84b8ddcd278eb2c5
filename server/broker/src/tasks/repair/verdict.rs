//! What the other replicas' responses say about entries that none of them has supplied.
//!
//! Invariant: an entry is declared uncommitted only on the word of voters that have forgotten nothing. A faulty copy, a purged
//! one and silence never count as absent (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage").

use std::collections::BTreeMap;
use std::ops::Range;

use jangbu_engine::{Index, LogId, Offset, Term};

use jangbu_base::protocol::proto::peer::EntriesRead;
use jangbu_replication::repair::FaultState;

#[derive(Debug, Clone)]
pub(super) enum DonorResponse {
    Silent,
    /// It has a copy, which does not fit on the local disk.
    NoSpace,
    Read(EntriesRead),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// This entry and those after it can never be committed.
    Uncommitted(LogId),
    NoSpace,
    /// A replica has replaced the entries by a snapshot or by compacted batches. Its log starts at this offset.
    Purged(Offset),
    Silent(Vec<i32>),
    Lost,
}

impl Verdict {
    pub(super) fn state(&self) -> FaultState {
        match self {
            Self::Uncommitted(_) | Self::NoSpace | Self::Purged(_) => FaultState::Repairing,
            Self::Silent(nodes) => FaultState::Waiting(nodes.clone()),
            Self::Lost => FaultState::Lost,
        }
    }
}

/// Judges `entries` of `term` on the node `own`, by the response of each other node with a replica.
pub(super) fn judge(
    own: i32,
    term: Term,
    entries: Range<u64>,
    responses: &BTreeMap<i32, &DonorResponse>,
) -> Verdict {
    let (mut reads, mut missing) = (BTreeMap::new(), Vec::new());
    for (node, response) in responses {
        match response {
            DonorResponse::Read(read) => drop(reads.insert(*node, read)),
            DonorResponse::Silent => missing.push(*node),
            DonorResponse::NoSpace => return Verdict::NoSpace,
        }
    }
    let uncommitted = uncommitted_from(own, term, entries.start, &reads);
    if let Some(index) = uncommitted.filter(|index| *index < entries.end) {
        return Verdict::Uncommitted(LogId { term, index: Index(index) });
    }
    let purged = reads.values().filter(|read| read.first > entries.start);
    match purged.map(|read| read.log_start).max() {
        Some(log_start) => Verdict::Purged(Offset(log_start)),
        None if missing.is_empty() => Verdict::Lost,
        None => Verdict::Silent(missing),
    }
}

/// The index from which the local entries of `term` can never be committed.
///
/// A bare majority that lacks an entry does not prove that: a silent leader may have counted the local copy, and may still
/// reach one more replica. Such a majority elects a leader by itself, and what that one commits is proof.
fn uncommitted_from(
    own: i32,
    term: Term,
    start: u64,
    reads: &BTreeMap<i32, &EntriesRead>,
) -> Option<u64> {
    let absent_from = |read: &EntriesRead| {
        (!read.voters.is_empty()).then(|| start.max(read.term_end).max(read.first))
    };
    let superseded = reads.values().filter_map(|read| {
        absent_from(read).filter(|_| read.committed.is_some_and(|id| id.term > term.0))
    });
    let mut voters = reads.values().flat_map(|read| &read.voters).filter(|node| **node != own);
    let unreplicated =
        voters.try_fold(None, |from, node| Some(from.max(Some(absent_from(reads.get(node)?)?))));
    let held_end = reads.values().map(|read| read.term_end.max(read.first)).max().unwrap_or(0);
    superseded.chain(unreplicated.flatten().map(|from| from.max(held_end))).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_base::protocol::proto::peer as proto;

    /// A voter whose entries of term 2 end at `term_end`.
    fn voter(term_end: u64) -> EntriesRead {
        EntriesRead { term_end, voters: vec![1, 2, 3], ..EntriesRead::default() }
    }

    fn judged(second: EntriesRead, third: &DonorResponse) -> Verdict {
        judge(1, Term(2), 10..14, &[(2, &DonorResponse::Read(second)), (3, third)].into())
    }

    fn uncommitted(index: u64) -> Verdict {
        Verdict::Uncommitted(LogId { term: Term(2), index: Index(index) })
    }

    #[test]
    fn entries_that_no_other_voter_has_are_uncommitted() {
        assert_eq!(judged(voter(0), &DonorResponse::Read(voter(10))), uncommitted(10));
        assert_eq!(judged(voter(12), &DonorResponse::Read(voter(10))), uncommitted(12));
    }

    #[test]
    fn one_voter_that_has_committed_a_later_term_without_them_is_enough() {
        let at = |term| Some(proto::LogId { term, index: 9 });
        let committed = |term, end| EntriesRead { committed: at(term), ..voter(end) };
        assert_eq!(judged(committed(3, 9), &DonorResponse::Silent), uncommitted(10));
        assert_eq!(judged(committed(2, 10), &DonorResponse::Silent), Verdict::Silent(vec![3]));
    }

    #[test]
    fn faulty_silent_purged_and_forgetful_replicas_are_not_absent() {
        let purged = EntriesRead { first: 14, log_start: 7, ..voter(0) };
        assert_eq!(judged(voter(0), &DonorResponse::Read(voter(14))), Verdict::Lost);
        assert_eq!(judged(voter(0), &DonorResponse::Silent), Verdict::Silent(vec![3]));
        assert_eq!(judged(voter(0), &DonorResponse::Read(purged)), Verdict::Purged(Offset(7)));
        assert_eq!(judged(voter(0), &DonorResponse::Read(EntriesRead::default())), Verdict::Lost);
    }

    #[test]
    fn a_sole_replica_discards_nothing() {
        assert_eq!(judge(1, Term(2), 10..14, &BTreeMap::new()), Verdict::Lost);
    }
}
