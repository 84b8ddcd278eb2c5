//! Lets a simulation do the work of the log threads, one step at a time on its own thread. Not a stable API.
//!
//! Invariants:
//! - Only [`Stepper::finish_sync`] and closing complete a command that needs a sync, so the simulation decides how long that takes.
//! - A relaxed append that completes early stays unwritten until the next write, so that a power cut can lose it.
//! - A call that would block until its command is durable writes the queue and returns. [`Stepper::waits`] counts these calls.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use jangbu_panics::sync::Mutex;

use crate::error::{Error, Result};
use crate::ids::PartitionId;
use crate::state::command::Command;
use crate::write::core::Core;
use crate::write::{checkpoint, sync, writer};

thread_local! {
    static CURRENT: RefCell<Option<Arc<Stepper>>> = const { RefCell::new(None) };
}

/// Replaces the log threads of one engine.
#[derive(Debug, Default)]
pub struct Stepper {
    engine: Mutex<Option<Arc<Core>>>,
    /// Groups that have completed without a sync. They stand for the page cache.
    cached: Mutex<Vec<Vec<Command>>>,
    /// Written, and waiting for a sync.
    written: Mutex<Vec<Command>>,
    waits: AtomicU64,
}

impl Stepper {
    /// Sets the stepper of the engine that this thread opens or calls next.
    pub fn enter(stepper: Option<Arc<Self>>) {
        CURRENT.set(stepper);
    }

    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
    }

    pub(crate) fn attach(&self, core: &Arc<Core>) {
        *self.engine.lock() = Some(Arc::clone(core));
    }

    fn engine(&self) -> Option<Arc<Core>> {
        self.engine.lock().clone()
    }

    /// Completes the relaxed appends at the front of the queue. Returns whether any await their sync.
    pub fn complete_relaxed(&self) -> bool {
        let Some(core) = self.engine().filter(|_| self.written.lock().is_empty()) else {
            return false;
        };
        let has_cached = !self.cached.lock().is_empty();
        let group = writer::complete_relaxed(&core, has_cached);
        let mut cached = self.cached.lock();
        cached.extend((!group.is_empty()).then_some(group));
        !cached.is_empty()
    }

    /// Whether a power cut would lose a completed append of this log.
    pub fn has_unsynced(&self, id: PartitionId) -> bool {
        let is_own = |command: &Command| command.partition.as_ref().is_some_and(|it| it.id == id);
        self.cached.lock().iter().flatten().any(|it| it.is_relaxed() && is_own(it))
    }

    /// Loses the commands that have completed without a sync. [`Stepper::crash`] must follow.
    pub fn cut_power(&self) {
        self.cached.lock().clear();
    }

    /// Starts the clock of a sync if any command needs one or one `is_due`, and returns whether it did.
    pub fn begin_sync(&self, is_due: bool) -> bool {
        let Some(core) = &*self.engine.lock() else { return false };
        let has_work = is_due || !core.commands.is_empty() || !self.written.lock().is_empty();
        if has_work {
            core.write_latency.begin();
        }
        has_work
    }

    /// Writes the queued commands. They then survive a crash.
    pub fn write(&self) {
        let Some(core) = self.engine() else { return };
        self.write_cached(&core);
        let mut commands = core.write_latency.excluding(|| writer::write_queued(&core));
        self.written.lock().append(&mut commands);
    }

    fn write_cached(&self, core: &Core) {
        let groups = std::mem::take(&mut *self.cached.lock());
        for mut group in groups {
            core.write_latency.excluding(|| writer::write_group(core, &mut group));
            self.written.lock().append(&mut group);
        }
    }

    /// Syncs and completes the written commands.
    ///
    /// # Errors
    /// The first failure of a write or sync.
    pub fn finish_sync(&self) -> Result<()> {
        let Some(core) = self.engine() else { return Ok(()) };
        let commands = std::mem::take(&mut *self.written.lock());
        let result = core.database().map_or_else(
            || Err(core.failure().unwrap_or(Error::Closed)),
            |db| sync::sync(&core, &db),
        );
        core.write_latency.end();
        sync::complete(&core, commands, &result);
        // One that stops writes has latched.
        let _ = checkpoint::take_if_due(&core);
        result
    }

    /// How many calls have returned early that would have blocked until the next [`Stepper::finish_sync`].
    pub fn waits(&self) -> u64 {
        self.waits.load(Ordering::Relaxed)
    }

    pub(crate) fn wait(&self) -> Result<()> {
        self.waits.fetch_add(1, Ordering::Relaxed);
        self.write();
        self.engine().ok_or(Error::Closed)?.failure().map_or(Ok(()), Err)
    }

    pub(crate) fn close(&self) {
        self.write();
        // A failure is latched, and `Engine::close` returns it.
        let _ = self.finish_sync();
        *self.engine.lock() = None;
    }

    /// Drops the queued commands and all completions, and releases the data directory.
    pub fn crash(&self) {
        let Some(core) = self.engine.lock().take() else { return };
        self.write_cached(&core);
        core.stop_taking();
        let written = std::mem::take(&mut *self.written.lock());
        drop((written, core.commands.drain(|_| true)));
        core.drop_database();
    }
}
