//! Appends entries to a log, or atomically to several.
//!
//! Entries are checked and copied before the log's lock is taken, and placed and queued within one acquisition of it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use smallvec::SmallVec;

use super::PartitionLog;
use super::logs::Engine;
use crate::encoding::entry::NewEntry;
use crate::error::{Error, Result};
use crate::ids::{Index, Offset};
use crate::state::completion::{Completion, SyncListener};
use crate::state::{Prepared, PreparedEntries};
use crate::store::read_error::{WRITE_RETRY_MAX, retry};

impl Engine {
    /// Appends an entry to each of several logs, so that a crash keeps all or none. `listener` is called once, after the sync, with
    /// the index of the last entry. There must be at least one log, in ascending order of ids.
    ///
    /// # Errors
    /// As [`PartitionLog::append`]. Then no log has changed, unless the engine is closed.
    pub(crate) fn append_atomically<'a>(
        &self,
        entries: impl IntoIterator<Item = (&'a PartitionLog, NewEntry)>,
        listener: Arc<dyn SyncListener>,
    ) -> Result<()> {
        let (mut logs, mut appends) = (SmallVec::<[_; 2]>::new(), SmallVec::<[_; 2]>::new());
        let mut last = Index::default();
        for (log, entry) in entries {
            last = entry.index;
            appends.push((&log.partition, log.prepare_entries([entry])?));
            log.note_change();
            logs.push(log);
        }
        let mut done = Some(Completion::Listener(listener, last));
        while !self.handle.core.try_append_joined(&mut appends, &mut done)? {
            // After a start, the totals are read from the disk.
            logs.iter().try_for_each(|log| retry(WRITE_RETRY_MAX, || log.totals()).map(drop))?;
        }
        Ok(())
    }
}

impl PartitionLog {
    /// Appends `entries`: assigns offsets, stamps base offset and leader epoch, and hands them to the
    /// writer. They are readable when this returns; `done` is called from an engine thread once they
    /// are durable (see [`PartitionLog::set_relaxed`]), in order of appends. Blocks while the engine's queue is full, so `done` itself must
    /// neither append nor block.
    ///
    /// # Errors
    /// [`crate::Error::InvalidAppend`] (nothing is taken, `done` is not called),
    /// [`crate::Error::Closed`], [`crate::Error::Deleted`]; the first append of batches after a start
    /// reads the disk, so [`crate::Error::Corrupt`] and [`crate::Error::Storage`] too.
    pub fn append(
        &self,
        entries: Vec<NewEntry>,
        done: Box<dyn FnOnce(Result<()>) + Send>,
    ) -> Result<()> {
        self.submit_entries(self.prepare_entries(entries)?, Completion::Callback(done)).map(drop)
    }

    /// As [`PartitionLog::append`], for at least one entry. Returns the offset at which the first entry stands.
    ///
    /// # Errors
    /// As [`PartitionLog::append`]. After an error, `listener` is not called.
    pub fn append_shared(
        &self,
        entries: impl IntoIterator<Item = NewEntry>,
        listener: Arc<dyn SyncListener>,
    ) -> Result<Offset> {
        let entries = self.prepare_entries(entries)?;
        let Some(last) = entries.last().map(Prepared::index) else {
            return Err(self.invalid_append("there are no entries".to_owned()));
        };
        self.submit_entries(entries, Completion::Listener(listener, last))
    }

    fn prepare_entries(
        &self,
        entries: impl IntoIterator<Item = NewEntry>,
    ) -> Result<PreparedEntries> {
        let keyed = self.partition.is_keyed.load(Ordering::Relaxed);
        let entries = entries.into_iter();
        let mut prepared = PreparedEntries::with_capacity(entries.size_hint().0);
        for entry in entries {
            prepared.push(Prepared::new(entry, keyed).map_err(|why| self.invalid_append(why))?);
        }
        Ok(prepared)
    }

    /// Returns the end offset before `entries`.
    fn submit_entries(&self, mut entries: PreparedEntries, done: Completion) -> Result<Offset> {
        let bytes: usize = entries.iter().map(Prepared::bytes).sum();
        let (mut done, mut first) = (Some(done), Offset(0));
        self.note_change();
        loop {
            let is_sent =
                self.handle.core.try_submit(&self.partition, bytes, &mut done, |state| {
                    let Some(totals) = state.totals() else { return Ok(None) };
                    first = state.end;
                    let change = state.append(self.id(), std::mem::take(&mut entries), totals);
                    change.map(Some).map_err(|why| self.invalid_append(why))
                })?;
            if is_sent {
                return Ok(first);
            }
            // After a start or a truncation, they are read from the disk.
            retry(WRITE_RETRY_MAX, || self.totals())?;
        }
    }

    fn invalid_append(&self, reason: String) -> Error {
        Error::InvalidAppend { partition: self.id(), reason }
    }
}
