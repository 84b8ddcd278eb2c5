//! The messages that bring what was compacted below a snapshot: pieces of batches, and what a replica says to one.
//!
//! Invariant: what is staged is whole batches whose checksums fit, each behind the one before it and below the snapshot.
//! A stored batch may have fewer records than offsets, or none.

use bytes::Bytes;
use jangbu_engine::Offset;
use jangbu_engine::batch::{Header, LENGTH_OVERHEAD};

use super::{To, leaders_vote, log_id, to_log_id, to_vote, vote};
use crate::consensus::exchange::staging::{Piece, StageResponse};
use jangbu_base::protocol::proto::peer as proto;

pub(crate) fn to_stage(to: To, piece: &Piece) -> proto::Stage {
    let bytes: usize = piece.batches.iter().map(Bytes::len).sum();
    proto::Stage {
        group: to.group,
        replica: to.replica.0,
        vote: Some(to_vote(&piece.vote)),
        stream: piece.stream,
        piece: piece.number,
        last: Some(to_log_id(&piece.last)),
        next_offset: piece.next_offset.0,
        complete: piece.complete,
        // A frame that large is not sent.
        payload_bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
    }
}

pub(crate) fn piece(sent: &proto::Stage, payloads: Vec<Bytes>) -> Result<Piece, String> {
    let vote = leaders_vote(sent.vote)?;
    let last = log_id(sent.last.ok_or("the snapshot chunk has no last log ID")?)?;
    if last.committed_leader_id().term > vote.leader_id().term || sent.next_offset < 0 {
        return Err(format!("the snapshot up to {last} is invalid for vote {vote}"));
    }
    let next_offset = Offset(sent.next_offset);
    let batches = batches(payloads, next_offset)?;
    let (stream, number, complete) = (sent.stream, sent.piece, sent.complete);
    Ok(Piece { vote, stream, number, last, next_offset, complete, batches })
}

/// Cuts batches apart that lie back to back.
fn batches(payloads: Vec<Bytes>, until: Offset) -> Result<Vec<Bytes>, String> {
    let mut found = Vec::new();
    let mut end = Offset(0);
    for mut rest in payloads {
        while !rest.is_empty() {
            let batch = first(&mut rest).ok_or("invalid record batch in a snapshot chunk")?;
            let header = Header::parse_stored(&batch).map_err(|e| e.to_string())?;
            header.verify_crc(&batch).map_err(|e| e.to_string())?;
            let next = header.base_offset.0.checked_add(header.offset_count().into());
            let next = next.ok_or("batch offset overflow")?;
            if header.base_offset < end || next > until.0 {
                return Err(format!(
                    "the batch at offset {} is out of order or out of range",
                    header.base_offset
                ));
            }
            end = Offset(next);
            found.push(batch);
        }
    }
    Ok(found)
}

/// The bytes of the first batch, by the length that it states.
fn first(rest: &mut Bytes) -> Option<Bytes> {
    let length = rest.get(8..LENGTH_OVERHEAD)?.try_into().ok()?;
    let length = usize::try_from(i32::from_be_bytes(length)).ok()?.checked_add(LENGTH_OVERHEAD)?;
    (length <= rest.len()).then(|| rest.split_to(length))
}

pub(crate) fn to_staged(response: &StageResponse) -> proto::Staged {
    proto::Staged { vote: Some(to_vote(&response.vote)), held: response.held }
}

pub(crate) fn staged(response: proto::Staged) -> Result<StageResponse, String> {
    Ok(StageResponse { vote: vote(response.vote)?, held: response.held })
}
