//! Splits a large snapshot into chunks and reassembles it, so that other groups' appends pass between them.
//!
//! Invariants:
//! - A snapshot is assembled only from consecutive chunks of one transfer. After a gap the leader starts again.
//! - Incomplete snapshots are bounded in number and bytes, and the next transfer discards those that were abandoned.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BytesMut;
use tokio::time::Instant;

use jangbu_base::protocol::proto::peer::{RaftVote, Snapshot, SnapshotChunk};

const CHUNK_BYTES: usize = 1 << 20;
/// Over all incomplete snapshots of a node. One frame holds no more.
const HELD_BYTES_MAX: usize = 1 << 30;
const TRANSFERS_MAX: usize = HELD_BYTES_MAX / CHUNK_BYTES;
/// A transfer without a chunk for this long was abandoned.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The messages that carry a snapshot. `stream` tells this transfer from the sender's others.
pub(crate) fn split(mut whole: Snapshot, stream: u64) -> Vec<Snapshot> {
    if whole.data.len() <= CHUNK_BYTES {
        return vec![whole];
    }
    let all = std::mem::take(&mut whole.data);
    let message = |start: usize| {
        let end = all.len().min(start + CHUNK_BYTES);
        let (offset, data, last) = (start as u64, all.slice(start..end), end == all.len());
        Snapshot { chunk: Some(SnapshotChunk { stream, offset, data, last }), ..whole.clone() }
    };
    (0..all.len()).step_by(CHUNK_BYTES).map(message).collect()
}

#[derive(Debug)]
struct Partial {
    transfer: (RaftVote, u64),
    data: BytesMut,
    heard: Instant,
}

/// The snapshots that a node is receiving, by group and sender.
#[derive(Debug, Default)]
pub(crate) struct Assembly(BTreeMap<(u32, u64), Partial>);

impl Assembly {
    /// Takes in a message, and returns the snapshot once it is complete.
    ///
    /// # Errors
    /// Why the transfer must start again.
    pub(crate) fn add(
        &mut self,
        mut sent: Snapshot,
        now: Instant,
    ) -> Result<Option<Snapshot>, String> {
        self.0.retain(|_, partial| now - partial.heard < SILENCE_MAX);
        let Some(chunk) = sent.chunk.take() else { return Ok(Some(sent)) };
        let vote = sent.vote.ok_or("the message has no vote")?;
        let (key, transfer) = ((sent.group, vote.replica), (vote, chunk.stream));
        let earlier = self.0.remove(&key).filter(|partial| partial.transfer == transfer);
        let mut data = earlier.map(|partial| partial.data).unwrap_or_default();
        if chunk.offset != data.len() as u64 {
            return Err(format!("the snapshot chunk at byte {} is out of order", chunk.offset));
        }
        let held: usize = self.0.values().map(|partial| partial.data.len()).sum();
        if held + data.len() + chunk.data.len() > HELD_BYTES_MAX || self.0.len() >= TRANSFERS_MAX {
            return Err("this node is receiving too much snapshot data; retry".to_owned());
        }
        data.extend_from_slice(&chunk.data);
        if chunk.last {
            return Ok(Some(Snapshot { data: data.freeze(), ..sent }));
        }
        self.0.insert(key, Partial { transfer, data, heard: now });
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(bytes: usize) -> Snapshot {
        let data = (0..251_u8).cycle().take(bytes).collect();
        Snapshot { vote: Some(RaftVote::default()), data, ..Snapshot::default() }
    }

    #[test]
    fn a_snapshot_is_complete_with_its_last_chunk() {
        for bytes in [0, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES] {
            let (mut assembly, now) = (Assembly::default(), Instant::now());
            let mut messages = split(snapshot(bytes), 1);
            assert_eq!(messages.len(), bytes.div_ceil(CHUNK_BYTES).max(1));
            let last = messages.pop().unwrap();
            assert!(messages.into_iter().all(|sent| assembly.add(sent, now) == Ok(None)));
            assert!(assembly.add(last, now) == Ok(Some(snapshot(bytes))));
            assert!(assembly.0.is_empty());
        }
    }

    #[test]
    fn a_chunk_after_a_gap_a_silence_or_another_transfer_is_refused() {
        let [one, other] = [1, 2].map(|stream| split(snapshot(3 * CHUNK_BYTES), stream));
        let (mut assembly, now) = (Assembly::default(), Instant::now());
        for (next, at) in [(&one[2], now), (&other[1], now), (&one[1], now + SILENCE_MAX)] {
            assert!(assembly.add(one[0].clone(), now).is_ok());
            assert!(assembly.add(next.clone(), at).is_err());
        }
    }
}
