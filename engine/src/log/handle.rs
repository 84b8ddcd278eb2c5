//! What the engine and its logs share: the directory of logs, and the threads that end with the last reference.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle, ThreadId};

use jangbu_panics::sync::Mutex;

use crate::encoding::faults::EndRow;
use crate::encoding::keys::{self, Tag};
use crate::encoding::rows;
use crate::error::{Error, Result};
use crate::ids::{Index, Offset, PartitionId};
use crate::log::compaction::committed;
use crate::log::read::Walk;
use crate::log::{aborted, recovery};
use crate::options::RetentionClass;
use crate::state::State;
use crate::state::aborted::Cache;
use crate::state::append_times::AppendTimes;
use crate::state::partition::Partition;
use crate::store::read_error::is_read_damage;
use crate::write::checkpoint;
use crate::write::core::Core;

/// A log that exists.
#[derive(Debug)]
pub(crate) struct Known {
    pub(crate) class: RetentionClass,
    /// The number of the replica it was created for.
    pub(crate) replica: u32,
    /// It could not be opened to record that a shared SST file has lost its rows, so it must not be served.
    pub(crate) has_lost_rows: bool,
    /// Set once it has been opened.
    pub(crate) partition: Option<Arc<Partition>>,
}

/// What keeps the engine running: dropping the last one closes it.
#[derive(Debug)]
pub(crate) struct Handle {
    pub(crate) core: Arc<Core>,
    pub(crate) logs: Mutex<HashMap<PartitionId, Known>>,
    /// Held while a log is opened, created or deleted, also over the I/O this takes.
    pub(crate) opening: Mutex<()>,
    /// Whether a log that cannot be opened because of damage stops the engine for a salvage.
    pub(crate) salvages_logs: AtomicBool,
    pub(crate) threads: Mutex<Vec<JoinHandle<()>>>,
    pub(crate) thread_ids: Vec<ThreadId>,
}

impl Handle {
    pub(crate) fn existing(&self, id: PartitionId) -> Result<Option<Arc<Partition>>> {
        let (kind, has_lost_rows) = match self.logs.lock().get(&id) {
            None => return Ok(None),
            Some(Known { partition: Some(partition), .. }) => {
                return Ok(Some(Arc::clone(partition)));
            }
            Some(known) => ((known.class, known.replica), known.has_lost_rows),
        };
        let load = || self.load(id, kind, has_lost_rows).map(Some);
        if !self.salvages_logs.load(Ordering::Relaxed) {
            return load();
        }
        let checkpoint = self.core.read().and_then(|db| recovery::opaque(&db, id, Tag::Checkpoint));
        checkpoint.and_then(|_| load()).inspect_err(|error| {
            if is_read_damage(error) {
                self.core.request_salvage(&error.to_string());
            }
        })
    }

    /// Opens a stored log.
    fn load(
        &self,
        id: PartitionId,
        kind: (RetentionClass, u32),
        has_lost_rows: bool,
    ) -> Result<Arc<Partition>> {
        if has_lost_rows {
            let what = "key index or compacted batches".into();
            let error = Error::Corrupt { partition: id, index: Index(0), what };
            self.core.corrupt_reads.note_if_new(&error);
            return Err(error);
        }
        let mut found = recovery::find(&*self.core.read()?, id)
            .inspect_err(|error| self.core.corrupt_reads.note_if_new(error))?;
        let segments = std::mem::take(&mut found.segments);
        let (end, is_last_unread) = (found.end, found.is_last_unread);
        let is_noted = found.truncated.is_some();
        let mut state = State::recovered(found);
        let (append_times, has_time_row) = AppendTimes::recover(&*self.core.read()?, id)
            .inspect_err(|error| self.core.corrupt_reads.note_if_new(error))?;
        state.append_times = append_times;
        state.aborted = aborted::recover(&*self.core.read()?, id)?;
        if state.compaction.keyed {
            state.unindexed = committed::recover(&*self.core.read()?, state.area(id), state.end)?;
            self.core.starts.set(id, state.bounds());
        }
        let (truncated, end_offset) = (rows::truncated(&state.truncated), state.end);
        let partition = Arc::new(Partition::new(id, kind, state, segments));
        // Only a store that has lost entries has rows beyond its end.
        aborted::forget(&self.core, &partition, end_offset)?;
        if !is_noted {
            let row = (keys::one(Tag::Truncated, id), truncated);
            self.core.submit_row(&partition, row, None, |_, _| ())?;
        }
        if !has_time_row {
            self.core.submit_row(&partition, append_times.unknown_row(id), None, |_, _| ())?;
        }
        self.check_end(&partition, end, is_last_unread)?;
        self.remember(&partition);
        if !partition.state.lock().faults.is_empty() {
            self.core.wake_repair();
        }
        Ok(partition)
    }

    /// Brings the end row and the faults of a log that was just opened up to date.
    fn check_end(
        &self,
        partition: &Arc<Partition>,
        stored: Option<EndRow>,
        is_last_unread: bool,
    ) -> Result<()> {
        let state = partition.state.lock();
        let (end, last, generation) = (state.end_row(), state.last, state.generation);
        drop(state);
        self.core.change_faults(partition, State::clip_faults)?;
        let Some(last) = last else { return Ok(()) };
        if stored != Some(end) {
            self.core.submit_row(
                partition,
                (keys::one(Tag::End, partition.id), end.encode()),
                None,
                |_, _| (),
            )?;
        }
        if is_last_unread {
            Walk::new(&self.core, partition, generation, 0).locate(last.index)?;
        }
        Ok(())
    }

    /// As [`Handle::existing`], but damage is no reason to keep a log: what is known of its place is deleted.
    pub(crate) fn deletable(&self, id: PartitionId) -> Result<Option<Arc<Partition>>> {
        match self.existing(id) {
            Err(Error::Corrupt { .. }) => {}
            other => return other,
        }
        let Some(kind) = self.logs.lock().get(&id).map(|known| (known.class, known.replica)) else {
            return Ok(None);
        };
        let segments = recovery::segments(&*self.core.read()?, id).unwrap_or_default();
        // It may have had a key index, too: all rows of one go.
        let mut state = State::new();
        state.compaction.keyed = true;
        state.aborted = Cache::with_rows_below(Offset(i64::MAX));
        Ok(Some(Arc::new(Partition::new(id, kind, state, segments))))
    }

    pub(crate) fn create(
        &self,
        id: PartitionId,
        class: RetentionClass,
        replica: u32,
    ) -> Result<Arc<Partition>> {
        let partition = Arc::new(Partition::new(id, (class, replica), State::new(), Vec::new()));
        for row in [partition.row(), AppendTimes::default().unknown_row(id)] {
            self.core.submit_row(&partition, row, None, |_, _| ())?;
        }
        self.remember(&partition);
        Ok(partition)
    }

    fn remember(&self, partition: &Arc<Partition>) {
        let (class, replica) = (partition.class(), partition.replica.load(Ordering::Relaxed));
        let known =
            Known { class, replica, has_lost_rows: false, partition: Some(Arc::clone(partition)) };
        self.logs.lock().insert(partition.id, known);
    }

    pub(crate) fn close(&self) {
        self.core.stop_taking();
        // Ends the thread that creates spares.
        self.core.buckets.lock().spares.requests = None;
        if self.thread_ids.contains(&thread::current().id()) {
            // From a completion: the threads end by themselves, and RocksDB with the last of them.
            return;
        }
        #[cfg(feature = "simulation")]
        if let Some(stepper) = crate::write::stepping::Stepper::current() {
            stepper.close();
        }
        for thread in self.threads.lock().drain(..) {
            if thread.join().is_err() {
                self.core.fail(&Error::Closed);
            }
        }
        if self.core.abandon_lost_directory().is_none() {
            checkpoint::close(&self.core);
            self.core.finish_copies();
        }
        self.core.drop_database();
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.close();
    }
}
