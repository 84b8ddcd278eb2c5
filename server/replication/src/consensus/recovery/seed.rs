//! Writes the log of a group that has not started yet, as if its entries had been committed.
//!
//! Invariants:
//! - Every first voter is given the same entries.
//! - At any moment the log is that of a follower which has installed a snapshot and applied a prefix of them.

use std::io;

use bytes::Bytes;
use jangbu_engine::{EntryKind, Index, LogId, NewEntry, Offset, PartitionLog, Term};
use openraft::EntryPayload;

use super::force;
use crate::consensus::adapters::state_machine::Applier;
use crate::consensus::shared::api::{ReplicaId, StateMachine};
use crate::consensus::shared::boundary::Boundary;
use crate::consensus::shared::codec::Checkpoint;
use crate::consensus::shared::log::to_io;
use crate::consensus::shared::types::{Entry, Payload, StoredMembership, log_id};

/// An entry without its position.
pub(crate) struct Seeded {
    pub(crate) term: Term,
    pub(crate) kind: EntryKind,
    pub(crate) payload: Bytes,
    pub(crate) offsets: u32,
}

/// Stores the snapshot that the log begins with. `term` is at most that of the first entry.
pub(crate) fn install(
    log: &PartitionLog,
    voters: &[ReplicaId],
    (term, next_offset): (Term, Offset),
    machine: Bytes,
) -> io::Result<()> {
    let id = log_id(LogId { term, index: Index(1) });
    let checkpoint = Checkpoint {
        applied: Some(id),
        membership: StoredMembership::new(Some(id), force::membership(voters, voters)?),
        next_offset: next_offset.0,
        machine,
        boundary: Some(Boundary { id, next_offset }),
        memberships: Vec::new(),
    };
    log.save_checkpoint(checkpoint.encode(), None).map_err(to_io)
}

/// Appends and applies entries. All methods may block.
pub(crate) struct Writer(Applier<PartitionLog>);

impl Writer {
    /// Continues at the log's checkpoint, and drops the entries after it.
    pub(crate) fn resume(machine: Box<dyn StateMachine>, log: &PartitionLog) -> io::Result<Self> {
        let applier = Applier::recover(machine, log.clone())?;
        log.truncate_after(applier.applied_index()).map_err(to_io)?;
        Ok(Self(applier))
    }

    pub(crate) fn append(&self, entries: Vec<Seeded>) -> io::Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        let state = self.0.log().state();
        let indexes = (state.last.map_or(0, |last| last.index.0 + 1)..).map(Index);
        let new = entries.iter().zip(indexes.clone()).map(|(entry, index)| NewEntry {
            index,
            term: entry.term,
            kind: entry.kind,
            payload: entry.payload.clone(),
        });
        self.0.log().append(new.collect(), Box::new(|_| {})).map_err(to_io)?;
        let mut base_offset = state.end_offset;
        for (Seeded { term, kind, payload, offsets }, index) in entries.into_iter().zip(indexes) {
            let next_offset = Offset(base_offset.0 + i64::from(offsets));
            let payload = Payload { base_offset, next_offset, ..Payload::new(kind, payload) };
            let log_id = log_id(LogId { term, index });
            self.0.apply_committed(Entry { log_id, payload: EntryPayload::Normal(payload) })?;
            base_offset = next_offset;
        }
        Ok(())
    }

    pub(crate) fn save_due_checkpoint(&self) -> io::Result<()> {
        self.0.save_due_checkpoint()
    }

    pub(crate) fn save_checkpoint(&self) -> io::Result<()> {
        self.0.save_checkpoint()
    }
}
