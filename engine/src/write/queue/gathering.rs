//! Decides whether the next group waits for the callers whose writes the last sync has completed.
//!
//! Producers with few requests in flight send again as soon as their writes complete. If the next sync starts without them, they settle
//! into two groups that take turns, and each request waits for two syncs. So the next group waits for as many commands as were
//! outstanding, for about the duration of the last group. Callers that do not return in that time make the wait back off.

use std::time::{Duration, Instant};

const WAIT_MAX: Duration = Duration::from_millis(5);
/// Added to the wait, because a second group would cost these wake-ups too.
const WAKE_UP_TIME: Duration = Duration::from_micros(200);
/// The most groups that start without a wait after one has timed out.
const BACKOFF_MAX: u32 = 255;

#[derive(Debug, Default)]
pub(super) struct Gathering {
    /// The commands that the next group waits for; 0 if it does not wait.
    wanted: usize,
    timeout: Duration,
    deadline: Option<Instant>,
    backoff: u32,
    skips_left: u32,
}

impl Gathering {
    /// Notes the end of a group that took `duration`, with `outstanding` commands in it or queued.
    pub(super) fn expect(&mut self, outstanding: usize, duration: Duration) {
        if self.skips_left > 0 {
            self.skips_left -= 1;
        } else if outstanding > 1 {
            let timeout = duration + (duration / 2).min(WAKE_UP_TIME);
            (self.wanted, self.timeout) = (outstanding, timeout.min(WAIT_MAX));
        }
    }

    pub(super) fn is_complete(&self, queued: usize) -> bool {
        queued >= self.wanted
    }

    /// How much longer to wait, counted from the first call; `None` once the wait is over.
    pub(super) fn time_left(&mut self, queued: usize, now: Instant) -> Option<Duration> {
        if self.is_complete(queued) {
            return None;
        }
        let deadline = *self.deadline.get_or_insert(now + self.timeout);
        if now < deadline {
            return Some(deadline - now);
        }
        self.skips_left = self.backoff;
        self.backoff = (2 * self.backoff + 1).min(BACKOFF_MAX);
        self.start_group(queued);
        None
    }

    pub(super) fn start_group(&mut self, queued: usize) {
        if self.wanted > 0 && self.is_complete(queued) {
            self.backoff = self.backoff * 3 / 4;
        }
        (self.wanted, self.deadline) = (0, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of `groups` wait, if `returning` of the `outstanding` commands are there in time.
    fn waits(gathering: &mut Gathering, groups: u32, outstanding: usize, returning: usize) -> u32 {
        let now = Instant::now();
        let group = |_| {
            gathering.expect(outstanding, Duration::from_secs(1));
            let waits = gathering.time_left(1, now).is_some();
            assert_eq!(gathering.time_left(returning, now + WAIT_MAX), None);
            gathering.start_group(returning);
            u32::from(waits)
        };
        (0..groups).map(group).sum()
    }

    #[test]
    fn a_single_caller_never_waits() {
        assert_eq!(waits(&mut Gathering::default(), 100, 1, 1), 0);
    }

    #[test]
    fn groups_wait_only_while_callers_return_in_time() {
        let mut gathering = Gathering::default();
        assert_eq!(waits(&mut gathering, 100, 10, 10), 100);
        assert!(waits(&mut gathering, 10_000, 10, 3) < 50);
        assert!(waits(&mut gathering, 1000, 10, 10) >= 1000 - BACKOFF_MAX);
    }
}
