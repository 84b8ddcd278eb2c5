//! Takes the requests of other nodes to the replicas they are for.
//!
//! Invariants:
//! - A request reaches a replica only if it names that replica: one that was sent to an earlier replica of the same
//!   group on this node is refused, because what that one had promised is gone.
//! - Appends to a group are taken in the order in which they came (`appends.rs`).
//! - Taking a request in never waits.
//!
//! Not here: what the messages are (`wire.rs`), who sends them (`network.rs`).

use std::fmt;
use std::future::Future;
use std::iter::repeat_n;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use std::{mem, ptr};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join_all;
use jangbu_base::platform;
use jangbu_base::platform::hash::FastMap;
use jangbu_engine::{PartitionId, plug};
use jangbu_panics::sync::{Mutex, RwLock};
use openraft::base::BoxFuture;
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;

use super::appends::Appends;
use super::chunks::Assembly;
use super::remote::{Ballot, Outcome, Remote};
use super::responder::{self, Destination, Responder, SharedResponse};
use super::space::{self, ReplicaBudget};
use super::supervision::Control;
use super::transport::append_timeout;
use super::wire;
use crate::consensus::shared::api::ReplicaId;
use crate::consensus::shared::types::{Entry, Types};
use crate::peer::{Dirty, Incoming, Reply, Request, Response};
use jangbu_base::protocol::proto::peer as proto;
use jangbu_base::resources::disk::{Disk, Grant};

/// How long the other groups of a frame wait for one that is not quiesced, plus four syncs.
const STRAGGLER: Duration = Duration::from_secs(1);

const TIED: &str = "the replica knows another leader of this term; retry";

/// A replica that takes requests.
#[derive(Debug)]
struct Running {
    replica: ReplicaId,
    remote: Arc<dyn Remote>,
    appends: Appends,
}

/// What the appends of one frame share.
struct Arrival {
    at: Instant,
    /// The entries of the last append, whose allocation the next one reuses.
    entries: Vec<Entry>,
}

impl Arrival {
    fn now() -> Self {
        Self { at: Instant::now(), entries: Vec::new() }
    }
}

/// The replicas that run on this node, by group.
#[derive(Debug, Default)]
pub struct Router {
    running: RwLock<FastMap<u32, Arc<Running>>>,
    /// The groups whose local replica has changed.
    pub dirty: Arc<Dirty>,
    /// The quiesced groups whose log has grown. They need no prompt decision.
    pub written: Arc<Dirty>,
    snapshots: Mutex<Assembly>,
    space: OnceLock<(Arc<Disk>, Weak<dyn ReplicaBudget>)>,
    missing: OnceLock<Missing>,
}

struct Missing(Box<dyn Fn(PartitionId) + Send + Sync>);

impl fmt::Debug for Missing {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Missing")
    }
}

impl Router {
    /// Subjects the replicas to the node's space budget.
    pub fn set_budget(&self, disk: Arc<Disk>, budget: Weak<impl ReplicaBudget + 'static>) {
        // A node starts once.
        let _ = self.space.set((disk, budget));
    }

    /// Has `note` called for each request to a group that does not run. It must not wait.
    pub fn on_missing(&self, note: impl Fn(PartitionId) + Send + Sync + 'static) {
        // A node starts once.
        let _ = self.missing.set(Missing(Box::new(note)));
    }

    /// Notes that a peer has asked for a group that does not run.
    pub fn note_missing(&self, group: PartitionId) {
        self.missing.get().inspect(|note| note.0(group));
    }

    pub(crate) fn disk(&self) -> Option<&Disk> {
        self.space.get().map(|(disk, _)| &**disk)
    }

    /// Releases ballast if another program has filled the disk; for writes that are never refused.
    pub(crate) fn check_disk(&self) {
        if let Some(disk) = self.disk() {
            disk.check();
        }
    }

    fn admit(&self, group: u32, batches: &[&Bytes], committed: bool) -> Outcome<Option<Grant>> {
        let budget = self.space.get().filter(|_| !batches.is_empty());
        let budget = budget.and_then(|(_, budget)| budget.upgrade());
        budget.map(|budget| budget.admit(PartitionId(group), batches, committed)).transpose()
    }

    fn admit_frame(&self, appends: &[proto::Append], payloads: &[Bytes]) -> Option<Grant> {
        let (_, budget) = self.space.get().filter(|_| !payloads.is_empty())?;
        let groups =
            appends.iter().flat_map(|it| repeat_n(PartitionId(it.group), it.entries.len()));
        budget.upgrade()?.admit_frame(&mut groups.zip(payloads))
    }

    /// Takes space for the batches of one append that the replica lacks.
    fn admit_append(
        &self,
        group: u32,
        to: &Running,
        request: &AppendEntriesRequest<Types>,
    ) -> Outcome<Option<Grant>> {
        // A new leader sends entries that the replica has, to find out where their logs match.
        let held = request.entries.iter().take_while(|entry| to.remote.holds(&entry.log_id));
        let new = &request.entries[held.count()..];
        let committed =
            new.first().is_some_and(|first| Some(first.log_id) <= request.leader_commit);
        let batches: Vec<_> = new.iter().filter_map(space::data_batch).collect();
        self.admit(group, &batches, committed)
    }

    /// Hands on an append if there is space for it. Returns whether it may wait for more than a sync.
    fn queue(
        &self,
        group: u32,
        to: &Running,
        request: &mut AppendEntriesRequest<Types>,
        reply: Destination,
    ) -> bool {
        let admitted =
            if reply.has_grant() { Ok(None) } else { self.admit_append(group, to, request) };
        match admitted {
            Ok(grant) => to.appends.put(&*to.remote, request, Responder::new(reply, grant)),
            Err(why) => {
                // The replica must still learn who leads, or it would start elections.
                let beat = AppendEntriesRequest {
                    vote: request.vote,
                    prev_log_id: None,
                    entries: Vec::new(),
                    leader_commit: None,
                };
                let heard = Arc::clone(&to.remote).heartbeat(beat);
                platform::spawn(async move { reply.send(heard.await.and(Err(why))) });
                true
            }
        }
    }

    /// Lets a replica take requests.
    pub(crate) fn insert<R: Remote + 'static>(
        &self,
        group: u32,
        replica: ReplicaId,
        remote: Arc<R>,
    ) {
        let remote: Arc<dyn Remote> = remote;
        let appends = Appends::start(Arc::clone(&remote));
        self.running.write().insert(group, Arc::new(Running { replica, remote, appends }));
        self.dirty.mark([group]);
    }

    /// The local replica of a group.
    pub fn control(&self, group: u32) -> Option<Arc<dyn Control>> {
        Some(Arc::clone(&self.running.read().get(&group)?.remote) as _)
    }

    /// Takes no more requests for a replica; another one of the group is left alone.
    pub(crate) fn remove<R: Remote>(&self, group: u32, remote: &Arc<R>) {
        let mut running = self.running.write();
        let it = Arc::as_ptr(remote);
        if running.get(&group).is_some_and(|known| ptr::addr_eq(Arc::as_ptr(&known.remote), it)) {
            running.remove(&group);
            self.dirty.mark([group]);
        }
    }

    fn find(&self, group: u32, replica: u64) -> Result<Arc<Running>, String> {
        let running = self.running.read().get(&group).cloned();
        match running {
            Some(running) if running.replica == ReplicaId(replica) => Ok(running),
            Some(running) => {
                let own = running.replica.0;
                Err(format!(
                    "this node's replica of Raft group {group} is {own:#x}, not {replica:#x}"
                ))
            }
            None => {
                self.note_missing(PartitionId(group));
                Err(format!("Raft group {group} is not running on this node"))
            }
        }
    }

    /// The same for a request that names its topic.
    fn find_of(&self, group: u32, replica: u64, topic: u32) -> Result<Arc<Running>, String> {
        let running = self.find(group, replica)?;
        if topic != 0 && ![0, topic].contains(&running.remote.topic()) {
            return Err(format!("Raft group {group} belongs to another topic on this node"));
        }
        Ok(running)
    }

    /// Responds to Append, Appends, Heartbeats, Vote, PreVote, Stage, Snapshot and Transfer. Never waits.
    pub fn serve(&self, incoming: Incoming) {
        let Incoming { request, mut payloads, reply, .. } = incoming;
        self.check_disk();
        match request {
            Request::Append(append) => {
                let running = self.find(append.group, append.replica);
                let limit =
                    append_timeout(running.map_or(Duration::ZERO, |it| it.remote.latency()));
                let reply = Destination::own(reply, limit);
                self.append(append, &mut payloads, reply, &mut Arrival::now());
            }
            Request::Appends(all) => plug::hold(|| self.appends(all.appends, payloads, reply)),
            Request::Heartbeats(beats) => self.heartbeats(beats, reply),
            Request::Vote(vote) if vote.leadership_transfer => {
                self.vote(vote, Ballot::Transfer, reply)
            }
            Request::Vote(vote) => self.vote(vote, Ballot::Vote, reply),
            Request::PreVote(vote) => self.vote(vote, Ballot::PreVote, reply),
            Request::Stage(stage) => self.stage(stage, payloads, reply),
            Request::Snapshot(snapshot) => self.snapshot(snapshot, reply),
            Request::Transfer(transfer) => self.transfer(transfer, reply),
            _ => reply.send(Err("not a Raft request".to_owned())),
        }
    }

    fn appends(&self, appends: Vec<proto::Append>, mut payloads: Vec<Bytes>, reply: Reply) {
        let (grant, mut arrival) = (self.admit_frame(&appends, &payloads), Arrival::now());
        let response = SharedResponse::new(reply, appends.len(), grant);
        let (mut start, mut straggler) = (0, None);
        for (at, append) in appends.into_iter().enumerate() {
            let end = payloads.len().min(start + append.entries.len());
            let reply = Destination::Shared(Arc::clone(&response), at);
            straggler =
                self.append(append, &mut payloads[start..end], reply, &mut arrival).or(straggler);
            start = end;
        }
        if let Some(straggler) = straggler {
            response.expire(STRAGGLER + 4 * straggler.remote.latency());
        }
    }

    /// Returns the replica if its response may wait for more than a sync.
    fn append(
        &self,
        append: proto::Append,
        payloads: &mut [Bytes],
        reply: Destination,
        arrival: &mut Arrival,
    ) -> Option<Arc<Running>> {
        let proto::Append { group, strict, fingerprint, .. } = append;
        let found = self.find_of(group, append.replica, append.topic);
        let payloads = payloads.iter_mut().map(mem::take);
        let understood = found.and_then(|running| {
            let request = wire::append_in(mem::take(&mut arrival.entries), append, payloads);
            request.map(|request| (running, request))
        });
        match understood {
            Ok((running, request)) if running.remote.is_tied(request.vote) => {
                reply.send(Err(TIED.to_owned()));
                None
            }
            Ok((running, mut request)) => {
                let probed = request.prev_log_id.zip(fingerprint);
                running.remote.arrived(request.vote, strict, probed, arrival.at);
                let may_wait = self.queue(group, &running, &mut request, reply);
                arrival.entries = request.entries;
                may_wait.then_some(running)
            }
            Err(why) => {
                reply.send(Err(why));
                None
            }
        }
    }

    fn heartbeats(&self, beats: proto::Heartbeats, reply: Reply) {
        let responses = beats.appends.into_iter().map(|beat| self.heartbeat(beat));
        let responses: Vec<_> = responses.collect();
        platform::spawn(async move {
            let results = join_all(responses).await;
            reply.send(Ok(Response::Heartbeats(proto::HeartbeatResults { results })));
        });
    }

    fn heartbeat(
        &self,
        beat: proto::Append,
    ) -> impl Future<Output = proto::heartbeat_results::Result> + use<> {
        let found = self.find_of(beat.group, beat.replica, beat.topic);
        let understood = found.and_then(|running| {
            if !beat.entries.is_empty() {
                return Err("a heartbeat must not contain entries".to_owned());
            }
            wire::append(beat, Vec::new()).map(|request| (Arc::clone(&running.remote), request))
        });
        async move {
            let result = match understood {
                Ok((remote, request)) if remote.is_tied(request.vote) => Err(TIED.to_owned()),
                Ok((remote, request)) => remote.heartbeat(request).await,
                Err(why) => Err(why),
            };
            responder::to_result(result)
        }
    }

    fn vote(&self, vote: proto::Vote, ballot: Ballot, reply: Reply) {
        let asked = self.find_of(vote.group, vote.replica, vote.topic).and_then(|running| {
            Ok(Arc::clone(&running.remote).vote(wire::vote_request(vote)?, ballot))
        });
        respond(asked, reply, |response| Response::Voted(wire::to_voted(&response)));
    }

    fn stage(&self, stage: proto::Stage, payloads: Vec<Bytes>, reply: Reply) {
        let asked = self.find(stage.group, stage.replica).and_then(|running| {
            let piece = wire::piece(&stage, payloads)?;
            let grant = self.admit(stage.group, &Vec::from_iter(&piece.batches), true)?;
            Ok(Arc::clone(&running.remote).stage(piece).inspect(|_| drop(grant)).boxed())
        });
        respond(asked, reply, |response| Response::Staged(wire::to_staged(&response)));
    }

    fn snapshot(&self, snapshot: proto::Snapshot, reply: Reply) {
        let complete = self.find(snapshot.group, snapshot.replica).and_then(|running| {
            let whole = self.snapshots.lock().add(snapshot, Instant::now())?;
            Ok(whole.map(|whole| (running, whole)))
        });
        let Some(complete) = complete.transpose() else {
            return reply.send(Ok(Response::Installed(proto::Installed { vote: None })));
        };
        let asked = complete.and_then(|(running, snapshot)| {
            let staged = snapshot.staged;
            let (vote, meta, data) = wire::snapshot(snapshot)?;
            Ok(Arc::clone(&running.remote).snapshot(vote, meta, data, staged))
        });
        respond(asked, reply, |response| {
            let vote = Some(wire::to_vote(&response.vote));
            Response::Installed(proto::Installed { vote })
        });
    }

    fn transfer(&self, transfer: proto::Transfer, reply: Reply) {
        let asked = self.find(transfer.group, transfer.replica).and_then(|running| {
            Ok(Arc::clone(&running.remote).transfer(wire::transfer(transfer)?))
        });
        respond(asked, reply, |response| {
            Response::Transferred(proto::Transferred { accepted: response.is_ok() })
        });
    }
}

/// Responds when the replica does, on a task of its own: how many there are the senders bound.
fn respond<T: Send + 'static>(
    asked: Result<BoxFuture<'static, Outcome<T>>, String>,
    reply: Reply,
    response: impl FnOnce(T) -> Response + Send + 'static,
) {
    match asked {
        Ok(asked) => {
            platform::spawn(async move { reply.send(asked.await.map(response)) });
        }
        Err(why) => reply.send(Err(why)),
    }
}
