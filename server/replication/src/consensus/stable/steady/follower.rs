//! How a quiesced replica takes appends from its leader.

use std::sync::Arc;

use jangbu_panics::sync::MutexGuard;
use openraft::raft::{AppendEntriesRequest, AppendError};

use super::{CAPACITY_KEPT, Stage, State, Steady};
use crate::consensus::exchange::responder::{Append, Responder};
use crate::consensus::shared::entries::is_plain;
use crate::consensus::shared::log::Log;
use crate::consensus::shared::types::Types;
use crate::mutation::{self, Mutation};

type Request = AppendEntriesRequest<Types>;

/// Appends that wait for a sync.
const UNSYNCED_MAX: usize = 256;

impl<L: Log> Steady<L> {
    /// Takes an append if that needs neither a wait nor the Raft instance, and otherwise returns its responder.
    pub(crate) fn try_follow(
        self: &Arc<Self>,
        request: &Request,
        responder: Responder,
    ) -> Option<Responder> {
        let has_capacity = request.entries.is_empty() || self.host.write_gate.is_open(self.log());
        match self.order.try_lock() {
            Ok(_order) if has_capacity => self.take(request, responder),
            _ => Some(responder),
        }
    }

    /// Takes an append, or returns it if it needs the Raft instance.
    pub(crate) async fn follow(self: &Arc<Self>, append: Append) -> Option<Append> {
        let Append { request, responder } = append;
        if !request.entries.is_empty() {
            self.host.write_gate.pass(self.log()).await;
        }
        let _order = self.order.lock().await;
        let responder = self.take(&request, responder)?;
        Some(Append { request, responder })
    }

    /// The caller holds `order`.
    fn take(self: &Arc<Self>, request: &Request, responder: Responder) -> Option<Responder> {
        let state = self.state.lock();
        let refusal = if request.vote < self.vote {
            Ok(Err(AppendError::HigherVote(self.vote)))
        } else if state.stage != Stage::Open || request.vote != self.vote || self.leads() {
            return Some(responder);
        } else if let Some(missing) = request.prev_log_id.filter(|id| id.index > state.last) {
            Ok(Err(AppendError::Conflict { log_id: missing, hint: None }))
        } else if state.unsynced.len() >= UNSYNCED_MAX {
            Err("the replica is waiting for its disk".to_owned())
        } else {
            let held = request.entries.partition_point(|entry| entry.log_id.index <= state.last);
            return self.extend(state, request, responder, held);
        };
        responder.send(refusal);
        None
    }

    /// Stores the entries after the first `held`, and responds when all are durable.
    fn extend<'a>(
        self: &'a Arc<Self>,
        mut state: MutexGuard<'a, State>,
        request: &Request,
        responder: Responder,
        held: usize,
    ) -> Option<Responder> {
        let new = &request.entries[held..];
        if !new.iter().all(is_plain) {
            return Some(responder);
        }
        if !new.is_empty() {
            drop(state);
            let Ok(appended) = self.append(new) else { return Some(responder) };
            state = appended;
        }
        match request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id) {
            Some(last)
                if last.index > state.durable && !mutation::is_on(Mutation::ConfirmUnsynced) =>
            {
                debug_assert!(state.unsynced.len() < UNSYNCED_MAX, "waiting appends are bounded");
                state.unsynced.push((last, responder));
            }
            last => responder.send(Ok(Ok(last))),
        }
        let committed = request.leader_commit.map_or(0, |id| id.index.min(state.last));
        state.committed = state.committed.max(committed);
        self.advance(state);
        None
    }
}

impl State {
    pub(super) fn confirm_synced(&mut self) {
        for (last, responder) in self.unsynced.extract_if(.., |(id, _)| id.index <= self.durable) {
            responder.send(Ok(Ok(Some(last))));
        }
        if self.unsynced.is_empty() {
            self.unsynced.shrink_to(CAPACITY_KEPT / 4);
        }
    }
}
