//! What a follower hears from its leader, recorded before openraft sees it, and responses to heartbeats.
//!
//! openraft responds to a heartbeat only after all earlier writes are synced. On a slow disk that is too late for the leader,
//! which then loses its lease although every replica works. But the response only confirms the leadership and says nothing
//! about the log, so the stored vote is enough to give it.

use std::sync::Arc;
use std::time::Duration;

use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::StateMachine;
use super::replica::Replica;
use super::types::{Types, Vote};

/// How long a heartbeat waits for openraft's response. The leader waits 250 ms.
const PATIENCE: Duration = Duration::from_millis(100);
/// Heartbeats that wait in openraft for one replica's disk. Further ones are not passed on.
const WAITING_MAX: usize = 256;

/// The newest leader that has sent this replica anything.
#[derive(Debug)]
pub(super) struct Contact {
    last: Mutex<Option<(Vote, Instant)>>,
    heartbeats: Arc<Semaphore>,
}

impl Default for Contact {
    fn default() -> Self {
        Self { last: Mutex::default(), heartbeats: Arc::new(Semaphore::new(WAITING_MAX)) }
    }
}

impl Contact {
    /// Notes a request of the leader with this vote. False if a newer leader is known.
    pub(super) fn note(&self, vote: Vote) -> bool {
        let mut last = self.last.lock();
        let is_newest = last.is_none_or(|(known, _)| vote >= known);
        if is_newest {
            *last = Some((vote, Instant::now()));
        }
        is_newest
    }

    /// That leader's vote and the time of its last request; `None` if none has arrived since this replica started.
    pub(super) fn last(&self) -> Option<(Vote, Instant)> {
        *self.last.lock()
    }
}

impl<M: StateMachine> Replica<M> {
    /// Passes a heartbeat to openraft and responds, also while the disk is busy.
    pub(super) async fn take_heartbeat(
        &self,
        request: AppendEntriesRequest<Types>,
    ) -> Result<StreamAppendResult<Types>, String> {
        let (vote, matching, raft) = (request.vote, request.prev_log_id, self.asked()?);
        self.contact.note(vote);
        if let Ok(permit) = Arc::clone(&self.contact.heartbeats).try_acquire_owned() {
            let asked = raft.call(|core| async move {
                let _permit = permit;
                core.append_entries(request).await
            });
            if let Ok(response) = timeout(PATIENCE, asked).await {
                return Ok(response
                    .map_err(|e| e.to_string())?
                    .into_stream_result(matching, matching));
            }
        }
        // A vote is stored before it is granted, so no newer candidate can have this replica's.
        match self.stored_vote() == Some(vote) {
            true => Ok(Ok(matching)),
            false => Err("the replica is waiting for its disk".to_owned()),
        }
    }
}
