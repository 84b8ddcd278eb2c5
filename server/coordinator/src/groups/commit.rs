//! Offset commits, plain and transactional (KIP-447): who may commit, and the records to write.
//!
//! Not here: verifying the transaction (the handler), which of several offsets wins (`pending.rs`).

use kafka_protocol::ResponseError;

use super::effects::{Effects, Then};
use super::group::{Group, State};
use super::machine::Machine;
use super::offsets::Committed;
use super::records::Record;
use super::table::Table;
use super::{Caller, Now, Token};
use crate::runtime::Transactional;

/// Offsets to be committed together.
#[derive(Debug, Clone)]
pub struct Commit {
    pub caller: Caller,
    /// The caller's generation may be a member epoch (version 9).
    pub tells_epoch: bool,
    /// Topic, partition, offset: those that passed the checks of each partition.
    pub offsets: Vec<(String, i32, Committed)>,
}

impl Machine {
    /// Takes offsets to be committed; `token` gets the response when they are stored.
    ///
    /// # Errors
    /// As [`Group::may_commit`]; `ILLEGAL_GENERATION` for a generation of a group that does not exist.
    pub fn commit(
        &mut self,
        id: &str,
        commit: Commit,
        token: Token,
        now: Now,
        fx: &mut Effects,
    ) -> Result<(), ResponseError> {
        if self.shares.contains_key(id) {
            return Err(ResponseError::GroupIdNotFound);
        }
        let is_full = self.is_full();
        let by_epoch = self.check_member_epoch(id, &commit).transpose()?;
        match self.groups.get_mut(id) {
            _ if by_epoch.is_some() => {}
            Some(group) => group.may_commit(&commit.caller, now)?,
            None if commit.caller.generation >= 0 && commit.tells_epoch => {
                return Err(ResponseError::GroupIdNotFound);
            }
            None if commit.caller.generation >= 0 => return Err(ResponseError::IllegalGeneration),
            None if is_full => {
                return Err(ResponseError::CoordinatorNotAvailable);
            }
            None => {}
        }
        self.write_offsets(id, commit.offsets, None, token, fx);
        Ok(())
    }

    /// `None` unless it is a consumer or streams group.
    fn check_member_epoch(&self, id: &str, commit: &Commit) -> Option<Result<(), ResponseError>> {
        let consumer = self.consumers.get(id).map(|group| group.may_commit(commit));
        consumer.or_else(|| Some(self.streams.get(id)?.may_commit(commit)))
    }

    /// Writes offsets that the caller may commit. Creates the group if it does not exist.
    pub(super) fn write_offsets(
        &mut self,
        id: &str,
        offsets: Vec<(String, i32, Committed)>,
        transaction: Option<Transactional>,
        token: Token,
        fx: &mut Effects,
    ) {
        if offsets.is_empty() {
            return fx.stored(token, Ok(()));
        }
        self.ensure_group(id);
        let record = |(topic, partition, value): (String, i32, Committed)| Record::Offset {
            group: id.to_owned(),
            topic,
            partition,
            value: Some(value),
        };
        self.count_commit(id, |committing| committing + 1);
        let then = Then::Committed { group: id.to_owned(), token, transaction };
        fx.write(offsets.into_iter().map(record).collect(), then);
    }

    /// Responds to a commit whose write has succeeded or failed.
    pub(super) fn finish_commit(
        &mut self,
        id: &str,
        token: Token,
        result: Result<(), ResponseError>,
        table: &Table,
        fx: &mut Effects,
    ) {
        self.count_commit(id, |committing| committing.saturating_sub(1));
        self.settle(id, table);
        fx.stored(token, result);
    }

    /// Like [`Machine::commit`], but the offsets stay pending until the transaction ends.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID`, `FENCED_INSTANCE_ID`; `ILLEGAL_GENERATION`, `STALE_MEMBER_EPOCH`;
    /// `COORDINATOR_NOT_AVAILABLE` when there are too many groups or pending offsets.
    pub fn commit_transactional(
        &mut self,
        id: &str,
        commit: Commit,
        transaction: Transactional,
        table: &Table,
        token: Token,
        fx: &mut Effects,
    ) -> Result<(), ResponseError> {
        if self.shares.contains_key(id) {
            return Err(ResponseError::GroupIdNotFound);
        }
        match (self.check_member_epoch(id, &commit), self.groups.get(id)) {
            (Some(_), _) if is_anonymous(&commit.caller) => {}
            (Some(checked), _) => checked?,
            (None, Some(group)) => check_classic(group, &commit.caller)?,
            _ if commit.caller.generation >= 0 => return Err(ResponseError::IllegalGeneration),
            _ if self.is_full() => return Err(ResponseError::CoordinatorNotAvailable),
            _ => {}
        }
        if !table.has_capacity_for(id, transaction.producer_id, &commit.offsets) {
            return Err(ResponseError::CoordinatorNotAvailable);
        }
        self.write_offsets(id, commit.offsets, Some(transaction), token, fx);
        Ok(())
    }

    /// Applies a record of an open transaction on the leader.
    pub(crate) fn apply_pending(&mut self, producer_id: i64, record: Record, table: &mut Table) {
        if let Record::Offset { group, value: Some(_), .. } = &record {
            self.ensure_group(group);
        }
        table.apply_pending(producer_id, record);
    }

    /// Applies a marker on the leader. A group that existed only for aborted offsets is forgotten.
    pub(crate) fn end_transaction(&mut self, producer_id: i64, is_commit: bool, table: &mut Table) {
        for id in table.end_transaction(producer_id, is_commit) {
            self.settle(&id, table);
        }
    }
}

/// Whether the request names no member, as before TxnOffsetCommit version 3. Such a commit is always allowed.
fn is_anonymous(caller: &Caller) -> bool {
    caller.generation < 0 && caller.member_id.is_empty() && caller.instance.is_none()
}

/// Unlike a plain commit, a transactional one is allowed during a rebalance and does not count as a heartbeat.
fn check_classic(group: &Group, caller: &Caller) -> Result<(), ResponseError> {
    if is_anonymous(caller) || (caller.generation < 0 && group.state == State::Empty) {
        return Ok(());
    }
    group.check_caller(caller)
}
