//! Syncs of the journal that no command waits for, on a thread of their own: soon after relaxed appends and lazy commands, and now and
//! then after frames, which bounds their replay.
//!
//! Invariants:
//! - At most [`SYNC_DELAY_MAX`] after such a completion the sync that covers it begins.
//! - Its bytes count as accepted and not durable until then, so that a slow disk holds callers back; they are synced
//!   at once when they take up a good part of that budget, so that the delay itself does not.
//! - Whoever syncs takes over what is held *before* the sync, so that the sync covers it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use jangbu_panics::sync::{Condvar, Mutex};

use crate::write::core::Core;
use crate::write::{apply, sync};

/// How long what is completed before its sync waits for it.
const SYNC_DELAY_MAX: Duration = Duration::from_millis(50);
/// What is held is synced at once when it is one part in this many of the budget for what is not durable.
const HELD_PART: usize = 4;
/// The rows of a frame are synced after this long, ...
const FRAME_DELAY_MAX: Duration = Duration::from_secs(1);
/// ... or after this many bytes of frames.
const FRAME_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, Default)]
struct Held {
    /// When it must be synced; `None` when nothing is held.
    due: Option<Instant>,
    bytes: usize,
    frame_bytes: u64,
    closed: bool,
}

/// What is written and completed, and not yet synced.
#[derive(Debug)]
pub(crate) struct Unsynced {
    held: Mutex<Held>,
    changed: Condvar,
    budget_bytes: AtomicUsize,
}

impl Unsynced {
    /// Holds nothing; `budget_bytes` is the budget for what is accepted and not durable.
    pub(crate) fn new(budget_bytes: usize) -> Self {
        let (held, changed) = (Mutex::default(), Condvar::new());
        Self { held, changed, budget_bytes: budget_bytes.into() }
    }

    pub(crate) fn set_budget(&self, budget_bytes: usize) {
        self.budget_bytes.store(budget_bytes, Ordering::Relaxed);
    }

    /// Holds `bytes` more, which are written.
    pub(crate) fn hold(&self, bytes: usize) {
        let mut held = self.held.lock();
        held.bytes += bytes;
        let is_full = held.bytes >= self.budget_bytes.load(Ordering::Relaxed) / HELD_PART;
        self.schedule(&mut held, if is_full { Duration::ZERO } else { SYNC_DELAY_MAX });
    }

    /// Notes a frame of `bytes` whose rows are written.
    pub(crate) fn add_frame(&self, bytes: u64) {
        let mut held = self.held.lock();
        held.frame_bytes += bytes;
        let is_full = held.frame_bytes >= FRAME_BYTES_MAX;
        self.schedule(&mut held, if is_full { Duration::ZERO } else { FRAME_DELAY_MAX });
    }

    fn schedule(&self, held: &mut Held, delay: Duration) {
        let due = Instant::now() + delay;
        if held.due.is_none_or(|earlier| due < earlier) {
            held.due = Some(due);
            self.changed.notify_one();
        }
    }

    /// Takes over what is held, for a sync that begins now: its bytes.
    pub(crate) fn take(&self) -> usize {
        let mut held = self.held.lock();
        (held.due, held.frame_bytes) = (None, 0);
        std::mem::take(&mut held.bytes)
    }

    /// Ends the thread; what is held is left to the last sync of the log threads.
    pub(crate) fn close(&self) {
        self.held.lock().closed = true;
        self.changed.notify_all();
    }

    /// Waits until something is due. False when it is closed.
    fn wait(&self) -> bool {
        let mut held = self.held.lock();
        while !held.closed {
            match held.due {
                None => self.changed.wait(&mut held),
                Some(due) if due <= Instant::now() => return true,
                Some(due) => {
                    self.changed.wait_until(&mut held, due);
                }
            }
        }
        false
    }
}

/// Runs until the engine is closed or has failed.
pub(crate) fn run(core: &Core) {
    while core.unsynced.wait() {
        // In this order: a log thread that reopens the store waits until nobody holds it.
        let syncing = core.syncing.lock();
        let Some(db) = core.database() else { return };
        let bytes = core.unsynced.take();
        // A failure latches, and the log threads report it.
        let _ = sync::sync(core, &db);
        drop((db, syncing));
        let _ = apply::durable(core);
        core.queue_budget.give_back(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a sync is due by `then`.
    fn is_due(unsynced: &Unsynced, then: Instant) -> bool {
        unsynced.held.lock().due.is_some_and(|due| due <= then)
    }

    #[test]
    fn what_is_held_waits_unless_it_takes_up_a_quarter_of_the_budget() {
        let unsynced = Unsynced::new(4_000);
        unsynced.hold(999);
        let begun = Instant::now();
        assert!(is_due(&unsynced, begun + SYNC_DELAY_MAX));
        unsynced.hold(1);
        assert!(is_due(&unsynced, Instant::now()), "at once");
        assert!(unsynced.wait());
        assert_eq!(unsynced.take(), 1_000);
        unsynced.hold(5_000);
        assert!(is_due(&unsynced, Instant::now()), "at once");
        unsynced.close();
        assert!(!unsynced.wait());
    }

    #[test]
    fn frames_schedule_a_sync_and_do_not_delay_that_of_a_relaxed_log() {
        let unsynced = Unsynced::new(4_000);
        unsynced.add_frame(1);
        assert!(is_due(&unsynced, Instant::now() + FRAME_DELAY_MAX));
        unsynced.hold(1);
        unsynced.add_frame(1);
        assert!(is_due(&unsynced, Instant::now() + SYNC_DELAY_MAX));
        unsynced.add_frame(FRAME_BYTES_MAX);
        assert!(is_due(&unsynced, Instant::now()), "at once");
    }
}
