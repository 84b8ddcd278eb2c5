//! Installs a snapshot whose entries the log holds already.
//!
//! Such a log keeps its uncompacted batches below the snapshot, aborted ones included. The snapshot says nothing about those, so
//! the replica applies its own entries and stores its own state instead.

use std::io;

use jangbu_engine::{Index, PayloadPart};

use super::Applier;
use crate::consensus::shared::boundary::Boundary;
use crate::consensus::shared::codec::{self, Checkpoint};
use crate::consensus::shared::entries::{APPLY_BYTES_MAX, from_engine};
use crate::consensus::shared::log::{Log, durably, to_io};
use crate::consensus::shared::reads;
use crate::consensus::shared::types::LogId;

impl<L: Log> Applier<L> {
    /// Moves the state and the boundary to `last`, where `snapshot` stands. Durable on return.
    pub(super) async fn install_held(&self, last: LogId, snapshot: &Checkpoint) -> io::Result<()> {
        self.apply_held(Index(last.index)).await?;
        {
            let mut state = self.shared.lock();
            assert!(
                state.applied.is_some_and(|applied| applied.index >= last.index),
                "a boundary lies at or below the entry applied last"
            );
            let next_offset = state.next_offset;
            let merged = state.machine.merge(&snapshot.machine, next_offset);
            merged.map_err(|why| codec::invalid("snapshot", why))?;
            state.memberships.forget_before(&last);
            state.boundary = Some(Boundary { id: last, next_offset });
            state.entries_since_checkpoint = 0;
            state.bytes_since_checkpoint = 0;
        }
        durably(|done| {
            let _saving = self.saving.lock();
            let checkpoint = self.shared.lock().checkpoint();
            self.log.save_checkpoint(checkpoint.encode(), Some(done))
        })
        .await
    }

    /// Applies the entries up to and including `last`, which a snapshot has shown to be committed.
    async fn apply_held(&self, last: Index) -> io::Result<()> {
        let end = Index(last.0.saturating_add(1));
        loop {
            let start = Index(self.applied_index().map_or(0, |applied| applied.0 + 1));
            if start >= end {
                return Ok(());
            }
            let log = self.log.clone();
            let read = move || log.entries(start, end, APPLY_BYTES_MAX, PayloadPart::Header);
            let found = reads::from(&self.log, start, read).await?.map_err(to_io)?;
            if found.first().is_none_or(|first| first.index != start) {
                return Err(codec::invalid("log", format!("entry {start} is missing")));
            }
            for entry in found {
                self.apply_committed(from_engine(entry)?)?;
            }
        }
    }
}

#[cfg(test)]
mod tests;
