//! How a quiesced replica leads. It feeds followers from the tail cache, and resends after a lost connection. A follower that
//! refuses, conflicts or needs older entries is left to the Raft instance.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jangbu_engine::Index;
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendError};
use tokio::sync::MutexGuard;

use super::{Stage, State, Steady};
use crate::consensus::exchange::wire::{self, To};
use crate::consensus::shared::api::{Error, ReplicaId};
use crate::consensus::shared::completion::{Completion, Receiver};
use crate::consensus::shared::entries::from_engine;
use crate::consensus::shared::log::Log;
use crate::consensus::shared::turns::Turns;
use crate::consensus::shared::types::{Entry, LogId, Payload, Types};
use crate::consensus::stable::outbox::{ENTRIES_MAX, Feed, Outbox, Outcome, Part, Sent, Urgency};
use jangbu_base::protocol::proto::peer as proto;

/// What the leader knows of another voter.
#[derive(Debug)]
pub(super) struct Follower {
    id: ReplicaId,
    outbox: Arc<Outbox>,
    /// Its last durable entry, if that is known and of this term.
    matched: Option<u64>,
    /// The last entry that it was sent.
    sent: u64,
    /// The last commit index that it was sent; 0 if that may be lost.
    told: u64,
    /// Counts the resends. The failure of an append from before one says nothing new.
    attempt: u32,
    /// Whether it is in the outbox, by [`Urgency`].
    is_queued: [bool; 2],
}

/// The right to append the next entry, with no further wait.
pub(crate) struct Place<'a, L: Log> {
    steady: &'a Arc<Steady<L>>,
    _order: MutexGuard<'a, ()>,
    id: LogId,
}

impl<L: Log> Place<'_, L> {
    /// Appends a proposal.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`].
    pub(crate) fn propose(
        self,
        turns: &Turns,
        payload: Payload,
        completion: &Completion,
    ) -> Result<Receiver, Error> {
        let steady = self.steady;
        if !steady.leads() {
            return Err(Error::NotLeader);
        }
        let entry = turns.admit(Entry { log_id: self.id, payload: EntryPayload::Normal(payload) });
        let applied = steady.applier.when_applied(self.id, completion);
        let mut state = steady.append(&[entry]).map_err(|_| Error::Stopped)?;
        steady.schedule(&mut state);
        // The sync may be over already.
        steady.advance(state);
        Ok(applied)
    }
}

impl State {
    /// The last entry that is durable on a majority.
    pub(super) fn held_by_majority(&self) -> u64 {
        let all = || self.followers.iter().filter_map(|it| it.matched).chain([self.durable]);
        let voters = self.followers.len() + 1;
        let has_majority = |index: &u64| 2 * all().filter(|held| held >= index).count() > voters;
        all().filter(has_majority).max().unwrap_or(0)
    }
}

impl<L: Log> Steady<L> {
    /// Takes over the instance's knowledge of the followers.
    pub(crate) fn set_progress(&self, progress: BTreeMap<ReplicaId, Option<LogId>>) {
        let follower = |(id, matched): (ReplicaId, Option<LogId>)| {
            let matched = matched.filter(|id| *id == self.log_id(id.index)).map(|id| id.index);
            let outbox = self.host.outboxes.of(id.broker());
            let sent = matched.unwrap_or(0);
            Follower { id, outbox, matched, sent, told: 0, attempt: 0, is_queued: [false; 2] }
        };
        self.state.lock().followers = progress.into_iter().map(follower).collect();
    }

    /// How far the log of each follower is known to match.
    pub(crate) fn progress(&self) -> BTreeMap<ReplicaId, Option<LogId>> {
        let matched = |it: &Follower| (it.id, it.matched.map(|index| self.log_id(index)));
        self.state.lock().followers.iter().map(matched).collect()
    }

    /// The place of the next entry. `None` if the replica is waking, or another entry is being appended.
    pub(crate) fn try_place<'a>(self: &'a Arc<Self>) -> Option<Place<'a, L>> {
        self.place_under(self.order.try_lock().ok()?)
    }

    /// The place of the next entry. `None` if the replica is waking.
    pub(crate) async fn place<'a>(self: &'a Arc<Self>) -> Option<Place<'a, L>> {
        self.place_under(self.order.lock().await)
    }

    fn place_under<'a>(self: &'a Arc<Self>, order: MutexGuard<'a, ()>) -> Option<Place<'a, L>> {
        let State { stage, last, .. } = *self.state.lock();
        let id = self.log_id(last + 1);
        (stage == Stage::Open).then_some(Place { steady: self, _order: order, id })
    }

    /// Whether a majority still follows this leader (ReadIndex). It has applied all that it has reported as committed.
    pub(crate) async fn is_confirmed(&self) -> bool {
        let others = self.members.voter_ids().map(ReplicaId).filter(|id| *id != self.id);
        let ask = |replica: ReplicaId| async move {
            let (beat, _) = wire::to_append(self.to(replica), self.heartbeat(), true);
            let response = self.host.beats.send(replica.broker(), beat).await.ok()??;
            wire::appended(response, None, None).ok()?.ok()
        };
        let mut responses: FuturesUnordered<_> = others.map(ask).collect();
        let mut missing = responses.len().div_ceil(2);
        while missing > 0
            && let Some(response) = responses.next().await
        {
            missing -= usize::from(response.is_some());
        }
        missing == 0
    }

    /// Sends the term and the commit index to all followers.
    pub(crate) fn send_heartbeat(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.followers.iter_mut().for_each(|follower| follower.told = 0);
        self.schedule_commit(&mut state);
    }

    /// Has the new entries sent.
    pub(super) fn schedule(self: &Arc<Self>, state: &mut State) {
        state.followers.iter_mut().for_each(|follower| self.queue(follower, Urgency::Now));
    }

    /// Has the commit index sent, with other traffic if there is any.
    pub(super) fn schedule_commit(self: &Arc<Self>, state: &mut State) {
        state.followers.iter_mut().for_each(|follower| self.queue(follower, Urgency::Soon));
    }

    fn queue(self: &Arc<Self>, follower: &mut Follower, urgency: Urgency) {
        if !std::mem::replace(&mut follower.is_queued[urgency as usize], true) {
            follower.outbox.queue(Arc::<Self>::downgrade(self), urgency);
        }
    }

    fn to(&self, replica: ReplicaId) -> To {
        To { group: self.log().id().0, replica }
    }

    fn heartbeat(&self) -> AppendEntriesRequest<Types> {
        let (vote, entries) = (self.vote, Vec::new());
        AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None }
    }

    /// The first entries of `(previous, last]`, if they are in memory. Their payloads are added to `payloads`.
    fn cached(
        &self,
        previous: u64,
        last: u64,
        bytes_max: usize,
        payloads: &mut Vec<Bytes>,
    ) -> Option<Vec<proto::Entry>> {
        if previous >= last {
            return Some(Vec::new());
        }
        let (start, end) = (Index(previous + 1), Index(last.min(previous + ENTRIES_MAX) + 1));
        let mut sent = Vec::<proto::Entry>::new();
        self.log().cached_entries(start, end, bytes_max, |entry| {
            // Nothing is sent after a gap, or after an entry that does not decode.
            if entry.index.0 == start.0 + sent.len() as u64
                && let Ok(entry) = from_engine(entry)
            {
                let (entry, payload) = wire::to_entry(entry);
                sent.push(entry);
                payloads.push(payload);
            }
        });
        (!sent.is_empty()).then_some(sent)
    }
}

impl<L: Log> Feed for Steady<L> {
    fn pull(
        self: Arc<Self>,
        node: i32,
        urgency: Urgency,
        bytes_max: usize,
        payloads: &mut Vec<Bytes>,
    ) -> Option<Part> {
        let mut state = self.state.lock();
        let State { stage, last, applied, .. } = *state;
        let slot = state.followers.iter().position(|follower| follower.id.broker() == node)?;
        state.followers[slot].is_queued[urgency as usize] = false;
        let Follower { id, matched, sent: previous, told, attempt, .. } = state.followers[slot];
        if !matches!(stage, Stage::Open | Stage::Closing) || (previous >= last && told >= applied) {
            return None;
        }
        let last = if bytes_max == 0 { previous } else { last };
        // Only this outbox's task moves `sent`.
        drop(state);
        let may_send =
            matched.is_some() && !self.flags.has_abdicated() && !self.flags.retired.contains(id);
        let entries = may_send.then(|| self.cached(previous, last, bytes_max, payloads));
        let Some(entries) = entries.flatten() else {
            self.wake("a follower cannot be fed from memory");
            return None;
        };
        let end = previous + entries.len() as u64;
        let mut state = self.state.lock();
        debug_assert!(end <= state.last, "a follower is sent only entries of the log");
        let follower = &mut state.followers[slot];
        (follower.sent, follower.told) = (end, applied.min(end));
        if end < last {
            self.queue(follower, Urgency::Now);
        }
        drop(state);
        let request = AppendEntriesRequest {
            vote: self.vote,
            prev_log_id: Some(self.log_id(previous)),
            entries: Vec::new(),
            leader_commit: Some(self.log_id(applied)),
        };
        let (append, _) = wire::to_append(self.to(id), request, !self.flags.is_relaxed());
        let sent = Sent { slot, attempt, previous, last: end };
        Some(Part { append: proto::Append { entries, ..append }, sent, feed: self })
    }

    fn complete(self: Arc<Self>, sent: Sent, outcome: Outcome) {
        let (previous, last) = (Some(self.log_id(sent.previous)), Some(self.log_id(sent.last)));
        let result = match outcome {
            Outcome::Appended(appended) => Some(wire::appended(appended, previous, last)),
            Outcome::Refused(reason) => Some(Err(reason)),
            Outcome::Lost => None,
        };
        let mut state = self.state.lock();
        if state.stage == Stage::Closed {
            return;
        }
        let follower = &mut state.followers[sent.slot];
        match result {
            Some(Ok(Ok(matched))) if matched == last => {
                follower.matched = follower.matched.map(|known| known.max(sent.last));
                self.advance(state);
            }
            _ if sent.attempt != follower.attempt => {}
            None => {
                follower.attempt = follower.attempt.wrapping_add(1);
                (follower.sent, follower.told) = (follower.matched.unwrap_or(0), 0);
                self.queue(follower, Urgency::Now);
            }
            Some(Ok(Err(AppendError::Conflict { .. }))) => {
                follower.matched = None;
                self.wake("a follower lacks entries");
            }
            Some(Ok(_)) => self.wake("a follower did not accept an append"),
            Some(Err(reason)) => self.wake(&reason),
        }
    }
}
