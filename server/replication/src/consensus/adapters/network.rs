//! The way to the other replicas of a group: openraft's requests as messages to other nodes.
//!
//! Invariants:
//! - Appends to one replica are sent in the order in which openraft yields them, and their responses are given to openraft in that
//!   order (`network/stream.rs`).
//! - An append has no timeout: it fails with its connection, or when the follower refuses it.
//! - Heartbeats to one node go together in few frames, whatever groups they are of (`beats.rs`).
//! - A replica that cannot be asked grants nothing.
//! - Replicas that are being added are sent entries no faster than allowed (`throttle.rs`), which keeps their order.
//!
//! Not here: what comes before a snapshot (`network/settled.rs`), what the messages are (`wire.rs`), the other end (`router.rs`), connections (`peer`).

mod locate;
mod proxy;
mod settled;
mod stream;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use jangbu_panics::sync::Mutex;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, v2::RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, OptionalSend, RPCTypes};

use super::transfer::Source;
use crate::consensus::exchange::outbound::Outbound;
use crate::consensus::exchange::space::Refusals;
use crate::consensus::exchange::window::Window;
use crate::consensus::exchange::wire::{self, To};
use crate::consensus::shared::api::{METADATA, ReplicaId};
use crate::consensus::shared::entries::is_stand_in;
use crate::consensus::shared::flags::Flags;
use crate::consensus::shared::types::{Entry, LogId, Types, Vote};
use crate::peer::{self, Lane, Peers, Request, Response};
use jangbu_base::protocol::proto::peer as proto;

type Refused = RPCError<Types>;

/// The ways from one replica to the others of its group.
#[derive(Debug)]
pub(crate) struct Ways {
    pub(crate) outbound: Arc<Outbound>,
    pub(crate) group: u32,
    pub(crate) replica: ReplicaId,
    pub(crate) source: Arc<dyn Source>,
    pub(crate) flags: Arc<Flags>,
}

impl Ways {
    fn way(&self, target: u64, beats: bool) -> Way {
        let to = To { group: self.group, replica: ReplicaId(target) };
        let (outbound, source) = (Arc::clone(&self.outbound), Arc::clone(&self.source));
        let (flags, (refusals, cursor)) = (Arc::clone(&self.flags), Default::default());
        let window = outbound.windows.of(to.replica.broker(), self.group == METADATA.0);
        let (from, is_for_snapshots) = (self.replica, false);
        Way { outbound, to, from, beats, is_for_snapshots, source, flags, refusals, window, cursor }
    }
}

impl RaftNetworkFactory<Types> for Ways {
    type Network = Way;

    async fn new_client(&mut self, target: u64, (): &()) -> Way {
        self.way(target, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, (): &()) -> Way {
        self.way(target, true)
    }

    async fn new_snapshot_client(&mut self, target: u64, (): &()) -> Way {
        Way { is_for_snapshots: true, ..self.way(target, false) }
    }
}

/// The way to one replica.
#[derive(Debug, Clone)]
pub(crate) struct Way {
    outbound: Arc<Outbound>,
    to: To,
    from: ReplicaId,
    /// Whether appends without entries may wait for others.
    beats: bool,
    is_for_snapshots: bool,
    source: Arc<dyn Source>,
    flags: Arc<Flags>,
    refusals: Arc<Refusals>,
    window: Arc<Window>,
    cursor: Arc<Mutex<stream::Cursor>>,
}

impl Way {
    /// The metadata log goes around a broken link, because a broker without it can serve nobody. Partitions move their leader instead.
    fn detour(&self) -> Option<&Peers> {
        (self.to.group == METADATA.0)
            .then(|| self.outbound.transport.detour(self.to.replica.broker()))?
    }

    /// The lane of entries and snapshots.
    fn lane(&self) -> Lane {
        match self.to.group == METADATA.0 && self.detour().is_none() {
            true => self.outbound.transport.metadata_lane(self.to.replica.broker()),
            false => Lane::Append,
        }
    }

    async fn call(
        &self,
        lane: Lane,
        request: Request,
        payloads: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<Response, peer::Error> {
        let to = self.to.replica.broker();
        let Some(peers) = self.detour() else {
            return self.outbound.transport.call(to, lane, request, payloads, timeout).await;
        };
        let response = peers.route(to, lane, request, payloads, timeout).await;
        response.map_err(|error| peer::Error::Unreachable { node: to, reason: error.to_string() })
    }

    async fn control(
        &self,
        action: RPCTypes,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, Refused> {
        let response = self.call(Lane::Control, request, Vec::new(), timeout).await;
        response.map_err(|error| self.refused(&error, action, timeout))
    }

    /// What openraft makes of a call that failed: it waits before it tries one again that nobody took.
    fn refused(&self, error: &peer::Error, action: RPCTypes, timeout: Duration) -> Refused {
        match error {
            peer::Error::Timeout { .. } => {
                let (id, target) = (self.from.0, self.to.replica.0);
                RPCError::Timeout(Timeout { action, id, target, timeout })
            }
            peer::Error::Unreachable { .. } | peer::Error::Refused { .. } => {
                RPCError::Unreachable(Unreachable::new(error))
            }
        }
    }

    async fn ask_for_vote(
        &self,
        request: &VoteRequest<Types>,
        is_pre_vote: bool,
        timeout: Duration,
    ) -> Result<VoteResponse<Types>, Refused> {
        let kind = if is_pre_vote { Request::PreVote } else { Request::Vote };
        let vote =
            proto::Vote { topic: self.flags.topic(), ..wire::to_vote_request(self.to, request) };
        let response = match self.control(RPCTypes::Vote, kind(vote), timeout).await? {
            Response::Voted(voted) => read(Some(voted), wire::voted),
            _ => read(None, wire::voted),
        }?;
        // A pre-vote names the term after the current one.
        let term = request.vote.leader_id().term.saturating_sub(u64::from(is_pre_vote));
        Ok(VoteResponse { vote: self.disown(response.vote, term), ..response })
    }

    /// The vote in a response to a request of `term`, as openraft may adopt it.
    ///
    /// If this replica's disk went back in time, a peer can return a later vote for this very replica, and openraft would lead or
    /// stand in that term with a log that no voter has seen. A vote for the peer only raises the term: the peer has voted in it, so
    /// it cannot use that vote.
    fn disown(&self, vote: Vote, term: u64) -> Vote {
        let leader = vote.leader_id();
        if leader.voted_for == self.from.0 && leader.term > term {
            Vote::new(leader.term, self.to.replica.0)
        } else {
            vote
        }
    }

    /// One append, or with `beats` one heartbeat. The `fingerprint` is that of its previous entry.
    async fn append(
        &self,
        request: AppendEntriesRequest<Types>,
        fingerprint: Option<u32>,
    ) -> Result<AppendResult<Types>, Refused> {
        let Some(proxy) = self.proxy() else { return self.send_append(request, fingerprint).await };
        let last = request.last_log_id();
        Box::pin(proxy.confirm(request.vote, last)).await.map(|()| Ok(last))
    }

    async fn send_append(
        &self,
        request: AppendEntriesRequest<Types>,
        fingerprint: Option<u32>,
    ) -> Result<AppendResult<Types>, Refused> {
        debug_assert!(
            !request.entries.first().is_some_and(is_stand_in),
            "a stand-in is never sent"
        );
        let (node, lane) = (self.to.replica.broker(), self.lane());
        let timeout = self.outbound.transport.append_timeout(node, lane, &self.outbound.disks);
        if self.flags.has_abdicated() {
            let reason = "the local disk hangs, so this replica has stopped leading".to_owned();
            let error = peer::Error::Unreachable { node, reason };
            return Err(self.refused(&error, RPCTypes::AppendEntries, timeout));
        }
        let (previous, term) = (request.prev_log_id, request.vote.leader_id().term);
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        let is_empty = request.entries.is_empty();
        let lone = self.beats && is_empty && self.detour().is_none();
        let (append, payloads) = wire::to_append(self.to, request, !self.flags.is_relaxed());
        let append = proto::Append { fingerprint, topic: self.flags.topic(), ..append };
        let response = if lone {
            self.outbound.beats.send(node, append).await
        } else {
            let request = Request::Append(append);
            self.call(lane, request, payloads, timeout).await.map(|response| match response {
                Response::Appended(appended) => Some(appended),
                _ => None,
            })
        };
        if !is_empty {
            self.refusals.note(&response);
        }
        let response =
            response.map_err(|error| self.refused(&error, RPCTypes::AppendEntries, timeout))?;
        Ok(match read(response, |appended| wire::appended(appended, previous, last))? {
            Err(AppendError::HigherVote(vote)) => {
                Err(AppendError::HigherVote(self.disown(vote, term)))
            }
            result => result,
        })
    }
}

/// The bytes of the records in a request.
fn payload_bytes(request: &AppendEntriesRequest<Types>) -> usize {
    let size = |entry: &Entry| match &entry.payload {
        EntryPayload::Normal(payload) => payload.bytes.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    };
    request.entries.iter().map(size).sum()
}

/// Reads a response that must be of one kind and make sense.
fn read<A, T>(
    response: Option<A>,
    read: impl FnOnce(A) -> Result<T, String>,
) -> Result<T, Refused> {
    let response = response.ok_or_else(|| "unexpected response type".to_owned());
    let understood = response.and_then(read);
    understood.map_err(|why| RPCError::Network(NetworkError::from_string(why)))
}

impl RaftNetworkV2<Types> for Way {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, Refused> {
        self.append(request, None).await
    }

    /// Several requests on their way at once. The connection keeps their order, and the other end does too.
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, Refused>>, Refused>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let way = self.clone();
        if !self.beats {
            return Box::pin(async move { Ok(way.stream(input).await? as BoxStream<'s, _>) });
        }
        let beat = move |request| {
            let way = way.clone();
            async move { way.append(request, None).await }
        };
        Box::pin(async move { Ok(Box::pin(input.then(beat)) as BoxStream<'s, _>) })
    }

    /// A stream backs off by itself, because openraft would also pause after each step of a search (`locate.rs`).
    fn backoff(&self) -> Option<Backoff> {
        (!self.is_for_snapshots).then(|| Backoff::new(std::iter::repeat(Duration::ZERO)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, Refused> {
        match self.proxy() {
            Some(proxy) => proxy.vote(&request, false, option.soft_ttl()).await,
            None => self.ask_for_vote(&request, false, option.soft_ttl()).await,
        }
    }

    /// openraft's default would grant the pre-vote of a replica that was never asked.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, Refused> {
        match self.proxy() {
            Some(proxy) => proxy.vote(&request, true, option.soft_ttl()).await,
            None => self.ask_for_vote(&request, true, option.soft_ttl()).await,
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::type_config::alias::SnapshotOf<Types, Bytes>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sending = async {
            if let Some(proxy) = self.proxy() {
                return proxy
                    .confirm(vote, snapshot.meta.last_log_id)
                    .await
                    .map(|()| SnapshotResponse::new(vote));
            }
            self.connected().await?;
            let response = self.send(vote, snapshot, option.soft_ttl()).await?;
            Ok(SnapshotResponse::new(self.disown(response.vote, vote.leader_id().term)))
        };
        tokio::select! {
            biased;
            sent = sending => Ok(sent?),
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, Refused> {
        let expected = request.last_log_id().copied();
        let request = Request::Transfer(wire::to_transfer(self.to, &request));
        match self.control(RPCTypes::TransferLeader, request, option.soft_ttl()).await? {
            Response::Transferred(transferred) if transferred.accepted => Ok(Ok(())),
            Response::Transferred(_) => {
                Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual: None }))
            }
            _ => read(None::<()>, |()| Ok(Ok(()))),
        }
    }
}
