//! How a new group begins: with its members in the first entry of the log, and with leaders of later terms than it is told.
//!
//! openraft's own way begins with term 1. Here the log of each first voter is given what it would hold after that, and a vote in the
//! last term that does not count any more, before an instance starts on it.
//! All write the same entry, so any of them can stand.

use std::collections::BTreeMap;
use std::io;

use jangbu_engine::Term;
use openraft::EntryPayload;

use crate::consensus::shared::api::ReplicaId;
use crate::consensus::shared::codec;
use crate::consensus::shared::entries::to_engine;
use crate::consensus::shared::log::{Log, durably, to_io};
use crate::consensus::shared::types::{Entry, LogId, Membership, Vote};

/// Begins the log of a group for one of its first voters. Nothing is done to a log that has begun, and a vote is kept.
///
/// # Errors
/// When the engine has failed.
pub async fn begin<L: Log>(
    log: &L,
    replica: ReplicaId,
    voters: &[ReplicaId],
    last: Term,
) -> io::Result<()> {
    let state = log.state();
    if state.last.is_some() || state.purged.is_some() || !voters.contains(&replica) {
        return Ok(());
    }
    let members: BTreeMap<u64, ()> = voters.iter().map(|voter| (voter.0, ())).collect();
    let payload = EntryPayload::Membership(Membership::from(members));
    let first = Entry { log_id: LogId::new_term_index(0, 0), payload };
    log.append(vec![to_engine(first)], Box::new(|_| {})).map_err(to_io)?;
    let vote = log.vote().unwrap_or_else(|| codec::encode_vote(&Vote::new(last.0, replica.0)));
    durably(|done| log.save_vote(vote, done)).await
}
