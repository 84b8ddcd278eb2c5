//! Finds the last entry that a follower shares with this leader, by appends without entries.
//!
//! openraft's own search starts in the middle of the log and sends entries with each step. This one starts where the follower most
//! likely is, so a failover usually takes one round trip and reads no record.

use jangbu_engine::Index;
use openraft::raft::{AppendEntriesRequest, StreamAppendError};

use super::stream::{Answer, unreachable};
use super::{LogId, Refused, Types, Way};

/// How much further each step goes, until the position is enclosed.
const GALLOP: u64 = 8;

/// The end of a search: the last shared entry, if the leader still has it, or the response that ended it early.
type Found = Result<Result<Option<LogId>, StreamAppendError<Types>>, Refused>;

impl Way {
    /// Responds to a request whose entries, below `end`, were not read.
    pub(super) async fn probe(self, request: AppendEntriesRequest<Types>, end: u64) -> Answer {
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
        Ok(match previous {
            Some(previous) if shared < Some(previous) => Err(StreamAppendError::Conflict(previous)),
            // Debug builds of openraft reject a response beyond the request.
            _ if cfg!(debug_assertions) => Ok(shared.min(self.source.id_at(Index(end - 1)))),
            _ => Ok(shared),
        })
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
                Err(StreamAppendError::Conflict(_)) => (high, has_missed) = (at, true),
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
    async fn ask(&self, empty: &AppendEntriesRequest<Types>, id: LogId) -> Answer {
        let fingerprint = self.source.fingerprint(Index(id.index)).await;
        let request = AppendEntriesRequest { prev_log_id: Some(id), ..empty.clone() };
        self.append(request, fingerprint).await
    }
}
