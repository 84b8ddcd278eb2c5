//! Detects and undoes applied entries that a new leader does not have.
//!
//! A relaxed topic commits batches before they are synced. If a majority loses them in a power cut, it can elect a leader
//! without them, while one replica has kept and applied them. Raft assumes that committed entries match and would append behind
//! them. So a follower compares each new leader's entries with what it had committed when that term began. On a difference it
//! rolls its state back, which turns the entries into an uncommitted tail that Raft truncates.
//!
//! Only non-transactional batches can be lost: every other entry is synced on a majority before it commits, with everything before it.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use jangbu_base::platform;
use jangbu_engine::Index;
use openraft::RaftState;
use openraft::base::BoxStream;
use openraft::raft::AppendEntriesRequest;

use super::codec;
use super::instance::Instance;
use super::log::{self, Log};
use super::replica::Replica;
use super::steady::is_plain;
use super::types::{LogId, Types, Vote};

type Requests = BoxStream<'static, AppendEntriesRequest<Types>>;

/// A leader, and what this replica had committed when it accepted that leader. `None` if it has not accepted it.
type Inherited = Option<(Vote, Option<LogId>)>;

/// Passes `requests` on, up to the first that contradicts a committed entry; that one starts the rollback.
pub(super) fn guard<L: Log>(
    replica: Arc<Replica<L>>,
    raft: Instance<L>,
    requests: Requests,
) -> Requests {
    let start = (replica, raft, requests, Inherited::None);
    stream::unfold(start, async |(replica, raft, mut requests, mut inherited)| {
        let request = requests.next().await?;
        if !request.entries.iter().all(is_plain) {
            replica.pace.lock().need();
        }
        if inherited.is_none_or(|(vote, _)| vote != request.vote) {
            let _staging = replica.staging.lock().await;
            inherited = accept(&raft, request.vote).await;
        }
        let ids = request.prev_log_id.into_iter().chain(request.entries.iter().map(|e| e.log_id));
        if replica.rolls_back_for(ids, inherited) {
            return None;
        }
        Some((request, (replica, raft, requests, inherited)))
    })
    .boxed()
}

/// Makes the replica follow the leader with this vote, so that no older one can commit any more, and returns what is committed.
/// The caller holds the staging lock, so that no snapshot begins meanwhile.
pub(super) async fn accept<L: Log>(raft: &Instance<L>, vote: Vote) -> Inherited {
    let read = |state: &RaftState<Types>| (*state.vote_ref(), state.local_committed().copied());
    let accepted = raft.call(move |core| async move {
        // Needed even if the vote is known: while a snapshot is installed, the state is ahead of the log.
        let empty =
            AppendEntriesRequest { vote, prev_log_id: None, entries: vec![], leader_commit: None };
        // An error shows again in the request that follows.
        let mut responses = std::pin::pin!(core.stream_append(stream::iter([empty])));
        while responses.next().await.is_some() {}
        core.with_raft_state(read).await
    });
    accepted.await.ok().filter(|(current, _)| *current == vote)
}

impl<L: Log> Replica<L> {
    /// Starts a rollback if one of the leader's `ids`, in ascending order, contradicts a committed entry.
    pub(super) fn rolls_back_for(
        &self,
        ids: impl Iterator<Item = LogId>,
        inherited: Inherited,
    ) -> bool {
        let Some((_, Some(committed))) = inherited else { return false };
        let Some(index) = first_difference(self.applier.log(), ids, committed) else {
            return false;
        };
        if let Some(switch) = self.switch.get().and_then(std::sync::Weak::upgrade) {
            platform::spawn(switch.roll_back(index));
        }
        true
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
