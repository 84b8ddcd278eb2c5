//! Pauses all reads and writes to reopen RocksDB. The state of the logs and the queued commands stay in memory.
//!
//! Invariant: no wait here is unbounded, because a thread that holds the database may need it again, or wait for one that does.

use std::sync::atomic::Ordering;
use std::time::Duration;

use rocksdb::LiveFile;

use super::{Core, Reading};
use crate::error::{Error, Result};
use crate::store::db::Db;

/// How long a pause waits for the reads in progress.
const DRAIN_MAX: Duration = Duration::from_secs(5);
/// How long a new read gives way to a pause that has not begun.
const YIELD_MAX: Duration = Duration::from_millis(100);
/// After this many failed compactions without a repair in between, the next one stops the engine.
const FAILED_COMPACTIONS_MAX: usize = 16;

impl Core {
    /// The database, also while the engine is closing.
    pub(crate) fn database(&self) -> Option<Reading<'_>> {
        if self.is_pausing() {
            drop(self.pause_gate.try_read_for(YIELD_MAX));
        }
        let guard = self.db.read();
        guard.is_some().then(|| Reading(guard))
    }

    /// Whether a thread waits for the reads in progress to end.
    pub(crate) fn is_pausing(&self) -> bool {
        self.pausing.load(Ordering::Relaxed) > 0
    }

    /// [`Db::reopen`] in a [pause](Core::pause).
    pub(crate) fn reopen(&self, while_closed: impl FnOnce(&[LiveFile])) -> Result<()> {
        self.pause(|db| db.reopen(while_closed)).map(drop)
    }

    /// Replaces the database while nothing uses it. Does nothing, and returns false, if a read takes too long. A failure stops the
    /// engine.
    pub(crate) fn pause(&self, replace: impl FnOnce(Db) -> Result<Db>) -> Result<bool> {
        self.pausing.fetch_add(1, Ordering::Relaxed);
        let gate = self.pause_gate.try_write_for(DRAIN_MAX);
        let guard = gate.and_then(|_gate| self.db.try_write_for(DRAIN_MAX));
        self.pausing.fetch_sub(1, Ordering::Relaxed);
        let Some(mut guard) = guard else { return Ok(false) };
        let db = guard.take_if(|_| !self.is_failed()).ok_or(Error::Closed)?;
        *guard = Some(replace(db).inspect_err(|error| self.fail(error))?);
        Ok(true)
    }

    /// The database, reopened if a compaction has failed on a damaged file.
    pub(crate) fn writable(&self) -> Option<Reading<'_>> {
        let db = self.database()?;
        let Some(error) = db.failed_compaction().filter(|_| !self.is_failed()) else {
            return Some(db);
        };
        if self.failed_compactions.fetch_add(1, Ordering::Relaxed) >= FAILED_COMPACTIONS_MAX {
            return Some(db);
        }
        drop(db);
        tracing::error!(error, "a compaction cannot read an SST file; reopening the store");
        self.reopen(|_| ()).ok()?;
        self.database().inspect(|db| db.suspects.add(&error))
    }
}
