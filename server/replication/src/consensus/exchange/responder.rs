//! Where the result of an append goes: into a response of its own, or into the one that all groups of its frame share.

use std::sync::Arc;
use std::time::Duration;

use jangbu_base::platform;
use jangbu_panics::sync::Mutex;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::oneshot;

use super::wire;
use crate::consensus::shared::types::Types;
use crate::peer::{Reply, Response};
use jangbu_base::protocol::proto::peer::{HeartbeatResults, heartbeat_results};
use jangbu_base::resources::disk::Grant;

/// What a replica made of an append, or why it did not take it.
pub(crate) type Outcome = Result<AppendResult<Types>, String>;

/// The response to a frame of appends. It is sent when the last reference is dropped; a missing result is a refusal.
#[derive(Debug)]
pub(crate) struct SharedResponse {
    pending: Mutex<Option<(Reply, HeartbeatResults)>>,
    /// Disk space for the whole frame, which is held until each append has its result.
    grant: Option<Grant>,
}

impl SharedResponse {
    pub(crate) fn new(reply: Reply, appends: usize, grant: Option<Grant>) -> Arc<Self> {
        let results = vec![heartbeat_results::Result::default(); appends];
        Arc::new(Self { pending: Mutex::new(Some((reply, HeartbeatResults { results }))), grant })
    }

    /// Sends it after `limit` at the latest, so that a stuck replica does not hold up the other groups.
    pub(crate) fn expire(self: &Arc<Self>, limit: Duration) {
        let this = Arc::downgrade(self);
        platform::spawn(async move {
            tokio::time::sleep(limit).await;
            this.upgrade().inspect(|this| this.send());
        });
    }

    fn send(&self) {
        if let Some((reply, results)) = self.pending.lock().take() {
            reply.send(Ok(Response::Heartbeats(results)));
        }
    }
}

impl Drop for SharedResponse {
    fn drop(&mut self) {
        self.send();
    }
}

#[derive(Debug)]
pub(crate) enum Destination {
    /// A position in a shared response.
    Shared(Arc<SharedResponse>, usize),
    Caller(oneshot::Sender<Outcome>),
}

/// Takes the result of one append. Dropping it is a refusal.
#[derive(Debug)]
pub(crate) struct Responder {
    to: Destination,
    /// The append's disk space, which is held until then, unless its frame holds it.
    _grant: Option<Grant>,
}

impl Responder {
    pub(crate) fn new(to: Destination, grant: Option<Grant>) -> Self {
        Self { to, _grant: grant }
    }

    pub(crate) fn send(self, outcome: Outcome) {
        self.to.send(outcome);
    }
}

impl Destination {
    /// A response of its own. It is a refusal after `limit`, because the leader sets none, and holds credit until then.
    pub(crate) fn own(reply: Reply, limit: Duration) -> Self {
        let (caller, outcome) = oneshot::channel::<Outcome>();
        platform::spawn(async move {
            let outcome = tokio::time::timeout(limit, outcome).await.ok().and_then(Result::ok);
            let outcome = outcome.unwrap_or_else(|| Err("the replica is busy; retry".to_owned()));
            reply.send(outcome.map(wire::to_appended).map(Response::Appended));
        });
        Self::Caller(caller)
    }

    /// Whether the append's frame holds the disk space for it.
    pub(crate) fn has_grant(&self) -> bool {
        matches!(self, Self::Shared(response, _) if response.grant.is_some())
    }

    pub(crate) fn send(self, outcome: Outcome) {
        match self {
            Self::Shared(response, at) => {
                if let Some((_, all)) = &mut *response.pending.lock() {
                    all.results[at] = to_result(outcome);
                }
            }
            Self::Caller(caller) => drop(caller.send(outcome)),
        }
    }
}

pub(crate) fn to_result(outcome: Outcome) -> heartbeat_results::Result {
    let (error, appended) = match outcome {
        Ok(result) => (String::new(), Some(wire::to_appended(result))),
        Err(error) => (error, None),
    };
    heartbeat_results::Result { error, appended }
}

/// A leader's append, and where its result goes.
#[derive(Debug)]
pub(crate) struct Append {
    pub(crate) request: AppendEntriesRequest<Types>,
    pub(crate) responder: Responder,
}
