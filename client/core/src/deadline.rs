//! Deadlines from durations of any length, so that [`Duration::MAX`] means no limit.
//!
//! Invariant: a duration from a config or an argument is added to an instant only here, and to another duration only with
//! `saturating_add`. The plain operators panic on overflow.

use std::ops::Add;
use std::time::Duration;

use crate::config::LONGEST;

/// The instant `wait` after `start`, of the standard library or of Tokio; at most [`LONGEST`] after it.
pub(crate) fn after<I: Add<Duration, Output = I>>(start: I, wait: Duration) -> I {
    start + wait.min(LONGEST)
}
