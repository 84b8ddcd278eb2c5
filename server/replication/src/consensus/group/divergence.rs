//! Detects applied entries that a new leader does not have.
//!
//! Raft assumes that committed entries match, and would append behind them. So a follower compares each new leader's entries with
//! what it had committed when that term began. They differ for two reasons:
//!
//! - A relaxed topic commits batches before they are synced, and a majority has lost them in a power cut. The replica rolls its
//!   state back, which turns the entries into an uncommitted tail that Raft truncates. Only non-transactional batches can be lost:
//!   every other entry is synced on a majority before it commits, with everything before it.
//! - A disk went back in time unnoticed, and a majority has begun a second history. Even entries with equal ids can differ then.
//!   The replica reports a [`Conflict`] and refuses the leader, until its own entries are set aside.
//!
//! Not here: setting them aside (`server/broker/src/tasks/conflicts.rs`).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::{FutureExt, StreamExt, stream};
use jangbu_base::platform;
use jangbu_engine::{Index, Term};
use openraft::RaftState;
use openraft::base::BoxStream;
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;

use super::replica::Replica;
use crate::consensus::adapters::instance::Instance;
use crate::consensus::recovery::conflicts::{Conflict, Conflicts};
use crate::consensus::shared::api::{METADATA, ReplicaId};
use crate::consensus::shared::codec;
use crate::consensus::shared::entries::is_plain;
use crate::consensus::shared::fingerprint::fingerprint;
use crate::consensus::shared::log::{self, Log};
use crate::consensus::shared::types::{LogId, Types, Vote};
use crate::mutation::{self, Mutation};

type Requests = BoxStream<'static, AppendEntriesRequest<Types>>;

/// A leader, and what this replica had committed when it accepted that leader. `None` if it has not accepted it.
type Inherited = Option<(Vote, Option<Committed>)>;

/// The last entry that a replica knows to be committed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Committed {
    id: LogId,
    /// It is a membership beyond the commit index, which a later one shows to be committed, or the end of a log from
    /// another history. No rollback undoes that.
    is_implied: bool,
}

impl Committed {
    fn of(state: &RaftState<Types>) -> Option<Self> {
        let (local, members) =
            (state.local_committed().copied(), *state.membership_state.committed().log_id());
        local.max(members).map(|id| Self { id, is_implied: members > local })
    }
}

/// Passes `requests` on, up to the first that contradicts a committed entry.
pub(super) fn guard<L: Log>(
    replica: Arc<Replica<L>>,
    raft: Instance<L>,
    requests: Requests,
) -> Requests {
    let start = (replica, raft, requests, Inherited::None);
    stream::unfold(start, async |(replica, raft, mut requests, mut inherited)| {
        let request = requests.next().await?;
        let request = with_checked_commit(replica.applier.log(), request);
        if !request.entries.iter().all(is_plain) {
            replica.pace.lock().need();
        }
        // A delayed append waits for a snapshot that has overtaken it.
        let staging = replica.staging.lock().await;
        if inherited.is_none_or(|(vote, _)| vote != request.vote) {
            inherited = accept(&raft, request.vote).await;
        }
        drop(staging);
        let ids = request.prev_log_id.into_iter().chain(request.entries.iter().map(|e| e.log_id));
        if replica.rolls_back_for(ids, inherited) || replica.differs(&request, inherited).await {
            return None;
        }
        Some((request, (replica, raft, requests, inherited)))
    })
    .boxed()
}

/// `request` without its commit id if that lies in the part of the log that the leader shares, and names another entry than is there.
/// openraft would commit that entry under the wrong id. Later commit ids are compared with the request itself (`wire.rs`).
pub(super) fn with_checked_commit(
    log: &impl Log,
    mut request: AppendEntriesRequest<Types>,
) -> AppendEntriesRequest<Types> {
    let holds = |id: &LogId| log::holds(log, codec::engine_log_id(id));
    if let Some(previous) = request.prev_log_id {
        request
            .leader_commit
            .take_if(|id| id.index < previous.index && !holds(id) && holds(&previous));
    }
    request
}

/// Makes the replica follow the leader with this vote, so that no older one can commit any more, and returns what is committed.
/// The caller holds the staging lock, so that no snapshot begins meanwhile.
pub(super) async fn accept<L: Log>(raft: &Instance<L>, vote: Vote) -> Inherited {
    let read = |state: &RaftState<Types>| (*state.vote_ref(), Committed::of(state));
    // Needed even if the vote is known: the state is ahead of the log until the commands before this response have run.
    let empty =
        AppendEntriesRequest { vote, prev_log_id: None, entries: vec![], leader_commit: None };
    // An error shows again in the request that follows.
    drop(raft.append_entries(empty).await);
    raft.with_raft_state(read).await.ok().filter(|(current, _)| *current == vote)
}

/// Whether a heartbeat that the instance would accept follows an entry that contradicts the committed ones. openraft would
/// confirm that entry.
pub(super) async fn is_contradicted<L: Log>(
    raft: &Instance<L>,
    vote: Vote,
    previous: LogId,
) -> bool {
    let read = move |state: &RaftState<Types>| {
        let is_replaced = |Committed { id, .. }| previous.index <= id.index && previous > id;
        vote >= *state.vote_ref() && Committed::of(state).is_some_and(is_replaced)
    };
    raft.with_raft_state(read).await.unwrap_or(false)
}

/// Brings the log into the state that openraft asserts when it installs a snapshot up to `last`: every entry is older than `last`.
///
/// A log that continues beyond `last` commits it instead, and openraft then skips the snapshot. Entries that contradict `last` are
/// truncated: a deposed leader wrote them, and they can never commit.
pub(super) async fn prepare_for_snapshot<L: Log>(
    raft: &Instance<L>,
    log: &L,
    last: Option<LogId>,
    inherited: Inherited,
) {
    let Some((last, (vote, _))) = last.zip(inherited) else { return };
    // openraft truncates from an entry that conflicts. An error shows again when the snapshot is installed.
    let probe = |previous, leader_commit| {
        let prev_log_id = Some(previous);
        let empty = AppendEntriesRequest { vote, prev_log_id, entries: vec![], leader_commit };
        raft.append_entries(empty).map(drop)
    };
    let (end, own) = (codec::engine_log_id(&last), || log.state().last.map(|own| own.index));
    if own() >= Some(end.index) {
        probe(last, (own() > Some(end.index)).then_some(last)).await;
    }
    if own() < Some(end.index)
        && let Some(later) = log.epochs().into_iter().find(|epoch| epoch.term > end.term)
    {
        probe(LogId::new_term_index(end.term.0, later.first_index.0), None).await;
    }
}

impl<L: Log> Replica<L> {
    /// Starts a rollback or reports a conflict if one of the leader's `ids`, in ascending order, contradicts a committed entry.
    pub(super) fn rolls_back_for(
        &self,
        ids: impl Iterator<Item = LogId>,
        inherited: Inherited,
    ) -> bool {
        let Some((leader, committed)) = inherited else { return false };
        let Some(committed) = self.doubtful_end().or(committed) else { return false };
        let Some(index) = first_difference(self.applier.log(), ids, committed.id) else {
            return false;
        };
        if mutation::is_on(Mutation::NoDivergenceGuard) {
            return false;
        }
        if !self.flags.is_relaxed() || committed.is_implied {
            self.report_conflict(leader);
        } else if let Some(switch) = self.switch.get().and_then(std::sync::Weak::upgrade) {
            platform::spawn(switch.roll_back(index));
        }
        true
    }

    /// Notes a request of `leader`, as [`crate::consensus::shared::flags::Flags::hear`] does. If an older copy has been met since the last one, the entries
    /// from the leader of that time become doubtful: it may have acknowledged them without telling this replica.
    pub(super) fn hear(&self, leader: Vote, now: Instant) -> bool {
        let met = self.conflicts.older_copies.load(Ordering::Acquire);
        if met > 0 && self.older_copies.swap(met, Ordering::AcqRel) != met {
            let term = self.flags.heard().map(|(former, _)| Term(former.leader_id().term));
            let last = self.applier.log().state().last;
            if last.is_some_and(|last| Some(last.term) == term) {
                *self.uncompared.lock() = last;
            }
        }
        self.flags.hear(leader, now)
    }

    /// The end of a partition's log that has not changed since the start or since an older copy was met, if the leader may be of another
    /// history. The known commit position lags, so all of that log may have been acknowledged.
    fn doubtful_end(&self) -> Option<Committed> {
        let Conflicts { is_forked, older_copies, .. } = &*self.conflicts;
        if !is_forked.load(Ordering::Acquire) && older_copies.load(Ordering::Acquire) == 0 {
            return None;
        }
        let log = self.applier.log();
        // A conflict of the metadata drops all of it, so only a certain one counts.
        let last = log
            .state()
            .last
            .filter(|last| log.id() != METADATA && Some(*last) == *self.uncompared.lock())?;
        Some(Committed { id: LogId::new_term_index(last.term.0, last.index.0), is_implied: true })
    }

    /// Reports a conflict if the request is a probe for an entry that has other contents here.
    async fn differs(&self, request: &AppendEntriesRequest<Types>, inherited: Inherited) -> bool {
        let probed = self.flags.probed.lock().take_if(|(id, _)| Some(*id) == request.prev_log_id);
        let (Some((id, expected)), Some(_), log) = (probed, inherited, self.applier.log()) else {
            return false;
        };
        let differs = log::holds(log, codec::engine_log_id(&id))
            && fingerprint(log.clone(), Index(id.index)).await.is_some_and(|own| own != expected);
        if differs {
            self.report_conflict(request.vote);
        }
        differs
    }

    /// Reports a conflict if a snapshot that the log does not reach could replace entries of another history.
    pub(super) fn distrusts(&self, leader: Vote, snapshot: Option<&[u8]>) -> bool {
        let last = self.applier.log().state().last;
        let is_unchecked = self.conflicts.is_forked.load(Ordering::Acquire)
            && last.is_some_and(|last| last.index > Index(0))
            && last == *self.uncompared.lock();
        let distrusts = is_unchecked || snapshot.is_some_and(|data| self.applier.contradicts(data));
        if distrusts {
            self.report_conflict(leader);
        }
        distrusts
    }

    fn report_conflict(&self, vote: Vote) {
        let (leader, term) = (ReplicaId(vote.leader_id().voted_for), Term(vote.leader_id().term));
        let conflict = Conflict { leader: leader.broker(), term };
        self.conflicts.groups.lock().insert(self.applier.log().id(), conflict);
    }
}

fn first_difference(
    log: &impl Log,
    ids: impl Iterator<Item = LogId>,
    committed: LogId,
) -> Option<Index> {
    let committed = codec::engine_log_id(&committed);
    let ids = ids.map(|id| codec::engine_log_id(&id)).take_while(|id| id.index <= committed.index);
    // Purged entries cannot be compared, but none of them is newer than the last committed one.
    let mut different = ids.filter(|id| id.term > committed.term || !log::holds(log, *id));
    different.next().map(|id| id.index)
}
