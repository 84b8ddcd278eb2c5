//! Checkpoints, which bound the journal: all column families are flushed, and the segments before that point are released.
//!
//! One thread takes them when they are due, and prefills spare segments.

use std::time::Duration;

use jangbu_panics::sync::{Condvar, Mutex, MutexGuard};

use crate::error::{Error, Result};
use crate::store::db::Db;
use crate::store::db::manifest::Manifest;
use crate::store::journal::Boundary;
use crate::write::core::{Core, Reading};
use crate::write::{apply, sync};

/// The pause after a checkpoint that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Why a checkpoint is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The next start is to replay less.
    Flush,
    /// No file of the journal is reused, so that none keeps an earlier record or prefilled space.
    NewFiles,
}

#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    /// Held for a whole checkpoint.
    running: Mutex<()>,
    /// Whether the thread has something to do.
    is_due: Mutex<bool>,
    changed: Condvar,
}

impl Checkpoints {
    /// No checkpoint runs, and so no segment is released, while the result lives. Take it before the database.
    pub(crate) fn suspend(&self) -> MutexGuard<'_, ()> {
        self.running.lock()
    }

    pub(super) fn wake(&self) {
        *self.is_due.lock() = true;
        self.changed.notify_one();
    }

    /// Wakes the thread if the journal needs it.
    pub(super) fn observe(&self, db: &Db) {
        if db.journal().needs_checkpoint() || db.journal().needs_spare() {
            self.wake();
        }
    }
}

/// Runs until the engine is closed or has failed.
pub(crate) fn run(core: &Core) {
    let mut is_failing = false;
    loop {
        let mut is_due = core.checkpoints.is_due.lock();
        core.checkpoints.changed.wait_while(&mut is_due, |is_due| !*is_due);
        *is_due = false;
        drop(is_due);
        let Ok(db) = core.read() else { return };
        if db.journal().needs_spare()
            && let Err(error) = db.journal().add_spare()
        {
            tracing::debug!(%error, "failed to prefill a journal segment");
        }
        drop(db);
        let taken = take_if_due(core);
        let was_failing = std::mem::replace(&mut is_failing, taken.is_err());
        if let Err(error) = taken {
            // If it stops writes too, the log threads report it.
            if !was_failing && !core.is_closed() {
                tracing::warn!(%error, "failed to take a checkpoint; the journal grows until one succeeds");
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }
}

pub(super) fn take_if_due(core: &Core) -> Result<()> {
    let is_due = database(core)?.journal().needs_checkpoint();
    if is_due { take(core, Purpose::Flush) } else { Ok(()) }
}

fn database(core: &Core) -> Result<Reading<'_>> {
    core.failure().map_or_else(|| core.database().ok_or(Error::Closed), Err)
}

/// Flushes everything that the log threads have taken from the queue, so that the next start replays none of it. Blocks.
pub(crate) fn take(core: &Core, purpose: Purpose) -> Result<()> {
    let _running = core.checkpoints.running.lock();
    core.starts.around(|| take_alone(core, purpose))
}

fn take_alone(core: &Core, purpose: Purpose) -> Result<()> {
    // Held throughout, because reopening the store starts a new journal.
    let db = database(core)?;
    if purpose == Purpose::NewFiles {
        db.journal().remove_spares().map_err(db.file_error("deleting a journal segment"))?;
    }
    let Some(boundary) = begin(core, &db, purpose)? else { return Ok(()) };
    sync::now(core, &db)?;
    apply::with(core, &db)?;
    assert!(
        db.raw().latest_sequence_number() >= boundary.last(),
        "a checkpoint flushes every batch before its boundary"
    );
    let buckets = core.buckets.lock().ids();
    fail::fail_point!("engine-checkpoint-before-flush", |_| Err(Error::Closed));
    db.flush_all(&buckets)?;
    fail::fail_point!("engine-checkpoint-after-flush", |_| Err(Error::Closed));
    let marked = db.journal().mark_flushed(boundary);
    marked.map_err(db.file_error("writing the journal")).inspect_err(|error| core.fail(error))?;
    sync::now(core, &db)?;
    fail::fail_point!("engine-checkpoint-before-release", |_| Err(Error::Closed));
    db.release_journal(boundary, purpose != Purpose::NewFiles).inspect_err(|error| core.fail(error))
}

/// Logs the bookkeeping rows and starts a new segment. `None` if there is nothing to flush or erase.
fn begin(core: &Core, db: &Db, purpose: Purpose) -> Result<Option<Boundary>> {
    let mut groups = core.groups.lock();
    if purpose == Purpose::Flush && db.journal().last() < db.journal().needed() {
        return Ok(None);
    }
    let rolled = db
        .stage(groups.bookkeeping.take(&db.meta()))
        .and_then(|()| db.journal().roll().map_err(db.file_error("writing the journal")));
    let opened = rolled.inspect_err(|error| core.fail(error))?;
    opened.map(Some).map_err(db.file_error("starting a journal segment"))
}

/// Ends the journal's segment at a boundary between write groups, and returns it with what `look` finds while no group is logged. All
/// before it is durable on return.
pub(crate) fn cut<T>(core: &Core, db: &Db, look: impl FnOnce() -> T) -> Result<(Boundary, T)> {
    let groups = core.groups.lock();
    let rolled = db.journal().roll().map_err(db.file_error("writing the journal"));
    let boundary = rolled.inspect_err(|error| core.fail(error))?;
    let boundary = boundary.map_err(db.file_error("starting a journal segment"))?;
    let found = look();
    drop(groups);
    sync::now(core, db)?;
    apply::with(core, db).map(|()| (boundary, found))
}

/// Leaves the journal small. The engine's threads must have ended.
pub(crate) fn close(core: &Core) {
    let close = || {
        let db = database(core)?;
        // Replay would write the rows again that were flushed since the last checkpoint.
        let flushed = Manifest::read(db.raw().path()).map_or(0, |it| it.last_sequence);
        if flushed >= db.journal().needed() {
            take(core, Purpose::Flush)?;
        }
        db.journal().trim().map_err(db.file_error("truncating the journal"))
    };
    if let Err(error) = close() {
        tracing::debug!(%error, "failed to shorten the journal");
    }
}
