//! Follows the steps of the wall clock, for the timers of the engine and of its caller.

use std::sync::atomic::Ordering;

use crate::clock::History;
use crate::error::Result;
use crate::log::logs::Engine;
use crate::store::clock::STEPS;

impl Engine {
    /// What this engine has seen of the wall clock, up to now. Does no I/O.
    #[must_use]
    pub fn clock_history(&self) -> History {
        self.handle.core.clock.history()
    }

    /// Reads the clocks, and returns whether there is a step for [`Engine::save_clock_history`]. Call it a few times a second: an
    /// error that begins and ends between two readings goes unnoticed. Does no I/O.
    #[must_use]
    pub fn has_clock_stepped(&self) -> bool {
        self.handle.core.clock.history();
        self.handle.core.clock.is_unsaved.load(Ordering::Relaxed)
    }

    /// Keeps the steps for the next opening; durable on return.
    ///
    /// # Errors
    /// As [`Engine::set_node_value`].
    pub fn save_clock_history(&self) -> Result<()> {
        self.handle.core.clock.is_unsaved.store(false, Ordering::Relaxed);
        self.set_node_value(STEPS, &self.clock_history().encode())
    }
}
