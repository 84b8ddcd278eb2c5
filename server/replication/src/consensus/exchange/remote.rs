//! What the router asks of a replica on behalf of the other replicas of its group.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::Fatal;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::responder::{Append, Responder};
use super::staging::{Piece, StageResponse};
use super::supervision::Control;
use crate::consensus::shared::types::{LogId, SnapshotMeta, Types, Vote};

/// The responses of a replica to appends, in their order.
pub(crate) type AppendResponses = BoxStream<'static, Result<AppendResult<Types>, Fatal<Types>>>;

/// Why a replica did not do what another one asked.
pub(crate) type Outcome<T> = Result<T, String>;

/// What a candidate asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ballot {
    PreVote,
    Vote,
    /// A vote for the target of a leadership transfer, which no lease holds back.
    Transfer,
}

/// What a replica does for the others of its group.
pub(crate) trait Remote: Control + fmt::Debug {
    /// Takes an append if it is quiesced and need not wait, and otherwise returns its responder.
    fn try_append(
        &self,
        request: &AppendEntriesRequest<Types>,
        responder: Responder,
    ) -> Option<Responder>;

    /// Handles `first` without an instance, or returns it with a pipeline that takes `requests` until one is not accepted.
    fn appends(
        self: Arc<Self>,
        first: Append,
        requests: BoxStream<'static, AppendEntriesRequest<Types>>,
    ) -> BoxFuture<'static, Option<(Append, AppendResponses)>>;

    /// Notified when its pipeline is to end.
    fn quiescing(&self) -> &Notify;

    /// See [`crate::consensus::Group::sync_latency`].
    fn latency(&self) -> Duration;

    /// Notes that a leader's append has arrived, before it is queued. `strict` is the leader's durability, and `probed` the
    /// fingerprint of its previous entry.
    fn arrived(&self, leader: Vote, strict: bool, probed: Option<(LogId, u32)>, now: Instant);

    /// Whether `leader` was elected in the same term as the leader that the replica knows, which takes a disk that went back in
    /// time. Neither would ever yield, so the replica then moves on to the next term.
    fn is_tied(&self, leader: Vote) -> bool;

    /// See [`crate::consensus::Group::set_topic`].
    fn topic(&self) -> u32;

    /// Whether its log has this entry already.
    fn holds(&self, id: &LogId) -> bool;

    /// Takes in a heartbeat.
    fn heartbeat(
        self: Arc<Self>,
        request: AppendEntriesRequest<Types>,
    ) -> BoxFuture<'static, Outcome<AppendResult<Types>>>;

    /// Votes, or tells how it would.
    fn vote(
        self: Arc<Self>,
        request: VoteRequest<Types>,
        ballot: Ballot,
    ) -> BoxFuture<'static, Outcome<VoteResponse<Types>>>;

    /// Takes in a part of what was compacted below a snapshot.
    fn stage(self: Arc<Self>, piece: Piece) -> BoxFuture<'static, Outcome<StageResponse>>;

    /// Begins anew behind a snapshot; with `staged` only on top of what was staged for it.
    fn snapshot(
        self: Arc<Self>,
        vote: Vote,
        meta: SnapshotMeta,
        data: Bytes,
        staged: bool,
    ) -> BoxFuture<'static, Outcome<SnapshotResponse<Types>>>;

    /// Makes way for another leader, or becomes it.
    fn transfer(
        self: Arc<Self>,
        request: TransferLeaderRequest<Types>,
    ) -> BoxFuture<'static, Outcome<TransferLeaderResponse<Types>>>;
}
