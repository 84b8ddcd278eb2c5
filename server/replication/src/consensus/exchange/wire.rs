//! openraft's messages as those of `proto/peer.proto` and back.
//!
//! Invariants:
//! - Bytes from the network are never trusted: openraft takes it for granted that entries follow each other, that
//!   terms do not fall and that only an elected leader sends entries, and ends the group or the process where they
//!   do not. So all of it is checked here.
//! - A payload that was stored on one node is stored as the same bytes on another.
//!
//! Not here: frames (`peer`), who is asked (`network.rs`) and who responds (`router.rs`).

mod stage;

use bytes::Bytes;
use jangbu_engine::{EntryKind, at_rest};
use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};

use crate::consensus::shared::api::ReplicaId;
use crate::consensus::shared::codec;
use crate::consensus::shared::types::{
    Entry, LogId, Payload, SnapshotMeta, StoredMembership, Types, Vote,
};
use jangbu_base::protocol::proto::peer as proto;

pub(crate) use self::stage::{piece, staged, to_stage, to_staged};

/// The largest term: Kafka's leader epoch is an `i32`.
const TERM_MAX: u64 = i32::MAX.cast_unsigned() as u64;

/// Which replica of which group a message is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct To {
    pub(crate) group: u32,
    pub(crate) replica: ReplicaId,
}

pub(crate) fn to_log_id(id: &LogId) -> proto::LogId {
    proto::LogId { term: id.committed_leader_id().term, index: id.index() }
}

fn optional(id: Option<&LogId>) -> Option<proto::LogId> {
    id.map(to_log_id)
}

fn log_id(id: proto::LogId) -> Result<LogId, String> {
    if id.term > TERM_MAX || id.index == u64::MAX {
        return Err(format!("invalid log ID {}-{}", id.term, id.index));
    }
    Ok(LogId::new_term_index(id.term, id.index))
}

fn optional_log_id(id: Option<proto::LogId>) -> Result<Option<LogId>, String> {
    id.map(log_id).transpose()
}

pub(crate) fn to_vote(vote: &Vote) -> proto::RaftVote {
    let leader = vote.leader_id();
    proto::RaftVote { term: leader.term, replica: leader.voted_for, committed: vote.is_committed() }
}

fn vote(vote: Option<proto::RaftVote>) -> Result<Vote, String> {
    let vote = vote.ok_or("the message has no vote")?;
    if vote.term > TERM_MAX {
        return Err(format!("term {} is out of range", vote.term));
    }
    Ok(if vote.committed {
        Vote::new_committed(vote.term, vote.replica)
    } else {
        Vote::new(vote.term, vote.replica)
    })
}

/// The vote of a replica that was elected: only such a one may change logs.
fn leaders_vote(given: Option<proto::RaftVote>) -> Result<Vote, String> {
    let vote = vote(given)?;
    if vote.is_committed() {
        Ok(vote)
    } else {
        Err(format!("vote {vote} is not from an elected leader"))
    }
}

/// Refuses a request with the vote of its `receiver`, which openraft would take for that replica's own.
fn from_other(vote: Vote, receiver: u64) -> Result<Vote, String> {
    if vote.leader_id().voted_for == receiver {
        return Err(format!("vote {vote} names the replica that the request is for"));
    }
    Ok(vote)
}

fn kind_number(kind: EntryKind) -> u32 {
    match kind {
        EntryKind::Batch => 1,
        EntryKind::Blank => 2,
        EntryKind::Membership => 3,
        EntryKind::Command => 4,
    }
}

pub(crate) fn to_entry(entry: Entry) -> (proto::Entry, Bytes) {
    let (kind, payload) = match entry.payload {
        EntryPayload::Blank => (EntryKind::Blank, Bytes::new()),
        EntryPayload::Normal(payload) => (payload.kind, payload.bytes),
        EntryPayload::Membership(m) => (EntryKind::Membership, codec::encode_membership(&m)),
    };
    let id = to_log_id(&entry.log_id);
    let entry = proto::Entry {
        term: id.term,
        index: id.index,
        kind: kind_number(kind),
        // A payload of 4 GiB would not have been taken in.
        payload_bytes: u32::try_from(payload.len()).unwrap_or(u32::MAX),
    };
    (entry, payload)
}

fn entry(entry: proto::Entry, payload: Bytes) -> Result<Entry, String> {
    if usize::try_from(entry.payload_bytes) != Ok(payload.len()) {
        return Err(format!("payload size mismatch in entry {}", entry.index));
    }
    let normal = |kind, payload| EntryPayload::Normal(Payload::new(kind, payload));
    let decoded = match entry.kind {
        1 => {
            let verified = at_rest::verify(&payload).map(drop).map_err(|e| e.to_string());
            verified.map(|()| normal(EntryKind::Batch, payload))
        }
        2 if payload.is_empty() => Ok(EntryPayload::Blank),
        3 => codec::decode_membership(&payload)
            .map(EntryPayload::Membership)
            .map_err(|e| e.to_string()),
        4 => Ok(normal(EntryKind::Command, payload)),
        kind => Err(format!("invalid entry kind {kind} or invalid payload for that kind")),
    };
    let payload = decoded.map_err(|why| format!("entry {}: {why}", entry.index))?;
    let log_id = log_id(proto::LogId { term: entry.term, index: entry.index })?;
    Ok(Entry { log_id, payload })
}

/// The entries of an append, each behind the one before it and none of a later term than `term`. They are put into `entries`.
fn entries(
    mut entries: Vec<Entry>,
    sent: Vec<proto::Entry>,
    payloads: impl ExactSizeIterator<Item = Bytes>,
    previous: Option<&LogId>,
    term: u64,
) -> Result<Vec<Entry>, String> {
    if sent.len() != payloads.len() {
        return Err(format!(
            "entry count {} does not match payload count {}",
            sent.len(),
            payloads.len()
        ));
    }
    let mut last = previous.map(to_log_id);
    entries.clear();
    entries.reserve_exact(sent.len());
    for (next, payload) in sent.into_iter().zip(payloads) {
        let (term_min, index) = last.map_or((0, 0), |last| (last.term, last.index + 1));
        if next.index != index || next.term < term_min || next.term > term {
            return Err(format!("entry {}-{} cannot follow {last:?}", next.term, next.index));
        }
        last = Some(proto::LogId { term: next.term, index });
        entries.push(entry(next, payload)?);
    }
    Ok(entries)
}

pub(crate) fn to_append(
    to: To,
    request: AppendEntriesRequest<Types>,
    strict: bool,
) -> (proto::Append, Vec<Bytes>) {
    let (entries, payloads) = request.entries.into_iter().map(to_entry).unzip();
    let append = proto::Append {
        strict,
        group: to.group,
        replica: to.replica.0,
        vote: Some(to_vote(&request.vote)),
        previous: optional(request.prev_log_id.as_ref()),
        committed: optional(request.leader_commit.as_ref()),
        entries,
        ..proto::Append::default()
    };
    (append, payloads)
}

pub(crate) fn append(
    sent: proto::Append,
    payloads: impl IntoIterator<Item = Bytes, IntoIter: ExactSizeIterator>,
) -> Result<AppendEntriesRequest<Types>, String> {
    append_in(Vec::new(), sent, payloads)
}

/// As [`append`], and reuses the allocation of `buffer` for the entries.
pub(crate) fn append_in(
    buffer: Vec<Entry>,
    sent: proto::Append,
    payloads: impl IntoIterator<Item = Bytes, IntoIter: ExactSizeIterator>,
) -> Result<AppendEntriesRequest<Types>, String> {
    let vote = from_other(leaders_vote(sent.vote)?, sent.replica)?;
    let prev_log_id = optional_log_id(sent.previous)?;
    let leader_commit = optional_log_id(sent.committed)?;
    let term = vote.leader_id().term;
    let known = [&prev_log_id, &leader_commit];
    if known.into_iter().flatten().any(|id| id.committed_leader_id().term > term) {
        return Err(format!("the leader of term {term} refers to entries of a later term"));
    }
    let entries = entries(buffer, sent.entries, payloads.into_iter(), prev_log_id.as_ref(), term)?;
    // Within one log, ids and indexes have the same order.
    let mut ids = prev_log_id.iter().chain(entries.iter().map(|entry| &entry.log_id));
    if let Some(committed) = leader_commit
        && let Some(id) = ids.find(|id| committed.cmp(id) != committed.index.cmp(&id.index))
    {
        return Err(format!("committed entry {committed} and entry {id} cannot be in one log"));
    }
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

pub(crate) fn to_appended(result: AppendResult<Types>) -> proto::Appended {
    let result_is = |result: proto::appended::Result| i32::from(result);
    match result {
        Ok(matching) => proto::Appended {
            result: result_is(proto::appended::Result::Success),
            matching: optional(matching.as_ref()),
            vote: None,
        },
        Err(AppendError::Conflict { log_id: id, .. }) => proto::Appended {
            result: result_is(proto::appended::Result::Conflict),
            matching: Some(to_log_id(&id)),
            vote: None,
        },
        Err(AppendError::HigherVote(vote)) => proto::Appended {
            result: result_is(proto::appended::Result::HigherVote),
            matching: None,
            vote: Some(to_vote(&vote)),
        },
    }
}

/// The response to an append of `previous..=last`. Nobody may claim to hold more than was sent, or succeed without `previous`.
pub(crate) fn appended(
    response: proto::Appended,
    previous: Option<LogId>,
    last: Option<LogId>,
) -> Result<AppendResult<Types>, String> {
    match proto::appended::Result::try_from(response.result) {
        Ok(proto::appended::Result::Success | proto::appended::Result::Partial) => {
            let matching = optional_log_id(response.matching)?;
            let index = |id: Option<LogId>| id.map(|id| id.index);
            if !(previous..=last).contains(&matching)
                || !(index(previous)..=index(last)).contains(&index(matching))
            {
                return Err(format!(
                    "the follower reported match {matching:?} for an append from {previous:?} to {last:?}"
                ));
            }
            Ok(Ok(matching))
        }
        Ok(proto::appended::Result::Conflict) => {
            let previous =
                previous.ok_or("the follower reported a conflict at the start of the log")?;
            Ok(Err(AppendError::Conflict { log_id: previous, hint: None }))
        }
        Ok(proto::appended::Result::HigherVote) => {
            Ok(Err(AppendError::HigherVote(vote(response.vote)?)))
        }
        Err(_) => Err(format!("unknown append result {}", response.result)),
    }
}

pub(crate) fn to_vote_request(to: To, request: &VoteRequest<Types>) -> proto::Vote {
    proto::Vote {
        group: to.group,
        replica: to.replica.0,
        vote: Some(to_vote(&request.vote)),
        last: optional(request.last_log_id.as_ref()),
        leadership_transfer: request.leadership_transfer_from.is_some(),
        topic: 0,
    }
}

pub(crate) fn vote_request(sent: proto::Vote) -> Result<VoteRequest<Types>, String> {
    let vote = from_other(vote(sent.vote)?, sent.replica)?;
    if vote.is_committed() {
        return Err(format!("the vote request carries the already committed vote {vote}"));
    }
    Ok(VoteRequest::new(vote, optional_log_id(sent.last)?))
}

pub(crate) fn to_voted(response: &VoteResponse<Types>) -> proto::Voted {
    proto::Voted {
        vote: Some(to_vote(&response.vote)),
        granted: response.vote_granted,
        last: optional(response.last_log_id.as_ref()),
    }
}

pub(crate) fn voted(response: proto::Voted) -> Result<VoteResponse<Types>, String> {
    Ok(VoteResponse::new(vote(response.vote)?, optional_log_id(response.last)?, response.granted))
}

pub(crate) fn to_snapshot(
    to: To,
    vote: &Vote,
    meta: &SnapshotMeta,
    data: Bytes,
    staged: bool,
) -> proto::Snapshot {
    let membership = &meta.last_membership;
    proto::Snapshot {
        group: to.group,
        replica: to.replica.0,
        vote: Some(to_vote(vote)),
        last: optional(meta.last_log_id.as_ref()),
        membership_id: optional(membership.log_id().as_ref()),
        membership: codec::encode_membership(membership.membership()),
        data,
        staged,
        chunk: None,
    }
}

/// A snapshot, with the vote of the leader that sends it.
pub(crate) fn snapshot(sent: proto::Snapshot) -> Result<(Vote, SnapshotMeta, Bytes), String> {
    let vote = from_other(leaders_vote(sent.vote)?, sent.replica)?;
    let last = log_id(sent.last.ok_or("the snapshot has no last log ID")?)?;
    let membership_id = optional_log_id(sent.membership_id)?;
    if last.committed_leader_id().term > vote.leader_id().term || membership_id > Some(last) {
        return Err(format!("the snapshot up to {last} is invalid for vote {vote}"));
    }
    let membership = codec::decode_membership(&sent.membership).map_err(|e| e.to_string())?;
    let last_membership = StoredMembership::new(membership_id, membership);
    Ok((vote, SnapshotMeta { last_log_id: Some(last), last_membership }, sent.data))
}

pub(crate) fn installed(response: proto::Installed) -> Result<SnapshotResponse<Types>, String> {
    vote(response.vote).map(SnapshotResponse::new)
}

pub(crate) fn to_transfer(to: To, request: &TransferLeaderRequest<Types>) -> proto::Transfer {
    proto::Transfer {
        group: to.group,
        replica: to.replica.0,
        vote: Some(to_vote(request.from_leader())),
        to: *request.to_node_id(),
        last: optional(request.last_log_id()),
    }
}

pub(crate) fn transfer(sent: proto::Transfer) -> Result<TransferLeaderRequest<Types>, String> {
    let vote = leaders_vote(sent.vote)?;
    Ok(TransferLeaderRequest::new(vote, sent.to, optional_log_id(sent.last)?))
}

#[cfg(test)]
mod tests;
