//! The [`History`] of a node's wall clock, and its stored form.
//!
//! It belongs to the engine and not to the process, because a simulation runs nodes with different clocks in one process.

use std::sync::atomic::{AtomicBool, Ordering};

use jangbu_panics::sync::Mutex;

use crate::clock::{self, History};
use crate::encoding::{keys, rows};
use crate::store::db::Db;

/// The node value with the history.
pub(crate) const STEPS: &str = "clock.steps";
/// If reading both clocks takes longer, the thread was preempted, and their distance says nothing.
const READING_MS_MAX: i64 = 100;

#[derive(Debug)]
pub(crate) struct Clock {
    history: Mutex<History>,
    /// Whether there was a step since the history was stored.
    pub(crate) is_unsaved: AtomicBool,
}

impl Clock {
    /// A stored history that cannot be read is ignored.
    pub(crate) fn load(db: &Db) -> Self {
        let stored = db.raw().get_cf(&db.node(), keys::node(STEPS)).ok().flatten();
        let history = stored.as_deref().and_then(rows::decode_opaque).map(History::decode);
        let loaded =
            Self { history: Mutex::new(history.unwrap_or_default()), is_unsaved: false.into() };
        loaded.history();
        loaded
    }

    /// Reads the clocks, and returns the history up to now.
    pub(crate) fn history(&self) -> History {
        let mut history = self.history.lock();
        let (monotonic_ms, wall_ms) = (clock::monotonic_ms(), clock::now_ms());
        if clock::monotonic_ms() - monotonic_ms <= READING_MS_MAX
            && history.observe(monotonic_ms, wall_ms)
        {
            self.is_unsaved.store(true, Ordering::Relaxed);
        }
        history.clone()
    }
}
