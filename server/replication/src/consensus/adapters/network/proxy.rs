//! Responds for a retired voter with what all other survivors respond. `retired.rs` says when, and why that is safe.

use std::time::Duration;

use openraft::errors::{RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};

use super::{LogId, Refused, To, Types, Vote, Way};
use crate::mutation::{self, Mutation};

/// The ways to the other survivors.
#[derive(Debug)]
pub(super) struct Proxy(Vec<Way>);

impl Way {
    pub(super) fn proxy(&self) -> Option<Proxy> {
        let mut survivors = self.flags.retired.proxy(self.to.replica)?;
        survivors.remove(&self.from);
        let way = |replica| Self { to: To { replica, ..self.to }, beats: true, ..self.clone() };
        Some(Proxy(survivors.into_iter().map(way).collect()))
    }
}

impl Proxy {
    pub(super) async fn vote(
        self,
        request: &VoteRequest<Types>,
        is_pre_vote: bool,
        timeout: Duration,
    ) -> Result<VoteResponse<Types>, Refused> {
        for way in self.0 {
            let response = way.ask_for_vote(request, is_pre_vote, timeout).await?;
            if !response.vote_granted && !mutation::is_on(Mutation::IgnoreSurvivor) {
                return Ok(response);
            }
        }
        Ok(VoteResponse::new(request.vote, None, true))
    }

    /// Succeeds if all survivors follow the leader with this vote and have the entry `last`.
    pub(super) async fn confirm(self, vote: Vote, last: Option<LogId>) -> Result<(), Refused> {
        for way in self.0 {
            let probe = AppendEntriesRequest {
                vote,
                prev_log_id: last,
                entries: Vec::new(),
                leader_commit: None,
            };
            if way.send_append(probe, None).await?.is_err()
                && !mutation::is_on(Mutation::IgnoreSurvivor)
            {
                let error =
                    std::io::Error::other("a surviving replica has not confirmed the entry");
                return Err(RPCError::Unreachable(Unreachable::new(&error)));
            }
        }
        Ok(())
    }
}
