//! Finds the last entry that a follower shares with this leader, by appends without entries.
//!
//! openraft's own search bisects the log and sends entries with each step. This one starts where the follower most
//! likely is, so a failover usually takes one round trip and reads no record.
//!
//! openraft accepts no match beyond the few entries of its probe, but any match once it streams. So a position beyond the probe is
//! reported in three steps, of which only the first involves the follower:
//! 1. The probe's last entry matches.
//! 2. The entry after that conflicts, which ends openraft's search.
//! 3. The shared entry matches.

use jangbu_base::platform;
use jangbu_engine::Index;
use openraft::raft::{AppendEntriesRequest, AppendError};

use super::stream::{AppendResponse, unreachable};
use super::{LogId, Refused, Types, Way};
use crate::consensus::adapters::reading::Outcome;

/// How much further each step goes, until the position is enclosed.
const GALLOP: u64 = 8;

/// The end of a search: the last shared entry, if the leader still has it, or the response that ended it early.
type Found = Result<Result<Option<LogId>, AppendError<Types>>, Refused>;

/// The result of a search, while openraft knows only a part of it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Unreported {
    /// The match of step 1.
    reported: LogId,
    shared: LogId,
    /// The commit index that the search has sent to the follower.
    committed: Option<LogId>,
    /// Whether step 2 is done.
    is_streaming: bool,
}

impl Way {
    /// Responds to a request whose entries, below `end`, were not read.
    pub(super) async fn probe(
        self,
        request: AppendEntriesRequest<Types>,
        end: u64,
    ) -> AppendResponse {
        let previous = request.prev_log_id;
        let empty = AppendEntriesRequest { entries: Vec::new(), ..request };
        let needed = self.cursor.lock().needed;
        // openraft approaches a known position in steps of its own.
        if let Some(id) = previous.filter(|id| needed.is_some_and(|needed| needed <= id.index))
            && self.proxy().is_none()
            && let Err(refusal) = self.ask(&empty, id).await?
        {
            return Ok(Err(refusal));
        }
        let shared = match self.locate(&empty).await? {
            Ok(shared) => shared,
            Err(refusal) => return Ok(Err(refusal)),
        };
        self.cursor.lock().needed = Some(shared.map_or(0, |id| id.index + 1));
        if let Some(previous) = previous.filter(|previous| shared < Some(*previous)) {
            return Ok(Err(AppendError::Conflict { log_id: previous, hint: None }));
        }
        let Some(shared) = shared.filter(|shared| shared.index >= end) else {
            return Ok(Ok(shared));
        };
        let reported = self.source.id_at(Index(end - 1)).ok_or_else(|| unreachable("purged"))?;
        let committed = empty.leader_commit;
        self.cursor.lock().unreported =
            Some(Unreported { reported, shared, committed, is_streaming: false });
        Ok(Ok(Some(reported)))
    }

    /// Prepares step 2 or 3 as the response to `request`, if one is due. The caller must then end its stream without a response.
    ///
    /// openraft repeats the stream, which gives the response before it takes a request. A response to a request would count as
    /// the follower's confirmation of this leader, on which linearizable reads rely.
    pub(super) fn defer(&self, request: &AppendEntriesRequest<Types>, outcome: &Outcome) -> bool {
        // A request that carries only the commit index is no part of openraft's search.
        if matches!(outcome, Outcome::Nothing) {
            return false;
        }
        let mut cursor = self.cursor.lock();
        let Some(found) = cursor.unreported.take() else { return false };
        let Unreported { reported, shared, committed, is_streaming } = found;
        if matches!(outcome, Outcome::Read(_)) || cursor.needed != Some(shared.index + 1) {
            return false;
        }
        cursor.confirmed = Some(shared.index);
        if !is_streaming {
            // openraft uses only the index of a conflict.
            let next = LogId::new_term_index(shared.committed_leader_id().term, reported.index + 1);
            cursor.deferred = Some(Err(AppendError::Conflict { log_id: next, hint: None }));
            cursor.unreported = Some(Unreported { is_streaming: true, ..found });
            return true;
        }
        if request.prev_log_id != Some(reported) {
            return false;
        }
        cursor.deferred = Some(Ok(Some(shared)));
        drop(cursor);
        if request.leader_commit != committed {
            // openraft takes this commit index for sent, and no entry may follow to carry it.
            let (way, prev_log_id) = (self.clone(), Some(shared));
            let empty = AppendEntriesRequest { prev_log_id, entries: Vec::new(), ..*request };
            platform::spawn(async move { drop(way.append(empty, None).await) });
        }
        true
    }

    async fn locate(&self, empty: &AppendEntriesRequest<Types>) -> Found {
        let term = empty.vote.leader_id().term;
        let span = self.source.span(term).ok_or_else(|| unreachable("the leader has changed"))?;
        let id_at = |index| self.source.id_at(Index(index)).ok_or_else(|| unreachable("purged"));
        if self.proxy().is_some() {
            return self.ask(empty, id_at(span.last)?).await;
        }
        let known = self.flags.take_inherited(empty.vote, self.to.replica).map(|id| id.index);
        let guess = self.cursor.lock().confirmed.or(known).or(span.inherited).unwrap_or(span.last);
        // The follower has the entries below `low`, and none from `high` on.
        let (mut low, mut high, mut shared) = (span.first, span.last + 1, None);
        let (mut at, mut step, mut has_missed) = (guess.clamp(span.first, span.last), 1, false);
        while low < high {
            let id = id_at(at)?;
            match self.ask(empty, id).await? {
                Ok(_) => (low, shared) = (at + 1, Some(id)),
                Err(AppendError::Conflict { .. }) => (high, has_missed) = (at, true),
                Err(refusal) => return Ok(Err(refusal)),
            }
            // Only the blank entry of this term follows, which costs less to send than to ask for.
            if shared.is_some() && span.inherited == Some(at) && at + 1 == span.last && low > at {
                break;
            }
            at = match (shared, has_missed) {
                (Some(_), true) => low.midpoint(high),
                (Some(_), false) => at.saturating_add(step).min(span.last),
                // A new replica has nothing.
                (None, _) if step == GALLOP * GALLOP => span.first,
                (None, _) => at.saturating_sub(step).max(span.first),
            };
            step = step.saturating_mul(GALLOP);
        }
        Ok(Ok(shared))
    }

    /// Whether the follower has this very entry.
    async fn ask(&self, empty: &AppendEntriesRequest<Types>, id: LogId) -> AppendResponse {
        let fingerprint = self.source.fingerprint(Index(id.index)).await;
        let request = AppendEntriesRequest { prev_log_id: Some(id), ..empty.clone() };
        self.append(request, fingerprint).await
    }
}
