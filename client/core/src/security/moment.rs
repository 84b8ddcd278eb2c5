//! A point in time for the lifetimes of tokens and sessions, which also pass while the machine is suspended.
//!
//! The monotonic clock stands still during a suspension, and the wall clock can be set back. So both are read.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    monotonic: Instant,
    wall: SystemTime,
}

impl Moment {
    pub(crate) fn now() -> Self {
        Self { monotonic: Instant::now(), wall: SystemTime::now() }
    }

    /// The time since, by the clock that has advanced more.
    pub(crate) fn elapsed(&self) -> Duration {
        self.monotonic.elapsed().max(self.wall.elapsed().unwrap_or_default())
    }

    /// Lets only the wall clock advance.
    #[cfg(test)]
    pub(crate) fn suspend(&mut self, duration: Duration) {
        self.wall -= duration;
    }
}
