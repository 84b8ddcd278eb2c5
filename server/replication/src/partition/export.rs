//! What a backup needs of a replica: reads of its log, and holds on retention and the cleaner.
//!
//! Invariant: holds are advisory. Each ends by itself or yields to a disk that is short of space, and an upload detects that it
//! was overtaken.
//!
//! Not here: what is uploaded (`server/backup/src/upload.rs`).

use std::sync::Arc;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::{Offset, PartitionLog};
use jangbu_panics::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::{Error, Partition};

/// How long DeleteRecords waits for a pin.
const PIN_WAIT_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct State {
    pinned_until: Option<Instant>,
    /// The log start that the current pin has denied to retention.
    denied: Offset,
    /// The same for earlier pins. No later pin denies it again, or rounds without a pause would stop retention.
    overdue: Offset,
    uploaded: Offset,
    /// Until when the cleaner stays below `uploaded`.
    fresh_until: Option<Instant>,
    cleaner_holds: usize,
}

impl State {
    /// When the pin ends that keeps the log start from moving to `start`, if one does.
    fn pin_against(&self, start: Offset) -> Option<Instant> {
        self.pinned_until.filter(|until| start > self.uploaded && Instant::now() < *until)
    }
}

/// The holds on one replica.
#[derive(Debug, Default)]
pub struct Holds {
    state: Mutex<State>,
    unpinned: Notify,
    /// Counts the cleaner's steps, and is locked during each.
    pub(super) cleaner_steps: tokio::sync::Mutex<u64>,
}

impl Holds {
    /// Keeps retention away from records that are not uploaded, for at most `duration`.
    pub fn pin(&self, duration: Duration) {
        let mut state = self.state.lock();
        state.pinned_until = Instant::now().checked_add(duration);
        state.overdue = state.denied;
    }

    pub fn unpin(&self) {
        self.state.lock().pinned_until = None;
        self.unpinned.notify_waiters();
    }

    /// Notes where the committed chain ends. The cleaner stays below that for `fresh_for`.
    pub fn set_uploaded(&self, end: Offset, fresh_for: Duration) {
        let mut state = self.state.lock();
        (state.uploaded, state.fresh_until) = (end, Instant::now().checked_add(fresh_for));
    }

    /// How far retention may move the log start now, if it wants it at `start`.
    pub fn limit_retention(&self, start: Offset) -> Offset {
        let mut state = self.state.lock();
        if state.pin_against(start).is_none() {
            return start;
        }
        state.denied = start;
        start.min(state.uploaded.max(state.overdue))
    }

    /// How far the cleaner may go now, if it wants to reach `end`.
    pub fn limit_cleaning(&self, end: Offset) -> Offset {
        let state = self.state.lock();
        let is_fresh = state.fresh_until.is_some_and(|until| Instant::now() < until);
        if is_fresh { end.min(state.uploaded) } else { end }
    }

    /// Whether the compacted part is being uploaded.
    pub fn is_cleaner_held(&self) -> bool {
        self.state.lock().cleaner_holds > 0
    }

    /// Waits briefly for a pin on the records before `start`.
    pub(super) async fn wait_for_pin(&self, start: Offset) {
        let unpinned = self.unpinned.notified();
        let Some(until) = self.state.lock().pin_against(start) else { return };
        // The deletion goes ahead either way; the round then writes no point.
        let _ = tokio::time::timeout_at(until.min(Instant::now() + PIN_WAIT_MAX), unpinned).await;
    }
}

/// The compacted part of a log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Compacted {
    pub end: Offset,
    pub bytes: u64,
    /// The records that it lacks are superseded by committed ones below this.
    pub cleaned_until: Offset,
}

/// Keeps the cleaner away from a replica until it is dropped.
#[derive(Debug)]
pub struct CleanerHold {
    partition: Arc<Partition>,
    steps: u64,
}

impl CleanerHold {
    /// Whether the cleaner has stayed away so far.
    #[boxed]
    pub async fn is_intact(&self) -> bool {
        *self.partition.holds.cleaner_steps.lock().await == self.steps
    }
}

impl Drop for CleanerHold {
    fn drop(&mut self) {
        self.partition.holds.state.lock().cleaner_holds -= 1;
    }
}

impl Partition {
    /// Holds the cleaner, and waits for its current step.
    #[boxed]
    pub async fn hold_cleaner(self: &Arc<Self>) -> CleanerHold {
        self.holds.state.lock().cleaner_holds += 1;
        let mut hold = CleanerHold { partition: Arc::clone(self), steps: 0 };
        hold.steps = *self.holds.cleaner_steps.lock().await;
        hold
    }

    pub fn compacted(&self) -> Compacted {
        self.log.settled().map_or_else(Compacted::default, |compacted| Compacted {
            end: compacted.next_offset,
            bytes: compacted.bytes,
            cleaned_until: self.log.cleaned_until(),
        })
    }

    /// The leader epoch of the record before `end`, if the local log still knows it.
    pub fn epoch_before(&self, end: Offset) -> Option<i32> {
        let epoch = self.log.epochs().into_iter().rfind(|epoch| epoch.start_offset < end)?;
        Some(super::epoch_of(epoch.term))
    }

    /// Whether a batch from `offset` on may be transactional.
    pub fn has_transactions_from(&self, offset: Offset) -> bool {
        self.progress.transactional_end() > offset
    }

    /// Runs `work` with the local log on a reader thread, whose priority is below that of produce.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub async fn export<T: Send + 'static>(
        &self,
        work: impl FnOnce(&PartitionLog) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let log = self.log.clone();
        let working = AbortOnDropHandle::new(self.disk.readers.spawn(move || work(&log)));
        working.await.map_err(|_| Error::Stopped)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn holds_cover_only_what_is_not_uploaded_and_end_by_themselves() {
        let holds = Holds::default();
        let limits = |to| (holds.limit_retention(Offset(to)).0, holds.limit_cleaning(Offset(to)).0);
        assert_eq!(limits(50), (50, 50));
        holds.set_uploaded(Offset(10), MINUTE);
        assert_eq!(limits(50), (50, 10));
        holds.pin(MINUTE);
        assert_eq!([limits(5), limits(50)], [(5, 5), (10, 10)]);
        holds.pin(MINUTE);
        assert_eq!(limits(70), (50, 10), "one pin after another must not stop retention");
        tokio::time::advance(MINUTE).await;
        assert_eq!(limits(70), (70, 70));
    }

    #[tokio::test(start_paused = true)]
    async fn a_deletion_waits_for_a_pin_but_not_for_long() {
        let (holds, began) = (Holds::default(), Instant::now());
        holds.pin(MINUTE);
        holds.wait_for_pin(Offset(1)).await;
        assert!((PIN_WAIT_MAX..MINUTE).contains(&began.elapsed()));
        let mut waiting = Box::pin(holds.wait_for_pin(Offset(1)));
        assert_eq!((&mut waiting).now_or_never(), None);
        holds.unpin();
        assert_eq!(waiting.now_or_never(), Some(()));
    }
}
