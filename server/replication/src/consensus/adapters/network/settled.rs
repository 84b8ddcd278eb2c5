//! Sends a snapshot, and before it what was compacted below it where the replica lacks that.
//!
//! Not here: why and how (`transfer.rs`), the other end (`staging.rs`).

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::Offset;
use openraft::RPCTypes;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::SnapshotResponse;

use super::{Refused, Way, read};
use crate::consensus::adapters::state_machine::next_offset;
use crate::consensus::adapters::transfer::{self, ATTEMPTS, PAUSE, PIECE_TIMEOUT};
use crate::consensus::exchange::space::PAUSE_MAX;
use crate::consensus::exchange::staging::{Piece, StageResponse};
use crate::consensus::exchange::{chunks, wire};
use crate::consensus::shared::types::{Types, Vote};
use crate::peer::{self, Lane, Request, Response};
use jangbu_base::protocol::proto::peer as proto;

type Snapshot = openraft::type_config::alias::SnapshotOf<Types, Bytes>;

fn unreadable(why: String) -> Refused {
    RPCError::Network(NetworkError::from_string(why))
}

impl Way {
    /// A snapshot with what belongs to it. `timeout` is that of each chunk of the snapshot.
    pub(super) async fn send(
        &self,
        vote: Vote,
        snapshot: Snapshot,
        timeout: Duration,
    ) -> Result<SnapshotResponse<Types>, Refused> {
        let next_offset = next_offset(&snapshot.snapshot).map_err(unreadable)?;
        let staged = self.source.start() < next_offset;
        let _held = if staged {
            let held = self.source.hold().await;
            let response = match self.bring(&vote, &snapshot, next_offset).await {
                Ok(response) => response,
                Err(error) => {
                    drop(held);
                    self.wait_for_space().await;
                    return Err(error);
                }
            };
            if response.vote > vote {
                return Ok(SnapshotResponse::new(response.vote));
            }
            Some(held)
        } else {
            None
        };
        let message = wire::to_snapshot(self.to, &vote, &snapshot.meta, snapshot.snapshot, staged);
        let (lane, stream) = (self.lane(), self.outbound.streams.fetch_add(1, Ordering::Relaxed));
        let mut installed = None;
        for message in chunks::split(message, stream) {
            installed = match self.call(lane, Request::Snapshot(message), Vec::new(), timeout).await
            {
                Ok(Response::Installed(installed)) => Some(installed),
                Ok(_) => return read(None, wire::installed),
                Err(error) => return Err(self.refused(&error, RPCTypes::InstallSnapshot, timeout)),
            };
        }
        read(installed, wire::installed)
    }

    /// Delays the next attempt if the replica has refused a piece for lack of space: a transfer begins anew each time.
    async fn wait_for_space(&self) {
        if self.refusals.retry_at().is_some() {
            tokio::time::sleep(PAUSE_MAX).await;
        }
    }

    /// Everything that was compacted below `next_offset`, unless the replica says that it needs nothing.
    async fn bring(
        &self,
        vote: &Vote,
        snapshot: &Snapshot,
        next_offset: Offset,
    ) -> Result<StageResponse, Refused> {
        let last = snapshot.meta.last_log_id.ok_or_else(|| unreadable("no snapshot".into()))?;
        let stream = self.outbound.streams.fetch_add(1, Ordering::Relaxed);
        let (mut from, mut sent_bytes) = (Offset(0), 0);
        // The first piece only asks whether anything is needed.
        let mut piece = Piece {
            vote: *vote,
            stream,
            number: 0,
            last,
            next_offset,
            complete: false,
            batches: Vec::new(),
        };
        loop {
            let response = self.bring_piece(&piece).await?;
            if piece.complete || response.held || response.vote > *vote {
                let (to, group) = (self.to.replica.0, self.to.group);
                jangbu_log::info!(group, to, sent_bytes, "sent compacted data to a replica");
                return Ok(response);
            }
            let batches = self.source.batches(from, next_offset).await.map_err(unreadable)?;
            from = transfer::end(&batches).unwrap_or(next_offset);
            piece.complete = from >= next_offset;
            piece.number += 1;
            piece.batches = transfer::payloads(batches);
            let bytes = piece.batches.iter().map(Bytes::len).sum::<usize>();
            sent_bytes += bytes;
            self.outbound.compacted_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    /// One piece, sent again while there is no response.
    async fn bring_piece(&self, piece: &Piece) -> Result<StageResponse, Refused> {
        let bytes = piece.batches.iter().map(Bytes::len).sum();
        let (group, replica) = (self.to.group, self.to.replica);
        let mut attempts = 0;
        loop {
            self.outbound.throttle.acquire(group, replica, bytes).await;
            let mut credit = self.window.take().await;
            credit.send(bytes);
            let response = self.call_with(piece).await;
            drop(credit);
            let error = match response {
                Ok(Response::Staged(staged)) => return read(Some(staged), wire::staged),
                Ok(_) => return read(None::<proto::Staged>, wire::staged),
                Err(error) => error,
            };
            if matches!(error, peer::Error::Unreachable { .. }) {
                self.outbound.throttle.give_back(group, replica, bytes);
            }
            attempts += 1;
            if attempts >= ATTEMPTS || matches!(error, peer::Error::Refused { .. }) {
                return Err(self.refused(&error, RPCTypes::InstallSnapshot, PIECE_TIMEOUT));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn call_with(&self, piece: &Piece) -> Result<Response, peer::Error> {
        let request = Request::Stage(wire::to_stage(self.to, piece));
        let result = self.call(Lane::Append, request, piece.batches.clone(), PIECE_TIMEOUT).await;
        self.refusals.note(&result);
        result
    }
}
